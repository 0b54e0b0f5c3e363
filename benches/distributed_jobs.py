"""The jobs of bench distributed. `broker` is a node without workers: it holds the topics and checks the written tables."""

from __future__ import annotations

import functools
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any, NamedTuple

import measure
import tpc
from confluent_kafka.admin import AdminClient, NewTopic
from demo import send
from pyspark.sql import functions as F
from workers import WorkerCluster

FLIGHTS, PARTITIONS, KEYS, LARGE_BATCHES, SMALL_BATCH_ROWS = 336_776, 6, 100_000, 4, 60
TPCH = [f"q{number + 1}" for number in range(tpc.QUERY_FILES["tpch"])]

# The seconds, and a function that computes the result's checksum outside the measurement.
Outcome = tuple[float, Callable[[], object]]


class Job(NamedTuple):
    title: str
    # Takes a cluster and an empty folder.
    run: Callable[[WorkerCluster, str], Outcome]
    topic_bytes: int = 0
    # The number of batches or queries, if the seconds are their median.
    repeats: int = 1


def create_topic(broker: WorkerCluster, topic: str) -> None:
    admin = AdminClient({"bootstrap.servers": broker.driver.bootstrap})
    admin.create_topics([NewTopic(topic, PARTITIONS)])[topic].result()


def topic_bytes(broker: WorkerCluster, topic: str) -> int:
    return sum(path.stat().st_size for path in broker.driver.log_dir.glob(f"{topic}-*/*.log"))


def table_checksum(broker: WorkerCluster, folder: str) -> object:
    checksum = broker.sessions[0].read.load(f"{folder}/table", "delta").selectExpr("count(*)", "sum(hash(*))").first()
    assert checksum[0], "the table is empty"
    return tuple(checksum)


def flights(broker: WorkerCluster, rows: int) -> Job:
    create_topic(broker, "flights")
    sent = sum(send(broker.driver.bootstrap, "flights", min(FLIGHTS, rows - first)) for first in range(0, rows, FLIGHTS))

    def run(cluster: WorkerCluster, folder: str) -> Outcome:
        command = [sys.executable, measure.ROOT / "benches/flights_job.py", cluster.driver.remote, broker.driver.bootstrap, "flights", folder]
        return float(subprocess.check_output(command, timeout=900).split()[-1]), lambda: table_checksum(broker, folder)

    return Job(f"{sent:,} flights from Kafka to Delta", run, topic_bytes(broker, "flights"))


def send_events(broker: WorkerCluster, rows: int) -> None:
    """Events of five minutes, in the order of their times."""
    create_topic(broker, "events")
    event = f"to_json(struct(id, pmod(hash(id), {KEYS}) AS key, 1700000040000 + id * 300000 DIV {rows} AS millis))"
    records = broker.sessions[0].range(0, rows, 1, 1).selectExpr(f"{event} AS value", f"int(id % {PARTITIONS}) AS partition")
    records.write.save(format="kafka", topic="events", **{"kafka.bootstrap.servers": broker.driver.bootstrap, "kafka.compression.type": "lz4"})


def stream_events(broker: WorkerCluster, cluster: WorkerCluster, folder: str, batch_rows: int, is_stateful: bool) -> Any:
    """Returns the query when it has ended."""
    reader = cluster.sessions[0].readStream.option("kafka.bootstrap.servers", broker.driver.bootstrap)
    records = reader.load(format="kafka", subscribe="events", startingOffsets="earliest", maxOffsetsPerTrigger=batch_rows)
    rows = records.selectExpr("from_json(string(value), 'id long, key int, millis long') AS e")
    rows = rows.selectExpr("e.id", "e.key", "timestamp_millis(e.millis) AS time")
    if is_stateful:
        rows = rows.withWatermark("time", "10 seconds").groupBy(F.window("time", "1 minute"), "key")
        rows = rows.agg(F.count("*").alias("events"), F.sum("id").alias("total"))
    query = rows.writeStream.trigger(availableNow=True).start(f"{folder}/table", "delta", checkpointLocation=f"{folder}/checkpoint")
    query.awaitTermination()
    return query


def stateful(broker: WorkerCluster, rows: int) -> Job:
    send_events(broker, rows)

    def run(cluster: WorkerCluster, folder: str) -> Outcome:
        began = time.monotonic()
        stream_events(broker, cluster, folder, rows // LARGE_BATCHES + PARTITIONS, True)
        return time.monotonic() - began, lambda: table_checksum(broker, folder)

    return Job(f"windows of {rows:,} events with {KEYS:,} keys from Kafka to Delta", run, topic_bytes(broker, "events"))


def small_batches(broker: WorkerCluster, batches: int) -> list[Job]:
    send_events(broker, batches * SMALL_BATCH_ROWS)

    def run(is_stateful: bool, cluster: WorkerCluster, folder: str) -> Outcome:
        reports = stream_events(broker, cluster, folder, SMALL_BATCH_ROWS, is_stateful).recentProgress
        return statistics.median(report["durationMs"]["triggerExecution"] for report in reports) / 1e3, lambda: table_checksum(broker, folder)

    return [Job(f"{kind} batches of {SMALL_BATCH_ROWS} events from Kafka to Delta", functools.partial(run, kind == "stateful"), repeats=batches)
            for kind in ("stateless", "stateful")]


def run_queries(texts: list[str], summary: Callable[[list[float]], float], cluster: WorkerCluster, _: str) -> Outcome:
    seconds, tables = [], []
    for text in texts:
        began = time.monotonic()
        # `collect` would take longer to make its rows than some queries take.
        tables.append(cluster.sessions[0].sql(text).toPandas())
        seconds.append(time.monotonic() - began)
    return summary(seconds), lambda: tuple(tpc.checksum(list(table.itertuples(index=False))) for table in tables)


def tpch(clusters: list[WorkerCluster], scale: float, names: list[str]) -> Job:
    for cluster in clusters:
        tpc.create_views(cluster.sessions[0], tpc.tables("tpch", scale))
    texts = tpc.queries("tpch")
    return Job(f"{len(names)} queries of TPC-H at scale factor {scale:g}", functools.partial(run_queries, [texts[name] for name in names], sum))


def small_queries(count: int) -> Job:
    text = f"SELECT id % 10, count(*) FROM range(0, 600, 1, {PARTITIONS}) GROUP BY 1"
    return Job("aggregations of 600 rows", functools.partial(run_queries, [text] * count, statistics.median), repeats=count)


def shuffles(rows: int) -> list[Job]:
    source = f"(SELECT xxhash64(id) AS a, id * 3 AS b, id * 5 AS c, id * 7 AS d FROM range(0, {rows}, 1, {PARTITIONS}))"
    texts = {"repartition": f"SELECT * FROM {source} DISTRIBUTE BY a", "distinct": f"SELECT DISTINCT * FROM {source}"}
    return [Job(f"{name} of {rows:,} rows", functools.partial(run_queries, [f"SELECT count(*), bit_xor(a ^ b ^ c ^ d) FROM ({text})"], sum))
            for name, text in texts.items()]
