"""Runs the steps of iceberg_histories.py on either side, and describes the table after them.

A step has `sql`, or a `query` that is written (`writeTo`, `write`), or it reads (`select`, `read`). In its texts `{table}`, `{full}`, `{name}`
and `{path}` stand for the table, and `{snapshot:N}`, `{time:N}` and `{millis:N}` for the id and the time of its Nth snapshot.
A step with `pyiceberg` is that program's on both sides. One with `times` runs so often: in Andiron at once, so that its commits conflict.
"""

from __future__ import annotations

import base64
import concurrent.futures
import contextlib
import datetime
import fcntl
import json
import lzma
import os
import pathlib
import re
import shutil
from collections.abc import Iterator
from typing import Any

import iceberg_pyiceberg
import iceberg_tables
from delta_histories import Answer, attempt, is_apache_spark
from delta_statements import Step

# Iceberg's files hold absolute paths, so a table that Spark has begun can be continued only in the same place.
WAREHOUSE = pathlib.Path("/tmp/andiron-iceberg-histories")
ORPHAN = "data/orphan.parquet"


def plain(value: Any, data_type: Any) -> Any:
    """A value from PySpark or pyarrow as JSON data."""
    if value is None:
        return None
    if isinstance(value, datetime.datetime):
        return str(value.replace(tzinfo=None))
    if isinstance(data_type, str):
        return value.hex() if isinstance(value, (bytes, bytearray)) else str(value)
    if data_type["type"] == "array":
        return [plain(element, data_type["elementType"]) for element in value]
    if data_type["type"] == "map":
        return dict(sorted((str(key), plain(entry, data_type["valueType"])) for key, entry in dict(value).items()))
    values = value.values() if isinstance(value, dict) else value
    return {field["name"]: plain(part, field["type"]) for field, part in zip(data_type["fields"], values, strict=True)}


def plain_rows(rows: list[Any], schema: Any) -> list[Any]:
    return sorted((plain(row, schema) for row in rows), key=json.dumps)


def collected(frame: Any) -> Answer:
    rows = frame.collect()
    schema = frame.schema.jsonValue()
    return {"schema": schema, "rows": plain_rows(rows, schema)}


def functions(spark: Any) -> Any:
    """PySpark's functions, which choose their side by a variable."""
    import pyspark.sql.functions

    os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
    if is_apache_spark(spark):
        del os.environ["SPARK_CONNECT_MODE_ENABLED"]
    return pyspark.sql.functions


class Table:
    """The table of one history. `snapshots` has the time of each snapshot that it ever had, by id and in their order."""

    def __init__(self, case: dict[str, Any]) -> None:
        self.namespace, self.is_current = case["namespace"], case["is_current"]
        self.path = WAREHOUSE / self.namespace / "t"
        self.full = f"ice.{self.namespace}.t"
        self.snapshots: dict[int, int] = {}
        # By row id, the row that first had it. The ids themselves depend on the order of files.
        self.first_rows: dict[str, Any] = {}

    @contextlib.contextmanager
    def opened(self, *sessions: Any) -> Iterator[Table]:
        """Reserves the table's folder against other processes, and empties it."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        lock = os.open(self.path.parent, os.O_RDONLY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            shutil.rmtree(self.path, ignore_errors=True)
            for spark in sessions if self.is_current else ():
                spark.sql(f"USE ice.{self.namespace}")
            yield self
        finally:
            for spark in sessions if self.is_current else ():
                spark.sql("USE spark_catalog.default")
            if "KEEP_TABLES" not in os.environ:
                shutil.rmtree(self.path, ignore_errors=True)
            os.close(lock)

    def files(self) -> list[pathlib.Path]:
        return sorted(file for file in self.path.rglob("*") if file.is_file())

    def packed(self) -> str:
        files = {str(file.relative_to(self.path)): file.read_bytes().decode("latin-1") for file in self.files()}
        return base64.b64encode(lzma.compress(json.dumps([list(self.snapshots.items()), files], ensure_ascii=False).encode(), preset=1)).decode()

    def unpack(self, packed: str) -> None:
        """Restores the table. Its commits become ten years older, so that they are in the past on any clock."""
        snapshots, files = json.loads(lzma.decompress(base64.b64decode(packed)))
        age_ms = 3650 * 86_400_000
        self.snapshots = {snapshot: time_ms - age_ms for snapshot, time_ms in snapshots}
        for name, text in files.items():
            if name.endswith(".json"):
                text = re.sub(r'("(?:timestamp|last-updated)-ms" ?: ?)(\d+)', lambda found: f"{found[1]}{int(found[2]) - age_ms}", text)
            (self.path / name).parent.mkdir(parents=True, exist_ok=True)
            (self.path / name).write_bytes(text.encode("latin-1"))

    def filled(self, text: str) -> str:
        def replacement(found: re.Match[str]) -> str:
            snapshots = list(self.snapshots.items()) or [(1, 0)]
            snapshot, time_ms = snapshots[int(found[2]) % len(snapshots)]
            time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=time_ms)
            return str({"snapshot": snapshot, "millis": time_ms, "time": time}[found[1]])

        names = {"table": "t" if self.is_current else self.full, "full": self.full, "name": f"{self.namespace}.t", "path": str(self.path)}
        return re.sub(r"\{(snapshot|millis|time):(\d+)\}", replacement, re.sub(r"\{(table|full|name|path)\}", lambda found: names[found[1]], text))

    def numbered(self, answer: Answer) -> Answer:
        """The answer with #N for the id of the Nth snapshot."""
        numbers = {str(snapshot): f"#{number}" for number, snapshot in enumerate(self.snapshots)}
        return json.loads(re.sub(r'"(\d{12,19})"', lambda found: f'"{numbers.get(found[1], found[1])}"', json.dumps(answer)))

    def described(self) -> Answer:
        """What the current metadata file says."""
        if not iceberg_tables.metadata_files(self.path):
            return {}
        metadata = iceberg_tables.metadata(self.path)
        snapshots = sorted(metadata.get("snapshots", []), key=lambda snapshot: (snapshot.get("sequence-number", 0), snapshot["timestamp-ms"]))
        self.snapshots.update({snapshot["snapshot-id"]: snapshot["timestamp-ms"] for snapshot in snapshots})

        def current(key: str, id_key: str, current_key: str) -> Any:
            return next(part for part in metadata[key] if part[id_key] == metadata[current_key])

        return {
            "format": metadata["format-version"],
            "version": int(iceberg_tables.metadata_files(self.path)[-1].name[1:].split(".")[0]),
            "columns": current("schemas", "schema-id", "current-schema-id"),
            "spec": current("partition-specs", "spec-id", "default-spec-id"),
            "order": current("sort-orders", "order-id", "default-sort-order-id"),
            "properties": metadata.get("properties", {}),
            "current": str(metadata.get("current-snapshot-id") or -1),
            "log": [str(entry["snapshot-id"]) for entry in metadata.get("snapshot-log", [])],
            "snapshots": [{"id": str(snapshot["snapshot-id"]), "parent": str(snapshot.get("parent-snapshot-id")), **snapshot["summary"],
                           "sequence": snapshot.get("sequence-number", 0), "schema": snapshot.get("schema-id")} for snapshot in snapshots],
        }

    def write(self, spark: Any, step: Step) -> None:
        frame, module = spark.sql(step["query"]), functions(spark)
        if "write" in step:
            writer = frame.write.mode(step["mode"])
            getattr(writer if step["write"] == "insertInto" else writer.format("iceberg"), step["write"])(self.filled(step["target"]))
            return

        writer = frame.writeTo(self.filled("{table}")).options(**step.get("options", {}))
        for key, value in step.get("properties", {}).items():
            writer = writer.tableProperty(key, value)
        if step.get("partitionedBy"):
            writer = writer.partitionedBy(*(getattr(module, name.replace("identity", "col"))(*rest) for name, *rest in step["partitionedBy"]))
        writer = writer.using("iceberg") if "properties" in step else writer
        getattr(writer, step["writeTo"])(*([module.expr(step["where"])] if "where" in step else []))

    def execute(self, spark: Any, step: Step) -> Answer:
        if "pyiceberg" in step:
            iceberg_pyiceberg.write(self.path, spark, step)
            return {}
        if "times" in step:
            with concurrent.futures.ThreadPoolExecutor(step["times"]) as threads:
                statements = [self.filled(step["sql"])] * step["times"]
                list(map(spark.sql, statements) if is_apache_spark(spark) else threads.map(spark.sql, statements))
            return {}
        if "query" in step:
            self.write(spark, step)
            return {}
        if "read" in step:
            options = {key: self.filled(value) for key, value in step["read"].items()}
            return collected(spark.read.format("iceberg").options(**options).load(self.filled(step["target"])))
        if "select" in step:
            return collected(spark.sql(self.filled(step["select"])))

        if "remove_orphan_files" in step["sql"] and self.path.exists():
            (self.path / ORPHAN).parent.mkdir(exist_ok=True)
            (self.path / ORPHAN).write_text("orphan")
            for file in self.files():
                os.utime(file, (1e9, 1e9))
        result = spark.sql(self.filled(step["sql"]))
        return {"result": collected(result), "has_orphan": (self.path / ORPHAN).exists()} if step["sql"].startswith("CALL") else {}

    def rows(self, spark: Any) -> Answer:
        """In format 3 also `lineage`: each row with its first version, the number of rows that share its id, and its sequence number."""
        if self.described().get("format") != 3:
            return collected(spark.table(self.full))
        found = collected(spark.sql(f"SELECT *, _row_id, _last_updated_sequence_number FROM {self.full}"))
        del found["schema"]["fields"][-2:]
        ids = [row.pop("_row_id") for row in found["rows"]]
        numbers = [row.pop("_last_updated_sequence_number") for row in found["rows"]]
        lineage = [[row, row_id and self.first_rows.setdefault(row_id, row), row_id and ids.count(row_id), number]
                   for row, row_id, number in zip(found["rows"], ids, numbers, strict=True)]
        return {**found, "lineage": sorted(lineage, key=json.dumps), "ids": sorted(map(str, ids))}

    def contents(self, spark: Any) -> Answer:
        answer = attempt(spark, {}, lambda _: self.rows(spark))
        return {"unreadable": answer["message"]} if "error" in answer else answer

    def answer(self, spark: Any, step: Step, reader: Any = None) -> Answer:
        """The answer to a step. After a write it describes the table, with the rows that `reader` finds if there was a commit."""
        before = iceberg_tables.metadata_files(self.path)
        answer = attempt(spark, step, lambda step: self.execute(spark, step))
        if step.keys() & {"sql", "query", "pyiceberg"}:
            answer.update(self.described())
            if reader and iceberg_tables.metadata_files(self.path) != before:
                answer.update(self.contents(reader))
        return self.numbered(answer)


def reference(spark: Any, case: dict[str, Any]) -> dict[str, Any]:
    """Apache Spark's answers if it runs all steps, and the table as Andiron takes it over."""
    steps, first = case["steps"], case["first"]
    with Table(case).opened(spark) as table:
        answers = [table.answer(spark, step) for step in steps[:first]]
        start = {"files": table.packed(), "contents": table.contents(spark)} if first else {}
        return {**start, "answers": answers + [table.answer(spark, step, spark) for step in steps[first:]]}
