"""Runs the functions of RDDs in the program as Spark's workers run them: on copies, with a TaskContext and their own accumulators."""
from __future__ import annotations

import decimal
import io
import itertools
import pickle
import threading
from collections.abc import Iterable, Iterator
from typing import Any, Callable

from pyspark import TaskContext, cloudpickle

Function = Callable[[int, Iterator[Any]], Iterable[Any]]
STAGE_IDS, ATTEMPT_IDS = itertools.count(), itertools.count()


class Thread(threading.local):
    def __init__(self) -> None:
        # Those of `setLocalProperty`.
        self.properties: dict[str, str] = {}
        self.task: Any = None
        # What the task has added to each accumulator.
        self.sums: dict[Any, Any] = {}
        # What the value that is being unpickled shares with the program.
        self.shared: list[Any] = []


thread = Thread()


def shared_object(index: int) -> Any:
    return thread.shared[index]


class Pickled:
    """A value as it is now. One that cannot be pickled, which Spark refuses, is shared instead."""

    def __init__(self, value: Any) -> None:
        self.shared: list[Any] = []
        file = io.BytesIO()
        try:
            Pickler(file, self.shared).dump(value)
            self.content = file.getvalue()
        except Exception:
            self.content, self.shared = b"", [value]

    def load(self) -> Any:
        if not self.content:
            return self.shared[0]
        earlier, thread.shared = thread.shared, self.shared
        try:
            return pickle.loads(self.content)
        finally:
            thread.shared = earlier


class Pickler(cloudpickle.CloudPickler):
    def __init__(self, file: io.BytesIO, shared: list[Any]) -> None:
        super().__init__(file)
        self.shared = shared

    def reducer_override(self, value: Any) -> Any:
        # Unpickling a class of the program would replace its methods by copies.
        if isinstance(value, type):
            self.shared.append(value)
        elif hasattr(type(value), "_in_tasks"):
            self.shared.append(value._in_tasks())
        else:
            return super().reducer_override(value)
        return shared_object, (len(self.shared) - 1,)


def new_context(stage: int, index: int) -> Any:
    # PySpark's constructor returns one object for the whole process.
    context = object.__new__(TaskContext)
    vars(context).update(_stageId=stage, _partitionId=index, _attemptNumber=0, _taskAttemptId=next(ATTEMPT_IDS), _cpus=1,
                         _cpuAmount=decimal.Decimal(1), _resources={}, _localProperties=dict(thread.properties))
    return context


def run_task(function: Pickled, context: Any, rows: Iterable[Any]) -> Pickled:
    """Accumulators get the sums of a task only if it succeeds."""
    earlier, sums = (thread.task, thread.sums), dict[Any, Any]()
    thread.task, thread.sums = context, sums
    try:
        results = Pickled(list(function.load()(context.partitionId(), iter(rows))))
    finally:
        thread.task, thread.sums = earlier
    for accumulator, term in sums.items():
        accumulator.add(term)
    return results


def run_stage(function: Pickled, partitions: Iterable[Iterable[Any]]) -> Iterator[Pickled]:
    """Runs a `Function` over each partition whose result is read."""
    stage = next(STAGE_IDS)
    return (run_task(function, new_context(stage, index), rows) for index, rows in enumerate(partitions))


def adapt() -> None:
    in_worker = TaskContext.get
    TaskContext.get = staticmethod(lambda: thread.task or in_worker())
