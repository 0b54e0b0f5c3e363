"""Encodes and sends the messages of Delta's extension of Spark Connect."""
from __future__ import annotations

from typing import Any

from pyspark.sql import functions
from pyspark.sql.connect import plan, proto
from pyspark.sql.connect.column import Column
from pyspark.sql.connect.dataframe import DataFrame

from andiron_run.patching import IS_3


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(fields: dict[int, Any]) -> bytes:
    """Encodes values by their field numbers. A dict is a nested message, a list a repeated field, and None is left out."""
    encoded = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [] if values is None else [values]:
            if isinstance(value, int):
                encoded += varint(number << 3) + varint(value % 2**64)
                continue
            content = message(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value.SerializeToString()
            encoded += varint(number << 3 | 2) + varint(len(content)) + content
    return encoded


def run_command(spark: Any, fields: dict[int, Any]) -> None:
    command = proto.Command()
    command.extension.type_url, command.extension.value = "type.googleapis.com/delta.connect.DeltaCommand", message(fields)
    spark.client.execute_command(command)


def run_relation(spark: Any, fields: dict[int, Any]) -> Any:
    """Runs a statement once, and returns its rows as a DataFrame."""
    request = proto.Plan()
    request.root.extension.type_url, request.root.extension.value = "type.googleapis.com/delta.connect.DeltaRelation", message(fields)
    table, schema = spark.client.to_table(request, *([] if IS_3 else [{}]))[:2]
    rows = plan.LocalRelation(table, schema=schema.json())
    return DataFrame.withPlan(rows, spark) if IS_3 else DataFrame(rows, spark)


def condition_of(spark: Any, condition: Any) -> Any:
    if not isinstance(condition, (Column, str, type(None))):
        raise TypeError(f"'condition' must be a Spark SQL Column or a string, not {type(condition)}")
    return None if condition is None else expression(spark, condition)


def expression(spark: Any, value: Any) -> Any:
    return (functions.expr(value) if isinstance(value, str) else value).to_plan(spark.client)


def assignments(spark: Any, values: Any, argument: str) -> list[dict[int, Any]]:
    if values is None:
        raise ValueError(f"{argument} cannot be None")
    if not isinstance(values, dict):
        raise TypeError(f"{argument} must be a dict, not {type(values)}")
    for name, value in values.items():
        if not isinstance(name, str):
            raise TypeError(f"Keys of dict in {argument} must contain only column names, not {name!r}")
        if not isinstance(value, (Column, str)):
            raise TypeError(f"Values of dict in {argument} must contain only Spark SQL Columns or strings, not {value!r}")
    return [{1: expression(spark, functions.col(name)), 2: expression(spark, value)} for name, value in values.items()]
