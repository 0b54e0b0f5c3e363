"""What the worker of PySpark 3.5 reads. The module of each later version has only its changes."""

from __future__ import annotations

import io
import itertools
import struct
from collections.abc import Iterable, Iterator
from typing import Any

import pyarrow as pa
from pyspark import worker

from andiron_worker.call import PLAIN_UDF, PLAIN_UDTF, Call

END_OF_ARROW_STREAM = b"\xff\xff\xff\xff\0\0\0\0"


def integer(value: int) -> bytes:
    return struct.pack("!i", value)


def boolean(value: bool) -> bytes:
    return struct.pack("!?", value)


def sized(content: bytes | str) -> bytes:
    content = content.encode() if isinstance(content, str) else content
    return integer(len(content)) + content


def counted(items: Iterable[bytes]) -> bytes:
    items = list(items)
    return integer(len(items)) + b"".join(items)


def pairs(settings: dict[str, str]) -> bytes:
    return counted(sized(key) + sized(value) for key, value in settings.items())


def arrow_stream(batches: Iterable[pa.RecordBatch]) -> Iterator[Any]:
    """The messages of an Arrow stream. No batch is taken before the one before it has been read."""
    is_empty = True
    for batch in batches:
        if is_empty:
            yield batch.schema.serialize()
        is_empty = False
        yield batch.serialize()

    if is_empty:
        yield pa.schema([]).serialize()
    yield END_OF_ARROW_STREAM


def combined(batches: Iterable[pa.RecordBatch]) -> pa.RecordBatch:
    batches = list(batches)
    if len(batches) == 1:
        return batches[0]
    return pa.RecordBatch.from_arrays([pa.concat_arrays(column) for column in zip(*(batch.columns for batch in batches))], schema=batches[0].schema)


class Protocol:
    """`read_udf` and `read_udtf` return what PySpark makes of a function: a function of an iterator, a profiler, and the serializers of
    its input and output.
    """

    def __init__(self, call: Call, command: bytes) -> None:
        self.call, self.command = call, command

    def read_udf(self, offsets: list[int]) -> Any:
        return worker.read_udfs(worker.pickleSer, io.BytesIO(self.preamble() + counted([self.udf(offsets)])), self.call.eval_type)

    def read_plain_udf(self, offsets: list[int]) -> Any:
        """The offsets of the arguments, and a function of these. What `read_udf` adds to it takes more time than a simple function."""
        return worker.read_single_udf(worker.pickleSer, io.BytesIO(self.udf(offsets)), PLAIN_UDF, {}, 0)

    def read_udtf(self, offsets: list[int]) -> Any:
        return worker.read_udtf(worker.pickleSer, io.BytesIO(self.preamble() + self.udtf(offsets)), self.call.eval_type)

    def analyze(self, request: bytes) -> bytes:
        """Calls `analyze` of a table function, and returns PySpark's response."""
        raise NotImplementedError("table functions with `analyze` need PySpark 4")

    def binary(self) -> type:
        """The class of the binary arguments of plain functions."""
        return bytearray

    def groups(self, groups: Iterable[Iterable[pa.RecordBatch]]) -> Iterator[Any]:
        """Each group is one batch."""
        return arrow_stream(map(combined, groups))

    def settings(self) -> dict[str, str]:
        bounds = "bounded" if self.call.mode.get("has_bounds") else "unbounded"
        return {**self.call.settings, "spark.sql.session.timeZone": self.call.zone, "pandas_window_bound_types": bounds}

    def preamble(self) -> bytes:
        return b"" if self.call.eval_type in (PLAIN_UDF, PLAIN_UDTF) else pairs(self.settings()) + self.state_types()

    def state_types(self) -> bytes:
        return sized(self.call.mode["state_type"]) if "state_type" in self.call.mode else b""

    def arguments(self, offsets: list[int]) -> bytes:
        if any(self.call.keywords):
            raise NotImplementedError("[NAMED_PARAMETERS_NOT_SUPPORTED] Named arguments of Python functions need PySpark 4.")
        return counted(map(integer, offsets))

    def udf(self, offsets: list[int]) -> bytes:
        bounds = [0, *itertools.accumulate(self.call.inner_lengths), None]
        return self.arguments(offsets) + counted(sized(self.command[start:end]) for start, end in zip(bounds, bounds[1:]))

    def udtf(self, offsets: list[int]) -> bytes:
        return self.arguments(offsets) + sized(self.command) + sized(self.call.return_type)
