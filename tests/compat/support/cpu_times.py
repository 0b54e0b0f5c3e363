"""A plugin of pytest that prints the CPU time of the collection, and of each file with its fixtures and the processes that they start."""
from __future__ import annotations

import collections
import contextlib
import os
import pathlib
from collections.abc import Generator

import pytest

COLLECTION = "collection"
# utime, stime, cutime and cstime in /proc/PID/stat, counted from the field after the name.
TIME_FIELDS = slice(11, 15)
# By file. Only the controller's sums are complete.
SECONDS: dict[str, float] = collections.defaultdict(float)


def seconds_of_descendants(pid: int) -> float:
    """The CPU time of the processes below `pid` that it has not yet waited for. Zero on a system without /proc."""
    seconds = 0.0
    # A process can end while it is being read.
    with contextlib.suppress(OSError):
        children = [child for path in pathlib.Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
        for child in children:
            fields = pathlib.Path(f"/proc/{child}/stat").read_text().rpartition(")")[2].split()
            ticks = sum(map(int, fields[TIME_FIELDS]))
            seconds += ticks / os.sysconf("SC_CLK_TCK") + seconds_of_descendants(int(child))
    return seconds


class Meter:
    """The CPU time of this process and its descendants. It reads running ones too: no process waits for the engine of a killed server."""

    def __init__(self) -> None:
        self.counted = 0.0
        self.unreported: dict[str, float] = {}

    def count(self, name: str) -> None:
        """Charges the time since the last call to `name`."""
        times = os.times()
        total = times.user + times.system + times.children_user + times.children_system + seconds_of_descendants(os.getpid())
        # The total falls when a killed server leaves its children behind.
        self.unreported[name] = max(total - self.counted, 0)
        self.counted = total

    def take(self) -> dict[str, float]:
        unreported = self.unreported
        self.unreported = {}
        return unreported


METER = Meter()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--file-times", type=pathlib.Path, metavar="PATH", help="print the CPU seconds of each file, and write them to PATH")


def pytest_collection_finish() -> None:
    METER.count(COLLECTION)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """A worker sends the attributes of its reports to the controller."""
    report = yield
    METER.count(report.fspath)
    report.cpu_seconds = METER.take()
    return report


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    # The report of a crashed worker has no times.
    for name, seconds in getattr(report, "cpu_seconds", {}).items():
        SECONDS[name] += seconds


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    path = config.getoption("--file-times")
    if not path or hasattr(config, "workerinput"):
        return
    longest_first = sorted(SECONDS.items(), key=lambda item: -item[1])
    text = "".join(f"{seconds:6.0f}  {name}\n" for name, seconds in longest_first)
    terminalreporter.write_sep("=", "CPU seconds by file")
    terminalreporter.write(text)
    path.write_text(text)
