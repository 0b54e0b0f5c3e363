"""A node that runs out of open files or threads."""
import contextlib
import os
import resource
import socket
import subprocess
import sys
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from nodes import Cluster, free_ports, wait_for

pytestmark = [pytest.mark.kafka, pytest.mark.skipif(sys.platform != "linux", reason="uses prlimit")]

ALONE = {"default.replication.factor": 1, "min.insync.replicas": 1, "offsets.topic.replication.factor": 1,
         "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1}


def limited(options):
    return ["sh", "-c", f'ulimit {options} && exec "$@"', "sh"]


@contextlib.contextmanager
def single_node(binary, folder, prefix):
    cluster = Cluster(binary, folder, ["broker,controller"], ALONE)
    cluster.nodes[1].prefix = prefix
    try:
        yield cluster.start(), cluster.nodes[1]
    finally:
        cluster.kill()


@contextlib.contextmanager
def flood(addresses, count):
    with contextlib.ExitStack() as stack:
        targets = [(host, int(port)) for host, port in (address.removeprefix("http://").split(":") for address in addresses)]
        yield [stack.enter_context(socket.create_connection(target, 60)) for target in targets for _ in range(count)]


def send(producer, partitions):
    """Returns the list that receives the outcome of each record."""
    errors = []
    for partition in range(partitions):
        producer.produce("wide", bytes(40_000 if partition < 50 else 1), partition=partition, on_delivery=lambda error, _: errors.append(error))
    return errors


def write(producer, partitions):
    errors = send(producer, partitions)
    assert producer.flush(240) == 0 and errors == partitions * [None]


def count_records(bootstrap, partitions, count):
    with Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 0}) as consumer:
        consumer.assign([TopicPartition("wide", partition, 0) for partition in range(partitions)])
        return sum(not record.error() for record in consumer.consume(count, 120))


def test_the_soft_limit_is_raised(binary, tmp_path):
    with single_node(binary, tmp_path, limited("-Sn 100")) as (_, node):
        soft, hard = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
        assert soft == hard


@pytest.mark.parametrize("limit, partitions", [(256, 300), pytest.param(256, 2000, marks=pytest.mark.wide),
                                               pytest.param(1024, 2000, marks=pytest.mark.wide)])
def test_a_flood_of_connections_takes_no_file_from_the_logs(binary, tmp_path, limit, partitions):
    with single_node(binary, tmp_path, limited(f"-n {limit}")) as (cluster, node):
        cluster.create("wide", partitions)
        producer = Producer({"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "log_level": 0})
        write(producer, partitions)

        with flood([node.bootstrap, node.registry, node.controller], limit * 2 // 3) as connections:
            assert connections[-1].recv(1) == b""
            write(producer, partitions)
        assert node.stop() == 0

        cluster.start()
        assert count_records(node.bootstrap, partitions, 2 * partitions) == 2 * partitions
        assert "refusing connections" in node.output()
        assert "cannot open a file" not in node.output() and "ERROR" not in node.output()


def test_a_node_recovers_when_it_can_open_files_again(binary, tmp_path):
    with single_node(binary, tmp_path, limited("-n 256")) as (cluster, node):
        cluster.create("wide", 100)
        producer = Producer({"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "log_level": 0})
        write(producer, 100)

        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, 256))
        errors = send(producer, 100)
        wait_for("the shortage", lambda: "cannot open a file" in node.output())
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (256, 256))

        assert producer.flush(120) == 0 and errors == 100 * [None]
        assert count_records(node.bootstrap, 100, 200) == 200
        assert node.stop() == 0 and "ERROR" not in node.output()


@pytest.mark.skipif(os.geteuid() == 0, reason="root has no limit of threads")
def test_a_node_works_and_stops_without_new_threads(binary, tmp_path):
    with single_node(binary, tmp_path, []) as (cluster, node):
        resource.prlimit(node.process.pid, resource.RLIMIT_NPROC, (1, 1))
        cluster.create("wide", 300)
        write(Producer({"bootstrap.servers": node.bootstrap, "log_level": 0}), 300)

        request = urllib.request.Request(f"{node.registry}/subjects/wide-value/versions", b'{"schema": "\\"int\\""}',
                                         {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as response:
            assert response.status == 200
        assert node.stop() == 0
        assert "cannot start a thread" in node.output() and "panicked" not in node.output()


def test_three_brokers_in_one_process_share_the_limit(binary, tmp_path):
    ports = free_ports(6)
    overrides = [f"listeners=PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}", "default.replication.factor=3",
                 "num.partitions=60", "spark.connect.grpc.binding.port=", "schema.registry.listeners="]
    command = [binary, "serve", "--brokers", "3", *(f"--override={override}" for override in overrides)]
    refused = subprocess.run([*limited("-n 64"), *command], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "the limit of 64 open files is too low" in refused.stderr

    brokers, output = [f"127.0.0.1:{port}" for port in ports[::2]], tmp_path / "output"
    with output.open("w") as file, subprocess.Popen([*limited("-n 256"), *command], cwd=tmp_path, stdout=file, stderr=file) as server:
        try:
            wait_for("the start", lambda: "listens on" in output.read_text())
            producer = Producer({"bootstrap.servers": brokers[0], "enable.idempotence": True, "log_level": 0})
            wait_for("the topic", lambda: producer.list_topics("wide", 10).topics["wide"].partitions)
            write(producer, 60)
            with flood(brokers, 100) as connections:
                assert connections[-1].recv(1) == b""
                write(producer, 60)
            assert count_records(brokers[0], 60, 120) == 120
        finally:
            server.kill()
    assert "cannot open a file" not in output.read_text() and "ERROR" not in output.read_text()
