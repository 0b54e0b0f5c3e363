"""Each kind of request that Andiron sends to Azure Storage, beside that of azure-storage-blob for the same operation.

`pytest -s` prints both. The test also shows that the double accepts the signatures of Microsoft's client.
"""
import base64
import contextlib
import urllib.parse
from xml.etree import ElementTree

import pytest
from azure_access import ACCOUNT, CONTAINER, KEY, STANDARD_HEADERS
from azure_blobs import AzureBlobs
from cloud_pipelines import configured_session, delta, files, replaced_table, write_large_file
from fetch import add_packages
from request_recordings import EVERY_KIND, Explanation, Pair, assert_explained, record

pytestmark = [pytest.mark.spark, pytest.mark.wide, pytest.mark.usefixtures("no_cloud")]

# Has the characters on whose encoding clients differ.
FOLDER = "a b+c=ü~"
OPERATIONS = {"on_list": "List Blobs", "on_get": "Get Blob", "on_put": "Put Blob", "on_copy": "Copy Blob", "on_put_block": "Put Block",
              "on_put_block_list": "Put Block List", "on_delete": "Delete Blob"}
VARYING = {"authorization": rf"SharedKey {ACCOUNT}:[A-Za-z0-9+/]{{43}}="}

RANGED_READS = ["Get Blob range", "Get Blob If-Match range"]
DOWNLOADS = ["Get Blob", *RANGED_READS]
LISTINGS = ["List Blobs", "List Blobs marker", "List Blobs startFrom", "List Blobs delimiter", "List Blobs delimiter marker"]
UPLOADS = ["Put Blob", "Put Blob If-None-Match", "Put Block"]
OF_ONE_BLOB = [*DOWNLOADS, *UPLOADS, "Get Blob Properties", "Put Block List", "Copy Blob", "Delete Blob"]
FORM_ENCODING = "Ours has + for a space and encodes ~, as a form does. The service signs and uses the decoded value."


def explanations(has_key):
    # A shared key signs every standard header and x-ms-* that a request has. A shared access signature signs none.
    signed = "signed" if has_key else "unsigned"
    return [
        Explanation(f"header date: only ours, {signed}", EVERY_KIND, "The service takes the time from Date or from x-ms-date."),
        Explanation(f"header x-ms-date: only theirs, {signed}", EVERY_KIND, "The same. It is meant for HTTP libraries that set Date themselves."),
        Explanation("header x-ms-version: other value", EVERY_KIND, "Ours is 2023-11-03, which has startFrom and all else that we use."),
        Explanation(f"header x-ms-client-request-id: only theirs, {signed}", EVERY_KIND, "It is optional, and only appears in the account's logs."),
        Explanation("header user-agent: other value", EVERY_KIND, "It names the client."),
        Explanation("header connection: only theirs, unsigned", EVERY_KIND, "keep-alive is the default of HTTP/1.1."),
        Explanation("header accept-encoding: only theirs, unsigned", EVERY_KIND, "Their HTTP library adds it. We want the stored bytes."),
        Explanation("path: other value", OF_ONE_BLOB, "Theirs encodes + and =, which a path may have as they are. The path is signed as sent."),
        Explanation("header x-ms-copy-source: other value", ["Copy Blob"], "The same holds for the path of the source."),
        Explanation("query prefix: other value", LISTINGS, FORM_ENCODING),
        Explanation("query startFrom: other value", ["List Blobs startFrom"], FORM_ENCODING),
        Explanation("header accept: other value", LISTINGS, "Theirs offers to read a listing in Arrow's format. The default is XML."),
        Explanation("header accept: other value", DOWNLOADS, "A blob has one representation, whatever a client accepts."),
        Explanation(f"header content-length: only ours, {signed}", [*DOWNLOADS, "Get Blob Properties"], "Ours is 0, which is signed as absent."),
        Explanation(f"header range: only ours, {signed}", RANGED_READS, "The service takes the range from Range or from x-ms-range."),
        Explanation(f"header x-ms-range: only theirs, {signed}", RANGED_READS, "The same."),
        Explanation(f"header x-ms-range: only theirs, {signed}", ["Get Blob"], "Theirs reads a whole blob in ranges, and ours in one request."),
        Explanation(f"header content-type: only theirs, {signed}", UPLOADS, "Theirs is application/octet-stream, which is the default."),
        Explanation(f"header content-type: only theirs, {signed}", ["Put Block List"], "It is optional: the body is always XML."),
        Explanation("header content-length: other value", ["Put Block List"], "Both list the same blocks as Latest, with other white space."),
    ]


class RecordingAccount(AzureBlobs):
    """Keeps the last request of each kind, and the codes of all errors."""

    def __init__(self):
        super().__init__()
        self.recordings = {}
        self.codes = set()

    def kind_of(self, request):
        handler, _ = self.operation(request)
        operation = "Get Blob Properties" if request.command == "HEAD" else OPERATIONS[handler.__name__]
        has_range = "Range" in request.headers or "x-ms-range" in request.headers
        features = [name for name in ["If-None-Match", "If-Match"] if name in request.headers]
        features += [name for name in ["delimiter", "startFrom", "marker"] if name in request.query]
        return " ".join([operation, *features, *(["range"] if has_range else [])])

    def serve(self, request):
        names = [name.lower() for name in request.headers]
        signed = [name for name in names if name in STANDARD_HEADERS or name.startswith("x-ms-")] if "authorization" in names else []
        self.last = record(request.command, request.path, request.headers.items(), signed)
        self.recordings[self.kind_of(request)] = (self.last, request.body())

        response = super().serve(request)
        self.codes.add(response.headers.get("x-ms-error-code"))
        return response


def send_every_kind(spark, account):
    account.page = 2
    for pipeline in [files, replaced_table, delta]:
        pipeline(spark, f"{account.url}/{FOLDER}/{pipeline.__name__}")
    write_large_file(spark, f"{account.url}/{FOLDER}/large")


def send_with_sdk(container, kind, ours, body):
    """Makes the call that does what our request does."""
    from azure.core import MatchConditions
    from azure.storage.blob import BlobBlock

    query = {name: urllib.parse.unquote_plus(value) for name, value in ours.query.items()}
    if kind.startswith("List Blobs"):
        offset = {"start_from": query["startFrom"]} if "startFrom" in query else {}
        listing = container.walk_blobs if "delimiter" in query else container.list_blobs
        next(listing(query["prefix"], **offset).by_page(query.get("marker")))
        return

    blob = container.get_blob_client(urllib.parse.unquote(ours.path).removeprefix(f"/{CONTAINER}/"))
    if kind.startswith("Get Blob Properties"):
        blob.get_blob_properties()
    elif kind.startswith("Get Blob"):
        arguments = {"etag": ours.headers["if-match"], "match_condition": MatchConditions.IfNotModified} if "if-match" in ours.headers else {}
        if "range" in ours.headers:
            first, last = map(int, ours.headers["range"].removeprefix("bytes=").split("-"))
            arguments |= {"offset": first, "length": last - first + 1}
        blob.download_blob(**arguments)
    elif kind == "Put Block List":
        blob.commit_block_list([BlobBlock(base64.b64decode(entry.text).decode()) for entry in ElementTree.fromstring(body)])
    elif kind == "Put Block":
        blob.stage_block(base64.b64decode(query["blockid"]).decode(), body)
    elif kind.startswith("Put Blob"):
        metadata = {name.removeprefix("x-ms-meta-"): value for name, value in ours.headers.items() if name.startswith("x-ms-meta-")}
        blob.upload_blob(body, overwrite="if-none-match" not in ours.headers, metadata=metadata)
    elif kind == "Copy Blob":
        blob.start_copy_from_url(ours.headers["x-ms-copy-source"])
    else:
        assert kind == "Delete Blob"
        blob.delete_blob()


@pytest.mark.parametrize("has_key", [True, False], ids=["shared key", "shared access signature"])
def test_every_difference_from_azure_storage_blob_is_explained(spark, andiron, has_key):
    add_packages("azure")
    from azure.core.exceptions import ResourceExistsError, ResourceModifiedError, ResourceNotFoundError
    from azure.storage.blob import ContainerClient, generate_container_sas

    token = generate_container_sas(ACCOUNT, CONTAINER, KEY, permission="rwdl", expiry="2100-01-01T00:00:00Z")
    with RecordingAccount() as account:
        sas_settings = {} if has_key else {"fs.azure.account.auth.type": "SAS", "fs.azure.sas.fixed.token": token}
        session = configured_session(spark, andiron, {**account.hadoop_keys(), **sas_settings})
        send_every_kind(session, account)
        session.stop()

        credential = {"account_name": ACCOUNT, "account_key": KEY} if has_key else token
        container = ContainerClient(account.endpoint, CONTAINER, credential, retry_total=0)
        pairs = {}
        for kind, (ours, body) in sorted(account.recordings.items()):
            # The container has changed since our request.
            with contextlib.suppress(ResourceExistsError, ResourceModifiedError, ResourceNotFoundError):
                send_with_sdk(container, kind, ours, body)
            pairs[kind] = Pair(ours, account.last)

    assert_explained(pairs, explanations(has_key), VARYING)
    assert account.codes <= {None, "BlobAlreadyExists", "BlobNotFound", "ConditionNotMet", "DirectoryIsNotEmpty", "ResourceTypeMismatch"}
