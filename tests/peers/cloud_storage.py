"""One bucket of Google Cloud Storage, `lake`, in memory on loopback, with the rules of the XML API.

A name in quotes is a page of Cloud Storage's documentation. A rule without another source is in "HTTP status and error codes for XML".
An operation that is not modelled here is rejected.
"""
import base64
import dataclasses
import email.utils
import functools
import gzip
import hashlib
import json
import math
import re
import secrets
import threading
import time
import urllib.parse
from collections.abc import Callable, Mapping
from typing import Any
from xml.etree import ElementTree

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from s3_errors import elements
from s3_http import NO_HEADERS, Request, Response, Service

XML_DECLARATION = "<?xml version='1.0' encoding='UTF-8'?>"
NAME_BYTES_MAX = 1024
# Multipart uploads are compatible with S3's ("XML API multipart uploads"), whose parts have this size, apart from the last.
PART_BYTES_MIN = 5 << 20
# "Upload an object part".
PARTS_MAX = 10_000
# Tokens are opaque. With these characters, a token is lost unless the client encodes it in the URL.
TOKEN_START = "C+/="

SERVICE_ACCOUNT = "tests@project.iam.gserviceaccount.com"
KEY_ID = "key-of-the-tests"
SCOPES = {"https://www.googleapis.com/auth/cloud-platform", "https://www.googleapis.com/auth/devstorage.read_write"}
# Google does not document how much difference between clocks it tolerates.
CLOCK_TOLERANCE_SECONDS = 300


@dataclasses.dataclass
class Object:
    content: bytes
    modified: float
    tag: str
    generation: int
    # The headers that describe it, in lower case.
    metadata: Mapping[str, str]


class Rejected(Exception):
    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(code)
        self.response = Response(status, f"{XML_DECLARATION}<Error>{elements(Code=code, Message=message)}</Error>".encode())


def document(name: str, content: str, headers: Mapping[str, str] = NO_HEADERS) -> Response:
    return Response(200, f"{XML_DECLARATION}<{name} xmlns='http://doc.s3.amazonaws.com/2006-03-01'>{content}</{name}>".encode(), headers)


def tag_of(content: bytes) -> str:
    return f'"{hashlib.md5(content).hexdigest()}"'


@functools.cache
def private_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def service_account_key() -> dict[str, str]:
    """The content of a key file."""
    pem = private_key().private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return {"type": "service_account", "client_email": SERVICE_ACCOUNT, "private_key_id": KEY_ID, "private_key": pem.decode()}


def is_valid_jwt(token: str, key_id: str, now: float) -> bool:
    """A token that a service account has signed itself. Source: Google's AIP-4111, and for a scope in place of the audience
    `_create_self_signed_jwt` of google-auth."""
    signed, _, _ = token.rpartition(".")
    try:
        header_json, claims_json, signature = (base64.urlsafe_b64decode(part + "==") for part in token.split("."))
        private_key().public_key().verify(signature, signed.encode(), padding.PKCS1v15(), hashes.SHA256())
    except (ValueError, InvalidSignature):
        return False

    claims: dict[str, Any] = json.loads(claims_json)
    has_header = json.loads(header_json) == {"alg": "RS256", "typ": "JWT", "kid": key_id}
    has_account = claims["iss"] == claims["sub"] == SERVICE_ACCOUNT
    has_scope = "aud" not in claims and not SCOPES.isdisjoint(claims["scope"].split())
    is_current = claims["exp"] == claims["iat"] + 3600 and claims["iat"] - CLOCK_TOLERANCE_SECONDS <= now < claims["exp"]
    return has_header and has_account and has_scope and is_current


class MetadataServer(Service):
    """Issues the tokens of a machine. Source: `compute_engine/_metadata.py` of google-auth."""

    def __init__(self) -> None:
        super().__init__()
        self.host = f"127.0.0.1:{self.server_port}"
        self.issued: set[str] = set()
        self.answer = self.serve

    def serve(self, request: Request) -> Response:
        if request.headers["Metadata-Flavor"] != "Google":
            return Response(403)
        if request.path.partition("?")[0] != "/computeMetadata/v1/instance/service-accounts/default/token":
            return Response(404)
        token = f"ya29.{secrets.token_urlsafe()}"
        self.issued.add(token)
        body = json.dumps({"access_token": token, "expires_in": 3599, "token_type": "Bearer"})
        return Response(200, body.encode(), {"Content-Type": "application/json", "Metadata-Flavor": "Google"})


class CloudStorage(Service):
    """Serves inside a `with` block. A test may set these attributes at any time.

    - `answer(request)`: None closes the connection, and `serve(request)` is the ordinary answer.
    - `key_id`: the id of the service account's key. With another one, the key of clients is wrong.
    - `clock_offset`: the seconds by which the service's clock is ahead.
    - `may_list`: whether clients have the permission storage.objects.list.
    - `honours_conditions`: False ignores the conditions of a write, as a proxy might.
    - `metadata_server`: the server whose tokens are accepted.
    - `is_public`: requests need no token.
    - `page`: the length of a listing's pages.
    - `write_interval`: the seconds that must pass between two changes of one object.
    """

    NAME = "lake"

    def __init__(self) -> None:
        super().__init__()
        self.url = f"gs://{self.NAME}"
        self.objects: dict[str, Object] = {}
        # The name and the parts by their numbers, for each upload id.
        self.uploads: dict[str, tuple[str, dict[int, bytes]]] = {}
        self.changed_at: dict[str, float] = {}
        self.lock = threading.RLock()

        self.answer: Callable[[Request], Response | None] = self.serve
        self.key_id = KEY_ID
        self.may_list = True
        self.honours_conditions = True
        self.metadata_server: MetadataServer | None = None
        self.is_public = False
        self.page = 1000
        self.write_interval = 1.0

    def hadoop_keys(self) -> dict[str, str]:
        """The settings for `url`."""
        prefix = "fs.gs.auth.service.account"
        pem = service_account_key()["private_key"].replace("\n", "\\n")
        return {"fs.gs.storage.root.url": self.endpoint, f"{prefix}.email": SERVICE_ACCOUNT, f"{prefix}.private.key.id": KEY_ID,
                f"{prefix}.private.key": pem}

    def put(self, name: str, content: bytes = b"", metadata: Mapping[str, str] = NO_HEADERS) -> Object:
        with self.lock:
            self.objects[name] = Object(content, self.now(), tag_of(content), time.time_ns() // 1000, metadata)
            return self.objects[name]

    def keys(self, prefix: str = "") -> list[str]:
        """The names that begin with a prefix, sorted and without it."""
        with self.lock:
            return sorted(name.removeprefix(prefix) for name in self.objects if name.startswith(prefix))

    def serve(self, request: Request) -> Response:
        request.body()
        try:
            self.authenticate(request)
            self.check_request(request)
            with self.lock:
                return self.operation(request)(request)
        except Rejected as rejected:
            return rejected.response

    def authenticate(self, request: Request) -> None:
        if "Authorization" not in request.headers:
            if self.is_public:
                return
            raise Rejected(403, "AccessDenied", "Access denied.")

        token = request.headers["Authorization"].removeprefix("Bearer ")
        is_of_machine = self.metadata_server is not None and token in self.metadata_server.issued
        if not is_of_machine and not is_valid_jwt(token, self.key_id, self.now()):
            raise Rejected(401, "AuthenticationRequired", "Authentication required.")

    def check_request(self, request: Request) -> None:
        headers = request.headers
        if request.bucket != self.NAME:
            raise Rejected(404, "NoSuchBucket", "The specified bucket does not exist.")
        if len(request.key.encode()) > NAME_BYTES_MAX:
            raise Rejected(400, "KeyTooLong", "Your object name is too long.")
        if request.command in ("PUT", "POST") and "Content-Length" not in headers and "Transfer-Encoding" not in headers:
            raise Rejected(411, "MissingContentLength", "You must provide the Content-Length HTTP header.")
        if "Content-MD5" in headers and base64.b64decode(headers["Content-MD5"]) != hashlib.md5(request.body()).digest():
            raise Rejected(400, "BadDigest", "The Content-MD5 you specified did not match what we received.")

    def operation(self, request: Request) -> Callable[[Request], Response]:
        if request.command == "GET" and not request.key and request.query.get("list-type") == "2":
            return self.on_list

        # By the method and the names of the parameters.
        of_objects = {
            "GET": self.on_get,
            "HEAD": self.on_get,
            "PUT": self.on_put,
            "DELETE": self.on_delete,
            "POST uploads": self.on_initiate,
            "PUT partNumber uploadId": self.on_put_part,
            "POST uploadId": self.on_complete,
            "DELETE uploadId": self.on_abort,
        }
        handler = of_objects.get(" ".join([request.command, *sorted(request.query)]))
        if not handler or not request.key:
            raise Rejected(400, "NotImplemented", "The test double does not have this operation.")
        return handler

    def find(self, name: str) -> Object:
        if name not in self.objects:
            raise Rejected(404, "NoSuchKey", "The specified key does not exist.")
        return self.objects[name]

    def count_change(self, name: str) -> None:
        """An object may be created, replaced or deleted about once a second."""
        if time.monotonic() - self.changed_at.get(name, -math.inf) < self.write_interval:
            raise Rejected(429, "SlowDown", "The object exceeded the rate limit for object mutation operations (create, update, and delete).")
        self.changed_at[name] = time.monotonic()

    @staticmethod
    def version_headers(stored: Object) -> dict[str, str]:
        return {"ETag": stored.tag, "x-goog-generation": str(stored.generation)}

    def on_put(self, request: Request) -> Response:
        """If-Match and If-None-Match apply only to reads (issue 533 of earth-mover/icechunk). The generation 0 stands for no object."""
        name = request.key
        generation = self.objects[name].generation if name in self.objects else 0
        if self.honours_conditions and int(request.headers.get("x-goog-if-generation-match", generation)) != generation:
            raise Rejected(412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold.")

        if source := request.headers["x-goog-copy-source"]:
            original = self.find(urllib.parse.unquote(source).lstrip("/").removeprefix(f"{self.NAME}/"))
            self.count_change(name)
            stored = self.put(name, original.content, original.metadata)
            return document("CopyObjectResult", elements(ETag=stored.tag), self.version_headers(stored))

        self.count_change(name)
        metadata = {header.lower(): value for header, value in request.headers.items() if header.lower().startswith("x-goog-meta-")}
        return Response(200, headers=self.version_headers(self.put(name, request.body(), metadata)))

    def on_delete(self, request: Request) -> Response:
        """Unlike S3, it answers 404 for a missing object."""
        self.find(request.key)
        self.count_change(request.key)
        del self.objects[request.key]
        return Response(204)

    def on_initiate(self, request: Request) -> Response:
        upload_id = TOKEN_START + secrets.token_urlsafe()
        self.uploads[upload_id] = (request.key, {})
        return document("InitiateMultipartUploadResult", elements(Bucket=self.NAME, Key=request.key, UploadId=upload_id))

    def parts(self, request: Request) -> dict[int, bytes]:
        """An upload that was completed or aborted no longer exists."""
        name, parts = self.uploads.get(request.query["uploadId"], ("", {}))
        if name != request.key:
            raise Rejected(404, "NoSuchUpload", "The specified multipart upload does not exist.")
        return parts

    def on_put_part(self, request: Request) -> Response:
        number = int(request.query["partNumber"])
        if not 1 <= number <= PARTS_MAX:
            raise Rejected(400, "InvalidArgument", "Invalid argument.")
        self.parts(request)[number] = request.body()
        return Response(200, headers={"ETag": tag_of(request.body())})

    def on_complete(self, request: Request) -> Response:
        parts = self.parts(request)
        listed = [(int(part.findtext("{*}PartNumber", "0")), part.findtext("{*}ETag")) for part in ElementTree.fromstring(request.body())]
        numbers = [number for number, _ in listed]
        if not listed or any(number not in parts or tag != tag_of(parts[number]) for number, tag in listed):
            raise Rejected(400, "InvalidPart", "One or more of the specified parts could not be found.")
        if numbers != sorted(set(numbers)):
            raise Rejected(400, "InvalidPartOrder", "The parts list must be in ascending order by part number.")
        if any(len(parts[number]) < PART_BYTES_MIN for number in numbers[:-1]):
            raise Rejected(400, "EntityTooSmall", "Your proposed upload is smaller than the minimum allowed object size.")

        self.count_change(request.key)
        del self.uploads[request.query["uploadId"]]
        stored = self.put(request.key, b"".join(parts[number] for number in numbers))
        content = elements(Bucket=self.NAME, Key=request.key, ETag=stored.tag)
        return document("CompleteMultipartUploadResult", content, self.version_headers(stored))

    def on_abort(self, request: Request) -> Response:
        self.parts(request)
        del self.uploads[request.query["uploadId"]]
        return Response(204)

    def on_get(self, request: Request) -> Response:
        stored = self.find(request.key)
        if request.headers.get("If-Match", stored.tag) != stored.tag:
            raise Rejected(412, "PreconditionFailed", "At least one of the pre-conditions you specified did not hold.")

        size = len(stored.content)
        encoding = stored.metadata.get("content-encoding", "identity")
        headers = {"Content-Type": "application/octet-stream", "Last-Modified": email.utils.formatdate(stored.modified, usegmt=True),
                   "x-goog-stored-content-encoding": encoding, "x-goog-stored-content-length": str(size)}
        # Decompressive transcoding ignores the range, and has no ETag. Sources: pull request 1707 of genlayerlabs/genlayer-studio, issue 774
        # of apache/arrow-rs-object-store, and for `no-transform` issue 480 of GoogleCloudPlatform/gsutil.
        stays_compressed = "gzip" in request.headers.get("Accept-Encoding", "") or "no-transform" in stored.metadata.get("cache-control", "")
        if encoding == "gzip" and not stays_compressed:
            return Response(200, gzip.decompress(stored.content), {**headers, "x-guploader-response-body-transformations": "gunzipped"})

        headers.update({**stored.metadata, **self.version_headers(stored)})
        found = re.fullmatch(r"bytes=(\d*)-(\d*)", request.headers.get("Range", ""))
        if not found:
            return Response(200, stored.content, headers)
        first = int(found[1]) if found[1] else max(0, size - int(found[2]))
        last = min(int(found[2]), size - 1) if found[1] and found[2] else size - 1
        if first > last:
            raise Rejected(416, "InvalidRange", "The requested range cannot be satisfied.")
        return Response(206, stored.content[first:last + 1], {**headers, "Content-Range": f"bytes {first}-{last}/{size}"})

    def on_list(self, request: Request) -> Response:
        """A folder that the console or Hadoop's connector has made is an empty object whose name ends with a slash, and is listed as one."""
        query = request.query
        if not self.may_list:
            raise Rejected(403, "AccessDenied", "Access denied.")
        token = query.get("continuation-token", TOKEN_START)
        if not token.startswith(TOKEN_START):
            raise Rejected(400, "InvalidArgument", "Invalid argument.")

        prefix = query.get("prefix", "")
        entries = {}
        for rest in self.keys(prefix):
            child, slash, _ = rest.partition("/")
            if slash and query.get("delimiter") == "/":
                entries[f"{prefix}{child}/"] = f"<CommonPrefixes>{elements(Prefix=f'{prefix}{child}/')}</CommonPrefixes>"
            else:
                entries[prefix + rest] = self.contents(prefix + rest)

        after = base64.b64decode(token.removeprefix(TOKEN_START)).decode() or query.get("start-after", "")
        names = sorted(name for name in entries if name > after)
        page = names[:min(self.page, int(query.get("max-keys", self.page)))]
        is_truncated = len(page) < len(names)
        content = elements(Name=self.NAME, Prefix=prefix, KeyCount=len(page), IsTruncated=str(is_truncated).lower())
        if is_truncated:
            content += elements(NextContinuationToken=TOKEN_START + base64.b64encode(page[-1].encode()).decode())
        return document("ListBucketResult", content + "".join(entries[name] for name in page))

    def contents(self, name: str) -> str:
        """A listing has times in milliseconds, and a response for one object in seconds."""
        stored = self.objects[name]
        modified = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(stored.modified)) + f".{int(stored.modified % 1 * 1000):03}Z"
        content = elements(Key=name, Generation=stored.generation, LastModified=modified, ETag=stored.tag, Size=len(stored.content))
        return f"<Contents>{content}</Contents>"
