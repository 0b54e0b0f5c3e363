"""Each kind of Python function, and the life of their workers."""

import datetime
import os
import select
import shutil
import signal
import threading
from collections.abc import Iterator
from decimal import Decimal

import pandas as pd
import pyarrow as pa
import pyspark
import pytest
from engine_process import descriptor_of
from monitoring import await_line
from pyspark.errors import AnalysisException, ParseException, PySparkException, PythonException
from pyspark.sql import Window
from pyspark.sql import functions as F
from pyspark_programs import VERSION, rows, since

pytestmark = [pytest.mark.spark, pytest.mark.filterwarnings("ignore::UserWarning")]


def aggregate(function, returns):
    return F.pandas_udf(function, returns, F.PandasUDFType.GROUPED_AGG)


@pytest.fixture
def sales(spark):
    return spark.sql("SELECT * FROM VALUES ('a', 1, 3), ('b', 2, 5), ('a', 3, 1), (NULL, 4, 7), ('a', 5, 2) AS t(shop, day, n)")


@pytest.fixture
def setting(spark):
    """setting(key, value) lasts until the end of the test."""
    before = {}

    def change(key, value):
        before.setdefault(key, spark.conf.get(key, None))
        spark.conf.set(key, value)

    yield change
    for key, value in before.items():
        spark.conf.unset(key) if value is None else spark.conf.set(key, value)


@pytest.fixture
def lines(spark, andiron, request):
    """A stream of three micro-batches, each of one line."""
    kafka = {"kafka.bootstrap.servers": andiron.bootstrap}
    records = spark.sql("SELECT explode(array('ERROR disk', 'INFO ok', 'ERROR net')) AS value, 0 AS partition")
    records.write.format("kafka").options(**kafka, topic=request.node.name).save()
    source = spark.readStream.format("kafka").options(**kafka, subscribe=request.node.name, startingOffsets="earliest", maxOffsetsPerTrigger=1)
    return source.load().selectExpr("string(value) AS value")


def streamed(spark, frame):
    frame.writeStream.format("memory").queryName("streamed").trigger(availableNow=True).start().awaitTermination()
    return rows(spark.table("streamed"))


def test_each_task_has_its_own_copy_of_a_function(spark):
    known = set()
    is_new = F.udf(lambda n: n % 5 not in known and not known.add(n % 5), "boolean")
    assert [spark.range(0, 20, 1, 1).where(is_new("id")).count() for _ in range(2)] == [5, 5]
    assert spark.range(0, 20, 1, 2).where(is_new("id")).count() == 10
    assert len(spark.range(0, 20_000, 1, 1).where(is_new.asNondeterministic()("id")).collect()) == 5


def test_a_function_has_its_context_and_environment(spark, setting):
    setting("spark.executorEnv.REGION", "north")
    place = F.udf(lambda _: f"{pyspark.TaskContext.get().partitionId()} {os.environ['REGION']}")
    assert rows(spark.range(0, 2, 1, 2).select(place("id"))) == [("0 north",), ("1 north",)]


def test_native_libraries_get_one_thread_unless_told_otherwise(spark, setting):
    threads = spark.range(1).select(F.udf(lambda _: os.environ["OMP_NUM_THREADS"])("id"))
    assert rows(threads) == [(os.environ.get("OMP_NUM_THREADS", "1"),)]
    setting("spark.executorEnv.OMP_NUM_THREADS", "3")
    assert rows(threads) == [("3",)]


@pytest.mark.parametrize("zone, hour", [("America/New_York", 1), ("PST", 22), ("GMT+8", 13), ("+0530", 11)])
def test_instants_pass_through_functions(spark, setting, zone, hour):
    setting("spark.sql.session.timeZone", zone)
    # Both are 01:30 in New York, before and after the clocks go back.
    times = spark.range(1730611800, 1730615401, 3600).withColumn("t", F.timestamp_seconds("id"))
    taken = F.udf(lambda t: int(t.timestamp()), "long", useArrow=False)("t")
    made = F.udf(lambda s: datetime.datetime.fromtimestamp(s), "timestamp", useArrow=False)("id").cast("long")
    assert rows(times.select(taken, made)) == [(1730611800,) * 2, (1730615400,) * 2]
    assert times.select(F.pandas_udf(lambda t: t.dt.hour, "int")("t")).first()[0] == hour


def test_plain_functions_get_the_values_of_python(spark):
    values = "array(1, NULL), map('k', date'2024-01-02'), named_struct('a', 1.5, 'b', array(X'01')), INTERVAL 1 DAY, CAST(NULL AS INT), true, 0.5F"
    frame = spark.sql(f"SELECT {values}").toDF(*"abcdefg")
    binary = b"\x01" if VERSION >= (4, 1) else bytearray(b"\x01")
    expected = ([1, None], {"k": datetime.date(2024, 1, 2)}, pyspark.Row(a=Decimal("1.5"), b=[binary]), datetime.timedelta(1), None, True, 0.5)
    assert frame.select(F.udf(lambda *row: repr(row), useArrow=False)(*frame.columns)).first()[0] == repr(expected)


def test_results_that_spark_refuses_do_not_become_null(spark):
    numpy_integer = F.udf(lambda n: pd.Series([n]).sum(), "long", useArrow=False)
    too_long = F.pandas_udf(lambda s: s.map(lambda _: Decimal(12345)), "decimal(4,2)")
    for function, error in (numpy_integer, "PickleException"), (too_long, "Traceback"):
        with pytest.raises(PySparkException, match=error):
            spark.range(1).select(function("id")).collect()


def test_pandas_results_are_converted_as_the_settings_say(spark, setting):
    halves = spark.range(3).select(F.pandas_udf(lambda s: s / 2, "long")("id"))
    nanoseconds = F.pandas_udf(lambda s: pd.to_datetime(s * 1500, unit="ns", utc=True), "timestamp")
    gaps = F.pandas_udf(lambda s: s.map(lambda _: ["a", float("nan")]), "array<string>")
    setting("spark.sql.execution.pandas.convertToArrowArraySafely", "false")
    assert rows(halves) == [(0,), (0,), (1,)]
    assert rows(spark.range(2, 3).select(F.unix_micros(nanoseconds("id")), gaps("id"))) == [(3, ["a", None])]
    setting("spark.sql.execution.pandas.convertToArrowArraySafely", "true")
    with pytest.raises(PythonException):
        halves.collect()


@since(4, 2)
def test_functions_use_arrow_by_default(spark):
    assert spark.conf.get("spark.sql.execution.pythonUDF.arrow.enabled") == "true"
    assert rows(spark.range(2).select(F.udf(lambda n: n / 2 if n else 0, "double")("id"))) == [(0.0,), (0.5,)]


def test_an_iterator_function_gets_a_partition_and_yields_pieces_of_any_size(spark, setting):
    @F.pandas_udf("long")
    def from_the_end(batches: Iterator[pd.Series]) -> Iterator[pd.Series]:
        batches = list(batches)
        assert max(map(len, batches)) == 3000
        values = pd.concat(batches)[::-1]
        yield from (values[start : start + 7000] for start in range(0, len(values), 7000))

    setting("spark.sql.execution.arrow.maxRecordsPerBatch", "3000")
    assert spark.range(0, 20_000, 1, 1).withColumn("r", from_the_end("id")).where("id + r = 19999").count() == 20_000


def test_partitions_are_mapped(spark, sales):
    large = sales.mapInPandas(lambda frames: (frame[frame.n > 4] for frame in frames), sales.schema)
    assert rows(large) == [("b", 2, 5), (None, 4, 7)]
    sizes = spark.range(0, 30_000, 1, 3).mapInArrow(lambda batches: [pa.record_batch([[sum(map(len, batches))]], ["n"])], "n long")
    assert rows(sizes) == [(10_000,)] * 3
    with pytest.raises(PythonException, match="SQL_MAP_ARROW_ITER_UDF: expected int32, got string"):
        sales.select("shop").mapInArrow(lambda batches: batches, "shop int").collect()


def test_groups_are_mapped_in_the_order_of_their_rows(spark, sales):
    def days(key, frame):
        return pd.DataFrame([(*key, frame.day.tolist())])

    assert rows(sales.groupBy("shop").applyInPandas(days, "shop string, days array<int>")) == [("a", [1, 3, 5]), ("b", [2]), (None, [4])]
    assert rows(sales.groupBy().applyInPandas(days, "days array<int>")) == [([1, 2, 3, 4, 5],)]
    assert rows(sales.where("false").groupBy("shop").applyInPandas(days, "n int")) == []
    sizes = spark.range(0, 50_000, 1, 3).groupBy(F.col("id") % 2).applyInPandas(lambda frame: frame.count().to_frame().T, "id long")
    assert rows(sizes) == [(25_000,)] * 2


def test_small_inputs_have_their_groups_in_the_order_of_their_keys(spark):
    def size(key, frame):
        return pd.DataFrame([(*key, len(frame), frame.id.is_monotonic_increasing)])

    def sizes(count):
        return spark.range(0, count, 1, 3).groupBy(-F.col("id") % 7).applyInPandas(size, "k long, n long, is_in_order boolean")

    assert sizes(70).collect() == [(key, 10, True) for key in range(-6, 1)]
    assert sizes(1).collect() == [(0, 1, True)]
    assert sorted(sizes(700_000).collect()) == [(key, 100_000, True) for key in range(-6, 1)]


def test_large_types_are_passed_if_the_session_asks_for_them(spark, setting):
    def types(batches):
        for batch in batches:
            yield pa.RecordBatch.from_pydict({"types": [str(batch.schema.types)]}, pa.schema({"types": pa.large_string()}))

    setting("spark.sql.execution.arrow.useLargeVarTypes", "true")
    frame = spark.sql("SELECT 'a' AS s, array(x'01') AS a, map('k', struct('v')) AS m")
    assert frame.mapInArrow(types, "types string").first().types.count("large_") == 4
    assert rows(frame.select(F.udf(lambda s, a: s + str(len(a[0])))("s", "a"))) == [("a1",)]


def test_cogroups_have_the_keys_of_either_side(spark, sales):
    owners = spark.sql("SELECT * FROM VALUES ('a', 'Ann'), ('c', 'Cy') AS t(shop, owner)")
    both = sales.groupBy("shop").cogroup(owners.groupBy("shop"))
    found = both.applyInPandas(lambda key, left, right: pd.DataFrame([(*key, left.n.sum(), len(right.owner))]), "shop string, n long, owners long")
    assert rows(found) == [("a", 6, 1), ("b", 5, 0), ("c", 0, 1), (None, 7, 0)]


@since(4, 0)
def test_groups_are_mapped_in_arrow(sales):
    groups = sales.groupBy("shop")
    assert rows(groups.applyInArrow(lambda table: table.select(["day"]).slice(0, 1), "day int")) == [(1,), (2,), (4,)]
    pairs = groups.cogroup(sales.where("n > 2").groupBy("shop")).applyInArrow(lambda a, b: pa.table({"n": [len(a) - len(b)]}), "n long")
    assert rows(pairs) == [(0,), (0,), (2,)]


def test_aggregates(spark, sales):
    weighted = aggregate(lambda day, n: (day * n).sum(), "long")
    assert rows(sales.groupBy("shop").agg(weighted("day", "n") + 1, weighted("n", F.lit(1)))) == [("a", 17, 6), ("b", 11, 5), (None, 29, 7)]
    spark.udf.register("weighted", weighted)
    sales.createOrReplaceTempView("sales")
    assert rows(spark.sql("SELECT weighted(day, n) FROM sales")) == [(54,)]
    with pytest.raises(AnalysisException, match="INVALID_PANDAS_UDF_PLACEMENT"):
        sales.agg(weighted("day", "n"), F.sum("n")).collect()


def test_aggregates_over_windows_see_the_frames_of_the_built_in_ones(spark):
    frame = spark.range(0, 40, 1, 2).selectExpr("id", "id % 3 AS k", "id * 7 % 11 AS v")
    listed = aggregate(lambda ids: sorted(ids), "array<long>")
    by_id, by_value = Window.partitionBy("k").orderBy("id"), Window.partitionBy("k").orderBy(F.desc("v"))
    for window in Window.partitionBy("k"), Window.partitionBy(), by_value, by_value.rangeBetween(-2, 1), by_id.rowsBetween(1, 2):
        assert rows(frame.select("id", listed("id").over(window))) == rows(frame.select("id", F.sort_array(F.collect_list("id").over(window))))


@pytest.mark.parametrize("use_arrow", [False, True])
def test_a_table_function_has_an_instance_for_each_partition(spark, use_arrow):
    class Evens:
        def __init__(self):
            self.count = 0

        def eval(self, n):
            self.count += 1
            yield from [(n,)] * (n % 4000 == 0)

        def terminate(self):
            yield (-self.count,)

    spark.udtf.register("evens", F.udtf(Evens, returnType="n long", useArrow=use_arrow))
    count = 5 if use_arrow else 9000
    assert rows(spark.sql(f"SELECT * FROM range({count}), LATERAL evens(id)")) == [(n, n) for n in range(0, count, 4000)] + [(count - 1, -count)]


def days_of_a_table():
    class Days:
        def __init__(self):
            self.days = []

        def eval(self, row):
            self.days.append(row["day"])

        def terminate(self):
            yield (self.days,)

    return Days


def test_a_table_is_an_argument_in_sql(spark, sales):
    spark.udtf.register("days", F.udtf(days_of_a_table(), returnType="days array<int>"))
    sales.createOrReplaceTempView("sales")
    assert rows(spark.sql("SELECT * FROM days(TABLE(sales))")) == [([1, 2, 3, 4, 5],)]
    assert rows(spark.sql("SELECT * FROM days(TABLE((SELECT day FROM sales WHERE n > 4)))")) == [([2, 4],)]
    assert rows(spark.sql("SELECT * FROM days(TABLE(FROM sales))")) == [([1, 2, 3, 4, 5],)]


def test_a_table_argument_is_partitioned_in_sql(spark, sales):
    def days(clauses):
        return [row.days for row in spark.sql(f"SELECT * FROM days(TABLE(SELECT * FROM sales) {clauses})").collect()]

    spark.udtf.register("days", F.udtf(days_of_a_table(), returnType="days array<int>"))
    sales.createOrReplaceTempView("sales")
    assert days("PARTITION BY shop ORDER BY n") == days("distribute by (shop) sort by (n, day)") == [[4], [3, 5, 1], [2]]
    assert days("PARTITION BY (shop, n > 2) ORDER BY (n + 1) * 2 DESC") == [[4], [5, 3], [1], [2]]
    assert days("WITH SINGLE PARTITION ORDER BY n") == [[3, 5, 1, 2, 4]]
    for clauses in ["PARTITION BY shop, n", "ORDER BY n", "PARTITION BY", "PARTITION BY ((shop", "WITH SINGLE"]:
        with pytest.raises(ParseException):
            days(clauses)


@pytest.mark.parametrize(("kind", "alias"), [("zip", "#model"), ("gztar", "")])
def test_an_archive_is_unpacked_in_the_working_directory(spark, tmp_path, kind, alias):
    (tmp_path / "content").mkdir()
    (tmp_path / "content/weights.txt").write_text("1 2")
    archive = shutil.make_archive(tmp_path / "packed", kind, tmp_path / "content")
    spark.addArtifacts(archive + alias, archive=True)

    read = F.udf(lambda _: open(f"{alias[1:] or os.path.basename(archive)}/weights.txt").read())
    assert rows(spark.range(0, 2, 1, 2).select(read("id"))) == [("1 2",)] * 2


def test_a_registered_function_can_be_dropped(spark):
    spark.udf.register("one", lambda: 1, "int")
    for statement, error in [
        ("DROP FUNCTION IF EXISTS one", "EXPECT_PERSISTENT_FUNCTION_NOT_TEMP"),
        ("DROP TEMPORARY FUNCTION abs", "FORBIDDEN_OPERATION"),
        ("DROP FUNCTION IF EXISTS abs", "FORBIDDEN_OPERATION"),
        ("DROP TEMP FUNCTION two", "ROUTINE_NOT_FOUND"),
        ("DROP FUNCTION two", "ROUTINE_NOT_FOUND"),
    ]:
        with pytest.raises(AnalysisException, match=error):
            spark.sql(statement)

    for statement in ["DROP TEMPORARY FUNCTION One", "DROP TEMPORARY FUNCTION IF EXISTS one", "DROP FUNCTION IF EXISTS nowhere.one"]:
        spark.sql(statement)
        assert not spark.catalog.functionExists("one")


@since(4, 0)
def test_a_table_argument_is_partitioned_by_the_query_or_by_analyze(sales):
    class Analyzed(days_of_a_table()):
        @staticmethod
        def analyze(table):
            schema = pyspark.sql.types.StructType().add("days", pyspark.sql.types.ArrayType(table.dataType["day"].dataType))
            return F.AnalyzeResult(schema, partitionBy=[F.PartitioningColumn("shop")], orderBy=[F.OrderingColumn("n")])

    by_query = F.udtf(days_of_a_table(), returnType="days array<int>")(sales.asTable().partitionBy("shop").orderBy("n"))
    assert rows(by_query) == rows(F.udtf(Analyzed)(sales.asTable())) == [([2],), ([3, 5, 1],), ([4],)]


@since(4, 0)
def test_foreach_of_a_dataframe(spark, tmp_path):
    spark.range(2).foreach(lambda row: (tmp_path / f"row {row.id}").touch())
    spark.range(0, 6, 1, 2).foreachPartition(lambda rows: (tmp_path / f"sum {sum(row.id for row in rows)}").touch())
    assert sorted(os.listdir(tmp_path)) == ["row 0", "row 1", "sum 12", "sum 3"]


def test_a_stream_is_written_by_foreach(lines, tmp_path):
    class Writer:
        def open(self, partition, batch):
            self.batch = batch
            return batch != 1

        def process(self, row):
            self.line = row.value

        def close(self, error):
            (tmp_path / f"out {self.batch} {getattr(self, 'line', None)}").touch()

    lines.coalesce(1).writeStream.foreach(Writer()).trigger(availableNow=True).start().awaitTermination()
    assert sorted(path.name for path in tmp_path.glob("out*")) == ["out 0 ERROR disk", "out 1 None", "out 2 ERROR net"]


def test_functions_in_streams(spark, lines):
    errors = lines.where("value LIKE 'ERROR%'")
    # It fails for a series without rows.
    second_word = F.pandas_udf(lambda values: values.str.split(" ", expand=True)[1], "string")
    assert streamed(spark, errors.select(second_word("value"))) == [("disk",), ("net",)]
    assert streamed(spark, errors.mapInPandas(lambda frames: frames, "value string")) == [("ERROR disk",), ("ERROR net",)]
    assert streamed(spark, errors.groupBy().applyInPandas(lambda frame: pd.DataFrame([len(frame)]), "n long")) == [(1,), (1,)]
    with pytest.raises(AnalysisException, match="Streaming aggregation doesn't support"):
        streamed(spark, lines.agg(aggregate(lambda s: 1, "long")("value")))


def test_an_exception_arrives_once_and_with_its_end(spark):
    def fail(depth):
        raise KeyError("x" * depth + " the end")

    for length in 1, 5000:
        with pytest.raises(PythonException) as caught:
            spark.range(1).select(F.udf(fail)(F.lit(length))).collect()
        assert str(caught.value).count("Traceback") == 1 and str(caught.value).rstrip().endswith("x the end'")


def test_a_dead_worker_fails_the_query_with_its_last_words(spark, andiron):
    def die(_):
        print("out of ideas")
        os.kill(os.getpid(), signal.SIGKILL)

    with pytest.raises(Exception, match=r"exited unexpectedly \(crashed\): signal: 9.*\nout of ideas"):
        spark.range(1).select(F.udf(die)("id")).collect()
    await_line(andiron, "out of ideas")
    assert rows(spark.range(1).select(F.udf(lambda n: n + 1, "long")("id"))) == [(1,)]


def test_a_hanging_worker_is_ended_after_the_idle_timeout(spark, setting):
    hanging = spark.range(1).select(F.udf(lambda _: threading.Event().wait())("id"))
    setting("spark.sql.execution.pyspark.udf.killOnIdleTimeout", "true")
    for timeout, error in [("1", r"idle timeout \(timeout: 1 seconds\)"), ("1000ms", "idle timeout")]:
        setting("spark.sql.execution.pyspark.udf.idleTimeoutSeconds", timeout)
        with pytest.raises(Exception, match=error):
            hanging.collect()
    with pytest.raises(Exception, match="'soon' .* should be a/an 'time' value"):
        spark.conf.set("spark.sql.execution.pyspark.udf.idleTimeoutSeconds", "soon")


@pytest.mark.parametrize("kind", ["select", "aggregate", "mapInPandas"])
def test_the_worker_of_a_cancelled_query_is_ended(spark, tmp_path, kind):
    pipe = tmp_path / "started"
    os.mkfifo(pipe)

    def hang(_):
        pipe.write_text(str(os.getpid()))
        threading.Event().wait()

    def interrupt():
        worker.append(descriptor_of(int(pipe.read_text())))
        spark.interruptAll()

    frame, value, worker = spark.range(1), F.udf(hang, "long")("id"), []
    frames = {"select": frame.select(value), "aggregate": frame.agg(F.sum(value)), "mapInPandas": frame.mapInPandas(hang, "n int")}
    threading.Thread(target=interrupt).start()
    with pytest.raises(Exception, match="OPERATION_CANCELED"):
        frames[kind].collect()
    assert select.select(worker, [], [], 60)[0] == worker
