"""Pipelines that Apache Spark runs too. `python tests/compat/script.py pipeline_cases URL` records the answers of the Spark Connect server
of Spark 4.1 or later at URL. An answer is the rows of each table, or the class of the error, which is null if Spark gives none."""
import json
import pathlib
import re
import sys
import tempfile

ANSWERS = pathlib.Path(__file__).with_name("pipeline_answers.json")

SETUP = [
    "CREATE DATABASE input",
    "CREATE TABLE input.numbers USING parquet AS SELECT id, concat('n', id) AS name, id % 2 AS odd FROM range(4)",
    "CREATE TABLE input.kinds USING parquet AS SELECT * FROM VALUES (0L, 'even'), (1L, 'odd') AS t (odd, kind)",
    "CREATE TABLE input.events USING parquet AS SELECT id * 4 AS second, timestamp_seconds(id * 4) AS time FROM range(10)",
]
COPY = "SELECT * FROM STREAM input.numbers"
TABLE = f"CREATE STREAMING TABLE t AS {COPY};"
FLOW = "CREATE STREAMING TABLE t; CREATE FLOW f AS"

CASES = {
    "any_order": """
        -- a comment; with a semicolon
        CREATE VIEW total AS SELECT sum(n) AS n FROM last;
        CREATE STREAMING TABLE last AS SELECT middle.id * 10 AS n, ';' AS s FROM STREAM(middle);;
        CREATE STREAMING TABLE IF NOT EXISTS middle COMMENT 'c' TBLPROPERTIES ('a' = 'b') AS SELECT f.id FROM STREAM first f WHERE odd = 1;
        CREATE TEMPORARY VIEW first AS SELECT * FROM STREAM input.numbers /* ; */""",
    "flows": """
        CREATE FLOW a AS INSERT INTO t BY NAME SELECT id, name FROM STREAM input.numbers WHERE id < 2;
        CREATE STREAMING TABLE t;
        CREATE STREAMING TABLE declared (id BIGINT COMMENT 'c', more STRING, odd BIGINT) PARTITIONED BY (odd);
        CREATE FLOW b COMMENT 'c' AS INSERT INTO TABLE declared BY NAME SELECT odd, id FROM STREAM input.numbers""",
    "names": """
        CREATE STREAMING TABLE t AS WITH t AS (SELECT id, odd FROM STREAM input.numbers), u AS (SELECT * FROM t) SELECT * FROM u;
        CREATE TEMPORARY VIEW kinds AS SELECT odd, upper(kind) AS kind FROM input.kinds;
        CREATE STREAMING TABLE `joined` AS SELECT id, kind FROM STREAM spark_catalog.names.t JOIN kinds USING (odd);
        USE SCHEMA input;
        CREATE STREAMING TABLE names.used AS SELECT name FROM STREAM numbers""",
    "settings": """
        SET spark.sql.session.timeZone = Asia/Tokyo;
        CREATE STREAMING TABLE east AS SELECT hour(time) AS h FROM STREAM input.events WHERE second = 0;
        SET spark.sql.session.timeZone = UTC;
        CREATE STREAMING TABLE west AS SELECT hour(time) AS h FROM STREAM input.events WHERE second = 0""",
    "watermarks": """
        CREATE STREAMING TABLE t AS SELECT unix_seconds(window.start) AS start, count(*) AS n
        FROM STREAM input.events WATERMARK time DELAY OF INTERVAL 10 SECONDS GROUP BY window(time, '10 seconds');
        CREATE STREAMING TABLE u AS SELECT unix_seconds(window.start) AS start, sum(e.second) AS n
        FROM STREAM(input.events) WATERMARK timestamp_seconds(second + 5) AS later DELAY OF INTERVAL '1' SECOND e
        GROUP BY window(later, '10 seconds')""",
    "empty": "-- nothing",
    "only_temporary": f"CREATE TEMPORARY VIEW v AS {COPY}",
    "syntax": f"{TABLE} CREATE STREAMING TABLE u AS SELECT 1 + FROM FROM (",
    "other_statement": f"{TABLE} DROP TABLE u",
    "two_tables": TABLE * 2,
    "table_and_view": f"{TABLE} CREATE VIEW t AS SELECT 1",
    "two_flows": f"{FLOW} INSERT INTO t BY NAME {COPY}; CREATE FLOW f AS INSERT INTO t BY NAME SELECT id FROM STREAM input.numbers",
    "flow_like_table": f"{TABLE} CREATE FLOW t AS INSERT INTO t BY NAME SELECT id FROM STREAM input.numbers",
    "no_flow": f"{TABLE} CREATE STREAMING TABLE u (id INT)",
    "no_target": f"{TABLE} CREATE FLOW f AS INSERT INTO u BY NAME {COPY}",
    "dotted_flow": f"CREATE STREAMING TABLE t; CREATE FLOW a.f AS INSERT INTO t BY NAME {COPY}",
    "by_position": f"{FLOW} INSERT INTO t {COPY}",
    "overwrite": f"{FLOW} INSERT OVERWRITE t BY NAME {COPY}",
    "column_list": f"{FLOW} INSERT INTO t (id, name, odd) {COPY}",
    "cycle": "CREATE STREAMING TABLE a AS SELECT * FROM STREAM b; CREATE STREAMING TABLE b AS SELECT * FROM STREAM a",
    "no_stream": "CREATE STREAMING TABLE t AS SELECT * FROM input.numbers",
    "permanent_stream": f"CREATE VIEW v AS {COPY}",
    "permanent_of_temporary": "CREATE TEMPORARY VIEW a AS SELECT 1 AS n; CREATE VIEW b AS SELECT * FROM a",
    "stream_of_batch_view": "CREATE TEMPORARY VIEW v AS SELECT 1 AS n; CREATE STREAMING TABLE t AS SELECT * FROM STREAM v",
    "batch_of_stream_view": f"CREATE TEMPORARY VIEW v AS {COPY}; CREATE STREAMING TABLE t AS SELECT * FROM v",
    "no_input": "CREATE STREAMING TABLE t AS SELECT * FROM STREAM missing",
    "no_column": f"{TABLE} CREATE STREAMING TABLE u AS SELECT missing FROM STREAM t",
    "undeclared_column": f"CREATE STREAMING TABLE t (id BIGINT) AS {COPY}",
    "other_type": "CREATE STREAMING TABLE t (id STRING) AS SELECT id FROM STREAM input.numbers",
    "conflicting_flows": f"{TABLE} CREATE FLOW f AS INSERT INTO t BY NAME SELECT name AS id FROM STREAM input.numbers",
    "both_layouts": f"CREATE STREAMING TABLE t PARTITIONED BY (odd) CLUSTER BY (id) AS {COPY}",
    "buckets": f"CREATE STREAMING TABLE t CLUSTERED BY (id) INTO 2 BUCKETS AS {COPY}",
    "options": f"CREATE STREAMING TABLE t OPTIONS (a 'b') AS {COPY}",
    "unnamed_watermark": "CREATE STREAMING TABLE t AS SELECT * FROM STREAM input.events WATERMARK timestamp_seconds(second) DELAY OF INTERVAL 1 DAY",
    "watermark_of_number": "CREATE STREAMING TABLE t AS SELECT * FROM STREAM input.events WATERMARK second DELAY OF INTERVAL 1 DAY",
}


def error_class(text: str) -> str | None:
    found = re.search(r"\[([A-Z_][A-Z_0-9.]+)\]", text)
    return found and found[1]


def in_order(rows: list[dict]) -> list[dict]:
    """Without nulls, since the tools print them differently."""
    present = [{name: value for name, value in row.items() if value is not None} for row in rows]
    return sorted(present, key=lambda row: json.dumps(row, sort_keys=True))


def record(url: str) -> None:
    from pyspark.errors import PySparkException
    from pyspark.pipelines.spark_connect_graph_element_registry import SparkConnectGraphElementRegistry
    from pyspark.pipelines.spark_connect_pipeline import create_dataflow_graph, start_run
    from pyspark.sql import SparkSession

    spark, answers = SparkSession.builder.remote(url).create(), {}
    for name in ["input", *CASES]:
        spark.sql(f"DROP DATABASE IF EXISTS {name} CASCADE")
    for statement in SETUP:
        spark.sql(statement)
    for name, text in CASES.items():
        spark.sql(f"CREATE DATABASE {name}")
        try:
            graph = create_dataflow_graph(spark, None, name, {})
            SparkConnectGraphElementRegistry(spark, graph).register_sql(text, pathlib.Path("p.sql"))
            with tempfile.TemporaryDirectory() as storage:
                list(start_run(spark, graph, None, False, None, False, f"file://{storage}"))
        except PySparkException as error:
            answers[name] = error.getCondition() or error_class(str(error))
            continue
        tables = sorted(row.tableName for row in spark.sql(f"SHOW TABLES IN {name}").collect())
        answers[name] = {table: in_order([row.asDict() for row in spark.table(f"{name}.{table}").collect()]) for table in tables}
    ANSWERS.write_text("{\n" + ",\n".join(f"{json.dumps(name)}: {json.dumps(answer)}" for name, answer in answers.items()) + "\n}\n")


if __name__ == "__main__":
    record(sys.argv[1])
