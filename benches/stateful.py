"""A windowed aggregation and a deduplication of JSON records from a topic, beside Apache Spark 3.5 with each of its state stores.

Andiron's CPU includes serving the records; Spark's does not. The first run of each query warms up, the median of the others counts.
"""

import contextlib
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

import measure
from peers import ApacheSpark, Missing
from pyspark.sql import SparkSession
from pyspark.sql.functions import col, count, expr, from_json, window
from server import Andiron

ROWS, KEYS, PARTITIONS, BATCH_ROWS, RUNS = 2_000_000, 10_000, 4, 250_000, 2
# Each event is sent twice, and there are 1,000 events in a second.
EVENT = f"to_json(named_struct('id', id div 2, 'key', concat('key-', id div 2 % {KEYS}), 'amount', id div 2 % 100, 'ms', 1600000200000 + id div 2))"
QUERIES: dict[str, tuple[Callable[[Any], Any], int]] = {
    # With the rows that enter the state or, for the aggregation, leave it.
    "window": (lambda events: events.groupBy(window("time", "5 minutes"), "key").agg(count("*"), expr("sum(amount)")), 3 * KEYS),
    "deduplication": (lambda events: events.dropDuplicates(["id", "time"]), ROWS // 2),
}
STORES = {"HDFS": "HDFSBackedStateStoreProvider", "RocksDB": "RocksDBStateStoreProvider"}


def fill(spark: Any, server: Andiron) -> None:
    create = ["kafka-topics", "--bootstrap-server", server.bootstrap, "--create", "--topic", "events", f"--partitions={PARTITIONS}"]
    subprocess.run([server.binary, *create], check=True, capture_output=True)
    records = spark.range(0, ROWS, 1, 1).selectExpr(f"{EVENT} AS value", f"cast(id % {PARTITIONS} AS int) AS partition")
    records.write.format("kafka").option("kafka.bootstrap.servers", server.bootstrap).option("topic", "events").save()


def rates(spark: Any, pid: int, bootstrap: str, name: str) -> list[str]:
    """Rows per second and per CPU second."""
    spark.conf.set("spark.sql.shuffle.partitions", "2")
    options = {"kafka.bootstrap.servers": bootstrap, "subscribe": "events", "startingOffsets": "earliest", "maxOffsetsPerTrigger": BATCH_ROWS}
    parsed = from_json(col("value").cast("string"), "id BIGINT, key STRING, amount BIGINT, ms BIGINT")
    events = spark.readStream.format("kafka").options(**options).load().select(parsed.alias("e")).selectExpr("e.*", "timestamp_millis(e.ms) AS time")
    operator, expected_rows = QUERIES[name]
    writer = operator(events.withWatermark("time", "10 seconds")).writeStream.format("noop").trigger(availableNow=True)

    runs = []
    for _ in range(1 + RUNS):
        with tempfile.TemporaryDirectory() as checkpoint:
            began, cpu = time.perf_counter(), measure.cpu_seconds(pid)
            query = writer.option("checkpointLocation", checkpoint).start()
            query.awaitTermination()
            runs.append((time.perf_counter() - began, measure.cpu_seconds(pid) - cpu))
        figure = "numRowsRemoved" if name == "window" else "numRowsUpdated"
        assert sum(state[figure] for progress in query.recentProgress for state in progress["stateOperators"]) == expected_rows
    return [f"{ROWS / statistics.median(seconds):,.0f}" for seconds in zip(*runs[1:], strict=True)]


def main(binary: str) -> None:
    rows = []
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as running:
        server = Andiron(binary, pathlib.Path(folder, "andiron")).start()
        running.callback(server.stop)
        spark = SparkSession.builder.remote(server.remote).getOrCreate()
        fill(spark, server)
        rows += [[f"{name}, Andiron", *rates(spark, server.process.pid, server.bootstrap, name)] for name in QUERIES]
        spark.stop()
        try:
            peer = ApacheSpark(pathlib.Path(folder, "spark"))
            running.callback(peer.stop)
            spark = SparkSession.builder.remote(peer.start().remote).getOrCreate()
            for store, provider in STORES.items():
                spark.conf.set("spark.sql.streaming.stateStore.providerClass", f"org.apache.spark.sql.execution.streaming.state.{provider}")
                rows += [[f"{name}, Apache Spark, {store}", *rates(spark, peer.process.pid, server.bootstrap, name)] for name in QUERIES]
            spark.stop()
        except Missing as why:
            print(f"without Apache Spark: {why}", file=sys.stderr)
    measure.table(f"{ROWS:,} JSON records in batches of {BATCH_ROWS:,}", ["rows/s", "rows per CPU second"], sorted(rows))


if __name__ == "__main__":
    main(sys.argv[1])
