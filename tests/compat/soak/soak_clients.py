"""The soak's clients, all of librdkafka. They judge nothing, and only write the history."""
from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import json
import math
import random
import time
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer, TopicPartition
from load import PARTITIONS, Client, Transactional
from nodes import call_or_abandon
from soak_history import COPIES, MEMBERS, PAYMENTS, TOPICS, TRANSFERS, Delivery, History, Position, Reading, Record, Restart, Write, payment

SHARE_GROUP = "shared"
CONNECTION = {"log_level": 0, "reconnect.backoff.ms": 100, "reconnect.backoff.max.ms": 1000, "topic.metadata.refresh.interval.ms": 5000}
RETRIES = {"retry.backoff.ms": 100, "retry.backoff.max.ms": 1000}
# With automatic commits, a consumer that closed within a transaction's records has committed the offset behind its marker.
CONSUMER = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "enable.auto.commit": False}
TRANSACTION_RECORDS_MAX = 11
ABORTED_SHARE = 0.2
RELEASED_SHARE = 0.1
IDS = itertools.count()


@dataclasses.dataclass
class Workload:
    bootstrap: str
    history: History
    seed: int
    # The records per second of each producer.
    rate: float

    def config(self) -> dict[str, Any]:
        return {**CONNECTION, "bootstrap.servers": self.bootstrap}

    def draw(self, client: str) -> random.Random:
        return random.Random(f"{self.seed} {client}")

    def begin(self, client: str) -> Write:
        write = Write(client, time.monotonic())
        self.history.writes.append(write)
        return write


def record_of(message: Message) -> Record:
    value = json.loads(message.value())
    assert payment(value["id"]).items() <= value.items(), f"a record has changed: {value}"
    return Record(message.topic(), message.partition(), message.offset(), value["id"], value.get("source"))


def send(producer: Producer, write: Write, topic: str, source: int | None = None) -> None:
    id = next(IDS)
    record = Record(topic, id % PARTITIONS, None, id, source)
    position = len(write.records)
    write.records.append(record)

    def acknowledged(error: KafkaError | None, message: Message) -> None:
        if error:
            return
        write.records[position] = record._replace(offset=message.offset())
        if topic == PAYMENTS:
            write.ended = time.monotonic()
            write.outcome = "committed"

    value = payment(id) if source is None else {**payment(id), "source": source}
    producer.produce(topic, json.dumps(value), partition=record.partition, on_delivery=acknowledged)


class Sender(Client):
    def __init__(self, load: Workload) -> None:
        super().__init__("sender")
        self.load = load

    def work(self) -> None:
        producer = Producer({**self.load.config(), "enable.idempotence": True, "message.timeout.ms": 0, "linger.ms": 100})
        while not self.done.wait(1 / self.load.rate):
            send(producer, self.load.begin(self.name), PAYMENTS)
            producer.poll(0)
        assert producer.flush(120) == 0


class Transferrer(Transactional):
    def __init__(self, load: Workload, name: str) -> None:
        super().__init__(load.bootstrap, name, load.draw(name), config={**CONNECTION, **RETRIES})
        self.load = load

    def work(self) -> None:
        self.producer = self.introduced()
        while not self.done.is_set():
            count = self.draw.randint(1, TRANSACTION_RECORDS_MAX)
            self.transact(TRANSFERS, [None] * count)
            self.done.wait(count / self.load.rate)
        # A commit returns before its markers are written; a new epoch waits for them.
        self.introduced()

    def add_inputs(self, write: Write) -> None:
        """It reads nothing."""

    def transact(self, topic: str, sources: list[int | None]) -> str:
        write = self.load.begin(self.name)
        try:
            if self.commits(write, topic, sources):
                write.outcome = "committed"
            else:
                self.until_done(lambda: self.producer.abort_transaction(60))
                write.outcome = "aborted"
            write.ended = time.monotonic()
        except KafkaException as error:
            print(f"{self.name} starts again after {error}", flush=True)
            self.load.history.restarts.append(Restart(self.name, error.args[0].name(), error.args[0].fatal()))
            self.producer = self.introduced()
        return write.outcome

    def commits(self, write: Write, topic: str, sources: list[int | None]) -> bool:
        """False if the transaction is to be aborted."""
        try:
            self.producer.begin_transaction()
            for source in sources:
                send(self.producer, write, topic, source)
            self.add_inputs(write)
            if self.draw.random() < ABORTED_SHARE:
                # An abort drops the records that are not sent yet.
                self.producer.flush(60)
                return False
            self.until_done(lambda: self.producer.commit_transaction(60))
            return True
        except KafkaException as error:
            if error.args[0].txn_requires_abort():
                return False
            raise


class Subscription:
    """A member of a group that reads all topics."""

    def __init__(self, load: Workload, group: str, config: dict[str, Any]) -> None:
        self.history = load.history
        self.group = group
        # When each partition was assigned, until its first record.
        self.assigned: dict[tuple[str, int], float] = {}
        self.begin_reading()
        self.consumer = Consumer({**load.config(), **CONSUMER, "group.id": group, **config})
        self.consumer.subscribe(TOPICS, on_assign=self.note_assignment, on_revoke=self.begin_reading)

    def note_assignment(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.assigned.update({(at.topic, at.partition): time.monotonic() for at in partitions})
        self.begin_reading()

    def begin_reading(self, *_: object) -> None:
        self.reading = Reading(self.group)
        self.history.readings.append(self.reading)
        # How many of its records are committed.
        self.committed = 0

    def read_for_a_second(self) -> None:
        end = time.monotonic() + 1
        while time.monotonic() < end:
            message = self.consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                assert not message.error().fatal(), message.error()
            else:
                record = record_of(message)
                self.reading.records.append(record)
                if self.group == MEMBERS and record.log in self.assigned:
                    self.history.resumptions.append(Position(self.assigned.pop(record.log), record))

    def uncommitted(self) -> list[Record]:
        return self.reading.records[self.committed:]

    def offsets(self) -> list[TopicPartition]:
        return list({record.log: TopicPartition(*record.log, record.offset + 1) for record in self.uncommitted()}.values())

    def commit(self) -> None:
        try:
            results = self.consumer.commit(offsets=self.offsets(), asynchronous=False)
        except KafkaException as error:
            assert not error.args[0].fatal(), error
            results = []
        confirmed = {(at.topic, at.partition) for at in results if at.error is None}
        for log, last in {record.log: record for record in self.uncommitted()}.items():
            self.history.commits.append(Position(time.monotonic() if log in confirmed else math.inf, last))
        self.mark_committed()

    def mark_committed(self) -> None:
        self.committed = len(self.reading.records)

    def leave(self) -> None:
        """During a rebalance `close` can hang, and it holds the GIL: https://github.com/confluentinc/librdkafka/issues/4884"""
        self.consumer.unsubscribe()
        # This serves the revocation, after which the member leaves.
        self.consumer.consume(1_000_000, timeout=1)
        with contextlib.suppress(KafkaException):
            call_or_abandon(functools.partial(delattr, self, "consumer"))


class Member(Client):
    """Uses the protocol `consumer`, and leaves its group now and then."""

    def __init__(self, load: Workload, name: str) -> None:
        super().__init__(name)
        self.load = load

    def work(self) -> None:
        draw = self.load.draw(self.name)
        while not self.done.is_set():
            subscription = Subscription(self.load, MEMBERS, {"group.protocol": "consumer"})
            while not self.done.is_set() and draw.random() > 0.02:
                subscription.read_for_a_second()
                if subscription.uncommitted():
                    subscription.commit()
            subscription.leave()


class Copier(Transferrer):
    """Copies each transfer exactly once. In its classic group, each rebalance sets all partitions back to their committed offsets."""

    def work(self) -> None:
        subscribe = functools.partial(Subscription, self.load, "copiers", {"session.timeout.ms": 10_000})
        self.producer = self.introduced()
        self.subscription = subscribe()
        while not self.done.is_set():
            self.subscription.read_for_a_second()
            inputs = self.subscription.uncommitted()
            if not inputs:
                continue
            outcome = self.transact(COPIES, [record.id for record in inputs if record.topic == TRANSFERS])
            if outcome == "committed":
                self.subscription.mark_committed()
            if outcome == "unknown" or self.draw.random() < 0.01:
                self.subscription.leave()
                self.subscription = subscribe()
        self.subscription.leave()

    def add_inputs(self, write: Write) -> None:
        write.inputs = [record.id for record in self.subscription.uncommitted()]
        group = self.subscription.consumer.consumer_group_metadata()
        send_offsets = functools.partial(self.producer.send_offsets_to_transaction, self.subscription.offsets(), group, 60)
        # It can hang when the group's coordinator is fenced: https://github.com/confluentinc/librdkafka/issues/5511
        call_or_abandon(lambda: self.until_done(send_offsets))


class Sharer(Member):
    """Releases some records at their first delivery, and accepts the others."""

    def work(self) -> None:
        draw = self.load.draw(self.name)
        with ShareConsumer({**self.load.config(), "group.id": SHARE_GROUP, "share.acknowledgement.mode": "explicit"}) as consumer:
            consumer.subscribe(TOPICS)
            while not self.done.wait(0.1):
                try:
                    self.poll(consumer, draw)
                except KafkaException as error:
                    assert not error.args[0].fatal(), error

    def poll(self, consumer: ShareConsumer, draw: random.Random) -> None:
        began = time.monotonic()
        messages = consumer.poll(1)
        if not messages:
            return
        records = [record_of(message) for message in messages]
        released = [record.id for message, record in zip(messages, records) if message.delivery_count() == 1 and draw.random() < RELEASED_SHARE]
        delivery = Delivery(began, time.monotonic(), records, released, [])
        self.load.history.deliveries.append(delivery)
        for message, record in zip(messages, delivery.records):
            if record.id in released:
                consumer.acknowledge(message, AcknowledgeType.RELEASE)
            else:
                consumer.acknowledge(message, AcknowledgeType.ACCEPT)
        confirmed = {(at.topic, at.partition) for at, error in consumer.commit_sync().items() if error is None}
        delivery.confirmed = [record.id for record in records if record.log in confirmed]
        delivery.ended = time.monotonic()


def read_all(load: Workload) -> list[Record]:
    consumer = Consumer({**load.config(), **CONSUMER, "group.id": "final", "enable.partition.eof": True})
    unread = set(itertools.product(TOPICS, range(PARTITIONS)))
    consumer.assign([TopicPartition(*log, 0) for log in unread])
    records = []
    while unread:
        message = consumer.poll(120)
        assert message is not None, f"{unread} cannot be read to the end"
        if not message.error():
            records.append(record_of(message))
        elif message.error().code() == KafkaError._PARTITION_EOF:
            unread.discard((message.topic(), message.partition()))
    consumer.close()
    return records
