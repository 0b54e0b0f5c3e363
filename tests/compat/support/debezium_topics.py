"""Topics with recorded or generated records of Debezium, and the rows that their mirrors must have."""
import functools
import json
import os
from datetime import date
from decimal import Decimal

import debezium_recording
from confluent_kafka import Producer
from debezium_changes import PARTITIONS, Table, avro_schema, json_with_schema, plain_json
from letters import Topic, framed
from schema_samples import rest

OWN = ["_key", "_source", "_unavailable"]
UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
GENERATED = [(form, seed, seed % 4 != 2) for seed, form in enumerate(["schemas", "avro", "plain"] * 8, int(os.environ.get("SEED", 0)))]
recording = functools.cache(debezium_recording.load)


def send(topic, records):
    producer = Producer(topic.client)
    producer.list_topics(topic.name, timeout=60)
    for record in records:
        producer.produce(topic.name, **record)
    assert producer.flush(120) == 0


@functools.cache
def register(topic, part, text):
    rest(topic.server.registry, f"/config/{topic.name}-{part}", {"compatibility": "NONE"}, "PUT")
    return rest(topic.server.registry, f"/subjects/{topic.name}-{part}/versions", {"schema": text})["id"]


def recorded(server, form, table):
    """A topic with the records, whose schemas have new ids. Retention would delete them for their timestamps."""
    topic = Topic(server, PARTITIONS)
    topic.run("kafka-configs", "--alter", "--topic", topic.name, "--add-config", "retention.ms=-1")

    def data(record, part):
        data = debezium_recording.decoded(record[part])
        if data is None or data[0]:
            return data
        return register(topic, part, recording()["schemas"][str(int.from_bytes(data[:5], "big"))]).to_bytes(5, "big") + data[5:]

    send(topic, [{**record, "key": data(record, "key"), "value": data(record, "value"), "headers": list(map(tuple, record["headers"]))}
                 for record in recording()["topics"][form][table]])
    return topic


def ordered(rows):
    return sorted(rows, key=lambda row: repr(sorted(row.items())))


def rows(frame):
    return ordered(row.asDict(True) for row in frame.drop(*OWN).collect())


def expected_rows(form, table):
    """What the statements of the recording leave."""
    large = {"t": "t" * 2100, "b": bytearray(b"b" * 2100), "j": f'"{"j" * 2100}"', "ts": ["s"] * 300,
             "ns": [1] * 600, "ls": [2] * 300, "us": [UUID] * 150}
    large |= {"b": "YmJi" * 700} if form == "plain" else {}
    changed = {"n": 5_000_000_000, "price": Decimal("12345678.1234"), "added": date(2024, 1, 1)}
    return ordered({
        "toasted": [{"id": 1, **large, "n": 1}, {"id": 5, **large, "t": "u" * 2100, "b": None, "n": 3}],
        "altered": [{"id": n, "part": "p", "dropped": None, **(changed if n > 6 else {"n": n, "price": Decimal(f"{n}.0000"), "added": None})}
                    for n in range(5, 9)],
        "keyless": [{"n": n, "t": "single" if n == 3 else "twin"} for n in [1, 1, 2, 2, 2, 3]],
    }[table.replace("whole", "toasted")])


def generated(server, form, seed, has_key=True, **options):
    topic = Topic(server, PARTITIONS)

    def avro(part, fields, value):
        schema = avro_schema(part, fields)
        return framed(register(topic, part, json.dumps(schema)), schema, value)

    return topic, Table(seed, {"avro": avro, "schemas": json_with_schema, "plain": plain_json}[form], has_key, **options)


def flush(topic, table, partitions=range(PARTITIONS)):
    send(topic, [record for record in table.records if record["partition"] in partitions])
    table.records = [record for record in table.records if record["partition"] not in partitions]
