"""REST catalogs with SigV4, behind a proxy that checks each signature with botocore and refuses what S3 Tables refuses."""
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from aws_account import EXTERNAL_ID, ROLE, Account
from glue import REGION
from iceberg_rest import CatalogProxy, ReferenceCatalog, Request, Response, error
from iceberg_tables import session
from nodes import wait_for
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog, pyiceberg_catalog
from server import free_port
from step_scripts import differences

pytestmark = pytest.mark.spark

S3_TABLES = {"rest.sigv4-enabled": "true", "rest.signing-name": "s3tables", "rest.signing-region": REGION,
             "warehouse": f"arn:aws:s3tables:{REGION}:123456789012:bucket/lake"}
AS_ROLE = {"client.factory": "org.apache.iceberg.aws.AssumeRoleAwsClientFactory", "client.assume-role.arn": f"{ROLE}etl",
           "client.assume-role.region": REGION}


@pytest.fixture
def account(no_cloud: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    with Account() as account:
        monkeypatch.setenv("AWS_ENDPOINT_URL", account.endpoint)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "ann")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", account.user("ann").secret)
        yield account


@pytest.fixture
def spark(account: Any, start: Any, tmp_path: Path) -> Iterator[Any]:
    with session(start(cwd=tmp_path).remote, tmp_path) as spark:
        yield spark


def like_s3_tables(account: Any, serve: Callable[[Request], Response]) -> Callable[[Request], Response]:
    def answer(request: Request) -> Response:
        if not account.signer_of("s3tables", *request):
            return Response(403, {"message": f"The signature does not match: {request.headers}"})
        if json.loads(request.body or "{}").get("stage-create"):
            return error(400, "no staging")
        if request.method == "DELETE" and "purgeRequested=true" not in request.target:
            return error(400, "only with purge")
        return serve(request)

    return answer


def serve_no_tables(request: Request) -> Response:
    if request.target.startswith("/v1/config"):
        return Response(200, {"defaults": {"prefix": "arn%3Aaws%3As3tables%3Abucket%2Flake"}})
    return Response(200, {}) if request.method == "POST" else error(404)


def test_requests_are_signed_as_the_identity_that_the_catalog_names(spark: Any, account: Any) -> None:
    key = account.temporary("bob")
    with CatalogProxy(free_port()) as proxy:
        def create(properties: dict[str, str]) -> set[str]:
            account.accepted.clear()
            add_rest_catalog(spark, proxy.server_port, **properties).sql("CREATE TABLE rest.`a b`.`ü+` (n INT)")
            return account.principals("s3tables")

        proxy.answer = like_s3_tables(account, serve_no_tables)
        assert create({**S3_TABLES, "token": "own"}) == {"ann"}
        assert proxy.requests[-1].headers["original-authorization"] == "Bearer own"
        with pytest.raises(PySparkException, match="AccessDenied"):
            create(AS_ROLE)
        assert not account.used("s3tables")
        assert create({"client.assume-role.external-id": EXTERNAL_ID}) == {"ann>etl"}

        def has_new_keys() -> bool:
            try:
                return create({}) == {"ann>etl"}
            except PySparkException:
                return False

        del account.known[account.used("s3tables").pop().id]
        wait_for("keys in the place of the revoked ones", has_new_keys)
        assert create({"rest.access-key-id": key.id, "rest.secret-access-key": key.secret, "rest.session-token": key.token}) == {"bob"}
        with pytest.raises(PySparkException, match="signature does not match") as raised:
            create({"rest.secret-access-key": "wrong"})
        assert key.token not in str(raised.value)


@pytest.mark.wide
def test_statements_run_against_the_reference_server(spark: Any, account: Any, tmp_path: Path) -> None:
    with ReferenceCatalog(tmp_path) as reference, CatalogProxy(reference.port) as proxy:
        proxy.answer = like_s3_tables(account, proxy.forward)
        add_rest_catalog(spark, proxy.server_port, **S3_TABLES)
        assert differences(spark, tmp_path, [
            ("CREATE NAMESPACE rest.db", []),
            ("CREATE NAMESPACE rest.db.`in ner`", []),
            ("SHOW NAMESPACES IN rest.db.`in ner`", []),
            ("CREATE TABLE rest.db.t AS SELECT 1 id", "create it without rows"),
            ("CREATE TABLE rest.db.t (id INT) PARTITIONED BY (bucket(2, id))", []),
            ("INSERT INTO rest.db.t VALUES (1)", []),
            ("> stream(spark.readStream.table('rest.db.t'), lambda writer: writer.toTable('rest.db.u'))", None),
            ("DROP TABLE rest.db.t", "only with purge"),
            ("DROP TABLE rest.db.t PURGE", []),
            ("SHOW TABLES IN rest.db", [("db", "u", False)]),
        ]) == []
        assert pyiceberg_catalog(reference.port).load_table("db.u").scan().to_arrow().to_pylist() == [{"id": 1}]
    assert not account.refused


def test_a_table_of_glues_endpoint_gets_the_location_of_its_namespace(spark: Any) -> None:
    def like_glue(request: Request) -> Response:
        if request.target.endswith("/namespaces/db"):
            return Response(200, {"properties": {"location": "s3://lake/db/"}})
        return error(403) if request.target.endswith("/namespaces") or "%1F" in request.target else serve_no_tables(request)

    with CatalogProxy(free_port()) as proxy:
        proxy.answer = like_glue
        add_rest_catalog(spark, proxy.server_port, **{**S3_TABLES, "rest.signing-name": "glue"})
        spark.sql("CREATE NAMESPACE IF NOT EXISTS rest.db")
        assert not spark.catalog.tableExists("rest.db.t.snapshots")
        spark.sql("CREATE TABLE rest.db.t (n INT)")
        assert json.loads(proxy.requests[-1].body)["location"] == "s3://lake/db/t"
