"""Several catalogs: which table a name means, and the statements and writers that lead to Iceberg.

Each step of a script is SQL or Python, with its rows or a pattern of its error. The `wide` test runs the scripts on Apache Spark.
"""
import os
import subprocess
import sys

import pytest
from iceberg_tables import add_catalog, apache_spark, catalog_settings, pyiceberg_rows, session
from job_commands import Jobs
from pyspark.errors import PySparkException
from step_scripts import differences

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

NO_TABLE, NO_SCHEMA, TAKEN = "TABLE_OR_VIEW_NOT_FOUND", "SCHEMA_NOT_FOUND", "TABLE_OR_VIEW_ALREADY_EXISTS"
CURRENT = "SELECT current_catalog(), current_database()"
SESSION_CATALOG = "org.apache.iceberg.spark.SparkSessionCatalog"
DERIVED = [("current-snapshot-id", "none"), ("format", "iceberg/parquet"), ("format-version", "2")]
CODEC = ("write.parquet.compression-codec", "zstd")

NAMESPACES = [
    ("CREATE NAMESPACE ice.a", []),
    ("CREATE NAMESPACE ice.a", "SCHEMA_ALREADY_EXISTS"),
    ("CREATE NAMESPACE IF NOT EXISTS ice.a", []),
    ("CREATE NAMESPACE ice.a.Sub", []),
    ("SHOW CATALOGS LIKE 'ice|spark*'", [("ice",), ("spark_catalog",)]),
    ("SHOW NAMESPACES IN ice", [("a",)]),
    ("SHOW NAMESPACES IN ice.a LIKE 'a.s*'", [("a.Sub",)]),
    ("SHOW NAMESPACES IN ice.b", NO_SCHEMA),
    ("SHOW TABLES IN ice.b", "NoSuchNamespaceException"),
    ("DESCRIBE NAMESPACE ice.a.Sub", [("Catalog Name", "ice"), ("Namespace Name", "a.Sub"), ("Location", "WAREHOUSE/a/Sub")]),
    ("CREATE TABLE ice.a.Sub.T AS SELECT 1 n", []),
    ("CREATE TABLE ice.a.Sub.t AS SELECT 2 n", []),
    ("SELECT ice.a.Sub.T.n FROM ice.a.Sub.T", [(1,)]),
    ("SELECT * FROM ice.a.sub.t", NO_TABLE),
    ("SHOW TABLES IN ice.a.Sub", [("a.Sub", "T", False), ("a.Sub", "t", False)]),
    ("CREATE DATABASE a", []),
    ("CREATE TABLE a.t USING parquet AS SELECT 3 n", []),
    ("CREATE TEMPORARY VIEW of_warehouse AS SELECT * FROM a.t", []),
    ("USE ice.b", NO_SCHEMA),
    ("USE ice", []),
    (CURRENT, [("ice", "")]),
    ("SELECT * FROM a.t", NO_TABLE),
    ("CREATE TABLE a.t AS SELECT 4 n", []),
    ("USE a.Sub", []),
    ("SET CATALOG ice", []),
    ("SHOW CURRENT NAMESPACE", [("ice", "a.Sub")]),
    ("CREATE TEMPORARY VIEW of_ice AS SELECT * FROM t UNION SELECT * FROM a.t", []),
    ("CREATE VIEW spark_catalog.a.v AS SELECT * FROM T", []),
    ("SELECT * FROM of_warehouse UNION ALL SELECT * FROM spark_catalog.a.t", [(3,), (3,)]),
    ("SHOW TABLES IN spark_catalog.a LIKE 't'", [("a", "t", False)]),
    ("> spark.read.format('iceberg').load('T')", [(1,)]),
    ("> [(it.name, it.catalog) for it in spark.catalog.listDatabases()]", [("a", "ice")]),
    ("> [(spark.catalog.tableExists('t'), spark.catalog.tableExists('u'), spark.catalog.databaseExists('a.Sub'))]", [(True, False, True)]),
    ("USE spark_catalog", []),
    (CURRENT, [("spark_catalog", "default")]),
    ("SELECT * FROM of_ice UNION ALL SELECT * FROM a.v", [(1,), (2,), (4,)]),
    ("> spark.catalog.setCurrentCatalog('ice')", None),
    ("DROP DATABASE spark_catalog.a CASCADE", []),
    ("SELECT * FROM a.t", [(4,)]),
    ("DROP NAMESPACE a.Sub CASCADE", "not empty"),
    ("DROP TABLE a.Sub.T PURGE", []),
    ("DROP TABLE a.Sub.T", NO_TABLE),
    ("DROP TABLE IF EXISTS a.Sub.T", []),
    ("DROP TABLE a.Sub.t", []),
    ("DROP NAMESPACE a.Sub", []),
    ("DROP NAMESPACE a.Sub", NO_SCHEMA),
    ("DROP NAMESPACE IF EXISTS a.Sub", []),
]

DESCRIPTIONS = [
    ("CREATE TABLE ice.db.t (id INT NOT NULL COMMENT 'i', s STRING, ts TIMESTAMP) USING iceberg OPTIONS (o = 2) "
     "PARTITIONED BY (date(ts), bucket(4, id), truncate(s, 2)) COMMENT 'c' TBLPROPERTIES (a = 1)", []),
    ("DESCRIBE ice.db.t", [("id", "int", "i"), ("s", "string", None), ("ts", "timestamp", None), ("", "", ""), ("# Partitioning", "", ""),
                           ("Part 0", "days(ts)", ""), ("Part 1", "bucket(4, id)", ""), ("Part 2", "truncate(2, s)", "")]),
    ("> [row[:2] for row in spark.sql('DESCRIBE EXTENDED ice.db.t').collect() if row[0] in ('Name', 'Comment', 'Location', 'Provider')]",
     [("Name", "ice.db.t"), ("Comment", "c"), ("Location", "WAREHOUSE/db/t"), ("Provider", "iceberg")]),
    ("SHOW TBLPROPERTIES ice.db.t", [("a", "1"), *DERIVED, ("o", "2"), ("option.o", "2"), CODEC]),
    ("SHOW TBLPROPERTIES ice.db.t ('x')", [("x", "Table ice.db.t does not have property: x")]),
    ("SHOW CREATE TABLE ice.db.t",
     [("CREATE TABLE ice.db.t (\n  id INT NOT NULL COMMENT 'i',\n  s STRING,\n  ts TIMESTAMP)\nUSING iceberg\nOPTIONS (\n  'o' = '2')\n"
       "PARTITIONED BY (days(ts), truncate(2, s))\nCLUSTERED BY (id)\nINTO 4 BUCKETS\nCOMMENT 'c'\nLOCATION 'WAREHOUSE/db/t'\nTBLPROPERTIES (\n  "
       + ",\n  ".join(f"'{key}' = '{value}'" for key, value in [("a", "1"), *DERIVED, CODEC]) + ")\n",)]),
    ("DESCRIBE ice.db.t id", [("col_name", "id"), ("data_type", "int"), ("comment", "i")]),
    ("> [row[0] for row in spark.sql('DESCRIBE ice.db.t.history').collect()]",
     ["made_current_at", "snapshot_id", "parent_id", "is_current_ancestor"]),
    ("> [spark.catalog.getTable('ice.db.t')[:]]", [("t", "ice", ["db"], "c", "MANAGED", False)]),
    ("ALTER TABLE ice.db.t REPLACE PARTITION FIELD ts_day WITH hours(ts) AS h", []),
    ("ALTER TABLE ice.db.t DROP PARTITION FIELD bucket(4, id)", []),
    ("ALTER TABLE ice.db.t WRITE DISTRIBUTED BY PARTITION LOCALLY ORDERED BY s DESC, years(ts) NULLS LAST", []),
    ("ALTER TABLE ice.db.t SET IDENTIFIER FIELDS id", []),
    ("> [row for row in spark.sql('SHOW TBLPROPERTIES ice.db.t').collect() if row.key.endswith(('fields', 'order', 'mode'))]",
     [("identifier-fields", "[id]"), ("sort-order", "s DESC NULLS LAST, years(ts) ASC NULLS LAST"), ("write.distribution-mode", "hash")]),
    ("> [row[1] for row in spark.sql('DESCRIBE ice.db.t').collect()[5:]]", ["truncate(2, s)", "hours(ts)"]),
    ("CREATE TABLE ice.db.u (id INT) PARTITIONED BY (k STRING)", []),
    ("> [(it.name, it.isPartition) for it in spark.catalog.listColumns('ice.db.u')]", [("id", False), ("k", True)]),
    ("CREATE TABLE ice.db.u (id INT)", TAKEN),
    ("REPLACE TABLE ice.db.v (id INT)", NO_TABLE),
    ("CREATE TABLE ice.db.v (id INT) USING csv", "Unsupported format in USING: csv"),
    ("SHOW PARTITIONS ice.db.u", "PARTITION_MANAGEMENT_IS_UNSUPPORTED"),
    ("ALTER TABLE ice.db.u DROP PARTITION (k = 'a')", "PARTITION_MANAGEMENT_IS_UNSUPPORTED"),
    ("TRUNCATE TABLE ice.db.u PARTITION (k = 'a')", "PARTITION_MANAGEMENT_IS_UNSUPPORTED"),
    ("MSCK REPAIR TABLE ice.db.u", "NOT_SUPPORTED_COMMAND_FOR_V2_TABLE"),
    ("ANALYZE TABLE ice.db.u COMPUTE STATISTICS", "NOT_SUPPORTED_COMMAND_FOR_V2_TABLE"),
    ("ALTER TABLE ice.db.u RENAME TO db.v", "Cannot rename Hadoop tables"),
]

ROWS = "SELECT * FROM ice.db.t"
FIRST = "{spark.table('ice.db.t.history').orderBy('made_current_at').first().snapshot_id}"
WRITES = [
    ("> rows(1, 'a').writeTo('ice.db.t').append()", NO_TABLE),
    ("> rows(1, 'a').writeTo('ice.db.t').replace()", NO_TABLE),
    ("> rows(1, 'a').write.format('iceberg').mode('append').save('ice.db.t')", NO_TABLE),
    ("> rows(1, 'a').writeTo('ice.db.t').partitionedBy('k').tableProperty('p', 'q').create()", None),
    ("> rows(1, 'a').writeTo('ice.db.t').create()", TAKEN),
    ("SHOW TBLPROPERTIES ice.db.t ('p')", [("p", "q")]),
    ("CACHE TABLE ice.db.t", []),
    ("INSERT INTO ice.db.t PARTITION (k = 'b') VALUES (2)", []),
    ("INSERT INTO ice.db.t PARTITION (id = 2) VALUES ('b')", "NON_PARTITION_COLUMN"),
    ("INSERT INTO ice.db.t VALUES (2)", "NOT_ENOUGH_DATA_COLUMNS"),
    ("INSERT INTO ice.db.t (k) VALUES ('c')", "CANNOT_FIND_DATA"),
    ("> rows(3, 'c').select('k', 'id').write.mode('append').saveAsTable('ice.db.t')", None),
    ("INSERT OVERWRITE ice.db.t PARTITION (k = 'a') VALUES (4)", []),
    ("> rows(5, 'b').writeTo('ice.db.t').overwritePartitions()", None),
    ("> rows(6, 'c').writeTo('ice.db.t').overwrite(F.col('k') == 'c')", None),
    (ROWS, [(4, "a"), (5, "b"), (6, "c")]),
    ("> spark.conf.set('spark.sql.sources.partitionOverwriteMode', 'dynamic')", None),
    ("> rows(7, 'a').toDF('x', 'y').write.insertInto('ice.db.t', overwrite=True)", None),
    ("UPDATE ice.db.t SET id = 8 WHERE k = 'b'", []),
    ("DELETE FROM ice.db.t WHERE k = 'c'", []),
    (ROWS, [(7, "a"), (8, "b")]),
    ("> rows(9, 'a').write.format('iceberg').mode('overwrite').save('ice.db.t')", None),
    ("MERGE INTO ice.db.t USING (SELECT 10 id, 'd' k) s ON t.id = s.id WHEN NOT MATCHED THEN INSERT *", []),
    (ROWS, [(9, "a"), (10, "d")]),
    ("UNCACHE TABLE ice.db.t", []),
    (f"> spark.sql(f\"{ROWS} VERSION AS OF {FIRST}\")", [(1, "a")]),
    (f"> spark.table(f\"ice.db.t.snapshot_id_{FIRST}\")", [(1, "a")]),
    (f"> spark.sql(f\"{ROWS}.snapshot_id_{FIRST} VERSION AS OF 1\")", "both table identifier and AS OF"),
    (f"{ROWS} VERSION AS OF 'main'", [(9, "a"), (10, "d")]),
    ("> spark.read.format('iceberg').load('WAREHOUSE/db/t#files').select('record_count')", [(1,), (1,)]),
    ("CACHE TABLE ice.db.t", []),
    (f"> spark.sql(f\"CALL ice.system.rollback_to_snapshot('db.t', {FIRST})\").columns", ["previous_snapshot_id", "current_snapshot_id"]),
    (ROWS, [(1, "a")]),
    ("TRUNCATE TABLE ice.db.t", []),
    (ROWS, []),
    ("> spark.sql(\"SELECT 1 n, DATE'2024-01-31' d\").writeTo('ice.db.t').partitionedBy(F.months('d'), F.bucket(2, 'n')).createOrReplace()", None),
    ("SELECT partition.* FROM ice.db.t.partitions", [(648, 0)]),
    ("> rows(2, 'b').write.mode('overwrite').saveAsTable('ice.db.t')", None),
    ("> rows(3, 'c').write.format('iceberg').mode('ignore').save('ice.db.t')", None),
    ("> rows(4, 'd').write.format('iceberg').save('ice.db.u')", None),
    ("> stream(spark.readStream.table('ice.db.u'), lambda writer: writer.toTable('ice.db.v'))", None),
    ("> stream(spark.readStream.format('iceberg').load('ice.db.v'), lambda writer: writer.format('iceberg').start('ice.db.t'))", None),
    (ROWS, [(2, "b"), (4, "d")]),
    ("> [rows(n, 'e').write.mode('append').partitionBy('k').bucketBy(2, 'id').saveAsTable('ice.db.w') for n in (5, 6)][0]", None),
    ("SELECT id FROM ice.db.w", [(5,), (6,)]),
]

SESSION = [
    ("> [spark.conf.set(*pair) for pair in catalog_settings('WAREHOUSE', 'spark_catalog').items()] and None", None),
    (f"> spark.conf.set('spark.sql.catalog.spark_catalog', '{SESSION_CATALOG}')", None),
    ("CREATE TABLE of_iceberg USING iceberg AS SELECT 1 n", []),
    ("CREATE TABLE of_files USING parquet AS SELECT 2 n", []),
    ("INSERT INTO default.of_iceberg SELECT * FROM of_files", []),
    ("SELECT * FROM ice.default.of_iceberg", [(1,), (2,)]),
    ("SELECT * FROM ice.default.of_files", NO_TABLE),
    ("SELECT count(*) FROM spark_catalog.default.of_iceberg.snapshots", [(2,)]),
    ("SELECT count(*) FROM default.of_iceberg.snapshots", [(2,)]),
    ("CREATE TABLE of_iceberg (n INT) USING iceberg", TAKEN),
    ("> [(spark.sql(\"CALL system.ancestors_of('of_iceberg')\").count(),)]", [(2,)]),
    ("DROP TABLE of_iceberg", []),
    ("DROP TABLE of_files", []),
    ("SELECT * FROM of_iceberg", NO_TABLE),
]

DEFAULT = [
    ("> [spark.conf.set('spark.sql.catalog.ice.default-namespace', 'a.b'), spark.conf.set('spark.sql.defaultCatalog', 'ice')][0]", None),
    (CURRENT, [("ice", "a.b")]),
    ("> rows(1, 'a').write.saveAsTable('t')", None),
    ("> rows(2, 'b').write.parquet('WAREHOUSE/files')", None),
    ("> rows(3, 'c').createOrReplaceGlobalTempView('of_names')", None),
    ("SELECT * FROM ice.a.b.t UNION SELECT * FROM parquet.`WAREHOUSE/files` UNION SELECT * FROM global_temp.of_names",
     [(1, "a"), (2, "b"), (3, "c")]),
    ("> [(spark.sql(\"CALL system.ancestors_of('t')\").count(),)]", [(1,)]),
    ("USE spark_catalog.default", []),
    ("SELECT * FROM t", NO_TABLE),
]

SCRIPTS = {"namespaces": NAMESPACES, "descriptions": DESCRIPTIONS, "writes": WRITES, "session": SESSION, "default": DEFAULT}


@pytest.fixture
def spark(andiron, tmp_path):
    with session(andiron.remote, tmp_path) as spark:
        spark.conf.set("spark.andiron.builder.warehouse.dir", f"{tmp_path}_spark")
        yield spark


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_has_the_outcomes_that_it_has_in_spark(spark, tmp_path, name):
    assert differences(spark, tmp_path, SCRIPTS[name]) == []


@pytest.mark.wide
def test_the_outcomes_are_those_of_apache_spark(tmp_path):
    with apache_spark() as original:
        for name, script in SCRIPTS.items():
            assert differences(add_catalog(original.newSession(), tmp_path / name), tmp_path / name, script) == []


def test_views_and_caches_follow_the_commits_of_other_sessions(andiron, spark, tmp_path):
    spark.sql("CREATE TABLE ice.db.t AS SELECT 1 n")
    spark.table("ice.db.t").createTempView("frame")
    spark.sql("CREATE TEMPORARY VIEW query AS SELECT * FROM ice.db.t")
    cached = spark.table("ice.db.t").where("n > 0").cache()
    assert cached.count() == 1
    with session(andiron.remote, tmp_path) as other:
        other.sql("INSERT INTO ice.db.t VALUES (2)")
    assert [rows.count() for rows in (spark.table("frame"), spark.table("query"), cached)] == [2, 2, 2]


def test_tables_are_listed_and_the_server_has_a_catalog_of_its_own(spark, tmp_path):
    assert differences(spark, tmp_path, [
        ("CREATE TABLE iceberg.of_names.t COMMENT 'c' AS SELECT 1 n", []),
        ("SHOW NAMESPACES IN iceberg LIKE 'of_names'", [("of_names",)]),
        ("> [it[:] for it in spark.catalog.listTables('iceberg.of_names')]", [("t", "iceberg", ["of_names"], "c", "MANAGED", False)]),
        ("USE iceberg", []),
        ("RESET", []),
        ("DROP TABLE of_names.t", []),
        ("DROP NAMESPACE of_names", []),
    ]) == []


def test_what_is_missing_is_refused_by_name(spark, tmp_path):
    spark.conf.set("spark.sql.catalog.hive", "org.apache.iceberg.spark.SparkCatalog")
    assert differences(spark, tmp_path, [
        ("CREATE TABLE ice.db.t AS SELECT 1 n", []),
        ("ALTER TABLE ice.db.t CREATE OR REPLACE BRANCH b RETAIN 2 DAYS", "branches and tags"),
        ("ALTER TABLE ice.db.t DROP TAG IF EXISTS b", "branches and tags"),
        ("INSERT INTO ice.db.t.branch_b VALUES (1)", "branch"),
        ("DELETE FROM ice.db.t.files", "metadata table"),
        ("CREATE VIEW ice.db.v AS SELECT 1 n", "a view in the iceberg catalog ice"),
        ("SELECT * FROM table_changes('ice.db.t', 0)", "DELTA_TABLE_ONLY_OPERATION"),
        ("VACUUM ice.db.t", "DELTA_ONLY_OPERATION"),
        ("SELECT * FROM ice.db.`../t`", "INVALID_SCHEMA_OR_RELATION_NAME"),
        ("SELECT * FROM hive.db.t", "Hive catalog"),
        ("CREATE TABLE t (n INT) USING iceberg", "USING iceberg in the catalog spark_catalog"),
        ("CREATE TABLE t (d DATE) USING delta PARTITIONED BY (days(d))", "PARTITIONED BY days(d) of a delta table"),
        ("CREATE TABLE t (d DATE) USING parquet PARTITIONED BY (bucket(2, d))", "PARTITIONED BY bucket(2, d) of a parquet table"),
        ("CREATE TABLE t (n INT) USING delta", []),
        ("ALTER TABLE t WRITE ORDERED BY n", "WRITE of a Delta table"),
        ("CALL system.expire_snapshots('t')", "CALL outside an Iceberg catalog"),
        ("> spark.conf.set('spark.sql.defaultCatalog', 'typo')", None),
        ("SELECT * FROM t", "CATALOG_NOT_FOUND"),
    ]) == []


def test_programs_with_a_replaced_catalog_run_in_the_warehouse(spark, tmp_path):
    spark.conf.set("spark.andiron.iceberg.localCatalog.unity", "")
    for key, value in {"defaultCatalog": "unity", "catalog.unity": "io.unitycatalog.spark.UCSingleCatalog",
                       "catalog.spark_catalog": SESSION_CATALOG, "catalog.spark_catalog.type": "hive"}.items():
        spark.conf.set(f"spark.sql.{key}", value)
    assert differences(spark, tmp_path, [
        ("SET CATALOG unity", []),
        ("CREATE TABLE t AS SELECT 1 n", []),
        ("CREATE TABLE u (n INT) USING iceberg", "Hive catalog"),
        ("CREATE DATABASE iceberg", []),
        ("CREATE TABLE iceberg.t AS SELECT n + 1 n FROM t", []),
        ("USE iceberg", []),
        ("SELECT current_catalog(), n FROM t", [("spark_catalog", 2)]),
    ]) == []


def test_a_confined_session_reaches_no_catalog(spark):
    spark.sql("CREATE TABLE ice.db.t AS SELECT 1 n")
    spark.conf.set("spark.sql.defaultCatalog", "ice")
    spark.conf.set("spark.andiron.restriction.confined", "true")
    for statement in ("SELECT * FROM ice.db.t", "SELECT * FROM db.t", "SELECT * FROM iceberg.kafka.t", "DESCRIBE ice.db.t", "SHOW TABLES IN ice.db",
                      "SHOW TABLES IN ice.kafka", "SHOW NAMESPACES IN ice", "CALL ice.system.ancestors_of('db.t')", "USE ice"):
        with pytest.raises(PySparkException, match="INSUFFICIENT_PERMISSIONS"):
            spark.sql(statement).collect()
    assert spark.sql(CURRENT).collect() == [("spark_catalog", "default")]


PROGRAM = """
from pyspark.sql import SparkSession, functions as F

spark = (SparkSession.builder.master("local[*]")
         .config("spark.jars.packages", "org.apache.iceberg:iceberg-spark-runtime-3.5_2.12:1.9.2,org.apache.iceberg:iceberg-aws-bundle:1.9.2")
         .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
         .config("spark.sql.defaultCatalog", "local")
         .config("spark.sql.catalog.local", "org.apache.iceberg.spark.SparkCatalog")
         .config("spark.sql.catalog.local.type", "hadoop")
         .getOrCreate())
rows = spark.createDataFrame([(1, "2024-01-31")], "id long, day string").withColumn("day", F.to_date("day"))
rows.writeTo("db.t").partitionedBy(F.years("day"), F.bucket(4, F.col("id"))).createOrReplace()
spark.sql("INSERT INTO local.db.t VALUES (2, DATE'2025-02-01')")
print(spark.table("db.t").count(), [row.operation for row in spark.sql("SELECT * FROM db.t.snapshots").collect()])
"""


@pytest.mark.usefixtures("kafka_port")
def test_a_program_runs_unchanged_and_as_a_job(binary, start, tmp_path):
    options = ["--packages", "org.apache.iceberg:iceberg-spark-runtime-3.5_2.12:1.9.2", "--conf", "spark.sql.catalog.local.warehouse=lake"]
    (tmp_path / "program.py").write_text(PROGRAM)
    done = subprocess.run([binary, "run", *options, "program.py"], cwd=tmp_path, capture_output=True, text=True, timeout=120,
                          env={**os.environ, "PYSPARK_PYTHON": sys.executable})
    assert (done.returncode, done.stdout, done.stderr) == (0, "2 ['overwrite', 'append']\n", "")

    # A server's settings define catalogs for all its sessions, but give them no secret.
    settings = {**catalog_settings(tmp_path / "lake", "shared"), "spark.sql.catalog.shared.credential": "id:key"}
    server = start(cwd=tmp_path, overrides=[f"{key}={value}" for key, value in settings.items()])
    jobs = Jobs(binary, server.remote, tmp_path)
    jobs.submit("lake", "program.py", PROGRAM, *options)
    jobs.wait_for_rows("SELECT count(*) n FROM shared.db.t.snapshots", [{"n": 4}])
    assert sorted(row["id"] for row in pyiceberg_rows(tmp_path / "lake/db/t")) == [1, 2]
    with session(server.remote, tmp_path) as spark:
        assert spark.conf.get("spark.sql.catalog.shared.credential", None) is None
