"""Threads that inherit local properties. From PySpark 4 on, Spark Connect's need a session, and take a function for one."""
from __future__ import annotations

import functools
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from andiron_run import tasks
from andiron_run.patching import IS_3, Method, replace


def inheriting(function: Method, session: Any = None) -> Method:
    """The function with the local properties and the tags that this thread has now."""
    properties = dict(tasks.thread.properties)
    tags = list(session.getTags()) if session else []

    @functools.wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        tasks.thread.properties = dict(properties)
        if session:
            session._set_default_and_active_session(session)
            session.clearTags()
        for tag in tags:
            session.addTag(tag)
        return function(*arguments, **keywords)

    return call


def inheritable_thread_target(f: Any) -> Method:
    return inheriting(f) if callable(f) else functools.partial(inheriting, session=f)


class InheritableThread(threading.Thread):
    def __init__(self, target: Method, *args: Any, session: Any = None, **kwargs: Any) -> None:
        super().__init__(*args, **{**kwargs, "target": target})
        self._session = session

    def start(self) -> None:
        vars(self)["run"] = inheriting(self.run, self._session)
        super().start()


class ReleasePool(ThreadPoolExecutor):
    """Releases the results of actions. Python's pools end with the main thread, while other threads and `atexit` still use Spark."""

    def submit(self, function: Method, /, *arguments: Any, **keywords: Any) -> Future[Any]:
        try:
            return super().submit(function, *arguments, **keywords)
        except RuntimeError:
            done: Future[Any] = Future()
            # gRPC's threads no longer run once Python finalizes.
            done.set_result(None if sys.is_finalizing() else function(*arguments, **keywords))
            return done


def adapt() -> None:
    if not IS_3:
        replace("pyspark.sql.connect.client.reattach", ThreadPoolExecutor=ReleasePool)
    for module in ("pyspark", "pyspark.util"):
        replace(module, InheritableThread=InheritableThread, inheritable_thread_target=inheritable_thread_target)
