"""Generated graphs and cases of AUTO CDC, run through `pyspark.pipelines`. An answer has the columns and a digest of the rows of each table, or
the class of the error, which is null if Spark gives none.

`python tests/compat/script.py generated_pipelines URL` adds the answers that are missing, from the Spark Connect server of Spark 4.3 at URL.
That needs tests/peers/MemoryCatalog.java on its class path, and `spark.sql.catalog.memory=MemoryCatalog`.
"""
import hashlib
import json
import pathlib
import random
import sys
import tempfile

from pipeline_cases import error_class

ANSWERS = pathlib.Path(__file__).with_suffix(".json")
GRAPHS = 200

SETUP = [
    "CREATE DATABASE IF NOT EXISTS given",
    "CREATE TABLE IF NOT EXISTS given.numbers USING parquet AS SELECT id % 4 AS k, nullif(id, 5) AS n FROM range(0, 9, 1, 1)",
    # 40 keys with some 8 events each, of which every sixth comes twice.
    """CREATE TABLE IF NOT EXISTS given.changes USING parquet AS
       SELECT pmod(hash(n), 20) AS id, concat('r', n % 2) AS region, n AS lsn, if(pmod(hash(n, 1), 5) = 0, 'd', 'u') AS op,
              nullif(pmod(hash(n, 2), 3), 0) AS level, pmod(hash(n, 3), 2) AS seen
       FROM (SELECT id % 300 AS n FROM range(0, 350, 1, 1))""",
]

SOURCE = "STREAM(spark_catalog.given.changes)"
FLOW = "CREATE STREAMING TABLE t; CREATE FLOW f AS AUTO CDC INTO t FROM"
KEYED = f"{FLOW} {SOURCE} KEYS (id, region) APPLY AS DELETE WHEN op = 'd' SEQUENCE BY"
VIEW = f"CREATE TEMPORARY VIEW v AS SELECT *, 1 AS {{}} FROM {SOURCE}; {FLOW} STREAM(v) KEYS (id) SEQUENCE BY lsn STORED AS SCD TYPE 2"
AUTO_CDC = {
    "cdc_latest": f"{KEYED} lsn COLUMNS * EXCEPT (op)",
    "cdc_listed": f"{KEYED} struct(seen, lsn) COLUMNS (level, REGION, id) STORED AS SCD TYPE 1",
    "cdc_inline": f"CREATE STREAMING TABLE t FLOW AUTO CDC FROM {SOURCE} KEYS (id) APPLY AS DELETE WHEN level = 1 SEQUENCE BY -lsn",
    "cdc_history": f"{KEYED} lsn COLUMNS * EXCEPT (op, lsn) STORED AS SCD TYPE 2",
    "cdc_every_event": f"{KEYED} lsn STORED AS SCD TYPE 2",
    "cdc_tracked": f"{KEYED} struct(lsn, seen) STORED AS SCD TYPE 2 TRACK HISTORY ON (level)",
    "cdc_untracked": f"{KEYED} CAST(lsn AS STRING) COLUMNS (id, region, seen) STORED AS SCD TYPE 2 TRACK HISTORY ON * EXCEPT (seen)",
    "cdc_null_key": f"{FLOW} {SOURCE} KEYS (level) SEQUENCE BY lsn",
    "cdc_null_sequence": f"{KEYED} level",
    "cdc_unordered": f"{KEYED} map(1, lsn)",
    "cdc_no_sequence": f"{FLOW} {SOURCE} KEYS (id)",
    "cdc_no_stream": f"{FLOW} spark_catalog.given.changes KEYS (id) SEQUENCE BY lsn",
    "cdc_key_left_out": f"{KEYED} lsn COLUMNS * EXCEPT (id)",
    "cdc_missing_column": f"{KEYED} lsn COLUMNS * EXCEPT (missing)",
    "cdc_tracked_key": f"{KEYED} lsn STORED AS SCD TYPE 2 TRACK HISTORY ON (id)",
    "cdc_tracked_in_type_1": f"{KEYED} lsn TRACK HISTORY ON (level)",
    "cdc_two_flows": f"{KEYED} lsn; CREATE FLOW g AS INSERT INTO t BY NAME SELECT id FROM {SOURCE}",
    "cdc_reserved_prefix": VIEW.format("__spark_autocdc_x"),
    "cdc_reserved_name": VIEW.format("__START_AT"),
}

# Each query gives the columns k and n.
OF_ANY = ["SELECT * FROM {0}", "SELECT k, n * 2 AS n FROM {0} WHERE k > 0", "SELECT n, k FROM {0} WHERE n > 100",
          "SELECT a.k, a.n + b.n AS n FROM {0} a JOIN {1} b ON a.k = b.n"]
OF_BATCHES = ["SELECT k, sum(n) AS n FROM {0} GROUP BY k", "SELECT count(*) AS k, max(n) AS n FROM {0}",
              "SELECT k, n FROM {0} UNION ALL SELECT n, k FROM {1}", "SELECT k, n FROM {0} WHERE n >= (SELECT avg(n) FROM {1})",
              "WITH c AS (SELECT * FROM {0}) SELECT k, sum(n) OVER (PARTITION BY k) AS n FROM c"]
FAULTS = ["CREATE MATERIALIZED VIEW x AS SELECT * FROM STREAM given.numbers", "CREATE STREAMING TABLE x AS SELECT * FROM last",
          "CREATE MATERIALIZED VIEW last AS SELECT 1 AS k", "CREATE FLOW x AS INSERT INTO last BY NAME SELECT * FROM given.numbers",
          "CREATE MATERIALIZED VIEW x (k STRING) AS SELECT k FROM last", "CREATE STREAMING TABLE x",
          "CREATE MATERIALIZED VIEW x AS SELECT missing FROM last", "CREATE VIEW x AS SELECT * FROM STREAM given.numbers"]


def graph(seed: int) -> str:
    choice = random.Random(seed)
    batches, streams, statements = ["given.numbers"], ["given.numbers"], []

    def query(is_stream: bool) -> str:
        first = f"STREAM({choice.choice(streams[-2:])})" if is_stream else choice.choice(batches[-2:])
        return choice.choice(OF_ANY if is_stream else OF_ANY + OF_BATCHES).format(first, choice.choice(batches))

    for name in ["a0", "a1", "a2"][:choice.randint(1, 3)]:
        is_stream, is_view = choice.random() < 0.4, choice.random() < 0.4
        kind = "TEMPORARY VIEW" if is_view else "STREAMING TABLE" if is_stream else "MATERIALIZED VIEW"
        statements.append(f"CREATE {kind} {name} AS {query(is_stream)}")
        if is_stream:
            streams.append(name)
        if not (is_stream and is_view):
            batches.append(name)
    statements.append(f"CREATE MATERIALIZED VIEW last AS {query(False)}")
    if choice.random() < 0.3:
        statements.append(choice.choice(FAULTS))
    choice.shuffle(statements)
    return ";\n".join(statements)


CASES = AUTO_CDC | {f"graph_{seed}": graph(seed) for seed in range(GRAPHS)}


def answer(spark, name: str, catalog: str = "spark_catalog") -> dict | str | None:
    from pyspark.errors import PySparkException
    from pyspark.pipelines.spark_connect_graph_element_registry import SparkConnectGraphElementRegistry
    from pyspark.pipelines.spark_connect_pipeline import create_dataflow_graph, start_run

    spark.sql(f"DROP DATABASE IF EXISTS {name} CASCADE")
    spark.sql(f"CREATE DATABASE {name}")
    events = []
    try:
        graph_id = create_dataflow_graph(spark, catalog, name, {})
        SparkConnectGraphElementRegistry(spark, graph_id).register_sql(CASES[name], pathlib.Path("p.sql"))
        with tempfile.TemporaryDirectory() as storage:
            for event in start_run(spark, graph_id, None, False, None, False, f"file://{storage}"):
                events.append(str(event))
    except PySparkException as error:
        # The cause of a failed flow may be only in an event.
        return error_class(" ".join([str(error), *events]).replace("[PIPELINE_RUN_FAILED]", "").replace("[STREAM_FAILED]", ""))
    tables = {}
    for listed in spark.sql(f"SHOW TABLES IN {catalog}.{name}").collect():
        if not listed.tableName.startswith("__spark_autocdc"):
            table = spark.table(f"{catalog}.{name}.{listed.tableName}")
            rows = sorted(json.dumps(row) for row in table.collect())
            tables[listed.tableName] = [table.schema.simpleString(), len(rows), hashlib.sha256(str(rows).encode()).hexdigest()[:12]]
    return tables


def record(url: str) -> None:
    from pyspark.sql import SparkSession

    spark = SparkSession.builder.remote(url).create()
    answers = json.loads(ANSWERS.read_text())
    for statement in SETUP:
        spark.sql(statement)
    for name in [name for name in CASES if name not in answers]:
        # Spark leaves the session in the catalog of the last pipeline.
        spark.sql("USE spark_catalog.default")
        answers[name] = answer(spark, name, "memory" if name in AUTO_CDC else "spark_catalog")
        ANSWERS.write_text("{\n" + ",\n".join(f"{json.dumps(key)}: {json.dumps(value)}" for key, value in answers.items()) + "\n}\n")


if __name__ == "__main__":
    record(sys.argv[1])
