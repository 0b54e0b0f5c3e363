"""PySpark 4.1 gets groups in several batches and the types of some arguments, and has other defaults."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import pyarrow as pa

from andiron_worker import v4_0
from andiron_worker.call import ARROW_OPTIMIZED_UDF, ARROW_OPTIMIZED_UDTF, ARROW_UDTF
from andiron_worker.v3_5 import arrow_stream, counted, integer, sized


class Protocol(v4_0.Protocol):
    def binary(self) -> type:
        return bytearray if self.call.settings.get("spark.sql.execution.pyspark.binaryAsBytes", "").lower() == "false" else bytes

    def groups(self, groups: Iterable[Iterable[pa.RecordBatch]]) -> Iterator[Any]:
        for group in groups:
            yield integer(1)
            yield from arrow_stream(group)
        yield integer(0)

    def settings(self) -> dict[str, str]:
        settings = {"spark.sql.execution.pandas.convertToArrowArraySafely": "true", **super().settings()}
        settings["window_bound_types"] = settings.pop("pandas_window_bound_types")
        return settings

    def input_types(self) -> bytes:
        if self.call.eval_type == ARROW_UDTF:
            return counted(map(integer, self.table_offsets()))
        return sized(self.call.input_type) if self.call.eval_type in (ARROW_OPTIMIZED_UDF, ARROW_OPTIMIZED_UDTF) else b""

    def table_offsets(self) -> list[int]:
        offset = self.call.mode.get("table_argument")
        return [] if offset is None else [offset]
