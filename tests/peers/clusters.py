"""Apache Kafka clusters of several brokers: older versions with ZooKeeper, and the current one with KRaft."""
from __future__ import annotations

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator, Mapping

from peers import Server, jars, tool
from readiness import probe_kafka, probe_line, wait_until_ready
from server import free_port

SMALL_BROKER = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2, "group.initial.rebalance.delay.ms": 0,
                "log.cleaner.dedupe.buffer.size": 2**22, "quota.window.num": 2}


class JavaServer(Server):
    """A main class of a peer that takes a properties file."""

    def __init__(self, peer: str, main: str, folder: pathlib.Path, port: int, properties: Mapping[str, object]) -> None:
        self.peer, self.main, self.folder, self.port = jars(peer), main, folder, port
        self.bootstrap, self.config = f"127.0.0.1:{port}", folder / "server.properties"
        folder.mkdir(parents=True)
        self.config.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))

    def launch(self) -> None:
        with open(self.folder / "server.log", "a") as log:
            self.process = subprocess.Popen(
                ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={self.peer / 'tools.properties'}",
                 "-cp", f"{self.peer / 'jars'}/*", self.main, str(self.config)], stdout=log, stderr=subprocess.STDOUT)

    def probe(self) -> None:
        probe_kafka(self.port)

    def wait_until_ready(self) -> None:
        wait_until_ready(self.process, self.probe, 240)


class ZooKeeper(JavaServer):
    def probe(self) -> None:
        """`srvr` is the only four-letter command that is enabled by default."""
        probe_line(self.port, b"srvr", prefix=b"Zookeeper version")


@contextlib.contextmanager
def running(servers: list[JavaServer]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for server in servers:
            server.launch()
            stack.callback(server.kill)
        for server in servers:
            server.wait_until_ready()
        yield


@contextlib.contextmanager
def zookeeper_cluster(version: str, folder: pathlib.Path) -> Iterator[list[JavaServer]]:
    """Brokers 0 and 1. Broker 1 starts first, so that the controller is not the broker with the lowest id."""
    peer, port = f"kafka-{version}", free_port()
    zookeeper = ZooKeeper(peer, "org.apache.zookeeper.server.ZooKeeperServerMain", folder / "zookeeper", port, {
        "dataDir": folder / "zookeeper/data", "clientPort": port, "clientPortAddress": "127.0.0.1", "admin.enableServer": "false"})
    brokers = [JavaServer(peer, "kafka.Kafka", folder / f"broker-{node}", port, {
        **SMALL_BROKER, "broker.id": node, "listeners": f"PLAINTEXT://127.0.0.1:{port}", "log.dirs": folder / f"broker-{node}/log",
        "zookeeper.connect": zookeeper.bootstrap, "zookeeper.session.timeout.ms": 60_000, "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}) for node, port in enumerate([free_port(), free_port()])]
    with running([zookeeper]), running(brokers[1:]), running(brokers[:1]):
        yield brokers


@contextlib.contextmanager
def kraft_cluster(folder: pathlib.Path, proxied: list[tuple[int, int]]) -> Iterator[list[JavaServer]]:
    """A broker and controller for each (port, advertised port) of a second listener, which is reached through a proxy."""
    controllers = [f"127.0.0.1:{free_port()}" for _ in proxied]
    brokers = []
    for node, (bound, advertised) in enumerate(proxied):
        port = free_port()
        broker = JavaServer("kafka", "kafka.Kafka", folder / f"broker-{node}", port, {
            **SMALL_BROKER, "process.roles": "broker,controller", "node.id": node, "log.dirs": folder / f"broker-{node}/log",
            "controller.quorum.voters": ",".join(f"{voter}@{address}" for voter, address in enumerate(controllers)),
            "controller.listener.names": "CONTROLLER", "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "listeners": f"PLAINTEXT://127.0.0.1:{port},PROXIED://127.0.0.1:{bound},CONTROLLER://{controllers[node]}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port},PROXIED://127.0.0.1:{advertised}",
            "min.insync.replicas": 2, "leader.imbalance.check.interval.seconds": 20})
        tool("kafka.tools.StorageTool", "format", "-t", "AjtJUBfaRYS1fqhWubkuTg", "-c", broker.config)
        brokers.append(broker)
    with running(brokers):
        yield brokers
