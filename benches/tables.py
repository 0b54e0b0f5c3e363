"""One hour from the middle of a day of JSON records, by SQL: the bytes that the broker sends and the time, beside Apache Spark 3.5.

Timestamps are up to a minute out of order. Both engines read from the same broker, and are warmed up on the day's last hour.
In Andiron's first run the broker also reads the later half of the log, to learn where the hour ends.
"""

import os
import random
import re
import statistics
import sys
import tempfile
import time
import urllib.request
from typing import Any

import measure
from confluent_kafka import Producer
from peers import Missing
from server import Andiron, free_port
from sessions import PARTITIONS, apache_spark, connected, create_topic, read_topic

ROWS, RUNS = int(os.environ.get("ROWS", 10_000_000)), 3
HOUR_MS, DISORDER_MS = 3_600_000, 60_000
MIDNIGHT_MS = (int(time.time() * 1000) // HOUR_MS - 25) * HOUR_MS


def fill(server: Andiron) -> list[tuple[int, int]]:
    """Returns the number of orders and their quantity for each hour."""
    create_topic(server, "orders")
    producer, jitter = Producer({"bootstrap.servers": server.bootstrap, "batch.size": 65536}), random.Random(0)
    totals = [(0, 0)] * 25
    for n in range(ROWS):
        at, quantity = n * 24 * HOUR_MS // ROWS + jitter.randrange(DISORDER_MS), n % 10
        value = f'{{"id": {n}, "customer": "customer-{n % 1000}", "quantity": {quantity}, "amount": {n % 100}.5, "status": "paid"}}'
        producer.produce("orders", value.encode(), partition=n % PARTITIONS, timestamp=MIDNIGHT_MS + at)
        count, total = totals[at // HOUR_MS]
        totals[at // HOUR_MS] = count + 1, total + quantity
        if n % 50_000 == 0:
            producer.flush()
    producer.flush()
    return totals


def metric(url: str, name: str) -> float:
    with urllib.request.urlopen(f"{url}/metrics") as response:
        return sum(map(float, re.findall(rf'^{name}{{.*topic="orders".*}} (\S+)$', response.read().decode(), re.MULTILINE)))


def measured(spark: Any, table: str, url: str, totals: list[tuple[int, int]]) -> list[str]:
    def run(hour: int) -> float:
        start, began = MIDNIGHT_MS + hour * HOUR_MS, time.perf_counter()
        period = f"timestamp >= timestamp_millis({start}) AND timestamp < timestamp_millis({start + HOUR_MS})"
        assert spark.sql(f"SELECT count(*), sum(quantity) FROM {table} WHERE {period}").collect() == [totals[hour]]
        return time.perf_counter() - began

    run(23)
    before = metric(url, "kafka_server_brokertopicmetrics_bytesout_total")
    first, *later = [run(12) for _ in range(1 + RUNS)]
    sent = (metric(url, "kafka_server_brokertopicmetrics_bytesout_total") - before) / (1 + RUNS)
    return [f"{sent / 1e6:,.1f}", f"{sent / metric(url, 'kafka_log_log_size'):.1%}", f"{first:.2f}", f"{statistics.median(later):.2f}"]


def main(binary: str) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    with tempfile.TemporaryDirectory() as folder, connected(Andiron(binary, folder, overrides=[f"andiron.http.listeners={url}"])) as (server, spark):
        totals = fill(server)
        rows = [["Andiron", *measured(spark, "kafka.orders", url, totals)]]
        try:
            with apache_spark(folder) as (_, peer):
                quantity = "from_json(string(value), 'quantity BIGINT').quantity AS quantity"
                read_topic(peer, server.bootstrap, "orders").selectExpr("timestamp", quantity).createTempView("orders")
                rows.append(["Apache Spark", *measured(peer, "orders", url, totals)])
        except Missing as why:
            print(f"without Apache Spark: {why}", file=sys.stderr)
    measure.table(f"One of 24 hours of {ROWS:,} records", ["MB fetched", "of the topic", "first run, s", "later runs, s"], rows)


if __name__ == "__main__":
    main(sys.argv[1])
