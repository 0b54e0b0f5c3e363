"""What the JVM does for `transformWithState`: the handle, the timers, and the order of the calls of a `StatefulProcessor`.

PySpark converts the rows and the results. A batch has up to three runs: the initial state, the rows, and the keys with expired timers or
values. Their input is that of `group_state.py`. The state of a key is loaded and stored as a whole.
"""

from __future__ import annotations

import itertools
import operator
import pickle
from collections.abc import Iterable, Iterator
from typing import Any

import numpy
import pyarrow as pa
from pyspark import cloudpickle, worker
from pyspark.sql.types import Row, StructType

from andiron_worker import evolution, pickled
from andiron_worker.call import WITHOUT_INITIAL_STATE
from andiron_worker.channel import Channel, Run
from andiron_worker.function import Function, Wrapped
from andiron_worker.modes import emitter_of_fields
from andiron_worker.v3_5 import arrow_stream
from andiron_worker.variables import KeyState, ListState, MapState, RowType, Scope, ValueState, Variable

# How many changed states are collected before they are converted to Arrow.
CHANGES_MAX = 256


def processor(function: Function, run: Run) -> dict[str, Any] | None:
    """The last run of a batch returns the declared variables and the counts for the progress."""
    function.kept = function.kept or Driver(function, run, run.parameters)
    driver = function.kept
    driver.run_phase(run, run.parameters["phase"], run.batches())
    if driver.phase != "expired":
        return None
    driver.processor.close()
    return {**driver.scope.counts, "total": sum(variable["rows"] for variable in driver.variables.values()), "variables": driver.handle.variables}


class Handle:
    """Has the methods of PySpark's `StatefulProcessorHandle`."""

    def __init__(self, scope: Scope, function: Function, channel: Channel, stored: dict[str, Any] | None) -> None:
        self._scope, self._time_mode, self._channel, self._binary = scope, function.call.mode["time"], channel, function.protocol.binary()
        self._evolves = function.call.settings.get("spark.sql.streaming.stateStore.encodingFormat", "").lower() == "avro"
        # `by_name` has the id, the kind, the types, the schemas and the number of rows of each variable, and in `earlier` the ids and
        # schemas that it had before its schema changed. No id is used again.
        self.variables = stored or {"last_id": 0, "by_name": {}}
        self.is_initialized = False
        self._declared: set[str] = set()

    def getValueState(self, stateName: str, schema: Any, ttlDurationMs: int | None = None) -> Variable:
        return self._declare(ValueState, stateName, ttlDurationMs, schema)

    def getListState(self, stateName: str, schema: Any, ttlDurationMs: int | None = None) -> Variable:
        return self._declare(ListState, stateName, ttlDurationMs, schema)

    def getMapState(self, stateName: str, userKeySchema: Any, valueSchema: Any, ttlDurationMs: int | None = None) -> Variable:
        return self._declare(MapState, stateName, ttlDurationMs, userKeySchema, valueSchema)

    def deleteIfExists(self, stateName: str) -> None:
        self._check_initializing("delete_if_exists")
        if deleted := self.variables["by_name"].pop(stateName, None):
            self._scope.deleted.add(deleted["id"])
            self._scope.counts["numDeletedStateVars"] += 1

    def registerTimer(self, expiryTimestampMs: int) -> None:
        self._timers("register_timer").add(operator.index(expiryTimestampMs))
        self._scope.counts["numRegisteredTimers"] += 1

    def deleteTimer(self, expiryTimestampMs: int) -> None:
        self._timers("delete_timer").discard(expiryTimestampMs)
        self._scope.counts["numDeletedTimers"] += 1

    def listTimers(self) -> Iterator[int]:
        return iter(sorted(self._timers("list_timers")))

    def _timers(self, operation: str) -> set[int]:
        if self._time_mode == "None":
            raise RuntimeError("[STATEFUL_PROCESSOR_CANNOT_PERFORM_OPERATION_WITH_INVALID_TIME_MODE] Failed to perform stateful processor "
                               f"operation={operation} with invalid timeMode=NoTime")
        return self._scope.key_state("timers").timers

    def _check_initializing(self, operation: str) -> None:
        if self.is_initialized:
            raise RuntimeError("[STATEFUL_PROCESSOR_CANNOT_PERFORM_OPERATION_WITH_INVALID_HANDLE_STATE] Failed to perform stateful processor "
                               f"operation={operation} with invalid handle state=INITIALIZED.")

    def _declare(self, kind: type[Variable], name: str, ttl_ms: int | None, *schemas: Any) -> Variable:
        self._check_initializing(f"get_{kind.__name__[:-5].lower()}_state")
        if name in self._declared:
            raise RuntimeError(f"[STATEFUL_PROCESSOR_DUPLICATE_STATE_VARIABLE_DEFINED] State variable with name {name} has already been defined.")
        if ttl_ms and self._time_mode != "ProcessingTime":
            raise RuntimeError(f"[STATEFUL_PROCESSOR_INCORRECT_TIME_MODE_TO_ASSIGN_TTL] Cannot use TTL for state={name} in "
                               f"timeMode={self._time_mode}, use TimeMode.ProcessingTime() instead.")
        if ttl_ms and ttl_ms < 0:
            raise RuntimeError(f"[STATEFUL_PROCESSOR_TTL_DURATION_MUST_BE_POSITIVE] TTL duration must be greater than zero for state={name}.")

        types = [RowType(*self._channel.parse_schema(schema if isinstance(schema, str) else schema.json()), self._binary) for schema in schemas]
        stored = self._stored(name, kind.__name__, [of.spark for of in types])
        stored["has_ttl"] = bool(ttl_ms)
        self._declared.add(name)
        self._scope.counts[f"num{kind.__name__}{'WithTTL' if ttl_ms else ''}Vars"] += 1
        return kind(self._scope, name, stored["id"], ttl_ms, types)

    def _stored(self, name: str, kind: str, schemas: list[StructType]) -> dict[str, Any]:
        """Adds a variable, or checks that it is what an earlier batch declared."""
        types = [[field.dataType.simpleString() for field in schema] for schema in schemas]
        if name not in self.variables["by_name"]:
            self.variables["last_id"] += 1
            self.variables["by_name"][name] = {"id": self.variables["last_id"], "kind": kind, "types": types, "rows": 0}

        stored = self.variables["by_name"][name]
        if stored["kind"] != kind:
            raise RuntimeError(f"[STATE_STORE_INVALID_VARIABLE_TYPE_CHANGE] Cannot change {name} to {kind} from {stored['kind']} between "
                               "query restarts. Please set it to the old type, or restart with a new checkpoint directory.")
        texts = [schema.json() for schema in schemas]
        if self._evolves and stored.get("schemas", texts)[-1] != texts[-1] and stored["types"][:-1] == types[:-1]:
            self.variables["last_id"] += 1
            stored.setdefault("earlier", []).append([stored["id"], stored["schemas"][-1]])
            stored.update(id=self.variables["last_id"], types=types)
        stored["schemas"] = texts
        if stored["types"] != types:
            raise RuntimeError(f"[STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE] The state variable {name} has the types {stored['types']} in the "
                               f"checkpoint, and {types} in the query.")
        return stored


class Driver:
    """A processor in one micro-batch."""

    def __init__(self, function: Function, run: Run, parameters: dict[str, Any]) -> None:
        from pyspark.sql.streaming.stateful_processor import TimerValues

        method, return_type = pickle.loads(function.protocol.command)
        self.processor = method.__self__._stateful_processor
        # PySpark calls `call` in place of its own method, with the driver in place of its client of the JVM's state server.
        function.protocol.command = cloudpickle.dumps((Driver.call, return_type))
        function.call.eval_type = WITHOUT_INITIAL_STATE.get(function.call.eval_type, function.call.eval_type)

        self.function, self.run, self.keys = function, run, function.call.mode["keys"]
        time_mode, batch_ms, watermark_ms = function.call.mode["time"], parameters["batch_ms"], parameters["watermark_ms"]
        self.now_ms = watermark_ms if time_mode == "EventTime" else batch_ms
        self.timer_values = TimerValues() if time_mode == "None" else TimerValues(batch_ms, watermark_ms)

        # The encoded keys and stored states of the groups that PySpark has read ahead, by their numbers.
        self.waiting: dict[int, tuple[bytes, bytes | None]] = {}
        self.loaded: tuple[bytes, bytes | None] = (b"", None)
        self.changes: list[tuple[bytes, bytes | None, int | None]] = []

        self.scope = Scope(batch_ms)
        self.handle = Handle(self.scope, function, run.channel, parameters["variables"])
        self.processor.init(self.handle)
        self.handle.is_initialized = True
        self.variables = {variable["id"]: variable for variable in self.handle.variables["by_name"].values()}
        self.upgrade = evolution.Upgrade(self.variables.values())

    def run_phase(self, run: Run, phase: str, groups: Iterable[pa.RecordBatch]) -> None:
        self.run, self.phase, self.groups = run, phase, groups
        batches = iter(()) if self.phase == "expired" else self.numbered()
        first = next(batches, None)
        width = first.num_columns if first else 1 + self.keys

        worker.StatefulProcessorApiClient = lambda *_: self
        offsets = [2 + self.keys + width, 1 + self.keys, *range(1 + self.keys), *range(width)]
        wrapped = Wrapped(self.function.protocol.read_udf(offsets), self.function.partition)
        wrapped.over_stream(arrow_stream(itertools.chain([first] if first else [], batches)), emitter_of_fields(run))

        self.store_key()
        self.flush()

    def numbered(self) -> Iterator[pa.RecordBatch]:
        """The number of each row's group, its keys and its values. PySpark takes the number for one more key."""
        count = 0
        for batch in self.function.limited(self.groups):
            encoded, states, *columns, starts = batch.columns
            stored = zip(encoded.filter(starts).to_pylist(), states.filter(starts).to_pylist())
            self.waiting.update(enumerate(stored, count + 1))
            numbers = count + numpy.cumsum(starts.to_numpy(zero_copy_only=False), dtype=numpy.int64)
            count = int(numbers[-1])

            names = [f"andiron_key_{index}" for index in range(1 + self.keys)] + batch.schema.names[2 + self.keys : -1]
            yield pa.RecordBatch.from_arrays([pa.array(numbers), *columns], names)

    def call(self, mode: Any, key: Any, rows: Iterator[Any]) -> Any:
        if mode.name == "PROCESS_TIMER" and self.phase == "expired":
            return self.fire_timers()
        if mode.name != "PROCESS_DATA":
            return iter(())

        # PySpark makes several groups of a key that is not equal to itself, such as NaN.
        if key[0] in self.waiting:
            self.load_key(*self.waiting.pop(key[0]))
        rows = map(self.without_keys, rows)
        if self.phase == "rows":
            return self.processor.handleInputRows(key[1:], rows, self.timer_values)
        for initial in rows:
            self.processor.handleInitialState(key[1:], initial, self.timer_values)
        return iter(())

    def without_keys(self, rows: Any) -> Any:
        first = 1 + self.keys
        return Row(*rows.__fields__[first:])(*rows[first:]) if isinstance(rows, Row) else rows.iloc[:, first:].copy()

    def fire_timers(self) -> Iterator[Any]:
        from pyspark.sql.streaming.stateful_processor import ExpiredTimerInfo

        key_type = StructType(self.function.input_type.fields[: self.keys])
        for batch in self.groups:
            encoded, states, *columns = (pickled.to_values(column, bytes) for column in batch.columns[: 2 + self.keys])
            for row, stored in enumerate(zip(encoded, states)):
                timers, key = self.load_key(*stored).timers, key_type.fromInternal(tuple(column[row] for column in columns))
                # A timer that one of these calls registers fires in the next batch at the earliest.
                for due_ms in sorted(timer for timer in timers if timer <= self.now_ms):
                    self.scope.counts["numExpiredTimers"] += 1
                    yield from self.processor.handleExpiredTimer(key=key, timerValues=self.timer_values, expiredTimerInfo=ExpiredTimerInfo(due_ms))
                    self.handle.deleteTimer(due_ms)

    def load_key(self, encoded: bytes, stored: bytes | None) -> KeyState:
        """Makes a key the current one, without its expired values and those of deleted variables."""
        self.store_key()
        timers, variables = self.upgrade.load(stored)
        self.loaded, self.scope.current = (encoded, stored), KeyState(timers, {})
        for number in variables.keys() & self.variables.keys():
            self.variables[number]["rows"] -= self.row_count(number, variables[number])
            live = {place: entry for place, entry in variables[number].items() if entry[2] is None or entry[2] > self.scope.batch_ms}
            self.scope.counts["numValuesRemovedDueToTTLExpiry"] += len(variables[number]) - len(live)
            self.scope.current.variables[number] = live
        return self.scope.current

    def store_key(self) -> None:
        state, self.scope.current, (encoded, stored) = self.scope.current, None, self.loaded
        if state is None:
            return

        expiries = list(state.timers)
        for number, entries in state.variables.items():
            self.variables[number]["rows"] += self.row_count(number, entries)
            expiries += (expiry for _, _, expiry in entries.values() if expiry is not None)
        if (changed := state.dump()) != stored:
            self.changes.append((encoded, changed, min(expiries, default=None)))
        if len(self.changes) >= CHANGES_MAX:
            self.flush()

    def row_count(self, number: int, entries: dict[Any, Any]) -> int:
        """In Spark's store a list is one row."""
        return len(entries) if self.variables[number]["kind"] == MapState.__name__ else min(len(entries), 1)

    def flush(self) -> None:
        changes, self.changes, [output] = self.changes, [], self.run.others
        if changes:
            output.emit([pa.array(column, of) for column, of in zip(zip(*changes), output.schema.types)])
