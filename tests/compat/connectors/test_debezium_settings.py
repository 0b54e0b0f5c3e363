"""Mirrors of the records that Debezium's other settings, transforms and connectors write. The records are built after its source."""
import base64
import json
import subprocess
import time
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from debezium_topics import send
from job_commands import Jobs
from letters import Topic
from pyspark.errors import PySparkException
from samples import sample
from schema_samples import rest

pytestmark = pytest.mark.spark

Row = dict[str, Any]


class Capture:
    """A topic and its mirror, which fails at every sign. All records have the same times unless a test gives others."""

    def __init__(self, server: Any, spark: Any, path: Path) -> None:
        self.topic = Topic(server, 2)
        self.spark = spark
        self.path = path
        self.now_ms = int(time.time()) * 1000
        self.lsn = 0
        self.records: list[Row] = []

    def add(self, op: str, row: Row, key: Row | bytes | None = None, before: Row | None = None, **source: Any) -> Row:
        self.lsn += 1
        place = {} if "connector" in source else {"connector": "postgresql", "lsn": self.lsn}
        value = {"op": op, "before": before, "before" if op == "d" else "after": row,
                 "source": {"table": "t", "ts_ms": self.now_ms, **place, **source}}
        key = key or ({"id": row["id"]} if "id" in row else None)
        self.records.append({"key": json.dumps(key) if isinstance(key, dict) else key, "value": json.dumps(value), "partition": 0,
                             "timestamp": self.now_ms})
        return self.records[-1]

    def run(self, **options: Any) -> str:
        """Sends the records and catches up. Returns the error, or an empty text."""
        send(self.topic, self.records)
        self.records = []
        words = [word for name, value in {"onDivergence": "fail", **options}.items() for word in ("--option", f"{name}={value}")]
        command = self.topic.command("mirror", self.topic.name, self.path, "--available-now", *words)
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        return f"{done.returncode} {done.stderr}" if done.returncode else ""

    def rows(self, *columns: str) -> list[tuple[Any, ...]]:
        return sorted(map(tuple, self.spark.read.load(str(self.path), "delta").selectExpr(*columns).collect()))

    def current(self, *columns: str) -> list[tuple[Any, ...]]:
        table = self.spark.read.options(debezium=True, latestPerKey=True).table(f"kafka.`{self.topic.name}`")
        return sorted(map(tuple, table.selectExpr(*columns).collect()))


@pytest.fixture
def capture(andiron: Any, spark: Any, tmp_path: Path) -> Capture:
    return Capture(andiron, spark, tmp_path / "table")


def precise(unscaled: int) -> str:
    return base64.b64encode(unscaled.to_bytes(unscaled.bit_length() // 8 + 1, "big", signed=True)).decode()


SMALL_AND_LARGE = {"vector": ([0.5], [0.5] * 1536), "geometry": ({"wkb": "AQID", "srid": 1}, {"wkb": "AQID" * 3000, "srid": 1})}


@pytest.mark.parametrize("name", sample(list(SMALL_AND_LARGE), ["vector"]))
def test_a_null_over_a_large_value_without_a_placeholder_is_a_sign(capture: Capture, name: str) -> None:
    small, large = SMALL_AND_LARGE[name]
    for id, value in enumerate([small, large, large]):
        capture.add("c", {"id": id, "v": value})
    capture.add("u", {"id": 0, "v": None})
    capture.add("u", {"id": 1, "v": None}, before={"id": 1, "v": large})
    assert not capture.run()
    capture.add("u", {"id": 2, "v": None})
    assert "a large value of the column v" in capture.run()
    assert capture.rows("id", "v IS NULL") == [(0, True), (1, True), (2, False)]


@pytest.mark.parametrize("is_in_one_batch", sample([False, True], [False]))
def test_different_rows_of_one_snapshot_with_one_key_are_a_sign(capture: Capture, is_in_one_batch: bool) -> None:
    for id, lsn in [(1, 1), (2, 2), (2, 2)]:
        capture.add("r", {"id": id}, {"order": 7}, lsn=lsn)
    assert is_in_one_batch or not capture.run()
    capture.add("r", {"id": 3}, {"order": 7}, lsn=2)
    assert "offset 3 of partition 0 has the key of another row of its snapshot" in capture.run()


@pytest.mark.wide
def test_a_delete_with_a_null_in_its_key_is_a_sign_unless_it_has_a_row(capture: Capture) -> None:
    for op, kind, code in [("c", 1, None), ("d", 1, None), ("c", 2, "a")]:
        capture.add(op, {"id": kind}, {"kind": kind, "code": code})
    assert not capture.run()
    capture.add("d", {"id": 2}, {"kind": 2, "code": None})
    assert "needs REPLICA IDENTITY FULL" in capture.run()


@pytest.mark.wide
@pytest.mark.parametrize(("earlier", "later"),
                         [(precise(1001), "1001"), (precise(128), "1.28"), (precise(-5), "-5"), ("1.5", "1.500"), ("10", "10.0")])
def test_a_decimal_key_in_another_spelling_is_a_sign(capture: Capture, earlier: str, later: str) -> None:
    for op, id in [("r", earlier), ("r", "7.1"), ("r", "7.10"), ("u", "100")]:
        capture.add(op, {"id": id})
    assert not capture.run()
    capture.add("u", {"id": later})
    assert "changes miss their earlier rows" in capture.run()


def test_hints_give_each_column_its_scale_and_unit_or_are_refused(capture: Capture) -> None:
    times = {"a": 1704153600000, "b": 1704153600000000}
    for scale in [4, 2]:
        price = precise(125 * 10 ** (scale - 1))
        capture.add("c", {"id": scale, "p": price, "ps": [price], "day": 19724, **times})
        hints = f"p DECIMAL(12,{scale}), ps ARRAY<DECIMAL(12,{scale})>, a TIMESTAMP_NTZ, b TIMESTAMP_NTZ"
        assert not capture.run(schemaHints=hints, timestampUnit="a milliseconds, microseconds")
    assert capture.rows("p", "ps[0]", "a", "b") == [(Decimal("12.5"), Decimal("12.5"), datetime(2024, 1, 2), datetime(2024, 1, 2))] * 2
    assert "the column day has the type BIGINT, which a hint cannot rewrite as DATE" in capture.run(schemaHints="day DATE")
    assert "unknown column c" in capture.run(timestampUnit="c milliseconds")


@pytest.mark.wide
def test_a_decimal_that_a_double_would_round_needs_a_hint(capture: Capture) -> None:
    for id, number in enumerate(["2.82879384806159008E17", "1234567890.25", "1234567890.12345678"]):
        record = capture.add("c", {"id": id, "p": "?"})
        record["value"] = record["value"].replace('"?"', number)
    assert "cannot hold 1234567890.12345678" in capture.run()
    assert not capture.run(schemaHints="p STRING")
    assert capture.rows("id", "p")[2] == (2, "1234567890.12345678")


@pytest.mark.wide
def test_keys_of_plain_text_stay_apart_and_find_their_stored_rows(capture: Capture) -> None:
    stored = ["10115", "1.1"]
    others = ["SW1A", "01067", "1067", "1.10", "1e3", "1000", "null"]
    for id in stored:
        capture.add("r", {"id": id, "n": 1}, id.encode())
    assert not capture.run()
    for id in stored + others:
        capture.add("u", {"id": id, "n": 2}, id.encode())
    assert not capture.run(keyFormat="string")
    assert capture.rows("id", "n") == [(id, 2) for id in sorted(stored + others)]


def test_a_change_from_another_replica_in_the_same_second_is_applied(capture: Capture) -> None:
    for op, n, file, position in [("c", 1, 90, 500), ("u", 2, 7, 800), ("u", 3, 7, 900), ("u", 2, 7, 800)]:
        capture.add(op, {"id": 1, "n": n}, connector="mariadb", server_id=1, file=f"binlog.{file:06}", pos=position)
    assert not capture.run()
    assert capture.rows("n") == [(3,)]


@pytest.mark.wide
def test_the_truncation_of_a_chunk_is_a_sign_and_deletes_only_with_an_option(capture: Capture) -> None:
    headers = {"__debezium_timescaledb_chunk_table": "_hyper_1_1_chunk"}
    capture.add("c", {"id": 1})["headers"] = headers
    assert not capture.run()
    capture.add("t", {})["headers"] = headers
    assert "A chunk of a hypertable" in capture.run()
    with pytest.raises(PySparkException, match="A chunk of a hypertable"):
        capture.current("id")
    assert not capture.run(onDivergence="warn")
    assert capture.rows("id") == [(1,)]
    capture.add("t", {})["headers"] = headers
    assert not capture.run(singleOrigin=True)
    assert capture.rows("id") == []


@pytest.mark.wide
@pytest.mark.parametrize("connector", ["cassandra", "scylla", "postgresql"])
def test_an_update_of_cells_keeps_the_columns_that_it_does_not_set(capture: Capture, connector: str) -> None:
    def cell(value: int | None) -> Row:
        return {"value": value} if connector == "scylla" else {"value": value, "set": True}

    capture.add("i" if connector == "cassandra" else "c", {"id": 1, "a": cell(1), "b": cell(2), "c": cell(3)}, connector=connector)
    assert not capture.run()
    capture.add("u", {"id": 1, "a": None, "b": cell(4), "c": cell(None)}, connector=connector)
    assert not capture.run()
    columns = [f"{name}.value AS {name}" for name in "abc"]
    assert capture.rows(*columns) == capture.current(*columns) == [(1, 4, None)]
    if connector == "cassandra":
        capture.add("r", {"id": 1}, connector=connector)
        assert "range tombstone" in capture.run()


@pytest.mark.wide
def test_a_snapshot_of_mysql_in_the_form_of_inserts_is_a_snapshot(capture: Capture) -> None:
    for position in [1, 2]:
        capture.add("c", {"n": 7}, connector="mysql", server_id=0, snapshot="true", file="binlog.000001", pos=position, ts_ms=position * 1000)
        assert not capture.run(wholeSnapshots=True)
    assert capture.rows("n") == [(7,)]


@pytest.mark.wide
def test_a_tombstone_in_another_partition_leaves_the_next_row_of_its_key(capture: Capture) -> None:
    for op, n in [("c", 1), ("d", 1), ("c", 2)]:
        capture.add(op, {"id": 1, "n": n})
    capture.add("d", {"id": 1}).update(value=None, partition=1)
    assert not capture.run()
    assert capture.rows("n") == capture.current("n") == [(2,)]


@pytest.mark.wide
def test_records_with_the_id_of_a_json_schema_are_changes(andiron: Any, capture: Capture) -> None:
    for op, id in [("c", 1), ("c", 2), ("d", 1)]:
        capture.add(op, {"id": id})
    for part in ["key", "value"]:
        schema = rest(andiron.registry, f"/subjects/{capture.topic.name}-{part}/versions", {"schema": '{"type": "object"}', "schemaType": "JSON"})
        for record in capture.records:
            record[part] = schema["id"].to_bytes(5, "big") + record[part].encode()
    assert not capture.run()
    assert capture.rows("id", "_key") == [(2, "[2]")]


def test_a_new_mirror_of_a_topic_without_its_first_records_says_so(capture, andiron, tmp_path):
    name = capture.topic.name
    send(capture.topic, [capture.add("r", {"id": id}) for id in (1, 2)])
    capture.records = []
    admin = AdminClient(capture.topic.client)
    for deleted in admin.delete_records([TopicPartition(name, 0, 1)]).values():
        deleted.result()
    assert "has lost its first records" in capture.run()
    assert not capture.run(onDivergence="ignore")

    jobs = Jobs(andiron.binary, andiron.remote, tmp_path)
    jobs.ok("mirror", "--name", "late", name, "late", "--available-now")
    assert "has lost its first records" in jobs.wait("late", state="done")["error"]
    assert jobs.rows(f"SELECT id FROM delta.`{tmp_path}/late`") == [{"id": 2}]
    jobs.remove_all()


@pytest.mark.parametrize("is_in_one_batch", [False, True])
def test_the_snapshot_of_a_table_that_has_lost_its_key_is_refused(capture, is_in_one_batch):
    capture.add("c", {"id": 1})
    assert is_in_one_batch or not capture.run()
    capture.add("r", {"id": 1}, ts_ms=capture.now_ms + 1)["key"] = None
    assert "key have changed" in capture.run(wholeSnapshots=True)


def test_an_emptied_table_may_lose_its_key(capture):
    for op in "cd":
        capture.add(op, {"id": 1})
    capture.add("r", {"id": 2}, ts_ms=capture.now_ms + 1)["key"] = None
    assert not capture.run()
    assert capture.rows("id") == [(2,)]


def test_a_replayed_row_without_a_key_is_known_by_its_first_offset(capture):
    first = capture.add("r", {"n": 1})
    capture.records += [first, {**first, "headers": {"andiron.replayed.from": "0:0"}}]
    assert not capture.run()
    assert capture.rows("n") == [(1,), (1,)]


def test_a_number_of_oracle_takes_a_hint_and_a_finer_unit_of_time_is_refused(capture):
    options = {"schemaHints": "n BIGINT, at TIMESTAMP_NTZ", "timestampUnit": "milliseconds"}
    capture.add("c", {"id": 1, "n": {"scale": 0, "value": "Bw=="}, "at": capture.now_ms})
    capture.add("c", {"id": 2, "n": 8, "at": 253_402_300_800_000})
    assert not capture.run(**options)
    assert capture.rows("n", "year(at) = 10000") == [(7, False), (8, True)]
    capture.add("c", {"id": 3, "at": capture.now_ms * 1000})
    assert "give its unit" in capture.run(**options)


@pytest.mark.parametrize("column", sample(["_key", "_source"], ["_key"]))
def test_a_table_without_one_of_its_own_columns_is_refused(capture, column):
    capture.add("c", {"id": 1, "offset": 0})
    assert not capture.run()
    for change in "SET TBLPROPERTIES (delta.columnMapping.mode = 'name')", f"DROP COLUMN {column}":
        capture.spark.sql(f"ALTER TABLE delta.`{capture.path}` {change}")
    assert "has lost its column" in capture.run()


def test_a_row_takes_no_large_value_from_the_truncated_row_of_its_new_key(capture):
    capture.add("r", {"id": 1, "note": "truncated"})
    late = [capture.add("t", {}), capture.add("c", {"id": 2, "note": "own"}), capture.add("d", {"id": 2}, lsn=9)]
    late[-1]["headers"] = {"__debezium.newkey": "{}"}
    capture.add("c", {"id": 1, "note": "__debezium_unavailable_value"}, lsn=9)["headers"] = {"__debezium.oldkey": "{}"}
    del capture.records[1:-1]
    assert not capture.run()
    capture.records = [{**record, "partition": 1} for record in late]
    assert not capture.run()
    assert capture.rows("id", "note") == [(1, "own")]
