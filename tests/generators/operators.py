"""Expressions without parentheses, whose values depend on the precedence and the associativity of their operators. Spark 4.3 answers.

A case has 25 expressions over one table. Most are well typed; the last four have any operators between any operands.
The answer has the type and the values of each, or its error class.
"""

from __future__ import annotations

import pathlib
import random
from collections.abc import Callable
from typing import Any

from harness import Difference, error_class

CASES, SAMPLE = 200, range(10)
SPARK_SETTINGS = {"spark.sql.codegen.wholeStage": "false", "spark.sql.codegen.factoryMode": "NO_CODEGEN"}

TABLE = """VALUES
    (7, 2, 3, true, false, '1', '12', array(1, 2, 3), named_struct('n', 5)),
    (-5, 3, 1, false, true, '21', '2', array(4, 0, -1), named_struct('n', -2)),
    (1, 1, 2, true, true, '3', '3', array(2, 2, 2), named_struct('n', 1)),
    (2, 6, -4, false, false, '10', '1', array(3, 1, 7), named_struct('n', 3)),
    (NULL, 4, 4, NULL, false, NULL, '4', NULL, NULL),
    (3, NULL, 5, true, NULL, '5', NULL, array(NULL, 1, 2), named_struct('n', NULL)) t(a, b, c, p, q, s, u, list, pair)"""
INTEGERS = [*"aabbcc1235", "-1", "2L", "list[1]", "list[3 - 2 & 1]", "pair.n", "s::int", "b::string::int", "NULL::int"]
INTEGRAL = ["+", "-", "*", "%", "DIV", "&", "|", "^", "<<", ">>", ">>>"]
COMPARISONS = ["=", "==", "<>", "!=", "<", "<=", ">", ">=", "<=>", "!<", "!>"]
FAILURES_OF_ROWS = ["DIVIDE_BY_ZERO", "REMAINDER_BY_ZERO", "CAST_INVALID_INPUT"]
TESTS = ["IS NULL", "IS NOT NULL", "IS TRUE", "IS NOT TRUE", "IS FALSE", "IS NOT FALSE", "IS UNKNOWN", "IS NOT UNKNOWN"]


class Expressions:
    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.cases_left = 0

    def one_of(self, *texts: str) -> str:
        return self.rng.choice(texts)

    def chain(self, operand: Callable[[], str], operators: list[str], most: int) -> str:
        return operand() + "".join(f" {self.one_of(*operators)} {operand()}" for _ in range(self.rng.randint(0, most)))

    def operand(self, result: Callable[[], str], *plain: str) -> str:
        """One of `plain`, or a CASE with branches from `result`."""
        if not self.cases_left or self.rng.random() > 0.08:
            return self.one_of(*plain)
        self.cases_left -= 1
        head = self.one_of(f"WHEN {self.condition()}", f"{self.integer()} WHEN {self.integer()}")
        return f"CASE {head} THEN {result()}{self.one_of('', f' ELSE {result()}')} END"

    def signed(self) -> str:
        operand = self.operand(self.integer, *INTEGERS)
        return self.one_of(*[""] * 12, "- ", "+ ", "~ ", "- ~ ", "~ - ") + operand

    def integer(self) -> str:
        return self.chain(self.signed, INTEGRAL, 3)

    def number(self) -> str:
        return self.chain(lambda: self.one_of(self.signed(), self.signed(), "2D", "-0.5D", "1.5"), ["+", "-", "*", "/", "%"], 3)

    def text(self) -> str:
        first = self.operand(self.text, "s", "u", "'1'", "'1' '2'", "-1::string", "a + b", "c::string")
        return first + "".join(f" || {self.one_of('s', 'u', 'b', 'b * c', '- c', 'c DIV 2', 'NULL')}" for _ in range(self.rng.randint(0, 2)))

    def truth(self) -> str:
        """A boolean with no predicate or logical operator outside a CASE."""
        def flag() -> str:
            return self.operand(self.condition, *"pppqqq", "true", "false", "NULL", "a::boolean")

        side = self.rng.choice([self.integer, self.integer, self.number, self.text])
        first = self.one_of(flag(), f"{side()} {self.one_of(*COMPARISONS)} {side()}")
        return first + self.one_of("", "", "", f" {self.one_of(*COMPARISONS)} {flag()}")

    def predicate(self) -> str:
        side, negation = self.rng.choice([self.integer, self.number, self.text, self.truth, self.truth]), self.one_of("", "", "NOT ")
        pattern = self.one_of("u", "u || '%'", "'%' || b", "'_' || b * c", "'1%'")
        return self.one_of(*["", "", "", "", "NOT ", "NOT ", "NOT NOT ", "! "]) + self.one_of(
            self.truth(), self.truth(), f"{self.truth()} {self.one_of(*TESTS)}", f"{side()} IS {negation}NULL",
            f"{side()} IS {negation}DISTINCT FROM {side()}", f"{side()} {negation}BETWEEN {side()} AND {side()}",
            f"{side()} {negation}IN ({side()}, {side()})",
            f"{self.text()} {negation}" + self.one_of(f"LIKE {pattern}", f"ILIKE {pattern} ESCAPE '#'", "RLIKE '^' || u", f"LIKE ANY ({pattern}, s)"))

    def condition(self) -> str:
        return self.chain(self.predicate, ["AND", "OR"], 2)

    def typed(self) -> str:
        self.cases_left = 2
        return self.rng.choice([self.condition] * 5 + [self.integer, self.integer, self.number, self.text, self.truth])()

    def untyped(self) -> str:
        def operand() -> str:
            prefix, suffix = self.one_of(*[""] * 12, "NOT ", "- ", "~ "), self.one_of(*[""] * 20, *TESTS, "::int", "::string", "IN (1, NULL)")
            return f"{prefix}{self.one_of(*'abcpqs12', 'NULL', 'true')} {suffix}".strip()

        words = ["AND", "OR", "AND", "OR", "||", "||", "/", "LIKE", "IS DISTINCT FROM", "IS NOT DISTINCT FROM", "BETWEEN 1 AND", "NOT BETWEEN b AND"]
        return f"{operand()} {self.one_of(*words)} {self.chain(operand, INTEGRAL + COMPARISONS[::2] + words, 2)}"


def generate(seed: int) -> dict[str, Any]:
    expressions = Expressions(seed)
    return {"ansi": seed % 5 == 4, "typed": [expressions.typed() for _ in range(21)], "untyped": [expressions.untyped() for _ in range(4)]}


def evaluated(spark: Any, expressions: list[str]) -> list[Any]:
    """Asks for all at once, and for each half if that fails."""
    try:
        frame = spark.sql(f"SELECT {', '.join(f'{text} AS c{index}' for index, text in enumerate(expressions))} FROM {TABLE}")
        rows = frame.collect()
    except Exception as error:
        half = len(expressions) // 2
        return evaluated(spark, expressions[:half]) + evaluated(spark, expressions[half:]) if half else [error_class(error)]
    return [[field.dataType.simpleString(), *(str(row[index]) for row in rows)] for index, field in enumerate(frame.schema.fields)]


def run(spark: Any, case: dict[str, Any], folder: pathlib.Path) -> list[Any]:
    spark.conf.set("spark.sql.ansi.enabled", str(case["ansi"]).lower())
    return [answer for batch in [case["typed"], *([text] for text in case["untyped"])] for answer in evaluated(spark, batch)]


def known_reason(text: str, theirs: Any, ours: Any) -> str | None:
    if theirs in ("PARSE_SYNTAX_ERROR", "INVALID_IDENTIFIER"):
        return "a predicate or NOT as an operand, which Spark cannot parse"
    if theirs in FAILURES_OF_ROWS and ours in FAILURES_OF_ROWS:
        return "another of two failing operands is evaluated first"
    if theirs in FAILURES_OF_ROWS and isinstance(ours, list) and "BETWEEN" in text:
        return "Spark evaluates the operand of BETWEEN although an earlier condition decides"
    return None


def difference(case: dict[str, Any], expected: list[Any], actual: list[Any]) -> Difference | None:
    found = [Difference(f"ANSI {case['ansi']}: {text}\n    Spark {theirs}, Andiron {ours}", known_reason(text, theirs, ours))
             for text, theirs, ours in zip(case["typed"] + case["untyped"], expected, actual, strict=True) if theirs != ours]
    unexplained = [difference.text for difference in found if not difference.reason]
    return Difference("\n  ".join(unexplained)) if unexplained else next(iter(found), None)
