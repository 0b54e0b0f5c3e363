"""Catalogs from settings, and the versions of a hadoop table on a disk and on an object store."""
import concurrent.futures
import contextlib
import gzip
import json
import threading

import pytest
from azurite import Azurite
from bucket import Bucket
from cloud_storage import CloudStorage
from iceberg_tables import metadata, metadata_files, session
from pyspark.errors import PySparkException

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

KEY = "spark.sql.catalog.ice"
FEW_VERSIONS = "TBLPROPERTIES ('write.metadata.delete-after-commit.enabled' = 'true', 'write.metadata.previous-versions-max' = '2')"


@pytest.fixture
def ice(no_cloud, andiron, tmp_path):
    with session(andiron.remote, tmp_path) as spark:
        yield spark


def configure(spark, properties):
    for key, value in properties.items():
        spark.conf.unset(f"{KEY}.{key}") if value is None else spark.conf.set(f"{KEY}.{key}", value)


def ids(spark, table="ice.db.t"):
    return sorted(row.id for row in spark.table(table).collect())


@pytest.fixture
def bucket(ice):
    with Bucket() as bucket:
        bucket.region = "eu-west-3"
        # The session's own keys and token must not be used.
        for key, value in {"access.key": "other", "bucket.lake.access.key": "other", "secret.key": "other", "session.token": "other"}.items():
            ice.conf.set(f"spark.hadoop.fs.s3a.{key}", value)
        configure(ice, {"warehouse": "s3://lake/w/", "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "s3.endpoint": bucket.endpoint,
                        "s3.access-key-id": "id", "s3.secret-access-key": "key", "client.region": "eu-west-3"})
        yield bucket


@pytest.mark.parametrize(("properties", "message"), [
    ({"type": None}, "Hive catalog"), ({"type": "jdbc"}, "JDBC catalog"), ({"type": "odd"}, "the type odd"),
    ({"type": None, "catalog-impl": "org.apache.iceberg.nessie.NessieCatalog"}, "Nessie catalog"),
    ({"type": None, "catalog-impl": "com.example.Own"}, "the class com.example.Own"), ({"catalog-impl": "x"}, "both type and catalog-impl"),
    ({"warehouse": None}, "warehousePath must not be null"), ({"warehouse": "hdfs://host/w"}, "hdfs://"),
    ({"io-impl": "com.example.Io"}, "`io-impl`"), ({"warehouse": "s3://lake/w", "s3.sse.type": "custom"}, "s3.sse.type"),
    ({"client.assume-role.arn": "x"}, "client.assume-role.arn"), ({"type": "rest"}, "`uri`"),
])
def test_a_catalog_that_cannot_be_used_is_refused_by_name(ice, properties, message):
    configure(ice, properties)
    with pytest.raises(PySparkException, match=message):
        ice.sql("SHOW NAMESPACES IN ice").collect()


def test_a_new_table_gets_the_defaults_and_overrides_of_its_catalog(ice, tmp_path):
    configure(ice, {"table-default.a": "default", "table-default.b": "default", "table-override.c": "override", "table-default.format-version": "1",
                    "table-default.write.parquet.compression-codec": "snappy"})
    ice.sql("CREATE TABLE ice.db.t (id int) USING iceberg TBLPROPERTIES (b = 'own', c = 'own')")
    written = metadata(tmp_path / "db/t")
    assert written["format-version"] == 1
    assert written["properties"].items() >= {"a": "default", "b": "own", "c": "override", "write.parquet.compression-codec": "snappy"}.items()


def test_a_name_cannot_leave_the_warehouse_or_hide_a_namespace(ice, tmp_path):
    ice.sql("CREATE TABLE ice.db.inner.t (id int) USING iceberg")
    for name, message in ("ice.`..`.t", "cannot be a name"), ("ice.db.inner", "Namespace already exists"):
        with pytest.raises(PySparkException, match=message):
            ice.sql(f"CREATE TABLE {name} (id int) USING iceberg")
    assert not (tmp_path.parent / "t").exists()


def test_the_hint_is_only_a_hint_and_old_versions_are_deleted(ice, tmp_path):
    ice.sql(f"CREATE TABLE ice.db.t (id int) USING iceberg {FEW_VERSIONS}")
    hint = tmp_path / "db/t/metadata/version-hint.text"
    for number, text in enumerate([None, "1", "", "99", "x", "1"]):
        hint.unlink() if text is None else hint.write_text(text)
        ice.sql(f"INSERT INTO ice.db.t VALUES ({number})")
        assert hint.read_text() == str(number + 2)
    assert ids(ice) == list(range(6))
    assert [file.name for file in metadata_files(tmp_path / "db/t")] == [f"v{number}.metadata.json" for number in (5, 6, 7)]


def test_metadata_is_compressed_on_request_and_a_damaged_file_is_named(ice, tmp_path):
    ice.sql("CREATE TABLE ice.db.t USING iceberg TBLPROPERTIES ('write.metadata.compression-codec' = 'gzip') AS SELECT 1 AS id")
    file = tmp_path / "db/t/metadata/v1.gz.metadata.json"
    assert len(json.loads(gzip.decompress(file.read_bytes()))["snapshots"]) == 1
    assert ice.read.format("iceberg").load(str(file)).count() == 1

    (tmp_path / "edited.metadata.json").write_text(gzip.decompress(file.read_bytes()).decode(), encoding="utf-8-sig")
    assert ice.read.format("iceberg").load(str(tmp_path / "edited.metadata.json")).count() == 1

    file.write_bytes(file.read_bytes()[:-20])
    with pytest.raises(PySparkException, match=r"v1\.gz\.metadata\.json"):
        ids(ice)


def test_a_table_on_a_store_is_loaded_again_without_a_listing(ice, bucket):
    requests = []
    bucket.answer = lambda request: requests.append((request.command, request.key, request.headers)) or bucket.serve(request)
    ice.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")
    assert all("Credential=id/" in sent["Authorization"] and "/eu-west-3/" in sent["Authorization"] and "x-amz-security-token" not in sent
               for *_, sent in requests)

    requests.clear()
    assert ids(ice) == [1]
    assert [key for command, key, _ in requests if command == "GET" and (not key or key.endswith(".json"))] == []

    assert [row.tableName for row in ice.sql("SHOW TABLES IN ice.db").collect()] == ["t"]
    ice.sql("DROP TABLE ice.db.t")
    ice.sql("DROP NAMESPACE ice.db")
    assert bucket.keys() == []


def test_a_commit_whose_response_is_lost_counts_once(ice, bucket):
    ice.sql("CREATE TABLE ice.db.t (id int) USING iceberg")

    def answer(request):
        is_first = request.command == "PUT" and request.key.endswith(".metadata.json") and request.key not in bucket.objects
        response = bucket.serve(request)
        return None if is_first else response

    bucket.answer = answer
    ice.sql("INSERT INTO ice.db.t VALUES (1)")
    assert ids(ice) == [1]


def test_a_writer_that_has_paused_does_not_create_a_deleted_version(ice, bucket):
    ice.sql(f"CREATE TABLE ice.db.t (id int) USING iceberg {FEW_VERSIONS}")
    paused, resumed = threading.Event(), threading.Event()

    def answer(request):
        if request.command == "PUT" and request.key.endswith("v2.metadata.json") and not paused.is_set():
            paused.set()
            resumed.wait(60)
        return bucket.serve(request)

    bucket.answer = answer
    with concurrent.futures.ThreadPoolExecutor() as threads:
        late = threads.submit(ice.sql, "INSERT INTO ice.db.t VALUES (9)")
        assert paused.wait(60)
        for number in range(5):
            ice.sql(f"INSERT INTO ice.db.t VALUES ({number})")
        resumed.set()
        late.result()
    assert ids(ice) == [0, 1, 2, 3, 4, 9]
    assert bucket.keys("w/db/t/metadata/v") == ["5.metadata.json", "6.metadata.json", "7.metadata.json", "ersion-hint.text"]


@pytest.mark.wide
@pytest.mark.parametrize("store", ["azure", "google"])
def test_the_properties_of_other_stores_are_translated(ice, tmp_path, store):
    with contextlib.ExitStack() as servers:
        if store == "azure":
            servers.callback((azurite := Azurite(tmp_path)).stop)
            host = f"{azurite.start().ACCOUNT}.dfs.core.windows.net"
            configure(ice, {"warehouse": f"abfss://lake@{host}/w", f"adls.connection-string.{host}": azurite.endpoint,
                            "adls.auth.shared-key.account.name": azurite.ACCOUNT, "adls.auth.shared-key.account.key": azurite.KEY})
        else:
            google = servers.enter_context(CloudStorage())
            google.is_public = True
            configure(ice, {"warehouse": "gs://lake/w", "gcs.service.host": google.endpoint, "gcs.no-auth": "true"})

        ice.sql(f"CREATE TABLE ice.db.t (id int) USING iceberg {FEW_VERSIONS}")
        for number in range(4):
            ice.sql(f"INSERT INTO ice.db.t VALUES ({number})")
        assert ids(ice) == [0, 1, 2, 3]
        ice.sql("DROP TABLE ice.db.t PURGE")
        assert ice.sql("SHOW TABLES IN ice.db").collect() == []
