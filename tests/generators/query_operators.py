"""The operators of whole queries, each as SQL and as DataFrame calls. See whole_queries.py.

Every operator below the root has the columns a, b, c (BIGINT) and s, so any can stand on any other. Expressions are SQL texts, in which
`l` and `r` are the inputs and KEY is a literal of the type of s.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from pyspark.sql.connect import functions as F
from pyspark.sql.connect.window import Window as WindowSpec

COLUMNS = ("a", "b", "c", "s")
NUMBERS = ("a", "b", "c")
UNCHANGED = ("l.a", "l.b", "l.c", "l.s")
ALL = ", ".join(UNCHANGED)
KEY = "$key"


class Dialect:
    """Writes one query for Spark or DuckDB. A subclass says where the tables are."""

    is_duckdb = False

    def __init__(self, key_literal: str) -> None:
        self.key_literal = key_literal
        self.common_tables: dict[str, str] = {}

    def table(self, table: Table) -> str:
        raise NotImplementedError

    def cached(self, operator: Operator) -> str:
        return operator.source(self)

    def query(self, operator: Operator) -> str:
        """The complete text, which begins with its common table expressions."""
        outer = self.common_tables
        self.common_tables = {}
        body = operator.sql(self)
        definitions = ", ".join(f"{name} AS ({text})" for text, name in self.common_tables.items())
        self.common_tables = outer
        return (f"WITH {definitions} {body}" if definitions else body).replace(KEY, self.key_literal)


class Frames(Dialect):
    """Also makes DataFrames."""

    def from_sql(self, operator: Operator) -> Any:
        raise NotImplementedError

    def table_frame(self, table: Table) -> Any:
        raise NotImplementedError

    def cache(self, frame: Any) -> Any:
        raise NotImplementedError

    def expr(self, text: str) -> Any:
        return F.expr(text.replace(KEY, self.key_literal))

    def select(self, frame: Any, values: Iterable[str]) -> Any:
        return frame.select(*(self.expr(value).alias(name) for value, name in zip(values, COLUMNS)))


@dataclass(frozen=True)
class SortKey:
    column: str
    is_descending: bool = False
    nulls_first: bool = True

    def sql(self, prefix: str = "") -> str:
        direction = " DESC" if self.is_descending else ""
        nulls = " NULLS FIRST" if self.nulls_first else " NULLS LAST"
        return prefix + self.column + direction + (nulls if self.nulls_first == self.is_descending else "")

    def expression(self) -> Any:
        method = ("desc" if self.is_descending else "asc") + ("_nulls_first" if self.nulls_first else "_nulls_last")
        return getattr(F.col(self.column), method)()


Order = tuple[SortKey, ...]


def order_by(order: Order, prefix: str = "") -> str:
    return " ORDER BY " + ", ".join(key.sql(prefix) for key in order) if order else ""


def sorted_frame(frame: Any, order: Order) -> Any:
    return frame.orderBy(*(key.expression() for key in order)) if order else frame


@dataclass(frozen=True)
class Page:
    limit: int | None = None
    offset: int = 0

    def sql(self) -> str:
        limit = "" if self.limit is None else f" LIMIT {self.limit}"
        return limit + (f" OFFSET {self.offset}" if self.offset else "")

    def of(self, frame: Any) -> Any:
        rest = frame.offset(self.offset) if self.offset else frame
        return rest if self.limit is None else rest.limit(self.limit)


def select(values: Iterable[str]) -> str:
    return "SELECT " + ", ".join(value if value == f"l.{name}" else f"{value} AS {name}" for value, name in zip(values, COLUMNS))


def with_value(column: str, value: str, values: tuple[str, ...] = UNCHANGED) -> tuple[str, ...]:
    return tuple(value if name == column else old for name, old in zip(COLUMNS, values))


def plainer(values: tuple[str, ...], plain: tuple[str, ...] = UNCHANGED) -> Iterator[tuple[str, ...]]:
    """The values with one of them replaced by its plain form."""
    for name, value, simple in zip(COLUMNS, values, plain):
        if value != simple:
            yield with_value(name, simple, values)


@dataclass(frozen=True)
class Operator:
    inputs: tuple[Operator, ...]

    def sql(self, dialect: Dialect) -> str:
        raise NotImplementedError

    def frame(self, frames: Frames) -> Any:
        """By default, for what PySpark 3.5 has no call for."""
        return frames.from_sql(self)

    def source(self, dialect: Dialect) -> str:
        """The text for a FROM clause."""
        return f"({self.sql(dialect)})"

    def simpler(self) -> Iterator[Operator]:
        """Variants with the same inputs, for shrinking."""
        return iter(())

    def deciding_columns(self) -> tuple[str, ...] | None:
        """If the result depends on the order of tied rows, the columns in which they are tied."""
        return None

    def without_ties(self) -> Operator:
        """With an order in which only equal rows are tied."""
        return self

    def from_left(self, dialect: Dialect) -> str:
        return f"FROM {self.inputs[0].source(dialect)} l"

    def left(self, frames: Frames) -> Any:
        return self.inputs[0].frame(frames).alias("l")

    def walk(self) -> Iterator[Operator]:
        yield self
        for child in self.inputs:
            yield from child.walk()


def completed(order: Order) -> Order:
    named = {key.column for key in order}
    return order + tuple(SortKey(column) for column in COLUMNS if column not in named)


@dataclass(frozen=True)
class Table(Operator):
    number: int
    store: str
    is_stream: bool = False

    def sql(self, dialect: Dialect) -> str:
        return f"SELECT a, b, c, s FROM {dialect.table(self)}"

    def source(self, dialect: Dialect) -> str:
        return dialect.table(self)

    def frame(self, frames: Frames) -> Any:
        return frames.table_frame(self)

    def simpler(self) -> Iterator[Operator]:
        if self.store != "parquet":
            yield dataclasses.replace(self, store="parquet")


@dataclass(frozen=True)
class Project(Operator):
    values: tuple[str, ...]

    def sql(self, dialect: Dialect) -> str:
        return f"{select(self.values)} {self.from_left(dialect)}"

    def frame(self, frames: Frames) -> Any:
        return frames.select(self.left(frames), self.values)

    def simpler(self) -> Iterator[Operator]:
        return (dataclasses.replace(self, values=values) for values in plainer(self.values))


@dataclass(frozen=True)
class Filter(Operator):
    condition: str

    def sql(self, dialect: Dialect) -> str:
        return f"SELECT {ALL} {self.from_left(dialect)} WHERE {self.condition}"

    def frame(self, frames: Frames) -> Any:
        return self.left(frames).where(frames.expr(self.condition))


@dataclass(frozen=True)
class Join(Operator):
    """A cross join has no conditions."""

    kind: str
    conditions: tuple[str, ...]
    values: tuple[str, ...]

    def sql(self, dialect: Dialect) -> str:
        on = " ON " + " AND ".join(self.conditions) if self.conditions else ""
        return f"{select(self.values)} {self.from_left(dialect)} {self.kind} JOIN {self.inputs[1].source(dialect)} r{on}"

    def frame(self, frames: Frames) -> Any:
        right = self.inputs[1].frame(frames).alias("r")
        on = frames.expr(" AND ".join(self.conditions)) if self.conditions else None
        return frames.select(self.left(frames).join(right, on, self.kind.lower()), self.values)

    def simpler(self) -> Iterator[Operator]:
        if len(self.conditions) > 1:
            yield dataclasses.replace(self, conditions=self.conditions[:1])
        for values in plainer(self.values):
            yield dataclasses.replace(self, values=values)


@dataclass(frozen=True)
class JoinChain(Operator):
    """Joins `l`, `m` and `r` with no projection between them, so that the joins can be reordered. Each join has a kind and a condition."""

    kinds: tuple[str, str]
    conditions: tuple[str, str]
    values: tuple[str, ...]

    def joins(self) -> Iterator[tuple[Operator, str, str, str]]:
        return zip(self.inputs[1:], "mr", self.kinds, self.conditions)

    def sql(self, dialect: Dialect) -> str:
        joins = [f"{kind} JOIN {other.source(dialect)} {name} ON {condition}" for other, name, kind, condition in self.joins()]
        return f"{select(self.values)} {self.from_left(dialect)} {' '.join(joins)}"

    def frame(self, frames: Frames) -> Any:
        joined = self.left(frames)
        for other, name, kind, condition in self.joins():
            joined = joined.join(other.frame(frames).alias(name), frames.expr(condition), kind.lower())
        return frames.select(joined, self.values)

    def simpler(self) -> Iterator[Operator]:
        return (dataclasses.replace(self, values=values) for values in plainer(self.values))


@dataclass(frozen=True)
class Subquery(Operator):
    """`text` has {} for the second input. It is the value of `column`, or without one a filter."""

    text: str
    column: str | None = None

    def sql(self, dialect: Dialect) -> str:
        text = self.text.format(self.inputs[1].source(dialect))
        if self.column:
            return f"{select(with_value(self.column, text))} {self.from_left(dialect)}"
        return f"SELECT {ALL} {self.from_left(dialect)} WHERE {text}"

    def frame(self, frames: Frames) -> Any:
        text = self.text.format(f"({frames.query(self.inputs[1])})")
        if self.column:
            return frames.select(self.left(frames), with_value(self.column, text))
        return self.left(frames).where(frames.expr(text))


@dataclass(frozen=True)
class Group(Operator):
    """`values` has the keys under their own names, and calls. `form` is empty, ROLLUP, CUBE or GROUPING SETS, which has `sets`."""

    keys: tuple[str, ...]
    values: tuple[str, ...]
    form: str = ""
    sets: tuple[tuple[str, ...], ...] = ()

    def sql(self, dialect: Dialect) -> str:
        def listed(keys: tuple[str, ...]) -> str:
            return ", ".join(f"l.{key}" for key in keys)

        text = f"{select(self.values)} {self.from_left(dialect)}"
        if not self.form:
            return f"{text} GROUP BY {listed(self.keys)}" if self.keys else text
        groups = ", ".join(f"({listed(keys)})" for keys in self.sets) or listed(self.keys)
        # Spark 3.5 has no grand total of no rows.
        having = " HAVING count(*) > 0" if dialect.is_duckdb else ""
        return f"{text} GROUP BY {self.form}({groups}){having}"

    def frame(self, frames: Frames) -> Any:
        if self.sets:
            return frames.from_sql(self)
        calls = [frames.expr(value).alias(f"new_{name}") for name, value in zip(COLUMNS, self.values) if name not in self.keys]
        grouped = getattr(self.left(frames), self.form.lower() or "groupBy")(*self.keys).agg(*calls)
        return grouped.select(*(name if name in self.keys else F.col(f"new_{name}").alias(name) for name in COLUMNS))

    def simpler(self) -> Iterator[Operator]:
        if self.form:
            yield dataclasses.replace(self, form="", sets=())
        plain = tuple(f"l.{name}" if name in self.keys else f"max(l.{name})" for name in COLUMNS)
        for values in plainer(self.values, plain):
            yield dataclasses.replace(self, values=values)


@dataclass(frozen=True)
class LabelledRollup(Operator):
    """A rollup whose first key is a constant, which HAVING has too."""

    keys: tuple[str, ...]
    values: tuple[str, ...]
    label: int

    def sql(self, dialect: Dialect) -> str:
        labelled = f"{self.label} AS label {self.from_left(dialect)}"
        if dialect.is_duckdb:
            labelled = f"label FROM (SELECT *, {labelled}) l"
        keys = ", ".join(f"l.{key}" for key in self.keys)
        return f"SELECT {ALL} FROM ({select(self.values)}, {labelled} GROUP BY ROLLUP(label, {keys}) HAVING count(*) > {self.label}) l"


@dataclass(frozen=True)
class Distinct(Operator):
    """One row for each value of the keys. `values` use only the keys, since any row of a group may stay."""

    keys: tuple[str, ...] = COLUMNS
    values: tuple[str, ...] = UNCHANGED

    def sql(self, dialect: Dialect) -> str:
        distinct = f"SELECT DISTINCT {', '.join(self.keys)} {self.from_left(dialect)}"
        return distinct if self.keys == COLUMNS else f"{select(self.values)} FROM ({distinct}) l"

    def frame(self, frames: Frames) -> Any:
        if self.keys == COLUMNS:
            return self.left(frames).distinct()
        return frames.select(self.left(frames).dropDuplicates(list(self.keys)), self.values)


@dataclass(frozen=True)
class Bounds:
    """A frame of ROWS or RANGE. An offset is negative before the current row, and None if unbounded."""

    unit: str
    start: int | None
    end: int | None

    def sql(self) -> str:
        def bound(offset: int | None, unbounded: str) -> str:
            if offset is None:
                return f"UNBOUNDED {unbounded}"
            return f"{abs(offset)} {'PRECEDING' if offset < 0 else 'FOLLOWING'}" if offset else "CURRENT ROW"

        return f" {self.unit} BETWEEN {bound(self.start, 'PRECEDING')} AND {bound(self.end, 'FOLLOWING')}"

    def of(self, spec: Any) -> Any:
        start = WindowSpec.unboundedPreceding if self.start is None else self.start
        end = WindowSpec.unboundedFollowing if self.end is None else self.end
        return spec.rowsBetween(start, end) if self.unit == "ROWS" else spec.rangeBetween(start, end)


@dataclass(frozen=True)
class Window(Operator):
    """Puts a window function into `column`."""

    column: str
    call: str
    partition: tuple[str, ...]
    order: Order
    bounds: Bounds | None = None
    ignores_nulls: bool = False

    def value(self, dialect: Dialect) -> str:
        call = self.call
        if self.ignores_nulls:
            call = f"{call[:-1]} IGNORE NULLS)" if dialect.is_duckdb else f"{call} IGNORE NULLS"
        partition = "PARTITION BY " + ", ".join(f"l.{name}" for name in self.partition) if self.partition else ""
        spec = partition + order_by(self.order, "l.") + (self.bounds.sql() if self.bounds else "")
        value = f"{call} OVER ({spec.strip()})"
        return f"CAST({value} AS BIGINT)" if dialect.is_duckdb or self.is_ranking() else value

    def is_ranking(self) -> bool:
        return self.call.startswith(("row_number", "ntile", "rank", "dense_rank"))

    def sql(self, dialect: Dialect) -> str:
        return f"{select(with_value(self.column, self.value(dialect)))} {self.from_left(dialect)}"

    def frame(self, frames: Frames) -> Any:
        if self.ignores_nulls:
            return self.left(frames).withColumn(self.column, frames.expr(self.value(frames)))
        spec = WindowSpec.partitionBy(*self.partition).orderBy(*(key.expression() for key in self.order))
        value = frames.expr(self.call).over(self.bounds.of(spec) if self.bounds else spec)
        return self.left(frames).withColumn(self.column, value.cast("long") if self.is_ranking() else value)

    def deciding_columns(self) -> tuple[str, ...] | None:
        counts_rows = self.bounds.unit == "ROWS" if self.bounds else self.call.startswith(("row_number", "ntile", "lag", "lead"))
        return self.partition + tuple(key.column for key in self.order) if counts_rows else None

    def without_ties(self) -> Operator:
        return dataclasses.replace(self, order=completed(self.order))

    def simpler(self) -> Iterator[Operator]:
        if self.partition:
            yield dataclasses.replace(self, partition=())
        if self.ignores_nulls:
            yield dataclasses.replace(self, ignores_nulls=False)


@dataclass(frozen=True)
class Limit(Operator):
    """As DataFrame calls, it can cache the sorted rows."""

    order: Order
    page: Page
    is_cached: bool = False

    def sql(self, dialect: Dialect) -> str:
        note = " /* cached */" if self.is_cached else ""
        return f"SELECT a, b, c, s {self.from_left(dialect)}{order_by(self.order)}{note}{self.page.sql()}"

    def frame(self, frames: Frames) -> Any:
        ordered = sorted_frame(self.left(frames), self.order)
        return self.page.of(frames.cache(ordered) if self.is_cached else ordered)

    def deciding_columns(self) -> tuple[str, ...] | None:
        return tuple(key.column for key in self.order)

    def without_ties(self) -> Operator:
        return dataclasses.replace(self, order=completed(self.order))

    def simpler(self) -> Iterator[Operator]:
        if self.is_cached:
            yield dataclasses.replace(self, is_cached=False)
        if self.page.limit and self.page.offset:
            yield dataclasses.replace(self, page=Page(self.page.limit))


@dataclass(frozen=True)
class FirstMatches(Limit):
    """Has a filter between the sort and the limit. `test` has {} for the second input."""

    test: str = "true"

    def sql(self, dialect: Dialect) -> str:
        where = f"WHERE {self.test.format(self.inputs[1].source(dialect))}"
        rows = f"SELECT a, b, c, s {self.from_left(dialect)}"
        if dialect.is_duckdb:
            return f"{rows} {where}{order_by(self.order)}{self.page.sql()}"
        return f"SELECT {ALL} FROM ({rows}{order_by(self.order)}) l {where}{self.page.sql()}"

    def frame(self, frames: Frames) -> Any:
        test = frames.expr(self.test.format(f"({frames.query(self.inputs[1])})"))
        return self.page.of(sorted_frame(self.left(frames), self.order).where(test))


@dataclass(frozen=True)
class Sort(Operator):
    """Changes no row. With `partitions`, it sorts within so many partitions of the first key."""

    order: Order
    partitions: int = 0

    def sql(self, dialect: Dialect) -> str:
        text = f"SELECT a, b, c, s {self.from_left(dialect)}"
        if dialect.is_duckdb:
            return text
        if self.partitions:
            return f"{text} DISTRIBUTE BY {self.order[0].column}{order_by(self.order).replace('ORDER', 'SORT')}"
        return text + order_by(self.order)

    def frame(self, frames: Frames) -> Any:
        if self.partitions:
            parts = self.left(frames).repartition(self.partitions, self.order[0].column)
            return parts.sortWithinPartitions(*(key.expression() for key in self.order))
        return sorted_frame(self.left(frames), self.order)


SET_METHODS = {"UNION ALL": "union", "UNION": "union", "INTERSECT": "intersect", "INTERSECT ALL": "intersectAll", "EXCEPT": "subtract",
               "EXCEPT ALL": "exceptAll"}


@dataclass(frozen=True)
class SetOperation(Operator):
    kind: str

    def sql(self, dialect: Dialect) -> str:
        return f"SELECT {ALL} {self.from_left(dialect)} {self.kind} SELECT a, b, c, s FROM {self.inputs[1].source(dialect)} r"

    def frame(self, frames: Frames) -> Any:
        rows = getattr(self.left(frames), SET_METHODS[self.kind])(self.inputs[1].frame(frames))
        return rows.distinct() if self.kind == "UNION" else rows


@dataclass(frozen=True)
class Explode(Operator):
    """Puts the elements of an array into `column`, and their positions into `position`.

    The array has the `elements` of each row. With a `key` it has the first of them for each row of a group, and the other columns are maxima.
    """

    column: str
    elements: tuple[str, ...]
    key: str | None = None
    position: str | None = None
    is_outer: bool = False

    def arrays(self, dialect: Dialect) -> list[str]:
        """The columns with the array, which is called `items`."""
        first = self.elements[0]
        if not self.key:
            return [*UNCHANGED, f"{'list_value' if dialect.is_duckdb else 'array'}({', '.join(self.elements)}) AS items"]
        if dialect.is_duckdb:
            items = f"list_sort(list({first}) FILTER (WHERE {first} IS NOT NULL))"
        else:
            items = f"sort_array(collect_list({first}))" if self.position else f"collect_list({first})"
        return [*(f"max(l.{name}) AS {name}" for name in COLUMNS if name != self.key), f"{items} AS items"]

    def generator(self) -> str:
        return ("posexplode" if self.position else "explode") + ("_outer" if self.is_outer else "")

    def values(self, element: str, position: str) -> tuple[str, ...]:
        return with_value(self.position or "", f"CAST({position} AS BIGINT)", with_value(self.column, element))

    def sql(self, dialect: Dialect) -> str:
        arrays = f"{', '.join(self.arrays(dialect))} {self.from_left(dialect)}"
        arrays = f"SELECT l.{self.key}, {arrays} GROUP BY l.{self.key}" if self.key else f"SELECT {arrays}"
        if dialect.is_duckdb:
            items = "coalesce(items, [NULL])" if self.is_outer else "items"
            return f"{select(self.values(f'unnest({items})', 'unnest(range(len(items)))'))} FROM ({arrays}) l"
        names = "place, item" if self.position else "item"
        return f"{select(self.values('item', 'place'))} FROM ({arrays}) l LATERAL VIEW {self.generator()}(items) e AS {names}"

    def frame(self, frames: Frames) -> Any:
        columns = [frames.expr(text) for text in self.arrays(frames)]
        arrays = self.left(frames).groupBy(self.key).agg(*columns) if self.key else self.left(frames).select(*columns)
        names = ["place", "item"] if self.position else ["item"]
        rows = arrays.select(*COLUMNS, getattr(F, self.generator())("items").alias(*names))
        return frames.select(rows.alias("l"), self.values("item", "place"))

    def simpler(self) -> Iterator[Operator]:
        if self.position or self.is_outer:
            yield dataclasses.replace(self, position=None, is_outer=False)


@dataclass(frozen=True)
class Tagged(Operator):
    """Gives each row a new id and removes duplicates, which must keep every row."""

    call: str

    def sql(self, dialect: Dialect) -> str:
        if dialect.is_duckdb:
            return f"SELECT {ALL} {self.from_left(dialect)}"
        return f"SELECT {ALL} FROM (SELECT DISTINCT {ALL}, {self.call} AS id {self.from_left(dialect)}) l"

    def frame(self, frames: Frames) -> Any:
        return self.left(frames).withColumn("id", frames.expr(self.call)).distinct().drop("id")


@dataclass(frozen=True)
class Halves(Operator):
    """Splits the rows by a seeded random number and unites the parts, which must give each row once."""

    def sql(self, dialect: Dialect) -> str:
        rows = f"SELECT {ALL} {self.from_left(dialect)}"
        if dialect.is_duckdb:
            return rows
        return f"SELECT {ALL} FROM ({rows} WHERE rand(1) < 0.5 UNION ALL {rows} WHERE rand(1) >= 0.5) l"

    def frame(self, frames: Frames) -> Any:
        first, second = self.left(frames).randomSplit([1.0, 1.0], 1)
        return first.union(second)


@dataclass(frozen=True)
class Shared(Operator):
    """A common table expression. Equal ones in a query have one definition."""

    def sql(self, dialect: Dialect) -> str:
        return f"SELECT a, b, c, s FROM {self.source(dialect)} l"

    def source(self, dialect: Dialect) -> str:
        if dialect.is_duckdb:
            return self.inputs[0].source(dialect)
        text = self.inputs[0].sql(dialect)
        return dialect.common_tables.setdefault(text, f"common{len(dialect.common_tables)}")

    def frame(self, frames: Frames) -> Any:
        return self.inputs[0].frame(frames)


@dataclass(frozen=True)
class Cached(Operator):
    def sql(self, dialect: Dialect) -> str:
        return f"SELECT a, b, c, s FROM {self.source(dialect)} l"

    def source(self, dialect: Dialect) -> str:
        return dialect.cached(self.inputs[0])

    def frame(self, frames: Frames) -> Any:
        return frames.cache(self.inputs[0].frame(frames))
