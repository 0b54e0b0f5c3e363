"""Compares an answer with the one that Spark has recorded."""

from __future__ import annotations

import re

from .files import Case
from .printing import schema_text, type_text
from .session import CRASH, Answer

# "both fail": with the same error class, or Spark's error has no lasting class.
PASSES = ["same", "both fail"]
DIFFERENCES = ["wrong value", "wrong type", "wrong name", "other description", "refused", "accepted", "other error class"]
FAILURES = [*DIFFERENCES, CRASH, "after failed set-up"]
UNSTABLE_LINES = re.compile(r"(Location|Created By|Created Time|Last Access|Owner|Partition Statistics)\b.*")


def cells(output: str, types: list[str]) -> list[list[str]]:
    """The lines that are not empty, without what differs between runs and without the last digits of floating-point numbers."""

    def rounded(cell: str, type_name: str) -> str:
        digits = 6 if "float" in type_name else 12 if "double" in type_name else None
        return re.sub(r"\d+\.\d+(E-?\d+)?", lambda number: f"{float(number[0]):.{digits - 1}e}", cell) if digits else cell

    rows = []
    for line in output.rstrip().split("\n"):
        parts = UNSTABLE_LINES.sub(r"\1", re.sub(r"#\d+", "#x", line)).rstrip().split("\t")
        parts += [""] * (len(types) - len(parts))
        rows.append(list(map(rounded, parts, types)) if len(parts) == len(types) else parts)
    return list(filter(any, rows))


def sort_keys(sql: str, names: list[str]) -> list[int]:
    """The output columns that the outer ORDER BY begins with."""
    while (shorter := re.sub(r"\([^()]*\)", "#", sql)) != sql:
        sql = shorter
    order, keys = re.search(r"(?is)\border\s+by\s+(.*?)\s*(\b(limit|offset)\b.*)?$", sql), []
    for key in order[1].lower().split(",") if order else ():
        key = re.sub(r"\s+(asc|desc|nulls\s+(first|last))\b", "", key).strip(" \n`")
        if names.count(key) != 1 and not (key.isdigit() and 0 < int(key) <= len(names)):
            break
        keys.append(int(key) - 1 if key.isdigit() else names.index(key))
    return keys


def same_rows(case: Case, answer: Answer) -> bool:
    types = [type_text(field.data_type) for field in answer.fields]
    ours, theirs = cells("\n".join(map("\t".join, answer.rows)), types), cells(case.output, types)
    keys = sort_keys(case.sql, [field.name.lower() for field in answer.fields])

    def order(rows: list[list[str]]) -> list[list[list[str]]]:
        return [[row[key : key + 1] for key in keys] for row in rows]

    return sorted(ours) == sorted(theirs) and order(ours) == order(theirs)


def judge(case: Case, answer: Answer) -> str:
    """One of PASSES or DIFFERENCES, or CRASH."""
    if answer.error == CRASH:
        return CRASH
    if case.fails:
        theirs = re.search(r'"errorClass" : "([A-Z]\w+)', case.output)
        return "accepted" if not answer.error else "both fail" if not theirs or theirs[1] == answer.error.split(".")[0] else "other error class"
    if answer.error:
        return "refused"
    if not same_rows(case, answer):
        return "other description" if re.match(r"(?i)desc|show", case.sql) else "wrong value"
    if schema_text(answer.fields) == case.schema:
        return "same"
    any_names = "struct<" + ",".join(".*:" + re.escape(type_text(field.data_type)) for field in answer.fields) + ">"
    return "wrong name" if re.fullmatch(any_names, case.schema, re.S) else "wrong type"
