"""Glue as an Iceberg catalog and as the session's, on moto. The `wide` tests share it with Apache Spark."""
import ast
import collections
import concurrent.futures
import itertools
import json
import random
import re
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bucket import Bucket
from glue import REGION, Glue, Moto, glue_error, operation_of
from iceberg_rest import Request, Response
from iceberg_tables import apache_spark, session
from letters import Topic
from pyspark.errors import PySparkException
from step_scripts import differences

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

LOCAL_FILES = {"io-impl": "org.apache.iceberg.hadoop.HadoopFileIO"}
QUICK_RETRIES = "TBLPROPERTIES ('commit.retry.num-retries' = 200, 'commit.retry.min-wait-ms' = 1, 'commit.retry.max-wait-ms' = 50)"
STATEMENTS = [
    ("CREATE NAMESPACE glue.DB COMMENT 'sales' WITH PROPERTIES (a = 'b')", []),
    ("CREATE NAMESPACE glue.DB", "SCHEMA_ALREADY_EXISTS"),
    ("CREATE NAMESPACE glue.Upper", "Cannot convert namespace Upper to Glue database name"),
    ("ALTER NAMESPACE glue.DB SET PROPERTIES (c = 'd')", []),
    ("SHOW NAMESPACES IN glue LIKE 'DB'", [("DB",)]),
    ("SHOW NAMESPACES IN glue.DB", []),
    ("CREATE TABLE glue.DB.Upper (n INT)", "Invalid table identifier"),
    ("SELECT * FROM glue.DB.t", "TABLE_OR_VIEW_NOT_FOUND"),
    ("CREATE TABLE glue.DB.t (id BIGINT NOT NULL COMMENT 'key', old DATE, s STRUCT<a: ARRAY<DECIMAL(9, 2)>, m: MAP<STRING, TIMESTAMP>>, "
     "b BINARY, z TIMESTAMP_NTZ) PARTITIONED BY (bucket(2, id)) COMMENT 'orders' TBLPROPERTIES (write.data.path = 'WAREHOUSE/DB-data')", []),
    ("CREATE TABLE glue.DB.t (n INT)", "TABLE_OR_VIEW_ALREADY_EXISTS"),
    ("ALTER TABLE glue.DB.t DROP COLUMN old", []),
    ("INSERT INTO glue.DB.t VALUES (1, NULL, NULL, NULL), (2, NULL, NULL, NULL)", []),
    ("DELETE FROM glue.DB.t WHERE id = 1", []),
    ("SELECT count(*) FROM glue.DB.t.snapshots", [(2,)]),
    ("ALTER NAMESPACE glue.DB SET LOCATION 'WAREHOUSE/DB-own'", []),
    ("CREATE TABLE glue.DB.u TBLPROPERTIES ('write.metadata.compression-codec' = 'gzip') AS SELECT id FROM glue.DB.t", []),
    ("ALTER TABLE glue.DB.u RENAME TO DB.v", []),
    ("CREATE OR REPLACE TABLE glue.DB.v AS SELECT 3 n", []),
    ("CREATE TABLE glue.DB.w AS SELECT * FROM glue.DB.v", []),
    ("SELECT * FROM glue.DB.w", [(3,)]),
    ("SHOW TABLES IN glue.DB", [("DB", name, False) for name in "tvw"]),
    ("DROP TABLE glue.DB.w PURGE", []),
    ("DROP NAMESPACE glue.DB", "still contains Iceberg tables"),
    ("CREATE NAMESPACE glue.DB_empty", []),
    ("DROP NAMESPACE glue.DB_empty", []),
]


@pytest.fixture(scope="module")
def moto(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Moto]:
    with Moto(tmp_path_factory.mktemp("moto")) as server:
        yield server


@pytest.fixture
def glue(moto: Moto) -> Iterator[Glue]:
    with Glue(moto) as proxy:
        yield proxy


@pytest.fixture
def spark(andiron: Any, glue: Glue, tmp_path: Path) -> Iterator[Any]:
    with session(andiron.remote, tmp_path) as spark:
        yield configured(spark, glue.settings(tmp_path))


@pytest.fixture
def database(glue: Glue) -> str:
    name = f"d{uuid.uuid4().hex}"
    glue.call("CreateDatabase", DatabaseInput={"Name": name})
    return name


@pytest.fixture(scope="module")
def original(no_cloud: None) -> Iterator[Any]:
    with apache_spark(more_jars=("iceberg-aws",)) as spark:
        yield spark


def configured(spark: Any, settings: dict[str, str]) -> Any:
    for key, value in settings.items():
        spark.conf.set(key, value)
    return spark


def statements(database: str) -> list[tuple[str, Any]]:
    return ast.literal_eval(repr(STATEMENTS).replace("DB", database))


def ids(spark: Any, table: str) -> list[int]:
    return sorted(row.id for row in spark.table(table).collect())


def test_statements_have_their_outcomes_and_pyiceberg_shares_the_tables(spark: Any, glue: Glue, tmp_path: Path) -> None:
    assert differences(spark, tmp_path, statements("shared")) == []
    assert not any(path.is_file() for path in (tmp_path / "shared-own/w").rglob("*"))
    spark.sql("CREATE TABLE glue.shared.both AS SELECT 1 id")
    table = glue.pyiceberg().load_table("shared.both")
    table.append(table.scan().to_arrow())
    assert ids(spark, "glue.shared.both") == [1, 1]


@pytest.mark.wide
def test_the_outcomes_and_entries_are_those_of_apache_spark(spark: Any, original: Any, glue: Glue, tmp_path: Path) -> None:
    entries = []
    for name, side in {"ours": spark, "theirs": configured(original.newSession(), glue.settings(tmp_path, **LOCAL_FILES))}.items():
        assert differences(side, tmp_path, statements(name)) == []
        found = [glue.call("GetDatabase", Name=name).body["Database"], glue.table(name, "t"), glue.table(name, "v")]
        found[0]["Parameters"].pop("owner", None)
        text = json.dumps([{key: value for key, value in entry.items() if not key.endswith("Time")} for entry in found])
        entries.append(json.loads(re.sub(rf"{name}|[-0-9a-f]{{36}}(?=\.)|file:", "", text)))
    assert entries[0] == entries[1]


@pytest.mark.parametrize("operation", ["CreateTable", "UpdateTable"])
@pytest.mark.parametrize(("effect", "response"), [
    ("now", None), ("never", None), ("late", None), ("now", glue_error("InternalServiceException", 500)),
    ("now", glue_error("OperationTimeoutException")), ("now", glue_error("ConcurrentModificationException")),
    ("never", glue_error("ConcurrentModificationException")), ("never", glue_error("com.amazon#ThrottlingException")),
    ("now", glue_error("FederationSourceException")), ("never", glue_error("FederationSourceRetryableException")),
])
def test_a_commit_is_made_once_whatever_its_answer(spark: Any, glue: Glue, database: str, operation: str, effect: str, response: Any) -> None:
    attempts = []

    def answer(request: Request) -> Response | None:
        if operation_of(request) == operation:
            attempts.append(request)
            if (effect, len(attempts)) in (("now", 1), ("late", 2)):
                glue.serve(attempts[0])
            if len(attempts) == 1:
                return response
        return glue.serve(request)

    glue.answer = answer
    spark.sql(f"CREATE TABLE glue.{database}.t {QUICK_RETRIES} AS SELECT 1 id")
    spark.sql(f"INSERT INTO glue.{database}.t VALUES (2)")
    assert ids(spark, f"glue.{database}.t") == [1, 2]
    assert len(attempts) == (1 if effect == "now" else 2)


def test_files_are_deleted_only_after_a_commit_that_surely_failed(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    spark.sql(f"CREATE TABLE glue.{database}.t (id INT) {QUICK_RETRIES}")
    glue.answer = lambda request: glue_error("AccessDeniedException") if operation_of(request) == "UpdateTable" else glue.serve(request)
    with pytest.raises(PySparkException, match=r"refused UpdateTable \(status 400: AccessDeniedException"):
        spark.sql(f"INSERT INTO glue.{database}.t VALUES (1)")
    assert sum(path.is_file() for path in tmp_path.rglob("*")) == 1

    glue.answer = lambda request: None if operation_of(request) == "UpdateTable" else glue.serve(request)
    with pytest.raises(PySparkException, match="CommitStateUnknownException"):
        spark.sql(f"INSERT INTO glue.{database}.t VALUES (2)")
    glue.serve([request for request in glue.requests if operation_of(request) == "UpdateTable"][1])
    assert ids(spark, f"glue.{database}.t") == [2]


def test_a_stream_needs_two_rights_and_keeps_what_others_have_set(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    spark.sql(f"CREATE TABLE glue.{database}.t (id BIGINT)")
    entry = {key: glue.table(database, "t")[key] for key in ("Name", "Parameters", "StorageDescriptor")}
    entry["Parameters"]["team"] = entry["Description"] = entry["StorageDescriptor"]["Columns"][0]["Comment"] = "kept"
    glue.call("UpdateTable", DatabaseName=database, TableInput=entry)
    glue.requests.clear()
    spark.conf.set("spark.sql.catalog.glue.glue.id", "123456789012")
    assert differences(spark, tmp_path, [
        ("CREATE TABLE ice.db.source AS SELECT 1L id", []),
        (f"> stream(spark.readStream.table('ice.db.source'), lambda writer: writer.toTable('glue.{database}.t'))", None),
    ]) == []
    assert {operation_of(request) for request in glue.requests} == {"GetTable", "UpdateTable"}
    assert {json.loads(request.body)["CatalogId"] for request in glue.requests} == {"123456789012"}
    assert json.dumps(glue.table(database, "t")).count('"kept"') == 3


@pytest.mark.parametrize(("key", "value", "message"), [
    ("lock-impl", "DynamoDbLockManager", "lock-impl"), ("glue.lakeformation-enabled", "true", "lakeformation"),
    ("client.factory", "com.example.Own", "com.example.Own"), ("client.credentials-provider", "com.example.Own", "Own"),
    ("client.factory", "org.apache.iceberg.aws.AssumeRoleAwsClientFactory", "client.assume-role.arn"),
    ("client.assume-role.tags.team", "a", "tags.team"), ("client.region", "", "AWS_REGION"), ("glue.region", "eu-west-2", "glue.region"),
    ("catalog-impl", "software.amazon.s3tables.iceberg.S3TablesCatalog", "rest.signing-name"),
])
def test_a_property_that_cannot_be_honoured_is_refused_before_any_request(spark: Any, glue: Glue, key: str, value: str, message: str) -> None:
    spark.conf.set(f"spark.sql.catalog.glue.{key}", value)
    with pytest.raises(PySparkException, match=message):
        spark.sql("CREATE NAMESPACE glue.refused")
    assert glue.requests == []


def test_a_table_with_a_unique_location_has_no_orphans_of_a_renamed_one(spark: Any, database: str, tmp_path: Path) -> None:
    configured(spark, {"spark.sql.catalog.glue.unique-table-location": "true", "spark.testing": "true"})
    spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
    spark.sql(f"ALTER TABLE glue.{database}.t RENAME TO {database}.old")
    spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 2 id")
    assert spark.sql(f"CALL glue.system.remove_orphan_files('{database}.t', TIMESTAMP '2100-01-01')").collect() == []
    assert ids(spark, f"glue.{database}.old") == [1]
    assert len(list(tmp_path.glob(f"{database}.db/t-{'[0-9a-f]' * 32}"))) == 2


@pytest.mark.parametrize("has_metadata_path", [False, True])
def test_orphans_are_not_removed_from_a_folder_that_a_renamed_table_shares(spark: Any, database: str, tmp_path: Path,
                                                                           has_metadata_path: bool) -> None:
    def create(number: int) -> None:
        properties = f"TBLPROPERTIES ('write.metadata.path' = '{tmp_path}/metadata-{number}')" if has_metadata_path else ""
        spark.sql(f"CREATE TABLE glue.{database}.t {properties} AS SELECT {number} id")

    def remove_orphans(name: str) -> list[Any]:
        return spark.sql(f"CALL glue.system.remove_orphan_files('{database}.{name}', TIMESTAMP '2100-01-01')").collect()

    configured(spark, {"spark.testing": "true"})
    create(1)
    spark.sql(f"ALTER TABLE glue.{database}.t RENAME TO {database}.old")
    create(2)
    for name, other in ("t", "old"), ("old", "t"):
        with pytest.raises(PySparkException, match=f"the table glue.{database}.{other} also has files"):
            remove_orphans(name)
    assert ids(spark, f"glue.{database}.old") == [1]

    spark.sql(f"DROP TABLE glue.{database}.old")
    assert remove_orphans("t")
    assert ids(spark, f"glue.{database}.t") == [2]
    assert len(list(tmp_path.glob(f"{database}.db/t/data/*.parquet"))) == 1


@pytest.mark.parametrize(("rival", "count"), [("spark", 5), pytest.param("original", 30, marks=pytest.mark.wide)])
def test_two_writers_lose_and_double_no_commit(spark: Any, glue: Glue, database: str, tmp_path: Path, request: Any, rival: str, count: int) -> None:
    other = request.getfixturevalue(rival)
    if other is not spark:
        other = configured(other.newSession(), glue.settings(tmp_path, **LOCAL_FILES))
    table = f"glue.{database}.t"
    spark.sql(f"CREATE TABLE {table} (id INT) {QUICK_RETRIES}")
    seen: set[bytes] = set()
    chance = random.Random(1)
    fates: collections.Counter[str] = collections.Counter()

    def answer(request: Request) -> Response | None:
        # Spark fails a statement if its repeated requests get no answer either.
        if operation_of(request) != "UpdateTable" or request.body in seen:
            return glue.serve(request)
        seen.add(request.body)
        assert "VersionId" in json.loads(request.body)
        fate = chance.choices(["answer lost", "request lost", "answered"], [20, 5, 75])[0]
        fates[fate] += 1
        response = None if fate == "request lost" else glue.serve(request)
        return response if fate == "answered" else None

    def insert(writer: Any, id: int) -> int:
        writer.sql(f"INSERT INTO {table} VALUES ({id})")
        return id

    glue.answer = answer
    written = []
    numbers = itertools.count()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for _ in range(count):
            # We begin when the rival's commit is near: it has written its rows.
            files = len(list(tmp_path.rglob("*.parquet")))
            theirs = pool.submit(insert, other, next(numbers))
            while other is not spark and len(list(tmp_path.rglob("*.parquet"))) == files and not theirs.done():
                concurrent.futures.wait([theirs], 0.01)
            written += [insert(spark, next(numbers)), insert(spark, next(numbers)), theirs.result()]
    print(f"{len(written)} commits, {glue.conflicts} refused for their VersionId, {dict(fates)}")
    assert ids(spark, table) == ids(other, table) == sorted(written)
    assert spark.table(f"{table}.snapshots").count() == len(written)
    assert fates["answer lost"]


def as_on_emr(spark: Any, glue: Glue, folder: Path) -> None:
    settings = {"hive.metastore.client.factory.class": "com.amazonaws.glue.catalog.metastore.AWSGlueDataCatalogHiveClientFactory",
                "hive.metastore.uris": "thrift://127.0.0.1:1", "aws.glue.endpoint": glue.url, "aws.region": REGION}
    configured(spark, {f"spark.hadoop.{key}": value for key, value in settings.items()})
    spark.conf.set("spark.andiron.builder.warehouse.dir", str(folder))


def test_the_sessions_catalog_has_delta_and_iceberg_tables(spark: Any, glue: Glue, tmp_path: Path) -> None:
    as_on_emr(spark, glue, tmp_path)
    configured(spark, glue.settings(tmp_path, "spark_catalog"))
    spark.conf.set("spark.sql.catalog.spark_catalog", "org.apache.iceberg.spark.SparkSessionCatalog")
    assert differences(spark, tmp_path, [
        ("USE sales", "SCHEMA_NOT_FOUND"),
        ("CREATE TABLE sales.orders USING delta AS SELECT 1 id", "SCHEMA_NOT_FOUND"),
        ("CREATE DATABASE sales COMMENT 'ours'", []),
        ("CREATE DATABASE sales", "SCHEMA_ALREADY_EXISTS"),
        ("ALTER DATABASE sales SET DBPROPERTIES (a = 'b')", []),
        ("> spark.catalog.listDatabases('sales')", [("sales", "spark_catalog", "ours", "WAREHOUSE/sales.db")]),
        ("USE sales", []),
        ("> rows(1, 'a').write.format('delta').saveAsTable('Orders')", None),
        ("> rows(2, 'b').write.mode('overwrite').saveAsTable('orders')", None),
        ("> rows(3, 'c').write.mode('append').saveAsTable('orders')", None),
        ("> stream(spark.readStream.table('orders'), lambda it: it.format('delta').option('path', 'WAREHOUSE/copy').toTable('copy'))", None),
        ("CREATE TABLE frozen USING iceberg AS SELECT id FROM copy", []),
        ("SELECT * FROM frozen", [(2,), (3,)]),
        ("> rows(4, 'd').write.format('delta').save('WAREHOUSE/moved')", None),
        ("ALTER TABLE copy SET LOCATION 'WAREHOUSE/moved'", []),
        ("SELECT id FROM copy", [(4,)]),
        ("SHOW TABLES", [("sales", name, False) for name in ("copy", "frozen", "orders")]),
        ("> rows(1, 'a').write.saveAsTable('plain')", "a parquet table"),
        ("CREATE TABLE plain USING csv AS SELECT 1 n", "a csv table"),
        ("CREATE VIEW v AS SELECT 1 n", "a view in Glue"),
        ("CREATE FUNCTION f() RETURN 1", "function in Glue"),
        ("ALTER TABLE orders RENAME TO other", "RENAME TO of a Delta table"),
        ("DROP DATABASE sales", "SCHEMA_NOT_EMPTY"),
        ("DROP DATABASE sales CASCADE", "CASCADE with tables"),
    ]) == []
    assert glue.table("sales", "orders")["StorageDescriptor"]["SerdeInfo"]["Parameters"]["path"] == f"{tmp_path}/sales.db/orders"

    glue.answer = lambda request: glue_error("AccessDeniedException") if operation_of(request) == "DeleteTable" else glue.serve(request)
    assert differences(spark, tmp_path, [("DROP TABLE orders", "AccessDenied"), ("SELECT count(*) FROM orders", [(2,)])]) == []
    glue.answer = glue.serve
    for name in "TABLE orders", "TABLE copy", "TABLE frozen", "DATABASE sales":
        spark.sql(f"DROP {name}")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["checkpoints", "copy", "moved", "sales.db"]
    assert [path.name for path in (tmp_path / "sales.db").iterdir()] == ["frozen"]


def test_of_the_entries_of_other_writers_only_delta_is_served(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    as_on_emr(spark, glue, tmp_path)
    spark.range(1).write.format("delta").save(path := f"{tmp_path}/delta")
    of_spark = {"Location": f"{path}-__PLACEHOLDER__", "SerdeInfo": {"Parameters": {"path": path}}}
    entries = {
        "of_spark": {"Parameters": {"spark.sql.sources.provider": "DELTA", "table_type": "fact"}, "StorageDescriptor": of_spark},
        "of_athena": {"Parameters": {"table_type": "DELTA"}, "StorageDescriptor": {"Location": path}},
        "plain": {"Parameters": {"spark.sql.sources.provider": "parquet"}, "StorageDescriptor": of_spark},
        "crawled": {"StorageDescriptor": {"Location": path}},
        "shown": {"TableType": "VIRTUAL_VIEW"},
    }
    for name, entry in entries.items():
        glue.call("CreateTable", DatabaseName=database, TableInput={"Name": name, **entry})
    assert differences(spark, tmp_path, [
        (f"USE {database}", []),
        ("SELECT * FROM of_spark UNION ALL SELECT * FROM of_athena", [(0,), (0,)]),
        ("> [table.name for table in spark.catalog.listTables()]", sorted(entries)),
        ("> [spark.catalog.tableExists('plain')]", [True]),
        ("SELECT * FROM plain", f"the parquet table {database}.plain"),
        ("> spark.range(1).write.format('delta').mode('overwrite').saveAsTable('crawled')", f"the hive table {database}.crawled"),
        ("SELECT * FROM shown", f"the view {database}.shown"),
        ("CREATE TABLE t (n INT) USING delta", "has no location in Glue"),
        (f"CREATE OR REPLACE TABLE glue.{database}.plain (n INT)", "is not an iceberg table"),
        (f"DROP NAMESPACE glue.{database}", "non-Iceberg tables"),
        (f"CREATE TABLE glue.{database}.frozen (n INT)", []),
        (f"SHOW TABLES IN glue.{database}", [(database, "frozen", False)]),
        ("SELECT * FROM frozen", "SparkSessionCatalog"),
    ]) == []
    glue.answer = lambda _: glue_error("AccessDeniedException")
    assert differences(spark, tmp_path, [("> spark.catalog.tableExists('of_spark')", "AccessDenied")]) == []


def only_for_iceberg(spark: Any, glue: Glue, folder: Path) -> None:
    """What a script has whose cluster names Glue in hive-site.xml."""
    configured(spark, glue.settings(folder, "spark_catalog"))
    spark.conf.set("spark.sql.catalog.spark_catalog", "org.apache.iceberg.spark.SparkSessionCatalog")


def test_a_delta_table_takes_neither_the_folder_nor_the_name_of_another(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    only_for_iceberg(spark, glue, tmp_path)
    save = "> rows(2, 'b').write.saveAsTable('d', 'delta', '{}', path='WAREHOUSE/{}')".format
    assert differences(spark, tmp_path, [
        (f"ALTER DATABASE {database} SET LOCATION 'WAREHOUSE/db'", []),
        (f"USE {database}", []),
        ("CREATE TABLE t USING iceberg AS SELECT 1 id", []),
        ("ALTER TABLE t RENAME TO old", []),
        ("CREATE TABLE t (id INT) USING delta", "NON_EMPTY_LOCATION"),
        ("> rows(1, 'a').write.saveAsTable('t', 'delta', 'append')", "NON_EMPTY_LOCATION"),
        ("> stream(spark.readStream.table('old'), lambda it: it.format('delta').toTable('t'))", "NON_EMPTY_LOCATION"),
        ("> stream(spark.readStream.table('old'), lambda it: it.toTable('s', 'delta', checkpointLocation='WAREHOUSE/db/s/_checkpoint'))", None),
        (f"SELECT * FROM glue.{database}.old", [(1,)]),
        ("CREATE TABLE d USING delta AS SELECT 1 id, 'a' k", []),
        ("CREATE OR REPLACE TABLE d USING delta LOCATION 'WAREHOUSE/other' AS SELECT 2 id", "LOCATION_MISMATCH"),
        (save("append", "other"), "LOCATION_MISMATCH"),
        (save("overwrite", "other"), "LOCATION_MISMATCH"),
        (save("overwrite", "db/d/"), None),
        ("SELECT id FROM d", [(2,)]),
    ]) == []

    def with_rival(request: Request) -> Response:
        if (tmp_path / "db/race").exists():
            entry = {"Name": "race", "Parameters": {"table_type": "delta"}, "StorageDescriptor": {"Location": f"{tmp_path}/db/d"}}
            glue.call("CreateTable", DatabaseName=database, TableInput=entry)
        return glue.serve(request)

    glue.answer = with_rival
    assert differences(spark, tmp_path, [("CREATE TABLE race USING delta AS SELECT 5 id", "ALREADY_EXISTS"), ("SELECT id FROM race", [(2,)])]) == []


def test_statements_outlast_the_loss_of_their_first_answers(spark: Any, glue: Glue, tmp_path: Path) -> None:
    only_for_iceberg(spark, glue, tmp_path)
    seen = set()

    def answer(request: Request) -> Response | None:
        response = glue.serve(request)
        if operation_of(request).startswith("Get") or request.body in seen:
            return response
        seen.add(request.body)
        return None

    glue.answer = answer
    for statement in (f"CREATE DATABASE lost LOCATION '{tmp_path}/lost'", "CREATE TABLE lost.d USING delta AS SELECT 1 id", "DROP TABLE lost.d",
                      "CREATE TABLE lost.i (id INT) USING iceberg", "ALTER TABLE lost.i RENAME TO j", "DROP TABLE lost.j", "DROP DATABASE lost"):
        spark.sql(statement)
    assert not spark.catalog.databaseExists("lost")
    assert [path.name for path in (tmp_path / "lost").iterdir()] == ["i"]


def test_comments_are_shortened_only_in_the_entry(spark: Any, glue: Glue, database: str) -> None:
    comment = "a\n\f\uffff" + "b" * 3000
    spark.sql(f"CREATE TABLE glue.{database}.t (id INT COMMENT '{comment}') COMMENT '{comment}'")
    entry = glue.table(database, "t")
    assert entry["Description"] == "a\n  " + "b" * 2042
    assert entry["StorageDescriptor"]["Columns"][0]["Comment"] == "a   " + "b" * 249
    assert spark.catalog.listColumns(f"glue.{database}.t")[0].description == comment


def test_a_column_keeps_one_entry_and_its_comment_in_any_case(spark: Any, glue: Glue, database: str) -> None:
    spark.sql(f"CREATE TABLE glue.{database}.t (id INT)")
    entry = {key: glue.table(database, "t")[key] for key in ("Name", "Parameters", "StorageDescriptor")}
    entry["StorageDescriptor"]["Columns"][0]["Comment"] = "kept"
    glue.call("UpdateTable", DatabaseName=database, TableInput=entry)
    spark.sql(f"ALTER TABLE glue.{database}.t RENAME COLUMN id TO passing")
    spark.sql(f"ALTER TABLE glue.{database}.t RENAME COLUMN passing TO ID")
    assert spark.table(f"glue.{database}.t").columns == ["ID"]
    columns = glue.table(database, "t")["StorageDescriptor"]["Columns"]
    assert [(column["Name"], column.get("Comment")) for column in columns] == [("id", "kept"), ("passing", None)]


def test_a_column_that_glue_rejects_leaves_the_table_as_it_was(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    table = f"glue.{database}.t"
    long_type = "STRUCT<" + ", ".join(f"{'f' * 1000}{number}: INT" for number in range(140)) + ">"
    spark.sql(f"CREATE TABLE {table} AS SELECT 1 id")
    files = set(tmp_path.rglob("*"))
    for column, limit in (f"{'n' * 256} INT", 255), (f"s {long_type}", 131072):
        with pytest.raises(PySparkException, match=f"ValidationException.* length less than or equal to {limit}"):
            spark.sql(f"ALTER TABLE {table} ADD COLUMN {column}")
    assert (spark.table(table).columns, set(tmp_path.rglob("*"))) == (["id"], files)


def test_commits_reach_the_limit_of_versions_only_with_an_archive(spark: Any, glue: Glue, database: str) -> None:
    glue.versions_max = 1
    spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
    spark.sql(f"INSERT INTO glue.{database}.t VALUES (2)")
    spark.conf.set("spark.sql.catalog.glue.glue.skip-archive", "false")
    with pytest.raises(PySparkException, match="ResourceNumberLimitExceededException"):
        spark.sql(f"INSERT INTO glue.{database}.t VALUES (3)")
    assert ids(spark, f"glue.{database}.t") == [1, 2]


def test_a_name_in_upper_case_is_the_table_in_lower_case(spark: Any, database: str, tmp_path: Path) -> None:
    spark.conf.set("spark.sql.catalog.glue.glue.skip-name-validation", "true")
    assert differences(spark, tmp_path, [
        (f"CREATE TABLE glue.{database}.Orders AS SELECT 1 id", []),
        (f"INSERT INTO glue.{database.upper()}.ORDERS VALUES (2)", []),
        (f"ALTER TABLE glue.{database}.Orders RENAME TO orders", "ALREADY_EXISTS"),
        (f"SELECT * FROM glue.{database}.orders", [(1,), (2,)]),
        (f"SHOW TABLES IN glue.{database}", [(database, "orders", False)]),
    ]) == []


def test_a_request_for_another_region_gets_the_reason_of_glue(spark: Any, database: str) -> None:
    spark.conf.set("spark.sql.catalog.glue.client.region", "eu-west-1")
    with pytest.raises(PySparkException, match="InvalidSignatureException: Credential should be scoped"):
        spark.sql(f"SHOW TABLES IN glue.{database}")


def test_only_hadoops_file_io_reads_hadoops_settings(spark: Any, glue: Glue, database: str) -> None:
    with Bucket(accepts_any_key=True) as bucket:
        configured(spark, glue.settings("s3://lake/tables", **{"s3.endpoint": bucket.endpoint}))
        spark.conf.set("fs.s3a.aws.credentials.provider", "com.example.Partner")
        spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
        assert ids(spark, f"glue.{database}.t") == [1]
        configured(spark, glue.settings("s3://lake/tables", **LOCAL_FILES))
        with pytest.raises(PySparkException, match=r"the class com\.example\.Partner"):
            ids(spark, f"glue.{database}.t")


def test_a_local_catalog_keeps_a_table_that_names_its_location(spark: Any, glue: Glue, tmp_path: Path) -> None:
    spark.conf.set("spark.andiron.iceberg.localCatalog.glue", f"{tmp_path}/trial")
    spark.sql(f"CREATE DATABASE glue.sales LOCATION '{tmp_path}/real'")
    spark.sql(f"CREATE TABLE glue.sales.t LOCATION '{tmp_path}/real' TBLPROPERTIES (write.data.path = '{tmp_path}/real') AS SELECT 1 id")
    configured(spark, glue.settings(tmp_path, "other"))
    assert differences(spark, tmp_path, [
        ("CREATE OR REPLACE TABLE glue.sales.t LOCATION 'WAREHOUSE/real' AS SELECT 2 id", []),
        ("ALTER TABLE glue.sales.t SET TBLPROPERTIES (write.data.path = 'WAREHOUSE/real')", "cannot relocate data"),
        ("CALL glue.system.remove_orphan_files(table => 'sales.t', location => 'WAREHOUSE/real')", "--local-catalog"),
        ("> spark.conf.set('spark.andiron.iceberg.localCatalog.typo', '')", None),
        ("CREATE DATABASE other.sales", "give `--local-catalog other`"),
    ]) == []
    assert [path.name for path in tmp_path.iterdir()] == ["trial"]
    assert glue.requests == []


def test_a_new_table_has_the_location_and_the_catalog_that_its_writer_names(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    configured(spark, glue.settings(tmp_path, "spark_catalog"))
    spark.range(1).writeTo(f"{database}.a").tableProperty("location", f"{tmp_path}/a").createOrReplace()
    spark.range(1).writeTo(f"glue.{database}.b").option("path", f"{tmp_path}/b").create()
    spark.range(1).writeTo(f"{database}.c").using("delta").tableProperty("location", f"{tmp_path}/c").create()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a", "b", "c"]
    assert ids(spark, f"glue.{database}.a") == [0]
    spark.range(1).writeTo(f"{database}.d").option("path", f"{database}.d").create()
    assert (tmp_path / f"{database}.db/d").is_dir()
    for _ in range(2):
        spark.range(1).writeTo("ice.db.t").tableProperty("location", f"file://{tmp_path}/db/t/").createOrReplace()


def test_the_paths_of_new_files_are_their_keys(spark: Any, glue: Glue, database: str) -> None:
    with Bucket(accepts_any_key=True) as bucket:
        configured(spark, glue.settings("s3://lake//tables/", **{"s3.endpoint": bucket.endpoint}))
        spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
        paths = [glue.table(database, "t")["Parameters"]["metadata_location"], spark.table(f"glue.{database}.t.files").head().file_path]
        assert all(any(key.endswith(path.removeprefix("s3://lake/")) and path.count("//") == 1 for key in bucket.objects) for path in paths)


def test_a_resource_link_leaves_the_files_of_its_target(spark: Any, glue: Glue, tmp_path: Path) -> None:
    def as_link(request: Request) -> Response:
        response = glue.serve(request)
        if operation_of(request) == "GetTable" and response.status == 200:
            response.body["Table"]["TargetTable"] = {"DatabaseName": "other", "Name": "t"}
        return response

    only_for_iceberg(spark, glue, tmp_path)
    glue.answer = as_link
    assert differences(spark, tmp_path, [
        ("CREATE DATABASE links LOCATION 'WAREHOUSE/db'", []),
        ("CREATE TABLE links.i (id INT) USING iceberg", []),
        ("ALTER TABLE links.i RENAME TO j", "resource link"),
        ("DROP TABLE links.i PURGE", "resource link"),
        ("CREATE TABLE links.d USING delta AS SELECT 1 id", []),
        ("DROP TABLE links.d", []),
        ("SELECT * FROM delta.`WAREHOUSE/db/d`", [(1,)]),
    ]) == []


def test_only_a_checkpoint_may_be_in_the_folder_of_a_new_table(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    only_for_iceberg(spark, glue, tmp_path)
    for name in "a/checkpoint_id=3/part-0.csv", "b/checkpoints.csv", "c/_checkpoint/offsets/0":
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text("1")
    assert differences(spark, tmp_path, [
        (f"ALTER DATABASE {database} SET LOCATION 'WAREHOUSE'", []),
        (f"CREATE TABLE {database}.a (id INT) USING delta", "NON_EMPTY_LOCATION"),
        (f"CREATE TABLE {database}.b (id INT) USING delta", "NON_EMPTY_LOCATION"),
        (f"CREATE TABLE {database}.c (id INT) USING delta", []),
    ]) == []


def test_a_change_of_a_database_keeps_the_fields_that_sql_cannot_set(spark: Any, glue: Glue) -> None:
    permissions = [{"Principal": {"DataLakePrincipalIdentifier": "IAM_ALLOWED_PRINCIPALS"}, "Permissions": ["SELECT"]}]
    glue.call("CreateDatabase", DatabaseInput={"Name": "granted", "CreateTableDefaultPermissions": permissions})
    spark.sql("ALTER NAMESPACE glue.granted SET PROPERTIES (a = 'b')")
    found = glue.call("GetDatabase", Name="granted").body["Database"]
    assert (found["Parameters"], found["CreateTableDefaultPermissions"]) == ({"a": "b"}, permissions)


def test_a_purge_that_finds_the_entry_gone_says_that_the_files_stay(spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    def twice(request: Request) -> Response:
        glue.serve(request)
        return glue.serve(request)

    spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
    glue.answer = twice
    with pytest.raises(PySparkException, match=r"its files in .*/t stay"):
        spark.sql(f"DROP TABLE glue.{database}.t PURGE")
    assert list(tmp_path.rglob("*.parquet"))


def test_a_mirror_has_no_upserts_in_a_bucket_of_s3_tables(andiron: Any, spark: Any, glue: Glue, database: str, tmp_path: Path) -> None:
    spark.sql(f"ALTER NAMESPACE glue.{database} SET LOCATION '{tmp_path}'")
    topic = Topic(andiron)
    topic.send([("a", '{"n": 1}')])
    settings = glue.settings(tmp_path, **{"glue.skip-name-validation": "true"})
    words = ["--format", "iceberg", "--available-now", "--upsert", *(f"--conf={key}={value}" for key, value in settings.items())]
    topic.run("mirror", topic.name, f"glue.{database}.t", *words)
    assert spark.table(f"glue.{database}.t").count() == 1
    assert "upserts in S3 Tables" in str(topic.run("mirror", topic.name, f"glue.{database}.`t--table-s3`", *words, code=1))


@pytest.mark.parametrize(("key", "value", "message"), [
    ("glue.id", "123456789012:s3tablescatalog/lake", "a new table of S3 Tables"), ("warehouse", "lake", "would be on this machine")])
def test_no_table_is_created_in_a_placeholder(spark: Any, database: str, tmp_path: Path, key: str, value: str, message: str) -> None:
    spark.sql(f"CREATE TABLE glue.{database}.old (id INT)")
    spark.conf.set(f"spark.sql.catalog.glue.{key}", value)
    for statement in f"CREATE TABLE glue.{database}.t AS SELECT 1 id", f"ALTER TABLE glue.{database}.old SET LOCATION '{tmp_path}/moved'":
        with pytest.raises(PySparkException, match=message):
            spark.sql(statement)
    assert not list(tmp_path.rglob("*.parquet"))


def test_a_mirror_takes_no_name_of_a_catalogs_table_for_a_folder(andiron: Any, glue: Glue, tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.chdir(tmp_path)
    topic = Topic(andiron)
    topic.send([("a", '{"n": 1}')])
    command = ["mirror", topic.name, "glue.sales.orders", "--available-now"]
    assert "--format iceberg" in topic.run(*command, *(f"--conf={key}={value}" for key, value in glue.settings(tmp_path).items()), code=1)
    assert not list(tmp_path.iterdir())
    assert "is taken for a directory" in topic.run(*command)


def test_a_rename_fails_if_its_copy_lacks_a_commit(spark: Any, glue: Glue, database: str) -> None:
    def after_a_commit(request: Request) -> Response:
        if operation_of(request) == "CreateTable":
            spark.sql(f"INSERT INTO glue.{database}.t VALUES (2)")
        return glue.serve(request)

    spark.sql(f"CREATE TABLE glue.{database}.t AS SELECT 1 id")
    glue.answer = after_a_commit
    with pytest.raises(PySparkException, match="keeps its name"):
        spark.sql(f"ALTER TABLE glue.{database}.t RENAME TO u")
    assert ids(spark, f"glue.{database}.t") == [1, 2]
    assert glue.table(database, "u") is None
