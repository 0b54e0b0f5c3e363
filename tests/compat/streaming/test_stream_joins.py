"""A join of two streams returns the rows of the batch query, also if a key has more rows than the engine handles at once."""

import json
import random
import uuid

import pytest
from confluent_kafka import Producer
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

SCHEMA = "side string, k string, t long, v int, x struct<a: int, b: array<string>>"
START = 1_600_000_000
CONDITION = "lk = rk AND lv <= rv AND rt BETWEEN lt - INTERVAL 3 SECONDS AND lt + INTERVAL 20 SECONDS"


def batches():
    """Two batches without late rows, in which 9,000 left rows share a key, and one that evicts them all."""
    draw = random.Random(1)

    def event(side, key, earliest):
        nested = draw.choice([None, {"a": draw.randrange(9), "b": ["longer than an inline string", None]}])
        return {"side": side, "k": key, "t": earliest + draw.randrange(300), "v": draw.choice([None, *range(9)]), "x": nested}

    for earliest, count in [(START, 9000), (START + 150, 100)]:
        events = [event(side, "frequent", earliest) for side in "l" * count + "r" * 10]
        yield events + [event(draw.choice("lr"), f"key {draw.randrange(50)}", earliest) for _ in range(500)]
    yield [{"side": side, "k": "last", "t": START + 9999, "v": 0} for side in "lr"]


def joined(reader, bootstrap, topic, kind):
    options = {"kafka.bootstrap.servers": bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
    events = reader.format("kafka").options(**options).load().select(F.from_json(F.col("value").cast("string"), SCHEMA).alias("e"))

    def side(name):
        rows = events.where(f"e.side = '{name}'").selectExpr(f"e.k {name}k", f"timestamp(e.t) {name}t", f"e.v {name}v", f"e.x {name}x")
        return rows.withWatermark(f"{name}t", "200 seconds")

    return side("l").join(side("r"), F.expr(CONDITION), kind).selectExpr("to_json(struct(*)) AS row")


@pytest.mark.parametrize("kind", ["full", "semi"])
def test_a_join_with_a_frequent_key_and_restarts_equals_the_batch_query(spark, andiron, tmp_path, kind):
    topic, output = uuid.uuid4().hex, str(tmp_path / "output")
    producer = Producer({"bootstrap.servers": andiron.bootstrap})
    for events in batches():
        for event in events:
            producer.produce(topic, json.dumps(event), partition=0)
        assert producer.flush(60) == 0
        writer = joined(spark.readStream, andiron.bootstrap, topic, kind).writeStream.format("parquet").trigger(availableNow=True)
        query = writer.option("checkpointLocation", str(tmp_path / "checkpoint")).start(output)
        query.awaitTermination()

    expected = sorted(joined(spark.read, andiron.bootstrap, topic, kind).collect())
    assert len(expected) > 1000
    assert sorted(spark.read.parquet(output).collect()) == expected
    assert query.lastProgress["stateOperators"][0]["numRowsTotal"] == 2
