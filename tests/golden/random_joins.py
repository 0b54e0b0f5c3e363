#!/usr/bin/env python3
"""Writes random queries with up to six joins, and with subqueries of every kind, as files of the golden corpus.

The tables and expressions are those of random_queries.py. The only error is that of a scalar subquery with several rows.
"""

import corpus_files
from random_queries import JOINS, OPAQUE, SET_OPERATIONS, Generator, Relation, Value, corpus, listed


class Joins(Generator):
    def link(self, left: list[Value], right: list[Value]) -> str:
        """Compares two columns, so that many rows have a match."""
        pairs = [(a.sql, b.sql) for a in left for b in right if a.type == b.type != OPAQUE]
        if not pairs or self.chance(0.15):
            return self.matching(left, right)
        a, b = self.random.sample(self.random.choice(pairs), 2)
        return f"{a} {self.pick(*['='] * 9, '<=>', '<=>', '<', '>=', '<>')} {b}"

    def criteria(self, left: list[Value], right: list[Value]) -> str:
        first, second = self.link(left, right), self.link(left, right)
        a, b, other = (self.condition(columns, 0) for columns in (right, right, left + right))
        rare = [f"({first} OR {second})", f"({first} AND {a} OR {first} AND {b})", f"{first} AND {other}"]
        return self.pick(*[first] * 8, f"{first} AND {second}", f"{a} AND {first}", *rare)

    def aliased(self, query: Relation) -> Relation:
        alias = f"r{next(self.numbers)}"
        return Relation(f"({query.sql}) {alias}", [Value(f"{alias}.{name}", kind) for name, kind in query.columns])

    def table(self) -> Relation:
        source = self.source(0)
        keys = source.columns[: self.random.randint(1, 2)]
        grouped = self.select([*keys, Value("count(*)", "BIGINT")], source, f" GROUP BY {listed(keys)}")
        computed = self.select([*keys, self.value(source.columns)], source, distinct=self.chance(0.3))
        return source if self.chance(0.8) else self.aliased(self.random.choice([grouped, computed]))

    def tree(self, joins: int) -> Relation:
        if not joins:
            return self.table()
        nested = self.random.randrange(joins) if self.chance(0.2) else 0
        left, right = self.tree(joins - 1 - nested), self.tree(nested)
        kind, side = self.pick(*JOINS, "LEFT", *["INNER"] * 5), f"({right.sql})" if nested else right.sql
        columns = left.columns if kind.endswith(("SEMI", "ANTI")) else left.columns + right.columns
        return Relation(f"{left.sql} {kind} JOIN {side} ON {self.criteria(left.columns, right.columns)}", columns)

    def from_clause(self, joins: int) -> tuple[Relation, list[str]]:
        """Joined tables, and the conditions that they need in WHERE."""
        if self.chance(0.65):
            return self.tree(joins), []
        tables = [self.table() for _ in range(joins + 1)]
        links = [self.criteria(self.random.choice(tables[:at]).columns, tables[at].columns) for at in range(1, joins + 1)]
        self.random.shuffle(tables)
        return Relation(", ".join(table.sql for table in tables), [c for table in tables for c in table.columns]), links

    def where(self, conditions: list[str]) -> str:
        return " WHERE " + " AND ".join(self.random.sample(conditions, len(conditions))) if conditions else ""

    def query(self, depth: int) -> Relation:
        source, links = self.from_clause(self.random.randint(2, 6))
        values, where = self.some(source.columns, 1, 3), self.where(links)
        if self.chance(0.7):
            return self.select([*values, Value("count(*)", "BIGINT")], source, f"{where} GROUP BY {listed(values)}")
        return self.select(values, source, where, distinct=self.chance(0.5))


class Subqueries(Joins):
    def body(self, outer: list[Value], depth: int) -> tuple[Relation, str]:
        """The FROM and WHERE clauses of a subquery."""
        if depth and self.chance(0.12):
            return self.aliased(self.rows(outer, ["INT", "DOUBLE"], 0)), ""
        source, conditions = self.from_clause(int(self.chance(0.2)))
        if self.chance(0.85):
            conditions.append(self.criteria(outer, source.columns))
        if depth and self.chance(0.2):
            conditions.append(self.test(source.columns, depth - 1))
        return source, self.where(conditions)

    def rows(self, outer: list[Value], types: list[str], depth: int) -> Relation:
        """A subquery with columns of these types."""
        source, where = self.body(outer, depth)
        values = [self.value(source.columns, [kind]) for kind in types]
        extremes = [Value(f"{self.pick('min', 'max')}({sql})", kind) for sql, kind in values]
        key = self.random.choice(source.columns).sql
        shape = self.pick(*["plain"] * 6, "groups", "total", "window", "limit", "set")

        if shape in ("groups", "total"):
            groups = f" GROUP BY {key}" if shape == "groups" else ""
            return self.select(extremes, source, where + groups + self.having())
        if shape == "window":
            return self.select([Value(f"{sql} OVER (PARTITION BY {key})", kind) for sql, kind in extremes], source, where)
        sql, columns = self.select(values, source, where, distinct=self.chance(0.15))
        if shape == "limit":
            sql += f" {self.order(columns)} LIMIT {self.random.randint(1, 3)}{self.pick('', '', ' OFFSET 1')}"
        if shape == "set":
            sql += f" {self.pick(*SET_OPERATIONS)} ({self.rows(outer, types, 0).sql})"
        return Relation(sql, columns)

    def having(self) -> str:
        return self.pick("", "", "", f" HAVING count(*) {self.pick('= 0', '< 2', '> 0', '> 1')}")

    def single(self, outer: list[Value], depth: int) -> Value:
        """A scalar subquery with at most one row."""
        source, where = self.body(outer, depth)
        if self.chance(0.2):
            sql, columns = self.select([self.value(source.columns)], source, where)
            return Value(f"({sql} {self.order(columns)} LIMIT 1)", columns[0].type)
        value = self.aggregate(source.columns)
        if value.type != OPAQUE and self.chance(0.3):
            value = Value(f"coalesce({value.sql}, {self.scalar([], value.type, 0)})", value.type)
        return Value(f"({self.select([value], source, where + self.having()).sql})", value.type)

    def test(self, outer: list[Value], depth: int) -> str:
        """A condition with a subquery. Spark's IN is false where it should be null, so nothing may tell them apart."""
        values, negation = self.some(outer, 1, 1 + self.chance(0.3)), self.pick("", "NOT ")
        rows, (value, kind) = self.rows(outer, [kind for _, kind in values], depth).sql, self.single(outer, depth)
        compared = f"IS {negation}NULL"
        if kind != OPAQUE:
            compared = f"{self.pick('=', '<', '>=', '<>', '<=>')} {self.scalar(outer, kind, 0)}"
        test = self.pick(f"{negation}EXISTS ({rows})", f"({listed(values)}) {negation}IN ({rows})", f"{value} {compared}")
        return f"({test} OR {self.pick(self.condition(outer, 0), self.test(outer, 0))})" if self.chance(0.2) else test

    def in_where(self, depth: int) -> Relation:
        source, links = self.from_clause(self.random.choice([0, 0, 0, 1, 2]))
        tests = [self.test(source.columns, depth) for _ in range(1 + self.chance(0.2))]
        others = [self.condition(source.columns)] * self.chance(0.2)
        return self.select(self.some(source.columns, 2, 3), source, self.where(links + tests + others))

    def in_select(self, depth: int) -> Relation:
        source = self.table()
        value = self.single(source.columns, depth)
        if self.chance(0.3):
            value = Value(f"if({self.test(source.columns, depth)}, 1, 0)", "INT")
        elif self.chance(0.2):
            value = Value(f"({self.rows(source.columns, ['INT'], 0).sql})", "INT")
        if self.chance(0.1):
            return self.select([Value(f"count({value.sql})", "BIGINT")], source)
        return self.select([*self.some(source.columns, 1, 2), value], source)

    def in_having(self, depth: int) -> Relation:
        source = self.source(0)
        keys = source.columns[: self.random.randint(1, 2)]
        # Spark finds the outer columns only in the select list, and only without an alias.
        sql = f"SELECT {listed(keys)}, count(*) n FROM {source.sql} GROUP BY {listed(keys)} HAVING {self.test(keys, depth)}"
        return Relation(sql, [*(Value(key.sql.partition(".")[2], key.type) for key in keys), Value("n", "BIGINT")])

    def in_join(self, depth: int) -> Relation:
        left, right, kind = self.table(), self.table(), self.pick(*JOINS)
        outer, negation = self.random.choice([left, right]).columns, self.pick("", "NOT ")
        test = f"{self.pick(f'{negation}EXISTS', f'{outer[0].sql} IN')} ({self.rows(outer, ['INT'], depth - 1).sql})"
        columns = left.columns if kind.endswith(("SEMI", "ANTI")) else left.columns + right.columns
        sql = f"{left.sql} {kind} JOIN {right.sql} ON {self.link(left.columns, right.columns)} AND {test}"
        return self.select(self.some(columns, 2, 3), Relation(sql, columns))

    def lateral(self, depth: int) -> Relation:
        left = self.tree(int(self.chance(0.2)))
        source, where = self.body(left.columns, depth)
        computed = self.select([self.value(left.columns + source.columns, depth=2), source.columns[0]], source, where)
        total = self.select([Value("count(*)", "BIGINT"), self.aggregate(source.columns)], source, where + self.having())
        right = self.aliased(self.random.choice([computed, total, self.rows(left.columns, ["INT", "DOUBLE"], depth)]))
        on = self.pick("", "", f" ON {self.link(left.columns, right.columns)}")
        both = Relation(f"{left.sql} {self.pick('INNER', 'LEFT')} JOIN LATERAL {right.sql}{on}", left.columns + right.columns)
        return self.select([*self.some(left.columns, 1, 2), *right.columns], both)

    def query(self, depth: int) -> Relation:
        shapes = [self.in_where, self.in_select, self.in_having, self.in_join, self.lateral]
        return self.random.choices(shapes, [8, 5, 1, 1, 3])[0](depth)


def files(seed: int, count: int) -> dict[str, str]:
    kinds = {"joins": (Joins, count // 3), "subqueries": (Subqueries, count - count // 3)}
    return {f"{name}_{seed:03}": corpus(kind(seed), "random_joins.py", seed, size) for name, (kind, size) in kinds.items()}


if __name__ == "__main__":
    corpus_files.write(__doc__, 134, 150, files)
