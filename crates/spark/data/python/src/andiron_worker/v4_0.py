"""PySpark 4.0 adds named arguments, profilers, `analyze` and processors."""

from __future__ import annotations

import base64
import io
import itertools
import os
from typing import Any

from pyspark import worker

from andiron_worker import v3_5
from andiron_worker.call import PLAIN_UDF, PLAIN_UDTF
from andiron_worker.v3_5 import boolean, counted, integer, sized

END_OF_STREAM = -4
PROCESSORS = ("processor", "batch_processor")
# The address and the keys of the JVM's state server, which a processor does not use here.
NO_PORT, NO_FIELDS = 0, '{"type": "struct", "fields": []}'


def optional(content: bytes | str | None) -> bytes:
    return boolean(False) if content is None else boolean(True) + sized(content)


class Protocol(v3_5.Protocol):
    def read_plain_udf(self, offsets: list[int]) -> Any:
        return worker.read_single_udf(worker.pickleSer, io.BytesIO(self.udf(offsets)), PLAIN_UDF, {}, 0, profiler=None)

    def analyze(self, request: bytes) -> bytes:
        from pyspark.sql.worker import analyze_udtf

        files, broadcasts = sized(os.getcwd()) + counted([]), boolean(False) + counted([])
        response = io.BytesIO()
        try:
            analyze_udtf.main(io.BytesIO(sized(self.call.python_version) + files + broadcasts + request + integer(END_OF_STREAM)), response)
        except SystemExit as stop:
            # It exits while it handles the exception.
            raise stop.__context__ or stop from None
        return response.getvalue()

    def preamble(self) -> bytes:
        has_profiler = boolean(False) if self.call.eval_type < PLAIN_UDTF else b""
        return super().preamble() + self.input_types() + has_profiler

    def state_types(self) -> bytes:
        return integer(NO_PORT) + sized(NO_FIELDS) if self.call.mode["name"] in PROCESSORS else super().state_types()

    def input_types(self) -> bytes:
        return b""

    def has_keywords(self) -> bool:
        return self.call.mode["name"] not in ("partitions", "groups", "cogroups", "groups_with_state", *PROCESSORS)

    def arguments(self, offsets: list[int]) -> bytes:
        if not self.has_keywords():
            return super().arguments(offsets)
        keywords = itertools.chain(self.call.keywords, itertools.repeat(None))
        return counted(integer(offset) + optional(keyword) for offset, keyword in zip(offsets, keywords))

    def udtf(self, offsets: list[int]) -> bytes:
        # Each group of a table argument gets an instance of its own, so PySpark need not know the partitioning columns.
        analysis = self.call.mode["analysis"]
        handler = optional(analysis and base64.b64decode(analysis)) + sized(self.command)
        return self.arguments(offsets) + counted([]) + handler + sized(self.call.return_type) + sized(self.call.name)
