"""VARIANT between clients, Python functions, files and streams. The golden corpus has its functions."""

import datetime
import decimal
import json
import pathlib

import pyarrow.parquet as pq
import pytest
from pyspark.errors import PySparkException
from pyspark.sql import functions as F
from pyspark.sql import types as T

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not hasattr(T, "VariantVal"), reason="needs PySpark 4")]

TEXTS = ['{"a":1,"b":{"c":[1.5,"x",null]}}', '{"a":"y","d":true}', '[{"a":2}]', "null", None, '"e"']
# Spark 4.3 has shredded the variants of this file. Its column `expected` is to_json(struct(v, list, map, struct)).
SHREDDED = pathlib.Path(__file__).with_name("shredded_variants.parquet")


@pytest.fixture
def frame(spark):
    variants = spark.createDataFrame(enumerate(TEXTS), "id int, j string").select("id", F.parse_json("j").alias("v"))
    return variants.selectExpr("*", "array(v) list", "map('k', v) map", "if(id = 1, NULL, struct(v)) struct")


def as_json(frame):
    return sorted(row[0] for row in frame.select(F.to_json(F.struct("*"))).collect())


def test_clients_get_and_send_the_bytes_that_pyspark_builds(spark, frame):
    rows = frame.collect()
    assert [row.v and row.v.toJson() for row in rows] == TEXTS
    assert [value and value.toJson() for value in frame.toPandas().v] == TEXTS
    assert as_json(spark.createDataFrame(rows, frame.schema)) == as_json(frame)
    assert as_json(spark.createDataFrame(frame.drop("struct").toArrow())) == as_json(frame.drop("struct"))

    text = json.dumps({f"k{-n}": [n**4, "x" * n, {"z": None, "a": -n}] for n in range(300)})
    ours, theirs = spark.range(1).select(F.parse_json(F.lit(text))).first()[0], T.VariantVal.parseJson(text)
    assert (ours.value, ours.metadata) == (theirs.value, theirs.metadata)
    typed = spark.sql("SELECT to_variant_object(struct(DATE'2024-02-29' d, 1.25 n, X'01' b))").first()[0]
    assert typed.toPython() == {"d": datetime.date(2024, 2, 29), "n": decimal.Decimal("1.25"), "b": b"\1"}


def test_malformed_bytes_are_an_error(spark):
    damaged = spark.createDataFrame([(T.VariantVal(b"\2\5", b"\1\0\0"),)], "v variant")
    assert damaged.selectExpr("is_valid_variant(v)").first()[0] is False
    for expression in "to_json(v)", "v:a", "schema_of_variant(v)":
        with pytest.raises(PySparkException, match="MALFORMED_VARIANT"):
            damaged.selectExpr(expression).collect()


def test_the_deepest_variant_is_handled_and_a_deeper_one_refused(spark):
    text = '{"a":' * 1000 + "1" + "}" * 1000
    deep = spark.createDataFrame([(text,)], "j string").selectExpr("parse_json(j) v")
    assert deep.selectExpr("to_json(variant_strip_nulls(v))").first()[0] == text
    assert deep.selectExpr("schema_of_variant_agg(v)").first()[0].count("OBJECT") == 1000
    assert deep.selectExpr("to_xml(v, map('indent', ''))").first()[0].count("<a>") == 1000
    with pytest.raises(PySparkException, match="more than 1000 levels"):
        deep.selectExpr("variant_set(v, '$.b', v)").collect()


def test_python_functions_take_and_return_variants(frame):
    for arrow in False, True:
        copies = [F.udf(lambda value: value, field.dataType, useArrow=arrow)(field.name).alias(field.name) for field in frame.schema]
        assert as_json(frame.select(copies)) == as_json(frame)
    assert as_json(frame.mapInArrow(lambda batches: batches, frame.schema)) == as_json(frame)
    flat = frame.select("id", "v").dropna()
    assert as_json(flat.mapInPandas(lambda batches: batches, flat.schema)) == as_json(flat)
    assert as_json(flat.groupBy("id").applyInPandas(lambda rows: rows, flat.schema)) == as_json(flat)


def test_a_python_source_reads_and_writes_variants(spark, tmp_path):
    from pyspark.sql.datasource import DataSource, DataSourceReader, DataSourceWriter, WriterCommitMessage

    class Both(DataSourceReader, DataSourceWriter):
        def read(self, partition):
            yield (T.VariantVal.parseJson('{"a":[1]}'),)

        def write(self, rows):
            for row in rows:
                (tmp_path / "out").write_text(row.v.toJson())
            return WriterCommitMessage()

    class Variants(DataSource):
        def schema(self):
            return "v variant"

        def reader(self, schema, overwrite=None):
            return Both()

        writer = reader

    spark.dataSource.register(Variants)
    spark.read.format("Variants").load().selectExpr("v:a v").write.format("Variants").mode("append").save()
    assert (tmp_path / "out").read_text() == "[1]"


@pytest.mark.parametrize("kind", ["parquet", "json"])
def test_files_keep_variants(spark, frame, tmp_path, kind):
    frame.write.format(kind).mode("append").save(str(tmp_path))
    assert as_json(spark.read.format(kind).schema(frame.schema).load(str(tmp_path))) == as_json(frame)
    if kind == "parquet":
        assert spark.read.parquet(str(tmp_path)).dtypes == frame.dtypes
        assert str(pq.ParquetFile(next(tmp_path.glob("*.parquet"))).schema).count("(Variant") == 4


def test_shredded_variants_are_rebuilt(spark):
    stored = spark.read.parquet(str(SHREDDED))
    rows = stored.selectExpr("to_json(struct(v, list, map, struct), map('timeZone', 'UTC'))", "expected").collect()
    assert len(rows) == 24 and [row[0] for row in rows] == [row[1] for row in rows]
    assert stored.where("try_cast(struct.v:a AS int) = 7").count() == 1


def test_json_records_are_read_as_one_variant(spark, tmp_path):
    (tmp_path / "a.json").write_text('{"a": 1}\n[1, 2]\n{"a"\n')
    read = spark.read.option("singleVariantColumn", "v").json(str(tmp_path))
    assert [row.v and row.v.toJson() for row in read.collect()] == ['{"a":1}', "[1,2]", None]
    assert read.count() == 3


@pytest.mark.parametrize("kind", ["csv", "avro", "text"])
def test_other_formats_refuse_variants(frame, tmp_path, kind):
    with pytest.raises(PySparkException, match="(?i)type.* \"?variant"):
        frame.select("v").write.format(kind).save(str(tmp_path / "out"))


def test_variants_and_sketches_in_state_survive_a_restart(spark, frame, tmp_path):
    totals = [F.expr(text) for text in [
        "min_by(v, id)", "schema_of_variant_agg(v:b)", "hll_sketch_estimate(hll_sketch_agg(id))", "theta_sketch_agg(id)",
        "tuple_sketch_agg_integer(id % 2, id)", "kll_sketch_get_n_bigint(kll_sketch_agg_bigint(id))", "count_min_sketch(id, 0.5D, 0.9D, 1)"]]
    for part in "id < 2", "id >= 2":
        frame.where(part).write.mode("append").parquet(str(tmp_path / "in"))
        stream = spark.readStream.schema(frame.schema).parquet(str(tmp_path / "in")).agg(*totals).writeStream.trigger(availableNow=True)
        stream.start(format="memory", queryName="totals", outputMode="complete", checkpointLocation=str(tmp_path / "state")).awaitTermination()
    assert as_json(spark.table("totals")) == as_json(frame.agg(*totals))
