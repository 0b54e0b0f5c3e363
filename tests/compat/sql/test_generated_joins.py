"""Generated joins have the rows of a nested loop in Python, with and without statistics, in memory and on disk."""
import random
import shutil

import pytest
from generated_joins import check_join, create_tables
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

pytestmark = pytest.mark.spark


@pytest.fixture
def small(start, tmp_path):
    """A session with little memory, and a function that says whether it has spilled since the last call."""
    def has_spilled():
        found = (tmp_path / "spills").exists()
        shutil.rmtree(tmp_path / "spills", ignore_errors=True)
        return found

    server = start(overrides=[f"andiron.query.memory.bytes={8 << 20}", f"spark.local.dir={tmp_path}/spills"])
    session = SparkSession.builder.remote(server.remote).create()
    yield session, has_spilled
    session.stop()


@pytest.mark.parametrize("seeds", [range(21), pytest.param(range(21, 300), marks=pytest.mark.wide)])
def test_joins_have_the_rows_of_a_nested_loop(spark, tmp_path, seeds):
    tables = create_tables(spark, tmp_path, 3000)
    plans = "".join(check_join(spark, tables, seed, False) for seed in seeds)
    assert "RangeJoinExec" in plans and "SpillingHashJoinExec" in plans


@pytest.mark.parametrize("seeds", [range(7), pytest.param(range(7, 49), marks=pytest.mark.wide)])
def test_joins_on_disk_have_the_rows_of_a_nested_loop(small, tmp_path, seeds):
    """Some joins have few rows, and some spill only if their partitions happen to run at the same time."""
    spark, has_spilled = small
    tables, spilled = create_tables(spark, tmp_path, 40_000), 0
    for seed in seeds:
        check_join(spark, tables, seed, True)
        spilled += has_spilled()
    assert spilled > len(seeds) / 4


@pytest.mark.parametrize("query, expected", [
    # One key has more rows on each side than fit.
    ("SELECT count(*), count(l.id), count(r.id) FROM $ l FULL JOIN $ r ON l.k = r.k AND l.id BETWEEN r.id + 5 AND r.id + 5.5",
     (150_005, 150_000, 150_000)),
    ("SELECT count(*) FROM $ WHERE (nullif(id, 7), nullif(id, 9)) NOT IN (SELECT nullif(id * 2, 4), nullif(id * 2, -1) FROM $)", (74_999,)),
], ids=["full", "not in"])
def test_large_joins_continue_on_disk(small, query, expected):
    spark, has_spilled = small
    assert spark.sql(query.replace("$", "(SELECT id, int(id / 1e9) AS k FROM range(150000))")).first() == expected
    assert has_spilled()


@pytest.mark.parametrize("sizes", [(70, 0), (1, 70), (70, 1), (70, 90), (100, 9000), (9000, 100)])
def test_a_cross_join_has_all_pairs(spark, tmp_path, sizes):
    """JSON files have no statistics, so neither side is known to be small."""
    for name, size in zip("lr", sizes):
        (tmp_path / name).write_text("".join(f'{{"id": {id}, "text": "{name}{id}"}}\n' for id in range(size)))
    left, right = (spark.read.json(str(tmp_path / name), "id long, text string").alias(name) for name in "lr")
    pairs, count = left.crossJoin(right), sizes[0] * sizes[1]
    assert count == 0 or "SpillingCrossJoinExec" in pairs._explain_string()
    assert pairs.count() == count
    found = pairs.selectExpr("count(DISTINCT l.id * 9000 + r.id)", "count_if(l.text = 'l' || l.id AND r.text = 'r' || r.id)")
    assert found.first() == (count, count)


def test_a_cross_join_continues_on_disk(small):
    spark, has_spilled = small
    rows = "(SELECT id, concat(id, repeat('x', 50000)) AS text FROM range(0, 200, 1, 20))"
    found = spark.sql(f"SELECT l.id, r.id, if(l.id = 7 OR r.id = 9, l.text < r.text, NULL) FROM {rows} l CROSS JOIN {rows} r").collect()
    assert sorted(found) == [(x, y, f"{x}x" < f"{y}x" if x == 7 or y == 9 else None) for x in range(200) for y in range(200)]
    assert has_spilled()


def test_a_join_on_disk_keeps_the_order_of_a_sorted_probe_side(small):
    spark, has_spilled = small
    frame = spark.sql("SELECT r.id, spark_partition_id() AS part FROM range(0, 600000, 2, 1) l JOIN range(0, 900001, 3, 1) r ON l.id = r.id")
    assert "SortExec" not in frame._explain_string()
    rows = frame.toPandas()
    assert sorted(rows.id) == list(range(0, 600_000, 6))
    assert rows.groupby("part").id.is_monotonic_increasing.all()
    assert has_spilled()


@pytest.mark.parametrize("join, count", [
    ("SEMI JOIN $ r ON l.k = r.k AND (l.id + r.id) % 3 = 0", 100_000), ("ANTI JOIN $ r ON l.k = r.k AND r.id > l.id AND r.id < l.id + 9", 1),
    ("SEMI JOIN (SELECT * FROM $ UNION ALL SELECT * FROM $) r ON l.k = r.k AND (l.id + r.id) % 3 = 0", 100_000),
    ("SEMI JOIN (SELECT * FROM $ UNION ALL SELECT * FROM $) r ON double(r.id) < l.id", 99_999),
    ("JOIN $ r ON l.id BETWEEN r.id AND r.id + 1", 199_999)])
def test_joins_do_not_visit_billions_of_pairs(spark, join, count):
    rows = "(SELECT id, int(id / 1e9) AS k FROM range(100000))"
    assert spark.sql(f"SELECT count(*) FROM $ l {join}".replace("$", rows)).first() == (count,)


def test_keys_with_the_same_hash_do_not_match(spark):
    """A hash has 32 bits, so a few pairs of these keys have the same."""
    left, right = (f"(SELECT id, concat('a long key ', id) AS text FROM range({start}, {start + 300_000}))" for start in (0, 100_000))
    frame = spark.sql(f"SELECT count(*), count_if(l.id = r.id) FROM {left} l JOIN {right} r USING (text)")
    assert "SpillingHashJoinExec" in frame._explain_string()
    assert frame.first() == (200_000, 200_000)


def test_a_range_join_has_the_order_of_its_left_and_then_its_right_side(spark):
    left, right = "(SELECT id, id * 7 % 100 AS x FROM range(0, 100, 1, 1)) l", "(SELECT id, id * 13 % 90 AS low FROM range(0, 90, 1, 1)) r"
    for width in 3, 60:
        found = spark.sql(f"SELECT l.id, r.id FROM {left} LEFT JOIN {right} ON x > low AND x < low + {width}").collect()
        assert found == [(x, y) for x in range(100) for y in [y for y in range(90) if 0 < x * 7 % 100 - y * 13 % 90 < width] or [None]]


def test_an_operand_fails_only_for_a_pair_that_the_earlier_conditions_leave(spark):
    spark.conf.set("spark.sql.ansi.enabled", "true")
    for sides in "range(100) l JOIN range(200) r", "range(200) r JOIN range(300) l":
        query = f"SELECT count(*) FROM {sides} ON r.id % 100 < l.id % 100 AND r.id % 100 < 500 div (l.id % 100)"
        assert spark.sql(query).first()[0] == sum(min(x, 500 // x) for x in range(1, 100)) * (6 if "300" in sides else 2)
        with pytest.raises(PySparkException, match="DIVIDE_BY_ZERO"):
            spark.sql(query.replace("< l.id", "<= l.id")).collect()


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 24), marks=pytest.mark.wide)])
def test_in_with_several_nullable_columns_has_three_values(spark, seeds):
    for seed in seeds:
        chance, width = random.Random(seed), 2 + seed % 4
        names = ", ".join("abcde"[:width])
        sizes = 60, chance.randrange(12)
        left, right = ([tuple(chance.choices([None, 0, 1, 2], [1, 2, 2, 2], k=width)) for _ in range(size)] for size in sizes)
        for name, rows in ("l", left), ("r", right):
            spark.createDataFrame(rows, names.replace(",", " int,") + " int").createOrReplaceTempView(name)

        def is_in(row, right=right):
            possible = [other for other in right if all(None in pair or pair[0] == pair[1] for pair in zip(row, other))]
            return True if None not in row and row in possible else None if possible else False

        found = spark.sql(f"SELECT *, ({names}) IN (SELECT * FROM r) FROM l").collect()
        assert sorted(map(tuple, found), key=repr) == sorted(((*row, is_in(row)) for row in left), key=repr), seed
        found = spark.sql(f"SELECT * FROM l WHERE ({names}) NOT IN (SELECT * FROM r)").collect()
        assert sorted(map(tuple, found), key=repr) == sorted((row for row in left if is_in(row) is False), key=repr), seed
