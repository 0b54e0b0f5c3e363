"""Accumulators. The functions of RDDs add to them in the program; a function in a worker sends each term there and waits."""
from __future__ import annotations

import functools
import itertools
import os
import threading
import weakref
from multiprocessing.connection import Connection, Listener
from typing import Any

from pyspark import accumulators

from andiron_run.errors import refused
from andiron_run.tasks import Pickled, thread

PARAMETERS = {int: accumulators.INT_ACCUMULATOR_PARAM, float: accumulators.FLOAT_ACCUMULATOR_PARAM, complex: accumulators.COMPLEX_ACCUMULATOR_PARAM}
NOT_IN_TASKS = "Accumulator.value cannot be accessed inside tasks"
IDS = itertools.count()
ALL: weakref.WeakValueDictionary[int, Accumulator] = weakref.WeakValueDictionary()


class Accumulator(accumulators.Accumulator):
    def __init__(self, value: Any, parameter: Any, has_local_workers: bool) -> None:
        self.accum_param: Any = parameter or next((known for kind, known in PARAMETERS.items() if isinstance(value, kind)), None)
        if not self.accum_param:
            raise TypeError(f"No default accumulator param for type {type(value)}")
        self.aid, self._value = next(IDS), value
        self.has_local_workers, self.lock = has_local_workers, threading.Lock()
        ALL[self.aid] = self

    @property
    def value(self) -> Any:
        if thread.task:
            raise RuntimeError(NOT_IN_TASKS)
        return self._value

    @value.setter
    def value(self, value: Any) -> None:
        if thread.task:
            raise RuntimeError(NOT_IN_TASKS)
        self._value = value

    def zero(self) -> Any:
        return Pickled(self.accum_param.zero(self._value)).load()

    def add(self, term: Any) -> None:
        if thread.task:
            thread.sums[self] = self.accum_param.addInPlace(thread.sums[self] if self in thread.sums else self.zero(), term)
            return
        with self.lock:
            self._value = self.accum_param.addInPlace(self._value, term)

    def _in_tasks(self) -> Accumulator:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        if not self.has_local_workers:
            raise refused("An accumulator in a UDF with --remote", "use df.observe(...) or df.agg(...)")
        return in_workers(), (self.aid,)


def add_terms(connection: Connection) -> None:
    """Adds what one worker sends, and answers with the error or None."""
    with connection:
        while True:
            try:
                aid, term = connection.recv()
            except (EOFError, OSError):
                return
            try:
                if accumulator := ALL.get(aid):
                    accumulator.add(accumulator.accum_param.addInPlace(accumulator.zero(), term))
                connection.send(None)
            except Exception as error:
                connection.send(repr(error))


def accept(listener: Listener) -> None:
    while True:
        try:
            threading.Thread(target=add_terms, args=[listener.accept()], name="accumulator", daemon=True).start()
        except Exception:  # a caller without the key, or one that has gone
            continue


@functools.cache
def in_workers() -> type:
    """The class of accumulators in workers. It is sent as code: a worker has no module of ours."""
    key = os.urandom(32)
    listener = Listener(family="AF_UNIX", backlog=64, authkey=key)
    address = listener.address
    threading.Thread(target=accept, args=[listener], name="accumulators", daemon=True).start()

    class InWorker:
        def __init__(self, aid: int) -> None:
            self.aid = aid
            self.connection: Any = None

        @property
        def value(self) -> Any:
            raise RuntimeError(NOT_IN_TASKS)

        def add(self, term: Any) -> None:
            from multiprocessing.connection import Client

            self.connection = self.connection or Client(address, authkey=key)
            self.connection.send((self.aid, term))
            if failure := self.connection.recv():
                raise RuntimeError(f"cannot add to an accumulator: {failure}")

        def __iadd__(self, term: Any) -> Any:
            self.add(term)
            return self

    return InWorker
