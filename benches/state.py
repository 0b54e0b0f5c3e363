"""Large state: a count by key and a deduplication over 1 and 10 million keys from a topic. The larger state also runs with 128 MiB for
queries, and in a control group of 1 GB while a producer and a consumer go on. A small batch has 1,000 random keys that the state has.
"""
import argparse
import contextlib
import pathlib
import random
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import measure
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from memory import Traffic, control_group
from pyspark.sql import SparkSession
from server import Andiron, with_engine

FILLING_BATCHES, SMALL_BATCHES, SMALL_BATCH_ROWS = 40, 30, 1_000
QUERIES: dict[str, Callable[[Any], Any]] = {
    "count": lambda keys: keys.groupBy("key").count(),
    "deduplication": lambda keys: keys.dropDuplicates(),
}
COLUMNS = ["filling, s", "memory, B/key", "spilled, B/key", "small batch, ms", "restart, s", "peak resident MB"]


def key_of(number: int) -> str:
    return f"key-{number:012}"


def fill_topic(spark: Any, bootstrap: str, keys: int) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("keys", 1)])["keys"].result()
    records = spark.range(keys).selectExpr("concat('key-', lpad(string(id), 12, '0')) AS value")
    records.write.format("kafka").option("kafka.bootstrap.servers", bootstrap).option("topic", "keys").save()


def figures(spark: Any, server: Andiron, name: str, keys: int) -> list[str]:
    """Fills the state, runs small batches, and restarts the query. The restart includes one small batch."""
    options = {"kafka.bootstrap.servers": server.bootstrap, "subscribe": "keys", "startingOffsets": "earliest"}
    records = spark.readStream.format("kafka").options(**options, maxOffsetsPerTrigger=max(keys // FILLING_BATCHES, SMALL_BATCH_ROWS)).load()
    writer = QUERIES[name](records.selectExpr("string(value) AS key")).writeStream.outputMode("update").format("noop")
    writer = writer.option("checkpointLocation", str(server.folder / name))
    producer, draw = Producer({"bootstrap.servers": server.bootstrap, "linger.ms": 1000}), random.Random(1)

    def send_small_batch() -> None:
        for _ in range(SMALL_BATCH_ROWS):
            producer.produce("keys", key_of(draw.randrange(keys)), partition=0)
        assert producer.flush(60) == 0

    def start() -> tuple[Any, float]:
        began = time.perf_counter()
        query = writer.start()
        query.processAllAvailable()
        return query, time.perf_counter() - began

    for process in with_engine(server.process.pid):
        pathlib.Path(f"/proc/{process}/clear_refs").write_text("5")
    query, filling = start()
    for _ in range(SMALL_BATCHES):
        send_small_batch()
        query.processAllAvailable()
    reports = [report for report in query.recentProgress if report["numInputRows"]][-SMALL_BATCHES:]
    query.stop()

    send_small_batch()
    query, restart = start()
    assert [report["stateOperators"][0]["numRowsTotal"] for report in query.recentProgress if report["numInputRows"]] == [keys]
    query.stop()

    state = reports[-1]["stateOperators"][0]
    sizes = [f"{size / keys:.1f}" for size in (state["memoryUsedBytes"], state["customMetrics"].get("spilledBytes", 0))]
    small_ms = statistics.median(report["durationMs"]["triggerExecution"] for report in reports)
    return [f"{filling:.1f}", *sizes, f"{small_ms:.0f}", f"{restart:.1f}", f"{measure.memory_mb(server.process.pid, 'VmHWM'):,.0f}"]


@contextlib.contextmanager
def started(binary: str, overrides: list[str]) -> Iterator[Andiron]:
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        server = Andiron(binary, folder, overrides=overrides).start()
        try:
            yield server
        finally:
            server.stop()


def measured(server: Andiron, keys: int, setting: str) -> list[list[str]]:
    spark = SparkSession.builder.remote(server.remote).create()
    fill_topic(spark, server.bootstrap, keys)
    rows = []
    for name in QUERIES:
        rows.append([f"{name}, {keys:,} keys, {setting}", *figures(spark, server, name, keys)])
        print(*rows[-1], sep="\t", flush=True)
    spark.stop()
    return rows


def in_control_group(binary: str, keys: int, limit: int) -> list[list[str]]:
    with control_group(limit) as group, started(binary, []) as server:
        if not group:
            return []
        # The engine process starts with the first session, and takes its memory limit from the group.
        group.write_text(str(server.process.pid))
        traffic = Traffic(server.bootstrap)
        try:
            rows = measured(server, keys, f"cgroup of {limit / 1e9:g} GB")
            traffic.end()
        finally:
            traffic.ended.set()
    print(f"{traffic.sent:,} records produced and consumed meanwhile without an error, the slowest in {traffic.slowest:.1f} s")
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("andiron", help="the binary")
    parser.add_argument("--keys", type=int, default=10_000_000, help="the keys of the larger state (default: 10 million)")
    parser.add_argument("--pool", type=int, default=128 << 20, help="the queries' memory in bytes when state spills (default: 128 MiB)")
    parser.add_argument("--limit", type=int, default=10**9, help="the control group's memory in bytes (default: 1 GB)")
    arguments = parser.parse_args()

    rows = []
    spilling = [f"andiron.query.memory.bytes={arguments.pool}"]
    for keys, setting, overrides in [(arguments.keys // 10, "in memory", []), (arguments.keys, "in memory", []),
                                     (arguments.keys, f"{arguments.pool >> 20} MiB for queries", spilling)]:
        with started(arguments.andiron, overrides) as server:
            rows += measured(server, keys, setting)
    rows += in_control_group(arguments.andiron, arguments.keys, arguments.limit)
    measure.table(f"state with keys of {len(key_of(0))} bytes", COLUMNS, rows)


if __name__ == "__main__":
    main()
