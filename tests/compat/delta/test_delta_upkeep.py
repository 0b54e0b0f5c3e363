"""Checkpoints and VACUUM in tables as Spark and Databricks leave them."""
import datetime
import os

import pyarrow.parquet as pq
import pytest
from parquet_footers import I64, Value, edited_footer

pytestmark = pytest.mark.spark

# The id of this field in parquet.thrift.
NUM_ROWS = 3


def create(spark, path, query):
    spark.sql(f"""CREATE TABLE delta.`{path}` USING delta
                  TBLPROPERTIES (delta.checkpoint.writeStatsAsJson = false, delta.checkpointInterval = 1) AS {query} LIMIT 0""")
    spark.sql(f"INSERT INTO delta.`{path}` {query}")


def checkpoint(path, version):
    return path / f"_delta_log/{version:020}.checkpoint.parquet"


def maxima(path, version):
    adds = pq.read_table(checkpoint(path, version))["add"].drop_null().to_pylist()
    return [add["stats_parsed"]["maxValues"]["v"] for add in adds if add["stats_parsed"]["numRecords"]]


@pytest.mark.parametrize("year", [2500, 9999])
def test_bounds_in_int96_keep_their_year(spark, tmp_path, year):
    create(spark, tmp_path / "first", f"SELECT TIMESTAMP '{year}-01-01 00:00:00Z' AS v")
    # The server has cached nothing under the new name.
    path = (tmp_path / "first").rename(tmp_path / "second")
    pq.write_table(pq.read_table(checkpoint(path, 1)), checkpoint(path, 1), use_deprecated_int96_timestamps=True, store_schema=False)
    assert spark.sql(f"SELECT * FROM delta.`{path}` WHERE v > '2023-01-01'").count() == 1
    spark.sql(f"ALTER TABLE delta.`{path}` SET TBLPROPERTIES (team = 'a')")
    assert maxima(path, 2) == [datetime.datetime(year, 1, 1, tzinfo=datetime.timezone.utc)]


def test_a_checkpoint_whose_footer_counts_no_rows_is_read(spark, tmp_path):
    create(spark, tmp_path / "first", "SELECT 1 AS v")
    path = (tmp_path / "first").rename(tmp_path / "second")
    (path / f"_delta_log/{0:020}.json").unlink()
    with edited_footer(checkpoint(path, 1)) as footer:
        footer[NUM_ROWS] = Value(I64, 0)
    assert spark.sql(f"SELECT * FROM delta.`{path}`").collect() == [(1,)]


def test_checkpoints_go_on_after_a_column_has_got_another_type(spark, tmp_path):
    create(spark, tmp_path, "SELECT 'a' AS v")
    spark.sql("SELECT 1 AS v").write.save(str(tmp_path), "delta", "overwrite", overwriteSchema=True)
    assert (maxima(tmp_path, 1), maxima(tmp_path, 2)) == (["a"], [1])


def test_vacuum_leaves_the_metadata_of_iceberg(spark, tmp_path):
    spark.range(1).write.save(str(tmp_path), "delta")
    for name in "metadata", "other":
        (tmp_path / name).mkdir()
        (tmp_path / name / "v1.json").touch()
        os.utime(tmp_path / name / "v1.json", (1, 1))
    spark.sql(f"VACUUM delta.`{tmp_path}`")
    assert list(tmp_path.glob("*/v1.json")) == [tmp_path / "metadata/v1.json"]
