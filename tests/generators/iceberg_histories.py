"""Random histories of an Iceberg table, in which Apache Spark, pyiceberg and Andiron take turns to write. Run by `cargo xtask compare`.

The reference runs without Andiron; its answers are cached with its table as it was before the step `first`. Andiron continues that table, Spark
takes one more turn, and after each step the error class, the metadata and the rows must be those of the reference. At the end pyiceberg,
Spark and sometimes DuckDB read the table. With --cached no JVM starts, and Andiron also takes Spark's turn.
"""

from __future__ import annotations

import collections
import contextlib
import json
import lzma
import os
import random
import sys
import time
from collections.abc import Iterator
from typing import Any

import delta_histories
import harness
import iceberg_tables
from delta_histories import Answer
from delta_statements import Step
from harness import Difference
from iceberg_answers import Comparison, known_reason, narrowed, rows_for, unreadable_reason
from iceberg_statements import IcebergHistory
from iceberg_steps import WAREHOUSE, Table, plain_rows, reference

Case = dict[str, Any]

CASES = 1000
SAMPLE = range(24)
SAMPLE_PATH = harness.HERE / "recorded/iceberg/histories.json.xz"
DUCKDB_STEP = 5


def generate(seed: int) -> Case:
    return json.loads(json.dumps({"namespace": f"h{seed}", **IcebergHistory(seed).case()}))


@contextlib.contextmanager
def apache_spark() -> Iterator[Any]:
    settings = {key: value for key, value in delta_histories.SPARK_SETTINGS.items() if "delta" not in key}
    with iceberg_tables.apache_spark(settings) as spark:
        harness.shrink_hadoop_settings(spark, "ModelessFileSystem")
        yield iceberg_tables.add_catalog(spark, WAREHOUSE)


def turn_of_spark(case: Case) -> int | None:
    """A write that follows one of Andiron."""
    writes = [index for index, step in enumerate(case["steps"]) if index >= case["first"] and ("sql" in step or "query" in step)]
    return random.Random(case["namespace"]).choice(writes[1:]) if writes[1:] else None


def shown(part: str, expected: Any, found: Any) -> str:
    return f"\n  {part}\n    expected: {json.dumps(expected)}\n    found:    {json.dumps(found)}"


class Run:
    """One history with both writers. `apache` is None without a JVM; `counts` sums up what was compared."""

    def __init__(self, case: Case, expected: dict[str, Any], spark: Any, apache: Any, counts: collections.Counter[str]) -> None:
        self.case, self.expected, self.spark, self.apache, self.counts = case, expected, spark, apache, counts
        self.table, self.comparison = Table(case), Comparison(expected)
        self.contents: Answer = expected.get("contents", {})

    def compare(self, what: str, step: Step, theirs: Answer, ours: Answer) -> Iterator[Difference]:
        if differing := self.comparison.differences(step, theirs, ours):
            text = f"{what}: {json.dumps(step)}" + "".join(shown(key, *sides) for key, sides in differing.items())
            yield Difference(text, known_reason(self.comparison, step, set(differing), self.contents, theirs, ours))

    def steps(self) -> Iterator[Difference]:
        case, table = self.case, self.table
        if case["first"]:
            table.unpack(self.expected["files"])
            yield from self.compare("Andiron reads Spark's table", {}, self.contents, table.contents(self.spark))

        turn = turn_of_spark(case) if self.apache else None
        for index, (step, theirs) in list(enumerate(zip(case["steps"], self.expected["answers"], strict=True)))[case["first"]:]:
            name, writer = ("Spark", self.apache) if index == turn else ("Andiron", self.spark)
            name = "pyiceberg" if "pyiceberg" in step else name
            ours = table.answer(writer, step, self.spark)
            self.counts[f"steps of {name}"] += 1
            self.counts[f"steps of {name} that fail"] += "error" in theirs
            yield from self.compare(f"step {index} of {name}", step, theirs, ours)
            if "columns" in theirs and ("rows" in theirs or "unreadable" in theirs):
                self.contents = {key: theirs[key] for key in ("schema", "rows", "lineage", "unreadable") if key in theirs}

    def spark_reads(self) -> Iterator[Difference]:
        """Spark reads what Andiron wrote, with the last query and as a whole."""
        step = self.case["steps"][-1]
        theirs = self.table.answer(self.apache, step)
        yield from self.compare("Spark reads", step, self.expected["answers"][-1], theirs)
        if "metadata" in step:
            yield from self.compare("both read one table", {"select": step["select"]}, theirs, self.table.answer(self.spark, step))
        contents = self.table.contents(self.apache)
        yield from self.compare("Spark reads", {}, self.contents, contents)
        if "ids" in contents:
            self.counts["tables whose row ids Spark read"] += 1
            if (ids := self.table.contents(self.spark).get("ids")) != contents["ids"]:
                yield Difference("both read one table" + shown("row ids", contents["ids"], ids))
        self.counts["tables that Spark read"] += 1

    def other_reads(self, name: str, read: Any) -> Iterator[Difference]:
        expected = rows_for(name, self.contents["rows"])
        found: Any
        try:
            found = rows_for(name, plain_rows(read(self.table.path), self.contents["schema"]))
        except Exception as error:
            found = f"{type(error).__name__}: {error}"[:400]
        if found == expected:
            self.counts[f"tables that {name} read"] += 1
        else:
            yield Difference(f"{name} reads" + shown("rows", *narrowed(expected, found)), unreadable_reason(name, found))

    def differences(self, duckdb: Any) -> Iterator[Difference]:
        yield from self.steps()
        self.counts["histories with Spark's numbers of files"] += self.comparison.has_same_files
        if "rows" not in self.contents:
            return
        if self.apache:
            yield from self.spark_reads()
        yield from self.other_reads("pyiceberg", iceberg_tables.pyiceberg_rows)
        if missing := iceberg_tables.missing_files(self.table.path):
            yield Difference(f"files of kept snapshots are missing: {missing}")
        if duckdb:
            yield from self.other_reads("DuckDB", lambda path: iceberg_tables.duckdb_rows(path, duckdb))


def differences(
    recorded: list[tuple[int, Case, Any]], spark: Any, apache: Any = None, counts: collections.Counter[str] | None = None
) -> Iterator[tuple[int, Difference]]:
    """The first difference of each (seed, case, reference)."""
    duckdb = iceberg_tables.duckdb_connection()
    iceberg_tables.add_catalog(spark, WAREHOUSE)
    for seed, case, expected in recorded:
        run = Run(case, expected, spark, apache, collections.Counter() if counts is None else counts)
        with run.table.opened(*filter(None, (spark, apache))):
            found = next(run.differences(duckdb if seed % DUCKDB_STEP == 0 else None), None)
        if found:
            yield seed, found


def read_sample() -> list[tuple[int, Case, Any]]:
    return json.loads(lzma.decompress(SAMPLE_PATH.read_bytes()))


def report(found: Iterator[tuple[int, Difference]], counts: collections.Counter[str], cases: int) -> int:
    """Prints the differences, and gives the number of those without a reason."""
    reasons = collections.defaultdict(list)
    for seed, difference in found:
        reasons[difference.reason].append(seed)
        if not difference.reason:
            print(f"seed {seed}: {difference.text}", flush=True)

    unexplained = len(reasons.pop(None, []))
    for what, count in sorted(counts.items()):
        print(f"{count:6}  {what}")
    for reason, seeds in sorted(reasons.items(), key=lambda item: -len(item[1])):
        print(f"{len(seeds):6}  known: {reason} (seed {seeds[0]})")
    print(f"iceberg_histories: {cases} cases, {sum(map(len, reasons.values()))} known differences, {unexplained} unexplained")
    return unexplained


def main() -> None:
    options = harness.options_parser(__doc__).parse_args()
    os.environ["TZ"] = "UTC"
    time.tzset()
    cache = harness.AnswerCache("iceberg_histories")
    seeds = SAMPLE if options.write_sample else options.only or range(options.seed, options.seed + (options.cases or CASES))
    cases = {seed: generate(seed) for seed in seeds}

    with contextlib.nullcontext() if options.cached else apache_spark() as apache:
        missing = [case for case in cases.values() if apache and (options.again or case not in cache)]
        for done, case in enumerate(missing, 1):
            cache[case] = reference(apache, case)
            if done % 20 == 0:
                print(f"Apache Spark: {done} of {len(missing)} cases", flush=True)
        recorded = [(seed, case, cache[case]) for seed, case in cases.items() if case in cache]

        if options.write_sample:
            SAMPLE_PATH.write_bytes(lzma.compress(json.dumps(recorded).encode()))
        if options.andiron:
            counts: collections.Counter[str] = collections.Counter()
            with harness.andiron(options.andiron) as spark:
                unexplained = report(differences(recorded, spark, apache, counts), counts, len(recorded))
            sys.exit(1 if unexplained else 0)


if __name__ == "__main__":
    main()
