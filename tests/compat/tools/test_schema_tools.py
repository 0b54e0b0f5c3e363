"""`andiron schema`, and `--schema-registry` of the console tools beside Confluent's serializers, fastavro and Google's Protobuf."""

import io
import json
import subprocess
import uuid

import pytest
import schema_samples as samples
from schema_samples import consume, produce, record, rest

fastavro = pytest.importorskip("fastavro", reason="the environment spark-3.5 has Confluent's serializers")

from confluent_kafka.schema_registry import SchemaRegistryClient  # noqa: E402
from confluent_kafka.schema_registry.avro import AvroSerializer  # noqa: E402
from confluent_kafka.schema_registry.json_schema import JSONDeserializer  # noqa: E402
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer  # noqa: E402
from confluent_kafka.serialization import SerializationContext  # noqa: E402
from google.protobuf import json_format  # noqa: E402

pytestmark = pytest.mark.kafka


class Tools:
    """Each method runs a tool and returns its standard output; after a failure, standard error too."""

    def __init__(self, andiron, url=None, *common):
        self.andiron, self.common = andiron, ["--schema-registry", url or andiron.registry, *common]

    def run(self, *words, stdin="", code=0):
        text = stdin if isinstance(stdin, str) else json.dumps(stdin)
        done = subprocess.run([self.andiron.binary, *words, *self.common], input=text, capture_output=True, encoding="utf-8", timeout=120)
        assert done.returncode == code, done
        return done.stdout + (done.stderr if code else "")

    def schema(self, *words, **more):
        return self.run("schema", *words, **more)

    def produce(self, topic, stdin, *properties, code=0):
        words = [f"--reader-property={one}" for one in properties]
        return self.run("kafka-console-producer", "--bootstrap-server", self.andiron.bootstrap, "--topic", topic, *words, stdin=stdin, code=code)

    def consume(self, topic, count, *words, code=0):
        where = ["--bootstrap-server", self.andiron.bootstrap, "--topic", topic, "--partition=0", "--offset=0"]
        return self.run("kafka-console-consumer", *where, f"--max-messages={count}", *words, code=code)

    def dump(self, topic):
        log = self.andiron.log_dir / f"{topic}-0" / f"{0:020}.log"
        return [line[2:] for line in self.run("kafka-dump-log", "--files", log, "--skip-record-metadata").splitlines() if line.startswith("| ")]


@pytest.fixture
def tools(andiron):
    return Tools(andiron)


def closed(of):
    return json.dumps({"type": "object", "properties": {"n": {"type": of}}, "additionalProperties": False}, indent=1)


@pytest.mark.parametrize("subject, make, types, reason", [
    ("avro", lambda of: json.dumps(record("R", n=of), indent=1), ["int", "long", "string"], "TYPE_MISMATCH"),
    ("proto/buf", 'syntax = "proto3";\nmessage R {{ {} n = 1; }}'.format, ["int32", "int64", "string"], "FIELD_SCALAR_KIND_CHANGED"),
    (":.team:json", closed, ["integer", "number", "string"], "TYPE_CHANGED"),
], ids=["avro", "protobuf", "json"])  # fmt: skip
def test_a_subject_from_registration_to_deletion(tools, tmp_path, subject, make, types, reason):
    first, wider, broken = files = [tmp_path / of for of in types]
    for file, encoding in zip(files, ["utf-16", "utf-8-sig", "utf-8"]):
        file.write_bytes(make(file.name).replace("\n", "\r\n").encode(encoding))
    assert tools.schema("register", subject, first).startswith(f"Registered {subject} version 1, id ")
    assert tools.schema("register", subject, "-", stdin=tools.schema("get", subject)).startswith("Already registered")
    assert tools.schema("diff", subject, first).startswith("No differences.")
    assert tools.schema("check", subject, wider) == f"Compatible with {subject}.\n"
    for action in ("check", "register", "diff"):
        assert f"\n  {reason}: " in tools.schema(action, subject, broken, code=1)
    assert json.loads(tools.schema("register", subject, wider, "--json"))["version"] == 2
    removed, added = (line for line in tools.schema("diff", subject).splitlines() if line[:2] in ("- ", "+ "))
    assert types[0] in removed and types[1] in added
    assert subject in tools.schema("list").split() and tools.schema("list", subject) == "1\n2\n"
    tools.schema("delete", subject, "--version=latest", "--permanent")
    assert tools.schema("delete", subject) == f"Soft-deleted {subject} version 1.\n"
    assert subject not in tools.schema("list").split() and tools.schema("list", subject, "--deleted") == "1\n"
    tools.schema("delete", subject, "--permanent")
    assert "not found" in tools.schema("get", subject, code=2)


def test_errors_are_not_taken_for_incompatibility(andiron, tools):
    for text, words in [("", "is empty"), ('{"type": ', "invalid schema"), (record("R", n="Money"), "--reference"),
                        ("x" * 10_000_000, "larger than 8 MiB"), ("[" * 10_000 + "]" * 10_000, "invalid schema")]:  # fmt: skip
        assert words in tools.schema("check", "s", "-", stdin=text, code=2)
    assert "cannot read missing.avsc" in tools.schema("check", "s", "missing.avsc", code=2)
    assert "begins with http://" in Tools(andiron, andiron.bootstrap).schema("list", code=2)
    assert "cannot be reached" in Tools(andiron, f"http://{andiron.bootstrap}").schema("list", code=2)
    assert "404" in Tools(andiron, f"{andiron.registry}/wrong").schema("check", "s", "-", stdin='"int"', code=2)


def test_an_export_is_imported_with_ids_references_deletions_and_settings(start, tmp_path):
    source, target, busy = (Tools(start(tmp_path / name)) for name in "abc")
    for context in ("", ":.team:", ":.other:"):
        for of in ("int", "long"):
            source.schema("register", f"{context}money", "-", stdin=record("Money", **{f"n{len(context)}": of}))
        source.schema("register", f"{context}a-order", "-", "--reference=Money=money:2", stdin=record("Order", price="Money"))
    source.schema("delete", "money", "--version=1")
    for path, body in [("/config", {"compatibility": "FULL"}), ("/config/money", {"compatibility": "NONE"}), ("/mode/money", {"mode": "READONLY"})]:
        rest(source.andiron.registry, path, body, "PUT")
    export, part = source.schema("export"), source.schema("export", ":.team:a-order")
    assert target.schema("import", "-", stdin=export) == "Versions imported: 9, already there: 0.\n"
    assert target.schema("import", "-", stdin=export) == "Versions imported: 0, already there: 9.\n"
    assert target.schema("export") == export and target.schema("list", "money") == "2\n"
    assert target.schema("register", "new", "-", stdin='"int"') == "Registered new version 1, id 4.\n"
    # Each context has its own ids.
    assert "imported: 3," in busy.schema("import", "-", stdin=part)
    assert "imported: 3," in busy.schema("import", "-", stdin=source.schema("export", "a-order"))
    busy.schema("register", ":.other:first", "-", stdin='"int"')
    before = busy.schema("export")
    assert "belongs to another schema" in busy.schema("import", "-", stdin=export, code=2)
    assert busy.schema("export") == before


def test_avro_of_every_type_is_printed_and_written(andiron, tools):
    serializer = AvroSerializer(SchemaRegistryClient({"url": andiron.registry}), json.dumps(samples.AVRO))
    theirs = serializer(samples.AVRO_VALUE, SerializationContext("avro", "value"))
    produce(andiron, "avro", [theirs])
    expected = io.StringIO()
    fastavro.json_writer(expected, samples.AVRO, [samples.AVRO_VALUE])
    printed = tools.consume("avro", 1)
    assert json.loads(printed) == json.loads(expected.getvalue())
    tools.produce("avro", printed)
    assert consume(andiron, "avro", 2) == [theirs, theirs]


def test_protobuf_of_every_type_is_printed_and_written(andiron, tools):
    kind = samples.message_class(andiron.registry, "ours-value", samples.PROTOBUF)
    message = json_format.ParseDict(samples.PROTOBUF_VALUE, kind(), descriptor_pool=kind.DESCRIPTOR.file.pool)
    context = SerializationContext("theirs", "value")
    produce(andiron, "theirs", [ProtobufSerializer(kind, SchemaRegistryClient({"url": andiron.registry}))(message, context)])
    assert json.loads(tools.consume("theirs", 1)) == samples.PROTOBUF_VALUE
    tools.produce("ours", samples.PROTOBUF_VALUE)
    assert ProtobufDeserializer(kind)(consume(andiron, "ours", 1)[0], context) == message


def test_json_lines_are_validated_and_keys_have_their_own_schema(andiron, tools):
    assert "andiron schema register events-value" in tools.produce("events", "{}", code=1)
    lines = '\ufeff7\t{"n": 1}\r\n\r\n8\tNULL\r\n9\t{"n": "x"}\r\n'
    error = tools.produce("events", lines, "parse.key=true", "null.marker=NULL", 'key.schema="int"', f"value.schema={closed('integer')}", code=1)
    assert 'the value on line 4: /n: expected integer, found "x"' in error
    assert tools.consume("events", 2, "--formatter-property=print.key=true") == '7\t{"n":1}\n8\tnull\n'
    deserializer = JSONDeserializer(None, schema_registry_client=SchemaRegistryClient({"url": andiron.registry}))
    assert deserializer(consume(andiron, "events", 1)[0], SerializationContext("events", "value")) == {"n": 1}


def test_plain_damaged_and_header_framed_records(andiron, tools):
    schema = rest(andiron.registry, "/subjects/mixed-value/versions", {"schema": '"string"'})
    produce(andiron, "mixed", [b"plain", schema["id"].to_bytes(5, "big") + b"\x7e", (9999).to_bytes(5, "big")])
    produce(andiron, "mixed", [b"\x02a"], headers={"__value_schema_id": b"\x01" + uuid.UUID(schema["guid"]).bytes})
    assert "mixed-0 at offset 1" in tools.consume("mixed", 4, code=1)
    assert tools.consume("mixed", 4, "--skip-message-on-error") == 'plain\n"a"\n'
    plain, truncated, unknown, by_header = tools.dump("mixed")
    assert (plain, by_header) == ("payload: plain", 'payload: "a"') and "truncated" in truncated and "id 9999" in unknown


@pytest.mark.parametrize("topic, credentials", list(zip(["basic", "bearer"], samples.CREDENTIALS)))
def test_tools_reach_a_registry_with_credentials_and_tls(andiron, tmp_path, topic, credentials):
    with samples.secured(andiron.registry) as tls:

        def tools_with(properties):
            (tmp_path / "client.properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
            return Tools(andiron, tls["schema.registry.url"], "--command-config", tmp_path / "client.properties")

        tools = tools_with(tls | credentials)
        tools.schema("register", f"{topic}-value", "-", stdin=record("R", n="int"))
        tools.produce(topic, {"n": 1})
        assert tools.consume(topic, 1) == '{"n":1}\n' and tools.dump(topic) == ['payload: {"n":1}']
        tools = tools_with(tls | {"basic.auth.user.info": "me:wr0ng"})
        for error in (tools.schema("list", code=2), tools.consume(topic, 1, code=1), tools.produce(topic, "{}", code=1)):
            assert "Unauthorized" in error and "wr0ng" not in error
        assert "SSL handshake failed" in tools_with(credentials).schema("list", code=2)
