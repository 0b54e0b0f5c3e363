"""The console: the time of its routes on one node with many partitions, and what it costs while unused."""
from __future__ import annotations

import contextlib
import json
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator

import measure
from confluent_kafka import Consumer, TopicPartition
from scrape import ROUNDS, fill
from server import Andiron, free_port

TARGET_MS = 200
GROUPS = 100
IDLE_SECONDS = 2
# Each route, and a list in its response that must not be empty.
ROUTES = {"overview": "brokers", "topics": "topics", "topic?topic=events-0": "partitions", "records?topic=events-0": "records",
          "records?topic=events-0&from=oldest": "records", "groups": "groups", "group?group=all": "offsets", "graph": "edges",
          "broker?id=1": "settings", "dead-letters": None, "subjects": None, "queries": None}


@contextlib.contextmanager
def serving(*overrides: str) -> Iterator[tuple[Andiron, str]]:
    url = f"http://127.0.0.1:{free_port()}"
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        server = Andiron(sys.argv[1], folder, overrides=[f"andiron.http.listeners={url}", *overrides]).start()
        try:
            yield server, url
        finally:
            server.kill()


def commit(bootstrap: str, group: str, partitions: list[tuple[str, int]]) -> None:
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "group.id": group})) as consumer:
        for start in range(0, len(partitions), 1000):
            consumer.commit(offsets=[TopicPartition(*at, 1) for at in partitions[start:start + 1000]], asynchronous=False)


def time_route(url: str, route: str) -> tuple[str, ...]:
    times = []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        with urllib.request.urlopen(f"{url}/api/v1/{route}", timeout=120) as response:
            body = response.read()
        times.append((time.perf_counter() - began) * 1000)

    assert ROUTES[route] is None or json.loads(body)[ROUTES[route]], f"{route} is empty"
    return route, f"{statistics.median(times):.0f}", f"{max(times):.0f}", f"{len(body) / 1000:.0f}", "met" if max(times) <= TARGET_MS else "missed"


def routes(count: int, per_topic: int) -> None:
    """One group has offsets on all partitions, and each of the others on its share."""
    with serving() as (server, url):
        partitions = fill(server.bootstrap, count, per_topic)
        commit(server.bootstrap, "all", partitions)
        for number in range(GROUPS):
            commit(server.bootstrap, f"group-{number}", partitions[number * count // GROUPS:(number + 1) * count // GROUPS])
        measure.table(f"bench console: {count:,} partitions, {per_topic:,} in a topic", ["median, ms", "worst, ms", "kB", f"{TARGET_MS} ms"],
                      [time_route(url, route) for route in ROUTES])


def unused(setting: str) -> tuple[str, ...]:
    samples = []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        with serving(setting) as (server, _):
            start, cpu = time.perf_counter() - began, measure.cpu_seconds(server.process.pid)
            time.sleep(IDLE_SECONDS)
            samples.append((start * 1000, (measure.cpu_seconds(server.process.pid) - cpu) * 1000 / IDLE_SECONDS, server.memory_mb()[0]))
    return setting, *(f"{statistics.median(column):.1f}" for column in zip(*samples))


def main() -> None:
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 10_000
    for per_topic in 10, count:
        routes(count, per_topic)
    measure.table("bench console: unused", ["start, ms", "idle CPU, ms/s", "resident MB"],
                  [unused(f"andiron.console.enable={flag}") for flag in ("true", "false")])


if __name__ == "__main__":
    main()
