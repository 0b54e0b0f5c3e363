"""Python workers, clients and state get nothing of what lies below a null struct."""

import pyspark
import pytest

pytestmark = pytest.mark.spark

# No field is nullable. CASE leaves the values of the odd rows in place.
STRUCT = "named_struct('n', id + 7, 'items', array(id), 'inner', named_struct('text', 'secret'))"
HIDDEN = "CASE WHEN id % 2 = 0 THEN s END AS s"


def test_a_worker_gets_blank_values_in_required_fields(spark):
    def children(batches):
        import pyarrow

        for batch in batches:
            batch.validate(full=True)
            structs = batch.column(0)
            yield pyarrow.record_batch([structs.field("n"), structs.field("items"), structs.field("inner").field("text")], ["n", "items", "text"])

    rows = spark.range(0, 2, 1, 1).selectExpr("id", f"{STRUCT} AS s").repartition(1).selectExpr(HIDDEN)
    seen = rows.mapInArrow(children, "n BIGINT, items ARRAY<BIGINT>, text STRING").collect()
    assert sorted(map(tuple, seen)) == [(0, [], ""), (7, [0], "secret")]


def test_a_client_gets_no_nulls_in_required_fields_after_an_outer_join(spark):
    right = spark.range(1).selectExpr("id", f"{STRUCT} AS s")
    joined = spark.range(2).join(right, "id", "left").orderBy("id")
    table = spark.client.to_table(joined._plan.to_proto(spark.client), *([] if pyspark.__version__.startswith("3") else [{}]))[0]
    assert table.column("s").to_pylist() == [{"n": 7, "items": [0], "inner": {"text": "secret"}}, None]
    assert [field.null_count for field in map(table.column("s").combine_chunks().field, range(3))] == [0, 0, 0]


def test_null_structs_are_one_key_of_the_state(spark, tmp_path):
    for first in 0, 4:
        spark.range(first, first + 4, 1, 1).write.mode("append").parquet(str(tmp_path / "in"))
        ids = spark.readStream.schema("id BIGINT").parquet(str(tmp_path / "in")).selectExpr("coalesce(id, 0) AS id")
        distinct = ids.selectExpr("id", f"{STRUCT} AS s").selectExpr(HIDDEN).dropDuplicates()
        writer = distinct.writeStream.trigger(availableNow=True).option("checkpointLocation", str(tmp_path / "checkpoint"))
        writer.format("parquet").start(str(tmp_path / "out")).awaitTermination()

    numbers = spark.read.parquet(str(tmp_path / "out")).select("s.n").orderBy("n")
    assert [row.n for row in numbers.collect()] == [None, 7, 9, 11, 13]


@pytest.mark.wide
@pytest.mark.parametrize("format", ["parquet", "delta"])
def test_workers_filter_and_select_the_fields_of_null_structs(three_workers, tmp_path, format):
    spark = three_workers.session()
    spark.range(0, 12, 1, 3).selectExpr("id", f"{STRUCT} AS s").selectExpr("id", HIDDEN).write.format(format).save(str(tmp_path / "t"))
    rows = spark.read.format(format).load(str(tmp_path / "t"))

    plans, fallbacks = three_workers.plans(), three_workers.fallbacks()
    selected = rows.where("s.n IS NULL OR s.n > 10").selectExpr("id", "CASE WHEN id < 8 THEN s END AS s")
    assert tuple(selected.selectExpr("count(*)", "sum(s.n)", "count(s.inner.text)").first()) == (10, 24, 2)
    assert three_workers.plans() > plans and three_workers.fallbacks() == fallbacks
