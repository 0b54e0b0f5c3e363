"""What operators do with a cluster, and the mistakes that they make."""
import os
import re
import shutil
import struct
import subprocess
import time

import pytest
from cluster_records import VALUES, read, refusal, write
from confluent_kafka import KafkaError, Producer, TopicPartition
from load import create
from nodes import wait_for
from peers import tool
from server import free_ports

pytestmark = pytest.mark.kafka


def test_three_brokers_in_one_process_keep_their_data(binary, tmp_path):
    ports = free_ports(6)
    overrides = [f"listeners=PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}", "default.replication.factor=3",
                 "spark.connect.grpc.binding.port=", "schema.registry.listeners="]
    for run in 1, 2:
        command = [binary, "serve", "--brokers", "3", *(f"--override={override}" for override in overrides)]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
            try:
                brokers = re.findall(r"PLAINTEXT listens on (\S+)", "".join(server.stdout.readline() for _ in ports))
                assert brokers == [f"127.0.0.1:{port}" for port in ports[::2]]
                if run == 1:
                    create(brokers[1], "orders")
                assert not write(brokers[1], "orders")
                assert read(brokers[2], "orders", run * len(VALUES)) == run * VALUES
            finally:
                server.terminate()
        assert server.returncode == 0
    assert len(list(tmp_path.glob("andiron-data/log-[123]/orders-0"))) == 3


def test_a_single_node_becomes_the_first_of_three(new_cluster):
    cluster = new_cluster(settings={"default.replication.factor": 1})
    cluster.set("controller.quorum.voters", "")
    cluster.set("controller.quorum.bootstrap.servers", ",".join(node.controller for node in cluster.nodes.values()))
    first, *others = cluster.nodes.values()
    first.format("--standalone")
    first.start()
    cluster.create("orders")
    assert not write(cluster.bootstrap, "orders")
    for node in others:
        node.format("--no-initial-controllers")
    cluster.start()
    for node in others:
        cluster.tool("kafka-metadata-quorum", "--command-config", node.config(), "add-controller")
    cluster.reassign("orders", [[1, 2, 3]])
    first.kill()
    assert not write(cluster.bootstrap, "orders")
    assert read(cluster.bootstrap, "orders", 600) == 2 * VALUES
    directory = re.search(r"directory.id=(\S+)", (first.log_dir / "meta.properties").read_text())[1]
    cluster.tool("kafka-metadata-quorum", "remove-controller", "--controller-id", 1, "--controller-directory-id", directory)
    voters = re.search(r"CurrentVoters:.*", cluster.tool("kafka-metadata-quorum", "describe", "--status"))[0]
    assert sorted(re.findall(r'"id": (\d)', voters)) == ["2", "3"]


def test_a_broker_is_added_and_another_removed(new_cluster):
    small_bursts = {"replica.fetch.max.bytes": 30_000, "replication.quota.window.num": 2}
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings=small_bursts).start()
    cluster.create("orders", replica_assignment=[[2, 3]])
    assert not write(cluster.bootstrap, "orders")
    new, old = cluster.add(), cluster.nodes[2]
    cluster.start()
    began = time.monotonic()
    cluster.reassign("orders", [[4, 3]], "--throttle", 50_000)
    assert time.monotonic() - began > 2, "the throttle had no effect"
    assert new.log_bytes("orders", 0) == cluster.nodes[3].log_bytes("orders", 0)
    wait_for("the deletion of the old replica", lambda: not (old.log_dir / "orders-0").exists())
    assert old.stop() == 0
    subprocess.run([cluster.binary, "kafka-cluster", "unregister", "--bootstrap-server", cluster.bootstrap, "--id", "2"], check=True)
    assert read(cluster.bootstrap, "orders") == VALUES


def test_acks_all_is_refused_below_the_minimum_and_a_new_disk_is_filled(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"]).start()
    cluster.create("orders", replica_assignment=[[2, 3]])
    assert not write(cluster.bootstrap, "orders")
    cluster.nodes[2].kill()
    shutil.rmtree(cluster.nodes[2].log_dir)
    wait_for("a new leader", lambda: cluster.partitions("orders")[0].isrs == [3])
    assert write(cluster.bootstrap, "orders", [b"x"], retries=0, **{"enable.idempotence": False}) == {KafkaError.NOT_ENOUGH_REPLICAS}
    status = cluster.tool("status")
    assert "Partitions   1 under-replicated, 0 offline" in status and "Controllers  node 1 (leader)" in status
    cluster.start()
    cluster.tool("kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions")
    wait_for("the preferred leader", lambda: cluster.partitions("orders")[0].leader == 2)
    assert read(cluster.bootstrap, "orders") == VALUES


def with_segments(new_cluster, partitions=1, **settings):
    """A cluster whose node 1 has five segments of `orders`, each with two records of 5 kB and so with an index entry."""
    cluster = new_cluster(settings=settings).start()
    cluster.create("orders", partitions, replica_assignment=[[1, 2, 3]] * partitions, config={"segment.ms": "15", "retention.ms": "-1"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for number in range(10):
        for partition in range(partitions):
            producer.produce("orders", bytes(5000), partition=partition, timestamp=1000 + 10 * number)
        assert producer.flush(60) == 0
    return cluster


def test_replicas_whose_segments_were_deleted_keep_the_records_that_they_have_copied(new_cluster):
    partitions = 32
    cluster = with_segments(new_cluster, partitions)
    node = cluster.nodes[1]
    node.stop()
    whole = [node.log_bytes("orders", partition) for partition in range(partitions)]
    for path in list(node.log_dir.glob(f"orders-*/{0:020}.*")):
        path.unlink()
    cluster.start()
    node.stop()
    assert [partition for partition in range(partitions) if node.log_bytes("orders", partition) != whole[partition]] == []


def test_an_emptied_segment_is_copied_again_without_its_old_index_entries(new_cluster):
    cluster = with_segments(new_cluster)
    node = cluster.nodes[1]
    node.stop()
    whole = node.log_bytes("orders", 0)
    segment = node.log_dir / f"orders-0/{2:020}.log"
    os.truncate(segment, 0)
    # As if the segment had had an aborted transaction of the producer 7.
    aborts = segment.with_suffix(".txnindex")
    aborts.write_bytes(struct.pack(">hqqqq", 0, 7, 2, 3, 4))
    cluster.start()
    node.stop()
    assert node.log_bytes("orders", 0) == whole
    assert aborts.read_bytes() == b""


def test_a_deleted_segment_is_missed_beside_the_files_that_retention_has_left(new_cluster):
    cluster = with_segments(new_cluster, **{"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 0})
    node = cluster.nodes[1]
    admin = cluster.admin()
    for deleted in admin.delete_records([TopicPartition("orders", 0, 2)]).values():
        deleted.result()
    wait_for("the retention", (node.log_dir / f"orders-0/{0:020}.log.deleted").exists)
    node.stop()
    whole = node.log_bytes("orders", 0)
    (node.log_dir / f"orders-0/{2:020}.log").unlink()
    cluster.start()
    node.stop()
    assert node.log_bytes("orders", 0) == whole


def test_one_of_two_log_directories_fails_and_is_replaced(new_cluster):
    cluster = new_cluster(settings={"log.roll.ms": 1})
    node = cluster.nodes[1]
    disk = node.folder / "second"
    node.properties["log.dirs"] = f"{node.log_dir},{disk}"
    cluster.start()
    for topic in "a", "b":
        cluster.create(topic, replica_assignment=[[1, 2, 3]])
        assert not write(cluster.bootstrap, topic)
    lost, kept = "ab" if (disk / "a-0").exists() else "ba"
    disk.rename(node.folder / "removed")
    assert not write(cluster.bootstrap, lost)
    wait_for("a new leader", lambda: cluster.partitions(lost)[0].leader == 2)
    assert cluster.partitions(kept)[0].leader == 1
    node.stop()
    disk.touch()
    node.start()
    wait_for("the intact directory", lambda: node.output().count(" started ") == 2 and 1 in cluster.partitions(kept)[0].isrs)
    wait_for("the failed directory", lambda: "KafkaStorageException" in cluster.tool("kafka-log-dirs", "--describe"))
    assert 1 not in cluster.partitions(lost)[0].isrs
    node.stop()
    disk.unlink()
    node.format("--ignore-formatted")
    cluster.start()
    assert read(cluster.bootstrap, lost, 600) == 2 * VALUES


def test_a_topic_whose_replica_did_not_open_can_be_created_again(new_cluster):
    cluster = new_cluster().start()
    cluster.create("orders")
    node = cluster.nodes[1]
    node.stop()
    os.truncate(next(node.log_dir.glob("orders-0/*.log")), 1 << 31)
    node.start()
    wait_for("the error", lambda: "cannot open the log" in node.output())
    cluster.tool("kafka-topics", "--delete", "--topic", "orders")
    cluster.create("orders", replica_assignment=[[2, 3, 1]])
    assert not write(cluster.bootstrap, "orders")
    wait_for("the replica", lambda: node.log_bytes("orders", 0) == cluster.nodes[2].log_bytes("orders", 0))


def test_the_follower_of_a_quiet_topic_drops_what_its_leaders_retention_deleted(new_cluster):
    intervals = {"log.retention.check.interval.ms": 100, "log.flush.start.offset.checkpoint.interval.ms": 100}
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings=intervals)
    follower = cluster.nodes[3]
    follower.properties["log.initial.task.delay.ms"] = 3_600_000
    cluster.nodes[2].properties["log.initial.task.delay.ms"] = 0
    cluster.start().create("orders", replica_assignment=[[2, 3]], config={"retention.ms": "2000"})
    assert not write(cluster.bootstrap, "orders", [b"x"])
    starts = follower.log_dir / "log-start-offset-checkpoint"
    wait_for("the leader's log start offset", lambda: starts.exists() and "orders 0 1" in starts.read_text())


def test_a_corrupt_metadata_log_is_fetched_again(new_cluster):
    cluster = new_cluster().start()
    cluster.create("orders")
    node = cluster.nodes[1]
    node.kill()
    segment = next(node.log_dir.glob("__cluster_metadata-0/*.log"))
    segment.write_bytes(segment.read_bytes().replace(b"orders", b"orderS"))
    cluster.start().wait_until_in_sync("orders")
    assert b"orderS" not in segment.read_bytes()


def test_status_names_the_brokers_that_a_cluster_without_a_quorum_still_lists(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"]).start()
    cluster.create("orders", replica_assignment=[[2, 3]])
    for node in 1, 2:
        cluster.nodes[node].kill()
    status = subprocess.run([cluster.binary, "status", "--bootstrap-server", cluster.bootstrap], capture_output=True, text=True)
    assert status.returncode == 1 and "(node 2, unreachable)" in status.stdout and "1 offline" in status.stdout, status


def test_replicas_span_racks_and_a_consumer_reads_from_its_own(new_cluster, capfd):
    cluster = new_cluster(settings={"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"})
    for node, rack in zip(cluster.nodes.values(), ["east", "east", "west"], strict=True):
        node.properties["broker.rack"] = rack
    cluster.start().create("spread", 6, replication_factor=2)
    assert all(3 in partition.replicas for partition in cluster.partitions("spread").values())
    cluster.create("orders", replica_assignment=[[1, 3]])
    assert not write(cluster.bootstrap, "orders")
    assert read(cluster.bootstrap, "orders", debug="fetch", log_level=7, **{"client.rack": "west"}) == VALUES
    assert set(re.findall(r"/(\d): Enqueue [1-9]\d* message", capfd.readouterr().err)) == {"3"}


def test_a_flipped_bit_is_not_served_and_is_repaired(new_cluster):
    cluster = new_cluster().start()
    cluster.create("orders", replica_assignment=[[1, 2, 3]])
    assert not write(cluster.bootstrap, "orders")
    node = cluster.nodes[1]
    node.stop()
    intact = node.log_bytes("orders", 0)
    middle = intact.index(b"0150") + 500
    (node.log_dir / f"orders-0/{0:020}.log").write_bytes(intact[:middle] + b"\1" + intact[middle + 1:])
    cluster.start()
    # The scrub may have found the damage already, and the election then fails.
    subprocess.run([cluster.binary, "kafka-leader-election", "--bootstrap-server", cluster.bootstrap, "--election-type", "preferred",
                    "--all-topic-partitions"])
    assert read(cluster.bootstrap, "orders") == VALUES
    wait_for("the repair", lambda: node.log_bytes("orders", 0) == intact)


def test_apache_kafkas_tools_read_the_quorum(java, new_cluster):
    cluster = new_cluster()
    cluster.add()
    cluster.start().create("orders")
    described = tool("org.apache.kafka.tools.MetadataQuorumCommand", "--bootstrap-server", cluster.nodes[4].bootstrap, "describe", "--replication")
    assert sorted(line.split()[-1] for line in described.splitlines()[1:]) == ["Follower", "Follower", "Leader", "Observer"]
    log = cluster.nodes[4].log_dir / f"__cluster_metadata-0/{0:020}.log"
    dumped = tool("org.apache.kafka.tools.DumpLogSegments", "--cluster-metadata-decoder", "--files", log)
    assert set(re.findall(r'REGISTER_BROKER_RECORD.*?"brokerId":(\d)', dumped)) == set("1234")
    assert '"name":"orders"' in dumped


def test_a_misconfigured_node_is_refused_and_the_cluster_goes_on(new_cluster):
    cluster = new_cluster().start()
    assert "kafka-storage format" in refusal(cluster.add())

    foreign = cluster.add()
    foreign.format(cluster_id="BjtJUBfaRYS1fqhWubkuTg")
    assert "cluster.id" in refusal(foreign)

    moved = cluster.add()
    moved.format()
    moved.properties["node.id"] = 77
    assert f"belongs to node {moved.id}, not to node 77" in refusal(moved)

    original, twin = cluster.add(), cluster.add()
    original.format()
    original.start()
    cluster.wait_until_in_sync()
    twin.properties["node.id"] = original.id
    twin.format()
    assert "node.id" in refusal(twin)

    voter = cluster.add("broker,controller")
    voter.properties["controller.quorum.voters"] += f",{voter.id}@{voter.controller}"
    voter.format()
    assert "controller.quorum.voters" in refusal(voter)

    assert [node.id for node in cluster.running()] == [1, 2, 3, original.id]
    cluster.create("orders", replication_factor=4)
    assert not write(cluster.bootstrap, "orders")


def test_a_broker_without_a_quorum_says_so_and_serves_its_partitions(new_cluster):
    cluster = new_cluster(roles=["controller", "broker", "broker"]).start()
    cluster.create("orders", replica_assignment=[[2, 3]])
    cluster.nodes[1].kill()
    wait_for("the warning", lambda: re.search("WARN.*controller.quorum", cluster.nodes[2].output()))
    assert not write(cluster.bootstrap, "orders", **{"enable.idempotence": False})
    assert read(cluster.bootstrap, "orders") == VALUES
