"""Kafka sources whose topic is deleted and created again."""
import json

import pyspark
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from letters import Topic
from nodes import wait_for
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

RECREATED = r"KAFKA_DATA_LOSS(?s:.*)was deleted and created again"


@pytest.fixture
def topic(andiron):
    topic = Topic(andiron)
    topic.send([b"a1", b"a2"])
    return topic


def delete(topic):
    admin = AdminClient(topic.client)
    admin.delete_topics([topic.name])[topic.name].result()


def create(topic, values, partitions=1):
    admin = AdminClient(topic.client)
    admin.create_topics([NewTopic(topic.name, partitions)])[topic.name].result()
    topic.send(values, partition=0)


def recreate(topic, values, partitions=1):
    delete(topic)
    create(topic, values, partitions)


def values(spark, topic, selection="subscribe", **options):
    selected = json.dumps({topic.name: [0]}) if selection == "assign" else topic.name
    options |= {selection: selected, "kafka.bootstrap.servers": topic.server.bootstrap, "fetchOffset.retryIntervalMs": 10}
    return spark.readStream.load(format="kafka", startingOffsets="earliest", **options).selectExpr("string(value) AS value")


def start(rows, folder, **trigger):
    writer = rows.writeStream.trigger(**trigger or {"processingTime": "0 seconds"})
    return writer.start(str(folder / "out"), "text", checkpointLocation=str(folder / "checkpoint"))


def written(folder):
    return sorted(line for file in folder.glob("out/part-*") for line in file.read_text().split())


def run(rows, folder):
    start(rows, folder, availableNow=True).awaitTermination()
    return written(folder)


@pytest.mark.parametrize(("selection", "count"), [("subscribe", 1), ("subscribe", 2), ("subscribePattern", 3), ("assign", 3)])
def test_a_restart_reports_the_loss_or_reads_the_new_topic_from_its_beginning(topic, spark, tmp_path, selection, count):
    assert run(values(spark, topic, selection), tmp_path) == ["a1", "a2"]
    new = [f"b{n}" for n in range(count)]
    recreate(topic, new, partitions=2)
    with pytest.raises(PySparkException, match=RECREATED):
        run(values(spark, topic, selection), tmp_path)
    assert not (tmp_path / "checkpoint/offsets/1").exists()

    assert run(values(spark, topic, selection, failOnDataLoss=False, maxOffsetsPerTrigger=2), tmp_path) == ["a1", "a2", *new]
    topic.send([b"c"], partition=0)
    assert run(values(spark, topic, selection), tmp_path) == ["a1", "a2", *new, "c"]


def test_a_running_query_fails_or_waits_for_the_new_topic(topic, spark, tmp_path):
    strict, lenient = (start(values(spark, topic, failOnDataLoss=fails), tmp_path / str(fails)) for fails in (True, False))
    for query in strict, lenient:
        query.processAllAvailable()
    delete(topic)
    with pytest.raises(PySparkException, match="KAFKA_DATA_LOSS.PARTITIONS_DELETED"):
        strict.processAllAvailable()
    lenient.processAllAvailable()

    create(topic, [b"b1", b"b2", b"b3"])
    lenient.processAllAvailable()
    lenient.stop()
    assert written(tmp_path / "False") == ["a1", "a2", "b1", "b2", "b3"]
    assert '"0":3' in str(lenient.lastProgress["sources"][0]["endOffset"]).replace("'", '"').replace(" ", "")


def test_a_batch_that_runs_again_reads_nothing_of_the_new_topic(topic, spark, tmp_path):
    with pytest.raises(PySparkException, match="no sink yet"):
        run(values(spark, topic).selectExpr("string(raise_error('no sink yet ' || value))"), tmp_path)
    recreate(topic, [b"b1", b"b2", b"b3"])
    with pytest.raises(PySparkException, match=RECREATED):
        run(values(spark, topic), tmp_path)
    assert run(values(spark, topic, failOnDataLoss=False), tmp_path) == ["b1", "b2", "b3"]


def test_offsets_without_ids_go_on_and_get_the_ids_of_their_first_run(topic, spark, tmp_path):
    run(values(spark, topic), tmp_path)
    entry = tmp_path / "checkpoint/offsets/0"
    version, metadata, offsets = entry.read_text().split("\n")
    assert json.loads(offsets) == {topic.name: {"0": 2}}
    entry.write_text("\n".join([version, json.dumps({k: v for k, v in json.loads(metadata).items() if k != "sourceIdentities"}), offsets]))

    assert run(values(spark, topic), tmp_path) == ["a1", "a2"]
    assert not (tmp_path / "checkpoint/offsets/1").exists()
    recreate(topic, [b"b1", b"b2", b"b3"])
    with pytest.raises(PySparkException, match=RECREATED):
        run(values(spark, topic), tmp_path)


@pytest.mark.skipif(pyspark.__version__ < "4.2", reason="the trigger came with PySpark 4.2")
def test_real_time_mode_notices_it_within_a_batch_and_after_a_restart(topic, andiron, spark, tmp_path):
    out = Topic(andiron)

    def start_in_real_time(fails):
        writer = values(spark, topic, failOnDataLoss=fails).writeStream.trigger(realTime="1 hour")
        writer = writer.option("kafka.bootstrap.servers", andiron.bootstrap)
        return writer.start(format="kafka", outputMode="update", topic=out.name, checkpointLocation=str(tmp_path))

    query = start_in_real_time(False)
    wait_for("the old records", lambda: len(out.read(out.name)) == 2)
    recreate(topic, [b"b1", b"b2", b"b3"])
    wait_for("the new records", lambda: len(out.read(out.name)) >= 5)
    query.stop()
    assert [record.value() for record in out.read(out.name)] == [b"a1", b"a2", b"b1", b"b2", b"b3"]
    with pytest.raises(PySparkException, match=RECREATED):
        start_in_real_time(True).awaitTermination()


@pytest.mark.wide
def test_workers_read_only_the_topic_of_the_batch(start_workers, tmp_path):
    cluster = start_workers(count=2)
    topic, spark = Topic(cluster.driver), cluster.session()
    topic.send([b"a1", b"a2"])
    with pytest.raises(PySparkException, match="no sink yet"):
        run(values(spark, topic).selectExpr("string(raise_error('no sink yet ' || value))"), tmp_path)
    recreate(topic, [b"b1", b"b2", b"b3"])
    before = cluster.plans()
    assert run(values(spark, topic, failOnDataLoss=False), tmp_path) == ["b1", "b2", "b3"]
    # The batch that runs again, and the first of the new topic.
    assert (cluster.plans(), cluster.fallbacks()) == (before + 2, 0)
