"""Queries that take rare ways through the resolver and the planner."""
import re
from decimal import Decimal

import first_actions
import pytest
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

SALES, LIMITS = "VALUES ('a', 5), ('a', 20), ('b', 5) sales(shop, amount)", "VALUES (10) limits(n)"


@pytest.mark.parametrize("seeds", [range(2, 3), pytest.param(range(40), marks=pytest.mark.wide)], ids=["sample", "all"])
def test_actions_on_a_batch_give_what_its_rows_imply(andiron, spark, seeds):
    results = [first_actions.run(spark, andiron.bootstrap, seed) for seed in seeds]
    assert [fault for _, faults in results for fault in faults] == []
    assert all(checked for checked, _ in results)


@pytest.mark.parametrize(("having", "shops"), [
    (f"EXISTS (SELECT 1 FROM {LIMITS} WHERE n < max(amount))", ["a"]),
    (f"NOT EXISTS (SELECT 1 FROM {LIMITS} WHERE n < avg(amount) AND count(amount) > 1)", ["b"]),
    (f"EXISTS (SELECT 1 FROM {LIMITS} WHERE n < highest)", ["a"]),
    (f"EXISTS (SELECT 1 FROM {LIMITS} WHERE n = 10 * sold AND label = 'B')", ["b"]),
    (f"min(amount) * 2 IN (SELECT n FROM {LIMITS} WHERE n > sum(amount))", ["b"]),
    (f"max(amount) > (SELECT max(n) FROM {LIMITS} WHERE n = 2 * min(amount))", ["a"]),
])
def test_a_subquery_in_having_uses_the_aggregates_of_its_group(spark, having, shops):
    rows = spark.sql(f"SELECT shop, max(amount) highest, count(*) sold, upper(shop) label FROM {SALES} GROUP BY shop HAVING {having}").collect()
    assert [row.shop for row in rows] == shops


@pytest.mark.parametrize(("value", "expected"), [
    ("transform(array(id), x -> x + row_number() OVER (ORDER BY id))", [[1], [3]]),
    ("transform(array(id), x -> transform(array(1), y -> x + y + (SELECT max(id) FROM range(5))))", [[[5]], [[6]]]),
    ("EXISTS (SELECT 1 FROM range(1, 3) b WHERE exists(array(b.id), x -> x = a.id))", [False, True]),
])
def test_a_lambda_uses_what_its_query_computes(spark, value, expected):
    assert [row.value for row in spark.sql(f"SELECT {value} AS value FROM range(2) a ORDER BY id").collect()] == expected


def test_a_key_of_rollup_is_null_inside_nested_values(spark):
    values = "struct(shop).shop, array(shop), map(1, shop), transform(array(1), x -> shop), struct(shop)"
    rows = spark.sql(f"SELECT {values} FROM {SALES} GROUP BY ROLLUP(shop) ORDER BY shop").collect()
    assert rows == [(shop, [shop], {1: shop}, [shop], (shop,)) for shop in (None, "a", "b")]


@pytest.mark.parametrize(("query", "expected"), [
    ("SELECT k, EXISTS (SELECT 1 FROM known WHERE id > k) FROM numbers", [(0, True), (1, False), (2, False)]),
    ("SELECT k FROM numbers WHERE k = 0 OR k NOT IN (SELECT nullif(id, 0) FROM known)", [(0,)]),
    ("SELECT k, id FROM numbers LEFT JOIN known ON k = id AND k IN (SELECT 1)", [(0, None), (1, 1), (2, None)]),
    ("SELECT k, id FROM numbers JOIN known a ON k = id AND EXISTS (SELECT 1 FROM known WHERE id < k)", [(1, 1)]),
])
def test_a_stream_has_the_subqueries_of_a_batch_query(spark, tmp_path, query, expected):
    spark.range(3).toDF("k").write.mode("overwrite").parquet(str(tmp_path))
    spark.readStream.schema("k LONG").parquet(str(tmp_path)).createOrReplaceTempView("numbers")
    spark.range(2).createOrReplaceTempView("known")
    spark.sql(query).writeStream.format("memory").queryName("found").trigger(availableNow=True).start().awaitTermination()
    assert sorted(spark.table("found").collect()) == expected


@pytest.mark.parametrize(("call", "nullable"), [
    ("transform_values(map(1, 2), (k, v) -> v)", False), ("transform_values(map(1, 2), (k, v) -> nullif(v, 2))", True),
    ("transform_keys(map(1, 2), (k, v) -> v)", False), ("transform_keys(map(1, int(NULL)), (k, v) -> k)", True),
    ("map_zip_with(map(1, 2), map(3, 4), (k, v, w) -> k)", False), ("map_zip_with(map(1, 2), map(3, 4), (k, v, w) -> v)", True),
    ("map_from_arrays(array(1), array(2))", False), ("map_from_arrays(array(1), array(int(NULL)))", True),
    ("map_from_entries(array(struct(1, 2)))", False), ("if(rand() > 2, map(1, 2), map(1L, 2L))", False),
])
def test_the_values_of_a_map_are_nullable_only_if_they_can_be_null(spark, call, nullable):
    frame = spark.sql(f"SELECT {call}")
    assert (frame.schema[0].dataType.valueContainsNull, None in frame.first()[0].values()) == (nullable, nullable)


def test_an_alias_has_the_metadata_of_the_alias_below_it(spark):
    rows, described = spark.range(1), F.col("id").alias("key", metadata={"comment": "the key"})
    for frame in [rows.withColumn("id", described), rows.select(described.alias("other")), rows.groupBy(described.alias("id")).count()]:
        assert frame.schema[0].metadata == {"comment": "the key"}
    assert rows.select(described.alias("other", metadata={"a": 1})).schema[0].metadata == {"a": 1}


def test_decimals_have_their_own_digits(spark):
    frame = spark.sql("SELECT :one AS one, :several AS several", {"one": Decimal("1.00"), "several": [Decimal("123"), Decimal("0.25")]})
    assert frame.dtypes == [("one", "decimal(3,2)"), ("several", "array<decimal(5,2)>")]
    assert frame.first() == (Decimal("1.00"), [Decimal("123"), Decimal("0.25")])


def test_show_table_extended_describes_tables_and_views(spark, tmp_path):
    spark.sql("CREATE DATABASE d")
    spark.sql(f"CREATE TABLE d.t_files (a INT, k STRING) USING parquet OPTIONS (compression 'gzip') PARTITIONED BY (k) COMMENT 'c' "
              f"LOCATION '{tmp_path}/files' TBLPROPERTIES ('u' = 'v', 'a' = 'b')")
    spark.sql(f"CREATE TABLE d.t_delta (a INT, k INT) USING delta PARTITIONED BY (k) LOCATION '{tmp_path}/delta'")
    spark.sql("CREATE VIEW d.t_view AS SELECT a FROM d.t_files")
    spark.sql("CREATE VIEW d.unlisted AS SELECT 1")
    spark.sql("CREATE TEMP VIEW t_temporary AS SELECT 1 a")

    created = "Created Time: TIME\nLast Access: UNKNOWN\nCreated By: Andiron\nType: "
    start = ("Catalog: spark_catalog\nDatabase: d\nTable: t_{}\n" + created).format
    mode, columns = (("", "[a]") if spark.version < "4" else ("View Schema Mode: {}\n", "[`a`]"))
    view = f"{mode}View Catalog and Namespace: spark_catalog.default\nView Query Output Columns: {columns}\n".format
    schema = "Schema: root\n |-- a: integer (nullable = {})\n".format
    frame = spark.sql("show table extended in d like 't_*'")
    assert frame.columns == ["namespace", "tableName", "isTemporary", "information"]
    assert [(*row[:3], re.sub("(?<=Created Time: ).*", "TIME", row[3])) for row in frame.collect()] == [
        ("d", "t_delta", False, f"{start('delta')}EXTERNAL\nProvider: delta\nLocation: file:{tmp_path}/delta\nPartition Provider: Catalog\n"),
        ("d", "t_files", False, f"{start('files')}EXTERNAL\nProvider: parquet\nComment: c\nTable Properties: [a=b, u=v]\n"
                                f"Location: file:{tmp_path}/files\nStorage Properties: [compression=gzip]\nPartition Provider: Catalog\n"
                                f"Partition Columns: [`k`]\n{schema('true')} |-- k: string (nullable = true)\n\n"),
        ("d", "t_view", False, f"{start('view')}VIEW\nView Text: SELECT a FROM d.t_files\nView Original Text: SELECT a FROM d.t_files\n"
                               f"{view('COMPENSATION')}{schema('true')}\n"),
        ("", "t_temporary", True, f"Table: t_temporary\n{created}VIEW\nView Text: SELECT 1 a\n{view('BINDING')}{schema('false')}\n"),
    ]
    with pytest.raises(Exception, match="SCHEMA_NOT_FOUND"):
        spark.sql("SHOW TABLE EXTENDED IN nothing LIKE '*'")
