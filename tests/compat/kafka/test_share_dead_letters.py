"""Dead letters of share groups (KIP-1191), on Andiron and on Apache Kafka."""
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from differential.session import id_text
from differential.share_steps import ACCEPT, REJECT, RELEASE
from differential.steps import GROUP, TOPIC
from differential.wire import Connection
from load import create
from nodes import wait_for
from peers import ApacheKafka
from server import Andiron

pytestmark = pytest.mark.kafka

SETTINGS = {"errors.deadletterqueue.auto.create.topics.enable": "true", "share.coordinator.state.topic.num.partitions": 1}
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
COPY = {"errors.deadletterqueue.copy.record.enable": "true"}
REJECTED, EXCEEDED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."


@pytest.fixture(scope="module")
def bootstrap(apache, binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("broker")
    server = ApacheKafka(folder, overrides=SETTINGS) if apache else Andiron(binary, folder, overrides=[f"{k}={v}" for k, v in SETTINGS.items()])
    yield server.start().bootstrap
    server.stop()


class Queue:
    """A topic whose last partition has these keys and values, and one member of a group with the same name."""

    def __init__(self, bootstrap, name, records, settings, partitions=1, codec="none"):
        self.bootstrap, self.wire, self.name, self.partition, self.epoch = bootstrap, Connection(bootstrap), name, partitions - 1, 0
        create(bootstrap, name, partitions)
        producer = Producer({"bootstrap.servers": bootstrap, "compression.type": codec})
        for key, value in records:
            producer.produce(name, value, key, self.partition, headers={"own": b"header"})
        assert producer.flush(60) == 0
        self.id = self.wire.call("Metadata", 12, {"Topics": [{"Name": name}]})["Topics"][0]["TopicId"]

        configs = [{"Name": key, "Value": value} for key, value in settings.items()]
        self.wire.call("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": GROUP, "ResourceName": name, "Configs": configs}]})
        wait_for("the group's settings", lambda: self.settings(GROUP, name) == settings)
        key = f"{name}:{id_text(self.id)}:{self.partition}"
        self.wire.call("FindCoordinator", 6, {"KeyType": 2, "CoordinatorKeys": [key]})
        wait_for("the state", lambda: self.state("InitializeShareGroupState", 0)["ErrorCode"] == 0)

    def settings(self, kind, name):
        resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
        configs = self.wire.call("DescribeConfigs", 4, {"Resources": [resource]})["Results"][0]["Configs"]
        return {config["Name"]: config["Value"] for config in configs if config["ConfigSource"] in (1, 8)}

    def state(self, api, version):
        topic = {"TopicId": self.id, "Partitions": [{"Partition": self.partition}]}
        return self.wire.call(api, version, {"GroupId": self.name, "Topics": [topic]})["Results"][0]["Partitions"][0]

    def count_complete(self):
        summary = self.state("ReadShareGroupStateSummary", 1)
        return summary["StartOffset"] + summary["DeliveryCompleteCount"]

    def call(self, api, partition, **fields):
        topic = {"TopicId": self.id, "Partitions": [{"PartitionIndex": self.partition, **partition}]}
        session = {"GroupId": self.name, "MemberId": "A" * 21 + "Q", "ShareSessionEpoch": self.epoch}
        response = self.wire.call(api, 1, {**session, "Topics": [topic], **fields})
        assert response["ErrorCode"] == 0, response
        self.epoch += 1
        return [partition for topic in response["Responses"] for partition in topic["Partitions"]]

    def answer(self, types):
        """Acquires the records at these offsets, and acknowledges each with its type."""
        held = set()

        def has_all():
            for partition in self.call("ShareFetch", {}, MaxWaitMs=200, MinBytes=1, MaxBytes=10**7, MaxRecords=500, BatchSize=500):
                held.update(offset for one in partition["AcquiredRecords"] for offset in range(one["FirstOffset"], one["LastOffset"] + 1))
            return held == set(types)

        wait_for("the records", has_all)
        batches = [{"FirstOffset": offset, "LastOffset": offset, "AcknowledgeTypes": [kind]} for offset, kind in types.items()]
        assert self.call("ShareAcknowledge", {"AcknowledgementBatches": batches})[0]["ErrorCode"] == 0

    def letters(self, end, topic, partition=0):
        """The dead letters by the original's offset, once all records before `end` are archived."""
        wait_for("the archiving", lambda: self.count_complete() == end)
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": "reader", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
        try:
            _, count = consumer.get_watermark_offsets(TopicPartition(topic, partition), timeout=60)
            consumer.assign([TopicPartition(topic, partition, 0)])
            letters = [(one.key(), one.value(), one.headers()) for one in consumer.consume(count, timeout=60)] if count else []
        finally:
            consumer.close()
        return sorted(letters, key=lambda letter: int(letter[2][2][1]))

    def headers(self, offset, count=1, message=REJECTED):
        values = {"topic": self.name, "partition": self.partition, "offset": offset, "group": self.name, "delivery.count": count, "message": message}
        return [(f"__dlq.errors.{name}", str(value).encode()) for name, value in values.items()]


def test_rejected_and_exhausted_records_are_copied_to_the_matching_partition(bootstrap):
    create(bootstrap, "dlq.copied", 2, **ENABLED)
    records = [(b"a", b"accepted"), (None, b"no key"), (b"no value", None), (b"d", b"released" * 50)]
    settings = {"errors.deadletterqueue.topic.name": "dlq.copied", "share.delivery.count.limit": "2", **COPY}
    queue = Queue(bootstrap, "copied", records, settings, partitions=4, codec="gzip")
    queue.answer({0: ACCEPT, 1: REJECT, 2: REJECT, 3: RELEASE})
    queue.answer({3: RELEASE})
    expected = [(*records[1], queue.headers(1)), (*records[2], queue.headers(2)), (*records[3], queue.headers(3, 2, EXCEEDED))]
    assert queue.letters(4, "dlq.copied", partition=1) == expected


def test_a_missing_topic_is_created_and_letters_have_only_headers_by_default(bootstrap):
    queue = Queue(bootstrap, "plain", [(b"k", b"v")], {"errors.deadletterqueue.topic.name": "dlq.plain"})
    queue.answer({0: REJECT})
    assert queue.letters(1, "dlq.plain") == [(None, None, queue.headers(0))]
    assert queue.settings(TOPIC, "dlq.plain") == {**ENABLED, "message.timestamp.type": "CreateTime"}


def test_letters_are_split_to_fit_their_topic_and_a_larger_record_is_not_copied(bootstrap, apache):
    create(bootstrap, "dlq.small", **ENABLED, **{"max.message.bytes": "2000"})
    records = [(b"%d" % offset, b"v" * (5000 if offset == 7 else 500)) for offset in range(20)]
    queue = Queue(bootstrap, "small", records, {"errors.deadletterqueue.topic.name": "dlq.small", **COPY})
    queue.answer(dict.fromkeys(range(20), REJECT))
    expected = [(*record, queue.headers(offset)) for offset, record in enumerate(records)]
    expected[7] = None, None, queue.headers(7) + ([] if apache else [("andiron.dlq.incomplete", b"too-large")])
    assert queue.letters(20, "dlq.small") == expected


@pytest.mark.parametrize("topic, settings", [("dlq.disabled", {}), ("no-prefix", ENABLED), ("dlq.compact", {**ENABLED, "cleanup.policy": "compact"})])
def test_a_record_is_archived_even_if_its_letter_is_refused(bootstrap, topic, settings):
    create(bootstrap, topic, **settings)
    queue = Queue(bootstrap, f"to-{topic}", [(b"k", b"v")], {"errors.deadletterqueue.topic.name": topic})
    queue.answer({0: REJECT})
    assert queue.letters(1, topic) == []


def test_a_refused_letter_does_not_take_the_others_with_it(andiron):
    bootstrap = andiron.bootstrap
    create(bootstrap, "dlq.keyed", **ENABLED, **{"cleanup.policy": "compact"})
    records = [(b"a", b"before"), (None, b"no key"), (b"c", b"after")]
    queue = Queue(bootstrap, "keyed", records, {"errors.deadletterqueue.topic.name": "dlq.keyed", **COPY})
    queue.answer(dict.fromkeys(range(3), REJECT))
    assert queue.letters(3, "dlq.keyed") == [(*records[offset], queue.headers(offset)) for offset in (0, 2)]
