"""Runs one of Spark's test files."""

from __future__ import annotations

import contextlib
import pathlib
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from . import files, warehouse
from .files import Case
from .judging import DIFFERENCES, judge
from .session import Answer, Session

# Texts of plans, and functions and sources of the JVM.
SKIPPED = re.compile(r"(?is)^explain\b|^create\b.*\bfunction\b.*\bas\s+'|.*(myDoubleAvg|'DoubleAvg|DDLScanSource|temp_Data_Source_View)")
SET_UP = re.compile(r"""(?isx) ^(?:with\s.*?(?=insert\s))? (?:create|replace|alter|drop|insert|truncate|load|cache|declare|msck|analyze
    |set\s+var(?:iable)?)\s (?:\s*\b(?:or|replace|global|temp|temporary|external|table|view|function|database|schema|namespace|variable|if|not
    |exists|into|overwrite|repair|identifier)\b)* [\s('"]* ([\w.`]+)""")
QUERY = re.compile(r"(?is)[\s(]*(select|values|with)\b(?!.*\binsert\b)")
# The files of the folder postgreSQL call these functions, here with their result types.
FUNCTIONS: dict[str, tuple[Callable[..., Any], str]] = {
    "booleq": (lambda a, b: None if None in (a, b) else a == b, "boolean"),
    "boolne": (lambda a, b: None if None in (a, b) else a != b, "boolean"),
    "vol": (lambda text: text, "string"),
}


class Outcome(NamedTuple):
    """`cause` is the set-up statement that failed before."""

    case: Case
    kind: str
    answer: Answer | None = None
    cause: str | None = None

    def __str__(self) -> str:
        theirs = f"{self.case.schema}\n{self.case.output}"
        return f"{self.kind}\n{self.case.sql}\n-- Spark\n{theirs[:1000]}\n-- Andiron\n{str(self.answer)[:1000]}\n"


def without_comments(sql: str) -> str:
    return re.sub(r"(?s)^(\s|/\*.*?\*/|--[^\n]*)*", "", sql)


def left_out(cases: list[Case], step: int) -> set[int]:
    """The numbers of the queries that a sample of every `step`th skips. Other statements can change what follows, so they always run."""
    queries = [number for number, case in enumerate(cases, 1) if QUERY.match(without_comments(case.sql))]
    return set(queries) - set(queries[::step])


def run_case(session: Session, case: Case, broken: dict[str, str]) -> Outcome:
    """`broken` has the statements that failed to set something up, by its name or by "=" and a setting."""
    bare = without_comments(case.sql)
    if SKIPPED.match(bare):
        return Outcome(case, "skipped")
    answer = session.run(case.sql)
    kind, words = judge(case, answer), set(re.findall(r"\w+", case.sql.lower()))

    named, setting = SET_UP.match(bare), re.match(r"(?i)(?:re)?set\s+(time zone|[\w.]+)|use\b", bare)
    subject = named[1].replace("`", "").split(".")[-1].lower() if named else f"={setting[1] or 'use'}" if setting else ""
    if not answer.error and not case.fails and (setting or re.match(r"(?i)create|drop|declare", bare)):
        broken.pop(subject, None)
    cause = next((sql for key, sql in reversed(broken.items()) if key in words or key[0] == "=" and not setting), None)
    if subject and bool(answer.error) != case.fails:
        for key in [subject, *re.findall(r"rename to (\w+)", bare.lower())]:
            broken.setdefault(key, cause or case.sql)
    return Outcome(case, "after failed set-up", answer, cause) if cause and kind in DIFFERENCES else Outcome(case, kind, answer)


def run_file(remote: str, name: str, scratch: pathlib.Path, step: int = 1) -> dict[int, Outcome]:
    """By the statement's number, from 1. The server loses its databases, tables and views."""
    cases, broken = files.cases(name, scratch), {}
    skipped = left_out(cases, step)
    warehouse.prepare(remote)
    with contextlib.closing(Session(remote)) as session:
        for key, value in files.settings(name).items():
            if session.run(f"SET {key}={value}").error:
                broken["interval" if key == "spark.sql.legacy.interval.enabled" else f"={key}"] = f"SET {key}={value}"
        for function, (body, result) in FUNCTIONS.items():
            if name.startswith("postgreSQL") and any(f"{function}(" in case.sql for number, case in enumerate(cases, 1) if number not in skipped):
                session.spark.udf.register(function, body, result)
        return {number: run_case(session, case, broken) for number, case in enumerate(cases, 1) if number not in skipped}
