"""The steps of docs/start/migration.md under load: a cluster of Apache Kafka moves to Andiron and back, node by node."""
import itertools
import re

import pytest
from cluster_load import checked_load
from cluster_users import Users
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from group_members import SETTINGS, TOPIC, Groups
from nodes import wait_for
from secured import SecuredCluster

pytestmark = [pytest.mark.kafka, pytest.mark.wide, pytest.mark.usefixtures("java")]

RELEASES = {"kafka-4.0": "4.0-IV3", "kafka-4.1": "4.1-IV1", "kafka-4.3": "4.3-IV0", "kafka": "4.4-IV2"}
PROTOCOLS = "classic", "consumer"
# So that each program starts from a snapshot that the other wrote.
SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 1024}


def finalized_levels(cluster):
    return dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", cluster.tool("kafka-features", "describe")))


def replace_each_node(cluster, binary, progress):
    """The active controller goes first, so that each program leads the quorum with followers of the other."""
    first = cluster.active_controller()
    for node in sorted(cluster.nodes.values(), key=lambda node: node is not first):
        assert cluster.tool("kafka-topics", "--describe", "--under-replicated-partitions") == ""
        node.stop()
        node.binary = binary
        cluster.start()
        progress()


def commit(cluster, offset):
    """As a member of a group of each protocol."""
    for protocol in PROTOCOLS:
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": protocol, "group.protocol": protocol,
                             "enable.auto.commit": False, "log_level": 0})
        consumer.subscribe(["plain"])
        wait_for("an assignment", lambda consumer=consumer: (consumer.poll(0.1), consumer.assignment())[1])
        consumer.commit(offsets=[TopicPartition("plain", 0, offset)], asynchronous=False)
        consumer.close()


def committed(cluster):
    admin = cluster.admin()
    answers = (admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result() for group in PROTOCOLS)
    return [partition.offset for answer in answers for partition in answer.topic_partitions]


def snapshots(cluster):
    return [set(node.log_dir.glob("__cluster_metadata-0/*.checkpoint")) for node in cluster.nodes.values()]


@pytest.mark.parametrize(("release", "metadata_version"), RELEASES.items())
def test_a_cluster_moves_to_andiron_and_back(new_cluster, release, metadata_version):
    cluster = new_cluster(apache=(1, 2, 3), settings=SNAPSHOTS)
    for node in cluster.nodes.values():
        node.release = release
    levels = finalized_levels(cluster.start())
    assert levels["metadata.version"] == metadata_version

    with checked_load(cluster, f"from {release} to Andiron and back") as progress:
        commit(cluster, 1)
        replace_each_node(cluster, cluster.binary, progress)
        assert committed(cluster) == [1, 1]

        before = snapshots(cluster)
        commit(cluster, 2)
        cluster.create("later", 20)
        wait_for("snapshots by Andiron", lambda: all(now - then for now, then in zip(snapshots(cluster), before, strict=True)))
        assert levels.items() <= finalized_levels(cluster).items()
        replace_each_node(cluster, None, progress)

    assert committed(cluster) == [2, 2]
    assert len(cluster.partitions("later")) == 20
    assert finalized_levels(cluster) == levels


@pytest.mark.parametrize("begun_by", ["andiron", "kafka"])
def test_share_and_streams_groups_move_with_a_directory(new_cluster, begun_by):
    alone = dict.fromkeys(["default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
                           "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"], 1)
    cluster = new_cluster(roles=["broker,controller"], apache=[1] * (begun_by == "kafka"), settings={**SETTINGS, **alone}).start()
    node, groups = cluster.nodes[1], Groups(cluster)
    groups.a_day()
    for end in node.stop, node.kill, node.kill:
        end()
        node.binary = None if node.binary else cluster.binary
        cluster.start()
        groups.a_day()


def test_a_mixed_cluster_serves_share_and_streams_groups(new_cluster):
    """The leader, the group coordinator and the share coordinator are each on Apache Kafka (1) and on Andiron (2), in every combination."""
    replicas = dict.fromkeys(["default.replication.factor", "offsets.topic.replication.factor",
                              "share.coordinator.state.topic.replication.factor"], 2)
    cluster = new_cluster(roles=["broker", "broker,controller"], apache=[1], settings={**SETTINGS, **replicas, "offsets.topic.num.partitions": 1})
    groups = Groups(cluster.start())
    for leaders in itertools.product([1, 2], repeat=3):
        for topic, leader in zip([TOPIC, "__consumer_offsets", "__share_group_state"], leaders, strict=True):
            if cluster.partitions(topic)[0].leader != leader:
                cluster.wait_until_in_sync(topic)
                cluster.reassign(topic, [[leader, 3 - leader]])
                cluster.tool("kafka-leader-election", "--election-type", "preferred", "--topic", topic, "--partition", 0)
                wait_for("the election", lambda topic=topic, leader=leader: all(
                    cluster.admin(node).list_topics(timeout=60).topics[topic].partitions[0].leader == leader for node in cluster.running()))
        groups.a_day()


def test_users_and_acls_hold_while_a_secured_cluster_moves(new_cluster):
    cluster = new_cluster(SecuredCluster, apache=(1, 2, 3), settings=SNAPSHOTS).start()
    users = Users(cluster)

    with checked_load(cluster, "with TLS, SCRAM and ACLs to Andiron and back") as progress:
        def change_and_check():
            users.add()
            users.add()
            users.delete(users.names.pop())
            users.check()
            progress()

        change_and_check()
        replace_each_node(cluster, cluster.binary, change_and_check)
        replace_each_node(cluster, None, change_and_check)
