"""Sends statements to a server, and gives the answers in the form of Spark's test files."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

import grpc
from google.rpc import error_details_pb2
from grpc_status import rpc_status
from pyspark.sql.connect import proto
from pyspark.sql.connect.session import SparkSession

from .files import IS_SPARK_4
from .printing import arrow_rows, schema_text, value_text

SECONDS_PER_CALL = 120
CRASH = "timeout or crash"

# PySpark 3.5 closes a session again when it is collected. On a thread of its release pool, that waits for the same thread for ever.
if "__del__" in vars(SparkSession):
    del SparkSession.__del__


class Answer(NamedTuple):
    """Columns and printed rows, or an error class with its message."""

    fields: Sequence[Any] = ()
    rows: Sequence[Sequence[str]] = ()
    error: str = ""
    message: str = ""

    def __str__(self) -> str:
        return f"{self.error}: {self.message}" if self.error else "\n".join([schema_text(self.fields), *map("\t".join, self.rows)])


def failure(error: Any) -> Answer:
    message, info, status = error.details() or "", error_details_pb2.ErrorInfo(), rpc_status.from_call(error)
    any(detail.Unpack(info) for detail in (status.details if status else ()))
    name = info.metadata.get("errorClass") or (re.findall(r"\[([A-Z][A-Z_0-9.]+)\]", message) or ["no class"])[0]
    if error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE) or re.search("ENGINE_TERMINATED|panicked", message):
        name = CRASH
    return Answer(error=name, message=" ".join(message.split())[:400])


class Session:
    def __init__(self, remote: str) -> None:
        self.spark, self.zone = SparkSession.builder.remote(remote).create(), "America/Los_Angeles"
        self.spark.conf.set("spark.sql.session.timeZone", self.zone)
        self.spark.conf.set("spark.sql.shuffle.partitions", "4")

    def close(self) -> None:
        self.spark.stop()

    def execute(self, plan: Any) -> list[Any]:
        client = self.spark.client
        request = client._execute_plan_request_with_metadata()
        request.plan.CopyFrom(plan)
        return list(client._stub.ExecutePlan(request, metadata=client._builder.metadata(), timeout=SECONDS_PER_CALL))

    def run(self, sql: str) -> Answer:
        """The two calls of `spark.sql(sql).collect()`, without PySpark's conversions, which fail for some types and dates."""
        command = {"input": {"sql": {"query": sql}}} if IS_SPARK_4 else {"sql": sql}
        try:
            responses = self.execute(proto.Plan(command={"sql_command": command}))
            relation = next(response.sql_command_result.relation for response in responses if response.HasField("sql_command_result"))
            responses = self.execute(proto.Plan(root=relation))
        except grpc.RpcError as error:
            return failure(error)
        if re.match(r"(?is)(re)?set\b.*zone|reset$", sql):
            self.zone = self.spark.conf.get("spark.sql.session.timeZone")

        fields: Sequence[Any] = next((response.schema.struct.fields for response in responses if response.HasField("schema")), ())
        try:
            rows = [[value_text(value, field.data_type, self.zone) for value, field in zip(row, fields, strict=False)]
                    for response in responses if response.HasField("arrow_batch") for row in arrow_rows(response.arrow_batch.data)]
        except Exception as error:
            rows = [[f"cannot be read: {error!r}"]]
        if re.match(r"(?i)desc(ribe)?\s", sql) and len(fields) == 3:
            rows = [[("" if index == 2 and cell == "NULL" else cell).ljust(20) for index, cell in enumerate(row)] for row in rows]
        elif re.match(r"(?i)show\s+(tables|views)\b", sql):
            rows = [row[1:2] for row in rows]
        return Answer(fields, rows)
