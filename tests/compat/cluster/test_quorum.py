"""The controller quorum in real processes: its forms, its growth, snapshots, and voters that must be refused."""
import re
import shutil
import subprocess

import pytest
from cluster_records import VALUES, read, refusal, write
from nodes import wait_for

pytestmark = pytest.mark.kafka

VOTERS = "controller.quorum.voters"


def use_bootstrap_servers(cluster):
    for properties in [cluster.settings, *(node.properties for node in cluster.nodes.values())]:
        del properties[VOTERS]
    cluster.set("controller.quorum.bootstrap.servers", ",".join(node.controller for node in cluster.nodes.values()))


def voters(cluster):
    """Node id -> directory id."""
    rows = map(str.split, cluster.tool("kafka-metadata-quorum", "describe", "--replication").splitlines()[1:])
    return {int(row[0]): row[1] for row in rows if row[-1] != "Observer"}


def add_controller(cluster, node):
    cluster.tool("kafka-metadata-quorum", "--command-config", node.config(), "add-controller")


def test_the_disk_of_an_initial_controller_is_replaced(new_cluster):
    cluster = new_cluster()
    use_bootstrap_servers(cluster)
    directories = {number: f"{number}jtJUBfaRYS1fqhWubkuTg" for number in cluster.nodes}
    for node in cluster.nodes.values():
        node.format("--initial-controllers", ",".join(f"{n}@{cluster.nodes[n].controller}:{d}" for n, d in directories.items()))
    cluster.start().create("orders")
    node = cluster.active_controller()
    assert node.stop() == 0
    shutil.rmtree(node.log_dir)
    node.format("--no-initial-controllers")
    assert voters(cluster.start()) == directories
    cluster.tool("kafka-metadata-quorum", "remove-controller", "-i", node.id, "-d", directories[node.id])
    add_controller(cluster, node)
    assert f"directory.id={voters(cluster)[node.id]}" in (node.log_dir / "meta.properties").read_text()


@pytest.mark.parametrize("way", ["longer list", "dynamic quorum"])
def test_the_only_static_voter_becomes_one_of_three(new_cluster, way):
    cluster = new_cluster(settings={"default.replication.factor": 1, "min.insync.replicas": 1})
    first, *others = cluster.nodes.values()
    first.properties[VOTERS] = f"1@{first.controller}"
    first.format()
    first.start()
    cluster.create("orders")
    assert not write(cluster.bootstrap, "orders")
    if way == "longer list":
        assert first.stop() == 0
        first.properties[VOTERS] = cluster.settings[VOTERS]
        first.start()
        wait_for("the first node's listeners", lambda: first.output().count(" starting ") == 2)
        cluster.start()
    else:
        cluster.tool("kafka-features", "upgrade", "--feature", "kraft.version=1")
        use_bootstrap_servers(cluster)
        for node in others:
            node.format("--no-initial-controllers")
        cluster.start()
        for node in others:
            add_controller(cluster, node)
    cluster.reassign("orders", [[1, 2, 3]])
    first.kill()
    assert voters(cluster).keys() == {1, 2, 3}
    assert read(cluster.bootstrap, "orders") == VALUES


def test_a_new_broker_starts_from_a_snapshot_when_the_log_is_deleted(new_cluster):
    cluster = new_cluster(roles=["controller", "broker"], settings={
        "metadata.log.max.record.bytes.between.snapshots": 1, "metadata.log.segment.ms": 1, "metadata.max.retention.bytes": 1,
        "controller.quorum.fetch.snapshot.max.bytes": 200, "log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}).start()
    controller, topics = cluster.nodes[1], []

    def is_deleted():
        topics.append(f"topic-{len(topics)}")
        cluster.create(topics[-1], replication_factor=1)
        return not (controller.log_dir / f"__cluster_metadata-0/{0:020}.log").exists()

    wait_for("the deletion of the first segment", is_deleted)
    controller.kill()
    new = cluster.add()
    cluster.start().wait_until_in_sync(*topics)
    assert "metadata snapshot fetched" in new.output()


def test_every_controller_takes_admin_requests_and_refuses_a_twin(new_cluster):
    cluster = new_cluster().start()
    for node in list(cluster.nodes.values()):
        words = [cluster.binary, "kafka-configs", "--bootstrap-controller", node.controller, "--entity-type", "brokers", "--entity-default"]
        subprocess.run([*words, "--alter", "--add-config", f"max.connections=100{node.id}"], check=True)
        assert f"max.connections=100{node.id}" in subprocess.check_output([*words, "--describe"], text=True)
        twin = cluster.add("broker,controller")
        twin.properties["node.id"] = node.id
        twin.format()
        assert f"node.id={node.id} is in use" in refusal(twin)
    assert [node.id for node in cluster.running()] == [1, 2, 3]
    assert [node.stop() for node in cluster.running()] == [0, 0, 0]
    node.properties[VOTERS] = f"{node.id}@{node.controller}"
    assert re.match(rf"{VOTERS} lists only this node.*\[1, 2, 3\]", refusal(node))
    node.properties.update({VOTERS: cluster.settings[VOTERS], "initial.broker.registration.timeout.ms": 100})
    assert f"start a majority of the controllers, or correct {VOTERS}" in refusal(node)


def test_an_unformatted_node_with_one_bootstrap_server_founds_no_cluster(new_cluster):
    cluster = new_cluster()
    use_bootstrap_servers(cluster)
    node = cluster.nodes[2]
    assert "--standalone|--initial-controllers" in refusal(node)
    node.properties["controller.quorum.bootstrap.servers"] = cluster.nodes[1].controller
    assert "check that its disk is mounted" in refusal(node)
