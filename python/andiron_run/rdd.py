"""The RDDs that programs make on their way to or from a DataFrame: local rows, or the rows of a DataFrame."""
from __future__ import annotations

import functools
import itertools
import os
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Generic, TypeVar

from andiron_run.errors import refused

T = TypeVar("T")
AGGREGATE = "use df.groupBy(...).agg(...)"
# The DataFrame way of what an RDD does.
INSTEAD = {
    "reduceByKey": AGGREGATE, "groupByKey": AGGREGATE, "groupBy": AGGREGATE, "aggregateByKey": AGGREGATE, "countByKey": AGGREGATE,
    "combineByKey": AGGREGATE, "foldByKey": AGGREGATE, "countByValue": AGGREGATE, "mapValues": "use df.withColumn(...)",
    "reduce": "use df.agg(...)", "fold": "use df.agg(...)", "aggregate": "use df.agg(...)", "sum": "use df.agg(...)",
    "mean": "use df.agg(...)", "max": "use df.agg(...)", "min": "use df.agg(...)", "stats": "use df.describe()",
    "mapPartitions": "use df.mapInPandas(...)", "mapPartitionsWithIndex": "use df.mapInPandas(...)",
    "join": "use df.join(...)", "leftOuterJoin": "use df.join(..., how='left')", "cogroup": "use df.join(...)",
    "union": "use df.union(...)", "distinct": "use df.distinct()", "sortBy": "use df.orderBy(...)", "sortByKey": "use df.orderBy(...)",
    "keyBy": "use df.withColumn(...)", "sample": "use df.sample(...)", "repartition": "use df.repartition(...)",
    "coalesce": "use df.coalesce(...)", "zipWithIndex": "use pyspark.sql.functions.monotonically_increasing_id()",
    "saveAsTextFile": "use df.write.text(path)", "takeOrdered": "use df.orderBy(...).limit(n)", "top": "use df.orderBy(...).limit(n)",
}


class RDD(Generic[T]):
    """Rows that are collected, counted, or made a DataFrame again."""

    def __init__(self, session: Any, source: Any, partitions: int) -> None:
        self._session = session
        self._source = source
        self._partitions = partitions

    @property
    def _is_local(self) -> bool:
        return isinstance(self._source, list)

    def collect(self) -> list[Any]:
        return list(self._source) if self._is_local else self._source.collect()

    def take(self, num: int) -> list[Any]:
        return self._source[:num] if self._is_local else self._source.take(num)

    def first(self) -> Any:
        rows = self.take(1)
        if not rows:
            raise ValueError("RDD is empty")
        return rows[0]

    def count(self) -> int:
        return len(self._source) if self._is_local else self._source.count()

    def isEmpty(self) -> bool:
        return not self.take(1)

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        if schema is None and not self._is_local:
            return self._source
        return self._session.createDataFrame(self.collect(), schema)

    def toLocalIterator(self, prefetchPartitions: bool = False) -> Iterator[Any]:
        return iter(self.collect())

    def foreach(self, f: Callable[[Any], None]) -> None:
        for row in self.collect():
            f(row)

    def foreachPartition(self, f: Callable[[Iterator[Any]], Any]) -> None:
        f(iter(self.collect()))

    def flatMap(self, f: Callable[[Any], Iterable[Any]], preservesPartitioning: bool = False) -> RDD[Any]:
        return Computed(self._session, lambda: (result for row in self.toLocalIterator() for result in f(row)), self._partitions)

    def map(self, f: Callable[[Any], Any], preservesPartitioning: bool = False) -> RDD[Any]:
        return self.flatMap(lambda row: [f(row)])

    def filter(self, f: Callable[[Any], bool]) -> RDD[T]:
        return self.flatMap(lambda row: [row] if f(row) else [])

    def collectAsMap(self) -> dict[Any, Any]:
        return dict(self.collect())

    def getNumPartitions(self) -> int:
        return self._partitions

    def cache(self) -> RDD[T]:
        return self

    def persist(self, storageLevel: Any = None) -> RDD[T]:
        return self

    def unpersist(self, blocking: bool = False) -> RDD[T]:
        return self

    def __iter__(self) -> Iterator[Any]:
        return iter(self.collect())

    def __len__(self) -> int:
        return self.count()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"'RDD' object has no attribute '{name}'")
        raise refused(f"RDD.{name}", INSTEAD.get(name, "toDF() makes a DataFrame of it"))


class Computed(RDD[Any]):
    """The results of a Python function. The source is called for each action, in the program's own process."""

    def toLocalIterator(self, prefetchPartitions: bool = False) -> Iterator[Any]:
        return self._source()

    def collect(self) -> list[Any]:
        return list(self._source())

    def take(self, num: int) -> list[Any]:
        return list(itertools.islice(self._source(), num))

    def count(self) -> int:
        return len(self.collect())

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        return self._session.createDataFrame(self.collect(), schema)

    def cache(self) -> RDD[Any]:
        source = self._source
        rows = functools.cache(lambda: list(source()))
        self._source = lambda: iter(rows())
        return self

    def persist(self, storageLevel: Any = None) -> RDD[Any]:
        return self.cache()


class Values(RDD[Any]):
    """The values of a DataFrame's only column. In Spark Connect `toJSON()` is that DataFrame, so programs may also use them as one."""

    def collect(self) -> list[Any]:
        return [value for (value,) in super().collect()]

    def take(self, num: int) -> list[Any]:
        return [value for (value,) in super().take(num)]

    def filter(self, f: Any) -> RDD[Any]:
        return super().filter(f) if callable(f) else self._of_frame("filter", f)

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        is_name = isinstance(schema, str) and schema.isidentifier() and schema.lower() != "string"
        return self._source.toDF(schema) if is_name else super().toDF(schema, sampleRatio)

    def _of_frame(self, method: str, *arguments: Any, **keywords: Any) -> Any:
        """Calls a method that RDDs and DataFrames both have. Lines stay lines."""
        result = getattr(self._source, method)(*arguments, **keywords)
        return Values(self._session, result, result.rdd.getNumPartitions()) if getattr(result, "columns", None) == ["value"] else result

    def __getitem__(self, item: Any) -> Any:
        return self._source[item]

    def __getattr__(self, name: str) -> Any:
        if name in ("value", "_plan") or not name.startswith("_") and hasattr(type(self._source), name):
            return functools.partial(self._of_frame, name) if name in INSTEAD else getattr(self._source, name)
        return super().__getattr__(name)


def to_json(frame: Any, use_unicode: bool = True) -> RDD[Any]:
    """`df.toJSON()`"""
    lines = frame.selectExpr("to_json(struct(*)) AS value")
    if not use_unicode:
        return RDD(frame.sparkSession, [line.encode() for (line,) in lines.collect()], frame.rdd.getNumPartitions())
    return Values(frame.sparkSession, lines, frame.rdd.getNumPartitions())


def of_frame(frame: Any) -> RDD[Any]:
    """`df.rdd`"""
    asked = getattr(frame._plan, "_num_partitions", None)
    return RDD(frame.sparkSession, frame, asked or frame.sparkSession.sparkContext.defaultParallelism)


def lines_file(lines: Iterable[str]) -> str:
    """A text file with these lines, which is there until the program ends."""
    import atexit

    handle, path = tempfile.mkstemp(suffix=".txt")
    with os.fdopen(handle, "w", encoding="utf-8") as file:
        file.writelines(line.replace("\n", " ") + "\n" for line in lines)
    atexit.register(os.remove, path)
    return path
