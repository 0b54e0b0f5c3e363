"""When names are bound: the answers of Apache Spark 3.5 with Delta 3.2 in bindings.txt.

A step there is a line of Python. Its value follows on a line that begins with a tab: an error class in brackets, or `error`
where Spark 3.5 has no stable class. A step without such a line must succeed. All steps run in order in one session.
"""

import functools
import pathlib
import re
import shutil

import pytest

pytestmark = pytest.mark.spark

STEPS = pathlib.Path(__file__).with_name("bindings.txt")


def helpers(andiron, spark, folder):
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": andiron.bootstrap})
    source = {"kafka.bootstrap.servers": andiron.bootstrap, "subscribe": "in", "startingOffsets": '{"in":{"0":1}}'}

    def path(name):
        return str(folder / name)

    def sql(text):
        return sorted((tuple(row) for row in spark.sql(text).collect()), key=str)

    def delta(name, query, mode="error", **options):
        spark.sql(query).write.format("delta").mode(mode).options(**options).save(path(name))

    def stream():
        return spark.readStream.format("kafka").options(**source).load().selectExpr("string(value) value")

    def start(frame, name):
        return frame.writeStream.format("memory").queryName(name).start()

    def feed(query, value):
        producer.produce("in", value, partition=0)
        assert producer.flush(60) == 0
        if query:
            query.processAllAvailable()

    feed(None, "creates the topic")
    functions = {function.__name__: function for function in (path, sql, delta, stream, start, feed)}
    return {"spark": spark, "catalog": spark.catalog, "functools": functools, "shutil": shutil, **functions}


def test_names_are_bound_as_in_spark(andiron, spark, tmp_path):
    from pyspark.errors import PySparkException

    spark.conf.set("spark.sql.ansi.enabled", "false")
    names, differences = helpers(andiron, spark, tmp_path), []
    for step, expected in re.findall(r"^([^#\t].*)\n(?:\t(.*)\n)?", STEPS.read_text(), re.MULTILINE):
        try:
            found = repr(eval(step, names)) if expected and ";" not in step else exec(step, names) or ""
            holds = found == expected
        except PySparkException as error:
            found = str(error)
            holds = expected == "error" or expected.startswith("[") and expected in found
        if not holds:
            differences.append(f"{step}\n  Spark: {expected}\n  here:  {found}")
    assert not differences, "\n".join(differences)


def test_a_table_from_before_databases_is_found_by_its_bare_name_only(spark):
    spark.range(1).write.format("delta").saveAsTable("orders")
    for statement in ["SELECT * FROM shop.orders", "DROP TABLE shop.orders", "CREATE TABLE shop.orders AS SELECT 1 a"]:
        with pytest.raises(Exception, match="use its bare name `orders`"):
            spark.sql(statement).collect()
    assert spark.table("orders").count() == 1


def test_a_view_follows_its_table_in_subqueries_nested_fields_and_file_names(spark, tmp_path):
    def append(query):
        spark.sql(query).write.format("delta").mode("append").option("mergeSchema", True).save(str(tmp_path))

    append("SELECT 1 k, array(named_struct('x', 1)) items")
    spark.read.format("delta").load(str(tmp_path)).selectExpr("*", "input_file_name() file").createTempView("with_files")
    spark.sql("SELECT id FROM range(5) WHERE id IN (SELECT k FROM with_files)").createTempView("keys")
    append("SELECT 2 k, array(named_struct('x', 2, 'y', 0)) items, 'new' more")

    rows = spark.table("with_files").orderBy("k").collect()
    assert [(row.k, [tuple(item) for item in row["items"]]) for row in rows] == [(1, [(1,)]), (2, [(2,)])]
    assert len({row.file for row in rows}) == 2
    assert sorted(row.id for row in spark.table("keys").collect()) == [1, 2]
    with pytest.raises(Exception, match="UNSUPPORTED_FEATURE.TIME_TRAVEL"):
        spark.sql("SELECT * FROM keys VERSION AS OF 0").collect()


def test_views_nest_as_deep_as_in_spark(spark):
    spark.range(1).createTempView("level_0")
    for level in range(1, 101):
        spark.sql(f"CREATE TEMP VIEW level_{level} AS SELECT id + 1 id FROM level_{level - 1}")
    assert spark.table("level_100").collect() == [(100,)]
    with pytest.raises(Exception, match="VIEW_EXCEED_MAX_NESTED_DEPTH"):
        spark.sql("CREATE TEMP VIEW level_101 AS SELECT * FROM level_100")


def test_the_option_path_is_the_location_of_a_table(spark, tmp_path):
    spark.range(2).write.mode("append").parquet(str(tmp_path))
    spark.sql(f"CREATE TABLE by_option (id BIGINT) USING parquet OPTIONS (path '{tmp_path}')")
    assert spark.table("by_option").count() == 2
    spark.sql("DROP TABLE by_option")
    assert spark.read.parquet(str(tmp_path)).count() == 2
