"""Random histories of a topic and its mirror. No original exists, so `faults` is the judge.

    python tests/generators/mirror_histories.py BINARY [--cases N] [--first SEED] [--format iceberg]
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import dataclasses
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, IsolationLevel, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

FOLDERS = ["examples", "tests/peers", "tests/compat/iceberg"]
sys.path += [str(pathlib.Path(__file__).parent), *(str(pathlib.Path(__file__).resolve().parents[2] / part) for part in FOLDERS)]

import iceberg_tables  # noqa: E402
import mirror_records as records  # noqa: E402
from server import Andiron, free_port  # noqa: E402

SAMPLE = range(6)
START_MS = 1_700_000_000_000
SETTINGS = ["log.retention.ms=-1", "transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"]
MAINTENANCE = [
    "OPTIMIZE {}", "OPTIMIZE {} ZORDER BY (offset)", "VACUUM {}", "ALTER TABLE {} SET TBLPROPERTIES ('owner.team' = 'a')",
    "ALTER TABLE {} SET TBLPROPERTIES ('delta.enableChangeDataFeed' = true)", "ALTER TABLE {} SET TBLPROPERTIES ('delta.checkpointInterval' = 2)",
    "ALTER TABLE {} SET TBLPROPERTIES ('delta.columnMapping.mode' = 'name', 'delta.minReaderVersion' = 2, 'delta.minWriterVersion' = 5)",
    "ALTER TABLE {} ADD COLUMNS (remark STRING)", "ALTER TABLE {} ADD COLUMNS (address.floor INT)", "ALTER TABLE {} ALTER COLUMN offset FIRST",
    "ALTER TABLE {} DROP COLUMN remark",
]
ICEBERG_MAINTENANCE = [
    "CALL ice.system.rewrite_data_files('{}', options => map('rewrite-all', 'true'))", "CALL ice.system.rewrite_manifests('{}')",
    "CALL ice.system.rewrite_data_files('{}', sort_order => 'zorder(offset, timestamp)', options => map('min-input-files', '1'))",
    "CALL ice.system.expire_snapshots('{}', TIMESTAMP '2999-01-01 00:00:00', 3)", "CALL ice.system.remove_orphan_files('{}')",
    "ALTER TABLE {} ADD PARTITION FIELD bucket(2, amount)", "ALTER TABLE {} ADD PARTITION FIELD amount", "ALTER TABLE {} WRITE ORDERED BY amount",
    *(statement for statement in MAINTENANCE if statement.startswith("ALTER") and "delta." not in statement),
]
# With these a short history has expiries, and files are deleted at once.
EAGER_UPKEEP = {"andiron.mirror.max-snapshots-to-keep": 2, "andiron.mirror.expired-file-age-ms": 0, "andiron.mirror.orphan-file-age-ms": 60_000,
                "commit.manifest.min-count-to-merge": 3}


@dataclasses.dataclass
class Record:
    """A committed record. `data` is what its value means; None for a tombstone and for bytes that mean nothing."""

    key: bytes | None
    value: bytes | None
    data: Any
    may_be_letter: bool
    is_deleted: bool = False


def has(stored: Any, data: Any) -> bool:
    """Whether a stored value has all of the data. A field may have a prefix or another case, and JSON may be text."""
    if data is None:
        return stored in (None, [], {})
    if isinstance(stored, str) and not isinstance(data, str):
        return stored[:1] in "[{0123456789" and has(json.loads(stored), data)
    if isinstance(data, dict):
        def places(name: str) -> list[Any]:
            return [it for column, it in stored.items() if re.fullmatch(f"(_rescued_)*(value_)*{name}", column, re.IGNORECASE)]
        return isinstance(stored, dict) and all(any(has(it, item) for it in places(name) or [None]) for name, item in data.items())
    if isinstance(data, list):
        return isinstance(stored, list) and len(stored) == len(data) and all(map(has, stored, data))
    return bool(stored == data)


def faults(sent: list[Record], rows: list[dict[str, Any]], letters: list[tuple[int, Any, Any]], upserts: bool) -> Iterator[str]:
    """The model. A record is known by its number, which is its timestamp. Numbers that are not in `sent` were aborted."""
    rejected = [number for number, _, _ in letters]
    for number, key, value in letters:
        if rejected.count(number) > 1 or number >= len(sent) or (key, value) != (sent[number].key, sent[number].value):
            yield f"the letter {number} is double, aborted or changed"
        elif not sent[number].may_be_letter:
            yield f"{sent[number]} is a letter"
    kept = {record.key if upserts and record.key is not None else number: number for number, record in enumerate(sent) if number not in rejected}
    expected = sorted(number for number in kept.values() if not sent[number].is_deleted and not (upserts and sent[number].value is None))
    if (found := sorted(row["number"] for row in rows)) != expected:
        yield f"the table has the records {found} instead of {expected}"
        return
    for row in rows:
        record = sent[row["number"]]
        as_bytes = {name: it.encode() if isinstance(it, str) else it for name, it in row.items()}
        if as_bytes["raw_key" if upserts else "key"] != record.key:
            yield f"{row} lacks the key of {record}"
        is_whole = any(as_bytes.get(name, "") in (record.value, (record.value or b"")[5:]) for name in ("value", "_rescued_record"))
        if record.value is not None and not is_whole and (record.data is None or not has(row, record.data)):
            yield f"{row} lacks something of {record}"


def types(of: Any, path: str = "") -> dict[str, str]:
    """The type of each column and field of a schema in JSON."""
    if isinstance(of, str):
        return {path: of}
    parts = [(field["name"], field["type"]) for field in of.get("fields", [])] + [(key, of[key]) for key in ("elementType", "valueType") if key in of]
    return {place: name for part, inner in parts for place, name in types(inner, f"{path}.{part}").items()}


class History:
    FORMAT, MAINTENANCE = "delta", MAINTENANCE

    def __init__(self, server: Any, spark: Any, admin: Any, seed: int) -> None:
        self.server, self.spark, self.admin, self.draw = server, spark, admin, random.Random(seed)
        self.topic, self.path = f"history{seed}", server.folder / f"lake/table{seed}"
        self.table, self.target = f"delta.`{self.path}`", [str(self.path)]
        self.client = {"bootstrap.servers": server.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100}
        self.kind = self.draw.choice(["AVRO"] * 3 + ["PROTOBUF", "JSON"] * 2 + ["plain"] * 3 + ["text"])
        self.upserts, self.partitions = self.draw.random() < 0.5, self.draw.randint(1, 3)
        self.keys: list[bytes | None] = self.draw.choice([[None], [b"a", b"b", b"c", b"d", None], [b"\0\1", b"\xff", b"\xfe"]])
        self.options = ["--upsert" if self.upserts else "--append", *self.draw.choice([[], [], [], ["--partition-by", "partition"]])]
        self.versions: list[tuple[str, bytes, dict[str, Any]]] = []
        self.sent: list[Record] = []
        self.types: dict[str, str] = {}
        self.process: subprocess.Popen[str] | None = None
        self.steps: list[str] = []
        self.has_changed_format = False
        self.first_in_topic = self.checked = 0

    def rest(self, method: str, path: str, body: Any = None) -> Any:
        request = urllib.request.Request(self.server.registry + path, json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=120) as response:
            return json.load(response)

    def create_topic(self) -> None:
        self.admin.create_topics([NewTopic(self.topic, self.partitions)])[self.topic].result()
        self.producer = Producer({**self.client, "linger.ms": 0, "enable.idempotence": False, "max.in.flight": 1})

    def change_schema(self) -> None:
        fields, prefix = records.fields(self.draw, self.kind), b""
        if self.kind.isupper():
            self.rest("PUT", f"/config/{self.topic}-value", {"compatibility": "NONE"})
            schema = {"schemaType": self.kind, "schema": records.schema_text(self.kind, fields)}
            prefix = self.rest("POST", f"/subjects/{self.topic}-value/versions", schema)["id"].to_bytes(5, "big")
        self.versions.append((self.kind, prefix, fields))

    def change_format(self) -> None:
        # A known fault: a first batch that runs again as BINARY also stores the records whose letters it has written.
        if not self.types:
            self.check()
        if self.kind.isupper():
            self.rest("DELETE", f"/subjects/{self.topic}-value")
        self.kind, self.has_changed_format = self.draw.choice(["AVRO", "PROTOBUF", "JSON", "plain", "text"]), True
        for record in self.sent[self.checked:]:
            record.may_be_letter = True
        self.change_schema()

    def record(self) -> Record:
        key = self.draw.choice(self.keys if self.draw.random() < 0.95 else [b"\x80", b"\0\0\0\2", b""])
        is_binary = not self.upserts and key is not None and not key.isascii()
        kind, prefix, fields = self.versions[-1] if self.draw.random() < 0.6 else self.draw.choice(self.versions)
        chance, data = self.draw.random(), records.value(self.draw, fields)
        if chance < 0.15:
            return Record(key, None, None, is_binary)
        if chance < 0.25 or kind == "text":
            value = self.draw.choice(records.MALFORMED) if chance < 0.25 else b"line %d" % len(self.sent)
            return Record(key, value, None, chance < 0.25 or is_binary or self.has_changed_format or self.is_sampled_as_json())
        text = json.dumps(data)
        # Inferred columns keep their types, and no DOUBLE holds 2^60 + 1.
        is_odd = data.get("shift") is not None or re.search(r"\d{18}" + r"|\.5" * (kind == "plain"), text) is not None
        if kind in ("plain", "JSON") and chance > 0.9:
            data[self.draw.choice(["extra", "NOTE", "_rescued_record", "a.b `c`", ""])] = self.draw.choice([1, records.DEEP])
            is_odd = True
        return Record(key, prefix + records.encoded(kind, fields, data), data, is_odd or is_binary or self.has_changed_format)

    def is_sampled_as_json(self) -> bool:
        return any(record.value and record.value.startswith(b"{") for record in self.sent)

    def send(self) -> None:
        is_transaction = self.draw.random() < 0.12
        producer = Producer({**self.client, "transactional.id": "histories", "retry.backoff.ms": 10}) if is_transaction else self.producer
        if is_transaction:
            producer.init_transactions(120)
        producer.list_topics(self.topic, 120)
        for is_aborted in [True, False] if is_transaction else [False]:
            if is_transaction:
                producer.begin_transaction()
            for _ in range(self.draw.randint(1, 8)):
                record, number = self.record(), 1_000_000 if is_aborted else len(self.sent)
                producer.produce(self.topic, record.value, record.key, self.draw.randrange(self.partitions), timestamp=START_MS + number)
                self.sent += [record] * (not is_aborted)
            assert producer.flush(120) == 0
            if is_transaction:
                (producer.abort_transaction if is_aborted else producer.commit_transaction)(120)
        if is_transaction:
            self.await_markers()

    def await_markers(self) -> None:
        """A commit returns before consumers can see it. An older client may know the partitions of a deleted topic."""
        admin = AdminClient(self.client)

        def ends(level: Any) -> list[int]:
            wanted = {TopicPartition(self.topic, partition): OffsetSpec.latest() for partition in range(self.partitions)}
            return sorted(found.result().offset for found in admin.list_offsets(wanted, isolation_level=level).values())
        while ends(IsolationLevel.READ_COMMITTED) != ends(IsolationLevel.READ_UNCOMMITTED):
            time.sleep(0.01)

    def command(self, *words: str) -> list[str]:
        limit = self.draw.choice([[], [], ["--option", "maxOffsetsPerTrigger=4"]])
        return [self.server.binary, "mirror", self.topic, *self.target, "--bootstrap-server", self.server.bootstrap, *self.options, *limit, *words]

    def run_in_background(self) -> None:
        self.stop()
        self.process = subprocess.Popen(self.command("--interval", "0s"), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert self.process.stdout
        said = [self.process.stdout.readline()]
        said += [self.process.stdout.readline()] if said[0].startswith("Stopped an earlier") else []
        assert said[-1].startswith("Mirroring"), said

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        """After SIGKILL the query goes on in the server."""
        if self.process:
            process, self.process = self.process, None
            has_ended = process.poll() is not None
            process.send_signal(how)
            said = process.communicate()[0]
            assert not has_ended, said

    def kill_server(self) -> None:
        self.stop()
        self.spark.stop()
        self.server.kill()
        self.server.start()
        self.spark = session(self.server)

    def maintain(self) -> None:
        # A statement may lose against the mirror, or name a column that the table lacks.
        with contextlib.suppress(PySparkException):
            self.steps.append(statement := self.draw.choice(self.MAINTENANCE))
            self.spark.sql(statement.format(self.table))

    def delete_rows(self) -> None:
        self.check()
        self.spark.sql(f"DELETE FROM {self.table} WHERE unix_millis(timestamp) % 3 = {START_MS % 3}")
        for record in self.sent[::3]:
            record.is_deleted = True

    def create_topic_again(self) -> None:
        self.check()
        self.admin.delete_topics([self.topic])[self.topic].result()
        self.partitions, self.first_in_topic = self.draw.randint(1, 3), len(self.sent)
        self.create_topic()
        self.send()
        refused = subprocess.run(self.command("--available-now"), capture_output=True, text=True, check=False)
        assert refused.returncode == 1 and "KAFKA_DATA_LOSS" in refused.stderr, refused
        self.check("--option", "failOnDataLoss=false")

    def letters(self) -> list[tuple[int, Any, Any]]:
        consumer = Consumer({**self.client, "group.id": "-", "enable.auto.commit": False, "fetch.wait.max.ms": 1})
        place = TopicPartition(f"{self.topic}.dead-letters", 0, 0)
        count = 0 if consumer.list_topics(place.topic, 120).topics[place.topic].error else consumer.get_watermark_offsets(place, 120)[1]
        consumer.assign([place])
        found = consumer.consume(count, 120) if count else []
        consumer.close()
        return [(int(dict(it.headers())["andiron.dead.letter.timestamp"]) - START_MS, it.key(), it.value()) for it in found]

    def check(self, *words: str) -> None:
        """Lets the mirror reach the end of the topic, and asks the model."""
        self.stop(self.draw.choice([signal.SIGINT, signal.SIGKILL]))
        done = subprocess.run(self.command("--available-now", *words), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        table = self.spark.read.load(str(self.path), self.FORMAT)
        now = types(table.schema.jsonValue())
        for place, before in self.types.items():
            is_wider = (before, now.get(place)) in [("integer", "long"), ("integer", "double"), ("long", "double")]
            assert now.get(place) == before or is_wider or place == ".remark", f"{place} was {before} and is {now.get(place)}"
        columns = [f"`{name.replace('`', '``')}`" for name in table.columns if name not in ("timestamp", "headers")]
        rows = [row.asDict(recursive=True) for row in table.selectExpr(*columns, f"unix_millis(timestamp) - {START_MS} AS number").collect()]
        # A known fault: a batch that runs again after a widening to DOUBLE rejects a large number that it has stored.
        large = [row["number"] for row in rows if row["number"] < len(self.sent) and re.search(r"\d{18}", str(self.sent[row["number"]].data))]
        found = list(faults(self.sent, rows, [letter for letter in self.letters() if letter[0] not in large], self.upserts))
        assert not found, found[0]
        self.types, self.checked = now, len(self.sent)
        self.check_files(rows)

    def check_files(self, rows: list[dict[str, Any]]) -> None:
        """Compares the rows with those of another reader, if the format has one."""

    def check_sum(self) -> None:
        """The table of the topic gives the whole sum or an error."""
        sent = self.sent[self.first_in_topic:]
        with contextlib.suppress(PySparkException):
            found = self.spark.sql(f"SELECT sum(amount) FROM kafka.{self.topic} WITH (sampleSize = {self.draw.choice([2, 6, 1000])})").first()[0]
            whole = sum((record.data or {}).get("amount") or 0 for record in sent)
            assert abs((found or 0) - whole) <= whole * 1e-12, f"the sum is {found} instead of {whole}"

    def run(self) -> None:
        self.create_topic()
        self.change_schema()
        self.send()
        actions = {self.send: 30, self.change_schema: 22, self.check: 10, self.run_in_background: 12, self.maintain: 14, self.delete_rows: 3,
                   self.change_format: 3, self.create_topic_again: 2, self.kill_server: 0.7}
        for action in self.draw.choices(list(actions), list(actions.values()), k=self.draw.randint(4, 10)):
            self.steps.append(action.__name__)
            action()
            if action == self.change_schema:
                self.send()
        self.check()
        if not self.has_changed_format:
            self.check_sum()

    def close(self) -> None:
        with contextlib.suppress(AssertionError):
            self.stop(signal.SIGINT)
        del self.producer
        for deleted in self.admin.delete_topics([self.topic, f"{self.topic}.dead-letters"]).values():
            deleted.exception()
        shutil.rmtree(self.path, ignore_errors=True)


class IcebergHistory(History):
    """The mirror has the table's path, or its name."""

    FORMAT, MAINTENANCE = "iceberg", ICEBERG_MAINTENANCE

    def __init__(self, server: Any, spark: Any, admin: Any, seed: int) -> None:
        super().__init__(server, spark, admin, seed)
        self.table = f"ice.lake.table{seed}"
        if self.draw.random() < 0.7:
            settings = iceberg_tables.catalog_settings(server.folder)
            settings |= {f"spark.sql.catalog.ice.table-override.{key}": str(value) for key, value in EAGER_UPKEEP.items()}
            self.target = [self.table, *(f"--conf={key}={value}" for key, value in settings.items())]
        self.target += ["--format", "iceberg", *self.draw.choice([[], [], ["--partition-by", "days(timestamp),bucket(2, offset)"]])]

    def check_files(self, rows: list[dict[str, Any]]) -> None:
        assert iceberg_tables.missing_files(self.path) == []
        found = {round(row.pop("timestamp").timestamp() * 1000) - START_MS: row for row in iceberg_tables.pyiceberg_rows(self.path)}
        assert sorted(found) == sorted(row["number"] for row in rows), f"pyiceberg reads the records {sorted(found)}"
        for row in rows:
            for name, theirs in found[row["number"]].items():
                assert name == "headers" or is_same(row[name], theirs), f"pyiceberg reads {theirs} instead of {row[name]} in {name}"


def is_same(ours: Any, theirs: Any) -> bool:
    """Arrow has a map as a list of pairs. pyiceberg reads a null array of structs as an empty one."""
    if ours is None:
        return theirs in (None, [])
    if isinstance(ours, dict):
        return theirs is not None and ours.keys() == dict(theirs).keys() and all(is_same(it, dict(theirs)[name]) for name, it in ours.items())
    if isinstance(ours, list):
        return theirs is not None and len(ours) == len(theirs) and all(map(is_same, ours, theirs))
    return bool(ours == theirs)


HISTORIES = {kind.FORMAT: kind for kind in (History, IcebergHistory)}


def session(server: Any) -> Any:
    return iceberg_tables.add_catalog(SparkSession.builder.remote(server.remote).create(), server.folder)


def run_all(server: Any, seeds: range, counts: collections.Counter[str], table_format: str) -> Iterator[str]:
    spark, admin = session(server), AdminClient({"bootstrap.servers": server.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100})
    for seed in seeds:
        history = HISTORIES[table_format](server, spark, admin, seed)
        try:
            history.run()
        except (AssertionError, PySparkException) as error:
            yield f"seed {seed}, {history.kind} {history.options}, after {history.steps}: {error}"
        history.close()
        spark = history.spark
        counts.update([step for step in history.steps if " " not in step], records=len(history.sent))
    spark.stop()


def differences(binary: str, folder: pathlib.Path, seeds: range, counts: collections.Counter[str], table_format: str = "delta") -> Iterator[str]:
    """Runs the histories on one server, and counts their steps. Clients close while it runs, or they would wait for it."""
    settings = [*SETTINGS, f"schema.registry.listeners=http://127.0.0.1:{free_port()}"]
    server = Andiron(binary, folder, kafka_port=free_port(), connect_port=free_port(), overrides=settings, cwd=folder).start()
    try:
        yield from run_all(server, seeds, counts, table_format)
        assert "panicked" not in server.said()
    finally:
        server.stop()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--cases", type=int, default=1000)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--format", choices=HISTORIES, default="delta")
    arguments, found = parser.parse_args(), 0
    counts: collections.Counter[str] = collections.Counter()
    with tempfile.TemporaryDirectory(prefix="mirrors-", dir="/dev/shm" if os.path.isdir("/dev/shm") else None) as folder:
        seeds = range(arguments.first, arguments.first + arguments.cases)
        for text in differences(arguments.binary, pathlib.Path(folder), seeds, counts, arguments.format):
            print(text[:2000], flush=True)
            found += 1
    print(f"{arguments.cases} histories, {found} with a difference; {dict(counts)}")
    return int(found > 0)


if __name__ == "__main__":
    sys.exit(main())
