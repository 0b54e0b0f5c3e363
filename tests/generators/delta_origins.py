"""The programs that write in turns in delta_turns.py, and the tables with random features that they create."""

from __future__ import annotations

import dataclasses
import pathlib
import random
from typing import Any

import deltalake
import pyarrow

VECTORS = "delta.enableDeletionVectors"
TRACKING = "delta.enableRowTracking"
FEED = "delta.enableChangeDataFeed"
WIDENING = "delta.enableTypeWidening"
MAPPING = "delta.columnMapping.mode"

# Each with its chance and its values. delta-rs writes only tables that have no others than these.
PLAIN_PROPERTIES = {
    VECTORS: (0.7, ["true"]),
    FEED: (0.5, ["true"]),
    "delta.checkpointInterval": (0.5, ["2", "3", "5"]),
    "delta.checkpoint.writeStatsAsStruct": (0.2, ["true"]),
    "delta.dataSkippingNumIndexedCols": (0.2, ["0", "1"]),
}
OTHER_PROPERTIES = {
    TRACKING: (0.6, ["true"]),
    MAPPING: (0.4, ["name", "id"]),
    WIDENING: (0.3, ["true"]),
    "delta.checkpointPolicy": (0.2, ["v2"]),
    "delta.enableInCommitTimestamps": (0.2, ["true"]),
    "delta.feature.vacuumProtocolCheck": (0.1, ["supported"]),
    "delta.randomizeFilePrefixes": (0.1, ["true"]),
}

# The key, a number that updates change, and a value for partitions.
COLUMNS = pyarrow.schema([("k", pyarrow.int32()), ("n", pyarrow.int32()), ("p", pyarrow.int32())])
PARTITIONS = 3


@dataclasses.dataclass
class Table:
    path: pathlib.Path
    properties: dict[str, str]
    # PARTITIONED, CLUSTER or empty.
    layout: str
    has_variant: bool
    has_identity: bool
    # The type of `n`. Delta's `save` takes no INT for a BIGINT.
    number_type: str = "INT"

    @staticmethod
    def choose(rng: random.Random, path: pathlib.Path, is_plain: bool) -> Table:
        choices = PLAIN_PROPERTIES if is_plain else PLAIN_PROPERTIES | OTHER_PROPERTIES
        properties = {key: rng.choice(values) for key, (chance, values) in choices.items() if rng.random() < chance}
        may_cluster = not is_plain and "delta.dataSkippingNumIndexedCols" not in properties
        layout = rng.choice(["", "PARTITIONED", "CLUSTER" if may_cluster else ""])
        return Table(path, properties, layout, not is_plain and rng.random() < 0.2, not is_plain and rng.random() < 0.2)

    def __str__(self) -> str:
        return f"delta.`{self.path}`"

    def is_plain(self) -> bool:
        return self.properties.keys() <= PLAIN_PROPERTIES.keys() and not (self.has_variant or self.has_identity or self.layout == "CLUSTER")

    def version(self) -> int:
        return max(int(file.stem) for file in self.path.glob("_delta_log/" + "[0-9]" * 20 + ".json"))

    def columns(self) -> dict[str, str]:
        """The types of those that an insert gives."""
        return dict.fromkeys(COLUMNS.names, "INT") | ({"v": "VARIANT"} if self.has_variant else {})


class Sql:
    """A session of Andiron. Rows are given as the values of `n` by those of `k`."""

    name = "Andiron"

    def __init__(self, session: Any) -> None:
        self.session = session

    def sql(self, text: str) -> list[tuple[Any, ...]]:
        return sorted(map(tuple, self.session.sql(text).collect()))

    def create(self, table: Table) -> None:
        columns = [f"{name} {kind}" for name, kind in table.columns().items()] + ["i BIGINT GENERATED ALWAYS AS IDENTITY"] * table.has_identity
        layout = {"": "", "PARTITIONED": "PARTITIONED BY (p)", "CLUSTER": "CLUSTER BY (k)"}[table.layout]
        listed = ", ".join(f"'{key}' = '{value}'" for key, value in table.properties.items())
        self.sql(f"CREATE TABLE {table} ({', '.join(columns)}) USING delta {layout}" + (f" TBLPROPERTIES ({listed})" if listed else ""))

    @staticmethod
    def source(table: Table, rows: dict[int, int]) -> str:
        variant = ", parse_json(string(k)) v" * table.has_variant
        return f"SELECT k, {table.number_type}(n) n, k % {PARTITIONS} p{variant} FROM VALUES {', '.join(map(str, rows.items()))} AS given(k, n)"

    def append(self, table: Table, rows: dict[int, int]) -> None:
        self.session.sql(self.source(table, rows)).write.save(str(table.path), "delta", "append")

    def replace(self, table: Table, condition: str, rows: dict[int, int]) -> None:
        self.session.sql(self.source(table, rows)).write.save(str(table.path), "delta", "overwrite", replaceWhere=condition)

    def rearrange(self, table: Table, partition: int | None) -> None:
        """Writes the rows of a partition, or all, again."""
        condition = "true" if partition is None else f"p = {partition}"
        rows = self.session.sql(f"SELECT * FROM {table} WHERE {condition}").repartition(1)
        rows.write.save(str(table.path), "delta", "overwrite", replaceWhere=condition, dataChange="false")

    def delete(self, table: Table, condition: str) -> None:
        self.sql(f"DELETE FROM {table} WHERE {condition}")

    def update(self, table: Table, condition: str) -> None:
        self.sql(f"UPDATE {table} SET n = n + 1 WHERE {condition}")

    def merge(self, table: Table, rows: dict[int, int]) -> None:
        """A negative number deletes its key."""
        names = list(table.columns())
        self.sql(
            f"MERGE INTO {table} t USING ({self.source(table, rows)}) s ON t.k = s.k "
            "WHEN MATCHED AND s.n < 0 THEN DELETE WHEN MATCHED THEN UPDATE SET n = s.n "
            f"WHEN NOT MATCHED AND s.n >= 0 THEN INSERT ({', '.join(names)}) VALUES (s.{', s.'.join(names)})"
        )

    def optimize(self, table: Table) -> None:
        self.sql(f"OPTIMIZE {table}")


class Spark(Sql):
    """A local session of Apache Spark."""

    name = "Spark"

    def create(self, table: Table) -> None:
        if not table.has_identity:
            super().create(table)
            return
        # Delta declares identity columns only through its builder.
        java = self.session._jvm
        session = self.session._jsparkSession
        tables = java.io.delta.tables.DeltaTable
        builder = tables.create(session).location(str(table.path))
        for name, kind in table.columns().items():
            builder.addColumn(name, kind)
        builder.addColumn(tables.columnBuilder(session, "i").dataType("BIGINT").generatedAlwaysAsIdentity().build())
        for key, value in table.properties.items():
            builder.property(key, value)
        if table.layout == "PARTITIONED":
            builder.partitionedBy(java.PythonUtils.toSeq(["p"]))
        elif table.layout == "CLUSTER":
            builder.clusterBy(java.PythonUtils.toSeq(["k"]))
        builder.execute()


class DeltaRs:
    """The same writes with delta-rs."""

    name = "delta-rs"

    def create(self, table: Table) -> None:
        deltalake.DeltaTable.create(table.path, COLUMNS, partition_by=["p"] if table.layout else None, configuration=table.properties)

    @staticmethod
    def source(rows: dict[int, int]) -> Any:
        return pyarrow.table([list(rows), list(rows.values()), [key % PARTITIONS for key in rows]], schema=COLUMNS)

    def append(self, table: Table, rows: dict[int, int]) -> None:
        deltalake.write_deltalake(table.path, self.source(rows), mode="append")

    def delete(self, table: Table, condition: str) -> None:
        deltalake.DeltaTable(table.path).delete(condition)

    def update(self, table: Table, condition: str) -> None:
        deltalake.DeltaTable(table.path).update({"n": "n + 1"}, predicate=condition)

    def merge(self, table: Table, rows: dict[int, int]) -> None:
        merge = deltalake.DeltaTable(table.path).merge(self.source(rows), "t.k = s.k", source_alias="s", target_alias="t")
        merge.when_matched_delete("s.n < 0").when_matched_update({"n": "s.n"}).when_not_matched_insert_all("s.n >= 0").execute()

    def optimize(self, table: Table) -> None:
        deltalake.DeltaTable(table.path).optimize.compact()

    def read(self, table: Table) -> list[tuple[Any, ...]]:
        found = deltalake.QueryBuilder().register("t", deltalake.DeltaTable(table.path)).execute("SELECT k, n, p FROM t")
        return sorted(tuple(row.values()) for row in pyarrow.table(found.read_all()).to_pylist())
