"""A plugin of pytest that prints how long each file took, with its fixtures, marks tests by their names, and has the fixture `connect`."""
from __future__ import annotations

import collections
import importlib
import pathlib
import re
from collections.abc import Generator

import pytest

# Cases that need `--full`. The first also run against Andiron; without the second, Kafka's console tools still produce and consume.
WIDE = re.compile(r"test_limits\.py::.*\[Apache Kafka\]|test_apache_tools\.py::test_perf_tools_")
SECONDS: dict[str, float] = collections.defaultdict(float)

# A failed assertion in a shared helper shows its values, as one in a test does.
pytest.register_assert_rewrite(*(path.stem for path in pathlib.Path(__file__).parent.glob("*.py") if path.stem != __name__))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--file-times", type=pathlib.Path, metavar="PATH", help="print the seconds of each file, and write them to PATH")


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


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    SECONDS[report.fspath] += report.duration


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if (path := config.getoption("--file-times")) and not hasattr(config, "workerinput"):
        text = "".join(f"{seconds:6.0f}  {file}\n" for file, seconds in sorted(SECONDS.items(), key=lambda item: -item[1]))
        terminalreporter.write_sep("=", "seconds by file")
        terminalreporter.write(text)
        path.write_text(text)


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
