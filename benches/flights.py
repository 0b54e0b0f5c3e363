"""Three times the flights (1,010,328 rows) from one topic to Delta and to Iceberg: Andiron beside Apache Spark 3.5 in one run.

Rows per second count from the query's start to its end; rows per CPU second count the whole process (Andiron's broker
included). The column checksums of all tables must be equal, and equal to the source's.
"""
import itertools
import json
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile

import measure
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from demo import flights
from peers import ApacheSpark, Missing, jars
from server import Andiron

TIMES, PAIRS, HERE = 3, 7, pathlib.Path(__file__).resolve().parent
ROWS = int(os.environ.get("ROWS", 1_010_328))
SPARK = "Apache Spark 3.5"
NUMBERS = ["dep_time", "arr_delay", "flight", "air_time", "distance"]


def send(bootstrap, topic):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, 3)])[topic].result()
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50, "compression.type": "lz4", "queue.buffering.max.messages": 500_000})
    rows, sums = 0, dict.fromkeys(NUMBERS, 0)
    records = list(itertools.islice(flights(), ROWS // TIMES))
    for _ in range(TIMES):
        for key, value in records:
            while True:
                try:
                    producer.produce(topic, key=key, value=value)
                    break
                except BufferError:
                    producer.poll(0.1)
            rows += 1
    for _, value in records:
        parsed = json.loads(value)
        for name in NUMBERS:
            sums[name] += TIMES * (parsed[name] or 0)
    assert producer.flush(120) == 0
    return rows, sums


def checksums(table, form):
    from deltalake import DeltaTable
    from pyiceberg.table import StaticTable
    import pyarrow.compute as pc
    data = DeltaTable(str(table)).to_pyarrow_table() if form == "delta" else StaticTable.from_metadata(str(table)).scan().to_arrow()
    sums = {name: pc.sum(data[name]).as_py() for name in NUMBERS}
    texts = {name: (data[name].null_count, pc.sum(pc.binary_length(data[name])).as_py()) for name in ("carrier", "tailnum", "dest", "time_hour")}
    return data.num_rows, sums, texts


def job(remote, bootstrap, folder, form, pid):
    before = measure.cpu_seconds(pid)
    done = subprocess.run([sys.executable, str(HERE / "flights_job.py"), remote, bootstrap, "flights", str(folder), form],
                          capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, done.stdout + done.stderr
    return float(re.search(r"SECONDS ([\d.]+)", done.stdout)[1]), measure.cpu_seconds(pid) - before


def rounds(andiron, folder, spark, form, sums):
    """For each engine: the seconds, CPU seconds and peak memory of three runs."""
    servers, results = {"Andiron": andiron}, {}
    try:
        servers[SPARK] = spark().start()
    except Missing as why:
        print(f"Andiron's column alone: {why}")
    try:
        for n in range(3):
            for name, server in servers.items():
                out, pid = folder / "out", server.process.pid
                seconds, cpu = job(server.remote, andiron.bootstrap, out, form, pid)
                print(f"  {'warm-up' if n == 0 else f'round {n}'}: {name}, {form}: {seconds:.2f} s, {cpu:.2f} CPU s", flush=True)
                sums.append(checksums(out / "table", form))
                results.setdefault(name, []).append((seconds, cpu, measure.memory_mb(pid, "VmHWM")))
                shutil.rmtree(out)
    finally:
        if SPARK in servers:
            servers[SPARK].stop()
    return results


def iceberg_beside_delta(andiron, folder):
    """For each pair of runs: our rows per CPU second into Iceberg, as a share of those into Delta. Each is first in every other pair."""
    shares, out = [], folder / "out"
    for n in range(PAIRS):
        cpu = {}
        for form in sorted(["delta", "iceberg"], reverse=n % 2 == 1):
            _, cpu[form] = job(andiron.remote, andiron.bootstrap, out, form, andiron.process.pid)
            shutil.rmtree(out)
        shares.append(cpu["delta"] / cpu["iceberg"])
    return shares


def spark_with_iceberg(folder):
    return ApacheSpark(folder, extra_jars=(jars("spark-iceberg") / "jars").glob("*.jar"))


def main():
    folder = pathlib.Path(tempfile.mkdtemp(prefix="andiron-bench-"))
    andiron, sums = Andiron(sys.argv[1], folder / "andiron").start(), []
    try:
        rows, source = send(andiron.bootstrap, "flights")
        delta = rounds(andiron, folder, lambda: ApacheSpark(folder / "spark"), "delta", sums)
        iceberg = rounds(andiron, folder, lambda: spark_with_iceberg(folder / "spark-iceberg"), "iceberg", sums)
        shares = iceberg_beside_delta(andiron, folder)
    finally:
        andiron.stop()
    assert len({json.dumps(s, sort_keys=True) for s in sums}) == 1, sums
    assert sums[0][:2] == (rows, source), (sums, source)

    title = f"bench flights: {rows:,} rows, Kafka (lz4) -> from_json -> %s, checksums equal; best of 2 after a warm-up"
    best = {name: min(figures[1:]) for name, figures in delta.items()}
    measure.table(title % "Delta (snappy)", list(best), [
        ("rows/s", *(f"{rows / s:,.0f}" for s, _, _ in best.values())),
        ("rows per CPU second", *(f"{rows / c:,.0f}" for _, c, _ in best.values())),
        ("rows/s, first run", *(f"{rows / figures[0][0]:,.0f}" for figures in delta.values())),
        ("peak resident, MB", *(f"{figures[-1][2]:.0f}" for figures in delta.values()))])

    best = {name: min(figures[1:]) for name, figures in iceberg.items()}
    measure.table(title % "Iceberg (zstd)", list(best), [
        ("Iceberg: rows/s", *(f"{rows / s:,.0f}" for s, _, _ in best.values())),
        ("Iceberg: rows per CPU second", *(f"{rows / c:,.0f}" for _, c, _ in best.values()))])
    print(f"Andiron's rows per CPU second into Iceberg are {statistics.median(shares):.0%} of those into Delta in the median of {PAIRS} pairs "
          f"({min(shares):.0%} to {max(shares):.0%}).")
    shutil.rmtree(folder, ignore_errors=True)


main()
