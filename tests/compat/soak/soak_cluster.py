"""The soak's cluster with its jobs and its faults: three nodes with all roles, and a broker with two log directories."""
from __future__ import annotations

import contextlib
import pathlib
import random
import re
import time
from collections.abc import Iterator
from typing import Any

import job_faults
import tiers
from deltalake import DeltaTable
from full_disks import filled, small_disk
from iceberg_tables import pyiceberg_rows
from job_cluster import JobCluster, engine_of, kill_with_children, paused, with_descendants
from job_faults import COLUMNS, ENGINE_KILLS_MAX, ENGINE_KILLS_SECONDS, FIRST_USER
from load import PARTITIONS
from namespaces import as_user, separable_users
from nodes import Node
from server import with_engine
from share_consumers import start_at_earliest
from soak_history import PAYMENTS, TOPICS, Sample
from stores import Minio, Proxy, minio_program

FAULTS = ["kill", "kill-two", "kill-engine", "pause", "pause-engine", "partition", "full-disk", "failing-store", "drain", "rolling-restart"]
DISK_MEGABYTES = 300
SETTINGS = {"replica.lag.time.max.ms": 8_000, "remote.log.manager.task.interval.ms": 2_000, "log.retention.check.interval.ms": 2_000,
            "andiron.balancer.enable": "true", "andiron.balancer.interval.ms": 5_000, "andiron.balancer.tolerance.bytes": 100_000,
            "share.coordinator.state.topic.num.partitions": 3, "group.share.delivery.count.limit": 10}
ICEBERG_TABLE = f"s3://{Minio.BUCKET}/faulty/faulty_iceberg"


class SoakCluster:
    """A fault is a method that takes its duration. Node 1 is never restarted by one, so that its leaks add up."""

    def __init__(self, stack: contextlib.ExitStack, binary: pathlib.Path, folder: pathlib.Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.engine_kills: list[float] = []
        # The namespace has no way to fetch it.
        minio_program()
        self.cut = stack.enter_context(separable_users())
        self.cluster = stack.enter_context(JobCluster(binary, folder))
        self.store = stack.enter_context(Proxy(self.cluster.minio))
        self.cluster.job_options = [word.replace(self.cluster.minio.endpoint, self.store.endpoint) for word in self.cluster.job_options]

        self.broker = self.cluster.add()
        self.nodes = list(self.cluster.nodes.values())
        self.broker.environment = self.nodes[0].environment
        for node in self.nodes:
            node.prefix = as_user(FIRST_USER + node.id)
            node.log_dir = stack.enter_context(small_disk(node.folder / "disk", DISK_MEGABYTES)) / "log"
            node.properties.update({**tiers.on_minio(self.cluster.minio, "tier", self.store.endpoint), **SETTINGS, "log.dirs": node.log_dir})
        self.broker.properties["log.dirs"] = f"{self.broker.log_dir},{self.broker.log_dir}2"

    def start(self, earlier: pathlib.Path | None) -> None:
        for node in self.nodes:
            if earlier:
                node.binary = str(earlier)
        self.cluster.start()
        for topic in TOPICS:
            self.cluster.create(topic, PARTITIONS, config={**tiers.TIERED, "segment.ms": "30000"})

    def upgrade(self, node: Node) -> None:
        node.binary = self.cluster.binary
        self.restart(node)

    def restart(self, node: Node) -> None:
        assert node.stop() == 0, node.output()[-2000:]
        self.cluster.start()

    def prepare_share_group(self, group: str) -> None:
        self.cluster.tool("kafka-configs", "--alter", "--group", group, "--add-config", "share.isolation.level=read_committed")
        start_at_earliest(self.cluster.bootstrap, group)

    def submit_delta_jobs(self) -> None:
        for node, commands in zip(self.nodes, self.cluster.commands.values()):
            commands.binary = node.binary
        self.logs = job_faults.submit(self.cluster, "faulty")
        for commands in self.cluster.commands.values():
            commands.binary = self.cluster.binary

    def submit_iceberg_job(self) -> None:
        options = ["--name", "faulty-iceberg", "--format", "iceberg", "--interval", "3s", *self.cluster.job_options]
        self.cluster.jobs().ok("mirror", *options, PAYMENTS, ICEBERG_TABLE)

    def tables(self) -> dict[str, list[tuple[Any, ...]]]:
        """As delta-rs and pyiceberg read them."""
        options = {**self.cluster.minio.variables(), "AWS_ALLOW_HTTP": "true"}
        tables = {}
        for kind, log in self.logs.items():
            tables[kind] = DeltaTable(log.url, storage_options=options).to_pyarrow_table(columns=COLUMNS[kind].split(", ")).to_pylist()
        rows = pyiceberg_rows(ICEBERG_TABLE, self.cluster.minio)
        tables["iceberg"] = [{column: row[column] for column in COLUMNS["mirror"].split(", ")} for row in rows]
        return {kind: [tuple(row.values()) for row in rows] for kind, rows in tables.items()}

    def samples(self) -> Iterator[tuple[str, Sample]]:
        for node in self.nodes:
            for role, pid in zip(["server", "engine"], with_engine(node.process.pid)):
                process = pathlib.Path(f"/proc/{pid}")
                with contextlib.suppress(OSError):
                    # The system gives a pid out again within minutes, so a process is named with the clock tick of its start.
                    started = (process / "stat").read_text().rpartition(")")[2].split()[19]
                    descriptors = len(list((process / "fd").iterdir()))
                    for kilobytes in re.findall(r"RssAnon:\s+(\d+)", (process / "status").read_text()):
                        yield f"{role} {pid}@{started} of node {node.id}", Sample(time.monotonic(), int(kilobytes) / 1024, descriptors)

    def inject(self, fault: str) -> None:
        """Returns when all replicas are in sync again."""
        seconds = self.random.uniform(*self.random.choice(list(job_faults.SECONDS.values())))
        print(f"{time.strftime('%T', time.gmtime())} {fault}, {seconds:.1f} s", flush=True)
        getattr(self, fault.replace("-", "_"))(seconds)
        for node in self.nodes:
            assert node.is_running(), f"node {node.id} has ended:\n{node.output()[-2000:]}"
        self.cluster.assert_no_panic()
        self.cluster.wait_until_in_sync()
        self.store.requests.clear()

    def victim(self, nodes: list[Node]) -> Node:
        node = self.random.choice([node for node in nodes if node.is_running()])
        print(f"  node {node.id}", flush=True)
        return node

    @contextlib.contextmanager
    def killed(self) -> Iterator[None]:
        node = self.victim(self.nodes[1:])
        self.cluster.kill_node(node)
        yield
        node.start()

    def kill(self, seconds: float) -> None:
        with self.killed():
            time.sleep(seconds)

    def kill_two(self, seconds: float) -> None:
        with self.killed():
            self.kill(seconds)

    def kill_engine(self, _: float) -> None:
        if sum(at > time.monotonic() - ENGINE_KILLS_SECONDS for at in self.engine_kills) < ENGINE_KILLS_MAX:
            self.engine_kills.append(time.monotonic())
            kill_with_children(engine_of(self.victim(self.nodes[1:3])))

    def pause(self, seconds: float) -> None:
        with paused(with_descendants(self.victim(self.nodes).process.pid)):
            time.sleep(seconds)

    def pause_engine(self, seconds: float) -> None:
        with paused([engine_of(self.victim(self.nodes[:3]))]):
            time.sleep(seconds)

    def partition(self, seconds: float) -> None:
        with job_faults.cut_off(self.cluster, self.victim(self.nodes), self.cut):
            time.sleep(seconds)

    def full_disk(self, seconds: float) -> None:
        with filled(self.victim(self.nodes).log_dir.parent):
            time.sleep(seconds)

    def failing_store(self, seconds: float) -> None:
        self.store.fail_every = self.random.choice([1, 3])
        time.sleep(seconds)
        self.store.fail_every = 0

    def drain(self, _: float) -> None:
        """The broker joins again, and the balancer fills it during the next faults."""
        self.cluster.tool("cluster", "drain", "--ignore-jobs", self.broker.id)
        self.restart(self.broker)

    def rolling_restart(self, _: float) -> None:
        for node in self.nodes[1:]:
            self.restart(node)
