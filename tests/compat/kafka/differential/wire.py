"""Kafka's wire format, driven by the message schemas in Apache Kafka's jars. Messages are dicts with the schemas' field names."""
import collections
import functools
import io
import json
import re
import socket
import struct
import uuid
import zipfile

from peers import jars

NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
ZERO_ID = uuid.UUID(int=0)
CLOSED, SILENT = "connection closed", "no response"

# `fields` is None unless the type, or the type of the elements, is a struct.
Field = collections.namedtuple("Field", "name type array nullable tag default fields")
Message = collections.namedtuple("Message", "key flexible fields")


@functools.cache
def schemas():
    texts = []
    for path in (path for path in (jars("kafka") / "jars").iterdir() if re.match(r"kafka-(clients|\w+-coordinator)-", path.name)):
        with zipfile.ZipFile(path) as jar:
            texts += [jar.read(name).decode() for name in jar.namelist() if re.fullmatch(r"common/message/\w+\.json", name)]
    return {schema["name"]: schema for schema in (json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts)}


def within(version, versions):
    """Whether a range such as `3+`, `0-2`, `1` or `none` has the version."""
    bounds = [int(bound) for bound in re.findall(r"\d+", versions)]
    return bool(bounds) and bounds[0] <= version and (versions.endswith("+") or version <= bounds[-1])


def default_of(spec):
    kind, text = spec["type"], str(spec.get("default", ""))
    if text == "null" or kind == "records":
        return None
    if kind == "bool":
        return text.lower() == "true"
    if kind in NUMBERS:
        return int(text or "0", 0)
    return [] if kind.startswith("[]") else {"string": text, "bytes": b"", "uuid": ZERO_ID}.get(kind, {})


@functools.cache
def message(name, version):
    schema = schemas()[name]
    common = {spec["name"]: spec["fields"] for spec in schema.get("commonStructs", [])}

    def field(spec):
        kind = spec["type"].removeprefix("[]")
        inner = spec.get("fields", common.get(kind))
        return Field(spec["name"][0].upper() + spec["name"][1:], kind, kind != spec["type"], within(version, spec.get("nullableVersions", "")),
                     int(spec["tag"]) if within(version, spec.get("taggedVersions", "")) else None, default_of(spec), inner and fields(inner))

    def fields(specs):
        return [field(spec) for spec in specs if within(version, spec.get("versions") or spec["taggedVersions"])]

    return Message(schema["apiKey"], within(version, schema["flexibleVersions"]), fields(schema["fields"]))


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source):
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def read_number(source, layout):
    return struct.unpack(layout, source.read(struct.calcsize(layout)))[0]


def length_layout(field):
    return ">h" if field.type == "string" and not field.array else ">i"


def element(field):
    return field._replace(array=False, nullable=False)


def encode_struct(fields, values, flexible):
    data = b"".join(encode(field, values.get(field.name, field.default), flexible) for field in fields if field.tag is None)
    tagged = sorted((field.tag, encode(field, values[field.name], True)) for field in fields if field.tag is not None and field.name in values)
    return data + varint(len(tagged)) + b"".join(varint(tag) + varint(len(value)) + value for tag, value in tagged) if flexible else data


def encode(field, value, flexible):
    if field.array or field.type in ("string", "bytes", "records"):
        value = value.encode() if isinstance(value, str) else value
        length = -1 if value is None else len(value)
        prefix = varint(length + 1) if flexible else struct.pack(length_layout(field), length)
        return prefix + (b"".join(encode(element(field), one, flexible) for one in value or []) if field.array else value or b"")
    if field.fields is not None:
        return b"\xff" if value is None else b"\1" * field.nullable + encode_struct(field.fields, value, flexible)
    return value.bytes if field.type == "uuid" else struct.pack(NUMBERS[field.type], value)


def decode_struct(fields, source, flexible):
    values = {field.name: decode(field, source, flexible) for field in fields if field.tag is None}
    for _ in range(read_varint(source) if flexible else 0):
        tag = read_varint(source)
        field = next(field for field in fields if field.tag == tag)
        values[field.name] = decode(field, io.BytesIO(source.read(read_varint(source))), True)
    return values


def decode(field, source, flexible):
    if field.array or field.type in ("string", "bytes", "records"):
        length = read_varint(source) - 1 if flexible else read_number(source, length_layout(field))
        if length < 0:
            return None
        if field.array:
            return [decode(element(field), source, flexible) for _ in range(length)]
        return source.read(length).decode() if field.type == "string" else source.read(length)
    if field.fields is not None:
        return None if field.nullable and read_number(source, ">b") < 0 else decode_struct(field.fields, source, flexible)
    return uuid.UUID(bytes=source.read(16)) if field.type == "uuid" else read_number(source, NUMBERS[field.type])


def frame(api, version, body, correlation_id):
    request, client_id = message(f"{api}Request", version), b"differential"
    data = struct.pack(">hhih", request.key, version, correlation_id, len(client_id)) + client_id + b"\0" * request.flexible
    data += encode_struct(request.fields, body, request.flexible)
    return struct.pack(">i", len(data)) + data


class Connection:
    """One request at a time. It connects again after the broker has closed the connection."""

    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.address, self.socket, self.input = (host, int(port)), None, None

    def close(self):
        if self.socket:
            self.input.close()
            self.socket.close()
            self.socket = None

    def call(self, api, version, body):
        """The response, CLOSED or SILENT."""
        if not self.socket:
            self.socket = socket.create_connection(self.address, 20)
            self.input = self.socket.makefile("rb")
        # With acks=0 only the response to a further request shows that the connection is still open.
        probe = frame("ApiVersions", 0, {}, 2) if api == "Produce" and body["Acks"] == 0 else b""
        try:
            self.socket.sendall(frame(api, version, body, 1) + probe)
            source = io.BytesIO(self.input.read(read_number(self.input, ">i")))
        except (OSError, struct.error) as error:
            self.close()
            return SILENT if isinstance(error, socket.timeout) else CLOSED
        if read_number(source, ">i") == 2:
            return SILENT
        response = message(f"{api}Response", version)
        decode_struct([], source, response.flexible and api != "ApiVersions")
        values = decode_struct(response.fields, source, response.flexible)
        assert not source.read(), f"bytes after the response to {api} v{version}"
        if probe:
            self.close()
        return values
