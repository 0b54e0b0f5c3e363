"""Latency from sending a record to reading it and to its acknowledgement at two steady rates, in turns with Apache Kafka.

It is apart from the throughput benchmark, whose deleted gigabytes would keep the disk busy."""
import argparse
import contextlib
import os
import pathlib
import statistics
import tempfile
import time

import measure
from peers import KAFKA, ApacheKafka
from perf import Topic, latency, needs_kafka
from server import Andiron

RATES, ROUNDS = (5_000, 20_000), 3
FIGURES = ("send to read", "send to acknowledgement", "of which the client sent late")


def disk_latency(folder: pathlib.Path, seconds: int) -> float:
    """p99 in ms of writing 16 KiB and waiting for fdatasync, two hundred times a second."""
    block, times = os.urandom(16_384), []
    with open(folder / "probe", "wb", buffering=0) as file:
        for _ in range(200 * seconds):
            began = time.monotonic()
            file.write(block)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - began)
            time.sleep(max(0.0, 0.005 - times[-1]))
    return statistics.quantiles(times, n=100)[98] * 1e3


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask bench latency", description=__doc__)
    parser.add_argument("binary", help=argparse.SUPPRESS)
    parser.add_argument("--rates", nargs="+", type=int, choices=RATES, default=RATES, help="records per second (default: both)")
    parser.add_argument("--seconds", type=int, default=8, help="the duration of a round (default: 8)")
    parser.add_argument("--no-unsynced", action="store_true", help="leave out andiron.fsync=false")
    options = parser.parse_args()
    if options.seconds < 1:
        parser.error("--seconds must be at least 1")
    return options


def main(options: argparse.Namespace, folder: pathlib.Path, cleanup: contextlib.ExitStack) -> None:
    needs_kafka("latency")
    servers = {"Andiron": Andiron(options.binary, folder / "andiron"),
               "andiron.fsync=false": Andiron(options.binary, folder / "unsynced", overrides=["andiron.fsync=false"]),
               KAFKA: ApacheKafka(folder / "kafka")}
    if options.no_unsynced:
        del servers["andiron.fsync=false"]
    for server in servers.values():
        cleanup.callback(server.start().stop)

    def turn(name: str, rate: int) -> tuple[float, ...]:
        topic = cleanup.enter_context(Topic(servers[name], f"latency-{time.time_ns()}"))
        # An fdatasync would wait for what the previous turn has left unwritten.
        os.sync()
        return latency(servers[name], topic, rate, options.seconds)

    for name in [*servers, KAFKA]:
        turn(name, max(RATES))
    rows = []
    for rate in options.rates:
        rounds = [{name: turn(name, rate) for name in servers} for _ in range(ROUNDS)]
        for at, what in enumerate(FIGURES):
            rows.append([f"{rate:,} records/s: {what}", *(f"{statistics.median(r[name][at] for r in rounds):.2f}" for name in servers)])
    os.sync()
    rows.append(["fdatasync of the disk itself", f"{disk_latency(folder, options.seconds):.2f}", *[""] * (len(servers) - 1)])
    measure.table(f"bench latency: p99 in ms, 1 KiB, acks=all, three partitions, median of {ROUNDS} rounds after a warm-up", list(servers), rows)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as scratch, contextlib.ExitStack() as stack:
        main(parse_options(), pathlib.Path(scratch), stack)
