#!/usr/bin/env python3
"""Writes random small queries as files of the golden corpus, one file for each seed.

Each file has its own tables with nulls, duplicates, NaN, infinities and both zeros; even seeds run in ANSI mode.

Every query has exactly one right answer: sums of the doubles are exact in any order, LIMIT and ROWS frames sort by all
columns, and no expression can fail.
"""

import itertools
import random
from typing import NamedTuple

import corpus_files

VALUES = {
    "INT": ["0", "1", "1", "2", "3", "-1", "5"],
    "BIGINT": ["0L", "1L", "2L", "-3L", "4000000000L"],
    "DOUBLE": ["0.0D", "double('-0.0')", "1.0D", "2.5D", "-1.5D", "double('NaN')", "double('inf')", "double('-inf')"],
    "DECIMAL(5,2)": ["0.00", "1.00", "2.50", "-1.25", "100.01"],
    "STRING": ["''", "'a'", "'a'", "'A'", "'b'", "'ab'", "'é'", "'more than 12 bytes'"],
    "BOOLEAN": ["true", "false"],
    "DATE": ["DATE'2024-02-28'", "DATE'2024-02-29'", "DATE'2024-03-01'", "DATE'1969-12-31'"],
}
TYPES = list(VALUES)
NUMBERS = TYPES[:4]
# The type of results that are selected and sorted, but not computed with.
OPAQUE = "OPAQUE"
JOINS = ["INNER", "LEFT", "RIGHT", "FULL", "LEFT SEMI", "LEFT ANTI"]
SET_OPERATIONS = ["UNION", "UNION ALL", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"]


class Value(NamedTuple):
    sql: str
    type: str


class Relation(NamedTuple):
    sql: str
    columns: list[Value]


def listed(values: list[Value]) -> str:
    return ", ".join(value.sql for value in values)


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.numbers = itertools.count()
        # Spark takes much longer for nested queries, so only every fifth file has many of them.
        self.nesting = 0.1 if seed % 5 else 0.4
        self.tables: list[Relation] = []

    def pick(self, *choices: str) -> str:
        return self.random.choice(choices)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, values: list[Value], least: int, most: int) -> list[Value]:
        return self.random.sample(values, min(len(values), self.random.randint(least, most)))

    def view(self, name: str, size: int) -> str:
        types = ["INT", "DOUBLE", *self.random.sample(TYPES, 2)]
        columns = [Value(column, kind) for column, kind in zip("kdxy", types)]  # noqa: B905
        self.tables.append(Relation(name, columns))
        rows: list[str] = []
        for _ in range(size):
            cells = (f"CAST({'NULL' if self.chance(0.2) else self.pick(*VALUES[kind])} AS {kind})" for kind in types)
            rows.append(self.pick(*rows) if rows and self.chance(0.25) else f"({', '.join(cells)})")
        # Spark needs no shuffle for a single partition, which makes recording faster.
        return f"%view {name} SELECT /*+ COALESCE(1) */ * FROM VALUES {', '.join(rows)} AS v({listed(columns)})"

    def scalar(self, columns: list[Value], kind: str, depth: int = 1) -> str:
        if depth == 0 or self.chance(0.6):
            own = [column.sql for column in columns if column.type == kind]
            return self.pick(*own) if own and self.chance(0.9) else self.pick(*VALUES[kind])
        if kind == "BOOLEAN":
            return self.condition(columns, depth - 1)
        a, b = (self.scalar(columns, kind, depth - 1) for _ in range(2))
        when = f"CASE WHEN {self.condition(columns, 0)} THEN {a}"
        forms = [f"coalesce({a}, {b})", f"nullif({a}, {b})", f"{when} END", f"{when} ELSE {b} END"]
        if kind in NUMBERS:
            forms += [f"({a} + {b})", f"({a} - {b})", f"({a} * 2)", f"abs({a})", f"(- {a})"]
        if kind == "STRING":
            forms += [f"upper({a})", f"concat({a}, {b})"]
        return self.pick(*forms)

    def value(self, columns: list[Value], types: list[str] = TYPES, depth: int = 1) -> Value:
        kind = self.pick(*([column.type for column in columns if column.type in types] or types))
        return Value(self.scalar(columns, kind, depth), kind)

    def condition(self, columns: list[Value], depth: int = 1) -> str:
        if depth and self.chance(0.35):
            a, b = (self.condition(columns, depth - 1) for _ in range(2))
            return self.pick(f"({a} AND {b})", f"({a} OR {b})", f"(NOT {a})")
        a, kind = self.value(columns, depth=depth)
        b, c = self.scalar([column for column in columns if column.sql != a], kind, 0), self.pick(*VALUES[kind])
        comparison, negation = self.pick("=", "<>", "<", "<=", ">", ">=", "<=>"), self.pick("", "NOT ")
        forms = [f"({a} {comparison} {b})"] * 3 + [f"({a} IS {negation}NULL)", f"({a} {negation}BETWEEN {b} AND {c})"]
        return self.pick(*forms, f"({a} {negation}IN ({b}, {self.pick(c, c, 'NULL')}))")

    def matching(self, left: list[Value], right: list[Value]) -> str:
        a, kind = self.value(left, depth=0)
        b, _ = self.value(right, NUMBERS if kind in NUMBERS and self.chance(0.3) else [kind])
        return f"{a} {self.pick('=', '=', '=', '=', '<=>', '<', '<>')} {b}"

    def aggregate(self, columns: list[Value], over: str = "") -> Value:
        (a, kind), (n, number) = self.value(columns), self.value(columns, NUMBERS)
        distinct = "DISTINCT " if not over and self.chance(0.2) else ""
        tail = over or (f" FILTER (WHERE {self.condition(columns, 0)})" if self.chance(0.15) else "")
        whole, condition = self.scalar(columns, "INT"), self.condition(columns, 0)
        discrete = self.value(columns, ["INT", "STRING", "DATE"]).sql
        common = [
            Value(f"count(*){tail}", "BIGINT"),
            Value(f"count({distinct}{a}){tail}", "BIGINT"),
            Value(f"{self.pick('min', 'max')}({a}){tail}", kind),
            Value(f"sum({distinct}{n}){tail}", "BIGINT" if number == "INT" else number),
            Value(f"avg({distinct}{n}){tail}", OPAQUE),
        ]
        rare = [
            Value(f"count({distinct}{a}, {n}){tail}", "BIGINT"),
            Value(f"count_if({condition}){tail}", "BIGINT"),
            Value(f"{self.pick('bool_and', 'bool_or')}({condition}){tail}", "BOOLEAN"),
            Value(f"{self.pick('bit_and', 'bit_or', 'bit_xor')}({whole}){tail}", "INT"),
            Value(f"{self.pick('min_by', 'max_by')}({a}, {a}){tail}", kind),
            Value(f"sort_array({self.pick('collect_list', 'collect_set')}({discrete}){tail})", OPAQUE),
            Value(f"float({self.pick('stddev', 'var_pop')}({distinct}{whole}){tail})", OPAQUE),
            Value(f"percentile({whole}, 0.25){tail}", "DOUBLE"),
        ]
        return self.random.choice(common if self.chance(0.7) else rare)

    def order(self, keys: list[Value]) -> str:
        directions = ["", "", " DESC", " NULLS LAST", " DESC NULLS FIRST"]
        return "ORDER BY " + ", ".join(key.sql + self.pick(*directions) for key in self.random.sample(keys, len(keys)))

    def frame(self, units: str) -> str:
        bounds = ["UNBOUNDED PRECEDING", "2 PRECEDING", "1 PRECEDING", "CURRENT ROW", "1 FOLLOWING", "2 FOLLOWING"]
        at = self.random.randrange(len(bounds))
        return f" {units} BETWEEN {bounds[at]} AND {self.pick(*bounds[max(at, 1) :], 'UNBOUNDED FOLLOWING')}"

    def window(self, columns: list[Value], by_rows: bool) -> Value:
        keys = self.some(columns, 0, 1)
        over = " OVER (" + (f"PARTITION BY {listed(keys)} " if keys else "")
        if by_rows:
            over += self.order(columns)
            (a, kind), nulls = self.value(columns), self.pick("", " IGNORE NULLS")
            framed = f"{over}{self.frame('ROWS')})"
            offset = self.pick("", ", 2", ", -1", f", 1, {a}")
            forms = [
                Value(f"{self.pick('row_number()', 'ntile(3)')}{over})", "INT"),
                Value(f"{self.pick('lag', 'lead')}({a}{offset}){'' if offset else nulls}{over})", kind),
                Value(f"{self.pick(f'first({a})', f'last({a})', f'nth_value({a}, 2)')}{nulls}{framed}", kind),
            ]
            return self.random.choice(forms) if self.chance(0.6) else self.aggregate(columns, framed)
        measures = [column for column in columns if column.type in [*NUMBERS, "DATE"]]
        if measures and self.chance(0.35):
            return self.aggregate(columns, f"{over}{self.order(self.some(measures, 1, 1))}{self.frame('RANGE')})")
        ordered = f"{over}{self.order(self.some(columns, 1, 2))})"
        forms = [
            Value(self.pick("rank()", "dense_rank()") + ordered, "INT"),
            Value(self.pick("percent_rank()", "cume_dist()") + ordered, OPAQUE),
        ]
        return self.random.choice([*forms, self.aggregate(columns, ordered), self.aggregate(columns, f"{over})")])

    def source(self, depth: int) -> Relation:
        """A table or a subquery under a new alias."""
        alias = f"r{next(self.numbers)}"
        if depth and self.chance(self.nesting):
            sql, columns = self.query(depth - 1)
            sql = f"({sql})"
        else:
            sql, columns = self.random.choice(self.tables)
        return Relation(f"{sql} {alias}", [Value(f"{alias}.{name}", kind) for name, kind in columns])

    def select(self, values: list[Value], source: Relation, tail: str = "", distinct: bool = False) -> Relation:
        items = ", ".join(f"{value.sql} c{i}" for i, value in enumerate(values))
        where = f" WHERE {self.condition(source.columns)}" if "WHERE" not in tail[:7] and self.chance(0.3) else ""
        sql = f"SELECT {'DISTINCT ' * distinct}{items} FROM {source.sql}{where}{tail}"
        return Relation(sql, [Value(f"c{i}", value.type) for i, value in enumerate(values)])

    def projected(self, depth: int) -> Relation:
        source = self.source(depth)
        values = [*self.some(source.columns, 0, 2), self.value(source.columns, depth=2)]
        sql, columns = self.select(values, source, distinct=self.chance(0.3))
        if self.chance(0.3):
            sql += f" {self.order(columns)} LIMIT {self.random.randint(0, 5)}{self.pick('', '', ' OFFSET 2')}"
        return Relation(sql, columns)

    def joined(self, depth: int) -> Relation:
        left, right, kind = self.source(depth), self.source(depth and depth - 1), self.pick(*JOINS)
        both = left.columns + right.columns
        columns = left.columns if kind.endswith(("SEMI", "ANTI")) else both
        criteria = f"ON {self.matching(left.columns, right.columns)}"
        if "(" not in left.sql + right.sql and self.chance(0.25):
            key = self.random.choice([Value("k", "INT"), Value("d", "DOUBLE")])
            criteria, columns = f"USING ({key.sql})", [key, *columns]
        elif self.chance(0.35):
            criteria += f" {self.pick('AND', 'AND', 'OR')} {self.condition(both, 0)}"
        source = Relation(f"{left.sql} {kind} JOIN {right.sql} {criteria}", columns)
        return self.select(self.some(columns, 2, 3), source)

    def grouped(self, depth: int) -> Relation:
        source = self.source(depth)
        keys = self.some(source.columns, 0, 2)
        values = keys + [self.aggregate(source.columns) for _ in range(self.random.randint(1, 2))]
        tail = f" GROUP BY {listed(keys)}" if keys else ""
        if keys and self.chance(0.2):
            sets = f"GROUPING SETS (({keys[0].sql}), ({listed(keys)}))"
            tail = " GROUP BY " + self.pick(f"ROLLUP({listed(keys)})", f"CUBE({listed(keys)})", sets)
            values.append(Value("grouping_id()", "BIGINT"))
        elif self.chance(0.2):
            tail += f" HAVING {self.condition([*keys, self.aggregate(source.columns)], 0)}"
        return self.select(values, source, tail)

    def windowed(self, depth: int) -> Relation:
        source = self.source(depth)
        values = [*self.some(source.columns, 1, 2), self.window(source.columns, self.chance(0.5))]
        if self.chance(0.25):
            values.append(self.window(source.columns, False))
        return self.select(values, source)

    def combined(self, depth: int) -> Relation:
        left, right = self.source(depth), self.source(0)
        first = [self.value(left.columns, depth=0) for _ in range(self.random.randint(1, 2))]
        second = [self.value(right.columns, ["INT", kind] if kind in NUMBERS else [kind]) for _, kind in first]
        sql, columns = self.select(first, left)
        return Relation(f"{sql} {self.pick(*SET_OPERATIONS)} {self.select(second, right).sql}", columns)

    def with_subquery(self, depth: int) -> Relation:
        outer, inner = self.source(depth), self.source(0)
        where = self.matching(outer.columns, inner.columns) if self.chance(0.6) else self.condition(inner.columns, 0)
        rest, values = f"FROM {inner.sql} WHERE {where})", self.some(outer.columns, 1, 2)
        if self.chance(0.3):
            a, kind = self.random.choice(inner.columns)
            sql, kind = self.random.choice([Value(f"max({a})", kind), Value(f"count({a})", "BIGINT")])
            return self.select([*values, Value(f"(SELECT {sql} {rest}", kind)], outer)
        (a, kind), negation = self.value(outer.columns, depth=0), self.pick("", "NOT ")
        member = f"{a} {negation}IN (SELECT {self.scalar(inner.columns, kind, 0)} {rest}"
        condition = self.pick(member, f"{negation}EXISTS (SELECT 1 {rest}")
        if self.chance(0.25):
            condition += f" OR {self.condition(outer.columns, 0)}"
        return self.select(values, outer, f" WHERE {condition}")

    def query(self, depth: int) -> Relation:
        shapes = [self.projected, self.joined, self.grouped, self.windowed, self.combined, self.with_subquery]
        return self.random.choices(shapes, [8, 4, 5, 5, 2, 1])[0](depth)

    def statement(self) -> str:
        self.numbers = itertools.count()
        sql, columns = self.query(2)
        order = f" {self.order(columns)}" if self.chance(0.15) else ""
        if not order and all(column.type != "DOUBLE" for column in columns):
            return sql
        # The two zeros are equal, so either may be the minimum or the first. Adding zero removes the sign.
        items = ", ".join(f"{name} + 0.0D {name}" if kind == "DOUBLE" else name for name, kind in columns)
        return f"SELECT {items} FROM ({sql}){order}"


def corpus(generator: Generator, script: str, seed: int, count: int) -> str:
    lines = [f"# Written by {script} with the seed {seed}.", "%set spark.sql.autoBroadcastJoinThreshold=-1"]
    lines += [generator.view(f"t{i}", size) for i, size in enumerate([3, 6, 9])]
    lines += [f"%modes {'legacy' if seed % 2 else 'ansi'}", "%queries"]
    statements: dict[str, None] = {}
    while len(statements) < count:
        statements[generator.statement()] = None
    return "\n".join([*lines, *statements, ""])


def files(seed: int, count: int) -> dict[str, str]:
    return {f"random_{seed:03}": corpus(Generator(seed), "random_queries.py", seed, count)}


if __name__ == "__main__":
    corpus_files.write(__doc__, 80, 250, files)
