"""AWS Glue on loopback: moto behind a proxy that adds the versions of tables and the pages of listings, which moto ignores."""
from __future__ import annotations

import json
import os
import pathlib
import subprocess
import sys
import threading
from typing import Any

from fetch import python_environment
from iceberg_rest import CatalogProxy, Request, Response
from peers import Server
from readiness import probe_http, wait_until_ready
from server import free_port

REGION = "us-east-1"
LISTS = {"GetDatabases": "DatabaseList", "GetTables": "TableList"}
PAGE_SIZE = 2
# moto finds the service and the region in this header, and checks no signature.
AUTHORIZATION = f"AWS4-HMAC-SHA256 Credential=tests/20260101/{REGION}/glue/aws4_request, SignedHeaders=host, Signature=0"


def add_aws_packages() -> None:
    """Lets this process import boto3, botocore and MSK's signer. Its own packages prevail."""
    folder = str(next(python_environment("aws").parents[1].glob("lib/*/site-packages")))
    if folder not in sys.path:
        sys.path.append(folder)


def operation_of(request: Request) -> str:
    return request.headers["x-amz-target"].removeprefix("AWSGlue.")


def glue_request(operation: str, **arguments: Any) -> Request:
    headers = {"x-amz-target": f"AWSGlue.{operation}", "content-type": "application/x-amz-json-1.1", "authorization": AUTHORIZATION}
    return Request("POST", "/", headers, json.dumps(arguments).encode())


def glue_error(name: str, status: int = 400) -> Response:
    return Response(status, {"__type": name, "Message": "from the proxy"})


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
    """`answer` may be replaced by a function that calls `serve`."""

    def __init__(self, moto: Moto) -> None:
        super().__init__(moto.port)
        self.answer = self.serve
        self.lock = threading.Lock()
        self.conflicts = 0

    def call(self, operation: str, **arguments: Any) -> Response:
        """Asks moto directly."""
        return self.forward(glue_request(operation, **arguments))

    def table(self, database: str, name: str) -> Any:
        return self.call("GetTable", DatabaseName=database, Name=name).body.get("Table")

    def serve(self, request: Request) -> Response:
        operation = operation_of(request)
        arguments = json.loads(request.body)
        start = int(arguments.pop("NextToken", 0))
        with self.lock:
            if operation == "UpdateTable" and "VersionId" in arguments:
                table = self.table(arguments["DatabaseName"], arguments["TableInput"]["Name"])
                if table and table["VersionId"] != arguments["VersionId"]:
                    self.conflicts += 1
                    return glue_error("ConcurrentModificationException")
            response = self.call(operation, **arguments)
        if operation not in LISTS or response.status != 200:
            return response
        rest = response.body[LISTS[operation]][start:]
        page = {LISTS[operation]: rest[:PAGE_SIZE]}
        if len(rest) > PAGE_SIZE:
            page["NextToken"] = str(start + PAGE_SIZE)
        return Response(200, page)

    def settings(self, warehouse: object, name: str = "glue", **properties: str) -> dict[str, str]:
        """Those of an Iceberg catalog, for either side. The keys come from the environment."""
        key = f"spark.sql.catalog.{name}"
        properties = {"catalog-impl": "org.apache.iceberg.aws.glue.GlueCatalog", "warehouse": str(warehouse), "glue.endpoint": self.url,
                      "client.region": REGION, "cache-enabled": "false", **properties}
        return {key: "org.apache.iceberg.spark.SparkCatalog", **{f"{key}.{part}": value for part, value in properties.items()}}

    def pyiceberg(self, **properties: str) -> Any:
        add_aws_packages()
        from pyiceberg.catalog.glue import GlueCatalog

        own = {"glue.endpoint": self.url, "glue.region": REGION, "glue.access-key-id": "tests", "glue.secret-access-key": "tests"}
        return GlueCatalog("glue", **{**own, **properties})
