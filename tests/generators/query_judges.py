"""The rows that a whole query must have. DuckDB judges, and Apache Spark confirms a difference. See whole_queries.py."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import operator
import os
import pathlib
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import duckdb
import java_17
from query_expressions import LAMBDA_END, LAMBDA_START
from query_operators import Dialect, Explode, Join, JoinChain, Operator, Page, Table
from query_roots import Rows
from query_tables import KEY_RANK, Dataset, write_files
from query_trees import Case

Row = tuple[Any, ...]

ROWS_MAX = {"tiny": 3000, "large": 150_000, "huge": 500_000}
SECONDS_MAX = 3
SHOWN_ROWS = 6


class Unsuitable(Exception):
    """DuckDB refuses the query, or one of its operators has too many rows."""


@dataclass(frozen=True)
class Fault:
    """`kind` is "rows", "order", or the class of an error, or else its first words."""

    kind: str
    text: str

    def is_error(self) -> bool:
        return self.kind not in ("rows", "order")

    def is_refusal(self) -> bool:
        return self.kind.startswith("UNSUPPORTED")


def shown(rows: Iterable[Row]) -> list[Row]:
    return sorted(rows, key=repr)[:SHOWN_ROWS]


@dataclass
class Expected:
    """`candidates` are the rows before a last limit, which may choose among ties. `sort_columns` are the positions of the last ORDER BY."""

    rows: list[Row]
    candidates: list[Row]
    sort_columns: list[int]

    def sort_values(self, rows: list[Row]) -> list[Any]:
        return list(map(operator.itemgetter(*self.sort_columns), rows))

    def fault(self, rows: list[Row]) -> Fault | None:
        seen = collections.Counter(rows)
        allowed = collections.Counter(self.candidates)
        surplus = {} if seen.items() <= allowed.items() else seen - allowed
        if surplus or len(rows) != len(self.rows):
            missing = collections.Counter(self.rows) - seen
            counts = f"{len(rows)} rows for {len(self.rows)}"
            return Fault("rows", f"{counts}, with {shown(surplus)} and without {shown(missing)}")
        if self.sort_columns and self.sort_values(rows) != self.sort_values(self.rows):
            pairs = zip(self.sort_values(rows), self.sort_values(self.rows))
            at = next(index for index, (ours, theirs) in enumerate(pairs) if ours != theirs)
            return Fault("order", f"from row {at}: {rows[at:at + SHOWN_ROWS]} for {self.rows[at:at + SHOWN_ROWS]}")
        return None


def ranked(dataset: Dataset, columns: dict[str, list[Any]]) -> list[Row]:
    """The rows of a result, with the ranks of s."""
    return list(zip(*(dataset.key.ranked(values) if name == "s" else values for name, values in columns.items())))


class DuckDBDialect(Dialect):
    is_duckdb = True

    def __init__(self, dataset: Dataset) -> None:
        super().__init__(f"CAST({KEY_RANK} AS BIGINT)")
        self.prefix = f"{dataset.size}_{dataset.variant}"

    def table(self, table: Table) -> str:
        return f"{self.prefix}_{table.number}"

    def query(self, operator: Operator) -> str:
        return super().query(operator).replace(LAMBDA_START, "(").replace(LAMBDA_END, ")")


class DuckDB:
    """It runs queries of tiny tables without its optimizer, which then cannot share a fault with ours."""

    def __init__(self) -> None:
        self.connections: dict[tuple[str, int], Any] = {}

    def connection(self, dataset: Dataset) -> Any:
        key = (dataset.size, dataset.variant)
        if key not in self.connections:
            self.connections = {other: kept for other, kept in self.connections.items() if other[1] == dataset.variant}
            connection = duckdb.connect(config={"threads": 1, "memory_limit": "1GB", "temp_directory": ""})
            connection.execute("SET default_null_order = 'nulls_first_on_asc_last_on_desc'")
            for number in range(3):
                connection.from_arrow(dataset.ranked_rows(number)).create(DuckDBDialect(dataset).table(Table((), number, "")))
            if not dataset.is_large:
                connection.execute("PRAGMA disable_optimizer")
            self.connections[key] = connection
        return self.connections[key]

    def fetch(self, dataset: Dataset, text: str) -> list[Row]:
        connection = self.connection(dataset)
        timer = threading.Timer(SECONDS_MAX, connection.interrupt)
        timer.start()
        try:
            return connection.execute(text).fetchall()
        except (duckdb.InternalException, duckdb.FatalException) as error:
            self.connections.clear()
            raise Unsuitable(str(error)) from error
        except duckdb.Error as error:
            raise Unsuitable(str(error)) from error
        finally:
            timer.cancel()

    def settled(self, dataset: Dataset, tree: Operator) -> Operator:
        """The tree with only one right result: an order gets more keys if the order of its ties would matter."""
        dialect = DuckDBDialect(dataset)
        tree = dataclasses.replace(tree, inputs=tuple(self.settled(dataset, child) for child in tree.inputs))
        columns = tree.deciding_columns()
        if columns is not None and len(set(columns)) < 4:
            rows = f"SELECT DISTINCT * FROM ({dialect.query(tree.inputs[0])})"
            if self.fetch(dataset, f"SELECT 1 FROM ({rows}) GROUP BY {', '.join(columns)} HAVING count(*) > 1 LIMIT 1"):
                return tree.without_ties()
        if isinstance(tree, Join | JoinChain | Explode) and (dataset.is_large or not all(isinstance(child, Table) for child in tree.inputs)):
            limit = ROWS_MAX[dataset.size]
            if self.fetch(dataset, f"SELECT count(*) FROM (FROM ({dialect.query(tree)}) LIMIT {limit})") == [(limit,)]:
                raise Unsuitable("too many rows")
        return tree

    def judge(self, case: Case) -> tuple[Case, Expected]:
        """The case as it must be run, and its result."""
        root = self.settled(case.dataset, case.root)
        dialect = DuckDBDialect(case.dataset)
        if isinstance(root, Rows):
            candidates = self.fetch(case.dataset, dialect.query(dataclasses.replace(root, page=Page())))
            rows = candidates[root.page.offset:][:root.page.limit]
            expected = Expected(rows, candidates, [root.columns.index(key.column) for key in root.order])
        else:
            rows = self.fetch(case.dataset, dialect.query(root))
            expected = Expected(rows, rows, [])
        return dataclasses.replace(case, root=root), expected


class SparkDialect(Dialect):
    """All tables are parquet files, also those of a stream."""

    def __init__(self, spark: Any, folder: pathlib.Path, dataset: Dataset) -> None:
        super().__init__(dataset.key.literal(KEY_RANK))
        self.spark = spark
        self.folder = folder
        self.dataset = dataset

    def table(self, table: Table) -> str:
        name = self.dataset.name(table.number)
        if not (self.folder / name).exists():
            write_files(self.dataset.rows(table.number), self.folder / name)
            self.spark.read.parquet(str(self.folder / name)).createOrReplaceTempView(name)
        return name


class ApacheSpark:
    """Runs each case as a batch query in SQL."""

    def __init__(self, spark: Any, folder: pathlib.Path) -> None:
        self.spark = spark
        self.folder = folder

    def fault(self, case: Case, expected: Expected) -> Fault | None:
        from pyspark.errors import PySparkException

        try:
            frame = self.spark.sql(SparkDialect(self.spark, self.folder, case.dataset).query(case.root))
            rows = [row.asDict(recursive=True) for row in frame.collect()]
        except PySparkException as error:
            return Fault("error", str(error)[:300])
        return expected.fault(ranked(case.dataset, {name: [row[name] for row in rows] for name in frame.columns}))


@contextlib.contextmanager
def apache_spark(settings: dict[str, str]) -> Iterator[ApacheSpark]:
    """The Spark inside PySpark. The process may have no Connect session any more."""
    from pyspark.sql import SparkSession

    for name in ("SPARK_CONNECT_MODE_ENABLED", "SPARK_REMOTE"):
        os.environ.pop(name, None)
    java_17.use_for_spark()
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    with tempfile.TemporaryDirectory() as folder:
        spark = SparkSession.builder.master("local[1]").config(map={**settings, "spark.sql.warehouse.dir": folder}).getOrCreate()
        spark.sparkContext.setLogLevel("OFF")
        try:
            yield ApacheSpark(spark, pathlib.Path(folder))
        finally:
            spark.stop()
