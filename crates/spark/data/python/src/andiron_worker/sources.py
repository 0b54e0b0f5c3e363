"""Data sources of PySpark 4: the requests of `connector-api/src/formats/python.rs`. Objects travel pickled, as base64."""

from __future__ import annotations

import base64
import functools
import inspect
import json
import pickle
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark import cloudpickle
from pyspark.errors import PySparkAssertionError, PySparkRuntimeError, PySparkValueError
from pyspark.sql.types import DateType, StructType, _parse_datatype_json_string

from andiron_worker.channel import BATCH_ROWS, Run
from andiron_worker.function import Function


def data_source(function: Function, run: Run) -> Any:
    function.kept = function.kept or Actions(function)
    parameters = dict(run.parameters)
    function.kept.run = run
    return getattr(function.kept, parameters.pop("action"))(**parameters)


def dumps(value: Any) -> str:
    return base64.b64encode(cloudpickle.dumps(value)).decode()


def loads(text: str) -> Any:
    return pickle.loads(base64.b64decode(text))


def constant(value: Any) -> Any:
    if isinstance(value, list):
        return tuple(map(constant, value))
    return DateType().fromInternal(value["days"]) if isinstance(value, dict) else value


def checked(value: Any, is_valid: bool, expected: str, error: type[Exception] = PySparkAssertionError) -> Any:
    if not is_valid:
        actual = f"'{type(value).__name__}'"
        raise error(errorClass="DATA_SOURCE_TYPE_MISMATCH", messageParameters={"expected": expected, "actual": actual})  # type: ignore[call-arg]
    return value


class Actions:
    """Each method is a request. Those of a streaming read share a task, and so `reader`."""

    run: Run

    def __init__(self, function: Function) -> None:
        from pyspark.sql import datasource

        self.api, self.function = datasource, function
        self.reader: Any = None

    def instance(self, options: list[list[str]]) -> Any:
        kind = pickle.loads(self.function.protocol.command)
        checked(kind, isinstance(kind, type) and issubclass(kind, self.api.DataSource), "a subclass of DataSource")
        return kind(options=self.api.CaseInsensitiveDict(options))

    def create(self, options: list[list[str]], schema: str | None) -> dict[str, str]:
        source = self.instance(options)
        declared = schema or source.schema()
        checked(declared, isinstance(declared, (str, StructType)), "a schema as a string or a StructType")
        return {"source": dumps(source), "schema": declared if isinstance(declared, str) else declared.json()}

    def plan(self, source: str, schema: str, filters: list[Any] | None) -> dict[str, Any]:
        instance, row_type = loads(source), _parse_datatype_json_string(schema)
        reader = instance.reader(schema=row_type)
        checked(reader, isinstance(reader, self.api.DataSourceReader), "an instance of DataSourceReader")
        self.push_filters(reader, filters)
        # As in Spark, what `partitions` does to the reader does not reach `read`.
        pickled = dumps((instance, reader, row_type))
        try:
            partitions = reader.partitions()
        except NotImplementedError:
            partitions = []

        checked(partitions, isinstance(partitions, list), "'partitions' to return a list", PySparkRuntimeError)
        for partition in partitions:
            expected = "elements in 'partitions' to be of type 'InputPartition'"
            checked(partition, isinstance(partition, self.api.InputPartition), expected, PySparkRuntimeError)
        return {"reader": pickled, "partitions": list(map(dumps, partitions or [self.api.InputPartition(None)]))}

    def push_filters(self, reader: Any, filters: list[Any] | None) -> None:
        """There is no list if the session does not allow it. PySpark 4.0 lacks the method."""
        if getattr(type(reader), "pushFilters", None) is getattr(self.api.DataSourceReader, "pushFilters", None):
            return
        if filters is None:
            parameters = {"type": type(reader).__name__, "conf": "spark.sql.python.filterPushdown.enabled"}
            raise PySparkAssertionError(errorClass="DATA_SOURCE_PUSHDOWN_DISABLED", messageParameters=parameters)
        offered = [self.filter(*described) for described in filters]
        extraneous = [left for left in reader.pushFilters(list(offered)) if id(left) not in map(id, offered)] if offered else []
        if extraneous:
            parameters = {"type": type(reader).__name__, "input": str(offered), "extraneous": str(extraneous)}
            raise PySparkValueError(errorClass="DATA_SOURCE_EXTRANEOUS_FILTERS", messageParameters=parameters)

    def filter(self, kind: str, subject: Any, *values: Any) -> Any:
        return self.api.Not(self.filter(*subject)) if kind == "Not" else getattr(self.api, kind)((subject,), *map(constant, values))

    def read(self, reader: str, partition: str) -> None:
        source, instance, row_type = loads(reader)
        rows = instance.read(loads(partition))
        if not isinstance(rows, Iterator):
            parameters = {"type": type(rows).__name__, "name": source.name(), "supported_types": "iterator"}
            raise PySparkRuntimeError(errorClass="DATA_SOURCE_INVALID_RETURN_TYPE", messageParameters=parameters)
        self.emit(source, row_type, rows)

    def emit(self, source: Any, row_type: StructType, rows: Iterator[Any]) -> None:
        from pyspark.sql.worker.plan_data_source_read import records_to_arrow_batches

        for batch in records_to_arrow_batches(rows, max(self.function.batch_rows(), 0) or BATCH_ROWS, row_type, source):
            self.run.emit([batch.column(name) for name in row_type.names] if batch.schema.names != row_type.names else batch.columns)
            self.run.flush()

    def open_stream(self, source: str, schema: str) -> None:
        from pyspark.sql.datasource_internal import _streamReader

        self.source, self.row_type = loads(source), _parse_datatype_json_string(schema)
        # As in Spark, the partitions are read by a copy that has planned nothing.
        self.pickled = functools.cache(lambda: dumps((self.source, _streamReader(loads(source), self.row_type), self.row_type)))
        self.reader = _streamReader(self.source, self.row_type)
        self.initial = functools.cache(lambda: json.dumps(self.reader.initialOffset()))
        self.is_single_batch = False
        self.end: str | None = None

    def available_now(self) -> None:
        """A reader that cannot fix the end of its data gets one batch."""
        prepare = getattr(getattr(self.reader, "simple_reader", self.reader), "prepareForTriggerAvailableNow", None)
        self.is_single_batch = prepare is None
        if prepare:
            prepare()

    def latest(self, start: str | None, has_limits: bool) -> dict[str, str | None]:
        if not (self.is_single_batch and self.end):
            self.end = json.dumps(self.latest_offset(start, has_limits and not self.is_single_batch))
        reported = getattr(self.reader, "reportLatestOffset", lambda: None)()
        return {"end": self.end, "reported": self.end if reported is None else json.dumps(reported)}

    def latest_offset(self, start: str | None, has_limits: bool) -> Any:
        if inspect.signature(self.reader.latestOffset).parameters:
            from pyspark.sql.streaming.datasource import ReadAllAvailable

            limit = self.reader.getDefaultReadLimit() if has_limits else ReadAllAvailable()
            return self.reader.latestOffset(json.loads(start or self.initial()), limit)

        # Before PySpark 4.2, the wrapper of a simple reader keeps the offset itself.
        if start and getattr(self.reader, "current_offset", start) is None and hasattr(self.reader, "simple_reader"):
            self.reader.current_offset = json.loads(start)
        return self.reader.latestOffset()

    def plan_batch(self, start: str | None, end: str) -> dict[str, Any] | None:
        """Emits the rows that a simple reader has already read, and then returns no plan."""
        if start:
            self.reader.commit(json.loads(start))
        offsets = json.loads(start or self.initial()), json.loads(end)
        partitions = self.reader.partitions(*offsets)

        rows = self.reader.getCache(*offsets) if hasattr(self.reader, "simple_reader") else None
        if rows is None:
            return {"reader": self.pickled(), "partitions": list(map(dumps, partitions))}
        self.emit(self.source, self.row_type, rows)
        return None

    def stop(self) -> None:
        if self.reader is not None:
            self.reader.stop()

    def plan_write(self, options: list[list[str]], schema: str, overwrites: bool, is_stream: bool) -> dict[str, str]:
        source, row_type = self.instance(options), _parse_datatype_json_string(schema)
        kind = "DataSourceStreamWriter" if is_stream else "DataSourceWriter"
        writer = (source.streamWriter if is_stream else source.writer)(row_type, overwrites)
        checked(writer, isinstance(writer, getattr(self.api, kind)), f"an instance of {kind}")

        results = StructType().add("message", "string").add("rows", "long")
        return {"writer": dumps(writer), "command": dumps((functools.partial(write, writer, row_type), results))}

    def commit(self, writer: str, messages: list[str], batch: int | None) -> None:
        loads(writer).commit(list(map(loads, messages)), *([] if batch is None else [batch]))

    def abort(self, writer: str, messages: list[str | None], batch: int | None) -> None:
        loads(writer).abort([message and loads(message) for message in messages], *([] if batch is None else [batch]))


def write(writer: Any, row_type: StructType, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """The function of `mapInArrow` that writes a partition."""
    from pyspark.sql import datasource
    from pyspark.sql.conversion import ArrowTableToRowsConversion

    sizes = []

    def counted() -> Iterator[pa.RecordBatch]:
        for batch in batches:
            sizes.append(len(batch))
            yield batch

    takes_arrow = any(kind.__name__ in ("DataSourceArrowWriter", "DataSourceStreamArrowWriter") for kind in type(writer).__mro__)
    rows = (row for batch in counted() for row in ArrowTableToRowsConversion.convert(pa.Table.from_batches([batch]), row_type))
    message = writer.write(counted() if takes_arrow else rows)

    expected = "'WriterCommitMessage' as the return type of the `write` method"
    checked(message, isinstance(message, datasource.WriterCommitMessage), expected, PySparkRuntimeError)
    yield pa.record_batch([pa.array([dumps(message)]), pa.array([sum(sizes)], pa.int64())], ["message", "rows"])
