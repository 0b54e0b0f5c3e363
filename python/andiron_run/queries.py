"""Streaming queries as in a local Spark: which sink their writer means, their functions, and their end with their context."""
from __future__ import annotations

import contextlib
import functools
import sys
import threading
import weakref
from concurrent.futures import Future
from typing import Any

from pyspark.sql.connect.session import SparkSession
from pyspark.sql.connect.streaming.query import StreamingQuery, StreamingQueryManager
from pyspark.sql.connect.streaming.readwriter import DataStreamWriter

from andiron_run import listeners, tasks
from andiron_run.foreach_batch import in_program
from andiron_run.patching import Method, around
from andiron_run.session import STREAMING, context_id, is_own, register_streaming

# By a query's run id, the lock that its `foreachBatch` function holds. `stop()` waits so long for it.
RUNNING: weakref.WeakValueDictionary[str, threading.RLock] = weakref.WeakValueDictionary()
STOP_SECONDS = 60
# The queries that the program can still ask, and what they tell after their session has stopped.
STARTED: weakref.WeakSet[Any] = weakref.WeakSet()
REPORTS = {name: getattr(StreamingQuery, name).fget for name in ("lastProgress", "recentProgress", "status")}
REPORTS["exception"] = StreamingQuery.exception
FOREACH_BATCH = DataStreamWriter.foreachBatch


def start(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    """A `foreachBatch` function runs in the program, once the query has started, and with the local properties of this moment."""
    if not is_own(self._session):
        return original(self, *arguments, **keywords)
    register_streaming(self._session)
    query_id: Future[str] = Future()
    running = threading.RLock()
    inherited = dict(tasks.thread.properties)
    function: Any = vars(self).get("_function")

    def call(batch: Any, batch_id: int) -> None:
        tasks.thread.properties = {**inherited, "sql.streaming.queryId": query_id.result(), "streaming.sql.batchId": str(batch_id)}
        with running:
            function(batch, batch_id)

    if function is not None:
        FOREACH_BATCH(self, in_program(self._session, call))
    try:
        query = original(self, *arguments, **keywords)
    except BaseException:
        query_id.cancel()
        raise
    RUNNING[query.runId] = running
    STARTED.add(query)
    if bus := listeners.bus_of(self._session):
        bus.started.add(query.runId)
    query_id.set_result(query.id)
    return query


def foreach_batch(self: Any, func: Method) -> Any:
    self._function = func
    # Each start puts its own function in the place of `None`, which no worker can call.
    return FOREACH_BATCH(self, None if is_own(self._session) else func)


def stop_query(original: Method, self: Any) -> None:
    original(self)
    if (running := RUNNING.get(self.runId)) and running.acquire(timeout=STOP_SECONDS):
        running.release()


def stop_session(original: Method, self: Any) -> None:
    """The client of PySpark 3.5 only closes its connection, and later ones leave the queries of `newSession()` running."""
    for session in [] if sys.is_finalizing() else STREAMING.pop(context_id(self), []):
        # A session that the server has ended has no queries.
        with contextlib.suppress(Exception):
            for query in session.streams.active:
                query.stop()
            if bus := listeners.bus_of(session):
                bus.close()
            for query in [query for query in STARTED if query._session is session]:
                query._reports = {name: ask(query) for name, ask in REPORTS.items()}
    original(self)
    tasks.thread.properties.clear()


def unless_stopped(method: Method, result: Method) -> Method:
    """A method that has another result if its session is stopped before or during the call, as by the handler of a signal."""

    @functools.wraps(method)
    def call(self: Any, *arguments: Any, **keywords: Any) -> Any:
        try:
            if not self._session.is_stopped:
                return method(self, *arguments, **keywords)
        except Exception:
            if not self._session.is_stopped:
                raise
        return result(*arguments, **keywords)

    return call


def report(name: str) -> Method:
    return lambda self: self._reports[name] if "_reports" in vars(self) else REPORTS[name](self)


def terminated(timeout: float | None = None) -> bool | None:
    return None if timeout is None else True


def set_format(original: Method, self: Any, source: str) -> Any:
    has_function = self._write_proto.HasField("foreach_batch") or self._write_proto.HasField("foreach_writer")
    if has_function and source not in ("foreach", "foreachBatch"):
        raise ValueError(f"the format {source} comes after foreachBatch or foreach, so a local Spark would write to it and never call "
                         "the function; remove one of them")
    return original(self, source)


def foreach(original: Method, self: Any, f: Any) -> Any:
    # The last function counts. Of two, the server would take that of `foreachBatch`.
    self._write_proto.ClearField("foreach_batch")
    self._function = None
    return original(self, f)


def adapt() -> None:
    listeners.adapt()
    around(DataStreamWriter, "start toTable")(start)
    around(DataStreamWriter, "format")(set_format)
    around(DataStreamWriter, "foreach")(foreach)
    DataStreamWriter.foreachBatch = functools.wraps(FOREACH_BATCH)(foreach_batch)
    around(StreamingQuery, "stop")(stop_query)
    around(SparkSession, "stop")(stop_session)
    for name in REPORTS:
        setattr(StreamingQuery, name, report(name) if name == "exception" else property(report(name)))
    StreamingQuery.isActive = property(unless_stopped(StreamingQuery.isActive.fget, lambda: False))
    StreamingQuery.stop = unless_stopped(StreamingQuery.stop, lambda: None)
    StreamingQuery.awaitTermination = unless_stopped(StreamingQuery.awaitTermination, terminated)
    StreamingQueryManager.active = property(unless_stopped(StreamingQueryManager.active.fget, list))
    StreamingQueryManager.awaitAnyTermination = unless_stopped(StreamingQueryManager.awaitAnyTermination, terminated)
