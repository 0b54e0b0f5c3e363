"""Two builds of Andiron in turns: the CPU time of each query of a suite or of the sweep.

A query that is over 5 % slower gets more pairs of runs, since that is mostly the machine's noise. Exits with 1 if a query fails or has another
result, or if the new build takes over 5 % more in the sum or in the geometric mean.
"""

from __future__ import annotations

import argparse
import contextlib
import fnmatch
import functools
import os
import pathlib
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import NamedTuple

import clickbench
import measure
import sweep
import sweep_entries
import sweep_tables
import systems
import tpc
import tpc_queries
from server import Andiron
from systems import Query, Run, System

ALLOWED = 1.05
PAIRS_MAX = 10
# Makes the statements for a system, which may write below the path.
Statements = Callable[[System, pathlib.Path], Query]


class Times(NamedTuple):
    """The CPU seconds of each run."""

    old: list[float]
    new: list[float]

    def ratio(self) -> float:
        return statistics.median(new / old for old, new in zip(self.old, self.new, strict=True))


def workload(suite: str, scale: float) -> tuple[pathlib.Path, dict[str, Statements]]:
    """The folder of the tables, and the queries by name."""
    def plain(text: str, system: System, out: pathlib.Path) -> Query:
        return Query(text)

    def of_entry(entry: sweep_entries.Entry, system: System, out: pathlib.Path) -> Query:
        return sweep.query(entry, "andiron", system, rows, out)

    if suite == "sweep":
        rows = int(sweep.SIZES["large"] * scale)
        return sweep_tables.tables(rows), {entry.name: functools.partial(of_entry, entry) for entry in sweep_entries.entries()}
    tables = clickbench.tables(scale) if suite == "clickbench" else tpc.tables(suite, scale)
    return tables, {name: functools.partial(plain, text) for name, (text, _) in tpc_queries.queries(suite).items()}


@contextlib.contextmanager
def build(binary: str, tables: pathlib.Path, options: argparse.Namespace) -> Iterator[System]:
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        system = System(lambda: Andiron(binary, tempfile.mkdtemp(dir=folder), overrides=options.override, cwd=folder), tables, 1, options.timeout)
        try:
            yield system
        finally:
            system.kill()


def run(system: System, statements: Statements) -> Run | None:
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        return system.best(statements(system, pathlib.Path(folder, "out")))


def compared(name: str, statements: Statements, builds: dict[str, System], pairs: int) -> Times | str:
    """The times, or what went wrong."""
    times = Times([], [])
    tolerance = sweep.APPROXIMATE_TOLERANCE if "approx_" in name else systems.TOLERANCE
    while len(times.new) < pairs or (times.ratio() > ALLOWED and len(times.new) < PAIRS_MAX):
        # Each is first in every other pair.
        runs = {which: run(builds[which], statements) for which in sorted(builds, reverse=len(times.new) % 2 == 1)}
        old = runs["old"]
        new = runs["new"]
        if not old or not new:
            return f"failed on the {'old' if new else 'new'} build"
        if not times.new and not systems.are_close(new.rows, old.rows, tolerance):
            return "has another result"
        times.old.append(old.cpu_seconds)
        times.new.append(new.cpu_seconds)
    return times


def report(suite: str, results: dict[str, Times]) -> bool:
    """Returns whether the new build is fast enough."""
    rows = [[name, *(f"{statistics.median(runs) * 1000:.0f}" for runs in times), f"{times.ratio():.2f}", len(times.new)]
            for name, times in sorted(results.items(), key=lambda pair: -pair[1].ratio())]
    measure.table(f"bench {suite} --against: medians of runs in turns", ["old, CPU ms", "new, CPU ms", "ratio", "pairs"], rows)

    old_total = sum(statistics.median(times.old) for times in results.values())
    new_total = sum(statistics.median(times.new) for times in results.values())
    ratios = [times.ratio() for times in results.values()]
    mean = statistics.geometric_mean(ratios)
    print(f"{len(results)} queries: {new_total:.1f} s against {old_total:.1f} s, ratio {new_total / old_total:.3f}; "
          f"geometric mean {mean:.3f}; {sum(ratio > ALLOWED for ratio in ratios)} above {ALLOWED}")
    return max(new_total / old_total, mean) <= ALLOWED


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench tpch|tpcds|clickbench|sweep --against BINARY", description=__doc__)
    parser.add_argument("suite", choices=[*tpc.QUERY_FILES, "clickbench", "sweep"], help=argparse.SUPPRESS)
    parser.add_argument("new", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("old", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("--queries", "--entries", nargs="+", default=["*"], metavar="PATTERN", help="such as q1 or 'join/*' (default: all)")
    parser.add_argument("--scale", type=float, default=1, help="scale factor; for the sweep, times 2 million rows (default: 1)")
    options = systems.parse_options(parser, timeout=120)
    tables, queries = workload(options.suite, options.scale)
    names = [name for name in queries if any(fnmatch.fnmatch(name, pattern) for pattern in options.queries)]
    if not names:
        parser.error("no query matches --queries")

    results: dict[str, Times] = {}
    faults: list[str] = []
    with build(options.old, tables, options) as old, build(options.new, tables, options) as new:
        for name in names:
            outcome = compared(name, queries[name], {"old": old, "new": new}, options.rounds)
            if isinstance(outcome, str):
                faults.append(f"{name} {outcome}")
            else:
                results[name] = outcome
            print(" ", name, outcome if isinstance(outcome, str) else f"{outcome.ratio():.2f}", file=sys.stderr, flush=True)

    if results and not report(options.suite, results):
        faults.append("slower than before")
    if faults:
        sys.exit("\n".join(faults))


if __name__ == "__main__":
    main()
