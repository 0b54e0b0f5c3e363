"""The ways by which programs reach Spark's JVM, and log4j's loggers and Hadoop's configuration behind them."""
from __future__ import annotations

import contextlib
import importlib
import sys
import time
import weakref
from typing import Any, Callable

from pyspark.errors import PySparkAttributeError, PySparkNotImplementedError

from andiron_run.errors import refused
from andiron_run.patching import Method, around
from andiron_run.probes import callers, is_calling

LEVELS = ["ALL", "TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL", "OFF"]


class Logger:
    """A logger of log4j that writes to standard error, as Spark's console appender does."""

    all: dict[str, Logger] = {}

    def __init__(self, name: str) -> None:
        self.name = name
        self.level: str | None = None

    @classmethod
    def get(cls, name: Any = "root") -> Logger:
        return cls.all.setdefault(str(name), cls(str(name)))

    def setLevel(self, level: str | None) -> None:
        self.level = level

    def getLevel(self) -> str | None:
        return self.level or ("WARN" if self.name == "root" else None)

    def getName(self) -> str:
        return self.name

    def log(self, level: str, message: Any) -> None:
        least = self.level or Logger.get().level or "WARN"
        if LEVELS.index(level) >= LEVELS.index(least):
            print(time.strftime("%y/%m/%d %H:%M:%S"), level, f"{self.name}: {message}", file=sys.stderr)

    def __getattr__(self, name: str) -> Any:
        if name.upper() in LEVELS[1:-1]:
            return lambda message, *_: self.log(name.upper(), message)
        raise AttributeError(f"'Logger' object has no attribute '{name}'")


class HadoopConfiguration:
    """`sparkContext._jsc.hadoopConfiguration()`: the settings `spark.hadoop.*` of the context's sessions."""

    PREFIX = "spark.hadoop."

    def __init__(self, other: HadoopConfiguration | bool = True) -> None:
        self.sessions: weakref.WeakSet[Any] = weakref.WeakSet()
        self.values: dict[str, str] = dict(other.values) if isinstance(other, HadoopConfiguration) else {}

    @classmethod
    def of(cls, session: Any, options: dict[str, str]) -> HadoopConfiguration:
        made = cls()
        made.sessions.add(session)
        made.values = {key[len(cls.PREFIX):]: str(value) for key, value in options.items() if key.startswith(cls.PREFIX) and value is not None}
        return made

    def attach(self, session: Any) -> None:
        """Gives a new session the values, now and when they change."""
        self.sessions.add(session)
        for key, value in self.values.items():
            session.conf.set(self.PREFIX + key, value)

    def running_sessions(self) -> list[Any]:
        return [session for session in self.sessions if not session.is_stopped]

    def set(self, key: str, value: Any) -> None:
        self.values[key] = str(value)
        for session in self.running_sessions():
            session.conf.set(self.PREFIX + key, str(value))

    def setBoolean(self, key: str, value: bool) -> None:
        self.set(key, str(value).lower())

    setInt = setLong = set

    def unset(self, key: str) -> None:
        self.values.pop(key, None)
        for session in self.running_sessions():
            session.conf.unset(self.PREFIX + key)

    def get(self, key: str, default: str | None = None) -> str | None:
        return self.values.get(key, "file:///" if key == "fs.defaultFS" else default)


class Unavailable(PySparkNotImplementedError, PySparkAttributeError):
    """The refusal of a part of the JVM. Libraries that know Spark Connect expect an AttributeError."""


def unavailable(name: str) -> Unavailable:
    return Unavailable(str(refused(name, "use the functions of pyspark.sql, or Python's own libraries")))


class Object:
    """An object of Java with the methods that exist here; every other one is refused."""

    def __getattr__(self, part: str) -> Any:
        if part.startswith("__"):
            raise AttributeError(part)
        raise unavailable(f"{vars(self).get('_name', type(self).__name__)}.{part}")

    def __repr__(self) -> str:
        return self.toString() if hasattr(self, "toString") else super().__repr__()


class Java(Object):
    """An object of Java whose parts are given by name."""

    def __init__(self, _name: str, **parts: Any) -> None:
        self.__dict__.update(parts, _name=_name)


def loaded(module: str) -> Any:
    return importlib.import_module(f"andiron_run.{module}")


LOG_MANAGER = Java("LogManager", getLogger=Logger.get, getRootLogger=Logger.get)
CLASSES: dict[str, Callable[[], Any]] = {
    "java.net.URI": lambda: loaded("hadoop_path").URI,
    "org.apache.hadoop.conf.Configuration": lambda: HadoopConfiguration,
    "org.apache.hadoop.fs.FileSystem": lambda: loaded("hadoop").FileSystem,
    "org.apache.hadoop.fs.Path": lambda: loaded("hadoop_path").Path,
    "org.apache.log4j.Level": lambda: Java("Level", **{name: name for name in LEVELS}),
    "org.apache.log4j.LogManager": lambda: LOG_MANAGER,
    "org.apache.log4j.Logger": lambda: LOG_MANAGER,
    "org.apache.spark.sql.types.DataType": lambda: Java("DataType", fromJson=loaded("jvm_sql").parse_type),
    "py4j.reflection.TypeUtil": lambda: Java("TypeUtil", isInstanceOf=loaded("hadoop").is_instance),
    "scala.io.Source$": lambda: Java("Source$", **{"MODULE$": Java("Source", fromInputStream=loaded("hadoop").text_source)}),
}


class Package:
    """`_jvm`, or a name below it that is none of CLASSES. As with Py4J any name can be looked up, and only its use is refused."""

    def __init__(self, name: str = "") -> None:
        self._fqn = name

    def __getattr__(self, part: str) -> Any:
        if part.startswith("_"):
            raise AttributeError(part)
        name = f"{self._fqn}.{part}".lstrip(".")
        if name in CLASSES:
            return CLASSES[name]()
        # A constant of a class would be taken for its value.
        if part.isupper() and self._fqn.rpartition(".")[2][:1].isupper():
            raise unavailable(f"_jvm.{name}")
        return Package(name)

    def __call__(self, *_: Any, **__: Any) -> Any:
        raise unavailable(f"_jvm.{self._fqn}")

    def __repr__(self) -> str:
        return f"<_jvm.{self._fqn}>"


def jvm() -> Package:
    """`sparkContext._jvm`, which takes the command of Py4J's `java_import`."""
    root = Package()

    def send_command(command: str) -> str:
        imported = command.splitlines()[3]
        vars(root).update({name.rpartition(".")[2]: load() for name, load in CLASSES.items()
                           if imported in (name, name.rpartition(".")[0] + ".*")})
        return "yv"  # success, without a value

    vars(root).update(_id="rj", _gateway_client=Java("_gateway_client", send_command=send_command))
    return root


class Handle:
    """`_jdf`, `_jc` or `_jsparkSession`. For `hasattr` and `getattr` it is missing: libraries ask so whether they may use all of the JVM."""

    def __init__(self, make: Callable[[Any], Java]) -> None:
        self.make = make

    def __get__(self, owner: Any, kind: Any = None) -> Any:
        if owner is None:
            return self
        if is_calling(next(callers())):
            raise AttributeError
        return self.make(owner)


def is_instance_of(original: Method, gateway: Any, java_object: Any, java_class: Any) -> bool:
    """Py4J's function takes only its own classes, or their names."""
    if not isinstance(gateway, Java):
        return original(gateway, java_object, java_class)
    if isinstance(java_class, type):
        return isinstance(java_object, java_class)
    return original(gateway, java_object, java_class._fqn if isinstance(java_class, Package) else java_class)


def jc(column: Any) -> Java:
    """`Column._jc`"""
    return Java("_jc", _expr=column._expr, toString=lambda: repr(column)[len("Column<'"):-len("'>")])


def init_column(original: Method, self: Any, expr: Any) -> None:
    """Subclasses are made with `Mine(column._jc)`."""
    original(self, expr._expr if isinstance(expr, Java) else expr)


def adapt() -> None:
    from pyspark.sql.connect import column, dataframe, session

    # `pyspark-client` has no Py4J.
    with contextlib.suppress(ImportError):
        around(importlib.import_module("py4j.java_gateway"), "is_instance_of")(is_instance_of)
    column.Column._jc = Handle(jc)
    around(column.Column, "__init__")(init_column)
    dataframe.DataFrame._jdf = Handle(lambda frame: loaded("jvm_sql").jdf(frame))
    session.SparkSession._jsparkSession = Handle(lambda spark: loaded("jvm_sql").jsession(spark))
