"""A share group and a streams group in a known state. Their members are single requests, so nothing changes that state."""
from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from differential.share_steps import ACCEPT, REJECT, RELEASE, Body
from differential.wire import Connection
from nodes import wait_for

HOUR_MS = 3_600_000
# No lock or session ends during a test.
SETTINGS = {"share.coordinator.state.topic.num.partitions": 3, "group.share.assignment.interval.ms": 0,
            "group.streams.assignment.interval.ms": 0, "group.streams.initial.rebalance.delay.ms": 0,
            **{f"group.{kind}.{bound}{key}": HOUR_MS for bound in ("", "max.") for kind, key in
               (("share", "record.lock.duration.ms"), ("share", "session.timeout.ms"), ("streams", "session.timeout.ms"))}}
OVERRIDES = [f"{key}={value}" for key, value in SETTINGS.items()]
TOPIC, DEAD, SHARE, STREAMS = "tasks", "dlq.tasks", "workers", "counter"


class Groups:
    def __init__(self, bootstrap: str, stack: contextlib.ExitStack) -> None:
        self.bootstrap, self.stack = bootstrap, stack
        self.any = self.connect(bootstrap.split(",")[0])

    def connect(self, address: str) -> Any:
        return self.stack.enter_context(contextlib.closing(Connection(address)))

    def call(self, api: str, version: int, body: Body, is_done: Callable[[Body], object] = lambda _: True) -> Any:
        """Repeats a request to the coordinator until it succeeds."""
        def attempt() -> Any:
            found = self.any.call("FindCoordinator", 3, {"Key": body["GroupId"]})
            response = found if found["ErrorCode"] else self.connect(f"{found['Host']}:{found['Port']}").call(api, version, body)
            body["MemberEpoch"] = response.get("MemberEpoch") or body.get("MemberEpoch", 0)
            return not response.get("ErrorCode") and is_done(response) and response

        return wait_for(api, attempt)

    def fill(self, partitions: int) -> None:
        admin, producer = AdminClient({"bootstrap.servers": self.bootstrap}), Producer({"bootstrap.servers": self.bootstrap})
        topics = [NewTopic(TOPIC, partitions), NewTopic(DEAD, 1, config={"errors.deadletterqueue.group.enable": "true"})]
        for created in admin.create_topics(topics).values():
            created.result()
        configs = [{"Name": "errors.deadletterqueue.topic.name", "Value": DEAD}]
        altered = self.any.call("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": 32, "ResourceName": SHARE, "Configs": configs}]})
        assert altered["Responses"][0]["ErrorCode"] == 0, altered

        wait_for("the topic", lambda: producer.list_topics(TOPIC).topics[TOPIC].partitions)
        # Records are in flight up to the end of their batch.
        for count in 6, 4:
            for number in range(count * partitions):
                producer.produce(TOPIC, b"task", partition=number % partitions, timestamp=int(time.time() * 1000) - HOUR_MS)
            assert producer.flush(60) == 0

    def hold(self, leader: Any, topic_id: object, index: int) -> None:
        """Of six records it accepts 0 and 2, rejects 3, keeps 4 and 5, and gets 1 for the second time."""
        def fetch(epoch: int, count: int, *verdicts: int) -> Any:
            batches = [{"FirstOffset": offset, "LastOffset": offset, "AcknowledgeTypes": [verdict]} for offset, verdict in enumerate(verdicts)]
            topics = [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": index, "AcknowledgementBatches": batches}]}]
            response = leader.call("ShareFetch", 2, {"GroupId": SHARE, "MemberId": f"member-{index}", "ShareSessionEpoch": epoch, "MinBytes": 1,
                                                     "MaxWaitMs": 15_000, "MaxRecords": count, "ShareAcquireMode": 1, "Topics": topics})
            return [held for topic in response["Responses"] for held in topic["Partitions"][0]["AcquiredRecords"]]

        assert wait_for("records", lambda: fetch(0, 6))[-1]["LastOffset"] == 5
        fetch(1, 0, ACCEPT, RELEASE, ACCEPT, REJECT)
        assert fetch(2, 1) == [{"FirstOffset": 1, "LastOffset": 1, "DeliveryCount": 2}]

    def share(self, indexes: range) -> None:
        starts = [{"TopicName": TOPIC, "Partitions": [{"PartitionIndex": index} for index in indexes]}]
        self.call("AlterShareGroupOffsets", 0, {"GroupId": SHARE, "Topics": starts},
                  lambda response: not any(partition["ErrorCode"] for partition in response["Responses"][0]["Partitions"]))
        self.call("ShareGroupHeartbeat", 1, {"GroupId": SHARE, "MemberId": "member-0", "SubscribedTopicNames": [TOPIC]},
                  lambda response: (response["Assignment"] or {}).get("TopicPartitions"))

        metadata = self.any.call("Metadata", 12, {"Topics": [{"Name": TOPIC}]})
        addresses, [topic] = {broker["NodeId"]: f"{broker['Host']}:{broker['Port']}" for broker in metadata["Brokers"]}, metadata["Topics"]
        for partition in topic["Partitions"]:
            self.hold(self.connect(addresses[partition["LeaderId"]]), topic["TopicId"], partition["PartitionIndex"])

    def stream(self, indexes: range) -> None:
        member = {"GroupId": STREAMS, "MemberId": "thread"}
        joined = self.call("StreamsGroupHeartbeat", 0, {
            **member, "RebalanceTimeoutMs": HOUR_MS, "ProcessId": "process", "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": [],
            "Topology": {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [TOPIC]}]}})
        if not joined["ActiveTasks"]:
            joined = self.call("StreamsGroupHeartbeat", 0, {**member, "MemberEpoch": joined["MemberEpoch"]}, lambda response: response["ActiveTasks"])
        offsets = [{"Name": TOPIC, "Partitions": [{"PartitionIndex": index, "CommittedOffset": 6} for index in indexes]}]
        self.call("OffsetCommit", 9, {**member, "GenerationIdOrMemberEpoch": joined["MemberEpoch"], "Topics": offsets},
                  lambda response: not any(partition["ErrorCode"] for partition in response["Topics"][0]["Partitions"]))


@contextlib.contextmanager
def busy_groups(bootstrap: str, partitions: int = 1) -> Iterator[Groups]:
    """Each partition of TOPIC has ten records, an hour old. In each, STREAMS has a lag of 4, and SHARE has a lag of 7, with 5 records in
    flight and 3 acquired, and has written a dead letter. Each group has one member."""
    with contextlib.ExitStack() as stack:
        groups = Groups(bootstrap, stack)
        groups.fill(partitions)
        groups.share(range(partitions))
        groups.stream(range(partitions))
        yield groups
