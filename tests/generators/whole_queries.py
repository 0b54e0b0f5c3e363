"""Random queries in which any operator stands on any other must have the rows that DuckDB gives them: docs/development/generators.md.

A seed decides the query, whether it is SQL or DataFrame calls, where its tables are stored, and where and how it runs. Each line of the output
is JSON: progress, a difference with its shrunk query, Spark's verdict on one, or the summary. Runs with different seeds can share a machine.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import dataclasses
import itertools
import json
import sys
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import harness  # Extends the import path.
from query_judges import DuckDB, Expected, Fault, Unsuitable, apache_spark
from query_operators import Operator, Table, Window
from query_roots import Rows, Write
from query_servers import OUT_OF_MEMORY, TIMEOUT, Servers, describe
from query_trees import ACTIONS, PLACES, SEEDS_PER_VARIANT, Case, generate

CASES = 2000
PROGRESS_SECONDS = 30
SHRINK_RUNS_MAX = 150
# A query without rows shows little, so its seed gets so many further attempts.
EMPTY_ATTEMPTS = 2
# By place, the name under which the summary counts the queries that have used it as intended.
EVIDENCE = {"workers": "ran on workers", "spilling": "spilled"}


@dataclass
class Difference:
    seed: int
    case: Case
    expected: Expected
    fault: Fault

    def report(self) -> dict[str, Any]:
        return {"seed": self.seed, "fault": self.fault.kind, "text": self.fault.text, **describe(self.case)}


def smaller_trees(tree: Operator) -> Iterator[Operator]:
    """The tree without one of the operators below its root, or with a simpler one."""
    def with_input(index: int, child: Operator) -> Operator:
        return dataclasses.replace(tree, inputs=(*tree.inputs[:index], child, *tree.inputs[index + 1:]))

    for index, child in enumerate(tree.inputs):
        for grandchild in child.inputs:
            yield with_input(index, grandchild)
    for index, child in enumerate(tree.inputs):
        for smaller in smaller_trees(child):
            yield with_input(index, smaller)
    yield from tree.simpler()


def as_batch(tree: Operator) -> Operator:
    if isinstance(tree, Table):
        return dataclasses.replace(tree, is_stream=False)
    return dataclasses.replace(tree, inputs=tuple(map(as_batch, tree.inputs)))


def smaller_cases(case: Case) -> Iterator[Case]:
    dataset = case.dataset
    yield dataclasses.replace(case, place="single")
    yield dataclasses.replace(case, dataset=dataclasses.replace(dataset, size="tiny"))
    yield dataclasses.replace(case, root=as_batch(case.root))
    if isinstance(case.root, Write):
        yield dataclasses.replace(case, root=Rows(case.root.inputs[:1]))
    for root in smaller_trees(case.root):
        yield dataclasses.replace(case, root=root)
    yield dataclasses.replace(case, is_sql=True)
    yield dataclasses.replace(case, dataset=dataclasses.replace(dataset, key_type="string"))


def holds_rows(case: Case) -> bool:
    """Whether the manual lets a query fail for lack of memory: a memory sink cannot spill, nor can the partition of a window."""
    return case.is_stream() or any(isinstance(operator, Window) for operator in case.root.walk())


def documented_limit(case: Case, fault: Fault) -> str | None:
    """The name under which the summary counts a failure that the manual announces."""
    if case.place == "spilling" and fault.kind == OUT_OF_MEMORY and holds_rows(case):
        return "out of memory"
    if case.is_stream() and fault.is_refusal() and "a common table expression with random values" in fault.text:
        return "refused"
    return None


@dataclass
class Run:
    """`counts` and `seconds` are by place and action. Without a `place` or `action`, each seed has its own."""

    servers: Servers
    place: str | None = None
    action: str | None = None
    both_plans: bool = False
    shrinks: bool = True
    judge: DuckDB = dataclasses.field(default_factory=DuckDB)
    counts: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    seconds: dict[str, float] = dataclasses.field(default_factory=lambda: collections.defaultdict(float))

    def case(self, seed: int) -> tuple[Case, Expected]:
        """The seed's first query that suits the judge."""
        for attempt in itertools.count():
            with contextlib.suppress(Unsuitable):
                case, expected = self.judge.judge(generate(seed, attempt, self.place, self.action))
                if expected.rows or attempt >= EMPTY_ATTEMPTS:
                    return case, expected
        raise AssertionError("the attempts have no end")

    def shrunk(self, found: Difference) -> Difference:
        """Keeps the kind of the fault."""
        tried = {found.case}
        candidates = smaller_cases(found.case)
        while len(tried) < SHRINK_RUNS_MAX and (candidate := next(candidates, None)):
            with contextlib.suppress(Unsuitable):
                case, expected = self.judge.judge(candidate)
                if case in tried:
                    continue
                tried.add(case)
                fault = self.servers.fault(case, expected)
                if fault and fault.kind == found.fault.kind:
                    found = Difference(found.seed, case, expected, fault)
                    candidates = smaller_cases(case)
        return found

    def observed_fault(self, case: Case, expected: Expected) -> Fault | None:
        """Also counts whether the case has used its place."""
        if case.place not in EVIDENCE:
            return self.servers.fault(case, expected)
        self.servers.prepare(case)
        before = self.servers[case.place].activity()
        fault = self.servers.fault(case, expected)
        self.counts[EVIDENCE[case.place]] += self.servers[case.place].activity() > before
        return fault

    def check(self, seed: int) -> Difference | None:
        began = time.monotonic()
        case, expected = self.case(seed)
        fault = self.observed_fault(case, expected)
        if self.both_plans and not fault:
            case = dataclasses.replace(case, is_optimized=False)
            fault = self.servers.fault(case, expected)
        for name in ("queries", case.place, case.action(), case.dataset.size):
            self.counts[name] += 1
            self.seconds[name] += time.monotonic() - began

        if not fault:
            return None
        found = Difference(seed, case, expected, fault)
        if limit := documented_limit(case, fault):
            self.counts[limit] += 1
            emit({**found.report(), "explained": True})
            return None
        self.counts["differences"] += 1
        return self.shrunk(found) if self.shrinks and fault.kind != TIMEOUT else found

    def differences(self, seeds: Iterable[int]) -> list[Difference]:
        return [found for found in map(self.check, seeds) if found]

    def summary(self) -> dict[str, Any]:
        rates = {name: round(self.counts[name] / seconds, 1) for name, seconds in self.seconds.items()}
        return {"counts": dict(self.counts), "per second": rates}


def emit(line: dict[str, Any]) -> None:
    print(json.dumps(line), flush=True)


def explore(run: Run, seeds: Iterable[int]) -> list[Difference]:
    differences = []
    reported = time.monotonic()
    for _, neighbours in itertools.groupby(seeds, lambda seed: seed // SEEDS_PER_VARIANT):
        # New servers leave the tables of earlier seeds behind.
        with contextlib.closing(run.servers):
            for seed in neighbours:
                if found := run.check(seed):
                    differences.append(found)
                    emit(found.report())
                if time.monotonic() - reported > PROGRESS_SECONDS:
                    reported = time.monotonic()
                    emit({"reached": seed, **run.summary()})
    return differences


def confirmed(differences: list[Difference]) -> list[Difference]:
    """Leaves out those in which Spark differs from DuckDB as Andiron does, or in which both refuse the query."""
    settings = {key: value for key, value in harness.SPARK_SETTINGS.items() if "Delta" not in value}
    ours = []
    with apache_spark(settings) as spark:
        for found in differences:
            fault = spark.fault(found.case, found.expected)
            is_explained = fault is not None and (fault == found.fault or fault.is_error() and found.fault.is_refusal())
            emit({"seed": found.seed, "spark": fault.text if fault else "has the rows of DuckDB", "explained": is_explained})
            if not is_explained:
                ours.append(found)
    return ours


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask compare whole-queries", description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--cases", type=int, default=CASES, help=f"default: {CASES}")
    parser.add_argument("--only", type=lambda text: [int(seed) for seed in text.split(",")], metavar="SEED,...", help="these seeds alone")
    parser.add_argument("--place", choices=PLACES, help="run all queries there (default: as the seed says)")
    parser.add_argument("--action", choices=ACTIONS, help="run all queries so (default: as the seed says)")
    parser.add_argument("--both-plans", action="store_true", help="run each query also without the optimizer")
    parser.add_argument("--confirm", action="store_true", help="run the differences on Apache Spark at the end")
    parser.add_argument("--no-shrink", action="store_true", help="report the queries as they were generated")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    run = Run(Servers(options.binary), options.place, options.action, options.both_plans, not options.no_shrink)
    differences = explore(run, options.only or range(options.seed, options.seed + options.cases))
    if differences and options.confirm:
        differences = confirmed(differences)
    emit({"unexplained": [found.seed for found in differences], **run.summary()})
    sys.exit(1 if differences else 0)


if __name__ == "__main__":
    main()
