"""Streams from Delta tables whose files or first commits are gone, or whose columns are mapped."""
import pytest
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

UNSAFE = "spark.databricks.delta.streaming.unsafeReadOnIncompatibleColumnMappingSchemaChanges.enabled"


def append(spark, folder, *numbers, **options):
    for n in numbers:
        spark.sql(f"SELECT {n} id").write.save(f"{folder}/t", "delta", "append", **options)


def stream(spark, folder, **options):
    """Runs a stream to its end, and returns the first column of all that it has ever written."""
    rows = spark.readStream.load(f"{folder}/t", "delta", **options)
    writer = rows.select(rows[0].alias("n")).writeStream.trigger(availableNow=True)
    writer.start(f"{folder}/out", "json", checkpointLocation=f"{folder}/checkpoint").awaitTermination()
    return sorted(n for n, in spark.read.json(f"{folder}/out", "n int").collect())


def test_a_stream_behind_vacuum_goes_on_if_it_ignores_missing_files(spark, tmp_path):
    append(spark, tmp_path, 0, 1)
    for file in tmp_path.glob("t/*.parquet"):
        file.unlink()
    append(spark, tmp_path, 2)
    with pytest.raises(PySparkException, match="not found"):
        stream(spark, tmp_path, startingVersion=0)
    assert stream(spark, tmp_path, startingVersion=0, ignoreMissingFiles=True) == [2]


@pytest.mark.parametrize("is_feed", [False, True])
def test_a_stream_starts_before_the_oldest_checkpoint(spark, tmp_path, is_feed):
    append(spark, tmp_path, *range(4), **{"delta.checkpointInterval": 3, "delta.enableChangeDataFeed": True})
    (tmp_path / f"t/_delta_log/{0:020}.json").unlink()
    assert stream(spark, tmp_path, startingVersion=2, readChangeFeed=is_feed) == [2, 3]


def test_a_stream_ends_at_a_renamed_column_until_that_is_allowed(spark, tmp_path):
    append(spark, tmp_path, 0, **{"delta.columnMapping.mode": "name"})
    spark.sql(f"ALTER TABLE delta.`{tmp_path}/t` RENAME COLUMN id TO first")
    assert stream(spark, tmp_path) == [0]

    spark.sql(f"ALTER TABLE delta.`{tmp_path}/t` RENAME COLUMN first TO id")
    append(spark, tmp_path, 1)
    for _ in range(2):
        with pytest.raises(PySparkException, match="DELTA_STREAMING_INCOMPATIBLE_SCHEMA_CHANGE"):
            stream(spark, tmp_path)
    spark.conf.set(UNSAFE, True)
    try:
        assert stream(spark, tmp_path) == [0, 1]
    finally:
        spark.conf.unset(UNSAFE)
