"""State is right after kill -9, and whatever a foreachBatch function does with its frame."""
import collections
import json
import os
import random
import time

import pytest
from deltalake import DeltaTable
from event_streams import ORIGIN, send, stream
from load import create
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from server import free_port
from test_flights import newest

pytestmark = pytest.mark.spark

PARTITIONS = 3
EVENTS_PER_BATCH = 600


def events_with_duplicates(draw, count):
    """Ten events a second. A quarter repeat one of up to three batches before, which is within the watermark's delay."""
    events = []
    for number in range(count):
        fresh = {"id": number, "k": draw.randrange(20), "t": ORIGIN + number // 10 - draw.randrange(30)}
        earlier = events[max(0, number - draw.randrange(1, 3 * EVENTS_PER_BATCH))] if events else fresh
        events.append(earlier if draw.random() < 0.25 and number - earlier["id"] < 3 * EVENTS_PER_BATCH else fresh)
    return events


@pytest.mark.parametrize("kills", [6, pytest.param(20, marks=pytest.mark.wide)])
def test_kills_lose_and_repeat_nothing(start, tmp_path, kills):
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw = random.Random(seed)
    andiron = start(kafka_port=free_port(), connect_port=free_port())
    create(andiron.bootstrap, "events", PARTITIONS)
    events, sessions, cut = events_with_duplicates(draw, kills * 8 * EVENTS_PER_BATCH), [], 0

    def start_queries():
        sessions.append(SparkSession.builder.remote(andiron.remote).create())
        marked = stream(sessions[-1], andiron.bootstrap, "events", EVENTS_PER_BATCH).withWatermark("t", "5 minutes")
        counts = marked.groupBy(F.window("t", "1 minute"), "k").count().selectExpr("bigint(window.start) AS start", "k", "count")
        frames = {"counts": counts, "unique": marked.dropDuplicates(["id", "t"])}
        return [frame.writeStream.format("delta").start(str(tmp_path / name), checkpointLocation=str(tmp_path / f"{name}-checkpoint"))
                for name, frame in frames.items()]

    # Each run gets eight more batches of events and is killed in one of them.
    for number in range(kills):
        send(andiron.bootstrap, "events", events[number * 8 * EVENTS_PER_BATCH:][:8 * EVENTS_PER_BATCH], PARTITIONS)
        checkpoint = tmp_path / f"{['counts', 'unique'][number % 2]}-checkpoint"
        target, deadline = newest(checkpoint / "offsets") + draw.randint(2, 7), time.monotonic() + 60
        queries = start_queries()
        while newest(checkpoint / "offsets") < target:
            assert time.monotonic() < deadline, f"batch {target} did not begin: {[query.exception() for query in queries]}"
            time.sleep(0.0005)

        time.sleep(draw.uniform(0, 0.1) if number % 3 else 0)
        andiron.kill()
        cut += newest(checkpoint / "offsets") > newest(checkpoint / "commits")
        andiron.start()
    assert cut, "no kill fell between a batch's offsets and its commit"

    # The last event moves the watermark past all windows but its own.
    queries, last = start_queries(), {"id": -1, "k": 0, "t": ORIGIN + 86_400}
    for query in queries:
        query.processAllAvailable()
    send(andiron.bootstrap, "events", [last])
    for query in queries:
        query.processAllAvailable()
        assert query.lastProgress["stateOperators"][0]["numRowsTotal"] == 1
        query.stop()
    for session in sessions:
        session.stop()

    counts, unique = (DeltaTable(str(tmp_path / name)).to_pyarrow_table().to_pydict() for name in ["counts", "unique"])
    expected = collections.Counter((event["t"] // 60 * 60, event["k"]) for event in events)
    assert sorted(zip(counts["start"], counts["k"], counts["count"])) == sorted((*group, count) for group, count in expected.items())
    assert sorted(unique["id"]) == sorted({event["id"] for event in [*events, last]})


@pytest.mark.parametrize("operator", ["count", "deduplicate"])
def test_state_does_not_depend_on_what_foreach_batch_reads(spark, andiron, tmp_path, operator):
    create(andiron.bootstrap, operator, 1)
    log = tmp_path / "batches"

    def process(frame, batch):
        def whole():
            return sorted(map(list, frame.collect()))

        actions = [lambda: [whole(), whole()], lambda: len(frame.take(1)), lambda: None, lambda: [int(frame.count()), whole()], whole]
        with open(log, "a") as file:
            print(json.dumps(actions[batch]()), file=file)

    def run(*batches):
        send(andiron.bootstrap, operator, [{"k": key} for keys in batches for key in keys])
        keys = stream(spark, andiron.bootstrap, operator, 4).select("k")
        frame = keys.groupBy("k").count() if operator == "count" else keys.dropDuplicates()
        writer = frame.writeStream.outputMode("update").option("checkpointLocation", str(tmp_path / "checkpoint"))
        writer.foreachBatch(process).trigger(availableNow=True).start().awaitTermination()

    run([1, 1, 2, 2], [1, 3, 4, 4], [1, 5, 6, 6], [3, 4, 5, 7])
    run([1, 4, 6, 8])

    first, fourth, fifth = {
        "count": ([[1, 2], [2, 2]], [[3, 2], [4, 3], [5, 2], [7, 1]], [[1, 5], [4, 4], [6, 3], [8, 1]]),
        "deduplicate": ([[1], [2]], [[7]], [[8]]),
    }[operator]
    assert list(map(json.loads, log.read_text().splitlines())) == [[first, first], 1, None, [len(fourth), fourth], fifth]


@pytest.mark.parametrize("varying", ["time", "table"])
def test_each_batch_has_its_own_time_and_table(spark, andiron, tmp_path, varying):
    create(andiron.bootstrap, varying, 1)
    spark.range(1).write.format("delta").save(str(tmp_path))
    keys = stream(spark, andiron.bootstrap, varying, 1).select("k")
    if varying == "time":
        distinct = keys.agg(F.size(F.collect_set(F.current_timestamp())))
    else:
        distinct = keys.crossJoin(spark.read.format("delta").load(str(tmp_path))).agg(F.size(F.collect_set("id")))

    query = distinct.writeStream.outputMode("complete").format("memory").queryName(f"by_{varying}").start()
    for number in [1, 2]:
        spark.range(number, number + 1).write.format("delta").mode("overwrite").save(str(tmp_path))
        send(andiron.bootstrap, varying, [{"k": number}])
        query.processAllAvailable()
    query.stop()
    assert spark.table(f"by_{varying}").collect() == [(2,)]


def test_a_distinct_count_refuses_the_state_of_another_precision(spark, andiron, tmp_path):
    def run(deviation):
        send(andiron.bootstrap, "precision", [{"id": number, "k": 1} for number in range(100)])
        counts = stream(spark, andiron.bootstrap, "precision", 1000).groupBy("k").agg(F.approx_count_distinct("id", deviation))
        counts.writeStream.outputMode("update").trigger(availableNow=True).start(format="noop", checkpointLocation=str(tmp_path)).awaitTermination()

    create(andiron.bootstrap, "precision", 1)
    run(0.02)
    with pytest.raises(Exception, match="STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE"):
        run(0.05)
    run(0.02)
