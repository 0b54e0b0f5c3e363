"""The HTTP port: its metrics as clients cause them and as Prometheus reads them, and its health checks."""
import contextlib
import json
import os
import re
import socket
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

import pytest
from busy_groups import SETTINGS, SHARE, STREAMS, busy_groups
from certificates import Authority
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from differential.wire import CLOSED, Connection
from fetch import debian_packages
from monitoring import LISTENERS, ODD_GROUP, SHIPPED, commit, get, new_url, scrape, subscribe, with_http
from nodes import wait_for
from readiness import probe_http, wait_until_ready
from server import free_port, free_ports

pytestmark = pytest.mark.kafka

HOUR = 3600


def write_hourly(bootstrap, topic, partitions=1, **settings):
    """Three records in each partition, which are 3, 2 and 1 hours old."""
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 1000, **settings})
    if "transactional.id" in settings:
        producer.init_transactions()
        producer.begin_transaction()

    producer.list_topics(topic)
    for partition in range(partitions):
        for hours in 3, 2, 1:
            producer.produce(topic, bytes(100), partition=partition, timestamp=int((time.time() - hours * HOUR) * 1000))
    assert producer.flush(60) == 0
    if "transactional.id" in settings:
        producer.commit_transaction()


def lag_hours(values, **labels):
    return [round(seconds / HOUR, 1) for seconds in values("kafka_consumergroup_group_lag_seconds", **labels)]


@pytest.fixture
def node(start):
    url = new_url()
    server = start(overrides=[f"{LISTENERS}={url}", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"])
    server.url, server.admin = url, AdminClient({"bootstrap.servers": server.bootstrap})
    server.admin.create_topics([NewTopic("orders", 4)])["orders"].result()
    return server


def test_traffic_is_counted_until_its_topic_is_deleted(node):
    write_hourly(node.bootstrap, "orders", 4)
    with contextlib.closing(Consumer({"bootstrap.servers": node.bootstrap, "group.id": "shop", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["orders"])
        assert len(consumer.consume(12, 60)) == 12
        consumer.commit(asynchronous=False)
        values = scrape(node.url)

    size = sum(path.stat().st_size for path in node.log_dir.glob("orders-*/*.log"))
    traffic = {"messagesin": 12, "bytesin": size, "bytesout": size, "failedproducerequests": 0}
    for name, expected in traffic.items():
        assert values(f"kafka_server_brokertopicmetrics_{name}_total", topic="orders") == [expected], name
    assert sum(values("kafka_log_log_size", topic="orders")) == size
    assert [values(f"kafka_log_log_log{end}offset", topic="orders") for end in ("start", "end")] == [[0] * 4, [3] * 4]
    applied = values("kafka_server_brokermetadatametrics_last_applied_record_offset")
    assert applied == values("kafka_controller_kafkacontroller_lastappliedrecordoffset") > [0]
    assert values("andiron_request_duration_seconds_count", request="CreateTopics") == [1]
    assert (values("kafka_consumergroup_members"), values("kafka_consumergroup_lag_sum")) == ([1], [0])

    node.admin.delete_topics(["orders"])["orders"].result()
    node.admin.delete_consumer_groups(["shop"])["shop"].result()
    assert not re.findall('"orders"|"shop"', get(f"{node.url}/metrics")[1])


@pytest.mark.parametrize("settings", [{}, {"compression.type": "zstd", "transactional.id": "writer"}], ids=["plain", "transaction"])
def test_lag_in_seconds_is_the_age_of_the_next_record(node, settings):
    write_hourly(node.bootstrap, "orders", 4, **settings)
    commit(node.bootstrap, "shop", "orders", 0, 1, 2, 3)
    marker = "transactional.id" in settings
    wait_for("the lag", lambda: scrape(node.url)("kafka_consumergroup_lag") == [lag + marker for lag in (3, 2, 1, 0)], 20)
    assert lag_hours(scrape(node.url)) == [3, 2, 1, 0]

    for deleted in node.admin.delete_records([TopicPartition("orders", 0, 2)]).values():
        deleted.result()
    values = scrape(node.url)
    assert lag_hours(values) == [1, 2, 1, 0]
    assert values("kafka_consumergroup_group_max_lag_seconds") == values("kafka_consumergroup_group_lag_seconds", partition=1)


def test_a_group_beyond_the_limits_is_only_counted(node):
    commit(node.bootstrap, "g" * 513, "orders", 0)
    commit(node.bootstrap, "far-ahead", "orders", 2**63 - 1, 2**63 - 1)
    values = scrape(node.url)
    assert (values("andiron_metrics_omitted_groups"), values("kafka_consumergroup_lag")) == ([1], [0, 0])


def test_schemas_and_requests_of_the_registry_are_counted(node):
    schema = {"data": json.dumps({"schema": '"string"'}).encode(), "headers": {"Content-Type": "application/json"}}
    assert [get(f"{node.registry}/subjects/{subject}/versions", **schema)[0] for subject in "ab"] == [200, 200]
    assert [get(f"{node.registry}/subjects/{subject}", method="DELETE")[0] for subject in "ac"] == [200, 404]

    values = scrape(node.url)
    assert [values(f"kafka_schema_registry_schemas_{name}", schema_type="avro") for name in ("created", "deleted")] == [[2], [1]]
    assert values("kafka_schema_registry_master_slave_role") == [1]
    assert [values("andiron_schema_registry_request_duration_seconds_count", status=status) for status in ("2xx", "4xx")] == [[3], [1]]


def test_other_paths_methods_and_sites_are_refused(node):
    url = f"{node.url}/metrics"
    assert (get(f"{node.url}/other")[0], get(url, method="POST")[0], get(url, method="HEAD")) == (404, 405, (200, ""))
    assert get(url, headers={"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"})[0] == 403


def test_https_can_require_a_client_certificate(start, tmp_path):
    authority, url = Authority(tmp_path / "ca"), f"https://127.0.0.1:{free_port()}"
    settings = {"listeners": url, "ssl.client.auth": "required", **authority.issue("CN=node").keystore(), **authority.truststore()}
    start(overrides=[f"andiron.http.{key}={value}" for key, value in settings.items()])

    assert get(f"{url}/readyz", authority.context(authority.issue("CN=prometheus")))[0] == 200
    assert get(f"{url}/readyz", authority.context())[0] is None


def test_status_shows_a_secured_node_as_far_as_the_user_may_see_it(binary, start, tmp_path):
    url, module = new_url(), "org.apache.kafka.common.security.plain.PlainLoginModule required"
    secured = f"127.0.0.1:{free_port()}"
    server = start(overrides=[
        f"{LISTENERS}={url}", f"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,SASL://{secured}", "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT", "super.users=User:ANONYMOUS;User:admin",
        f'listener.name.sasl.plain.sasl.jaas.config={module} user_admin="secret" user_guest="secret";',
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"])
    write_hourly(server.bootstrap, "orders")

    def status(user, password):
        file = tmp_path / "client.properties"
        file.write_text(f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module} username={user} password={password};')
        command = [binary, "status", "--bootstrap-server", secured, "--command-config", file]
        return subprocess.run(command, capture_output=True, text=True, timeout=60)

    assert re.search(r"Data folder.*orders +1 +3 ", status("admin", "secret").stdout, re.DOTALL)
    assert "may not describe the cluster\n\nNo topics" in status("guest", "secret").stdout
    assert "Invalid username or password" in status("admin", "wrong").stderr
    for outcome in "successful", "failed":
        assert scrape(url)(f"kafka_server_socket_server_metrics_{outcome}_authentication_total", listener="SASL") > [0]


def test_renewed_and_expired_sessions_are_counted_apart_from_logins(start):
    url, secured = new_url(), f"127.0.0.1:{free_port()}"
    start(overrides=[
        f"{LISTENERS}={url}", f"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,SASL://{secured}", "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT", "connections.max.reauth.ms=200",
        'listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="right";'])

    def logged_in(*passwords):
        connection = Connection(secured)
        for password in passwords:
            connection.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
            connection.call("SaslAuthenticate", 2, {"AuthBytes": f"\0ann\0{password}".encode()})
        return contextlib.closing(connection)

    with logged_in("right", "right"), logged_in("right", "wrong"), logged_in("right") as unrenewed:
        wait_for("the end of the session", lambda: unrenewed.call("Metadata", 12, {"Topics": []}) == CLOSED)

    expected = {"successful_authentication_total": [3], "failed_authentication_total": [0], "successful_reauthentication_total": [1],
                "failed_reauthentication_total": [1], "expired_connections_killed_count": [1]}
    prefix = "kafka_server_socket_server_metrics_"
    wait_for("the counts", lambda: all(scrape(url)(prefix + name, listener="SASL") == count for name, count in expected.items()))


def test_a_port_in_use_stops_the_start_only_if_it_was_chosen(new_cluster, start):
    cluster = new_cluster(roles=["broker,controller", "broker"])
    for node in cluster.nodes.values():
        node.properties.pop(LISTENERS, None)
    assert any("serves no metrics" in node.output() for node in cluster.start().running())

    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(RuntimeError, match="listener HTTP is in use"):
        start(overrides=[f"{LISTENERS}=http://127.0.0.1:{taken.getsockname()[1]}"])


def test_each_broker_of_one_process_has_its_own_port(start):
    ports, http = free_ports(6), free_ports(3)
    start(options=["--brokers", "3"], overrides=[f"listeners=PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}",
                                                 f"{LISTENERS}=http://127.0.0.1:{http[0]}"])
    for node_id, port in enumerate(http, 1):
        assert scrape(f"http://127.0.0.1:{port}")("andiron_node_info", node_id=node_id) == [1]


def test_a_node_that_loads_its_logs_is_live_but_not_ready(new_cluster):
    cluster = new_cluster(roles=["broker,controller"])
    [url], node = with_http(cluster), cluster.nodes[1]
    node.format()
    # Opening a named pipe blocks, as a slow disk would.
    os.mkfifo(node.log_dir / "recovery-point-offset-checkpoint")
    node.start()

    wait_for("the port", lambda: get(f"{url}/livez")[0] == 200)
    assert (get(f"{url}/readyz"), scrape(url)("andiron_ready")) == ((503, "loading logs\n"), [0])
    assert get(f"{url}/insync") == (503, "loading logs\n")


def test_a_controller_of_its_own_reports_offline_partitions_and_unclean_elections(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings={"min.insync.replicas": 1})
    urls, (_, first, second) = with_http(cluster), cluster.nodes.values()
    first.format()
    first.start()
    wait_for("the broker's port", lambda: get(f"{urls[1]}/readyz") == (503, "waiting for the controller quorum\n"))

    cluster.start().create("orders", replication_factor=2, config={"unclean.leader.election.enable": "true"})
    wait_for("readiness", lambda: all(get(f"{url}/readyz")[0] == 200 for url in urls))
    assert sorted(scrape(*urls)("kafka_server_replicamanager_leadercount")) == [0, 1]

    first.stop()
    second.stop()
    wait_for("the offline partition", lambda: scrape(urls[0])("kafka_topic_partition_leader") == [-1])
    assert scrape(urls[0])("kafka_controller_kafkacontroller_offlinepartitionscount") == [1]
    first.start()
    wait_for("the election", lambda: scrape(urls[0])("kafka_controller_controllerstats_uncleanleaderelections_total") == [1])


def test_a_broker_is_ready_before_its_replicas_are_in_sync(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings={"min.insync.replicas": 1})
    urls = with_http(cluster)
    _, first, second = cluster.nodes.values()
    cluster.start().create("orders", 2, replication_factor=2)
    first.stop()
    second.stop()

    first.start()
    wait_for("readiness", lambda: get(f"{urls[1]}/readyz")[0] == 200)
    assert get(f"{urls[1]}/insync") == (503, "replicas out of sync: 2\n")
    second.start()
    wait_for("the replicas", lambda: all(get(f"{url}/insync") == (200, "in sync\n") for url in urls))


def check_busy_groups(cluster, urls):
    """The coordinators and the three leaders each report their part, and `andiron status` collects it."""
    wait_for("the lag", lambda: scrape(*urls)("andiron_share_group_lag", group=SHARE) == [7] * 3)
    wait_for("the letters", lambda: sum(scrape(*urls)("andiron_share_dead_letters_total")) == 3)
    values = scrape(*urls)
    expected = {"group_members": [1], "group_start_offset": [1] * 3, "partition_in_flight_records": [5] * 3, "partition_acquired_records": [3] * 3}
    assert {name: values(f"andiron_share_{name}", group=SHARE) for name in expected} == expected
    assert [values("andiron_share_partition_pending_records", delivery_count=count) for count in (1, 2, 3)] == [[2] * 3, [1] * 3, []]
    for event, count in {"delivered": 7, "accepted": 2, "released": 1, "rejected": 1, "expired": 0}.items():
        assert values("andiron_share_partition_records_total", event=event) == [count] * 3
        assert sum(values("andiron_share_records_total", event=event)) == 3 * count
    assert sum(values("andiron_share_sessions")) == 3
    assert [round(seconds / HOUR) for seconds in values("andiron_share_group_lag_seconds")] == [1] * 3

    assert [values("kafka_consumergroup_members", consumergroup=group) for group in (STREAMS, SHARE)] == [[1], []]
    assert values("kafka_consumergroup_lag", consumergroup=STREAMS) == [4] * 3
    assert re.search(rf"^{SHARE} +Stable +21 +1 +15 +9  1:6 2:3 ", cluster.tool("status"), re.MULTILINE)


@contextlib.contextmanager
def prometheus(programs, folder, targets):
    """Runs the shipped configuration with other targets and shorter intervals. Yields a function that evaluates an expression."""
    config = (SHIPPED / "prometheus.yml").read_text().replace("15s", "1s").replace("- alerts.yml", f"- {SHIPPED}/alerts.yml")
    (folder / "prometheus.yml").write_text(re.sub("targets: .*", f"targets: {targets}".replace("http://", ""), config))
    port = free_port()
    address = f"127.0.0.1:{port}"

    def query(expression):
        status, body = get(f"http://{address}/api/v1/query?query={urllib.parse.quote(expression)}")
        return [float(series["value"][1]) for series in json.loads(body)["data"]["result"]] if status == 200 else None

    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}", "--log.level=warn"]
    with subprocess.Popen([programs / "prometheus", *options], cwd=folder) as process:
        try:
            wait_until_ready(process, lambda: probe_http(port, "GET", "/-/ready"))
            yield query
        finally:
            process.kill()


def test_prometheus_scrapes_three_nodes_and_alerts_when_one_stops(binary, new_cluster, tmp_path):
    programs, cluster = debian_packages("prometheus", "prometheus") / "usr/bin", new_cluster(settings=SETTINGS)
    urls = with_http(cluster)
    with prometheus(programs, tmp_path, urls) as query, contextlib.ExitStack() as members:
        cluster.start().create("orders", 3)
        subscribe(binary, cluster.bootstrap)
        write_hourly(cluster.bootstrap, "orders", 3)
        commit(cluster.bootstrap, ODD_GROUP, "orders", 0, 1, 2)
        assert lag_hours(scrape(*urls)) == [3, 2, 1]
        members.enter_context(busy_groups(cluster.bootstrap, 3))
        check_busy_groups(cluster, urls)
        client = AdminClient({"bootstrap.servers": cluster.bootstrap, "client.id": ODD_GROUP})
        wait_for("a push", lambda: client.list_topics(timeout=60) and any(scrape(*urls)("andiron_client_metrics_series")))

        subprocess.run([programs / "promtool", "check", "config", SHIPPED / "prometheus.yml"], check=True)
        for url in urls:
            subprocess.run([programs / "promtool", "check", "metrics"], input=get(f"{url}/metrics")[1].encode(), check=True)

        # Each of these series comes from one node.
        sums = {"up": 3, "kafka_brokers": 3, "kafka_broker_info": 3, "kafka_controller_kafkacontroller_activecontrollercount": 1,
                'kafka_topic_partitions{topic="orders"}': 3, 'kafka_topic_partition_current_offset{topic="orders"}': 9,
                'kafka_cluster_partition_replicascount{topic="orders"}': 9, f"kafka_consumergroup_lag{{consumergroup={json.dumps(ODD_GROUP)}}}": 6}
        wait_for("the sums", lambda: all(query(f"sum({series})") == [total] for series, total in sums.items()))
        assert query("kafka_server_raftmetrics_current_vote and on (instance) {current_state='leader'}") == [cluster.active_controller().id]
        for name in re.findall(r"\b(?:kafka|andiron)_(?!query|job|retention|tier)\w+", (SHIPPED / "alerts.yml").read_text()):
            wait_for(f"{name}, which an alert reads", lambda name=name: query(name))

        alert = 'ALERTS{alertname="AndironUnderReplicatedPartitions", alertstate="firing"}'
        assert query(alert) == []
        stopped = cluster.nodes[cluster.active_controller().id % 3 + 1]
        stopped.stop()
        wait_for("the alert", lambda: query(alert))
        status = cluster.tool("status")
        assert re.search(rf"node {stopped.id} \(lag \d+, not seen for \d+ s\)", status), status
        assert len(re.findall(r"^orders-\d +\d +\d,\d,\d +\d,\d$", status, re.MULTILINE)) == 3, status

        cluster.start()
        wait_for("the end of the alert", lambda: query(alert) == [])
        assert sum(scrape(*urls)("kafka_server_replicamanager_isrexpands_total")) >= 3


@pytest.mark.wide
def test_a_partition_that_apache_kafka_leads_has_its_lag_in_records(new_cluster, java):
    cluster = new_cluster(roles=["broker,controller", "broker"], apache=[2], settings={"min.insync.replicas": 1})
    url, _ = with_http(cluster)
    cluster.start().create("__consumer_offsets", 3, replica_assignment=[[1]] * 3)
    cluster.create("orders", 2, replica_assignment=[[1], [2]])
    write_hourly(cluster.bootstrap, "orders", 2)
    commit(cluster.bootstrap, "shop", "orders", 0, 1)

    wait_for("the lag", lambda: scrape(url)("kafka_consumergroup_lag") == [3, 2])
    assert lag_hours(scrape(url)) == [3]
