"""Two builds of Andiron in turns, ten pairs after a warm-up: CPU per row of flights, per record of the broker, per small batch or per plan.

A build is slower when it takes over 5 % more than the old one in the median pair and more in at least three pairs of four; less than that is the
machine's noise. Exits with 1 then.
"""
import functools
import math
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable

import measure
import tpc
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from demo import send
from pipeline import TRIGGERS, System, filtered, windowed
from pyspark.sql import SparkSession
from server import Andiron, engine_pid, free_port

PAIRS, ALLOWED, HERE = 10, 1.05, pathlib.Path(__file__).resolve().parent
ROWS, RECORDS, RECORD_BYTES = 336_776, 300_000, 1024
PLANS, TPC_SCALES = 100, {"tpch": 0.01, "tpcds": 0.1}

Figures = dict[str, float]


def flights(server: Andiron, folder: pathlib.Path) -> Figures:
    """Microseconds of CPU per row, the whole process, from the topic into a Delta table."""
    before = measure.cpu_seconds(server.process.pid)
    job = [sys.executable, str(HERE / "flights_job.py"), server.remote, server.bootstrap, "flights", str(folder)]
    done = subprocess.run(job, capture_output=True, text=True, timeout=600)
    if done.returncode != 0 or not re.search(r"SECONDS", done.stdout):
        sys.exit(f"the pipeline failed:\n{done.stdout}{done.stderr}")
    spent = measure.cpu_seconds(server.process.pid) - before
    return {"CPU per row, us": spent * 1e6 / ROWS}


def broker(server: Andiron, folder: pathlib.Path) -> Figures:
    """Microseconds of the broker's CPU per record of 1 KiB, produced with acks=all and consumed."""
    topic, pid = folder.name, server.process.pid
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    producer = Producer({"bootstrap.servers": server.bootstrap, "acks": "all", "linger.ms": 5, "queue.buffering.max.messages": 1_000_000})
    value = bytes(range(256)) * (RECORD_BYTES // 256)
    before = measure.cpu_seconds(pid)
    for n in range(RECORDS):
        producer.produce(topic, value)
        if n % 10_000 == 0:
            producer.poll(0)
    if producer.flush(120):
        sys.exit("not every record was acknowledged")
    between = measure.cpu_seconds(pid)
    consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "bench", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    left = RECORDS
    while left:
        if not (records := consumer.consume(10_000, timeout=10)):
            sys.exit("no records for ten seconds")
        left -= len(records)
    consumer.close()
    after = measure.cpu_seconds(pid)
    admin.delete_topics([topic])[topic].result()
    return {"CPU per produced record, us": (between - before) * 1e6 / RECORDS, "CPU per consumed record, us": (after - between) * 1e6 / RECORDS}


def planning(suite: str, server: Andiron, folder: pathlib.Path) -> Figures:
    """Milliseconds of the server's CPU to parse, resolve and optimize a query of the suite."""
    spark, texts = SparkSession.builder.remote(server.remote).create(), tpc.queries(suite)
    tpc.create_views(spark, tpc.tables(suite, TPC_SCALES[suite]))
    statements = [f"EXPLAIN {text}" for text in texts.values()] * math.ceil(PLANS / len(texts))
    before = measure.cpu_seconds(server.process.pid)
    for statement in statements:
        spark.sql(statement)
    spent = measure.cpu_seconds(server.process.pid) - before
    spark.stop()
    return {"CPU per planned query, ms": spent * 1e3 / len(statements)}


def pipeline(server: Andiron, folder: pathlib.Path) -> Figures:
    """The micro-batches of bench pipeline, each kind for a second after a warm-up."""
    spark = SparkSession.builder.remote(server.remote).create()
    try:
        # The first request starts the engine process.
        spark.range(1).collect()
        system, trigger = System(server, spark, engine_pid(server.process.pid), folder, 1), TRIGGERS["micro-batches"]
        return {"a batch into Delta, CPU ms": system.small_batches()["CPU ms"],
                "record to record, p50 ms": system.latency(filtered, trigger)["p50, ms"],
                "windowed aggregate, p50 ms": system.latency(windowed, trigger)["p50, ms"]}
    finally:
        spark.stop()


def main() -> None:
    what, new, old = sys.argv[1:]
    others = {"flights": flights, "broker": broker, "pipeline": pipeline}
    measured: Callable[[Andiron, pathlib.Path], Figures] = functools.partial(planning, what) if what in TPC_SCALES else others[what]
    folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
    # An older build may have no schema registry.
    servers = {name: Andiron(binary, folder / name, kafka_port=free_port(), overrides=["schema.registry.listeners="]).start()
               for name, binary in (("new", new), ("old", old))}
    runs: dict[str, list[Figures]] = {name: [] for name in servers}
    try:
        if what == "flights":
            for server in servers.values():
                if (sent := send(server.bootstrap, "flights")) != ROWS:
                    sys.exit(f"{sent:,} of {ROWS:,} flights were sent")
        for n in range(PAIRS + 1):
            # Each is first in every other pair.
            for name in sorted(servers, reverse=n % 2 == 1):
                out = folder / f"{name}-{n}"
                figures = measured(servers[name], out)
                shutil.rmtree(out, ignore_errors=True)
                if n:
                    runs[name].append(figures)
                print(f"  {f'pair {n}' if n else 'warm-up'}: {name}: " + ", ".join(f"{k} {v:.2f}" for k, v in figures.items()), flush=True)
    finally:
        for server in servers.values():
            server.stop()
        shutil.rmtree(folder, ignore_errors=True)
    rows, slower = [], []
    for figure in runs["new"][0]:
        values = {name: [run[figure] for run in runs[name]] for name in ("old", "new")}
        ratios = [n / o for o, n in zip(values["old"], values["new"])]
        quarter, median, three_quarters = statistics.quantiles(ratios, n=4)
        if median > ALLOWED and quarter > 1:
            slower.append(figure)
        rows.append((figure, *(f"{statistics.median(v):.2f}" for v in values.values()), f"{median:.3f}", f"{quarter:.2f} to {three_quarters:.2f}"))
    measure.table(f"bench {what} --against: {PAIRS} pairs in turns after a warm-up", ["old", "new", "ratio", "middle half"], rows)
    if slower:
        sys.exit(f"slower than before: {', '.join(slower)}")


main()
