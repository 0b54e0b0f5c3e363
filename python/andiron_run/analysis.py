"""A DataFrame is analyzed when it is made, as in a local Spark: mistakes raise at once, its names keep their meaning, and its seeds stay."""
from __future__ import annotations

import inspect
import re
import sys
import threading
import weakref
from functools import wraps
from typing import Any

from pyspark.errors import AnalysisException, IllegalArgumentException, PySparkException
from pyspark.sql.connect import column, dataframe, expressions, group, plan, readwriter, session, window
from pyspark.sql.connect.client import SparkConnectClient
from pyspark.sql.connect.streaming import readwriter as streaming

from andiron_run.patching import Method, around, module_of

# The extensions of a request; see crates/spark/service/connect/src/analyze.rs.
KEEP, RUN_NOTHING, COUNT_PARTITIONS = "andiron/KeepRelation", "andiron/RunNothing", "andiron/CountPartitions"
SEEDED_FUNCTIONS = "spark.andiron.seededFunctions"
# Each analysis sends the whole plan. A larger one is analyzed only by its actions.
NODES_MAX, BYTES_MAX = 50, 1 << 20
MAKE_FRAMES = (dataframe.DataFrame, dataframe.DataFrameNaFunctions, dataframe.DataFrameStatFunctions, group.GroupedData,
               group.PandasCogroupedOps, readwriter.DataFrameReader, streaming.DataStreamReader, session.SparkSession)


class Request(threading.local):
    """The name and value of the extension for this thread's next request."""

    extension: tuple[str, str] | None = None


request = Request()
# Spark Connect does not mark the columns of an outer query, so after the first `Column.outer()` any unknown column may be one.
has_outer_columns = False


def ask(client: Any, extension: tuple[str, str], **arguments: Any) -> Any:
    request.extension = extension
    try:
        return client._analyze(**arguments)
    finally:
        request.extension = None


def partition_count(frame: Any) -> int | None:
    """None if the server does not tell: one without the extension answers with a plan."""
    from andiron_run.session import is_own

    if not is_own(frame._session):
        return None
    client = frame._session.client
    answer = ask(client, (COUNT_PARTITIONS, ""), method="explain", plan=frame._plan.to_proto(client), explain_mode="simple").explain_string
    return int(answer) if answer.isdigit() else None


def random_call(spark: Any) -> re.Pattern[str]:
    """Matches the calls that draw random values, or every call if the server does not name them."""
    if "_random_call" not in vars(spark):
        names = spark.conf.get(SEEDED_FUNCTIONS, r"\w+").replace(",", "|")
        spark._random_call = re.compile(rf"\b({names})\s*\(", re.IGNORECASE)
    return spark._random_call


def is_costly(node: Any) -> bool:
    # The server asks the brokers for offsets, which a local Spark leaves to an action.
    return isinstance(node, plan.DataSource) and str(node._format).lower() == "kafka" and not node._is_streaming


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


def is_random(node: Any, spark: Any) -> bool:
    """Whether a node itself may draw random values."""
    parts = list(vars(node).values())
    while parts:
        part = parts.pop()
        if isinstance(part, (list, tuple)):
            parts += part
        elif isinstance(part, (column.Column, expressions.Expression, window.WindowSpec)):
            text = part._expr if isinstance(part, expressions.SQLExpression) else f"{vars(part).get('_name')}("
            if random_call(spark).search(text):
                return True
            parts += vars(part).values()
    return isinstance(node, (plan.Sample, plan.StatSampleBy))


def analyze(frame: Any) -> None:
    node, client = frame._plan, frame._session.client
    if node is None or "_is_analyzed" in vars(node):
        return
    has_seeds = is_random(node, frame._session)
    if size(node) > NODES_MAX and not has_seeds:
        return
    node._is_analyzed = True
    message = node.to_proto(client)
    extension = RUN_NOTHING, ""
    if has_seeds or binds_names(node):
        released = vars(client).setdefault("_released", [])
        extension = KEEP, " ".join(str(released.pop()) for _ in range(len(released)))
        weakref.finalize(node, released.append, node._plan_id)

    is_cheap = message.ByteSize() <= BYTES_MAX
    try:
        ask(client, extension, method="schema", plan=message)
    except PySparkException as error:
        # Other errors, such as that of a plan which cannot be analyzed without running it, are left to an action.
        is_mistake = isinstance(error, (AnalysisException, IllegalArgumentException))
        if is_mistake and not (has_outer_columns and "UNRESOLVED_COLUMN" in str(error)):
            raise
        is_cheap = False
    if not is_cheap:
        node._size += NODES_MAX


def analyzing(method: Method) -> Method:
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
    module = module_of(caller)
    # The functions of `pyspark.sql.utils` only pass on the program's call.
    if module == "pyspark.sql.utils":
        return is_internal(caller.f_back)
    # PySpark's own tests are programs, and `pyspark.pandas.sql` drops the views of its query at once.
    return module.startswith(("pyspark.", "andiron_run.")) and not module.startswith(("pyspark.sql.tests.", "pyspark.pandas.sql_"))


def with_extension(original: Method, self: Any) -> Any:
    message = original(self)
    if request.extension is not None:
        name, value = request.extension
        message.user_context.extensions.add(type_url=name, value=value.encode())
    return message


def outer(original: Method, self: Any) -> Any:
    global has_outer_columns
    has_outer_columns = True
    return original(self)


def adapt() -> None:
    around(SparkConnectClient, "_analyze_plan_request_with_metadata")(with_extension)
    if "outer" in vars(column.Column):
        around(column.Column, "outer")(outer)
    for kind in MAKE_FRAMES:
        for name, method in list(vars(kind).items()):
            if inspect.isfunction(method) and (name == "__getitem__" or not name.startswith("_")):
                setattr(kind, name, analyzing(method))
