"""The two parts of Spark's JVM that PySpark programs reach for: log4j's loggers and Hadoop's configuration."""
from __future__ import annotations

import sys
import time
import weakref
from types import SimpleNamespace
from typing import Any

from andiron_run.errors import refused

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

    def setLevel(self, level: str) -> None:
        self.level = level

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

    def __init__(self, session: Any, options: dict[str, str]) -> None:
        self.sessions = weakref.WeakSet([session])
        self.values = {key[len(self.PREFIX):]: str(value) for key, value in options.items()
                       if key.startswith(self.PREFIX) and value is not None}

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
        return self.values.get(key, default)


class Java:
    """`_jvm` or `_jsc` with the parts that exist here; every other part is refused."""

    def __init__(self, name: str, **parts: Any) -> None:
        self.__dict__.update(parts, _name=name)

    def __getattr__(self, part: str) -> Any:
        if part.startswith("__"):
            raise AttributeError(part)
        raise refused(f"{self._name}.{part}", "use the functions of pyspark.sql, or Python's own libraries")


def jvm() -> Java:
    """`sparkContext._jvm`"""
    level = SimpleNamespace(**{name: name for name in LEVELS})
    manager = SimpleNamespace(getLogger=Logger.get, getRootLogger=Logger.get)
    log4j = Java("_jvm.org.apache.log4j", LogManager=manager, Logger=manager, Level=level)
    return Java("_jvm", org=Java("_jvm.org", apache=Java("_jvm.org.apache", log4j=log4j)))


def jsc(session: Any, options: dict[str, str]) -> Java:
    """`sparkContext._jsc`"""
    hadoop = HadoopConfiguration(session, options)
    return Java("_jsc", hadoopConfiguration=lambda: hadoop)
