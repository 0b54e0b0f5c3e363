"""Accumulators. The functions of RDDs add to them in the program; a worker sends their sums there after each batch."""
from __future__ import annotations

import copy
import functools
import itertools
import threading
import weakref
from multiprocessing.connection import Connection
from typing import Any, Callable

from pyspark import accumulators

from andiron_run import callbacks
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
        # Taken before the first task of a function: a parameter may derive its zero from the value, to which each task adds.
        self.zero_of_tasks: Pickled | None = None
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

    def zero(self) -> Pickled:
        return Pickled(self.accum_param.zero(self._value))

    def add(self, term: Any) -> None:
        if thread.task:
            earlier = thread.sums[self] if self in thread.sums else (self.zero_of_tasks or self.zero()).load()
            thread.sums[self] = self.accum_param.addInPlace(earlier, term)
            return
        with self.lock:
            self._value = self.accum_param.addInPlace(self._value, term)

    def _in_tasks(self) -> Accumulator:
        self.zero_of_tasks = self.zero()
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        if not self.has_local_workers:
            raise refused("An accumulator in a UDF with --remote", "use df.observe(...) or df.agg(...)")
        return in_workers(), (self.aid, self.accum_param, self.zero().load())


def add_sums(connection: Connection) -> None:
    """Adds what one worker sends, and answers with the error or None."""
    with connection:
        while True:
            try:
                aid, term = connection.recv()
            except (EOFError, OSError):
                return
            try:
                if accumulator := ALL.get(aid):
                    accumulator.add(term)
                connection.send(None)
            except Exception as error:
                connection.send(repr(error))


@functools.cache
def in_workers() -> Callable[[int, Any, Any], Any]:
    """Makes an accumulator in a worker. It is sent as code: a worker has no module of ours."""
    connect = callbacks.listen_in_threads("accumulators", add_sums)

    class InWorker:
        def __init__(self, aid: int, parameter: Any, zero: Any) -> None:
            self.aid = aid
            self.parameter = parameter
            self.zero = zero
            # Empty until a term is added.
            self.sum: list[Any] = []
            self.connection: Connection | None = None

        @property
        def value(self) -> Any:
            raise RuntimeError(NOT_IN_TASKS)

        def add(self, term: Any) -> None:
            self.sum = [self.parameter.addInPlace(self.sum[0] if self.sum else copy.deepcopy(self.zero), term)]

        def __iadd__(self, term: Any) -> Any:
            self.add(term)
            return self

        def send_sum(self) -> None:
            """Is called by crates/spark/data/python/src/andiron_worker/channel.py."""
            if not self.sum:
                return
            self.connection = self.connection or connect()
            self.connection.send((self.aid, self.sum.pop()))
            if failure := self.connection.recv():
                raise RuntimeError(f"cannot add to an accumulator: {failure}")

    return lambda aid, parameter, zero: accumulators._accumulatorRegistry.setdefault(aid, InWorker(aid, parameter, zero))
