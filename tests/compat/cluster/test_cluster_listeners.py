"""Nodes with several listeners find the right one of each other."""
import socket

import pytest
from cluster_records import VALUES, read, write
from nodes import free_ports, wait_for

pytestmark = pytest.mark.kafka


def test_a_separate_controller_compares_logs_through_a_listener_that_it_can_reach(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings={"controller.listener.names": "controller,Admin"})
    cluster.set("listener.security.protocol.map", "outer:PLAINTEXT,Inner:PLAINTEXT,CONTROLLER:PLAINTEXT,admin:PLAINTEXT")
    controller, *brokers = cluster.nodes.values()
    admin, *outer = free_ports(3)
    controller.properties["listeners"] = f"admin://127.0.0.1:{admin},Controller://{controller.controller}"
    with socket.socket() as first, socket.socket() as second:
        for node, name, port, closed in zip(brokers, ["inner", "INNER"], outer, [first, second], strict=True):
            closed.bind(("127.0.0.1", 0))
            node.properties.update({
                "listeners": f"OUTER://127.0.0.1:{port},{name}://{node.bootstrap}", "inter.broker.listener.name": "Inner",
                "advertised.listeners": f"outer://127.0.0.1:{closed.getsockname()[1]},{name}://{node.bootstrap}"})
        cluster.start().create("orders", replica_assignment=[[2, 3]])
        assert not write(cluster.bootstrap, "orders")

        for node in brokers:
            node.kill()
        cluster.start()
        assert read(cluster.bootstrap, "orders") == VALUES


def test_clients_at_the_connection_limit_do_not_keep_a_follower_out(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"])
    cluster.set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INNER:PLAINTEXT,CONTROLLER:PLAINTEXT")
    _, leader, follower = cluster.nodes.values()
    for node, port in zip([leader, follower], free_ports(2), strict=True):
        node.properties.update({"listeners": f"PLAINTEXT://{node.bootstrap},inner://127.0.0.1:{port}", "inter.broker.listener.name": "inner"})
    cluster.start().create("orders", replica_assignment=[[2, 3]])
    cluster.tool("kafka-configs", "--alter", "--entity-type", "brokers", "--entity-name", 2, "--add-config", "max.connections=0")

    follower.stop()
    follower.start()
    wait_for("the follower to join", lambda: len(cluster.admin(follower).list_topics(timeout=5).topics["orders"].partitions[0].isrs) == 2)
