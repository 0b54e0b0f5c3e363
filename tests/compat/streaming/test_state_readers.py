"""The readers `statestore` and `state-metadata` against the answers of Apache Spark 4.3 in state_readers.txt.

The file has the format of dataframes.txt. `python tests/compat/script.py test_state_readers sc://HOST:PORT BOOTSTRAP` records all
answers from a running Spark and a Kafka broker.
"""

import json
import pathlib
import sys
import tempfile
import uuid

import pytest
from case_files import assert_answers, evaluated
from event_streams import send, stream
from load import create
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

CASES = pathlib.Path(__file__).with_name("state_readers.txt")
STORED = pathlib.Path(__file__).resolve().parents[3] / "crates/spark/service/engine/testdata/checkpoints"
# A record is the events of one batch: a key, seconds after 1970, and a value.
BATCHES = [[("a", 101, 1), ("a", 103, 2), ("b", 107, 3), (None, 108, None)], [("a", 121, 4), ("a", 121, 4), ("c", 122, 5)]]


def named_cases(spark, bootstrap, folder):
    """What the cases may use."""
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    spark.conf.set("spark.sql.shuffle.partitions", "1")
    kafka, topic = {"kafka.bootstrap.servers": bootstrap}, uuid.uuid4().hex
    records = spark.createDataFrame([(json.dumps([dict(zip("ktv", event)) for event in batch]),) for batch in BATCHES], "value string")
    records.coalesce(1).write.format("kafka").options(**kafka, topic=topic).save()

    def events(*names):
        records = spark.readStream.format("kafka").options(**kafka, subscribe=topic, startingOffsets="earliest", maxOffsetsPerTrigger=1).load()
        rows = records.selectExpr("inline(from_json(string(value), 'array<struct<k string, t long, v int>>'))")
        names = names or "ktv"
        return rows.selectExpr("k", "timestamp_seconds(t)", "v").toDF(*names).withWatermark(names[1], "10 seconds")

    def run(name, frame, mode="append"):
        writer = frame.writeStream.format("noop").outputMode(mode).option("checkpointLocation", f"{folder}/{name}")
        writer.trigger(availableNow=True).start().awaitTermination()

    def reader(source):
        return lambda name, **options: spark.read.format(source).options(**options).load(name and f"{folder}/{name}")

    def shown(frame):
        """The schema, and the rows as text, which does not depend on the client's time zone."""
        rows = frame.select(F.concat_ws(" ", *(F.col(name).cast("string") for name in frame.columns))).collect()
        return " | ".join([frame.schema.simpleString(), *sorted(row[0] for row in rows)])

    return {"spark": spark, "F": F, "events": events, "run": run, "shown": shown, "state": reader("statestore"), "metadata": reader("state-metadata")}


@pytest.fixture(scope="module")
def names(spark, andiron, tmp_path_factory):
    return named_cases(spark, andiron.bootstrap, tmp_path_factory.mktemp("checkpoints"))


def test_answers_are_sparks(names):
    text = CASES.read_text(encoding="utf-8")
    assert_answers(text, evaluated(text, names))


def test_buffers_that_differ_from_sparks(names):
    calls = "avg(v); sum(v / 2); min(v / 2); sum(cast(v AS decimal(38, 1))); stddev(v); collect_list(v); approx_count_distinct(v, 0.3)"
    names["run"]("buffers", names["events"]().groupBy("k").agg(*map(F.expr, calls.split(";"))), "update")
    (value,) = names["state"]("buffers").where("key.k = 'b'").selectExpr("value.*").collect()
    assert value.__fields__ == "count sum rows sum rows min sum n avg m2 m3 m4 values registers".split()
    assert value[:-1] == (1, 3, 1, 1.5, 1, 1.5, 3, 1, 3, 0, 0, 0, [3])


@pytest.mark.parametrize("option", ["readChangeFeed", "changeStartBatchId", "snapshotStartBatchId"])
def test_other_options_are_refused_by_name(names, option):
    with pytest.raises(PySparkException, match=f"UNSUPPORTED_FEATURE.*{option}"):
        names["state"]("any", **{option: "true"}).collect()


def test_a_restart_may_rename_columns(spark, andiron, tmp_path):
    create(andiron.bootstrap, "renamed", 1)
    for count, name in enumerate(["before", "after"], 1):
        send(andiron.bootstrap, "renamed", [{"k": 7}])
        counts = stream(spark, andiron.bootstrap, "renamed", 1).selectExpr(f"named_struct('{name}', k) AS {name}").groupBy(name).count()
        counts.writeStream.outputMode("update").format("noop").trigger(availableNow=True).start(checkpointLocation=str(tmp_path)).awaitTermination()
        assert spark.read.format("statestore").load(str(tmp_path)).select(f"key.{name}.{name}", "value.count").collect() == [(7, count)]


def test_checkpoints_without_names_get_numbered_ones(spark):
    read = spark.read.format("statestore")
    sessions = read.load(str(STORED / "sessions")).selectExpr("key.*", "value.key1.field1 > key.sessionStartTime AS is_window", "value.value0")
    assert sessions.columns == ["key0", "sessionStartTime", "is_window", "value0"]
    assert sessions.where("is_window AND value0 > 0").count() == sessions.count() > 0
    assert read.option("operatorId", 0).load(str(STORED / "limit")).select("value.value0").collect() == [(10,)]


def test_the_state_of_a_running_query(spark, andiron, tmp_path):
    create(andiron.bootstrap, "running", 1)
    send(andiron.bootstrap, "running", [{"k": n} for n in range(20_000)])
    counts = stream(spark, andiron.bootstrap, "running", 1000).groupBy("k").count()
    query = counts.writeStream.outputMode("update").format("noop").start(checkpointLocation=str(tmp_path))

    batches = set()
    while 19 not in batches:
        assert query.isActive, query.exception()
        for (batch,) in spark.read.format("state-metadata").load(str(tmp_path)).select("maxBatchId").collect():
            state = spark.read.format("statestore").option("batchId", batch).load(str(tmp_path))
            assert state.selectExpr("count(DISTINCT key.k)", "sum(value.count)").collect() == [(1000 * (batch + 1),) * 2]
            batches.add(batch)
    query.stop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as checkpoints:
        recording = named_cases(SparkSession.builder.remote(sys.argv[1]).create(), sys.argv[2], checkpoints)
        CASES.write_text("\n".join([*evaluated(CASES.read_text(encoding="utf-8"), recording), ""]), encoding="utf-8")
