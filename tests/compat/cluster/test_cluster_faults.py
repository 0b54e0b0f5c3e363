"""Three processes that are killed, stopped, paused, cut off or out of space, under librdkafka's idempotent and transactional producers
and a consumer of committed records. `pytest -s` prints what the clients saw."""
import os
import re
import signal
import subprocess
import time

import pytest
from cluster_load import checked_load
from confluent_kafka.admin import NewTopic
from full_disks import filled, small_disk
from load import PARTITIONS
from monitoring import get
from namespaces import HOST, blackholes, bridged, enter, run_or_skip
from nodes import Cluster, wait_for
from secured import SecuredCluster
from server import free_port

pytestmark = pytest.mark.kafka
wide = pytest.mark.wide
also_secured = pytest.mark.parametrize("kind", [Cluster, pytest.param(SecuredCluster, marks=wide)])


def victims(cluster, count):
    """The active controller and the leader of a partition in turns, each once the cluster is whole again."""
    for number in range(count):
        yield cluster.nodes[cluster.partitions("plain")[number % PARTITIONS].leader] if number % 2 else cluster.active_controller()
        cluster.start()


@also_secured
@pytest.mark.parametrize("kills", [4, pytest.param(30, marks=wide)])
def test_clients_go_on_when_a_broker_is_killed(new_cluster, kind, kills):
    cluster = new_cluster(kind).start()
    with checked_load(cluster, f"kill -9, {kills} times") as progress:
        for number, node in enumerate(victims(cluster, kills)):
            node.kill()
            # Every third comes back at once, as under a supervisor.
            if number % 3 != 2:
                progress()


@also_secured
def test_a_rolling_restart_fails_no_record(new_cluster, kind):
    cluster = new_cluster(kind).start()
    with checked_load(cluster, "rolling restart") as progress:
        for node in cluster.nodes.values():
            assert node.stop() == 0
            progress()
            cluster.start()


@also_secured
def test_the_cluster_recovers_when_all_nodes_are_killed(new_cluster, kind):
    cluster = new_cluster(kind).start()
    with checked_load(cluster, "kill -9 of all nodes"):
        cluster.kill()
        cluster.start()


@also_secured
@pytest.mark.parametrize("victim", [2, 3])
def test_the_longest_log_leads_after_all_replicas_crashed_and_one_lost_its_tail(new_cluster, kind, victim):
    cluster = new_cluster(kind, roles=["controller", "broker", "broker"]).start()
    cluster.create("orders", replica_assignment=[[2, 3]])
    values = "".join(f"{number}\n" for number in range(100))
    cluster.tool("kafka-console-producer", "--topic", "orders", stdin=values)
    cluster.kill()
    os.truncate(next(cluster.nodes[victim].log_dir.glob("orders-0/*.log")), 30)
    recovery_points = cluster.nodes[victim].log_dir / "recovery-point-offset-checkpoint"
    recovery_points.write_text("0\n1\norders 0 50\n")
    cluster.start()
    assert "orders 0 50" not in recovery_points.read_text(), "the records that are fetched again are not synced"
    assert cluster.partitions("orders")[0].leader != victim
    assert cluster.tool("kafka-console-consumer", "--topic", "orders", "--partition", 0, "--offset", 0, "--max-messages", 100) == values


@wide
@also_secured
def test_a_paused_broker_does_no_harm_when_it_continues(new_cluster, kind):
    cluster = new_cluster(kind).start()
    with checked_load(cluster, "SIGSTOP for 10 s, 4 times") as progress:
        for node in victims(cluster, 4):
            node.process.send_signal(signal.SIGSTOP)
            time.sleep(10)
            node.process.send_signal(signal.SIGCONT)
            progress()


@wide
def test_a_broker_with_a_full_disk_catches_up_once_there_is_space(new_cluster):
    cluster = new_cluster(settings={"replica.lag.time.max.ms": 5_000})
    with small_disk(cluster.nodes[1].log_dir, 400) as disk:
        with checked_load(cluster.start(), "full disk for 15 s, twice", weight=1_000) as progress:
            for _ in range(2):
                with filled(disk):
                    time.sleep(15)
                progress()
                assert cluster.nodes[1].is_running()
                cluster.wait_until_in_sync()
        cluster.kill()


def test_a_broker_without_space_for_its_metadata_is_fenced_unless_it_has_an_only_replica(new_cluster):
    cluster = new_cluster(roles=["broker,controller", "broker", "broker"], settings={"broker.heartbeat.interval.ms": 200})
    healthy, needed, full = cluster.nodes.values()
    url = full.properties["andiron.http.listeners"] = f"http://127.0.0.1:{free_port()}"
    with small_disk(needed.log_dir, 50), small_disk(full.log_dir, 50):
        admin = cluster.start().admin(healthy)
        cluster.create("only", replica_assignment=[[needed.id]])
        cluster.tool("kafka-console-producer", "--topic", "only", stdin="kept\n")
        with filled(needed.log_dir), filled(full.log_dir):
            admin.create_topics([NewTopic("many", 100, replica_assignment=[[healthy.id]] * 100)])["many"].result()
            wait_for("the fencing", lambda: full.id not in cluster.admin(healthy).list_topics(timeout=30).brokers, 30)
            assert cluster.tool("kafka-console-consumer", "--topic", "only", "--partition", 0, "--offset", 0, "--max-messages", 1) == "kept\n"
            assert needed.id in cluster.admin(healthy).list_topics(timeout=30).brokers
            assert get(f"{url}/insync") == (503, "no space for the metadata log\n")
        cluster.wait_until_in_sync("many")
        assert get(f"{url}/insync")[0] == 200
        cluster.kill()


@pytest.fixture
def hosts():
    with bridged(3):
        yield HOST


@pytest.fixture
def spread(hosts, new_cluster):
    cluster = new_cluster(host=hosts)
    for node in cluster.nodes.values():
        node.prefix = enter(node.id)
    return cluster.start()


@wide
def test_a_broker_that_only_clients_reach_acknowledges_nothing_that_is_lost(spread):
    with checked_load(spread, "cut off from its peers for 15 s, 3 times") as progress:
        for node in victims(spread, 3):
            with blackholes(node.id, spread.nodes):
                time.sleep(15)
            progress()


@wide
def test_failover_on_a_network_that_loses_packets(spread):
    for node in spread.nodes:
        for rule in ("table ip loss", "chain ip loss input { type filter hook input priority 0 ; }",
                     "rule ip loss input numgen random mod 100 < 5 counter drop"):
            run_or_skip(f"ip netns exec andiron{node} nft add {rule}")
    with checked_load(spread, "5 % loss and kill -9, 3 times") as progress:
        for node in victims(spread, 3):
            node.kill()
            progress()
    rules = [subprocess.check_output([*node.prefix, "nft", "list", "ruleset"], text=True) for node in spread.nodes.values()]
    dropped = [int(re.search(r"packets (\d+)", rule)[1]) for rule in rules]
    print(f"dropped packets: {dropped}")
    assert all(dropped)


@wide
def test_a_cluster_is_upgraded_from_an_earlier_build_one_node_at_a_time(new_cluster):
    cluster = new_cluster()
    for node in cluster.nodes.values():
        node.binary = os.environ.get("ANDIRON_EARLIER") or pytest.skip("ANDIRON_EARLIER names no binary")
    with checked_load(cluster.start(), "rolling upgrade") as progress:
        for node in cluster.nodes.values():
            assert node.stop() == 0
            node.binary = cluster.binary
            cluster.start()
            progress()


@wide
@pytest.mark.parametrize("apache", [(1,), (1, 2)], ids=["one", "two"])
def test_apache_kafka_and_andiron_are_one_cluster(java, new_cluster, apache):
    cluster = new_cluster(apache=apache).start()
    controllers = set()
    with checked_load(cluster, f"{len(apache)} of 3 nodes Apache Kafka, rolling restart") as progress:
        for node in cluster.nodes.values():
            controllers.add(cluster.active_controller().id)
            node.stop()
            progress()
            cluster.start()
    print(f"active controllers: {controllers | {cluster.active_controller().id}}")
