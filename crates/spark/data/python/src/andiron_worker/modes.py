"""How the server's rows reach a function and what becomes of its results: one function for each `Mode` of `spec.rs`."""

from __future__ import annotations

import itertools
import operator
import pickle
from collections.abc import Iterable, Iterator
from typing import Any, Callable

import numpy
import pyarrow as pa

from andiron_worker import pickled
from andiron_worker.call import PLAIN_UDF, TAKE_A_STRUCT
from andiron_worker.channel import Run
from andiron_worker.function import Function
from andiron_worker.v3_5 import arrow_stream, combined, integer

Batches = Iterable[pa.RecordBatch]


def scalar(function: Function, run: Run) -> None:
    if function.call.eval_type != PLAIN_UDF:
        function.wrapped.over_stream(arrow_stream(function.limited(map(function.arguments, run.batches()))), lambda column: run.emit([column]))
        return
    for batch in run.batches():
        run.emit([pickled.to_column(list(itertools.starmap(function.plain, function.rows(batch))), run.schema.types[0])])


def iterator(function: Function, run: Run) -> None:
    waiting = WaitingRows(run)
    function.wrapped.over_stream(arrow_stream(function.limited(map(function.arguments, waiting.hold(run.batches())))), waiting.complete)


def aggregate(function: Function, run: Run) -> None:
    def groups() -> Iterator[Batches]:
        for batch in run.batches():
            rows, offsets = pa.RecordBatch.from_struct_array(batch.column(0).values), batch.column(0).offsets.to_pylist()
            rows = function.arguments(rows)
            yield from (function.limited([rows.slice(start, end - start)]) for start, end in zip(offsets, offsets[1:]))

    function.wrapped.over_stream(function.protocol.groups(groups()), lambda column: run.emit([column]))


def window(function: Function, run: Run) -> None:
    def arguments(batch: pa.RecordBatch) -> pa.RecordBatch:
        batch = function.arguments(batch)
        if not function.call.mode["has_bounds"]:
            return batch
        # PySpark slices from the first column to the second. The bounds of an empty frame are null.
        first, last, *values = batch.columns
        bounds = [pa.array(first.cast(pa.int32()).fill_null(1).to_numpy() - 1), last.cast(pa.int32()).fill_null(0)]
        return pa.RecordBatch.from_arrays(bounds + values, batch.schema.names)

    waiting = WaitingRows(run)
    groups = (map(arguments, waiting.hold(group)) for group in split(run.batches()))
    function.wrapped.over_stream(function.protocol.groups(groups), waiting.complete)


def partitions(function: Function, run: Run) -> None:
    function.offsets = [0]
    function.wrapped.over_stream(arrow_stream(map(as_struct, function.limited(map(function.arguments, run.batches())))), emitter_of_fields(run))


def groups(function: Function, run: Run) -> None:
    def arguments(batch: pa.RecordBatch) -> pa.RecordBatch:
        batch = function.arguments(batch)
        return as_struct(batch) if function.call.eval_type in TAKE_A_STRUCT else batch

    function.offsets = group_offsets(function.call.mode["keys"], len(function.input_type))
    each = (function.limited(map(arguments, group)) for group in split(run.batches()))
    function.wrapped.over_stream(function.protocol.groups(each), emitter_of_fields(run))


def cogroups(function: Function, run: Run) -> None:
    keys = function.call.mode["keys"]

    def chunks() -> Iterator[Any]:
        for group in map(function.arguments, map(combined, split(run.batches()))):
            yield integer(2)
            yield from arrow_stream([side(group, keys, 0)])
            yield from arrow_stream([side(group, keys, 1)])
        yield integer(0)

    function.offsets = [offset for field in function.input_type.fields[keys:] for offset in group_offsets(keys, keys + len(field.dataType))]
    function.wrapped.over_stream(chunks(), emitter_of_fields(run))


def writer(function: Function, run: Run) -> None:
    from pyspark import Row, TaskContext

    mode, row = function.call.mode, Row(*function.input_type.names)
    TaskContext.get()._localProperties.update({"sql.streaming.queryId": mode["query_id"], "streaming.sql.batchId": str(mode["batch_id"])})
    write, *_ = pickle.loads(function.protocol.command)
    write(function.partition, (row(*values) for batch in run.batches() for values in function.rows(batch)))


class WaitingRows:
    """The input columns of the output, for the rows whose results have not come yet."""

    def __init__(self, run: Run) -> None:
        self.run, self.width = run, len(run.schema) - 1
        self.columns: list[list[pa.Array]] = [[] for _ in range(self.width)]

    def hold(self, batches: Batches) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            for index, chunks in enumerate(self.columns):
                chunks.append(batch.column(index))
            yield batch

    def complete(self, results: pa.Array) -> None:
        columns = [pa.chunked_array(chunks) for chunks in self.columns]
        self.run.emit([*(column[: len(results)] for column in columns), results])
        self.columns = [column[len(results) :].chunks for column in columns]


def split(batches: Batches) -> Iterator[Batches]:
    """Divides batches into groups by their last column, which is true where a group starts."""

    def pieces() -> Iterator[tuple[int, pa.RecordBatch]]:
        number = 0
        for batch in batches:
            *columns, starts = batch.columns
            rows = pa.RecordBatch.from_arrays(columns, schema=batch.schema.remove(len(columns))) if columns else batch.select([])
            starts = starts.to_numpy(zero_copy_only=False)
            bounds = [0, *(numpy.flatnonzero(starts[1:]) + 1).tolist(), len(batch)]
            for start, end in zip(bounds, bounds[1:]):
                number += int(starts[start])
                yield number, rows.slice(start, end - start)

    return (map(operator.itemgetter(1), group) for _, group in itertools.groupby(pieces(), operator.itemgetter(0)))


def side(groups: pa.RecordBatch, keys: int, number: int) -> pa.RecordBatch:
    """The keys and the columns of one side of cogrouped rows."""
    rows = groups.filter(groups.column(keys + number).is_valid())
    fields = [*rows.schema][:keys] + [*rows.schema.field(keys + number).type]
    return pa.RecordBatch.from_arrays(rows.columns[:keys] + rows.column(keys + number).flatten(), schema=pa.schema(fields))


def group_offsets(keys: int, width: int) -> list[int]:
    """Tells PySpark that the first columns are keys and the others values."""
    return [1 + width, keys, *range(width)]


def as_struct(batch: pa.RecordBatch) -> pa.RecordBatch:
    rows = pa.StructArray.from_arrays(batch.columns, fields=list(batch.schema)) if batch.num_columns else pa.array([()] * len(batch), pa.struct([]))
    return pa.RecordBatch.from_arrays([rows], ["_0"])


def emitter_of_fields(run: Run) -> Callable[[pa.Array], None]:
    """As in Spark, fields beyond the declared ones are ignored."""
    return lambda rows: run.emit(rows.flatten()[: len(run.schema)])
