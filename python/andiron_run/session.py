"""The session of Spark Connect, made the way programs make a local one."""
from __future__ import annotations

import json
import os
import re
import sys
import threading
import time
import warnings
from dataclasses import dataclass, field
from typing import Any, Literal

from pyspark import SparkConf
from pyspark.errors import PySparkException
from pyspark.sql.connect import session as connect
from pyspark.sql.connect.client import core

from andiron_run import CHILD_AGENT, instantiated, launch, launcher, warehouse
from andiron_run.context import SparkContext, SparkFiles, default_parallelism
from andiron_run.patching import Method, around

# The settings of the command line.
SUBMITTED: dict[str, str] = json.loads(launch.ENVIRONMENT.get("ANDIRON_RUN_CONF", "{}"))
# By this the server divides ranges and local rows; see crates/spark/sql/analyzer/src/resolve/slices.rs.
PARALLELISM = "spark.andiron.defaultParallelism"
# The addresses for which a job gets the sessions of its run. Other sessions would outlive it.
OWN_SERVER = re.compile(r"local|sc://(localhost|127\.0\.0\.1|\[::1])\b")
# Settings of a JVM, its cluster or its jars. Our engine keeps them as plain values, and another server may refuse them.
LOCAL = ("spark.master", "spark.jars", "spark.submit.", "spark.driver.", "spark.executor.", "spark.cores.", "spark.sql.catalogImplementation")
# Reading it makes RESET return to the present settings; see crates/spark/service/connect/src/config.rs.
KEEP_FOR_RESET = "spark.andiron.keepForReset"
# A part of the error for a setting that only a server can have, in every release of Spark.
STATIC_ERROR = "Cannot modify the value of"
TIME_ZONE = "spark.sql.session.timeZone"
JDBC_TIME_ZONE = "spark.andiron.jdbc.timeZone"
PYTHON_PATH = "spark.executorEnv.PYTHONPATH"
# The sessions that have started a query or added a listener, by the id of their context.
STREAMING: dict[str | None, set[Any]] = {}


@dataclass
class Origin:
    """How a session was made."""

    # Its settings, which its context tells.
    options: dict[str, str]
    # What has made it in the place of the program's first builder, until that is used: a SparkContext or `andiron.start()`.
    maker: Literal["context", "start"] | None = None
    # The settings of that builder, or else of the one that has made it.
    of_builder: dict[str, str] = field(default_factory=dict)
    # The settings with which that context began.
    of_context: dict[str, str] = field(default_factory=dict)


class Builder(connect.SparkSession.Builder):
    """Takes what a builder of a local session takes, and finds the server by itself."""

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
        """Unless a setting names a metastore, tables are kept as they are without Hive."""
        return self.config("spark.sql.catalogImplementation", "hive")

    def getOrCreate(self) -> Any:
        # `stop()` resets the active session only in its own thread.
        active = getattr(connect.SparkSession._active_session, "session", None)
        if active is not None and active.is_stopped:
            connect.SparkSession._active_session.session = None
        return super().getOrCreate()

    def create(self) -> Any:
        asked = {**SUBMITTED, **self._options}.get("spark.remote", "local")
        is_given = asked == launch.remote()
        if "ANDIRON_JOB" in launch.ENVIRONMENT and (self._channel_builder or not (OWN_SERVER.match(asked) or is_given)):
            raise ValueError("a job runs in the Spark of its node; remove the address of another server from the script")
        is_restart = launch.current() is not None and connect.SparkSession._default_session is None
        if self._channel_builder is None:
            if asked.startswith("local") or is_given or "ANDIRON_JOB" in launch.ENVIRONMENT:
                passed = {key: value for key, value in self._options.items() if key.startswith("spark.") and value is not None}
                launch.ensure(passed, SUBMITTED)
                asked = launch.remote()
            self._options["spark.remote"] = asked
        if is_restart and asked == launch.remote():
            SparkFiles._forget_added()
        session = super().create()
        if is_restart and is_own(session):
            # They have ended with the earlier context.
            for view in session.sql("SHOW VIEWS IN global_temp").collect():
                session.catalog.dropGlobalTempView(view.viewName)
            session.client._is_used = False
        return session

    def _apply_options(self, session: Any) -> None:
        instantiated.note(session)
        if "_origin" not in vars(session):
            try:
                begin(session, self._options)
            except Exception:
                # Otherwise the next builder would return this session, which lacks settings.
                session.stop()
                raise
            return

        origin = origin_of(session)
        is_first = origin.maker is not None
        directory = self._options.get(warehouse.KEY)
        is_other_directory = directory not in (None, origin.options.get(warehouse.KEY))
        if origin.maker == "start":
            origin.options.update(self._options)
            session.conf.set(PARALLELISM, default_parallelism(origin.options))
            apply_launch_settings(session, self._options)
        if origin.maker == "context":
            # The program may have changed them through `sc._conf`.
            set_all(session, dict(origin.options.items() - origin.of_context.items()))
        if is_first:
            origin.maker = None
            origin.of_builder = dict(self._options)
        share_environment(session)
        set_all(session, self._options)
        if is_own(session) and is_other_directory:
            warehouse.apply(session, directory, is_first)
        if is_own(session) and is_first:
            session.conf.get(KEEP_FOR_RESET, None)


def begin(session: Any, of_builder: dict[str, str]) -> None:
    """Gives a new session the settings of the launch, and over them those of its builder."""
    remote = launch.remote()
    launched = launch.current() if of_builder.get("spark.remote", remote) == remote else None
    options = {**(launched.jvm.settings if launched else SUBMITTED), **of_builder}
    session._origin = Origin(options, of_builder=dict(of_builder))
    if is_own(session):
        options.update({**of_driver(remote), **options})
        session.conf.set(PARALLELISM, default_parallelism(options))
        for name, value in launched.worker_variables.items() if launched else ():
            session.conf.set(f"spark.executorEnv.{name}", value)
    share_environment(session)
    set_all(session, options)
    if launched:
        set_default_zone(session, launched.jvm)
    if is_own(session):
        keys = warehouse.KEY, "spark.hive.metastore.warehouse.dir", "spark.hadoop.hive.metastore.warehouse.dir"
        warehouse.apply(session, next((options[key] for key in keys if key in options), None), True)
        add_files(session, options)
        session.conf.get(KEEP_FOR_RESET, None)


def apply_launch_settings(session: Any, of_builder: dict[str, str]) -> None:
    """After `andiron.start()`, the first builder comes too late for the launch. Its zone and files still reach the session."""
    given = {key: value for key, value in of_builder.items() if value is not None}
    zone = launcher.java_properties({}, given).get("user.timezone")
    if zone and (launched := launch.current()):
        # The start may have given JDBC the zone of the variable TZ.
        session.conf.unset(JDBC_TIME_ZONE)
        set_default_zone(session, launched.jvm._replace(zone=zone))
    add_files(session, given)


def of_driver(remote: str) -> dict[str, str]:
    """The settings that a context of Spark gives itself."""
    now_ms, port = int(time.time() * 1000), re.search(r":(\d+)", remote)
    return {"spark.master": "local[*]", "spark.app.id": f"local-{now_ms}", "spark.app.startTime": str(now_ms), "spark.executor.id": "driver",
            "spark.driver.host": "localhost", "spark.driver.port": port[1] if port else "15002", "spark.submit.deployMode": "client"}


def set_all(session: Any, options: dict[str, str]) -> None:
    skipped = (warehouse.KEY, PYTHON_PATH) if is_own(session) else LOCAL
    for key, value in options.items():
        if value is None or key.startswith(("spark.remote", *skipped)):
            continue
        try:
            session.conf.set(key, value)
        except PySparkException as error:
            if STATIC_ERROR not in str(error):
                raise
            # As in Spark, a running server keeps a static setting. It may already have this value.
            if session.conf.get(key, None) != str(value):
                warnings.warn(str(error), stacklevel=3)


def set_default_zone(session: Any, jvm: launcher.Jvm) -> None:
    """The JVM's zone is that of JDBC and of the session, unless a setting names one. A job's engine has the zone of its node."""
    if jvm.zone is None:
        return
    for key in JDBC_TIME_ZONE, TIME_ZONE:
        # An engine that has started with this zone needs no setting.
        if session.conf.get(key, None) is not None or key == TIME_ZONE and session.conf.get(key) == jvm.zone:
            continue
        try:
            session.conf.set(key, launcher.zone_id(jvm.zone) or launcher.system_offset(jvm.variables))
        except PySparkException:
            session.conf.set(key, launcher.system_offset(jvm.variables))


def add_files(session: Any, options: dict[str, str]) -> None:
    """The command has seen to its own files and archives."""
    for key, method in {"spark.files": "addFile", "spark.submit.pyFiles": "addPyFile", "spark.archives": "addArchive"}.items():
        done = [] if key == "spark.submit.pyFiles" else SUBMITTED.get(key, "").split(",")
        for path in [path for path in (options.get(key) or "").split(",") if path and path not in done]:
            try:
                getattr(session.sparkContext, method)(path)
            except OSError as error:
                launcher.warn(f"{path} of {key} is left out: {error}")


def origin_of(session: Any) -> Origin:
    return vars(session).get("_origin") or Origin(SUBMITTED)


def options_of(session: Any) -> dict[str, str]:
    """The settings a session was made with."""
    return origin_of(session).options


def context_id(session: Any) -> str | None:
    return options_of(session).get("spark.app.id")


def register_streaming(session: Any) -> None:
    STREAMING.setdefault(context_id(session), set()).add(session)


def remote_of(session: Any) -> str:
    return options_of(session).get("spark.remote", launch.remote())


def is_own(session: Any) -> bool:
    """Whether the session's server is the one of this `andiron run`, on this machine."""
    return remote_of(session) in (launch.remote(), *launch.LAUNCHES) and "ANDIRON_RUN_REMOTE" not in launch.ENVIRONMENT


def share_environment(session: Any) -> None:
    """Gives Python functions the program's modules, as the workers of a local Spark have them."""
    if is_own(session):
        entries = [options_of(session).get(PYTHON_PATH), *map(os.path.abspath, sys.path)]
        session.conf.set(PYTHON_PATH, os.pathsep.join(filter(None, entries)))


def init_conf(original: Method, self: Any, loadDefaults: bool = True, *arguments: Any, **keywords: Any) -> None:
    """Once there is a JVM, a new SparkConf has the settings of its launch."""
    original(self, loadDefaults, *arguments, **keywords)
    if loadDefaults and (launched := launch.current()):
        self.setAll(list(launched.jvm.settings.items()))


def init_client(original: Method, self: Any, *arguments: Any, **keywords: Any) -> None:
    """The user is that of a local Spark, unless the URL names one, as that of a job does."""
    launch.avoid_proxy()
    original(self, *arguments, **keywords)
    if os.environ.get("SPARK_USER") and self._builder.userId is None:
        self._user_id = os.environ["SPARK_USER"]


def note_use(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    self._is_used = True
    return original(self, *arguments, **keywords)


def set_before_use(session: Any, key: str, value: str) -> None:
    """A local session takes the settings of its context at its first use, unless its builder or `conf.set` has given them."""
    is_used = session.is_stopped or vars(session.client).get("_is_used")
    if is_used or key in origin_of(session).of_builder:
        return
    if session.conf.get(key, None) in (None, options_of(session).get(key)):
        set_all(session, {key: value})


def adapt_user_agent() -> None:
    """This process has the package, so it does not name itself as a child that has lost it."""
    original = core.ChannelBuilder.userAgent.fget
    core.ChannelBuilder.userAgent = property(lambda self: re.sub(rf"^{CHILD_AGENT}\d+", "_SPARK_CONNECT_PYTHON", original(self)))


def adapt() -> None:
    """Gives the class of sessions what a local session has."""
    cls = connect.SparkSession
    original, original_new_session = cls.__init__, getattr(cls, "newSession", None)
    original_finalize, is_finalizing = getattr(cls, "__del__", None), sys.is_finalizing
    original_conf = cls.conf.fget

    def new(kind: Any, connection: Any = None, *_: Any, **options: Any) -> Any:
        context = connection or options.get("sparkContext")
        return context._session if isinstance(context, SparkContext) else object.__new__(kind)

    def init(self: Any, connection: Any = None, *arguments: Any, **options: Any) -> None:
        # `SparkSession(sc)` is the context's own session.
        if not isinstance(connection or options.get("sparkContext"), SparkContext):
            original(self, connection, *arguments, **options)
        elif origin_of(self).maker == "context" or "options" in options:
            Builder().config(map=options.get("options", {}))._apply_options(self)

    def new_session(self: Any) -> Any:
        session = original_new_session(self) if original_new_session else cls(connection=remote_of(self))
        # As in Spark, it starts with the builder's settings and has the same warehouse.
        settings = {**options_of(self), **origin_of(self).of_builder, warehouse.KEY: self.conf.get(warehouse.OF_BUILDER, None)}
        Builder().config(map=settings)._apply_options(session)
        self.sparkContext.environment.attach(session)
        self.sparkContext._jsc.hadoopConfiguration().attach(session)
        return session

    def conf(self: Any) -> Any:
        settings = original_conf(self)
        # The finalizer of a session that nothing else refers to would close the connection.
        settings._session = self
        return settings

    def finalize(self: Any) -> None:
        # Closing the channel waits for gRPC's threads, which no longer run once Python exits.
        if not original_finalize or is_finalizing():
            return
        # It also waits for the threads that all sessions share, and the collector may run on one of those.
        if threading.get_ident() == threading.main_thread().ident:
            original_finalize(self)

    around(SparkConf, "__init__")(init_conf)
    around(connect.SparkConnectClient, "__init__")(init_client)
    around(connect.SparkConnectClient, "_execute_plan_request_with_metadata _analyze_plan_request_with_metadata")(note_use)
    adapt_user_agent()
    cls.__enter__, cls.__exit__ = lambda self: self, lambda self, *_: self.stop()
    cls.__del__ = finalize
    cls.__new__ = new
    cls.__init__ = init
    cls.conf = property(conf)
    cls.Builder = Builder
    cls.sparkContext = cls._sc = property(SparkContext._of)
    cls._jvm = property(lambda self: self.sparkContext._jvm)
    cls._jsc = property(lambda self: self.sparkContext._jsc)
    cls.newSession = new_session
