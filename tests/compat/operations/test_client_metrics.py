"""Client metrics (KIP-714): what the clients of C, Java and Go push appears in /metrics."""
import subprocess

import pytest
from confluent_kafka import Producer
from fetch import debian_packages
from monitoring import LISTENERS, ODD_GROUP, get, new_url, scrape, subscribe
from nodes import wait_for
from peers import tool_command
from test_other_languages import franz_go, ran  # noqa: F401

pytestmark = pytest.mark.kafka


@pytest.fixture
def node(binary, start):
    url = new_url()
    server = start(overrides=[f"{LISTENERS}={url}", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"])
    server.url = url
    subscribe(binary, server.bootstrap)
    yield server

    text, promtool = get(f"{url}/metrics")[1], debian_packages("prometheus", "prometheus") / "usr/bin/promtool"
    checked = subprocess.run([promtool, "check", "metrics"], input=text, capture_output=True, text=True)
    # Java's names have units such as `ns`, which promtool advises against.
    assert [line for line in checked.stderr.splitlines() if not (line.startswith("kafka_client_") and "unit" in line)] == []
    assert set(scrape(url)("andiron_client_metrics_dropped_points_total")) == {0}
    assert scrape(url)("andiron_client_metrics_refused_pushes_total", error="INVALID_RECORD") == []


def test_librdkafka_pushes_until_the_last_subscription_is_deleted(binary, node):
    errors = []
    producer = Producer({"bootstrap.servers": node.bootstrap, "client.id": ODD_GROUP, "error_cb": errors.append})

    def send_and_scrape(name, **labels):
        producer.produce("orders", b"order")
        assert producer.flush(60) == 0
        return scrape(node.url)(name, **labels)

    wait_for("the latency", lambda: any(send_and_scrape("kafka_client_producer_node_request_latency_max", node_id=1)))
    assert send_and_scrape("kafka_client_producer_connection_creation_total", client_id=r'a \"b\"\\c\nd{é}')

    subprocess.run([binary, "kafka-client-metrics", "--bootstrap-server", node.bootstrap, "--delete", "--name", "all"], check=True)
    wait_for("the end of the series", lambda: send_and_scrape("andiron_client_metrics_series") == [0])
    assert errors == []


@pytest.mark.usefixtures("java")
def test_the_deltas_of_javas_producer_add_up_to_its_records(node):
    def has_counted(total):
        values = scrape(node.url)
        # A push that comes a millisecond early is refused, and its deltas are lost.
        is_incomplete = values("andiron_client_metrics_refused_pushes_total", error="THROTTLING_QUOTA_EXCEEDED")
        return any(count == total or is_incomplete for count in values("kafka_client_producer_topic_record_send_total", topic="orders"))

    # Encoding the first push can outlast the tool's short timeout, after which the client waits five minutes.
    words = ["--bootstrap-server", node.bootstrap, "--topic", "orders", "--request-timeout-ms", 60_000]
    command = tool_command("org.apache.kafka.tools.ConsoleProducer", *words)
    with subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as producer:
        for total in 3, 6:
            print("a\nb\nc", file=producer.stdin, flush=True)
            wait_for("the count", lambda total=total: has_counted(total))
    assert producer.returncode == 0


@pytest.mark.wide
def test_franz_go_pushes(node, franz_go):  # noqa: F811
    ran(franz_go, "groups", node.bootstrap)
    assert scrape(node.url)("kafka_client_producer_connection_creation_total")
