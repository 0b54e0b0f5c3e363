"""Random expressions, orders and frames for whole queries. See whole_queries.py."""

from __future__ import annotations

import random
from typing import TypeVar

from query_operators import COLUMNS, KEY, NUMBERS, Bounds, Order, Page, SortKey
from query_tables import Dataset

T = TypeVar("T")

CONDITIONS = ("equal", "equal", "compare", "columns", "null", "list", "lists", "key", "between", "bounds", "logic", "logic")
FUNCTIONS = ("count", "sum", "min", "max", "count distinct", "sum distinct")
# Around a column. The result is that column, because a query has one time, also in a lambda.
LAMBDA_START = "transform(array(current_timestamp()), t -> IF(t = current_timestamp(), "
LAMBDA_END = ", NULL) /* lambda */)[0]"


class Expressions(random.Random):
    """The choices of one query.

    A query has habits: a key, an order, and a few kinds of conditions and of functions. Rules of the optimizer apply where neighbouring
    operators agree in these, which independent choices would seldom do.
    """

    def choose_habits(self, dataset: Dataset) -> None:
        self.dataset = dataset
        self.is_large = dataset.is_large
        self.key = self.one("a", "a", "b", "c", "c")
        self.habit_share = 0.7
        self.plain_share = self.one(0.5, 0.8, 1.0)
        self.conditions = self.one(CONDITIONS, CONDITIONS, ("equal",), self.sample(CONDITIONS[:-2], 2))
        self.functions = self.one(FUNCTIONS, FUNCTIONS, ("min", "max"), ("min", "max"), ("count", "sum"))
        self.usual_partition = self.one((), (), (self.key,))
        others = [name for name in COLUMNS if name != self.key]
        self.usual_order = tuple(map(self.sort_key, [self.key, *self.sample(others, 3)]))
        self.measure = self.choice([name for name in NUMBERS if name != self.key])

    def one(self, *choices: T) -> T:
        return self.choice(choices)

    def chance(self, share: float) -> bool:
        return self.random() < share

    def name(self) -> str:
        return self.key if self.chance(0.4) else self.choice(NUMBERS)

    def column(self, side: str = "l") -> str:
        return f"{side}.{self.name()}"

    def target(self) -> str:
        """The column for a computed value."""
        return self.measure if self.chance(self.habit_share) else self.choice(NUMBERS)

    def keys(self, count: int) -> tuple[str, ...]:
        names = self.sample(COLUMNS, count)
        if names and self.key not in names and self.chance(self.habit_share):
            names[0] = self.key
        return tuple(names)

    def number(self) -> int:
        return self.randrange(4000) if self.is_large and self.chance(0.3) else self.randrange(5)

    def comparison(self) -> str:
        return self.one("=", "<", "<=", ">", ">=", "<>")

    def value(self, side: str = "l") -> str:
        return self.column(side) if self.chance(self.plain_share) else self.computed(side)

    def computed(self, side: str = "l") -> str:
        first = self.column(side)
        second = self.column(side)
        number = self.number()
        constant = "NULL" if self.chance(0.3) else number
        if self.chance(0.15):
            return f"CAST({self.condition(side)} AS BIGINT)"
        if self.chance(0.1):
            return f"CASE WHEN {self.condition(side)} THEN {first}{self.one('', ' ELSE 0')} END"
        return self.one(f"({first} + {second})", f"({number} - {first})", f"({first} * 2)", f"({first} % 3)", f"(- {first})", f"abs({first})",
                        f"coalesce({first}, {number})", f"coalesce({first}, {second})", f"nullif({first}, {number})", f"CAST({constant} AS BIGINT)")

    def in_list(self, column: str) -> str:
        items = [str(number) for number in self.sample(range(7), self.one(1, 2, 2, 3, 5))]
        if self.chance(0.1):
            items.append("NULL")
        return f"{column} {self.one('', 'NOT ')}IN ({', '.join(items)})"

    def condition(self, side: str = "l", depth: int = 0) -> str:
        kind = self.choice(self.conditions)
        column = self.column(side)
        negation = self.one("", "NOT ")
        connective = self.one("AND", "OR")
        if kind == "logic" and depth < 3:
            return f"({self.one('', '', 'NOT ')}({self.condition(side, depth + 1)} {connective} {self.condition(side, depth + 1)}))"
        texts = {
            "compare": f"{column} {self.comparison()} {self.number()}",
            "columns": f"{column} {self.comparison()} {self.column(side)}",
            "null": f"{self.one(column, column, f'{side}.s')} IS {negation}NULL",
            "list": self.in_list(column),
            "lists": f"{self.in_list(column)} {connective} {self.in_list(column)}",
            "key": f"{side}.s {self.comparison()} {KEY}",
            "bounds": f"{column} {self.comparison()} {self.value(side)} {connective} {column} {self.comparison()} {self.number()}",
            "between": f"{column} {negation}BETWEEN 1 AND {self.number() + 1}",
        }
        return f"({texts.get(kind, f'{column} = {self.randrange(4)}')})"

    def pair(self, comparison: str) -> str:
        if self.chance(0.2):
            return f"(l.s {comparison} r.s)"
        return f"({self.value('l')} {comparison} {self.value('r')})"

    def equal_keys(self) -> str:
        comparison = "IS NOT DISTINCT FROM" if self.chance(0.1) else "="
        # The other columns have few values, so large inputs would have too many pairs.
        if self.is_large:
            return f"(l.{self.one('a', 'c')} {comparison} r.{self.one('a', 'c')})"
        return f"(l.{self.key} {comparison} r.{self.key})" if self.chance(0.6) else self.pair(comparison)

    def link(self) -> tuple[str, ...]:
        """The conditions of a join."""
        if not self.is_large and self.chance(0.1):
            return self.one((self.pair(">="), self.pair("<")), (f"({self.pair('=')} OR {self.pair('=')})",))
        if not self.is_large and self.chance(0.08):
            call = self.one("abs({})", "coalesce({}, 0)", "greatest({}, 1)")
            return tuple(f"({call.format(self.column('l'))} = {call.format(self.column('r'))})" for _ in range(2))
        if self.chance(0.3):
            # DuckDB tests all pairs if an outer join has a condition of its left side alone.
            side = "r" if self.is_large else self.one("l", "r")
            return self.equal_keys(), self.one(self.pair(self.comparison()), self.pair("="), self.condition(side))
        return (self.equal_keys(),)

    def call(self, side: str = "l", may_be_distinct: bool = True) -> str:
        """An aggregate function whose result is a BIGINT."""
        function, _, distinct = self.choice(self.functions).partition(" ")
        argument = self.computed(side) if self.chance(max(0.1, 1 - self.plain_share)) else f"{side}.{self.choice(NUMBERS)}"
        if distinct and may_be_distinct:
            argument = f"DISTINCT {side}.s" if function == "count" and self.chance(0.3) else f"DISTINCT {argument}"
        elif function == "count" and self.chance(0.5):
            argument = "*"
        condition = f" FILTER (WHERE {self.condition(side)})" if self.chance(0.08) else ""
        return f"{function}({argument}){condition}"

    def sort_key(self, column: str) -> SortKey:
        is_descending = self.chance(0.4)
        return SortKey(column, is_descending, nulls_first=is_descending == self.chance(0.2))

    def order(self, columns: tuple[str, ...] = COLUMNS) -> Order:
        length = self.one(1, 1, 1, 2, 2, 4)
        if self.chance(self.habit_share):
            return tuple(key for key in self.usual_order if key.column in columns)[:length]
        return tuple(map(self.sort_key, self.sample(columns, len(columns))))[:length]

    def page(self) -> Page:
        count = self.one(1, 2, 3, 3, 5, 12)
        if self.is_large and self.chance(0.5):
            count = self.one(100, 1500, 9000, 20_000)
        return self.one(Page(count), Page(count), Page(count), Page(count, self.one(1, 3, 4)), Page(None, self.one(2, count)))

    def row_bounds(self) -> Bounds:
        return Bounds("ROWS", *self.one((None, 0), (-2, 0), (-1, 1), (0, 1), (0, 2), (1, 3), (-3, -1), (None, 1), (None, None), (0, None)))

    def range_bounds(self) -> Bounds:
        return Bounds("RANGE", *self.one((-2, 0), (-1, 1), (0, 2), (0, 0), (None, 1), (0, None)))
