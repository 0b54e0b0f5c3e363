"""Histories of a Delta table with random features, which Apache Spark 4, delta-rs or Andiron creates and all write in turns.

After each step Andiron must read the rows of a model. A row keeps its id and its identity value for life, and its commit version until it
is updated. At the end the change feed must add up to the rows, Spark must read the same rows, ids and feed, and delta-rs and DuckDB the rows.
"""

from __future__ import annotations

import argparse
import collections
import concurrent.futures
import contextlib
import importlib.resources
import pathlib
import random
import sys
import tempfile
import time
from typing import Any, NamedTuple

import delta_histories
import duckdb
import harness
from delta_origins import FEED, MAPPING, PARTITIONS, TRACKING, VECTORS, WIDENING, DeltaRs, Spark, Sql, Table

STEPS = 10
# Spark takes far longer for a step than the others.
WEIGHTS = {"Andiron": 4, "delta-rs": 2, "Spark": 1}


class Row(NamedTuple):
    """The fields that the table lacks are null."""

    k: int
    n: int
    p: int
    variant: str | None
    identity: int | None
    row_id: int | None
    commit_version: int | None


class Version(NamedTuple):
    number: int
    rows: dict[int, Row]
    properties: dict[str, str]


def expect(what: str, found: Any, expected: Any) -> None:
    assert found == expected, f"{what}\n  found:    {found}\n  expected: {expected}"


class History:
    def __init__(self, seed: int, folder: pathlib.Path, andiron: Sql, spark: Spark | None) -> None:
        self.rng = random.Random(seed)
        self.andiron = andiron
        self.spark = spark
        self.sessions = [andiron, spark] if spark else [andiron]
        origins: list[Sql | DeltaRs] = [andiron, DeltaRs(), *self.sessions[1:] * 3]
        self.origin = self.rng.choice(origins)
        self.table = Table.choose(self.rng, folder / "t", isinstance(self.origin, DeltaRs))
        self.steps = [f"{self.origin.name} creates {self.table!r}"]
        # The model: the values of `n` by key. No key is used twice, and each update changes the value.
        self.numbers: dict[int, int] = {}
        self.next_key = 0
        self.last = Version(0, {}, {})
        self.restorable: list[Version] = []
        self.keys_by_id: dict[int, int] = {}
        # The feed cannot be read across a change of type, so it begins after the last one, with the rows of that version.
        self.feed_start = 0
        self.rows_before_feed: list[tuple[int, int, int]] = []

    def writer(self, step: str, needs_sql: bool = False) -> Any:
        writers: list[Sql | DeltaRs] = [*self.sessions, *[DeltaRs()] * (self.table.is_plain() and not needs_sql)]
        [writer] = self.rng.choices(writers, [WEIGHTS[writer.name] for writer in writers])
        self.steps.append(f"{writer.name} {step}")
        return writer

    def sql(self, text: str) -> None:
        self.writer(text, needs_sql=True).sql(text.format(self.table))

    def new_rows(self, count_max: int) -> dict[int, int]:
        first = self.next_key
        self.next_key += self.rng.randint(1, count_max)
        return {key: self.rng.randrange(100) for key in range(first, self.next_key)}

    def condition(self) -> tuple[str, list[int]]:
        """A condition in SQL, and the keys that it selects."""
        at = self.rng.randrange(self.next_key)
        conditions = {
            f"k = {at}": range(at, at + 1),
            f"k BETWEEN {at} AND {at + 9}": range(at, at + 10),
            f"k % 5 = {at % 5}": range(at % 5, self.next_key, 5),
            f"p = {at % PARTITIONS}": range(at % PARTITIONS, self.next_key, PARTITIONS),
        }
        text = self.rng.choice(list(conditions))
        return text, [key for key in conditions[text] if key in self.numbers]

    def append(self) -> None:
        rows = self.new_rows(30)
        self.writer(f"appends {len(rows)} rows").append(self.table, rows)
        self.numbers |= rows

    def delete(self) -> None:
        text, keys = self.condition()
        self.writer(f"deletes {text}").delete(self.table, text)
        self.numbers = {key: number for key, number in self.numbers.items() if key not in keys}

    def update(self) -> None:
        text, keys = self.condition()
        self.writer(f"updates {text}").update(self.table, text)
        self.numbers |= {key: self.numbers[key] + 1 for key in keys}

    def merge(self) -> None:
        rows = {key: self.rng.choice([-1, number + 7]) for key, number in self.numbers.items() if self.rng.random() < 0.2} | self.new_rows(3)
        self.writer(f"merges {rows}").merge(self.table, rows)
        self.numbers = {key: number for key, number in (self.numbers | rows).items() if number >= 0}

    def replace(self) -> None:
        text, keys = self.condition()
        text = f"{text} OR k >= {self.next_key}"
        rows = self.new_rows(5)
        self.writer(f"replaces {text} by {rows}", needs_sql=True).replace(self.table, text, rows)
        self.numbers = {key: number for key, number in self.numbers.items() if key not in keys} | rows

    def rearrange(self) -> None:
        """The rows get new ids. A write cannot give the values of an identity column."""
        if self.table.has_identity:
            return
        partition = self.rng.randrange(PARTITIONS) if self.table.layout == "PARTITIONED" else None
        self.writer(f"rearranges the partition {partition}", needs_sql=True).rearrange(self.table, partition)
        self.last = self.last._replace(rows={key: row for key, row in self.last.rows.items() if partition not in (None, row.p)})

    def conflict(self) -> None:
        """Appends and an update that try the same version. With an identity column each append changes the metadata, and may fail."""
        if self.table.has_identity:
            return
        text, keys = self.condition()
        text += f" AND k < {self.next_key}"
        batches = [self.new_rows(5) for _ in range(3)]
        writers = [self.writer(f"appends beside two appends and an update of {text}", needs_sql=True), self.andiron, self.andiron]
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            writes = [pool.submit(self.andiron.update, self.table, text)]
            writes += [pool.submit(writer.append, self.table, rows) for writer, rows in zip(writers, batches)]
        for write in writes:
            write.result()
        for rows in [*batches, {key: self.numbers[key] + 1 for key in keys}]:
            self.numbers |= rows

    def optimize(self) -> None:
        self.writer("optimizes").optimize(self.table)

    def purge(self) -> None:
        self.sql("REORG TABLE {} APPLY (PURGE)")

    def alter(self) -> None:
        if WIDENING in self.table.properties and self.rng.random() < 0.7:
            self.sql("ALTER TABLE {} ALTER COLUMN n TYPE BIGINT")
            self.table.number_type = "BIGINT"
            self.feed_start = self.table.version() + 1
            self.rows_before_feed = self.modelled()
            self.restorable.clear()
            return
        key = self.rng.choice([TRACKING, VECTORS])
        self.sql(f"ALTER TABLE {{}} SET TBLPROPERTIES ('{key}' = 'true')")
        self.table.properties[key] = "true"

    def restore(self) -> None:
        earlier = [version for version in self.restorable if version.number < self.last.number and version.properties == self.table.properties]
        if earlier:
            self.last = self.rng.choice(earlier)
            self.sql(f"RESTORE {{}} VERSION AS OF {self.last.number}")
            self.numbers = {key: row.n for key, row in self.last.rows.items()}

    def vacuum(self) -> None:
        if FEED not in self.table.properties:
            self.steps.append("Andiron vacuums")
            self.andiron.sql(f"VACUUM {self.table} RETAIN 0 HOURS")
            self.restorable.clear()

    def read(self, reader: Sql) -> list[Row]:
        variant = "to_json(v)" if self.table.has_variant else "NULL"
        identity = "i" if self.table.has_identity else "NULL"
        tracked = "_metadata.row_id, _metadata.row_commit_version" if TRACKING in self.table.properties else "NULL c, NULL d"
        return [Row(*row) for row in reader.sql(f"SELECT k, n, p, {variant} a, {identity} b, {tracked} FROM {self.table}")]

    def modelled(self) -> list[tuple[int, int, int]]:
        return [(key, number, key % PARTITIONS) for key, number in sorted(self.numbers.items())]

    def check_step(self) -> None:
        rows = self.read(self.andiron)
        version = self.table.version()
        expect("the rows", [row[:3] for row in rows], self.modelled())
        if self.table.has_identity:
            expect("distinct identity values", len({row.identity for row in rows} - {None}), len(rows))
        for row in rows:
            old = self.last.rows.get(row.k)
            expect("a variant", row.variant, str(row.k) if self.table.has_variant else None)
            expect("an identity value", row.identity, (old or row).identity)
            if TRACKING in self.table.properties:
                self.check_tracking(row, old if TRACKING in self.last.properties else None, version)
        self.last = Version(version, {row.k: row for row in rows}, dict(self.table.properties))
        self.restorable.append(self.last)

    def check_tracking(self, row: Row, old: Row | None, version: int) -> None:
        assert row.row_id is not None and row.commit_version is not None, f"{row} is not tracked"
        expect(f"the key with the id of {row}", self.keys_by_id.setdefault(row.row_id, row.k), row.k)
        expect(f"the id of {row}", row.row_id, (old or row).row_id)
        if old and old.n == row.n:
            expect("an unchanged row", row, old)
        else:
            assert self.last.number < row.commit_version <= version, f"{row} was written after version {self.last.number}"

    def check_feed(self) -> None:
        query = f"SELECT _commit_version, _change_type, k, n, p FROM table_changes_by_path('{self.table.path}', {self.feed_start})"
        feed = self.andiron.sql(query)
        total: collections.Counter[tuple[Any, ...]] = collections.Counter(self.rows_before_feed)
        for change in feed:
            total[change[2:]] += 1 if change[1] in ("insert", "update_postimage") else -1
        expect("the sum of the feed", {row: count for row, count in total.items() if count}, dict.fromkeys(self.modelled(), 1))
        if self.spark:
            expect("Spark's feed", self.spark.sql(query), feed)

    def run(self, duck: Any) -> None:
        self.origin.create(self.table)
        kinds = [self.append, self.delete, self.update, self.merge] * 3
        kinds += [self.conflict, self.conflict, self.optimize, self.purge, self.alter, self.alter, self.restore, self.vacuum]
        kinds += [self.replace, self.replace, self.rearrange]
        for step in [self.append, *self.rng.choices(kinds, k=STEPS - 1)]:
            step()
            self.check_step()

        expect("the count", self.andiron.sql(f"SELECT count(*) FROM {self.table}"), [(len(self.numbers),)])
        if FEED in self.table.properties and self.feed_start <= self.table.version():
            self.check_feed()
        if self.spark:
            expect("Spark's rows", self.read(self.spark), list(self.last.rows.values()))
        # delta-rs refuses a table with type widening.
        if WIDENING not in self.table.properties:
            expect("the rows of delta-rs", DeltaRs().read(self.table), self.modelled())
        # DuckDB reads the partition columns of a mapped table as nulls, also if Spark has written it.
        p = f"k % {PARTITIONS}" if MAPPING in self.table.properties and self.table.layout == "PARTITIONED" else "p"
        expect("DuckDB's rows", sorted(duck.sql(f"SELECT k, n, {p} FROM delta_scan('{self.table.path}')").fetchall()), self.modelled())


def duckdb_with_delta() -> Any:
    duck = duckdb.connect(config={"autoinstall_known_extensions": False})
    [extension] = pathlib.Path(str(importlib.resources.files("duckdb_extension_delta"))).rglob("*.duckdb_extension")
    duck.load_extension(str(extension))
    return duck


def compare(seeds: range, andiron: Sql, spark: Spark | None) -> int:
    """Prints the histories that fail, and returns their number."""
    andiron.session.conf.set("spark.databricks.delta.retentionDurationCheck.enabled", "false")
    duck = duckdb_with_delta()
    steps: collections.Counter[str] = collections.Counter()
    failures = 0
    began = time.monotonic()
    for done, seed in enumerate(seeds, 1):
        with tempfile.TemporaryDirectory(prefix="case-") as folder:
            history = History(seed, pathlib.Path(folder), andiron, spark)
            try:
                history.run(duck)
            except Exception as error:
                failures += 1
                print(f"seed {seed}:", *history.steps, str(error)[:2000], sep="\n  ", flush=True)
            steps.update(step.split()[0] for step in history.steps)
        if done % 5 == 0 or done == len(seeds):
            print(f"{done} histories in {time.monotonic() - began:.0f} s, {failures} unexplained; steps: {dict(steps)}", flush=True)
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask compare delta-turns", description=__doc__)
    parser.add_argument("--andiron", metavar="BINARY", required=True)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--cases", type=int, default=1000, help="the number of histories (default: 1000)")
    parser.add_argument("--without-spark", action="store_true", help="needs no Java, and is many times faster")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        spark = None if options.without_spark else Spark(stack.enter_context(harness.apache_spark(delta_histories)))
        if spark:
            harness.speed_up(spark.session)
        andiron = Sql(stack.enter_context(harness.andiron(options.andiron)))
        failures = compare(range(options.seed, options.seed + options.cases), andiron, spark)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
