"""A plain UDF, a pandas UDF and applyInPandas, beside Apache Spark 3.5; and the time that a warm worker adds to a micro-batch.

CPU time is that of the server and all its Python processes. The first run of each query warms up, the median of the others counts.
"""

import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
from typing import Any, Callable

import measure
from peers import ApacheSpark, Missing
from pyspark.sql import SparkSession
from pyspark.sql.functions import col, length, pandas_udf, udf
from server import Andiron

ROWS, PARTITIONS, GROUPS, RUNS, BATCHES = int(os.environ.get("ROWS", 5_000_000)), 2, 1000, 3, 200
# From the rows to a column `r` whose sum is that of `2 * id`.
QUERIES: dict[str, Callable[[Any], Any]] = {
    "udf": lambda rows: rows.select(udf(lambda n: 2 * n, "long")("id").alias("r")),
    "pandas_udf": lambda rows: rows.select(pandas_udf(lambda n: 2 * n, "long")("id").alias("r")),
    "applyInPandas": lambda rows: rows.groupBy(col("id") % GROUPS).applyInPandas(lambda group: group.assign(r=2 * group.id), "id long, r long"),
}


def cpu_seconds(root: int) -> float:
    """User and system time of a process and all its descendants, running or ended."""
    stats = {}
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            stats[int(path.parent.name)] = path.read_text().rsplit(")", 1)[1].split()

    def ticks(pid: int) -> int:
        return sum(map(int, stats[pid][11:15])) + sum(ticks(child) for child, fields in stats.items() if int(fields[1]) == pid)

    return ticks(root) / measure.TICKS


def query_seconds(spark: Any, pid: int, query: Callable[[Any], Any]) -> float:
    runs = []
    for _ in range(1 + RUNS):
        before = cpu_seconds(pid)
        total = query(spark.range(0, ROWS, 1, PARTITIONS)).selectExpr("sum(r)").collect()
        runs.append(cpu_seconds(pid) - before)
        assert total == [(ROWS * (ROWS - 1),)], total
    return statistics.median(runs[1:])


def batch_ms(spark: Any, bootstrap: str, function: Callable[[Any], Any]) -> float:
    """The mean time of the last micro-batches of a stream, each of one row."""
    options = {"kafka.bootstrap.servers": bootstrap, "subscribe": "lines", "startingOffsets": "earliest", "maxOffsetsPerTrigger": 1}
    lines = spark.readStream.format("kafka").options(**options).load()
    query = lines.select(function("value")).writeStream.format("noop").trigger(availableNow=True).start()
    query.awaitTermination()
    return statistics.mean(progress["durationMs"]["addBatch"] for progress in query.recentProgress)


def measured(server: Any, bootstrap: str) -> list[float]:
    spark = SparkSession.builder.remote(server.remote).getOrCreate()
    figures = [query_seconds(spark, server.process.pid, query) for query in QUERIES.values()]
    figures.append(batch_ms(spark, bootstrap, udf(lambda line: len(line), "int")) - batch_ms(spark, bootstrap, length))
    spark.stop()
    return figures


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as running:
        folder = pathlib.Path(name)
        server = Andiron(binary, folder / "andiron").start()
        running.callback(server.stop)
        produce = [binary, "kafka-console-producer", "--bootstrap-server", server.bootstrap, "--topic", "lines"]
        subprocess.run(produce, input=b"line\n" * BATCHES, check=True)

        columns = {"Andiron": measured(server, server.bootstrap)}
        try:
            peer = ApacheSpark(folder / "spark")
            running.callback(peer.stop)
            columns["Apache Spark"] = measured(peer.start(), server.bootstrap)
            columns["ratio"] = [ours / theirs for ours, theirs in zip(*columns.values())]
        except Missing as why:
            print(f"without Apache Spark: {why}", file=sys.stderr)

    names = [*(f"{name}, CPU seconds" for name in QUERIES), "ms that a udf adds to a micro-batch"]
    rows = [[name, *(f"{figure:.2f}" for figure in figures)] for name, *figures in zip(names, *columns.values())]
    measure.table(f"Python functions over {ROWS:,} rows in {PARTITIONS} partitions", list(columns), rows)


if __name__ == "__main__":
    main(sys.argv[1])
