"""`observe` and streaming listeners. The metrics are those of Apache Spark 3.5 for the same rows."""
import datetime
import decimal
import json
import uuid

import pyspark
import pytest
from nodes import wait_for
from pyspark.errors import PySparkException
from pyspark.sql import functions as F
from pyspark.sql.connect.expressions import LiteralExpression
from pyspark.sql.streaming import StreamingQueryListener

pytestmark = pytest.mark.spark

only_4 = pytest.mark.skipif(pyspark.__version__.startswith("3."), reason="an Observation gets no values in PySpark 3.5 over Spark Connect")


def observed(frame):
    found = frame.toPandas().attrs["observed_metrics"]
    return {metrics.name: [LiteralExpression._to_value(value) for value in metrics.metrics] for metrics in found}


def counted(frame, name="m"):
    return frame.observe(name, F.count("*"), F.sum("id"))


@pytest.mark.parametrize("then", [
    lambda frame: frame,
    lambda frame: frame.where("id < 3"),
    lambda frame: frame.select(F.lit(1)),
    lambda frame: frame.groupBy().count(),
    lambda frame: frame.orderBy(F.desc("id")).limit(1),
    lambda frame: frame.union(frame).where("id = 1"),
    lambda frame: frame.join(frame.sparkSession.range(2), "id"),
    lambda frame: frame.join(frame.where("id = 7"), "id"),
])
def test_metrics_cover_all_rows_whatever_follows(spark, then):
    rows = spark.range(0, 30_000, 1, 3)
    assert observed(then(counted(rows))) == {"m": [30_000, 449_985_000]}
    assert sorted(then(counted(rows)).take(5)) == sorted(then(rows).take(5))


def test_metrics_of_several_places_of_no_rows_and_of_a_view(spark):
    counted(counted(spark.range(10), "all").where("id > 10"), "none").createOrReplaceTempView("twice")
    assert observed(spark.table("twice")) == {"all": [10, 45], "none": [0, None]}


def test_metrics_keep_their_types(spark):
    metrics = ["max(id / 2)", "min(string(id))", "sum(id * 1.5)", "max(date_add(DATE '2020-01-01', int(id)))", "collect_list(id)",
               "count(id) + max(id) > 4", "7", "count(if(id > 0, 1, null))", "first(id)"]
    assert observed(spark.range(3).observe("m", *map(F.expr, metrics))) == {
        "m": [1.0, "0", decimal.Decimal("4.5"), datetime.date(2020, 1, 3), [0, 1, 2], True, 7, 2, 0]}


@pytest.mark.parametrize("metric, error", [
    ("id", "NON_AGGREGATE_FUNC_ARG_IS_ATTRIBUTE"),
    ("sum(id) + rand()", "NON_AGGREGATE_FUNC_ARG_IS_NON_DETERMINISTIC"),
    ("count(DISTINCT id)", "AGGREGATE_EXPRESSION_WITH_DISTINCT_UNSUPPORTED"),
    ("count(id) FILTER (WHERE id > 1)", "AGGREGATE_EXPRESSION_WITH_FILTER_UNSUPPORTED"),
    ("sum(sum(id))", "NESTED_AGGREGATES_UNSUPPORTED"),
    ("sum(id) OVER ()", "WINDOW_EXPRESSIONS_UNSUPPORTED"),
    ("sum(nothing)", "UNRESOLVED_COLUMN"),
])
def test_invalid_metrics_fail(spark, metric, error):
    with pytest.raises(PySparkException, match=error):
        spark.range(3).observe("m", F.expr(metric)).collect()


def test_an_error_in_a_metric_fails_the_action_or_since_4_2_the_observation(spark):
    observation = pyspark.sql.Observation()
    frame = spark.range(3).observe(observation, F.expr("max(raise_error('in a metric'))"))
    if pyspark.__version__ < "4.2":
        with pytest.raises(PySparkException, match="in a metric"):
            frame.collect()
    else:
        assert frame.collect() == [(0,), (1,), (2,)]
        with pytest.raises(PySparkException, match="in a metric"):
            _ = observation.get


def test_a_name_is_used_once(spark):
    with pytest.raises(PySparkException, match="DUPLICATED_METRICS_NAME"):
        counted(counted(spark.range(3)).where("id > 0")).collect()


@only_4
@pytest.mark.parametrize("format", ["noop", "parquet", "delta", "show"])
def test_an_observation_gets_the_metrics_of_a_write(spark, tmp_path, format):
    observation = pyspark.sql.Observation()
    frame = spark.range(4).observe(observation, F.count("*").alias("n"), F.max(F.struct("id")).alias("s"), F.create_map(F.lit("k"), F.min("id")))
    frame.show() if format == "show" else frame.write.format(format).mode("overwrite").save(str(tmp_path / "t"))
    assert observation.get == {"n": 4, "s": (3,), "map(k, min(id))": {"k": 0}}


def stream(spark, andiron):
    """Two batches, of the numbers 0 to 2 and of 3 and 4."""
    topic, kafka = str(uuid.uuid4()), {"kafka.bootstrap.servers": andiron.bootstrap}
    for numbers in [(0, 3), (3, 5)]:
        spark.range(*numbers).selectExpr("string(id) AS value").write.format("kafka").options(**kafka, topic=topic).save()
    rows = spark.readStream.format("kafka").options(**kafka, subscribe=topic, startingOffsets="earliest", maxOffsetsPerTrigger=3).load()
    metrics = F.count("*").alias("n"), F.sum("id").alias("sum"), F.max(F.when(F.col("id") > 3, "x")).alias("late")
    return rows.selectExpr("bigint(string(value)) AS id").observe("m", *metrics)


METRICS = [{"n": 3, "sum": 3, "late": None}, {"n": 2, "sum": 7, "late": "x"}]


@pytest.mark.parametrize("write", [
    lambda rows: rows.where("id > 3").writeStream.format("noop"),
    lambda rows: rows.groupBy().count().writeStream.format("noop").outputMode("complete"),
    lambda rows: rows.writeStream.foreachBatch(lambda batch, _: (batch.count(), batch.isEmpty())),
])
def test_progress_has_the_metrics_of_its_batch(spark, andiron, write):
    query = write(stream(spark, andiron)).trigger(availableNow=True).start()
    query.awaitTermination()
    reports = [json.loads(report.json) if hasattr(report, "json") else report for report in query.recentProgress]
    assert [report["observedMetrics"] for report in reports] == [{"m": metrics} for metrics in METRICS]


def test_a_listener_gets_all_events_until_it_is_removed(spark, andiron, tmp_path):
    def note(*values):
        with open(tmp_path / "events", "a") as file:
            print(json.dumps(values), file=file)

    class Listener(StreamingQueryListener):
        def onQueryStarted(self, event):
            note("started", event.name)

        def onQueryProgress(self, event):
            note("progress", event.progress.observedMetrics["m"].asDict())

        def onQueryTerminated(self, event):
            note("terminated", event.exception)

    def run(name):
        stream(spark, andiron).writeStream.format("noop").queryName(name).trigger(availableNow=True).start().awaitTermination()

    listener = Listener()
    spark.streams.addListener(listener)
    run("heard")
    wait_for("the last event", lambda: (tmp_path / "events").exists() and "terminated" in (tmp_path / "events").read_text())
    spark.streams.removeListener(listener)
    run("unheard")
    events = [json.loads(line) for line in (tmp_path / "events").read_text().splitlines()]
    assert sorted(events, key=lambda event: event[0] != "started") == [
        ["started", "heard"], *(["progress", metrics] for metrics in METRICS), ["terminated", None]]


def test_the_columns_of_an_observed_dataframe_can_be_named_by_it(spark):
    numbers = spark.range(3)
    observed = numbers.observe("seen", F.count("*"))
    other = spark.range(2)
    joined = observed.join(other, observed.id == other.id).where(numbers.id > 0)
    assert joined.select(observed.id).groupBy("id").count().collect() == [(1, 1)]
    assert observed.groupBy("id").count().count() == 3
