"""The properties of catalogs: their table, what real servers send, vended tokens, and `s3.delete-enabled=false`."""
import fnmatch
import json
import re

import pytest
import s3_http
from bucket import Bucket
from catalog_properties import CATALOGS, PROPERTIES
from iceberg_rest import CatalogProxy, Response, error
from iceberg_tables import add_catalog, catalog_settings, session
from letters import Topic
from nodes import wait_for
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog
from server import free_port

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

WAREHOUSE = "s3://lake/w"
NO_DELETION = {"s3.delete-enabled": "false"}
FUTURE = "TIMESTAMP '2100-01-01'"

# The defaults of /v1/config and the `config` of a table, without addresses, prefixes and keys.
# "Recorded" means iceberg-conformance/evidence-public of xbill9/lakehouse-iceberg-2026, which has the answers of the real services.
SERVERS = {
    # Recorded.
    "S3 Tables": ({**NO_DELETION, "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "write.object-storage.enabled": "true",
                   "write.object-storage.partitioned-paths": "false", "rest-metrics-reporting-enabled": "false"}, {"tableId": "1"}),
    # Recorded. It also asks for SigV4, and sends all properties of a table.
    "Glue": ({"header.Content-Type": "application/x-amz-json-1.1", "rest-table-scan-enabled": "true", "rest-data-commit-enabled": "true",
              "token-refresh-enabled": "false"}, {"table_type": "iceberg", "write.merge.mode": "merge-on-read"}),
    # Recorded.
    "Databricks": ({**NO_DELETION, "snapshot-loading-mode": "refs", "rest-page-size": "1000"}, {}),
    # Recorded, with this spelling.
    "BigLake": ({"snapshot-loading-mode": "refs", "table-defaults.format-version": "2"}, {}),
    # Source: service/storage/s3.rs of lakekeeper/lakekeeper.
    "Lakekeeper": (NO_DELETION, {"region": "us-east-1", "s3.region": "us-east-1", "s3.signer": "S3V4RestSigner",
                                 "py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO"}),
    # Source: IcebergConfigurer.java and S3ObjectIO.java of projectnessie/nessie.
    "Nessie": ({"nessie.is-nessie-catalog": "true", "rest-page-size": "200"},
               {"s3.remote-signing-enabled": "true", "s3.use-arn-region-enabled": "false"}),
    # Source: pull request 744 of apache/iceberg-go.
    "R2": ({"s3.signer.uri": "http://127.0.0.1:1"}, {"s3.remote-signing-enabled": "false"}),
    # Sources: StorageAccessProperty.java of apache/polaris, and GcsObjectIO.java of projectnessie/nessie.
    "other clouds": ({"gcs.user-project": "billing"}, {"adls.sas-token": "sig=1", "adls.account-name": "account"}),
}


class Lake(Bucket):
    """Records the keys that clients try to delete, except the probe for conditional writes."""

    def __init__(self):
        super().__init__()
        self.deleted = []
        self.refusal = self.record_deletion
        self.properties = {"s3.endpoint": self.endpoint, "client.region": "us-east-1", "s3.access-key-id": self.ACCESS_KEY,
                           "s3.secret-access-key": self.SECRET_KEY}

    def record_deletion(self, key):
        if ".andiron-probe-" not in key:
            self.deleted.append(key)

    def metadata(self, version):
        return json.loads(self.objects[f"w/db/t/metadata/v{version}.metadata.json"].content)


def configure(spark, properties):
    for key, value in properties.items():
        spark.conf.set(f"spark.sql.catalog.ice.{key}", value)
    return spark


def ids(spark, table):
    return sorted(row.id for row in spark.table(table).collect())


@pytest.fixture
def lake():
    with Lake() as lake:
        yield lake


@pytest.fixture
def spark(andiron, lake):
    """Its hadoop catalog `ice` is in the bucket."""
    with session(andiron.remote, WAREHOUSE) as spark:
        yield configure(spark, lake.properties)


@pytest.fixture
def server(spark, request):
    """The REST catalog `rest`."""
    with CatalogProxy(free_port()) as server:
        # The header keeps the client from reusing the configuration of an earlier server on the same port.
        add_rest_catalog(spark, server.server_port, **{"header.X-Case": request.node.name})
        yield server


def serve_table(server, metadata, defaults, config):
    """Makes a server answer with one table under every name, and reject every commit."""
    def answer(request):
        if request.target.startswith("/v1/config"):
            return Response(200, {"defaults": defaults, "overrides": {}})
        if request.method == "GET":
            return Response(200, {"metadata-location": f"{metadata['location']}/metadata/v1.metadata.json", "metadata": metadata, "config": config})
        return Response(204) if request.method == "DELETE" else error(400, "no commits")

    server.answer = answer


def test_the_table_of_properties_agrees_with_the_code():
    # The second file is where the session reads `default-namespace`.
    files = [*CATALOGS.rglob("*.rs"), CATALOGS.parents[2] / "connector-api/src/connector/catalog_plugin.rs"]
    sources = [file.read_text().split("#[cfg(test)]\nmod tests {")[0] for file in files if file.stem not in ("tests", "property_table")]
    literals = set(re.findall(r'"(?:\{catalog\}\.)?([a-z][\w.-]*)"', "".join(sources)))

    def keys(kind):
        return {row.key.removesuffix("*") for row in PROPERTIES if row.kind == kind}

    assert keys("supported") - literals == set(), "the code does not read these"
    # `user` is also an ordinary word.
    assert keys("ignored") & literals - {"user"} == set(), "the code reads these"
    read = {literal for literal in literals if re.match(r"(adls|client|gcs|glue|http-client|rest|s3)[.-]\w", literal)}
    assert {key for key in read if not any(fnmatch.fnmatchcase(key, row.key) for row in PROPERTIES)} == set(), "the table lacks these"


@pytest.mark.parametrize(("properties", "message"), [
    ({"s3.endpiont": "x"}, r"`spark.sql.catalog.ice.s3.endpiont` is not a property .* Did you mean `s3.endpoint`\?"),
    ({"s3.write.namespace-tag-enabled": "true"}, "`s3.write.namespace-tag-enabled`.* for writes to S3"),
    ({"lock-impl": "org.apache.iceberg.aws.dynamodb.DynamoDbLockManager"}, "`lock-impl`.* for commits to hadoop catalogs"),
    ({"use-nullable-query-schema": "false"}, "`use-nullable-query-schema`.* for new tables"),
    ({"parquet-enabled": "true"}, "`parquet-enabled`"),
])
def test_a_property_that_would_be_lost_is_rejected_and_leaves_no_table(spark, lake, properties, message):
    with pytest.raises(PySparkException, match=message):
        configure(spark, properties).sql("CREATE TABLE ice.db.t (id INT) USING iceberg")
    assert lake.keys() == []


@pytest.mark.parametrize("name", SERVERS)
def test_what_a_real_server_sends_allows_reads_and_writes(spark, lake, server, name):
    spark.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")
    defaults, config = SERVERS[name]
    serve_table(server, lake.metadata(1), defaults, {**config, **lake.properties})
    assert ids(spark, "rest.db.t") == [1]

    with pytest.raises(PySparkException, match="no commits"):
        spark.sql("INSERT INTO rest.db.t VALUES (2)")
    # As in Iceberg's `HTTPClient.buildRequest`, a property does not replace this header.
    assert [request.headers["content-type"] for request in server.requests if request.is_commit] == ["application/json"]

    spark.sql("DROP TABLE rest.db.t PURGE")
    if "s3.delete-enabled" in defaults:
        assert (lake.deleted, len(lake.keys("w/db/t/data/"))) == ([], 2)
    else:
        assert lake.keys("w/db/t/data/") == []


def test_a_default_for_writes_allows_reads_and_can_be_cancelled(spark, lake, server):
    spark.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")
    before = lake.keys()
    serve_table(server, lake.metadata(1), {"s3.write.tags.team": "a"}, lake.properties)
    assert ids(spark, "rest.db.t") == [1]
    for statement in "INSERT INTO rest.db.t VALUES (2)", "DELETE FROM rest.db.t", "DROP TABLE rest.db.t PURGE":
        with pytest.raises(PySparkException, match="s3.write.tags.team"):
            spark.sql(statement)
    assert (lake.keys(), {request.method for request in server.requests}) == (before, {"GET"})

    spark.conf.set("spark.sql.catalog.rest.s3.write.tags.team", "")
    spark.sql("DROP TABLE rest.db.t PURGE")
    assert lake.keys("w/db/t/data/") == []


@pytest.mark.parametrize(("root", "address", "token", "renewal"), [
    ("gs://lake", "gcs.service.host", "gcs.oauth2.token", {"gcs.oauth2.token-expires-at": "1", "gcs.oauth2.refresh-credentials-endpoint": "keys"}),
    ("abfss://lake@account.dfs.core.windows.net", "adls.connection-string.account", "adls.token",
     {"expiration-time": "1", "adls.refresh-credentials-endpoint": "keys"}),
])
def test_a_vended_token_is_renewed_and_sent_to_its_store(spark, lake, server, root, address, token, renewal):
    spark.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")
    metadata = json.loads(json.dumps(lake.metadata(1)).replace("s3://lake", root))
    authorizations = []

    def answer_as_empty_store(request):
        authorizations.append(request.headers["Authorization"])
        return s3_http.Response(404)

    with s3_http.Service() as store:
        store.answer = answer_as_empty_store
        serve_table(server, metadata, {}, {address: store.endpoint, token: "expired", **renewal})
        answer = server.answer
        renewed = Response(200, {"storage-credentials": [{"prefix": root, "config": {token: "renewed"}}]})
        server.answer = lambda request: renewed if request.target == "/keys" else answer(request)
        with pytest.raises(PySparkException, match="the file does not exist"):
            ids(spark, "rest.db.t")
    assert authorizations == ["Bearer renewed"]


def test_maintenance_deletes_and_reports_nothing_until_deletion_is_enabled(spark, lake):
    configure(spark, NO_DELETION).conf.set("spark.testing", "true")
    spark.sql("CREATE TABLE ice.db.t USING iceberg TBLPROPERTIES ('write.metadata.delete-after-commit.enabled' = true, "
              "'write.metadata.previous-versions-max' = 1) AS SELECT 1 AS id")
    spark.sql("INSERT OVERWRITE ice.db.t VALUES (2)")
    assert set(spark.sql(f"CALL ice.system.expire_snapshots('db.t', {FUTURE})").first()) == {0}
    assert spark.table("ice.db.t.snapshots").count() == 1

    orphans = spark.sql(f"CALL ice.system.remove_orphan_files(table => 'db.t', older_than => {FUTURE}, dry_run => true)").collect()
    remove_orphans = f"CALL ice.system.remove_orphan_files('db.t', {FUTURE})"
    for statement in remove_orphans, "DROP TABLE ice.db.t":
        with pytest.raises(PySparkException, match="`s3.delete-enabled`=false"):
            spark.sql(statement).collect()
    assert (lake.deleted, ids(spark, "ice.db.t")) == ([], [2])

    configure(spark, {"s3.delete-enabled": "true"})
    lake.refusal = lambda key: "AccessDenied"
    with pytest.raises(PySparkException, match=f"Only 0 of {len(orphans)} orphan files"):
        spark.sql(remove_orphans).collect()
    lake.refusal = lake.record_deletion
    assert spark.sql(remove_orphans).collect() == orphans
    assert sorted(f"s3://lake/{key}" for key in lake.deleted) == sorted(row.orphan_file_location for row in orphans)
    assert (len(lake.keys("w/db/t/data/")), ids(spark, "ice.db.t")) == (1, [2])


@pytest.mark.parametrize("on_workers", [False, pytest.param(True, marks=pytest.mark.wide)])
def test_the_files_of_a_failed_write_stay_if_deletion_is_disabled(spark, lake, request, on_workers):
    if on_workers:
        spark = configure(add_catalog(request.getfixturevalue("three_workers").session(), WAREHOUSE), lake.properties)
    lake.answer = lambda request: s3_http.Response(403) if "id=3/" in request.key else lake.serve(request)

    # Files are deleted in the background, so the second table shows when that would have happened to the first.
    for table, is_enabled in ("kept", "false"), ("cleaned", "true"):
        configure(spark, {"s3.delete-enabled": is_enabled})
        spark.sql(f"CREATE TABLE ice.db.{table} (id BIGINT) USING iceberg PARTITIONED BY (id)")
        with pytest.raises(PySparkException, match="denied"):
            spark.sql(f"INSERT INTO ice.db.{table} SELECT id FROM range(0, 4, 1, 4)")
    wait_for("a deletion", lambda: lake.deleted)
    assert all(key.startswith("w/db/cleaned/") for key in lake.deleted)


def test_a_mirror_expires_snapshots_without_deleting_files(andiron, spark, lake, tmp_path):
    eager = {"max-snapshots-to-keep": 1, "expired-file-age-ms": 0, "orphan-file-age-ms": 0}
    properties = {**lake.properties, **NO_DELETION, **{f"table-override.andiron.mirror.{key}": value for key, value in eager.items()},
                  "table-override.write.metadata.previous-versions-max": 1}
    settings = catalog_settings(WAREHOUSE) | {f"spark.sql.catalog.ice.{key}": value for key, value in properties.items()}
    topic = Topic(andiron, 2, "compact")

    def mirror():
        topic.run("mirror", topic.name, "ice.db.m", "--format", "iceberg", "--available-now", "--checkpoint", str(tmp_path),
                  *(f"--conf={key}={value}" for key, value in settings.items()))
        return [tuple(row) for row in spark.table("ice.db.m").select("key", "value").collect()]

    topic.send([("a", None), ("b", b"1")])
    assert mirror() == [("b", "1")]

    # As after a kill before the first commit. The next attempt cannot drop the table of deleted keys, and so empties it.
    (tmp_path / "commits/0").unlink()
    for key in set(lake.keys("w/db/m/metadata/")) - {"v1.metadata.json"}:
        del lake.objects[f"w/db/m/metadata/{key}"]
    topic.send([("b", b"2")])
    assert mirror() == [("b", "2")]
    deleted_keys = json.loads(lake.objects["w/db/m/_deleted_keys/metadata/v3.metadata.json"].content)
    assert [snapshot["summary"]["total-records"] for snapshot in deleted_keys["snapshots"]] == ["1", "0", "1"]

    topic.send([("b", b"3")])
    assert mirror() == [("b", "3")]
    assert spark.table("ice.db.m.snapshots").count() == 1
    assert (lake.deleted, lake.keys("w/db/m/_upkeep")) == ([], [])
