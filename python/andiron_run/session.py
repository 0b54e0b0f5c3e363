"""The session of Spark Connect, made the way programs make a local one."""
from __future__ import annotations

import json
import os
import re
import sys
import warnings
from typing import Any

from pyspark.sql.connect import session as connect

from andiron_run import INHERITED, instantiated, warehouse
from andiron_run.context import SparkContext, default_parallelism

# The settings of the command line.
SUBMITTED: dict[str, str] = json.loads(os.environ.get("ANDIRON_RUN_CONF", "{}"))
# By this the server divides ranges and local rows; see crates/spark/sql/analyzer/src/resolve/slices.rs.
PARALLELISM = "spark.andiron.defaultParallelism"
# The addresses for which a job gets the sessions of its run. Other sessions would outlive it.
OWN_SERVER = re.compile(r"local|sc://(localhost|127\.0\.0\.1|\[::1])\b")
# Settings of a JVM, its cluster or its jars; the server has no use for them.
LOCAL = ("spark.remote", "spark.master", "spark.jars", "spark.submit.", "spark.driver.", "spark.executor.", "spark.cores.",
         "spark.sql.catalogImplementation")


class Builder(connect.SparkSession.Builder):
    """Takes what a builder of a local session takes, and finds the server by itself."""

    def __init__(self) -> None:
        super().__init__()
        self._options.update(SUBMITTED)

    def config(self, key: str | None = None, value: Any = None, conf: Any = None, *, map: dict[str, Any] | None = None
               ) -> Builder:
        if conf is not None:
            map = dict(conf.getAll())
        if map is not None:
            super().config(map=map)
        else:
            super().config(key, value)
        return self

    def master(self, master: str) -> Builder:
        return self.config("spark.master", master)

    def remote(self, url: str | None = None, location: str = "sc://localhost") -> Builder:
        return self.config("spark.remote", url or location)

    def enableHiveSupport(self) -> Builder:
        """Changes nothing: tables are kept as they are without Hive."""
        return self

    def create(self) -> Any:
        asked = self._options.get("spark.remote", "local")
        if "ANDIRON_JOB" in os.environ and (self._channel_builder or not (OWN_SERVER.match(asked) or asked == os.environ["SPARK_REMOTE"])):
            raise ValueError("a job runs in the Spark of its node; remove the address of another server from the script")
        if self._channel_builder is None and (asked.startswith("local") or "ANDIRON_JOB" in os.environ):
            self._options["spark.remote"] = os.environ["SPARK_REMOTE"]
        return super().create()

    def _apply_options(self, session: Any) -> None:
        is_new, is_of_context = "_options" not in vars(session), vars(session).pop("_is_of_context", False)
        # What the session was made with; its context tells it.
        session.__dict__.setdefault("_options", dict(self._options))
        instantiated.note(session)
        share_environment(session)
        if is_new and is_own(session):
            session.conf.set(PARALLELISM, default_parallelism(self._options))
        for key, value in self._options.items():
            if key.startswith(LOCAL) or value is None or key == warehouse.KEY and is_own(session):
                continue
            try:
                session.conf.set(key, value)
            except Exception as error:
                # A static setting may already have this value.
                if session.conf.isModifiable(key) or session.conf.get(key) != str(value):
                    warnings.warn(str(error), stacklevel=2)
        directory, *earlier = (options.get(warehouse.KEY) for options in (self._options, options_of(session), SUBMITTED))
        if is_own(session) and (is_new or directory not in (None, *earlier)):
            warehouse.apply(session, directory, is_new or is_of_context)


def options_of(session: Any) -> dict[str, str]:
    """The settings a session was made with."""
    return session.__dict__.get("_options", SUBMITTED)


def is_own(session: Any) -> bool:
    """Whether the session's server is the one of this `andiron run`, on this machine."""
    remote = os.environ.get("SPARK_REMOTE")
    return options_of(session).get("spark.remote", remote) == remote and "ANDIRON_RUN_REMOTE" not in os.environ


def share_environment(session: Any) -> None:
    """Gives Python functions the program's modules and the variables that it has set, as the workers of a local Spark have them."""
    if not is_own(session):
        return
    changed = {name: value for name, value in os.environ.items() if INHERITED.get(name) != value and not name.startswith("SPARK_")}
    for name, value in {**changed, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}.items():
        session.conf.set(f"spark.executorEnv.{name}", value)


def adapt() -> None:
    """Gives the class of sessions what a local session has."""
    cls = connect.SparkSession
    original, original_new_session = cls.__init__, getattr(cls, "newSession", None)
    original_finalize, is_finalizing = getattr(cls, "__del__", None), sys.is_finalizing

    def new(kind: Any, connection: Any = None, *_: Any, **options: Any) -> Any:
        context = connection or options.get("sparkContext")
        return context._session if isinstance(context, SparkContext) else object.__new__(kind)

    def init(self: Any, connection: Any = None, *arguments: Any, **options: Any) -> None:
        # `SparkSession(sc)` is the context's own session.
        if not isinstance(connection or options.get("sparkContext"), SparkContext):
            original(self, connection, *arguments, **options)

    def new_session(self: Any) -> Any:
        session = original_new_session(self) if original_new_session else cls(connection=os.environ["SPARK_REMOTE"])
        # As in Spark, it starts with the builder's settings and has the same warehouse.
        settings = {**options_of(self), warehouse.KEY: self.conf.get(warehouse.OF_BUILDER, None)}
        Builder().config(map=settings)._apply_options(session)
        self.sparkContext._jsc.hadoopConfiguration().attach(session)
        return session

    def finalize(self: Any) -> None:
        # Closing the channel waits for gRPC's threads, which no longer run once Python exits.
        if original_finalize and not is_finalizing():
            original_finalize(self)

    cls.__del__ = finalize
    cls.__new__ = new
    cls.__init__ = init
    cls.Builder = Builder
    cls.sparkContext = cls._sc = property(SparkContext._of)
    cls._jvm = property(lambda self: self.sparkContext._jvm)
    cls._jsc = property(lambda self: self.sparkContext._jsc)
    cls.newSession = new_session
