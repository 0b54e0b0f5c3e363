"""ACLs with the controller on a node of its own, beside Apache Kafka too, and as an operator meets them."""
import struct

import pytest
from authorization.secured import EVERY_ACL, UserConnection, acl, add_sasl_listeners, grant, secured, start
from confluent_kafka import Consumer, KafkaError, Producer
from differential import steps
from differential.session import Session, error_codes
from differential.wire import CLOSED, Connection
from nodes import Cluster, wait_for

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

USERS = ["alice", "bob"]
QUORUM = {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]}


@pytest.mark.parametrize("apache", [(), pytest.param([1], marks=pytest.mark.wide), pytest.param([2], marks=pytest.mark.wide)],
                         ids=["andiron", "apache controller", "apache broker"])
def test_the_controller_authorizes_the_client_of_a_forwarded_request(apache, binary, tmp_path, request):
    cluster = Cluster(binary, tmp_path, ["controller", "broker"], {"default.replication.factor": 1}, apache)
    request.addfinalizer(cluster.kill)
    controller, broker = cluster.nodes.values()
    direct, address = add_sasl_listeners(controller, ["other"])["controller"], add_sasl_listeners(broker, USERS)["broker"]
    # Every denial is the controller's, and for the controller the broker has ClusterAction only.
    broker.properties["super.users"] += ";User:alice;User:bob"
    controller.properties["super.users"] = "User:other"
    start(controller, direct)
    rights = [acl("alice", "Create", "Topic", "*", host="127.0.0.2"), acl("alice", "Alter", "Cluster", "kafka-cluster", host="127.0.0.2"),
              acl("ANONYMOUS", "ClusterAction", "Cluster", "kafka-cluster")]
    Session(UserConnection(direct, "other"), {}, "setup").until("CreateAcls", 3, {"Creations": rights})
    cluster.start()

    def errors(user, source):
        connection, name = UserConnection(address, user, source), f"{user}-{source}"
        connection.call("Metadata", 4, {"Topics": [{"Name": f"auto-{name}"}]})
        requests = [("CreateTopics", 4, steps.new_topic(name)), ("DescribeQuorum", 2, QUORUM),
                    ("CreateAcls", 3, {"Creations": [acl(user, "Read", "Group", name), acl(user, "Read", "Group", "deleted")]}),
                    ("DeleteAcls", 3, {"Filters": [{**EVERY_ACL, "ResourceNameFilter": "deleted"}]})]
        return error_codes([connection.call(*one) for one in requests])

    assert errors("bob", "127.0.0.2") == errors("alice", "127.0.0.1") == [29, 31, 31, 31, 31]
    assert errors("alice", "127.0.0.2") == []

    admin = Session(Connection(broker.bootstrap), {}, "check")
    admin.until("DescribeAcls", 3, {**EVERY_ACL, "ResourceTypeFilter": 3},
                lambda response: [resource["ResourceName"] for resource in response["Resources"]] == ["alice-127.0.0.2"])
    assert set(cluster.admin().list_topics(timeout=60).topics) == {"alice-127.0.0.2", "auto-alice-127.0.0.2"}


def test_a_controller_serves_only_super_users_until_it_has_the_acls(binary, tmp_path, request):
    cluster = Cluster(binary, tmp_path, ["controller"] * 2, {"allow.everyone.if.no.acl.found": "true"})
    request.addfinalizer(cluster.kill)
    first, second = cluster.nodes.values()
    address = add_sasl_listeners(first, USERS)["controller"]
    start(first, address)

    assert UserConnection(address, "alice").call("DescribeAcls", 3, EVERY_ACL) == CLOSED
    assert Connection(first.controller).call("DescribeAcls", 3, EVERY_ACL)["ErrorCode"] == 0

    start(second, second.controller)
    as_alice = Session(UserConnection(address, "alice"), {}, "alice")
    assert as_alice.until("DescribeAcls", 3, EVERY_ACL, lambda response: response != CLOSED)["ErrorCode"] == 0


def test_forwarding_to_the_registry_needs_cluster_action(binary, tmp_path):
    forwarded = struct.pack(">hhih3sh9shi", 32001, 0, 1, 3, b"GET", 9, b"/subjects", 0, 0)
    with secured(binary, tmp_path, USERS) as (runner, connect):
        grant(Session(runner.connection, {}, "setup"), acl("alice", "ClusterAction", "Cluster", "kafka-cluster"))
        for connection in map(connect, USERS):
            connection.call("ApiVersions", 0, {})
            connection.socket.sendall(struct.pack(">i", len(forwarded)) + forwarded)
        assert [bool(connect(user).input.read(4)) for user in USERS] == [True, False]


def test_rights_given_with_kafka_acls_hold_after_a_crash_and_denials_are_logged(binary, tmp_path, request):
    cluster = Cluster(binary, tmp_path, ["broker,controller"], {"default.replication.factor": 1, "offsets.topic.replication.factor": 1})
    request.addfinalizer(cluster.kill)
    node = cluster.nodes[1]
    address = add_sasl_listeners(node, USERS)["broker"]
    cluster.start()
    cluster.tool("kafka-acls", "--add", "--allow-principal", "User:alice", "--producer", "--topic", "orders")
    cluster.tool("kafka-acls", "--add", "--allow-principal", "User:bob", "--consumer", "--topic", "orders", "--group", "billing")
    node.kill()
    cluster.start()

    def login(user):
        return {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user,
                "sasl.password": "secret"}

    errors = []
    for user in USERS:
        producer = Producer({**login(user), "enable.idempotence": user == "alice"})
        producer.produce("orders", user, on_delivery=lambda error, _: errors.append(error and error.code()))
        producer.flush(60)
    assert errors == [None, KafkaError.TOPIC_AUTHORIZATION_FAILED]

    consumer = Consumer({**login("bob"), "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"alice"
    consumer.close()

    UserConnection(address, "bob").call("DescribeGroups", 5, {"Groups": ["two\nlines"] * 1000})
    wait_for("the log", lambda: "further denials of this second are not logged" in node.output())
    assert 0 < node.output().count(r"Group:LITERAL:two\nlines") <= 100
    assert ("Principal = User:bob is Denied operation = WRITE from host = 127.0.0.1 on resource = Topic:LITERAL:orders for request = Produce"
            in node.output())
