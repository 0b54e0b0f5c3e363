"""Three nodes with mutual TLS, SCRAM and ACLs. test_cluster_faults.py kills such nodes, and test_migration.py replaces Kafka's."""
import shutil

import pytest
from cluster_load import checked_load
from cluster_users import Users, connect, may_create, may_describe
from login.exchange import scram
from nodes import wait_for
from secured import SecuredCluster, scram_login

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]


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
