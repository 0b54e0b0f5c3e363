"""Histories of the members of share groups and streams groups, and of the share coordinator."""
from __future__ import annotations

from typing import Any

from . import share_steps, steps
from .history import History
from .share_steps import Body, of_state
from .streams_steps import NO_TASKS

MISSING_INTERNAL_TOPICS = 3


class ShareState(History):
    def begin(self) -> None:
        self.start, self.state_epoch, self.leader_epoch = 0, 1, 0
        self.initialize()

    def actions(self) -> list[Any]:
        return [*[self.write] * 8, *[self.end] * 4, self.random.choice([self.initialize, self.initialize, self.delete])]

    def end(self) -> None:
        self.leader_epoch += self.random.choice([0, 0, 1])
        self.ask("ReadShareGroupState", 0, of_state(LeaderEpoch=self.near(self.leader_epoch)))
        self.ask("ReadShareGroupStateSummary", self.random.randint(0, 1), of_state())

    def near(self, number: int) -> int:
        return number + self.random.choice([0] * 12 + [-1, 1])

    def initialize(self) -> None:
        self.state_epoch += 1
        self.start = self.random.choice([-1, 0, 7])
        self.ask("InitializeShareGroupState", 0, of_state(StateEpoch=self.near(self.state_epoch), StartOffset=self.start))

    def delete(self) -> None:
        self.ask("DeleteShareGroupState", 0, of_state())

    def write(self) -> None:
        self.start += self.random.choice([0, 0, 0, 1, 3])
        bounds = sorted(self.random.sample(range(max(self.start - 2, 0), self.start + 20), 2 * self.random.randint(0, 3)))
        batches = [{"FirstOffset": first, "LastOffset": after - 1, "DeliveryState": self.random.choice([0, 0, 2, 3, 4]),
                    "DeliveryCount": self.random.randint(1, 3)} for first, after in zip(bounds[::2], bounds[1::2])]
        self.ask("WriteShareGroupState", self.random.choice([0, 1, 1]), of_state(
            StateEpoch=self.near(self.state_epoch), LeaderEpoch=self.near(self.leader_epoch), StateBatches=batches,
            StartOffset=self.random.choice([-1, self.near(self.start), self.start]), DeliveryCompleteCount=self.random.randint(0, 9)))


class Members(History):
    """What the kinds of groups have in common."""

    API = ""

    def begin(self) -> None:
        self.epochs: dict[str, int] = {}

    def heartbeat(self, member: str, epoch: int, **fields: object) -> Body:
        response: Body = self.ask(self.API, 1, {"GroupId": "$name", "MemberId": member, "MemberEpoch": epoch, **fields})
        if not response["ErrorCode"]:
            self.epochs[member] = response["MemberEpoch"]
        if self.epochs.get(member, 0) < 0:
            del self.epochs[member]
        return response

    def someone(self) -> tuple[str, int]:
        member = self.random.choice(sorted(self.epochs) or ["a"])
        return member, self.epochs.get(member, 1)

    def err(self) -> None:
        member, epoch = self.someone()
        self.heartbeat(member, max(1, epoch + self.random.choice([-2, -1, 1])))

    def leave(self) -> None:
        self.heartbeat(self.someone()[0], -1)

    def maybe_empty(self) -> None:
        for member in sorted(self.epochs) if self.random.random() < 0.5 else []:
            self.heartbeat(member, -1)

    def delete(self) -> None:
        self.maybe_empty()
        self.ask("DeleteGroups", 3, {"GroupsNames": ["$name"]})


class ShareMembers(Members):
    API = "ShareGroupHeartbeat"
    FEATURES = ("topics", "growth", "mistakes", "deletion", "offsets")

    def begin(self) -> None:
        super().begin()
        self.topics = {name: self.random.randint(1, 5) for name in ["$name", "$name-2"][:1 + ("topics" in self.features)]}
        for name, count in self.topics.items():
            self.create(name, count)

    def actions(self) -> list[Any]:
        return [self.join, self.join, *[self.go_on] * 4, self.leave, self.end,
                *self.featured(topics=self.subscribe, growth=self.add_partition, mistakes=self.err, deletion=self.delete, offsets=self.reset)]

    def end(self) -> None:
        self.ask("ShareGroupDescribe", 1, {"GroupIds": ["$name"]})
        self.ask("DescribeShareGroupOffsets", 1, share_steps.ALL_OFFSETS)
        self.ask("ListGroups", 5, {"TypesFilter": ["share"]})

    def heartbeat(self, member: str, epoch: int, **fields: object) -> Body:
        response = super().heartbeat(member, epoch, **fields)
        if epoch >= 0 and not response["ErrorCode"]:
            share_steps.share_group_state(self.session)
        return response

    def note(self, asked: str, answer: Any = None) -> None:
        """With several topics, Apache Kafka's assignment depends on their random ids."""
        super().note(asked, without("Assignment", answer) if "topics" in self.features else answer)

    def subscription(self) -> list[str]:
        return self.random.sample(sorted(self.topics), self.random.randint(1, len(self.topics)))

    def join(self) -> None:
        self.heartbeat(self.random.choice("abcdef"), 0, SubscribedTopicNames=self.subscription())

    def go_on(self) -> None:
        self.heartbeat(*self.someone())

    def subscribe(self) -> None:
        self.heartbeat(*self.someone(), SubscribedTopicNames=self.random.choice([[], ["$name-missing"], self.subscription(), self.subscription()]))

    def add_partition(self) -> None:
        self.topics["$name"] += 1
        self.grow("$name", self.topics["$name"])

    def reset(self) -> None:
        self.maybe_empty()
        self.ask(self.random.choice(["AlterShareGroupOffsets", "DeleteShareGroupOffsets"]), 0,
                 share_steps.start_at(self.subscription()[0], *[0] * self.random.randint(1, 3)))


def without(name: str, value: Any) -> Any:
    if isinstance(value, dict):
        return {field: without(name, inner) for field, inner in value.items() if field != name}
    return [without(name, inner) for inner in value] if isinstance(value, list) else value


class Streams(Members):
    API = "StreamsGroupHeartbeat"
    FEATURES = ("standbys", "endpoints", "static", "late", "growth", "mistakes", "deletion", "commits", "shutdown")

    def begin(self) -> None:
        super().begin()
        self.tasks: dict[str, Body] = {}
        self.sources = {f"$name-in{number}": self.random.choice([1, 2, 2, 2, 4]) for number in range(self.random.randint(1, 3))}
        self.late = list(self.sources)[:"late" in self.features]
        for name, count in self.sources.items():
            if name not in self.late:
                self.create(name, count)
        self.topology = {"Subtopologies": self.subtopologies()}
        self.internal = [{"Name": topic["Name"]} for one in self.topology["Subtopologies"]
                         for topic in one["StateChangelogTopics"] + one["RepartitionSourceTopics"]]
        for topic in self.internal:
            self.delete_afterwards(topic["Name"])
        if "standbys" in self.features:
            self.set_standbys()

    def subtopologies(self) -> list[Body]:
        """Each reads source topics, or what an earlier one writes, or both."""
        found: list[Body] = []
        unread = list(self.sources)
        while unread or len(found) < 4 and self.random.random() < 0.5:
            name = f"$name-{len(found)}"
            sources = [unread.pop() for _ in range(min(len(unread), self.random.randint(1, 2)))]
            repartitioned = []
            if found and (not sources or self.random.random() < 0.5):
                self.random.choice(found)["RepartitionSinkTopics"].append(f"{name}-repartition")
                repartitioned = [{"Name": f"{name}-repartition", "Partitions": self.random.choice([0, 0, 0, 2, 3])}]
            changelog = {"Name": f"{name}-changelog", "TopicConfigs": [{"Key": "cleanup.policy", "Value": "compact"}]}
            joined = {"SourceTopics": list(range(len(sources))), "RepartitionSourceTopics": list(range(len(repartitioned)))}
            found.append({"SubtopologyId": str(len(found)), "SourceTopics": sources, "RepartitionSinkTopics": [],
                          "RepartitionSourceTopics": repartitioned, "StateChangelogTopics": [changelog] * self.random.randint(0, 1),
                          "CopartitionGroups": [joined] * (self.random.random() < 0.4)})
        return found

    def actions(self) -> list[Any]:
        return [self.join, self.join, *[self.go_on] * 8, self.leave, self.describe, *self.featured(
            standbys=self.set_standbys, static=self.pause, late=self.create_late, growth=self.add_partition, mistakes=self.err,
            deletion=self.delete, commits=self.commit, shutdown=self.shut_down)]

    def end(self) -> None:
        self.describe()
        topics = self.session.call("Metadata", 12, {"Topics": self.internal, "AllowAutoTopicCreation": False})["Topics"]
        self.note("internal topics", [[topic["Name"], len(topic["Partitions"])] for topic in topics])

    def describe(self) -> None:
        self.ask("StreamsGroupDescribe", self.random.randint(0, 1), {"GroupIds": ["$name"]})
        self.ask("ListGroups", 5, {"TypesFilter": ["streams"]})

    def heartbeat(self, member: str, epoch: int, **fields: object) -> Body:
        response = super().heartbeat(member, epoch, InstanceId=f"instance of {member[0]}" if "static" in self.features else None, **fields)
        if response["ActiveTasks"] is not None:
            self.tasks[member] = {kind: sorted(({**one, "Partitions": sorted(one["Partitions"])} for one in response[kind]), key=str)
                                  for kind in NO_TASKS}
        if any(status["StatusCode"] == MISSING_INTERNAL_TOPICS for status in response["Status"] or []):
            self.session.until("Metadata", 12, {"Topics": self.internal, "AllowAutoTopicCreation": False})
            self.changed("the internal topics exist")
        return response

    def join(self) -> None:
        member = self.random.choice("abcd") + self.random.choice("12") * ("static" in self.features)
        endpoint = {"Host": member, "Port": 1} if "endpoints" in self.features else None
        self.heartbeat(member, 0, RebalanceTimeoutMs=600_000, ProcessId=f"process {'aabc'['abcd'.index(member[0])]}", Topology=self.topology,
                       UserEndpoint=endpoint, ClientTags=[], **NO_TASKS)

    def go_on(self) -> None:
        member, epoch = self.someone()
        self.heartbeat(member, epoch, **self.tasks.get(member, {}) if self.random.random() < 0.8 else {})

    def pause(self) -> None:
        self.heartbeat(self.someone()[0], -2)

    def shut_down(self) -> None:
        member, epoch = self.someone()
        self.heartbeat(member, self.random.choice([epoch, -1]), ShutdownApplication=True)

    def commit(self) -> None:
        member, epoch = self.someone()
        topic = {"Name": self.random.choice(sorted(self.sources)), "Partitions": [{"CommittedOffset": epoch}]}
        self.ask("OffsetCommit", 9, {**steps.OFFSETS, "MemberId": member, "GenerationIdOrMemberEpoch": epoch + self.random.randint(-2, 1),
                                     "Topics": [topic]})

    def set_standbys(self) -> None:
        self.configure({"streams.num.standby.replicas": self.random.choice("1120")})

    def create_late(self) -> None:
        while self.late:
            self.create(name := self.late.pop(), self.sources[name])

    def add_partition(self) -> None:
        if self.random.random() < 0.3:
            self.grow(self.random.choice(sorted(self.sources)), self.random.randint(2, 5))
