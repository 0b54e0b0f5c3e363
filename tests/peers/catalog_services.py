"""The REST catalogs of S3 Tables, Glue, Lakekeeper and Polaris, each as its differences from catalog_protocol.py.

"Recorded" names a probe in the folder `iceberg-conformance/evidence-public` of xbill9/lakehouse-iceberg-2026, which has responses of the real
S3 Tables, Glue and Polaris 1.7. The other sources of Lakekeeper and Polaris are files in their repositories.
"""
from __future__ import annotations

import hashlib
import time
import urllib.parse
import uuid
from typing import Any

import bucket as s3
from aws_model import argument_fault, service_model
from aws_requests import SECRETS, signature_fault, usual_keys
from catalog_protocol import NAMESPACE, TABLE, Call, Json, Name, Namespace, Rejected, RestCatalog, Table
from iceberg_rest import Request, Response

ACCOUNT = "123456789012"


class AwsCatalog(RestCatalog):
    """What both services of AWS do. They vend no credentials, and do not list their routes. Recorded: config, load_table."""

    SIGNING_NAME: str
    NESTED_NAMESPACE: Rejected
    BASE_PATH = "/iceberg"
    # It is not the default of any client.
    REGION = "eu-west-1"
    # Recorded: load_credentials.
    UNKNOWN_ROUTE = Response(404, b"<UnknownOperationException/>\n")

    def __init__(self, bucket: s3.Bucket) -> None:
        super().__init__(bucket)
        self.keys = usual_keys(self.REGION)
        bucket.region = self.REGION
        bucket.keys_by_id = dict(SECRETS)

    def properties(self) -> dict[str, str]:
        signing = {"rest.sigv4-enabled": "true", "rest.signing-name": self.SIGNING_NAME, "rest.signing-region": self.REGION}
        return {**super().properties(), **signing, "s3.endpoint": self.bucket.endpoint}

    def authenticate(self, request: Request) -> Response | None:
        """The body has only a message. Source: the page on troubleshooting of DuckDB's extension for Iceberg."""
        fault = signature_fault(self.keys, self.SIGNING_NAME, request)
        return fault and Response(403, {"message": fault.message}, headers={"x-amzn-ErrorType": fault.name})

    def page(self, call: Call, field: str, elements: list[Any]) -> Response:
        """The last page has no token, not even a null. Recorded: list_namespaces."""
        page = super().page(call, field, elements).body
        return Response(200, {key: value for key, value in page.items() if value is not None})

    def check_namespace(self, namespace: Namespace) -> None:
        if len(namespace) > 1:
            raise self.NESTED_NAMESPACE

    def namespace(self, namespace: Namespace) -> dict[str, str]:
        self.check_namespace(namespace)
        return super().namespace(namespace)

    def table(self, name: Name) -> Table:
        self.check_namespace(name.namespace)
        return super().table(name)

    def list_namespaces(self, call: Call) -> Response:
        """Recorded: list_namespaces_parent."""
        if "parent" in call.query:
            raise self.NESTED_NAMESPACE
        return super().list_namespaces(call)

    def create_namespace(self, call: Call) -> Response:
        self.check_namespace(tuple(call.body["namespace"]))
        return super().create_namespace(call)

    def create_table(self, call: Call) -> Response:
        """The member is required, and must be false. Sources: the article beside the recordings; issue 28739 of trinodb/trino."""
        if call.body["stage-create"]:
            raise Rejected(400, "InvalidInputException", "Stage create is not supported")
        return super().create_table(call)


class S3Tables(AwsCatalog):
    """Source, unless another is named: "Accessing tables using the Amazon S3 Tables Iceberg REST endpoint" in the guide of S3.

    `rejected_files` has the requests that the bucket has rejected.
    """

    SIGNING_NAME = "s3tables"
    WAREHOUSE = f"arn:aws:s3tables:{AwsCatalog.REGION}:{ACCOUNT}:bucket/lake"
    PREFIX = urllib.parse.quote(WAREHOUSE, safe="")
    NESTED_NAMESPACE = Rejected(400, "multipart_namespace_not_supported", "Multipart namespaces are not supported.")

    def __init__(self, bucket: s3.Bucket) -> None:
        super().__init__(bucket)
        # Recorded: update_namespace_props.
        del self.routes[f"POST {NAMESPACE}/properties"]
        self.rejected_files: list[str] = []
        # Source of the suffix: issue 25481 of trinodb/trino.
        bucket.NAME = "lake--table-s3"
        bucket.answer = self.serve_file

    def serve_file(self, request: s3.Request) -> s3.Response:
        """A table's bucket can neither list nor delete. Sources: issue 25481 of trinodb/trino, issue 14449 of apache/iceberg."""
        deletes_object = request.command == "DELETE" and "uploadId" not in request.query
        response = s3.error(405, "MethodNotAllowed") if deletes_object or not request.key else self.bucket.serve(request)
        if response.status >= 400:
            self.rejected_files.append(f"{request.command} {request.path}")
        return response

    def config(self) -> Json:
        """Recorded: config."""
        defaults = {"prefix": self.PREFIX, "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "s3.delete-enabled": "false",
                    "write.object-storage.enabled": "true", "write.object-storage.partitioned-paths": "false",
                    "rest-metrics-reporting-enabled": "false"}
        return {"defaults": defaults, "overrides": {}}

    def check_name(self, shape: str, name: str) -> None:
        """Source: the shapes `NamespaceName` and `TableName` in botocore's model."""
        if argument_fault(service_model("s3tables").shape_for(shape), name):
            raise Rejected(400, "BadRequestException", f"The specified {shape.removesuffix('Name').lower()} name isn't valid.")

    def check_namespace(self, namespace: Namespace) -> None:
        super().check_namespace(namespace)
        self.check_name("NamespaceName", namespace[0])

    def table(self, name: Name) -> Table:
        self.check_name("TableName", name.table)
        return super().table(name)

    def check_is_free(self, name: Name) -> None:
        self.check_name("TableName", name.table)
        super().check_is_free(name)

    def create_namespace(self, call: Call) -> Response:
        """Only `owner` is supported. The guide does not say what becomes of other properties, so they are lost, which is the worse case."""
        return super().create_namespace(call._replace(body={"namespace": call.body["namespace"]}))

    def load_namespace(self, call: Call) -> Response:
        """Recorded: load_namespace."""
        return Response(200, {"namespace": super().load_namespace(call).body["namespace"]})

    def location(self, name: Name, requested: str | None) -> str:
        """The root of a bucket that the service chooses. Recorded: create_table. CreateTable in botocore's model takes no location."""
        return f"s3://{self.bucket.NAME}"

    def access(self, call: Call, table: Table) -> Json:
        """Recorded: load_table."""
        return {"config": {"tableBucketId": "1", "namespaceId": "2", "tableId": str(table.metadata.table_uuid)}}

    def tag(self, table: Table) -> str | None:
        """It has no quotes. Recorded: load_table."""
        return table.file and hashlib.sha256(table.file.encode()).hexdigest()[:20]

    def drop_table(self, call: Call) -> Response:
        """Recorded: drop_table."""
        if not self.purges(call):
            raise Rejected(400, "purge_enabled", "DropTable operation failed. S3 Tables only supports dropping tables with purge enabled.")
        return super().drop_table(call)


class GlueRest(AwsCatalog):
    """`other_tables` has the tables in other formats than Iceberg."""

    SIGNING_NAME = "glue"
    WAREHOUSE = ACCOUNT
    PREFIX = f"catalogs/{ACCOUNT}"
    NESTED_NAMESPACE = Rejected(400, "IllegalArgumentException", "Glue dataCatalog does not support multipart namespace.")
    # The response to a POST that has no route. Recorded: commit_transaction.
    UNKNOWN_POST = Response(200, {"Output": {"__type": "com.amazon.coral.service#UnknownOperationException"}, "Version": "1.0"})

    def __init__(self, bucket: s3.Bucket) -> None:
        super().__init__(bucket)
        self.other_tables: set[Name] = set()

    def route(self, request: Request) -> Response:
        response = super().route(request)
        return self.UNKNOWN_POST if response == self.UNKNOWN_ROUTE and request.method == "POST" else response

    def config(self) -> Json:
        """Recorded: config."""
        defaults = {"prefix": ACCOUNT, "header.Content-Type": "application/x-amz-json-1.1", "rest.sigv4-enabled": "true",
                    "rest.signing-name": "glue", "rest.signing-region": self.REGION, "token-refresh-enabled": "false",
                    "rest-table-scan-enabled": "true", "rest-data-commit-enabled": "true"}
        return {"defaults": defaults, "overrides": {"prefix": self.PREFIX}}

    def table(self, name: Name) -> Table:
        """Source: `ApplyLoadResult` in duckdb/duckdb-iceberg."""
        if name in self.other_tables:
            raise Rejected(404, "NoSuchIcebergTableException", "Input table is not an iceberg table")
        return super().table(name)

    def check_is_free(self, name: Name) -> None:
        if name in self.other_tables:
            raise Rejected(409, "AlreadyExistsException", "Table already exists.")
        super().check_is_free(name)

    def table_names(self) -> list[Name]:
        """Tables of other formats are listed too. Source: `catalog_api.hpp` in duckdb/duckdb-iceberg."""
        return [*self.tables, *self.other_tables]

    def location(self, name: Name, requested: str | None) -> str:
        """Sources: the article beside the recordings; pull request 8290 of apache/paimon."""
        if not requested:
            raise Rejected(400, "InvalidInputException", "Location information cannot be null while creating an iceberg table")
        if not requested.startswith("s3://"):
            raise Rejected(400, "InvalidInputException", f"Invalid location: {requested}")
        return requested

    def access(self, call: Call, table: Table) -> Json:
        """The configuration repeats the properties of the table. Recorded: load_table."""
        own = {"client.region": self.REGION, "table_type": "iceberg", "metadata_location": table.file,
               "iceberg.table.uuid": str(table.metadata.table_uuid), "iceberg.table.lastUpdatedMs": str(table.metadata.last_updated_ms)}
        return {"config": {**table.metadata.properties, **own}}

    def tag(self, table: Table) -> None:
        """Recorded: load_table."""

    def drop_namespace(self, call: Call) -> Response:
        """The tables go too. Sources: `DropSchema` in duckdb/duckdb-iceberg; DeleteDatabase in botocore's model."""
        self.tables = {name: table for name, table in self.tables.items() if name.namespace != call.name.namespace}
        self.other_tables = {name for name in self.other_tables if name.namespace != call.name.namespace}
        return super().drop_namespace(call)

    def drop_table(self, call: Call) -> Response:
        """Recorded: drop_table_purge."""
        if self.purges(call):
            raise Rejected(400, "InvalidInputException", "PurgeRequested cannot be true for Glue iceberg tables.")
        return super().drop_table(call)

    def rename_table(self, call: Call) -> Response:
        """Recorded: rename_table."""
        raise Rejected(406, "OperationNotSupportedException", "RenameTable endpoint is not supported for Glue Catalog.")


class VendingCatalog(RestCatalog):
    """A catalog whose bucket accepts only the credentials that come with a table."""

    TOKEN = "of-the-catalog"

    def __init__(self, bucket: s3.Bucket) -> None:
        super().__init__(bucket)
        self.routes[f"GET {TABLE}/credentials"] = "load_credentials"
        bucket.keys_by_id = {"vended": "vended-secret"}
        bucket.tokens_by_id = {"vended": "vended-token"}

    def has_token(self, request: Request) -> bool:
        return request.headers.get("authorization") == f"Bearer {self.TOKEN}"

    def create_namespace(self, call: Call) -> Response:
        """Each has a location. Recorded: create_namespace. Source for Lakekeeper: `set_namespace_location_property`."""
        location = f"s3://{self.bucket.NAME}/{'/'.join(call.body['namespace'])}/"
        properties = {"location": location, **call.body.get("properties", {})}
        return super().create_namespace(call._replace(body={**call.body, "properties": properties}))

    def access(self, call: Call, table: Table) -> Json:
        """The keys are in both members. Source: `generate_table_config` in Lakekeeper's `storage/s3.rs`."""
        region = self.bucket.region
        config = {"s3.endpoint": self.bucket.endpoint, "s3.path-style-access": "true", "s3.region": region, "client.region": region,
                  "s3.access-key-id": "vended", "s3.secret-access-key": "vended-secret", "s3.session-token": "vended-token"}
        route = TABLE.format(prefix=self.PREFIX, namespace="%1F".join(call.name.namespace), table=call.name.table)
        renewal = {"s3.session-token-expires-at-ms": str(int(time.time() + 3600) * 1000),
                   "client.refresh-credentials-endpoint": f"{self.url}{self.BASE_PATH}{route}/credentials"}
        return {"config": config, "storage-credentials": [{"prefix": table.metadata.location, "config": {**config, **renewal}}]}

    def load_credentials(self, call: Call) -> Response:
        return Response(200, {"storage-credentials": self.access(call, self.table(call.name)).get("storage-credentials", [])})


class Lakekeeper(VendingCatalog):
    """A warehouse with STS. `deletes_softly` is its profile of deletion; dropped tables expire at once here."""

    BASE_PATH = "/catalog"
    PREFIX = "0b9c2f3e-6d1a-4c57-9e0f-2a7d8c41b5e6"
    # Source: `DropParams` in `api/iceberg/types.rs`.
    PURGES_BY_DEFAULT = True
    UNSUPPORTED_PROPERTIES = {"write.data.path", "write.metadata.path", "write.object-storage.path", "write.folder-storage.path"}

    deletes_softly = False

    def properties(self) -> dict[str, str]:
        return {**super().properties(), "token": self.TOKEN}

    def authenticate(self, request: Request) -> None:
        """Source: `service/authn.rs`."""
        if not self.has_token(request):
            raise Rejected(401, "AuthenticationFailed", "Authentication failed")

    def config(self) -> Json:
        """Sources: `server/config.rs`, and `generate_catalog_config` in `storage/s3.rs`."""
        defaults = {"prefix": self.PREFIX, "rest-page-size": "100"}
        if self.deletes_softly:
            defaults["s3.delete-enabled"] = "false"
        return {**super().config(), "defaults": defaults, "overrides": {"uri": self.url + self.BASE_PATH}}

    def location(self, name: Name, requested: str | None) -> str:
        """Source: `determine_tabular_location` in `server/tabular.rs`."""
        return requested or f"s3://{self.bucket.NAME}/{uuid.uuid4()}"

    def check_commit(self, base: Table, metadata: Any) -> None:
        """Sources: `validate_table_properties` in `server/tables.rs`, and `apply_commit` in `server/commit_tables.rs`."""
        for key in self.UNSUPPORTED_PROPERTIES & set(metadata.properties):
            raise Rejected(409, "FailedToSetProperties", f"Properties contain unsupported property: '{key}'")
        if base.file and metadata.location != base.metadata.location:
            raise Rejected(400, "SetLocationNotAllowed", "Cannot change table location")
        if not all(snapshot.manifest_list.startswith(f"{metadata.location}/") for snapshot in metadata.snapshots):
            raise Rejected(400, "InvalidTableUpdate", "A manifest list is not below the table location")
        if base.file and metadata.last_sequence_number > base.metadata.last_sequence_number + 1:
            raise Rejected(400, "InvalidSnapshotSequenceNumber", "The snapshot does not have the next sequence number")


class Polaris(VendingCatalog):
    """Polaris with its default features and its own server of tokens."""

    BASE_PATH = "/api/catalog"
    # Before release 1.8 the status is 400, although the commit may have been made. Source: pull request 5145.
    UNKNOWN_OUTCOME = Rejected(400, "CommitStateUnknownException", "Cannot determine whether the commit was successful").response
    # The status is that of a missing table. Sources: `IcebergExceptionMapper`; `TableErrorHandler` of apache/iceberg.
    MISSING_FILE = Rejected(404, "NotFoundException", "Location does not exist: 00001.metadata.json").response

    def properties(self) -> dict[str, str]:
        login = {"credential": "root:secret", "scope": "PRINCIPAL_ROLE:ALL"}
        return {**super().properties(), **login, "header.X-Iceberg-Access-Delegation": "vended-credentials"}

    def authenticate(self, request: Request) -> Response | None:
        if request.target == f"{self.BASE_PATH}/v1/oauth/tokens":
            return self.issue_token(dict(urllib.parse.parse_qsl(request.body.decode())))
        return None if self.has_token(request) else Response(401)

    def issue_token(self, form: dict[str, str]) -> Response:
        """The specification's default scope, `catalog`, is invalid. Sources: `TokenRequestValidator` and `OAuthUtils`."""
        if form.get("grant_type") != "client_credentials":
            return Response(400, {"error": "unsupported_grant_type"})
        if not form.get("scope", "").startswith("PRINCIPAL_ROLE:"):
            return Response(400, {"error": "invalid_scope"})
        if (form.get("client_id"), form.get("client_secret")) != ("root", "secret"):
            return Response(401, {"error": "unauthorized_client"})
        return Response(200, {"access_token": self.TOKEN, "token_type": "bearer", "expires_in": 3600})

    def config(self) -> Json:
        """Recorded: config."""
        overrides = {"prefix": self.PREFIX, "namespace-separator": "%1F"}
        return {**super().config(), "defaults": {"default-base-location": f"s3://{self.bucket.NAME}"}, "overrides": overrides}

    def location(self, name: Name, requested: str | None) -> str:
        """A renamed table keeps its folder from a new table of its old name. Source: `LocationOverlapValidator`."""
        location = super().location(name, requested)
        if any(table.metadata.location == location for table in self.tables.values()):
            raise Rejected(403, "ForbiddenException", f"Unable to create entity at location '{location}': it conflicts with existing table")
        return location

    def access(self, call: Call, table: Table) -> Json:
        """Only on request. Recorded: load_table."""
        return super().access(call, table) if "vended-credentials" in call.headers.get("x-iceberg-access-delegation", "") else {}

    def drop_table(self, call: Call) -> Response:
        """Source: `DROP_WITH_PURGE_ENABLED` in `FeatureConfiguration`."""
        if self.purges(call):
            raise Rejected(403, "ForbiddenException", f"Unable to purge entity: {call.name.table}")
        return super().drop_table(call)
