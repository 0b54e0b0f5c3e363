"""Histories of the members of a share group that fetch and acknowledge, each on a connection of its own."""
from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Container
from typing import Any

from . import share_steps, steps
from .batches import TRANSACTIONAL, Batch, record, records_of
from .history import History
from .session import Session
from .share_steps import ACCEPT, GAP, PATIENT, REJECT, RELEASE, RENEW, SESSION_NOT_FOUND, Body, acknowledged, in_session
from .wire import Connection

# A fetch of Apache Kafka that meets only aborted or deleted records returns nothing, and leaves the rest to the next.
POLLS = 8


@dataclasses.dataclass
class Member:
    name: str
    connection: Connection
    epoch: int = 0
    held: set[tuple[int, int]] = dataclasses.field(default_factory=set)  # partition and offset


def runs(offsets: list[int]) -> list[list[int]]:
    return [[offset for _, offset in run] for _, run in itertools.groupby(enumerate(offsets), lambda pair: pair[1] - pair[0])]


def outline(response: Body, markers: Container[tuple[int, int]] = ()) -> Body:
    """Errors and delivery counts by partition and offset. How ranges are cut does not matter to a client."""
    found = {"ErrorCode": response["ErrorCode"]}
    for partition in (partition for topic in response["Responses"] for partition in topic["Partitions"]):
        index, acquired = partition["PartitionIndex"], partition.get("AcquiredRecords", [])
        counts = {offset: one["DeliveryCount"] for one in acquired for offset in range(one["FirstOffset"], one["LastOffset"] + 1)
                  if (index, offset) not in markers}
        assert counts.keys() <= {offset for offset, *_ in records_of(partition.get("Records") or b"")}, "acquired records are missing"
        found.update({f"{name} {index}": partition[name] for name in ("ErrorCode", "AcknowledgeErrorCode") if partition.get(name)})
        if counts:
            found[f"acquired {index}"] = " ".join(f"{offset}:{count}" for offset, count in sorted(counts.items()))
    return found


class Delivery(History):
    FEATURES = ("limit", "partitions", "transactions", "committed", "deletion", "renewal", "closing", "mistakes", "window", "reload", "poison")
    LENGTH = 50

    def begin(self) -> None:
        self.partitions = range(2 if "partitions" in self.features else 1)
        self.ends = [0 for _ in self.partitions]
        self.transaction: dict[int, int] = {}  # the next sequence for each partition that the open transaction has
        self.producer_epoch = 0
        self.markers: set[tuple[int, int]] = set()
        self.create("$name", len(self.partitions))
        steps.producer(self.session)
        configs = {"poison": ("share.delivery.count.limit", str(self.random.choice([2, 3, 4, 10]))),
                   "committed": ("share.isolation.level", "read_committed"), "window": ("share.partition.max.record.locks", "100")}
        self.configure({"share.record.lock.duration.ms": "60000", **dict(self.featured(**configs))})
        self.ask("AlterShareGroupOffsets", 0, share_steps.start_at("$name", *self.ends))
        address = "{}:{}".format(*self.session.connection.address)
        self.anchor, *self.members = (Member(name, Connection(address)) for name in ("anchor", "a", "b", "c"))
        self.load()

    def actions(self) -> list[Any]:
        return [self.produce, *[self.fetch, self.acknowledge] * 3, self.describe, *self.featured(
            transactions=self.transact, committed=self.transact, deletion=self.delete_records, renewal=self.renew, closing=self.close_one,
            mistakes=self.err, reload=self.maybe_reload)]

    def end(self) -> None:
        self.describe()
        for member in *self.members, self.anchor:
            member.connection.close()

    def send(self, member: Member, api: str, batches: dict[int, list[Body]], **fields: object) -> Body:
        body = self.session.resolve(in_session(member.epoch, "$name", batches, MemberId=member.name, **fields))
        response: Body = member.connection.call(api, 2, body)
        member.epoch += not response["ErrorCode"]
        member.held.update((partition["PartitionIndex"], offset) for topic in response["Responses"] for partition in topic["Partitions"]
                           for one in partition.get("AcquiredRecords", []) for offset in range(one["FirstOffset"], one["LastOffset"] + 1))
        # Apache Kafka hands out the offsets of markers, which its clients acknowledge as gaps.
        for index, offset in sorted(member.held & self.markers):
            if (index, offset) in member.held:
                member.held.remove((index, offset))
                self.send(member, "ShareAcknowledge", {index: [acknowledged(offset, offset, GAP)]})
        return outline(response, self.markers)

    def poll(self, member: Member, batches: dict[int, list[Body]], **fields: object) -> None:
        found = self.send(member, "ShareFetch", batches, **fields)
        for _ in range(POLLS if {"transactions", "committed", "deletion"} & set(self.features) else 0):
            if not any(name.startswith("acquired") for name in found):
                found = {**self.send(member, "ShareFetch", {}, **fields), **found}
        self.note(f"{member.name} fetches {batches} {fields}", found)

    def load(self) -> None:
        """The anchor's session keeps the share partitions loaded."""
        for partition in self.partitions:
            self.produce(partition)
            self.anchor.epoch = 0
            self.poll(self.anchor, {partition: []}, **PATIENT)
            self.acknowledge(self.anchor, [ACCEPT], 1)

    def produce(self, partition: int | None = None, transactional: bool = False) -> None:
        index = self.random.choice(self.partitions) if partition is None else partition
        for _ in range(self.random.randint(1, 3)):
            count = self.random.choice([1, 1, 2, 3, 5, 8] + [30, 70] * ("window" in self.features))
            batch = Batch(tuple(record(delta, value=str(delta).encode()) for delta in range(count)))
            if transactional:
                batch = Batch(batch.records, TRANSACTIONAL, producer="$producer", epoch=self.producer_epoch, sequence=self.transaction.get(index, 0))
                self.transaction[index] = batch.sequence + count
            data = [{"Name": "$name", "PartitionData": [{"Index": index, "Records": batch}]}]
            self.session.until("Produce", 12, steps.produce(None, TopicData=data, TransactionalId="$name" if transactional else None))
            self.note(f"{count} records at {self.ends[index]} of {index}{' in a transaction' * transactional}")
            self.ends[index] += count

    def transact(self) -> None:
        if not self.transaction:
            return self.produce(transactional=True)
        commit = self.random.random() < 0.5
        body = {**steps.PRODUCER, "ProducerEpoch": self.producer_epoch, "Committed": commit}
        self.producer_epoch = self.session.until("EndTxn", 5, body)["ProducerEpoch"]
        steps.transaction_state(self.session)
        self.markers.update((index, self.ends[index]) for index in self.transaction)
        self.ends = [end + (index in self.transaction) for index, end in enumerate(self.ends)]
        self.transaction = {}
        self.note("commit" if commit else "abort")

    def delete_records(self) -> None:
        self.ask("DeleteRecords", 2, steps.delete_records("$name", self.random.randint(0, self.ends[0])))

    def chosen(self, member: Member, types: list[int], share: float) -> dict[int, list[Body]]:
        """Acknowledgements for a share of what a member holds, with one type for a range or one for each offset."""
        found: dict[int, list[Body]] = {}
        for partition in self.partitions:
            for run in runs([offset for index, offset in sorted(member.held) if index == partition and self.random.random() < share]):
                kinds = self.random.choices(types, k=self.random.choice([1, len(run)]))
                found.setdefault(partition, []).append(acknowledged(run[0], run[-1], *kinds))
                member.held -= {(partition, offset) for offset, kind in zip(run, itertools.cycle(kinds)) if kind != RENEW}
        return found

    def busy(self) -> Member:
        return self.random.choice([member for member in self.members if member.held] or self.members)

    def fetch(self) -> None:
        member = self.random.choice(self.members)
        # A low limit would show how the brokers count markers, and in which order they take the partitions.
        sizes = [500] if {"transactions", "committed", "partitions"} & set(self.features) else [1, 2, 5, 10, 500]
        limits = {"MaxRecords": self.random.choice(sizes), "BatchSize": self.random.choice([1, 5, 500]),
                  "ShareAcquireMode": int("limit" in self.features and self.random.random() < 0.7)}
        # Apache Kafka fetches while it stores the acknowledgements, so they must not change what can be fetched.
        batches = self.chosen(member, [ACCEPT, REJECT], self.random.choice([0, 0, 1]) * ("window" not in self.features))
        self.poll(member, batches if member.epoch else {index: [] for index in self.partitions}, **limits)

    def acknowledge(self, member: Member | None = None, types: list[int] | None = None, share: float = 0, **fields: object) -> None:
        member = member or self.busy()
        if not member.held and self.random.random() < 0.9:
            return self.fetch()
        usual = [ACCEPT, ACCEPT, RELEASE, REJECT, GAP] + [RELEASE] * 12 * ("poison" in self.features)
        batches = self.chosen(member, types or usual, share or self.random.choice([0.5, 1, 1]))
        self.note(f"{member.name} acknowledges {batches} {fields}", self.send(member, "ShareAcknowledge", batches, **fields))

    def renew(self) -> None:
        self.acknowledge(types=[RENEW, RENEW, ACCEPT, RELEASE], IsRenewAck=True)

    def err(self) -> None:
        """A wrong epoch, or records that the member may not hold."""
        member = self.busy()
        if self.random.random() < 0.3:
            api, error = self.random.choice(["ShareFetch", "ShareAcknowledge"]), self.random.choice([1, 5])
            self.note(f"{member.name} is {error} epochs ahead in {api}", self.send(dataclasses.replace(member, epoch=member.epoch + error), api, {}))
        else:
            first = self.random.randint(0, self.ends[0])
            batches = {0: [acknowledged(first, first + self.random.choice([0, 1, 4]), ACCEPT)]}
            self.note(f"{member.name} guesses {batches}", self.send(member, "ShareAcknowledge", batches))

    def close_one(self) -> None:
        self.close(self.busy(), self.random.choice(["ShareFetch", "ShareAcknowledge", "disconnecting"]))

    def close(self, member: Member, how: str) -> None:
        if how == "disconnecting":
            member.connection.close()
            self.session.until("ShareAcknowledge", 2, in_session(2**30, "$name", {}, MemberId=member.name),
                               lambda response: response["ErrorCode"] == SESSION_NOT_FOUND)
            self.note(f"{member.name} disconnects")
        else:
            member.epoch, batches = -1, self.chosen(member, [ACCEPT], 0.3)
            self.note(f"{member.name} closes by {how} with {batches}", self.send(member, how, batches))
        member.epoch, member.held = 0, set()
        share_steps.await_releases(self.session)

    def maybe_reload(self) -> None:
        """Without sessions a share partition is unloaded. It returns from the stored state, which may have been reset."""
        if self.random.random() < 0.5 or self.transaction:
            return
        for member in *self.members, self.anchor:
            self.close(member, "disconnecting")
        if self.random.random() < 0.3:
            self.ask("AlterShareGroupOffsets", 0, share_steps.start_at("$name", *(self.random.randint(0, end) for end in self.ends)))
        self.load()

    def describe(self) -> None:
        self.note("offsets", share_steps.share_offsets(self.session))


def dead_letters(session: Session, count: int) -> list[str]:
    def letters(response: Body) -> list[Any]:
        return list(records_of(response["Responses"][0]["Partitions"][0]["Records"]))

    found = session.until("Fetch", 12, steps.fetch("dlq.$name"), lambda response: len(letters(response)) >= count)
    return [repr(letter[1:]) for letter in letters(found)]


class DeadLetters(Delivery):
    """Records are rejected, or released until the limit of two deliveries."""

    FEATURES = ("copies", "limit")

    def begin(self) -> None:
        self.dead: set[int] = set()
        self.released: set[int] = set()
        self.create("dlq.$name", 1, {"errors.deadletterqueue.group.enable": "true"})
        self.configure({"errors.deadletterqueue.topic.name": "dlq.$name", "share.delivery.count.limit": "2",
                        "errors.deadletterqueue.copy.record.enable": str("copies" in self.features).lower()})
        super().begin()

    def actions(self) -> list[Any]:
        return [self.produce, self.fetch, self.acknowledge]

    def chosen(self, member: Member, types: list[int], share: float) -> dict[int, list[Body]]:
        found = super().chosen(member, types, share)
        for batch in found.get(0, []):
            for offset, kind in zip(range(batch["FirstOffset"], batch["LastOffset"] + 1), itertools.cycle(batch["AcknowledgeTypes"])):
                if kind == REJECT or kind == RELEASE and offset in self.released:
                    self.dead.add(offset)
                self.released.add(offset)
        return found

    def end(self) -> None:
        self.note("dead letters", dead_letters(self.session, len(self.dead)))
        for member in *self.members, self.anchor:
            member.connection.close()
