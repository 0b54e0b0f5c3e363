"""Programs that must work on every cloud. Each takes a session and the URL of an empty directory, and checks its results."""
import pytest
from iceberg_tables import add_catalog
from pyspark.errors import PySparkException

# More than one part of an upload.
LARGE_FILE_BYTES = 9_000_000


def configured_session(spark, server, settings):
    session = type(spark).builder.remote(server.remote).create()
    for name, value in {**settings, "spark.databricks.delta.retentionDurationCheck.enabled": "false"}.items():
        session.conf.set(name, value)
    return session


def numbers(spark, first, end):
    return spark.range(first, end, 1, 1).selectExpr("id", "id % 2 AS k")


def ids(frame):
    return sorted(row.id for row in frame.collect())


def first_column(spark, statement):
    return sorted(row[0] for row in spark.sql(statement).collect())


def error_of(call, *arguments):
    with pytest.raises(PySparkException) as raised:
        call(*arguments)
    return str(raised.value)


def write_large_file(spark, path):
    spark.range(0, LARGE_FILE_BYTES // 10_000, 1, 1).selectExpr("repeat('x', 9999)").write.text(path)


def files(spark, root):
    path = f"{root}/a b+c=ü%"
    numbers(spark, 0, 4).write.partitionBy("k").parquet(path)
    assert "PATH_ALREADY_EXISTS" in error_of(numbers(spark, 0, 1).write.parquet, path)
    numbers(spark, 5, 6).write.partitionBy("k").option("partitionOverwriteMode", "dynamic").parquet(path, "overwrite")
    assert ids(spark.read.parquet(path)) == ids(spark.read.parquet(f"{path}/k=*/*.parquet")) == [0, 2, 5]

    numbers(spark, 6, 7).write.json(path, "overwrite")
    [name] = [row[0].rsplit("/", 1)[1] for row in spark.read.json(path).selectExpr("input_file_name()").collect()]
    assert ids(spark.read.json(f"{path}/{name}")) == [6]
    assert "PATH_NOT_FOUND" in error_of(spark.read.json(f"{path}/k=0").collect)


def replaced_table(spark, root):
    """The new files are written to a hidden directory, and copied from there."""
    try:
        for first in [0, 4]:
            numbers(spark, first, first + 4).write.saveAsTable("replaced", "json", "overwrite", "k", path=f"{root}/t")
        assert ids(spark.table("replaced")) == [4, 5, 6, 7]
        spark.sql("ALTER TABLE replaced DROP PARTITION (k = 0)")
        assert first_column(spark, "SHOW PARTITIONS replaced") == ["k=1"]
    finally:
        spark.sql("DROP TABLE IF EXISTS replaced")


def delta(spark, root):
    path = f"{root}/t"
    numbers(spark, 0, 4).write.partitionBy("k").option("delta.checkpointInterval", 2).save(path, "delta")
    spark.sql(f"DELETE FROM delta.`{path}` WHERE id = 1")
    numbers(spark, 4, 5).write.save(path, "delta", "append")
    assert ids(spark.read.load(path, "delta")) == [0, 2, 3, 4]

    numbers(spark, 6, 7).write.save(path, "delta", "overwrite")
    assert len(spark.sql(f"VACUUM delta.`{path}` RETAIN 0 HOURS DRY RUN").collect()) == 4
    spark.sql(f"VACUUM delta.`{path}` RETAIN 0 HOURS")
    assert spark.sql(f"VACUUM delta.`{path}` RETAIN 0 HOURS DRY RUN").collect() == []
    assert ids(spark.read.load(path, "delta")) == [6]


def iceberg(spark, root):
    add_catalog(spark, root)
    spark.sql("CREATE NAMESPACE ice.shop")
    numbers(spark, 0, 2).writeTo("ice.shop.t").using("iceberg").partitionedBy("k").create()
    numbers(spark, 2, 3).writeTo("ice.shop.t").append()
    assert ids(spark.table("ice.shop.t")) == [0, 1, 2]

    # Any directory that stayed would be a namespace.
    spark.sql("DROP TABLE ice.shop.t PURGE")
    assert first_column(spark, "SHOW NAMESPACES IN ice.shop") == []
    spark.sql("DROP NAMESPACE ice.shop")
    assert first_column(spark, "SHOW NAMESPACES IN ice") == []


def stream(spark, root):
    """Its second run continues from the offsets and the state in the checkpoint."""
    for first, expected in [(0, [0, 1]), (1, [0, 1, 2])]:
        numbers(spark, first, first + 2).write.json(f"{root}/in", "append")
        unique = spark.readStream.schema("id LONG").json(f"{root}/in").dropDuplicates()
        writer = unique.writeStream.trigger(availableNow=True).option("checkpointLocation", f"{root}/checkpoint")
        writer.start(f"{root}/out", "delta").awaitTermination()
        assert ids(spark.read.load(f"{root}/out", "delta")) == expected


PIPELINES = [files, replaced_table, delta, iceberg, stream]


def lose_first_response(store, is_affected):
    """The store executes the first such request, and closes the connection. Returns a list that then has the request's path."""
    lost = []

    def answer(request):
        response = store.serve(request)
        with store.lock:
            if lost or not is_affected(request):
                return response
            lost.append(request.path)
        return None

    store.answer = answer
    return lost
