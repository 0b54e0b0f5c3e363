"""One broker beside Apache Kafka, in turns in one run: records of three sizes by Apache Kafka's own perf tools, memory,
and how long a start takes that must recover a log after kill -9."""
import argparse
import os
import pathlib
import shutil
import tempfile
import time

import measure
import security
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from perf import Topic, median_rows, needs_kafka, produce

from peers import KAFKA, ApacheKafka
from server import Andiron, free_port

ROUNDS = 5
SIZES = {100: 2_000_000, 1024: 1_000_000, 10_240: 100_000}
RECOVERED_BYTES, RECOVERED_SIZE = 5_000_000_000, 10_240
SAME = {"group.initial.rebalance.delay.ms": 0, "log.segment.bytes": 1 << 30}


def end_offset(server, topic, seconds=300):
    """Waits until the server answers for the topic's only partition; its end offset."""
    deadline = time.monotonic() + seconds
    while True:
        admin = AdminClient({"bootstrap.servers": server.bootstrap, "log_level": 0})
        at = TopicPartition(topic, 0)
        try:
            return admin.list_offsets({at: OffsetSpec.latest()}, request_timeout=5)[at].result().offset
        except KafkaException:
            if time.monotonic() > deadline:
                raise


def recover(server):
    """Seconds from exec to an answer with every record after kill -9 on a log of 5 GB."""
    records = RECOVERED_BYTES // RECOVERED_SIZE
    with Topic(server, "recovered", partitions=1):
        produce(server, "recovered", records, RECOVERED_SIZE, acks="1")
        server.kill()
        began = time.monotonic()
        server.start()
        end = end_offset(server, "recovered")
        took = time.monotonic() - began
    # A kill takes nothing that was answered: the page cache is the system's.
    assert end == records, f"{end} of {records} records are there"
    return took


def plain(binary, options):
    folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
    overrides = [f"{name}={value}" for name, value in SAME.items()]
    # Apache Kafka's acks=all waits for no disk. Without fdatasync Andiron promises as little.
    unsynced = [*overrides, "andiron.fsync=false"]
    servers = {"Andiron": Andiron(binary, folder / "andiron", kafka_port=free_port(), overrides=overrides),
               "andiron.fsync=false": Andiron(binary, folder / "unsynced", kafka_port=free_port(), overrides=unsynced),
               KAFKA: ApacheKafka(folder / "kafka", overrides=SAME)}
    if options.no_unsynced:
        del servers["andiron.fsync=false"]
    rows, rounds = [], options.rounds

    def row(name, figures, form):
        rows.append((name, *(form.format(figures[server]) for server in servers)))
        print("  " + ": ".join([name, ", ".join(rows[-1][1:])]), flush=True)

    try:
        for server in servers.values():
            server.start()
        for size in options.sizes:
            for figures in median_rows(servers, size, round(SIZES[size] * options.scale), rounds):
                row(*figures)
        row("peak resident, MB", {n: measure.memory_mb(s.process.pid, "VmHWM") for n, s in servers.items()}, "{:.0f}")
        if not options.no_recovery:
            row("recovery of 5 GB after kill -9, s", {name: recover(server) for name, server in servers.items()}, "{:.1f}")
    finally:
        for server in servers.values():
            server.stop()
        shutil.rmtree(folder, ignore_errors=True)
    measure.table(f"bench broker: acks=all, three partitions, median of {rounds} rounds in turns after a warm-up", list(servers), rows)


def main():
    variants = ["plain", *security.VARIANTS]
    parser = argparse.ArgumentParser(prog="cargo xtask bench broker", description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("--variants", nargs="+", choices=variants, default=variants, help="default: all")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="rounds after the warm-up (default: %(default)s)")
    parser.add_argument("--scale", type=float, default=1, help="factor for the number of records in a round (default: 1)")
    parser.add_argument("--sizes", nargs="+", type=int, choices=SIZES, default=SIZES, help="bytes of a record in the plain variant (default: all)")
    parser.add_argument("--no-unsynced", action="store_true", help="leave andiron.fsync=false out of the plain variant")
    parser.add_argument("--no-recovery", action="store_true", help="leave out the recovery of 5 GB")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale < 0.001:
        parser.error("--rounds must be at least 1, and --scale at least 0.001")

    needs_kafka("broker")
    for variant in options.variants:
        if variant == "plain":
            plain(options.binary, options)
        else:
            security.run(options.binary, variant, round(SIZES[security.RECORD_BYTES] * options.scale), options.rounds)


main()
