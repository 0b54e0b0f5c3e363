"""`python -m andiron.pipelines` is `spark-pipelines` with what Databricks adds to it: `import dlt`, secrets, expectations and flows
that run once. The server gets the last two as settings of a flow. A job has this file without its package, so it imports none of that.
"""
from __future__ import annotations

import builtins
import dataclasses
import functools
import inspect
import json
import os
import re
import sys
import traceback
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any

import pyspark
from pyspark import pipelines
from pyspark.pipelines import api, cli
from pyspark.pipelines.graph_element_registry import get_active_graph_element_registry
from pyspark.pipelines.source_code_location import SourceCodeLocation
from pyspark.sql import SparkSession

Function = Callable[..., Any]

# What happens to a row, by the end of the decorator's name.
ACTIONS = {"": "count", "_or_drop": "drop", "_or_fail": "fail"}
EXPECTATIONS = "pipelines.flow.expectations"
# Only Apache Spark gives a target this column.
AUTO_CDC_METADATA = "__spark_autocdc_metadata"
PRIVATE = "pipelines.private"
# Of a view or a flow. Those of a table are stored.
WITHOUT_EFFECT = ("comment", "private", "temporary")
REFUSED = ("apply_changes_from_snapshot", "create_auto_cdc_from_snapshot_flow", "foreach_batch_sink", "on_event_hook", "update_flow")


class Registry:
    """Sends the flows after all definitions, since an expectation may stand above the decorator of its table."""

    def __init__(self, server: Any, spark: SparkSession) -> None:
        self.server = server
        self.spark = spark
        self.register_sql = server.register_sql
        # Each with its relation, or with None for AUTO CDC.
        self.flows: list[tuple[Any, Any]] = []
        self.expectations: dict[Function, list[list[str]]] = {}

    def has_flow(self, function: Function) -> bool:
        return any(getattr(flow, "func", None) is function for flow, _ in self.flows)

    def register_output(self, output: Any) -> None:
        self.server.register_output(located(output))

    def register_flow(self, flow: Any) -> None:
        # This pickles its functions, before a loop can change their variables.
        self.flows.append((located(flow), flow.func()._plan.plan(self.spark.client)))

    def register_auto_cdc_flow(self, flow: Any) -> None:
        self.flows.append((located(flow), None))

    def send_flows(self) -> None:
        unused = set(self.expectations)
        for flow, relation in self.flows:
            owners = set(wrapped(getattr(flow, "func", None)))
            unused -= owners
            expectations = [each for owner, listed in self.expectations.items() if owner in owners for each in listed]
            if expectations:
                flow = dataclasses.replace(flow, spark_conf={**flow.spark_conf, EXPECTATIONS: json.dumps(expectations)})
            if relation is None:
                self.server.register_auto_cdc_flow(flow)
            else:
                self.server.register_flow(dataclasses.replace(flow, func=returning(relation)))
        if unused:
            raise ValueError(f"no flow has the expectations of {unused.pop()}")


def encoded(conditions: Mapping[str, str], action: str) -> list[list[str]]:
    for name, condition in conditions.items():
        if not isinstance(condition, str):
            raise TypeError(f"the condition of the expectation {name} must be a string of SQL")
    return [[name, condition, action] for name, condition in conditions.items()]


def wrapped(function: Function | None) -> list[Function]:
    """The function, and those that other decorators have wrapped in it."""
    return [function, *wrapped(getattr(function, "__wrapped__", None))] if function else []


def copied(function: Function) -> Function:
    """A function of its own, since one function can define several datasets with different expectations."""
    return functools.wraps(function)(lambda *first, **arguments: function(*first, **arguments))


def returning(relation: Any) -> Function:
    """A function whose result PySpark takes for a DataFrame of this relation."""
    return lambda: SimpleNamespace(_plan=SimpleNamespace(plan=lambda client: relation))


def located(element: Any) -> Any:
    """The element with the line of the user's code, where PySpark has found one of this file."""
    ours = (__file__, os.path.dirname(pyspark.__file__) + os.sep)
    frame = next(frame for frame in reversed(traceback.extract_stack()) if not frame.filename.startswith(ours))
    return dataclasses.replace(element, source_code_location=SourceCodeLocation(os.path.relpath(frame.filename), frame.lineno))


def with_property(arguments: Mapping[str, Any], key: str, value: str) -> dict[str, Any]:
    return {**arguments, "table_properties": {**(arguments.get("table_properties") or {}), key: value}}


def accepted(original: Function, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments that PySpark's function has. Others are refused, unless they are unset or change no row."""
    known = inspect.signature(original).parameters
    if "table_properties" in known and (arguments.get("private") or arguments.get("temporary")):
        arguments = with_property(arguments, PRIVATE, "true")
    for name, value in arguments.items():
        if name not in known and name not in WITHOUT_EFFECT and value is not None and value is not False:
            raise NotImplementedError(f"the argument {name} of {original.__name__} is not supported")
    return {name: value for name, value in arguments.items() if name in known}


def decorator(original: Function) -> Function:
    """Unlike PySpark's, this decorator leaves the function its name, so that further ones can stand above it."""

    def define(query_function: Function | None = None, **arguments: Any) -> Function:
        if isinstance(query_function, str):
            raise TypeError(f"{original.__name__} takes a name as name={query_function!r}")
        settings = dict(arguments.get("spark_conf") or {})
        if original is api.table:
            settings["pipelines.flow.decidesKind"] = "true"
        if original is api.append_flow and arguments.pop("once", False):
            settings["pipelines.flow.once"] = "true"

        def register(function: Function) -> Function:
            function = copied(function)
            original(**accepted(original, {**arguments, "spark_conf": settings}))(function)
            return function

        return register if query_function is None else register(query_function)

    return define


def expectation_decorators(action: str) -> tuple[Function, Function]:
    def expect_all(expectations: Mapping[str, str]) -> Function:
        def register(function: Function) -> Function:
            registry = get_active_graph_element_registry()
            if not registry.has_flow(function):
                function = copied(function)
            registry.expectations.setdefault(function, []).extend(encoded(expectations, action))
            return function

        return register

    def expect(name: str, inv: str) -> Function:
        return expect_all({name: inv})

    return expect, expect_all


def create_streaming_table(name: str, **arguments: Any) -> None:
    expectations = []
    for suffix, action in ACTIONS.items():
        expectations += encoded(arguments.pop(f"expect_all{suffix}", None) or {}, action)
    if expectations:
        arguments = with_property(arguments, EXPECTATIONS, json.dumps(expectations))
    api.create_streaming_table(name, **accepted(api.create_streaming_table, arguments))


def create_auto_cdc_flow(*first: Any, **arguments: Any) -> None:
    if not hasattr(api, "create_auto_cdc_flow"):
        raise NotImplementedError("AUTO CDC in Python needs PySpark 4.2 or later")
    api.create_auto_cdc_flow(*first, **accepted(api.create_auto_cdc_flow, arguments))


def refusal(name: str) -> Function:
    def refuse(*first: Any, **arguments: Any) -> None:
        raise NotImplementedError(f"{name} is not supported")

    return refuse


def secret(scope: str, key: str) -> str:
    variable = re.sub(r"\W", "_", f"{scope}_{key}_secret").upper()
    if variable not in os.environ:
        raise LookupError(f"the secret {key} of the scope {scope} needs the environment variable {variable}")
    return os.environ[variable]


def install() -> None:
    """Adds Databricks' names to `pyspark.pipelines`, which is then also `dlt`."""
    names: dict[str, Function] = {name: refusal(name) for name in REFUSED}
    for suffix, action in ACTIONS.items():
        names[f"expect{suffix}"], names[f"expect_all{suffix}"] = expectation_decorators(action)
    names["table"] = names["create_table"] = decorator(api.table)
    names["temporary_view"] = names["view"] = names["create_view"] = decorator(api.temporary_view)
    names["materialized_view"] = decorator(api.materialized_view)
    names["append_flow"] = decorator(api.append_flow)
    names["create_streaming_table"] = names["create_streaming_live_table"] = names["create_target_table"] = create_streaming_table
    names["create_auto_cdc_flow"] = names["apply_changes"] = create_auto_cdc_flow
    names["read"] = lambda name: SparkSession.active().read.table(name).drop(AUTO_CDC_METADATA)
    names["read_stream"] = names["readStream"] = lambda name: SparkSession.active().readStream.table(name).drop(AUTO_CDC_METADATA)
    vars(pipelines).update(names)
    sys.modules["dlt"] = pipelines
    vars(builtins)["dbutils"] = SimpleNamespace(secrets=SimpleNamespace(get=secret))

    original = cli.register_definitions

    def register_definitions(path: Any, server: Any, *others: Any) -> None:
        sys.path.insert(0, str(path.parent.resolve()))
        registry = Registry(server, SparkSession.active())
        original(path, registry, *others)
        registry.send_flows()

    cli.register_definitions = register_definitions


def main() -> None:
    os.environ.setdefault("SPARK_REMOTE", "sc://localhost")
    install()
    cli.main()


if __name__ == "__main__":
    main()
