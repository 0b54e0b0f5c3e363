"""The RDDs that programs make on their way to or from a DataFrame: local rows, or the rows of a DataFrame."""
from __future__ import annotations

import copy
import functools
import itertools
import math
from abc import abstractmethod
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Generic, TypeVar

from pyspark.sql.types import _create_row

from andiron_run.analysis import partition_count
from andiron_run.errors import refused
from andiron_run.tasks import Function, Pickled, run_stage

T = TypeVar("T")
AGGREGATE = "use df.groupBy(...).agg(...)"
# The DataFrame way of what an RDD does.
INSTEAD = {
    "reduceByKey": AGGREGATE, "groupByKey": AGGREGATE, "groupBy": AGGREGATE, "aggregateByKey": AGGREGATE, "countByKey": AGGREGATE,
    "combineByKey": AGGREGATE, "foldByKey": AGGREGATE, "countByValue": AGGREGATE, "mapValues": "use df.withColumn(...)",
    "reduce": "use df.agg(...)", "fold": "use df.agg(...)", "aggregate": "use df.agg(...)", "sum": "use df.agg(...)",
    "mean": "use df.agg(...)", "max": "use df.agg(...)", "min": "use df.agg(...)", "stats": "use df.describe()",
    "join": "use df.join(...)", "leftOuterJoin": "use df.join(..., how='left')", "cogroup": "use df.join(...)",
    "union": "use df.union(...)", "distinct": "use df.distinct()", "sortBy": "use df.orderBy(...)", "sortByKey": "use df.orderBy(...)",
    "keyBy": "use df.withColumn(...)", "sample": "use df.sample(...)", "repartition": "use df.repartition(...)",
    "coalesce": "use df.coalesce(...)", "zipWithIndex": "use pyspark.sql.functions.monotonically_increasing_id()",
    "saveAsTextFile": "use df.write.text(path)", "takeOrdered": "use df.orderBy(...).limit(n)", "top": "use df.orderBy(...).limit(n)",
}


class RDD(Generic[T]):
    """Rows that are collected, counted, or made a DataFrame again. Functions over them run in the program, on copies."""

    def __init__(self, session: Any, source: Any) -> None:
        self._session = session
        self._source = source
        self._is_cached = False
        self._cached: list[Pickled] | None = None

    @abstractmethod
    def _compute(self) -> Iterable[Iterable[Any]]:
        """The rows of each partition, which the caller may change."""

    def _split(self) -> Iterable[Iterable[Any]]:
        """As `_compute`, from the cache if there is one."""
        if not self._is_cached:
            return self._compute()
        if self._cached is None:
            self._cached = list(map(Pickled, self._compute()))
        return map(Pickled.load, self._cached)

    @abstractmethod
    def getNumPartitions(self) -> int:
        """The number of partitions, with the empty ones."""

    @property
    def context(self) -> Any:
        return self._session.sparkContext

    def toLocalIterator(self, prefetchPartitions: bool = False) -> Iterator[Any]:
        return itertools.chain.from_iterable(self._split())

    def collect(self) -> list[Any]:
        return list(self.toLocalIterator())

    def take(self, num: int) -> list[Any]:
        taken: list[Any] = []
        # Later rows are not computed.
        partitions = iter(self.mapPartitions(lambda rows: itertools.islice(rows, num))._split())
        while len(taken) < num and (rows := next(partitions, None)) is not None:
            taken += rows
        return taken[:max(num, 0)]

    def first(self) -> Any:
        rows = self.take(1)
        if not rows:
            raise ValueError("RDD is empty")
        return rows[0]

    def count(self) -> int:
        return sum(self.mapPartitions(lambda rows: [sum(1 for _ in rows)]).collect())

    def isEmpty(self) -> bool:
        return not self.take(1)

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        return self._session.createDataFrame(self, schema, sampleRatio)

    def foreach(self, f: Callable[[Any], None]) -> None:
        self.map(f).count()

    def foreachPartition(self, f: Callable[[Iterator[Any]], Any]) -> None:
        # A function with `yield` runs only while its result is read.
        self.mapPartitions(lambda rows: result if isinstance(result := f(rows), Iterable) else []).count()

    def mapPartitionsWithIndex(self, f: Function, preservesPartitioning: bool = False) -> RDD[Any]:
        return Computed(self, f)

    def mapPartitions(self, f: Callable[[Iterator[Any]], Iterable[Any]], preservesPartitioning: bool = False) -> RDD[Any]:
        return Computed(self, lambda _, rows: f(rows))

    def glom(self) -> RDD[Any]:
        return self.mapPartitions(lambda rows: [list(rows)])

    def flatMap(self, f: Callable[[Any], Iterable[Any]], preservesPartitioning: bool = False) -> RDD[Any]:
        return self.mapPartitions(lambda rows: (result for row in rows for result in f(row)))

    def map(self, f: Callable[[Any], Any], preservesPartitioning: bool = False) -> RDD[Any]:
        return self.flatMap(lambda row: [f(row)])

    def filter(self, f: Callable[[Any], bool]) -> RDD[T]:
        return self.flatMap(lambda row: [row] if f(row) else [])

    def collectAsMap(self) -> dict[Any, Any]:
        return dict(self.collect())

    def cache(self) -> RDD[T]:
        self._is_cached = True
        return self

    def persist(self, storageLevel: Any = None) -> RDD[T]:
        return self.cache()

    def unpersist(self, blocking: bool = False) -> RDD[T]:
        self._is_cached = False
        self._cached = None
        return self

    def __iter__(self) -> Iterator[Any]:
        return iter(self.collect())

    def __bool__(self) -> bool:
        """As in Spark, also without rows."""
        return True

    def __len__(self) -> int:
        return self.count()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"'RDD' object has no attribute '{name}'")
        raise refused(f"RDD.{name}", INSTEAD.get(name, "toDF() makes a DataFrame of it"))


class Local(RDD[Any]):
    """The source is a list of pickled partitions."""

    def _compute(self) -> Iterable[Iterable[Any]]:
        return map(Pickled.load, self._source)

    def getNumPartitions(self) -> int:
        return len(self._source)


class Computed(RDD[Any]):
    """The results of a function over the partitions of the source. It is called for each action."""

    def __init__(self, source: RDD[Any], function: Function) -> None:
        # As in Spark, a chain of functions is pickled as one, and passes on its rows without copying them.
        if isinstance(source, Computed) and not source._is_cached:
            source, function = source._source, chained(source._function, function)
        super().__init__(source._session, source)
        self._function = function

    @functools.cached_property
    def _pickled(self) -> Pickled:
        return Pickled(self._function)

    def _compute(self) -> Iterable[Iterable[Any]]:
        return map(Pickled.load, run_stage(self._pickled, self._source._split()))

    def getNumPartitions(self) -> int:
        return self._source.getNumPartitions()

    def cache(self) -> RDD[Any]:
        _ = self._pickled
        return super().cache()


def collect_as_yielded(rows: RDD[Any]) -> list[Any]:
    """The rows for a DataFrame. Spark converts each before it computes the next, so a function may change a row and yield it again."""
    if isinstance(rows, Computed):
        rows = rows.map(lambda row: row if isinstance(row, tuple) else copy.copy(row))
    return rows.collect()


def chained(first: Function, second: Function) -> Function:
    return lambda index, rows: second(index, iter(first(index, rows)))


class Rows(RDD[Any]):
    """The source is a DataFrame. Its partitions are those that `spark_partition_id()` numbers."""

    def _with_ids(self) -> Any:
        return self._source.selectExpr("*", "spark_partition_id()")

    def _compute(self) -> Iterable[Iterable[Any]]:
        numbered = self._with_ids()
        partitions: list[list[Any]] = [[] for _ in range(partition_count(numbered) or self._least_partitions())]
        for row in numbered.collect():
            partitions += [[] for _ in range(len(partitions), row[-1] + 1)]
            partitions[row[-1]].append(_create_row(row.__fields__[:-1], row[:-1]))
        return map(self._items, partitions)

    def _least_partitions(self) -> int:
        """The number that the last call has named, unless that is `coalesce`."""
        node = self._source._plan
        return getattr(node, "_shuffle", True) and getattr(node, "_num_partitions", None) or 1

    def getNumPartitions(self) -> int:
        if count := partition_count(self._with_ids()):
            return count
        # Another server tells only of the partitions that have rows.
        ids = self._source.selectExpr("spark_partition_id() AS id").distinct().collect()
        return max([self._least_partitions(), *(row.id + 1 for row in ids)])

    def _items(self, rows: list[Any]) -> list[Any]:
        return rows

    def toLocalIterator(self, prefetchPartitions: bool = False) -> Iterator[Any]:
        return super().toLocalIterator() if self._is_cached else iter(self._items(self._source.collect()))

    def take(self, num: int) -> list[Any]:
        return super().take(num) if self._is_cached else self._items(self._source.take(num))

    def count(self) -> int:
        # The text makes the engine compute each column, with its errors and the effects of its functions.
        return super().count() if self._is_cached else self._source.selectExpr("count(1)", "max(length(string(struct(*))))").first()[0]

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        return self._source if schema is None else super().toDF(schema, sampleRatio)


class Values(Rows):
    """The values of a DataFrame's only column."""

    def _items(self, rows: list[Any]) -> list[Any]:
        return [value for (value,) in rows]

    def toDF(self, schema: Any = None, sampleRatio: float | None = None) -> Any:
        return RDD.toDF(self, schema, sampleRatio)


def to_json(frame: Any, use_unicode: bool = True) -> Any:
    """`df.toJSON()`"""
    texts = frame.selectExpr("to_json(struct(*)) AS value")
    if frame.sparkSession.conf.get("spark.sql.pyspark.toJSON.returnDataFrame", "false").lower() == "true":
        return texts
    lines = Values(frame.sparkSession, texts)
    return lines if use_unicode else lines.map(str.encode)


def of_frame(frame: Any) -> RDD[Any]:
    """`df.rdd`"""
    return vars(frame).setdefault("_rows", Rows(frame.sparkSession, frame))


def parallelized(session: Any, items: Iterable[Any], slices: int) -> RDD[Any]:
    """`sc.parallelize`, which divides a range evenly, and other items between the batches in which it pickles them."""
    rows = list(items)
    batch = 1 if isinstance(items, range) else max(1, min(len(rows) // slices, 1024))
    starts = [index * math.ceil(len(rows) / batch) // slices * batch for index in range(slices + 1)]
    return Local(session, [Pickled(rows[start:end]) for start, end in zip(starts, starts[1:])])
