"""Writes files of the golden corpus with random operations over collated strings (Spark 4.3) and over CHAR and VARCHAR (Spark 3.5)."""

from __future__ import annotations

import random

import corpus_files

LETTERS = [*"aAbBaAbB ,", "ä", "Ä", "ß", "İ", "i̇", "ı", "I", "Σ", "σ", "ς", "😀"]
COLLATIONS = {"b": "UTF8_BINARY", "l": "UTF8_LCASE", "br": "UTF8_BINARY_RTRIM", "lr": "UTF8_LCASE_RTRIM"}
COMPARISONS = ["=", "<>", "<", "<=", ">", ">=", "<=>"]
SET_OPERATIONS = ["UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"]

# In a template, {s} is a string, {p} a short one, {a} an array of strings, {n} a number and {c} a comparison.
STRINGS = [
    "upper({s})", "lower({s})", "initcap({s})", "substr({s}, {n})", "left({s}, {n})", "repeat({s}, 2)", "reverse({s})", "{s} || {p}",
    "concat_ws({p}, {s}, {s})", "lpad({s}, 6, {p})", "replace({s}, {p}, {p})", "translate({s}, {p}, '12')", "trim(BOTH {p} FROM {s})",
    "trim(LEADING {p} FROM {s})", "trim(TRAILING {p} FROM {s})", "btrim({s})", "substring_index({s}, {p}, {n})", "split_part({s}, {p}, {n})",
    "coalesce({s}, {s})", "nullif({s}, {s})", "greatest({s}, {s})", "least({s}, {s})", "if({s} {c} {s}, {s}, {p})", "elt(2, {s}, {s})",
    "CASE {s} WHEN {s} THEN {p} ELSE {s} END", "array_max({a})", "array_join({a}, {p})", "named_struct('x', {s}).x", "CAST({s} AS STRING)",
    "regexp_replace({s}, 'a|σ', {p})", "regexp_extract({s}, '(b+)')"]
ARRAYS = ["array({s}, {s}, {s})"] * 6 + [
    "array_distinct({a})", "sort_array({a})", "array_remove({a}, {s})", "array_union({a}, {a})", "array_except({a}, {a})",
    "array_intersect({a}, {a})", "split({s}, 'a')", "filter({a}, x -> x {c} {p})", "transform({a}, x -> x || {p})"]
OTHERS = [
    "{s} {c} {s}", "{s} {c} {s}", "{s} IN ({s}, {p}, {p})", "{s} BETWEEN {p} AND {s}", "contains({s}, {p})", "startswith({s}, {p})",
    "endswith({s}, {p})", "instr({s}, {p})", "locate({p}, {s}, {n})", "find_in_set({p}, {s})", "{s} LIKE 'i%'", "{s} LIKE '%Σ'",
    "{s} LIKE '%a_%'", "{s} RLIKE '^[a-b]'", "length({s})", "levenshtein({s}, {s})", "collation({s})", "array_contains({a}, {s})",
    "array_position({a}, {s})", "arrays_overlap({a}, {a})", "{a} {c} {a}", "struct({s}, id) {c} struct({s}, id)", "to_json(struct({s} AS x))"]
# {k} and {m} are keys, {u} the second table's, and shown() hides which of several equal values is returned.
QUERIES = [
    "SELECT shown(k), count(*), min(id) FROM (SELECT {k} k, id FROM t) GROUP BY k",
    "SELECT shown(k), id % 2 AS odd, count(*) FROM (SELECT {k} k, id FROM t) GROUP BY ROLLUP (k, id % 2)",
    "SELECT count(*), min(id) FROM t GROUP BY array({k}), struct({m})",
    "SELECT shown(k) FROM (SELECT DISTINCT {k} k FROM t)",
    "SELECT count(DISTINCT {k}), size(collect_list(DISTINCT {k})), (SELECT shown(min(k)) || shown(max(k)) FROM (SELECT {k} k FROM t)) AS x FROM t",
    "SELECT id, {k} FROM t ORDER BY 2 DESC, id",
    "SELECT id, rank() OVER (ORDER BY {k}) r, count(*) OVER (PARTITION BY {m}) n FROM t",
    "SELECT t.id, u.id FROM t FULL JOIN u ON {k} = {u}",
    "SELECT a.id, b.id FROM (SELECT {k} k, id FROM t) a JOIN (SELECT {u} k, id FROM u) b USING (k)",
    "SELECT id FROM t WHERE {k} IN (SELECT {u} FROM u)",
    "SELECT id, (SELECT count(*) FROM u WHERE {u} {c} {k}) n FROM t",
    "SELECT shown(k) FROM (SELECT {k} k FROM t {o} SELECT {u} FROM u)",
    "SELECT shown(x), count(*) FROM t LATERAL VIEW explode(array({k}, {m})) AS x GROUP BY x"]
# {x} is a column of the table t, of its copy u, and of its view v.
LENGTHS = [
    "SELECT id, {x} {c} {x} FROM t", "SELECT id, {x} {c} {p}, {p} {c} {x} FROM t", "SELECT id, {x} IN ({p}, {p}) FROM t",
    "SELECT id, {x} IN ({x}, {x}) FROM t", "SELECT id, {x} BETWEEN {p} AND {x} FROM t", "SELECT id FROM t WHERE {x} {c} {p}",
    "SELECT id, length({x}), {x} || '.', upper({x}) = upper({x}) FROM t", "SELECT id, CASE {x} WHEN {p} THEN 1 WHEN {x} THEN 2 END FROM t",
    "SELECT t.id, u.id FROM t JOIN u ON t.{x} = u.{x}", "SELECT id FROM (SELECT id, {x} AS d FROM v) WHERE d = {p}",
    "SELECT id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.{x} = t.{x} AND u.id <> t.id)",
    "SELECT {x}, count(*) FROM u GROUP BY 1 HAVING count(*) > 1",
    "SELECT id FROM t WHERE {x} IN (SELECT {x} FROM u)", "SELECT id, a2, s, m, a2 {c} a4, s.f = {p} FROM t",
    "INSERT INTO w VALUES ({p} || {p}, {p} || {p}, array({p} || {p}))", "SELECT c || '.', v || '.', a FROM w"]


class Cases(random.Random):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.column, self.letters = "l", LETTERS

    def literal(self, *lengths: int) -> str:
        return "'" + "".join(self.choices(self.letters, k=self.choice(lengths))) + "'"

    def value(self, *lengths: int) -> str:
        return "NULL" if self.random() < 0.1 else self.literal(*lengths)

    def string(self, depth: int) -> str:
        if depth > 0 and self.random() < 0.3:
            return f"({self.filled(self.choice(STRINGS), depth - 1)})"
        other = self.choice(list(COLLATIONS))
        return self.choice([f"{self.column}1", f"{self.column}2"] * 8 + [f"{other}1", f"b2 COLLATE {COLLATIONS[other]}", self.literal(1, 2)])

    def filled(self, template: str, depth: int = 1) -> str:
        parts = {
            "s": lambda: self.string(depth), "p": lambda: self.literal(0, 1, 1, 1, 2, 2), "n": lambda: str(self.choice([-2, -1, 1, 2])),
            "a": lambda: self.filled(self.choice(ARRAYS if depth > 0 else ARRAYS[:1]), depth - 1), "c": lambda: self.choice(COMPARISONS),
            "o": lambda: self.choice(SET_OPERATIONS), "x": lambda: self.choice(["c2", "c4", "v4", "p3", "text"])}
        first, *rest = template.split("{")
        return first + "".join(parts[part[0]]() + part[2:] for part in rest)

    def collated_view(self, name: str) -> str:
        rows = ", ".join(f"({row}, {self.value(0, 1, 1, 2, 2, 5)}, {self.value(1, 1, 2)})" for row in range(12))
        columns = ", ".join(f"CAST(s{n} AS STRING COLLATE {collation}) {column}{n}" for column, collation in COLLATIONS.items() for n in (1, 2))
        return f"%view {name} SELECT id, {columns} FROM VALUES {rows} AS v(id, s1, s2)\n"

    def collated(self) -> str:
        self.column = self.choice(["l", "l", "l", "lr", "br"])
        if self.random() < 0.75:
            return f"SELECT id, {self.filled(self.choice([*STRINGS, *ARRAYS[5:], *OTHERS]))} AS x FROM t"
        key = self.choice(["{0}" + self.column + "2", "left({0}" + self.column + "1, 1)", "{0}b2 COLLATE " + COLLATIONS[self.column]])
        query = self.choice(QUERIES)
        keys = {"{k}": key.format("" if "FROM u" not in query and "JOIN u" not in query else "t."), "{u}": key.format("u."), "{m}": f"{self.column}1"}
        for name, text in keys.items():
            query = query.replace(name, text)
        for shown in ("k", "x", "min(k)", "max(k)"):
            query = query.replace(f"shown({shown})", f"upper(rtrim(lower({shown})))")
        return self.filled(query)

    def tables(self) -> str:
        self.letters = [*"aab  ", "ä"]
        rows = ", ".join(f"({row}, {self.value(0, 1, 2)}, {self.value(1, 2, 4)}, {self.value(1, 2, 3)})" for row in range(10))
        return "".join(f"%sql {statement}\n" for statement in [
            "CREATE TABLE t (id INT, c2 CHAR(2), c4 CHAR(4), v4 VARCHAR(4), text STRING, a2 ARRAY<CHAR(2)>, a4 ARRAY<CHAR(4)>, "
            "s STRUCT<f: CHAR(3)>, m MAP<CHAR(2), CHAR(4)>, p3 CHAR(3)) USING parquet PARTITIONED BY (p3)",
            f"INSERT INTO t SELECT id, a, b, b, c, array(a), array(b), struct(c), map('k', b), c FROM VALUES {rows} AS v(id, a, b, c)",
            "CREATE TABLE u USING json AS SELECT id, c2, c4, v4, text, p3 FROM t", "CREATE VIEW v AS SELECT * FROM t",
            "CREATE TABLE w (c CHAR(3), v VARCHAR(3), a ARRAY<VARCHAR(3)>) USING parquet"])


def generate(seed: int, queries: int) -> dict[str, str]:
    cases, header = Cases(seed), f"# Written by tests/golden/random_strings.py, seed {seed}.\n"
    collated = cases.collated_view("t") + cases.collated_view("u") + "%modes ansi\n%queries\n"
    collated += "".join(f"{cases.collated()}\n" for _ in range(queries))
    lengths = f"%spark 3.5\n%sql CREATE DATABASE lengths_{seed}\n%sql USE lengths_{seed}\n" + cases.tables() + "%modes legacy\n%queries\n"
    lengths += "".join(f"{cases.filled(cases.choice(LENGTHS))}\n" for _ in range(queries // 4))
    return {f"collations_{seed}": header + collated, f"lengths_{seed}": header + lengths}


if __name__ == "__main__":
    corpus_files.write(__doc__, 4, 300, generate)
