"""The shapes with state in Python: the family `groups` for applyInPandasWithState, and `processors` for transformWithState of PySpark 4."""

from __future__ import annotations

import datetime
import decimal
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pandas
from pyspark import Row, cloudpickle
from stateful_shapes import Frame, Query, Shape, counts, define, marked, table, window

# Workers cannot import this module.
cloudpickle.register_pickle_by_value(sys.modules[__name__])

ORIGIN_MS = 1_577_836_800_000
ROCKSDB = {"spark.sql.streaming.stateStore.providerClass": "org.apache.spark.sql.execution.streaming.state.RocksDBStateStoreProvider"}
SMALL_BATCHES = {"spark.sql.execution.arrow.maxRecordsPerBatch": "2"}
TWO_STEPS = "a1=1 b2=2 a3=3; a20=4 b20=5"
RESTARTED = "a1=1 b2=2 a3=3; restart a20=4 b20=5"
WITH_NULL = "a1=1 _2=2; restart b3=3 c3=4; a4=4"
RICH = "d date, t timestamp, n decimal(5, 2), l array<int>, m map<string, long>, s struct<x: double>, b binary"


def note(key: Any, *words: Any) -> pandas.DataFrame:
    return pandas.DataFrame({"k": [str(key[0])], "note": [" ".join(map(str, words)).replace(" ", "_")]})


def rich(count: int) -> tuple[Any, ...]:
    time = datetime.datetime(2020, 1, 1, 12, 0, count % 60)
    return time.date(), time, decimal.Decimal("1.005") * count, [count, None], {"a": count}, (count / 2,), bytearray(b"x")


def shown(values: Any) -> Any:
    """PySpark 3.5 has bytearray where 4 has bytes."""
    return values and (*values[:-1], bytes(values[-1]))


def later(query: Query, settings: dict[str, str]) -> Shape:
    """What runs after a restart."""
    return Shape("", query, "update", settings, None, False)


def grouped(function: Callable[..., Any], timeout: str = "NoTimeout", mode: str = "update", state: str = "n long", keys: str = "k") -> Query:
    return lambda e: marked(e).groupBy(*keys).applyInPandasWithState(function, "k string, note string", state, mode, timeout)


def example(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    if state.hasTimedOut:
        yield note(key, "timeout", *state.get)
        state.remove()
        return
    count = (state.getOption or (0,))[0] + sum(map(len, frames))
    state.update((count,))
    state.setTimeoutTimestamp(max(state.getCurrentWatermarkMs(), ORIGIN_MS) + 10_000)
    yield note(key, count)


def running_sum(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    total = (state.getOption or (0,))[0] + sum(int(frame.v.sum()) for frame in frames)
    state.update((total,))
    yield note(key, *key[1:], total, state.getCurrentWatermarkMs() - ORIGIN_MS)


def by_value(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    """Each combination of a change of the state and a timeout, chosen by the rows or by the state."""
    rows = pandas.concat(list(frames))
    choice = (state.getOption or (0,))[0] + 3 if state.hasTimedOut else int(rows.v.sum())
    yield note(key, state.hasTimedOut, state.getOption, len(rows), *rows.columns)
    if choice % 3 == 1:
        state.update((choice,))
    elif choice % 3 == 2:
        state.remove()
    if choice % 4 < 2:
        state.setTimeoutTimestamp(max(state.getCurrentWatermarkMs(), ORIGIN_MS) + choice * 500)


def rich_state(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    yield note(key, shown(state.getOption))
    state.update(rich(sum(map(len, frames))))


def wrong_types(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    yield note(key, state.getOption)
    state.update((1.5, 2, 3))


def unread(key: Any, frames: Iterator[Any], state: Any) -> Iterator[Any]:
    state.update(((state.getOption or (0,))[0] + 1,))
    return iter([note(key, *state.get)] * (state.get[0] % 3))


define("groups.19_example", "U", grouped(example, "EventTimeTimeout"), steps="a4 a5 b8; b18 a3; c43")
define("groups.timeouts", "U", grouped(example, "EventTimeTimeout"))
define("groups.sum", "U", grouped(running_sum))
define("groups.two_keys", "A", grouped(running_sum, mode="append", keys="ks"))
define("groups.small_batches", "U", grouped(running_sum), SMALL_BATCHES)
define("groups.unread", "U", grouped(unread), SMALL_BATCHES)
define("groups.by_value", "U", grouped(by_value, "EventTimeTimeout"))
define("groups.rich_state", "U", grouped(rich_state, state=RICH))
define("groups.wrong_types", "U", grouped(wrong_types, state="a long, b double, c string"), steps=TWO_STEPS)
define("groups.after_duplicates", "A", lambda e: grouped(unread, mode="append")(e.dropDuplicates(["k", "v"])))
define("groups.before_aggregation", "UC", lambda e: counts(grouped(unread, mode="append")(e), "k"))
define("groups.other_state", "U", grouped(unread), steps=RESTARTED, changed=later(grouped(unread, state="n int"), {}))

for name, modes, query in [
    ("mode", "A", grouped(unread)),
    ("append", "U", grouped(unread, mode="append")),
    ("with_aggregation", "U", lambda e: counts(grouped(unread)(e), "k")),
    ("after_aggregation", "U", lambda e: counts(e, "k").groupBy("k").applyInPandasWithState(unread, "k string", "n long", "append", "NoTimeout")),
    ("no_watermark", "U", lambda e: e.groupBy("k").applyInPandasWithState(example, "k string", "n long", "update", "EventTimeTimeout")),
    ("twice", "U", lambda e: grouped(unread)(e).union(grouped(unread)(e))),
    ("late_rows", "U", lambda e: counts(grouped(example, "EventTimeTimeout", "append")(e), "k")),
]:
    define(f"groups.refused_{name}", modes, query, steps=TWO_STEPS)


class Processor:
    """It gets DataFrames or rows, and answers in kind."""

    def __init__(self, uses_pandas: bool = True) -> None:
        self.uses_pandas = uses_pandas

    def init(self, handle: Any) -> None:
        self.handle = handle
        self.count = handle.getValueState("count", "n long")

    def values(self, rows: Iterator[Any]) -> list[int]:
        values = [value for frame in rows for value in frame.v] if self.uses_pandas else [row.v for row in rows]
        return sorted(int(value) for value in values if not pandas.isna(value))

    def note(self, key: Any, *words: Any) -> Any:
        frame = note(key, *words)
        return frame if self.uses_pandas else Row(k=frame.k[0], note=frame.note[0])

    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        self.count.update(((self.count.get() or (0,))[0] + sum(self.values(rows)),))
        yield self.note(key, *key[1:], *self.count.get())

    def handleExpiredTimer(self, key: Any, timerValues: Any, expiredTimerInfo: Any) -> Iterator[Any]:
        yield self.note(key, "timer", expiredTimerInfo.getExpiryTimeInMs() - ORIGIN_MS, repr(key), self.count.get())

    def handleInitialState(self, key: Any, initialState: Any, timerValues: Any) -> None:
        names = list(initialState.name) if self.uses_pandas else [initialState.name]
        self.count.update(((self.count.get() or (0,))[0] + 100 * len(names),))

    def close(self) -> None:
        pass


class Example(Processor):
    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        self.handle.registerTimer(ORIGIN_MS + 10_000)
        self.handle.registerTimer(ORIGIN_MS + 20_000)
        return super().handleInputRows(key, rows, timerValues)


class Timers(Processor):
    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        now = max(timerValues.getCurrentWatermarkInMs(), ORIGIN_MS)
        for value in self.values(rows):
            (self.handle.registerTimer if value % 3 else self.handle.deleteTimer)(now + (value // 2 - 1) * 2000)
        yield self.note(key, now - ORIGIN_MS, sorted(timer - ORIGIN_MS for timer in self.handle.listTimers()))

    def handleExpiredTimer(self, key: Any, timerValues: Any, expiredTimerInfo: Any) -> Iterator[Any]:
        due = expiredTimerInfo.getExpiryTimeInMs()
        if due % 3000 == 0:
            self.handle.registerTimer(due + 1000)
        return super().handleExpiredTimer(key, timerValues, expiredTimerInfo)


class Variables(Processor):
    def init(self, handle: Any) -> None:
        super().init(handle)
        self.list, self.map = handle.getListState("list", "v int"), handle.getMapState("map", "v int", "n long, s string")

    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        for value in self.values(rows):
            [self.count.clear, self.list.clear, self.map.clear, lambda: self.list.put([(1,), (2,)]), lambda: self.list.appendList([(3,), (4,)]),
             lambda: self.map.removeKey((1,)), *[lambda: None] * 4][value]()
            if value % 2:
                self.list.appendValue((value,))
            if value > 5:
                self.count.update((value,))
                self.map.updateValue((value % 3,), (value, "x"))
        found = self.map.getValue((1,)), self.map.containsKey((2,)), sorted(self.map.iterator()), sorted(self.map.keys()), sorted(self.map.values())
        yield self.note(key, self.count.exists(), self.count.get(), self.list.exists(), list(self.list.get()), self.map.exists(), *found)


class RichState(Processor):
    def init(self, handle: Any) -> None:
        self.rich, self.wrong = handle.getValueState("rich", RICH), handle.getValueState("wrong", "a long, b double, c string")

    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        self.wrong.update((1.5, 2, 3))
        yield self.note(key, shown(self.rich.get()), self.wrong.get())
        self.rich.update(rich(len(self.values(rows))))


class Columns(Processor):
    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        first = next(rows)
        yield self.note(key, *(first.columns if self.uses_pandas else first.__fields__), timerValues.getCurrentWatermarkInMs())


class Renamed(Processor):
    def init(self, handle: Any) -> None:
        handle.deleteIfExists("count")
        self.count = handle.getValueState("other", "n long")


class Times(Processor):
    def handleInputRows(self, key: Any, rows: Iterator[Any], timerValues: Any) -> Iterator[Any]:
        yield pandas.DataFrame({"k": key[0], "u": pandas.concat(list(rows)).t.dropna()})


def processed(processor: Processor, time: str = "None", keys: str = "k", mode: str = "Update", has_initial_state: bool = False) -> Query:
    def query(events: Frame) -> Frame:
        groups = marked(events).groupBy(*keys)
        transform = groups.transformWithStateInPandas if processor.uses_pandas else groups.transformWithState
        return transform(processor, "k string, note string", mode, time, table(events).groupBy("k") if has_initial_state else None)

    return query


def windows_of_results(events: Frame) -> Frame:
    results = marked(events).groupBy("k").transformWithStateInPandas(Times(), "k string, u timestamp", "Append", "EventTime", eventTimeColumnName="u")
    return counts(results, window(5, "u"))


define("processors.20_example", "U", processed(Example(), "EventTime"), ROCKSDB, "a4 a5; b18 a0; c43")
for kind, uses_pandas in [("pandas", True), ("rows", False)]:
    define(f"processors.{kind}_timers", "U", processed(Timers(uses_pandas), "EventTime"), ROCKSDB)
    define(f"processors.{kind}_variables", "U", processed(Variables(uses_pandas)), ROCKSDB)
    define(f"processors.{kind}_initial", "U", processed(Processor(uses_pandas), has_initial_state=True), ROCKSDB, WITH_NULL)
    define(f"processors.{kind}_columns", "U", processed(Columns(uses_pandas)), ROCKSDB, TWO_STEPS)
define("processors.two_keys", "A", processed(Processor(), keys="ks", mode="Append"), {**ROCKSDB, **SMALL_BATCHES})
define("processors.rich_state", "U", processed(RichState()), ROCKSDB, TWO_STEPS)
define("processors.windows", "A", windows_of_results, ROCKSDB)
define("processors.renamed", "U", processed(Processor()), ROCKSDB, RESTARTED, changed=later(processed(Renamed()), ROCKSDB))
