"""A day of records on three brokers and MinIO: a replay beside MinIO's own rate, one hour by SQL, and the time to add a replica."""
from __future__ import annotations

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import socket
import statistics
import struct
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from multiprocessing import Event, Pipe, Process
from typing import Any

import measure
import tiers
from confluent_kafka import Producer
from nodes import Cluster, wait_for
from pyspark.sql import SparkSession
from server import free_port
from stores import Minio

PARTITIONS, RECORD_BYTES, SEGMENT_BYTES, LOCAL_BYTES = 3, 10_000, 32 << 20, 200 * 10**6
# The default of a consumer's max.partition.fetch.bytes, and the range that the broker asks of MinIO.
FETCH_BYTES, REQUEST_BYTES = 1 << 20, 4 << 20
# Version 4 for one partition of the topic `tiered`, up to that partition's fields.
FETCH = struct.pack(">hhihiiiibih6si", 1, 4, 0, 0, -1, 500, 1, FETCH_BYTES, 0, 1, 6, b"tiered", 1)
HOUR_MS = 3_600_000
MIDNIGHT_MS = (int(time.time() * 1000) // HOUR_MS - 365 * 24) * HOUR_MS


def fill(cluster: Cluster, topic: str, records: int, settings: dict[str, str]) -> None:
    """Broker 1 leads all partitions, and broker 2 follows."""
    config = {**settings, "segment.bytes": str(SEGMENT_BYTES), "retention.ms": "-1"}
    cluster.create(topic, PARTITIONS, replica_assignment=[[1, 2]] * PARTITIONS, config=config)
    producer, value = Producer({"bootstrap.servers": cluster.bootstrap, "batch.size": 200_000}), os.urandom(RECORD_BYTES)
    for number in range(records):
        producer.produce(topic, value, partition=number % PARTITIONS, timestamp=MIDNIGHT_MS + number * 24 * HOUR_MS // records)
        if number % 5000 == 0:
            producer.flush()
    producer.flush()


def receive(connection: socket.socket, buffer: memoryview) -> memoryview:
    if connection.recv_into(buffer, len(buffer), socket.MSG_WAITALL) < len(buffer):
        raise ConnectionError("the response is incomplete")
    return buffer


def replay(bootstrap: str, partition: int, end: int) -> int:
    """Fetches a partition, looks only at the headers of batches, and returns their bytes."""
    host, port = bootstrap.split(":")
    buffer, offset, total = memoryview(bytearray(2 * FETCH_BYTES)), 0, 0
    with socket.create_connection((host, int(port))) as connection:
        while offset < end:
            request = FETCH + struct.pack(">iqi", partition, offset, FETCH_BYTES)
            connection.sendall(struct.pack(">i", len(request)) + request)
            response = receive(connection, buffer[:int.from_bytes(receive(connection, buffer[:4]), "big")])
            assert struct.unpack_from(">h", response, 28) == (0,), "the fetch has failed"
            batches = response[54:]
            while len(batches) >= 27 and len(batches) >= (size := 12 + struct.unpack_from(">i", batches, 8)[0]):
                first, last_delta = struct.unpack_from(">q15xi", batches)
                assert first == offset
                batches, offset, total = batches[size:], first + last_delta + 1, total + size
    return total


def download(minio: Minio, partition: int) -> int:
    """Gets the segments of a partition in ranges, and returns their bytes."""
    buffer, total = bytearray(REQUEST_BYTES), 0
    for key in (key for key in minio.keys("") if re.search(rf"/{partition}/.*\.log$", key)):
        position, size = 0, 1
        while position < size:
            url, wanted = f"{minio.endpoint}/{minio.BUCKET}/{key}", f"bytes={position}-{position + REQUEST_BYTES - 1}"
            headers = {**minio.signature("GET", f"/{minio.BUCKET}/{key}"), "range": wanted}
            with urllib.request.urlopen(urllib.request.Request(url, headers=headers)) as response:
                position, size = position + response.readinto(buffer), int(response.headers["content-range"].split("/")[1])
        total += size
    return total


def send_steadily(bootstrap: str, stop: Any, results: Any) -> None:
    producer, latencies = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0}), []
    while not stop.wait(0.005):
        began = time.perf_counter()
        producer.produce("live", bytes(1000))
        producer.flush()
        latencies.append(time.perf_counter() - began)
    results.send(statistics.quantiles(latencies[10:], n=100)[98] * 1000)


def beside_producer(cluster: Cluster, work: Callable[[int], int | None]) -> tuple[float, float]:
    """The MB/s of the work on all partitions at once, and the p99 of a producer meanwhile in ms."""
    stop, (results, sent) = Event(), Pipe()
    Process(target=send_steadily, args=(cluster.bootstrap, stop, sent)).start()
    began = time.perf_counter()
    with concurrent.futures.ThreadPoolExecutor(PARTITIONS) as pool:
        total = sum(count or 0 for count in pool.map(work, range(PARTITIONS)))
    seconds = time.perf_counter() - began
    stop.set()
    return total / 1e6 / seconds, results.recv()


def metric(cluster: Cluster, name: str) -> float:
    with urllib.request.urlopen(f"{cluster.nodes[1].properties['andiron.http.listeners']}/metrics") as response:
        return sum(map(float, re.findall(rf'^{name}{{.*topic="tiered".*}} (\S+)$', response.read().decode(), re.MULTILINE)))


def one_hour(cluster: Cluster, records: int) -> float:
    """The MB that the broker gets from the store."""
    spark = SparkSession.builder.remote(f"sc://127.0.0.1:{cluster.nodes[3].properties['spark.connect.grpc.binding.port']}").create()
    name, start = "kafka_server_brokertopicmetrics_remotefetchbytes_total", MIDNIGHT_MS + 12 * HOUR_MS
    before, period = metric(cluster, name), f"timestamp >= timestamp_millis({start}) AND timestamp < timestamp_millis({start + HOUR_MS})"
    [(count,)] = spark.sql(f"SELECT count(*) FROM kafka.tiered WHERE {period}").collect()
    assert abs(count - records / 24) <= 1
    spark.stop()
    return (metric(cluster, name) - before) / 1e6


def add_replica(cluster: Cluster, topic: str) -> float:
    began = time.perf_counter()
    cluster.reassign(topic, [[1, 2, 3]] * PARTITIONS)
    return time.perf_counter() - began


@contextlib.contextmanager
def servers(binary: str) -> Iterator[tuple[Cluster, Minio]]:
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder, contextlib.ExitStack() as started:
        minio = Minio(pathlib.Path(folder, "minio"), is_strict=False)
        started.callback(minio.start().stop)
        intervals = {"remote.log.manager.task.interval.ms": 1000, "log.retention.check.interval.ms": 1000}
        cluster = Cluster(binary, pathlib.Path(folder), settings={**tiers.on_minio(minio, "tier"), **intervals})
        cluster.nodes[1].properties["andiron.http.listeners"] = f"http://127.0.0.1:{free_port()}"
        cluster.nodes[3].properties["spark.connect.grpc.binding.port"] = free_port()
        started.callback(cluster.kill)
        yield cluster.start(), minio


def measured(cluster: Cluster, minio: Minio, records: int, rounds: int) -> Iterator[tuple[str, str]]:
    cluster.create("live", replica_assignment=[[1, 2, 3]])
    fill(cluster, "tiered", records, {**tiers.TIERED, "local.retention.bytes": str(LOCAL_BYTES // PARTITIONS - SEGMENT_BYTES // 2)})
    wait_for("the copies", lambda: metric(cluster, "kafka_log_log_size") <= LOCAL_BYTES + PARTITIONS * SEGMENT_BYTES // 2, 900)
    os.sync()
    yield "MB on the leader's disk", f"{metric(cluster, 'kafka_log_log_size') / 1e6:,.0f}"
    yield "MB fetched for one of 24 hours by SQL", f"{one_hour(cluster, records):,.0f}"

    leader = cluster.nodes[1]
    # Resets the peak of its memory.
    pathlib.Path(f"/proc/{leader.process.pid}/clear_refs").write_text("5")
    works: list[Callable[[int], int | None]] = [
        lambda _: time.sleep(5), lambda index: download(minio, index), lambda index: replay(leader.bootstrap, index, records // PARTITIONS)]
    runs = [[figure for work in works for figure in beside_producer(cluster, work)] for _ in range(rounds)]
    _, idle_p99, minio_rate, minio_p99, rate, p99 = map(statistics.median, zip(*runs))
    yield "MB/s from MinIO itself", f"{minio_rate:,.0f}"
    yield "MB/s of a replay", f"{rate:,.0f} ({rate / minio_rate:.0%})"
    yield "the leader's peak memory meanwhile, MB", f"{measure.memory_mb(leader.process.pid, 'VmHWM'):,.0f}"
    yield "a producer's p99, ms: alone", f"{idle_p99:.1f}"
    yield "  beside MinIO's own rate", f"{minio_p99:.1f}"
    yield "  beside the replay", f"{p99:.1f}"

    yield "seconds to add a replica", f"{add_replica(cluster, 'tiered'):.1f}"
    fill(cluster, "local", records, {})
    os.sync()
    yield "  without the tier", f"{add_replica(cluster, 'local'):.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--megabytes", type=int, default=5000, help="size of the topic; the disk needs four times that (default: 5000)")
    parser.add_argument("--rounds", type=int, default=3, help="replays, of which the median counts (default: 3)")
    options = parser.parse_args()
    if options.megabytes < 500 or options.rounds <= 0:
        parser.error("--megabytes must be at least 500, and --rounds positive")
    with servers(options.binary) as (cluster, minio):
        rows = list(measured(cluster, minio, options.megabytes * 10**6 // RECORD_BYTES, options.rounds))
    measure.table(f"bench tier: {options.megabytes:,} MB in {PARTITIONS} partitions", ["Andiron"], rows)


if __name__ == "__main__":
    main()
