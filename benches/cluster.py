"""Three brokers on this machine with replication factor 3 and acks=all: Andiron and Apache Kafka in turns, with default timeouts."""
import argparse
import os
import pathlib
import signal
import statistics
import tempfile
import time
from collections.abc import Iterator

import measure
from confluent_kafka import Producer
from nodes import Cluster, wait_for
from peers import KAFKA
from perf import Topic, latency, needs_kafka, produce

ROUNDS, RECORDS, RECORD_BYTES = 3, 500_000, 1024
# Three JVMs that share two cores take minutes to compile their hot code.
WARM_UP_ROUNDS = 3
RATES, SECONDS = (5_000, 20_000), 10
MOVED_BYTES, MOVED_RECORD_BYTES = 2_000_000_000, 100_000
MANY_PARTITIONS = 10_000

Figures = Iterator[tuple[str, float]]


def throughput(cluster: Cluster) -> Figures:
    with Topic(cluster, f"throughput-{time.time_ns()}") as topic:
        cluster.wait_until_in_sync(topic)
        rate, _, cpu = produce(cluster, topic, RECORDS, RECORD_BYTES)
    yield "1 KiB: produced, records/s", rate
    yield "1 KiB: CPU of all brokers per record, us", cpu


def latencies(cluster: Cluster) -> Figures:
    for rate in RATES:
        with Topic(cluster, f"latency-{time.time_ns()}") as topic:
            cluster.wait_until_in_sync(topic)
            read, acknowledged, late = latency(cluster, topic, rate, SECONDS)
        yield f"{rate:,} records/s: send to read, p99 in ms", read
        yield f"{rate:,} records/s: send to acknowledgement, p99 in ms", acknowledged
        yield f"{rate:,} records/s: delay of the sending client, p99 in ms", late


def memory(cluster: Cluster) -> Figures:
    yield "peak resident memory of a broker, MB", max(measure.memory_mb(node.process.pid, "VmHWM") for node in cluster.running())


def failover(cluster: Cluster) -> Figures:
    """The worst case: the partition's leader is the active controller too."""
    for fault in signal.SIGKILL, signal.SIGSTOP:
        node, topic = cluster.active_controller(), fault.name
        cluster.create(topic, replica_assignment=[[node.id, *cluster.nodes.keys() - {node.id}]])
        # Without these the producer's own timeouts would be measured.
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "socket.timeout.ms": 1_000,
                             "topic.metadata.refresh.interval.ms": 100, "retry.backoff.max.ms": 100, "enable.sparse.connections": False})
        errors: list[object] = []
        for is_measured in False, True:
            if is_measured:
                node.process.send_signal(fault)
            began = time.monotonic()
            producer.produce(topic, b"x", on_delivery=lambda error, _, errors=errors: errors.append(error))
            producer.flush(120)
        assert errors == [None, None], errors
        yield f"{fault.name} of a leader to the next acknowledgement, s", time.monotonic() - began
        del producer
        node.process.send_signal(signal.SIGCONT)
        cluster.start()


def move(cluster: Cluster) -> Figures:
    cluster.create("moved", 3, replica_assignment=[[1], [2], [3]])
    produce(cluster, "moved", MOVED_BYTES // MOVED_RECORD_BYTES, MOVED_RECORD_BYTES)
    node = cluster.add()
    cluster.start()
    os.sync()
    began = time.monotonic()
    cluster.reassign("moved", [[node.id]] * 3)
    yield "2 GB moved to a new broker, s", time.monotonic() - began


def many_partitions(cluster: Cluster) -> Figures:
    topics = [f"many-{number}" for number in range(10)]
    for topic in topics:
        cluster.create(topic, MANY_PARTITIONS // 10, replica_assignment=[[1 + (n + r) % 3 for r in range(3)] for n in range(MANY_PARTITIONS // 10)])
    wait_for("all logs", lambda: sum(len(list(node.log_dir.glob("many-*"))) for node in cluster.running()) == 3 * MANY_PARTITIONS, 600)
    os.sync()
    node = cluster.active_controller()
    node.kill()
    began = time.monotonic()

    def all_are_led() -> bool:
        views = (cluster.admin(other).list_topics(timeout=30).topics for other in cluster.running())
        return all(p.leader not in (-1, node.id) for view in views for topic in topics for p in view[topic].partitions.values())

    wait_for("new leaders", all_are_led)
    yield f"{MANY_PARTITIONS:,} partitions: kill -9 until every broker lists the new leaders, s", time.monotonic() - began
    cluster.kill()


PARTS = {"load": [*[throughput, latencies] * ROUNDS, memory], "failover": [failover], "move": [move], "partitions": [many_partitions]}


def main(binary: str, parts: list[str], folder: pathlib.Path) -> None:
    needs_kafka("cluster")
    settings = {"log.segment.delete.delay.ms": 1_000}
    clusters = {"Andiron": Cluster(binary, folder / "andiron", settings=settings),
                KAFKA: Cluster(binary, folder / "kafka", settings=settings, apache=range(1, 5))}
    figures: dict[str, dict[str, list[float]]] = {}
    try:
        for cluster in clusters.values():
            cluster.start()
        for _ in range(WARM_UP_ROUNDS if "load" in parts else 0):
            for name, cluster in clusters.items():
                print(f"  {name}: warm-up: {[round(figure, 1) for _, figure in (*throughput(cluster), *latencies(cluster))]}", flush=True)
        for step in (step for part, steps in PARTS.items() if part in parts for step in steps):
            for name, cluster in clusters.items():
                os.sync()
                for what, figure in step(cluster):
                    figures.setdefault(what, {}).setdefault(name, []).append(figure)
                    print(f"  {name}: {what}: {figure:,.1f}", flush=True)
    finally:
        for cluster in clusters.values():
            cluster.kill()
    medians = {what: [statistics.median(values) for values in by_cluster.values()] for what, by_cluster in figures.items()}
    rows = [(what, f"{ours:,.2f}", f"{theirs:,.2f}", f"{ours / theirs:.2f}") for what, (ours, theirs) in medians.items()]
    measure.table(f"bench cluster: throughput and latency are medians of {ROUNDS} rounds after a warm-up", [*clusters, "ratio"], rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="cargo xtask bench cluster", description=__doc__)
    parser.add_argument("binary", help=argparse.SUPPRESS)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="what to measure (default: all)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as scratch:
        main(options.binary, options.parts, pathlib.Path(scratch))
