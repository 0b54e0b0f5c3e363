"""Iceberg's reference REST catalog, the server of the catalog doubles, a proxy that changes responses, and a table for a catalog to serve."""
from __future__ import annotations

import http.server
import json
import pathlib
import subprocess
import threading
import uuid
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Self

import java_17
from peers import HERE, Server, jars
from readiness import probe_http, wait_until_ready
from s3_http import NO_HEADERS
from server import free_port
from stores import exchange


def write_empty_table(folder: pathlib.Path, column: str = "id") -> None:
    """The first version of a table in the hadoop layout, with one column of strings."""
    schema = {"type": "struct", "schema-id": 0, "fields": [{"id": 1, "name": column, "required": False, "type": "string"}]}
    (folder / "metadata").mkdir(parents=True)
    (folder / "metadata/v1.metadata.json").write_text(json.dumps({
        "format-version": 2, "table-uuid": str(uuid.uuid4()), "location": str(folder), "last-sequence-number": 0, "last-updated-ms": 0,
        "last-column-id": 1, "current-schema-id": 0, "schemas": [schema], "default-spec-id": 0, "partition-specs": [{"spec-id": 0, "fields": []}],
        "last-partition-id": 999, "default-sort-order-id": 0, "sort-orders": [{"order-id": 0, "fields": []}]}))


class ReferenceCatalog(Server):
    """Its tables are in `folder`/warehouse."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.port = folder, free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def __enter__(self) -> ReferenceCatalog:
        command = [java_17.program(), "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{jars('iceberg-rest') / 'jars'}/*",
                   str(HERE / "IcebergRest.java"), str(self.port), str(self.folder)]
        with open(self.folder / "catalog.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)
        wait_until_ready(self.process, lambda: probe_http(self.port, "GET", "/v1/config"))
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


class Request(NamedTuple):
    method: str
    target: str
    headers: dict[str, str]
    body: bytes

    @property
    def is_commit(self) -> bool:
        return self.method == "POST" and "/tables/" in self.target and not self.target.endswith("/rename")


class Response(NamedTuple):
    status: int
    # Bytes are sent as they are, and other values as JSON.
    body: Any = None
    tag: str | None = None
    headers: Mapping[str, str] = NO_HEADERS

    def content(self) -> bytes:
        if isinstance(self.body, bytes):
            return self.body
        return b"" if self.body is None else json.dumps(self.body).encode()


def error(status: int, message: str = "injected") -> Response:
    return Response(status, {"error": {"message": message, "type": "InjectedException", "code": status}})


class Handler(http.server.BaseHTTPRequestHandler):
    server: CatalogServer

    def do_GET(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, self.path, headers, self.rfile.read(int(headers.get("content-length", 0))))
        self.server.requests.append(request)
        if (response := self.server.answer(request)) is None:
            return
        body = response.content()
        self.send_response_only(response.status)
        for name, value in {"Content-Type": "application/json", "Content-Length": str(len(body)), "ETag": response.tag, **response.headers}.items():
            if value:
                self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_POST = do_DELETE = do_GET


class CatalogServer(http.server.ThreadingHTTPServer):
    """Serves inside a `with` block. `answer(request)` may be replaced; None closes the connection."""

    answer: Callable[[Request], Response | None]

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class CatalogProxy(CatalogServer):
    """`forward(request)` asks the catalog on `port`."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.port = port
        self.answer = self.forward

    def forward(self, request: Request) -> Response:
        status, headers, body = exchange(self.port, request.method, request.target, request.headers, request.body)
        return Response(status, json.loads(body) if body else None, {name.lower(): value for name, value in headers}.get("etag"))
