"""A table of PostgreSQL with random statements, and the records that Debezium writes for them, also again after a restart."""
from __future__ import annotations

import dataclasses
import json
import random
import time
import zlib
from collections.abc import Callable
from typing import Any

PLACEHOLDER = "__debezium_unavailable_value"
PARTITIONS = 3
Row = dict[str, Any]
# Connect's names for the types of the fields of a struct, which may be structs again.
Fields = dict[str, Any]
Encoder = Callable[[str, Fields, Any], bytes]
SOURCE = {"connector": "string", "ts_ms": "int64", "lsn": "int64"}


def connect_schema(of: Any) -> dict[str, Any]:
    if isinstance(of, dict):
        return {"type": "struct", "fields": [{**connect_schema(inner), "field": name} for name, inner in of.items()], "optional": True}
    return {"type": "array", "items": connect_schema(of[0])} if isinstance(of, list) else {"type": of}


def avro_schema(name: str, of: Any) -> Any:
    if isinstance(of, dict):
        fields = [{"name": field, "type": ["null", avro_schema(field, inner)], "default": None} for field, inner in of.items()]
        return {"type": "record", "name": name, "fields": fields}
    return {"type": "array", "items": of[0]} if isinstance(of, list) else {"int32": "int", "int64": "long"}.get(of, of)


def plain_json(_part: str, _fields: Fields, value: Any) -> bytes:
    return json.dumps(value).encode()


def json_with_schema(_part: str, fields: Fields, value: Any) -> bytes:
    return json.dumps({"schema": connect_schema(fields), "payload": value}, separators=(",", ":")).encode()


@dataclasses.dataclass
class Event:
    op: str
    id: int | None
    row: Row | None
    columns: Fields
    lsn: int
    time_ms: int
    header: str | None = None


class Table:
    """`rows` is the model. `records` collects the arguments of `Producer.produce`."""

    def __init__(self, seed: int, encode: Encoder, has_key: bool = True) -> None:
        self.draw, self.encode, self.has_key = random.Random(seed), encode, has_key
        self.has_tombstones = seed % 3 > 0
        self.columns: Fields = {"id": "int32", "n": "int32", "note": "string", "tags": ["string"]}
        self.rows: list[Row] = []
        self.events: list[Event] = []
        self.records: list[dict[str, Any]] = []
        self.lsn, self.now_ms, self.run = 1000, int(time.time() * 1000) - 60_000, 0

    def send(self, event: Event) -> None:
        self.now_ms += 1
        key = self.encode("key", {"id": "int32"}, {"id": event.id}) if self.has_key and event.id is not None else None
        partition = self.draw.randrange(PARTITIONS) if key is None else zlib.crc32(key) % PARTITIONS
        headers = [("__debezium.context.runId", f"run {self.run}"), *([(event.header, "{}")] if event.header else [])]
        fields = {"before": event.columns, "after": event.columns, "source": SOURCE, "op": "string", "ts_ns": "int64"}
        value = {"before": None, "after": None, "before" if event.op == "d" else "after": event.row, "op": event.op, "ts_ns": self.now_ms * 10**6,
                 "source": {"connector": "postgresql", "ts_ms": event.time_ms, "lsn": event.lsn}}
        values = [self.encode("value", fields, value), *([None] if event.op == "d" and self.has_tombstones else [])]
        records = [{"key": key, "value": it, "partition": partition, "headers": headers, "timestamp": self.now_ms} for it in values]
        # Connect's producer is not idempotent.
        self.records += records * (2 if self.draw.random() < 0.05 else 1)

    def emit(self, op: str, row: Row | None, header: str | None = None) -> None:
        self.events.append(Event(op, row["id"] if row else None, row and dict(row), dict(self.columns), self.lsn, self.now_ms, header))
        self.send(self.events[-1])

    def snapshot(self) -> None:
        """Debezium never repeats what came before it."""
        self.lsn, self.now_ms, self.run, self.events = self.lsn + 1, self.now_ms + 1, self.run + 1, []
        started_ms = self.now_ms
        for row in self.rows:
            self.send(Event("r", row["id"], dict(row), dict(self.columns), self.lsn, started_ms))

    def restart(self, count: int, sent: int | None = None) -> None:
        """Repeats the changes of the last positions, or the first `sent` of them."""
        self.run += 1
        first = min((event.lsn for event in self.events[-count:]), default=0)
        for event in [event for event in self.events if event.lsn >= first][:sent]:
            self.send(event)

    def values(self) -> Row:
        number = self.draw.randrange(1000)
        drawn = {"n": number if self.columns["n"] == "int32" else number << 40, "added": f"added {number}",
                 "note": self.draw.choice([None, "short", f"large {number}", f"large {number}"]),
                 "tags": self.draw.choice([None, ["large", str(number)]])}
        return {name: value for name, value in drawn.items() if name in self.columns}

    def alter(self) -> None:
        self.columns |= {"n": "int64", "added": "string"}
        self.rows = [{**row, "added": None} for row in self.rows]

    def insert(self, id: int) -> None:
        self.lsn += 1
        row = {"id": id, **self.values()}
        for _ in range(1 if self.has_key else self.draw.choice([1, 1, 3])):
            self.rows.append(dict(row))
            self.emit("c", row)

    def update(self, row: Row, changed: Row) -> None:
        self.lsn += 1
        large = {name: of for name, of in [("note", PLACEHOLDER), ("tags", [PLACEHOLDER])] if "large" in str(row[name]) and name not in changed}
        if "id" in changed:
            self.emit("d", {**dict.fromkeys(row), "id": row["id"]}, "__debezium.newkey")
        row |= changed
        self.emit(*(("c", row | large, "__debezium.oldkey") if "id" in changed else ("u", row | large, None)))

    def delete(self, row: Row) -> None:
        self.lsn += 1
        self.rows.remove(row)
        self.emit("d", {**dict.fromkeys(row), "id": row["id"]})

    def truncate(self) -> None:
        self.lsn, self.rows = self.lsn + 1, []
        self.emit("t", None)

    def change(self, count: int) -> None:
        for _ in range(count):
            free = [id for id in range(16) if not self.has_key or all(row["id"] != id for row in self.rows)]
            kind = self.draw.choices(["insert", "update", "move", "delete", "restart"], [5, 6, 5, 2, 1])[0]
            if kind == "restart":
                self.restart(self.draw.randint(1, 15))
            elif free and (kind == "insert" or not self.rows or not self.has_key):
                self.insert(self.draw.choice(free))
            elif kind == "delete":
                self.delete(self.draw.choice(self.rows))
            else:
                changed = {name: value for name, value in self.values().items() if self.draw.random() < 0.3}
                self.update(self.draw.choice(self.rows), changed | ({"id": self.draw.choice(free)} if free and kind == "move" else {}))
