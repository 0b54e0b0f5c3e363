"""One broker for `bench scale`, Andiron or Apache Kafka: its requests, and what they cost it."""
from __future__ import annotations

import itertools
import pathlib
import sys
import time
import uuid
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import measure

sys.path.append(str(measure.ROOT / "tests/compat/kafka"))
import tiers
from differential.batches import Batch, record
from differential.wire import Connection
from nodes import Node, wait_for

HOUR_MS = 3_600_000
TIMEOUT_SECONDS = 1800
SETTINGS: dict[str, object] = {
    "schema.registry.listeners": "", "andiron.http.listeners": "", "auto.create.topics.enable": "false",
    "transaction.partition.verification.enable": "false", "group.share.max.size": 1000, "share.coordinator.state.topic.min.isr": 1,
    "offsets.topic.replication.factor": 1, "share.coordinator.state.topic.replication.factor": 1,
    # The members send heartbeats only while they are measured.
    **{f"group.{kind}.{bound}session.timeout.ms": HOUR_MS for kind in ("consumer", "share", "streams") for bound in ("", "max.")}}
TIER_INTERVALS: dict[str, object] = {"remote.log.manager.task.interval.ms": 1000, "log.retention.check.interval.ms": 1000}


class Broker:
    """Without a `binary` it is Apache Kafka."""

    def __init__(self, binary: str | None, folder: pathlib.Path, has_tier: bool) -> None:
        self.node, self.tier = Node(binary, folder / "node", 1, "broker,controller", "127.0.0.1"), folder / "tier"
        self.node.properties.update({**SETTINGS, "controller.quorum.voters": f"1@{self.node.controller}"})
        if has_tier:
            self.node.release = "kafka-tier"
            store = tiers.in_folder(self.tier) if binary else tiers.local_tier_of_kafka(self.tier)
            self.node.properties.update({**store, **tiers.ONE_BROKER, **TIER_INTERVALS})
        self.connection = Connection(self.node.bootstrap)
        self.numbers, self.timestamp = itertools.count(), 0

    def start(self) -> None:
        def serves() -> bool:
            assert self.node.is_running(), self.node.output()[-2000:]
            self.connection.close()
            try:
                response = self.connection.call("Metadata", 12, {"Topics": []})
            except ConnectionError:
                return False
            return isinstance(response, dict) and bool(response["Brokers"])

        if not self.node.log_dir.exists():
            self.node.format()
        self.node.start()
        wait_for("the broker", serves, TIMEOUT_SECONDS)
        self.connection.socket.settimeout(TIMEOUT_SECONDS)

    def kill(self) -> None:
        self.connection.close()
        if self.node.is_running():
            self.node.kill()

    def cpu_ms(self) -> float:
        return measure.cpu_seconds(self.node.process.pid) * 1000

    def memory_mb(self) -> float:
        return measure.memory_mb(self.node.process.pid)

    def cost(self, work: Callable[[], object], times: int = 1) -> float:
        """The CPU milliseconds of one call, after as many that warm the broker up."""
        for _ in range(2):
            before = self.cpu_ms()
            for _ in range(times):
                work()
        return (self.cpu_ms() - before) / times

    def call(self, api: str, version: int, **body: object) -> Any:
        response = self.connection.call(api, version, body)
        assert isinstance(response, dict), f"{api}: {response}"
        return response

    def create(self, partitions: int, config: Mapping[str, str] | None = None) -> str:
        """A new topic, once its partitions are served."""
        name, configs = f"topic-{next(self.numbers)}", [{"Name": key, "Value": value} for key, value in (config or {}).items()]
        topic = {"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1, "Configs": configs}
        [created] = self.call("CreateTopics", 7, Topics=[topic], TimeoutMs=HOUR_MS)["Topics"]
        assert not created["ErrorCode"], created
        wait_for(name, lambda: set(self.offsets(name, -1, range(partitions))) == {0}, TIMEOUT_SECONDS)
        return name

    def delete(self, topic: str) -> None:
        [deleted] = self.call("DeleteTopics", 5, TopicNames=[topic], TimeoutMs=HOUR_MS)["Responses"]
        assert not deleted["ErrorCode"], deleted
        wait_for(f"the end of {topic}", lambda: not any(self.node.log_dir.joinpath(f"{topic}-{index}").exists() for index in range(10)))

    def offsets(self, topic: str, timestamp: int, partitions: Iterable[int]) -> list[int]:
        """-1 for a partition with an error."""
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": index, "Timestamp": timestamp} for index in partitions]}]
        return [partition["Offset"] for partition in self.call("ListOffsets", 9, ReplicaId=-1, Topics=topics)["Topics"][0]["Partitions"]]

    def offset(self, topic: str, timestamp: int, partition: int = 0) -> int:
        return self.offsets(topic, timestamp, [partition])[0]

    def produce(self, topics: Iterable[str], partitions: int = 1, acks: int = -1, producer: int = -1, **fields: int) -> None:
        """One record for each of the first partitions of these topics."""
        self.timestamp = int(time.time() * 1000)
        records = Batch((record(0),), time=self.timestamp, **fields).encode(producer)
        data = [{"Name": topic, "PartitionData": [{"Index": index, "Records": records} for index in range(partitions)]} for topic in topics]
        transaction = "bench" if fields.get("attributes") else None
        response = self.call("Produce", 9, TransactionalId=transaction, Acks=acks, TimeoutMs=HOUR_MS, TopicData=data)
        errors = {partition["ErrorCode"] for topic in response["Responses"] for partition in topic["PartitionResponses"]}
        assert errors == {0}, errors

    def begin_segment(self, topic: str, partitions: int = 1, **fields: int) -> None:
        """Appends a record that begins a segment, if the topic has segment.ms=1."""
        time.sleep(max(0.0, (self.timestamp + 3) / 1000 - time.time()))
        self.produce([topic], partitions, **fields)

    def fetch(self, positions: Mapping[str, Mapping[int, int]], **fields: int) -> Any:
        topics = [{"Topic": topic, "Partitions": [{"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}
                                                  for index, offset in offsets.items()]} for topic, offsets in positions.items()]
        response = self.call("Fetch", 12, MinBytes=1, MaxBytes=50 << 20, Topics=topics, **fields)
        assert not response["ErrorCode"], response
        return response


class Member:
    """A member of a consumer, share or streams group that reads one topic."""

    def __init__(self, broker: Broker, kind: str, group: str, topic: str) -> None:
        self.broker, self.api, self.version = broker, f"{kind}GroupHeartbeat", 0 if kind == "Streams" else 1
        self.body: dict[str, object] = {"GroupId": group, "MemberId": str(uuid.uuid4())}
        self.partitions = 0
        topology = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [topic]}]}
        # A request ignores the fields of the other kinds.
        joining = {"SubscribedTopicNames": [topic], "RebalanceTimeoutMs": HOUR_MS, "TopicPartitions": [], "ProcessId": "process",
                   "Topology": topology, "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}
        broker.call("FindCoordinator", 4, KeyType=0, CoordinatorKeys=[group])
        wait_for(f"the coordinator of {group}", lambda: self.heartbeat(joining))

    def heartbeat(self, fields: Mapping[str, object] | None = None) -> bool:
        """Takes the assignment at once. False while the coordinator is not ready."""
        response = self.broker.call(self.api, self.version, **self.body, **(fields or {}))
        if response["ErrorCode"] in (14, 15, 16):
            return False
        assert not response["ErrorCode"], response
        self.body["MemberEpoch"] = response["MemberEpoch"]
        if assignment := response.get("Assignment"):
            self.partitions = sum(len(topic["Partitions"]) for topic in assignment["TopicPartitions"])
            if self.api == "ConsumerGroupHeartbeat" and fields != assignment:
                return self.heartbeat(assignment)
        return True
