"""The client, the shell tools and the engine against Apache Kafka 2.4, 2.8 and 3.9: two brokers with ZooKeeper."""
import json
import subprocess
import time

import pytest
from clusters import zookeeper_cluster
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from pyspark.sql import SparkSession
from test_our_client import run_cases

pytestmark = [pytest.mark.kafka, pytest.mark.wide]


@pytest.fixture(scope="module", params=["2.4", "2.8", "3.9"])
def version(request):
    return request.param


@pytest.fixture(scope="module")
def broker(version, tmp_path_factory):
    """The broker that is not the controller."""
    with zookeeper_cluster(version, tmp_path_factory.mktemp("kafka")) as brokers:
        admin = AdminClient({"bootstrap.servers": brokers[1].bootstrap})
        deadline = time.monotonic() + 120
        while len((metadata := admin.list_topics(timeout=120)).brokers) < 2:
            assert time.monotonic() < deadline, "a broker has not registered"
            time.sleep(0.2)
        del admin
        yield brokers[1 - metadata.controller_id]


@pytest.fixture
def tool(binary, broker):
    def run(command, stdin=None):
        done = subprocess.run([binary, *command.split(), "--bootstrap-server", broker.bootstrap], input=stdin, capture_output=True, text=True,
                              timeout=120)
        assert done.returncode == 0 and "Exception" not in done.stdout + done.stderr, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout
    return run


@pytest.fixture
def read(andiron, broker):
    """read(topic, options) -> the values that a query reads, sorted."""
    spark = SparkSession.builder.remote(andiron.remote).create()

    def values(topic, options=None):
        rows = spark.read.format("kafka").options(**{"kafka.bootstrap.servers": broker.bootstrap, "subscribe": topic, **(options or {})}).load()
        return sorted(row.value.decode() for row in rows.select("value").collect())

    yield values
    spark.stop()


def fill(broker, topic, values, settings=None):
    producer = Producer({"bootstrap.servers": broker.bootstrap, **(settings or {})})
    for value in values:
        producer.produce(topic, key=value[:8], value=value)
    assert producer.flush(60) == 0


def test_changes_of_topics_reach_the_controller(tool, broker, tmp_path):
    assert tool("kafka-topics --create --topic changed --replica-assignment 0:1") == "Created topic changed.\n"
    fill(broker, "changed", ["waits for a leader"])
    assert "Replicas: 0,1" in tool("kafka-topics --describe --topic changed")
    assert "already elected" in tool("kafka-leader-election --election-type preferred --topic changed --partition 0")
    tool("kafka-topics --alter --topic changed --partitions 2")
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "changed", "partition": 0, "replicas": [1, 0]}]}))
    assert "Successfully started" in tool(f"kafka-reassign-partitions --execute --reassignment-json-file {plan}")
    tool("kafka-topics --delete --topic changed")


def test_tools_describe_the_cluster(tool, broker):
    assert tool("kafka-cluster cluster-id").startswith("Cluster ID: ")
    assert str(broker.port) in tool("kafka-cluster list-endpoints")
    assert tool("kafka-broker-api-versions").count("Produce(0)") == 2
    assert len(json.loads(tool("kafka-log-dirs --describe").splitlines()[-1])["brokers"]) == 2
    assert tool("kafka-configs --describe --entity-type brokers").count("Dynamic configs for broker") == 2


def test_tools_write_read_and_manage_a_group(tool):
    tool("kafka-topics --create --topic lines")
    tool("kafka-console-producer --topic lines", "a\nb\n")
    assert tool("kafka-console-consumer --topic lines --from-beginning --max-messages 2 --group readers") == "a\nb\n"
    assert tool("kafka-get-offsets --topic lines") == "lines:0:2\n"
    assert "readers" in tool("kafka-consumer-groups --list").split()
    tool("kafka-consumer-groups --group readers --reset-offsets --to-offset 1 --topic lines --execute")
    assert "readers lines 0 1 2 1" in " ".join(tool("kafka-consumer-groups --group readers --describe").split())
    assert "successful" in tool("kafka-consumer-groups --group readers --delete")
    tool("kafka-configs --alter --topic lines --add-config retention.ms=123456789")
    assert "retention.ms=123456789" in tool("kafka-configs --describe --topic lines")


def test_messages_from_before_kafka_0_11_are_read(version, tool, broker, read):
    if version == "3.9":
        pytest.skip("Kafka 3 ignores message.format.version")
    for magic, format_version in enumerate(["0.9.0", "0.10.2"]):
        topic, values = f"magic-{magic}", []
        tool(f"kafka-topics --create --topic {topic} --replica-assignment 0 --config message.format.version={format_version}")
        for codec in "gzip", "lz4", "none", "snappy":
            values += [f"{codec} {number} {'x' * 100}" for number in range(10)]
            fill(broker, topic, values[-10:], {"compression.type": codec})
        assert (broker.folder.parent / f"broker-0/log/{topic}-0/{0:020}.log").read_bytes()[16] == magic
        assert tool(f"kafka-console-consumer --topic {topic} --partition 0 --offset 3 --max-messages 37").splitlines() == values[3:]
        assert read(topic) == values


def test_a_throttled_query_reads_a_backlog_of_large_batches(version, tool, broker, read):
    if version == "2.4":
        pytest.skip("clients can set quotas from Kafka 2.6 on")
    tool("kafka-configs --alter --client slow --add-config consumer_byte_rate=100000")
    tool("kafka-topics --create --topic backlog --replica-assignment 0,0,0")
    values = [f"{number:08}{'x' * 1000}" for number in range(600)]
    fill(broker, "backlog", values, {"batch.size": 20_000})
    began = time.monotonic()
    assert read("backlog", {"kafka.client.id": "slow", "kafka.max.partition.fetch.bytes": "1000"}) == values
    assert time.monotonic() - began > 2, "the quota had no effect"


def test_the_clients_own_tests_pass(version, broker):
    # Offsets in a transaction are fenced by the group's generation from Kafka 2.5 on (KIP-447).
    skipped = ["--skip", "read_process_write"] if version == "2.4" else []
    run_cases(broker, "transactions::", "reading::", "consuming::", "--skip", "other_clients", *skipped)
