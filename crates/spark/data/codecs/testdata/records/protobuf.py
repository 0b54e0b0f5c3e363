"""Writes protobuf.txt: messages by Google's library, and the JSON of the value that Spark makes of each (an interval as its
microseconds).

Run it with a Python that has protobuf: `python protobuf.py > protobuf.txt`. The first line is the schema as a file descriptor set;
each other line has options, the message's name, the message and the value, with tabs between them; bytes are hexadecimal digits.
"""

import json
import sys

# This file has the library's name.
sys.path.pop(0)

from google.protobuf import descriptor_pb2, descriptor_pool, duration_pb2, message_factory, text_format, timestamp_pb2, wrappers_pb2  # noqa: E402

SCHEMA = """
name: "shop.proto" package: "shop" syntax: "proto3"
dependency: "google/protobuf/timestamp.proto" dependency: "google/protobuf/duration.proto" dependency: "google/protobuf/wrappers.proto"
enum_type { name: "Color" value { name: "NONE" number: 0 } value { name: "RED" number: 1 } value { name: "BLUE" number: -2 } }
message_type {
  name: "Numbers"
  field { name: "i32" number: 1 type: TYPE_INT32 } field { name: "i64" number: 2 type: TYPE_INT64 }
  field { name: "u32" number: 3 type: TYPE_UINT32 } field { name: "u64" number: 4 type: TYPE_UINT64 }
  field { name: "s32" number: 5 type: TYPE_SINT32 } field { name: "s64" number: 6 type: TYPE_SINT64 }
  field { name: "f32" number: 7 type: TYPE_FIXED32 } field { name: "f64" number: 8 type: TYPE_FIXED64 }
  field { name: "sf32" number: 9 type: TYPE_SFIXED32 } field { name: "sf64" number: 10 type: TYPE_SFIXED64 }
  field { name: "float" number: 11 type: TYPE_FLOAT } field { name: "double" number: 12 type: TYPE_DOUBLE }
  field { name: "bool" number: 13 type: TYPE_BOOL } field { name: "text" number: 14 type: TYPE_STRING }
  field { name: "bytes" number: 200 type: TYPE_BYTES }
}
message_type {
  name: "Order"
  field { name: "id" number: 1 type: TYPE_STRING }
  field { name: "color" number: 2 type: TYPE_ENUM type_name: ".shop.Color" }
  field { name: "lines" number: 3 type: TYPE_MESSAGE type_name: ".shop.Order.Line" label: LABEL_REPEATED }
  field { name: "counts" number: 4 type: TYPE_INT32 label: LABEL_REPEATED }
  field { name: "names" number: 5 type: TYPE_STRING label: LABEL_REPEATED }
  field { name: "prices" number: 6 type: TYPE_MESSAGE type_name: ".shop.Order.PricesEntry" label: LABEL_REPEATED }
  field { name: "card" number: 7 type: TYPE_INT64 oneof_index: 0 }
  field { name: "cash" number: 8 type: TYPE_BOOL oneof_index: 0 }
  field { name: "at" number: 9 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
  field { name: "takes" number: 10 type: TYPE_MESSAGE type_name: ".google.protobuf.Duration" }
  field { name: "maybe" number: 11 type: TYPE_INT32 proto3_optional: true oneof_index: 1 }
  field { name: "wrapped" number: 12 type: TYPE_MESSAGE type_name: ".google.protobuf.Int32Value" }
  field { name: "gift" number: 13 type: TYPE_MESSAGE type_name: ".shop.Order.Line" }
  nested_type { name: "Line" field { name: "sku" number: 1 type: TYPE_STRING } field { name: "amount" number: 2 type: TYPE_INT32 } }
  nested_type {
    name: "PricesEntry" options { map_entry: true }
    field { name: "key" number: 1 type: TYPE_STRING } field { name: "value" number: 2 type: TYPE_DOUBLE }
  }
  oneof_decl { name: "payment" } oneof_decl { name: "_maybe" }
}
message_type {
  name: "Node"
  field { name: "value" number: 1 type: TYPE_INT32 } field { name: "next" number: 2 type: TYPE_MESSAGE type_name: ".shop.Node" }
}
"""
OLD = """
name: "old.proto" package: "old" syntax: "proto2"
enum_type { name: "Kind" value { name: "A" number: 1 } value { name: "B" number: 2 } }
message_type {
  name: "Old"
  field { name: "must" number: 1 type: TYPE_INT32 label: LABEL_REQUIRED }
  field { name: "kind" number: 2 type: TYPE_ENUM type_name: "Kind" default_value: "B" }
  field { name: "text" number: 3 type: TYPE_STRING default_value: "none given" }
  field { name: "raw" number: 4 type: TYPE_BYTES default_value: "\\\\001a\\\\n" }
  field { name: "zero" number: 5 type: TYPE_SINT64 }
  field { name: "numbers" number: 6 type: TYPE_SINT32 label: LABEL_REPEATED }
}
"""

google = [module.DESCRIPTOR.serialized_pb for module in (timestamp_pb2, duration_pb2, wrappers_pb2)]
files = [descriptor_pb2.FileDescriptorProto.FromString(file) for file in google]
files += [text_format.Parse(text, descriptor_pb2.FileDescriptorProto()) for text in (OLD, SCHEMA)]
pool = descriptor_pool.DescriptorPool()
for file in files:
    pool.Add(file)


def make(name, **fields):
    """A message."""
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))(**fields)


def line(message, value, options=None, before=b"", after=b""):
    """One case; `value` is what Spark shows as JSON, nulls left out."""
    record = before + message.SerializeToString() + after
    shown = json.dumps(value, separators=(",", ":"))
    print(json.dumps(options or {}), message.DESCRIPTOR.full_name, record.hex(), shown, sep="\t")


print(descriptor_pb2.FileDescriptorSet(file=files).SerializeToString().hex())

numbers = make(
    "shop.Numbers", i32=-1, i64=2**40, u32=2**32 - 1, u64=2**64 - 1, s32=-3, s64=-(2**63), f32=4, f64=5, sf32=-6, sf64=-7,
    float=1.5, double=-0.25, bool=True, text="a text of more than twelve bytes", bytes=b"\x00\xff",
)  # fmt: skip
seen = {
    "i32": -1, "i64": 2**40, "u32": -1, "u64": -1, "s32": -3, "s64": -(2**63), "f32": 4, "f64": 5, "sf32": -6, "sf64": -7,
    "float": 1.5, "double": -0.25, "bool": True, "text": "a text of more than twelve bytes", "bytes": "AP8=",
}  # fmt: skip
line(numbers, seen)
line(numbers, {**seen, "u32": 2**32 - 1, "u64": 2**64 - 1}, {"upcast.unsigned.ints": "true"})
line(make("shop.Numbers"), {})
zeros = {name: 0.0 if name in ("float", "double") else 0 for name in seen}
line(make("shop.Numbers"), {**zeros, "bool": False, "text": "", "bytes": ""}, {"emit.default.values": "true"})

order = make(
    "shop.Order", id="o-1", color=-2, lines=[{"sku": "a", "amount": 2}, {}], counts=[1, 0, -1], names=["x", ""],
    prices={"a": 1.5}, cash=False, maybe=0,
    at={"seconds": -1, "nanos": 500000000}, takes={"seconds": 90}, wrapped={"value": 7}, gift={"sku": "g"},
)  # fmt: skip
shown = {
    "id": "o-1", "color": "BLUE", "lines": [{"sku": "a", "amount": 2}, {}], "counts": [1, 0, -1], "names": ["x", ""],
    "prices": {"a": 1.5}, "cash": False, "at": "1969-12-31T23:59:59.500Z", "takes": "INTERVAL '0 00:01:30' DAY TO SECOND",
    "maybe": 0, "wrapped": {"value": 7}, "gift": {"sku": "g"},
}  # fmt: skip
line(order, shown)
line(order, {**shown, "color": -2, "wrapped": 7}, {"enums.as.ints": "true", "unwrap.primitive.wrapper.types": "true"})
line(make("shop.Order"), {"lines": [], "counts": [], "names": [], "prices": {}})
# An unknown field, a message in two pieces, a number that is not packed, an enum without a name.
pieces = make("shop.Order", gift={"amount": 3}, color=9).SerializeToString()
line(
    make("shop.Order", gift={"sku": "g", "amount": 1}, counts=[5]),
    {"color": "UNKNOWN_ENUM_VALUE_Color_9", "lines": [], "counts": [5, 6], "names": [], "prices": {}, "gift": {"sku": "g", "amount": 3}},
    before=b"\xfa\x01\x03abc",
    after=pieces + b"\x20\x06",
)
line(
    make("old.Old", must=0, numbers=[-1, 1]),
    {"must": 0, "kind": "B", "text": "none given", "raw": "AWEK", "numbers": [-1, 1]},
)
line(make("old.Old", must=1, kind=1, text="", zero=0), {"must": 1, "kind": "A", "text": "", "raw": "AWEK", "zero": 0, "numbers": []})
line(make("shop.Node", value=1, next={"value": 2, "next": {"value": 3}}), {"value": 1, "next": {"value": 2}}, {"recursive.fields.max.depth": "2"})
