"""The modes of table functions."""

from __future__ import annotations

import base64
import io
import itertools
import json
import pickle
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.serializers import read_int

from andiron_worker import pickled
from andiron_worker.call import ARROW_UDTF, PLAIN_UDTF
from andiron_worker.channel import Run
from andiron_worker.function import Function, Wrapped
from andiron_worker.modes import Batches, split
from andiron_worker.v3_5 import arrow_stream, boolean, counted, sized
from andiron_worker.v4_0 import optional


def table(function: Function, run: Run) -> None:
    for batches in split(run.batches()) if function.call.grouping else [run.batches()]:
        Instance(function, run).evaluate(batches)


class Instance:
    """An instance of a table function. What it yields belongs to the input row that it got last, so the results for a batch are complete
    only at the next batch or after `terminate`.
    """

    def __init__(self, function: Function, run: Run) -> None:
        self.function, self.run = function, run
        self.row_type = run.schema.types[-1].value_type
        self.kept: list[pa.Array] = []
        # For each input row so far, the number of its results.
        self.counts: list[int] = []
        self.results: list[Any] = []

    def evaluate(self, batches: Batches) -> None:
        function = self.function
        wrapped = Wrapped(function.protocol.read_udtf(function.offsets), function.partition)
        if function.call.eval_type == PLAIN_UDTF:
            for rows in wrapped.over_rows(self.rows(batches)):
                self.add(rows)
        else:
            wrapped.over_stream(arrow_stream(self.slices(batches)), self.add)
        self.emit()

    def rows(self, batches: Batches) -> Iterator[Any]:
        for batch in batches:
            self.begin(batch)
            for row in self.function.rows(batch):
                self.counts.append(0)
                yield row

    def slices(self, batches: Batches) -> Iterator[pa.RecordBatch]:
        """Single rows, unless the function takes a table as Arrow batches."""
        call = self.function.call
        for batch in self.function.limited(batches):
            self.begin(batch)
            arguments = self.function.arguments(batch)
            size = len(batch) if call.eval_type == ARROW_UDTF and call.mode["table_argument"] is not None else 1
            for start in range(0, len(batch), size):
                self.counts += [0] * size
                yield arguments.slice(start, size)

    def begin(self, batch: pa.RecordBatch) -> None:
        self.emit()
        self.kept = batch.columns[: len(self.run.schema) - 1]

    def add(self, rows: Any) -> None:
        self.counts[-1] += len(rows)
        self.results.append(rows)

    def emit(self) -> None:
        if not self.counts:
            return

        if self.function.call.eval_type == PLAIN_UDTF or not self.results:
            nulls = (None,) * self.row_type.num_fields
            rows = pickled.to_column([nulls if row is None else row for rows in self.results for row in rows], self.row_type)
        else:
            rows = pa.concat_arrays(self.results)
        lists = pa.ListArray.from_arrays(pa.array(itertools.accumulate(self.counts, initial=0), pa.int32()), rows)
        self.run.emit([*(column[: len(lists)] for column in self.kept), lists])
        self.counts, self.results = [], []


def analyze(function: Function, run: Run) -> None:
    call, [batch] = function.call, run.batches()

    def argument(index: int) -> bytes:
        [value] = pickled.to_values(batch.column(index), function.protocol.binary())
        constant = optional(pickle.dumps(value) if call.mode["constants"][index] else None)
        is_table = boolean(index == call.mode["table_argument"])
        return sized(function.input_type[index].dataType.json()) + constant + is_table + optional(call.keywords[index])

    request = sized(call.name) + sized(function.protocol.command) + counted(map(argument, function.offsets))
    run.emit([pa.array([json.dumps(read_analysis(io.BytesIO(function.protocol.analyze(request))))])])


def read_analysis(response: io.BytesIO) -> dict[str, Any]:
    """Converts PySpark's response to `Analysis` of the resolver."""

    def text() -> str:
        return response.read(read_int(response)).decode()

    def order() -> tuple[str, bool, bool]:
        # Nulls have their default place for 0, and come first for 1.
        key, ascends, nulls = text(), read_int(response) == 1, read_int(response)
        return key, ascends, ascends if nulls == 0 else nulls == 1

    return {
        "schema": text(),
        "pickled": base64.b64encode(response.read(read_int(response))).decode(),
        "is_single_partition": read_int(response) == 1,
        "partition_by": [text() for _ in range(read_int(response))],
        "order_by": [order() for _ in range(read_int(response))],
        "select": [(text(), text()) for _ in range(read_int(response))],
    }
