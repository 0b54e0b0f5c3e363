"""AWS Glue on loopback: moto behind a proxy that adds the rules which moto ignores. "The model" is botocore's description of Glue."""
from __future__ import annotations

import collections
import json
import os
import pathlib
import subprocess
import threading
from typing import Any

from aws_model import REGION, Fault, argument_fault, service_model
from aws_requests import signature_fault, usual_keys
from fetch import python_environment
from iceberg_rest import CatalogProxy, Request, Response
from peers import Server
from readiness import probe_http, wait_until_ready
from server import free_port

CONTENT_TYPE = "application/x-amz-json-1.1"
LISTS = {"GetDatabases": "DatabaseList", "GetTables": "TableList"}
# The lengths of successive pages. Only a missing `NextToken` ends a listing. Source: the model.
PAGE_SIZES = (2, 0, 1)
# moto finds the service and the region in this header, and checks no signature.
AUTHORIZATION = f"AWS4-HMAC-SHA256 Credential=tests/20260101/{REGION}/glue/aws4_request, SignedHeaders=host, Signature=0"


def operation_of(request: Request) -> str:
    return request.headers["x-amz-target"].removeprefix("AWSGlue.")


def glue_request(operation: str, **arguments: Any) -> Request:
    headers = {"x-amz-target": f"AWSGlue.{operation}", "content-type": CONTENT_TYPE, "authorization": AUTHORIZATION}
    return Request("POST", "/", headers, json.dumps(arguments).encode())


def glue_error(name: str, status: int = 400, message: str = "from the proxy") -> Response:
    """Conflicts and throttling also have the status 400. Sources: issue 8636 of apache/iceberg, issue 1645 of turbot/steampipe-plugin-aws."""
    return Response(status, {"__type": name, "Message": message}, headers={"Content-Type": CONTENT_TYPE})


def fold_names(arguments: dict[str, Any]) -> None:
    """Glue stores the names of databases, tables and columns in lower case. Sources: the model; pull request 16853 of apache/iceberg."""
    table = arguments.get("TableInput", {})
    columns = [*table.get("StorageDescriptor", {}).get("Columns", []), *table.get("PartitionKeys", [])]
    for named in arguments, arguments.get("DatabaseInput", {}), table, *columns:
        for key in {"Name", "DatabaseName"} & set(named):
            named[key] = named[key].lower()


def page_of(field: str, elements: list[Any], token: str) -> dict[str, Any]:
    number, start = map(int, token.split(":"))
    end = start + PAGE_SIZES[number % len(PAGE_SIZES)]
    page: dict[str, Any] = {field: elements[start:end]}
    if end < len(elements):
        page["NextToken"] = f"{number + 1}:{end}"
    return page


class Moto(Server):
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.port = free_port()

    def __enter__(self) -> Moto:
        command = [str(python_environment("aws")), "-m", "moto.server", "--host", "127.0.0.1", "--port", str(self.port)]
        variables = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "tests",
                     "AWS_SECRET_ACCESS_KEY": "tests", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}"}
        with open(self.folder / "moto.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT, env=variables)
        wait_until_ready(self.process, lambda: probe_http(self.port, *glue_request("GetDatabases")))
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


class Glue(CatalogProxy):
    """A test may set these attributes at any time.

    - `answer(request)`: a function that calls `serve`.
    - `keys`: the keys and the region with which requests must be signed.
    - `versions_max`: the limit on the versions of a table.
    """

    def __init__(self, moto: Moto) -> None:
        super().__init__(moto.port)
        self.answer = self.serve
        self.lock = threading.Lock()
        self.conflicts = 0
        self.keys = usual_keys()
        # Source: issue 5965 of apache/iceberg.
        self.versions_max = 100_000
        self.archived: collections.Counter[tuple[str, str]] = collections.Counter()

    def call(self, operation: str, **arguments: Any) -> Response:
        """Asks moto directly."""
        return self.forward(glue_request(operation, **arguments))

    def table(self, database: str, name: str) -> Any:
        return self.call("GetTable", DatabaseName=database, Name=name).body.get("Table")

    def serve(self, request: Request) -> Response:
        if fault := signature_fault(self.keys, "glue", request) or self.request_fault(request):
            return glue_error(fault.name, message=fault.message)
        operation = operation_of(request)
        arguments = json.loads(request.body)
        fold_names(arguments)
        token = arguments.pop("NextToken", "0:0")
        with self.lock:
            if operation == "UpdateTable" and (fault := self.begin_update(arguments)):
                return glue_error(fault.name, message=fault.message)
            response = self.call(operation, **arguments)
        if operation not in LISTS or response.status != 200:
            return response
        return Response(200, page_of(LISTS[operation], response.body[LISTS[operation]], token))

    def request_fault(self, request: Request) -> Fault | None:
        """Source: the model, whose metadata has the protocol and the prefix of X-Amz-Target."""
        model = service_model("glue")
        prefix, _, operation = request.headers.get("x-amz-target", "").partition(".")
        envelope = (request.method, request.target, request.headers.get("content-type"), prefix)
        if envelope != ("POST", "/", CONTENT_TYPE, model.metadata["targetPrefix"]) or operation not in model.operation_names:
            return Fault("UnknownOperationException", "")

        arguments = json.loads(request.body)
        if fault := argument_fault(model.operation_model(operation).input_shape, arguments):
            return fault
        # Source: pull request 697 of apache/incubator-xtable.
        if any(column.get("Parameters") for column in arguments.get("TableInput", {}).get("PartitionKeys", [])):
            return Fault("InvalidInputException", "Parameters not supported for partition columns")
        return None

    def begin_update(self, arguments: dict[str, Any]) -> Fault | None:
        """Checks the version of the table, and archives it."""
        name = (arguments["DatabaseName"], arguments["TableInput"]["Name"])
        table = self.table(*name)
        # Source: issue 1205 of floci-io/floci.
        if table and arguments.get("VersionId", table["VersionId"]) != table["VersionId"]:
            self.conflicts += 1
            return Fault("ConcurrentModificationException", "Update table failed due to concurrent modifications.")
        # Sources: the model, under SkipArchive; issue 267 of dbt-labs/dbt-athena.
        if table and not arguments.get("SkipArchive"):
            if self.archived[name] + 1 >= self.versions_max:
                return Fault("ResourceNumberLimitExceededException", "Number of TABLE_VERSION resources exceeds the account limit")
            self.archived[name] += 1
        return None

    def settings(self, warehouse: object, name: str = "glue", **properties: str) -> dict[str, str]:
        """Those of an Iceberg catalog, for either side. The keys come from the environment."""
        key = f"spark.sql.catalog.{name}"
        properties = {"catalog-impl": "org.apache.iceberg.aws.glue.GlueCatalog", "warehouse": str(warehouse), "glue.endpoint": self.url,
                      "client.region": REGION, "cache-enabled": "false", **properties}
        return {key: "org.apache.iceberg.spark.SparkCatalog", **{f"{key}.{part}": value for part, value in properties.items()}}

    def pyiceberg(self, **properties: str) -> Any:
        from pyiceberg.catalog.glue import GlueCatalog

        own = {"glue.endpoint": self.url, "glue.region": REGION, "glue.access-key-id": "tests", "glue.secret-access-key": "tests"}
        return GlueCatalog("glue", **{**own, **properties})
