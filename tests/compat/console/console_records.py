"""The topics, schemas and dead letters that the tests of the console look at."""
import json

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from monitoring import get
from nodes import wait_for

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}


def fill(bootstrap, topic, values, partitions=1, **options):
    """Creates the topic. Value N goes to partition N modulo their number, with the timestamp 1000 + N."""
    admin, producer = AdminClient({"bootstrap.servers": bootstrap}), Producer({"bootstrap.servers": bootstrap, "compression.type": "lz4"})
    admin.create_topics([NewTopic(topic, partitions, config={"retention.ms": "-1"})])[topic].result()
    producer.list_topics(topic)
    for number, value in enumerate(values):
        producer.produce(topic, value, partition=number % partitions, timestamp=1000 + number, **options)
    assert producer.flush(60) == 0


def register(registry, subject, schema, kind="AVRO"):
    body = json.dumps({"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind}).encode()
    return json.loads(get(f"{registry}/subjects/{subject}/versions", data=body, headers={"Content-Type": "application/json"})[1])["id"]


def add_letters(bootstrap, topic, *letters):
    """Each is the topic, partition and offset of a record, and its reason."""
    producer = Producer({"bootstrap.servers": bootstrap})
    for origin, partition, offset, reason in letters:
        fields = {"topic": origin, "partition": partition, "offset": offset, "timestamp": -1, "reason": reason, "message": "why", "query.id": "q",
                  "batch.id": 0}
        headers = {"own": "1", **{f"andiron.dead.letter.{name}": str(value) for name, value in fields.items()}}
        producer.produce(topic, f"record {offset}", str(offset), headers=headers)
    assert producer.flush(60) == 0


def values(api, topic):
    return [record["value"]["text"] for record in api.read_all(topic=topic, from_="oldest")]


def wait_for_values(api, topic, *offsets):
    """Records show a moment after their transaction is committed."""
    wait_for(f"the records of {topic}", lambda: len(values(api, topic)) >= len(offsets))
    assert values(api, topic) == [f"record {offset}" for offset in offsets]
