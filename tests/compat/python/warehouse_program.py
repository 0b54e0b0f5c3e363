"""The program of test_tables.py, which is run with --fresh and a warehouse in --conf."""
import os
import pathlib
import warnings

import pytest
from pyspark import SparkConf, SparkContext
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

KEY, HERE = "spark.sql.warehouse.dir", pathlib.Path.cwd()
warnings.filterwarnings("error", f".*{KEY}")


def names(folder):
    return sorted(path.name for path in folder.iterdir() if path.name != "_andiron_tables")


def tables(spark, database):
    return [table.name for table in spark.catalog.listTables(database)]


def check_uses(spark, name):
    spark.range(1).write.mode("overwrite").saveAsTable("probe")
    assert spark.conf.get(KEY) == spark.conf.get(KEY, None) == f"file:{HERE / name}" and "probe" in names(HERE / name)
    spark.sql("DROP TABLE probe")


def ignoring(directory, reason):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        spark = SparkSession.builder.config(KEY, directory).getOrCreate()
    assert [reason in str(found.message) for found in caught if KEY in str(found.message)] == [True], caught
    return spark


spark = SparkSession.builder.config("spark.sql.shuffle.partitions", 3).getOrCreate()
spark.sql("RESET")
other = spark.newSession()
for session in spark, other:
    check_uses(session, "submitted")
assert other.conf.get("spark.sql.shuffle.partitions") == "3"
check_uses(ignoring("other", "the session is running"), "submitted")
spark.stop()

# No other warehouse takes the place of one that cannot be used.
(HERE / "earlier/t/_delta_log").mkdir(parents=True)
os.utime(HERE / "earlier/t/_delta_log", (0, 0))
with pytest.raises(ValueError, match="earlier run"):
    SparkSession.builder.config(KEY, "earlier").getOrCreate()
(HERE / "file").touch()
spark = SparkSession.builder.config(KEY, "file/below").getOrCreate()
assert spark.range(1).count() == 1
with pytest.raises(PySparkException, match="Not a directory"):
    spark.range(1).write.saveAsTable("probe")
spark.stop()

spark = SparkSession.builder.config(KEY, "").getOrCreate()
default = pathlib.Path(spark.conf.get(KEY))
spark.sql("CREATE DATABASE shop COMMENT 'old'")
for provider in "delta", "parquet":
    spark.sql(f"CREATE TABLE shop.{provider}_a USING {provider} PARTITIONED BY (k) AS SELECT 1 AS n, 1 AS k")
spark.sql(f"CREATE TABLE shop.external USING json LOCATION '{HERE}/external' AS SELECT 1 AS n")
spark.sql("CREATE VIEW shop.v AS SELECT 1 AS n")
spark.sql("CREATE FUNCTION shop.f() RETURN 1")
spark.stop()

spark = SparkSession.builder.config(conf=SparkConf().set(KEY, f"file://{HERE}/my own")).getOrCreate()
check_uses(spark, "my own")
assert spark.catalog.getDatabase("shop").description == "old"
for provider in "delta", "parquet":
    spark.sql(f"ALTER TABLE shop.{provider}_a RENAME TO {provider}_b")
    spark.sql(f"ALTER TABLE shop.{provider}_b SET TBLPROPERTIES (changed = 'yes')")
    spark.sql(f"INSERT INTO shop.{provider}_b SELECT shop.f() + n, 2 FROM shop.v")
    spark.sql(f"ALTER TABLE shop.{provider}_b DROP PARTITION (k = 1)")
spark.sql("ALTER TABLE shop.external RENAME TO outside")
spark.sql("ALTER VIEW shop.v RENAME TO w")
spark.sql("CREATE TABLE shop.new AS SELECT 'own' AS place")
assert tables(spark, "shop") == ["delta_b", "new", "outside", "parquet_b", "w"]
assert (names(HERE / "my own/shop.db"), names(default / "shop.db")) == (["new"], ["delta_b", "parquet_b"])

# This session has only the default warehouse.
alone = spark.newSession()
alone.conf.set("spark.andiron.builder.warehouse.dir", str(default))
assert tables(alone, "shop") == ["delta_b", "outside", "parquet_b", "w"]
for provider in "delta", "parquet":
    assert alone.table(f"shop.{provider}_b").collect() == [(2, 2)]
    assert alone.sql(f"SHOW TBLPROPERTIES shop.{provider}_b ('changed')").first().value == "yes"
    spark.sql(f"DROP TABLE shop.{provider}_b")
assert tables(alone, "shop") == ["outside", "w"] and names(default / "shop.db") == []

# Of two tables with one name, the builder's is found and dropped first.
alone.sql("CREATE TABLE shop.new USING parquet AS SELECT 'default' AS place")
assert spark.table("shop.new").first().place == "own"
spark.sql("DROP TABLE shop.new")
assert spark.table("shop.new").first().place == "default"
spark.sql("DROP DATABASE shop CASCADE")
assert names(default) == names(HERE / "my own") == [] and not spark.catalog.databaseExists("shop")
spark.stop()

SparkContext(conf=SparkConf().set(KEY, "of_context"))
check_uses(spark := SparkSession.builder.getOrCreate(), "of_context")
spark.stop()
SparkContext()
check_uses(SparkSession.builder.config(KEY, f"file:{HERE}/late").getOrCreate(), "late")
print("done")
