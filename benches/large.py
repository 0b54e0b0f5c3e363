"""What the control plane costs as a cluster grows. Three controllers and the brokers are processes in network namespaces, which needs root."""
from __future__ import annotations

import argparse
import contextlib
import os
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import measure

sys.path += [str(measure.ROOT / "tests/compat/kafka"), str(measure.ROOT / "tests/compat/support")]
import namespaces
from differential.wire import Connection
from nodes import Cluster, Node, wait_for

CONTROLLERS = 3
REPLICAS = 3
TOPIC_PARTITIONS = 100
TIMEOUT_SECONDS = 1800
SETTINGS = {"schema.registry.listeners": "", "andiron.http.listeners": "", "auto.create.topics.enable": "false"}
# The newest topic, with a leader on each broker.
SAMPLE = "sample"

Figures = Iterator[tuple[str, float]]
Partition = dict[str, Any]


class Large:
    """A cluster, and a connection to each of its brokers. A client of Kafka would take more CPU time than they do."""

    def __init__(self, binary: str, folder: pathlib.Path, brokers: int) -> None:
        self.cluster = Cluster(binary, folder, ["controller"] * CONTROLLERS + ["broker"] * brokers, SETTINGS, host=namespaces.HOST)
        self.nodes: list[Node] = list(self.cluster.nodes.values())
        self.brokers = self.nodes[CONTROLLERS:]
        self.connections = {node.id: Connection(node.bootstrap) for node in self.brokers}
        for node in self.nodes:
            node.prefix = namespaces.enter(node.id)

    def call(self, node: Node, api: str, version: int, **body: object) -> Any:
        """None if the broker does not answer."""
        try:
            response = self.connections[node.id].call(api, version, body)
        except OSError:
            return None
        return response if isinstance(response, dict) else None

    def create(self, topic: str, partitions: int) -> bool:
        request = {"Name": topic, "NumPartitions": partitions, "ReplicationFactor": REPLICAS}
        response = self.call(self.brokers[0], "CreateTopics", 7, Topics=[request], TimeoutMs=10_000)
        # 36: an attempt that timed out has created it.
        return bool(response) and response["Topics"][0]["ErrorCode"] in (0, 36)

    def lists(self, node: Node, topic: str | None, holds: Callable[[Partition], bool]) -> bool:
        """Whether a condition holds for each partition of a topic, or of all, in a broker's metadata."""
        response = self.call(node, "Metadata", 12, Topics=topic and [{"Name": topic}])
        return bool(response) and all(not listed["ErrorCode"] and all(map(holds, listed["Partitions"])) for listed in response["Topics"])

    def time_when(self, what: str, holds: Callable[[Partition], bool]) -> float:
        """When the condition held for the sample on every running broker, and for all partitions on one. Decoding its answer is not counted."""
        for node in self.brokers:
            self.await_topic(node, SAMPLE, holds)

        def asked_at() -> float:
            now = time.monotonic()
            return now if self.lists(self.brokers[0], None, holds) else 0

        return wait_for(what, asked_at, TIMEOUT_SECONDS)

    def await_topic(self, node: Node, topic: str, holds: Callable[[Partition], bool]) -> None:
        wait_for(f"{topic} on broker {node.id}", lambda: not node.is_running() or self.lists(node, topic, holds), TIMEOUT_SECONDS)

    def cpu_seconds(self) -> float:
        return sum(measure.cpu_seconds(node.process.pid) for node in self.cluster.running())

    def sent_bytes(self) -> int:
        return sum(int(pathlib.Path(f"/sys/class/net/andiron{node.id}/statistics/rx_bytes").read_text()) for node in self.nodes)

    def settle(self) -> None:
        """Until three seconds take no less CPU time than the three before."""
        os.sync()
        previous = float("inf")
        while True:
            before = self.cpu_seconds()
            time.sleep(3)
            used = self.cpu_seconds() - before
            if previous <= used < 3:
                return
            previous = used


def is_in_sync(partition: Partition) -> bool:
    return bool(partition["LeaderId"] >= 0 and len(partition["IsrNodes"]) == REPLICAS)


def is_led_without(node: Node) -> Callable[[Partition], bool]:
    return lambda partition: partition["LeaderId"] not in (-1, node.id)


def fill(large: Large, replicas: int) -> Figures:
    began, before = time.monotonic(), large.cpu_seconds()
    partitions = -(-replicas // REPLICAS)
    for first in range(0, partitions, TOPIC_PARTITIONS):
        assert large.create(f"topic-{first}", min(TOPIC_PARTITIONS, partitions - first)), "a topic was refused"
    assert large.create(SAMPLE, len(large.brokers))
    wait_for("all logs", lambda: sum(len(list(node.log_dir.glob("topic-*"))) for node in large.brokers) == REPLICAS * partitions, TIMEOUT_SECONDS)
    yield "creating all topics, s", large.time_when("all replicas to be in sync", is_in_sync) - began
    large.settle()
    yield "  CPU s", large.cpu_seconds() - before


def idle(large: Large, seconds: float) -> Figures:
    before, sent = large.cpu_seconds(), large.sent_bytes()
    time.sleep(seconds)
    yield "idle, % of a core", 100 * (large.cpu_seconds() - before) / seconds
    yield "  kB/s between the nodes", (large.sent_bytes() - sent) / seconds / 1000
    yield "memory of the largest broker, MB", max(measure.memory_mb(node.process.pid) for node in large.brokers)
    yield "memory of the largest controller, MB", max(measure.memory_mb(node.process.pid) for node in large.nodes[:CONTROLLERS])


def one_more_topic(large: Large, topic: str) -> None:
    wait_for(f"a controller to create {topic}", lambda: large.create(topic, 1))
    for node in large.brokers:
        large.await_topic(node, topic, is_in_sync)


def faults(large: Large) -> Figures:
    began = time.monotonic()
    one_more_topic(large, "one-more")
    yield "one more topic, until all brokers list it, s", time.monotonic() - began

    for node, how, end in (large.brokers[-1], "kill -9", Node.kill), (large.brokers[-2], "SIGTERM", lambda node: node.process.terminate()):
        large.settle()
        began = time.monotonic()
        end(node)
        yield f"{how} of a broker, until its partitions have leaders, s", large.time_when("new leaders", is_led_without(node)) - began
        node.process.wait()
        large.settle()
        began, before = time.monotonic(), large.cpu_seconds()
        node.start()
        yield f"  its start after {how}, until it is in sync, s", large.time_when("all replicas to be in sync", is_in_sync) - began
        yield f"  CPU s of all nodes for that start after {how}", large.cpu_seconds() - before

    large.settle()
    controller = large.cluster.active_controller()
    began = time.monotonic()
    controller.kill()
    one_more_topic(large, "after-failover")
    yield "kill -9 of the active controller, until all brokers list a new topic, s", time.monotonic() - began


def measured(binary: str, brokers: int, replicas: int, idle_seconds: float) -> dict[str, float]:
    with contextlib.ExitStack() as undo:
        undo.enter_context(namespaces.bridged(CONTROLLERS + brokers))
        namespaces.fix_neighbors(CONTROLLERS + brokers)
        large = Large(binary, pathlib.Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="andiron-bench-"))), brokers)
        undo.callback(large.cluster.kill)
        large.cluster.start()
        figures: dict[str, float] = {"replicas": replicas}
        for step in fill(large, replicas), idle(large, idle_seconds), faults(large):
            for what, figure in step:
                figures[what] = figure
                print(f"  {brokers} brokers: {what.strip()}: {figure:.2f}", file=sys.stderr, flush=True)
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench large", description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("--brokers", type=int, nargs="+", default=[10, 30], metavar="N", help="the sizes of the cluster (default: 10 30)")
    parser.add_argument("--replicas", type=int, default=100_000, help="of the largest cluster; the others have their share (default: %(default)s)")
    parser.add_argument("--idle-seconds", type=float, default=60, help="default: 60")
    options = parser.parse_args()
    if min(options.brokers) < REPLICAS or max(options.brokers) > 250 or min(options.replicas, options.idle_seconds) <= 0:
        parser.error(f"--brokers must be from {REPLICAS} to 250, and the other options positive")
    if os.geteuid():
        sys.exit("network namespaces need root")

    columns = [measured(options.binary, count, options.replicas * count // max(options.brokers), options.idle_seconds) for count in options.brokers]
    rows = [[what, *(f"{column[what]:,.0f}" if column[what] >= 100 else f"{column[what]:.3g}" for column in columns)] for what in columns[0]]
    title = f"bench large: {CONTROLLERS} controllers, {REPLICAS} replicas of each partition"
    measure.table(title, [f"{count} brokers" for count in options.brokers], rows)


if __name__ == "__main__":
    main()
