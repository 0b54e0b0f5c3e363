"""What the state of a query means after a restart: with the same query, with a changed one, and from stored checkpoints."""
import json
import pathlib
import shutil

import pytest
from pyspark.errors import PySparkException
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

ANSI, ZONE = "spark.sql.ansi.enabled", "spark.sql.session.timeZone"
# Two rows for each run.
ROWS = [("a", "b", 1, 10, "2024-03-10 01:10:00"), ("c", "d", 2, 20, "2024-03-10 03:20:00"),
        ("a", "b", 3, 30, "2024-03-10 03:30:00"), ("b", "a", 4, 40, "2024-03-10 09:00:00"),
        ("c", "d", 5, 50, "2024-03-10 09:10:00"), ("d", "c", 6, 60, "2024-03-10 09:20:00")]


class Job:
    """A checkpoint. Each run is one batch with the next two of ROWS."""

    def __init__(self, spark, folder):
        self.spark, self.folder, self.stored_rows = spark, folder, None

    def events(self):
        structs = [f"struct('{k}' k, '{s}' s, {v}L v, {w}L w, TIMESTAMP'{time}Z' t, TIMESTAMP_NTZ'{time}' n)" for k, s, v, w, time in ROWS]
        numbers = self.spark.readStream.load(format="rate-micro-batch", rowsPerBatch=2, numPartitions=1)
        return numbers.selectExpr(f"array({', '.join(structs)})[int(value)] e").select("e.*")

    def run(self, query, mode="update", ansi=False, zone="UTC"):
        """The rows of the batch."""
        self.spark.conf.set(ANSI, ansi), self.spark.conf.set(ZONE, zone)
        rows = query(self.events()).selectExpr("to_json(struct(*), map('ignoreNullFields', 'false')) row")
        writer = rows.observe("output", F.collect_list("row").alias("rows")).writeStream.trigger(once=True)
        started = writer.start(format="noop", outputMode=mode, checkpointLocation=str(self.folder))
        started.awaitTermination()
        self.stored_rows = sum(operator["numRowsTotal"] for operator in started.lastProgress["stateOperators"])
        return sorted((tuple(json.loads(row).values()) for row in started.lastProgress["observedMetrics"]["output"]["rows"]), key=repr)


@pytest.fixture
def job(spark, tmp_path):
    return Job(spark, tmp_path)


def grouped(keys, *calls):
    return lambda events: events.groupBy(*map(F.expr, keys)).agg(*map(F.expr, calls))


def unique(keys, columns=("k", "s")):
    return lambda events: events.selectExpr(*columns).dropDuplicates(keys).select(*sorted(keys))


def joined(condition, left=("k", "v", "w"), right=("k AS rk", "v AS rv")):
    return lambda events: events.selectExpr(*left).join(events.selectExpr(*right), F.expr(condition))


def hours(events):
    return events.groupBy(F.window("n", "1 hour")).count().selectExpr("string(window.start)", "count")


def recent_pairs(events):
    pairs = joined("k = rk", ("k", "v", "t"))(events)
    return pairs.where("t < current_timestamp()").select("v", "rv")


NEVER = ["length(k) > year(now())", "length(k) > year(current_date())", "length(k) > unix_timestamp()",
         "length(k) > year(localtimestamp())", "length(k) > (SELECT year(current_date()))", "length(k) > 1 + rand(7)", "k = uuid()"]


@pytest.mark.parametrize("condition", NEVER)
def test_a_condition_on_the_batch_stays_above_an_aggregation(job, condition):
    assert job.run(lambda events: events.groupBy("k").count().where(condition), "complete") == []
    assert job.run(grouped(["k"], "count(*)"), "complete") == [("a", 2), ("b", 1), ("c", 1)]


@pytest.mark.parametrize(("query", "stored_rows"), [
    (lambda events: events.groupBy("k").count().withColumn("year", F.year(F.current_date())).where("length(k) > year"), 2),
    (lambda events: events.groupBy("k").count().where("length(k) < year(now()) AND k = 'a' AND length(k) > year(now())"), 1),
    (lambda events: events.groupBy("k").count().join(events.sparkSession.range(1), F.expr("length(k) > year(now())")), 2),
])
def test_the_time_stays_above_an_aggregation_in_a_projection_and_a_join(job, query, stored_rows):
    assert (job.run(query, "complete"), job.stored_rows) == ([], stored_rows)


def test_the_time_stays_above_a_join_of_streams(job):
    assert job.run(lambda events: joined("k = rk")(events).where("v > unix_timestamp()"), "append") == []
    assert job.run(joined("k = rk"), "append") == [("a", 1, 10, "a", 3), ("a", 3, 30, "a", 1), ("a", 3, 30, "a", 3), ("b", 4, 40, "b", 4)]


@pytest.mark.parametrize("after", [unique(["k", "s"], ["s", "k"]), unique(["s", "k"]), unique(["x", "y"], ["s AS y", "k AS x"])])
def test_duplicates_are_known_after_columns_or_keys_are_reordered(job, after):
    job.run(unique(["k", "s"]))
    assert job.run(after) == [("b", "a")]
    assert job.run(after) == [("d", "c")]


@pytest.mark.parametrize("calls", [["sum(v)"], ["sum(v)", "count(*)", "try_sum(v)"]])
def test_a_sum_goes_on_when_ansi_mode_changes(job, calls):
    for ansi, total, count in [(False, 3, 2), (True, 10, 4), (False, 21, 6)]:
        assert job.run(grouped([], *calls), ansi=ansi) == [(total, count, total)[:len(calls)]]


def test_functions_go_on_in_another_order(job):
    job.run(grouped([], "sum(v)", "avg(v)", "sum(w)", "min(k)"))
    assert job.run(grouped([], "min(k)", "sum(w)", "sum(v)", "avg(v)"), ansi=True) == [("a", 100, 10, 2.5)]


def test_calls_with_equal_states_can_be_added_and_dropped(job):
    def of_doubles(*calls):
        return lambda events: grouped([], *calls)(events.selectExpr("double(v) v", "w"))

    job.run(of_doubles("stddev(v)", "variance(v)", "sum(w)"))
    assert job.run(of_doubles("var_pop(v)", "sum(w)")) == [(1.25, 100)]
    assert job.run(of_doubles("var_pop(v) > 2.9", "sum(w)", "round(variance(v), 6)")) == [(True, 210, 3.5)]


def test_a_join_goes_on_when_ansi_mode_or_the_order_of_its_keys_changes(job):
    def pairs(condition):
        return lambda events: joined(condition, ("v", "w"), ("v AS rv", "w DIV 10 - 2 AS rw"))(events).select("v", "rv")

    assert job.run(pairs("v + 2 = rv AND v = rw"), "append") == []
    assert job.run(pairs("v + 2 = rv AND v = rw"), "append", ansi=True) == [(1, 3), (2, 4)]
    assert job.run(pairs("v = rw AND v + 2 = rv"), "append") == [(3, 5), (4, 6)]


def test_a_join_goes_on_when_fields_of_a_struct_among_its_keys_are_reordered(job):
    def pairs(condition):
        return lambda events: joined(condition, ["struct(k, s) l", "v"], ["struct(k, s) r", "w"])(events).select("v", "w")

    job.run(pairs("l.k = r.k AND l.s = r.s"), "append")
    assert job.run(pairs("l.s = r.s AND l.k = r.k"), "append") == [(1, 30), (3, 10), (3, 30), (4, 40)]


@pytest.mark.parametrize(("before", "after", "result"), [
    ("stddev(v)", "var_pop(v)", 1.25),
    ("first(v)", "first(v, true)", 1),
    ("bool_or(v = 1)", "max(v = 1)", True),
    ("size(collect_list(k))", "size(collect_set(k))", 3),
    ("percentile_approx(v, 0.5)", "percentile_approx(v, 0.25, 500)", 1),
    ("hll_sketch_estimate(hll_sketch_agg(k, 14))", "hll_sketch_estimate(hll_sketch_agg(k, 10))", 3),
    ("approx_count_distinct(k)", "approx_count_distinct(k, 0.06)", 3),
])
def test_a_function_continues_the_state_of_one_that_has_all_it_needs(job, before, after, result):
    job.run(grouped([], before))
    assert job.run(grouped([], after)) == [(result,)]


@pytest.mark.parametrize(("query", "stored_rows"), [(lambda events: events.groupBy(F.window("t", "1 hour")).count(), 1),
                                                    (lambda events: events.dropDuplicates(["t"]), 3)])
def test_a_new_watermark_evicts_the_earlier_state(job, query, stored_rows):
    job.run(query)
    for _ in range(2):
        job.run(lambda events: query(events.withWatermark("t", "10 minutes")))
    assert job.stored_rows == stored_rows


@pytest.mark.parametrize(("before", "after", "words"), [
    (grouped(["v"], "approx_count_distinct(k, 0.02)"), grouped(["v"], "approx_count_distinct(k)"), "VALUE_SCHEMA_NOT_COMPATIBLE.*standard deviation"),
    (grouped(["v"], "count_min_sketch(k, 0.5d, 0.5d, 1)"), grouped(["v"], "count_min_sketch(k, 0.5d, 0.5d, 2)"), "other parameters"),
    (grouped(["v"], "collect_set(k)"), grouped(["v"], "collect_list(k)"), "changing the aggregate functions"),
    (grouped(["k", "s"], "count(*)"), grouped(["s", "k"], "count(*)"), "order of the keys"),
    (grouped(["upper(k)", "upper(s)"], "count(*)"), grouped(["upper(s)", "upper(k)"], "count(*)"), "order of the keys"),
    (grouped(["struct(k, s)"], "count(*)"), grouped(["struct(s, k)"], "count(*)"), "order of the fields"),
    (grouped(["t"], "count(*)"), grouped(["n"], "count(*)"), "KEY_SCHEMA_NOT_COMPATIBLE"),
    (joined("k = rk"), joined("k = rk", ("k", "w", "v")), "order of the columns"),
])
def test_a_change_of_meaning_is_refused_and_leaves_the_checkpoint_usable(job, before, after, words):
    mode = "append" if words == "order of the columns" else "update"
    job.run(before, mode)
    with pytest.raises(PySparkException, match=words):
        job.run(after, mode)
    assert job.run(before, mode)


def test_windows_over_timestamp_ntz_are_on_the_wall_clock(spark):
    spark.conf.set(ZONE, "America/New_York")
    times = spark.sql("SELECT TIMESTAMP_NTZ'2024-03-10 02:30:00' n")
    for window, start in [(F.window("n", "1 day"), "00:00"), (F.window("n", "1 hour"), "02:00"), (F.session_window("n", "10 minutes"), "02:30")]:
        windows = times.groupBy(window.alias("w")).count()
        assert tuple(windows.selectExpr("string(w.start)", "typeof(window_time(w))").first()) == (f"2024-03-10 {start}:00", "timestamp_ntz")
    days = times.groupBy(F.window("n", "1 hour")).count().groupBy(F.window("window", "1 day")).count()
    assert days.selectExpr("string(window.end)").first()[0] == "2024-03-11 00:00:00"


# The checkpoints have one batch of these queries, from a release whose signatures have no details. They never change.
STORED = {
    "duplicates": (unique(["s", "k"]), {}),
    "sum": (grouped([], "sum(v)"), {"ansi": True}),
    "hours": (hours, {"zone": "America/New_York"}),
    "visitors": (grouped([], "approx_count_distinct(k, 0.2)"), {}),
    "pairs": (recent_pairs, {"mode": "append"}),
    "counts": (grouped(["k", "s"], "count(*)"), {}),
}


def stored(job, name):
    shutil.copytree(pathlib.Path(__file__).with_name("checkpoints") / name, job.folder, dirs_exist_ok=True)
    return job


@pytest.mark.parametrize(("name", "changed", "batches"), [
    ("duplicates", None, [[("b", "a")], [("d", "c")]]),
    ("duplicates", (unique(["s", "k"], ["s", "k"]), {}), [[("b", "a")], [("d", "c")]]),
    ("duplicates", (unique(["y", "x"], ["k AS x", "s AS y"]), {}), [[("b", "a")], [("d", "c")]]),
    ("sum", None, [[(10,)], [(21,)]]),
    ("sum", (grouped([], "sum(v)"), {}), [[(10,)], [(21,)]]),
    ("hours", None, [[("2024-03-10 03:00:00", 2), ("2024-03-10 09:00:00", 1)], [("2024-03-10 09:00:00", 3)]]),
    ("pairs", None, [[(1, 3), (3, 1), (3, 3), (4, 4)], [(2, 5), (5, 2), (5, 5), (6, 6)]]),
    ("counts", None, [[("a", "b", 2), ("b", "a", 1)], [("c", "d", 2), ("d", "c", 1)]]),
])
def test_a_stored_checkpoint_goes_on(job, name, changed, batches):
    query, settings = changed or STORED[name]
    stored(job, name)
    assert [job.run(query, **settings) for _ in batches] == batches


@pytest.mark.parametrize(("name", "query", "words"), [("visitors", grouped([], "approx_count_distinct(k)"), "VALUE_SCHEMA_NOT_COMPATIBLE"),
                                                      ("counts", grouped(["s", "k"], "count(*)"), "order of the keys")])
def test_a_stored_checkpoint_refuses_a_change_of_meaning(job, name, query, words):
    with pytest.raises(PySparkException, match=words):
        stored(job, name).run(query)
    assert job.run(STORED[name][0])


@pytest.mark.wide
def test_state_on_workers_is_converted(three_workers, tmp_path, no_cloud):
    def query(keys):
        return lambda events: events.dropDuplicates(keys).groupBy(F.length("k")).sum("v")

    job = Job(three_workers.session(), tmp_path)
    assert job.run(query(["k", "s"])) == [(1, 3)]
    assert list(tmp_path.glob("state/shards/*"))
    assert job.run(query(["k", "s"]), ansi=True) == [(1, 7)]
    assert job.run(query(["s", "k"]), ansi=True) == [(1, 13)]


def test_a_stream_does_not_resume_under_other_names_than_an_earlier_release_gave(spark, tmp_path):
    source, output, checkpoint = (tmp_path / name for name in ["source", "output", "checkpoint"])
    source.mkdir()

    def resume(number, column):
        (source / str(number)).write_text(f'{{"s": {{"id": {number}}}}}')
        rows = spark.readStream.schema("s STRUCT<id: LONG>").json(str(source)).selectExpr(column)
        rows.writeStream.trigger(availableNow=True).start(str(output), "json", checkpointLocation=str(checkpoint)).awaitTermination()

    resume(1, "CAST(s.id AS INT)")
    resume(2, "CAST(s.id AS INT)")
    # An earlier release has left no such file.
    (checkpoint / "spark-names").unlink()
    with pytest.raises(Exception, match="earlier releases of Andiron named it `id`"):
        resume(3, "CAST(s.id AS INT)")
    resume(4, "CAST(s.id AS INT) AS `CAST(s.id AS INT)`")
    assert sorted(row[0] for row in spark.read.json(str(output)).collect()) == [1, 2, 3, 4]
