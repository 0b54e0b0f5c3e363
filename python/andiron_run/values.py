"""Installs classic PySpark's conversions of the values that enter and leave a DataFrame. Most are imported at their first use."""
from __future__ import annotations

import contextlib
import importlib
import inspect
from functools import partial
from typing import Any

from pyspark.errors import PySparkNotImplementedError
from pyspark.sql import types as T
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.readwriter import DataFrameReader
from pyspark.sql.connect.session import SparkSession

from andiron_run import analysis, literals
from andiron_run.patching import IS_3, Method, around
from andiron_run.probes import caller, module_of
from andiron_run.rdd import RDD

# The schema that the server gives a DataFrame, in an object of its own at each call.
server_schema = DataFrame.schema.fget
# The types whose values in pandas depend on the use of Arrow.
OBJECTS = (T.ArrayType, T.MapType, T.StructType, T.BinaryType, T.YearMonthIntervalType)


class Converted:
    """Passes through Spark Connect's `createDataFrame` as the only row, so that PySpark uploads the table if it is large."""

    def __init__(self, table: Any) -> None:
        self.table = table


def create(original: Method, self: Any, data: Any, schema: Any = None, samplingRatio: float | None = None, verifySchema: bool | None = True) -> Any:
    from andiron_run import creation

    return creation.create(self, partial(original, self), data, schema, samplingRatio, verifySchema is None or verifySchema)


def to_table(original: Method, data: Any, *arguments: Any, **options: Any) -> Any:
    return data[0].table if isinstance(data[0], Converted) else original(data, *arguments, **options)


def to_rows(original: Method, table: Any, schema: Any, **options: Any) -> Any:
    if T._has_type(schema, (T.TimestampType, T.YearMonthIntervalType)) and not options.get("return_as_tuples"):
        from andiron_run import results

        # Only Spark Connect's client converts the first day of the year 1, and calendar intervals.
        with contextlib.suppress(ValueError, PySparkNotImplementedError):
            return results.to_rows(table, schema, bytes if options.get("binary_as_bytes") else bytearray)
    return original(table, schema, **options)


def to_pandas(original: Method, self: Any, **options: Any) -> Any:
    # The client of PySpark 3.5 itself calls for `count`, `show` and the catalog.
    if module_of(caller()).startswith("pyspark.sql.connect."):
        return original(self, **options)
    from andiron_run import results

    uses_arrow, zone, structs = self._session.client.get_configs(
        "spark.sql.execution.arrow.pyspark.enabled", "spark.sql.session.timeZone", "spark.sql.execution.pandas.structHandlingMode")
    if uses_arrow.lower() == "true":
        return original(self, **options)
    if any(isinstance(field.dataType, OBJECTS) for field in self.schema):
        return results.to_pandas(self.collect(), server_schema(self), zone, options.get("pandasStructHandlingMode", structs))
    return results.in_nanoseconds(original(self, **options))


def read(original: Method, self: Any, path: Any, *arguments: Any, **options: Any) -> Any:
    if not isinstance(path, RDD):
        return original(self, path, *arguments, **options)
    from andiron_run import lines

    return lines.parse(path, lambda files: original(self, files, *arguments, **options))


def own_schema(frame: Any) -> Any:
    """`df.schema` is one object. A change to it stays, and reaches neither the plan nor other DataFrames."""
    if "_own_schema" not in vars(frame):
        frame._own_schema = server_schema(analysis.for_schema(frame))
    return frame._own_schema


def columns(frame: Any) -> list[str]:
    names = None if "_own_schema" in vars(frame) else analysis.column_names(frame)
    return [field.name for field in frame.schema.fields] if names is None else names


def with_server_schema(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    frame = object.__new__(type(self))
    vars(frame).update({name: value for name, value in vars(self).items() if name != "_own_schema"})
    return original(frame, *arguments, **keywords)


def adapt() -> None:
    literals.adapt()
    conversion = importlib.import_module("pyspark.sql.connect.conversion" if IS_3 else "pyspark.sql.conversion")
    around(SparkSession, "createDataFrame")(create)
    SparkSession.createDataFrame.__signature__ = inspect.signature(partial(create, SparkSession.createDataFrame))
    around(conversion.LocalDataToArrowConversion, "convert")(to_table)
    around(conversion.ArrowTableToRowsConversion, "convert")(to_rows)
    around(DataFrame, "toPandas _to_pandas" if hasattr(DataFrame, "_to_pandas") else "toPandas")(to_pandas)
    around(DataFrameReader, "json csv")(read)

    DataFrame.schema = property(own_schema)
    DataFrame.columns = property(columns)
    DataFrame.dtypes = property(lambda self: [(field.name, field.dataType.simpleString()) for field in self.schema.fields])
    around(DataFrame, "printSchema _merge_cached_schema" if hasattr(DataFrame, "_merge_cached_schema") else "printSchema")(with_server_schema)
