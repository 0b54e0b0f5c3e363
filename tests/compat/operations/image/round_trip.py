"""Produces a record with librdkafka and consumes its topic in a group. As a program, it takes the client's settings as JSON."""
import json
import sys
import uuid
from collections.abc import Mapping

from confluent_kafka import Consumer, Producer


def round_trip(settings: Mapping[str, str]) -> int:
    """Returns the number of records that the topic has afterwards."""
    value = uuid.uuid4().hex
    producer = Producer(dict(settings))
    producer.produce("round-trip", value, partition=0)
    assert producer.flush(60) == 0

    consumer = Consumer({**settings, "group.id": value, "auto.offset.reset": "earliest"})
    consumer.subscribe(["round-trip"])
    values: list[bytes] = []
    while value.encode() not in values:
        message = consumer.poll(60)
        assert message is not None and not message.error(), message and message.error()
        values.append(message.value())
    consumer.close()
    return len(values)


if __name__ == "__main__":
    print(round_trip(json.loads(sys.argv[1])))
