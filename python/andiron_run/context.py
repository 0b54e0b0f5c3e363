"""What programs use of a SparkContext, over the session of Spark Connect."""
from __future__ import annotations

import atexit
import collections
import functools
import getpass
import os
import pickle
import re
import shutil
import sys
import tempfile
import time
import urllib.parse
import urllib.request
import uuid
import weakref
from collections.abc import Iterable
from threading import RLock
from typing import Any, Callable, ClassVar

from pyspark import SparkConf, _NoValue

from andiron_run import jvm, launch, launcher, tasks, warehouse
from andiron_run.errors import refused
from andiron_run.rdd import RDD, Local, parallelized


class Broadcast:
    """A value as it was when it was broadcast. The program has one copy of it, its tasks another, and a UDF is sent with one."""

    def __class_getitem__(cls, _: Any) -> type[Broadcast]:
        return cls

    def __init__(self, load: Callable[[], Any]) -> None:
        self._load = load

    @property
    def value(self) -> Any:
        if "_value" not in vars(self):
            self._value = self._load()
        return self._value

    def _in_tasks(self) -> Broadcast:
        return vars(self).setdefault("_of_tasks", Broadcast(self._load))

    def __getstate__(self) -> dict[str, Any]:
        return {"_value": self._load() if "_load" in vars(self) else self._value}

    def unpersist(self, blocking: bool = False) -> None:
        """Does nothing."""

    def destroy(self, blocking: bool = False) -> None:
        """Does nothing."""


class SparkFiles:
    """Where the files of `SparkContext.addFile` are."""

    _root: ClassVar[str | None] = None

    @classmethod
    def getRootDirectory(cls) -> str:
        if cls._root is None:
            cls._root = tempfile.mkdtemp(prefix="spark-files-")
            atexit.register(shutil.rmtree, cls._root, ignore_errors=True)
            cls._fetch_submitted()
        return cls._root

    @classmethod
    def _fetch_submitted(cls) -> None:
        from andiron_run.session import SUBMITTED

        for path in filter(None, SUBMITTED.get("spark.files", "").split(",")):
            cls._fetch(path)
        if "ANDIRON_JOB_ARCHIVES" in os.environ:
            for archive in os.scandir(os.environ["ANDIRON_JOB_ARCHIVES"]):
                if not os.path.exists(cls.get(archive.name)):
                    os.symlink(archive.path, cls.get(archive.name))

    @classmethod
    def _forget_added(cls) -> None:
        """Removes the files of a context that has stopped. The folder keeps its name, which pickled functions have."""
        if cls._root is not None:
            shutil.rmtree(cls._root, ignore_errors=True)
            os.makedirs(cls._root, mode=0o700, exist_ok=True)
            cls._fetch_submitted()

    @classmethod
    def _fetch(cls, path: str, recursive: bool = False, folder: str | None = None) -> str:
        from andiron_run.launch import directory

        path = path if urllib.parse.urlparse(path).scheme else os.path.join(directory(), path)
        url = urllib.parse.urlparse(path)
        if url.scheme == "file" and not os.path.exists(url.path):
            url = url._replace(path=urllib.parse.unquote(url.path))
        target = os.path.join(folder or cls.getRootDirectory(), os.path.basename(url.path.rstrip("/")))
        if url.scheme in ("http", "https", "ftp"):
            urllib.request.urlretrieve(path, target)
        elif os.path.isdir(url.path) and recursive:
            shutil.copytree(url.path, target, dirs_exist_ok=True)
        else:
            shutil.copy(url.path if url.scheme == "file" else path, target)
        return target

    @classmethod
    def get(cls, filename: str) -> str:
        return os.path.join(cls.getRootDirectory(), filename)


def load_in_worker(content: bytes, root: str) -> Any:
    """Unpickles a function. The modules that a worker imports for it have PySpark's own `SparkFiles`."""
    files = getattr(sys.modules["pyspark"], "SparkFiles", None)
    if files and not getattr(files, "_root_directory", None):
        files._root_directory = root
    return pickle.loads(content)


def default_parallelism(options: dict[str, str]) -> int:
    cores = re.fullmatch(r"local(?:\[(\d+|\*)(?:,\s*\d+)?\])?", options.get("spark.master", "local[*]"))
    named = int(cores[1] or 1) if cores and cores[1] != "*" else None
    return int(options.get("spark.default.parallelism") or named or os.cpu_count() or 1)


class Environment(collections.UserDict[str, str]):
    """`sc.environment`: the variables of workers."""

    PREFIX = "spark.executorEnv."

    def __init__(self, session: Any, options: dict[str, str]) -> None:
        self.sessions: weakref.WeakSet[Any] = weakref.WeakSet([session])
        # Those that the program has set since.
        self.changed: set[str] = set()
        self.data = {key.removeprefix(self.PREFIX): value for key, value in options.items() if key.startswith(self.PREFIX)}

    def attach(self, session: Any) -> None:
        """Gives a new session the variables, now and when they change."""
        self.sessions.add(session)
        for name in self.changed:
            self.send(session, name)

    def send(self, session: Any, name: str) -> None:
        if name in self.data:
            session.conf.set(self.PREFIX + name, self.data[name])
        else:
            session.conf.unset(self.PREFIX + name)

    def note_change(self, name: str) -> None:
        self.changed.add(name)
        for session in [session for session in self.sessions if not session.is_stopped]:
            self.send(session, name)

    def __setitem__(self, name: str, value: str) -> None:
        self.data[name] = value
        self.note_change(name)

    def __delitem__(self, name: str) -> None:
        del self.data[name]
        self.note_change(name)


class ContextConf(SparkConf):
    """`sc._conf`, which shares the settings of its context, so that a change to it is read back."""

    def __init__(self, session: Any, options: dict[str, str]) -> None:
        super().__init__(False)
        self._conf = options
        self._session = session

    def set(self, key: str, value: str) -> SparkConf:
        from andiron_run.session import set_before_use

        set_before_use(self._session, key, str(value))
        return super().set(key, value)


class SparkContext:
    """The process's context; made by the program, or by the session when it is asked for one."""

    # Names that PySpark's own classes read.
    _active_spark_context: ClassVar[SparkContext | None] = None
    _jvm: Any = None
    _gateway: Any = None
    _lock: ClassVar[RLock] = RLock()
    PACKAGE_EXTENSIONS: ClassVar[Iterable[str]] = (".zip", ".egg", ".jar")

    def __init__(self, master: str | None = None, appName: str | None = None, sparkHome: str | None = None,
                 pyFiles: list[str] | None = None, environment: dict[str, Any] | None = None, batchSize: int = 0,
                 serializer: Any = None, conf: SparkConf | None = None, **_: Any) -> None:
        from pyspark.sql import SparkSession

        active = SparkContext._active()
        if active is not None:
            raise ValueError("Cannot run multiple SparkContexts at once; existing SparkContext("
                             f"app={active.appName}, master={active.master})")
        builder = SparkSession.builder
        for key, value in [*(conf.getAll() if conf else []), ("spark.master", master), ("spark.app.name", appName)]:
            if value is not None:
                builder.config(key, value)
        builder.config(map={f"spark.executorEnv.{name}": value for name, value in (environment or {}).items()})
        self._attach(builder.getOrCreate())
        # In Spark there is no session yet, so the first builder may still name the warehouse.
        self._session._origin.maker = "context"
        self._session._origin.of_context = dict(self._options)
        for path in pyFiles or []:
            self.addPyFile(path)

    def _attach(self, session: Any) -> None:
        from andiron_run.session import options_of

        self._session = session
        self._options = options_of(session)
        self._jvm, self._hadoop = jvm.jvm(), jvm.HadoopConfiguration.of(session, self._options)
        self._gateway = jvm.Java("_gateway", jvm=self._jvm, proc=None, shutdown=lambda: None, close=lambda: None)
        self.startTime = int(self._options.get("spark.app.startTime") or time.time() * 1000)
        self.environment = Environment(session, self._options)
        self._checkpoint_dir: str | None = None
        self.pythonVer = f"{sys.version_info[0]}.{sys.version_info[1]}"
        if not session.is_stopped:
            SparkContext._active_spark_context = self

    @property
    def _jsc(self) -> jvm.Java | None:
        """None tells programs that the context has stopped."""
        if self._session.is_stopped:
            return None
        scala = jvm.Java("_jsc.sc()", isStopped=lambda: self._session.is_stopped, applicationId=lambda: self.applicationId)
        return jvm.Java("_jsc", hadoopConfiguration=lambda: self._hadoop, sc=lambda: scala)

    @classmethod
    def _active(cls) -> SparkContext | None:
        active = cls._active_spark_context
        return None if active is None or active._session.is_stopped else active

    @classmethod
    def _of(cls, session: Any) -> SparkContext:
        """`session.sparkContext`"""
        with cls._lock:
            active = cls._active()
            if active is None or session.is_stopped:
                active = cls.__new__(cls)
                active._attach(session)
            return active

    @classmethod
    def getOrCreate(cls, conf: SparkConf | None = None) -> SparkContext:
        from pyspark.sql import SparkSession

        from andiron_run.session import origin_of

        with cls._lock:
            running = SparkSession._default_session
            if running is not None and origin_of(running).maker != "start":
                return cls._of(running)
            return cls._active() or cls(conf=conf)

    def __enter__(self) -> SparkContext:
        return self

    def __exit__(self, *_: Any) -> None:
        self.stop()

    def __reduce__(self) -> tuple[Any, ...]:
        raise RuntimeError("a SparkContext cannot be used inside a function that Spark runs, only in the program itself")

    def __repr__(self) -> str:
        return f"<SparkContext master={self.master} appName={self.appName}>"

    def stop(self) -> None:
        self._session.stop()
        if SparkContext._active() is None:
            SparkContext._active_spark_context = None

    @property
    def master(self) -> str:
        return self._options.get("spark.master", "local[*]")

    @property
    def appName(self) -> str:
        return self._options.get("spark.app.name", "pyspark-shell")

    @property
    def version(self) -> str:
        return self._session.version

    @property
    def applicationId(self) -> str:
        return f"local-{self.startTime}"

    @property
    def uiWebUrl(self) -> str | None:
        """None, as in Spark without its UI."""
        return None

    @property
    def defaultParallelism(self) -> int:
        return default_parallelism(self._options)

    @property
    def defaultMinPartitions(self) -> int:
        return min(self.defaultParallelism, 2)

    @property
    def resources(self) -> dict[str, Any]:
        return {}

    def sparkUser(self) -> str:
        return os.environ.get("SPARK_USER") or getpass.getuser()

    def getConf(self) -> SparkConf:
        own = {"spark.master": self.master, "spark.app.name": self.appName, "spark.app.id": self.applicationId}
        return SparkConf(False).setAll([*{**self._options, **own}.items()])

    @functools.cached_property
    def _conf(self) -> SparkConf:
        self._options.update(self.getConf().getAll())
        return ContextConf(self._session, self._options)

    @classmethod
    def setSystemProperty(cls, key: str, value: str) -> None:
        """As in Spark, this is a launch, and a setting counts for later contexts."""
        from andiron_run.session import SUBMITTED

        if launcher.has_effect(key, value):
            raise refused(f"The system property {key}", "give it in spark.driver.extraJavaOptions")
        launched = launch.ensure({}, SUBMITTED)
        if key.startswith(launcher.HIVE_PROPERTIES):
            key = f"spark.hadoop.{key}"
            # Hive's client starts at the first use of a table.
            if active := cls._active():
                active._session.conf.set(key, value)
        if key.startswith("spark."):
            launched.jvm.settings[key] = value

    def setLogLevel(self, logLevel: str) -> None:
        if str(logLevel).upper() not in jvm.LEVELS:
            raise ValueError(f"Supplied level {logLevel} did not match one of: {','.join(sorted(jvm.LEVELS))}")
        jvm.Logger.get().setLevel(logLevel.upper())

    def addPyFile(self, path: str) -> None:
        """Makes a module, a zip or an egg importable."""
        from andiron_run.session import share_environment

        copy = SparkFiles._fetch(path)
        folder = copy if copy.endswith((".zip", ".egg", ".jar")) else os.path.dirname(copy)
        if folder not in sys.path:
            sys.path.insert(1, folder)
        share_environment(self._session)

    def addFile(self, path: str, recursive: bool = False) -> None:
        """Fetches a file, which SparkFiles finds."""
        SparkFiles._fetch(path, recursive)

    def addArchive(self, path: str) -> None:
        """Unpacks `FILE` or `FILE#FOLDER` where SparkFiles finds it."""
        from andiron_run import archives

        archives.add(path)

    def broadcast(self, value: Any) -> Broadcast:
        return Broadcast(tasks.Pickled(value).load)

    def accumulator(self, value: Any, accum_param: Any = None) -> Any:
        from andiron_run.accumulators import Accumulator
        from andiron_run.session import is_own

        return Accumulator(value, accum_param, is_own(self._session))

    def parallelize(self, c: Iterable[Any], numSlices: int | None = None) -> RDD[Any]:
        return parallelized(self._session, c, int(numSlices or self.defaultParallelism))

    def range(self, start: int, end: int | None = None, step: int = 1, numSlices: int | None = None) -> RDD[Any]:
        return self.parallelize(range(0, start, step) if end is None else range(start, end, step), numSlices)

    def emptyRDD(self) -> RDD[Any]:
        return Local(self._session, [])

    def setLocalProperty(self, key: str, value: str | None) -> None:
        """Is only read back, by this thread and the functions of its RDDs: there are no scheduler pools."""
        if value is None:
            tasks.thread.properties.pop(key, None)
        else:
            tasks.thread.properties[key] = value

    def getLocalProperty(self, key: str) -> str | None:
        return tasks.thread.properties.get(key)

    def setJobGroup(self, groupId: str, description: str, interruptOnCancel: bool = False) -> None:
        self.setLocalProperty("spark.jobGroup.id", groupId)
        self.setLocalProperty("spark.job.interruptOnCancel", str(interruptOnCancel).lower())
        self.setJobDescription(description)

    def setJobDescription(self, value: str) -> None:
        self.setLocalProperty("spark.job.description", value)

    def setCheckpointDir(self, dirName: str) -> None:
        """Is only read back: the engine keeps the rows of `df.checkpoint()` itself."""
        self._checkpoint_dir = f"{warehouse.qualified(str(dirName))}/{uuid.uuid4()}"

    def getCheckpointDir(self) -> str | None:
        return self._checkpoint_dir

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"'SparkContext' object has no attribute '{name}'")
        raise refused(f"SparkContext.{name}", INSTEAD.get(name, "use the SparkSession"))


# The DataFrame way of what a context does.
INSTEAD = {
    "textFile": "use spark.read.text(path)", "wholeTextFiles": "use spark.read.text(path, wholetext=True)",
    "binaryFiles": "use spark.read.format('binaryFile')", "union": "use df.union(...)",
    "newAPIHadoopRDD": "use spark.read", "sequenceFile": "use spark.read", "pickleFile": "use spark.read",
}


class SQLContext:
    """The entry point of Spark 1: a session by another name."""

    _instantiatedContext: ClassVar[SQLContext | None] = None

    def __init__(self, sparkContext: Any = None, sparkSession: Any = None, **_: Any) -> None:
        from pyspark.sql import SparkSession

        self.sparkSession = sparkSession or SparkSession.builder.getOrCreate()
        self._sc = self.sparkSession.sparkContext
        SQLContext._instantiatedContext = SQLContext._instantiatedContext or self

    @classmethod
    def getOrCreate(cls, sc: Any = None) -> SQLContext:
        return cls._instantiatedContext or cls(sc)

    def newSession(self) -> SQLContext:
        return type(self)(self._sc, self.sparkSession.newSession())

    def registerFunction(self, name: str, f: Any, returnType: Any = None) -> Any:
        return self.sparkSession.udf.register(name, f, returnType)

    def registerJavaFunction(self, name: str, javaClassName: str, returnType: Any = None) -> None:
        self.sparkSession.udf.registerJavaFunction(name, javaClassName, returnType)

    def tables(self, dbName: str | None = None) -> Any:
        return self.sparkSession.sql("SHOW TABLES" + (f" IN `{dbName.replace('`', '``')}`" if dbName else ""))

    def setConf(self, key: str, value: Any) -> None:
        self.sparkSession.conf.set(key, value)

    def getConf(self, key: str, defaultValue: Any = _NoValue) -> str | None:
        return self.sparkSession.conf.get(key, defaultValue)

    def registerDataFrameAsTable(self, df: Any, tableName: str) -> None:
        df.createOrReplaceTempView(tableName)

    def dropTempTable(self, tableName: str) -> None:
        self.sparkSession.catalog.dropTempView(tableName)

    def tableNames(self, dbName: str | None = None) -> list[str]:
        return [table.name for table in self.sparkSession.catalog.listTables(dbName)]

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name == "sparkSession":
            raise AttributeError(f"'SQLContext' object has no attribute '{name}'")
        is_of_catalog = name in ("cacheTable", "uncacheTable", "clearCache", "refreshTable", "createExternalTable")
        return getattr(self.sparkSession.catalog if is_of_catalog else self.sparkSession, name)


class StreamingContext:
    """The entry point of DStreams, which Structured Streaming has replaced."""

    def __init__(self, *_: Any, **__: Any) -> None:
        raise refused("StreamingContext", "use spark.readStream, for instance .format('kafka')")
