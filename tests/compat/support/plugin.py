"""A plugin of pytest that marks tests by their names, and has the fixture `connect`."""
from __future__ import annotations

import importlib
import pathlib
import re
import sys
from collections.abc import Generator

import pytest

# Cases that need `--full`. The first also run against Andiron; without the second, Kafka's console tools still produce and consume.
WIDE = re.compile(r"test_limits\.py::.*\[Apache Kafka\]|test_apache_tools\.py::test_perf_tools_")

# A failed assertion in a shared helper shows its values, as one in a test does.
pytest.register_assert_rewrite(*(path.stem for path in pathlib.Path(__file__).parent.glob("*.py") if path.stem not in sys.modules))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if WIDE.search(item.nodeid):
            item.add_marker(pytest.mark.wide)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, None, None]:
    """Skips a test of PySpark 4 when it needs a reader of Iceberg tables, which only the environment of PySpark 3.5 has."""
    try:
        return (yield)
    except ModuleNotFoundError as error:
        if (error.name or "").startswith(("pyiceberg", "duckdb")) and not importlib.import_module("pyspark").__version__.startswith("3."):
            pytest.skip(f"{error.name} is installed only with PySpark 3.5")
        raise


@pytest.fixture
def connect(start):
    """connect(server) -> a new session of PySpark, which is stopped before its server."""
    from pyspark.sql import SparkSession

    sessions = []

    def create(server):
        sessions.append(SparkSession.builder.remote(server.remote).create())
        return sessions[-1]

    yield create
    for session in sessions:
        if not session.is_stopped:
            session.stop()
