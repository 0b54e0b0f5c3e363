"""The tables of whole queries, and the stores in which a session finds them. See whole_queries.py."""

from __future__ import annotations

import datetime
import decimal
import functools
import json
import math
import pathlib
import random
import struct
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyspark.sql.connect import plan
from pyspark.sql.connect.dataframe import DataFrame
from query_operators import COLUMNS, Table

STORES = ("local", "local", "parquet", "parquet", "padded", "padded", "partitioned", "delta", "partitioned_delta", "iceberg", "topic", "cache")
HUGE_STORES = ("parquet", "partitioned", "delta", "cache")
STREAM_STORES = ("topic", "topic", "parquet", "delta")
# The rows of the three tables. A file of the first large one has more than one batch of 8,192 rows, and the first huge one spills.
SIZES = {"tiny": (40, 16, 6), "large": (36_000, 10_000, 6), "huge": (200_000, 60_000, 6)}
FILES = 4
# Joins are planned by cost once a table has 256 KiB.
PADDING_BYTES = 300_000

LONG = "a rather long text, "
MINUS_NAN = struct.unpack("d", struct.pack("Q", 0xFFF8 << 48))[0]


def literal(value: Any) -> str:
    if isinstance(value, dict):
        return "named_struct({})".format(", ".join(f"'{name}', {literal(field)}" for name, field in value.items()))
    if isinstance(value, list):
        return f"array({', '.join(map(literal, value))})"
    if isinstance(value, float):
        return f"double('{value}')"
    return "NULL" if value is None else "'{}'".format(str(value).replace("\0", "\\u0000"))


def canonical(value: Any) -> Any:
    """A hashable form, which is equal for values that Spark takes for equal."""
    if isinstance(value, dict | list):
        return tuple(map(canonical, value.values() if isinstance(value, dict) else value))
    return "NaN" if isinstance(value, float) and math.isnan(value) else value


@dataclass
class KeyType:
    """A type of the column s, with six ascending ranks of equal values.

    DuckDB has only the ranks, so its own rules for NaN, -0.0 and nested nulls play no part.
    """

    sql: str
    arrow: Any
    ranks: list[list[Any]]

    def literal(self, rank: int) -> str:
        return f"CAST({literal(self.ranks[rank][-1])} AS {self.sql})"

    def has_equal_values(self) -> bool:
        return any(len(values) > 1 for values in self.ranks)

    @functools.cached_property
    def rank_of(self) -> dict[Any, int | None]:
        return {None: None} | {canonical(value): rank for rank, values in enumerate(self.ranks) for value in values}

    def ranked(self, values: list[Any]) -> list[Any]:
        """A value that no table has stays visible."""
        ranks = self.rank_of
        keys = map(canonical, values) if pa.types.is_nested(self.arrow) or pa.types.is_floating(self.arrow) else values
        return [ranks[key] if key in ranks else f"unknown {key}" for key in keys]


def alone(*values: Any) -> list[list[Any]]:
    return [[value] for value in values]


def structs(numbers: list[float | None], text: str | None) -> list[Any]:
    return [{"x": number, "y": text} for number in numbers]


DECIMALS = ["-" + "9" * 36, "-0.01", "0.00", "184467440737095516.16", "184467440737095516.17", "9" * 36]
DAYS = ["1600-01-01", "1969-12-31", "1970-01-01", "1970-01-02", "2024-02-29", "9999-12-31"]
KEY_TYPES = {
    "string": KeyType("STRING", pa.string(), alone("", LONG + "one", "x", "x\0", "xy", "é")),
    "double": KeyType("DOUBLE", pa.float64(), [[-math.inf], [-1.5], [0.0, -0.0], [5e-324], [math.inf], [math.nan, MINUS_NAN]]),
    "decimal": KeyType("DECIMAL(38, 2)", pa.decimal128(38, 2), alone(*map(decimal.Decimal, DECIMALS))),
    "struct": KeyType("STRUCT<x: DOUBLE, y: STRING>", pa.struct([("x", pa.float64()), ("y", pa.string())]),
                      [structs([None], None), structs([None], ""), structs([0.0, -0.0], "p"), structs([1.0], None), structs([1.0], LONG),
                       structs([math.nan, MINUS_NAN], "")]),
    "bigint": KeyType("BIGINT", pa.int64(), alone(-2**63, -2**32, 0, 2**32, 2**63 - 2, 2**63 - 1)),
    "text": KeyType("STRING", pa.string(), alone(*(LONG + end for end in ["", "a", "b", "b" * 40, "b" * 40 + "c", "c"]))),
    "date": KeyType("DATE", pa.date32(), alone(*map(datetime.date.fromisoformat, DAYS))),
    "array": KeyType("ARRAY<INT>", pa.list_(pa.int32()), alone([], [None], [1], [1, None], [1, 1], [2])),
}
# The rank of the literal in conditions.
KEY_RANK = 2


@functools.lru_cache(maxsize=12)
def ranked_rows(size: str, variant: int, number: int) -> Any:
    """A table with the ranks of s. Its column a rises.

    In the first table c is null in the early files and then falls. In the second it is unique, and the third has equal rows.
    """
    chance = random.Random(f"{variant} {number}")
    count = SIZES[size][number]

    def with_nulls(values: list[int]) -> list[int | None]:
        return [None if chance.random() < 0.12 else value for value in values]

    def drawn(values: range) -> list[int]:
        return chance.choices(values, k=count)

    columns = {
        "a": with_nulls(sorted(drawn(range(max(3, count // 5))))),
        "b": with_nulls(drawn(range(-1, 4))),
        "c": with_nulls(sorted(drawn(range(count // 3)), reverse=True)),
        "s": with_nulls(drawn(range(6))),
    }
    if number == 0:
        early = count // FILES * (1 + variant % 2)
        columns["c"][:early] = [None] * early
    elif number == 1:
        columns["c"] = list(chance.sample(range(count), count))
    else:
        columns = {name: values[:-2] + values[:2] for name, values in columns.items()}
    return pa.table({name: pa.array(values, pa.int64()) for name, values in columns.items()})


@dataclass(frozen=True)
class Dataset:
    """Three tables."""

    size: str
    key_type: str
    variant: int

    @property
    def is_large(self) -> bool:
        return self.size != "tiny"

    @property
    def key(self) -> KeyType:
        return KEY_TYPES[self.key_type]

    def name(self, number: int) -> str:
        return f"{self.size}{number}_{self.key_type}_{self.variant}"

    def ranked_rows(self, number: int) -> Any:
        return ranked_rows(self.size, self.variant, number)

    def rows(self, number: int) -> Any:
        ranked = self.ranked_rows(number)
        # A rank has at most two values, which alternate.
        values = pa.array([equal[index] for equal in self.key.ranks for index in (0, -1)], self.key.arrow)
        positions = pc.add(pc.multiply(ranked["s"], 2), pa.array([0, 1] * (len(ranked) // 2)))
        return ranked.set_column(COLUMNS.index("s"), "s", values.take(positions))


def padded(rows: Any) -> Any:
    chance = random.Random(0)
    return rows.append_column("padding", pa.array([chance.randbytes(PADDING_BYTES // len(rows)) for _ in range(len(rows))]))


def write_files(rows: Any, folder: pathlib.Path) -> None:
    """Each file has two row groups. The large ones have several pages in each."""
    folder.mkdir(parents=True)
    size = math.ceil(len(rows) / FILES)
    for number, start in enumerate(range(0, len(rows), size)):
        pq.write_table(rows.slice(start, size), folder / f"{number}.parquet", row_group_size=math.ceil(size * 0.95) - 1 or 1, data_page_size=2000)


def write_partitions(rows: Any, folder: pathlib.Path) -> None:
    for value in rows["b"].unique().to_pylist():
        part = folder / f"b={'__HIVE_DEFAULT_PARTITION__' if value is None else value}"
        part.mkdir(parents=True)
        chosen = pc.is_null(rows["b"]) if value is None else pc.equal(rows["b"], value)
        pq.write_table(rows.filter(chosen).drop_columns("b"), part / "0.parquet")


class Stores:
    """The views of one Connect session. A table is written when a query first reads it."""

    def __init__(self, spark: Any, folder: pathlib.Path, bootstrap: str) -> None:
        self.spark = spark
        self.folder = folder
        self.kafka = {"kafka.bootstrap.servers": bootstrap}
        self.views: set[str] = set()
        self.topics: set[str] = set()

    def view(self, dataset: Dataset, table: Table) -> str:
        name = f"{table.store}_{dataset.name(table.number)}" + ("_stream" if table.is_stream else "")
        if name not in self.views:
            frame = self.stream(dataset, table) if table.is_stream else self.batch(dataset, table)
            frame.select(*COLUMNS).createOrReplaceTempView(name)
            self.views.add(name)
        return name

    def local(self, rows: Any) -> Any:
        return DataFrame.withPlan(plan.LocalRelation(rows), self.spark)

    def path(self, dataset: Dataset, number: int, store: str) -> str:
        """Writes the files of a table, unless they exist."""
        folder = self.folder / f"{store}_{dataset.name(number)}"
        if folder.exists():
            return str(folder)
        if store == "parquet":
            write_files(dataset.rows(number), folder)
        elif store == "padded":
            write_files(padded(dataset.rows(number)), folder)
        elif store == "partitioned":
            write_partitions(dataset.rows(number), folder)
        elif store == "delta":
            rows = dataset.rows(number)
            self.local(rows).coalesce(1).write.save(str(folder), "delta", maxRecordsPerFile=math.ceil(len(rows) / FILES))
        else:
            self.local(padded(dataset.rows(number))).write.save(str(folder), "delta", partitionBy="b")
        return str(folder)

    def topic(self, dataset: Dataset, number: int) -> str:
        """The records are JSON with the rank of s."""
        name = f"rows_{dataset.size}_{dataset.variant}_{number}"
        if name not in self.topics:
            records = pa.table({"value": [json.dumps(row) for row in dataset.ranked_rows(number).to_pylist()]})
            self.local(records).write.save(format="kafka", topic=name, **self.kafka)
            self.topics.add(name)
        return name

    def decoded(self, dataset: Dataset, records: Any) -> Any:
        rows = records.selectExpr("from_json(CAST(value AS STRING), 'a LONG, b LONG, c LONG, s INT') AS row")
        branches = " ".join(f"WHEN {rank} THEN {dataset.key.literal(rank)}" for rank in range(len(dataset.key.ranks)))
        return rows.selectExpr("row.a AS a", "row.b AS b", "row.c AS c", f"CASE row.s {branches} END AS s")

    def files(self, reader: Any, dataset: Dataset, table: Table) -> Any:
        path = self.path(dataset, table.number, table.store)
        if table.store.endswith("delta"):
            return reader.format("delta").load(path)
        return reader.schema(f"a LONG, b LONG, c LONG, s {dataset.key.sql}").parquet(path)

    def batch(self, dataset: Dataset, table: Table) -> Any:
        if table.store == "local":
            return self.local(dataset.rows(table.number))
        if table.store == "cache":
            return self.spark.read.parquet(self.path(dataset, table.number, "padded")).select(*COLUMNS).cache()
        if table.store == "topic":
            return self.decoded(dataset, self.spark.read.load(format="kafka", subscribe=self.topic(dataset, table.number), **self.kafka))
        if table.store == "iceberg":
            name = f"iceberg.tables.{dataset.name(table.number)}"
            rows = padded(dataset.rows(table.number))
            size = math.ceil(len(rows) / 2)
            self.local(rows.slice(0, size)).writeTo(name).using("iceberg").create()
            self.local(rows.slice(size)).writeTo(name).append()
            return self.spark.table(name)
        return self.files(self.spark.read, dataset, table)

    def stream(self, dataset: Dataset, table: Table) -> Any:
        """Three batches from a topic, and two from files."""
        reader = self.spark.readStream
        if table.store != "topic":
            return self.files(reader.option("maxFilesPerTrigger", FILES // 2), dataset, table)
        size = math.ceil(len(dataset.ranked_rows(table.number)) / 3)
        options = {"subscribe": self.topic(dataset, table.number), "startingOffsets": "earliest", "maxOffsetsPerTrigger": size}
        return self.decoded(dataset, reader.load(format="kafka", **options, **self.kafka))
