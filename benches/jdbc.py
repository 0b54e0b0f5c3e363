"""Rows per second into PostgreSQL and out of it, beside Apache Spark 3.5 with pgJDBC.

The rows come from parquet files and go to a table without indexes. The first run warms up, the median of the others counts.
All writes must leave the same rows.
"""

import functools
import os
import pathlib
import statistics
import sys
import tempfile
from collections.abc import Callable
from typing import Any

import measure
import sessions
from peers import ApacheSpark, Missing
from sql_servers import SqlServer, driver_jars, running

ROWS, PARTITIONS, RUNS = int(os.environ.get("ROWS", 400_000)), 2, 3
COLUMNS = ["id", "int(id % 8000) flight", "concat('N', id % 4000) tailnum", "md5(string(id)) booking", "nullif(id % 90, 7) / 4 delay",
           "cast(id % 50000 / 100 AS decimal(9,2)) fare", "id % 3 = 0 is_late", "timestamp_seconds(1700000000 + id) departure"]
WRITES: dict[str, dict[str, Any]] = {"write": {}, "write, reWriteBatchedInserts": {"reWriteBatchedInserts": True}}


def rate(pid: int, run: Callable[[], None]) -> float:
    seconds = [sessions.timed(pid, run).elapsed for _ in range(1 + RUNS)]
    return ROWS / statistics.median(seconds[1:])


def measured(server: Any, spark: Any, database: SqlServer, files: str, checksums: set[str]) -> list[float]:
    rates = []
    for options in WRITES.values():
        database.sql("DROP TABLE IF EXISTS t; CHECKPOINT")
        writer = spark.read.parquet(files).write.format("jdbc").mode("overwrite")
        rates.append(rate(server.process.pid, functools.partial(writer.save, **database.options, dbtable="t", **options)))
        checksums.update(database.sql("SELECT count(*), sum(hashtext(t::text)) FROM t"))

    split = {"partitionColumn": "id", "lowerBound": 0, "upperBound": ROWS, "numPartitions": PARTITIONS}
    rows = spark.read.format("jdbc").load(**database.options, dbtable="t", **split)
    return [*rates, rate(server.process.pid, rows.write.format("noop").mode("append").save)]


def main(binary: str) -> None:
    checksums: set[str] = set()
    with tempfile.TemporaryDirectory() as folder, running("postgresql") as database:
        files = f"{folder}/rows"
        with sessions.andiron(binary, folder) as (server, spark):
            spark.range(0, ROWS, 1, PARTITIONS).selectExpr(*COLUMNS).write.parquet(files)
            columns = {"Andiron": measured(server, spark, database, files, checksums)}
        try:
            with sessions.connected(ApacheSpark(pathlib.Path(folder, "spark"), extra_jars=driver_jars())) as (server, spark):
                database.options["driver"] = "org.postgresql.Driver"
                columns["Apache Spark"] = measured(server, spark, database, files, checksums)
            columns["ratio"] = [ours / theirs for ours, theirs in zip(*columns.values())]
        except Missing as why:
            print(f"without Apache Spark: {why}", file=sys.stderr)

    assert [checksum.split()[0] for checksum in checksums] == [str(ROWS)], checksums
    formats = [",.0f", ",.0f", ".1f"]
    rows = [[name, *map(format, figures, formats)] for name, *figures in zip([*WRITES, "read"], *columns.values())]
    measure.table(f"PostgreSQL, rows per second: {ROWS:,} rows of {len(COLUMNS)} columns in {PARTITIONS} partitions", list(columns), rows)


if __name__ == "__main__":
    main(sys.argv[1])
