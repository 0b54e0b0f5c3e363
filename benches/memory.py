"""Queries larger than memory: sort, join, aggregation and distinct over 1, 10 and 50 million rows in a control group of 2 GB, while a
producer and a consumer go on. Every result is checked.
"""
import argparse
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading
import time

import measure
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from server import Andiron

MILLION = 1_000_000
HERE = pathlib.Path(__file__).resolve().parent


class Group:
    """A control group of one's own that limits memory; `limited` is false where the system refuses."""

    def __init__(self, limit):
        self.limited = False
        first, second = pathlib.Path("/sys/fs/cgroup/memory"), pathlib.Path("/sys/fs/cgroup")
        root, file = (first, "memory.limit_in_bytes") if first.is_dir() else (second, "memory.max")
        self.folder = root / f"andiron-bench-{os.getpid()}"
        try:
            self.folder.mkdir()
            (self.folder / file).write_text(str(limit))
            self.limited = True
        except OSError as why:
            print(f"no control group of our own ({why}): andiron.query.memory.bytes alone limits the queries")

    def add(self, pid):
        if self.limited:
            (self.folder / "cgroup.procs").write_text(str(pid))

    def remove(self):
        if self.limited:
            self.folder.rmdir()


class Traffic:
    """A producer and a consumer of 1,000 records a second; what went wrong, and how long the slowest record took."""

    def __init__(self, bootstrap):
        admin = AdminClient({"bootstrap.servers": bootstrap})
        admin.create_topics([NewTopic("traffic", 1)])["traffic"].result()
        self.bootstrap, self.ended, self.errors = bootstrap, threading.Event(), []
        self.sent = self.acknowledged = self.received = 0
        self.slowest = 0.0
        self.threads = [threading.Thread(target=self.produce), threading.Thread(target=self.consume)]
        for thread in self.threads:
            thread.start()

    def produce(self):
        producer = Producer({"bootstrap.servers": self.bootstrap, "acks": "all", "error_cb": self.errors.append})

        def delivered(error, _):
            if error:
                self.errors.append(error)
            self.acknowledged += error is None

        while not self.ended.wait(0.01):
            for _ in range(10):
                producer.produce("traffic", str(time.time()), on_delivery=delivered)
                self.sent += 1
            producer.poll(0)
        producer.flush(60)

    def consume(self):
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": "traffic", "auto.offset.reset": "earliest",
                             "error_cb": self.errors.append})
        consumer.subscribe(["traffic"])
        while not self.ended.is_set() or self.received < self.acknowledged:
            for message in consumer.consume(1000, timeout=1):
                if message.error():
                    self.errors.append(message.error())
                    continue
                self.received += 1
                self.slowest = max(self.slowest, time.time() - float(message.value()))
        consumer.close()

    def end(self):
        self.ended.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors, self.errors[:5]
        assert self.sent == self.acknowledged == self.received, (self.sent, self.acknowledged, self.received)


def check_sorted(folder, rows):
    import pyarrow.compute as pc
    import pyarrow.parquet as pq
    last, count = "", 0
    for file in sorted(pathlib.Path(folder).glob("part-*.parquet")):
        for batch in pq.ParquetFile(file).iter_batches(columns=["text"]):
            text = batch.column(0)
            assert last <= text[0].as_py() and pc.all(pc.less_equal(text[:-1], text[1:])).as_py() in (True, None)
            last, count = text[-1].as_py(), count + len(text)
    assert count == rows, (count, rows)


def queries(folder, rows):
    """(name, what runs it in a PySpark program, its result)."""
    keys = rows // 5
    return [
        ("sort to parquet", "t.orderBy('text').select('text').write.mode('overwrite').parquet(folder + '/sorted')", "None"),
        ("join", "t.join(t.selectExpr('other AS id', 'text AS found'), 'id').agg({'found': 'max', 'id': 'count'}).first()[1]", str(rows)),
        ("aggregation", f"t.groupBy('k').agg({{'id': 'sum', 'text': 'max'}}).count() - {keys}", "0"),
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


def run(remote, program, folder, rows, code):
    done = subprocess.run([sys.executable, str(program), str(folder), str(rows), code], capture_output=True, text=True,
                          env={**os.environ, "SPARK_REMOTE": remote})
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout.splitlines()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("andiron", help="the binary")
    parser.add_argument("--millions", default="1,10,50", help="rows of each round (default: 1,10,50)")
    parser.add_argument("--limit", type=int, default=2 << 30, help="memory in bytes (default: 2 GiB)")
    parser.add_argument("--only", default="", help="a part of the queries' names")
    arguments = parser.parse_args()
    folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
    group = Group(arguments.limit)
    own = [] if group.limited else [f"andiron.query.memory.bytes={arguments.limit // 2}"]
    andiron = Andiron(arguments.andiron, folder / "andiron", overrides=own).start()
    group.add(andiron.process.pid)
    program = folder / "query.py"
    program.write_text(PROGRAM)
    traffic, table = Traffic(andiron.bootstrap), []
    try:
        for millions in map(int, arguments.millions.split(",")):
            rows = millions * MILLION
            run(andiron.remote, program, folder, rows, "make")
            for name, code, expected in queries(folder, rows):
                if arguments.only not in name:
                    continue
                pathlib.Path(f"/proc/{andiron.process.pid}/clear_refs").write_text("5")
                before = measure.cpu_seconds(andiron.process.pid)
                result, seconds = run(andiron.remote, program, folder, rows, code)
                assert result == expected, (name, rows, result, expected)
                if name.startswith("sort"):
                    check_sorted(folder / "sorted", rows)
                cpu = measure.cpu_seconds(andiron.process.pid) - before
                peak = measure.memory_mb(andiron.process.pid, "VmHWM")
                table.append((f"{name}, {millions} million", f"{float(seconds):.1f}", f"{cpu:.1f}", f"{peak:,.0f}"))
                print(*table[-1], sep="\t", flush=True)
        traffic.end()
    finally:
        traffic.ended.set()
        andiron.stop()
        group.remove()
        shutil.rmtree(folder, ignore_errors=True)
    measure.table(f"queries in {arguments.limit >> 20:,} MiB, the slowest of {traffic.sent:,} records {traffic.slowest:.1f} s",
                  ["seconds", "CPU seconds", "peak resident, MB"], table)


if __name__ == "__main__":
    main()
