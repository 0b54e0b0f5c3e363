"""SCRAM users with ACLs, whose logins and rights are checked on every broker of a secured cluster."""
import contextlib

from login.exchange import Exchange, scram
from nodes import wait_for
from secured import password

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
