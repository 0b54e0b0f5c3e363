"""Three nodes with mutual TLS, SCRAM and ACLs. test_cluster_faults.py kills such nodes, and test_migration.py replaces Kafka's."""
import contextlib
import shutil

import pytest
from login.exchange import Exchange, scram
from nodes import wait_for
from secured import SecuredCluster, password, scram_login
from test_cluster_faults import checked_load

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

TOPIC_AUTHORIZATION_FAILED = 29


def connect(cluster, address):
    return contextlib.closing(Exchange(address, tls=cluster.ca.context(cluster.client_certificate)))


def may_create(exchange, topic):
    """A broker forwards this request with the principal, so the active controller decides."""
    request = {"Topics": [{"Name": topic, "NumPartitions": 1, "ReplicationFactor": 1}], "ValidateOnly": True}
    return {0: True, TOPIC_AUTHORIZATION_FAILED: False}[exchange.call("CreateTopics", 7, request)["Topics"][0]["ErrorCode"]]


def may_describe(exchange, topic):
    request = {"Topics": [{"Name": topic}], "AllowAutoTopicCreation": False}
    return exchange.call("Metadata", 12, request)["Topics"][0]["ErrorCode"] != TOPIC_AUTHORIZATION_FAILED


class Users:
    """Each user may use the topics that begin with its name, except for one that is denied."""

    def __init__(self, cluster):
        self.cluster, self.names, self.deleted = cluster, [], []
        self.brokers = [node for node in cluster.nodes.values() if node.is_broker]

    def add(self):
        name = f"user{len(self.names + self.deleted)}"
        self.cluster.allow(name, "--operation=All", f"--topic={name}-", "--resource-pattern-type=prefixed")
        self.cluster.tool("kafka-acls", "--add", f"--deny-principal=User:{name}", "--operation=All", f"--topic={name}-denied")
        self.cluster.tool("kafka-configs", "--alter", f"--user={name}", f"--add-config=SCRAM-SHA-512=[password={password(name)}]")
        self.names.append(name)
        wait_for("the new user", lambda: all(self.logins(name)))

    def delete(self, name):
        self.cluster.tool("kafka-configs", "--alter", f"--user={name}", "--delete-config=SCRAM-SHA-512")
        self.deleted.append(name)
        wait_for("the deletion of a user", lambda: not any(self.logins(name)))

    def logins(self, name, secret=None):
        for node in self.brokers:
            with connect(self.cluster, node.bootstrap) as exchange:
                yield exchange.logs_in(scram(name, secret, bits=512))

    def check(self):
        assert not any(self.logins(self.names[0], "wrong"))
        assert not [name for name in self.deleted if any(self.logins(name))]
        for node in self.brokers:
            for name in self.names:
                with connect(self.cluster, node.bootstrap) as exchange:
                    exchange.perform(scram(name, bits=512))
                    for topic, allowed in {f"{name}-own": True, f"{name}-denied": False, "plain": False}.items():
                        assert may_describe(exchange, topic) == may_create(exchange, topic) == allowed, (node.id, name, topic)


def renew(cluster, node):
    """One listener gets another file, and the file of the other is overwritten. Returns a check that both serve the new certificate."""
    certificate = cluster.ca.issue(f"CN=node,OU={node.id}")
    key = "ssl.keystore.location"
    new = certificate.keystore("PKCS12")[key]
    same = shutil.copy(new, node.properties[f"listener.name.controller.{key}"])

    def is_served(address):
        with connect(cluster, address) as exchange:
            return exchange.socket.getpeercert(binary_form=True) == certificate.der

    for listener, address, path in ("BROKER", node.bootstrap, new), ("CONTROLLER", node.controller, same):
        cluster.tool("kafka-configs", "--alter", f"--broker={node.id}", f"--add-config=listener.name.{listener.lower()}.{key}={path}")
        wait_for(f"the new certificate of {listener}", lambda address=address: is_served(address))
    return lambda: is_served(node.bootstrap) and is_served(node.controller)


def test_certificates_are_renewed_under_load(new_cluster, apache):
    cluster = new_cluster(SecuredCluster, apache=(1, 2, 3) if apache else ())
    for node in cluster.nodes.values():
        node.properties["listener.name.controller.ssl.keystore.location"] = shutil.copy(node.properties["ssl.keystore.location"], node.folder)
    users = Users(cluster.start())
    users.add()

    with checked_load(cluster, "renewal of certificates") as progress:
        with connect(cluster, cluster.nodes[1].bootstrap) as earlier:
            earlier.perform(scram("app", bits=512))
            renewed = [renew(cluster, node) for node in cluster.nodes.values()]
            assert may_describe(earlier, "plain"), "an open connection stays open"
        progress()

        # Only new connections between the nodes use the new certificates.
        cluster.active_controller().stop()
        cluster.start()
        assert all(is_served() for is_served in renewed)
        users.check()

    with connect(cluster, cluster.active_controller().controller) as exchange:
        assert not may_create(exchange, "other"), "a client's certificate gives no rights on the controller listener"


@pytest.mark.parametrize("roles", [["broker,controller"] * 3, pytest.param(["controller"] * 3 + ["broker"], marks=pytest.mark.wide)])
def test_controllers_log_in_to_each_other_with_scram(new_cluster, roles):
    """They need the users before they have a quorum: first from `kafka-storage format`, later from their logs."""
    cluster = new_cluster(SecuredCluster, roles=roles)
    cluster.set("listener.security.protocol.map", "BROKER:SASL_SSL,CONTROLLER:SASL_SSL")
    cluster.set("sasl.mechanism.controller.protocol", "SCRAM-SHA-512")
    cluster.set("listener.name.controller.scram-sha-512.sasl.jaas.config", scram_login("node")["sasl.jaas.config"])
    users = Users(cluster.start())
    users.add()
    users.delete("app")
    cluster.client = cluster.client_of("admin")

    cluster.kill()
    cluster.start()
    users.check()
    with connect(cluster, cluster.active_controller().controller) as exchange:
        assert "invalid credentials" in str(exchange.run(scram("app", bits=512))), "a deleted user of the format command stays deleted"
