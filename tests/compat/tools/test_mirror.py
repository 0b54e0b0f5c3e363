"""`andiron mirror`."""
import base64
import itertools
import json
import os
import random
import signal
import time

import fastavro
import pytest
from demo import flights
from letters import Topic, framed, origin
from mirror_commands import catch_up, mirroring, optional, rows, wait_for_records
from nodes import wait_for, write_properties
from pyspark.errors import PySparkException
from schema_samples import record, rest
from server import free_port

pytestmark = pytest.mark.spark


@pytest.mark.parametrize("count, kills", [(4_000, 1), pytest.param(336_776, 12, marks=pytest.mark.wide)])
def test_every_flight_is_in_the_table_or_a_dead_letter_once(start, spark, tmp_path, count, kills):
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw, server, table = random.Random(seed), start(kafka_port=free_port()), tmp_path / "table"
    topic, half = Topic(server, 3), count // 2
    values = [json.loads(value) for _, value in itertools.islice(flights(), count)]
    fields = {name: {int: "long", float: "double", str: "string"}[type(value)] for name, value in values[0].items()}
    versions = [optional("Flight", **fields, **more) for more in [{}, {"gate": "int"}, {"gate": "int", "note": "string"}]]
    parsed = [fastavro.parse_schema(version) for version in versions]

    def encoded(number):
        """One in 200 is truncated, and one in 200 has a schema that is registered only at the end."""
        version = 2 if number % 200 == 100 else int(number >= half)
        data = framed(version + 1, parsed[version], {**values[number], "gate": number, "note": "late"})
        return str(number), data[:-8] if number % 200 == 0 else data

    assert topic.register(versions[0]) == 1
    topic.send(map(encoded, range(half)))
    limit = ["--option", f"maxOffsetsPerTrigger={count // (8 * kills)}"]
    for _ in range(kills):
        with mirroring(topic, table, *limit) as process:
            assert process.stdout.readline().startswith("Mirroring")
            time.sleep(draw.uniform(0, 1.5 / kills))
            server.kill()
            assert process.wait(60) == 1
        server.start()

    def has_read(records):
        letters = sum(it["count"] for it in topic.listed())
        return any(table.glob("_delta_log/*.json")) and spark.read.load(str(table), "delta").count() + letters >= records

    with mirroring(topic, table, *limit) as process:
        assert process.stdout.readline().startswith("Mirroring")
        wait_for("the first half", lambda: has_read(half), 600)
        assert topic.register(versions[1]) == 2
        topic.send(map(encoded, range(half, count)))
        wait_for("the second half", lambda: has_read(count), 600)
        letters = sorted((int(it.key()), it.value(), origin(it)["reason"]) for it in topic.read(topic.dead))
        assert letters == [(n, encoded(n)[1], "unknown-schema" if n % 200 else "malformed") for n in range(0, count, 100)]

        assert topic.register(versions[2]) == 3
        assert topic.run("dead-letters", "replay", topic.dead) == f"Sent {len(letters)} records to {topic.name}\n"
        wait_for("the replayed records", lambda: has_read(count))
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130

    expected = [(str(n), values[n]["dest"], n if n >= half or n % 100 == 0 else None, None if n % 100 else "late") for n in range(count) if n % 200]
    assert rows(spark, table, "key", "dest", "gate", "note") == sorted(expected, key=str)
    assert sorted(int(base64.b64decode(it["key"])) for it in topic.listed("--records", count)) == list(range(0, count, 200))
    assert spark.sql(f"DESCRIBE DETAIL delta.`{table}`").first().numFiles <= 50


def test_a_compacted_topic_is_upserted_through_schema_changes(andiron, spark, tmp_path):
    topic = Topic(andiron, 2, "compact")
    rest(andiron.registry, f"/config/{topic.name}-value", {"compatibility": "NONE"}, "PUT")
    old, new = record("R", n="int", s=record("S", a="int"), t="int"), record("R", n="int", s=record("S", b="int"), added="int")

    def send(schema, partition, timestamp, *pairs):
        id = topic.register(schema)
        values = [(key, n and framed(id, schema, {"n": n, "s": {"a": n, "b": n}, "t": n, "added": n})) for key, n in pairs]
        topic.send(values, partition=partition, timestamp=timestamp)
        wait_for_records(process, len(pairs))

    with mirroring(topic, tmp_path) as process:
        assert "no records yet" in process.stdout.readline()
        send(old, 0, 20, ("a", 1), ("b", 1), ("c", 1), ("a", 2), ("d", 1), ("d", None), ("e", None), ("e", 3))
        assert rows(spark, tmp_path, "key", "n") == [("a", 2), ("b", 1), ("c", 1), ("e", 3)]
        send(new, 0, 10, ("a", 4), ("b", None), ("unknown", None))
        send(new, 1, 10, ("c", 5))
        send(new, 1, 30, ("e", 6))
    expected = [("a", 4, None, 4, None, 4), ("c", 1, 1, None, 1, None), ("e", 6, None, 6, None, 6)]
    assert rows(spark, tmp_path, "key", "n", "s.a", "s.b", "t", "added") == expected

    assert "Stopped an earlier run" in catch_up(topic, tmp_path)
    commits = sorted(tmp_path.glob("_delta_log/*.json"))
    max(tmp_path.glob("_checkpoint/*/commits/[0-9]*"), key=lambda path: int(path.name)).unlink()
    catch_up(topic, tmp_path)
    assert sorted(tmp_path.glob("_delta_log/*.json")) == commits
    assert "--append needs another path" in catch_up(topic, tmp_path, "--append", code=1)


def test_inferred_columns_keep_their_types_after_a_restart(andiron, spark, tmp_path):
    topic, table = Topic(andiron), tmp_path / "a `table[1]"
    topic.send([b'{"id": 1, "timestamp": 5, "o": {"x": [1]}}', b"{"])
    assert f"Batch 0: 2 records, 1 of them to {topic.dead}" in catch_up(topic, table, "--partition-by", "id")
    assert "not a mirror of" in catch_up(Topic(andiron), table, code=1)
    topic.send([b'{"id": "two"}', b'{"id": 3, "new": true}', *[b"text"] * 5])
    catch_up(topic, table)
    assert rows(spark, table, "id", "value_timestamp", "o.x", "new") == [(1, 5, [1], None), (3, None, None, True)]
    assert topic.reasons() == [(b"{", "malformed"), (b'{"id": "two"}', "wrong-type"), *[(b"text", "malformed")] * 5]
    assert "MALFORMED_RECORD" in catch_up(topic, tmp_path / "strict", "--no-dead-letters", "--schema", "id INT", code=1)


def test_a_record_with_a_field_outside_the_sample_keeps_its_text(andiron, spark, tmp_path):
    topic = Topic(andiron)
    complete = ['{"id": 1, "o": {"x": 1}, "l": [{"x": 1}], "s": "a"}', '{"id": 2, "new": null}', '{"s": {"kept": "as text"}}']
    wider = ['{"l": [], "new": 1}', '{"o": {"x": 1, "y": 2}}', '{"l": [{"x": 1}, {"y": 2}]}', '{} {"id": 2}', '{"_rescued_record": "own"}']
    topic.send([complete[0].encode()])
    with mirroring(topic, tmp_path) as process:
        wait_for_records(process, 1)
        topic.send([text.encode() for text in complete[1:] + wider])
        wait_for_records(process, len(complete + wider) - 1)
    assert "Stopped an earlier run" in catch_up(topic, tmp_path)
    topic.send([b'{"new": 2}'])
    catch_up(topic, tmp_path)
    assert rows(spark, tmp_path, "offset", "_rescued_record") == list(enumerate([None] * len(complete) + wider + [None]))
    assert (2,) in rows(spark, tmp_path, "new")


def test_a_record_that_two_mirrors_reject_is_replayed_once(andiron, tmp_path):
    topic = Topic(andiron)
    topic.send([b'{"id": 1}', "\ufeff{}".encode()])
    for name in "ab":
        catch_up(topic, tmp_path / name)
    assert [origin(letter)["message"] for letter in topic.read(topic.dead)] == ["the record begins with a byte order mark"] * 2
    assert topic.run("dead-letters", "replay", topic.dead) == f"Sent 1 record to {topic.name}\n"
    assert topic.listed() == [] and "No files in log segment" not in andiron.said()


def test_text_is_mirrored_from_the_broker_of_another_server(andiron, start, spark, tmp_path):
    topic = Topic(start())
    topic.send([b"x", b"y", ("k", b"old"), ("k", b"new")])
    catch_up(topic, tmp_path / "table", "--upsert", "--remote", andiron.remote)
    assert rows(spark, tmp_path / "table", "key", "value") == [("k", "new"), (None, "x"), (None, "y")]
    # That a table does not exist yet is no error.
    assert "No table version found" not in andiron.said()


def test_the_commands_log_in_at_a_second_listener(start, tmp_path):
    address, module = f"127.0.0.1:{free_port()}", "org.apache.kafka.common.security.plain.PlainLoginModule required"
    topic = Topic(start(overrides=[
        f"listeners=PLAINTEXT://127.0.0.1:0,USERS://{address},CONTROLLER://127.0.0.1:0", "auto.create.topics.enable=false",
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN", f'listener.name.users.plain.sasl.jaas.config={module} user_a="b";']))
    topic.send([b'{"id": 1}', b"{"])
    topic.server.bootstrap = address
    client = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": f'{module} username="a" password="b";'}
    login = ["--command-config", write_properties(tmp_path / "client.properties", client)]
    assert "2 records, 1 of them" in catch_up(topic, tmp_path / "table", *login)
    assert "Sent 1 record" in topic.run("dead-letters", "replay", topic.dead, *login)


def test_mistakes_are_refused(andiron, spark, tmp_path):
    topic = Topic(andiron)
    spark.range(1).write.save(str(tmp_path / "other"), "delta")
    assert "not a mirror" in catch_up(topic, tmp_path / "other", code=1)
    assert "there is no topic" in topic.run("mirror", "missing", tmp_path, code=1)
    distinct = topic.stream(spark).dropDuplicates(["key"])
    for option in ["schemaEvolution", "latestPerKey"]:
        with pytest.raises(PySparkException, match=option):
            distinct.writeStream.option(option, True).start(str(tmp_path), "delta", checkpointLocation=str(tmp_path))
