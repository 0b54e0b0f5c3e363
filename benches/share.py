"""Apache Kafka's share-consumer-perf-test with 1 and 50 consumers on one partition, against Andiron and Apache Kafka in turns."""
from __future__ import annotations

import argparse
import contextlib
import os
import pathlib
import statistics
import tempfile
from typing import Any

import measure
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from peers import KAFKA, ApacheKafka, tool
from perf import Topic, connection, cpu_seconds, needs_kafka, produce
from server import Andiron

TOPIC, CONSUMERS = "tasks", (1, 50)
# A member gets its first assignment with its second heartbeat.
SAME = {"group.share.heartbeat.interval.ms": 1000, "group.share.min.heartbeat.interval.ms": 1000}


def consume(server: Any, group: str, consumers: int, records: int) -> tuple[float, float]:
    """Records per second and the broker's CPU time per record in microseconds, for a new group that reads the whole topic."""
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    for altered in admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=[earliest])]).values():
        altered.result()

    # An fdatasync would wait for what the other server has written.
    os.sync()
    before = cpu_seconds(server)
    out = tool("org.apache.kafka.tools.ShareConsumerPerformance", *connection(server), "--topic", TOPIC, "--group", group,
               "--threads", consumers, "--num-records", records, "--timeout", 120_000, timeout=300)
    cpu = cpu_seconds(server) - before
    *_, rate, count, _ = out.strip().splitlines()[-1].split(",")
    assert int(count) == records, out
    return float(rate), cpu / records * 1e6


def measure_all(servers: dict[str, Any], options: argparse.Namespace) -> dict[tuple[int, str], list[float]]:
    """The median figures by the number of consumers and the server."""
    for server in servers.values():
        produce(server, TOPIC, options.records, options.size)
        consume(server, "warm-up", max(CONSUMERS), options.records)

    rounds: dict[tuple[int, str], list[tuple[float, float]]] = {}
    for number in range(1, options.rounds + 1):
        for consumers in CONSUMERS:
            for name, server in servers.items():
                rate, cpu = consume(server, f"round-{number}-{consumers}", consumers, options.records)
                print(f"  round {number}, {consumers} consumers: {name}: {rate:,.0f} records/s, {cpu:.2f} us", flush=True)
                rounds.setdefault((consumers, name), []).append((rate, cpu))
    return {key: [statistics.median(column) for column in zip(*figures)] for key, figures in rounds.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--records", type=int, default=1_000_000, help="records in the topic (default: 1000000)")
    parser.add_argument("--size", type=int, default=1024, help="bytes of a record (default: 1024)")
    parser.add_argument("--rounds", type=int, default=1, help="rounds after the warm-up, of which the median counts (default: 1)")
    options = parser.parse_args()
    if min(options.records, options.size, options.rounds) <= 0:
        parser.error("--records, --size and --rounds must be positive")
    needs_kafka("share")

    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder, contextlib.ExitStack() as started:
        overrides = [f"{key}={value}" for key, value in SAME.items()]
        servers = {"Andiron": Andiron(options.binary, pathlib.Path(folder, "andiron"), overrides=overrides),
                   KAFKA: ApacheKafka(pathlib.Path(folder, "kafka"), overrides=SAME)}
        for server in servers.values():
            started.callback(server.start().stop)
            started.enter_context(Topic(server, TOPIC, partitions=1))
        medians = measure_all(servers, options)

    rows = []
    for consumers in CONSUMERS:
        (our_rate, our_cpu), (rate, cpu) = (medians[consumers, name] for name in servers)
        who = "1 consumer" if consumers == 1 else f"{consumers} consumers"
        rows += [(f"{who}: records/s", f"{our_rate:,.0f}", f"{rate:,.0f}", f"{our_rate / rate:.2f}"),
                 (f"{who}: broker CPU per record, us", f"{our_cpu:.2f}", f"{cpu:.2f}", f"{our_cpu / cpu:.2f}")]
    measure.table(f"bench share: {options.records:,} records of {options.size} B in one partition", [*servers, "ratio"], rows)


if __name__ == "__main__":
    main()
