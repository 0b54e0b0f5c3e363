"""The schema registry, judged by Confluent's own Python client and by plain HTTP."""
import concurrent.futures
import json
import threading

import pytest

pytest.importorskip("fastavro", reason="the judges of spark-3.5 have Confluent's serializers")

import requests  # noqa: E402
from confluent_kafka import Consumer, KafkaError, Producer  # noqa: E402
from confluent_kafka.admin import AdminClient, NewTopic  # noqa: E402
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient  # noqa: E402
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer  # noqa: E402
from confluent_kafka.schema_registry.error import SchemaRegistryError  # noqa: E402
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer  # noqa: E402
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer  # noqa: E402
from confluent_kafka.serialization import MessageField, SerializationContext  # noqa: E402
from google.longrunning import operations_pb2  # noqa: E402
from google.protobuf import duration_pb2  # noqa: E402
from google.rpc import error_details_pb2, status_pb2  # noqa: E402
from server import free_port  # noqa: E402

pytestmark = pytest.mark.kafka

MONEY = {"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name": "units", "type": "long"}]}
ORDER = {"type": "record", "name": "Order", "fields": [
    {"name": "order_id", "type": "string"}, {"name": "amount", "type": "double"},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "note", "type": ["null", "string"], "default": None}]}


def ask(andiron, method, path, body=None, status=200):
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    answer = requests.request(method, andiron.registry + path, data=body and json.dumps(body), headers=headers, timeout=20)
    assert answer.status_code == status, (method, path, answer.status_code, answer.text)
    return answer.json()


def value_of(topic):
    return SerializationContext(topic, MessageField.VALUE)


def test_avro_records_go_through_kafka_and_come_back(andiron):
    client = SchemaRegistryClient({"url": andiron.registry})
    order = {"order_id": "A1", "amount": 2.5, "at": 1_700_000_000_000, "note": "x"}
    data = AvroSerializer(client, json.dumps(ORDER))(order, value_of("orders"))
    latest = client.get_latest_version("orders-value")
    assert data[0] == 0 and int.from_bytes(data[1:5], "big") == latest.schema_id
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all"})
    producer.produce("orders", value=data)
    assert producer.flush(20) == 0
    consumer = Consumer({"bootstrap.servers": andiron.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    read = next(m for m in iter(lambda: consumer.poll(20), None) if m.error() is None)
    consumer.close()
    back = AvroDeserializer(client)(read.value(), value_of("orders"))
    assert (back["order_id"], back["amount"], back["note"]) == ("A1", 2.5, "x")


def test_avro_schemas_refer_to_one_another(andiron):
    client = SchemaRegistryClient({"url": andiron.registry})
    client.register_schema("money", Schema(json.dumps(MONEY), "AVRO"))
    priced = {"type": "record", "name": "Priced", "fields": [{"name": "price", "type": "shop.Money"}]}
    schema = Schema(json.dumps(priced), "AVRO", [SchemaReference("shop.Money", "money", 1)])
    data = AvroSerializer(client, schema)({"price": {"units": 7}}, value_of("priced"))
    assert AvroDeserializer(client)(data, value_of("priced")) == {"price": {"units": 7}}
    with pytest.raises(SchemaRegistryError) as refused:
        client.delete_subject("money")
    assert refused.value.error_code == 42206


def test_json_schema_records_are_validated(andiron):
    client = SchemaRegistryClient({"url": andiron.registry})
    schema = json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": "Event", "type": "object",
                         "properties": {"n": {"type": "integer"}}})
    data = JSONSerializer(schema, client)({"n": 1}, value_of("events"))
    assert JSONDeserializer(schema, schema_registry_client=client)(data, value_of("events")) == {"n": 1}


def test_protobuf_messages_with_imports_come_back(andiron):
    client = SchemaRegistryClient({"url": andiron.registry})
    retry = error_details_pb2.RetryInfo(retry_delay=duration_pb2.Duration(seconds=5))
    operation = operations_pb2.Operation(name="x", error=status_pb2.Status(code=5))
    for message in (retry, operation):
        topic = type(message).__name__
        serializer = ProtobufSerializer(type(message), client, {"use.deprecated.format": False})
        data = serializer(message, value_of(topic))
        # The writer's client remembers a text where the reader wants a descriptor.
        reader = SchemaRegistryClient({"url": andiron.registry})
        deserializer = ProtobufDeserializer(type(message), {"use.deprecated.format": False}, reader)
        assert deserializer(data, value_of(topic)) == message


def read_all(andiron, topic, count):
    consumer = Consumer({"bootstrap.servers": andiron.bootstrap, "group.id": "reader", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    records = [consumer.poll(20) for _ in range(count)]
    consumer.close()
    return [(record.key(), record.value()) for record in records]


def test_the_state_of_confluents_registry_is_taken_over(start):
    """The records are those that Confluent's registry writes: a schema, a deleted subject, settings, and its own NOOP."""
    andiron = start()

    def schema(subject, version, id, text, **more):
        key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
        return key, {"subject": subject, "version": version, "id": id, "schema": text, "deleted": False, **more}

    records = [
        ({"keytype": "NOOP", "magic": 0}, None),
        schema("users-value", 1, 41, '"string"'),
        schema("gone-value", 1, 42, '"long"'),
        schema("users-value", 2, 43, '{"type":"object"}', schemaType="JSON"),
        ({"keytype": "DELETE_SUBJECT", "subject": "gone-value", "magic": 0}, {"subject": "gone-value", "version": 1}),
        ({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FULL"}),
    ]
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all"})
    for key, value in records:
        text = None if value is None else json.dumps(value)
        producer.produce("_schemas", key=json.dumps(key, separators=(",", ":")), value=text)
    assert producer.flush(20) == 0
    assert ask(andiron, "GET", "/subjects") == ["users-value"]
    assert ask(andiron, "GET", "/subjects?deleted=true") == ["gone-value", "users-value"]
    assert ask(andiron, "GET", "/subjects/users-value/versions") == [1, 2]
    assert ask(andiron, "GET", "/schemas/ids/42")["schema"] == '"long"'
    assert ask(andiron, "GET", "/config") == {"compatibilityLevel": "FULL"}
    # New ids follow the greatest, and what is written is again in the form of Confluent's registry.
    assert ask(andiron, "POST", "/subjects/new/versions", {"schema": '"int"'})["id"] == 44
    key, value = read_all(andiron, "_schemas", len(records) + 1)[-1]
    assert json.loads(key) == {"keytype": "SCHEMA", "subject": "new", "version": 1, "magic": 1}
    value = json.loads(value)
    assert (value["subject"], value["version"], value["id"], value["schema"], value["deleted"]) == ("new", 1, 44, '"int"', False)


def test_a_topic_takes_only_records_with_registered_schemas(andiron):
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    topic = NewTopic("checked", 1, 1, config={"confluent.value.schema.validation": "true"})
    admin.create_topics([topic])["checked"].result(20)
    client = SchemaRegistryClient({"url": andiron.registry})
    order = {"order_id": "A1", "amount": 2.5, "at": 1_700_000_000_000, "note": "x"}
    good = AvroSerializer(client, json.dumps(ORDER))(order, value_of("checked"))
    foreign = AvroSerializer(client, '"string"')("x", value_of("other"))
    failed = {}
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all", "linger.ms": 0})
    for name, value in [("good", good), ("tombstone", None), ("plain", b"{}"), ("foreign", foreign), ("again", good)]:
        producer.produce("checked", key=name, value=value, on_delivery=lambda error, m: failed.update({m.key(): error}))
        assert producer.flush(20) == 0
    codes = {key.decode(): error and error.code() for key, error in failed.items()}
    refused = KafkaError.INVALID_RECORD
    assert codes == {"good": None, "tombstone": None, "plain": refused, "foreign": refused, "again": None}


@pytest.mark.parametrize("count", [5, pytest.param(50, marks=pytest.mark.wide)])
def test_ids_survive_kill_9_while_clients_register(start, count):
    """`count` clients register the same 200 schemas; the server is killed on the way and comes back on the same port."""
    port = free_port()
    andiron = start(overrides=[f"schema.registry.listeners=http://127.0.0.1:{port}"])
    schemas = [json.dumps({**ORDER, "name": f"Order{n}"}) for n in range(200)]
    answered, lock, enough = {}, threading.Lock(), threading.Event()

    def register(client):
        with requests.Session() as session:
            for n in range(client, client + len(schemas)):
                n %= len(schemas)
                try:
                    url = f"http://127.0.0.1:{port}/subjects/s{n}/versions"
                    answer = session.post(url, json={"schema": schemas[n]}, timeout=20)
                except requests.RequestException:
                    return
                assert answer.status_code == 200, answer.text
                with lock:
                    answered.setdefault(n, set()).add(answer.json()["id"])
                    if len(answered) > len(schemas) // 2:
                        enough.set()

    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        clients = [pool.submit(register, client * len(schemas) // count) for client in range(count)]
        assert enough.wait(60)
        andiron.kill()
        for client in clients:
            client.result()
    andiron.start()
    for n, ids in answered.items():
        assert len(ids) == 1, f"schema {n} has ids {ids}"
        assert ask(andiron, "GET", f"/subjects/s{n}/versions/latest")["id"] in ids
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        all(pool.map(register, range(count)))
    ids = [ids for ids in answered.values()]
    assert all(len(own) == 1 for own in ids) and len(set.union(*ids)) == len(schemas)


def test_a_taken_port_is_an_error_only_if_it_was_asked_for(start, binary, tmp_path):
    andiron = start()
    port = andiron.registry.rsplit(":", 1)[1]
    with pytest.raises(RuntimeError, match="port of listener Schema Registry is in use"):
        start(tmp_path / "other", overrides=[f"schema.registry.listeners=http://127.0.0.1:{port}"])
    assert start(tmp_path / "without", overrides=["schema.registry.listeners="]).registry is None
