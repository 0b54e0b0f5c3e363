"""Latency and CPU of the transactional Kafka sink beside the plain one, as a `read_committed` consumer sees them."""

import argparse
import pathlib
import tempfile
import uuid

import measure
from pipeline import RATE, TRIGGERS, System, filtered, windowed
from server import engine_pid
from sessions import andiron

QUERIES = {"record to record": filtered, "windowed aggregate": windowed}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--seconds", type=int, default=20, help="the duration of each measurement, and of its warm-up (default: 20)")
    chosen = parser.parse_args()
    if chosen.seconds < 1:
        parser.error("--seconds must be at least 1")

    sinks: dict[str, dict[str, str]] = {
        "plain": {},
        "with commitOffsets": {"commitOffsets": "true"},
        "transactional": {"kafka.transactional.id": uuid.uuid4().hex},
    }
    rows = []
    with tempfile.TemporaryDirectory() as folder, andiron(chosen.binary, folder) as (server, spark):
        # The first request starts the engine process.
        spark.range(1).collect()
        for name, transform in QUERIES.items():
            columns = []
            for options in sinks.values():
                system = System(server, spark, engine_pid(server.process.pid), pathlib.Path(folder), chosen.seconds)
                system.options |= options
                system.client["isolation.level"] = "read_committed"
                columns.append(system.latency(transform, TRIGGERS["micro-batches"]))
            rows += [[f"{name}: {what}", *(f"{column[what]:.1f}" for column in columns)] for what in columns[0]]
    measure.table(f"bench sink: {RATE:,} records/s of JSON, one partition, {chosen.seconds} s after a warm-up", list(sinks), rows)


if __name__ == "__main__":
    main()
