"""Where the plan of a subquery or a statement reads a relation twice, both reads have the same rows, whichever ties win."""
import pytest
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

# The order in which partitions deliver their rows differs between runs.
RUNS = 4


@pytest.fixture(autouse=True)
def tied(spark):
    spark.sql("CREATE OR REPLACE TEMP VIEW tied AS SELECT id, id % 1000 AS k, id % 7 AS v FROM range(60000)")


@pytest.mark.parametrize("outer", [
    "SELECT id AS x FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY v) AS n FROM tied) WHERE n = 1",
    "SELECT id AS x, k FROM tied ORDER BY v LIMIT 10",
    "SELECT k AS x FROM tied GROUP BY k ORDER BY count(*) LIMIT 10",
    "SELECT v, sum(sqrt(id)) OVER (PARTITION BY k) AS x FROM tied",
    "SELECT k, count(*), avg(sqrt(id)) AS x FROM tied GROUP BY k",
])
@pytest.mark.parametrize("form", ["SELECT *, ({inner}) AS found FROM ({outer})", "SELECT * FROM ({outer}), LATERAL ({inner})"])
def test_each_outer_row_gets_the_value_of_its_subquery(spark, outer, form):
    rows = spark.sql(form.format(outer=outer, inner="SELECT max(z.id) AS found FROM range(5) z WHERE z.id <= x"))
    for _ in range(RUNS):
        assert rows.selectExpr("every(found <=> least(floor(x), 4))", "max(hash(*))").first()[0]


def test_a_shared_outer_query_computes_no_unused_column(spark):
    outer = "SELECT id, assert_true(id < 0) FROM range(9) ORDER BY id LIMIT 2"
    assert spark.sql(f"SELECT (SELECT max(z.id) FROM range(5) z WHERE z.id <= o.id) FROM ({outer}) o").collect() == [(0,), (1,)]


def test_a_shared_outer_query_computes_no_group_that_its_filter_excludes(spark):
    outer = "SELECT v, avg(if(v = 0, raise_error('excluded'), v)) AS x FROM tied GROUP BY v"
    assert spark.sql(f"SELECT (SELECT max(z.id) FROM range(5) z WHERE z.id <= x) FROM ({outer}) WHERE v = 2").collect() == [(2,)]
    assert spark.sql(f"SELECT id FROM range(3) WHERE id NOT IN (SELECT x FROM ({outer}) WHERE v > 0)").collect() == [(0,)]


@pytest.mark.parametrize("outer", ["SELECT id AS x, k FROM tied ORDER BY v LIMIT 10", "SELECT rand() AS x, id AS k FROM range(10)"])
def test_an_outer_query_can_itself_be_correlated(spark, outer):
    rows = spark.sql(f"""SELECT count(found) FROM range(2) w,
                         LATERAL (SELECT (SELECT max(z.id) FROM range(5) z WHERE z.id <= x) AS found FROM ({outer}) WHERE k >= -w.id)""")
    assert [rows.first()[0] for _ in range(RUNS)] == [20] * RUNS


def test_two_uses_of_such_a_query_can_read_different_columns(spark):
    rows = spark.sql("""WITH chosen AS (SELECT *, (SELECT max(z.id) FROM range(5) z WHERE z.id <= k) AS found
                                        FROM (SELECT k, min(id) AS low, max(id) AS high FROM tied GROUP BY k ORDER BY count(*) LIMIT 10))
                        SELECT count(found), max(low) FROM (SELECT found, low FROM chosen UNION ALL SELECT found, high FROM chosen)""")
    assert [rows.first()[0] for _ in range(RUNS)] == [20] * RUNS


def test_such_a_query_can_stand_beside_a_recursion(spark):
    rows = spark.sql("""WITH RECURSIVE steps (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM steps WHERE n < 2)
                        SELECT n, n FROM steps UNION ALL
                        SELECT id, (SELECT max(z.id) FROM range(9) z WHERE z.id <= v) FROM (SELECT * FROM tied ORDER BY id LIMIT 1 OFFSET 10)""")
    assert sorted(rows.collect()) == [(1, 1), (2, 2), (10, 3)]


def test_a_random_subquery_of_in_is_drawn_once(spark):
    one_or_null = "SELECT x FROM VALUES 1, NULL AS t (x) ORDER BY rand() LIMIT 1"
    for _ in range(16):
        assert spark.sql(f"SELECT 1 IN ({one_or_null})").first()[0] in (True, None)
        assert spark.sql(f"SELECT id FROM range(1, 2) WHERE id NOT IN ({one_or_null})").collect() == []
        assert spark.sql(f"SELECT id FROM range(1, 2) WHERE id NOT IN (SELECT x FROM ({one_or_null}) WHERE nvl(x, 1) = id)").collect() == []


@pytest.mark.parametrize("format", ["delta", "iceberg"])
def test_a_statement_changes_as_many_rows_as_its_subquery_has(spark, tmp_path, format):
    table = f"delta.`{tmp_path}`" if format == "delta" else "iceberg.ties.changed"
    spark.sql(f"CREATE TABLE {table} USING {format} PARTITIONED BY (part) AS SELECT id, 0 AS changes, id DIV 5000 AS part FROM tied")
    for run in range(RUNS):
        spark.sql(f"UPDATE {table} SET changes = changes + 1 WHERE id IN (SELECT id FROM tied WHERE v = 0 GROUP BY id ORDER BY count(*) LIMIT 10)")
        spark.sql(f"DELETE FROM {table} WHERE id IN (SELECT id FROM tied WHERE v = {run + 1} GROUP BY id ORDER BY count(*) LIMIT 10)")
    assert spark.table(table).selectExpr("sum(changes)", "count(*)").first() == (10 * RUNS, 60000 - 10 * RUNS)


@pytest.mark.parametrize("format", ["delta", "iceberg"])
def test_a_correlated_subquery_chooses_the_same_ties_for_a_whole_statement(spark, tmp_path, format):
    table = f"delta.`{tmp_path}`" if format == "delta" else "iceberg.ties.correlated"
    spark.sql(f"CREATE TABLE {table} USING {format} PARTITIONED BY (part) AS SELECT *, id DIV 5000 AS part FROM tied")
    spark.sql(f"UPDATE {table} t SET v = -1 WHERE id = (SELECT id FROM tied s WHERE s.k = t.k ORDER BY s.v LIMIT 1)")
    numbered = "SELECT id, row_number() OVER (PARTITION BY k ORDER BY v DESC) AS n FROM tied"
    spark.sql(f"DELETE FROM {table} t WHERE EXISTS (SELECT 1 FROM ({numbered}) s WHERE s.id = t.id AND n = 1)")
    assert spark.table(table).selectExpr("count_if(v = -1)", "count(*)").first() == (1000, 59000)


def test_a_delete_draws_a_correlated_subquery_once_or_fails(spark, tmp_path):
    table = f"delta.`{tmp_path}`"
    spark.sql(f"CREATE TABLE {table} USING delta PARTITIONED BY (part) AS SELECT id, id % 10 AS part FROM range(20)")
    spark.sql(f"DELETE FROM {table} t WHERE id = (SELECT id FROM range(20) s WHERE s.id % 5 = t.id % 5 ORDER BY rand() LIMIT 1)")
    assert spark.table(table).count() == 15
    with pytest.raises(PySparkException, match="a random value in a correlated subquery"):
        spark.sql(f"DELETE FROM {table} t WHERE id NOT IN (SELECT nullif(s.id, 3) FROM range(20) s WHERE s.id >= t.id AND rand() < 0.5)")


@pytest.mark.parametrize("format", ["delta", "iceberg"])
def test_a_star_in_a_statement_has_exactly_the_columns_of_the_table(spark, tmp_path, format):
    table = f"delta.`{tmp_path}`" if format == "delta" else "iceberg.ties.starred"
    spark.sql(f"CREATE TABLE {table} USING {format} AS SELECT '' AS text, 1 AS __andiron_own")
    spark.sql(f"""UPDATE {table} SET text = to_json(struct(*)) WHERE size(json_object_keys(to_json(struct(*)))) = 2""")
    assert spark.table(table).first().text == '{"text":"","__andiron_own":1}'


@pytest.mark.parametrize("vectors", ["true", "false"])
def test_the_subqueries_of_a_delete(spark, tmp_path, vectors):
    table = f"delta.`{tmp_path}`"
    spark.sql(f"CREATE TABLE {table} USING delta TBLPROPERTIES (delta.enableDeletionVectors = {vectors}) AS SELECT id FROM range(20)")
    unused_error = "SELECT assert_true(id < 0) FROM range(9) LIMIT 2"
    assert spark.sql(f"DELETE FROM {table} WHERE id >= 18 AND EXISTS ({unused_error})").first() == (2,)
    assert spark.sql(f"DELETE FROM {table} WHERE id IN (SELECT id FROM range(18) ORDER BY rand() LIMIT 5)").first() == (5,)
    assert spark.table(table).count() == 13


@pytest.mark.parametrize("value", ["struct({} AS x)", "array({})", "array(struct(float({}) AS x))"])
def test_an_outer_value_can_have_a_negative_zero(spark, value):
    rows = f"(SELECT id, {value.format('x')} AS s FROM VALUES (1, -0.0D), (2, 0.0D), (3, 1.0D) AS t (id, x))"
    found = spark.sql(f"SELECT id, (SELECT count(*) FROM {rows} r WHERE l.s = r.s OR l.id = r.id) FROM {rows} l")
    assert sorted(found.collect()) == [(1, 2), (2, 2), (3, 1)]
