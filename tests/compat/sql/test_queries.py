"""Queries that the golden corpus cannot express: those of DataFrames, views and streams."""
import pytest
from pyspark.errors import PySparkException
from pyspark.sql import Window
from pyspark.sql import functions as F
from pyspark.sql.types import IntegerType, StructField, StructType

pytestmark = pytest.mark.spark

RANDOM = "WITH r AS (SELECT id, uuid() AS u FROM {}) "


@pytest.fixture
def numbers(spark):
    return spark.createDataFrame([(1,), (2,), (3,)], "a int")


def test_a_window_may_be_partitioned_by_a_constant(numbers):
    rows = numbers.repartition(2).withColumn("one", F.lit(1))
    for key in F.lit(1), "one":
        assert rows.select("a", F.sum("a").over(Window.partitionBy(key))).sort("a").collect() == [(1, 6), (2, 6), (3, 6)]


def test_lag_takes_its_own_frame(numbers):
    window = Window.orderBy("a").rowsBetween(-1, -1)
    rows = numbers.select(F.lag("a").over(window), F.sum("a").over(window))
    assert rows.collect() == [(None, None), (1, 1), (2, 2)]
    assert rows.columns[1] == "sum(a) OVER (ORDER BY a ASC NULLS FIRST ROWS BETWEEN -1 FOLLOWING AND -1 FOLLOWING)"
    with pytest.raises(PySparkException, match="Cannot specify window frame"):
        numbers.select(F.lead("a").over(window)).collect()


def test_a_column_that_is_selected_twice_is_one_column(numbers):
    twice = numbers.select("a", "a", F.lit(0).alias("b"))
    assert twice.where("a = 2").select("a").collect() == [(2,)]
    assert twice.drop(numbers.a).columns == ["b"]


def test_the_key_of_a_rollup_is_a_new_column_in_spark_4(spark, numbers):
    assert numbers.rollup("a").count().drop(numbers.a).columns == ["a", "count"]


def test_null_in_an_empty_list_is_false_only_in_spark_4(spark):
    assert spark.range(1).select(F.lit(None).isin([]), F.lit(1).isin([])).first() == (None if spark.version < "4" else False, False)


def test_the_metadata_of_fields_is_passed_on(spark):
    inner = StructType([StructField("f", IntegerType(), True, {"unit": "m"})])
    rows = spark.createDataFrame([(1, (2,))], StructType([StructField("a", IntegerType(), True, {"unit": "s"}), StructField("s", inner)]))
    assert rows.schema["s"].dataType == inner
    for column in "s.f", "s.*", rows.s.f.alias("g"):
        assert rows.select(column).schema[0].metadata == {"unit": "m"}
    for column in F.struct("a", F.col("s").alias("s")), F.struct("*"):
        packed = rows.select(column.alias("p"))
        assert packed.schema["p"].dataType == rows.schema
        assert packed.select("p.a", "p.s").schema == rows.schema


def test_a_view_draws_the_random_values_of_its_definition_once(spark):
    query = RANDOM.format("range(20)") + "SELECT a.u FROM r a JOIN r b ON a.u = b.u"
    spark.sql(f"CREATE OR REPLACE TEMPORARY VIEW by_sql AS {query}")
    spark.sql(query).createOrReplaceTempView("by_frame")
    assert spark.sql("SELECT count(*), count(DISTINCT u) FROM (TABLE by_sql UNION ALL TABLE by_frame)").first() == (40, 40)


def test_each_read_of_a_dataframes_view_has_the_same_random_values(spark):
    frame = spark.range(20).selectExpr("uuid() AS a", "uuid() AS b", "rand() AS r")
    frame.createOrReplaceTempView("drawn")
    rows = spark.table("drawn").collect()
    assert len({row.a for row in rows} | {row.b for row in rows}) == 40
    assert spark.table("drawn").collect() == rows
    assert spark.sql("SELECT * FROM drawn JOIN drawn USING (a, b, r)").count() == 20

    spark.sql("CREATE OR REPLACE TEMPORARY VIEW drawn AS SELECT uuid() AS a")
    assert spark.table("drawn").collect() != spark.table("drawn").collect()


@pytest.fixture
def streamed(spark, tmp_path):
    """Runs a query over the stream `events`, whose two micro-batches have the ids 0 to 3 and 4 to 7."""
    for start in 0, 4:
        spark.range(start, start + 4).coalesce(1).write.mode("append").parquet(str(tmp_path))
    spark.readStream.schema("id long").option("maxFilesPerTrigger", 1).parquet(str(tmp_path)).createOrReplaceTempView("events")

    def run(query):
        writer = spark.sql(query).writeStream.format("memory").queryName("streamed")
        writer.trigger(availableNow=True).start().awaitTermination()
        return spark.table("streamed")

    return run


def test_a_stream_draws_the_random_values_of_a_definition_once(streamed):
    rows = streamed(RANDOM.format("events") + "SELECT * FROM r UNION ALL SELECT * FROM r WHERE id % 2 = 0")
    assert rows.selectExpr("count(*)", "count(DISTINCT u)").first() == (12, 8)
    with pytest.raises(PySparkException, match="common table expression with random values"):
        streamed(RANDOM.format("events") + "SELECT * FROM r a JOIN r b ON a.u = b.u")


def test_a_static_table_has_one_sample_for_all_batches(streamed):
    rows = streamed("SELECT e.id, s.id AS chosen FROM events e CROSS JOIN (SELECT * FROM range(100) TABLESAMPLE (50 PERCENT)) s")
    assert rows.groupBy("chosen").count().select("count").distinct().collect() == [(8,)]


def test_the_seed_decides_the_sample_of_a_stream(streamed):
    def sample(clause):
        return sorted(streamed(f"SELECT * FROM (SELECT id, explode(sequence(1, 20)) AS n FROM events) TABLESAMPLE (50 PERCENT) {clause}").collect())

    seeded = sample("REPEATABLE (1)")
    assert seeded == sample("REPEATABLE (1)") != sample("REPEATABLE (2)")
    for rows in seeded, sample(""):
        assert [(id, n) for id, n in rows if id < 4] != [(id - 4, n) for id, n in rows if id >= 4]


def test_a_stream_draws_the_subquery_of_in_once_in_each_batch(streamed):
    one_or_null = "SELECT x FROM VALUES 1, NULL AS t (x) ORDER BY rand() LIMIT 1"
    tests = ", ".join(f"sign(id + {number}) IN ({one_or_null})" for number in range(1, 9))
    rows = streamed(f"SELECT explode(array({tests})) AS found FROM events a JOIN events b USING (id)")
    assert rows.selectExpr("count(*)", "count_if(NOT found)").first() == (64, 0)


@pytest.mark.parametrize("query, message", [
    ("SELECT rand() AS x, rand() AS y, count(*) FROM events GROUP BY x, y", "`x` and `y`, which have the same expression"),
    ("SELECT id AS x, id AS y, count(*) FROM events GROUP BY ROLLUP (x, y)", "`x` and `y`, which have the same expression"),
    ("SELECT u.id FROM events e JOIN (events t LEFT JOIN range(2) u USING (id)) ON e.id = t.id", "on the right of a join of streams"),
    ("SELECT u.* FROM events e JOIN (events t LEFT JOIN range(2) u USING (id)) ON e.id = t.id", "on the right of a join of streams"),
])
def test_a_stream_refuses_keys_that_its_state_lacks(streamed, query, message):
    with pytest.raises(PySparkException, match=message):
        streamed(query)


def test_a_dataframe_as_a_subquery_sees_the_qualified_key_of_a_join(spark):
    if spark.version < "4":
        pytest.skip("DataFrames are subqueries from PySpark 4 on")
    joined = spark.range(3).alias("t").join(spark.range(2).alias("u"), "id", "left")
    is_unmatched = spark.range(1).toDF("n").where(F.col("u.id").outer().isNull()).exists()
    assert joined.where(is_unmatched).collect() == [(2,)]


@pytest.mark.parametrize("changes", [
    ["DROP COLUMN b", "ADD COLUMN b INT"],
    ["RENAME COLUMN b TO old", "RENAME COLUMN c TO b", "RENAME COLUMN old TO c"],
    ["DROP COLUMN s.y", "ADD COLUMN s.y INT"],
])
def test_a_dataframes_view_fails_for_another_column_of_the_same_name(spark, tmp_path, changes):
    table = f"delta.`{tmp_path}`"
    spark.sql(f"CREATE TABLE {table} USING delta AS SELECT * FROM VALUES (1, 2, named_struct('x', 3, 'y', 4)), (NULL, NULL, NULL) t (b, c, s)")
    spark.table(table).createOrReplaceTempView("mapped")
    for harmless in "SET TBLPROPERTIES (delta.columnMapping.mode = 'name')", *["ADD COLUMN d INT", "DROP COLUMN d"] * 2:
        spark.sql(f"ALTER TABLE {table} {harmless}")
        assert spark.sql("SELECT max(b) FROM mapped").first() == (1,)

    for change in changes:
        spark.sql(f"ALTER TABLE {table} {change}")
    with pytest.raises(PySparkException, match="DELTA_SCHEMA_CHANGE_SINCE_ANALYSIS"):
        spark.table("mapped").collect()


def test_each_call_of_a_function_draws_its_subquery(spark):
    spark.sql("CREATE OR REPLACE TEMPORARY FUNCTION drawn() RETURNS DOUBLE RETURN (SELECT max(r) FROM (SELECT rand() AS r FROM range(2)))")
    assert spark.sql("SELECT drawn() = drawn()").first() == (False,)


def test_a_function_can_aggregate_its_parameter(spark):
    spark.sql("CREATE OR REPLACE TEMPORARY FUNCTION thrice(x INT) RETURNS BIGINT RETURN (SELECT sum(x) FROM range(3))")
    assert spark.sql("SELECT thrice(2)").first() == (6,)


def test_sessions_are_merged_for_one_grouping_set_only(spark):
    query = """SELECT count(*) FROM (SELECT id % 2 AS k, timestamp_seconds(id * 40) AS t FROM range(4))
        GROUP BY GROUPING SETS ((session_window(t, '1 minute')), ({}))"""
    assert sorted(spark.sql(query.format("k")).collect()) == [(2,), (2,), (4,)]
    with pytest.raises(PySparkException, match="a session window in several grouping sets"):
        spark.sql(query.format("k, session_window(t, '1 minute')")).collect()


def test_a_legacy_setting_makes_null_in_an_empty_subquery_unknown_in_an_outer_join(spark):
    query = "SELECT id FROM VALUES (int(NULL)) t(k) LEFT JOIN range(1) ON k NOT IN (SELECT id FROM range(0))"
    settings = {"spark.sql.legacy.nullInEmptyListBehavior": "true",
                "spark.sql.optimizer.optimizeUncorrelatedInSubqueriesInJoinCondition.enabled": "false"}
    assert spark.sql(query).collect() == [(0,)]
    try:
        for key, value in settings.items():
            spark.conf.set(key, value)
        assert spark.sql(query).collect() == [(None,)]
    finally:
        for key in settings:
            spark.conf.unset(key)
