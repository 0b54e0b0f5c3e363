"""Schemas with every type and a value for each, and a proxy that puts TLS and credentials in front of a registry."""

import base64
import contextlib
import datetime
import decimal
import json
import pathlib
import urllib.parse
import urllib.request
import uuid

from proxies import https_proxy
from stores import exchange

STORES = pathlib.Path(__file__).resolve().parents[3] / "crates/wire/security/testdata/stores"
NOON = datetime.datetime(2024, 2, 29, 12, 0, 1, 250_000)


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": of} for field, of in fields.items()]}


def logical(base, name, /, **more):
    return {"type": base, "logicalType": name, **more}


AVRO_FIELDS = {
    "nothing": ("null", None),
    "flag": ("boolean", True),
    "small": ("int", -(2**31)),
    "large": ("long", 2**63 - 1),
    "single": ("float", 0.5),
    "double": ("double", -1e-300),
    "raw": ("bytes", b"\x00\xff\n"),
    "text": ("string", 'Zürich "😀"'),
    "color": ({"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}, "BLUE"),
    "hash": ({"type": "fixed", "name": "Hash", "size": 2}, b"\x01\x80"),
    "list": ({"type": "array", "items": ["null", "long"]}, [1, None]),
    "map": ({"type": "map", "values": record("shop.Money", units="long")}, {"net": {"units": 7}}),
    "maybe": (["null", "shop.Money"], {"units": -1}),
    "either": (["int", "string", "null"], "x"),
    "day": (logical("int", "date"), NOON.date()),
    "time_ms": (logical("int", "time-millis"), NOON.time()),
    "time_us": (logical("long", "time-micros"), NOON.time()),
    "at_ms": (logical("long", "timestamp-millis"), NOON.replace(tzinfo=datetime.timezone.utc)),
    "at_us": (logical("long", "timestamp-micros"), NOON.replace(tzinfo=datetime.timezone.utc)),
    "local_ms": (logical("long", "local-timestamp-millis"), NOON),
    "local_us": (logical("long", "local-timestamp-micros"), NOON),
    "price": (logical("bytes", "decimal", precision=10, scale=2), decimal.Decimal("-19.99")),
    "total": (logical("fixed", "decimal", name="Total", size=16, precision=38, scale=9), decimal.Decimal("1234567890123.000000001")),
    "uuid": (logical("string", "uuid"), uuid.UUID(int=7)),
}
AVRO = record("Everything", **{name: of for name, (of, _) in AVRO_FIELDS.items()})
AVRO_VALUE = {name: value for name, (_, value) in AVRO_FIELDS.items()}

PROTOBUF = """syntax = "proto3";
package shop;
import "google/protobuf/any.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/field_mask.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "google/type/money.proto";
message Everything {
  int32 i32 = 1; int64 i64 = 2; uint32 u32 = 3; uint64 u64 = 4; sint32 s32 = 5; sint64 s64 = 6;
  fixed32 f32 = 7; fixed64 f64 = 8; sfixed32 sf32 = 9; sfixed64 sf64 = 10; float single = 11; double wide = 12;
  bool flag = 13; string long_text = 14; bytes raw = 15; Color color = 16; optional int32 zero = 17;
  repeated double list = 18; repeated Item items = 19; map<int32, Item> by_number = 20; map<bool, string> by_flag = 21;
  oneof choice { string word = 22; Item item = 23; }
  google.protobuf.Timestamp at = 24; google.protobuf.Duration took = 25; google.protobuf.Int64Value boxed = 26;
  google.protobuf.Any any = 27; google.protobuf.FieldMask mask = 28; google.protobuf.Struct extra = 29; google.type.Money price = 30;
  message Item { string name = 1; }
  enum Color { RED = 0; BLUE = 1; }
}
"""
PROTOBUF_VALUE = {
    "i32": -1, "i64": str(-(2**63)), "u32": 2**32 - 1, "u64": str(2**64 - 1), "s32": -(2**31), "s64": "-2", "f32": 2**32 - 1, "f64": "8",
    "sf32": -9, "sf64": "-10", "single": 0.1, "wide": "Infinity", "flag": True, "longText": 'Zürich "😀"', "raw": "AP8K", "color": "BLUE",
    "zero": 0, "list": [0.0, 1e300], "items": [{"name": "a"}, {"name": "b"}], "byNumber": {"-1": {"name": "c"}}, "byFlag": {"false": ""},
    "item": {"name": "d"}, "at": "1969-12-31T23:59:59.250Z", "took": "-0.000001s", "boxed": "5",
    "any": {"@type": "type.googleapis.com/shop.Everything.Item", "name": "e"}, "mask": "longText,item.name",
    "extra": {"k": [1.5, None, "v", True]}, "price": {"currencyCode": "EUR", "units": "3", "nanos": 5},
}  # fmt: skip


def rest(registry, path, body=None, method=None):
    """One request to the registry's API."""
    request = urllib.request.Request(registry + path, body and json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


def message_class(registry, subject, text):
    """Registers a .proto text, and returns its first message as a class of Google's library, with Google's own imported files."""
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

    rest(registry, f"/subjects/{subject}/versions", {"schemaType": "PROTOBUF", "schema": text})
    encoded = rest(registry, f"/subjects/{subject}/versions/latest?format=serialized")["schema"]
    file, pool = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(encoded)), descriptor_pool.DescriptorPool()
    for path in file.dependency:
        module = __import__(path.removesuffix(".proto").replace("/", ".") + "_pb2", fromlist=["DESCRIPTOR"])
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
    return message_factory.GetMessageClass(pool.AddSerializedFile(file.SerializeToString()).message_types_by_name[file.message_type[0].name])


def produce(andiron, topic, values, **more):
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": andiron.bootstrap, "queue.buffering.max.messages": 0})
    for value in values:
        producer.produce(topic, value, **more)
    assert producer.flush(120) == 0


def consume(andiron, topic, count):
    from confluent_kafka import Consumer, TopicPartition

    config = {"bootstrap.servers": andiron.bootstrap, "group.id": "test", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [consumer.poll(60).value() for _ in range(count)]


@contextlib.contextmanager
def secured(registry):
    """Yields the properties for an HTTPS address of the registry that wants me:secret, or the token t0ken for the cluster lsrc-1."""

    def answer(method, target, headers, body):
        allowed = [("Basic " + base64.b64encode(b"me:secret").decode(), None), ("Bearer t0ken", "lsrc-1")]
        if (headers.get("authorization"), headers.get("target-sr-cluster")) in allowed and target.startswith("/base/"):
            return exchange(urllib.parse.urlsplit(registry).port, method, target.removeprefix("/base"), headers, body)
        return 401, [], b'{"error_code": 401, "message": "Unauthorized"}'

    with https_proxy(STORES / "broker.pem", answer) as port:
        yield {
            "schema.registry.url": f"https://localhost:{port}/base",
            "schema.registry.ssl.truststore.type": "PEM",
            "schema.registry.ssl.truststore.location": str(STORES / "ca.pem"),
        }


CREDENTIALS = [{"basic.auth.user.info": "me:secret"}, {"schema.registry.bearer.auth.token": "t0ken", "bearer.auth.logical.cluster": "lsrc-1"}]
