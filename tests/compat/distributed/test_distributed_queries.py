"""The golden corpus, TPC-H and TPC-DS give the same rows, order and error classes on three workers as in one process.

`cargo xtask compat --full test_distributed_queries` runs all queries, and without `--full` a sample.
GOLDEN=strings,casts selects files of the corpus, by name or absolute path. GOLDEN_SAMPLE is the sample's size for each file.
"""
import contextlib
import os
import random
import re

import generated_joins
import golden_client
import pyspark
import pytest
import tpc
import tpc_cases
from golden_client import CORPUS, Case, outer_order
from workers import WorkerCluster

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version changes no plan")]

FILES = [CORPUS / f"{name.removesuffix('.txt')}.txt" for name in os.environ.get("GOLDEN", "").split(",") if name] or sorted(CORPUS.glob("*.txt"))
GOLDEN_SAMPLE, TPC_SAMPLE = int(os.environ.get("GOLDEN_SAMPLE", 5)), random.Random(0).sample(tpc_cases.CASES, 6)
# This estimate depends on the order in which sketches are merged: one process has 448, workers and Spark 449.
ORDER_DEPENDENT = "hll_union(hll_sketch_agg(int(id % 1000), 12), hll_sketch_agg(int(nullif(id * 2, 4)), 12)) s FROM range(300)"


def reason_for_driver(plan):
    """Why an explained plan does not run on workers as a whole, or None."""
    reason = re.search("InDriver.*", plan)
    return reason[0] if reason else None if "OnWorkers" in plan else "no part is on workers"


def differences(single, cluster, path, sample):
    """Yields a text for each case of the file that differs or does not run on workers."""
    entries = list(golden_client.read(path))
    cases = [entry for entry in entries if isinstance(entry, Case) and ORDER_DEPENDENT not in entry.query]
    chosen = set(random.Random(0).sample(cases, min(sample, len(cases))) if sample else cases)
    plans, fallbacks, retries, spread = cluster.plans(), cluster.fallbacks(), cluster.retries(), 0

    with (contextlib.closing(golden_client.Session(single)) as one, contextlib.closing(golden_client.Session(cluster.driver)) as three,
          open(cluster.driver.folder / "andiron.log") as log):
        log.read()
        for entry in entries:
            if not isinstance(entry, Case):
                one.apply(entry)
                three.apply(entry)
            elif entry in chosen:
                (expected, _), (answer, error) = one.answer(entry), three.answer(entry)
                problems = re.findall("(?:runs in the driver|a worker cannot be used|panicked).*", log.read())
                if answer != expected:
                    problems += [f"one process: {expected}", f"workers:     {error or answer}"]
                elif error is None and (reason := reason_for_driver(three.explain(entry.query))):
                    problems.append(reason)
                spread += error is None and not problems
                if problems:
                    yield "\n    ".join([f"{path.stem}, ansi={entry.ansi}: {entry.query}", *(problem[:600] for problem in problems)])

    plans, fallbacks, retries = cluster.plans() - plans, cluster.fallbacks() - fallbacks, cluster.retries() - retries
    summary = f"{path.stem}: {len(chosen)} cases, {spread} with equal rows from workers, {plans} plans, {fallbacks} fallbacks, {retries} retries"
    print(summary)
    if plans < spread or fallbacks or retries:
        yield summary


def check_files(single, cluster, paths, sample=None):
    if found := [text for path in paths for text in differences(single, cluster.start(), path, sample)]:
        pytest.fail("\n".join([f"{len(found)} differences", *found]), pytrace=False)


def test_a_sample_of_the_corpus_has_the_answers_of_one_process(andiron, three_workers):
    check_files(andiron, three_workers, FILES, GOLDEN_SAMPLE)
    assert all(worker.tasks() for worker in three_workers.workers)


@pytest.mark.wide
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_a_golden_file_has_the_answers_of_one_process(andiron, three_workers, path):
    check_files(andiron, three_workers, [path])


def random_joins(chance, tables):
    """The key of each new input is nearly unique, so that the result stays small."""
    def table():
        return f"(SELECT * FROM {chance.choice(tables)} WHERE {chance.choice(['true', 'true', 'id < 900', 'b = 2', 'id < 0 OR a = 7'])})"

    text, visible = f"{table()} t0", ["t0"]
    for new in ["t1", "t2", "t3"][:chance.randint(1, 3)]:
        kind, old = chance.choice(["INNER", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI"]), chance.choice(visible)
        key = chance.choice(["a = #.id", "id = #.a", "b + 1 = #.id", "a <=> #.a", "text = #.text", f"a = #.a AND {old}.b < #.b"])
        text += f" {kind} JOIN {table()} {new} ON {old}.{key.replace('#', new)}"
        visible += [] if kind in ("SEMI", "ANTI") else [new]
    marked = chance.choice(["true", f"t0.b = 1 OR EXISTS (SELECT 1 FROM {table()} e WHERE e.a = t0.id)"])
    return f"SELECT count(*), sum(hash({'.id, '.join(visible)}.id)) FROM {text} WHERE {marked}"


def tables_to_join(spark, folder, sizes, files):
    tables = []
    for rows, format in zip(sizes, ["parquet", "delta", "parquet"], strict=True):
        key = f"nullif(pmod(hash(id, {rows}), {rows}), 7)"
        frame = spark.range(0, rows, 1, files).selectExpr("id", f"{key} AS a", "id % 20 AS b", f"md5(string({key})) AS text")
        frame.write.save(f"{folder}/{rows}", format)
        tables.append(f"{format}.`{folder}/{rows}`")
    return tables


@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 1000), marks=pytest.mark.wide)])
def test_joins_planned_by_cost_have_the_rows_of_one_process(spark, three_workers, tmp_path, seeds):
    spread, fallbacks = three_workers.session(), three_workers.fallbacks()
    tables = tables_to_join(spark, tmp_path, [30_000, 20_000, 300], 4)
    plan = spread.sql(f"SELECT count(l.b) FROM {tables[2]} s LEFT JOIN {tables[0]} l ON s.id = l.a")._explain_string()
    assert "mode=Partitioned" in plan and "FillKeyFilterExec" in plan, plan
    for seed in seeds:
        query = random_joins(random.Random(seed), tables)
        assert spread.sql(query).collect() == spark.sql(query).collect(), query
    assert three_workers.fallbacks() == fallbacks


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 150), marks=pytest.mark.wide)])
def test_many_workers_shuffle_a_large_build_side_and_relay_a_small_one(spark, binary, tmp_path, seeds):
    large, medium, small = tables = tables_to_join(spark, tmp_path, [600_000, 350_000, 3000], 8)
    with WorkerCluster(binary, tmp_path, 8) as cluster:
        spread = cluster.start().session()
        shuffled = f"SELECT count(*), sum(l.b * r.b) FROM {large} l JOIN {medium} r ON l.a = r.id"
        relayed = f"SELECT count(*), sum(l.b * r.b) FROM {large} l JOIN {small} r ON l.a = r.id"
        assert "mode=CollectLeft" in spark.sql(shuffled)._explain_string()
        assert re.search("(?s)mode=Partitioned.*FillKeyFilterExec.*KeySetsExec", spread.sql(shuffled)._explain_string())
        assert re.search(r"broadcast: partitions=\[1 on [^,]*\]\n.*Coalesce", spread.sql(relayed)._explain_string())
        # Spark broadcasts this build side, and so keeps the order of the other. Without that order a shuffle is cheaper.
        ordered = f"SELECT l.id FROM {large} l JOIN {medium} r ON l.a = r.id WHERE l.b = 4"
        assert "mode=CollectLeft" in spread.sql(ordered)._explain_string()
        assert "mode=Partitioned" in spread.sql(ordered.replace("SELECT l.id", "SELECT sum(l.id)").replace("l.b = 4", "l.b < 15"))._explain_string()
        for query in shuffled, relayed, ordered, *(random_joins(random.Random(seed), tables) for seed in seeds):
            assert spread.sql(query).collect() == spark.sql(query).collect(), query
        assert (cluster.fallbacks(), cluster.retries()) == (0, 0)


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.wide)])
def test_generated_joins_have_the_rows_of_a_nested_loop(three_workers, tmp_path, seeds):
    spread, fallbacks = three_workers.session(), three_workers.fallbacks()
    tables = generated_joins.create_tables(spread, tmp_path, 3000)
    for seed in seeds:
        generated_joins.check_join(spread, tables, seed, False)
    assert three_workers.fallbacks() == fallbacks


@pytest.fixture(scope="module")
def suites(andiron, three_workers):
    opened = {suite: (tpc_cases.session(andiron, suite), tpc_cases.session(three_workers.driver, suite), tpc.queries(suite))
              for suite in tpc_cases.SCALES}
    yield opened
    for one, three, _ in opened.values():
        one.stop()
        three.stop()


def sort_columns(query, columns):
    """The positions of the columns that the query's ORDER BY names. Rows that are equal in them may come in any order."""
    names = [name.lower() for name in columns]
    order = re.sub(r"\([^()]*\)", "()", (outer_order(query) or "").lower())
    keys = [re.sub(r'\b(asc|desc|nulls \w+|limit\s+\d+)\b|\w+\.|[`"]', "", key).strip() for key in order.split(",")]
    return [int(key) - 1 if key.isdigit() else names.index(key) for key in keys if key.isdigit() or names.count(key) == 1]


@pytest.mark.parametrize("suite, query, checksum", [
    pytest.param(*case[:3], id="-".join(case[:2]), marks=[] if case in TPC_SAMPLE else pytest.mark.wide) for case in tpc_cases.CASES])
def test_a_tpc_query_has_sparks_rows_in_the_order_of_one_process(suites, three_workers, suite, query, checksum):
    one, three, texts = suites[suite]
    plans, fallbacks, frame = three_workers.plans(), three_workers.fallbacks(), three.sql(texts[query])
    rows = frame.collect()
    assert tpc.checksum(rows) == checksum
    assert three_workers.plans() > plans and three_workers.fallbacks() == fallbacks, three_workers.driver.said()[-500:]
    assert reason_for_driver(frame._explain_string()) is None

    if len(rows) > 1 and outer_order(texts[query]):
        keys = sort_columns(texts[query], frame.columns) or range(len(frame.columns))
        for row, expected in zip(rows, one.sql(texts[query]).collect(), strict=True):
            assert tpc.checksum([[row[key] for key in keys]]) == tpc.checksum([[expected[key] for key in keys]]), (row, expected)
