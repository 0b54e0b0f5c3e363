"""Queries that each fit in a node's memory, but not together, wait for each other and give the results that they give alone."""
import concurrent.futures
import contextlib
import random
import time

import pytest
from job_commands import Jobs
from nodes import wait_for
from pyspark.sql import SparkSession
from server import Andiron

ROWS = 80_000
WAITS = "query waits for memory"
wide = pytest.mark.wide


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("andiron")
    server = Andiron(binary, folder, cwd=folder, overrides=[f"andiron.query.memory.bytes={64 << 20}"]).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def spark(server):
    session = SparkSession.builder.remote(server.remote).create()
    yield session
    session.stop()


@pytest.fixture
def threads():
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        yield pool


def window(rows=ROWS):
    """Its one partition cannot spill, and by default takes two thirds of the memory."""
    return f"SELECT id, last(text) OVER () AS text FROM (SELECT id, repeat(' ', 495) || id AS text FROM range(1, {rows + 1}, 1, 1))"


def large(rows=ROWS):
    """One row with the number `rows`."""
    return f"SELECT int(trim(max(text))) AS n FROM ({window(rows)})"


@contextlib.contextmanager
def memory_taken(spark, threads, folder):
    """Meanwhile a query holds the window, and waits in a function."""
    def hold(_):
        (folder / "held").touch()
        while not (folder / "released").exists():
            time.sleep(0.02)
        return "done"

    spark.udf.register("hold", hold)
    holder = threads.submit(spark.sql(f"SELECT max(hold(text)) FROM ({window()}) WHERE id % 100 = 1").first)
    try:
        wait_for("the function", lambda: (folder / "held").exists() or holder.done())
        yield
    finally:
        (folder / "released").touch()
    assert holder.result()[0] == "done"


def test_queries_and_writes_wait_for_memory_and_small_ones_do_not(server, spark, threads, tmp_path):
    def written(format, mode):
        spark.sql(large()).write.save(str(tmp_path / format), format, mode)
        return spark.read.load(str(tmp_path / format), format).collect()

    def created(table, format):
        spark.sql(f"CREATE TABLE {table} USING {format} AS {large()}")
        return spark.table(table).collect()

    def merged():
        spark.sql("CREATE TABLE merged (n INT) USING delta")
        spark.sql(f"MERGE INTO merged USING ({large()}) new ON merged.n = new.n WHEN NOT MATCHED THEN INSERT *")
        return spark.table("merged").collect()

    calls = [(spark.sql(large()).collect,), (written, "parquet", "ignore"), (written, "delta", "append"), (created, "made", "delta"),
             (created, f"iceberg.`{tmp_path}/iceberg`", "iceberg"), (merged,)]
    before = server.said().count(WAITS)
    with memory_taken(spark, threads, tmp_path):
        results = [threads.submit(*call) for call in calls]
        wait_for("all to wait", lambda: server.said().count(WAITS) >= before + len(calls) or any(result.done() for result in results))
        assert spark.range(10).groupBy("id").count().count() == 10
        assert [result.result() for result in results if result.done()] == []
    assert [result.result() for result in results] == [[(ROWS,)]] * len(calls)


def test_a_batch_with_state_waits_and_goes_on_from_the_state_before_it(spark, threads, tmp_path):
    source, sink = str(tmp_path / "source"), str(tmp_path / "sink")
    spark.range(10).write.save(source, "delta")
    rows = spark.readStream.load(source, "delta").selectExpr("id", "repeat(' ', 495) || id AS text").dropDuplicates(["id"])
    query = rows.writeStream.start(sink, "delta", checkpointLocation=str(tmp_path / "checkpoint"))
    query.processAllAvailable()
    with memory_taken(spark, threads, tmp_path):
        spark.range(60_000).write.save(source, "delta", "append")
        wait_for("the wait", lambda: query.status["message"] == "Waiting for memory" or not query.isActive)
    query.processAllAvailable()
    query.stop()
    assert spark.read.load(sink, "delta").selectExpr("count(*)", "count(DISTINCT id)").first() == (60_000, 60_000)


@wide
def test_a_job_says_that_it_waits(binary, server, spark, threads, tmp_path):
    jobs = Jobs(binary, server.remote, tmp_path)
    spark.range(10).write.save(f"{tmp_path}/source", "delta")
    jobs.submit("waiting", "job.py", f"""
        from pyspark.sql import SparkSession
        rows = SparkSession.builder.getOrCreate().readStream.load("{tmp_path}/source", "delta")
        rows = rows.selectExpr("id", "repeat(' ', 495) || id AS text").dropDuplicates(["id"])
        rows.writeStream.start("{tmp_path}/sink", "delta", checkpointLocation="{tmp_path}/checkpoint").awaitTermination()""")
    with memory_taken(spark, threads, tmp_path):
        spark.range(60_000).write.save(f"{tmp_path}/source", "delta", "append")
        jobs.wait("waiting", lambda job: "for memory" in str(job["detail"]))
    jobs.wait("waiting", state="running", detail=None, restarts=0)
    jobs.remove_all()


def test_a_query_that_does_not_fit_alone_fails_without_waiting(server, spark):
    before = server.said().count(WAITS)
    with pytest.raises(Exception, match="UNABLE_TO_ACQUIRE_MEMORY"):
        spark.sql(large(2 * ROWS)).collect()
    assert server.said().count(WAITS) == before


def with_function(rows, tmp_path):
    """A stream whose function appends the large query to a table."""
    statement = large()

    def write(batch, _):
        batch.sparkSession.sql(statement).write.save(str(tmp_path / "sink"), "delta", "append")

    return rows.dropDuplicates(["value"]).writeStream.foreachBatch(write).trigger(once=True).start()


@wide
def test_a_statement_of_foreach_batch_waits_for_other_queries(server, spark, threads, tmp_path):
    before = server.said().count(WAITS)
    with memory_taken(spark, threads, tmp_path):
        query = with_function(spark.readStream.load(format="rate-micro-batch", rowsPerBatch=10), tmp_path)
        wait_for("the wait", lambda: server.said().count(WAITS) > before or not query.isActive)
    assert query.awaitTermination(120)
    assert spark.read.load(str(tmp_path / "sink"), "delta").collect() == [(ROWS,)]


@wide
def test_a_statement_of_foreach_batch_does_not_wait_for_its_own_batch(spark, tmp_path):
    rows = spark.readStream.load(format="rate-micro-batch", rowsPerBatch=60_000).selectExpr("value", "repeat(' ', 495) || value")
    with pytest.raises(Exception, match="UNABLE_TO_ACQUIRE_MEMORY"):
        with_function(rows, tmp_path).awaitTermination(120)


@wide
def test_a_statement_does_not_wait_for_rows_that_its_client_has_yet_to_read(spark, threads):
    unread = spark.sql(window()).selectExpr("repeat(text, 4)").toLocalIterator()
    next(unread)
    with pytest.raises(Exception, match="UNABLE_TO_ACQUIRE_MEMORY"):
        threads.submit(spark.sql(large()).collect).result(120)
    assert sum(1 for _ in unread) == ROWS - 1


@wide
def test_clients_that_keep_sending_get_what_each_query_gives_alone(spark, threads):
    def outcome(rows):
        try:
            return spark.sql(large(rows)).first().n
        except Exception as error:
            assert "UNABLE_TO_ACQUIRE_MEMORY" in str(error)
            return None

    sizes = random.Random(0).choices([100, ROWS // 4, ROWS // 2, ROWS, ROWS, 2 * ROWS], k=24)
    assert list(threads.map(outcome, sizes)) == [rows if rows <= ROWS else None for rows in sizes]


def test_an_idle_stream_gives_up_the_rows_that_it_keeps_of_a_static_table(spark, tmp_path):
    spark.range(0, 14_000, 1, 1).selectExpr("id", "repeat(md5(string(id)), 30) text").write.save(str(tmp_path / "static"), "delta")
    source = tmp_path / "source"
    source.mkdir()
    keys = spark.readStream.text(str(source)).selectExpr("bigint(value) id")
    query = keys.join(spark.read.load(str(tmp_path / "static"), "delta"), "id").writeStream.start(format="noop")
    try:
        for batch in "12":
            (tmp_path / batch).write_text(batch)
            (tmp_path / batch).rename(source / batch)
            query.processAllAvailable()
            assert spark.sql(large(105_000)).collect() == [(105_000,)]
    finally:
        query.stop()
