"""Random histories of a Delta table with Delta's own statements between the writes: ALTER TABLE, OPTIMIZE, VACUUM, RESTORE and CONVERT.
Beside what delta_histories.py compares: their results, the table's history and details, and the change data feed.
"""

from __future__ import annotations

import json
import os
import pathlib
import time
from typing import Any

import delta_histories
from delta_histories import Answer, collected, commits, failure
from delta_statements import DELTA, PROPERTIES, History, Step, ddl, paths
from harness import Difference

CASES = 300
SAMPLE = range(55)
# VACUUM lists the files with so many tasks.
SPARK_SETTINGS = {**delta_histories.SPARK_SETTINGS, "spark.sql.sources.parallelPartitionDiscovery.parallelism": "1"}

FEED = {"delta.enableChangeDataFeed": "true"}
MAPPED = {"delta.columnMapping.mode": "name", "delta.minReaderVersion": "2", "delta.minWriterVersion": "5"}
# The others count files, bytes and milliseconds.
METRICS = ["numDeletedRows", "numUpdatedRows", "numTargetRowsInserted", "numTargetRowsUpdated", "numTargetRowsDeleted"]


def listed(properties: dict[str, str]) -> str:
    return "(" + ", ".join(f"'{key}' = '{value}'" for key, value in properties.items()) + ")"


class Maintained(History):
    def column(self) -> str:
        return "nope" if self.chance(0.05) else self.spelled(self.one(*(path for path, _ in paths(self.schema) if path != "k")))

    def position(self, siblings: Any) -> str:
        return self.one("", "", " FIRST", f" AFTER {self.one(*siblings, *siblings, 'nope')}")

    def add_column(self) -> str:
        parent, fields = self.one(("", self.schema), *((path + ".", field) for path, field in paths(self.schema) if isinstance(field, dict)))
        name, data_type = self.one(*fields) if self.chance(0.06) else next(self.names), self.new_type(1)
        clause = self.one("", "", "", " COMMENT 'new'", " NOT NULL" * self.chance(0.2))
        column = f"{parent}{name} {ddl(data_type)}{clause}{self.position(fields)}"
        fields.setdefault(name, data_type)
        return self.one(f"ADD COLUMN {column}", f"ADD COLUMNS ({column})")

    def change_column(self) -> str:
        name = self.column()
        moved = self.one(*self.schema) + self.one(" FIRST", " AFTER " + self.one(*self.schema))
        return "ALTER COLUMN " + self.one(moved, moved, f"{name} COMMENT 'about'", f"{name} TYPE {self.one('INT', 'BIGINT', 'STRING')}",
                                          f"{name} {self.one('SET', 'DROP')} NOT NULL")

    def rename_or_drop(self) -> str:
        name, new = self.column(), self.one("n", *[next(self.names)] * 9)
        is_renamed = self.chance(0.5)
        if self.is_mapped and name in self.schema and name not in ("n", "p") and new != "n":
            self.schema = {new if old == name else old: field for old, field in self.schema.items() if is_renamed or old != name}
        return f"RENAME COLUMN {name} TO {new}" if is_renamed else f"DROP COLUMN {self.one('', 'IF EXISTS ')}{name}"

    def properties(self) -> str:
        properties = self.one(FEED, MAPPED, {"comment": "about"}, {"delta.minWriterVersion": "3"}, self.one(*PROPERTIES))
        if self.chance(0.25):
            return f"UNSET TBLPROPERTIES {self.one('', 'IF EXISTS ')}('{next(iter(properties))}')"
        self.is_mapped |= properties == MAPPED
        return f"SET TBLPROPERTIES {listed(properties)}"

    def constraint(self) -> str:
        name = self.one("small", "Small", "other")
        condition = self.one("n IS NULL OR n < 9", "k IS NULL OR k <> 6", f"NOT ({self.condition(paths(self.schema))} AND false)", "n > 1", "n + 1")
        return f"DROP CONSTRAINT {self.one('', 'IF EXISTS ')}{name}" if self.chance(0.25) else f"ADD CONSTRAINT {name} CHECK ({condition})"

    def alter(self) -> Step:
        actions = [self.add_column, self.add_column, self.change_column, self.properties, self.constraint, self.rename_or_drop]
        return {"sql": "ALTER TABLE {table} " + self.one(*actions, *[self.rename_or_drop] * 3 * self.is_mapped)()}

    def optimize(self) -> Step:
        where = f" WHERE {self.one('p = 1', 'p IS NULL', 'p >= 0', 'p = 0 AND n = 1')}" if self.chance(0.5 if self.partitioned else 0.05) else ""
        order = self.one("", "", " ZORDER BY k", " ZORDER BY (k, n)", f" ZORDER BY {self.one('p', 'nope', 'N')}")
        return {"sql": f"OPTIMIZE {{table}}{where}{order}"}

    def vacuum(self) -> Step:
        conf = {DELTA + "retentionDurationCheck.enabled": str(self.chance(0.2)).lower(), DELTA + "vacuum.logging.enabled": "true"}
        return {"sql": "VACUUM {table}" + self.one("", " RETAIN 200 HOURS", *[" RETAIN 0 HOURS"] * 4) + self.one("", "", " DRY RUN"), "conf": conf}

    def restore(self) -> Step:
        return {"sql": f"RESTORE {self.one('', 'TABLE ')}{{table}} {self.one('', 'TO ')}VERSION AS OF {self.one(0, 0, 1, 1, 2, 9)}"}

    def steps(self) -> list[Step]:
        properties = self.one({}, {}, FEED, FEED, MAPPED, {"delta.checkpointInterval": "2"}, {"delta.enableDeletionVectors": "true"})
        self.is_mapped, self.named = properties == MAPPED, self.named and bool(properties)
        clauses = " PARTITIONED BY (p)" * self.partitioned + " LOCATION '{path}'" * self.named
        clauses += f" TBLPROPERTIES {listed(properties)}" * bool(properties)
        rows = self.rows(self.schema, self.one(3, 4, 5), 0.3)
        steps: list[Step] = [{"sql": f"CREATE TABLE {{table}} USING delta{clauses} AS {rows}"}]
        if not properties and self.chance(0.4):
            partitioning = f" PARTITIONED BY (p {self.schema['p']})" * self.partitioned
            steps = [{"parquet": rows, "partitionBy": ["p"] * self.partitioned, "sql": "CONVERT TO DELTA parquet.`{path}`" + partitioning}]

        kinds = [self.merge, self.update, self.delete, self.save, self.insert, self.alter, self.optimize, self.vacuum, self.restore]
        weights = [6, 4, 2, 3, 1, 1, 1, 1, 1] if properties == FEED else [1, 1, 1, 2, 2, 6, 2, 2, 2]
        return steps + [make() for make in self.random.choices(kinds, weights, k=self.one(4, 5, 6))]


def generate(seed: int) -> dict[str, Any]:
    history = Maintained(seed)
    steps = history.steps()
    return {"name": f"m{seed}" if history.named else None, "steps": steps}


def described(spark: Any, table: str, path: pathlib.Path) -> Answer:
    """The newest commit and the details, without what depends on the number of files."""
    commit, detail = spark.sql(f"DESCRIBE HISTORY {table} LIMIT 1").first(), spark.sql(f"DESCRIBE DETAIL {table}")
    details = detail.first()
    columns = spark.read.format("delta").load(str(path)).schema
    return {
        "operation": commit.operation,
        "metrics": {name: value for name, value in (commit.operationMetrics or {}).items() if name in METRICS},
        "details": [details[name] for name in ["name", "description", "partitionColumns", "minReaderVersion", "minWriterVersion", "tableFeatures"]],
        **({"clustering": details.clusteringColumns} if details.clusteringColumns else {}),
        "comments": [column.metadata.get("comment") for column in columns],
    }


def execute(spark: Any, step: Step, table: str, path: pathlib.Path) -> Answer:
    if "parquet" in step:
        spark.sql(step["parquet"]).write.partitionBy(*step["partitionBy"]).parquet(str(path))
    verb = step.get("sql", "").partition(" ")[0]
    if verb not in ("OPTIMIZE", "VACUUM", "RESTORE", "DELETE"):
        return delta_histories.execute(spark, step, table, path)

    if verb == "VACUUM":
        # Files that no commit names, of which only the first two are old and visible.
        for name, days in [("old", 30), ("folder/old", 30), ("new", 0.01), ("_hidden/old", 30), (".old", 30)]:
            (path / name).parent.mkdir(exist_ok=True)
            (path / name).write_text("x")
            os.utime(path / name, (time.time() - days * 86_400,) * 2)
    result = spark.sql(step["sql"].replace("{table}", table))
    answer = {"types": result.schema.simpleString(), "result": [row[0] for row in result.collect() if verb == "DELETE"]}
    return {**answer, "left": sorted(str(file.relative_to(path)) for name in ["*old", "new"] for file in path.rglob(name))}


def run(spark: Any, case: dict[str, Any], folder: pathlib.Path) -> list[Answer]:
    path = folder / "table"
    table = case["name"] or f"delta.`{path}`"
    delta_histories.prepare(spark, case)

    answers: list[Answer] = []
    for step in case["steps"]:
        before = len(commits(path))
        answer = delta_histories.attempt(spark, step, lambda step: execute(spark, step, table, path))
        try:
            answer.update(delta_histories.state(spark, path))
            if len(commits(path)) > before:
                answer.update(described(spark, table, path))
            has_feed = FEED.items() <= answer["properties"].items() and "delta.columnMapping.mode" not in answer["properties"]
            if len(commits(path)) > before and has_feed:
                changes = spark.read.format("delta").options(readChangeFeed=True, startingVersion=len(commits(path)) - 1).load(str(path))
                answer["changes"] = collected(changes.drop("_commit_timestamp", "_commit_version"))["rows"]
        except Exception as error:
            answer["unreadable"] = failure(error)["error"] or str(error)[:400]
        answers.append(answer)

    if case["name"]:
        spark.sql(f"DROP TABLE IF EXISTS {table}")
    return json.loads(json.dumps(answers))


def comparable(answer: Answer) -> Answer:
    """Delta puts spaces between the tokens of a constraint and counts the rows that `replaceWhere` deletes. Andiron does neither, and
    lists two more features for a new table, as later versions of Delta do."""
    answer = {**answer, "properties": {key: value.replace(" ", "") for key, value in answer.get("properties", {}).items()}}
    if "details" not in answer:
        return answer
    *details, features = answer["details"]
    features = [name for name in features if name not in ("appendOnly", "invariants")]
    return {**answer, "details": [*details, features], "metrics": {} if answer["operation"] == "WRITE" else answer["metrics"]}


def difference(case: dict[str, Any], expected: list[Answer], actual: list[Answer]) -> Difference | None:
    return delta_histories.difference(case, list(map(comparable, expected)), list(map(comparable, actual)))
