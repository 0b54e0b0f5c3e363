"""The time of a scrape of one node with many partitions, without a group and with one that lags on every partition."""
from __future__ import annotations

import statistics
import sys
import tempfile
import time
import urllib.request

import measure
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from server import Andiron, free_port

ROUNDS = 9
PARTITIONS_PER_TOPIC = 100


def scrape(url: str, family: str, expected: int) -> tuple[float, bytes]:
    """Milliseconds and text. The text must have a series of `family` for every partition."""
    began = time.perf_counter()
    with urllib.request.urlopen(url, timeout=60) as response:
        text = response.read()
    elapsed = (time.perf_counter() - began) * 1000

    assert text.count(f"\n{family}{{".encode()) >= expected, f"series of {family} are missing"
    return elapsed, text


def row(name: str, scrapes: list[tuple[float, bytes]]) -> tuple[str, ...]:
    times, text = [elapsed for elapsed, _ in scrapes], scrapes[-1][1]
    series = sum(not line.startswith(b"#") for line in text.splitlines())
    return name, f"{statistics.median(times):.0f}", f"{max(times):.0f}", f"{series:,}", f"{len(text) / 1e6:.1f}"


def fill(bootstrap: str, count: int, per_topic: int = PARTITIONS_PER_TOPIC) -> list[tuple[str, int]]:
    """Creates the partitions and writes a few records to each."""
    admin, producer = AdminClient({"bootstrap.servers": bootstrap}), Producer({"bootstrap.servers": bootstrap, "acks": 1})
    partitions = []
    for topic in (f"events-{number}" for number in range(count // per_topic)):
        admin.create_topics([NewTopic(topic, per_topic)])[topic].result()
        partitions += [(topic, index) for index in range(per_topic)]
        for index in range(per_topic * ROUNDS):
            producer.produce(topic, bytes(100), partition=index // ROUNDS)
        producer.poll(0)

    assert producer.flush(600) == 0
    return partitions


def run(bootstrap: str, url: str, count: int) -> None:
    partitions = fill(bootstrap, count)
    plain = [scrape(url, "kafka_log_log_size", len(partitions)) for _ in range(ROUNDS)]

    consumer, moved, unmoved = Consumer({"bootstrap.servers": bootstrap, "group.id": "bench", "enable.auto.commit": False}), [], []
    for offset in range(ROUNDS):
        for start in range(0, len(partitions), 1000):
            consumer.commit(offsets=[TopicPartition(*at, offset) for at in partitions[start:start + 1000]], asynchronous=False)
        moved.append(scrape(url, "kafka_consumergroup_group_lag_seconds", len(partitions)))
        unmoved.append(scrape(url, "kafka_consumergroup_group_lag_seconds", len(partitions)))
    consumer.close()

    measure.table(f"bench scrape: {len(partitions):,} partitions", ["median, ms", "worst, ms", "series", "MB"],
                  [row("no group", plain), row("lagging group, same offsets", unmoved), row("lagging group, all offsets new", moved)])


def main() -> None:
    url = f"http://127.0.0.1:{free_port()}"
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        server = Andiron(sys.argv[1], folder, overrides=[f"andiron.http.listeners={url}"]).start()
        try:
            run(server.bootstrap, f"{url}/metrics", int(sys.argv[2]) if len(sys.argv) > 2 else 10_000)
        finally:
            server.kill()


if __name__ == "__main__":
    main()
