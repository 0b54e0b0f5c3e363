"""The format of a table that is written without one, and the warehouse of a builder. tests/generators/catalog_histories.py compares
the rows and partitions of such tables with Spark's."""
import pathlib

import pytest
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark_programs import run

pytestmark = pytest.mark.spark

FORMAT = "spark.sql.sources.default"


def provider(spark, table):
    return next(row.data_type for row in spark.sql(f"DESCRIBE EXTENDED {table}").collect() if row.col_name == "Provider")


@pytest.fixture
def database(spark):
    spark.sql("CREATE DATABASE d")
    yield
    spark.conf.unset(FORMAT)
    spark.sql("DROP DATABASE d CASCADE")


@pytest.mark.parametrize(("given", "of_tables", "of_paths"), [(None, "delta", "parquet"), ("json", "json", "json"), ("delta", "delta", "delta")])
def test_the_setting_names_the_format_of_tables(spark, database, tmp_path, given, of_tables, of_paths):
    if given:
        spark.conf.set(FORMAT, given)
    rows = spark.range(2)
    rows.write.saveAsTable("d.saved")
    rows.writeTo("d.written").create()
    spark.sql("CREATE TABLE d.declared (id LONG)")
    spark.sql("CREATE TABLE d.selected AS SELECT 1 AS id")
    assert [provider(spark, f"d.{table.name}") for table in spark.catalog.listTables("d")] == [of_tables] * 4
    assert spark.conf.get(FORMAT) == spark.sql(f"SET {FORMAT}").first().value == of_tables

    path = str(tmp_path / "files")
    rows.write.save(path)
    assert spark.read.load(path).count() == spark.catalog.createTable("d.over", path).count() == 2
    spark.catalog.createTable("d.made", schema=rows.schema)
    spark.sql("INSERT INTO d.made VALUES (NULL)")
    assert provider(spark, "d.over") == provider(spark, "d.made") == of_paths
    spark.sql("CREATE OR REPLACE TABLE d.replaced AS SELECT 1 AS id")
    assert provider(spark, "d.replaced") == "delta"


@pytest.mark.parametrize("given", [None, "parquet"])
def test_an_overwrite_of_a_table_of_hive_is_dynamic(andiron, given):
    def rows_after(statement):
        spark.sql(statement)
        return sorted("".join(row) for row in spark.table("of_hive").collect())

    spark = SparkSession.builder.remote(andiron.remote).create()
    for key, value in {"spark.sql.catalogImplementation": "hive", "spark.sql.legacy.createHiveTableByDefault": "true", FORMAT: given}.items():
        if value:
            spark.conf.set(key, value)
    spark.sql("CREATE TABLE of_hive (v STRING) PARTITIONED BY (p STRING, q STRING)")
    spark.sql("INSERT INTO of_hive VALUES ('1', 'a', 'x'), ('2', 'a', 'y'), ('3', 'b', 'x')")
    assert rows_after("INSERT OVERWRITE of_hive PARTITION (p, q) VALUES ('4', 'a', 'x')") == ["2ay", "3bx", "4ax"]
    assert rows_after("INSERT OVERWRITE of_hive PARTITION (p = 'a', q) VALUES ('5', 'y')") == ["3bx", "4ax", "5ay"]
    spark.sql("SELECT '6', 'b', 'y'").write.insertInto("of_hive", overwrite=True)
    assert rows_after("INSERT OVERWRITE of_hive PARTITION (p = 'a', q = 'x') SELECT '7' WHERE false") == ["3bx", "5ay", "6by"]
    spark.sql("DROP TABLE of_hive")
    spark.stop()


def test_a_replaced_table_and_one_that_is_at_its_location_keep_their_order(spark, database, tmp_path):
    rows = spark.sql("SELECT 'a' AS k, 'x' AS v")
    rows.writeTo("d.written").partitionedBy("k").createOrReplace()
    spark.sql("CREATE OR REPLACE TABLE d.replaced (k STRING, v STRING) PARTITIONED BY (k)")
    rows.write.format("delta").partitionBy("k").save(str(tmp_path))
    spark.sql(f"CREATE TABLE d.found (k STRING, v STRING) PARTITIONED BY (k) LOCATION '{tmp_path}'")
    assert [spark.table(f"d.{name}").columns for name in ("written", "replaced", "found")] == [["k", "v"]] * 3


def test_what_delta_cannot_store_is_parquet(spark, database):
    spark.sql("CREATE TABLE d.buckets (id INT) CLUSTERED BY (id) INTO 2 BUCKETS")
    spark.sql("CREATE TABLE d.collated (word STRING COLLATE UTF8_LCASE)")
    spark.sql("SELECT array(INTERVAL 1 DAY) AS waits").write.saveAsTable("d.waits")
    assert [provider(spark, f"d.{table.name}") for table in spark.catalog.listTables("d")] == ["parquet"] * 3


def test_an_overwrite_in_another_format_leaves_no_log_and_spares_external_files(spark, database, tmp_path):
    rows = spark.range(2).selectExpr("id", "id AS k")
    rows.write.partitionBy("k").saveAsTable("d.managed")
    rows.write.saveAsTable("d.external", path=str(tmp_path))
    assert spark.catalog.createTable("d.again", str(tmp_path)).count() == 2 and provider(spark, "d.again") == "delta"

    spark.conf.set(FORMAT, "json")
    for table in "d.managed", "d.external":
        rows.limit(1).write.mode("overwrite").partitionBy("k").option("partitionOverwriteMode", "dynamic").saveAsTable(table)
        assert (provider(spark, table), spark.table(table).count()) == ("json", 1)
    assert spark.table("d.again").count() == 2


def test_the_format_or_an_option_of_delta_keeps_its_rules(spark, database):
    spark.sql("CREATE TABLE d.t (id LONG, twice LONG GENERATED ALWAYS AS (id * 2))")
    spark.range(1, 2).write.mode("overwrite").saveAsTable("d.t")
    assert spark.table("d.t").collect() == [(1, 2)]

    spark.range(1).write.saveAsTable("d.plain")
    other = spark.sql("SELECT 1 AS n").write.mode("overwrite")
    other.option("mergeSchema", "true").saveAsTable("d.plain")
    assert spark.table("d.plain").columns == ["id", "n"]
    with pytest.raises(PySparkException, match="DELTA_METADATA_MISMATCH"):
        spark.sql("SELECT 1 AS m").write.mode("overwrite").format("delta").saveAsTable("d.plain")


def test_a_builder_has_its_warehouse_and_finds_the_default_one(binary, tmp_path):
    program = pathlib.Path(__file__).with_name("warehouse_program.py")
    done = run(binary, tmp_path, "--fresh", "--conf", "spark.sql.warehouse.dir=submitted", program, seconds=300)
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr
    assert "file/below cannot be created" in done.stderr
