"""How Azure Storage authorises a request, and the services that issue its tokens.

A name in quotes is a page of the REST reference of Azure Storage. Paths such as `_shared/authentication.py` are in azure-storage-blob 12.32.
"""
import base64
import datetime
import email.utils
import hmac
import html
import json
import secrets
import urllib.parse
import uuid
from collections.abc import Mapping

from s3_http import Request, Response, Service

ACCOUNT = "andiron"
CONTAINER = "lake"
KEY = base64.b64encode(b"azure-secret-of-the-tests").decode()

# The service begins its documents with a byte order mark, which azure-core removes (`pipeline/policies/_universal.py`).
XML_DECLARATION = '\ufeff<?xml version="1.0" encoding="utf-8"?>'
# "Authorize with Shared Key": the headers whose values are signed, in this order, and how old a request may be.
STANDARD_HEADERS = ["content-encoding", "content-language", "content-length", "content-md5", "content-type", "date", "if-modified-since",
                    "if-match", "if-none-match", "if-unmodified-since", "range"]
REQUEST_AGE_MAX_SECONDS = 15 * 60
# `_shared_access_signature.py`: the fields that a service SAS signs before and after its resource.
SAS_FIELDS_BEFORE = ["sp", "st", "se"]
SAS_FIELDS_AFTER = ["si", "sip", "spr", "sv", "sr", "snapshot", "ses", "rscc", "rscd", "rsce", "rscl", "rsct"]
STORAGE_RESOURCE = "https://storage.azure.com"


class Rejected(Exception):
    """A request breaks a rule. Statuses and codes are in "Common REST API error codes" and "Blob Storage error codes"."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(code)
        # The form of the message: issue 20884 of Azure/azure-cli.
        text = f"{html.escape(message)}\nRequestId:{uuid.uuid4()}\nTime:{datetime.datetime.now(datetime.UTC):%Y-%m-%dT%H:%M:%S.%f0Z}"
        document = f"{XML_DECLARATION}<Error><Code>{code}</Code><Message>{text}</Message></Error>"
        self.response = Response(status, document.encode(), {"x-ms-error-code": code})


def not_authenticated() -> Rejected:
    """A wrong key, an old request and an expired signature get this one answer."""
    return Rejected(403, "AuthenticationFailed", "Server failed to authenticate the request. Check the signature.")


def not_permitted() -> Rejected:
    """Source: "SAS error codes"."""
    return Rejected(403, "AuthorizationPermissionMismatch", "This request is not authorized to perform this operation using this permission.")


def signature(key: str, text: str) -> str:
    return base64.b64encode(hmac.digest(base64.b64decode(key), text.encode(), "sha256")).decode()


def shared_key(key: str, method: str, target: str, headers: Mapping[str, str]) -> str:
    """The header Authorization, by "Authorize with Shared Key". The names in `headers` are in lower case."""
    values = dict(headers)
    if values.get("content-length") == "0":
        del values["content-length"]
    if "x-ms-date" in values:
        values.pop("date", None)

    # The service does not sort by bytes: it skips hyphens, and `_` comes before digits (`_shared/authentication.py`).
    own_names = sorted((name for name in values if name.startswith("x-ms-")), key=lambda name: name.replace("-", "").replace("_", " "))
    # The path is signed as it was sent, and the parameters are decoded.
    path, _, query = target.partition("?")
    parameters = sorted((name.lower(), value) for name, value in urllib.parse.parse_qsl(query, keep_blank_values=True))

    lines = [method]
    lines += [values.get(name, "") for name in STANDARD_HEADERS]
    lines += [f"{name}:{values[name]}" for name in own_names]
    lines += [f"/{ACCOUNT}{path}"]
    lines += [f"{name}:{value}" for name, value in parameters]
    return f"SharedKey {ACCOUNT}:" + signature(key, "\n".join(lines))


def check_shared_key(request: Request, key: str, now: float) -> None:
    headers = {name.lower(): value for name, value in request.headers.items()}
    date = headers.get("x-ms-date") or headers.get("date")
    if not date or abs(now - email.utils.parsedate_to_datetime(date).timestamp()) > REQUEST_AGE_MAX_SECONDS:
        raise not_authenticated()
    if headers["authorization"] != shared_key(key, request.command, request.path, headers):
        raise not_authenticated()


def sas_signature(key: str, fields: Mapping[str, str], directory: str) -> str:
    resource = f"/blob/{ACCOUNT}/{CONTAINER}/{directory}".rstrip("/")
    before = [fields.get(name, "") for name in SAS_FIELDS_BEFORE]
    after = [fields.get(name, "") for name in SAS_FIELDS_AFTER]
    return signature(key, "\n".join([*before, resource, *after]))


def sas_token(permissions: str, directory: str = "", expiry: str = "2100-01-01T00:00:00Z") -> str:
    """A shared access signature for the container, or for one directory, as catalogs of tables vend it."""
    fields = {"sv": "2023-11-03", "sp": permissions, "se": expiry, "sr": "c"}
    if directory:
        fields.update(sr="d", sdd=str(directory.count("/") + 1))
    return urllib.parse.urlencode({**fields, "sig": sas_signature(KEY, fields, directory)})


def check_sas(fields: Mapping[str, str], name: str, permission: str, key: str, now: float) -> None:
    """The service takes the signed directory from the first `sdd` parts of the blob's name or of the listing's prefix."""
    depth = int(fields["sdd"]) if fields.get("sr") == "d" else 0
    directory = "/".join(name.split("/")[:depth])
    if fields.get("sig") != sas_signature(key, fields, directory):
        raise not_authenticated()
    if datetime.datetime.fromisoformat(fields["se"]).timestamp() < now:
        raise not_authenticated()
    if permission not in fields["sp"]:
        raise not_permitted()


def json_response(status: int, **values: object) -> Response:
    return Response(status, json.dumps(values).encode(), {"Content-Type": "application/json"})


class Entra(Service):
    """Issues tokens as Entra ID, the metadata service of a machine and App Service do. `issued` has the grant of each token."""

    TENANT = "tenant-of-the-tests"
    CLIENT_ID = "client-of-the-tests"
    CLIENT_SECRET = "secret~of+the/principal="
    FEDERATED_TOKEN = "token.of.kubernetes"
    IDENTITY_HEADER = "header-of-app-service"
    MACHINE_PATH = "/metadata/identity/oauth2/token"
    APP_SERVICE_PATH = "/msi/token"
    LIFETIME_SECONDS = 3599

    def __init__(self) -> None:
        super().__init__()
        self.issued: dict[str, str] = {}
        self.answer = self.serve

    def serve(self, request: Request) -> Response:
        # No source says that Entra ID tolerates a second slash at the start, which Python's server removes from `path`.
        method, target, _ = request.requestline.split()
        route = (method, target.partition("?")[0])
        if route == ("POST", f"/{self.TENANT}/oauth2/v2.0/token"):
            return self.on_client_credentials(request)
        if route == ("GET", self.MACHINE_PATH):
            # msal's `managed_identity.py` has the requests and the answers of both kinds of managed identity.
            is_allowed = request.headers["Metadata"] == "true" and request.query.get("api-version", "") >= "2018-02-01"
            return self.on_managed_identity(request, "machine", is_allowed)
        if route == ("GET", self.APP_SERVICE_PATH):
            is_allowed = request.headers["X-IDENTITY-HEADER"] == self.IDENTITY_HEADER and request.query.get("api-version") == "2019-08-01"
            return self.on_managed_identity(request, "app service", is_allowed)
        return Response(404)

    def issue(self, grant: str) -> str:
        token = secrets.token_urlsafe()
        self.issued[token] = grant
        return token

    def on_client_credentials(self, request: Request) -> Response:
        """Source: the forms in `_internal/aad_client_base.py` of azure-identity 1.27."""
        form = dict(urllib.parse.parse_qsl(request.body().decode()))
        is_form = request.headers.get_content_type() == "application/x-www-form-urlencoded"
        if not is_form or form.get("grant_type") != "client_credentials" or form.get("scope") != f"{STORAGE_RESOURCE}/.default":
            return json_response(400, error="invalid_request", error_description="The grant or the scope is not valid.")

        has_assertion = form.get("client_assertion_type") == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
        is_valid = form.get("client_assertion") == self.FEDERATED_TOKEN if has_assertion else form.get("client_secret") == self.CLIENT_SECRET
        if not is_valid or form.get("client_id") != self.CLIENT_ID:
            return json_response(401, error="invalid_client", error_description="The credentials of the client are not valid.")
        token = self.issue("assertion" if has_assertion else "secret")
        return json_response(200, token_type="Bearer", expires_in=self.LIFETIME_SECONDS, access_token=token)

    def on_managed_identity(self, request: Request, grant: str, is_allowed: bool) -> Response:
        if not is_allowed or request.query.get("resource", "").rstrip("/") != STORAGE_RESOURCE:
            return json_response(400, error="invalid_request", error_description="A header or a parameter is missing.")
        expiry = int(self.now()) + self.LIFETIME_SECONDS
        return json_response(200, token_type="Bearer", expires_on=str(expiry), resource=STORAGE_RESOURCE, access_token=self.issue(grant))
