"""Writes to Cassandra, MongoDB and OpenSearch, beside Apache Spark 3.5 with the original connectors and their defaults.

The database shares the cores with the writer, so the writer's own CPU time is shown too. The first round warms up, the second counts.
"""

import contextlib
import os
import pathlib
import sys
import tempfile
import time
from typing import Any

import measure
from nosql_servers import Cassandra, MongoDb, OpenSearch, spark_with_connectors
from pyspark.sql import SparkSession
from server import Andiron
from udf import cpu_seconds

ROWS = int(os.environ.get("ROWS", 300_000))
COLUMNS = ["id", "id div 100 device", "concat('sensor ', id % 97) name", "id / 7 reading", "timestamp_seconds(1700000000 + id) at"]
CQL_COLUMNS = "id bigint, device bigint, name text, reading double, at timestamp, PRIMARY KEY (device, id)"


def measured(engine: Any, database: Any, table: str) -> list[str]:
    spark = SparkSession.builder.remote(engine.remote).create()
    writer = spark.range(0, ROWS, 1, 2).selectExpr(*COLUMNS).write.format(database.format).options(**database.options(table)).mode("append")

    cpu_before, began = cpu_seconds(engine.process.pid), time.monotonic()
    writer.save()
    figures = [f"{ROWS / (time.monotonic() - began):,.0f}", f"{cpu_seconds(engine.process.pid) - cpu_before:.2f}"]
    spark.stop()
    assert len(database.rows(table)) == ROWS
    return figures


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as running:
        folder, rows = pathlib.Path(name), []
        engines = {"andiron": Andiron(binary, folder / "andiron"), "spark": spark_with_connectors(folder / "spark")}
        for engine in engines.values():
            running.callback(engine.stop)
            engine.start()

        for database in [Cassandra(folder / "cassandra", jvm=()), MongoDb(folder / "mongodb"), OpenSearch(folder / "opensearch", jvm=())]:
            with database:
                if isinstance(database, Cassandra):
                    # The original caches the list of tables, so all are created before its first write.
                    for table in [f"{label}{run}" for label in engines for run in range(2)]:
                        database.cql(f"CREATE TABLE test.{table} ({CQL_COLUMNS})")
                for run in range(2):
                    figures = [measured(engine, database, f"{label}{run}") for label, engine in engines.items()]
            rows += [[f"{type(database).__name__}, {what}", *pair] for what, *pair in zip(["rows a second", "CPU seconds"], *figures)]
    measure.table(f"Writes of {ROWS:,} rows in 2 partitions", ["Andiron", "Apache Spark"], rows)


if __name__ == "__main__":
    main(sys.argv[1])
