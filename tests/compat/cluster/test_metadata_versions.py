"""Clusters below and above the metadata.version that Andiron formats with."""
import re
import subprocess

import pytest
from nodes import wait_for

pytestmark = pytest.mark.kafka


def written(node):
    """The type and version of each record in a node's metadata log."""
    segment = next(node.log_dir.glob("__cluster_metadata-0/*.log"))
    dump = subprocess.run([node.binary, "kafka-dump-log", "--cluster-metadata-decoder", "--files", segment], capture_output=True, text=True)
    return re.findall(r'"type":"(\w+)_RECORD","version":(\d)', dump.stdout)


def test_a_cluster_works_at_the_oldest_level_and_registers_again_after_an_upgrade(new_cluster):
    cluster = new_cluster()
    for node in cluster.nodes.values():
        node.format("--release-version", "3.3")
    cluster.start().create("orders", 3)
    cluster.tool("kafka-console-producer", "--topic", "orders", stdin="before\n")
    assert cluster.nodes[3].stop() == 0
    cluster.start()
    records = set(written(cluster.nodes[1]))
    assert {("REGISTER_BROKER", "1"), ("PARTITION", "0"), ("PARTITION_CHANGE", "0")} <= records
    assert not {"REGISTER_CONTROLLER", "BEGIN_TRANSACTION"} & {kind for kind, _ in records}

    cluster.tool("kafka-features", "upgrade", "--metadata", "4.1")
    for record in ("REGISTER_CONTROLLER", "0"), ("BROKER_REGISTRATION_CHANGE", "2"):
        wait_for(f"{record} of each node", lambda record=record: written(cluster.nodes[1]).count(record) >= 3)
    assert cluster.tool("kafka-console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", 1) == "before\n"


def test_a_directory_keeps_its_levels_until_they_are_upgraded(new_cluster):
    def levels():
        found = dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", cluster.tool("kafka-features", "describe")))
        return [found[f"{feature}.version"] for feature in ("metadata", "share", "streams")]

    cluster = new_cluster(roles=["broker,controller"])
    cluster.nodes[1].format("--release-version", "4.3", "--feature", "share.version=0", "--feature", "streams.version=0")
    cluster.start()
    assert levels() == ["4.3-IV0", "0", "0"]
    cluster.tool("kafka-features", "upgrade", "--feature", "share.version=2", "--feature", "streams.version=1")
    wait_for("the groups' levels", lambda: levels() == ["4.3-IV0", "2", "1"])
    cluster.tool("kafka-features", "upgrade", "--metadata", "4.4")
    wait_for("the newest metadata.version", lambda: levels() == ["4.4-IV2", "2", "1"])


@pytest.mark.parametrize(("release", "directories", "reason"), [
    ("3.6", 2, "Multiple log directories (aka JBOD) are not supported in the current MetadataVersion 3.6-IV2"),
    ("4.5-IV0", 1, "the cluster has metadata.version=34, but this version of Andiron only supports versions 7-33"),
])
def test_a_node_exits_at_a_level_that_it_cannot_work_at(new_cluster, release, directories, reason):
    node = new_cluster(roles=["broker,controller"], settings={"unstable.feature.versions.enable": "true"}).nodes[1]
    node.properties["log.dirs"] = ",".join(f"{node.log_dir}{number}" for number in range(directories))
    node.format("--release-version", release)
    node.start()
    assert node.process.wait(60) == 1
    assert reason in node.output()
