"""A newcomer's slips with streams: a checkpoint that has outlived its topic or its output, and a wrong address of the broker."""
import os
import shutil
import socket
import subprocess
import sys

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from letters import Topic
from mirror_commands import catch_up
from monitoring import await_line
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark


def copy(spark, topic, folder, format="text", **options):
    options.setdefault("subscribe", topic.name)
    options |= {"kafka.bootstrap.servers": topic.server.bootstrap, "fetchOffset.retryIntervalMs": 10}
    rows = spark.readStream.load(format="kafka", startingOffsets="earliest", **options).selectExpr("string(value) AS value")
    query = rows.writeStream.trigger(availableNow=True).start(str(folder / "out"), format, checkpointLocation=str(folder / "checkpoint"))
    query.awaitTermination()
    await_line(topic.server, f"streaming query stopped.*{query.runId}")


def warnings(server, folder):
    return [line for line in server.said().splitlines() if "WARN" in line and str(folder) in line]


@pytest.fixture
def topic(andiron):
    topic = Topic(andiron)
    topic.send([b"a"])
    return topic


def test_a_checkpoint_of_a_deleted_topic_is_named_in_the_error_or_in_a_warning(topic, andiron, spark, tmp_path):
    copy(spark, topic, tmp_path)
    admin = AdminClient(topic.client)
    admin.delete_topics([topic.name])[topic.name].result()

    with pytest.raises(PySparkException, match=f"The checkpoint {tmp_path}/checkpoint .* delete it") as raised:
        copy(spark, topic, tmp_path)
    assert str(raised.value).count("SQLSTATE") == 1

    copy(spark, topic, tmp_path, failOnDataLoss=False)
    [warning] = warnings(andiron, tmp_path)
    assert f"the topic {topic.name} is gone" in warning


def test_the_earlier_subscription_goes_on_after_a_changed_one_has_failed(topic, andiron, spark, tmp_path):
    second = Topic(andiron)
    second.send([b"b"])
    trimmed = Topic(andiron)
    trimmed.send([b"x", b"y"])
    admin = AdminClient(topic.client)
    for deletion in admin.delete_records([TopicPartition(trimmed.name, 0, 1)]).values():
        deletion.result()
    both = f"{topic.name},{second.name}"
    copy(spark, topic, tmp_path, subscribe=both)

    topic.send([b"c"])
    with pytest.raises(PySparkException, match="PARTITIONS_DELETED"):
        copy(spark, topic, tmp_path)
    with pytest.raises(PySparkException, match="ADDED_PARTITION_DOES_NOT_START_FROM_OFFSET_ZERO"):
        copy(spark, topic, tmp_path, subscribe=f"{both},{trimmed.name}")
    copy(spark, topic, tmp_path, subscribe=both)
    assert sorted(row.value for row in spark.read.text(str(tmp_path / "out")).collect()) == ["a", "b", "c"]


@pytest.mark.parametrize("format", ["text", "delta"])
def test_a_query_without_its_output_goes_on_with_a_warning(topic, andiron, spark, tmp_path, format):
    for _ in range(2):
        copy(spark, topic, tmp_path, format)
    assert warnings(andiron, tmp_path) == []

    shutil.rmtree(tmp_path / "out")
    topic.send([b"b"])
    copy(spark, topic, tmp_path, format)
    assert [row.value for row in spark.read.load(str(tmp_path / "out"), format).collect()] == ["b"]
    [warning] = warnings(andiron, tmp_path)
    assert "batches that are not in" in warning and f"The checkpoint {tmp_path}/checkpoint " in warning


@pytest.mark.parametrize("mode", ["--append", "--upsert"])
def test_a_mirror_without_its_table_fails(andiron, tmp_path, mode):
    topic = Topic(andiron)
    arguments = tmp_path / "out", mode, "--checkpoint", tmp_path / "checkpoint"
    for key in "ab":
        topic.send([(key, b'{"n": 1}')])
        catch_up(topic, *arguments)
    assert warnings(andiron, tmp_path) == []

    shutil.rmtree(tmp_path / "out")
    topic.send([("c", b'{"n": 1}')])
    assert "is gone, and the query has written to it before" in catch_up(topic, *arguments, code=1)
    assert not (tmp_path / "out").exists()


def test_a_new_checkpoint_with_old_files_warns_of_the_rows_that_it_skips(topic, andiron, spark, tmp_path):
    copy(spark, topic, tmp_path)
    shutil.rmtree(tmp_path / "checkpoint")
    copy(spark, topic, tmp_path)
    [warning] = warnings(andiron, tmp_path)
    assert "the rows of batch 0 are not written" in warning


TOTAL = """
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
writer = spark.readStream.text("in").groupBy().count().writeStream.outputMode("complete").trigger(availableNow=True)
for _ in range(2):
    writer.start("total", "delta", checkpointLocation="checkpoint").awaitTermination()
print(spark.read.load("total", "delta").first()[0])
"""


@pytest.mark.wide
def test_a_fresh_run_names_only_the_checkpoint_of_an_earlier_run(binary, tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in/lines").write_text("a\nb\n")
    (tmp_path / "total.py").write_text(TOTAL)
    for is_second in False, True:
        done = subprocess.run([binary, "run", "--fresh", "total.py"], cwd=tmp_path, capture_output=True, text=True, timeout=300,
                              env={**os.environ, "PYSPARK_PYTHON": sys.executable})
        assert (done.stdout, "before this fresh server was started. The checkpoint " in done.stderr) == ("2\n", is_second), done.stderr


@pytest.fixture
def closed_address():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


def test_a_wrong_port_is_in_the_log_and_in_the_errors_of_streams_and_writes(topic, andiron, spark, tmp_path, closed_address):
    wrong = {"kafka.bootstrap.servers": closed_address, "kafka.max.block.ms": 200, "kafka.default.api.timeout.ms": 200}
    right = {"kafka.bootstrap.servers": andiron.bootstrap, "startingOffsets": "earliest"}

    def records(options):
        return spark.readStream.load(format="kafka", subscribe=topic.name, **options).select("value").writeStream

    for action in [
        lambda: spark.sql("SELECT 'a' AS value").write.save(format="kafka", topic="t", **wrong),
        lambda: records(wrong).start(format="noop").awaitTermination(),
        lambda: records(right).start(format="kafka", topic="t", checkpointLocation=str(tmp_path), **wrong).awaitTermination(),
    ]:
        with pytest.raises(PySparkException, match=f"Check that a Kafka broker listens at {closed_address} "):
            action()
    await_line(andiron, rf"{closed_address}\) could not be established")
    # No rows need no broker.
    spark.sql("SELECT 'a' AS value LIMIT 0").write.save(format="kafka", topic="t", **{"kafka.bootstrap.servers": closed_address})


@pytest.mark.wide
def test_batch_reads_do_not_wait_a_minute_at_a_closed_port_or_that_of_another_service(andiron, spark, closed_address):
    for address in closed_address, andiron.remote.removeprefix("sc://"):
        options = {"kafka.bootstrap.servers": address, "kafka.default.api.timeout.ms": 3_600_000}
        error = f"Timeout expired while fetching topic metadata(?s:.*)listens at {address} "
        with pytest.raises(PySparkException, match=error):
            spark.read.load(format="kafka", subscribe="t", **options).collect()
