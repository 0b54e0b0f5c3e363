"""Streaming listeners run in the program, on a thread of their own, as with a local Spark. Spark Connect gets one listener for a session,
which only passes the events on: PySpark 3.5 runs it in a worker process, and later releases on the thread that reads the events.
"""
from __future__ import annotations

import contextlib
import json
import queue
import threading
import traceback
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, Callable

import pyarrow as pa
import pyspark
from pyspark.errors import PySparkException
from pyspark.sql.connect.streaming.query import StreamingQueryManager
from pyspark.sql.pandas.types import from_arrow_schema
from pyspark.sql.streaming.listener import QueryProgressEvent, SourceProgress, StreamingQueryListener

from andiron_run import callbacks
from andiron_run.patching import IS_3, Method, around
from andiron_run.session import is_own, register_streaming

METHODS = "onQueryStarted", "onQueryProgress", "onQueryIdle", "onQueryTerminated"
# How long `drain` waits for the engine's events, and then for the listeners.
EVENTS_SECONDS, LISTENERS_SECONDS = 10, 60
ADDING = threading.Lock()
# A field of the progress in an event; see crates/spark/streams/streaming/src/events.rs.
OBSERVED_ROWS = "andironObservedRows"
BINARY = bytearray if pyspark.__version__ < "4.1" else bytes


def relay(send: Callable[[str, Any], None]) -> Any:
    """A listener that can be sent as code: a worker has no module of ours."""
    methods = {name: lambda _, event, name=name: send(name, event) for name in METHODS}
    return type("Listener", (StreamingQueryListener,), methods)()


def from_worker(receive: Callable[[str, Any], None]) -> Callable[[str, Any], None]:
    def answer(connection: Connection) -> None:
        try:
            with connection:
                receive(*connection.recv())
        except Exception:
            traceback.print_exc()

    def send(method: str, event: Any) -> None:
        with connect() as connection:
            connection.send((method, event))

    connect = callbacks.listen("listener", answer)
    return send


class Bus:
    """The listeners of a session."""

    def __init__(self, manager: Any, add_listener: Method) -> None:
        self.manager = manager
        self.listeners: list[Any] = []
        # The run ids of the queries whose last event is to come, and of those whose last event has come.
        self.started: set[str] = set()
        self.ended: set[str] = set()
        self.arrival = threading.Condition()
        self.calls: queue.SimpleQueue[Callable[[], Any]] = queue.SimpleQueue()
        self.thread = threading.Thread(target=self.run, name="listener bus", daemon=True)
        self.thread.start()
        if IS_3:
            add_listener(manager, relay(from_worker(self.receive)))
        else:
            # PySpark holds this lock while it calls a listener, and while it waits for its thread.
            manager._sqlb._lock = contextlib.nullcontext()
            # PySpark's thread for events is a daemon only if one starts it. Otherwise the program would never exit.
            adding = threading.Thread(target=add_listener, args=[manager, relay(self.receive)], daemon=True)
            adding.start()
            adding.join()
        self.started.update(query.runId for query in manager.active)

    def run(self) -> None:
        while True:
            self.calls.get()()

    def receive(self, method: str, event: Any) -> None:
        if method == "onQueryStarted" and not IS_3:
            return self.post(method, event)
        if method == "onQueryProgress" and IS_3:
            event = QueryProgressEvent.fromJson({"progress": event.progress._jdict})
        with self.arrival:
            self.calls.put(partial(self.post, method, event))
            if method == "onQueryTerminated":
                self.ended.add(str(event.runId))
                self.arrival.notify_all()

    def post(self, method: str, event: Any) -> None:
        for listener in list(self.listeners):
            try:
                getattr(listener, method)(event)
            except BaseException:  # Spark logs it and keeps the listener
                traceback.print_exc()

    def drain(self) -> None:
        """Waits until the listeners have had the events so far, and all those of the queries that have ended."""
        if threading.current_thread() is self.thread:
            return
        due = set(self.started) - {query.runId for query in self.manager.active}
        with self.arrival:
            self.arrival.wait_for(lambda: due <= self.ended, EVENTS_SECONDS)
            self.started -= due
            self.ended -= due
        posted = threading.Event()
        self.calls.put(posted.set)
        posted.wait(LISTENERS_SECONDS)

    def close(self) -> None:
        self.drain()
        if not IS_3:
            self.manager._sqlb.close()


def bus_of(session: Any) -> Bus | None:
    return vars(session).get("_listener_bus")


def add(original: Method, self: Any, listener: Any) -> None:
    if not is_own(self._session):
        return original(self, listener)
    register_streaming(self._session)
    with ADDING:
        bus = self._session._listener_bus = bus_of(self._session) or Bus(self, original)
    listener._set_spark_session(self._session)
    bus.listeners.append(listener)


def remove(original: Method, self: Any, listener: Any) -> None:
    if not is_own(self._session):
        return original(self, listener)
    if bus := bus_of(self._session):
        bus.drain()
        with contextlib.suppress(ValueError):
            bus.listeners.remove(listener)


def source_progress(original: Method, j: dict[str, Any]) -> Any:
    """Offsets are JSON as the JVM writes it. Older clients give Python's text of a dict."""
    texts = {name: json.dumps(value, separators=(",", ":")) for name, value in j.items() if name.endswith("Offset") and isinstance(value, dict)}
    source = original({**j, **texts})
    source._jdict = j
    return source


def progress_event(original: Method, j: dict[str, Any]) -> Any:
    """The observed metrics have their types, where JSON has texts and floats."""
    from andiron_run import results

    rows = j["progress"].pop(OBSERVED_ROWS, {})
    event = original(j)
    for name, encoded in rows.items():
        table = pa.ipc.open_stream(bytes.fromhex(encoded)).read_all()
        # PySpark has no type for some intervals of Arrow. Their row keeps the values of the JSON.
        with contextlib.suppress(PySparkException):
            schema = from_arrow_schema(table.schema, prefer_timestamp_ntz=True)
            event.progress.observedMetrics[name] = results.to_rows(table, schema, BINARY)[0]
    return event


def adapt() -> None:
    QueryProgressEvent.fromJson = partial(progress_event, QueryProgressEvent.fromJson)
    around(StreamingQueryManager, "addListener")(add)
    around(StreamingQueryManager, "removeListener")(remove)
    SourceProgress.fromJson = partial(source_progress, SourceProgress.fromJson)
