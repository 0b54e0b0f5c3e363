"""Writes events with an id, a key and a time to a topic, and reads them as a stream."""
import json

from confluent_kafka import Producer

ORIGIN = 1_577_836_800


def send(bootstrap, topic, events, partitions=1):
    producer = Producer({"bootstrap.servers": bootstrap})
    for number, event in enumerate(events):
        producer.produce(topic, json.dumps(event), partition=number % partitions)
    assert producer.flush(60) == 0


def stream(spark, bootstrap, topic, events_per_batch):
    options = {"kafka.bootstrap.servers": bootstrap, "subscribe": topic, "startingOffsets": "earliest", "maxOffsetsPerTrigger": events_per_batch}
    records = spark.readStream.format("kafka").options(**options).load()
    return records.selectExpr("from_json(string(value), 'id long, k int, t long') AS e").selectExpr("e.id", "e.k", "timestamp_seconds(e.t) AS t")
