"""Queries larger than memory: sort, join, aggregation and distinct over 1, 10 and 50 million rows in a control group of 2 GB, while a
producer and a consumer go on. Apache Spark runs the same queries over the same files with the same memory. Every result is checked.
"""
import argparse
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

import measure
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from peers import ApacheSpark
from server import Andiron, with_engine

MILLION = 1_000_000
# What the JVM needs beside its heap.
JVM_OVERHEAD = 700 << 20

# Seconds, CPU seconds and peak resident megabytes, by query.
Figures = dict[str, tuple[float, float, float]]


@contextlib.contextmanager
def control_group(limit: int) -> Iterator[pathlib.Path | None]:
    """The process list of a new control group with this memory limit, inside this process's own; None where the system refuses."""
    parent, is_v1 = measure.own_control_group("memory")
    folder, file = parent / f"andiron-bench-{os.getpid()}", "memory.limit_in_bytes" if is_v1 else "memory.max"
    processes = None
    try:
        folder.mkdir()
        (folder / file).write_text(str(limit))
        processes = folder / "cgroup.procs"
    except OSError as why:
        print(f"no control group ({why}): only andiron.query.memory.bytes and the size of Spark's heap limit the queries")
    try:
        yield processes
    finally:
        with contextlib.suppress(OSError):
            folder.rmdir()


class Traffic:
    """A producer and a consumer of 1,000 records a second; what went wrong, and how long the slowest record took."""

    def __init__(self, bootstrap: str) -> None:
        admin = AdminClient({"bootstrap.servers": bootstrap})
        admin.create_topics([NewTopic("traffic", 1)])["traffic"].result()
        self.bootstrap, self.ended = bootstrap, threading.Event()
        self.errors: list[object] = []
        self.sent = self.acknowledged = self.received = 0
        self.slowest = 0.0
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.produce, self.consume)]
        for thread in self.threads:
            thread.start()

    def produce(self) -> None:
        producer = Producer({"bootstrap.servers": self.bootstrap, "acks": "all", "error_cb": self.errors.append})

        def delivered(error: object, _: object) -> None:
            if error:
                self.errors.append(error)
            self.acknowledged += error is None

        while not self.ended.wait(0.01):
            for _ in range(10):
                producer.produce("traffic", str(time.time()), on_delivery=delivered)
                self.sent += 1
            producer.poll(0)
        producer.flush(60)

    def consume(self) -> None:
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": "traffic", "auto.offset.reset": "earliest",
                             "error_cb": self.errors.append})
        consumer.subscribe(["traffic"])
        while self.threads[0].is_alive() or self.received < self.acknowledged:
            for message in consumer.consume(1000, timeout=1):
                if message.error():
                    self.errors.append(message.error())
                    continue
                self.received += 1
                self.slowest = max(self.slowest, time.time() - float(message.value()))
        consumer.close()

    def end(self) -> None:
        self.ended.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors, self.errors[:5]
        assert self.sent == self.acknowledged == self.received, (self.sent, self.acknowledged, self.received)


def check_sorted(folder: pathlib.Path, rows: int) -> None:
    import pyarrow.compute as pc
    import pyarrow.parquet as pq
    last, count = "", 0
    for file in sorted(pathlib.Path(folder).glob("part-*.parquet")):
        for batch in pq.ParquetFile(file).iter_batches(columns=["text"]):
            text = batch.column(0)
            assert last <= text[0].as_py() and pc.all(pc.less_equal(text[:-1], text[1:])).as_py() in (True, None)
            last, count = text[-1].as_py(), count + len(text)
    assert count == rows, (count, rows)


def queries(rows: int) -> list[tuple[str, str, str]]:
    """(name, what runs it in a PySpark program, its result)."""
    keys = rows // 5
    return [
        ("sort to parquet", "t.orderBy('text').select('text').write.mode('overwrite').parquet(folder + '/sorted')", "None"),
        ("join", "t.join(t.selectExpr('other AS id', 'text AS found'), 'id').selectExpr('max(found)', 'count(id)').first()[1]", str(rows)),
        ("aggregation", "t.groupBy('k').agg({'id': 'sum', 'text': 'max'}).selectExpr('count(`max(text)`)', 'sum(`sum(id)`)').first()[:]",
         str((keys, rows * (rows - 1) // 2))),
        ("distinct", "t.select('text', 'k').distinct().count()", str(rows)),
    ]


PROGRAM = """
import sys, time
from pyspark.sql import SparkSession

folder, rows, code = sys.argv[1], int(sys.argv[2]), sys.argv[3]
spark = SparkSession.builder.getOrCreate()
source = f"{folder}/source-{rows}"
if code == "make":
    (spark.range(rows).selectExpr("id", f"{rows} - 1 - id AS other", f"id % {rows // 5} AS k",
                                  "substring(md5(cast(id AS string)), 1, 16) AS text").write.parquet(source))
else:
    t = spark.read.parquet(source)
    began = time.monotonic()
    print(eval(code))
    print(time.monotonic() - began)
"""


def run(remote: str, folder: pathlib.Path, rows: int, code: str) -> list[str]:
    done = subprocess.run([sys.executable, str(folder / "query.py"), str(folder), str(rows), code], capture_output=True, text=True,
                          env={**os.environ, "SPARK_REMOTE": remote})
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout.splitlines()


def measured(remote: str, pid: int, folder: pathlib.Path, arguments: argparse.Namespace) -> Figures:
    figures = {}
    for millions in map(int, arguments.millions.split(",")):
        rows = millions * MILLION
        if not (folder / f"source-{rows}").exists():
            run(remote, folder, rows, "make")
        for name, code, expected in queries(rows):
            if arguments.only not in name:
                continue
            for process in with_engine(pid):
                pathlib.Path(f"/proc/{process}/clear_refs").write_text("5")
            before = measure.cpu_seconds(pid)
            result, seconds = run(remote, folder, rows, code)
            title = f"{name}, {millions} million"
            figures[title] = (float(seconds), measure.cpu_seconds(pid) - before, measure.memory_mb(pid, "VmHWM"))
            assert result == expected, (title, result, expected)
            if name.startswith("sort"):
                check_sorted(folder / "sorted", rows)
            print(title, *(f"{figure:.1f}" for figure in figures[title]), sep="\t", flush=True)
    return figures


def of_andiron(folder: pathlib.Path, arguments: argparse.Namespace) -> Figures:
    with control_group(arguments.limit) as group:
        own = [] if group else [f"andiron.query.memory.bytes={arguments.limit // 2}"]
        andiron = Andiron(arguments.andiron, folder / "andiron", overrides=own).start()
        if group:
            group.write_text(str(andiron.process.pid))
        traffic = Traffic(andiron.bootstrap)
        try:
            figures = measured(andiron.remote, andiron.process.pid, folder, arguments)
            traffic.end()
        finally:
            traffic.ended.set()
            andiron.stop()
    print(f"{traffic.sent:,} records produced and consumed meanwhile without an error, the slowest in {traffic.slowest:.1f} s")
    return figures


def of_spark(folder: pathlib.Path, arguments: argparse.Namespace) -> Figures:
    # These options take precedence over the command line's.
    os.environ["_JAVA_OPTIONS"] = f"-Xmx{(arguments.limit - JVM_OVERHEAD) >> 20}m"
    with control_group(arguments.limit) as group:
        spark = ApacheSpark(folder / "spark").start()
        try:
            if group:
                group.write_text(str(spark.process.pid))
            return measured(spark.remote, spark.process.pid, folder, arguments)
        finally:
            spark.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("andiron", help="the binary")
    parser.add_argument("--millions", default="1,10,50", help="rows of each round (default: 1,10,50)")
    parser.add_argument("--limit", type=int, default=2 << 30, help="memory in bytes (default: 2 GiB)")
    parser.add_argument("--only", default="", help="a part of the queries' names")
    parser.add_argument("--alone", action="store_true", help="without Apache Spark")
    arguments = parser.parse_args()
    folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
    (folder / "query.py").write_text(PROGRAM)
    try:
        systems = {"Andiron": of_andiron(folder, arguments)}
        if not arguments.alone:
            systems["Spark"] = of_spark(folder, arguments)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    columns = [f"{system}, {unit}" for system in systems for unit in ("s", "CPU s", "peak MB")]
    rows = [(query, *(f"{figure:,.1f}" for figures in systems.values() for figure in figures[query])) for query in systems["Andiron"]]
    measure.table(f"queries in {arguments.limit >> 20:,} MiB", columns, rows)


if __name__ == "__main__":
    main()
