"""Sources of streams: what the generator `stream_sources` does not compare with Spark."""
import json
import shutil
import socket
import threading

import pytest
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from server import free_port

pytestmark = pytest.mark.spark


def drain(frame, checkpoint, output):
    frame.writeStream.format("json").option("checkpointLocation", str(checkpoint)).trigger(availableNow=True).start(str(output)).awaitTermination()


def numbers(spark, output):
    return sorted(row.n for row in spark.read.schema("n long").json(str(output)).collect())


def append(spark, form, folder, n, **options):
    spark.range(n, n + 1, 1, 1).toDF("n").write.format(form).mode("append").options(**options).save(str(folder))


def stream(spark, form, folder, **options):
    reader = spark.readStream.format(form).options(**options)
    return (reader if form == "delta" else reader.schema("n long")).load(str(folder))


@pytest.mark.parametrize("form, options", [("json", {}), ("delta", {}), ("delta", {"startingVersion": 0})])
def test_a_batch_that_runs_again_has_its_own_rows_although_more_have_come(spark, tmp_path, form, options):
    for n in range(3):
        append(spark, form, tmp_path / "in", n)
        if n:
            # The batch before was written to the sink of another folder, and is not committed.
            (tmp_path / f"checkpoint/commits/{n - 1}").unlink()
        drain(stream(spark, form, tmp_path / "in", **options), tmp_path / "checkpoint", tmp_path / f"out-{n}")
        assert numbers(spark, tmp_path / f"out-{n}") == [n - 1, n][n == 0:]


@pytest.mark.parametrize("form", ["json", "delta"])
def test_kill_9_between_batches_of_one_file_loses_and_repeats_no_row(start, tmp_path, form):
    # The port stays the same: PySpark retries the release of its last call for ten minutes, and waits for that when it closes.
    andiron, sessions = start(connect_port=free_port()), []
    for kill in range(4):
        spark = SparkSession.builder.remote(andiron.remote).create()
        sessions.append(spark)
        for n in range(kill * 6, kill * 6 + 6):
            append(spark, form, tmp_path / "in", n)
        rows = stream(spark, form, tmp_path / "in", maxFilesPerTrigger=1)
        if kill < 3:
            query = rows.writeStream.format("json").option("checkpointLocation", str(tmp_path / "checkpoint")).start(str(tmp_path / "out"))
            while not query.lastProgress:
                assert query.isActive
            andiron.kill()
            andiron.start()
    drain(rows, tmp_path / "checkpoint", tmp_path / "out")
    assert numbers(spark, tmp_path / "out") == list(range(24))
    for spark in sessions:
        spark.client.close()


def test_a_stream_follows_the_output_of_another_through_files_and_a_table(spark, tmp_path):
    (tmp_path / "in").mkdir()
    spark.sql("CREATE TABLE bronze (n long) USING delta")
    (tmp_path / "files").mkdir()
    queries = [stream(spark, "json", tmp_path / "in").writeStream.start(str(tmp_path / "files"), "parquet", checkpointLocation=str(tmp_path / "a")),
               stream(spark, "parquet", tmp_path / "files").writeStream.toTable("bronze", checkpointLocation=str(tmp_path / "b")),
               spark.readStream.table("bronze").groupBy().sum("n").writeStream.start(None, "memory", "complete", queryName="total")]
    for n in range(1, 13):
        (tmp_path / "next").write_text(json.dumps({"n": n}))
        (tmp_path / "next").rename(tmp_path / f"in/{n}.json")
        for query in queries:
            query.processAllAvailable()
        assert spark.table("total").first()[0] == n * (n + 1) // 2
    for query in queries:
        query.stop()


def test_a_table_that_was_created_again_is_not_taken_for_the_old_one(spark, tmp_path):
    append(spark, "delta", tmp_path / "in", 0)
    drain(stream(spark, "delta", tmp_path / "in"), tmp_path / "checkpoint", tmp_path / "out")
    shutil.rmtree(tmp_path / "in")
    append(spark, "delta", tmp_path / "in", 1)
    with pytest.raises(PySparkException, match="DIFFERENT_DELTA_TABLE_READ_BY_STREAMING_SOURCE"):
        drain(stream(spark, "delta", tmp_path / "in"), tmp_path / "checkpoint", tmp_path / "out")


def test_commits_that_have_expired_fail_the_query_unless_it_may_lose_data(spark, tmp_path):
    append(spark, "delta", tmp_path / "in", 0, **{"delta.checkpointInterval": 10})
    drain(stream(spark, "delta", tmp_path / "in"), tmp_path / "checkpoint", tmp_path / "out")
    for n in range(1, 13):
        append(spark, "delta", tmp_path / "in", n)
    for version in range(10):
        (tmp_path / f"in/_delta_log/{version:020}.json").unlink()

    with pytest.raises(PySparkException, match="DELTA_MISSING_FILES_UNEXPECTED_VERSION"):
        drain(stream(spark, "delta", tmp_path / "in"), tmp_path / "checkpoint", tmp_path / "out")
    drain(stream(spark, "delta", tmp_path / "in", failOnDataLoss=False), tmp_path / "checkpoint", tmp_path / "out")
    assert numbers(spark, tmp_path / "out") == [0, 10, 11, 12]


def test_lines_of_a_socket_end_with_any_line_break(spark):
    with socket.create_server(("127.0.0.1", 0)) as server:
        def send():
            with server.accept()[0] as connection:
                connection.sendall("a\nü b\r\n\nc\r".encode() + b"\xff\nlast")

        threading.Thread(target=send).start()
        lines = spark.readStream.format("socket").options(host="127.0.0.1", port=server.getsockname()[1], includeTimestamp=True).load()
        assert lines.schema.simpleString() == "struct<value:string,timestamp:timestamp>"
        query = lines.writeStream.format("memory").queryName("lines").start()
        while spark.table("lines").count() < 6:
            query.processAllAvailable()
    query.stop()
    assert [row.value for row in spark.table("lines").collect()] == ["a", "ü b", "", "c", "\ufffd", "last"]


def test_a_socket_without_a_server_fails_the_query(spark):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        lines = spark.readStream.format("socket").options(host="127.0.0.1", port=closed.getsockname()[1]).load()
        with pytest.raises(PySparkException, match="ConnectException"):
            lines.writeStream.format("noop").start().awaitTermination()


def test_a_stream_from_a_topic_that_does_not_exist_says_how_to_create_it(spark, andiron):
    rows = spark.readStream.format("kafka").options(**{"kafka.bootstrap.servers": andiron.bootstrap}, subscribe="orders").load()
    with pytest.raises(PySparkException, match="kafka-topics .* --create --topic orders"):
        rows.writeStream.format("noop").start().awaitTermination()


@pytest.mark.parametrize("read, message", [
    (lambda reader, folder: reader.json(folder), "Schema must be specified"),
    (lambda reader, folder: reader.text(folder + "/missing"), "PATH_NOT_FOUND"),
    (lambda reader, folder: reader.option("maxFilesPerTrigger", 0).text(folder), "must be a positive integer"),
    (lambda reader, folder: reader.option("cleanSource", "delete").text(folder), "not supported.*cleanSource"),
    (lambda reader, folder: reader.format("delta").load(folder), "DELTA_SCHEMA_NOT_SET"),
    (lambda reader, folder: reader.format("socket").load(), "Set a host"),
    (lambda reader, folder: reader.format("rate-micro-batch").load(), "'rowsPerBatch' must be positive"),
    (lambda reader, folder: reader.format("hudi").load(folder), "not supported: the data source hudi"),
])
def test_a_mistake_is_named(spark, tmp_path, read, message):
    with pytest.raises(PySparkException, match=message):
        read(spark.readStream, str(tmp_path)).printSchema()
