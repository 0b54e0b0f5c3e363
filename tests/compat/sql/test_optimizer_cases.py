"""Queries on which DataFusion's rules are known to go wrong, against the answers of Apache Spark 3.5 in optimizer_cases.txt.

The file has the form of dataframes.txt. `python tests/compat/script.py test_optimizer_cases` records all answers again.
"""
import pathlib
import re
import tempfile

import pyarrow
import pyarrow.parquet
import pytest
from case_files import assert_answers, evaluated
from pyspark.sql import SparkSession, functions

pytestmark = [pytest.mark.spark, pytest.mark.filterwarnings("ignore:WARN WindowExpression")]

CASES = pathlib.Path(__file__).with_name("optimizer_cases.txt")
OPTIMIZER = "spark.andiron.optimizer.enabled"


def answered(text, spark):
    def in_order(query):
        return " ".join(str(tuple(row)) for row in spark.sql(query).collect()) or "no rows"

    spark.conf.set("spark.sql.session.timeZone", "UTC")
    return list(evaluated(text, {"spark": spark, "sql": spark.sql, "in_order": in_order, "F": functions}))


@pytest.mark.parametrize("optimizer", ["true", "false"])
def test_answers_are_sparks(tmp_path, start, optimizer):
    spark = SparkSession.builder.remote(start(cwd=tmp_path).remote).create()
    spark.conf.set(OPTIMIZER, optimizer)
    text = CASES.read_text(encoding="utf-8")
    assert_answers(text, answered(text, spark))
    spark.stop()


def streamed(spark, tmp_path, query):
    """The rows of a function of a stream with the keys 1, 2, 3 and null."""
    spark.createDataFrame([(1,), (2,), (3,), (None,)], "k int").write.parquet(str(tmp_path / "keys"))
    keys = spark.readStream.schema("k int").parquet(str(tmp_path / "keys"))
    writer = query(keys).writeStream.format("memory").queryName("result").option("checkpointLocation", str(tmp_path / "checkpoint"))
    writer.trigger(availableNow=True).start().awaitTermination()
    return [tuple(row) for row in spark.table("result").collect()]


@pytest.mark.parametrize("others, count", [("(1), (NULL)", 0), ("(1), (2)", 4)])
def test_a_constant_of_a_stream_is_not_in_a_list_without_nulls(spark, tmp_path, others, count):
    assert len(streamed(spark, tmp_path, lambda keys: keys.where(f"3 NOT IN (SELECT * FROM VALUES {others})"))) == count


def test_a_constant_expression_of_a_stream_is_not_in_a_list_with_a_null(spark, tmp_path):
    condition = "(k > 1 AND false) NOT IN (SELECT * FROM VALUES (true), (NULL))"
    assert streamed(spark, tmp_path, lambda keys: keys.where(condition)) == []


def test_a_filter_stays_above_the_first_rows_of_a_static_table(spark, tmp_path):
    static = spark.sql("SELECT * FROM VALUES (1, 1), (1, 2), (2, 2) t(k, v)").coalesce(1).dropDuplicates(["k"]).where("v = 2")
    assert streamed(spark, tmp_path, lambda keys: keys.dropDuplicates(["k"]).join(static, "k")) == [(2, 2)]


def test_a_static_sample_is_the_same_in_each_micro_batch(spark, tmp_path):
    for _ in range(3):
        spark.range(100).coalesce(1).write.parquet(str(tmp_path / "ids"), mode="append")
    ids = spark.readStream.schema("id long").option("maxFilesPerTrigger", 1).parquet(str(tmp_path / "ids"))
    sample = spark.range(100).sample(0.5, 1)
    writer = ids.join(sample, "id").writeStream.format("memory").queryName("result")
    writer.option("checkpointLocation", str(tmp_path / "checkpoint")).trigger(availableNow=True).start().awaitTermination()
    assert sorted(spark.table("result").collect()) == sorted(sample.collect() * 3)


@pytest.mark.parametrize("statement, change", [("DELETE FROM {}", "delete"), ("UPDATE {} SET id = -1", "update_preimage")])
def test_a_random_subquery_has_the_same_rows_for_a_whole_statement(spark, tmp_path, statement, change):
    table = f"delta.`{tmp_path}`"
    spark.sql(f"""CREATE TABLE {table} USING delta PARTITIONED BY (part) TBLPROPERTIES (delta.enableChangeDataFeed = true)
                  AS SELECT id, id % 20 AS part FROM range(200)""")
    spark.sql(f"{statement.format(table)} WHERE id IN (SELECT id FROM {table} ORDER BY rand() LIMIT 3)")

    gone = spark.range(200).subtract(spark.table(table).select("id")).collect()
    feed = spark.read.load(str(tmp_path), "delta", readChangeFeed=True, startingVersion=1)
    assert len(gone) == 3
    assert sorted(feed.where(f"_change_type = '{change}'").select("id").collect()) == sorted(gone)


@pytest.mark.parametrize("query, key_count, value_count", [
    (lambda rows: rows.groupBy("id").pivot("id", [0, 1]).agg(functions.expr("max(string(id))")), 1, 4),
    (lambda rows: rows.rollup("id", "id").agg(functions.max("id")), 2, 2),
], ids=["pivot", "equal keys"])
def test_the_state_of_a_stream_keeps_its_columns(spark, tmp_path, query, key_count, value_count):
    """Stored checkpoints have these, although a batch query has other keys and calls."""
    spark.range(2).write.parquet(str(tmp_path / "ids"))
    writer = query(spark.readStream.schema("id long").parquet(str(tmp_path / "ids"))).writeStream.format("noop").outputMode("complete")
    writer.option("checkpointLocation", str(tmp_path / "checkpoint")).trigger(availableNow=True).start().awaitTermination()
    state = spark.read.load(str(tmp_path / "checkpoint"), "statestore").first()
    assert (len(state.key), len(state.value)) == (key_count, value_count)


@pytest.mark.parametrize("call", ["randstr(3, 1)", "uniform(0, 9, 1)"])
def test_an_aggregation_takes_a_lateral_alias_of_a_seeded_value(spark, call):
    rows = spark.sql(f"SELECT {call} AS x, array(x) AS y FROM range(3) GROUP BY id").collect()
    assert [row.y == [row.x] for row in rows] == [True] * 3


def test_a_key_with_in_of_several_columns_can_be_part_of_an_expression(spark):
    key = "if((id, id) IN (SELECT 0L, 0L), 'y', 'n')"
    assert sorted(spark.sql(f"SELECT upper({key}), count(*) FROM range(3) GROUP BY {key}").collect()) == [("N", 2), ("Y", 1)]


def test_a_python_function_in_a_pivot_gets_the_rows_of_its_cell(spark):
    text = functions.udf(str)(functions.collect_list("id"))
    assert spark.range(2).groupBy().pivot("id", [0, 1]).agg(text).collect() == [("[0]", "[1]")]


def test_a_key_that_a_cached_distinct_lacks_is_not_taken_for_the_other_key(spark):
    right = spark.range(3)
    cached = spark.range(4).join(right, "id", "left").distinct().withColumn("u", functions.expr("uuid()")).cache()
    with pytest.raises(Exception, match="MISSING_ATTRIBUTES|CANNOT_RESOLVE_DATAFRAME_COLUMN"):
        cached.select(right.id, "u").collect()
    cached.unpersist()


def test_a_condition_without_columns_stays_above_a_function_of_batches(spark):
    def count(batches):
        import pandas

        yield pandas.DataFrame({"n": [sum(map(len, batches))]})

    counts = spark.range(0, 3, 1, 1).mapInPandas(count, "n long")
    assert counts.where("(SELECT max(id) FROM range(3)) > 100").collect() == []


def test_a_subquery_that_parses_json_is_deterministic(spark):
    spark.sql("CREATE TABLE iceberg.db.keys USING iceberg AS SELECT * FROM range(3)")
    spark.sql("""DELETE FROM iceberg.db.keys WHERE id IN (SELECT from_json(concat('{"a":', id, '}'), 'a LONG').a FROM range(2))""")
    assert spark.table("iceberg.db.keys").collect() == [(2,)]


@pytest.mark.parametrize("key", ["abs({})", "coalesce({}, 0)", "abs(" * 40 + "{}" + ")" * 40], ids=["call", "conditional", "large"])
@pytest.mark.parametrize("kind, wanted", [("inner", [1, 4]), ("left_semi", [1, 4]), ("left_anti", [2, 3]), ("full", [1, 2, 3, 4])])
def test_keys_of_a_join_can_call_the_same_function(spark, key, kind, wanted):
    left = spark.createDataFrame([(1, 1, 2), (2, 1, 1), (3, 2, 2), (4, 2, 1)], "id int, a int, b int")
    right = spark.createDataFrame([(1, 2), (2, 1)], "c int, d int")
    condition = functions.expr("{} = {} AND {} = {}".format(*map(key.format, "acbd")))
    assert sorted(row.id for row in left.join(right, condition, kind).collect()) == wanted


def test_row_groups_without_a_count_of_nulls_keep_their_nulls(spark, tmp_path):
    path = tmp_path / "rows.parquet"
    keys = [None if row == 25_000 else row for row in range(30_000)]
    pyarrow.parquet.write_table(pyarrow.table({"k": keys, "i": range(30_000)}), path, row_group_size=10_000)
    content = path.read_bytes()
    footer = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    # In Thrift's compact form, this renumbers the field null_count to distinct_count.
    path.write_bytes(content[:footer] + re.sub(rb"\x16([\x00\x02])\x28\x08", b"\x26\\1\x18\x08", content[footer:]))
    assert not pyarrow.parquet.read_metadata(path).row_group(2).column(0).statistics.has_null_count

    rows = spark.read.parquet(str(path))
    assert rows.where("k IS NULL").collect() == [(None, 25_000)]
    assert rows.orderBy("k").limit(1).collect() == [(None, 25_000)]
    assert rows.where("k > 0").limit(30_000).selectExpr("count(*)").collect() == [(29_998,)]


def test_without_the_optimizer_a_scan_gets_no_filter(spark, tmp_path):
    spark.range(9).write.parquet(str(tmp_path / "rows"))
    rows = spark.read.parquet(str(tmp_path / "rows")).where("id > 3 + 4")
    assert "predicate=" in rows._explain_string()
    spark.conf.set(OPTIMIZER, "false")
    try:
        assert "predicate=" not in rows._explain_string()
        assert rows.collect() == [(8,)]
    finally:
        spark.conf.unset(OPTIMIZER)


if __name__ == "__main__":
    from peers import ApacheSpark

    with tempfile.TemporaryDirectory() as folder:
        server = ApacheSpark(folder, overrides={"spark.sql.shuffle.partitions": 2}).start()
        try:
            lines = answered(CASES.read_text(encoding="utf-8"), SparkSession.builder.remote(server.remote).create())
        finally:
            server.stop()
    CASES.write_text("\n".join([*lines, ""]), encoding="utf-8")
