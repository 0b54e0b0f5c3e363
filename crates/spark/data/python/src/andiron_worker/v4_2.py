"""PySpark 4.2 reads all settings before the function."""

from __future__ import annotations

import io
from typing import Any

from pyspark import worker
from pyspark.sql.types import _parse_datatype_json_string

from andiron_worker import v4_1
from andiron_worker.v3_5 import counted, pairs
from andiron_worker.v4_0 import NO_FIELDS, NO_PORT


class Protocol(v4_1.Protocol):
    def read_udf(self, offsets: list[int]) -> Any:
        return worker.read_udfs(worker.pickleSer, io.BytesIO(counted([self.udf(offsets)])), *self.configuration())

    def read_plain_udf(self, offsets: list[int]) -> Any:
        return worker.read_single_udf(worker.pickleSer, self.udf_info(offsets), *self.configuration()[:2], 0)

    def udf_info(self, offsets: list[int]) -> Any:
        return io.BytesIO(self.udf(offsets))

    def read_udtf(self, offsets: list[int]) -> Any:
        return worker.read_udtf(worker.pickleSer, io.BytesIO(self.udtf(offsets)), *self.configuration())

    def analyze(self, request: bytes) -> bytes:
        from pyspark.sql.worker import analyze_udtf

        response = io.BytesIO()
        analyze_udtf._main(io.BytesIO(request), response)
        return response.getvalue()

    def configuration(self) -> tuple[int, Any, Any]:
        class EvalConf(worker.EvalConf):
            # PySpark would read this setting in lower case, and then fail for arrays and maps.
            state_value_schema = _parse_datatype_json_string(self.call.mode.get("state_type", NO_FIELDS))

        evaluation = {
            "input_type": self.call.input_type,
            "table_arg_offsets": ",".join(map(str, self.table_offsets())),
            "state_server_socket_port": str(NO_PORT),
            "grouping_key_schema": NO_FIELDS,
        }
        return self.call.eval_type, worker.RunnerConf(io.BytesIO(pairs(self.settings()))), EvalConf(io.BytesIO(pairs(evaluation)))

    def has_keywords(self) -> bool:
        return True

    def udf(self, offsets: list[int]) -> bytes:
        return super().udf(offsets) + (self.call.profile_id or 0).to_bytes(8, "big")
