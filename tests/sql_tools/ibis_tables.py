"""A plugin of pytest that gives Ibis's tests their tables. Ibis keeps them in a repository of its own and copies them into a container.

`functional_alltypes` follows the same rule as the original. The other tables have its columns and random rows.
"""
from __future__ import annotations

import datetime
import itertools
import pathlib
import random
from typing import Any

import ibis
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet
from ibis.backends.conftest import TEST_TABLES
from ibis.backends.pyspark.tests.conftest import TestConf

ROWS = {"diamonds": 53_940, "batting": 20_000, "awards_players": 6_078, "astronauts": 1_277}
# The values of the columns that tests filter, join or group by.
VALUES: dict[str, list[Any]] = {
    "playerID": [f"player{number:04}" for number in range(3000)],
    "yearID": [*range(1871, 1878), *range(1977, 2016)],
    "name": ["Ross, Jerry L.", "Chang-Diaz, Franklin R."] * 3 + [f"astronaut {number}" for number in range(20)],
    "lgID": ["AL", "NL", "ML"],
    "cut": ["Fair", "Good", "Very Good", "Premium", "Ideal"],
    "color": list("DEFGHIJ"),
}


def all_types() -> pa.Table:
    """Ten rows for each day of two years."""
    rows: list[list[Any]] = []
    days = [datetime.datetime(2009, 1, 1) + datetime.timedelta(days=day) for day in range(730)]
    for _, month in itertools.groupby(days, key=lambda day: day.month):
        milliseconds = 0
        for minutes, (day, n) in enumerate(itertools.product(month, range(10))):
            time = day + datetime.timedelta(minutes=minutes, milliseconds=milliseconds)
            numbers = [n, n, n, n * 10, round(n * 1.1, 1), n * 10.1]
            rows.append([len(rows), n % 2 == 0, *numbers, f"{day:%m/%d/%y}", str(n), time, day.year, day.month])
            milliseconds += n * 10
    schema = TEST_TABLES["functional_alltypes"].to_pyarrow()
    return pa.table(list(map(list, zip(*rows, strict=True))), schema=schema)


def random_table(name: str) -> pa.Table:
    rng, schema = random.Random(name), TEST_TABLES[name]

    def values(column: str) -> list[Any]:
        if schema[column].is_string():
            return [f"{column} {number}" for number in range(20)]
        return list(range(1, 200)) if schema[column].is_integer() else [number / 100 for number in range(20, 500)]

    return pa.table([rng.choices(VALUES.get(column) or values(column), k=ROWS[name]) for column in schema], schema=schema.to_pyarrow())


def pytest_configure() -> None:
    folder = pathlib.Path(ibis.__file__).parents[1] / "ci/ibis-testing-data"
    for kind in ["parquet", "csv"]:
        (folder / kind).mkdir(parents=True, exist_ok=True)
    for name in TEST_TABLES:
        table = random_table(name) if name in ROWS else all_types()
        pyarrow.parquet.write_table(table, folder / f"parquet/{name}.parquet")
        pyarrow.csv.write_csv(table, folder / f"csv/{name}.csv")
    TestConf.data_volume = str(folder / "parquet")
    TestConf.preload = lambda self: None
