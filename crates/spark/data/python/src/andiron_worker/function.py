"""A user's function as PySpark's worker has wrapped it, and the streams that its serializers read and write."""

from __future__ import annotations

import itertools
import json
import sys
from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Any, Callable

import pyarrow as pa
import pyspark
from pyspark.sql.types import _parse_datatype_json_string

from andiron_worker import pickled, v3_5, v4_0, v4_1, v4_2, v4_3
from andiron_worker.call import OVER_WINDOW, PLAIN_UDF, PLAIN_UDTF, Call

PROTOCOLS = {(3, 5): v3_5.Protocol, (4, 0): v4_0.Protocol, (4, 1): v4_1.Protocol, (4, 2): v4_2.Protocol, (4, 3): v4_3.Protocol}
START_OF_ARROW_STREAM = v3_5.integer(-6)


def installed_protocol() -> type[v3_5.Protocol]:
    """The protocol of the installed PySpark, or of the nearest known version."""
    version = tuple(int(number) for number in pyspark.__version__.split(".")[:2])
    return PROTOCOLS[max((known for known in PROTOCOLS if known <= version), default=min(PROTOCOLS))]


def enlarged(field: pa.Field) -> pa.Field:
    """A field whose strings and binary values have offsets of 64 bits."""
    of = field.type
    if pa.types.is_struct(of):
        return field.with_type(pa.struct(map(enlarged, of)))
    if pa.types.is_map(of):
        return field.with_type(pa.map_(enlarged(of.key_field), enlarged(of.item_field)))
    if pa.types.is_list(of):
        return field.with_type(pa.list_(enlarged(of.value_field)))
    return field.with_type({pa.string(): pa.large_string(), pa.binary(): pa.large_binary()}.get(of, of))


class Function:
    """A function within one task."""

    def __init__(self, call: Call, command: bytes, partition: int) -> None:
        own = "{}.{}".format(*sys.version_info)
        if call.python_version not in ("", own):
            raise RuntimeError(f"[PYTHON_VERSION_MISMATCH] Python in worker has different version: {own} than that in driver: "
                               f"{call.python_version}. Set PYSPARK_PYTHON for the server to the client's Python.")
        if call.mode["name"] == "window":
            if call.eval_type not in OVER_WINDOW:
                raise NotImplementedError(f"the aggregate {call.name} takes an iterator, and cannot be used over a window")
            call.eval_type = OVER_WINDOW[call.eval_type]

        self.call, self.partition = call, partition
        self.protocol = installed_protocol()(call, command)
        self.input_type = _parse_datatype_json_string(call.input_type)
        # Where each argument is among the columns that PySpark gets.
        self.offsets = list(range(len(call.keywords)))
        is_plain = call.eval_type in (PLAIN_UDF, PLAIN_UDTF) or call.mode["name"] == "writer"
        self.uses_large_types = not is_plain and call.is_set("spark.sql.execution.arrow.useLargeVarTypes")
        # What a mode keeps from one run to the next.
        self.kept: Any = None

    @cached_property
    def wrapped(self) -> Wrapped:
        """Unpickles the function at its first use."""
        return Wrapped(self.protocol.read_udf(self.offsets), self.partition)

    @cached_property
    def plain(self) -> Callable[..., Any]:
        """As `wrapped`, for a plain scalar function. Named arguments come last, so PySpark keeps the order of the columns."""
        return self.protocol.read_plain_udf(self.offsets)[1]

    def batch_rows(self) -> int:
        """The most rows that the session allows in a batch; not positive without a limit."""
        return int(self.call.settings.get("spark.sql.execution.arrow.maxRecordsPerBatch", 10_000))

    def limited(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """Cuts batches to the size that the session allows."""
        limit = self.batch_rows()
        for batch in batches:
            yield from (batch.slice(start, limit) for start in range(0, len(batch), limit)) if 0 < limit < len(batch) else [batch]

    def arguments(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        """The last columns of a batch, under the names of the arguments."""
        names = self.input_type.names
        if not names:
            return batch.select([])
        first = batch.num_columns - len(names)
        fields = [batch.schema.field(first + index).with_name(name) for index, name in enumerate(names)]
        for index, declared in enumerate(self.input_type):
            if declared.metadata:
                fields[index] = fields[index].with_metadata({"SPARK::metadata::json": json.dumps(declared.metadata, separators=(",", ":"))})
        return pa.RecordBatch.from_arrays(batch.columns[first:], schema=pa.schema(map(enlarged, fields) if self.uses_large_types else fields))

    def rows(self, batch: pa.RecordBatch) -> Iterator[tuple[Any, ...]]:
        """The arguments of a plain function for each row."""
        columns = []
        for column, field in zip(self.arguments(batch).columns, self.input_type):
            values = pickled.to_values(column, self.protocol.binary())
            columns.append(map(field.fromInternal, values) if field.needConversion() else iter(values))
        return zip(*columns) if columns else itertools.repeat((), len(batch))


class Wrapped:
    """The result of PySpark's `read_udfs` or `read_udtf`."""

    def __init__(self, parts: Any, partition: int) -> None:
        self.function, _, self.deserializer, self.serializer = parts
        self.partition = partition

    def over_rows(self, rows: Iterator[Any]) -> Iterator[Any]:
        """Calls a plain table function. Its serializers would only pickle the values, so they are left out."""
        return self.function(self.partition, rows)

    def over_stream(self, chunks: Iterator[Any], take: Callable[[pa.Array], None]) -> None:
        """`over_batches` for results of one column."""
        self.over_batches(chunks, lambda batch: take(batch.column(0)))

    def over_batches(self, chunks: Iterator[Any], take: Callable[[pa.RecordBatch], None]) -> None:
        """Calls a function whose input and output are Arrow streams. `take` gets each result before more input is read."""
        results, sink = self.function(self.partition, self.deserializer.load_stream(Source(chunks))), Sink(take)

        def drained() -> Iterator[Any]:
            for result in results:
                yield result
                sink.drain()

        try:
            self.serializer.dump_stream(drained(), sink)
        finally:
            if hasattr(results, "close"):
                results.close()
        sink.drain()


class Source:
    """A file whose content is computed as it is read. No read spans two chunks."""

    closed = False

    def __init__(self, chunks: Iterator[Any]) -> None:
        self.chunks, self.rest = chunks, memoryview(b"")

    def read(self, count: int) -> bytes:
        if count and not self.rest:
            self.rest = memoryview(next(self.chunks, b""))
        taken, self.rest = self.rest[:count], self.rest[count:]
        return bytes(taken)


class Sink:
    """A file for an Arrow stream, which can be decoded whenever its writer is between two batches."""

    closed = False

    def __init__(self, take: Callable[[pa.RecordBatch], None]) -> None:
        self.take = take
        self.chunks: list[Any] = []
        self.schema: pa.Schema | None = None

    def write(self, chunk: Any) -> None:
        self.chunks.append(chunk)

    def flush(self) -> None:
        pass

    def drain(self) -> None:
        content, self.chunks = b"".join(self.chunks).removeprefix(START_OF_ARROW_STREAM), []
        for message in pa.ipc.MessageReader.open_stream(content):
            if self.schema is None:
                self.schema = pa.ipc.read_schema(message.serialize())
            elif (batch := pa.ipc.read_record_batch(message, self.schema)).num_rows:
                self.take(batch)
