"""The last operators of whole queries, whose results need not have all columns. See query_operators.py."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from query_operators import ALL, COLUMNS, Dialect, Frames, Operator, Order, Page, order_by, sorted_frame


@dataclass(frozen=True)
class Rows(Operator):
    """The keys of `order` are among the columns, and may leave ties."""

    columns: tuple[str, ...] = COLUMNS
    is_distinct: bool = False
    order: Order = ()
    page: Page = Page()

    def sql(self, dialect: Dialect) -> str:
        select = "SELECT DISTINCT" if self.is_distinct else "SELECT"
        return f"{select} {', '.join(self.columns)} {self.from_left(dialect)}{order_by(self.order)}{self.page.sql()}"

    def frame(self, frames: Frames) -> Any:
        rows = self.left(frames).select(*self.columns)
        return self.page.of(sorted_frame(rows.distinct() if self.is_distinct else rows, self.order))

    def simpler(self) -> Iterator[Operator]:
        if self.page != Page():
            yield dataclasses.replace(self, page=Page())
        elif self.order:
            yield dataclasses.replace(self, order=())
        if self.is_distinct:
            yield dataclasses.replace(self, is_distinct=False)
        for unwanted in self.columns if len(self.columns) > 1 else ():
            order = tuple(key for key in self.order if key.column != unwanted)
            if order or not self.order:
                yield dataclasses.replace(self, columns=tuple(name for name in self.columns if name != unwanted), order=order)


@dataclass(frozen=True)
class Totals(Operator):
    """An aggregation without keys."""

    calls: tuple[str, ...]

    def named_calls(self) -> list[str]:
        return [f"{call} AS total{number}" for number, call in enumerate(self.calls)]

    def sql(self, dialect: Dialect) -> str:
        return f"SELECT {', '.join(self.named_calls())} {self.from_left(dialect)}"

    def frame(self, frames: Frames) -> Any:
        return self.left(frames).agg(*map(frames.expr, self.named_calls()))

    def simpler(self) -> Iterator[Operator]:
        for index in range(len(self.calls)) if len(self.calls) > 1 else ():
            yield dataclasses.replace(self, calls=self.calls[:index] + self.calls[index + 1:])


WRITES = ("insert", "delete", "update", "merge", "merge new")


@dataclass(frozen=True)
class Write(Operator):
    """A statement with the first input as its source. It changes a copy of the second input, and `sql` selects the rows that this then has."""

    kind: str
    format: str
    key: str

    def source_rows(self, dialect: Dialect) -> str:
        rows = f"({dialect.query(self.inputs[0])})"
        if self.kind != "merge":
            return rows
        # A row of the target may have only one match.
        values = ", ".join(name if name == self.key else f"max(l.{name}) AS {name}" for name in COLUMNS)
        return f"(SELECT {values} FROM {rows} l GROUP BY {self.key})"

    def changed_column(self) -> str:
        return "b" if self.key == "c" else "c"

    def statement(self, dialect: Dialect, target: str) -> str:
        source = self.source_rows(dialect)
        is_listed = f"{self.key} IN (SELECT r.{self.key} FROM {source} r)"
        merge = f"MERGE INTO {target} l USING {source} r ON l.{self.key} = r.{self.key}"
        changed = self.changed_column()
        return {
            "insert": f"INSERT INTO {target} SELECT a, b, c, s FROM {source} r",
            "delete": f"DELETE FROM {target} WHERE {is_listed}",
            "update": f"UPDATE {target} SET {changed} = 99 WHERE {is_listed}",
            "merge": f"{merge} WHEN MATCHED THEN UPDATE SET {changed} = r.{changed} WHEN NOT MATCHED THEN INSERT *",
            "merge new": f"{merge} WHEN NOT MATCHED THEN INSERT *",
        }[self.kind]

    def sql(self, dialect: Dialect) -> str:
        source = self.source_rows(dialect)
        target = self.inputs[1].source(dialect)
        on = f"l.{self.key} = r.{self.key}"
        if self.kind == "insert":
            return f"SELECT {ALL} FROM {target} l UNION ALL SELECT a, b, c, s FROM {source} r"
        unmatched = f"SELECT {ALL} FROM {target} l ANTI JOIN {source} r ON {on}"
        if self.kind == "delete":
            return unmatched

        changed = f"l.{self.changed_column()}"
        if self.kind == "update":
            return f"{unmatched} UNION ALL SELECT {ALL.replace(changed, '99')} FROM {target} l SEMI JOIN {source} r ON {on}"
        new = f"SELECT r.a, r.b, r.c, r.s FROM {source} r ANTI JOIN {target} l ON {on}"
        if self.kind == "merge new":
            return f"SELECT {ALL} FROM {target} l UNION ALL {new}"
        updated = f"SELECT {ALL.replace(changed, f'r.{self.changed_column()}')} FROM {target} l JOIN {source} r ON {on}"
        return f"{unmatched} UNION ALL {updated} UNION ALL {new}"
