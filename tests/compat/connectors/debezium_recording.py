"""What Debezium writes for some tables of PostgreSQL, in several forms. Run as a script, it records that again."""
from __future__ import annotations

import base64
import json
import lzma
import os
import pathlib
import tempfile
from typing import Any

import sql_servers
from confluent_kafka import Consumer, TopicPartition
from debezium import AVRO, JSON, Connect, converters
from nodes import wait_for
from schema_samples import rest
from server import Andiron

FILE = pathlib.Path(__file__).with_name("debezium.json.xz")
TABLES = ["types", "toasted", "whole", "altered", "keyless"]

LARGE = "t text, b bytea, j jsonb, ts text[], ns int[], ls bigint[], us uuid[], n int"
LARGE_VALUES = """repeat('t', 2100), repeat('b', 2100)::bytea, to_jsonb(repeat('j', 2100)), array_fill('s'::text, '{300}'), array_fill(1, '{600}'),
    array_fill(2, '{300}'), array_fill('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid, '{150}'), 0"""
TYPE_VALUES = """true, -32768, 9223372036854775807, 0.1, 0.1234567890123456789, -12345678.90, 1 / 3.0, 12345678901234567890123456789012345678901.5,
    12.34, 'ab', 'Größe "XL"', '\\x00ff', '1969-12-31', '23:59:58.123', '01:02:03.000004', '01:02:03+02', '2024-02-29 01:02:03.456',
    '1900-01-02 03:04:05.000006', '2024-02-29 01:02:03.000004+02', '1 day 2 seconds', '{"a": [1]}', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'sad',
    '{1,NULL}', '{x,""}', '{1.50}', '{2024-01-01}', B'0000000101', '10.0.0.1', '(1,2)'"""

BEFORE = f"""
CREATE TYPE mood AS ENUM ('glad', 'sad');
CREATE TABLE types (id int PRIMARY KEY, flag boolean, small smallint, big bigint, single real, wide double precision, fixed numeric(10, 2),
    free numeric, huge numeric(50, 1), cash money, padded char(3), words text, bytes bytea, day date, time3 time(3), time6 time, zoned_time timetz,
    stamp3 timestamp(3), stamp6 timestamp, zoned timestamptz, span interval, doc jsonb, uid uuid, mood mood, ints int[], texts text[],
    decimals numeric(4, 2)[], days date[], bits bit(10), address inet, place point);
INSERT INTO types VALUES (1, {TYPE_VALUES});
CREATE TABLE toasted (id int PRIMARY KEY, {LARGE});
ALTER TABLE toasted {", ".join(f"ALTER {name} SET STORAGE EXTERNAL" for name in ["t", "b", "j", "ts", "ns", "ls", "us"])};
CREATE TABLE whole (LIKE toasted INCLUDING ALL);
ALTER TABLE whole REPLICA IDENTITY FULL;
INSERT INTO toasted VALUES (1, {LARGE_VALUES});
INSERT INTO whole SELECT * FROM toasted;
CREATE TABLE altered (id int, part text, n int, price numeric(5, 2), dropped text, PRIMARY KEY (id, part));
INSERT INTO altered SELECT n, 'p', n, n, 'old' FROM generate_series(1, 6) n;
CREATE TABLE keyless (n int, t text);
INSERT INTO keyless VALUES (1, 'twin'), (1, 'twin');
CREATE PUBLICATION captured FOR ALL TABLES;
"""

LARGE_CHANGES = """
UPDATE {0} SET n = 1;
INSERT INTO {0} VALUES (2, {1}), (3, {1});
UPDATE {0} SET t = repeat('u', 2100), b = NULL WHERE id = 2;
UPDATE {0} SET n = 2 WHERE id = 2;
UPDATE {0} SET id = 4 WHERE id = 2;
UPDATE {0} SET id = 5 WHERE id = 4;
UPDATE {0} SET n = 3 WHERE id = 5;
DELETE FROM {0} WHERE id = 3;
"""

CHANGES = f"""
INSERT INTO types VALUES (2, {TYPE_VALUES});
INSERT INTO types (id) VALUES (3);
INSERT INTO types (id, single, wide, day, stamp3, stamp6, zoned) VALUES (4, 'NaN', 'infinity', 'infinity', 'infinity', 'infinity', 'infinity'),
    (5, '-infinity', 'NaN', '-infinity', '-infinity', '-infinity', '-infinity');
{LARGE_CHANGES.format("toasted", LARGE_VALUES)}
{LARGE_CHANGES.format("whole", LARGE_VALUES)}
UPDATE altered SET n = 0 WHERE id < 4;
BEGIN; TRUNCATE altered; INSERT INTO altered SELECT n, 'p', n, n, NULL FROM generate_series(4, 9) n; COMMIT;
ALTER TABLE altered ALTER id TYPE bigint, ALTER n TYPE bigint, ALTER price TYPE numeric(12, 4), ADD added date, DROP dropped;
UPDATE altered SET n = 5000000000, price = 12345678.1234, added = '2024-01-01' WHERE id > 6;
DELETE FROM altered WHERE id IN (4, 9);
COPY keyless FROM STDIN;
2\ttwin
2\ttwin
3\tsingle
\\.
INSERT INTO keyless VALUES (2, 'twin');
CREATE TABLE finished AS SELECT 1 AS n;
"""


def forms(registry: str) -> dict[str, dict[str, str]]:
    plain = converters(JSON, schemas_enable="false")
    unwrap = {"transforms": "u", "transforms.u.type": "io.debezium.transforms.ExtractNewRecordState",
              "transforms.u.delete.tombstone.handling.mode": "rewrite"}
    return {"schemas": {}, "avro": converters(AVRO, schema_registry_url=registry), "plain": plain,
            "strings": {"decimal.handling.mode": "string", "time.precision.mode": "isostring", "tombstones.on.delete": "false"},
            "doubles": {"decimal.handling.mode": "double", "time.precision.mode": "connect"}, "unwrapped": unwrap}


def encoded(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode() if data[:1] == b"\0" else data.decode()


def decoded(text: str | None) -> bytes | None:
    return None if text is None else base64.b64decode(text) if text.startswith("AA") else text.encode()


def records(consumer: Consumer, topic: str) -> list[dict[str, Any]]:
    places = [TopicPartition(topic, partition, 0) for partition in range(3)]
    count = sum(consumer.get_watermark_offsets(place, 60)[1] for place in places)
    consumer.assign(places)
    found = sorted(consumer.consume(count, 60), key=lambda it: (it.partition(), it.offset()))
    assert len(found) == count
    return [{"partition": it.partition(), "timestamp": it.timestamp()[1], "key": encoded(it.key()), "value": encoded(it.value()),
             "headers": [(name, encoded(value)) for name, value in it.headers() or []]} for it in found]


def record(server: Andiron, database: sql_servers.SqlServer, connect: Connect) -> dict[str, Any]:
    consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "recorder", "enable.auto.commit": False})
    names = forms(server.registry)

    def have(table: str) -> bool:
        return {f"{name}.public.{table}" for name in names} <= set(consumer.list_topics(timeout=60).topics)

    database.sql(BEFORE)
    for name, settings in names.items():
        connect.capture(name, database, settings)
    wait_for("the snapshots", lambda: all(map(have, TABLES)), 600)
    database.sql(CHANGES)
    wait_for("the changes", lambda: have("finished") and all(records(consumer, f"{name}.public.finished") for name in names), 600)

    topics = {name: {table: records(consumer, f"{name}.public.{table}") for table in TABLES} for name in names}
    versions = [rest(server.registry, f"/subjects/{subject}/versions/{number}") for subject in rest(server.registry, "/subjects")
                for number in rest(server.registry, f"/subjects/{subject}/versions")]
    return {"topics": topics, "schemas": {version["id"]: version["schema"] for version in versions}}


def load() -> Any:
    return json.loads(lzma.decompress(FILE.read_bytes()))


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, sql_servers.running("postgresql", wal_level="logical", fsync="off") as database:
        server = Andiron(os.environ["ANDIRON"], folder).start()
        try:
            with Connect(pathlib.Path(folder, "connect"), server.bootstrap, avro=True) as connect:
                FILE.write_bytes(lzma.compress(json.dumps(record(server, database, connect)).encode()))
        finally:
            server.stop()


if __name__ == "__main__":
    main()
