"""Tiered storage in a cluster: kills and lost responses, new replicas, and a tier that Andiron shares with Apache Kafka."""
import os
import random

import pytest
import tiers
from load import PARTITIONS, Idempotent, Reader, Transactional, at_work, nothing_is_lost
from nodes import wait_for
from secured import SecuredCluster, add_scram, prefixed, scram_login
from stores import Proxy
from tiered_topic import EARLIEST_LOCAL, RECORDS, TOPIC, await_tier, list_offset, read, write

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java", "no_cloud")]

# How much is written under kills. Of each 25 bytes, one stays on disk.
MEGABYTES = int(os.environ.get("TIER_MB", 20))
KEY_BYTES = 20_000
QUICK_FAILOVER = {"broker.heartbeat.interval.ms": 200, "broker.session.timeout.ms": 2000}


def local_bytes(node, topic):
    return sum(map(len, (node.log_bytes(topic, partition) for partition in range(PARTITIONS))))


def test_every_record_is_read_once_and_in_order_after_kills_and_lost_responses(new_cluster, minio):
    local, draw = MEGABYTES * 10**6 // 25 // PARTITIONS, random.Random(0)
    segment = max(tiers.SEGMENT_BYTES, local // 8)
    with Proxy(minio, fail_every=11) as proxy:
        cluster = new_cluster(settings={**tiers.on_minio(minio, "kills", proxy.endpoint), **QUICK_FAILOVER}).start()
        cluster.create("plain", PARTITIONS, config={**tiers.TIERED, "segment.bytes": str(segment), "local.retention.bytes": str(local)})
        cluster.create("txn", PARTITIONS, config={**tiers.TIERED, "segment.ms": "300"})
        plain = Idempotent(cluster.bootstrap, "plain", weight=KEY_BYTES, pause=0.01 if MEGABYTES < 100 else 0)
        transactional = Transactional(cluster.bootstrap, "txn", random.Random(1))
        kills = 2 + MEGABYTES // 500
        with at_work([plain, transactional]):
            for kill in range(1, kills + 1):
                wait_for("more records", lambda kill=kill: plain.count() * KEY_BYTES >= MEGABYTES * 10**6 * kill // kills, 600)
                cluster.nodes[draw.randint(1, 3)].kill()
                cluster.start()
        for node in cluster.running():
            wait_for("the copies", lambda node=node: local_bytes(node, "plain") <= PARTITIONS * (local + segment), 600)
        assert minio.keys("kills/txn-") and len(proxy.faults) == len(Proxy.FAULTS)

        reader = Reader(cluster.bootstrap)
        reader.start()
        wait_for("the replay", lambda: sum(len(reader.seen["plain", partition]) for partition in range(PARTITIONS)) >= plain.count(), 600)
        nothing_is_lost([plain], [transactional], reader.to_the_end())
        print(f"{plain.count() * KEY_BYTES / 1e6:,.0f} MB, {kills} kills, {proxy.faults.total()} failed requests")

        cluster.tool("kafka-topics", "--delete", "--topic", "plain|txn")
        wait_for("an empty bucket", lambda: not minio.keys("kills/"))


def hand_over(cluster, nodes):
    """Each node in turn becomes the only replica, without a copy of the tiered records. It then serves all records, and adds more."""
    cluster.start().create(TOPIC, replica_assignment=[[nodes[0].id]], config={**tiers.TIERED, "min.insync.replicas": "1"})
    for turn, node in enumerate(nodes):
        end = turn * RECORDS
        if turn:
            cluster.reassign(TOPIC, [[node.id]])
            assert len(node.log_bytes(TOPIC, 0)) <= tiers.SEGMENT_BYTES
            wait_for("the leader", lambda node=node: list_offset(node.bootstrap, EARLIEST_LOCAL) > 0)
            assert read(node.bootstrap, end) == list(range(end))
        write(node.bootstrap, range(end, end + RECORDS))
        await_tier(node.bootstrap, end + RECORDS)


def test_brokers_that_are_no_super_users_use_the_tier_over_tls(new_cluster, tmp_path):
    cluster = new_cluster(SecuredCluster, settings=tiers.in_folder(tmp_path / "tier"))
    cluster.format_options += add_scram("broker")
    for node in cluster.nodes.values():
        node.properties.update(prefixed("BROKER", {"scram-sha-512.sasl.jaas.config": scram_login("broker")["sasl.jaas.config"]}))
    cluster.start()
    cluster.allow("broker", "--operation=ClusterAction", "--operation=Describe", "--cluster")
    cluster.allow("broker", "--operation=Read", "--topic=*")
    cluster.allow("broker", "--operation=Write", "--operation=Create", "--topic=__remote_log_metadata")
    cluster.create(TOPIC, 1, config=tiers.TIERED)
    write(cluster.bootstrap, range(RECORDS), **cluster.client)
    for node in cluster.running():
        wait_for("the deletion of local segments", lambda node=node: 0 < len(node.log_bytes(TOPIC, 0)) <= tiers.SEGMENT_BYTES)
    assert read(cluster.bootstrap, RECORDS, **cluster.client) == list(range(RECORDS))


def test_a_new_replica_copies_only_the_local_records(new_cluster, tmp_path):
    cluster = new_cluster(settings=tiers.in_folder(tmp_path / "tier"))
    hand_over(cluster, [cluster.nodes[1], cluster.nodes[2]])


def test_a_new_replica_joins_a_leader_that_has_lost_the_epochs_of_its_tiered_records(new_cluster, tmp_path):
    cluster = new_cluster(settings=tiers.in_folder(tmp_path / "tier")).start()
    leader, follower = cluster.nodes[1], cluster.nodes[2]
    cluster.create(TOPIC, replica_assignment=[[3]], config={**tiers.TIERED, "min.insync.replicas": "1"})
    # The tiered and the local records get the same epoch, which is not the first.
    cluster.reassign(TOPIC, [[leader.id]])
    write(cluster.bootstrap, range(RECORDS))
    await_tier(leader.bootstrap)
    leader.stop()
    (leader.log_dir / f"{TOPIC}-0/leader-epoch-checkpoint").unlink()
    leader.start()
    cluster.wait_until_in_sync(TOPIC)

    cluster.reassign(TOPIC, [[follower.id]])
    wait_for("the leader", lambda: list_offset(follower.bootstrap, EARLIEST_LOCAL) > 0)
    assert read(follower.bootstrap, RECORDS) == list(range(RECORDS))


def test_a_follower_that_was_filled_after_a_compaction_deletes_its_tiered_segments(new_cluster, tmp_path):
    cluster = new_cluster(settings={**tiers.in_folder(tmp_path / "tier"), "log.cleaner.backoff.ms": 100}).start()
    leader, follower = cluster.nodes[1], cluster.nodes[3]

    def alter(config):
        cluster.tool("kafka-configs", "--alter", "--topic", TOPIC, "--add-config", config)

    def await_small(node):
        wait_for("a small log", lambda: len(node.log_bytes(TOPIC, 0)) <= tiers.SEGMENT_BYTES, 30)

    config = {**tiers.TIERED, "remote.storage.enable": "false", "min.insync.replicas": "1", "min.cleanable.dirty.ratio": "0"}
    cluster.create(TOPIC, replica_assignment=[[1]], config=config)
    for turn, owner in enumerate([1, 2, 1]):
        cluster.reassign(TOPIC, [[owner]])
        write(cluster.bootstrap, range(turn * 60, turn * 60 + 60), key=b"k")
    alter("cleanup.policy=compact")
    await_small(leader)
    cluster.reassign(TOPIC, [[1, 3]])
    alter("cleanup.policy=delete,remote.storage.enable=true")
    write(cluster.bootstrap, range(180, 180 + RECORDS))

    await_small(leader)
    await_small(follower)
    assert len(list((tmp_path / "tier").rglob(f"{0:020}-*.log"))) == 2
    for owner in (3, 2):
        cluster.reassign(TOPIC, [[owner]])
        wait_for("the leader", lambda owner=owner: list_offset(cluster.nodes[owner].bootstrap, EARLIEST_LOCAL) > 0)
        first = read(cluster.bootstrap, 1)[0]
        assert first >= 120 and read(cluster.bootstrap, 180 + RECORDS - first) == list(range(first, 180 + RECORDS))


@pytest.mark.wide
def test_andiron_and_apache_kafka_lead_a_tiered_partition_in_turns(new_cluster, tmp_path):
    cluster, store = new_cluster(apache=[2]), tmp_path / "tier"
    for node in cluster.nodes.values():
        node.properties.update(tiers.in_folder(store) if node.binary else tiers.shared_tier_of_kafka(store, tmp_path / "classes"))
    hand_over(cluster, [cluster.nodes[number] for number in (1, 2, 3, 2)])
