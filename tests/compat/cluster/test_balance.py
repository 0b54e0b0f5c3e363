"""The balancer, `andiron cluster balance` and `andiron cluster drain`, with real processes. `pytest -s` prints how much has moved."""
from __future__ import annotations

import collections
import concurrent.futures
import json
import random
import re
import subprocess
import time
from collections.abc import Callable, Collection
from typing import Any

import pytest
from cluster_load import checked_load
from cluster_records import VALUES, read, write
from confluent_kafka import Producer
from full_disks import filled, small_disk
from nodes import Cluster, wait_for
from secured import SecuredCluster

pytestmark = pytest.mark.kafka
wide = pytest.mark.wide

NewCluster = Callable[..., Cluster]
INTERVAL_MS = 300
SMALL = {"andiron.balancer.tolerance.bytes": 0, "andiron.balancer.interval.ms": INTERVAL_MS, "replica.fetch.wait.max.ms": 100}
ALL_BROKERS = ("--entity-type", "brokers", "--entity-default")
RATE = "andiron.balancer.bytes.per.second"


def configure(cluster: Cluster, setting: str) -> None:
    cluster.tool("kafka-configs", "--alter", *ALL_BROKERS, "--add-config", setting)


def configs(cluster: Cluster, *entity: str) -> str:
    return cluster.tool("kafka-configs", "--describe", *(entity or ALL_BROKERS))


def refusal(cluster: Cluster, *words: object) -> str:
    command = [cluster.binary, "cluster", "--bootstrap-server", cluster.bootstrap, *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def partitions(cluster: Cluster) -> dict[str, Any]:
    topics = cluster.admin().list_topics(timeout=60).topics
    return {f"{name}-{index}": partition for name, topic in topics.items() for index, partition in topic.partitions.items()}


def sizes(cluster: Cluster) -> dict[int, dict[str, int]]:
    """The bytes of each replica, by broker."""
    brokers = json.loads(cluster.tool("kafka-log-dirs", "--describe").splitlines()[-1])["brokers"]
    return {it["broker"]: {p["partition"]: p["size"] for folder in it["logDirs"] for p in folder["partitions"]} for it in brokers}


def metadata_records(cluster: Cluster, *kinds: str) -> list[dict[str, Any]]:
    file = cluster.nodes[1].log_dir / "__cluster_metadata-0" / f"{0:020}.log"
    dump = subprocess.check_output([cluster.binary, "kafka-dump-log", "--cluster-metadata-decoder", "--files", str(file)], text=True)
    return [record["data"] for record in map(json.loads, re.findall(r"payload: (\{.*\})", dump)) if record["type"] in kinds]


def copies(cluster: Cluster) -> list[str]:
    """A partition's name for each replica that a reassignment has ever added."""
    changes = metadata_records(cluster, "TOPIC_RECORD", "PARTITION_CHANGE_RECORD")
    names = {change["topicId"]: change["name"] for change in changes if "name" in change}
    return [f"{names[change['topicId']]}-{change['partitionId']}" for change in changes for _ in change.get("addingReplicas", [])]


def fill(cluster: Cluster, topic: str, count: int, records: int) -> None:
    """Creates a topic whose partitions have between `records` and twice as many records of 10 kB."""
    cluster.create(topic, count)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.size": 50_000, "log_level": 0})
    choices = random.Random(topic)
    for index in range(count):
        for _ in range(choices.randint(records, 2 * records)):
            producer.produce(topic, bytes(10_000), partition=index)
    assert producer.flush(120) == 0


def deviation(loads: Collection[int]) -> float:
    return max(abs(load * len(loads) / sum(loads) - 1) for load in loads)


def deviations(cluster: Cluster, brokers: range) -> tuple[float, float]:
    """The greatest distance from the mean, of bytes and of leaders."""
    held = sizes(cluster)
    leaders = collections.Counter(partition.leader for partition in partitions(cluster).values())
    return deviation([sum(held[broker].values()) for broker in brokers]), deviation([leaders[broker] for broker in brokers])


def kill_controller_halfway(cluster: Cluster, moves: int) -> None:
    wait_for("a part of the moves", lambda: len(copies(cluster)) >= moves)
    assert "state.run" in configs(cluster), "the run was too fast for the kill"
    node = cluster.active_controller()
    node.kill()
    wait_for("the pause", lambda: f"paused: broker {node.id} is down" in configs(cluster))
    node.start()


def check_change(cluster: Cluster, count: int, change: Callable[[], object], kills: bool) -> None:
    """The change must even out the first `count` brokers with few copies, and nothing may move afterwards."""
    brokers = range(1, count + 1)
    before = sizes(cluster)
    earlier = len(copies(cluster))
    size = {name: size for held in before.values() for name, size in held.items()}
    least = sum(max(0, 3 * sum(size.values()) / count - sum(before[broker].values())) for broker in brokers)
    moves = sum(max(0, 3 * len(size) // count - len(before[broker])) for broker in brokers)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        changing = pool.submit(change)
        if kills:
            kill_controller_halfway(cluster, earlier + moves // 3)
        changing.result()
    wait_for("the end of the run", lambda: "status=done" in configs(cluster), 300)
    wait_for("even brokers", lambda: max(deviations(cluster, brokers)) <= 0.1, 30)

    copied = copies(cluster)[earlier:]
    ratio = sum(size[name] for name in copied) / least
    print(f"\n{count} brokers: {len(copied)} copies, {ratio:.2f} times the least bytes; bytes and leaders off by {deviations(cluster, brokers)}")
    assert ratio <= 1.2
    # No event shows that nothing happens.
    time.sleep(3 * INTERVAL_MS / 1000)
    assert copies(cluster)[earlier:] == copied
    assert "throttled" not in configs(cluster) + configs(cluster, "--entity-type", "topics")


@pytest.mark.parametrize(("topics", "kills"), [(2, False), pytest.param(5, False, marks=wide), pytest.param(5, True, marks=wide)])
def test_three_brokers_become_six_and_then_four_under_load(new_cluster: NewCluster, topics: int, kills: bool) -> None:
    cluster = new_cluster(settings={**SMALL, RATE: 10_000_000, "andiron.balancer.concurrent.moves": 3 if kills else 10}).start()
    for number in range(topics):
        fill(cluster, f"stock{number}", 12, 40 * (number + 1))

    def shrink() -> None:
        assert "Broker 6 is empty and unregistered" in cluster.tool("cluster", "drain", 5, 6)

    def stock() -> set[tuple[str, int]]:
        return {replica for held in sizes(cluster).values() for replica in held.items() if replica[0].startswith("stock")}

    written = stock()
    with checked_load(cluster, "3, 6 and 4 brokers"):
        for _ in range(3):
            cluster.add()
        cluster.start()
        assert not copies(cluster) and "andiron" not in configs(cluster)
        check_change(cluster, 6, lambda: configure(cluster, "andiron.balancer.enable=true"), kills)
        check_change(cluster, 4, shrink, kills)
        assert [cluster.nodes[broker].stop() for broker in (5, 6)] == [0, 0]
    assert stock() == written


def test_one_command_replicates_a_single_node_to_three(new_cluster: NewCluster) -> None:
    cluster = new_cluster(settings={**SMALL, "controller.quorum.auto.join.enable": "true"})
    first, *others = cluster.nodes.values()
    cluster.set("controller.quorum.voters", "")
    cluster.set("controller.quorum.bootstrap.servers", first.controller)
    first.properties.update(dict.fromkeys(["default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
                                           "transaction.state.log.replication.factor", "transaction.state.log.min.isr"], 1))
    first.start()
    cluster.create("orders")
    Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "t", "log_level": 0}).init_transactions(60)
    assert not write(cluster.bootstrap, "orders")
    assert "need 3 brokers" in refusal(cluster, "balance", "--replication-factor", 3)
    for node in others:
        node.format("--no-initial-controllers", cluster_id=str(cluster.admin().list_topics(timeout=60).cluster_id))
    cluster.start()

    assert "orders-0" in cluster.tool("cluster", "balance", "--replication-factor", 3, "--dry-run")
    assert "andiron" not in configs(cluster)
    cluster.tool("cluster", "balance", "--replication-factor", 3)
    cluster.create("later")
    assert read(first.bootstrap, "orders") == VALUES
    assert {len(partition.replicas) for partition in partitions(cluster).values()} == {3}
    assert " min.insync.replicas=2" in configs(cluster)
    assert " min.insync.replicas=2" in configs(cluster, "--topic", "__transaction_state")
    assert re.search(r"eligible.*FinalizedVersionLevel: 1", cluster.tool("kafka-features", "describe"))

    wait_for("three voters", lambda: "Observer" not in cluster.tool("kafka-metadata-quorum", "describe", "--replication"))
    first.kill()
    assert not write(cluster.bootstrap, "orders")
    assert read(cluster.bootstrap, "orders", 600) == 2 * VALUES


def test_a_drain_says_what_prevents_it_and_replaces_a_dead_broker_under_the_throttle(new_cluster: NewCluster) -> None:
    slow = {RATE: 1, "replica.fetch.max.bytes": 30_000}
    cluster = new_cluster(roles=["controller", "broker", "broker", "broker"], settings={**SMALL, **slow})
    cluster.nodes[4].properties["cordoned.log.dirs"] = "*"
    cluster.start().create("orders", replica_assignment=[[2, 3]])
    assert [it["brokerId"] for it in metadata_records(cluster, "REGISTER_BROKER_RECORD") if it.get("cordonedLogDirs")] == [4]
    assert not write(cluster.bootstrap, "orders")
    assert "broker 9 is not registered" in refusal(cluster, "drain", 9)
    assert "orders-0 has more replicas than there are brokers left" in refusal(cluster, "drain", 2)

    new = cluster.add()
    cluster.start().nodes[2].kill()
    wait_for("the fencing", lambda: all(2 not in cluster.admin(node).list_topics(timeout=60).brokers for node in cluster.running()[1:]))
    assert "broker 2 is down" in refusal(cluster, "balance")
    assert "andiron" not in configs(cluster)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        drain = pool.submit(cluster.tool, "cluster", "drain", 2)
        wait_for("the first batch", lambda: new.log_bytes("orders", 0))
        concurrent.futures.wait([drain], timeout=0.5)
        throttled = len(new.log_bytes("orders", 0))
        configure(cluster, f"{RATE}=10000000")
        assert "Broker 2 is empty and unregistered" in drain.result()
    assert throttled < 100_000
    assert new.log_bytes("orders", 0) == cluster.nodes[3].log_bytes("orders", 0)
    assert [it["brokerId"] for it in metadata_records(cluster, "UNREGISTER_BROKER_RECORD")] == [2]


@wide
def test_a_drain_says_that_a_move_makes_no_progress(new_cluster: NewCluster) -> None:
    cluster = new_cluster(roles=["controller", "broker", "broker"], settings=SMALL)
    cluster.start().create("orders", replica_assignment=[[2]])
    assert not write(cluster.bootstrap, "orders")
    with (cluster.nodes[2].log_dir / "orders-0" / f"{0:020}.log").open("r+b") as segment:
        segment.seek(70)
        segment.write(b"rotten")

    command = ["timeout", "60", cluster.binary, "cluster", "--bootstrap-server", cluster.bootstrap, "drain", "2"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as drain:
        assert any(line.startswith("No progress in copying orders-0 to broker 3.") for line in drain.stdout or [])
        drain.terminate()


@wide
def test_commands_at_the_same_time_do_not_take_the_result_of_another_for_their_own(new_cluster: NewCluster) -> None:
    cluster = new_cluster(roles=["broker,controller", *["broker"] * 4], settings={**SMALL, RATE: 1, "replica.fetch.max.bytes": 30_000}).start()
    cluster.create("orders", replica_assignment=[[4]])
    assert not write(cluster.bootstrap, "orders")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        growth = pool.submit(refusal, cluster, "balance", "--replication-factor", 3)
        wait_for("the moves", lambda: "state.new.replicas" in configs(cluster))
        configure(cluster, f"andiron.default.replication.factor=2,{RATE}=10000000")
        assert "was changed to 2 during the run" in growth.result()

        for drain in [pool.submit(cluster.tool, "cluster", "drain", broker) for broker in (4, 5)]:
            assert "is empty and unregistered" in drain.result()
    wait_for("an empty list", lambda: "drained.brokers" not in configs(cluster))
    assert read(cluster.nodes[1].bootstrap, "orders") == VALUES


def with_a_new_disk(new_cluster: NewCluster) -> tuple[Cluster, Callable[[], float]]:
    """One node, and a function for the deviation of its disks."""
    cluster = new_cluster(roles=["broker,controller"], settings={**SMALL, "default.replication.factor": 1}).start()
    fill(cluster, "stock", 12, 5)
    before = sizes(cluster)
    node = cluster.nodes[1]
    assert node.stop() == 0
    disks = [node.log_dir, node.folder / "second"]
    node.properties["log.dirs"] = ",".join(map(str, disks))
    node.format("--ignore-formatted")
    node.properties["replica.high.watermark.checkpoint.interval.ms"] = INTERVAL_MS
    assert sizes(cluster.start()) == before
    return cluster, lambda: deviation([sum(size for name, size in before[1].items() if (disk / name).exists()) for disk in disks])


def test_a_new_disk_gets_its_share(new_cluster: NewCluster) -> None:
    cluster, disk_deviation = with_a_new_disk(new_cluster)
    before = sizes(cluster)
    cluster.tool("cluster", "balance", "--disks")
    assert sizes(cluster) == before
    assert disk_deviation() <= 0.1
    assert "No replica needs to move" in cluster.tool("cluster", "balance", "--disks")


def test_the_balancer_fills_a_new_disk_while_the_replicas_are_in_use(new_cluster: NewCluster) -> None:
    cluster, disk_deviation = with_a_new_disk(new_cluster)
    node = cluster.nodes[1]
    configure(cluster, f"{RATE}=100,andiron.balancer.enable=true")
    copy = wait_for("a copy", lambda: next(node.folder.glob("second/stock-*-future/*.log"), None))
    name = copy.parent.name.partition(".")[0]
    index = int(name.removeprefix("stock-"))

    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce("stock", b"during the copy", partition=index)
    assert producer.flush(60) == 0
    written = node.log_bytes("stock", index)
    assert b"during the copy" in written
    assert copy.stat().st_size < len(written)

    configure(cluster, "replica.alter.log.dirs.io.max.bytes.per.second=100000000")
    wait_for("even disks", lambda: disk_deviation() <= 0.1 and not copy.exists())
    assert (node.folder / "second" / name / copy.name).read_bytes() == written


@wide
def test_a_full_disk_that_is_cordoned_does_not_prevent_a_drain(new_cluster: NewCluster) -> None:
    cluster = new_cluster(roles=["broker,controller", "broker"], settings={**SMALL, "default.replication.factor": 1, "min.insync.replicas": 1})
    node = cluster.nodes[1]
    with small_disk(node.folder / "old", 200) as disk:
        node.properties.update({"log.dirs": f"{node.log_dir},{disk}", "cordoned.log.dirs": disk})
        fill(cluster.start(), "stock", 4, 5)
        with filled(disk):
            assert "Broker 2 is empty" in cluster.tool("cluster", "drain", "--ignore-jobs", 2)


@wide
def test_apache_kafka_reads_the_balancers_records_and_takes_its_share(new_cluster: NewCluster) -> None:
    cluster = new_cluster(roles=["broker,controller"], settings={**SMALL, "default.replication.factor": 1, "min.insync.replicas": 1}, apache=[2])
    fill(cluster.start(), "stock", 12, 5)
    configure(cluster, "andiron.balancer.enable=true")
    kafka = cluster.add()
    cluster.start()
    wait_for("even brokers", lambda: max(deviations(cluster, range(1, 3))) <= 0.1)
    assert "broker 2: it is Apache Kafka" in refusal(cluster, "balance")
    assert kafka.is_running()


@wide
def test_a_controller_of_its_own_balances_brokers_with_tls_and_logins(new_cluster: NewCluster) -> None:
    cluster = new_cluster(SecuredCluster, roles=["controller", "broker", "broker"], settings={**SMALL, "min.insync.replicas": 1}).start()
    cluster.create("orders", 2, replica_assignment=[[2], [2]])
    assert "The cluster is balanced" in cluster.tool("cluster", "balance")
    wait_for("one partition on each", lambda: sorted(it.replicas for it in cluster.partitions("orders").values()) == [[2], [3]])
