"""Generated histories of a tiered topic, and generated settings for one. Only sizes decide on retention, so time does not matter."""
import math
import random
import struct

from tiers import SEGMENT_BYTES, TIERED

from . import steps
from .batches import TIME, TRANSACTIONAL, Batch, complete, record
from .session import Session, error_codes

STEPS, MARKER_BYTES = 12, 78
TIMES = range(TIME, TIME + 100)
TOPIC = {**TIERED, "segment.ms": str(2**62)}
CHOICES = {
    "remote.storage.enable": ["true"] * 5 + ["false"], "remote.log.copy.disable": ["true", "false"],
    "remote.log.delete.on.disable": ["true", "false"], "cleanup.policy": ["delete", "delete", "compact", "compact,delete", ""],
    **{f"{name}.{unit}": ["-2", "-1", "0", "100", "200"][first:] for unit in ("ms", "bytes")
       for name, first in [("local.retention", 0), ("retention", 1), ("remote.copy.lag", 1)]}}


def alter(configs, **fields):
    configs = [{"Name": key, "Value": value} for key, value in configs.items()]
    return {"Resources": [{"ResourceType": steps.TOPIC, "ResourceName": "$name", "Configs": configs}], **fields}


def try_settings(connection, seed):
    """The errors of creating a topic with some settings, and of changing a tiered topic to them."""
    draw, session = random.Random(seed), Session(connection, {}, "settings")
    configs = {key: draw.choice(values) for key, values in CHOICES.items() if draw.random() < (0.9 if key.endswith("enable") else 0.3)}
    if not seed:
        steps.create_topic(session, "$name", configs={"remote.storage.enable": "true"})
    created = session.call("CreateTopics", 7, {**steps.new_topic("other", configs), "ValidateOnly": True})["Topics"][0]
    altered = session.call("IncrementalAlterConfigs", 1, alter(configs, ValidateOnly=True))["Responses"][0]
    return [configs, *([response["ErrorCode"], response["ErrorMessage"]] for response in (created, altered))]


class History:
    def __init__(self, connection, seed):
        self.seed, self.draw, self.session = seed, random.Random(seed), Session(connection, {}, f"tier {seed}")
        # The timestamp and the bytes of each offset.
        self.times, self.sizes, self.is_tiered, self.retention = [], [], True, -1
        steps.create_topic(self.session, "$name", configs=TOPIC)
        # The id, the epoch and the next sequence number of each transactional id.
        self.producers = {}
        for name in ["$name-a", "$name-b"] * (seed % 2):
            response = self.session.until("InitProducerId", 4, {**steps.INIT, "TransactionalId": name, "TransactionTimeoutMs": 900_000})
            self.producers[name] = [response["ProducerId"], response["ProducerEpoch"], 0]

    @property
    def end(self):
        return len(self.times)

    def step(self):
        """Makes one change, and returns its name."""
        change = self.draw.choices([self.write, self.delete_records, self.limit, self.stop_copies, self.switch], [16, 2, 4, 1, 1])[0]
        change = change if self.end else self.write
        change()
        return change.__name__

    def write(self):
        for _ in range(self.draw.randint(2, 6)):
            name = self.draw.choice([None, *self.producers])
            self.append(name)
            if name and self.draw.random() < 0.6:
                self.end_transaction(name)

    def append(self, name):
        deltas = [self.draw.randrange(len(TIMES)) for _ in range(self.draw.randint(1, 3))]
        value = bytes(self.draw.choice([10, SEGMENT_BYTES // 8, SEGMENT_BYTES // 2]) // len(deltas))
        batch = Batch(tuple(record(at, value=value, time=delta) for at, delta in enumerate(deltas)), max_time=TIME + max(deltas))
        if name:
            batch.attributes, (batch.producer, batch.epoch, batch.sequence) = TRANSACTIONAL, self.producers[name]
            self.producers[name][2] += len(deltas)
        encoded = batch.encode(batch.producer)
        self.session.until("Produce", 12, steps.produce(encoded, TransactionalId=name))
        self.sizes += [len(encoded) / len(deltas)] * len(deltas)
        self.times += [TIME + delta for delta in deltas]

    def end_transaction(self, name):
        producer, epoch, _ = self.producers[name]
        request = {"TransactionalId": name, "ProducerId": producer, "ProducerEpoch": epoch, "Committed": self.draw.random() < 0.5}
        self.producers[name][1:] = self.session.until("EndTxn", 5, request)["ProducerEpoch"], 0
        self.times.append(math.inf)
        self.sizes.append(MARKER_BYTES)
        self.session.until("ListOffsets", 7, steps.list_offsets("$name"), lambda it: it["Topics"][0]["Partitions"][0]["Offset"] == self.end)

    def delete_records(self):
        self.session.succeed("DeleteRecords", 2, steps.delete_records("$name", self.draw.randrange(self.end)))

    def set(self, configs):
        self.session.succeed("IncrementalAlterConfigs", 1, alter(configs))
        steps.await_metadata(self.session)

    def limit(self):
        local, total = sorted(self.draw.choices([1, SEGMENT_BYTES, 2 * SEGMENT_BYTES, 4 * SEGMENT_BYTES], k=2))
        self.retention = self.draw.choice([total, -1])
        self.set({"local.retention.bytes": str(local), "retention.bytes": str(self.retention), "remote.log.copy.disable": "false"})

    def stop_copies(self):
        self.set({"local.retention.bytes": "-2", "remote.log.copy.disable": "true"})

    def switch(self):
        self.is_tiered = not self.is_tiered
        self.set({"remote.storage.enable": str(self.is_tiered).lower(), "remote.log.delete.on.disable": "true"})

    def list_offset(self, timestamp, isolation=0):
        request = {**steps.list_offsets("$name", timestamp), "IsolationLevel": isolation}
        listed = self.session.call("ListOffsets", 11, request)["Topics"][0]["Partitions"][0]
        return [listed["ErrorCode"], listed["Offset"], listed["LeaderEpoch"], "now" if listed["Timestamp"] > TIMES.stop else listed["Timestamp"]]

    def has_lost(self, start):
        """Whether a log with this start has less than its retention.bytes, although it is tiered."""
        return self.is_tiered and not 0 <= self.retention <= sum(self.sizes[start:])

    def is_first(self, offset, timestamp, start):
        """Whether no earlier record from `start` on has at least this timestamp."""
        return offset == next((at for at in range(start, self.end) if self.times[at] >= timestamp), -1)

    def first_batch(self, offset):
        """The error, the log start offset, and of a committed batch its first offset, its size and whether it was aborted."""
        request = steps.fetch("$name", offset, IsolationLevel=1, MaxBytes=1)
        response = self.session.call("Fetch", 12, request)
        fetched = response["Responses"][0]["Partitions"][0]
        described = [error_codes(response), fetched["LogStartOffset"]]
        for batch in list(complete(fetched["Records"] or b""))[:1]:
            (first,), (producer,) = struct.unpack_from(">q", batch), struct.unpack_from(">q", batch, 43)
            is_aborted = any(it["ProducerId"] == producer and it["FirstOffset"] <= first for it in fetched["AbortedTransactions"] or [])
            described += [first, len(batch), is_aborted]
        return described

    def observe(self):
        draw = random.Random(f"{self.seed} {self.end}")
        return {**{f"list {timestamp}": self.list_offset(timestamp) for timestamp in range(-6, 0)},
                **{f"search {timestamp}": self.list_offset(timestamp, draw.randrange(2)) for timestamp in draw.sample(TIMES[::5], 4)},
                **{f"fetch {offset}": self.first_batch(offset) for offset in draw.sample(range(self.end), min(self.end, 6))}}
