"""Host names that lead to another node for a while, as after pods have swapped their addresses."""
import socket

import pytest
from cluster_records import VALUES, read, write
from namespaces import run_or_skip
from nodes import wait_for

pytestmark = pytest.mark.kafka

PRIVATE_MOUNTS = "unshare --map-root-user --mount"


def test_nodes_wait_until_their_names_follow_and_then_reach_each_other(new_cluster, tmp_path):
    run_or_skip(f"{PRIVATE_MOUNTS} mount --bind /etc/hosts /etc/hosts")
    cluster, hosts = new_cluster(host="127.0.0.1{id}"), tmp_path / "hosts"

    def assign(*owners):
        names = "".join(f"127.0.0.1{owner} node{number}.test\n" for number, owner in enumerate(owners, 1))
        # Written in place, so that no lookup finds the file empty and asks DNS.
        with open(hosts, "r+") as file:
            file.write(f"127.0.0.1 localhost {socket.gethostname()}\n{names}")

    hosts.touch()
    assign(1, 3, 2)
    port = cluster.nodes[1].controller.split(":")[1]
    cluster.set("controller.quorum.voters", ",".join(f"{number}@node{number}.test:{port}" for number in cluster.nodes))
    for node in cluster.nodes.values():
        node.properties["listeners"] = f"PLAINTEXT://{node.bootstrap},CONTROLLER://127.0.0.1{node.id}:{port}"
        node.prefix = [*PRIVATE_MOUNTS.split(), "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
        node.format()
    first, second, third = cluster.nodes.values()
    first.start()
    second.start()
    wait_for("the listener of node 2", lambda: " starting " in second.output())
    third.start()
    wait_for("the warning", lambda: f"node3.test:{port} is the cluster's address of this node" in third.output())

    assign(1, 2, 3)
    cluster.start().create("orders")
    first.kill()
    assert not write(cluster.bootstrap, "orders")
    assert read(cluster.bootstrap, "orders") == VALUES
