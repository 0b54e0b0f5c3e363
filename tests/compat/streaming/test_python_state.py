"""State in Python across crashes, in processing time, and after changes. test_stateful.py compares its batches with Spark's."""
import contextlib
import decimal
import os
import pathlib
import pickle
import shutil
import signal
import sys
import time

import pandas as pd
import pytest
import stateful_cases
from deltalake import DeltaTable
from event_streams import ORIGIN, send, stream
from load import create
from pyspark import cloudpickle
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from pyspark_programs import since
from server import free_port
from stateful_python import RICH, Example, Processor, example, note, rich, shown

pytestmark = pytest.mark.spark

cloudpickle.register_pickle_by_value(sys.modules[__name__])
NOTES = "k string, note string"


class Trap:
    """Kills a process in the first call of each batch. Each batch of the examples has its own watermark or its own kind of calls."""

    def __init__(self, folder, victim):
        self.folder, self.victim = folder, victim

    def spring(self, *batch):
        with contextlib.suppress(FileExistsError):
            (self.folder / f"sprung-{batch}").touch(exist_ok=False)
            if self.victim == "server":
                os.kill(int((self.folder / "pid").read_text()), signal.SIGKILL)
            os.kill(os.getpid(), signal.SIGKILL)


def trapped_function(groups, trap):
    def function(key, frames, state):
        yield from example(key, frames, state)
        trap.spring(state.getCurrentWatermarkMs(), state.hasTimedOut)

    return groups.applyInPandasWithState(function, NOTES, "n long", "append", "EventTimeTimeout")


def trapped_processor(groups, trap):
    class Trapped(Example):
        def handleInputRows(self, key, rows, timerValues):
            yield from super().handleInputRows(key, rows, timerValues)
            trap.spring(timerValues.getCurrentWatermarkInMs(), False)

        def handleExpiredTimer(self, key, timerValues, expiredTimerInfo):
            yield from super().handleExpiredTimer(key, timerValues, expiredTimerInfo)
            trap.spring(timerValues.getCurrentWatermarkInMs(), True)

    return groups.transformWithStateInPandas(Trapped(), NOTES, "Append", "EventTime")


@pytest.mark.parametrize(("name", "trapped", "victim"), [
    ("groups.19", trapped_function, "worker"),
    pytest.param("groups.19", trapped_function, "server", marks=pytest.mark.wide),
    pytest.param("processors.20", trapped_processor, "worker", marks=[since(4, 1), pytest.mark.wide]),
    pytest.param("processors.20", trapped_processor, "server", marks=since(4, 1))])
def test_a_kill_in_every_batch_leaves_sparks_rows(start, tmp_path, name, trapped, victim):
    [case] = stateful_cases.read(stateful_cases.RECORDED, f"^{name}_example")
    andiron = start(kafka_port=free_port(), connect_port=free_port())
    create(andiron.bootstrap, "events", 1)

    def run(last_batch):
        (tmp_path / "pid").write_text(str(andiron.process.pid))
        spark = SparkSession.builder.remote(andiron.remote).create()
        events = stream(spark, andiron.bootstrap, "events", 100).selectExpr("char(k) AS k", "t", "1 AS v").withWatermark("t", "3 seconds")
        writer = trapped(events.groupBy("k"), Trap(tmp_path, victim)).writeStream.format("delta").trigger(availableNow=True)
        query = writer.start(str(tmp_path / "table"), checkpointLocation=str(tmp_path / "checkpoint"))
        # The client would wait for a dead server to come back.
        deadline = time.monotonic() + 60
        while len(list(tmp_path.glob("sprung*"))) == kills and not (tmp_path / "checkpoint/commits" / last_batch).exists():
            assert time.monotonic() < deadline, query.exception()
            time.sleep(0.02)
        return spark, query

    kills = 0
    for step, lines in zip(case.steps, case.answer):
        send(andiron.bootstrap, "events", [{"k": ord(event[0]), "t": ORIGIN + int(event[1:])} for event in step.split()])
        while True:
            spark, query = run(lines[-1].split()[0])
            if len(list(tmp_path.glob("sprung*"))) == kills:
                break
            kills += 1
            if victim == "server":
                andiron.process.wait(60)
                andiron.start()
            else:
                with pytest.raises(PySparkException, match="Python worker exited unexpectedly"):
                    query.awaitTermination()
            spark.stop()

        query.awaitTermination()
        assert stateful_cases.show_operator(query.lastProgress["stateOperators"][0]) == lines[-1].split(" | ")[-1]
        spark.stop()

    rows = DeltaTable(str(tmp_path / "table")).to_pyarrow_table().to_pylist()
    expected = [row for lines in case.answer for line in lines for row in line.split(" | ")[2].split()]
    assert sorted(f"{row['k']},{row['note']}" for row in rows) == sorted(expected) and kills == 5


class Notes:
    """A query from a new topic into memory."""

    def __init__(self, spark, andiron, name):
        self.spark, self.bootstrap, self.name = spark, andiron.bootstrap, name
        create(self.bootstrap, name, 1)
        self.groups = stream(spark, self.bootstrap, name, 100).groupBy("k")

    def start(self, frame, *keys):
        """The keys are sent first, so that the first batch has them."""
        send(self.bootstrap, self.name, [{"k": key} for key in keys])
        self.query = frame.writeStream.outputMode("update").format("memory").queryName(self.name).start()

    def become(self, expected):
        deadline = time.monotonic() + 60
        while (found := sorted(map(tuple, self.spark.table(self.name).collect()))) != expected:
            assert time.monotonic() < deadline and self.query.isActive, (found, self.query.exception())
            time.sleep(0.02)
        self.query.processAllAvailable()


def test_a_timeout_in_processing_time_fires_without_data_and_an_idle_query_runs_no_batches(spark, andiron):
    def function(key, frames, state):
        if state.hasTimedOut:
            yield note(key, "waited", state.getCurrentProcessingTimeMs() > state.get[0] + 300)
            state.remove()
        else:
            state.update((state.getCurrentProcessingTimeMs(),))
            state.setTimeoutDuration(300)

    notes = Notes(spark, andiron, "timeouts")
    notes.start(notes.groups.applyInPandasWithState(function, NOTES, "since long", "update", "ProcessingTimeTimeout"), 1, 2)
    notes.become([("1", "waited_True"), ("2", "waited_True")])
    assert [report["stateOperators"][0]["numRowsTotal"] for report in notes.query.recentProgress if report["stateOperators"]] == [2, 0]
    notes.query.stop()


@since(4, 1)
def test_values_expire_and_timers_fire_in_processing_time(spark, andiron):
    class Expiring(Processor):
        def init(self, handle):
            self.handle = handle
            self.short, self.long = handle.getValueState("short", "n int", 200), handle.getValueState("long", "n int", 3_600_000)
            self.list, self.map = handle.getListState("list", "n int", 200), handle.getMapState("map", "k int", "n int", 200)

        def handleInputRows(self, key, rows, timerValues):
            self.short.update((1,)), self.long.update((2,)), self.list.appendValue((3,)), self.map.updateValue((4,), (5,))
            self.handle.registerTimer(timerValues.getCurrentProcessingTimeInMs() + 400)
            return self.handleExpiredTimer(key)

        def handleExpiredTimer(self, key, **_):
            yield self.note(key, self.short.get(), self.long.get(), list(self.list.get()), list(self.map.keys()))

    notes = Notes(spark, andiron, "expiring")
    notes.start(notes.groups.transformWithStateInPandas(Expiring(), NOTES, "Update", "ProcessingTime"), 1)
    notes.become([("1", "(1,)_(2,)_[(3,)]_[(4,)]"), ("1", "None_(2,)_[]_[]")])
    states = [report["stateOperators"][0] for report in notes.query.recentProgress if report["stateOperators"]]
    assert (states[0]["numRowsTotal"], states[-1]["numRowsTotal"]) == (4, 1)
    assert sum(state["customMetrics"]["numValuesRemovedDueToTTLExpiry"] for state in states) == 3
    notes.query.stop()


class Declaring(Processor):
    def __init__(self, declare):
        super().__init__()
        self.declare = declare

    def init(self, handle):
        self.count = self.declare(handle)

    def values(self, rows):
        return [1]


@since(4, 1)
def test_a_refused_change_leaves_the_state_usable(spark, andiron, tmp_path):
    notes = Notes(spark, andiron, "changes")

    def run(declare, time_mode="None"):
        send(andiron.bootstrap, "changes", [{"k": 1}])
        frame = notes.groups.transformWithStateInPandas(Declaring(declare), NOTES, "Append", time_mode)
        writer = frame.writeStream.format("json").trigger(availableNow=True)
        writer.start(str(tmp_path / "rows"), checkpointLocation=str(tmp_path / "c")).awaitTermination()

    def usual(handle):
        return handle.getValueState("count", "n long")

    run(usual)
    for declare, error in [
        (lambda handle: handle.getValueState("count", "n string"), "STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE"),
        (lambda handle: handle.getListState("count", "n long"), "STATE_STORE_INVALID_VARIABLE_TYPE_CHANGE"),
        (lambda handle: [usual(handle), usual(handle)], "DUPLICATE_STATE_VARIABLE_DEFINED"),
        (lambda handle: handle.getValueState("count", "n long", 5), "INCORRECT_TIME_MODE_TO_ASSIGN_TTL"),
        (lambda handle: handle.getValueState("count", "n lonng"), "lonng"),
        (lambda handle: handle.registerTimer(1), "INVALID_TIME_MODE"),
    ]:
        with pytest.raises(PySparkException, match=f"(?i){error}"):
            run(declare)
    with pytest.raises(PySparkException, match="changing the time mode"):
        run(usual, "ProcessingTime")

    # The batch that failed runs again, and then one with all later rows.
    run(lambda handle: [handle.getListState("added", "s string"), usual(handle)][1])
    assert sorted(row.note for row in spark.read.json(str(tmp_path / "rows")).collect()) == ["1", "2", "3"]
    assert spark.read.format("statestore").load(str(tmp_path / "c"), stateVarName="count").first().value.n == 3


class Remembering(Processor):
    def init(self, handle):
        self.handle = handle
        self.count, self.rich = handle.getValueState("count", "n long"), handle.getListState("rich", RICH)
        self.map = handle.getMapState("map", "k string", "n int")

    def handleInputRows(self, key, rows, timerValues):
        yield self.note(key, self.count.get(), *map(shown, self.rich.get()), *self.map.iterator(), *self.handle.listTimers())
        self.count.update((1,)), self.rich.appendValue(rich(2)), self.map.updateValue(("a",), (3,)), self.handle.registerTimer(4 * 10**12)


@since(4, 1)
def test_the_stored_state_of_a_processor_opens(spark, andiron, tmp_path):
    """The checkpoint has one batch of this query, in format 1. It never changes."""
    shutil.copytree(pathlib.Path(__file__).with_name("checkpoints") / "processor", tmp_path, dirs_exist_ok=True)
    notes = Notes(spark, andiron, "stored")
    send(andiron.bootstrap, "stored", [{"k": 1}, {"k": 1}])
    frame = notes.groups.transformWithStateInPandas(Remembering(), NOTES, "Append", "ProcessingTime")
    writer = frame.writeStream.format("delta").trigger(availableNow=True)
    writer.start(str(tmp_path / "rows"), checkpointLocation=str(tmp_path)).awaitTermination()

    [row] = spark.read.format("delta").load(str(tmp_path / "rows")).collect()
    assert row.note.startswith("(1,)_(datetime.date(2020,_1,_1),_datetime.datetime(")
    assert row.note.endswith("Decimal('2.01'),_[2,_None],_{'a':_2},_Row(x=1.0),_b'x')_(('a',),_(3,))_4000000000000")


@since(4, 1)
def test_a_result_behind_the_watermark_fails_the_query(spark, andiron):
    class Early(Processor):
        def handleInputRows(self, key, rows, timerValues):
            yield pd.DataFrame({"u": [pd.Timestamp("2001-01-01")]})

    create(andiron.bootstrap, "early", 1)
    send(andiron.bootstrap, "early", [{"k": 1, "t": ORIGIN + second} for second in range(3)])
    groups = stream(spark, andiron.bootstrap, "early", 1).withWatermark("t", "1 second").groupBy("k")
    frame = groups.transformWithStateInPandas(Early(), "u timestamp", "Append", "EventTime", eventTimeColumnName="u")
    with pytest.raises(PySparkException, match="EMITTING_ROWS_OLDER_THAN_WATERMARK_NOT_ALLOWED"):
        frame.writeStream.format("noop").trigger(availableNow=True).start().awaitTermination()


def test_stored_state_cannot_refer_to_a_function(spark):
    def load(stored):
        from andiron_worker.variables import KeyState

        return repr(KeyState.load(stored).timers)

    def loaded(timer):
        return spark.range(1).select(F.udf(load)(F.lit(pickle.dumps(({timer}, {}))))).first()[0]

    assert loaded(decimal.Decimal(1)) == "{Decimal('1')}"
    with pytest.raises(PySparkException, match="the stored state refers to builtins.len"):
        loaded(len)


def test_the_state_of_groups_can_be_read(spark, andiron, tmp_path):
    create(andiron.bootstrap, "read", 1)
    send(andiron.bootstrap, "read", [{"k": 1, "t": ORIGIN}])
    events = stream(spark, andiron.bootstrap, "read", 10).withWatermark("t", "1 second")
    frame = events.groupBy("k").applyInPandasWithState(example, NOTES, "n long", "update", "EventTimeTimeout")
    frame.writeStream.outputMode("update").format("noop").trigger(availableNow=True).start(checkpointLocation=str(tmp_path)).awaitTermination()

    [row] = spark.read.format("statestore").load(str(tmp_path)).collect()
    assert row.asDict(True) == {"key": {"k": 1}, "value": {"groupState": {"n": 1}, "timeoutTimestamp": ORIGIN * 1000 + 10_000}, "partition_id": 0}


def test_groups_that_span_batches_keep_their_rows_in_order(spark, andiron):
    def function(key, frames, state):
        ids = pd.concat(list(frames)).id
        yield note(key, len(ids), ids.is_monotonic_increasing)

    notes = Notes(spark, andiron, "large")
    send(andiron.bootstrap, "large", [{"k": number % 2, "id": number} for number in range(30_000)])
    groups = stream(spark, andiron.bootstrap, "large", 30_000).groupBy("k")
    notes.start(groups.applyInPandasWithState(function, NOTES, "n int", "update", "NoTimeout"))
    notes.become([("0", "15000_True"), ("1", "15000_True")])
    notes.query.stop()


def test_a_batch_query_is_refused(spark):
    with pytest.raises(PySparkException, match="applyInPandasWithState is unsupported in batch query"):
        spark.range(1).groupBy("id").applyInPandasWithState(example, NOTES, "n long", "update", "NoTimeout").collect()
