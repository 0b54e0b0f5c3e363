"""`cache` and `checkpoint` keep their rows. tests/generators/caches.py compares with Spark when they are computed again."""

import os
import pathlib

import pytest
from nodes import wait_for
from server import engine_pid

pytestmark = pytest.mark.spark


def random_rows(spark, count):
    """Rows that differ each time they are computed."""
    return spark.range(count).selectExpr("id", "uuid() AS token")


def test_every_use_of_a_cached_frame_sees_the_same_rows(spark):
    frame = random_rows(spark, 5)
    frame.createTempView("before")
    frame.cache().createTempView("after")
    assert frame.join(frame.select("token"), "token").count() == 5

    rows = frame.collect()
    assert spark.table("before").collect() == spark.table("after").collect() == rows
    assert frame.where("token IN (SELECT token FROM before)").count() == 5
    assert frame.select("token").cache().where("id = 1").collect() == [(rows[1].token,)]
    assert random_rows(spark, 5).collect() != rows
    assert frame.unpersist().collect() != rows


def test_a_failed_action_caches_nothing(spark, tmp_path):
    (tmp_path / "a.csv").write_text("x\n")
    frame = spark.read.csv(str(tmp_path), "n int", mode="FAILFAST").repartition(3).cache()
    with pytest.raises(Exception, match="MALFORMED"):
        frame.collect()
    (tmp_path / "a.csv").write_text("1\n")
    assert frame.collect() == [(1,)]


def test_only_writes_of_the_server_and_a_refresh_change_cached_rows(spark, tmp_path):
    (tmp_path / "a.csv").write_text("1\n")
    frame = spark.read.csv(str(tmp_path), "id long").cache()
    assert frame.count() == 1
    (tmp_path / "b.csv").write_text("2\n")
    assert frame.count() == 1
    spark.catalog.refreshByPath(str(tmp_path))
    assert frame.count() == 2
    spark.range(1).write.mode("append").csv(str(tmp_path))
    assert frame.count() == 3


def test_a_replaced_view_is_not_read_from_the_cache(spark):
    spark.range(1).createTempView("replaced")
    frame = spark.sql("SELECT id + 1 AS id FROM replaced").cache()
    assert frame.collect() == [(1,)]
    spark.range(5, 6).createOrReplaceTempView("replaced")
    assert frame.collect() == [(6,)]


def test_rows_beyond_memory_are_on_disk_until_unpersist(start, tmp_path):
    from pyspark.sql import SparkSession

    server = start(overrides=["andiron.query.memory.bytes=67108864", f"spark.local.dir={tmp_path}/spills"])
    spark = SparkSession.builder.remote(server.remote).create()
    frame = random_rows(spark, 100_000).selectExpr("id", "repeat(token, 30) AS token").cache()
    summary = frame.selectExpr("count(*)", "max(token)", "last(id)")
    assert summary.first() == summary.first()
    assert summary.first()[::2] == (100_000, 99_999)

    def spill_files():
        return [link for link in pathlib.Path(f"/proc/{engine_pid(server.process.pid)}/fd").iterdir() if "/spills/" in os.path.realpath(link)]

    assert spill_files()
    frame.unpersist()
    wait_for("no spill files", lambda: not spill_files())
    spark.stop()


def test_a_stream_joins_the_cached_rows_of_a_table(spark):
    table = random_rows(spark, 1).cache()
    stream = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 1).load().selectExpr("value * 0 AS id")
    query = stream.join(table, "id").writeStream.format("memory").queryName("joined").start()
    wait_for("two batches", lambda: spark.table("joined").count() > 1)
    query.stop()
    assert spark.table("joined").distinct().collect() == table.collect()


def test_a_checkpoint_outlives_its_files(spark, tmp_path):
    if spark.version < "4":
        pytest.skip("PySpark 3.5 has no checkpoints in Spark Connect")
    spark.range(3).write.mode("append").parquet(str(tmp_path))
    spark.read.parquet(str(tmp_path)).where("id > 0").localCheckpoint().write.mode("overwrite").parquet(str(tmp_path))
    assert sorted(spark.read.parquet(str(tmp_path)).collect()) == [(1,), (2,)]
