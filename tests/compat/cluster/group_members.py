"""A share group and a streams group whose members stay while the brokers change. They speak the protocol themselves, so that
every record's fate is known."""
from __future__ import annotations

import contextlib
from typing import Any

from differential import share_steps, steps, streams_steps
from differential.batches import Batch, record
from differential.compare import differences
from differential.delivery_histories import outline
from differential.group_histories import without
from differential.session import Session, error_codes
from differential.share_steps import ACCEPT, REJECT, RELEASE, Body, acknowledged, in_session
from differential.wire import Connection
from nodes import Cluster, wait_for

# Neither a session nor a lock may end while a node restarts.
PATIENCE = {f"group.{kind}.{bound}{name}.ms": 1_800_000 for bound in ("", "max.")
            for kind, name in [("share", "session.timeout"), ("streams", "session.timeout"), ("share", "record.lock.duration")]}
SETTINGS = {**PATIENCE, "share.coordinator.state.topic.num.partitions": 1, "group.streams.initial.rebalance.delay.ms": 0,
            "share.coordinator.snapshot.update.records.per.snapshot": 3, "group.streams.num.standby.replicas": 1}
TOPIC, QUEUE, APPLICATION = "jobs", "workers", "application"
TOPOLOGY = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [TOPIC], "RepartitionSinkTopics": ["by-key"]},
                              {"SubtopologyId": "1", "RepartitionSourceTopics": [{"Name": "by-key", "Partitions": 4}],
                               "StateChangelogTopics": [{"Name": "counts"}]}]}


class Groups:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.end = cluster, 0
        self.waiting: dict[int, set[int]] = {}  # offset -> the delivery counts that it may come with
        self.described: list[Body] = []
        self.epochs: dict[tuple[str, str], int] = {}
        self.tasks: dict[str, Body] = {}
        self.leader: Connection | None = None
        # The records have fixed timestamps, which the first check of retention would find expired.
        cluster.create(TOPIC, config={"retention.ms": "-1"})
        self.variables = {steps.id_of(TOPIC): self.ask("Metadata", 12, {"Topics": [{"Name": TOPIC}]})["Topics"][0]["TopicId"]}
        self.ask("AlterShareGroupOffsets", 0, {**share_steps.start_at(TOPIC, 0), "GroupId": QUEUE})

    def ask(self, api: str, version: int, body: Body) -> Any:
        """Tries each broker, until one is in charge."""
        errors = []

        def attempt() -> Any:
            for address in self.cluster.bootstrap.split(","):
                with contextlib.closing(Connection(address)) as connection:
                    connection.call("FindCoordinator", 3, {"Key": QUEUE})
                    response = Session(connection, {}, "").call(api, version, body)
                if isinstance(response, dict) and not error_codes(response):
                    return response
                errors.append(response)
            return None

        try:
            return wait_for(api, attempt)
        except TimeoutError as error:
            raise AssertionError(f"{api} {body}: {errors[-3:]}") from error

    def describe(self) -> list[Body]:
        asked = [("ShareGroupDescribe", 1, {"GroupIds": [QUEUE]}), ("StreamsGroupDescribe", 0, {"GroupIds": [APPLICATION]}),
                 ("DescribeShareGroupOffsets", 1, {"Groups": [{"GroupId": QUEUE, "Topics": None}]})]
        names = Session(None, {**self.variables, "$log_dir": "$log_dir"}, "")
        found = [names.normalize("", self.ask(*request))["Groups"][0] for request in asked]
        # Until the next heartbeat, Apache Kafka describes a topology without the sizes of its internal topics.
        found[1]["Topology"] = without("Partitions", found[1]["Topology"])
        # The stored start offset may catch up when the records in flight are released.
        return [*found[:2], {"lag": [partition["Lag"] for topic in found[2]["Topics"] for partition in topic["Partitions"]]}]

    def a_day(self) -> None:
        """Finds all as it was left, and changes it."""
        changes = list(differences(self.described, self.describe())) if self.described else []
        assert not changes, changes
        self.rebalance()
        self.work()
        self.described = self.describe()
        assert self.described[2] == {"lag": [len(self.waiting)]}

    def heartbeat(self, api: str, version: int, group: str, member: str, join: Body, later: Body) -> Body:
        epoch = self.epochs.get((group, member), 0)
        response: Body = self.ask(api, version, {**(later if epoch else join), "GroupId": group, "MemberId": member, "MemberEpoch": epoch})
        self.epochs[group, member] = response["MemberEpoch"]
        return response

    def rebalance(self) -> None:
        """One more member joins each group. The others go on with their epochs."""
        members = [*self.tasks, f"member-{len(self.tasks)}"]

        def is_stable() -> bool:
            for member in members:
                self.heartbeat("ShareGroupHeartbeat", 1, QUEUE, member, {"SubscribedTopicNames": [TOPIC]}, {})
                join = {**streams_steps.JOIN, "Topology": TOPOLOGY, "ProcessId": member}
                response = self.heartbeat("StreamsGroupHeartbeat", 0, APPLICATION, member, join, self.tasks.get(member, {}))
                if response["ActiveTasks"] is not None:
                    self.tasks[member] = {kind: response[kind] for kind in streams_steps.NO_TASKS}
            queue, application = self.describe()[:2]
            return (application["GroupState"] == "Stable"
                    and all(one["MemberEpoch"] == queue["GroupEpoch"] and one["Assignment"]["TopicPartitions"] for one in queue["Members"]))

        wait_for("stable groups", is_stable)
        active = [(one["SubtopologyId"], index) for tasks in self.tasks.values() for one in tasks["ActiveTasks"] for index in one["Partitions"]]
        assert sorted(active) == [("0", 0), *(("1", index) for index in range(4))]

    def work(self) -> None:
        """Of eight new records some are accepted, rejected and released, and two stay in flight. The older ones are accepted."""
        self.ask("Produce", 9, steps.produce(Batch(tuple(map(record, range(8)))), TOPIC))
        first, self.end = self.end, self.end + 8
        self.waiting.update({offset: {1} for offset in range(first, self.end)})
        if self.leader:
            self.leader.close()
        self.leader = Connection(self.cluster.nodes[self.cluster.partitions(TOPIC)[0].leader].bootstrap)
        session, epoch = Session(self.leader, self.variables, ""), 0
        counts: dict[int, int] = {}

        def send(api: str, batches: list[Body], **fields: object) -> Body:
            nonlocal epoch
            response = session.call(api, 2, in_session(epoch, TOPIC, {0: batches}, GroupId=QUEUE, MemberId=f"day-{first}", **fields))
            epoch += not response["ErrorCode"]
            return outline(response)

        def has_all() -> bool:
            answer = send("ShareFetch", [], MaxRecords=100, MaxWaitMs=500, MinBytes=1)
            print(f"day {first}: {answer}")
            acquired = answer.get("acquired 0", "")
            counts.update((int(offset), int(count)) for offset, count in (pair.split(":") for pair in acquired.split()))
            return counts.keys() >= self.waiting.keys()

        wait_for(f"the records {self.waiting}", has_all)
        assert all(count in self.waiting.get(offset, ()) for offset, count in counts.items()), (counts, self.waiting)
        older = [acknowledged(offset, offset, ACCEPT) for offset in sorted(counts) if offset < first]
        for batches in ([*older, acknowledged(first, first + 2, ACCEPT, RELEASE, REJECT)],
                        [acknowledged(first + 5, first + 7, ACCEPT, RELEASE, ACCEPT)]):
            assert send("ShareAcknowledge", batches) == {"ErrorCode": 0}
        # An acquisition is not stored, so it counts only if the leader has released the record.
        self.waiting = {first + 1: {2}, first + 3: {1, 2}, first + 4: {1, 2}, first + 6: {2}}
