"""Requests that write, read and delete records."""
from . import steps
from .batches import CONTROL, DELETE_HORIZON, GZIP, LOG_APPEND_TIME, TIME, TRANSACTIONAL, Batch, record, sized, zigzag
from .cases import Template
from .steps import fetch, list_offsets, log_contents, produce, send, topic, topic_with

# Each is sent uncompressed and compressed.
ODD_RECORDS = {
    "no records": {"records": ()},
    "null key and value": {"records": (record(0, None, None),)},
    "count too high": {"count": 3},
    "count too low": {"count": 1},
    "negative count": {"count": -1},
    "wrong last delta": {"last_delta": 5},
    "offset deltas with a gap": {"records": (record(0), record(2))},
    "base offset": {"base_offset": 5},
    "leader epoch": {"leader_epoch": 5},
    "no timestamp": {"time": -1},
    "negative timestamp": {"time": -5},
    "future timestamps": {"records": (record(0), record(1, time=10 * TIME), record(2), record(3, time=10 * TIME))},
    "wrong maximum timestamp": {"max_time": 5},
    "negative header count": {"records": (record(0, headers=zigzag(-1)),)},
    "null header key": {"records": (record(0, headers=zigzag(1) + sized(None) + sized(b"v")),)},
    "null header value": {"records": (record(0, headers=zigzag(1) + sized(b"k") + sized(None)),)},
    "bytes after the headers": {"records": (record(0, headers=b"\0\0"),)},
    "truncated record": {"records": (record(0)[:-2],)},
}
ODD_BATCHES = {
    **{name: Batch(**fields) for name, fields in ODD_RECORDS.items()},
    **{f"{name}, gzip": Batch(attributes=GZIP, **fields) for name, fields in ODD_RECORDS.items()},
    **{f"magic {magic}": Batch(magic=magic) for magic in (-1, 0, 1, 3)},
    **{f"not compressed with codec {codec}": Batch(attributes=codec) for codec in (2, 3, 4, 5)},
    **{f"attributes {bits}": Batch(attributes=bits) for bits in (GZIP, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON, 128)},
    "wrong checksum": Batch(damage=lambda data: data[:-1] + b"\1"),
    "truncated batch": Batch(damage=lambda data: data[:-1]),
    "truncated header": Batch(damage=lambda data: data[:30]),
    "length 0": Batch(damage=lambda data: data[:8] + bytes(4) + data[12:]),
    "two batches": Batch(damage=lambda data: data * 2),
    "bytes after the batch": Batch(damage=lambda data: data + b"\0\0"),
}
SOME_WITHOUT_KEY = tuple(record(delta, None if delta in (2, 4) else b"k") for delta in range(5))
TOPIC_CONFIGS = [("cleanup.policy", "compact"), ("max.message.bytes", "70"), ("min.insync.replicas", "2"), ("compression.type", "zstd"),
                 ("compression.type", "uncompressed"), ("message.timestamp.type", "LogAppendTime"), ("message.timestamp.before.max.ms", "1000")]
TRANSACTIONS = {"open": steps.UNCOMMITTED_RECORDS, "committed": (*steps.UNCOMMITTED_RECORDS, *steps.end_transaction(True, 5)),
                "aborted": (*steps.UNCOMMITTED_RECORDS, *steps.end_transaction(False, 5))}


def writing():
    def once(name, body, setup=(topic,), since=13):
        return Template("Produce", name, body, setup, [log_contents], vary=(), since=since)

    yield Template("Produce", "plain", produce(Batch()), [topic], [log_contents], more={"Name": ["__consumer_offsets", "__cluster_metadata"]})
    yield Template("Produce", "acks=0", produce(Batch(), "markers", Acks=0), vary=["Index", "Records"])
    yield once("refused by the log", produce(Batch(base_offset=1)), since=0)
    for name, batch in ODD_BATCHES.items():
        yield once(name, produce(batch))
    for key, value in TOPIC_CONFIGS:
        for codec in 0, GZIP:
            yield once(f"{key}={value}, codec {codec}", produce(Batch(SOME_WITHOUT_KEY, codec)), [topic_with({key: value})])
    first = send("Produce", 9, produce(Batch(producer="$producer", epoch=1, sequence=0)))
    for epoch, sequence in (1, 0), (1, 1), (1, 2), (1, 3), (1, -1), (0, 2), (2, 0), (2, 2), (-1, 0), (1, 2**31 - 1):
        body = produce(Batch(producer="$producer", epoch=epoch, sequence=sequence))
        yield once(f"new producer, {epoch=} {sequence=}", body, [topic, steps.producer])
        yield once(f"known producer, {epoch=} {sequence=}", body, [topic, steps.producer, first])
    yield Template("Produce", "partition not added", steps.TRANSACTIONAL_WRITE, [topic, steps.producer], [log_contents], ["TransactionalId"])
    for state, setup in TRANSACTIONS.items():
        for attributes, epoch, sequence in (TRANSACTIONAL, 0, 2), (TRANSACTIONAL, 1, 0), (TRANSACTIONAL, 1, 2), (TRANSACTIONAL, 2, 0), (0, 0, 2):
            batch = Batch(attributes=attributes, producer="$producer", epoch=epoch, sequence=sequence)
            yield once(f"{state} transaction, {attributes=} {epoch=} {sequence=}", produce(batch, TransactionalId="$name"), setup, 10)


def reading():
    yield Template("Fetch", "plain", fetch("shared", 2, ReplicaState={"ReplicaId": -1}),
                   more={"FetchOffset": [5, 6, 7], "MaxBytes": [100], "PartitionMaxBytes": [100]}, values={"SessionId": [-1, 1]})
    yield Template("Fetch", "new session", fetch("shared", 2, SessionEpoch=0), vary=["Topics", "Topic", "TopicId", "Partition"], since=7)
    incremental = fetch("shared", 6, SessionId="$session", SessionEpoch=1, ForgottenTopicsData=[{"Topic": "shared", "Partitions": [1]}])
    yield Template("Fetch", "in a session", incremental, [steps.fetch_session], vary=["SessionEpoch", "Topics", "Partitions", "FetchOffset"], since=7)
    times = {"Timestamp": [-7, -6, -5, -4, -3, TIME, TIME + 1, TIME + 2000, TIME + 2001]}
    yield Template("ListOffsets", "plain", list_offsets("shared"), more=times)
    yield Template("ListOffsets", "empty partition", list_offsets("shared", partition=1), vary=["Timestamp"], more=times)
    yield Template("OffsetForLeaderEpoch", "plain", {"Topics": [{"Topic": "shared", "Partitions": [{"LeaderEpoch": 0}]}]})
    yield Template("DescribeProducers", "plain", {"Topics": [{"Name": "shared", "PartitionIndexes": [0]}]})
    for state, setup in TRANSACTIONS.items():
        name = f"{state} transaction"
        yield Template("Fetch", name, fetch("$name", IsolationLevel=1), setup, vary=["FetchOffset"], values={"FetchOffset": [1, 2, 3]}, since=18)
        yield Template("ListOffsets", name, {**list_offsets("$name"), "IsolationLevel": 1}, setup, vary=["Timestamp"],
                       values={"Timestamp": [-3, -2, 0]}, since=10)
        yield Template("DescribeProducers", name, {"Topics": [{"Name": "$name", "PartitionIndexes": [0]}]}, setup, vary=())


def deleting():
    body, written = steps.delete_records("$name", 1), send("Produce", 9, produce(Batch()))
    yield Template("DeleteRecords", "plain", body, [topic, written], [steps.log_start], more={"Offset": [2, 3], "Name": ["__consumer_offsets"]})
    for policy in "compact", "compact,delete", "":
        yield Template("DeleteRecords", f"{policy=}", body, [topic_with({"cleanup.policy": policy}), written], [steps.log_start], vary=())


TEMPLATES = [*writing(), *reading(), *deleting()]
