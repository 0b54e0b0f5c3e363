"""A driver and nodes that are only workers, each a process of its own."""
from __future__ import annotations

import os
import pathlib
import re
import signal
import sys
import urllib.request
from collections.abc import Mapping
from typing import Any

from nodes import Node, wait_for
from server import Andiron, free_port, with_engine

THRESHOLD = "andiron.query.distribute.min.bytes"
Settings = Mapping[str, object]


def metric(url: str, name: str) -> int:
    """The sum of all series of this name."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/metrics", timeout=60) as response:
        return int(sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", response.read().decode(), re.MULTILINE))))


def stop_retrying(spark: Any) -> None:
    """A client would try to reach a killed driver for ten minutes."""
    if hasattr(spark.client, "set_retry_policies"):
        spark.client.set_retry_policies([])
    else:
        spark.client._retry_policy["max_retries"] = 0


class Worker(Node):
    """It keeps its ports from one start to the next."""

    def __init__(self, binary: str, folder: pathlib.Path, number: int, host: str, settings: Settings) -> None:
        super().__init__(binary, folder, number, "broker", host)
        self.address, self.url = self.bootstrap, self.registry
        self.properties = {"process.roles": "worker", "andiron.worker.listener": self.address, "andiron.http.listeners": self.url, **settings}
        self.environment = {"PYSPARK_PYTHON": sys.executable}

    def is_ready(self) -> bool:
        assert self.is_running(), self.output()[-2000:]
        try:
            return self.tasks() >= 0
        except OSError:
            return False

    def signal(self, number: int) -> None:
        for pid in reversed(with_engine(self.process.pid)):
            os.kill(pid, number)

    def pause(self) -> None:
        self.signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.signal(signal.SIGCONT)

    def kill(self) -> None:
        self.signal(signal.SIGKILL)
        self.process.wait()

    def tasks(self) -> int:
        return metric(self.url, "andiron_worker_tasks_total")

    def running_tasks(self) -> int:
        return metric(self.url, "andiron_worker_tasks_running")


class WorkerCluster:
    """The driver is also a broker. It spreads every query, and `folder` is shared, unless `settings` say otherwise; None gives a default.

    The driver also lists `spare` more workers, which `add` starts.
    """

    def __init__(self, binary: str, folder: pathlib.Path, count: int = 3, spare: int = 0, settings: Settings | None = None,
                 worker_settings: Settings | None = None, host: str = "127.0.0.1") -> None:
        self.folder, self.count, port = folder, count, free_port()
        self.url, home = f"http://127.0.0.1:{port}", folder / f"nodes-{port}"
        shared = {THRESHOLD: 0, "andiron.query.shared.paths": folder, **(settings or {})}
        shared = {key: value for key, value in shared.items() if value is not None}
        self.workers = [Worker(binary, home / f"worker-{number}", number, host.format(id=number), {**shared, **(worker_settings or {})})
                        for number in range(1, count + spare + 1)]

        own = {"andiron.http.listeners": self.url, "andiron.workers": ",".join(worker.address for worker in self.workers), **shared}
        self.driver = Andiron(binary, home / "driver", kafka_port=free_port(), overrides=[f"{key}={value}" for key, value in own.items()], cwd=folder)
        self.sessions: list[Any] = []

    def __enter__(self) -> WorkerCluster:
        return self

    def __exit__(self, *_: object) -> None:
        """Kills all processes, none of which may have panicked."""
        try:
            self.stop_sessions()
        finally:
            for worker in self.running():
                worker.kill()
            if self.has_driver():
                self.driver.kill()

        for output in [self.driver.said() if self.driver.process else "", *(worker.output() for worker in self.workers)]:
            assert "panicked" not in output, output[output.index("panicked"):][:3000]

    def stop_sessions(self) -> None:
        """Also without a driver, because PySpark would keep one of them as its active session."""
        while self.sessions:
            stop_retrying(self.sessions[-1])
            self.sessions.pop().stop()

    def has_driver(self) -> bool:
        return bool(self.driver.process) and self.driver.process.poll() is None

    def running(self) -> list[Worker]:
        return [worker for worker in self.workers if worker.is_running()]

    def start(self) -> WorkerCluster:
        """Starts the processes that are down, and waits until the driver uses all workers."""
        for worker in self.workers[:self.count]:
            if not worker.is_running():
                worker.start()
        wait_for("the workers", lambda: all(worker.is_ready() for worker in self.workers[:self.count]))
        if not self.has_driver():
            self.stop_sessions()
            self.driver.start()

        # The driver contacts its workers when it has a query for them.
        spark = self.sessions[0] if self.sessions else self.session()
        query = spark.range(1 << 40).selectExpr("max(id % 7)")
        wait_for("the driver to find its workers", lambda: query._explain_string() and self.workers_up() == len(self.running()))
        return self

    def add(self) -> Worker:
        self.count += 1
        return self.start().workers[self.count - 1]

    def session(self) -> Any:
        """A new session in UTC, which ends with the cluster."""
        from pyspark.sql import SparkSession

        self.sessions.append(SparkSession.builder.remote(self.driver.remote).create())
        self.sessions[-1].conf.set("spark.sql.session.timeZone", "UTC")
        return self.sessions[-1]

    def workers_up(self) -> int:
        return metric(self.url, "andiron_distributed_worker_up")

    def plans(self) -> int:
        return metric(self.url, "andiron_distributed_plans_total")

    def retries(self) -> int:
        return metric(self.url, "andiron_distributed_retries_total")

    def fallbacks(self) -> int:
        return metric(self.url, "andiron_distributed_fallbacks_total")
