"""Jobs under faults, idle jobs, and a small cluster at work.

`faults`: three nodes with MinIO run a Python job with state, a SQL job and a mirror, while nodes and engines are killed, paused, cut off
and restarted. It fails unless every table equals that of a run without faults. Partitions need root, in a network namespace of its own.
`idle`: the CPU time and memory of a server with fifty SQL jobs whose topics get no records.
`usual`: the same for three nodes that get 1 MB a second with three replicas, and run ten SQL jobs into Delta tables in MinIO.
"""
import argparse
import itertools
import json
import os
import pathlib
import shutil
import signal
import statistics
import sys
import tempfile
import time
from typing import Any

import measure
import pytest
import sessions
from confluent_kafka import Producer
from server import Andiron
from stores import Minio

sys.path += [str(measure.ROOT / "tests/compat" / folder) for folder in ("jobs", "support")]
import job_faults  # noqa: E402
from job_cluster import JobCluster  # noqa: E402
from job_commands import Jobs, produce  # noqa: E402

PARTS = ["faults", "idle", "usual"]
FAULT_NAMES = sorted({fault.replace(" ", "-") for fault, _ in job_faults.FAULTS})
NODE_KILLS = ["kill", "kill and start"]
# A job checks for new partitions less often once it has been idle for 30 seconds.
IDLE_JOBS, SETTLE_SECONDS, IDLE_SECONDS = 50, 35, 60
USUAL_JOBS = 10
USUAL_RECORDS_PER_SECOND = 2000
USUAL_RECORD_BYTES = 500
USUAL_SECONDS = 120


def row(name: str, outages: list[Any], target: str = "") -> list[str]:
    seconds = [outage.seconds for outage in outages]
    return [name, str(len(seconds)), *(f"{figure(seconds):.1f}" if seconds else "" for figure in (statistics.median, max)), target]


def faults(arguments: argparse.Namespace, folder: pathlib.Path) -> None:
    chosen = [(fault, length) for fault, length in job_faults.FAULTS if fault.replace(" ", "-") in arguments.faults]
    try:
        outages = job_faults.run(arguments.andiron, folder, arguments.minutes * 60, arguments.seed, chosen)
    except pytest.skip.Exception as reason:
        sys.exit(f"{reason}; leave out the partitions with --faults")

    kills = [outage for outage in outages if outage.fault in NODE_KILLS]
    rows = [row("kill -9 of the node", kills, "5")]
    rows += [row(f"  {kind}", [outage for outage in kills if outage.kind == kind]) for kind in job_faults.KINDS]
    others = sorted({outage.fault for outage in outages}.difference(NODE_KILLS))
    rows += [row(fault, [outage for outage in outages if outage.fault == fault]) for fault in others]
    measure.table(f"bench jobs: seconds without a batch, seed {arguments.seed}", ["jobs hit", "median", "longest", "target"], rows)


def idle(arguments: argparse.Namespace, folder: pathlib.Path) -> None:
    server = Andiron(arguments.andiron, folder, cwd=folder)
    try:
        jobs, pid = Jobs(arguments.andiron, server.start().remote, folder), server.process.pid
        for n in range(IDLE_JOBS):
            produce(server.bootstrap, f"orders_{n}", [{"id": n}])
            jobs.submit(f"job-{n}", "copy.sql", f"CREATE STREAMING TABLE copy_{n} AS SELECT id FROM STREAM kafka.orders_{n}")
        print(f"{IDLE_JOBS} jobs run; measuring in {SETTLE_SECONDS} s for {IDLE_SECONDS} s", flush=True)
        time.sleep(SETTLE_SECONDS)

        before = measure.cpu_seconds(pid)
        time.sleep(IDLE_SECONDS)
        share, memory = (measure.cpu_seconds(pid) - before) / IDLE_SECONDS, [measure.memory_mb(pid, field) for field in ("VmRSS", "RssAnon")]
        assert [job["state"] for job in jobs.all().values()] == ["running"] * IDLE_JOBS, jobs.ok("jobs")
        produce(server.bootstrap, "orders_0", [{"id": 1}])
        jobs.wait_for_rows("SELECT id FROM copy_0 ORDER BY id", [{"id": 0}, {"id": 1}])
    finally:
        server.stop()
    rows = [["% of a core", f"{share * 100:.2f}", "2"], ["resident MB", f"{memory[0]:.0f}", "300"], ["anonymous MB", f"{memory[1]:.0f}", ""]]
    measure.table(f"bench jobs: a server with {IDLE_JOBS} idle SQL jobs", ["measured", "target"], rows)


def send_orders(producer: Producer, first: int, seconds: float) -> int:
    """Sends to the topics in turn, and returns the next id."""
    numbers = itertools.count(first)

    def send_one() -> None:
        number = next(numbers)
        order = {"id": number, "customer": f"customer-{number % 1000}", "cents": number % 9973, "note": ""}
        order["note"] = os.urandom((USUAL_RECORD_BYTES - len(json.dumps(order))) // 2).hex()
        producer.produce(f"orders_{number % USUAL_JOBS}", json.dumps(order))

    sessions.send_paced(producer, send_one, USUAL_RECORDS_PER_SECOND, seconds)
    return next(numbers)


def usual(arguments: argparse.Namespace, folder: pathlib.Path) -> None:
    warehouse = f"s3a://{Minio.BUCKET}/usual"
    settings = [f"--conf=spark.sql.warehouse.dir={warehouse}", "--conf=pipelines.trigger.interval=10 seconds"]
    with JobCluster(arguments.andiron, folder, has_strict_store=False) as cluster:
        cluster.start()
        for n in range(USUAL_JOBS):
            cluster.create(f"orders_{n}", 3, replication_factor=3)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
        sent = send_orders(producer, 0, 1)
        for n in range(USUAL_JOBS):
            pipeline = f"CREATE STREAMING TABLE copy_{n} AS SELECT id, customer, cents, note FROM STREAM kafka.orders_{n}"
            cluster.jobs().submit(f"job-{n}", "copy.sql", pipeline, *cluster.job_options, *settings)
        sent = send_orders(producer, sent, SETTLE_SECONDS)

        servers = [node.process.pid for node in cluster.running()]
        before = sum(map(measure.cpu_seconds, servers))
        sent = send_orders(producer, sent, USUAL_SECONDS)
        share = (sum(map(measure.cpu_seconds, servers)) - before) / USUAL_SECONDS
        memory = [sum(measure.memory_mb(pid, field) for pid in servers) for field in ("VmRSS", "RssAnon")]
        tables = " UNION ALL ".join(f"SELECT id FROM delta.`{warehouse}/copy_{n}`" for n in range(USUAL_JOBS))
        cluster.wait_for_rows(f"SELECT count(*) AS rows, count(DISTINCT id) AS ids FROM ({tables})", [(sent, sent)])
    rows = [["% of a core", f"{share * 100:.0f}", "50"], ["resident MB", f"{memory[0]:.0f}", "500"], ["anonymous MB", f"{memory[1]:.0f}", ""]]
    measure.table(f"bench jobs: three nodes with 1 MB/s and {USUAL_JOBS} jobs, in all", ["measured", "target"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("andiron", type=lambda path: str(pathlib.Path(path).resolve()), help="the binary")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS, help="the parts to run (default: all)")
    parser.add_argument("--minutes", type=float, default=20, help="how long there are faults (default: 20)")
    parser.add_argument("--seed", type=int, default=0, help="chooses the records and the faults (default: 0)")
    parser.add_argument("--faults", nargs="+", choices=FAULT_NAMES, default=FAULT_NAMES, help="the kinds of faults (default: all)")
    parser.add_argument("--keep", action="store_true", help="keep the logs and tables also of a run that succeeds")
    arguments = parser.parse_args()
    if not arguments.minutes > 0:
        parser.error("--minutes must be positive")

    # Both then end the servers as Ctrl-C does.
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    for part in arguments.parts:
        folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
        print(f"{part}: logs are in {folder}, and stay there after a failure", flush=True)
        {"faults": faults, "idle": idle, "usual": usual}[part](arguments, folder)
        if not arguments.keep:
            shutil.rmtree(folder)


if __name__ == "__main__":
    main()
