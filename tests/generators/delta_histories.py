"""Random histories of a Delta table: a first write, then appends, overwrites, MERGE, UPDATE and DELETE, some of them replayed, and
time travel. After each step the error class, the version, the schema and the rows must be those of Apache Spark with Delta.

A step has `sql`, or a `query` that is saved, or it reads (`read`, `select`). `{table}` and `{path}` stand for the table.
"""

from __future__ import annotations

import datetime
import json
import os
import pathlib
import re
import urllib.parse
from typing import Any, Callable

import pyarrow.parquet
from delta_statements import DELTA, History, Step
from harness import Difference

CASES = 2000
SAMPLE = range(40)

# None of these changes a result; together they make Spark several times faster on tables of a few rows.
SPARK_SETTINGS = {
    "spark.driver.memory": "3g",
    "spark.driver.extraJavaOptions": "-XX:+UseSerialGC -Xms3g -Xmn1g -XX:ReservedCodeCacheSize=512m "
                                     "-XX:MaxJavaStackTraceDepth=20 -XX:+UseTransparentHugePages -Duser.timezone=UTC",
    "spark.sql.codegen.cache.maxEntries": "1000",
    "spark.sql.ui.retainedExecutions": "10",
    "spark.ui.retainedJobs": "10",
    "spark.ui.retainedStages": "10",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.constraintPropagation.enabled": "false",
    "spark.sql.dataFrameQueryContext.enabled": "false",
    "spark.sql.artifact.isolation.enabled": "false",
    "spark.sql.lightweightPlanChangeValidation": "false",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.maxPlanStringLength": "0",
    "spark.sql.autoBroadcastJoinThreshold": "-1",
    "spark.broadcast.compress": "false",
    "spark.shuffle.compress": "false",
    "spark.buffer.pageSize": "64k",
    "spark.delta.logStore.class": "io.delta.storage.LocalLogStore",
    DELTA + "writeChecksumFile.enabled": "false",
    DELTA + "incremental.commit.enabled": "false",
    DELTA + "merge.materializeSource": "none",
    DELTA + "merge.repartitionBeforeWrite.enabled": "false",
    DELTA + "delta.log.cacheSize": "2",
}

Answer = dict[str, Any]

NEW_YEAR = datetime.datetime(2024, 1, 1, tzinfo=datetime.timezone.utc).timestamp()


def generate(seed: int) -> dict[str, Any]:
    history = History(seed)
    return {"name": f"h{seed}" if history.named else None, "steps": history.steps()}


def is_apache_spark(spark: Any) -> bool:
    return "connect" not in type(spark).__module__


def prepare(spark: Any, case: dict[str, Any]) -> None:
    """Spark serializes Hadoop's thousand default settings for every job, which takes half of its time here."""
    if not is_apache_spark(spark):
        return
    # Delta cannot read deletion vectors without data skipping.
    spark.conf.set(DELTA + "stats.skipping", "enableDeletionVectors" in json.dumps(case))
    settings = spark._jsc.hadoopConfiguration()
    settings.clear()
    settings.set("fs.file.impl", "org.apache.hadoop.fs.RawLocalFileSystem")


def plain_type(data_type: Any) -> Any:
    """A type in Spark's JSON form without the metadata of its fields."""
    if isinstance(data_type, dict):
        return {key: plain_type(part) for key, part in data_type.items() if key != "metadata"}
    return [plain_type(field) for field in data_type] if isinstance(data_type, list) else data_type


def plain_value(value: Any, data_type: Any) -> Any:
    """A value from PySpark or pyarrow as JSON data. Fields that a data file lacks are null."""
    if value is None:
        return None
    if isinstance(data_type, str):
        return str(value)
    if data_type["type"] == "array":
        return [plain_value(element, data_type["elementType"]) for element in value]
    if data_type["type"] == "map":
        return {key: plain_value(entry, data_type["valueType"]) for key, entry in sorted(dict(value).items())}

    fields = {name.lower(): field for name, field in (value if isinstance(value, dict) else value.asDict()).items()}
    return [plain_value(fields.get(field["name"].lower()), field["type"]) for field in data_type["fields"]]


def contents(schema: Any, rows: list[Any]) -> dict[str, Any]:
    return {"schema": plain_type(schema), "rows": sorted((plain_value(row, schema) for row in rows), key=json.dumps)}


def collected(frame: Any) -> dict[str, Any]:
    return contents(frame.schema.jsonValue(), frame.collect())


def commits(path: pathlib.Path) -> list[pathlib.Path]:
    return sorted(path.glob("_delta_log/" + "[0-9]" * 20 + ".json"))


def state(spark: Any, path: pathlib.Path) -> dict[str, Any]:
    """What the table holds. Apache Spark's data files are read with pyarrow where possible, which saves a third of its time."""
    metadata, files = None, {}
    for commit in commits(path):
        for action in map(json.loads, commit.read_text().splitlines()):
            metadata = action.get("metaData", metadata)
            if "add" in action:
                files[action["add"]["path"]] = action["add"]["partitionValues"]
            if "remove" in action:
                files.pop(action["remove"]["path"], None)
    if metadata is None:
        return {}

    properties = metadata["configuration"]
    found = {"version": len(commits(path)) - 1, "partitionBy": metadata["partitionColumns"], "properties": properties}
    if not is_apache_spark(spark) or {"delta.columnMapping.mode", "delta.enableDeletionVectors"} & set(properties):
        return {**found, **collected(spark.read.format("delta").load(str(path)))}

    rows = []
    for name, partition in files.items():
        in_file = pyarrow.parquet.ParquetFile(path / urllib.parse.unquote(name)).read(use_threads=False).to_pylist()
        rows += [{**row, **partition} for row in in_file]
    return {**found, **contents(json.loads(metadata["schemaString"]), rows)}


def execute(spark: Any, step: Step, table: str, path: pathlib.Path) -> dict[str, Any]:
    def sql(text: str) -> Any:
        return spark.sql(re.sub(r"(?i)\{table\}", table, text).replace("{path}", str(path)))

    if "view" in step:
        sql(step["view"]).createOrReplaceTempView("changes")
    if "sql" in step:
        result = sql(step["sql"])
        return {"result": [row.asDict() for row in result.collect()]} if step["sql"].startswith("MERGE") else {}
    if "query" in step:
        writer = sql(step["query"]).write.format("delta").mode(step["mode"]).options(**step.get("options", {}))
        (writer.partitionBy(*step["partitionBy"]) if step.get("partitionBy") else writer).save(str(path))
        return {}

    for version, commit in enumerate(commits(path)):
        os.utime(commit, (NEW_YEAR + 60 * version,) * 2)
    return collected(sql(step["select"]) if "select" in step else spark.read.format("delta").options(**step["read"]).load(str(path)))


def failure(error: Exception) -> dict[str, Any]:
    """The class of an error, if it has one, and the start of its message."""
    message = str(error)
    classes = [name for name in re.findall(r"\[([A-Z][A-Z_]{3,}(?:\.[A-Z_]+)*)\]", message) if name != "TASK_WRITE_FAILED"]
    start = message.find(f"[{classes[0]}]") if classes else 0
    return {"error": classes[0] if classes else None, "message": message[start : start + 400]}


def attempt(spark: Any, step: Step, action: Callable[[Step], Answer]) -> Answer:
    """The answer or the error of a step under its settings."""
    for key, value in step.get("conf", {}).items():
        spark.conf.set(key, value)
    try:
        return action(step)
    except Exception as error:
        return failure(error)
    finally:
        for key in step.get("conf", {}):
            spark.conf.unset(key)


def run(spark: Any, case: dict[str, Any], folder: pathlib.Path) -> list[Answer]:
    path = folder / "table"
    table = case["name"] or f"delta.`{path}`"
    answers: list[Answer] = []
    prepare(spark, case)

    for step in case["steps"]:
        answer = attempt(spark, step, lambda step: execute(spark, step, table, path))

        if "sql" in step or "query" in step:
            try:
                answer.update(state(spark, path))
            except Exception as error:
                answer["unreadable"] = str(error)[:400]
        answers.append(answer)
        if not commits(path):
            break

    if case["name"]:
        spark.sql(f"DROP TABLE IF EXISTS {table}")
    return answers


def without_nulls(value: Any) -> Any:
    """The value without the null fields at the end of its structs; a struct of nulls becomes null."""
    if isinstance(value, dict):
        return {key: without_nulls(entry) for key, entry in value.items()}
    if not isinstance(value, list):
        return value

    fields = [without_nulls(field) for field in value]
    while fields and fields[-1] is None:
        fields.pop()
    return fields or None


def expands_copied_nulls(before: Answer, theirs: Answer, ours: Answer) -> bool:
    """Whether the rows differ only in null structs of rows that Andiron left as they were."""

    def texts(rows: list[Any]) -> list[str]:
        return sorted(json.dumps(without_nulls(row)) for row in rows)

    only_ours = [row for row in ours["rows"] if row not in theirs["rows"]]
    return before["schema"] != ours["schema"] and texts(theirs["rows"]) == texts(ours["rows"]) and set(texts(only_ours)) <= set(texts(before["rows"]))


def reorders_map_values(data_type: Any, text: str, in_map: bool = False) -> bool:
    """Whether a statement lists the fields of a struct within a map in another order than the table. Their names are unique."""
    if isinstance(data_type, str):
        return False
    if data_type["type"] != "struct":
        part = data_type.get("valueType") or data_type["elementType"]
        return reorders_map_values(part, text, in_map or data_type["type"] == "map")

    names = [field["name"].lower() for field in data_type["fields"]]
    listed = [name for found in re.findall(r"'(\w+)', |(\w+): ", text.lower()) for name in found if name in names]
    is_reordered = in_map and listed != (names * len(listed))[: len(listed)]
    return is_reordered or any(reorders_map_values(field["type"], text, in_map) for field in data_type["fields"])


def lacks_fields(answer: Answer) -> bool:
    """Whether Delta has refused a struct that lacks fields of its column."""
    found = re.search(r"SCHEMA_MISMATCH_EXPRESSION\] Cannot cast (\S+) to (\S+)", answer.get("message", ""))
    source, target = (set(re.findall(r"(\w+):", text.lower())) for text in (found.groups() if found else ("", "")))
    return bool(target - source)


def known_reason(step: Step, keys: list[str], before: Answer, theirs: Answer, ours: Answer) -> str | None:
    """The faults of Delta 3.2 that Andiron does not share; docs/connectors/delta.md lists them."""
    sql = step.get("sql", "")
    if step.get("partitionBy") and re.search(r"AS v\(.*\bP\b", step["query"]) and theirs.get("error", "") is None:
        return "Delta refuses partitionBy if the data has the partition column in another case"
    if keys == ["error"] and (theirs.get("error") or "").startswith("DELTA_") and (ours.get("error") or "").startswith("DATATYPE_MISMATCH.CAST_"):
        return "of two mistakes in a statement, Spark reports an invalid cast last"
    if not sql.startswith(("MERGE", "UPDATE")):
        return None
    if theirs.get("error") == "DATATYPE_MISMATCH.DATA_DIFF_TYPES" and re.search(r"_row_present_|_condition_\d", theirs["message"]):
        return "Delta fails in its own expressions if a clause does not assign a struct that gets a new field"
    if sql.startswith("UPDATE") and ours.get("error") == "DELTA_UPDATE_SCHEMA_MISMATCH_EXPRESSION":
        if theirs.get("error") in (None, "DATATYPE_MISMATCH.CAST_WITHOUT_SUGGESTION"):
            return "Spark casts the structs of some UPDATEs by position before Delta sees them"
    if "THEN INSERT" in sql and "error" in keys and lacks_fields(theirs):
        return "Delta refuses to insert a struct that lacks fields"
    if theirs.get("error") == "DELTA_CONFLICT_SET_COLUMN" and "error" not in ours and ours["schema"] != before["schema"]:
        return "Delta reports a conflict if the source spells an assigned new field in another case"
    if keys == ["rows"] and expands_copied_nulls(before, theirs, ours):
        return "Delta turns a null struct that gets a new field into a struct of nulls in rows that it only copies"
    if "error" not in ours and reorders_map_values(ours["schema"], step.get("view", "") + sql):
        return "Delta assigns the fields of structs within maps by position"
    return None


def difference(case: dict[str, Any], expected: list[Answer], actual: list[Answer]) -> Difference | None:
    """The first step whose answers differ."""
    for index, (step, theirs, ours) in enumerate(zip(case["steps"], expected, actual)):
        keys = [key for key in {**theirs, **ours} if key != "message" and theirs.get(key, "none") != ours.get(key, "none")]
        # An error without a class in Spark matches any error.
        keys = [key for key in keys if not (key == "error" and key in ours and theirs.get(key, "none") is None)]
        if keys:
            shown = ["error", "message"] if "error" in keys else keys
            sides = (json.dumps({key: side[key] for key in shown if key in side}) for side in (theirs, ours))
            text = f"step {index}: {json.dumps(step)}\n  Spark:   {next(sides)}\n  Andiron: {next(sides)}"
            return Difference(text, known_reason(step, keys, expected[index - 1], theirs, ours))
    return None
