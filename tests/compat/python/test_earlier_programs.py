"""What earlier builds ran with a right result keeps working, although Apache Spark refuses it."""
import pytest
from pyspark_programs import run

pytestmark = pytest.mark.spark


def test_use_takes_effect_once_the_session_creates_the_database(spark):
    spark.sql("CREATE TABLE before USING parquet AS SELECT 1 AS n")
    spark.sql("USE shop")
    assert (spark.catalog.currentDatabase(), spark.table("before").count()) == ("default", 1)
    spark.sql("CREATE DATABASE other")
    assert spark.catalog.currentDatabase() == "default"

    spark.sql("CREATE DATABASE IF NOT EXISTS shop")
    spark.sql("CREATE TABLE orders USING parquet AS SELECT 2 AS n")
    assert spark.table("shop.orders").first().n == 2

    for statement in ["USE forgotten", "USE default", "CREATE DATABASE forgotten"]:
        spark.sql(statement)
    assert spark.catalog.currentDatabase() == "default"


@pytest.mark.parametrize(("query", "expected"), [
    ("SELECT n FROM events WHERE k IN (SELECT k FROM events WHERE n % 10 = 0)", [0, 1, 10, 11]),
    ("SELECT n FROM events WHERE k NOT IN (SELECT k FROM events WHERE n % 10 = 0)", [2, 12]),
    ("SELECT n FROM events a WHERE EXISTS (SELECT 1 FROM events b WHERE a.k = b.k AND a.n < b.n)", [0, 10]),
    ("SELECT id FROM range(11) WHERE id IN (SELECT n FROM events)", [0, 1, 2, 10]),
])
def test_a_stream_in_a_subquery_has_the_rows_of_the_batch(spark, tmp_path, query, expected):
    for first in (0, 10):
        spark.range(first, first + 3, 1, 1).selectExpr("id AS n", "id div 2 AS k").write.mode("append").parquet(str(tmp_path))
    spark.readStream.schema("n LONG, k LONG").option("maxFilesPerTrigger", 1).parquet(str(tmp_path)).createOrReplaceTempView("events")
    spark.sql(query).writeStream.format("memory").queryName("found").trigger(availableNow=True).start().awaitTermination()
    assert sorted(n for (n,) in spark.table("found").collect()) == expected


def test_delete_may_have_an_order(spark, tmp_path):
    spark.range(3).write.format("delta").save(str(tmp_path))
    spark.sql(f"DELETE FROM delta.`{tmp_path}` WHERE id > 0 ORDER BY id")
    assert spark.read.format("delta").load(str(tmp_path)).collect() == [(0,)]


def test_a_temporary_view_has_the_last_part_of_its_name(spark):
    spark.sql("CREATE TEMP VIEW default.local AS SELECT 1")
    spark.sql("CREATE GLOBAL TEMP VIEW global_temp.shared AS SELECT 2")
    assert spark.sql("SELECT * FROM local, global_temp.shared").collect() == [(1, 2)]


def test_the_lines_of_to_json_are_also_a_dataframe(binary, tmp_path, kafka_port):
    (tmp_path / "lines.py").write_text('''
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
lines = spark.range(2).toJSON()
lines.write.text("all")
lines.filter(lines.value.contains("1")).coalesce(1).write.text("some")
print(spark.read.json("all").count(), spark.read.json("some").first().id, lines.toDF("line").columns, lines.select(lines["value"]).count())
print(spark.read.text("some").union(lines).count(), sorted(lines.union(lines).distinct().collect()), lines.filter(lambda line: "0" in line).collect())
''')
    done = run(binary, tmp_path, "lines.py")
    assert (done.stdout, done.stderr) == ("""2 1 ['line'] 2\n3 ['{"id":0}', '{"id":1}'] ['{"id":0}']\n""", "")
