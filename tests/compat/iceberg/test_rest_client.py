"""The client of REST catalogs: behind a proxy that changes responses, and against Iceberg's reference server."""
import concurrent.futures
import json
import time
import urllib.parse

import pytest
from bucket import Bucket
from iceberg_rest import CatalogProxy, ReferenceCatalog, Response, error, write_empty_table
from iceberg_tables import session
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog, pyiceberg_catalog
from server import Andiron, free_port

pytestmark = pytest.mark.spark

QUICK_RETRIES = {"commit.retry.num-retries": "1", "commit.retry.min-wait-ms": "1", "commit.retry.max-wait-ms": "1"}


@pytest.fixture(scope="module")
def server(no_cloud, binary, tmp_path_factory):
    """Its own catalog is the one behind the proxy."""
    folder, port = tmp_path_factory.mktemp("andiron"), free_port()
    overrides = [f"andiron.http.listeners=http://127.0.0.1:{port}", f"andiron.iceberg.warehouse={folder}/w"]
    server = Andiron(binary, folder, overrides=overrides, cwd=folder)
    server.port = port
    yield server.start()
    server.stop()


@pytest.fixture
def spark(server, tmp_path):
    with session(server.remote, tmp_path) as spark:
        yield spark


@pytest.fixture
def proxy(server, spark, request):
    with CatalogProxy(server.port) as proxy:
        # The header keeps the client from that of an earlier proxy on the same port.
        add_rest_catalog(spark, proxy.server_port, **{"header.X-Case": request.node.name})
        yield proxy


def ids(spark, table):
    return sorted(row.id for row in spark.table(table).collect())


def pyiceberg_ids(table, snapshot_id=None):
    return sorted(table.scan(snapshot_id=snapshot_id).to_arrow()["id"].to_pylist())


def test_the_configuration_pages_and_tokens_of_a_catalog_are_followed(spark, proxy):
    valid, pages = [], {"": (["a"], "2"), "2": ([], "3"), "3": (["b", "c"], None)}

    def answer(request):
        path, _, query = request.target.partition("?")
        if path == "/login":
            assert urllib.parse.parse_qs(request.body.decode()) == {
                "grant_type": ["client_credentials"], "client_id": ["me"], "client_secret": ["p&s:s"], "scope": ["all"]}
            valid[:] = [f"token-{len(proxy.requests)}"]
            return Response(200, {"access_token": valid[0], "expires_in": 3600})
        if request.headers["authorization"].removeprefix("Bearer ") not in valid:
            return error(401)
        if path == "/v1/config":
            assert query == "warehouse=s3%3A%2F%2Fw"
            return Response(200, {"defaults": {"rest-page-size": "2", "header.X-Case": "default"}, "overrides": {"prefix": "a/b"}})
        if path != "/v1/a/b/namespaces":
            return error(403, f"no right for {request.headers['authorization']}")
        parameters = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        assert parameters["pageSize"] == "2" and request.headers["x-case"] != "default"
        names, token = pages[parameters["pageToken"]]
        return Response(200, {"namespaces": [[name] for name in names], "next-page-token": token})

    proxy.answer = answer
    add_rest_catalog(spark, proxy.server_port, credential="me:p&s:s", scope="all", warehouse="s3://w", prefix="own",
                     **{"oauth2-server-uri": "login"})
    for logins in 1, 2:
        assert [row.namespace for row in spark.sql("SHOW NAMESPACES IN rest").collect()] == ["a", "b", "c"]
        assert [request.target for request in proxy.requests].count("/login") == logins
        valid.clear()
    with pytest.raises(PySparkException, match=r"status 403: InjectedException: no right for Bearer \[hidden\]"):
        spark.table("rest.a.t").count()


@pytest.mark.parametrize(("properties", "response", "message"), [
    ({"rest.sigv4-enabled": "true"}, None, "rest.signing-region"), ({"rest.auth.type": "google"}, None, "google"),
    ({"uri": "http://127.0.0.1:{port}/?key=hunter2"}, None, "`uri`"), ({"uri": "http://me:hunter2@127.0.0.1:{port}"}, None, "`uri`"),
    ({"token": "a\nb"}, None, "`token`"), ({"rest.client.max-retries": "0"}, None, "No answer from the Iceberg catalog"),
    ({}, Response(404, "a page"), "status 404"), ({}, Response(200, ["hunter2"]), "not that of an Iceberg catalog"),
    ({"credential": "hunter2"}, Response(401, {"error": "invalid_client", "error_description": "hunter2 is wrong"}), "invalid_client"),
])
def test_a_catalog_that_cannot_be_used_gets_an_error_without_secrets(spark, proxy, properties, response, message):
    proxy.answer = lambda _: response
    properties = {key: value.format(port=proxy.server_port) for key, value in properties.items()}
    with pytest.raises(PySparkException, match=message) as raised:
        add_rest_catalog(spark, proxy.server_port, **properties).table("rest.a.t").count()
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(("status", "commits", "is_unknown"), [(400, 1, False), (409, 2, False), (502, 2, True), (None, 2, True)])
def test_files_are_deleted_only_after_a_commit_that_surely_failed(server, spark, proxy, status, commits, is_unknown):
    write_empty_table(folder := server.folder / f"w/db/t{status}")
    spark.sql(f"ALTER TABLE iceberg.db.t{status} SET TBLPROPERTIES ({', '.join(f'{key!r} = {value!r}' for key, value in QUICK_RETRIES.items())})")
    proxy.answer = lambda request: (
        status and error(status) if request.is_commit else Response(200, {}) if "config" in request.target else proxy.forward(request))

    with pytest.raises(PySparkException) as raised:
        spark.sql(f"INSERT INTO rest.db.t{status} VALUES ('a')")
    assert ("CommitStateUnknownException" in str(raised.value), any(folder.rglob("*.parquet")), any(folder.rglob("*.avro"))) == (is_unknown,) * 3
    # A commit is sent again only after the table was read.
    sent = "".join("c" if request.is_commit else "-" for request in proxy.requests)
    assert sent.count("c") == commits and "cc" not in sent


def test_the_credentials_that_come_with_a_table_are_used(spark, proxy):
    with Bucket(accepts_any_key=True) as bucket:
        for key, value in {**{f"hadoop.{key}": value for key, value in bucket.hadoop_keys().items()}, "warehouse": "s3://lake/w"}.items():
            spark.conf.set(f"spark.sql.catalog.ice.{key}", value)
        spark.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")

        def keys(name):
            return {"s3.access-key-id": name, "s3.secret-access-key": "secret", "s3.session-token": f"{name}-token"}

        table = {"metadata-location": "s3://lake/w/db/t/metadata/v1.metadata.json", "config": {"s3.endpoint": bucket.endpoint, **keys("general")},
                 "metadata": json.loads(bucket.objects["w/db/t/metadata/v1.metadata.json"].content),
                 "storage-credentials": [{"prefix": prefix, "config": keys(name)} for prefix, name in
                                         (("s3://lake/w/db/t", "own"), ("s3", "short"), ("s3://lake/w/db/t/other", "other"))]}
        proxy.answer, tokens = lambda request: Response(200, table if "/tables/" in request.target else {}), set()
        bucket.answer = lambda request: tokens.add(request.headers["x-amz-security-token"]) or bucket.serve(request)
        assert (ids(spark, "rest.db.t"), tokens) == ([1], {"own-token"})


@pytest.mark.parametrize("endpoint", [{}, {"client.refresh-credentials-endpoint": "v1/keys"}])
def test_each_request_gets_unexpired_credentials_for_its_path_and_no_condition(spark, proxy, endpoint):
    with Bucket(accepts_any_key=True) as bucket:
        for key, value in {**{f"hadoop.{key}": value for key, value in bucket.hadoop_keys().items()}, "warehouse": "s3://lake/w"}.items():
            spark.conf.set(f"spark.sql.catalog.ice.{key}", value)
        spark.sql("CREATE TABLE ice.db.t USING iceberg TBLPROPERTIES (write.data.path = 's3://lake/rows') AS SELECT 1 AS id")
        table = {"metadata-location": "s3://lake/w/db/t/metadata/v1.metadata.json", "config": {"s3.endpoint": bucket.endpoint, **endpoint},
                 "metadata": json.loads(bucket.objects["w/db/t/metadata/v1.metadata.json"].content)}
        seen = set()

        def answer(request):
            """Credentials have expired until the first file is read, unless they are from the endpoint."""
            is_valid = request.target == "/v1/keys" if endpoint else bool(seen)
            keys = {"s3.access-key-id": "id", "s3.secret-access-key": "secret",
                    "s3.session-token-expires-at-ms": str(int(time.time() + 3600) * 1000 * is_valid)}
            vended = [{"prefix": f"s3://lake/{name}/", "config": {**keys, "s3.session-token": f"{name} {is_valid}"}} for name in ("w", "rows")]
            return Response(200, {**table, "storage-credentials": vended})

        def serve(request):
            seen.add((request.key.split("/")[0], request.headers["x-amz-security-token"], request.headers["if-none-match"]))
            return bucket.serve(request)

        proxy.answer = answer
        bucket.answer = serve
        assert ids(spark, "rest.db.t") == [1]
        spark.sql("INSERT INTO rest.db.t VALUES (2)")
        assert seen == {("w", f"w {bool(endpoint)}", None), ("w", "w True", None), ("rows", "rows True", None)}


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    with ReferenceCatalog(tmp_path_factory.mktemp("reference")) as catalog:
        yield catalog


@pytest.mark.wide
def test_statements_run_against_the_reference_server(spark, reference):
    def column(statement, index=0):
        return sorted(row[index] for row in spark.sql(statement).collect())

    add_rest_catalog(spark, reference.port, credential="me:secret", **{"rest-page-size": "1", "table-default.team": "a"})
    other = pyiceberg_catalog(reference.port)
    for statement in [
            "CREATE NAMESPACE rest.db WITH PROPERTIES (a = '1')", "CREATE NAMESPACE IF NOT EXISTS rest.db", "CREATE NAMESPACE rest.db.`in ner`",
            "ALTER NAMESPACE rest.db SET PROPERTIES (b = '2')", "CREATE TABLE rest.db.`in ner`.`é+t` USING iceberg AS SELECT 7 AS id",
            "CREATE TABLE rest.db.old (id int) USING iceberg TBLPROPERTIES ('format-version' = '1')", "INSERT INTO rest.db.old VALUES (1)",
            "CREATE TABLE rest.db.t (id int, s struct<a: int, b: array<string>>, ts timestamp) USING iceberg "
            "PARTITIONED BY (days(ts), bucket(2, id))",
            "INSERT INTO rest.db.t SELECT id, struct(1, array('x')), timestamp_seconds(id * 50000) FROM range(6)",
            "ALTER TABLE rest.db.t ADD COLUMN note string", "ALTER TABLE rest.db.t DROP PARTITION FIELD bucket(2, id)",
            "ALTER TABLE rest.db.t WRITE ORDERED BY id", "ALTER TABLE rest.db.t SET TBLPROPERTIES (x = 'y', z = 'y')",
            "ALTER TABLE rest.db.t UNSET TBLPROPERTIES (z)", "DELETE FROM rest.db.t WHERE id = 1", "UPDATE rest.db.t SET note = 'n' WHERE id = 2",
            "MERGE INTO rest.db.t t USING range(5, 7) s ON t.id = s.id WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (id) VALUES (s.id)",
            "CALL rest.system.rewrite_data_files(table => 'db.t', options => map('rewrite-all', 'true'))",
            "CALL rest.system.rewrite_manifests('db.t')",
            "CALL rest.system.expire_snapshots('db.t', TIMESTAMP '2100-01-01 00:00:00', 1)", "ALTER TABLE rest.db.t RENAME TO db.u",
            "CREATE OR REPLACE TABLE rest.db.old USING iceberg PARTITIONED BY (s) AS SELECT 'a' AS s, 2 AS id"]:
        spark.sql(statement)

    assert (column("SHOW TABLES IN rest.db", 1), column("SHOW NAMESPACES IN rest.db")) == (["old", "u"], ["db.`in ner`"])
    assert other.load_namespace_properties("db").items() >= {"a": "1", "b": "2"}.items()
    for name, expected in (("db", "u"), [0, 2, 3, 4, 6]), (("db", "old"), [2]):
        assert ids(spark, f"rest.{'.'.join(name)}") == pyiceberg_ids(other.load_table(name)) == expected
    table = other.load_table("db.u")
    assert (len(table.snapshots()), table.properties["team"], table.properties["x"], "z" in table.properties) == (1, "a", "y", False)
    assert (other.load_table("db.old").format_version, ids(spark, "rest.db.`in ner`.`é+t`")) == (1, [7])

    for statement, message in [
            ("CREATE TABLE rest.db.u (id int) USING iceberg", "ALREADY_EXISTS"), ("CREATE NAMESPACE rest.db", "ALREADY_EXISTS"),
            ("SELECT * FROM rest.db.t", "NOT_FOUND"), ("SHOW TABLES IN rest.none", "NoSuchNamespace"),
            ("DROP NAMESPACE rest.db", "(?i)not.empty"),
            ("CREATE TABLE rest.none.t (id int) USING iceberg", "(?i)namespace|schema"),
            ("ALTER TABLE rest.db.u RENAME TO db.old", "(?i)already.exists")]:
        with pytest.raises(PySparkException, match=message):
            spark.sql(statement).collect()

    for statement in "TABLE rest.db.u PURGE", "TABLE rest.db.old", "TABLE rest.db.`in ner`.`é+t`", "NAMESPACE rest.db.`in ner`", "NAMESPACE rest.db":
        spark.sql(f"DROP {statement}")
    files = [[file for file in (reference.folder / "warehouse/db" / name).rglob("[!.]*") if file.is_file()] for name in ("t", "old")]
    assert (files[0], bool(files[1]), other.namespace_exists("db")) == ([], True, False)


@pytest.mark.wide
@pytest.mark.parametrize("fault", ["dropped", "504", "repeated", "late"])
def test_a_commit_counts_once_whatever_becomes_of_its_response(spark, reference, fault):
    with CatalogProxy(reference.port) as proxy:
        held = []

        def answer(request):
            if not request.is_commit:
                return proxy.forward(request)
            if fault == "late":
                # The first attempt arrives just before the second.
                held.append(request)
                return error(504) if len(held) % 2 else [proxy.forward(each) for each in held[-2:]][-1]
            proxy.forward(request)
            return proxy.forward(request) if fault == "repeated" else error(504) if fault == "504" else None

        proxy.answer, table = answer, f"rest.lost.t_{fault}"
        add_rest_catalog(spark, proxy.server_port).sql("CREATE NAMESPACE IF NOT EXISTS rest.lost")
        for statement in "CREATE TABLE {} USING iceberg AS SELECT 1 AS id", "INSERT INTO {} VALUES (2)", "UPDATE {} SET id = id * 10":
            spark.sql(statement.format(table))
        loaded = pyiceberg_catalog(reference.port).load_table(table.removeprefix("rest."))
        assert [pyiceberg_ids(loaded, each.snapshot_id) for each in loaded.snapshots()] == [[1], [1, 2], [10, 20]]


@pytest.mark.wide
def test_racing_writers_lose_no_row(spark, reference):
    add_rest_catalog(spark, reference.port).sql("CREATE NAMESPACE rest.race")
    spark.sql("CREATE TABLE rest.race.t (id int) USING iceberg TBLPROPERTIES ('commit.retry.num-retries' = 100, 'commit.retry.max-wait-ms' = 200)")
    with concurrent.futures.ThreadPoolExecutor(2) as threads:
        list(threads.map(lambda number: spark.sql(f"INSERT INTO rest.race.t VALUES ({number})"), range(40)))
    loaded = pyiceberg_catalog(reference.port).load_table("race.t")
    assert pyiceberg_ids(loaded) == list(range(40)) and len(loaded.snapshots()) == 40
    assert len(list((reference.folder / "warehouse/race/t").rglob("snap-*.avro"))) == 40
