"""The checks that the tests of Cassandra, MongoDB and Elasticsearch share."""

import contextlib
import itertools
import json
import os

import pytest
from confluent_kafka import Producer
from demo import flights
from nodes import wait_for
from nosql_cases import DATABASES, FAILS, MACHINE_ZONE, RECORDED
from pyspark.sql import SparkSession
from pyspark.sql.functions import from_json
from server import free_port

FLIGHTS = int(os.environ.get("FLIGHTS", 30_000))
FLIGHT_COLUMNS = {"month": "int", "day": "int", "carrier": "string", "tailnum": "string", "dep_delay": "int"}
PASSWORD = "hunter2"


@contextlib.contextmanager
def session(andiron):
    spark = SparkSession.builder.remote(andiron.remote).create()
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    yield spark
    spark.stop()


def save(rows, format, options, mode="append"):
    rows.write.format(format).options(**options).mode(mode).save()


def refusal(action, *arguments):
    """The text of an error, which shows no password."""
    with pytest.raises(Exception) as caught:
        action(*arguments)
    assert PASSWORD not in str(caught.value)
    return str(caught.value)


def differences(name, start, server, phrases=()):
    """The cases that end otherwise than with the original. Two errors are equal if ours has those `phrases` that the original's has."""
    # In `to_json`, Java 17 prints these floats with more digits than they need.
    text = (RECORDED / f"{name}.jsonl").read_text().replace("-1.50000005E10}", "-1.5E10}").replace("1.70000004E12}", "1.7E12}")
    recorded = [json.loads(line) for line in text.splitlines()]
    assert [phrase for phrase in phrases if not any(phrase in str(result) for _, result in recorded)] == []
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", MACHINE_ZONE)
        andiron = start()
    with session(andiron) as spark:
        results = json.loads(json.dumps(list(DATABASES[name][1](spark, server))))
    assert [case for case, _ in results] == [case for case, _ in recorded]

    found = []
    for (case, ours), (_, theirs) in zip(results, recorded):
        both_fail = str(ours).startswith(FAILS) and str(theirs).startswith(FAILS)
        if not (all(phrase in ours for phrase in phrases if phrase in theirs) if both_fail else ours == theirs):
            print(f"{case}\n  Andiron: {ours}\n  Spark:   {theirs}")
            found.append(case)
    return found


def stream(rows, format, options, checkpoint, mode="append"):
    return rows.writeStream.format(format).options(**options, checkpointLocation=str(checkpoint)).outputMode(mode).trigger(availableNow=True).start()


def check_flights(start, folder, server, options, refuse, accept, messages):
    """Each flight is stored once, after kills of Andiron, a kill of the database, and a time in which the database refuses rows.

    `messages` are expected while the database is down and after `refuse()`.
    """
    andiron = start(kafka_port=free_port(), connect_port=free_port())
    sent = [value for _, value in itertools.islice(flights(), FLIGHTS)]
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "enable.idempotence": True, "queue.buffering.max.messages": FLIGHTS})
    parts = iter([sent[part * FLIGHTS // 4:(part + 1) * FLIGHTS // 4] for part in range(4)])

    def send_part():
        for value in next(parts):
            producer.produce("flights", value)
        assert producer.flush(120) == 0

    def run(spark):
        kafka = {"kafka.bootstrap.servers": andiron.bootstrap, "subscribe": "flights", "startingOffsets": "earliest"}
        records = spark.readStream.format("kafka").options(**kafka, maxOffsetsPerTrigger=FLIGHTS // 20).load()
        flight = from_json(records.value.cast("string"), ", ".join(map(" ".join, FLIGHT_COLUMNS.items())))
        rows = records.select(records["offset"].alias("id"), flight.alias("flight")).select("id", "flight.*")
        return stream(rows, server.format, server.options("flights") | options, folder / "checkpoint")

    for batch in (2, 7):
        send_part()
        with session(andiron) as spark:
            run(spark)
            wait_for(f"batch {batch}", (folder / f"checkpoint/offsets/{batch}").exists)
            andiron.kill()
            andiron.start()

    with session(andiron) as spark:
        for fail, recover, message in zip([server.stop, refuse], [server.start, accept], messages):
            send_part()
            fail()
            try:
                assert message in refusal(lambda: run(spark).awaitTermination())
            finally:
                recover()
            run(spark).awaitTermination()

    stored = sorted(([row["id"], *map(row.get, FLIGHT_COLUMNS)] for row in server.rows("flights")), key=lambda row: row[0])
    assert stored == [[id, *map(json.loads(value).get, FLIGHT_COLUMNS)] for id, value in enumerate(sent)]


def check_counts(spark, folder, server, options, mode):
    """An aggregation over two micro-batches leaves one row for each key in `totals`."""
    for rows in (3, 5):
        spark.range(0, rows, 1, 1).write.mode("append").json(str(folder / "in"))
    ids = spark.readStream.schema("id long").option("maxFilesPerTrigger", 1).json(str(folder / "in"))
    query = stream(ids.groupBy("id").count(), server.format, server.options("totals") | options, folder / "checkpoint", mode)
    query.awaitTermination()
    assert sorted((row["id"], row["count"]) for row in server.rows("totals")) == [(0, 2), (1, 2), (2, 2), (3, 1), (4, 1)]
