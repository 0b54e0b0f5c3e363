"""Random pairs of schemas of a kind that people make: if the registry says that one reads the data of the other, it does."""
import base64
import http.client
import io
import itertools
import json
import random
from urllib.parse import urlsplit

import pytest
from samples import every

fastavro = pytest.importorskip("fastavro", reason="the judges of spark-3.5 have Confluent's serializers")

import jsonschema  # noqa: E402
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, unknown_fields  # noqa: E402

pytestmark = [pytest.mark.kafka, every(8)]

FAMILIES, VARIANTS, VALUES = 40, 16, 4


class Registry:
    """Plain requests over one connection."""

    def __init__(self, url):
        self.connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=20)

    def ask(self, method, path, body=None):
        self.connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        answer = self.connection.getresponse()
        text = answer.read()
        assert answer.status == 200, (path, body, text)
        return json.loads(text)

    def reads(self, reader, subject):
        return self.ask("POST", f"/compatibility/subjects/{subject}/versions/latest", reader)["is_compatible"]


def judge(andiron, step, kind, family, text, check):
    """`family` makes variants of a schema; `check(writer, reader)` fails if data of the one cannot be read by the other."""
    registry = Registry(andiron.registry)
    verdicts = {True: 0, False: 0}
    for n in range(0, FAMILIES, step):
        variants = family(random.Random(n))
        requests = [{"schema": text(variant), "schemaType": kind} for variant in variants]
        for v, request in enumerate(requests):
            registry.ask("POST", f"/subjects/{kind}-{n}-{v}/versions", request)
        for writer, reader in itertools.product(range(VARIANTS), repeat=2):
            is_compatible = registry.reads(requests[reader], f"{kind}-{n}-{writer}")
            verdicts[is_compatible] += 1
            if is_compatible:
                check(registry, (n, writer, variants[writer]), (n, reader, variants[reader]))
            else:
                assert writer != reader, requests[reader]
    assert sum(verdicts.values()) >= 10_000 / step and min(verdicts.values()) >= 1_000 / step, verdicts


def family_by(make, change):
    def family(r):
        first = make(r)
        return [first] + [change(first, r) for _ in range(VARIANTS - 1)]
    return family


# Avro

AVRO = {"boolean": True, "int": 1, "long": 2, "float": 0.5, "double": 0.25, "string": "s", "bytes": "b"}
AVRO_WIDER = {"int": "long", "long": "double", "float": "double", "string": "bytes", "bytes": "string"}


def avro_field(r, name, path, depth):
    if r.random() < 0.5:
        of = r.choice(list(AVRO))
        return {"name": name, "type": of, "default": AVRO[of]}
    return {"name": name, "type": avro_type(r, f"{path}_{name}", depth + 1)}


def avro_record(r, path="R", depth=0):
    fields = [avro_field(r, name, path, depth) for name in r.sample("abcdef", r.randint(1, 4))]
    return {"type": "record", "name": path, "fields": fields}


def avro_type(r, path, depth):
    kind = r.choice(["record", "array", "map", "enum", "fixed", "nullable"]) if depth < 3 and r.random() < 0.6 else "plain"
    if kind == "record":
        return avro_record(r, path, depth)
    if kind == "array":
        return {"type": "array", "items": avro_type(r, path, depth + 1)}
    if kind == "map":
        return {"type": "map", "values": avro_type(r, path, depth + 1)}
    if kind == "enum":
        return {"type": "enum", "name": path, "symbols": r.sample("KLMN", r.randint(1, 3))}
    if kind == "fixed":
        return {"type": "fixed", "name": path, "size": r.randint(1, 3)}
    if kind == "nullable":
        return ["null", r.choice(list(AVRO))]
    return r.choice(list(AVRO))


def avro_changed(schema, r):
    if isinstance(schema, str):
        if r.random() < 0.1:
            schema = AVRO_WIDER.get(schema, schema)
        return ["null", schema] if r.random() < 0.05 else schema
    if isinstance(schema, list):
        return ["null", AVRO_WIDER.get(schema[1], schema[1])] if r.random() < 0.1 else schema
    kind = schema["type"]
    if kind == "array":
        return {**schema, "items": avro_changed(schema["items"], r)}
    if kind == "map":
        return {**schema, "values": avro_changed(schema["values"], r)}
    if kind == "enum":
        if r.random() < 0.1:
            return {**schema, "symbols": r.sample("KLMN", r.randint(1, 4))}
        return schema
    if kind == "fixed":
        return {**schema, "size": schema["size"] + (r.random() < 0.05)}
    # A default stays only with the type that it was made for.
    fields = []
    for field in schema["fields"]:
        of = avro_changed(field["type"], r)
        fields.append({**field, "type": of} if of == field["type"] else {"name": field["name"], "type": of})
    if r.random() < 0.3:
        fields.pop(r.randrange(len(fields)))
    free = [name for name in "ghi" if name not in {field["name"] for field in fields}]
    if r.random() < 0.3:
        fields.append(avro_field(r, free[0], schema["name"], 3))
    return {**schema, "fields": fields}


def avro_value(schema, r):
    if isinstance(schema, list):
        return avro_value(r.choice(schema), r)
    kind = schema if isinstance(schema, str) else schema["type"]
    if kind == "record":
        return {field["name"]: avro_value(field["type"], r) for field in schema["fields"]}
    if kind == "array":
        return [avro_value(schema["items"], r) for _ in range(r.randint(0, 2))]
    if kind == "map":
        return {key: avro_value(schema["values"], r) for key in r.sample("xyz", r.randint(0, 2))}
    if kind == "enum":
        return r.choice(schema["symbols"])
    if kind == "fixed":
        return bytes(schema["size"])
    values = {"null": None, "boolean": True, "int": 7, "long": 1 << 40, "float": 0.5, "double": 0.1, "string": "s", "bytes": b"b"}
    return values[kind]


def test_avro(andiron, step):
    def check(_, writer, reader):
        writer, reader = (fastavro.parse_schema(schema[2]) for schema in (writer, reader))
        r = random.Random(0)
        for _ in range(VALUES):
            data = io.BytesIO()
            fastavro.schemaless_writer(data, writer, avro_value(writer, r))
            data.seek(0)
            fastavro.schemaless_reader(data, writer, reader)

    judge(andiron, step, "AVRO", family_by(avro_record, avro_changed), json.dumps, check)


# JSON Schema

def json_object(r, depth=0):
    properties = {name: json_type(r, depth + 1) for name in r.sample("abcd", r.randint(0, 3))}
    schema = {"type": "object", "properties": properties}
    if r.random() < 0.5:
        schema["additionalProperties"] = False
    required = [name for name in properties if r.random() < 0.3]
    return {**schema, "required": required} if required else schema


def json_type(r, depth):
    kind = r.choice(["string", "integer", "number", "boolean", "enum"] + ["array", "object"] * (depth < 3))
    if kind == "object":
        return json_object(r, depth)
    if kind == "array":
        return {"type": "array", "items": json_type(r, depth + 1)}
    if kind == "enum":
        return {"enum": r.sample(["k", "l", "m"], r.randint(1, 3))}
    bounds = {"string": ["minLength", "maxLength"], "integer": ["minimum", "maximum"], "number": ["minimum", "maximum"]}
    schema = {"type": kind}
    if kind in bounds and r.random() < 0.3:
        low, high = bounds[kind]
        schema |= {low: r.randint(0, 2), high: r.randint(3, 5)}
    return schema


def json_changed(schema, r):
    changed = dict(schema)
    for bound in ("minLength", "maxLength", "minimum", "maximum"):
        if bound in schema and r.random() < 0.2:
            changed[bound] += r.choice([-1, 1]) if changed[bound] else 1
    if schema.get("type") == "integer" and r.random() < 0.1:
        changed["type"] = "number"
    if "enum" in schema and r.random() < 0.2:
        changed["enum"] = r.sample(["k", "l", "m"], r.randint(1, 3))
    if "items" in schema:
        changed["items"] = json_changed(schema["items"], r)
    if "properties" not in schema:
        return changed
    properties = {name: json_changed(of, r) for name, of in schema["properties"].items() if r.random() < 0.93}
    if r.random() < 0.2:
        properties[r.choice("abcdef")] = json_type(r, 3)
    required = [name for name in properties if (name in schema.get("required", [])) != (r.random() < 0.05)]
    changed |= {"properties": properties, "required": required}
    if r.random() < 0.1:
        changed.pop("additionalProperties", None)
    if not required:
        del changed["required"]
    return changed


def json_value(schema, r):
    if "enum" in schema:
        return r.choice(schema["enum"])
    kind = schema["type"]
    if kind == "object":
        names = [name for name in schema["properties"] if name in schema.get("required", []) or r.random() < 0.7]
        value = {name: json_value(schema["properties"][name], r) for name in names}
        if schema.get("additionalProperties", True) and r.random() < 0.5:
            others = [name for name in "abcdefg" if name not in schema["properties"]]
            value[r.choice(others)] = r.choice([None, "k", 1, [], {}])
        return value
    if kind == "array":
        return [json_value(schema["items"], r) for _ in range(r.randint(0, 2))]
    if kind == "string":
        return "s" * r.randint(schema.get("minLength", 0), schema.get("maxLength", 4))
    if kind == "boolean":
        return r.random() < 0.5
    number = r.randint(schema.get("minimum", -3), schema.get("maximum", 9))
    return number + 0.5 if kind == "number" and number < schema.get("maximum", 9) else number


def test_json_schema(andiron, step):
    def check(_, writer, reader):
        writer, reader = (jsonschema.Draft7Validator(schema[2]) for schema in (writer, reader))
        r = random.Random(0)
        for _ in range(VALUES):
            value = json_value(writer.schema, r)
            writer.validate(value)
            reader.validate(value)

    judge(andiron, step, "JSON", family_by(json_object, json_changed), json.dumps, check)


# Protobuf: a message is a list of fields (number, type, repeated, in the oneof).

SCALARS = ["int32", "int64", "uint32", "bool", "sint32", "fixed32", "double", "string", "bytes", "Inner", "Color"]


def message(r):
    fields = [[number, r.choice(SCALARS), r.random() < 0.2, False] for number in r.sample(range(1, 9), r.randint(2, 5))]
    for field in fields:
        field[3] = not field[2] and r.random() < 0.3
    return fields


def message_changed(fields, r):
    changed = []
    for number, of, repeated, in_oneof in fields:
        if r.random() < 0.1:
            continue
        if r.random() < 0.1:
            of = r.choice(SCALARS)
        changed.append([number, of, repeated, in_oneof != (not repeated and r.random() < 0.05)])
    free = [number for number in range(1, 12) if number not in {field[0] for field in fields}]
    if r.random() < 0.3:
        changed.append([r.choice(free), r.choice(SCALARS), False, False])
    return changed


def message_text(fields):
    line = "{}{} f{} = {};".format
    plain = [line("repeated " * repeated, of, number, number) for number, of, repeated, in_oneof in fields if not in_oneof]
    within = [line("", of, number, number) for number, of, _, in_oneof in fields if in_oneof]
    oneof = ["oneof choice {", *within, "}"] if within else []
    types = ["message Inner { int32 n = 1; }", "enum Color { RED = 0; BLUE = 1; }"]
    return "\n".join(['syntax = "proto3";', "package p;", "message M {", *plain, *oneof, "}", *types])


def test_protobuf(andiron, step):
    classes = {}

    def compiled(registry, n, variant):
        if (n, variant) not in classes:
            answer = registry.ask("GET", f"/subjects/PROTOBUF-{n}-{variant}/versions/latest?format=serialized")
            file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(answer["schema"]))
            file.name = "schema.proto"
            pool = descriptor_pool.DescriptorPool()
            pool.Add(file)
            classes[n, variant] = message_factory.GetMessageClass(pool.FindMessageTypeByName("p.M"))
        return classes[n, variant]

    def check(registry, writer, reader):
        writes, reads = compiled(registry, *writer[:2]), compiled(registry, *reader[:2])
        known = {field.number for field in reads.DESCRIPTOR.fields}
        for number, of, repeated, _ in writer[2]:
            written = writes()
            value = {"string": "s", "bytes": b"b", "bool": True, "double": 0.5}.get(of, 1)
            if of == "Inner":
                inner = getattr(written, f"f{number}")
                (inner.add() if repeated else inner).n = 1
            elif repeated:
                getattr(written, f"f{number}").append(value)
            else:
                setattr(written, f"f{number}", value)
            # What the reader cannot take into its field stays behind as unknown.
            left = unknown_fields.UnknownFieldSet(reads.FromString(written.SerializeToString()))
            assert not known & {field.field_number for field in left}, (writer, reader, number)

    judge(andiron, step, "PROTOBUF", family_by(message, message_changed), message_text, check)
