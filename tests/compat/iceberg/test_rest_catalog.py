"""The read-only REST catalog of the HTTP port, read by pyiceberg, DuckDB and Andiron. security/ports.txt has who gets what."""
import base64
import json
import urllib.parse

import pytest
from iceberg_rest import write_empty_table
from iceberg_tables import duckdb_connection, pyiceberg_properties, session
from nodes import wait_for
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog, pyiceberg_catalog
from secured import AUTHORIZER, Broker, password, sasl_settings
from server import free_port
from stores import exchange

pytestmark = pytest.mark.spark

TOKEN = "the-token"
TABLES = "/v1/namespaces/kafka/tables"


def ask(port, target, method="GET", body=b"", **headers):
    status, _, text = exchange(port, method, target, {name.replace("_", "-"): value for name, value in headers.items()}, body)
    return status, json.loads(text) if text else None


def fill(remote, folder):
    """Writes through the catalog that every session has."""
    with session(remote, folder) as spark:
        for table in "kafka.mine", "kafka.`pay.roll`", "own.deep.`a b+c`":
            spark.sql(f"CREATE TABLE iceberg.{table} USING iceberg AS SELECT id FROM range(0, 3, 1, 1)")


def duckdb_catalog(port, login="AUTHORIZATION_TYPE 'none'"):
    connection = duckdb_connection("httpfs")
    connection.execute(f"ATTACH 'andiron' AS andiron (TYPE iceberg, ENDPOINT 'http://127.0.0.1:{port}', {login})")
    return connection


def start_open(start, folder, *overrides):
    port = free_port()
    server = start(overrides=[f"andiron.http.listeners=http://127.0.0.1:{port}", *overrides], cwd=folder)
    fill(server.remote, folder)
    return server, port


def test_three_clients_read_without_a_login(start, tmp_path):
    server, port = start_open(start, tmp_path)
    catalog = pyiceberg_catalog(port)
    assert (catalog.list_namespaces(), catalog.list_namespaces("own")) == ([("kafka",), ("own",)], [("own", "deep")])
    assert catalog.list_tables("kafka") == [("kafka", "mine"), ("kafka", "pay.roll")]
    assert (catalog.table_exists("kafka.mine"), catalog.table_exists("kafka.other"), catalog.namespace_exists("kafka")) == (True, False, True)
    assert catalog.load_table(("own", "deep", "a b+c")).scan().to_arrow()["id"].to_pylist() == [0, 1, 2]
    assert duckdb_catalog(port).execute('SELECT sum(id) FROM andiron.kafka."pay.roll"').fetchall() == [(3,)]

    with session(server.remote, tmp_path) as spark:
        add_rest_catalog(spark, port)
        assert spark.table("rest.own.deep.`a b+c`").count() == 3
        spark.sql("INSERT INTO iceberg.kafka.mine VALUES (3)")
        assert spark.table("rest.kafka.mine").count() == 4
        for statement in "INSERT INTO rest.kafka.mine VALUES (4)", "DROP TABLE rest.kafka.mine PURGE", "CREATE NAMESPACE rest.new":
            with pytest.raises(PySparkException, match="read-only"):
                spark.sql(statement)
        assert spark.table("rest.kafka.mine").count() == 4

        # The catalog does not take the place of a database.
        spark.sql("CREATE DATABASE iceberg")
        spark.sql("CREATE TABLE iceberg.t USING parquet AS SELECT 1 AS id")
        assert (tmp_path / "spark-warehouse/iceberg.db/t").is_dir() and spark.table("iceberg.t").count() == 1


def test_requests_that_are_refused_get_the_errors_of_the_protocol(start, tmp_path):
    port, warehouse = free_port(), tmp_path / "tables"
    start(overrides=[f"andiron.http.listeners=http://127.0.0.1:{port}", f"andiron.iceberg.warehouse={warehouse}"])
    assert ask(port, "/v1/namespaces") == (200, {"namespaces": []})
    for folder in warehouse / "kafka/t", warehouse / "kafka/damaged", tmp_path / "outside":
        write_empty_table(folder)
    (warehouse / "kafka/damaged/metadata/v2.metadata.json").write_text("{")

    outside = urllib.parse.quote(str(tmp_path / "outside"), safe="")
    invalid = ["/v1/namespaces/../tables/outside", "/v1/namespaces/kafka%1F%2E%2E%1F%2E%2E/tables", f"{TABLES}/..%2F..%2Foutside",
               f"{TABLES}/{outside}", "/v1/namespaces?parent=..", "/v1/namespaces//tables", f"{TABLES}/%00", f"{TABLES}/%FF", f"{TABLES}/{'x' * 300}"]
    for method, target, status, kind in [
            *(("GET", target, 400, "BadRequest") for target in invalid), ("GET", f"{TABLES}/none", 404, "NoSuchTable"),
            ("GET", "/v1/namespaces/none/tables", 404, "NoSuchNamespace"), ("GET", "/v1/namespaces/kafka%1Ft", 404, "NoSuchNamespace"),
            ("GET", "/v1/namespaces/kafka/views", 404, "NotFound"), ("GET", f"{TABLES}/damaged", 500, "ServiceFailure"),
            ("POST", f"{TABLES}/t", 403, "Forbidden"), ("DELETE", f"{TABLES}/t", 403, "Forbidden")]:
        seen, body = ask(port, target, method, b"{}" * 50_000 * (method == "POST"))
        assert (seen, body["error"]["code"], body["error"]["type"]) == (status, status, f"{kind}Exception"), target
    assert "v2.metadata.json" in ask(port, f"{TABLES}/damaged")[1]["error"]["message"]

    tag = {name.lower(): value for name, value in exchange(port, "GET", f"{TABLES}/t", {})[1]}["etag"]
    assert [ask(port, f"{TABLES}/t", If_None_Match=known)[0] for known in (tag, '"other"')] == [304, 200]


def test_clients_log_in_as_users_of_the_broker(binary, tmp_path):
    from pyiceberg.exceptions import ForbiddenError, OAuthError, UnauthorizedError

    port, connect, secret = free_port(), free_port(), password("alice")
    with Broker(binary, tmp_path) as broker:
        broker.node.properties.update({
            **AUTHORIZER, "super.users": "User:ANONYMOUS", "andiron.http.listeners": f"http://127.0.0.1:{port}",
            "andiron.iceberg.warehouse": tmp_path / "tables", "spark.connect.grpc.binding.port": connect,
            "spark.connect.authenticate.token": TOKEN})
        broker.listen("USERS", "SASL_PLAINTEXT", {**sasl_settings(), "sasl.enabled.mechanisms": "SCRAM-SHA-256"})
        broker.start()
        broker.tool("kafka-acls", "--add", "--allow-principal=User:alice", "--operation=Read", "--topic=mine")
        fill(remote := f"sc://127.0.0.1:{connect}/;authorization=Bearer%20{TOKEN}", tmp_path)

        login = {"credential": f"alice:{secret}", "oauth2-server-uri": f"http://127.0.0.1:{port}/v1/oauth/tokens"}
        catalog = pyiceberg_catalog(port, **login)
        assert (catalog.list_namespaces(), catalog.list_tables("kafka")) == ([("kafka",)], [("kafka", "mine")])
        assert catalog.load_table("kafka.mine").scan().count() == 3
        for table in ("kafka", "pay.roll"), ("kafka", "none"), ("own", "deep", "a b+c"):
            with pytest.raises(ForbiddenError):
                catalog.load_table(table)
        assert pyiceberg_catalog(port, **login, **{"header.Andiron-Spark-Token": TOKEN}).list_namespaces() == [("kafka",), ("own",)]
        for properties in {}, {**login, "credential": "alice:wrong"}, {"token": "wrong"}, {**login, "header.Andiron-Spark-Token": "wrong"}:
            with pytest.raises((OAuthError, UnauthorizedError)):
                pyiceberg_catalog(port, **properties)

        duckdb = duckdb_catalog(port, f"CLIENT_ID 'alice', CLIENT_SECRET '{secret}', OAUTH2_SERVER_URI '{login['oauth2-server-uri']}'")
        assert duckdb.execute("SELECT count(*) FROM andiron.kafka.mine").fetchall() == [(3,)]
        with session(remote, tmp_path) as spark:
            assert add_rest_catalog(spark, port, credential=login["credential"]).table("rest.kafka.mine").count() == 3
            assert spark.table("rest.kafka.mine.snapshots").count() == 1
            assert secret not in str(spark.sql("SET").collect())

        # A token is renewed only with the password, and ends with it.
        basic = "Basic " + base64.b64encode(f"alice:{secret}".encode()).decode()
        exchanged = b"grant_type=urn:ietf:params:oauth:grant-type:token-exchange"
        bearer = "Bearer " + ask(port, "/v1/oauth/tokens", "POST", exchanged, Authorization=basic)[1]["access_token"]
        assert ask(port, "/v1/oauth/tokens", "POST", exchanged, Authorization=bearer)[0] == 401
        assert ask(port, "/v1/config", Authorization=bearer)[0] == 200
        broker.tool("kafka-configs", "--alter", "--user=alice", "--delete-config=SCRAM-SHA-256")
        wait_for("the end of the token", lambda: ask(port, "/v1/config", Authorization=bearer)[0] == 401)
        assert secret not in broker.node.output()


@pytest.mark.wide
def test_readers_are_told_where_the_store_is_but_not_its_keys(no_cloud, minio, monkeypatch, start, tmp_path):
    for name, value in minio.variables().items():
        monkeypatch.setenv(name, value)
    _, port = start_open(start, tmp_path, "andiron.iceberg.warehouse=s3://lake/tables")
    monkeypatch.undo()

    said = json.dumps([ask(port, target) for target in ("/v1/config", "/v1/namespaces/kafka", f"{TABLES}/mine")])
    assert minio.endpoint in said and minio.SECRET_KEY not in said and minio.ACCESS_KEY not in said
    keys = {key: value for key, value in pyiceberg_properties(minio).items() if "key" in key}
    catalog = pyiceberg_catalog(port, **keys)
    assert catalog.properties["s3.endpoint"] == minio.endpoint
    assert catalog.load_table("kafka.mine").scan().count() == 3

    duckdb = duckdb_catalog(port)
    duckdb.execute(f"CREATE SECRET (TYPE s3, KEY_ID '{minio.ACCESS_KEY}', SECRET '{minio.SECRET_KEY}', ENDPOINT '127.0.0.1:{minio.port}', "
                   "URL_STYLE 'path', USE_SSL false)")
    assert duckdb.execute("SELECT sum(id) FROM andiron.kafka.mine").fetchall() == [(3,)]
