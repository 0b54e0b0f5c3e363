"""How each system of `bench stateful` runs a query from topics into a topic."""

import contextlib
import math
import os
import pathlib
import sys
import tempfile
from collections.abc import Callable, Generator
from typing import Any, NamedTuple

import measure
from flink import ApacheFlink
from sessions import PARTITIONS, Seconds, apache_spark, timed
from stateful_events import Stream
from stateful_queries import DELAY_SECONDS, Query

BATCH_ROWS_MAX, BATCHES_MIN = 250_000, 4
SPARK_STORES = {"spark-hdfs": "HDFSBackedStateStoreProvider", "spark-rocksdb": "RocksDBStateStoreProvider"}
# Without mini-batch: window operators have their own buffers, and it would turn the deduplication's result into a changelog.
FLINK_SETTINGS = {
    "parallelism.default": "2",
    "pipeline.object-reuse": "true",
    "restart-strategy.type": "none",
    "execution.checkpointing.interval": "5 s",
    "state.backend.type": "hashmap",
    "taskmanager.memory.managed.size": "512 m",
    "table.local-time-zone": "UTC",
}


class Topic(NamedTuple):
    name: str
    stream: Stream
    records: int


class Job(NamedTuple):
    """A query and its input."""

    name: str
    query: Query
    bootstrap: str
    topics: list[Topic]

    def rows(self) -> int:
        return sum(topic.records for topic in self.topics)


def compiler_seconds(pid: int) -> float:
    """The CPU time of a process's JIT compiler threads, which only a JVM has."""
    ticks = 0
    for path in pathlib.Path(f"/proc/{pid}/task").glob("*/stat"):
        # A thread may end meanwhile.
        with contextlib.suppress(OSError):
            name, fields = path.read_text().rsplit(")", 1)
            if "CompilerThre" in name:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / measure.TICKS


def timed_without_compilers(pid: int, run: Callable[[], None]) -> Seconds:
    """A JVM still compiles long after the warm-up, which would not matter to a query that runs for days."""
    before = compiler_seconds(pid)
    elapsed, cpu = timed(pid, run)
    return Seconds(elapsed, cpu - (compiler_seconds(pid) - before))


class SparkSystem:
    """Andiron or Apache Spark."""

    def __init__(self, spark: Any, pid: int) -> None:
        self.spark, self.pid = spark, pid
        spark.conf.set("spark.sql.shuffle.partitions", "2")
        spark.conf.set("spark.sql.session.timeZone", "UTC")

    def run(self, job: Job, output: str) -> Seconds:
        rows = job.query.spark(*(self.source(job, topic) for topic in job.topics))
        values = rows.selectExpr("to_json(struct(*), map('timestampFormat', 'yyyy-MM-dd HH:mm:ss')) AS value")
        with tempfile.TemporaryDirectory() as checkpoint:
            options = {"kafka.bootstrap.servers": job.bootstrap, "topic": output, "checkpointLocation": checkpoint}
            writer = values.writeStream.format("kafka").options(**options).trigger(availableNow=True)
            return timed_without_compilers(self.pid, lambda: writer.start().awaitTermination())

    def source(self, job: Job, topic: Topic) -> Any:
        batches = max(BATCHES_MIN, round(job.rows() / BATCH_ROWS_MAX))
        # Each partition's part of the limit is rounded down, which must not leave records for a further batch.
        limit = math.ceil(topic.records / batches) + PARTITIONS
        options = {"kafka.bootstrap.servers": job.bootstrap, "subscribe": topic.name, "startingOffsets": "earliest", "maxOffsetsPerTrigger": limit}
        records = self.spark.readStream.format("kafka").options(**options).load()

        parsed = records.selectExpr(f"from_json(cast(value AS string), '{topic.stream.schema()}') AS e")
        return parsed.selectExpr("e.*", "timestamp_millis(e.ms) AS ts").withWatermark("ts", f"{DELAY_SECONDS} seconds")


class FlinkSystem:
    def __init__(self, flink: ApacheFlink) -> None:
        self.flink = flink

    def run(self, job: Job, output: str) -> Seconds:
        def kafka(topic: str) -> str:
            return f"'connector' = 'kafka', 'properties.bootstrap.servers' = '{job.bootstrap}', 'topic' = '{topic}', 'format' = 'json'"

        time = f"arrival AS proctime(), ts AS to_timestamp_ltz(ms, 3), WATERMARK FOR ts AS ts - INTERVAL '{DELAY_SECONDS}' SECOND"
        bounds = "'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset'"
        sources = [f"CREATE TABLE {stream.name} ({stream.schema()}, {time}) WITH ({kafka(name)}, {bounds})" for name, stream, _ in job.topics]
        sink = f"CREATE TABLE results WITH ({kafka(output)}) AS {job.query.flink}"
        return timed_without_compilers(self.flink.process.pid, lambda: self.flink.run([*sources, sink]))


System = SparkSystem | FlinkSystem


def peers(names: list[str], folder: str) -> Generator[tuple[str, System], None, None]:
    """The named systems other than Andiron. Each runs until the next is asked for; Spark's stores share a JVM."""
    if stores := [name for name in SPARK_STORES if name in names]:
        with apache_spark(folder) as (server, spark):
            for name in stores:
                spark.conf.set("spark.sql.streaming.stateStore.providerClass", f"org.apache.spark.sql.execution.streaming.state.{SPARK_STORES[name]}")
                yield name, SparkSystem(spark, server.process.pid)

    if "flink" in names:
        flink = ApacheFlink(pathlib.Path(folder, "flink"), os.environ.get("ANDIRON_FLINK_PYTHON", sys.executable), FLINK_SETTINGS)
        try:
            yield "flink", FlinkSystem(flink.start())
        finally:
            flink.stop()
