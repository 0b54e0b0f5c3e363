"""A node with an authorizer. Its plain listeners are for the super user, two more for SASL/PLAIN users."""
import contextlib
import functools
import socket

from differential import steps
from differential.session import NODE
from differential.suite import SETTINGS, Runner
from differential.wire import Connection
from nodes import Node
from readiness import probe_kafka, wait_until_ready
from server import free_ports

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:other; User:ANONYMOUS"}
RESOURCES = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5}
OPERATIONS = {name: code for code, name in enumerate(
    "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite".split(), 2)}
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
EVERY_ACL = {"ResourceTypeFilter": ANY, "ResourceNameFilter": None, "PatternTypeFilter": ANY, "PrincipalFilter": None, "HostFilter": None,
             "Operation": ANY, "PermissionType": ANY}


def acl(user, operation, resource, name, pattern=LITERAL, permission=ALLOW, host="*"):
    return {"ResourceType": RESOURCES[resource], "ResourceName": name, "ResourcePatternType": pattern, "Principal": f"User:{user}", "Host": host,
            "Operation": OPERATIONS[operation], "PermissionType": permission}


def grant(session, *acls):
    session.succeed("CreateAcls", 3, {"Creations": list(acls)})
    steps.await_metadata(session)


class UserConnection(Connection):
    def __init__(self, address, user, source="127.0.0.1"):
        super().__init__(address)
        self.user, self.source = user, source

    def call(self, api, version, body):
        if not self.socket:
            self.socket = socket.create_connection(self.address, 60, (self.source, 0))
            self.input = self.socket.makefile("rb")
            super().call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
            assert super().call("SaslAuthenticate", 1, {"AuthBytes": f"\0{self.user}\0secret".encode()})["ErrorCode"] == 0
        return super().call(api, version, body)


def add_sasl_listeners(node, users):
    """Returns the address of the new listener for each of the node's roles."""
    roles = node.properties["process.roles"].split(",")
    addresses = {role: f"127.0.0.1:{port}" for role, port in zip(roles, free_ports(len(roles)))}
    passwords = " ".join(f'user_{user}="secret"' for user in users)
    module = f"org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};"
    for role, address in addresses.items():
        node.properties["listeners"] += f",SASL{role.upper()}://{address}"
        node.properties[f"listener.name.sasl{role}.plain.sasl.jaas.config"] = module
    node.properties.update({
        **AUTHORIZER, "sasl.enabled.mechanisms": "PLAIN", "schema.registry.listeners": "",
        "controller.listener.names": "CONTROLLER" + ",SASLCONTROLLER" * ("controller" in roles),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASLBROKER:SASL_PLAINTEXT,SASLCONTROLLER:SASL_PLAINTEXT"})
    return addresses


def wait_for_listener(node, address):
    port = int(address.rsplit(":", 1)[1])
    wait_until_ready(node.process, lambda: probe_kafka(port), 240)


def start(node, address, *format_options):
    node.format(*format_options)
    node.start()
    wait_for_listener(node, address)


@contextlib.contextmanager
def secured(binary, folder, users, settings=()):
    """Yields the super user's runner, and a function from a user and a role to a connection. Without `binary` it is Apache Kafka."""
    node = Node(binary, folder / "node", NODE, "broker,controller", "127.0.0.1")
    addresses = add_sasl_listeners(node, users)
    node.properties.update({
        **SETTINGS, **dict(settings), "andiron.fsync": "false", "controller.quorum.bootstrap.servers": node.controller,
        "offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1})
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: node.is_running() and node.kill())
        start(node, node.bootstrap, "--standalone")
        for address in addresses.values():
            wait_for_listener(node, address)

        @functools.cache
        def connect(user, role="broker"):
            return stack.enter_context(contextlib.closing(UserConnection(addresses[role], user)))

        yield Runner(node), connect
    assert "panicked" not in node.output()
