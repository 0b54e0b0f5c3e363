"""Writes avro.txt: records by fastavro, and the JSON of the value that Spark makes of each.

Run it with a Python that has fastavro: `python avro.py > avro.txt`. A line has the writer's schema, the reader's schema (or a
minus), the record in hexadecimal digits and the value, with tabs between them.
"""

import datetime
import decimal
import io
import json
import re
import uuid

import fastavro

UTC = datetime.timezone.utc
INSTANT = datetime.datetime(2024, 2, 29, 12, 30, 45, 123456, tzinfo=UTC)
MOMENT = datetime.datetime(2024, 2, 29, 12, 30, 45, 123456)


def record(*fields, name="R"):
    """A record's schema from pairs of a name and a type, or dictionaries."""
    made = [field if isinstance(field, dict) else {"name": field[0], "type": field[1]} for field in fields]
    return {"type": "record", "name": name, "namespace": "shop", "fields": made}


def line(writer, datum, value, reader=None):
    """One case; `value` is what Spark shows as JSON, nulls left out."""
    out = io.BytesIO()
    fastavro.schemaless_writer(out, fastavro.parse_schema(json.loads(json.dumps(writer))), datum)
    shown = re.sub('"<([-.0-9]+)>"', r"\1", json.dumps(value, separators=(",", ":")))
    columns = [json.dumps(writer), json.dumps(reader) if reader else "-", out.getvalue().hex(), shown]
    print("\t".join(columns))


def logical(kind, means, **more):
    """A logical type."""
    return {"type": kind, "logicalType": means, **more}


def digits(text):
    """A number with all its digits, which a Python float has not."""
    return f"<{text}>"


COLOR = {"type": "enum", "name": "Color", "symbols": ["RED", "GREEN", "A_COLOR_WITH_A_LONG_NAME"]}

line(
    record(("order_id", "string"), ("amount", "double"), ("status", "string")),
    {"order_id": "an order with a rather long id", "amount": 12.5, "status": "paid"},
    {"order_id": "an order with a rather long id", "amount": 12.5, "status": "paid"},
)
line(
    record(("b", "boolean"), ("i", "int"), ("l", "long"), ("f", "float"), ("d", "double"), ("y", "bytes"), ("n", "null")),
    {"b": True, "i": -(2**31), "l": 2**63 - 1, "f": 1.5, "d": -0.25, "y": b"\x00\xff", "n": None},
    {"b": True, "i": -(2**31), "l": 2**63 - 1, "f": 1.5, "d": -0.25, "y": "AP8="},
)
line(
    record(
        ("date", logical("int", "date")),
        ("millis", logical("long", "timestamp-millis")),
        ("micros", logical("long", "timestamp-micros")),
        ("local_millis", logical("long", "local-timestamp-millis")),
        ("local_micros", logical("long", "local-timestamp-micros")),
        ("time_millis", logical("int", "time-millis")),
        ("time_micros", logical("long", "time-micros")),
        ("uuid", logical("string", "uuid")),
        ("small", logical("bytes", "decimal", precision=9, scale=2)),
        ("large", logical("fixed", "decimal", name="Large", size=16, precision=38, scale=3)),
        ("negative", logical("bytes", "decimal", precision=20, scale=0)),
    ),
    {
        "date": datetime.date(1969, 12, 31),
        "millis": INSTANT,
        "micros": INSTANT,
        "local_millis": MOMENT,
        "local_micros": MOMENT,
        "time_millis": datetime.time(0, 0, 1),
        "time_micros": datetime.time(0, 0, 1),
        "uuid": uuid.UUID(int=5),
        "small": decimal.Decimal("1234567.89"),
        "large": decimal.Decimal("99999999999999999999999999999999999.999"),
        "negative": decimal.Decimal("-12345678901234567890"),
    },
    {
        "date": "1969-12-31",
        "millis": "2024-02-29T12:30:45.123Z",
        "micros": "2024-02-29T12:30:45.123Z",
        "local_millis": "2024-02-29T12:30:45.123",
        "local_micros": "2024-02-29T12:30:45.123",
        "time_millis": 1000,
        "time_micros": 1000000,
        "uuid": "00000000-0000-0000-0000-000000000005",
        "small": digits("1234567.89"),
        "large": digits("99999999999999999999999999999999999.999"),
        "negative": digits("-12345678901234567890"),
    },
)
line(
    record(
        ("color", COLOR),
        ("other", "Color"),
        ("key", {"type": "fixed", "name": "Key", "size": 3}),
        ("maybe", ["null", "string"]),
        ("absent", ["string", "null"]),
        ("wide", ["int", "long"]),
        ("real", ["null", "float", "double"]),
        ("either", ["null", "int", "string", {"type": "array", "items": "int"}]),
        ("neither", ["null", "int", "string"]),
    ),
    {
        "color": "GREEN",
        "other": "A_COLOR_WITH_A_LONG_NAME",
        "key": b"abc",
        "maybe": "yes",
        "absent": None,
        "wide": 7,
        "real": 2.5,
        "either": "text",
        "neither": None,
    },
    {
        "color": "GREEN",
        "other": "A_COLOR_WITH_A_LONG_NAME",
        "key": "YWJj",
        "maybe": "yes",
        "wide": 7,
        "real": 2.5,
        "either": {"member1": "text"},
    },
)
line(
    record(
        ("lines", {"type": "array", "items": record(("sku", "string"), ("tags", {"type": "map", "values": "long"}), name="Line")}),
        ("none", {"type": "array", "items": "string"}),
        ("maybe", {"type": "map", "values": ["null", "boolean"]}),
    ),
    {
        "lines": [{"sku": "a", "tags": {"x": 1}}, {"sku": "a long stock keeping unit", "tags": {}}],
        "none": [],
        "maybe": {"k": None},
    },
    {
        "lines": [{"sku": "a", "tags": {"x": 1}}, {"sku": "a long stock keeping unit", "tags": {}}],
        "none": [],
        "maybe": {"k": None},
    },
)
# Resolution: fields left out, renamed, moved and new; numbers and texts made wider; a symbol that is not known.
line(
    record(("gone", {"type": "array", "items": COLOR}), ("id", "int"), ("old", "string"), ("color", "Color"), ("maybe", "string")),
    {"gone": ["RED", "GREEN"], "id": 5, "old": "x", "color": "GREEN", "maybe": "there"},
    {
        "maybe": "there",
        "id": 5.0,
        "renamed": "x",
        "color": "RED",
        "new": ["a"],
        "long": "a default that is longer than twelve",
        "at": "1970-01-02T00:00:00.000Z",
    },
    reader=record(
        ("maybe", ["null", "string"]),
        ("id", "double"),
        {"name": "renamed", "type": "string", "aliases": ["old"]},
        ("color", {**COLOR, "symbols": ["RED", "BLUE"], "default": "RED"}),
        {"name": "new", "type": {"type": "array", "items": "string"}, "default": ["a"]},
        {"name": "long", "type": "string", "default": "a default that is longer than twelve"},
        {"name": "at", "type": logical("long", "timestamp-millis"), "default": 86400000},
        {"name": "none", "type": ["null", "int"], "default": None},
    ),
)
line("long", 3, 3.0, reader="double")
line({"type": "array", "items": "int"}, [1, -1], [1, -1])
