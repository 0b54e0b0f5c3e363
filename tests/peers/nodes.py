"""A cluster of processes, each started from its own server.properties as an operator would: Andiron, Apache Kafka, or both."""
from __future__ import annotations

import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys
import threading
import time
import traceback
import urllib.request
from collections.abc import Callable, Collection, Mapping
from typing import Any, TypeVar

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from peers import jars, tool
from server import free_ports

CLUSTER_ID = "AjtJUBfaRYS1fqhWubkuTg"
SETTINGS = {"default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3, "group.initial.rebalance.delay.ms": 0}
CALL_SECONDS_MAX = 20
T = TypeVar("T")


def wait_for(what: str, get: Callable[[], T], seconds: float = 120) -> T:
    """Polls until `get` returns something true."""
    deadline, error = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if found := get():
                return found
        except KafkaException as failure:
            error = failure
        time.sleep(0.1)
    raise TimeoutError(f"waited {seconds} s for {what}") from error


def call_or_abandon(call: Callable[[], T]) -> T:
    """For what can hang in librdkafka in spite of a timeout, such as the destruction of a client. Prints where it hung."""
    result: concurrent.futures.Future[T] = concurrent.futures.Future()

    def run() -> None:
        try:
            result.set_result(call())
        except Exception as error:
            result.set_exception(error)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    thread.join(CALL_SECONDS_MAX)
    if not result.done():
        traceback.print_stack(sys._current_frames().get(thread.ident or 0), limit=1)
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT))
    return result.result()


def write_properties(path: pathlib.Path, properties: Mapping[str, object]) -> str:
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return str(path)


class Node:
    """One process. Without a `binary` it is the Apache Kafka whose pom `release` names. `properties` may be changed between starts."""

    process: subprocess.Popen[bytes]
    release = "kafka"

    def __init__(self, binary: str | None, folder: pathlib.Path, node_id: int, roles: str, host: str) -> None:
        self.binary, self.folder, self.id, self.is_broker = binary, folder, node_id, "broker" in roles
        self.bootstrap, self.controller, registry = (f"{host}:{port}" for port in free_ports(3))
        self.registry, self.log_dir = f"http://{registry}", folder / "log"
        self.prefix: list[str] = []
        self.environment: dict[str, str] = {}
        listeners = {"broker": f"PLAINTEXT://{self.bootstrap}", "controller": f"CONTROLLER://{self.controller}"}
        self.properties: dict[str, object] = {
            "node.id": node_id, "process.roles": roles, "log.dirs": self.log_dir, "controller.listener.names": "CONTROLLER",
            "listeners": ",".join(listeners[role] for role in roles.split(",")),
            "spark.connect.grpc.binding.port": "", "schema.registry.listeners": self.registry}
        folder.mkdir(parents=True)
        (folder / "output").touch()

    def config(self) -> str:
        return write_properties(self.folder / "server.properties", self.properties)

    def format(self, *options: str, cluster_id: str = CLUSTER_ID) -> None:
        words = ["format", "-t", cluster_id, "-c", self.config(), *options]
        if self.binary:
            subprocess.run([self.binary, "kafka-storage", *words], check=True, stdout=subprocess.DEVNULL)
        else:
            tool("kafka.tools.StorageTool", *words, release=self.release)

    def start(self) -> None:
        if self.binary:
            command = [self.binary, "serve"]
        else:
            kafka = jars(self.release)
            command = ["java", "-Xms512m", "-Xmx1g", "-XX:+UseG1GC", f"-Dlog4j2.configurationFile={kafka / 'tools.properties'}",
                       *self.environment.get("KAFKA_OPTS", "").split(), "-cp", f"{kafka / 'jars'}/*", "kafka.Kafka"]
        with open(self.folder / "output", "a") as output:
            self.process = subprocess.Popen([*self.prefix, *command, self.config()], stdout=output, stderr=output, cwd=self.folder,
                                            env={**os.environ, **self.environment})

    def is_running(self) -> bool:
        return hasattr(self, "process") and self.process.poll() is None

    def is_ready(self) -> bool:
        """Asks `/readyz`, if the node has been given a plain port for it. Kafka's listeners answer before the console does."""
        url = re.match(r"http://127\.0\.0\.1:[1-9]\d*", str(self.properties.get("andiron.http.listeners")))
        if not url or not self.binary:
            return True
        try:
            urllib.request.urlopen(f"{url[0]}/readyz", timeout=30).close()
        except OSError:
            return False
        return True

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(90)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def output(self) -> str:
        return (self.folder / "output").read_text()

    def log_bytes(self, topic: str, partition: int) -> bytes:
        return b"".join(path.read_bytes() for path in sorted(self.log_dir.glob(f"{topic}-{partition}/*.log")))


class Cluster:
    """Nodes 1, 2, ... with these roles and a static quorum. Those in `apache` are Apache Kafka."""

    def __init__(self, binary: str, folder: pathlib.Path, roles: Collection[str] = ("broker,controller",) * 3,
                 settings: Mapping[str, object] | None = None, apache: Collection[int] = (), host: str = "127.0.0.1") -> None:
        self.binary, self.folder, self.apache, self.host = binary, folder, apache, host
        self.settings: dict[str, object] = {**SETTINGS, **(settings or {})}
        self.nodes: dict[int, Node] = {}
        # Credentials: for `kafka-storage format`, for the shell tools, and for librdkafka.
        self.format_options: list[str] = []
        self.tool_options: list[str] = []
        self.client: dict[str, object] = {}
        voters = [node for role in roles if (node := self.add(role)) and "controller" in role]
        self.set("controller.quorum.voters", ",".join(f"{node.id}@{node.controller}" for node in voters))

    def add(self, roles: str = "broker") -> Node:
        """A node that is neither formatted nor started."""
        node_id = len(self.nodes) + 1
        binary = None if node_id in self.apache else self.binary
        node = self.nodes[node_id] = Node(binary, self.folder / str(node_id), node_id, roles, self.host.format(id=node_id))
        node.properties.update(self.settings)
        return node

    def set(self, key: str, value: object) -> None:
        for properties in [self.settings, *(node.properties for node in self.nodes.values())]:
            properties[key] = value

    def start(self) -> Cluster:
        """Formats new nodes, starts those that are down, and waits until the cluster is whole."""
        for node in self.nodes.values():
            if not (node.log_dir / "meta.properties").exists():
                node.format(*self.format_options)
            if not node.is_running():
                node.start()
        self.wait_until_in_sync()
        wait_for("all nodes to be ready", lambda: all(node.is_ready() for node in self.running()))
        return self

    def kill(self) -> None:
        for node in self.running():
            node.kill()

    def running(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.is_running()]

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self.running() if node.is_broker)

    def admin(self, node: Node | None = None) -> AdminClient:
        return AdminClient({**self.client, "bootstrap.servers": (node or self).bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100})

    def partitions(self, topic: str) -> dict[int, Any]:
        return self.admin().list_topics(timeout=60).topics[topic].partitions

    def create(self, topic: str, partitions: int = 1, **options: Any) -> None:
        admin = self.admin()
        admin.create_topics([NewTopic(topic, partitions, **options)])[topic].result()
        self.wait_until_in_sync(topic)

    def wait_until_in_sync(self, *topics: str) -> None:
        """Until every running broker lists all running brokers, these topics, and a leader and a full ISR for each partition."""
        brokers = {node.id: node for node in self.running() if node.is_broker}

        def is_whole(node: Node) -> bool:
            assert node.is_running(), node.output()[-2000:]
            metadata = call_or_abandon(lambda: self.admin(node).list_topics(timeout=5))
            partitions = (partition for topic in metadata.topics.values() for partition in topic.partitions.values())
            return (metadata.brokers.keys() == brokers.keys() and all(topic in metadata.topics for topic in topics)
                    and all(p.leader >= 0 and sorted(p.isrs) == sorted(p.replicas) for p in partitions))

        wait_for("all replicas to be in sync", lambda: all(map(is_whole, brokers.values())))

    def tool(self, name: str, *words: object, stdin: str | None = None) -> str:
        """The output of one of Andiron's shell tools."""
        command = [self.binary, name, "--bootstrap-server", self.bootstrap, *self.tool_options, *map(str, words)]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def active_controller(self) -> Node:
        return self.nodes[int(re.findall(r"LeaderId:\s+(\d+)", self.tool("kafka-metadata-quorum", "describe", "--status"))[0])]

    def reassign(self, topic: str, replicas: list[list[int]], *options: object) -> None:
        """Moves the partitions of a topic and waits until that is complete."""
        plan = self.folder / "plan.json"
        moves = ",".join(f'{{"topic":"{topic}","partition":{n},"replicas":{to}}}' for n, to in enumerate(replicas))
        plan.write_text(f'{{"version":1,"partitions":[{moves}]}}')
        self.tool("kafka-reassign-partitions", "--execute", "--reassignment-json-file", plan, *options)
        wait_for("the reassignment", lambda: "No partition" in self.tool("kafka-reassign-partitions", "--list"), 600)
        wait_for("the new replicas", lambda: [p.replicas for _, p in sorted(self.partitions(topic).items())] == replicas)
