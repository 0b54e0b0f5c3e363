"""Apache Kafka's own producer-perf-test and consumer-perf-test against one server, and what that cost its process."""
import os
import re
import statistics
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


def connection(server):
    """The options with which the perf tools reach a server."""
    return getattr(server, "perf_options", ["--bootstrap-server", server.bootstrap])


def produce(server, topic, records, size, throughput=-1, acks="all"):
    """(records/s, p99 ms, broker CPU us per record)"""
    before = cpu_seconds(server)
    out = tool("org.apache.kafka.tools.ProducerPerformance", "--topic", topic, "--num-records", records, "--record-size", size,
               "--throughput", throughput, *connection(server), "--command-property", f"acks={acks}", timeout=900)
    cpu = cpu_seconds(server) - before
    last = out.strip().splitlines()[-1]
    rate, p99 = float(re.search(r"([\d.]+) records/sec", last)[1]), float(re.search(r"([\d.]+) ms 99th", last)[1])
    return rate, p99, cpu / records * 1e6


def consume(server, topic, records):
    """(records/s, broker CPU us per record)"""
    before = cpu_seconds(server)
    out = tool("org.apache.kafka.tools.ConsumerPerformance", *connection(server), "--topic", topic,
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


def turn(server, topic):
    """A topic for one server's turn, which begins when nothing that was written in another's still waits for the disk: an
    fdatasync would wait for that too."""
    os.sync()
    return Topic(server, topic)


def median_rows(servers, size, records, count):
    """(title, server's name -> median of `count` rounds after a warm-up, format) for records of one size"""
    rounds = {name: [] for name in servers}
    for n in range(count + 1):
        for name, server in servers.items():
            with turn(server, f"size-{size}-{n}") as topic:
                figures = *produce(server, topic, records, size), *consume(server, topic, records)
            if n:
                rounds[name].append(figures)
    best = {name: [statistics.median(column) for column in zip(*figures)] for name, figures in rounds.items()}
    for at, what, form in [(0, "produced, records/s", "{:,.0f}"), (2, "broker CPU per produced record, us", "{:.2f}"),
                           (3, "consumed, records/s", "{:,.0f}"), (4, "broker CPU per consumed record, us", "{:.2f}")]:
        yield f"{size} B: {what}", {name: figures[at] for name, figures in best.items()}, form
