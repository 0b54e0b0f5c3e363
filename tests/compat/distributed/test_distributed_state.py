"""Streaming queries whose state is on workers, compared with one process."""
import glob
import json
import os
import random

import pyspark
import pytest
import stateful_cases
from confluent_kafka import Producer
from load import create
from nodes import wait_for
from pyspark.sql import functions as F
from samples import sample
from stateful_replay import FAMILIES, replay
from workers import THRESHOLD

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]
if not pyspark.__version__.startswith("3."):
    pytestmark.append(pytest.mark.wide)

COLUMNS = "key string, time timestamp, value long"
ON_WORKERS = "has its state on workers"
LOADING = "loading a shard of state"
COUNTS = ["operatorName", "numRowsTotal", "numRowsUpdated", "numRowsRemoved", "numRowsDroppedByWatermark", "numStateStoreInstances", "customMetrics"]
# Two streams over the same files could see a new one in different batches.
SIDES = ["*[02468].json", "*[13579].json"]


def joined(left, right, how):
    right = right.toDF("other_key", "other_time", "other_value")
    return left.join(right, F.expr("upper(key) = upper(other_key) AND other_time BETWEEN time AND time + INTERVAL 8 SECONDS AND value % 3 > 0"), how)


def totals_in_python(events):
    def total(key, frames, state):
        import pandas

        result = (state.get[0] if state.exists else 0) + sum(int(frame.value.sum()) for frame in frames)
        if state.hasTimedOut:
            state.remove()
        else:
            state.update((result,))
            state.setTimeoutTimestamp(state.getCurrentWatermarkMs() + 1000)
        yield pandas.DataFrame({"key": [key[0]], "total": [result]})

    return events.groupBy("key").applyInPandasWithState(total, "key string, total long", "total long", "update", "EventTimeTimeout")


FUNCTIONS = ["count(*)", "avg(value)", "collect_list(value)", "first(nullif(value % 2, 0), true)", "sum(value) FILTER (WHERE value % 5 = 0)",
             "median(value)"]
QUERIES = {
    "windows": ("append", lambda events: events.groupBy(F.window("time", "10 seconds"), "key").agg(*map(F.expr, FUNCTIONS))),
    "rollup": ("update", lambda events: events.rollup("key", F.expr("value % 2")).sum("value")),
    "complete": ("complete", lambda events: events.groupBy("key").count().orderBy("key")),
    "sessions": ("append", lambda events: events.groupBy(F.session_window("time", "4 seconds"), "key").sum("value")),
    "duplicates": ("append", lambda events: events.dropDuplicatesWithinWatermark(["key"])),
    "outer_join": ("append", lambda *sides: joined(*sides, "full"), SIDES),
    "semi_join": ("append", lambda *sides: joined(*sides, "left_semi"), SIDES),
    "python": ("update", totals_in_python),
    "chain": ("append", lambda events: events.dropDuplicates(["key", "time"]).groupBy(F.window("time", "10 seconds")).count()),
    "partly_in_driver": ("update", lambda events: events.dropDuplicates(["key", "time"]).groupBy().count()),
}


class Source:
    """A folder that gets a file for each batch. Some events are late, and some have no key."""

    def __init__(self, folder):
        self.path, self.batches = folder / "source", 0
        self.path.mkdir()

    def add(self, rows=120):
        numbers = random.Random(self.batches)
        keys = [None, *(f"key {number}" for number in range(30))]
        events = [{"key": numbers.choice(keys), "time": 1000 + 10 * self.batches - numbers.randrange(25), "value": self.batches * rows + row}
                  for row in range(rows)]
        self.write(map(json.dumps, events))
        self.batches += 1

    def write(self, lines):
        staged = self.path.with_name("staged")
        staged.write_text("\n".join(lines))
        staged.rename(self.path / f"{self.batches}.json")

    def events(self, spark, files="*"):
        events = spark.readStream.schema(COLUMNS).json(str(self.path), pathGlobFilter=files)
        return events.withWatermark("time", "5 seconds")


class TopicSource(Source):
    """The same in two partitions of a topic, of whose batches the driver knows that they are small."""

    def __init__(self, bootstrap, topic):
        self.bootstrap, self.topic, self.batches = bootstrap, topic, 0
        create(bootstrap, topic, len(SIDES))

    def write(self, lines):
        """One record, so that all queries see the same batches."""
        producer = Producer({"bootstrap.servers": self.bootstrap})
        producer.produce(self.topic, "\n".join(lines), partition=self.batches % len(SIDES))
        assert producer.flush(60) == 0

    def events(self, spark, files="*"):
        partitions = [number for number, side in enumerate(SIDES) if files in ("*", side)]
        reader = spark.readStream.option("kafka.bootstrap.servers", self.bootstrap)
        records = reader.load(format="kafka", assign=json.dumps({self.topic: partitions}), startingOffsets="earliest")
        lines = records.select(F.explode(F.split(F.col("value").cast("string"), "\n")).alias("line"))
        return lines.select(F.from_json("line", COLUMNS).alias("event")).select("event.*").withWatermark("time", "5 seconds")


class Run:
    """A query that may be restarted on any driver, and its progress so far. It writes to Delta if its mode allows."""

    def __init__(self, folder, source, mode, transform, inputs=("*",)):
        self.folder, self.source, self.mode, self.transform, self.inputs = folder, source, mode, transform, inputs
        self.checkpoint, self.progress = folder / "checkpoint", {}

    def start(self, spark):
        rows = self.transform(*(self.source.events(spark, files) for files in self.inputs)).selectExpr("to_json(struct(*)) AS row")
        writer = rows.writeStream.outputMode(self.mode).option("checkpointLocation", str(self.checkpoint)).queryName(self.folder.name)
        self.spark = spark
        self.query = writer.format("memory").start() if self.mode == "update" else writer.format("delta").start(str(self.folder / "table"))
        return self

    def finish(self):
        self.query.processAllAvailable()
        for report in self.query.recentProgress:
            if report["stateOperators"]:
                operators = [[operator.get(name) for name in COUNTS] for operator in report["stateOperators"]]
                self.progress[report["batchId"]] = (report["numInputRows"], report["eventTime"], report["sink"]["numOutputRows"], operators)

    def rows(self):
        table = self.spark.table(self.folder.name) if self.mode == "update" else self.spark.read.format("delta").load(str(self.folder / "table"))
        return sorted(row.row for row in table.collect())

    def state(self):
        options = {"joinSide": "left"} if self.progress[0][-1][0][0] == "symmetricHashJoin" else {}
        return sorted(map(str, self.spark.read.format("statestore").load(str(self.checkpoint), **options).collect()))


def advance(source, *runs, rows=120):
    source.add(rows)
    for run in runs:
        run.finish()


def assert_equal(run, expected):
    assert run.progress == expected.progress
    assert run.rows() == expected.rows() != []
    assert run.state() == expected.state()


def loaded_shards(cluster):
    return sum(worker.output().count(LOADING) for worker in cluster.workers)


@pytest.fixture
def source(tmp_path):
    return Source(tmp_path)


@pytest.fixture
def alone(start_workers):
    return start_workers(count=0).session()


@pytest.fixture
def spread(three_workers):
    spark, fallbacks = three_workers.session(), three_workers.fallbacks()
    yield spark
    for query in spark.streams.active:
        query.stop()
    assert three_workers.fallbacks() == fallbacks


@pytest.fixture
def explain(capsys):
    return lambda query: query.explain() or capsys.readouterr().out


@pytest.mark.parametrize("name", sample(QUERIES, QUERIES.keys() - {"python", "rollup", "semi_join"}))
def test_rows_progress_and_state_equal_those_of_one_process(name, three_workers, spread, alone, source, tmp_path, explain):
    run, expected = (Run(tmp_path / folder, source, *QUERIES[name]).start(spark) for folder, spark in [("spread", spread), ("alone", alone)])
    before = loaded_shards(three_workers)
    for _ in range(3):
        advance(source, run, expected)

    assert ON_WORKERS in explain(run.query)
    assert "== Batch" not in explain(expected.query)
    assert loaded_shards(three_workers) - before == len(list(run.checkpoint.glob("state/shards/*")))
    assert_equal(run, expected)


@pytest.mark.wide
@pytest.mark.parametrize("family", sorted(FAMILIES))
def test_batches_are_those_recorded_from_apache_spark(family, start_workers):
    cluster = start_workers(count=2, settings={"andiron.query.shared.paths": "/"})
    replay(cluster.session(), cluster.driver, stateful_cases.read(stateful_cases.RECORDED, rf"^{family}\.")[::3])
    assert cluster.plans() > cluster.fallbacks() == 0


def test_workers_come_and_go_and_the_checkpoint_moves_both_ways(start_workers, alone, source, tmp_path, explain):
    cluster = start_workers(count=2, spare=1, settings={"andiron.worker.timeout.ms": 3000})
    names = ["windows", "sessions", "outer_join"]
    runs, expected = ([Run(tmp_path / f"{kind}_{name}", source, *QUERIES[name]).start(alone) for name in names] for kind in ["moved", "alone"])

    def move_to(spark):
        # A restart forgets the watermark of each single stream, so the expected runs restart too.
        for run in runs + expected:
            run.query.stop()
            run.start(spark if run in runs else alone)

    steps = [(lambda: None, False), (lambda: move_to(cluster.session()), True), (cluster.add, True), (cluster.workers[0].kill, True),
             (cluster.workers[1].pause, True), (cluster.workers[1].resume, True), (lambda: [worker.kill() for worker in cluster.running()], False),
             (cluster.start, True), (lambda: move_to(cluster.session()), True), (lambda: move_to(alone), False)]
    for number, (step, is_on_workers) in enumerate(steps):
        step()
        advance(source, *runs, *expected)
        assert [ON_WORKERS in explain(run.query) for run in runs] == [is_on_workers] * len(runs), number

    assert cluster.retries() > 0
    for run, other in zip(runs, expected):
        assert_equal(run, other)


@pytest.mark.parametrize("survivors", [1, 0])
def test_a_batch_in_which_workers_die_counts_once(survivors, start_workers, source, tmp_path):
    cluster, gate = start_workers(count=2), tmp_path / "gate"

    @F.udf("long")
    def held(value):
        if value == 200 and not gate.exists():
            os.mkfifo(gate)
            gate.read_text()
        return value

    run = Run(tmp_path / "run", source, "complete", lambda events: events.groupBy("key").agg(F.sum(held("value")).alias("total")))
    advance(source, run.start(cluster.session()))
    source.add()
    wait_for("the batch to reach the gate", gate.exists)
    with gate.open("w"):
        for worker in cluster.workers[survivors:]:
            worker.kill()
    run.finish()
    advance(source, run)

    assert cluster.retries() > 0 and (cluster.fallbacks() > 0) == (survivors == 0)
    assert [rows for rows, *_ in run.progress.values()] == [120] * 3
    assert sum(json.loads(row)["total"] for row in run.rows()) == sum(range(360))


def test_small_batches_keep_their_plan_and_large_ones_are_grouped_by_pane(start_workers, source, tmp_path, explain):
    """Only the `explain` of a driver with workers shows the plans of a batch."""
    cluster = start_workers(count=1, settings={THRESHOLD: 200_000})
    spark, topic = cluster.session(), TopicSource(cluster.driver.bootstrap, "events")
    spark.range(3).selectExpr("id AS value", "string(id) AS name").write.parquet(str(tmp_path / "names"))
    names = spark.read.parquet(str(tmp_path / "names"))

    run = Run(tmp_path / "kept", topic, "update", lambda events: events.join(names, "value", "left").where("time < now()")).start(spark)
    for _ in range(2):
        advance(topic, run, rows=2)
    assert "InDriver: the batch has few rows" in explain(run.query)
    assert sorted(json.loads(row).get("name", "") for row in run.rows()) == ["", "0", "1", "2"]

    run = Run(tmp_path / "panes", source, "update", lambda events: events.groupBy(F.window("time", "10 seconds", "4 seconds")).count()).start(spark)
    advance(source, run)
    assert "[pane(" in explain(run.query)


def test_small_state_stays_in_the_driver_until_a_large_batch(start_workers, source, tmp_path, explain):
    cluster = start_workers(count=2, settings={THRESHOLD: 200_000})
    run = Run(tmp_path / "run", source, *QUERIES["complete"]).start(cluster.session())
    advance(source, run)
    assert f"in the driver: the state and the batch are below {THRESHOLD}" in explain(run.query)
    assert cluster.plans() == 0

    for rows in [10_000, 120]:
        advance(source, run, rows=rows)
        assert ON_WORKERS in explain(run.query)
    assert sum(json.loads(row)["count"] for row in run.rows()) == 10_240


@pytest.mark.parametrize("name", [name if name in ("windows", "outer_join") else pytest.param(name, marks=pytest.mark.wide) for name in QUERIES])
def test_the_driver_routes_a_small_batch_to_the_shards(name, start_workers, alone, tmp_path, explain):
    cluster = start_workers(count=2, settings={THRESHOLD: 1})
    source = TopicSource(cluster.driver.bootstrap, name)
    source.add()
    sessions = {"spread": cluster.session(), "alone": alone}
    run, expected = (Run(tmp_path / folder, source, *QUERIES[name]).start(spark) for folder, spark in sessions.items())
    run.finish()
    expected.finish()
    for _ in range(5):
        advance(source, run, expected)

    assert ON_WORKERS in explain(run.query) and cluster.fallbacks() == 0
    assert "ShuffleExec" not in explain(run.query)
    assert_equal(run, expected)


def test_a_few_large_rows_are_shuffled_by_the_workers(start_workers, tmp_path, explain):
    def padded(events):
        return events.withColumn("text", F.expr("repeat(string(value), 10000)")).dropDuplicates(["value"]).select("value", F.length("text"))

    cluster = start_workers(count=2, settings={THRESHOLD: 1})
    source = TopicSource(cluster.driver.bootstrap, "padded")
    run = Run(tmp_path / "run", source, "append", padded).start(cluster.session())
    for rows in [1, 1, 1, 120]:
        advance(source, run, rows=rows)
    assert "ShuffleExec" in explain(run.query) and len(run.rows()) == 123
    assert sum(records for records, *_ in run.progress.values()) == 4


def test_state_in_a_checkpoint_that_is_not_shared_stays_in_the_driver(start_workers, source, tmp_path, explain):
    cluster = start_workers(count=1, settings={"andiron.query.shared.paths": source.path})
    run = Run(tmp_path / "run", source, *QUERIES["complete"]).start(cluster.session())
    advance(source, run)
    text = explain(run.query)
    assert "in the driver: the checkpoint is a local path outside andiron.query.shared.paths" in text
    assert text.index("OnWorkers") < text.index("AggregateExec: mode=Partial")
    assert sum(json.loads(row)["count"] for row in run.rows()) == 120


def test_state_stays_with_an_input_that_needs_the_driver(spread, source, tmp_path, explain):
    run = Run(tmp_path / "run", source, "complete", lambda events: events.observe("seen", F.count("*").alias("rows")).groupBy("key").count())
    advance(source, run.start(spread))
    assert "has its state in the driver" in explain(run.query)
    assert sum(json.loads(row)["count"] for row in run.rows()) == run.progress[0][0] == 120


def test_a_large_output_stays_on_workers_and_can_be_read_twice(spread, source, tmp_path, explain):
    spread.conf.set("spark.sql.streaming.noDataMicroBatches.enabled", "false")
    table, checkpoint = str(tmp_path / "table"), tmp_path / "checkpoint"

    def write(rows, _):
        assert glob.glob(f"{checkpoint}/**/*.rows", recursive=True) and "StateOutputScan" in rows._explain_string()
        assert rows.count() == 5000
        rows.write.format("delta").save(table)

    source.add(10_000)
    rows = source.events(spread).selectExpr("value % 5000 AS id", "value", "repeat(string(value), 200) AS text").dropDuplicates(["id"])
    query = rows.writeStream.foreachBatch(write).option("checkpointLocation", str(checkpoint)).start()
    query.processAllAvailable()
    assert ON_WORKERS in explain(query)
    assert query.lastProgress["numInputRows"] == 10_000
    assert spread.read.format("delta").load(table).where("id = value AND text = repeat(string(id), 200)").count() == 5000
    wait_for("the deletion of the output", lambda: not glob.glob(f"{checkpoint}/**/*.rows", recursive=True))


def test_shards_on_an_object_store_are_loaded_and_pruned(spread, minio, source, explain):
    for name, value in {**minio.hadoop_keys(), "spark.sql.streaming.minBatchesToRetain": "1"}.items():
        spread.conf.set(name, value)
    root = f"s3a://{minio.BUCKET}/shards"
    rows = source.events(spread).selectExpr("value % 300 AS id", "repeat('x', 20000) AS text").dropDuplicates(["id"])
    for _ in range(3):
        source.add()
        query = rows.writeStream.format("delta").trigger(once=True).start(f"{root}/table", checkpointLocation=f"{root}/checkpoint")
        query.awaitTermination()
        text = explain(query)
        assert ON_WORKERS in text and minio.SECRET_KEY not in text

    assert sorted(row.id for row in spread.read.format("delta").load(f"{root}/table").select("id").collect()) == list(range(300))
    assert {key.rpartition("/")[2][0] for key in minio.keys("shards/checkpoint/state/")} == {"2", "3"}


def test_the_actions_of_foreach_batch_read_the_source_on_workers(spread, source, explain):
    def check(rows, _):
        plan = rows._explain_string()
        assert plan.index("OnWorkers") < plan.index("FileScan") and len(rows.collect()) == 120

    source.add()
    query = source.events(spread).writeStream.foreachBatch(check).start()
    query.processAllAvailable()
    assert "Rows for the sink\nOnWorkers" in explain(query)
    assert query.lastProgress["numInputRows"] == 120


@pytest.mark.wide
def test_shards_spill_within_the_memory_of_their_worker(start_workers, source, tmp_path):
    cluster = start_workers(count=1, worker_settings={"andiron.query.memory.bytes": 64 << 20})
    keys = source.events(cluster.session()).selectExpr("lpad(value % 24000, 2000, 'x') AS key").distinct()
    query = keys.writeStream.format("noop").option("checkpointLocation", str(tmp_path / "checkpoint")).start()
    for _ in range(13):
        source.add(2000)
        query.processAllAvailable()

    state = query.lastProgress["stateOperators"][0]
    assert state["numRowsTotal"] == 24_000 and state["customMetrics"]["spilledBytes"] > 0


@pytest.mark.parametrize("has_state", [False, True])
def test_one_of_two_drivers_on_a_checkpoint_is_stopped(has_state, three_workers, spread, start_workers, tmp_path):
    other = start_workers(count=1)
    kafka = {"kafka.bootstrap.servers": three_workers.driver.bootstrap}
    topic, table = f"two-drivers-{has_state}", str(tmp_path / "table")

    def produce(start):
        spread.range(start, start + 50).selectExpr("string(id) AS value").write.format("kafka").options(**kafka, topic=topic).save()

    def start(spark):
        rows = spark.readStream.format("kafka").load(**kafka, subscribe=topic, startingOffsets="earliest").selectExpr("int(string(value)) AS id")
        query = (rows.distinct() if has_state else rows).writeStream.format("delta").start(table, checkpointLocation=str(tmp_path / "checkpoint"))
        query.processAllAvailable()
        return query

    produce(0)
    queries = [start(spread), start(other.session())]
    produce(50)
    wait_for("a driver to stop", lambda: not all(query.isActive for query in queries))
    stopped, survivor = sorted(queries, key=lambda query: query.isActive)
    assert "CONCURRENT_STREAM_LOG_UPDATE" in str(stopped.exception())

    produce(100)
    survivor.processAllAvailable()
    assert sorted(row.id for row in spread.read.format("delta").load(table).collect()) == list(range(150))
