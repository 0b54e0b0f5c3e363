"""`andiron serve --from-env` outside the image. test_image.py runs it inside."""
import os
import pathlib
import re
import socket
import subprocess

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from image.round_trip import round_trip
from namespaces import only_loopback
from nodes import wait_for
from server import free_port

pytestmark = pytest.mark.kafka

ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "localhost:1", "KAFKA_LISTENERS": "PLAINTEXT://localhost:0"}
SASL = {**ZOOKEEPER, "KAFKA_LISTENERS": "SASL_PLAINTEXT://localhost:0", "KAFKA_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT"}
SECRET = 'hunter2"\\=]'


class Server:
    def __init__(self, binary, folder, variables, arguments):
        self.file = folder / "andiron.log"
        defaults = {"PATH": os.environ["PATH"], "KAFKA_ANDIRON_HTTP_LISTENERS": "", "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1"}
        with open(self.file, "w") as log:
            self.process = subprocess.Popen([binary, "serve", *arguments], cwd=folder, env={**defaults, **variables}, stdout=log, stderr=log)
        ready = "Kafka Server started" if "--from-env" in arguments else "Data folder"
        wait_for("the start", lambda: ready in self.log() or self.process.poll() is not None)

    def log(self):
        return self.file.read_text()

    def client(self):
        assert self.process.poll() is None, self.log()
        return {"bootstrap.servers": re.search(r"PLAINTEXT listens on (\S+)", self.log())[1]}

    def login(self, mechanism, user, password):
        return {**self.client(), "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}

    def stop(self):
        self.process.terminate()
        return self.process.wait(60)


@pytest.fixture
def serve(binary, tmp_path):
    servers = []

    def start(variables, *arguments, from_env=True):
        servers.append(Server(binary, tmp_path, variables, ["--from-env", *arguments] if from_env else arguments))
        return servers[-1]

    yield start
    for server in servers:
        server.stop()
        assert not re.search("hunter2|storedKey|panicked", server.log())


def test_zookeeper_settings_give_a_single_node_that_keeps_its_records(serve):
    variables = {**ZOOKEEPER, "KAFKA_BROKER_ID": "-1", "KAFKA_CREATE_TOPICS": "a:3:1, b:1:1:compact", "KAFKA_UNHEARD_OF": "1"}
    for records in [1, 2]:
        server = serve(variables)
        assert round_trip(server.client()) == records
        admin = AdminClient(server.client())
        assert len(admin.list_topics(timeout=60).topics["a"].partitions) == 3
        [configs] = admin.describe_configs([ConfigResource("topic", "b")]).values()
        assert configs.result()["cleanup.policy"].value == "compact"

        assert "starts as a single node" in server.log() and not re.search("Spark Connect|Schema Registry|ERROR", server.log())
        assert server.stop() == 0
    assert "but CLUSTER_ID is other" in serve({**variables, "CLUSTER_ID": "other"}).log()


@pytest.mark.parametrize("variables, line", [
    ({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:1"}, "listeners=PLAINTEXT://0.0.0.0:1,CONTROLLER://localhost:0"),
    ({"KAFKA_ADVERTISED_HOST_NAME": "kafka", "KAFKA_ADVERTISED_PORT": "1"}, "advertised.listeners=PLAINTEXT://kafka:1"),
    ({"HOSTNAME_COMMAND": "echo a", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://_{HOSTNAME_COMMAND}:1"}, "advertised.listeners=PLAINTEXT://a:1"),
    ({"KAFKA_PORT": "tcp://kafka:1", "KAFKA_SERVICE_PORT_TLS": "1"}, "advertised.listeners=PLAINTEXT://localhost:9092"),
    ({**ZOOKEEPER, "KAFKA_BROKER_ID": "2", "ANDIRON_SINGLE_NODE": "true"}, "node.id=2"),
    ({**ZOOKEEPER, "KAFKA_ZOOKEEPER_SSL_CLIENT_ENABLE": "true"}, "spark.connect.grpc.binding.port="),
    ({"KAFKA_CFG_LISTENERS": "A_B://:1", "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "A_B:PLAINTEXT",
      "KAFKA_CFG_LISTENER_NAME_A_B_MAX_CONNECTIONS": "5"}, "listener.name.a_b.max.connections=5"),
])
def test_written_settings(serve, tmp_path, variables, line):
    server = serve(variables, "--write-config", "first")
    assert server.stop() == 0, server.log()
    assert line in (tmp_path / "first").read_text().splitlines()
    assert (tmp_path / "first").stat().st_mode & 0o777 == 0o600

    serve(variables, "first", "--write-config", "second")
    assert (tmp_path / "second").read_text() == (tmp_path / "first").read_text()


@pytest.mark.parametrize("name, value, reason", [
    ("KAFKA_BROKER_ID", "2", "several brokers"),
    ("KAFKA_CFG_DEFAULT_REPLICATION_FACTOR", "3", "several brokers"),
    ("KAFKA_CLIENT_PASSWORDS", SECRET, "no listener has SASL"),
    ("KAFKA_CLIENT_PASSWORDS", f"{SECRET},{SECRET}", "has 2 passwords"),
    ("KAFKA_CLIENT_PASSWORDS_FILE", SECRET, "cannot read"),
    ("KAFKA_OPTS_FILE", "options", "not supported"),
    ("KAFKA_SSL_KEYSTORE_FILENAME", "node.jks", "no listener has TLS"),
    ("KAFKA_TLS_PLAINTEXT_CLIENT_AUTH", "required", "this name and TLS"),
    ("KAFKA_SECURITY_PROTOCOL", "SSL", "this protocol"),
    ("ALLOW_PLAINTEXT_LISTENER", "no", "TLS or SASL"),
    ("KAFKA_AUTHORISER_CLASS_NAME", SECRET, "no such setting"),
    ("KAFKA_LISTENER_NAME_OTHER_SSL_CLIENT_AUTH", "required", "no such setting or listener"),
    ("KAFKA_CREATE_TOPICS", "a:many:1", "expected NAME:PARTITIONS"),
    ("HOSTNAME_COMMAND", "false", "gave no value"),
])
def test_a_refusal_names_the_variable_and_writes_nothing(serve, tmp_path, name, value, reason):
    server = serve({**ZOOKEEPER, name: value})
    error = server.log().splitlines()[-1]
    assert server.stop() == 1 and name in error and reason in error
    assert not (tmp_path / "andiron-data").exists()


def test_data_of_a_broker_with_zookeeper_is_left_as_it_is(serve, tmp_path):
    (tmp_path / "old/orders-0").mkdir(parents=True)
    (tmp_path / "old/meta.properties").write_text("version=0\nbroker.id=1\n")
    server = serve({**ZOOKEEPER, "KAFKA_LOG_DIRS": "new,old"})
    assert server.stop() == 1 and "old holds the data of a broker with ZooKeeper" in server.log()
    assert {path.name for path in tmp_path.rglob("*")} == {"andiron.log", "old", "orders-0", "meta.properties"}


def test_every_address_is_that_of_both_families(serve):
    with only_loopback():
        if not pathlib.Path("/proc/thread-self/net/if_inet6").exists():
            pytest.skip("this machine has no IPv6")
        server = serve({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092"})
        for host in "127.0.0.1", "[::1]":
            assert len(AdminClient({"bootstrap.servers": f"{host}:9092"}).list_topics(timeout=60).brokers) == 1, server.log()


def test_only_bitnamis_users_log_in(serve, tmp_path):
    (tmp_path / "passwords").write_text(f"{SECRET},other\n")
    server = serve({**SASL, "KAFKA_CLIENT_USERS": "alice,bob", "KAFKA_CLIENT_PASSWORDS_FILE": "passwords"})
    for records, mechanism in enumerate(["PLAIN", "SCRAM-SHA-512"], 1):
        assert round_trip(server.login(mechanism, "alice", SECRET)) == records
    with pytest.raises(KafkaException):
        AdminClient(server.login("PLAIN", "user", "bitnami")).list_topics(timeout=1)


def test_an_empty_password_does_not_become_the_default(serve):
    server = serve({**SASL, "KAFKA_CLIENT_PASSWORDS": ""})
    assert server.stop() == 1 and "KAFKA_CLIENT_PASSWORDS is empty" in server.log()


def test_a_password_with_a_line_break_is_refused_before_it_is_stored(serve, tmp_path):
    server = serve({**SASL, "KAFKA_INTER_BROKER_PASSWORD": f"{SECRET}\n"})
    assert server.stop() == 1 and "KAFKA_INTER_BROKER_PASSWORD has a line break" in server.log()
    assert not list(tmp_path.rglob("meta.properties"))


def test_a_single_node_needs_no_login_of_its_own_for_transactions(serve):
    """Its account gets another random password at each start, while the stored SCRAM credential stays."""
    variables = {**SASL, "KAFKA_CLIENT_USERS": "alice", "KAFKA_CLIENT_PASSWORDS": SECRET, "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-256",
                 "KAFKA_CFG_TRANSACTION_STATE_LOG_NUM_PARTITIONS": "1"}
    assert serve(variables).stop() == 0
    client = serve(variables).login("SCRAM-SHA-256", "alice", SECRET)

    producer = Producer({**client, "transactional.id": "a"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("round-trip", "first")
    producer.commit_transaction(60)
    assert round_trip(client) == 2


def test_a_jaas_file_and_the_authorizer_of_zookeeper_apply(serve, tmp_path):
    (tmp_path / "jaas").write_text('KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required '
                                   'username="admin" password="hunter2" user_admin="hunter2" user_bob="hunter2"; };')
    server = serve({**SASL, "KAFKA_OPTS": "-Djava.security.auth.login.config=jaas", "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
                    "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN", "KAFKA_SUPER_USERS": "User:admin", "KAFKA_CREATE_TOPICS": "a:1:1",
                    "KAFKA_AUTHORIZER_CLASS_NAME": "kafka.security.authorizer.AclAuthorizer"})
    assert round_trip(server.login("PLAIN", "admin", "hunter2")) == 1
    assert "Security: CONTROLLER uses SASL_PLAINTEXT, SASL_PLAINTEXT uses SASL_PLAINTEXT; ACLs are enforced" in server.log()
    for user in ["admin", "bob"]:
        assert ("a" in AdminClient(server.login("PLAIN", user, "hunter2")).list_topics(timeout=60).topics) == (user == "admin")


@pytest.mark.parametrize("is_listed", [False, True])
def test_a_dynamic_quorum_is_formatted(serve, is_listed):
    address = f"localhost:{free_port()}"
    server = serve({"KAFKA_NODE_ID": "3", "KAFKA_LISTENERS": f"PLAINTEXT://localhost:0,CONTROLLER://{address}",
                    "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": address, "KAFKA_CLUSTER_ID": "q1Sh9_ISQia_zwGINzRvyQ",
                    "KAFKA_INITIAL_CONTROLLERS": f"3@{address}:MvDxzVmcRsaTz33bUuRU6A" if is_listed else ""})
    assert AdminClient(server.client()).list_topics(timeout=60).cluster_id == "q1Sh9_ISQia_zwGINzRvyQ"


def test_kafka_storage_resolves_the_references_of_a_written_file(serve, binary, tmp_path):
    variables = {**ZOOKEEPER, "KAFKA_LOG_DIRS": "${env:DATA}", "DATA": "data", "KAFKA_CONFIG_PROVIDERS": "env",
                 "KAFKA_CONFIG_PROVIDERS_ENV_CLASS": "org.apache.kafka.common.config.provider.EnvVarConfigProvider"}
    serve(variables, "--write-config", "file")
    subprocess.run([binary, "kafka-storage", "format", "-t", "mine", "-c", "file"], cwd=tmp_path, env=variables, check=True)
    assert AdminClient(serve(variables, "file").client()).list_topics(timeout=60).cluster_id == "mine"


def test_without_the_option_the_variables_are_named_and_ignored(serve):
    overrides = ["listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "spark.connect.grpc.binding.port=", "schema.registry.listeners=",
                 "andiron.http.listeners="]
    server = serve({"KAFKA_NODE_ID": "7", "KAFKA_TOPIC": "orders"}, *(f"--override={pair}" for pair in overrides), from_env=False)
    assert re.search("ignored without `andiron serve --from-env`: .*KAFKA_NODE_ID", server.log()) and "KAFKA_TOPIC" not in server.log()
    assert list(AdminClient(server.client()).list_topics(timeout=60).brokers) == [1]


def test_systemd_and_the_health_check_learn_of_the_start(serve, binary, tmp_path, monkeypatch):
    variables = {**ZOOKEEPER, "KAFKA_ANDIRON_HTTP_LISTENERS": f"http://localhost:{free_port()}", "NOTIFY_SOCKET": "notify"}
    assert subprocess.run([binary, "health"], env=variables).returncode == 1

    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("notify")
        serve(variables)
        assert systemd.recv(100, socket.MSG_DONTWAIT) == b"READY=1"
    assert subprocess.run([binary, "health"], env=variables).returncode == 0
