"""A DataFrame is analyzed when it is made, as in a local Spark: mistakes raise at once, its names keep their meaning, and its seeds stay."""
from __future__ import annotations

import inspect
import re
import sys
import threading
import weakref
from functools import wraps
from typing import Any, Callable

from pyspark.errors import AnalysisException, IllegalArgumentException, PySparkException
from pyspark.sql.connect import column, dataframe, expressions, group, plan, readwriter, session, window
from pyspark.sql.connect.client import SparkConnectClient
from pyspark.sql.connect.streaming import readwriter as streaming

# The extension of a request by which the server keeps its relation; see crates/spark/connect/src/analyze.rs.
KEEP = "andiron/KeepRelation"
# Each analysis sends the whole plan. A larger one is analyzed only by its actions.
NODES_MAX, BYTES_MAX = 50, 1 << 20
# The server runs the input of these to analyze them.
RUN_BY_ANALYSIS = {"StatSummary", "StatDescribe", "StatCrosstab", "StatFreqItems", "Tail", "Transpose"}
RANDOM_CALL = re.compile(r"\b(rand|randn|random|randstr|uniform|uuid|shuffle)\s*\(", re.IGNORECASE)
MAKE_FRAMES = (dataframe.DataFrame, dataframe.DataFrameNaFunctions, dataframe.DataFrameStatFunctions, group.GroupedData,
               readwriter.DataFrameReader, streaming.DataStreamReader, session.SparkSession)


class Request(threading.local):
    """The value of the extension for this thread's next request: the plan ids that the server can forget."""

    released: str | None = None


request = Request()
# Spark Connect does not mark the columns of an outer query, so after the first `Column.outer()` any unknown column may be one.
has_outer_columns = False


def is_costly(node: Any) -> bool:
    # The server asks the brokers for offsets, which a local Spark leaves to an action.
    reads_topic = isinstance(node, plan.DataSource) and str(node._format).lower() == "kafka" and not node._is_streaming
    return reads_topic or type(node).__name__ in RUN_BY_ANALYSIS


def size(node: Any) -> int:
    """The number of nodes of a plan; above NODES_MAX for each plan that is not analyzed."""
    if "_size" not in vars(node):
        inputs = [value for value in vars(node).values() if isinstance(value, plan.LogicalPlan)]
        node._size = 1 + (NODES_MAX if is_costly(node) else sum(map(size, inputs)))
    return node._size


def binds_names(node: Any) -> bool:
    """Whether a node names views, tables or files, or takes its columns from the rows of its input."""
    finds_values = isinstance(node, plan.Aggregate) and node._group_type == "pivot" and not node._pivot_values
    return finds_values or type(node).__name__ == "Parse" or isinstance(node, (plan.DataSource, plan.Read, plan.CachedRelation))


def is_random(node: Any) -> bool:
    """Whether a node itself may draw random values."""
    parts = list(vars(node).values())
    while parts:
        part = parts.pop()
        if isinstance(part, (list, tuple)):
            parts += part
        elif isinstance(part, (column.Column, expressions.Expression, window.WindowSpec)):
            text = part._expr if isinstance(part, expressions.SQLExpression) else f"{vars(part).get('_name')}("
            if RANDOM_CALL.search(text):
                return True
            parts += vars(part).values()
    return isinstance(node, (plan.Sample, plan.StatSampleBy))


def analyze(frame: Any) -> None:
    node, client = frame._plan, frame._session.client
    if node is None or "_is_analyzed" in vars(node):
        return
    has_seeds = is_random(node)
    if size(node) > NODES_MAX and not has_seeds:
        return
    node._is_analyzed = True
    message = node.to_proto(client)
    if has_seeds or binds_names(node):
        released = vars(client).setdefault("_released", [])
        request.released = " ".join(str(released.pop()) for _ in range(len(released)))
        weakref.finalize(node, released.append, node._plan_id)

    is_cheap = message.ByteSize() <= BYTES_MAX
    try:
        client._analyze(method="schema", plan=message)
    except PySparkException as error:
        # Other errors, such as that of a feature which is not supported, are left to an action.
        is_mistake = isinstance(error, (AnalysisException, IllegalArgumentException))
        if is_mistake and not (has_outer_columns and "UNRESOLVED_COLUMN" in str(error)):
            raise
        is_cheap = False
    finally:
        request.released = None
    if not is_cheap:
        node._size += NODES_MAX


def analyzing(method: Callable[..., Any]) -> Callable[..., Any]:
    from andiron_run.session import is_own

    @wraps(method)
    def analyzes(*arguments: Any, **keywords: Any) -> Any:
        result = method(*arguments, **keywords)
        # PySpark makes frames on the way to an action too.
        if isinstance(result, dataframe.DataFrame) and not is_internal(sys._getframe(1)) and is_own(result._session):
            analyze(result)
        return result

    return analyzes


def is_internal(caller: Any) -> bool:
    module = str(caller.f_globals.get("__name__"))
    # The functions of `pyspark.sql.utils` only pass on the program's call.
    return is_internal(caller.f_back) if module == "pyspark.sql.utils" else module.startswith(("pyspark.", "andiron_run."))


def with_extension(make: Callable[[Any], Any]) -> Callable[[Any], Any]:
    @wraps(make)
    def makes(self: Any) -> Any:
        message = make(self)
        if request.released is not None:
            message.user_context.extensions.add(type_url=KEEP, value=request.released.encode())
        return message

    return makes


def noting_outer_columns(outer: Callable[[Any], Any]) -> Callable[[Any], Any]:
    @wraps(outer)
    def notes(self: Any) -> Any:
        global has_outer_columns
        has_outer_columns = True
        return outer(self)

    return notes


def adapt() -> None:
    SparkConnectClient._analyze_plan_request_with_metadata = with_extension(SparkConnectClient._analyze_plan_request_with_metadata)
    if "outer" in vars(column.Column):
        column.Column.outer = noting_outer_columns(column.Column.outer)
    for kind in MAKE_FRAMES:
        for name, method in list(vars(kind).items()):
            if inspect.isfunction(method) and (name == "__getitem__" or not name.startswith("_")):
                setattr(kind, name, analyzing(method))
