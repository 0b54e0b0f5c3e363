"""Compares the answers of iceberg_histories.py, without what differs from run to run, and knows the reasons of differences."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from delta_histories import Answer, plain_type
from delta_statements import Step
from iceberg_steps import ORPHAN

# Columns of metadata tables and of the results of procedures with times, names of files and sizes.
VARYING = {
    "committed_at", "made_current_at", "timestamp", "last_updated_at", "file", "file_path", "path", "manifest_list", "referenced_data_file",
    "file_size_in_bytes", "total_data_file_size_in_bytes", "length", "column_sizes", "column_size", "split_offsets", "rewritten_bytes_count",
    "content_offset", "content_size_in_bytes", "first_row_id", "summary",
    # The ids of the columns of row lineage, as keys of metrics. Row ids depend on the order of files.
    "2147483539", "2147483540",
}
NAME_MAPPING = "schema.name-mapping.default"
METRICS = {"value_counts", "null_value_counts", "nan_value_counts", "readable_metrics"}
# What a snapshot has whatever files were written, and what it counts.
LINEAGE = ["id", "parent", "sequence", "schema", "origin"]
COUNTS = ["operation", "added-records", "deleted-records", "added-data-files", "deleted-data-files", "changed-partition-count", "replace-partitions",
          "total-records", "total-data-files", "total-delete-files", "total-position-deletes"]
# Parts of the messages with which Spark fails where Andiron does not.
FAILURES_OF_SPARK = {
    "phase optimization failed with an internal error": "Spark fails with an internal error",
    "Invalid schema: multiple fields for name": "Iceberg fails if two partition fields have had the same name",
    'Cannot invoke "String.startsWith': "Iceberg fails if LIKE meets a null partition",
    "Cannot create expression literal from NaN": "Iceberg fails on some conditions with NaN",
    "java.lang.Long cannot be cast to class java.lang.Integer": "Iceberg cannot read a snapshot from before a partition's source was widened",
    **dict.fromkeys(["Unable to resolve", "[FIELD_NOT_FOUND]", "Cannot build accessor"],
                    "Spark refuses data without a partition's source, also with accept-any-schema"),
}


def steady(value: Any, varying: set[str] = VARYING) -> Any:
    """A row without its varying columns. The bounds of a delete file hold paths."""
    if isinstance(value, list):
        return [steady(element, varying) for element in value]
    if not isinstance(value, dict):
        return value
    left_out = varying | ({"lower_bounds", "upper_bounds"} if value.get("content") == "1" else set())
    return {key: steady(part, varying) for key, part in value.items() if key not in left_out}


def same_decimals(value: Any) -> Any:
    """PySpark with a JVM gives -1.00E-10 for -1E-10."""
    return json.loads(re.sub(r'(\d)\.0+E-', r"\1E-", json.dumps(value)))


def chosen(snapshots: list[dict[str, Any]], keys: list[str]) -> list[Any]:
    return [{key: snapshot[key] for key in keys if key in snapshot} for snapshot in snapshots]


def narrowed(left: Any, right: Any) -> tuple[Any, Any]:
    """Two values without the parts that they have in common."""
    if isinstance(left, dict) and isinstance(right, dict):
        pairs = {key: narrowed(left.get(key), right.get(key)) for key in {**left, **right} if left.get(key, ...) != right.get(key, ...)}
        return {key: pair[0] for key, pair in pairs.items() if key in left}, {key: pair[1] for key, pair in pairs.items() if key in right}
    if isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        parts = [narrowed(one, other) for one, other in zip(left, right, strict=True) if one != other]
        return [part[0] for part in parts], [part[1] for part in parts]
    return left, right


def partition_sources(answer: Answer, transforms: tuple[str, ...]) -> list[str]:
    def names(struct: Any, prefix: str) -> Iterator[tuple[int, str]]:
        for field in struct.get("fields", []) if isinstance(struct, dict) else []:
            yield field["id"], prefix + field["name"]
            yield from names(field["type"], f"{prefix}{field['name']}.")

    ids = {field["source-id"] for field in answer["spec"]["fields"] if field["transform"].startswith(transforms)}
    return [name for field_id, name in names(answer["columns"], "") if field_id in ids]


def field_of(row: Any, path: str) -> Any:
    """The value at a path, or `...` if the row has no such column."""
    for name in path.split("."):
        row = row.get(name, ...) if isinstance(row, dict) else row
    return row


class Comparison:
    """Compares the answers of one history. What depends on files is compared until Andiron has copied a file for which Spark wrote deletes."""

    def __init__(self, reference: dict[str, Any]) -> None:
        self.has_same_files = True
        answers = [reference.get("contents", {}), *reference["answers"]]
        sources = {name for answer in answers if "spec" in answer for name in partition_sources(answer, ("identity",))}
        rows = [row for answer in answers for row in answer.get("rows", [])]
        self.accepts_any_schema = any("write.spark.accept-any-schema" in answer.get("properties", {}) for answer in answers)
        # The sources of identity partitions that have had a null.
        self.null_partitions = [name for name in sources if any(field_of(row, name) is None for row in rows)]

    def comparable(self, step: Step, answer: Answer) -> Answer:
        answer = plain_type(same_decimals(answer))
        found = {key: part for key, part in answer.items() if key not in ("message", "error", "version", "ids")}
        if "snapshots" in answer:
            found["snapshots"] = chosen(answer["snapshots"], LINEAGE + COUNTS * self.has_same_files)
            found["properties"] = {key: json.loads(value) if key == NAME_MAPPING else value
                                   for key, value in answer["properties"].items() if key != "owner"}
        if "result" in answer:
            rows = [steady(row) for row in answer["result"]["rows"] if row.get("orphan_file_location", ORPHAN).endswith(ORPHAN)]
            counts_files = any(field["name"].endswith("_count") for field in answer["result"]["schema"]["fields"])
            found["result"] = {**answer["result"], "rows": rows if self.has_same_files or not counts_files else None}
        if "metadata" in step and "rows" in answer:
            is_comparable = self.has_same_files or step["metadata"] in ("history", "refs")
            found["rows"] = sorted(map(steady, answer["rows"]), key=json.dumps) if is_comparable else None
        if "_spec_id" in step.get("select", "") and "rows" in answer and not self.has_same_files:
            found["rows"] = sorted(str(row["k"]) for row in answer["rows"])
        return found

    def differences(self, step: Step, theirs: Answer, ours: Answer) -> dict[str, tuple[Any, Any]]:
        """The parts that differ, each as it was expected and found."""
        # An error without a class in Spark matches any error.
        if ("error" in theirs) != ("error" in ours) or theirs.get("error") not in (None, "INTERNAL_ERROR", ours.get("error")):
            return {"error": (theirs.get("message"), ours.get("message"))}
        if "unreadable" in theirs or "unreadable" in ours:
            is_same = "unreadable" in theirs and "unreadable" in ours
            return {} if is_same else {"unreadable": (theirs.get("unreadable"), ours.get("unreadable"))}

        if "snapshots" in theirs and "snapshots" in ours:
            command = step.get("sql", "").split(" ")[0].lower()
            if theirs["properties"].get(f"write.{command}.mode") == "merge-on-read":
                self.has_same_files &= chosen(theirs["snapshots"], COUNTS) == chosen(ours["snapshots"], COUNTS)
            # Rows are read only after a commit, and a commit that changes nothing may be left out.
            if ("rows" in theirs) != ("rows" in ours):
                theirs, ours = ({key: part for key, part in side.items() if key not in ("rows", "schema", "lineage")} for side in (theirs, ours))
        left, right = self.comparable(step, theirs), self.comparable(step, ours)
        return {key: narrowed(left.get(key), right.get(key)) for key in {**left, **right} if left.get(key) != right.get(key)}


def null_structs(value: Any) -> Any:
    """The value with null for each struct of nulls."""
    if not isinstance(value, dict):
        return value
    fields = {key: null_structs(part) for key, part in value.items()}
    return fields if any(part is not None for part in fields.values()) else None


def differing_rows(theirs: Answer, ours: Answer) -> list[Any]:
    left, right = (same_decimals(side.get("rows", [])) for side in (theirs, ours))
    return [row for row in left + right if left.count(row) != right.count(row)]


def null_partition_reason(name: str, step: Step, theirs: Answer, ours: Answer) -> str | None:
    """The faults of Iceberg with a null in the identity partition of this column."""
    left, right = (same_decimals(side.get("rows", [])) for side in (theirs, ours))
    if "." in name and left != right and sorted(map(null_structs, left), key=str) == sorted(map(null_structs, right), key=str):
        return "Iceberg reads a null struct as a struct of nulls if a field of it is an identity partition"

    condition = re.split(r" WHERE | ON ", step.get("sql") or step.get("select") or "", maxsplit=1)[1:] or [step.get("where", "")]
    # An UPDATE may have replaced the null in Spark's rows.
    differing = [row for row in differing_rows(theirs, ours) if row in right or not step.get("sql", "").startswith("UPDATE")]
    if re.search(rf"\b{name}\b", condition[0].replace("`", "").lower()) and all(field_of(row, name) in (None, ...) for row in differing):
        return "Iceberg takes a comparison with a null partition for true"
    return None


def known_reason(comparison: Comparison, step: Step, keys: set[str], before: Answer, theirs: Answer, ours: Answer) -> str | None:
    """The differences that docs/development/generators.md lists. `before` has the rows from before the step."""
    if keys == {"lineage"} and not comparison.has_same_files and is_copied_after_upgrade(before, theirs, ours):
        return "rows that are copied right after an upgrade to format 3 get a new sequence number, as with copy-on-write"
    keys = keys - {"lineage"} or keys
    if is_folded(step, keys, theirs, ours):
        return "Spark folds a condition that is always true or false, and Andiron does not"
    if keys <= {"error", "unreadable"}:
        if all((side.get("error") or "").startswith("INCOMPATIBLE_DATA_FOR_TABLE") for side in (theirs, ours)) and "FIND_DATA" in theirs["error"]:
            return "of two mistakes in an INSERT, Spark reports a missing column first"
        if theirs.get("error") == "CAST_OVERFLOW_IN_TABLE_INSERT" and "error" not in ours and has_unused_overflow(step, ours):
            return "Spark refuses a constant that overflows even if no row gets it"
        message = "" if "error" in ours or "unreadable" in ours else theirs.get("message") or theirs["unreadable"]
        return next((reason for text, reason in FAILURES_OF_SPARK.items() if text in message), None)

    if not comparison.has_same_files and "rewrite_" in step.get("sql", "") and keys <= {"current", "log", "snapshots"}:
        return "whether there is something to rewrite depends on the files, and Andiron writes no delete files"
    if not comparison.has_same_files and "start-snapshot-id" in step.get("read", {}) and keys == {"rows"} and not ours["rows"]:
        return "a MERGE that matches rows but only inserts is an append only with merge-on-read"
    if "metadata" in step and comparison.accepts_any_schema and keys == {"rows"} and without_metrics(theirs) == without_metrics(ours):
        return "Andiron writes nulls for the columns that the data lacks, so its files have metrics for them"
    if keys <= {"rows", "snapshots"} and differs_in_nan(step, theirs, ours):
        return "Iceberg skips files by bounds that leave out NaN, which Spark takes for the greatest number"
    if keys <= {"rows", "snapshots"} and deletes_nulls(step, theirs, ours):
        return "Iceberg's DELETE of whole files takes a comparison with null for true"
    if keys <= {"rows", "snapshots"} and repeats_matches(step, theirs, ours):
        return "a MERGE without WHEN MATCHED writes a row once for each match in Spark"
    if keys <= {"rows", "snapshots"}:
        return next(filter(None, (null_partition_reason(name, step, theirs, ours) for name in comparison.null_partitions)), None)
    return None


def is_folded(step: Step, keys: set[str], theirs: Answer, ours: Answer) -> bool:
    """Whether Andiron has refused an overwrite by `c <=> c`, or committed an empty DELETE by `c IS NULL` that Spark leaves out."""
    if re.fullmatch(r"(\w+) <=> \1", step.get("where", "").replace("`", "")):
        return "cannot translate expression" in ours.get("message", "")
    if keys != {"current", "log", "snapshots"} or not re.fullmatch(r"DELETE .* WHERE \S+ IS NULL", step.get("sql", "")):
        return False
    return [snapshot.get("changed-partition-count") for snapshot in ours["snapshots"][len(theirs["snapshots"]):]] == ["0"]


def is_copied_after_upgrade(before: Answer, theirs: Answer, ours: Answer) -> bool:
    """Whether no row had an id before the step, and only sequence numbers differ after it."""
    left, right = ([entry[:3] for entry in same_decimals(side["lineage"])] for side in (theirs, ours))
    return left == right and all(entry[1] is None for entry in before.get("lineage", []))


def has_unused_overflow(step: Step, ours: Answer) -> bool:
    """Whether the step assigns an infinity, and no row has the end of an integer's range in its place."""
    return bool(re.search(r"= \w+\('-?inf'\)", step.get("sql", ""))) and not re.search("214748364|922337203685", json.dumps(ours.get("rows")))


def deletes_nulls(step: Step, theirs: Answer, ours: Answer) -> bool:
    """Whether Spark has dropped whole files, with rows that have null in a negated column or in the source of a partition."""
    statement = step.get("sql", "").replace("`", "").lower()
    differing = differing_rows(theirs, ours)
    if not statement.startswith("delete") or not differing or theirs["snapshots"][-1]["operation"] != "delete":
        return False
    condition = re.sub(r"\b(t|tgt|old)\.", "", statement)
    names = re.findall(r"([\w.]+) (?:<>|not like)", condition)
    sources = partition_sources(theirs, ("year", "month", "day", "hour", "truncate"))
    names += [name for name in sources if re.search(rf"\b{name}( as date\))? <", condition)]
    return all(row not in same_decimals(theirs["rows"]) and any(field_of(row, name) is None for name in names) for row in differing)


def repeats_matches(step: Step, theirs: Answer, ours: Answer) -> bool:
    """Whether Spark has only further copies of rows, after a MERGE that does not check the number of matches."""
    statement = step.get("sql", "")
    left, right = (same_decimals(side.get("rows", [])) for side in (theirs, ours))
    has_copies = left != right and all(left.count(row) > right.count(row) > 0 for row in differing_rows(theirs, ours))
    return has_copies and "NOT MATCHED BY SOURCE" in statement and "WHEN MATCHED" not in statement


def differs_in_nan(step: Step, theirs: Answer, ours: Answer) -> bool:
    """Whether each row that only one side has holds NaN in a column that the step compares. If none differs, one row must hold it."""
    statement = (step.get("sql") or step.get("select") or "").replace("`", "").lower()
    names = re.findall(r"(\w+) (?:>|between)", statement) + re.findall(r"not \((?:\w+\.)*(\w+) <=? ", statement)

    def has_nan(row: Any) -> bool:
        return any(f'"{name}": "nan"' in json.dumps(row) for name in names)

    differing = differing_rows(theirs, ours)
    # An UPDATE may have replaced the NaN in Andiron's rows.
    if statement.startswith("update") and len(theirs.get("rows", [])) == len(ours.get("rows", [])):
        differing = [row for row in differing if row in same_decimals(theirs["rows"])]
    return all(map(has_nan, differing)) if differing else any(map(has_nan, ours.get("rows", [])))


def without_metrics(answer: Answer) -> list[str]:
    return sorted(json.dumps(steady(row, VARYING | METRICS)) for row in answer["rows"])


def empty_as_null(value: Any) -> Any:
    if isinstance(value, list):
        return [empty_as_null(element) for element in value] or None
    return ({key: empty_as_null(part) for key, part in value.items()} or None) if isinstance(value, dict) else value


def rows_for(reader: str, rows: list[Any]) -> list[Any]:
    """Rows as they are compared with those of another reader. pyiceberg reads a null map or list of structs as an empty one."""
    return sorted(same_decimals([empty_as_null(row) if reader == "pyiceberg" else row for row in rows]), key=json.dumps)


def unreadable_reason(reader: str, found: Any) -> str | None:
    """The faults of the other readers, which they also have with Spark's tables."""
    if reader == "DuckDB" and "required field 'sequence_number' is NULL" in found:
        return "DuckDB cannot read a snapshot of format 1 in a table of format 2"
    if reader == "pyiceberg" and "Delete file format not supported: FileFormat.AVRO" in found:
        return "pyiceberg cannot read Spark's delete files in Avro"
    return None
