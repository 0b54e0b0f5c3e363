"""Apache Kafka's own producer-perf-test and consumer-perf-test against one server, and what that cost its process."""
import os
import re
import subprocess
import sys

import measure
from confluent_kafka.admin import AdminClient, NewTopic

from peers import Missing, jars, tool


def needs_kafka(bench):
    """Ends with a sentence where Apache Kafka's tools cannot be had."""
    try:
        jars("kafka")
    except Missing as why:
        sys.exit(f"bench {bench} needs Apache Kafka's own perf tools: {why}")


def cpu_seconds(server):
    """Of a server's process, or of all nodes of a cluster."""
    nodes = server.running() if hasattr(server, "nodes") else [server]
    return sum(measure.cpu_seconds(node.process.pid) for node in nodes)


def produce(server, topic, records, size, throughput=-1, acks="all"):
    """(records/s, p99 ms, broker CPU us per record)"""
    before = cpu_seconds(server)
    out = tool("org.apache.kafka.tools.ProducerPerformance", "--topic", topic, "--num-records", records, "--record-size", size,
               "--throughput", throughput, "--producer-props", f"bootstrap.servers={server.bootstrap}", f"acks={acks}", timeout=900)
    cpu = cpu_seconds(server) - before
    last = out.strip().splitlines()[-1]
    rate, p99 = float(re.search(r"([\d.]+) records/sec", last)[1]), float(re.search(r"([\d.]+) ms 99th", last)[1])
    return rate, p99, cpu / records * 1e6


def consume(server, topic, records):
    """(records/s, broker CPU us per record)"""
    before = cpu_seconds(server)
    out = tool("org.apache.kafka.tools.ConsumerPerformance", "--bootstrap-server", server.bootstrap, "--topic", topic,
               "--messages", records, "--timeout", 120_000, timeout=600)
    cpu = cpu_seconds(server) - before
    fields = [f.strip() for f in out.strip().splitlines()[-1].split(",")]
    assert int(fields[4]) >= records, out
    return float(fields[5]), cpu / records * 1e6


def latency(server, topic, rate, seconds):
    """p99 in ms: (from send to read, from send to acknowledgement, of how late the client sent)"""
    command = [os.environ["ANDIRON_LATENCY"], server.bootstrap, topic, str(rate), str(seconds)]
    out = subprocess.run(command, capture_output=True, text=True, timeout=seconds + 120)
    if out.returncode:
        sys.exit(f"the latency at {rate} records/s could not be measured: {out.stderr}")
    return tuple(float(re.search(rf"{what}: .*p99 ([\d.]+) ms", out.stdout)[1]) for what in ("send to read", "send to acknowledgement", "sent late"))


class Topic:
    """`with Topic(server, name):` a topic of three partitions that is gone afterwards."""

    def __init__(self, server, name, partitions=3):
        self.admin, self.name, self.partitions = AdminClient({"bootstrap.servers": server.bootstrap}), name, partitions

    def __enter__(self):
        self.admin.create_topics([NewTopic(self.name, self.partitions)])[self.name].result()
        return self.name

    def __exit__(self, *_):
        self.admin.delete_topics([self.name])[self.name].result()
        del self.admin
