"""CHAR, VARCHAR and collations through the DataFrame API, files and streams. Their SQL is in the golden corpus."""
import json
import pathlib

import pyspark
import pytest
from pyspark.errors import PySparkException
from pyspark.sql import functions as F
from pyspark.sql.types import ArrayType, StringType, StructField, StructType

pytestmark = pytest.mark.spark
needs_spark_4 = pytest.mark.skipif(pyspark.__version__ < "4", reason="PySpark 3.5 has no collated type")

MIXED_CASE = "SELECT col1 AS id, col2 COLLATE UTF8_LCASE AS name FROM VALUES (1, 'Ada'), (2, 'ADA'), (3, 'bob'), (4, NULL)"


def rows(frame):
    return sorted((tuple(row) for row in frame.collect()), key=repr)


def run(writer, checkpoint, table=None):
    writer = writer.option("checkpointLocation", str(checkpoint)).trigger(availableNow=True)
    (writer.toTable(table) if table else writer.start()).awaitTermination()


def streamed(spark, frame, folder):
    frame.write.mode("append").json(str(folder))
    return spark.readStream.schema("c STRING, v STRING").json(str(folder))


@pytest.mark.parametrize("way", ["append", "insert_into", "write_to", "stream"])
def test_every_way_of_writing_pads_and_checks(spark, tmp_path, way):
    spark.sql(f"CREATE TABLE {way}_t (c CHAR(3), v VARCHAR(2)) USING parquet")

    def write(*row):
        frame, table = spark.createDataFrame([row], "c STRING, v STRING"), f"{way}_t"
        if way == "stream":
            run(streamed(spark, frame, tmp_path / "in").writeStream, tmp_path / "checkpoint", table)
        elif way == "write_to":
            frame.writeTo(table).append()
        else:
            frame.write.insertInto(table) if way == "insert_into" else frame.write.mode("append").saveAsTable(table)

    write("ä", "bc   ")
    with pytest.raises(PySparkException, match="EXCEED_LIMIT_LENGTH"):
        write("b", "abc")
    assert rows(spark.read.parquet(*spark.table(f"{way}_t").inputFiles())) == [("ä  ", "bc")]


def test_files_of_another_writer_are_padded_when_read(spark, tmp_path):
    spark.sql("SELECT 'a' AS c, 'too long' AS v, 'x' AS p").write.partitionBy("p").parquet(str(tmp_path / "t"))
    spark.sql(f"CREATE TABLE unpadded (c CHAR(2), v VARCHAR(2), p CHAR(3)) USING parquet PARTITIONED BY (p) LOCATION '{tmp_path / 't'}'")
    spark.sql("MSCK REPAIR TABLE unpadded")
    spark.table("unpadded").createTempView("unpadded_view")
    spark.sql("INSERT INTO unpadded_view VALUES ('b', 'b', 'x')")
    assert rows(spark.table("unpadded").where("p = 'x'")) == [("a ", "too long", "x  "), ("b ", "b", "x  ")]

    spark.conf.set("spark.sql.readSideCharPadding", "false")
    try:
        assert rows(spark.table("unpadded").where("c = 'a'")) == [("a", "too long", "x")]
    finally:
        spark.conf.unset("spark.sql.readSideCharPadding")


def test_an_older_table_keeps_its_unpadded_partitions(spark):
    spark.sql("CREATE TABLE older (n INT, p CHAR(3)) USING parquet PARTITIONED BY (p)")
    folder = pathlib.Path(spark.sql("DESCRIBE EXTENDED older").where("col_name = 'Location'").first()[1].removeprefix("file:"))
    entry = folder.parent / "_andiron_tables/default.older.json"
    entry.write_text(json.dumps({key: value for key, value in json.loads(entry.read_text()).items() if key != "created_ms"}))
    spark.range(1).selectExpr("1 AS n").write.parquet(str(folder / "p=x"))

    spark.sql("INSERT OVERWRITE older PARTITION (p = 'x') VALUES (2)")
    assert rows(spark.table("older")) == [(2, "x  ")]
    spark.sql("ALTER TABLE older DROP PARTITION (p = 'x')")
    assert rows(spark.table("older")) == []


def test_a_char_column_of_delta_equals_a_shorter_literal(spark):
    spark.sql("CREATE TABLE codes (code CHAR(3), n INT) USING delta")
    spark.sql("INSERT INTO codes VALUES ('a', 1), ('b', 2), ('c', 3)")
    spark.sql("UPDATE codes SET n = 7 WHERE code = 'a'")
    spark.sql("DELETE FROM codes WHERE code IN ('b')")
    spark.sql("MERGE INTO codes USING (SELECT 1) ON code = 'c' WHEN MATCHED THEN UPDATE SET n = 9")
    assert rows(spark.table("codes").where(F.col("code").isin("a", "b", "c"))) == [("a  ", 7), ("c  ", 9)]

    spark.table("codes").write.format("csv").saveAsTable("copied_codes")
    assert tuple(spark.sql("DESCRIBE copied_codes").first())[:2] == ("code", "char(3)")


@needs_spark_4
def test_the_schema_of_local_data_keeps_its_collations(spark, tmp_path):
    lower = StringType("UTF8_LCASE")
    schema = StructType([StructField("s", lower), StructField("a", ArrayType(lower)), StructField("icu", StringType("UNICODE_CI"))])
    frame = spark.createDataFrame([("a", ["x"], "é"), ("A", ["X"], "É")], schema)
    assert frame.schema == schema
    assert rows(frame) == [("A", ["X"], "É"), ("a", ["x"], "é")]
    assert frame.select("s", "a").distinct().count() == frame.dropDuplicates(["s"]).count() == 1
    assert frame.where(F.col("icu").cast(lower) == "É").count() == 2
    frame.write.parquet(str(tmp_path / "t"))
    with pytest.raises(PySparkException, match="not supported: the collation UNICODE_CI") as refusal:
        spark.read.parquet(str(tmp_path / "t")).where("icu = 'é'").collect()
    assert refusal.value.getCondition().startswith("UNSUPPORTED_FEATURE")


def test_parquet_files_keep_a_collation_and_text_files_the_text(spark, tmp_path):
    spark.sql(MIXED_CASE).write.parquet(str(tmp_path / "parquet"))
    spark.sql(MIXED_CASE).write.csv(str(tmp_path / "csv"))
    assert rows(spark.read.parquet(str(tmp_path / "parquet")).where("name = 'ada'")) == [(1, "Ada"), (2, "ADA")]
    assert rows(spark.read.csv(str(tmp_path / "csv")).where("_c1 = 'Ada'")) == [("1", "Ada")]
    assert spark.read.schema("id INT, name STRING COLLATE UTF8_LCASE").csv(str(tmp_path / "csv")).where("name = 'ada'").count() == 2


def test_a_delta_table_gets_the_text_without_its_collation(spark, tmp_path):
    frame = spark.sql(MIXED_CASE).selectExpr("id", "name", "array(name) AS names")
    frame.createOrReplaceTempView("mixed")
    for name in ["saved", "changed"]:
        spark.sql(f"CREATE TABLE {name} (id INT, name STRING, names ARRAY<STRING>) USING delta")
    frame.write.format("delta").mode("append").saveAsTable("saved")
    spark.sql("INSERT INTO changed SELECT * FROM mixed WHERE id < 2")
    spark.sql("MERGE INTO changed USING mixed ON changed.id = mixed.id WHEN MATCHED THEN UPDATE SET name = mixed.name WHEN NOT MATCHED THEN INSERT *")
    for table in map(spark.table, ["saved", "changed"]):
        assert rows(table) == rows(frame)
        assert rows(table.where("name = 'Ada'")) == [(1, "Ada", ["Ada"])]

    spark.sql("MERGE INTO changed USING mixed ON changed.id = mixed.id WHEN MATCHED AND mixed.name = 'ada' THEN DELETE")
    assert rows(spark.table("changed").select("id")) == [(3,), (4,)]

    stream = streamed(spark, spark.sql("VALUES ('Ada', 'x') AS t(c, v)"), tmp_path / "in").selectExpr("c COLLATE UTF8_LCASE AS c")
    spark.sql("CREATE TABLE streamed (c STRING) USING delta")
    run(stream.writeStream.format("delta"), tmp_path / "checkpoint", "streamed")
    assert rows(spark.table("streamed")) == [("Ada",)]


def test_a_new_column_of_a_delta_table_cannot_be_collated(spark, tmp_path):
    frame = spark.sql(MIXED_CASE)
    stream = streamed(spark, spark.sql("VALUES ('Ada', 'x') AS t(c, v)"), tmp_path / "in").selectExpr("c COLLATE UTF8_LCASE AS c")
    frame.select("id").write.format("delta").save(str(tmp_path / "narrow"))
    for write in [
        lambda: spark.sql("CREATE TABLE collated (name STRING COLLATE UTF8_LCASE) USING delta"),
        lambda: spark.sql(f"CREATE TABLE collated USING delta AS {MIXED_CASE}"),
        lambda: frame.write.format("delta").saveAsTable("collated"),
        lambda: frame.write.format("delta").save(str(tmp_path / "new")),
        lambda: frame.write.format("delta").mode("append").option("mergeSchema", "true").save(str(tmp_path / "narrow")),
        lambda: run(stream.writeStream.format("delta"), tmp_path / "checkpoint", "collated"),
    ]:
        with pytest.raises(PySparkException, match="not supported: .*UTF8_LCASE"):
            write()
    assert not spark.catalog.tableExists("collated")


def test_kafka_gets_the_bytes_of_the_text(andiron, spark):
    kafka = {"kafka.bootstrap.servers": andiron.bootstrap}
    spark.sql(MIXED_CASE).selectExpr("name AS key", "name AS value").write.format("kafka").options(topic="names", **kafka).save()
    records = spark.read.format("kafka").options(subscribe="names", **kafka).load()
    assert rows(records.selectExpr("string(key)", "string(value)")) == [(name, name) for name in ["ADA", "Ada", "bob", None]]


def test_a_python_function_gets_the_text(spark):
    assert rows(spark.sql(MIXED_CASE).where("id < 3").select(F.udf(lambda name: name.swapcase())("name"))) == [("aDA",), ("ada",)]


def test_a_stream_filters_by_a_collation_but_keeps_no_state_by_it(spark, tmp_path):
    stream = streamed(spark, spark.sql("VALUES ('Ada', 'x'), ('bob', 'y') AS t(c, v)"), tmp_path / "in").selectExpr("c COLLATE UTF8_LCASE AS c")
    run(stream.where("c = 'ADA'").writeStream.format("memory").queryName("filtered"), tmp_path / "checkpoint")
    assert rows(spark.table("filtered").where("c = 'ada'")) == [("Ada",)]
    for stateful in [stream.groupBy("c").count(), stream.distinct(), stream.dropDuplicates(["c"])]:
        with pytest.raises(PySparkException, match="a key of a stateful operator with the collation UTF8_LCASE"):
            run(stateful.writeStream.format("noop").outputMode("update"), tmp_path / "refused")


@pytest.mark.parametrize("operation", [
    lambda frame: frame.repartition("name").collect(),
    lambda frame: frame.fillna("none").collect(),
    lambda frame: frame.summary().collect(),
    lambda frame: frame.groupBy("name").applyInPandas(lambda group: group, "id INT, name STRING").collect(),
    lambda frame: frame.groupBy("name").cogroup(frame.groupBy("name")).applyInPandas(lambda a, b: a, "id INT, name STRING").collect(),
    pytest.param(lambda frame: frame.select(F.udf(str, StringType("UTF8_LCASE"))("id")).collect(), marks=needs_spark_4),
    lambda frame: frame.selectExpr("hll_sketch_agg(name)").collect(),
])
def test_what_does_not_know_collations_refuses_them(spark, operation):
    with pytest.raises(PySparkException, match="not supported: .* with the collation UTF8_LCASE"):
        operation(spark.sql(MIXED_CASE))
