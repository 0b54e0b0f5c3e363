"""A session that names a catalog which is not supported writes no table elsewhere."""
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from iceberg_tables import session
from pyspark_programs import run
from step_scripts import differences

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

THRIFT = "thrift://127.0.0.1:1"
UNITY = "io.unitycatalog.spark.UCSingleCatalog"
OWN = "spark.sql.catalog.spark_catalog"
REPLACED = "spark.andiron.iceberg.localCatalog."
USES = [
    "> spark.range(1).write.saveAsTable('sales.orders')",
    "> spark.range(1).write.format('delta').mode('append').option('path', 'WAREHOUSE/orders').saveAsTable('orders')",
    "> spark.range(1).writeTo('orders').createOrReplace()",
    "> stream(spark.readStream.format('rate').load(), lambda writer: writer.toTable('orders'))",
    "> spark.catalog.tableExists('sales.orders')",
    "CREATE TABLE IF NOT EXISTS orders (id INT) USING parquet",
    "CREATE VIEW v AS SELECT 1 n",
    "DROP TABLE IF EXISTS orders",
    "SELECT * FROM sales.orders",
]
WITHOUT_TABLES = [
    ("> spark.range(1).write.format('delta').save('WAREHOUSE/path')", None),
    ("CREATE TEMPORARY VIEW w AS SELECT * FROM delta.`WAREHOUSE/path`", []),
    ("CREATE GLOBAL TEMPORARY VIEW g AS SELECT 1 id", []),
    ("CACHE TABLE w", []),
    ("SHOW VIEWS IN global_temp LIKE 'g'", [("global_temp", "g", True)]),
    ("MERGE INTO delta.`WAREHOUSE/path` t USING global_temp.g ON t.id = g.id WHEN NOT MATCHED THEN INSERT *", [(1, 0, 0, 1)]),
    ("WITH c AS (SELECT * FROM w) SELECT * FROM c", [(0,), (1,)]),
    ("DROP VIEW global_temp.g", []),
    ("SELECT no_such(1)", "UNRESOLVED_ROUTINE"),
    ("CREATE TABLE ice.db.t AS SELECT 1 n", []),
]


@pytest.fixture
def spark(andiron: Any, tmp_path: Path) -> Iterator[Any]:
    with session(andiron.remote, tmp_path) as spark:
        spark.conf.set("spark.andiron.builder.warehouse.dir", f"{tmp_path}/tables")
        yield spark


@pytest.mark.parametrize(("settings", "message", "catalog"), [
    ({"hive.metastore.uris": THRIFT}, "hive.metastore.uris", "spark_catalog"),
    ({"spark.hive.metastore.uris": THRIFT}, "hive.metastore.uris", "spark_catalog"),
    ({"spark.hadoop.javax.jdo.option.ConnectionURL": "jdbc:mysql://127.0.0.1:1/hive"}, "ConnectionURL", "spark_catalog"),
    ({"spark.hadoop.hive.metastore.client.factory.class": "com.example.Own"}, "factory.class", "spark_catalog"),
    ({OWN: "org.apache.iceberg.spark.SparkSessionCatalog", f"{OWN}.uri": THRIFT}, "Hive catalog", "spark_catalog"),
    ({"spark.hadoop.hive.metastore.glue.catalogid": "123456789012"}, "glue.catalogid", "spark_catalog"),
    ({"spark.databricks.sql.initial.catalog.name": "main"}, "Unity catalog", "spark_catalog"),
    ({OWN: "com.example.OwnDeltaCatalog"}, "OwnDeltaCatalog", "spark_catalog"),
    ({OWN: UNITY}, "Unity catalog", "spark_catalog"),
    ({"spark.sql.catalog.main": UNITY, "spark.sql.defaultCatalog": "main"}, "Unity catalog main", "main"),
])
def test_a_catalog_is_refused_when_it_is_used(spark: Any, tmp_path: Path, settings: dict[str, str], message: str, catalog: str) -> None:
    for key, value in settings.items():
        spark.conf.set(key, value)
    assert differences(spark, tmp_path, [(use, message) for use in USES] + [(USES[0], f"andiron run --local-catalog {catalog}")]) == []
    assert list(tmp_path.iterdir()) == []
    assert differences(spark, tmp_path, WITHOUT_TABLES) == []

    spark.conf.set(REPLACED + catalog, "")
    assert differences(spark, tmp_path, [
        (f"USE CATALOG {catalog}", []), (f"CREATE SCHEMA {catalog}.sales", []), (USES[0], None), (f"SELECT * FROM {catalog}.sales.orders", [(0,)]),
    ]) == []


def test_only_settings_that_name_another_place_are_refused(spark: Any, tmp_path: Path) -> None:
    for key, value in {"spark.sql.catalogImplementation": "hive", "hive.metastore.uris": "", "spark.sql.catalog.main": UNITY,
                       "javax.jdo.option.ConnectionURL": "jdbc:derby:memory:db;create=true"}.items():
        spark.conf.set(key, value)
    assert differences(spark, tmp_path, [
        ("CREATE TABLE t AS SELECT 1 n", []),
        ("SET CATALOG typo", "CATALOG_NOT_FOUND"),
        ("CREATE TABLE main.t AS SELECT 1 n", "Unity catalog main"),
        ("CREATE SCHEMA main.sales", "Unity catalog main"),
        (f"> spark.conf.set('hive.metastore.uris', '{THRIFT}')", None),
        *((use, "Hive metastore") for use in ("CREATE DATABASE d", "USE d", "SHOW DATABASES", "SHOW TABLES", "CREATE FUNCTION f() RETURN 1")),
        ("SHOW TABLES IN kafka", []),
        ("> spark.conf.set('spark.sql.catalogImplementation', 'in-memory')", None),
        ("> spark.conf.set('spark.delta.logStore.s3.impl', 'io.delta.storage.S3DynamoDBLogStore')", None),
        ("INSERT INTO t VALUES (2)", "S3DynamoDBLogStore"),
        ("SELECT * FROM t", [(1,)]),
    ]) == []


PROGRAM = '''
from pyspark.sql import SparkSession

without_server = {"spark.hadoop.hive.metastore.uris": ""}
for settings in [{}, without_server, {**without_server, "spark.sql.warehouse.dir": "dbfs:/user/hive"},
                 {"spark.sql.catalog.spark_catalog.defaultDatabase": "sales"}]:
    try:
        spark = SparkSession.builder.config(map=settings).enableHiveSupport().getOrCreate()
        spark.sql("CREATE DATABASE IF NOT EXISTS sales")
        spark.range(1).write.mode("append").saveAsTable("sales.orders")
        print("written")
    except Exception as error:
        print(str(error).splitlines()[0])
    spark.stop()
'''


@pytest.mark.parametrize(("options", "outcomes"), [
    ([], ["hive.metastore.uris", "written", "dbfs:/", "defaultDatabase"]),
    pytest.param(["--local-catalog", "spark_catalog"], ["written", "written", "written", "defaultDatabase"], marks=pytest.mark.wide),
])
def test_a_script_has_the_settings_of_hive_site(binary: str, tmp_path: Path, options: list[str], outcomes: list[str]) -> None:
    settings = {"hive.metastore.uris": THRIFT, "hive.metastore.warehouse.dir": tmp_path / "of_hive"}
    entries = "".join(f"<property><name>{name}</name><value>{value}</value></property>" for name, value in settings.items())
    (tmp_path / "hive-site.xml").write_text(f"<configuration>{entries}</configuration>")
    (tmp_path / "job.py").write_text(PROGRAM)
    done = run(binary, tmp_path, "--fresh", *options, "job.py", SPARK_CONF_DIR=str(tmp_path))
    assert done.returncode == 0, done.stderr
    assert all(outcome in line for outcome, line in zip(outcomes, done.stdout.splitlines(), strict=True)), done.stdout
    assert (tmp_path / "of_hive/sales.db/orders").is_dir()


def test_a_script_has_the_metastore_of_its_files_and_of_its_system_properties(binary: str, tmp_path: Path) -> None:
    (tmp_path / "a.xml").write_text(f"<configuration><property><name>metastore.thrift.uris</name><value>{THRIFT}</value></property></configuration>")
    (tmp_path / "hive-site.xml").write_text('<configuration xmlns:xi="http://www.w3.org/2001/XInclude"><xi:include href="a.xml"/></configuration>')
    (tmp_path / "job.py").write_text(textwrap.dedent(f"""
        from pyspark.sql import SparkSession
        spark = SparkSession.builder.getOrCreate()
        for _ in range(2):
            try:
                spark.range(1).write.saveAsTable("orders")
            except Exception as error:
                print(str(error).split("`")[1])
            spark.sparkContext.setSystemProperty("hive.metastore.uris", "{THRIFT}")
    """))
    done = run(binary, tmp_path, "--fresh", "--files", "hive-site.xml", "job.py")
    assert done.stdout.split() == ["metastore.thrift.uris", "hive.metastore.uris"], done.stderr


def test_a_metastore_of_the_server_is_refused_without_showing_its_password(start: Any, tmp_path: Path) -> None:
    key = "spark.hadoop.javax.jdo.option.ConnectionURL"
    with session(start(cwd=tmp_path, overrides=[f"{key}=jdbc:mysql://127.0.0.1:1/hive?password=hidden"]).remote, tmp_path) as spark:
        assert differences(spark, tmp_path, [(USES[0], "ConnectionURL")]) == []
        assert "hidden" not in spark.conf.get(key)


def test_icebergs_plain_class_as_the_sessions_catalog_leaves_no_new_table_to_the_warehouse(spark: Any, tmp_path: Path) -> None:
    spark.sql("CREATE DATABASE sales")
    spark.sql("CREATE TABLE sales.earlier AS SELECT 0 n")
    for key, value in {OWN: "org.apache.iceberg.spark.SparkCatalog", f"{OWN}.type": "hadoop", f"{OWN}.warehouse": str(tmp_path)}.items():
        spark.conf.set(key, value)
    assert differences(spark, tmp_path, [
        ("> spark.catalog.createTable('sales.made', schema=spark.range(1).schema)", "another format than iceberg"),
        (USES[0], None),
        ("SELECT * FROM ice.sales.orders", [(0,)]),
        ("> spark.sql('SELECT 1 n').write.saveAsTable('sales.earlier', mode='append')", None),
        ("CREATE TABLE sales.t USING iceberg AS SELECT * FROM sales.earlier", []),
        ("SELECT * FROM ice.sales.t ORDER BY n", [(0,), (1,)]),
        (f"> spark.conf.set('{REPLACED}spark_catalog', 'WAREHOUSE/local')", None),
        (USES[0], None),
    ]) == []


def test_no_setting_of_a_command_line_is_dropped_without_a_word(binary: str, tmp_path: Path) -> None:
    (tmp_path / "job.py").write_text(PROGRAM)
    options = ["--files", "missing/hive-site.xml", f"--conf=spark.hive.metastore.warehouse.dir={tmp_path}/w", "--conf=spark.a=b --conf spark.c=d"]
    done = run(binary, tmp_path, "--fresh", *options, "job.py")
    assert "Hive metastore" in done.stdout.splitlines()[0], done.stderr
    assert (tmp_path / "w/sales.db/orders").is_dir()
    assert "give each as KEY=VALUE" in done.stderr
