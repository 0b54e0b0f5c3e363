"""What only the Connect client of PySpark 3.5 does unlike a local Spark."""
from __future__ import annotations

import json
import logging
from functools import partial, wraps
from typing import Any, Callable

import numpy
from pyspark.errors import PySparkTypeError
from pyspark.errors.exceptions import connect
from pyspark.errors.exceptions.connect import SparkConnectGrpcException
from pyspark.rdd import PythonEvalType
from pyspark.sql import Observation, types
from pyspark.sql import udf as local_udf
from pyspark.sql.connect import dataframe, functions, plan, udf
from pyspark.sql.connect.catalog import Catalog
from pyspark.sql.connect.client import SparkConnectClient, core
from pyspark.sql.connect.column import Column
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.expressions import LiteralExpression, UnresolvedExtractValue, UnresolvedFunction
from pyspark.sql.connect.group import GroupedData, PandasCogroupedOps
from pyspark.sql.connect.readwriter import DataFrameWriter
from pyspark.sql.connect.session import SparkSession
from pyspark.sql.connect.streaming.query import StreamingQuery
from pyspark.sql.pandas.functions import pandas_udf
from pyspark.sql.sql_formatter import SQLStringFormatter

from andiron_run import analysis, calls, exceptions
from andiron_run import v3_5_protocol as protocol
from andiron_run.patching import Method, around
from andiron_run.session import is_own

# The methods that take their result from a pandas frame.
RETURN_NUMPY = {
    DataFrame: ["count", "cov", "corr", "approxQuantile"],
    Catalog: ["databaseExists", "functionExists", "tableExists", "dropTempView", "dropGlobalTempView", "isCached"],
}
# The server has the messages of Spark 4. These are the words of Spark 3.5 for common mistakes, which tests match.
WORDINGS = {
    "] A column, variable, or function parameter with name": "] A column or function parameter with name",
    "] Cannot resolve routine `": "] Cannot resolve function `",
    **{f"mismatch: The {ordinal} parameter requires": f"mismatch: Parameter {number} requires"
       for number, ordinal in enumerate(["first", "second", "third"], 1)},
}


def built_in(value: Any) -> Any:
    if isinstance(value, list):
        return [built_in(item) for item in value]
    return value.tolist() if isinstance(value, (numpy.generic, numpy.ndarray)) else value


def without_numpy(method: Callable[..., Any]) -> Callable[..., Any]:
    return wraps(method)(lambda *arguments, **keywords: built_in(method(*arguments, **keywords)))


class SparkRuntimeException(connect.SparkRuntimeException, exceptions.SparkException):
    """The error of `raise_error` and `assert_true`, which Spark 3.5 has no class for."""


def convert_exception(original: Method, info: Any, message: str) -> Any:
    """The client drops the error's class, parameters and SQLSTATE."""
    for newer, older in WORDINGS.items():
        message = message.replace(newer, older)
    error = original(info, message)
    if type(error) is SparkConnectGrpcException:
        error.__class__ = exceptions.SparkException
    elif info.metadata.get("errorClass") == "USER_RAISED_EXCEPTION":
        error.__class__ = SparkRuntimeException
    error.error_class, error._sql_state = info.metadata.get("errorClass"), info.metadata.get("sqlState")
    error.message_parameters = json.loads(info.metadata.get("messageParameters", "null"))
    return error


def plan_text(original: Method, self: Any, message: Any) -> str:
    """The client formats each plan for its log, also if that is off. This is slow, and fails for a deep plan."""
    return original(self, message) if core.logger.isEnabledFor(logging.INFO) else ""


def value_of(argument: Any) -> Any:
    is_literal = isinstance(argument, Column) and isinstance(argument._expr, LiteralExpression)
    return argument._expr._dataType.fromInternal(argument._expr._value) if is_literal else argument


def sql(original: Method, self: Any, sqlQuery: str, args: Any = None, **kwargs: Any) -> Any:
    args = {name: value_of(value) for name, value in args.items()} if isinstance(args, dict) else [*map(value_of, args or [])]
    if not kwargs:
        return original(self, sqlQuery, args)
    formatter = SQLStringFormatter(self)
    try:
        frame = original(self, formatter.format(sqlQuery, **kwargs), args)
        # The DataFrames among the arguments are temporary views, which a frame keeps once it is analyzed.
        analysis.analyze(frame)
        return frame
    finally:
        if is_own(self):
            formatter.clear()


def observe(original: Method, self: Any, observation: Any, *exprs: Any) -> Any:
    if not (isinstance(observation, Observation) and exprs):
        return original(self, observation, *exprs)
    return protocol.observe(observation, lambda name: original(self, name, *exprs))


def with_own_id(original: Method, self: Any, session: Any) -> Any:
    """The client gives the node of `observe` the plan id of its input."""
    relation = original(self, session)
    relation.common.plan_id = self._plan_id
    return relation


def with_ordered_renames(original: Method, self: Any, session: Any) -> Any:
    """The client sends a map, which has no order."""
    relation = original(self, session)
    for name in calls.in_scala_order(self._colsMap):
        rename = protocol.encoded(1, name.encode()) + protocol.encoded(2, self._colsMap[name].encode())
        relation.with_columns_renamed.MergeFromString(protocol.encoded(protocol.RENAMES, rename))
    return relation


def build_metrics(original: Method, self: Any, metrics: Any) -> Any:
    protocol.note_metrics(metrics)
    return original(self, metrics)


def parse_type(s: str) -> Any:
    return SparkSession.active().client._analyze(method="ddl_parse", ddl_string=s).parsed


def init_udf(original: Method, self: Any, *arguments: Any, **keywords: Any) -> None:
    original(self, *arguments, **keywords)
    if (text := getattr(self.returnType, "data_type_string", None)) and SparkSession.getActiveSession():
        self.returnType = parse_type(text)


def get_item(original: Method, self: Any, item: Any) -> Any:
    return Column(protocol.Star(self)) if isinstance(item, str) and item == "*" else original(self, item)


def expanded(column: Any) -> list[Any]:
    """`df["*"]` as columns by their names."""
    if isinstance(column, Column) and isinstance(star := column._expr, protocol.Star):
        names = star.frame.columns
        if len(set(map(str.lower, names))) == len(names):
            return [star.frame[calls.quoted(name)] for name in names]
    return [column]


def select(original: Method, self: Any, *cols: Any) -> Any:
    cols = tuple(cols[0]) if len(cols) == 1 and isinstance(cols[0], list) else cols
    for col in cols:
        calls.check_column(col)
    return original(self, *(each for col in cols for each in expanded(col)))


def same_semantics(original: Method, self: Any, other: Any) -> bool:
    if not isinstance(other, DataFrame):
        raise PySparkTypeError(error_class="NOT_STR", message_parameters={"arg_name": "other", "arg_type": type(other).__name__})
    return original(self, other)


class InvalidUdf(PySparkTypeError, ValueError):
    """Spark Connect's client raises the first, a local Spark the second."""


def apply(original: Method, self: Any, udf: Any) -> Any:
    if isinstance(udf, Column) or getattr(udf, "evalType", None) != PythonEvalType.SQL_GROUPED_MAP_PANDAS_UDF:
        raise InvalidUdf("Invalid udf: the udf argument must be a pandas_udf of type GROUPED_MAP.")
    return original(self, udf)


def apply_in_pandas(kind: int, original: Method, self: Any, func: Any, schema: Any) -> Any:
    # This checks the number of the function's parameters.
    return original(self, func, pandas_udf(func, schema, kind).returnType)


def arrays_zip(original: Method, *cols: Any) -> Any:
    return original(*(c.alias(str(i)) if isinstance(c, Column) and isinstance(c._expr, UnresolvedExtractValue) else c for i, c in enumerate(cols)))


def write_parquet(original: Method, self: Any, path: str, mode: str | None = None, partitionBy: Any = None, compression: str | None = None) -> None:
    # Without the argument, the client would remove the option.
    original(self, path, mode, partitionBy, compression or self._write.options.get("compression"))


def with_num(method: Method) -> Method:
    return lambda self, num=None, n=None: method(self, n if num is None else num)


def add_missing() -> None:
    """The members and parameters that only a local Spark has."""
    DataFrame.checkpoint = DataFrame.localCheckpoint = protocol.checkpoint
    DataFrame.to_koalas = lambda self, index_col=None: self.pandas_api(index_col)
    Observation.get = property(protocol.observed_values)
    types._parse_datatype_string = local_udf._parse_datatype_string = parse_type
    functions.reduce = functions.aggregate
    functions._to_col = dataframe._to_col = calls.as_column

    DataFrame.limit, DataFrame.offset = with_num(DataFrame.limit), with_num(DataFrame.offset)
    around(functions, "slice")(lambda original, x=None, start=None, length=None, col=None: original(col if x is None else x, start, length))
    around(functions, "arrays_zip")(arrays_zip)
    around(DataFrame, "__getitem__")(get_item)
    around(DataFrame, "select")(select)
    around(DataFrame, "sameSemantics")(same_semantics)
    around(GroupedData, "apply")(apply)
    around(GroupedData, "applyInPandas")(partial(apply_in_pandas, PythonEvalType.SQL_GROUPED_MAP_PANDAS_UDF))
    around(PandasCogroupedOps, "applyInPandas")(partial(apply_in_pandas, PythonEvalType.SQL_COGROUPED_MAP_PANDAS_UDF))
    around(plan.WithColumnsRenamed, "plan")(with_ordered_renames)
    around(DataFrame, "observe")(observe)
    around(plan.CollectMetrics, "plan")(with_own_id)
    around(SparkConnectClient, "_build_observed_metrics")(build_metrics)
    around(SparkSession, "sql")(sql)
    around(SQLStringFormatter, "_convert_value")(calls.sql_text)
    around(udf.UserDefinedFunction, "__init__")(init_udf)


def adapt() -> None:
    add_missing()
    around(SparkConnectClient, "_proto_to_string")(plan_text)
    around(core, "convert_exception")(convert_exception)
    SparkConnectGrpcException.getSqlState = lambda self: vars(self).get("_sql_state")
    # The message begins with the error's class.
    SparkConnectGrpcException.__str__ = lambda self: self.message

    around(DataFrameWriter, "parquet")(write_parquet)

    for kind, names in RETURN_NUMPY.items():
        for name in names:
            setattr(kind, name, without_numpy(getattr(kind, name)))

    Column.__neg__ = lambda self: Column(UnresolvedFunction("-", [self._expr]))
    item = Column.__getitem__
    Column.__getitem__ = lambda self, key: Column(UnresolvedExtractValue(self._expr, key._expr)) if isinstance(key, Column) else item(self, key)
    StreamingQuery.name = property(lambda self: self._name or None)
