"""`SparkSession._instantiatedSession` and `_activeSession`, which libraries read and test fixtures reset."""
from __future__ import annotations

import json
from typing import Any

from pyspark.sql.connect import session as connect

from andiron_run import launch
from andiron_run.context import SparkContext, SQLContext
from andiron_run.patching import Method, around

# The session and the context of each server that is not the local Spark at present, by its URL.
WAITING: dict[str, tuple[Any, SparkContext | None]] = {}


def instantiate(session: Any) -> None:
    # A module that was imported before `andiron.start()` has the class of local sessions.
    for kind in (connect.SparkSession, connect.PySparkSession):
        kind._instantiatedSession = kind._activeSession = session


def note(session: Any) -> None:
    """Takes the session that a builder returns. As in a local Spark, a reset alone does not end it."""
    known = connect.SparkSession._instantiatedSession
    if known is None or known.is_stopped:
        instantiate(session)


def follow_server() -> None:
    """Has builders give the session of the server that the environment now names."""
    from andiron_run.session import SUBMITTED, remote_of

    SUBMITTED.clear()
    SUBMITTED.update(json.loads(launch.ENVIRONMENT.get("ANDIRON_RUN_CONF", "{}")))
    if running := connect.SparkSession._default_session:
        WAITING[remote_of(running)] = running, SparkContext._active()
    session, SparkContext._active_spark_context = WAITING.pop(launch.remote(), (None, None))
    if session is not None and session.is_stopped:
        session = None
    connect.SparkSession._default_session = connect.SparkSession._active_session.session = session
    SQLContext._instantiatedContext = None
    instantiate(session)


def leave_server(url: str) -> None:
    """Forgets the launch and the session of a server that has ended."""
    launch.forget(url)
    follow_server()
    WAITING.pop(url, None)


def stop(original: Method, self: Any) -> None:
    original(self)
    if connect.SparkSession._instantiatedSession is self:
        instantiate(None)
    if SQLContext._instantiatedContext is not None and SQLContext._instantiatedContext.sparkSession is self:
        SQLContext._instantiatedContext = None


def adapt() -> None:
    around(connect.SparkSession, "stop")(stop)
    instantiate(None)
