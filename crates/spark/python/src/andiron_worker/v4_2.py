"""PySpark 4.2 reads all settings before the function."""

from __future__ import annotations

import io
from typing import Any

from pyspark import worker

from andiron_worker import v4_1
from andiron_worker.v3_5 import counted, pairs

PROFILER_RESULT_ID = bytes(8)


class Protocol(v4_1.Protocol):
    def read_udf(self, offsets: list[int]) -> Any:
        return worker.read_udfs(worker.pickleSer, io.BytesIO(counted([self.udf(offsets)])), *self.configuration())

    def read_udtf(self, offsets: list[int]) -> Any:
        return worker.read_udtf(worker.pickleSer, io.BytesIO(self.udtf(offsets)), *self.configuration())

    def analyze(self, request: bytes) -> bytes:
        from pyspark.sql.worker import analyze_udtf

        response = io.BytesIO()
        analyze_udtf._main(io.BytesIO(request), response)
        return response.getvalue()

    def configuration(self) -> tuple[int, Any, Any]:
        evaluation = {"input_type": self.call.input_type, "table_arg_offsets": ",".join(map(str, self.table_offsets()))}
        return self.call.eval_type, worker.RunnerConf(io.BytesIO(pairs(self.settings()))), worker.EvalConf(io.BytesIO(pairs(evaluation)))

    def has_keywords(self) -> bool:
        return True

    def udf(self, offsets: list[int]) -> bytes:
        return super().udf(offsets) + PROFILER_RESULT_ID
