"""As whom the requests to a REST catalog are signed. iceberg/test_rest_services.py has the other rules of AWS's catalogs."""
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aws_account import EXTERNAL_ID, ROLE, Account
from aws_model import REGION
from iceberg_rest import CatalogServer, Request, Response, error
from iceberg_tables import session
from nodes import wait_for
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog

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


def serve_no_tables(request: Request) -> Response:
    if request.target.startswith("/v1/config"):
        return Response(200, {"defaults": {"prefix": "arn%3Aaws%3As3tables%3Abucket%2Flake"}})
    return Response(200, {}) if request.method == "POST" else error(404)


def test_requests_are_signed_as_the_identity_that_the_catalog_names(spark: Any, account: Any) -> None:
    key = account.temporary("bob")

    def answer(request: Request) -> Response:
        if account.signer_of("s3tables", *request):
            return serve_no_tables(request)
        # AWS repeats the signed headers, with the session token among them.
        return Response(403, {"message": f"The signature does not match: {request.headers}"})

    with CatalogServer() as catalog:
        def create(properties: dict[str, str]) -> set[str]:
            account.accepted.clear()
            add_rest_catalog(spark, catalog.server_port, **properties).sql("CREATE TABLE rest.`a b`.`ü+` (n INT)")
            return account.principals("s3tables")

        catalog.answer = answer
        assert create({**S3_TABLES, "token": "own"}) == {"ann"}
        assert catalog.requests[-1].headers["original-authorization"] == "Bearer own"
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
