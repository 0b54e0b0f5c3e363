"""The life of tiered copies: a tier that is turned off and on, retention without copies, and the snapshots of the metadata."""
import contextlib
import threading
import time

import pytest
import tiers
from confluent_kafka import Consumer, Producer, TopicPartition
from differential import steps
from differential.batches import TIME, Batch, complete, record
from differential.wire import Connection
from load import create
from nodes import wait_for
from stores import Proxy
from tiered_topic import EARLIEST, EARLIEST_LOCAL, TOPIC, list_offset

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("no_cloud")]

LATEST, LATEST_TIERED, DELETE, YEAR_MS = -1, -5, 1, 365 * 86_400_000
GREATEST_TIMESTAMP = -3
# Each batch with a later timestamp begins a segment.
TIERED = {**tiers.TIERED, "segment.ms": "1"}
OFF = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}


def is_appended(response):
    return response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0


class Topic:
    def __init__(self, server, name=TOPIC, **config):
        self.server, self.name, self.time = server, name, TIME
        create(server.bootstrap, name, **{**TIERED, **config})

    def add_segments(self, *contents):
        """Each is a dict of keys and values."""
        connection = Connection(self.server.bootstrap)
        for content in contents:
            self.time += 10
            records = tuple(record(at, key, value) for at, (key, value) in enumerate(content.items()))
            request = steps.produce(Batch(records, time=self.time).encode(-1), self.name)
            wait_for("the append", lambda request=request: is_appended(connection.call("Produce", 12, request)))

    def alter(self, config):
        """None removes a setting."""
        configs = [{"Name": key, "Value": value, "ConfigOperation": DELETE * (value is None)} for key, value in config.items()]
        request = {"Resources": [{"ResourceType": steps.TOPIC, "ResourceName": self.name, "Configs": configs}]}
        assert Connection(self.server.bootstrap).call("IncrementalAlterConfigs", 1, request)["Responses"][0]["ErrorCode"] == 0

    def offset(self, which):
        return list_offset(self.server.bootstrap, which, self.name)

    def await_offset(self, which, offset):
        wait_for(f"the offset {offset}", lambda: self.offset(which) == offset)

    def read(self):
        start, end, found = wait_for("the log start", lambda: self.offset(EARLIEST) + 1) - 1, self.offset(LATEST), []
        reader = Consumer({"bootstrap.servers": self.server.bootstrap, "group.id": "reader", "auto.offset.reset": "error",
                           "enable.auto.commit": False, "fetch.wait.max.ms": 10})
        reader.assign([TopicPartition(self.name, 0, start)])
        while not found or found[-1].offset() < end - 1:
            found.append(wait_for("a record", lambda: [message for message in [reader.poll(1)] if message is not None])[0])
            assert not found[-1].error()
        reader.close()
        return [(message.key(), message.value()) for message in found]


@pytest.fixture
def store(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def server(start, store):
    settings = {"log.cleaner.backoff.ms": 100, "rlmm.config.remote.log.metadata.topic.num.partitions": 1, "andiron.fsync": "false"}
    return start(overrides=tiers.overrides({**tiers.in_folder(store), **settings}))


def set_interval(server, ms):
    server.stop()
    server.overrides = [*server.overrides, f"remote.log.manager.task.interval.ms={ms}"]
    server.start()


def test_what_compaction_has_removed_stays_removed_although_the_old_copies_are_still_there(server, store):
    topic = Topic(server, **{"local.retention.bytes": "-2"})
    topic.add_segments({b"ann": b"private", b"bob": b"old"}, {b"x": b""}, {b"x": b""})
    topic.await_offset(LATEST_TIERED, 2)
    old = list(store.rglob("*.log"))
    set_interval(server, 3_600_000)
    topic.await_offset(LATEST_TIERED, 2)

    topic.alter({**OFF, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
    topic.add_segments({b"ann": b"erased", b"bob": b"new"}, {b"end": b""})
    compacted = [(b"x", b""), (b"ann", b"erased"), (b"bob", b"new"), (b"end", b"")]
    wait_for("the compaction", lambda: topic.read() == compacted)
    assert all(path.exists() for path in old)

    topic.alter({"remote.storage.enable": "true", "cleanup.policy": "delete", "local.retention.bytes": "1"})
    topic.await_offset(EARLIEST_LOCAL, 6)
    assert topic.read() == compacted
    wait_for("the deletion of the old copies", lambda: not any(path.exists() for path in old))


def formerly_compacted(server):
    """A topic without a tier whose first segment compaction has emptied, and its records."""
    topic = Topic(server, **OFF, **{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
    # Too large for the cleaner to merge their segments.
    kept = [(b"k", bytes(tiers.SEGMENT_BYTES - 100)), (b"end", b"")]
    topic.add_segments({b"k": bytes(1000)}, *[dict([pair]) for pair in kept])
    wait_for("the compaction", lambda: topic.read() == kept)
    topic.alter({"cleanup.policy": "delete"})
    wait_for("the new policy", (server.log_dir / f"{TOPIC}-0/andiron-missing-records").exists)
    return topic, kept


def test_a_recovery_without_checkpoints_keeps_the_records_after_a_gap_of_compaction(server):
    topic, kept = formerly_compacted(server)
    server.kill()
    for checkpoint in server.log_dir.glob("*-offset-checkpoint"):
        checkpoint.unlink()
    server.start()
    topic.await_offset(EARLIEST, 0)
    assert topic.offset(LATEST) == 3
    assert topic.read() == kept


def test_the_records_that_follow_a_cut_below_the_cleaner_checkpoint_are_compacted(server):
    topic, _ = formerly_compacted(server)
    checkpoint = server.log_dir / "cleaner-offset-checkpoint"
    wait_for("the checkpoint", lambda: checkpoint.exists() and f"{TOPIC} 0 2" in checkpoint.read_text())
    server.stop()
    for segment in list(server.log_dir.glob(f"{TOPIC}-0/*.log")):
        segment.unlink()
    server.start()
    topic.await_offset(LATEST, 0)
    assert f"{TOPIC} 0 0" in checkpoint.read_text()

    topic.add_segments({b"k": b"old"}, {b"k": b"new"}, {b"end": b""})
    topic.alter({"cleanup.policy": "compact"})
    wait_for("the compaction", lambda: topic.read() == [(b"k", b"new"), (b"end", b"")])


@pytest.mark.parametrize("config", [{"retention.bytes": "1"}, {"remote.storage.enable": "true"}], ids=["total", "local"])
def test_retention_by_size_passes_a_segment_that_compaction_has_emptied(server, config):
    topic, _ = formerly_compacted(server)
    topic.alter(config)
    topic.await_offset(EARLIEST_LOCAL, 2)


def test_off_and_on_at_once_give_up_the_tiered_records_also_after_a_kill_and_off_leaves_no_object(server, store):
    topic = Topic(server)
    topic.add_segments(*[{b"old": b""}] * 4)
    topic.await_offset(EARLIEST_LOCAL, 3)
    topic.alter(OFF)
    topic.alter({"remote.storage.enable": "true"})
    server.kill()
    server.start()
    topic.add_segments(*[{b"new": b""}] * 2)
    topic.await_offset(EARLIEST_LOCAL, 5)
    assert topic.read() == [(b"old", b""), (b"new", b""), (b"new", b"")]
    wait_for("only the new copies", lambda: sorted(int(path.name[:20]) for path in store.rglob("*.log")) == [3, 4])

    topic.alter(OFF)
    topic.alter(dict.fromkeys(OFF))
    wait_for("an empty store", lambda: not any(store.iterdir()))
    assert topic.read() == [(b"new", b"")]


def test_retention_bounds_the_disk_while_the_store_is_down_and_the_log_start_survives_a_kill(server, store):
    by_time, by_size = Topic(server, "time"), Topic(server, "size")
    for topic in by_time, by_size:
        topic.add_segments(*[{b"k": bytes(1000)}] * 3)
        topic.await_offset(EARLIEST_LOCAL, 2)
    store.rename(store.with_name("away"))
    for topic in by_time, by_size:
        topic.add_segments(*[{b"k": bytes(1000)}] * 5)
    by_time.time = int(time.time() * 1000)
    by_time.add_segments({b"recent": b""})
    by_time.alter({"retention.ms": "3600000"})
    by_size.alter({"retention.bytes": "2000"})
    by_time.await_offset(EARLIEST, 8)
    by_size.await_offset(EARLIEST, 6)
    wait_for("the deletion of the files", lambda: [len(list(server.log_dir.glob(f"{name}-0/*.log"))) for name in ("time", "size")] == [1, 2])

    server.kill()
    (server.log_dir / "log-start-offset-checkpoint").unlink()
    store.mkdir()
    server.start()
    assert (by_time.read(), len(by_size.read())) == ([(b"recent", b"")], 2)


def test_a_segment_from_the_future_is_copied_and_leaves_the_disk_but_not_the_tier(server):
    config = {"local.retention.bytes": "-2", "local.retention.ms": "300", "remote.copy.lag.ms": "300", "retention.ms": "400"}
    topic = Topic(server, **config, **{"message.timestamp.after.max.ms": str(2 * YEAR_MS)})
    topic.time = int(time.time() * 1000) + YEAR_MS
    topic.add_segments({b"a": b""}, {b"b": b""})
    topic.await_offset(EARLIEST_LOCAL, 2)
    assert topic.read() == [(b"a", b""), (b"b", b"")]


def test_the_tier_does_not_change_the_greatest_timestamp_after_delete_records(server):
    topic = Topic(server, **{"local.retention.bytes": "-2"})
    topic.add_segments({b"newest": b""})
    topic.time -= 1000
    topic.add_segments({b"older": b""})
    request = {"Topics": [{"Name": TOPIC, "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}], "TimeoutMs": 60_000}
    Connection(server.bootstrap).call("DeleteRecords", 2, request)
    topic.await_offset(EARLIEST, 1)
    assert topic.offset(GREATEST_TIMESTAMP) == 0

    topic.alter({"local.retention.bytes": "0"})
    topic.await_offset(EARLIEST_LOCAL, 2)
    assert topic.offset(GREATEST_TIMESTAMP) == 0


def test_an_empty_segment_in_the_tier_does_not_hide_the_greatest_timestamp(server):
    topic, _ = formerly_compacted(server)
    topic.alter({"remote.storage.enable": "true", "local.retention.ms": "1"})
    topic.await_offset(EARLIEST_LOCAL, 3)
    assert topic.offset(GREATEST_TIMESTAMP) == 2


def test_each_segment_is_copied_once_after_the_leader_epochs_were_deleted(server, store):
    topic = Topic(server)
    topic.add_segments(*[{b"k": b""}] * 2)
    topic.await_offset(EARLIEST_LOCAL, 1)
    server.stop()
    epochs = server.log_dir / f"{TOPIC}-0/leader-epoch-checkpoint"
    epochs.unlink()
    server.start()
    topic.await_offset(LATEST, 2)
    assert epochs.exists()

    topic.add_segments({b"k": b""})
    topic.await_offset(EARLIEST_LOCAL, 2)
    assert len(list(store.rglob("*.log"))) == 2
    assert len(topic.read()) == 3


def test_a_start_goes_on_from_a_snapshot_and_needs_none(server):
    topic = Topic(server)
    topic.add_segments(*[{b"k": b""}] * 40)
    topic.await_offset(EARLIEST_LOCAL, 39)
    snapshot, log = server.log_dir / "remote-log-metadata-0.snapshot", server.log_dir / f"{tiers.METADATA_TOPIC}-0/{0:020}.log"
    wait_for("the snapshot", snapshot.exists)
    server.stop()

    # A broker that read the log from its start would stop at this batch.
    whole = log.read_bytes()
    log.write_bytes(whole[:100] + bytes([whole[100] ^ 3]) + whole[101:])
    server.start()
    assert len(topic.read()) == 40
    server.stop()

    log.write_bytes(whole)
    snapshot.write_bytes(snapshot.read_bytes()[:-1])
    server.start()
    assert len(topic.read()) == 40
    assert "snapshot is damaged" in server.said()


def flip(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 4
    path.write_bytes(content)


def test_a_recovery_corrects_flipped_bits_in_synced_batches_and_cuts_a_torn_tail(server):
    topic = Topic(server)
    topic.add_segments(*[{b"k": b""}] * 4)
    topic.await_offset(EARLIEST_LOCAL, 3)
    server.stop()
    (server.log_dir / ".kafka_cleanshutdown").unlink()
    log = server.log_dir / f"{tiers.METADATA_TOPIC}-0/{0:020}.log"
    whole = log.read_bytes()
    log.write_bytes(whole + whole[:70])
    # In a magic byte, a base offset, a length, a record and a checksum.
    for batch, position in zip(complete(whole), [16, 6, 11, 100, 18]):
        flip(log, whole.index(batch) + position)
    server.start()
    topic.await_offset(LATEST, 4)
    assert log.read_bytes() == whole
    assert len(topic.read()) == 4


def test_a_start_corrects_flipped_bits_in_the_only_replicas_of_internal_topics(server):
    topic = Topic(server)
    topic.add_segments(*[{b"k": b""}] * 2)
    topic.await_offset(EARLIEST_LOCAL, 1)
    offset = 0x12345678
    with contextlib.closing(Consumer({"bootstrap.servers": server.bootstrap, "group.id": "group"})) as member:
        member.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
    server.stop()
    log = max(server.log_dir.glob("__consumer_offsets-*/*.log"), key=lambda path: path.stat().st_size)
    flip(log, log.read_bytes().index(offset.to_bytes(4, "big")))
    flip(server.log_dir / f"{tiers.METADATA_TOPIC}-0/{0:020}.log", 100)
    server.start()
    with contextlib.closing(Consumer({"bootstrap.servers": server.bootstrap, "group.id": "group"})) as member:
        assert member.committed([TopicPartition(TOPIC, 0)], 60)[0].offset == offset
    assert len(topic.read()) == 2


def test_aborted_records_stay_hidden_after_the_indexes_were_deleted_also_in_the_tier(server):
    topic = Topic(server, **OFF)
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "writer", "retry.backoff.ms": 10})
    producer.init_transactions(60)
    for key, end in (b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(TOPIC, b"", key, partition=0, timestamp=TIME)
        assert producer.flush(60) == 0
        end(60)
    topic.await_offset(LATEST, 4)
    topic.add_segments({b"end": b""})
    server.stop()
    for index in server.log_dir.glob(f"{TOPIC}-0/*index"):
        index.unlink()
    server.start()
    assert topic.read() == [(b"committed", b""), (b"end", b"")]

    topic.alter({"remote.storage.enable": "true", "local.retention.bytes": "0"})
    topic.await_offset(EARLIEST_LOCAL, 5)
    assert topic.read() == [(b"committed", b""), (b"end", b"")]


def test_a_fetch_names_only_the_aborted_transactions_of_its_records(server):
    topic = Topic(server, **OFF)
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "writer", "retry.backoff.ms": 10})
    producer.init_transactions(60)
    for _ in range(4):
        producer.begin_transaction()
        producer.produce(TOPIC, b"", partition=0)
        assert producer.flush(60) == 0
        producer.abort_transaction(60)
    topic.await_offset(LATEST, 8)

    with contextlib.closing(Connection(server.bootstrap)) as wire:
        for offset in range(6):
            topics = [{"Topic": TOPIC, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 1}]}]
            [found] = wire.call("Fetch", 12, {"IsolationLevel": 1, "Topics": topics})["Responses"][0]["Partitions"]
            assert [aborted["FirstOffset"] for aborted in found["AbortedTransactions"]] == [offset - offset % 2]


class Hanging(Proxy):
    """Answers no upload for the topics `hangs...` until it is closed."""

    def __init__(self, minio):
        super().__init__(minio)
        self.hanging, self.closed = [], threading.Event()

    def record(self, method, target):
        if method == "PUT" and "/hangs" in target:
            self.hanging.append(target)
            self.closed.wait()
        return super().record(method, target)

    def __exit__(self, *details):
        self.closed.set()
        super().__exit__(*details)


def test_uploads_that_hang_hold_up_neither_other_copies_nor_retention(start, minio):
    with Hanging(minio) as proxy:
        server = start(overrides=tiers.overrides(tiers.on_minio(minio, "stalled", proxy.endpoint)))
        stuck = [Topic(server, f"hangs{number}") for number in range(3)]
        for topic in stuck:
            topic.add_segments({b"k": b""}, {b"k": b""})
        wait_for("the uploads", lambda: len(proxy.hanging) == len(stuck))
        stuck[0].alter({"retention.bytes": "1"})
        other = Topic(server)
        other.add_segments({b"k": b""}, {b"k": b""})
        other.await_offset(EARLIEST_LOCAL, 1)
        stuck[0].await_offset(EARLIEST, 1)
        assert len(proxy.hanging) == len(stuck), "an upload has timed out"
