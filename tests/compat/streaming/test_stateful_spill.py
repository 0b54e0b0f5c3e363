"""State that is larger than the queries' memory gives the same batches as state in memory, across kill -9."""
import itertools
import random

import pytest
from event_streams import ORIGIN, send, stream
from load import create
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from samples import sample

pytestmark = pytest.mark.spark

MEMORY_BYTES = 16 << 20
KEY_BYTES, EVENTS_PER_BATCH, BATCHES, DELAY = 12_000, 100, 18, "140 seconds"


def join(events):
    left = events.where("id % 2 = 0").selectExpr("k", "id", "t")
    right = events.where("id % 2 = 1").selectExpr("k AS other", "id AS other_id", "t AS other_t")
    near = F.expr("k = other AND other_t BETWEEN t - INTERVAL 10 SECONDS AND t + INTERVAL 10 SECONDS")
    return left.join(right, near, "full").selectExpr("coalesce(k, other) AS k", "id", "other_id")


QUERIES = {
    "append": lambda events: events.groupBy(F.window("t", "10 seconds"), "k").agg(F.sum("id")),
    "update": lambda events: events.groupBy(F.window("t", "10 seconds"), "k").agg(F.sum("id")),
    "sessions": lambda events: events.groupBy(F.session_window("t", "10 seconds"), "k").agg(F.sum("id")),
    "deduplication": lambda events: events.dropDuplicatesWithinWatermark(["k"]),
    "join": join,
}


@pytest.fixture(scope="module")
def events():
    """Ten seconds in each batch. A fifth have the key of an earlier event, and about its time."""
    draw, events = random.Random(1), []
    for number in range(BATCHES * EVENTS_PER_BATCH):
        like = events[-draw.randrange(number)] if number and draw.random() < 0.2 else {"k": number, "t": ORIGIN + number * 10 // EVENTS_PER_BATCH}
        events.append({"id": number, "k": like["k"], "t": like["t"] + draw.randrange(3)})
    return events


def run(spark, bootstrap, name, topic, checkpoint):
    """Runs a query over the new events, and returns the progress of its batches."""
    events = stream(spark, bootstrap, name, EVENTS_PER_BATCH).withColumn("k", F.expr(f"concat(repeat('x', {KEY_BYTES}), k)"))
    result = QUERIES[name](events.withWatermark("t", DELAY)).withColumn("k", F.expr(f"substring(k, {KEY_BYTES})"))
    writer = result.selectExpr("to_json(struct(*)) AS value").writeStream.outputMode("update" if name == "update" else "append").format("kafka")
    options = {"kafka.bootstrap.servers": bootstrap, "topic": topic, "checkpointLocation": str(checkpoint)}
    query = writer.options(**options).trigger(availableNow=True).start()
    query.awaitTermination()
    return query.recentProgress


def batches(spark, bootstrap, topic, reports):
    """The rows and the state's figures of each batch."""
    records = spark.read.format("kafka").option("kafka.bootstrap.servers", bootstrap).option("subscribe", topic).load()
    rows = (record.value for record in records.orderBy("offset").collect())
    return [(sorted(itertools.islice(rows, report["sink"]["numOutputRows"])),
             {name: value for name, value in report["stateOperators"][0].items() if name.startswith("numRows")}) for report in reports]


@pytest.mark.parametrize("name", sample(QUERIES, ["update", "deduplication", "join"]))
def test_spilled_state_gives_the_same_batches(spark, andiron, start, events, tmp_path, name):
    small = start(overrides=[f"andiron.query.memory.bytes={MEMORY_BYTES}", f"spark.local.dir={tmp_path / 'local'}"])
    sessions = {f"{name}-memory": spark, f"{name}-spilled": SparkSession.builder.remote(small.remote).create()}
    reports = {topic: [] for topic in sessions}
    for topic in [name, *sessions]:
        create(andiron.bootstrap, topic, 1)

    restart = (BATCHES - 4) * EVENTS_PER_BATCH
    for part in events[:restart], events[restart:]:
        send(andiron.bootstrap, name, part)
        for topic, session in sessions.items():
            reports[topic] += run(session, andiron.bootstrap, name, topic, tmp_path / topic)

        sessions[f"{name}-spilled"].stop()
        small.kill()
        sessions[f"{name}-spilled"] = SparkSession.builder.remote(small.start().remote).create()

    if name != "join":
        stored = sessions[f"{name}-spilled"].read.format("statestore").load(str(tmp_path / f"{name}-spilled"))
        assert stored.count() == reports[f"{name}-spilled"][-1]["stateOperators"][0]["numRowsTotal"]
    sessions[f"{name}-spilled"].stop()

    expected, actual = (batches(spark, andiron.bootstrap, topic, reports[topic]) for topic in sessions)
    assert actual == expected and any(rows for rows, _ in actual)
    in_memory, spilled = ([report["stateOperators"][0] for report in reports[topic]] for topic in sessions)
    assert max(state["memoryUsedBytes"] for state in spilled) < MEMORY_BYTES * 0.7 < max(state["memoryUsedBytes"] for state in in_memory)
    assert spilled[-1]["customMetrics"]["spilledBytes"] > 0
    assert not list((tmp_path / "local").iterdir()), "spill files have no names, so that none can stay"


def test_a_spill_directory_that_cannot_be_used_fails_the_query(start, events, tmp_path):
    (tmp_path / "file").touch()
    small = start(overrides=[f"andiron.query.memory.bytes={MEMORY_BYTES}", f"spark.local.dir={tmp_path / 'file'}"])
    session = SparkSession.builder.remote(small.remote).create()
    for topic in "deduplication", "output":
        create(small.bootstrap, topic, 1)
    send(small.bootstrap, "deduplication", events)

    with pytest.raises(PySparkException, match=r"cannot spill the state .* cannot make a temporary file in \S+/file"):
        run(session, small.bootstrap, "deduplication", "output", tmp_path / "checkpoint")
    assert session.range(3).count() == 3
    session.stop()
