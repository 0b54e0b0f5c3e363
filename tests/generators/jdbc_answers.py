"""Runs the cases of jdbc_cases.py. tests/compat/connectors/test_jdbc_recorded.py compares Andiron's answers with the recorded ones.

As a script, it asks the Apache Spark of its Python, with the JDBC drivers, for the cases that have no answer yet.
"""

from __future__ import annotations

import json
import lzma
import os
import pathlib
import re
import tempfile
from typing import Any

import harness
import java_17
import pyspark
from jdbc_cases import Case, cases
from pyspark.sql import SparkSession
from sql_servers import PASSWORD, SERVERS, USER, SqlServer, driver_jars, running

# The machine's zone, which the drivers use. The session's is UTC.
TIME_ZONE = "America/New_York"
MAJOR_VERSION = int(pyspark.__version__.split(".")[0])
RESET = {
    "postgresql": """DROP SCHEMA IF EXISTS public, other CASCADE; CREATE SCHEMA public; CREATE SCHEMA other; CREATE TYPE mood AS ENUM ('glad');
        CREATE TYPE pair AS (a int, b text); CREATE DOMAIN positive AS int CHECK (VALUE > 0);""",
    "mysql": "DROP TABLE IF EXISTS t, u; SET sql_mode = '';"}
COLUMNS = {
    "postgresql": """SELECT attname, format_type(atttypid, atttypmod), attnotnull, obj_description(attrelid) FROM pg_attribute
        WHERE attrelid = to_regclass('t') AND attnum > 0 ORDER BY attnum""",
    # The integers' display widths differ between releases.
    "mysql": """SELECT column_name, IF(data_type LIKE '%int', data_type, column_type), is_nullable, table_comment FROM information_schema.columns
        JOIN information_schema.tables USING (table_schema, table_name) WHERE table_schema = 'shop' AND table_name = 't' ORDER BY ordinal_position"""}


def functions(spark: Any, server: SqlServer) -> dict[str, Any]:
    """The names that an action may use."""

    def complete(options: dict[str, Any]) -> dict[str, Any]:
        merged = {**server.options, "dbtable": None if "query" in options else "t", **options}
        return {key: value for key, value in merged.items() if value is not None}

    def read(**options: Any) -> Any:
        return spark.read.format("jdbc").load(**complete(options))

    def write(rows: Any, mode: str = "error", through_view: bool = False, **options: Any) -> None:
        rows = spark.sql(f"SELECT {rows}") if isinstance(rows, str) else rows
        if through_view:
            write(rows.limit(0))
            server.sql("CREATE VIEW u AS SELECT * FROM t")
            mode, options = "append", {"dbtable": "u"}
        rows.write.format("jdbc").mode(mode).save(**complete(options))

    def sql(create: str, statement: str) -> Any:
        spark.sql("DROP TABLE IF EXISTS v")
        spark.sql(create.replace("OPTIONS", "OPTIONS (" + ", ".join(f"{key} '{value}'" for key, value in complete({}).items()) + ")"))
        rows = spark.sql(statement)
        return rows if statement.startswith("SELECT") else None

    return {"spark": spark, "url": server.url, "login": {"user": USER, "password": PASSWORD}, "read": read, "write": write, "sql": sql}


def shown(rows: Any) -> dict[str, Any]:
    def text(name: str, data_type: str) -> str:
        forms = {"binary": "hex({})", "array<binary>": "transform({}, x -> hex(x))"}
        # Java 17 prints some floating-point numbers with more digits than they need, so Python prints them.
        default = "string({})" if re.search("date|time|decimal", data_type) else "{}"
        return forms.get(data_type, default).format(f"`{name}`")

    values = rows.selectExpr(*(text(name, data_type) for name, data_type in rows.dtypes)).collect()
    columns = [field.simpleString() + ("" if field.nullable else " not null") for field in rows.schema]
    return {"columns": columns, "rows": sorted(repr(list(row)) for row in values)}


def answer(spark: Any, server: SqlServer, case: Case) -> dict[str, Any]:
    server.sql(RESET[server.scheme] + case.setup)
    try:
        rows = eval(case.action, functions(spark, server))
        found = {} if rows is None else shown(rows)
    except Exception as error:
        found = {"error": str(error)}

    if re.search(r"write|^sql", case.action):
        columns = server.sql(COLUMNS[server.scheme])
        found["table"] = columns and [columns, sorted(server.sql("SELECT * FROM t"))]
    return found


def error_summary(text: str) -> str:
    """The part of Spark's error that Andiron's must contain: PostgreSQL's message, or the error class, or the first line."""
    text = re.sub(r"\n\tat .*", "", text)
    patterns = [r"((?:ERROR|FATAL): .*?)(?:  Call getNext|\n|$)", r"(\[[A-Z_.]{8,}\])", r".*(?:Exception|Error|Truncation): (.*)", r"(.+)"]
    return next(found[1].strip() for pattern in patterns if (found := re.search(pattern, text)))


def recorded_path(database: str) -> pathlib.Path:
    return harness.sample_path(f"jdbc/{database}-spark-{MAJOR_VERSION}")


def recorded(database: str) -> dict[Case, Any]:
    path = recorded_path(database)
    return {Case(*case): found for case, found in json.loads(lzma.decompress(path.read_bytes()))} if path.exists() else {}


def record(spark: Any, server: SqlServer) -> None:
    answers = recorded(server.name)
    for case in cases(server.name):
        if case not in answers:
            found = answers[case] = answer(spark, server, case)
            if "error" in found:
                found["error"] = error_summary(found["error"])
    recorded_path(server.name).write_bytes(lzma.compress(json.dumps([(case, answers[case]) for case in cases(server.name)]).encode()))


def main() -> None:
    java_17.use_for_spark()
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", TZ=TIME_ZONE)
    settings = {key: value.replace("timezone=UTC", f"timezone={TIME_ZONE}") for key, value in harness.SPARK_SETTINGS.items() if "Delta" not in value}
    with tempfile.TemporaryDirectory() as folder:
        settings.update({"spark.driver.extraClassPath": os.pathsep.join(map(str, driver_jars())), "spark.sql.warehouse.dir": folder})
        spark = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()
        spark.sparkContext.setLogLevel("OFF")
        for database in SERVERS:
            if list(recorded(database)) != cases(database):
                with running(database) as server:
                    record(spark, server)
        spark.stop()


if __name__ == "__main__":
    main()
