"""Queries on workers that are lost, fail, are cancelled or lack memory, and what must hold across their tasks."""
import contextlib
import os
import pathlib
import time
from concurrent import futures

import numpy
import pyspark
import pytest
from nodes import wait_for
from pyspark.errors import PySparkException, PythonException
from pyspark.sql import functions as F
from server import engine_pid
from workers import THRESHOLD, Worker, WorkerCluster, stop_retrying

pytestmark = pytest.mark.spark
one_client = pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version makes no difference")

TIMEOUT_SECONDS, PARTITION_ROWS = 120, 30_000
# A kilobyte that differs from row to row, and sorts as the id does.
TEXT = "repeat(string(1000000000 + id), 100)"


@pytest.fixture(scope="module")
def processes(binary, tmp_path_factory):
    with WorkerCluster(binary, tmp_path_factory.mktemp("workers"), settings={"andiron.worker.timeout.ms": 5_000}) as cluster:
        yield cluster


@pytest.fixture
def cluster(processes):
    return processes.start()


@pytest.fixture
def spark(cluster):
    return cluster.session()


@contextlib.contextmanager
def running(frame):
    """Yields the future of a query's rows, and interrupts the query if it outlasts the block."""
    with futures.ThreadPoolExecutor(1) as pool:
        rows = pool.submit(frame.collect)
        try:
            yield rows
        finally:
            if not rows.done():
                frame.sparkSession.interruptAll()


def on_workers(cluster, frame):
    """The rows of a query that must run on workers as a whole, at the first attempt."""
    plan, before = frame._explain_string(), (cluster.retries(), cluster.fallbacks())
    assert "OnWorkers" in plan and "InDriver" not in plan, plan
    try:
        with running(frame) as rows:
            return rows.result(TIMEOUT_SECONDS)
    finally:
        assert (cluster.retries(), cluster.fallbacks()) == before, cluster.driver.said()[-1000:]


def wait_until_idle(workers):
    def is_idle(worker):
        threads = pathlib.Path(f"/proc/{engine_pid(worker.process.pid) or worker.process.pid}/task").glob("*/stat")
        with contextlib.suppress(OSError):
            return all(") R " not in thread.read_text() for thread in threads) and worker.running_tasks() == 0

    wait_for("the tasks and their threads to end", lambda: all(map(is_idle, workers)), 30)


@contextlib.contextmanager
def in_mid_query(spark, folder):
    """The block runs while each of three partitions waits at its last row, having sent earlier ones. No row may be lost or doubled."""
    last = PARTITION_ROWS - 1

    @F.udf("long")
    def held(number):
        if number % (last + 1) == last:
            (folder / f"waiting-{number}").touch()
            while not (folder / "released").exists():
                time.sleep(0.02)
        return number

    with running(spark.range(0, 3 * PARTITION_ROWS, 1, 3).select(held("id").alias("id")).repartition(6, "id")) as rows:
        try:
            wait_for("three tasks", lambda: rows.done() or len(list(folder.glob("waiting-*"))) == 3)
            assert not rows.done(), rows.exception()
            yield
        finally:
            (folder / "released").touch()
        assert numpy.array_equal(sorted(number for number, in rows.result(TIMEOUT_SECONDS)), range(3 * PARTITION_ROWS))


@one_client
@pytest.mark.parametrize("fault", [Worker.kill, Worker.pause, Worker.stop])
def test_a_lost_worker_costs_one_retry_and_is_used_again(cluster, spark, tmp_path, fault):
    victim, retries, fallbacks = cluster.workers[1], cluster.retries(), cluster.fallbacks()
    try:
        with in_mid_query(spark, tmp_path):
            assert victim.running_tasks()
            fault(victim)
        assert (cluster.retries(), cluster.fallbacks(), cluster.workers_up()) == (retries + 1, fallbacks, 2)
    finally:
        if victim.is_running():
            victim.resume()

    wait_until_idle(cluster.start().workers)
    tasks = victim.tasks()
    assert on_workers(cluster, spark.range(0, 100, 1, 6).agg(F.sum("id"))) == [(4950,)]
    assert victim.tasks() > tasks


@one_client
def test_the_driver_finishes_a_query_that_loses_all_workers(cluster, spark, tmp_path):
    fallbacks = cluster.fallbacks()
    with in_mid_query(spark, tmp_path):
        for worker in cluster.workers:
            worker.kill()
    assert (cluster.fallbacks(), cluster.workers_up()) == (fallbacks + 1, 0)

    total = spark.range(100).agg(F.sum("id"))
    assert "InDriver: no worker is usable" in total._explain_string()
    assert total.collect() == [(4950,)]


@pytest.mark.parametrize("expression, text", [
    ("1 / (id - 70)", "DIVIDE_BY_ZERO"), ("int(if(id = 70, 'x', '1'))", "CAST_INVALID_INPUT"),
    ("array(1)[int(id = 70)]", "INVALID_ARRAY_INDEX"), ("if(id = 70, raise_error(repeat('長い😀 ', id * 300)), 1)", "長い😀 長い")])
def test_an_error_below_a_shuffle_is_that_of_one_process(cluster, spark, start_workers, expression, text):
    def error(session, run):
        session.conf.set("spark.sql.ansi.enabled", "true")
        with pytest.raises(PySparkException, match=text) as raised:
            run(session.range(0, 100, 1, 6).groupBy(F.expr(expression)).count())
        return raised.type, raised.value.getErrorClass(), raised.value.getSqlState(), str(raised.value)

    assert error(spark, lambda frame: on_workers(cluster, frame)) == error(start_workers(count=0).session(), lambda frame: frame.collect())
    wait_until_idle(cluster.workers)


@pytest.mark.parametrize("length", [1, 1_000_000])
def test_a_python_error_keeps_its_class_and_traceback(cluster, spark, length):
    @F.udf("long")
    def refuse(_):
        raise KeyError("x" * length)

    with pytest.raises(PythonException, match=r"(?s)in refuse.*KeyError: 'x"):
        on_workers(cluster, spark.range(0, 1, 1, 1).select(refuse("id").alias("key")).distinct())


@one_client
@pytest.mark.parametrize("kills_driver", [False, True], ids=["interrupted", "driver killed"])
def test_tasks_end_with_their_query(cluster, spark, kills_driver):
    stop_retrying(spark)
    with running(spark.range(0, 1 << 50, 1, 3).groupBy(F.col("id") % 7).count()) as rows:
        wait_for("the tasks", lambda: all(worker.running_tasks() for worker in cluster.workers))
        if kills_driver:
            cluster.driver.kill()
        else:
            spark.interruptAll()
        with pytest.raises(PySparkException, match=None if kills_driver else "OPERATION_CANCELED"):
            rows.result(TIMEOUT_SECONDS)
    wait_until_idle(cluster.workers)


def test_python_functions_have_their_files_also_after_a_restart(cluster, spark, tmp_path):
    (tmp_path / "scaling.py").write_text("def scaled(n):\n    return n * int(open('factor.txt').read())\n")
    (tmp_path / "factor.txt").write_text("3")
    spark.addArtifacts(str(tmp_path / "scaling.py"), pyfile=True)
    spark.addArtifacts(str(tmp_path / "factor.txt"), file=True)

    def scaled(values):
        import scaling

        return scaling.scaled(values)

    numbers, expected = spark.range(0, 60, 1, 3), [(3 * n,) for n in range(60)]
    plain = numbers.select(F.udf(scaled, "long")("id"))
    assert on_workers(cluster, plain) == expected
    assert on_workers(cluster, numbers.mapInPandas(lambda frames: map(scaled, frames), "id long")) == expected
    sums = numbers.groupBy(F.col("id") % 2).applyInPandas(lambda group: scaled(group.sum().to_frame().T), "id long")
    assert sorted(on_workers(cluster, sums)) == [(2610,), (2700,)]

    cluster.workers[0].kill()
    fallbacks = cluster.start().fallbacks()
    # The driver may learn of the restart only from the first query.
    assert plain.collect() == expected
    assert on_workers(cluster.start(), plain) == expected
    assert cluster.workers[0].tasks() and cluster.fallbacks() == fallbacks


@one_client
def test_ids_and_random_values_differ_between_tasks(cluster, spark):
    columns = "monotonically_increasing_id()", "rand()", "rand(7)", "randn(7)", "uuid()"
    numbers = spark.range(0, 600, 1, 6)
    for frame in numbers, numbers.repartition(5), numbers.groupBy("id").count(), numbers.where("id < 300").union(numbers.where("id >= 300")):
        rows = on_workers(cluster, frame.selectExpr(*columns))
        assert [len(set(values)) for values in zip(*rows, strict=True)] == [600] * len(columns)

    ids = on_workers(cluster, numbers.selectExpr("spark_partition_id()", columns[0]))
    assert ids == [(partition, (partition << 33) + row) for partition in range(6) for row in range(100)]


@one_client
@pytest.mark.parametrize("query, expected", [
    pytest.param(lambda rows: rows.limit(100_000), range(100_000), id="limit", marks=pytest.mark.wide),
    pytest.param(lambda rows: rows.orderBy(F.desc("id")), range(119_999, -1, -1), id="orderBy"),
    pytest.param(lambda rows: rows.repartition(1), range(120_000), id="one partition", marks=pytest.mark.wide),
    pytest.param(lambda rows: rows.repartition(4, "key").limit(200_000), None, id="repartition"),
    pytest.param(lambda rows: rows.groupBy("key").agg(F.collect_list(F.struct("*")).alias("all")).select(F.inline("all")), None, id="collect_list",
                 marks=pytest.mark.wide)])
def test_ordered_rows_far_beyond_the_network_buffers_arrive(cluster, spark, query, expected):
    """Each partition has 20 MB, and the buffer of a stream 1 MB."""
    rows = on_workers(cluster, query(spark.range(0, 120_000, 1, 6).selectExpr("id", "id % 50 AS key", f"{TEXT} AS text")))
    ids = numpy.array([row[0] for row in rows])
    if expected:
        assert numpy.array_equal(ids, expected)
    else:
        assert all(numpy.array_equal(ids[ids % 50 == key], range(key, 120_000, 50)) for key in range(50))


@pytest.fixture(scope="module")
def small_workers(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("small")
    settings = {"andiron.query.memory.bytes": 48 << 20, "spark.local.dir": folder / "spills"}
    with WorkerCluster(binary, folder, count=2, worker_settings=settings) as cluster:
        yield cluster.start()


def has_spill_files(pid):
    with contextlib.suppress(OSError):
        return any("/spills/" in os.path.realpath(link) for link in pathlib.Path(f"/proc/{pid}/fd").iterdir())


@one_client
@pytest.mark.parametrize("query, stage", [
    pytest.param("SELECT text, max(id) AS id FROM wide GROUP BY text", "shuffled", id="aggregate", marks=pytest.mark.wide),
    pytest.param("SELECT text, 120000 - row_number() OVER (ORDER BY text DESC) AS id FROM wide", "streamed", id="sort"),
    pytest.param("SELECT a.text, b.id FROM wide a JOIN wide b ON a.text = b.text", "shuffled", id="join"),
    pytest.param("SELECT a.text, b.id FROM stored a JOIN stored b ON a.text = b.text", "broadcast", id="broadcast", marks=pytest.mark.wide)])
def test_workers_spill_what_exceeds_their_memory(small_workers, query, stage):
    spark, pids = small_workers.session(), [engine_pid(worker.process.pid) for worker in small_workers.workers]
    numbers, path = spark.range(0, 120_000, 1, 4), str(small_workers.folder / "numbers")
    numbers.write.parquet(path, mode="ignore")
    # The statistics of the files make their rows look small enough to broadcast.
    for name, source in ("wide", numbers), ("stored", spark.read.parquet(path)):
        source.selectExpr("id", f"{TEXT} AS text").createTempView(name)
    frame = spark.sql(query).selectExpr("count(*)", f"sum(if(text = {TEXT}, id, 0))")
    assert f", {stage}: " in frame._explain_string()

    with futures.ThreadPoolExecutor(1) as pool:
        rows, has_spilled = pool.submit(on_workers, small_workers, frame), False
        while not has_spilled and futures.wait([rows], 0.01).not_done:
            has_spilled = any(map(has_spill_files, pids))
        assert rows.result() == [(120_000, sum(range(120_000)))]
    assert has_spilled
    wait_for("no spill files", lambda: not any(map(has_spill_files, pids)), 30)


@one_client
def test_only_large_queries_leave_the_driver_by_default(start_workers):
    cluster = start_workers(count=1, settings={THRESHOLD: None})
    spark, [worker] = cluster.session(), cluster.workers
    small, large = (spark.range(rows).agg(F.sum("id")) for rows in (100, 5_000_000))
    assert f"InDriver: an input of 800 bytes is below {THRESHOLD}" in small._explain_string()
    assert small.collect() == [(4950,)] and (cluster.plans(), worker.tasks()) == (0, 0)

    assert f" on {worker.address}" in large._explain_string()
    assert on_workers(cluster, large) == [(sum(range(5_000_000)),)] and cluster.plans() == 1 and worker.tasks()
