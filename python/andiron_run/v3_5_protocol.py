"""Checkpoints, observations and `df["*"]` for PySpark 3.5, with fields that its messages lack. The numbers are in crates/spark/data/plan/proto."""
from __future__ import annotations

import uuid
import weakref
from typing import Any, Callable

import grpc
from google.protobuf.unknown_fields import UnknownFieldSet
from google.protobuf.wrappers_pb2 import BytesValue, Int64Value
from pyspark.sql.connect import expressions, plan, proto
from pyspark.sql.connect.dataframe import DataFrame

# Fields of Command, ExecutePlanResponse, ObservedMetrics, UnresolvedStar and WithColumnsRenamed.
CHECKPOINT, REMOVE_RELATION = 14, 15
CHECKPOINT_RESULT = 19
KEYS, OBSERVED_PLAN = 3, 4
STAR_PLAN = 2
RENAMES = 3
# The observations that have no values yet, by name and plan.
WAITING: weakref.WeakValueDictionary[tuple[str, int], Any] = weakref.WeakValueDictionary()


def encoded(number: int, value: int | bytes) -> bytes:
    """A field. A wrapper has the value after one byte of its own tag, unless it is zero."""
    wrapper, wire_type = (Int64Value, 0) if isinstance(value, int) else (BytesValue, 2)
    return Int64Value(value=number << 3 | wire_type).SerializeToString()[1:] + (wrapper(value=value).SerializeToString()[1:] or b"\0")


def unknown(message: Any, number: int) -> list[Any]:
    return [field.data for field in UnknownFieldSet(message) if field.field_number == number]


def run(client: Any, command: int, content: bytes) -> list[Any]:
    """The responses to a command."""
    request = client._execute_plan_request_with_metadata()
    request.plan.command.MergeFromString(encoded(command, content))
    try:
        responses = list(client._stub.ExecutePlan(request, metadata=client._builder.metadata()))
    except grpc.RpcError as error:
        client._handle_error(error)
    for response in responses:
        note_metrics(response.observed_metrics)
    return responses


def checkpoint(frame: Any, eager: bool = True) -> Any:
    client = frame._session.client
    # A finalizer may run on any thread, so it only notes what the next checkpoint frees.
    released = vars(client).setdefault("_released_checkpoints", [])
    while released:
        run(client, REMOVE_RELATION, encoded(1, released.pop().SerializeToString()))

    responses = run(client, CHECKPOINT, encoded(1, frame._plan.plan(client).SerializeToString()))
    (result,) = [result for response in responses for result in unknown(response, CHECKPOINT_RESULT)]
    relation = proto.CachedRemoteRelation.FromString(BytesValue.FromString(result).value)
    node = plan.CachedRemoteRelation(relation.relation_id)
    weakref.finalize(node, released.append, relation)
    return DataFrame.withPlan(node, frame._session)


def observe(observation: Any, observed: Callable[[str], Any]) -> Any:
    """`observed` makes the DataFrame, with the name under which the metrics come back."""
    if "_metrics" in vars(observation):
        raise AssertionError("an Observation can be used with a DataFrame only once")
    observation._metrics, name = None, observation._name or str(uuid.uuid4())
    frame = observed(name)
    WAITING[name, frame._plan._plan_id] = observation
    return frame


def note_metrics(messages: Any) -> None:
    for message in messages:
        if observation := WAITING.pop((message.name, *(unknown(message, OBSERVED_PLAN) or [0])), None):
            observation._metrics = message


def observed_values(observation: Any) -> dict[str, Any]:
    """`Observation.get`, which a local Spark blocks until an action has ended."""
    metrics = vars(observation).get("_metrics")
    if metrics is None:
        raise AssertionError("call DataFrame.observe, and then an action of its result")
    return {key.decode(): expressions.LiteralExpression._to_value(value) for key, value in zip(unknown(metrics, KEYS), metrics.values)}


class Star(expressions.UnresolvedStar):
    """All columns of one DataFrame."""

    def __init__(self, frame: Any) -> None:
        super().__init__(None)
        self.frame = frame

    def to_plan(self, session: Any) -> Any:
        message = super().to_plan(session)
        message.unresolved_star.MergeFromString(encoded(STAR_PLAN, self.frame._plan._plan_id))
        return message
