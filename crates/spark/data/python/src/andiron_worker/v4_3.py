"""PySpark 4.3 parses the description of a function before it wraps it."""

from __future__ import annotations

import io
from typing import Any

from pyspark import worker

from andiron_worker import v4_2


class Protocol(v4_2.Protocol):
    def read_udf(self, offsets: list[int]) -> Any:
        return worker.read_udfs(worker.pickleSer, [self.udf_info(offsets)], *self.configuration())

    def udf_info(self, offsets: list[int]) -> Any:
        from pyspark.worker_message import UDFInfo

        return UDFInfo.from_stream(super().udf_info(offsets))

    def read_udtf(self, offsets: list[int]) -> Any:
        from pyspark.worker_message import UDTFInfo

        return worker.read_udtf(worker.pickleSer, UDTFInfo.from_stream(io.BytesIO(self.udtf(offsets))), *self.configuration())
