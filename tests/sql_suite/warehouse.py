"""The tables that each of Spark's test files expects to find."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from . import files
from .session import Session

INTEGERS = "unique1 unique2 two four ten twenty hundred thousand twothousand fivethous tenthous odd even"
WIDE_SCHEMA = ", ".join([*(f"{name} int" for name in INTEGERS.split()), "stringu1 string", "stringu2 string", "string4 string"])


def from_file(name: str, schema: str) -> Callable[[Any], Any]:
    return lambda spark: spark.read.csv(str(files.root() / f"test-data/postgresql/{name}.data"), schema, sep="\t")


TABLES: dict[str, Callable[[Any], Any]] = {
    "testdata": lambda spark: spark.range(1, 101, 1, 1).selectExpr("int(id) AS key", "string(id) AS value"),
    "arraydata": lambda spark: spark.createDataFrame([(numbers, [numbers]) for numbers in ([1, 2, 3], [2, 3, 4])],
                                                     "arraycol array<int>, nestedarraycol array<array<int>>"),
    "mapdata": lambda spark: spark.createDataFrame([({key + 1: f"{'abcde'[key]}{row + 1}" for key in range(5 - row)},) for row in range(5)],
                                                   "mapcol map<int, string>"),
    "aggtest": from_file("agg", "a int, b float"),
    "onek": from_file("onek", WIDE_SCHEMA),
    "tenk1": from_file("tenk", WIDE_SCHEMA),
}


def prepare(remote: str) -> None:
    """Drops what an earlier file has left, and creates the tables that are missing."""
    with contextlib.closing(Session(remote)) as session:

        def listed(what: str) -> set[str]:
            return {row[0] for row in session.run(f"SHOW {what}").rows}

        for name in listed("DATABASES") - {"default"}:
            session.run(f"DROP DATABASE `{name}` CASCADE")
        for name in listed("VIEWS IN default"):
            session.run(f"DROP VIEW default.`{name}`")
        tables = listed("TABLES IN default")
        for name in tables - TABLES.keys():
            session.run(f"DROP TABLE default.`{name}`")
        for name in TABLES.keys() - tables:
            TABLES[name](session.spark).coalesce(1).write.format("parquet").saveAsTable(name)
