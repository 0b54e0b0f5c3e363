"""One container of Azure Storage, `lake`, in memory on loopback, with the rules of the Blob service.

azure_access.py says how sources are named. "Known issues" is Microsoft's page of known issues with Azure Data Lake Storage.

An operation that is not modelled here is rejected. That includes Blob Batch, which OneLake lacks (issue 4401 of delta-io/delta-rs) and which
addresses the container, so that a signature for one directory does not cover it.
"""
import base64
import dataclasses
import email.utils
import hashlib
import html
import itertools
import re
import threading
import urllib.parse
from collections.abc import Callable, Mapping
from typing import Literal
from xml.etree import ElementTree

from azure_access import ACCOUNT, CONTAINER, KEY, XML_DECLARATION, Entra, Rejected, check_sas, check_shared_key, not_permitted
from s3_http import NO_HEADERS, Request, Response, Service

Kind = Literal["flat", "hierarchical", "onelake"]

# "Naming and referencing containers, blobs, and metadata".
NAME_CHARACTERS_MAX = 1024
NAME_SEGMENTS_MAX = 254
METADATA_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
# "Put Block" and "Put Block List".
BLOCK_ID_BYTES_MAX = 64
BLOCKS_MAX = 50_000
# The first versions with `startFrom` ("List Blobs"), with `ResourceType` in listings (issue 24891 of microsoft/ALAppExtensions),
# and with tokens ("Authorize with Microsoft Entra ID").
START_FROM_VERSION = "2023-05-03"
RESOURCE_TYPE_VERSION = "2020-10-02"
TOKEN_VERSION = "2017-11-09"
# Markers are opaque. With these characters, a marker is lost unless the client encodes it in the URL.
MARKER_START = "2!+/="


@dataclasses.dataclass
class Blob:
    content: bytes
    modified: float
    tag: str
    metadata: Mapping[str, str]
    is_directory: bool = False
    blocks: Mapping[str, bytes] = dataclasses.field(default_factory=dict)
    copy_status: str = ""
    # While the copy is pending: what is copied, and how many more requests find it pending.
    copied_content: bytes = b""
    pending_polls: int = 0


def stored_name(name: str) -> str:
    """The service reads a backslash as a slash (Azurite's `blobStorageContext.middleware.ts`), and ignores the dots at the end of a
    file or directory (`trailingPeriodCheck` in Hadoop's `AzureBlobFileSystem`)."""
    return "/".join(segment.rstrip(".") for segment in name.replace("\\", "/").split("/"))


def parents(name: str) -> list[str]:
    return [name[:position] for position, character in enumerate(name) if character == "/"]


def name_element(name: str) -> str:
    """Names that XML cannot hold are percent-encoded (`_list_blobs_helper.py`)."""
    if re.search("[\0-\x1f\ufffe\uffff]", name):
        return f'<Name Encoded="true">{urllib.parse.quote(name, safe="")}</Name>'
    return f"<Name>{html.escape(name, quote=False)}</Name>"


def http_date(seconds: float) -> str:
    return email.utils.formatdate(seconds, usegmt=True)


def wrong_resource_type() -> Rejected:
    """No source gives the code for a file that is used as a directory, or the reverse. This one of the common codes fits."""
    return Rejected(409, "ResourceTypeMismatch", "The specified resource type does not match the type of the existing resource.")


class AzureBlobs(Service):
    """Serves inside a `with` block. A test may set these attributes at any time.

    - `answer(request)`: None closes the connection, and `serve(request)` is the ordinary answer.
    - `key`: the account's key. With another one, the keys and signatures of clients are wrong.
    - `clock_offset`: the seconds by which the service's clock is ahead.
    - `may_list`: whether clients have the permission to list.
    - `honours_conditions`: False ignores the conditions of a write, as a proxy might.
    - `entra`: the issuer whose tokens are accepted.
    - `page`: the length of a listing's pages. With `has_empty_pages`, the first page has no entry.
    - `pending_polls`: how many requests find a copy pending.
    - `with_snapshots`: the names of the blobs that have snapshots.
    """

    def __init__(self, kind: Kind = "hierarchical") -> None:
        super().__init__()
        self.kind = kind
        self.host = "onelake.dfs.fabric.microsoft.com" if kind == "onelake" else f"{ACCOUNT}.dfs.core.windows.net"
        self.url = f"abfss://{CONTAINER}@{self.host}"
        self.blobs: dict[str, Blob] = {}
        self.uncommitted: dict[str, dict[str, bytes]] = {}
        self.tags = itertools.count(0x8DC000000000000)
        self.lock = threading.RLock()

        self.answer: Callable[[Request], Response | None] = self.serve
        self.key = KEY
        self.may_list = True
        self.honours_conditions = True
        self.entra: Entra | None = None
        self.page = 5000
        self.has_empty_pages = False
        self.pending_polls = 2
        self.with_snapshots: set[str] = set()

    @property
    def is_hierarchical(self) -> bool:
        return self.kind != "flat"

    def hadoop_keys(self) -> dict[str, str]:
        """The settings for `url`. OneLake has no keys, so it also needs the settings for a token."""
        return {f"fs.azure.endpoint.{self.host}": self.endpoint, f"fs.azure.account.key.{self.host}": KEY}

    def put(self, name: str, content: bytes = b"", metadata: Mapping[str, str] = NO_HEADERS) -> Blob:
        """A hierarchical namespace creates the parents of a file, and has no file and directory of one name."""
        with self.lock:
            if self.is_hierarchical:
                if self.is_below_file(name) or (name in self.blobs and self.blobs[name].is_directory):
                    raise wrong_resource_type()
                for parent in parents(name):
                    self.make_directory(parent)
            self.blobs[name] = Blob(content, self.now(), f"0x{next(self.tags):X}", metadata)
            self.uncommitted.pop(name, None)
            return self.blobs[name]

    def make_directory(self, name: str) -> None:
        """In a flat namespace, Hadoop's drivers write an empty blob with this metadata (`AbfsBlobClient`)."""
        with self.lock:
            if name not in self.blobs:
                self.put(name, metadata={"x-ms-meta-hdi_isfolder": "true"}).is_directory = self.is_hierarchical

    def names(self, prefix: str = "") -> list[str]:
        """The names of the files and directories that begin with a prefix, sorted and without it."""
        with self.lock:
            return sorted(name.removeprefix(prefix) for name in self.blobs if name.startswith(prefix))

    def is_below_file(self, name: str) -> bool:
        return any(parent in self.blobs and not self.blobs[parent].is_directory for parent in parents(name))

    def serve(self, request: Request) -> Response:
        request.body()
        try:
            handler, permission = self.operation(request)
            self.authorise(request, permission)
            self.check_request(request)
            with self.lock:
                return handler(request, stored_name(request.key))
        except Rejected as rejected:
            return rejected.response

    def operation(self, request: Request) -> tuple[Callable[[Request, str], Response], str]:
        """The handler, and the permission that a signature needs for it (Azurite's `OperationBlobSASPermission.ts`)."""
        target = "blob" if request.key else request.query.get("restype")
        operations = {
            ("GET", "container", "list"): (self.on_list, "l"),
            ("GET", "blob", None): (self.on_get, "r"),
            ("HEAD", "blob", None): (self.on_get, "r"),
            ("PUT", "blob", None): (self.on_copy if "x-ms-copy-source" in request.headers else self.on_put, "w"),
            ("PUT", "blob", "block"): (self.on_put_block, "w"),
            ("PUT", "blob", "blocklist"): (self.on_put_block_list, "w"),
            ("DELETE", "blob", None): (self.on_delete, "d"),
        }
        found = operations.get((request.command, target or "", request.query.get("comp")))
        if not found:
            raise Rejected(400, "UnsupportedQueryParameter", "The test double does not have this operation.")
        return found

    def authorise(self, request: Request, permission: str) -> None:
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        version = request.headers["x-ms-version"]
        if scheme and not version:
            raise Rejected(400, "MissingRequiredHeader", "The header x-ms-version was not specified.")

        if scheme == "SharedKey":
            check_shared_key(request, self.key, self.now())
        elif scheme == "Bearer":
            if version < TOKEN_VERSION or not self.entra or token not in self.entra.issued:
                raise Rejected(401, "InvalidAuthenticationInfo", "Server failed to authenticate the request.")
        elif "sig" in request.query:
            check_sas(request.query, request.key or request.query.get("prefix", ""), permission, self.key, self.now())
        else:
            # Source: issue 41363 of Azure/azure-sdk-for-net.
            raise Rejected(401, "NoAuthenticationInformation", "Server failed to authenticate the request.")

        if permission == "l" and not self.may_list:
            raise not_permitted()

    def check_request(self, request: Request) -> None:
        headers, name = request.headers, request.key
        if request.bucket != CONTAINER:
            raise Rejected(404, "ContainerNotFound", "The specified container does not exist.")
        if len(name) > NAME_CHARACTERS_MAX or name.count("/") >= NAME_SEGMENTS_MAX:
            raise Rejected(400, "OutOfRangeInput", "One of the request inputs is out of range.")
        # Such a name is no path. The Data Lake service answers so (issue 38782 of apache/arrow), and the double assumes it of this one.
        if self.is_hierarchical and name and "" in name.split("/"):
            raise Rejected(400, "InvalidUri", "The requested URI does not represent any resource on the server.")

        # "Put Blob" and "Put Block".
        if request.command == "PUT" and "Content-Length" not in headers:
            raise Rejected(411, "MissingContentLengthHeader", "The Content-Length header was not specified.")
        if "Content-MD5" in headers and base64.b64decode(headers["Content-MD5"]) != hashlib.md5(request.body()).digest():
            raise Rejected(400, "Md5Mismatch", "The MD5 value of the request is not that of its content.")
        if not all(METADATA_NAME.fullmatch(name.removeprefix("x-ms-meta-")) for name in self.metadata(request)):
            raise Rejected(400, "InvalidMetadata", "The specified metadata is invalid.")

    @staticmethod
    def metadata(request: Request) -> dict[str, str]:
        return {name.lower(): value for name, value in request.headers.items() if name.lower().startswith("x-ms-meta-")}

    def find(self, name: str) -> Blob:
        if name not in self.blobs:
            raise Rejected(404, "BlobNotFound", "The specified blob does not exist.")
        return self.blobs[name]

    def check_conditions(self, request: Request, name: str) -> None:
        """Source: "Specifying conditional headers". An existing blob gives 409, and not the 412 of other stores."""
        blob = self.blobs.get(name)
        if request.command == "PUT" and not self.honours_conditions:
            return
        if blob and request.headers["If-None-Match"] == "*":
            raise Rejected(409, "BlobAlreadyExists", "The specified blob already exists.")
        if "If-Match" in request.headers and (not blob or request.headers["If-Match"].strip('"') != blob.tag):
            raise Rejected(412, "ConditionNotMet", "The condition specified using HTTP conditional header(s) is not met.")

    @staticmethod
    def version_headers(blob: Blob) -> dict[str, str]:
        """The ETag has quotes here, and none in a listing."""
        return {"ETag": f'"{blob.tag}"', "Last-Modified": http_date(blob.modified)}

    def on_put(self, request: Request, name: str) -> Response:
        if request.headers["x-ms-blob-type"] != "BlockBlob":
            raise Rejected(400, "MissingRequiredHeader", "The header x-ms-blob-type was not specified.")
        self.check_conditions(request, name)
        return Response(201, headers=self.version_headers(self.put(name, request.body(), self.metadata(request))))

    def on_put_block(self, request: Request, name: str) -> Response:
        """Source: "Put Block". An id is in Base64, and all ids of a blob have one length."""
        block_id = request.query.get("blockid", "")
        is_base64 = re.fullmatch(r"[A-Za-z0-9+/]+={0,2}", block_id) and len(block_id) % 4 == 0
        if not is_base64 or len(base64.b64decode(block_id)) > BLOCK_ID_BYTES_MAX:
            raise Rejected(400, "InvalidBlockId", "The specified block ID is invalid.")

        blocks = self.uncommitted.setdefault(name, {})
        if any(len(other) != len(block_id) for other in blocks):
            raise Rejected(400, "InvalidBlobOrBlock", "The specified blob or block content is invalid.")
        blocks[block_id] = request.body()
        return Response(201)

    def on_put_block_list(self, request: Request, name: str) -> Response:
        """Source: "Put Block List". The element around an id says among which blocks it is searched."""
        self.check_conditions(request, name)
        committed = self.blobs[name].blocks if name in self.blobs else {}
        uncommitted = self.uncommitted.get(name, {})
        searched = {"Committed": committed, "Uncommitted": uncommitted, "Latest": {**committed, **uncommitted}}

        entries = [(entry.text or "", searched[entry.tag]) for entry in ElementTree.fromstring(request.body())]
        if len(entries) > BLOCKS_MAX or any(block_id not in blocks for block_id, blocks in entries):
            raise Rejected(400, "InvalidBlockList", "The specified block list is invalid.")

        blob = self.put(name, b"".join(blocks[block_id] for block_id, blocks in entries), self.metadata(request))
        blob.blocks = {block_id: blocks[block_id] for block_id, blocks in entries}
        return Response(201, headers=self.version_headers(blob))

    def on_copy(self, request: Request, name: str) -> Response:
        """Source: "Copy Blob". A copy may be pending, and its target is empty until it ends."""
        source = urllib.parse.urlsplit(request.headers["x-ms-copy-source"])
        source_name = stored_name(urllib.parse.unquote(source.path).removeprefix(f"/{CONTAINER}/"))
        # Only a key or a token covers the source too.
        if "Authorization" not in request.headers:
            check_sas(dict(urllib.parse.parse_qsl(source.query)), source_name, "r", self.key, self.now())
        if name in self.blobs and self.blobs[name].copy_status == "pending":
            raise Rejected(409, "PendingCopyOperation", "There is currently a pending copy operation.")
        self.check_conditions(request, name)

        original = self.find(source_name)
        blob = self.put(name, b"", original.metadata)
        blob.copy_status = "pending"
        blob.copied_content = original.content
        blob.pending_polls = self.pending_polls
        self.advance_copy(blob)
        return Response(202, headers={**self.version_headers(blob), "x-ms-copy-status": blob.copy_status})

    @staticmethod
    def advance_copy(blob: Blob) -> None:
        if blob.pending_polls:
            blob.pending_polls -= 1
        elif blob.copy_status == "pending":
            blob.content = blob.copied_content
            blob.copy_status = "success"

    def on_delete(self, request: Request, name: str) -> Response:
        blob = self.find(name)
        # "Known issues", and the answer in issue 20884 of Azure/azure-cli. The parents of a deleted file stay.
        if blob.is_directory and self.names(f"{name}/"):
            raise Rejected(409, "DirectoryIsNotEmpty", "This operation is not permitted on a non-empty directory.")
        # "Delete Blob".
        if name in self.with_snapshots and request.headers["x-ms-delete-snapshots"] != "include":
            raise Rejected(409, "SnapshotsPresent", "This operation is not permitted while the blob has snapshots.")
        del self.blobs[name]
        return Response(202)

    def on_get(self, request: Request, name: str) -> Response:
        blob = self.find(name)
        self.check_conditions(request, name)
        self.advance_copy(blob)

        headers = {**self.version_headers(blob), **blob.metadata, "Content-Type": "application/octet-stream", "x-ms-blob-type": "BlockBlob"}
        if self.is_hierarchical:
            headers["x-ms-resource-type"] = "directory" if blob.is_directory else "file"
        if blob.copy_status:
            headers["x-ms-copy-status"] = blob.copy_status

        wanted = request.headers["x-ms-range"] or request.headers["Range"]
        if not wanted:
            return Response(200, blob.content, headers)
        # "Specifying the range header" has two forms, and neither asks for the last bytes.
        found = re.fullmatch(r"bytes=(\d+)-(\d*)", wanted)
        if not found:
            raise Rejected(400, "InvalidHeaderValue", "The value for the range is not in the correct format.")
        size = len(blob.content)
        first, last = int(found[1]), min(int(found[2] or size), size - 1)
        if first > last:
            raise Rejected(416, "InvalidRange", "The range specified is invalid for the current size of the resource.")
        return Response(206, blob.content[first:last + 1], {**headers, "Content-Range": f"bytes {first}-{last}/{size}"})

    def sort_key(self, name: str) -> str:
        """Source: "List Blobs". In a hierarchical namespace, a slash sorts before every other character."""
        return name.replace("/", "\0") if self.is_hierarchical else name

    def on_list(self, request: Request, _: str) -> Response:
        """Source: "List Blobs"."""
        query, version = request.query, request.headers.get("x-ms-version", "")
        prefix = query.get("prefix", "")
        if self.is_hierarchical and self.is_below_file(prefix):
            raise wrong_resource_type()
        if query.get("delimiter", "/") != "/" or ("startFrom" in query and version < START_FROM_VERSION):
            raise Rejected(400, "InvalidQueryParameterValue", "The value of a query parameter is invalid.")
        if "marker" in query and not query["marker"].startswith(MARKER_START):
            raise Rejected(400, "InvalidQueryParameterValue", "The marker is invalid.")

        # Both the marker and `startFrom` name the first entry of the page.
        first = base64.b64decode(query["marker"].removeprefix(MARKER_START)).decode() if "marker" in query else query.get("startFrom", "")
        entries = self.entries(prefix, "delimiter" in query, version)
        names = sorted((name for name in entries if self.sort_key(name) >= self.sort_key(first)), key=self.sort_key)
        # Source: pull request 696 of apache/arrow-rs-object-store.
        if self.kind == "onelake" and "startFrom" in query:
            names = []

        # A page may have fewer entries than were asked for, and still a marker.
        length = 0 if self.has_empty_pages and "marker" not in query else min(self.page, int(query.get("maxresults", self.page)))
        marker = MARKER_START + base64.b64encode(names[length].encode()).decode() if len(names) > length else ""
        blobs = "".join(entries[name] for name in names[:length])
        content = f"<Prefix>{html.escape(prefix)}</Prefix>" + (f"<Blobs>{blobs}</Blobs>" if blobs else "<Blobs />")
        content += f"<NextMarker>{marker}</NextMarker>" if marker else "<NextMarker />"
        root = f'<EnumerationResults ServiceEndpoint="{self.endpoint}/" ContainerName="{CONTAINER}">'
        return Response(200, f"{XML_DECLARATION}{root}{content}</EnumerationResults>".encode())

    def entries(self, prefix: str, has_delimiter: bool, version: str) -> dict[str, str]:
        """The XML of each entry by its name. Without a delimiter, directories are listed as blobs ("Known issues")."""
        entries = {}
        for rest in self.names(prefix):
            blob = self.blobs[prefix + rest]
            child, slash, _ = rest.partition("/")
            if has_delimiter and (slash or blob.is_directory):
                name = f"{prefix}{child}/"
                properties = self.properties(self.blobs[prefix + child], version) if self.is_hierarchical else ""
                entries[name] = f"<BlobPrefix>{name_element(name)}{properties}</BlobPrefix>"
            else:
                entries[prefix + rest] = f"<Blob>{name_element(prefix + rest)}{self.properties(blob, version)}<OrMetadata /></Blob>"
        return entries

    def properties(self, blob: Blob, version: str) -> str:
        has_type = self.is_hierarchical and version >= RESOURCE_TYPE_VERSION
        resource_type = f"<ResourceType>{'directory' if blob.is_directory else 'file'}</ResourceType>" if has_type else ""
        return (f"<Properties><Last-Modified>{http_date(blob.modified)}</Last-Modified><Etag>{blob.tag}</Etag>{resource_type}"
                f"<Content-Length>{len(blob.content)}</Content-Length><Content-Type>application/octet-stream</Content-Type>"
                "<Content-Encoding /><Content-Language /><BlobType>BlockBlob</BlobType></Properties>")
