"""Share groups (KIP-932) with librdkafka, Java's client and franz-go."""
import itertools
import os
import pathlib
import re
import subprocess

import pytest
from confluent_kafka import AcknowledgeType, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from differential.share_steps import acknowledged
from differential.wire import Connection
from nodes import wait_for
from peers import ApacheKafka, jars, needs
from server import Andiron, free_port
from share_consumers import QUICK, consumer, start_at_earliest
from test_other_languages import franz_go, ran  # noqa: F401

pytestmark = pytest.mark.kafka

HERE = pathlib.Path(__file__).resolve().parent
ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT


@pytest.fixture(scope="module")
def broker(apache, binary, tmp_path_factory):
    """It keeps its port when it is started again."""
    folder, overrides = tmp_path_factory.mktemp("broker"), [f"{key}={value}" for key, value in QUICK.items()]
    server = ApacheKafka(folder, overrides=QUICK) if apache else Andiron(binary, folder, kafka_port=free_port(), overrides=overrides)
    yield server.start()
    server.stop()


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    needs("Java's clients", "javac")
    folder, classes = jars("kafka"), tmp_path_factory.mktemp("java")
    path = f"{folder / 'jars'}/*"
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", path, "-d", classes, HERE / "java/ShareGroups.java"], check=True)
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={folder / 'tools.properties'}",
            "-cp", f"{classes}:{path}", "ShareGroups"]


def create_queue(bootstrap, name, values):
    """A topic and a group of one name."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(name, 1)])[name].result()
    start_at_earliest(bootstrap, name)
    send(bootstrap, name, values)


def send(bootstrap, topic, values):
    producer = Producer({"bootstrap.servers": bootstrap})
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(60) == 0


def expect(one, expected, verdict=None):
    """Receives exactly these values with their delivery counts, and acknowledges each as `verdict` says of that text."""
    found = []
    while len(found) < len(expected.split()):
        for message in wait_for("records", lambda: one.poll(1)):
            assert message.error() is None
            found.append(f"{message.value().decode()}{message.delivery_count()}")
            if verdict:
                one.acknowledge(message, verdict.get(found[-1], ACCEPT))
        assert not any(one.commit_sync().values())
    assert sorted(found) == expected.split()


def test_librdkafka_accepts_releases_and_rejects(broker):
    create_queue(broker.bootstrap, "jobs", "abc")
    with consumer(broker.bootstrap, "jobs") as one:
        expect(one, "a1 b1 b2 c1", {"b1": RELEASE, "c1": REJECT})
    send(broker.bootstrap, "jobs", "d")
    with consumer(broker.bootstrap, "jobs", "implicit") as one:
        expect(one, "d1")


def test_answered_acknowledgements_survive_a_kill(broker):
    create_queue(broker.bootstrap, "kept", "abc")
    with consumer(broker.bootstrap, "kept") as one:
        expect(one, "a1 b1 c1", {"c1": REJECT})
        broker.kill()
        send(broker.start().bootstrap, "kept", "d")
        expect(one, "d1", {"d1": ACCEPT})


@pytest.mark.parametrize("reset", ["AlterShareGroupOffsets", "DeleteShareGroupOffsets", "DeleteGroups"])
def test_a_session_that_outlasts_a_reset_gets_the_earlier_records(apache, broker, reset):
    if apache:
        pytest.skip("only Andiron's leaders ask for resets")
    name = f"before-{reset}"
    create_queue(broker.bootstrap, name, "a")
    wire = Connection(broker.bootstrap)
    topic_id = wire.call("Metadata", 12, {"Topics": [{"Name": name}]})["Topics"][0]["TopicId"]
    member = {"GroupId": name, "MemberId": "A" * 21 + "Q"}
    epochs = itertools.count()

    def join():
        wire.call("FindCoordinator", 6, {"CoordinatorKeys": [name]})
        assignment = wire.call("ShareGroupHeartbeat", 1, {**member, "SubscribedTopicNames": [name]})["Assignment"]
        return assignment and assignment["TopicPartitions"]

    def fetch(*batches):
        topics = [{"TopicId": topic_id, "Partitions": [{"AcknowledgementBatches": list(batches)}]}]
        limits = {"MaxWaitMs": 50, "MinBytes": 1, "MaxRecords": 1, "BatchSize": 1}
        response = wire.call("ShareFetch", 1, {**member, **limits, "ShareSessionEpoch": next(epochs), "Topics": topics})
        partitions = [partition for topic in response["Responses"] for partition in topic["Partitions"]]
        return [(one["FirstOffset"], one["DeliveryCount"]) for partition in partitions for one in partition["AcquiredRecords"]]

    wait_for("an assignment", join)
    assert wait_for("the record", fetch) == [(0, 1)]
    assert fetch(acknowledged(0, 0, 1)) == []
    wire.call("ShareGroupHeartbeat", 1, {**member, "MemberEpoch": -1})
    requests = {"AlterShareGroupOffsets": {"GroupId": name, "Topics": [{"TopicName": name, "Partitions": [{"StartOffset": 0}]}]},
                "DeleteShareGroupOffsets": {"GroupId": name, "Topics": [{"TopicName": name}]}, "DeleteGroups": {"GroupsNames": [name]}}
    wire.call(reset, 0, requests[reset])
    wait_for("an assignment", join)
    assert wait_for("the record again", fetch) == [(0, 1)]
    wire.close()


def test_java(java, broker):
    ran(java, "delivery", broker.bootstrap)


def work(java, bootstrap, folder, disturb):
    """Java's consumers finish their queue although `disturb` happens on the way."""
    with open(folder / "java.log", "w") as log:
        process = subprocess.Popen([*java, "work", bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        if process.stdout.readline() == "disturb\n":
            disturb()
        assert process.communicate("\n", timeout=300)[0] == "held: work\n", (folder / "java.log").read_text()[-6000:]
    finally:
        process.kill()


@pytest.mark.wide
def test_java_works_through_restarts(java, broker, tmp_path):
    def restart():
        for end in broker.kill, broker.stop:
            end()
            broker.start()

    work(java, broker.bootstrap, tmp_path, restart)


@pytest.mark.wide
def test_java_works_while_each_node_is_killed(java, new_cluster, tmp_path):
    cluster = new_cluster(settings=QUICK).start()

    def kill_each():
        for node in cluster.nodes.values():
            node.kill()
            wait_for("new leaders", lambda node=node: all(one.leader not in (-1, node.id) for one in cluster.partitions("work").values()))
            cluster.start()

    work(java, cluster.bootstrap, tmp_path, kill_each)


def test_franz_go(franz_go, broker):  # noqa: F811
    start_at_earliest(broker.bootstrap, "go-jobs")
    ran(franz_go, "share", broker.bootstrap)


@pytest.mark.wide
def test_franz_go_passes_its_own_tests(broker):
    needs("franz-go", "go")
    command = ["go", "test", "-count=1", "-vet=off", "-v", "-run", "^TestShareGroup", "github.com/twmb/franz-go/pkg/kgo"]
    environment = {**os.environ, "KGO_SEEDS": broker.bootstrap, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "20000"}
    done = subprocess.run(command, cwd=HERE / "go", env=environment, capture_output=True, text=True, timeout=900)
    results = re.findall(r"^--- (\w+): TestShareGroup", done.stdout, re.MULTILINE)
    assert (done.returncode, set(results)) == (0, {"PASS"}), done.stdout[-6000:] + done.stderr[-2000:]
