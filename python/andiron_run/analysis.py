"""A DataFrame is analyzed when it is made, as in a local Spark: mistakes raise at once, and it keeps its seeds and its session's state.

The server keeps each analysis, so a request has only the new node; see crates/spark/sql/analyzer/src/resolve/analysis.rs.
"""
from __future__ import annotations

import copy
import inspect
import json
import threading
import weakref
from functools import wraps
from typing import Any

from pyspark.errors import AnalysisException, IllegalArgumentException, PySparkException
from pyspark.sql.connect import column, dataframe, group, plan, proto, readwriter, session
from pyspark.sql.connect.client import SparkConnectClient
from pyspark.sql.connect.streaming import readwriter as streaming

from andiron_run.patching import Method, around
from andiron_run.probes import callers, module_of

# The extensions of a request; see crates/spark/service/connect/src/analyze.rs.
KEEP, COUNT_PARTITIONS = "andiron/KeepAnalysis", "andiron/CountPartitions"
MADE, DROPPED = "andiron/MadeRelations", "andiron/DroppedRelations"
PLACEHOLDER = "andiron/AnalyzedRelation"
MAKE_FRAMES = (dataframe.DataFrame, dataframe.DataFrameNaFunctions, dataframe.DataFrameStatFunctions, group.GroupedData,
               group.PandasCogroupedOps, readwriter.DataFrameReader, streaming.DataStreamReader, session.SparkSession)
# To resolve these nodes, the server runs their inputs or looks into them. The last two come from `pyspark.ml`.
NEED_WHOLE_INPUTS = {"StatCrosstab", "Transpose", "Parse", "Zip", "TransformerRelation", "Relation"}


class Request(threading.local):
    """The extension for this thread's next request."""

    extension: str | None = None


class Relations:
    """The plan ids that a client's next request tells of. That request may change the state which they keep."""

    def __init__(self) -> None:
        self.lists: dict[str, list[int]] = {MADE: [], DROPPED: []}
        self.lock = threading.Lock()

    def add(self, node: Any) -> None:
        self.lists[MADE].append(node._plan_id)
        weakref.finalize(node, self.lists[DROPPED].append, node._plan_id)

    def take(self) -> list[tuple[str, str]]:
        # A finalizer may run on any thread at any time, so lists are appended to without the lock.
        with self.lock:
            return [(name, " ".join(str(ids.pop()) for _ in range(len(ids)))) for name, ids in self.lists.items() if ids]


class Placeholder(plan.LogicalPlan):
    """Stands for a node that the server has analyzed."""

    def __init__(self, node: Any) -> None:
        self.node = node

    @property
    def _plan_id(self) -> Any:
        return self.node._plan_id

    def plan(self, session: Any) -> Any:
        relation = proto.Relation()
        relation.common.plan_id = self._plan_id
        relation.extension.type_url = PLACEHOLDER
        return relation


class Deferred(Exception):
    """A plan has a node that only an action resolves."""


request = Request()
# Spark Connect does not mark the columns of an outer query, so after the first `Column.outer()` any unknown column may be one.
has_outer_columns = False


def ask(client: Any, extension: str, **arguments: Any) -> Any:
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
    answer = ask(client, COUNT_PARTITIONS, method="explain", plan=frame._plan.to_proto(client), explain_mode="simple").explain_string
    return int(answer) if answer.isdigit() else None


def is_deferred(node: Any) -> bool:
    # The server would ask the brokers for offsets, which a local Spark leaves to an action.
    reads_kafka = isinstance(node, plan.DataSource) and str(node._format).lower() == "kafka" and not node._is_streaming
    return reads_kafka or "_is_deferred" in vars(node)


def is_analyzed(node: Any, client: Any) -> bool:
    return bool(vars(node).get("_analyzed_in") == client._session_id)


def needs_whole_inputs(node: Any) -> bool:
    finds_values = isinstance(node, plan.Aggregate) and node._group_type == "pivot" and not node._pivot_values
    return finds_values or type(node).__name__ in NEED_WHOLE_INPUTS


def abbreviated(node: Any, client: Any, done: dict[int, Any]) -> Any:
    """A plan with placeholders for the nodes that are analyzed. `done` has the results so far, since a node may occur twice."""
    if is_analyzed(node, client):
        return Placeholder(node)
    if is_deferred(node):
        raise Deferred
    if needs_whole_inputs(node):
        return node
    if id(node) in done:
        return done[id(node)]

    inputs: dict[str, Any] = {}
    for name, value in vars(node).items():
        if isinstance(value, plan.LogicalPlan):
            inputs[name] = abbreviated(value, client, done)
        elif name == "_references" and value:
            inputs[name] = [abbreviated(reference, client, done) for reference in value]
    # A leaf is not copied: the finalizer of the copy would release the rows of a checkpoint.
    result = copy.copy(node) if inputs else node
    vars(result).update(inputs)
    done[id(node)] = result
    return result


def for_schema(frame: Any) -> Any:
    """A DataFrame with the same schema, which is quicker to ask for."""
    try:
        node = abbreviated(frame._plan, frame._session.client, {})
    except Deferred:
        return frame
    short = object.__new__(type(frame))
    vars(short).update(vars(frame), _plan=node)
    return short


def note(frame: Any) -> None:
    """Has the server keep the state that the session has now, for as long as the frame's node is used."""
    node = frame._plan
    if node is not None and "_is_noted" not in vars(node):
        node._is_noted = True
        vars(frame._session.client).setdefault("_relations", Relations()).add(node)


def analyze(frame: Any) -> None:
    node, client = frame._plan, frame._session.client
    if node is None or "_analyzed_in" in vars(node):
        return
    note(frame)
    try:
        relation = abbreviated(node, client, {}).plan(client)
        # PySpark 3.5 sends the calls of `spark.catalog` without their ids.
        if relation.common.HasField("plan_id"):
            message = proto.Plan()
            message.root.CopyFrom(relation)
            node._names_json = ask(client, KEEP, method="explain", plan=message, explain_mode="simple").explain_string
            node._analyzed_in = client._session_id
    except (AnalysisException, IllegalArgumentException) as error:
        if not (has_outer_columns and ("UNRESOLVED_COLUMN" in str(error) or "MISSING_ATTRIBUTES" in str(error))):
            raise
    except (Deferred, PySparkException):
        # Other errors, such as an unsupported feature, are left to an action.
        node._is_deferred = True


def column_names(frame: Any) -> list[str] | None:
    """None if the DataFrame is not analyzed."""
    text = vars(frame._plan).get("_names_json") if frame._plan else None
    return json.loads(text) if text else None


def analyzing(method: Method) -> Method:
    from andiron_run.session import is_own

    @wraps(method)
    def analyzes(*arguments: Any, **keywords: Any) -> Any:
        result = method(*arguments, **keywords)
        if isinstance(result, dataframe.DataFrame) and is_own(result._session):
            # The client takes the program's own object for the result's schema.
            if any(vars(result).get("_cached_schema") is given for given in (*arguments, *keywords.values())):
                result._cached_schema = None
            # PySpark makes frames on the way to an action too. The functions of `pyspark.sql.utils` only pass on the program's call.
            module = next((name for name in map(module_of, callers()) if name != "pyspark.sql.utils"), "")
            # The frames of `pyspark.pandas.read_csv` and the like keep their files too.
            keeps_files = module == "pyspark.pandas.namespace" and isinstance(result._plan, plan.DataSource)
            (note if is_internal(module) and not keeps_files else analyze)(result)
        return result

    return analyzes


def with_identity(original: Method, self: Any, name: Any) -> Any:
    """The server finds the identity of `frame.column` in the analysis of that frame, which need not be an input of the query."""
    from andiron_run.session import is_own

    result = original(self, name)
    if isinstance(result, column.Column) and is_own(self._session):
        analyze(self)
        # The finalizer keeps the node, and so its analysis, for as long as the column is used.
        weakref.finalize(result._expr, id, self._plan)
    return result


def is_internal(module: str) -> bool:
    # PySpark's own tests are programs, and `pyspark.pandas.sql` drops the views of its query at once.
    return module.startswith(("pyspark.", "andiron_run.")) and not module.startswith(("pyspark.sql.tests.", "pyspark.pandas.sql_"))


def with_extensions(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    message, relations = original(self, *arguments, **keywords), vars(self).get("_relations")
    for name, value in (relations.take() if relations else []) + ([(request.extension, "")] if request.extension else []):
        message.user_context.extensions.add(type_url=name, value=value.encode())
    return message


def outer(original: Method, self: Any) -> Any:
    global has_outer_columns
    has_outer_columns = True
    return original(self)


def adapt() -> None:
    requests = "_analyze_plan_request_with_metadata _config_request_with_metadata _execute_plan_request_with_metadata"
    around(SparkConnectClient, requests)(with_extensions)
    if "outer" in vars(column.Column):
        around(column.Column, "outer")(outer)
    around(dataframe.DataFrame, "__getitem__ __getattr__")(with_identity)
    for kind in MAKE_FRAMES:
        for name, method in list(vars(kind).items()):
            if inspect.isfunction(method) and (name == "__getitem__" or not name.startswith("_")):
                setattr(kind, name, analyzing(method))
