"""A REST catalog in memory that follows Iceberg's `rest-catalog-open-api.yaml`. catalog_services.py adds how real services differ.

pyiceberg parses the requests, checks the requirements of a commit and applies its updates. No metadata file is written.
"""
from __future__ import annotations

import hashlib
import importlib
import json
import threading
import urllib.parse
import uuid
from typing import Any, NamedTuple

from bucket import Bucket
from iceberg_rest import CatalogServer, Request, Response

Namespace = tuple[str, ...]
Json = dict[str, Any]

NAMESPACES = "/v1/{prefix}/namespaces"
NAMESPACE = NAMESPACES + "/{namespace}"
TABLE = NAMESPACE + "/tables/{table}"
# The name of the method that serves each route.
ROUTES = {
    f"GET {NAMESPACES}": "list_namespaces",
    f"POST {NAMESPACES}": "create_namespace",
    f"GET {NAMESPACE}": "load_namespace",
    f"HEAD {NAMESPACE}": "load_namespace",
    f"DELETE {NAMESPACE}": "drop_namespace",
    f"POST {NAMESPACE}/properties": "alter_namespace",
    f"GET {NAMESPACE}/tables": "list_tables",
    f"POST {NAMESPACE}/tables": "create_table",
    f"GET {TABLE}": "load_table",
    f"HEAD {TABLE}": "load_table",
    f"POST {TABLE}": "commit",
    f"DELETE {TABLE}": "drop_table",
    "POST /v1/{prefix}/tables/rename": "rename_table",
}


class Rejected(Exception):
    def __init__(self, status: int, kind: str, message: str) -> None:
        self.response = Response(status, {"error": {"message": message, "type": kind, "code": status}})


class Name(NamedTuple):
    namespace: Namespace
    table: str

    @classmethod
    def of(cls, identifier: Json) -> Name:
        return cls(tuple(identifier["namespace"]), identifier["name"])


class Call(NamedTuple):
    """The parts of `name` that a route lacks are empty."""

    name: Name
    query: dict[str, str]
    headers: dict[str, str]
    body: Json


class Table(NamedTuple):
    # pyiceberg's `TableMetadata`.
    metadata: Any
    # None for a staged table.
    file: str | None


def with_new_file(metadata: Any) -> Table:
    return Table(metadata, f"{metadata.location}/metadata/{len(metadata.metadata_log):05}-{uuid.uuid4()}.metadata.json")


def levels(text: str) -> Namespace:
    return tuple(text.split("\x1f")) if text else ()


def match(template: str, path: str) -> Name | None:
    """The name in a path that fits the template. Fixed parts, such as the prefix, must match without decoding."""
    expected, found = template.split("/"), path.split("/")
    if len(expected) != len(found):
        return None
    values = {}
    for part, segment in zip(expected, found, strict=True):
        if part.startswith("{"):
            values[part] = urllib.parse.unquote_plus(segment)
        elif part != segment:
            return None
    return Name(levels(values.get("{namespace}", "")), values.get("{table}", ""))


class RestCatalog(CatalogServer):
    """Serves inside a `with` block, with the files of its tables in `bucket`. `answer` may be replaced by a function that calls `serve`."""

    BASE_PATH = ""
    PREFIX = "lake"
    WAREHOUSE = "lake"
    UNKNOWN_ROUTE = Rejected(404, "NotFoundException", "There is no such route").response
    # What a request without `purgeRequested` means.
    PURGES_BY_DEFAULT = False

    def __init__(self, bucket: Bucket) -> None:
        # Without pyiceberg, the test then ends here and not in a thread of the server.
        importlib.import_module("pyiceberg.catalog.rest")
        super().__init__()
        self.answer = self.serve
        self.bucket = bucket
        self.routes = dict(ROUTES)
        self.namespaces: dict[Namespace, dict[str, str]] = {}
        self.tables: dict[Name, Table] = {}
        self.lock = threading.Lock()

    def properties(self) -> dict[str, str]:
        """What a user configures."""
        return {"uri": self.url + self.BASE_PATH, "warehouse": self.WAREHOUSE}

    def serve(self, request: Request) -> Response:
        try:
            with self.lock:
                return self.authenticate(request) or self.route(request)
        except Rejected as rejected:
            return rejected.response
        except (KeyError, ValueError) as invalid:
            return Rejected(400, "BadRequestException", repr(invalid)).response

    def authenticate(self, request: Request) -> Response | None:
        """The response if the request goes no further."""
        return None

    def route(self, request: Request) -> Response:
        path, _, query_text = request.target.partition("?")
        query = dict(urllib.parse.parse_qsl(query_text, keep_blank_values=True))
        if path == f"{self.BASE_PATH}/v1/config":
            if query.get("warehouse") != self.WAREHOUSE:
                raise Rejected(404, "NoSuchWarehouseException", "The given warehouse does not exist")
            return Response(200, self.config())

        for route, handler in self.routes.items():
            method, template = route.split()
            name = match(self.BASE_PATH + template.replace("{prefix}", self.PREFIX), path)
            if name and method == request.method:
                response: Response = getattr(self, handler)(Call(name, query, request.headers, json.loads(request.body or "{}")))
                return Response(204) if method == "HEAD" else response
        return self.UNKNOWN_ROUTE

    def config(self) -> Json:
        return {"defaults": {}, "overrides": {"prefix": self.PREFIX}, "endpoints": list(self.routes)}

    def page(self, call: Call, field: str, elements: list[Any]) -> Response:
        """A page may be shorter than `pageSize`, so each has one element. A request without `pageToken` gets all."""
        if "pageToken" not in call.query:
            return Response(200, {field: elements, "next-page-token": None})
        # A client that does not encode the token loses these characters.
        start = int(call.query["pageToken"].removeprefix("+/=") or 0)
        token = f"+/={start + 1}" if start + 1 < len(elements) else None
        return Response(200, {field: elements[start:start + 1], "next-page-token": token})

    def namespace(self, namespace: Namespace) -> dict[str, str]:
        if namespace not in self.namespaces:
            raise Rejected(404, "NoSuchNamespaceException", f"Namespace does not exist: {'.'.join(namespace)}")
        return self.namespaces[namespace]

    def table(self, name: Name) -> Table:
        if name not in self.tables:
            raise Rejected(404, "NoSuchTableException", f"Table does not exist: {name.table}")
        return self.tables[name]

    def check_is_free(self, name: Name) -> None:
        self.namespace(name.namespace)
        if name in self.tables:
            raise Rejected(409, "AlreadyExistsException", f"Table already exists: {name.table}")

    def list_namespaces(self, call: Call) -> Response:
        parent = levels(call.query.get("parent", ""))
        if parent:
            self.namespace(parent)
        return self.page(call, "namespaces", [namespace for namespace in self.namespaces if namespace[:-1] == parent])

    def create_namespace(self, call: Call) -> Response:
        namespace = tuple(call.body["namespace"])
        if namespace in self.namespaces:
            raise Rejected(409, "AlreadyExistsException", f"Namespace already exists: {'.'.join(namespace)}")
        self.namespaces[namespace] = call.body.get("properties", {})
        return self.load_namespace(call._replace(name=Name(namespace, "")))

    def load_namespace(self, call: Call) -> Response:
        return Response(200, {"namespace": call.name.namespace, "properties": self.namespace(call.name.namespace)})

    def alter_namespace(self, call: Call) -> Response:
        properties = self.namespace(call.name.namespace)
        updates, removals = call.body.get("updates", {}), call.body.get("removals", [])
        if set(updates) & set(removals):
            raise Rejected(422, "UnprocessableEntityException", "A property is both updated and removed")
        properties.update(updates)
        removed = [key for key in removals if properties.pop(key, None) is not None]
        return Response(200, {"updated": list(updates), "removed": removed})

    def drop_namespace(self, call: Call) -> Response:
        self.namespace(call.name.namespace)
        if any(name.namespace == call.name.namespace for name in self.tables):
            raise Rejected(409, "NamespaceNotEmptyException", "The given namespace is not empty")
        del self.namespaces[call.name.namespace]
        return Response(204)

    def table_names(self) -> list[Name]:
        return list(self.tables)

    def list_tables(self, call: Call) -> Response:
        self.namespace(call.name.namespace)
        names = [name for name in self.table_names() if name.namespace == call.name.namespace]
        return self.page(call, "identifiers", [{"namespace": name.namespace, "name": name.table} for name in names])

    def location(self, name: Name, requested: str | None) -> str:
        """Of a new table."""
        return requested or "/".join([f"s3://{self.bucket.NAME}", *name.namespace, name.table])

    def create_table(self, call: Call) -> Response:
        from pyiceberg.catalog.rest import CreateTableRequest
        from pyiceberg.table.metadata import new_table_metadata

        request = CreateTableRequest.model_validate({"location": None, **call.body})
        name = Name(call.name.namespace, request.name)
        self.check_is_free(name)
        location = self.location(name, request.location)
        metadata = new_table_metadata(request.table_schema, request.partition_spec, request.write_order, location, request.properties)
        if request.stage_create:
            return self.loaded(call._replace(name=name), Table(metadata, None))
        self.tables[name] = with_new_file(metadata)
        return self.loaded(call._replace(name=name), self.tables[name])

    def load_table(self, call: Call) -> Response:
        response = self.loaded(call, self.table(call.name))
        if response.tag and response.tag == call.headers.get("if-none-match"):
            return Response(304)
        return response

    def loaded(self, call: Call, table: Table) -> Response:
        return Response(200, {**self.described(table), **self.access(call, table)}, self.tag(table))

    def described(self, table: Table) -> Json:
        # Servers that use Iceberg's Java library write -1 for a table without snapshots.
        metadata = {"current-snapshot-id": -1, **json.loads(table.metadata.model_dump_json())}
        return {"metadata-location": table.file, "metadata": metadata}

    def access(self, call: Call, table: Table) -> Json:
        """The members `config` and `storage-credentials` of a response."""
        return {}

    def tag(self, table: Table) -> str | None:
        return table.file and f'W/"{hashlib.sha256(table.file.encode()).hexdigest()}"'

    def commit(self, call: Call) -> Response:
        from pyiceberg.catalog import MetastoreCatalog
        from pyiceberg.exceptions import CommitFailedException
        from pyiceberg.table import CommitTableRequest
        from pyiceberg.table.update import update_table_metadata

        request = CommitTableRequest.model_validate(call.body)
        creates = {"type": "assert-create"} in call.body["requirements"]
        base = self.tables.get(call.name) if creates else self.table(call.name)
        try:
            for requirement in request.requirements:
                requirement.validate(base and base.metadata)
        except CommitFailedException as failure:
            raise Rejected(409, "CommitFailedException", str(failure)) from None

        base = base or Table(MetastoreCatalog._empty_table_metadata(), None)
        metadata = update_table_metadata(base.metadata, request.updates, enforce_validation=True, metadata_location=base.file)
        self.check_commit(base, metadata)
        self.tables[call.name] = with_new_file(metadata)
        return Response(200, self.described(self.tables[call.name]))

    def check_commit(self, base: Table, metadata: Any) -> None:
        """Rejects the new metadata if the service has a further rule against it."""

    def drop_table(self, call: Call) -> Response:
        table = self.table(call.name)
        del self.tables[call.name]
        if self.purges(call):
            folder = f"{table.metadata.location}/".removeprefix(f"s3://{self.bucket.NAME}/")
            for key in self.bucket.keys(folder):
                del self.bucket.objects[folder + key]
        return Response(204)

    def purges(self, call: Call) -> bool:
        return call.query.get("purgeRequested", str(self.PURGES_BY_DEFAULT)).lower() == "true"

    def rename_table(self, call: Call) -> Response:
        source, destination = Name.of(call.body["source"]), Name.of(call.body["destination"])
        self.table(source)
        self.check_is_free(destination)
        self.tables[destination] = self.tables.pop(source)
        return Response(204)
