"""What the tests of Iceberg share: sessions with a hadoop catalog on Andiron and on Apache Spark, and other readers of a table.

A `table` is the folder of a table in the hadoop layout, or the path or URL of one of its metadata files.
"""
from __future__ import annotations

import contextlib
import importlib.resources
import json
import os
import pathlib
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

import java_17
import peers

SPARK_SETTINGS = {
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.memory": "2g",
    "spark.driver.extraJavaOptions": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m -Duser.timezone=UTC",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
    "spark.hadoop.fs.file.impl": "ModelessFileSystem",
}
Table = str | pathlib.Path


def catalog_settings(warehouse: Table, name: str = "ice") -> dict[str, str]:
    """The settings of a hadoop catalog. It has no cache, so Apache Spark sees the commits of other writers."""
    key = f"spark.sql.catalog.{name}"
    return {key: "org.apache.iceberg.spark.SparkCatalog", f"{key}.type": "hadoop", f"{key}.warehouse": str(warehouse),
            f"{key}.cache-enabled": "false"}


def add_catalog(spark: Any, warehouse: Table, name: str = "ice") -> Any:
    """Gives a session of either side a hadoop catalog, and returns the session."""
    for key, value in catalog_settings(warehouse, name).items():
        spark.conf.set(key, value)
    return spark


@contextlib.contextmanager
def session(remote: str, warehouse: Table, name: str = "ice") -> Iterator[Any]:
    """A new session on a server, in UTC and with a hadoop catalog."""
    from pyspark.sql.connect.session import SparkSession

    os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
    spark = SparkSession.builder.remote(remote).create()
    try:
        spark.conf.set("spark.sql.session.timeZone", "UTC")
        yield add_catalog(spark, warehouse, name)
    finally:
        spark.stop()


@contextlib.contextmanager
def apache_spark(settings: dict[str, str] | None = None, more_jars: tuple[str, ...] = ()) -> Iterator[Any]:
    """A local session of Apache Spark 3.5 with Iceberg and without a catalog. It has a JVM of its own, so its tests are `wide`."""
    from pyspark import SparkConf, SparkContext
    from pyspark.sql import SparkSession

    jars = [str(jar) for name in ("spark-iceberg", *more_jars) for jar in (peers.jars(name) / "jars").glob("*.jar")]
    java_17.use_for_spark()
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    # With one of these, PySpark starts no JVM.
    connect = {name: os.environ.pop(name) for name in ("SPARK_CONNECT_MODE_ENABLED", "SPARK_REMOTE") if name in os.environ}

    with tempfile.TemporaryDirectory() as folder:
        source = peers.HERE / "ModelessFileSystem.java"
        java_17.compile_for_spark(source, peers.spark_home(sys.executable), folder)
        paths = {"spark.driver.extraClassPath": os.pathsep.join([*jars, folder]), "spark.sql.warehouse.dir": f"{folder}/warehouse"}
        conf = SparkConf().setAll(list({**SPARK_SETTINGS, **paths, **(settings or {})}.items()))
        spark = SparkSession(SparkContext("local[1]", "iceberg", conf=conf))
        os.environ.update(connect)
        spark.sparkContext.setLogLevel("OFF")
        try:
            yield spark
        finally:
            spark.stop()
            # PySpark would use this JVM again, whose class path is fixed. It ends with its input.
            gateway, SparkContext._gateway, SparkContext._jvm = SparkContext._gateway, None, None
            gateway.shutdown()
            gateway.proc.stdin.close()
            gateway.proc.wait()


def metadata_files(folder: Table) -> list[pathlib.Path]:
    """The versions of a table's metadata, the oldest first."""
    return sorted(pathlib.Path(folder).glob("metadata/v*.metadata.json"), key=lambda file: int(file.name[1:].split(".")[0]))


def metadata_file(table: Table) -> str:
    return str(table) if str(table).endswith(".metadata.json") else str(metadata_files(table)[-1])


def metadata(table: Table) -> dict[str, Any]:
    """The current metadata of a table on the local disk."""
    return json.loads(pathlib.Path(metadata_file(table).removeprefix("file:")).read_text())


def pyiceberg_properties(minio: Any) -> dict[str, str]:
    return {"s3.endpoint": minio.endpoint, "s3.region": minio.REGION, "s3.access-key-id": minio.ACCESS_KEY, "s3.secret-access-key": minio.SECRET_KEY}


def pyiceberg_table(table: Table, minio: Any = None) -> Any:
    """A table as pyiceberg opens it. On MinIO, `table` may also be the s3:// URL of its folder."""
    from pyiceberg.table import StaticTable

    if minio is None:
        return StaticTable.from_metadata(metadata_file(table))
    if not str(table).endswith(".metadata.json"):
        keys = minio.keys(str(table).split("/", 3)[3] + "/metadata/v")
        table = f"{table}/metadata/v{max(int(key.split('.')[0]) for key in keys if key.endswith('.metadata.json'))}.metadata.json"
    return StaticTable.from_metadata(str(table), pyiceberg_properties(minio))


def pyiceberg_rows(table: Table, minio: Any = None, **scan: Any) -> list[dict[str, Any]]:
    """The rows as pyiceberg reads them; `scan` may have `row_filter`, `selected_fields` and `snapshot_id`."""
    return pyiceberg_table(table, minio).scan(**scan).to_arrow().to_pylist()


def duckdb_connection(*extensions: str) -> Any:
    """DuckDB with its extension for Iceberg; REST and S3 also need "httpfs". It downloads nothing."""
    import duckdb

    connection = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "autoload_known_extensions": False})
    for name in ("avro", *extensions, "iceberg"):
        file = importlib.resources.files(f"duckdb_extension_{name}") / f"extensions/v{duckdb.__version__}/{name}.duckdb_extension"
        connection.execute(f"LOAD '{file}'")
    connection.execute("SET timezone = 'UTC'")
    return connection


def duckdb_rows(table: Table, connection: Any = None) -> list[dict[str, Any]]:
    """The rows of a table on the local disk as DuckDB reads them."""
    return (connection or duckdb_connection()).execute("FROM iceberg_scan(?)", [metadata_file(table)]).to_arrow_table().to_pylist()


def kept_files(opened: Any) -> set[str]:
    """The manifest lists, manifests, data files and delete files of all snapshots of a table of pyiceberg."""
    files = set()
    for snapshot in opened.snapshots():
        files.add(snapshot.manifest_list)
        for manifest in snapshot.manifests(opened.io):
            if manifest.manifest_path not in files:
                files.add(manifest.manifest_path)
                files.update(entry.data_file.file_path for entry in manifest.fetch_manifest_entry(opened.io, discard_deleted=True))
    return files


def missing_files(table: Table, minio: Any = None) -> list[str]:
    """The data files and delete files of kept snapshots that do not exist. A missing manifest or manifest list raises an error."""
    opened = pyiceberg_table(table, minio)
    return sorted(file for file in kept_files(opened) if not opened.io.new_input(file).exists())
