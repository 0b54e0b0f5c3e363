"""Stateful queries from JSON in topics into a topic, beside Apache Spark 3.5 with each of its state stores, and Apache Flink.

Each system warms up with all queries on a quarter of the rows, and then runs each once. The results of all systems must be equal.
Andiron's CPU time includes serving the records; that of the others does not.
"""

import argparse
import collections
import contextlib
import datetime
import json
import sys
import tempfile
from typing import Any

import measure
from peers import Missing
from sessions import andiron, create_topic, fill_topic, read_topic
from stateful_events import END_MS
from stateful_queries import QUERIES
from stateful_systems import SPARK_STORES, Job, SparkSystem, System, Topic, peers

SYSTEMS = ["andiron", *SPARK_STORES, "flink"]
WARM_UP_DIVISOR, ROWS_MIN = 4, 10_000
LAST_DAY = f"{datetime.datetime.fromtimestamp(END_MS / 1000, datetime.timezone.utc):%Y-%m-%d}"


def is_of_last_record(row: dict[str, Any]) -> bool:
    """Whether a row is of a window that only Flink closes, because its input ends."""
    return row.get("opened", "").startswith(LAST_DAY)


class Bench:
    """The topics on an Andiron server, and what the systems have made of them."""

    def __init__(self, server: Any, spark: Any, rows_by_query: dict[str, int]) -> None:
        self.server, self.spark = server, spark
        self.filled: set[str] = set()
        self.warm_ups = [self.job(name, rows // WARM_UP_DIVISOR) for name, rows in rows_by_query.items()]
        self.jobs = [self.job(name, rows) for name, rows in rows_by_query.items()]
        # By query: the first system that ran it, with its result.
        self.results: dict[str, tuple[str, collections.Counter[str]]] = {}
        self.failures: list[str] = []
        # By system and query: rows per CPU second.
        self.rates: dict[str, dict[str, float]] = {}

    def job(self, name: str, rows: int) -> Job:
        """Fills the topics of a query with about so many records in all."""
        query = QUERIES[name]
        rounds = rows // sum(stream.share for stream in query.streams)
        topics = [Topic(f"{stream.name}-{rounds}", stream, rounds * stream.share) for stream in query.streams]
        for topic in topics:
            if topic.name not in self.filled:
                fill_topic(self.server, topic.name, topic.stream.records(self.spark, topic.records))
                self.filled.add(topic.name)
        return Job(name, query, self.server.bootstrap, topics)

    def measure(self, name: str, system: System) -> None:
        create_topic(self.server, f"{name}-warm-up")
        for job in self.warm_ups:
            system.run(job, f"{name}-warm-up")

        for job in self.jobs:
            output = f"{name}-{job.name}"
            create_topic(self.server, output)
            seconds = system.run(job, output)
            result = self.result(output)
            print(f"  {name}, {job.name}: {seconds.elapsed:.1f} s, {seconds.cpu:.2f} CPU s, {result.total():,} rows of result", flush=True)

            self.rates.setdefault(name, {})[job.name] = job.rows() / seconds.cpu
            self.compare(job.name, name, result)

    def compare(self, query: str, system: str, result: collections.Counter[str]) -> None:
        first, expected = self.results.setdefault(query, (system, result))
        if not result:
            self.failures.append(f"{query}: {system} has no result")
        elif result != expected:
            self.failures.append(f"{query}: only {first} has {list(expected - result)[:5]}, only {system} has {list(result - expected)[:5]}")

    def result(self, topic: str) -> collections.Counter[str]:
        rows = [json.loads(record.value) for record in read_topic(self.spark, self.server.bootstrap, topic).select("value").collect()]
        return collections.Counter(str(row) for row in rows if not is_of_last_record(row))


def print_table(rates: dict[str, dict[str, float]], rows_by_query: dict[str, int]) -> None:
    queries = list(rows_by_query)
    columns = {"rows": [f"{rows:,}" for rows in rows_by_query.values()]}
    columns |= {name: [f"{rate[query]:,.0f}" for query in queries] for name, rate in rates.items()}
    for peer in ("spark", "flink"):
        measured = [rate for name, rate in rates.items() if name.startswith(peer)]
        if measured and "andiron" in rates:
            columns[f"andiron / {peer}"] = [f"{rates['andiron'][query] / max(rate[query] for rate in measured):.1f}" for query in queries]
    measure.table("Rows per CPU second", list(columns), list(zip(queries, *columns.values(), strict=True)))


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--queries", nargs="+", choices=list(QUERIES), default=list(QUERIES), help="the queries to run (default: all)")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="the systems to measure (default: all)")
    parser.add_argument("--rows", type=int, help="the records that each query reads (default: its own number)")
    chosen = parser.parse_args()
    if chosen.rows is not None and chosen.rows < ROWS_MIN:
        parser.error(f"--rows must be at least {ROWS_MIN}")
    return chosen


def main() -> None:
    chosen = arguments()
    rows_by_query = {name: chosen.rows or QUERIES[name].rows for name in chosen.queries}
    with tempfile.TemporaryDirectory() as folder, andiron(chosen.binary, folder) as (server, spark):
        bench = Bench(server, spark, rows_by_query)
        if "andiron" in chosen.systems:
            bench.measure("andiron", SparkSystem(spark, server.process.pid))
        try:
            with contextlib.closing(peers(chosen.systems, folder)) as systems:
                for name, system in systems:
                    bench.measure(name, system)
        except Missing as why:
            print(f"without the remaining systems: {why}", file=sys.stderr)
    print_table(bench.rates, rows_by_query)
    if bench.failures:
        sys.exit("\n".join(bench.failures))


if __name__ == "__main__":
    main()
