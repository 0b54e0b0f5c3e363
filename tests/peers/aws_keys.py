"""The access keys of an account of AWS, and the check of signatures, which botocore computes."""
from __future__ import annotations

import datetime
import hashlib
import math
import re
import secrets
import time
import urllib.parse
from collections.abc import Mapping
from typing import Any, NamedTuple

from aws_model import REGION, add_aws_packages

ALGORITHM = "AWS4-HMAC-SHA256"
AUTHORIZATION = re.compile(ALGORITHM + r" Credential=([^,]+), *SignedHeaders=([^,]+), *Signature=(\w+)")
# Source: the message in issue 101 of devsecops/bootcamp.
SKEW_SECONDS_MAX = 15 * 60


class Key(NamedTuple):
    id: str
    secret: str
    token: str | None
    # The user and the roles that it has assumed, as in `ann>etl`.
    principal: str
    end: float
    session_name: str = ""

    def fields(self, token_name: str = "SessionToken") -> dict[str, str | None]:
        return {"AccessKeyId": self.id, "SecretAccessKey": self.secret, token_name: self.token, "Expiration": timestamp(self.end)}

    def profile(self, name: str) -> str:
        return f"[{name}]\naws_access_key_id = {self.id}\naws_secret_access_key = {self.secret}\n"


def timestamp(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def age_of(amz_date: str) -> float:
    """The seconds since a time in the form of X-Amz-Date."""
    return time.time() - datetime.datetime.strptime(amz_date, "%Y%m%dT%H%M%S%z").timestamp()


class BadSignature(Exception):
    """Has the error code of STS."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Keys:
    """`accepted` has the service and the key of each valid signature, and `refused` the reason for each other one.

    A temporary key lasts at most `lifetime` seconds. Signatures must be for `region`.
    """

    def __init__(self, lifetime: float) -> None:
        add_aws_packages()
        self.lifetime = lifetime
        self.region = REGION
        self.known: dict[str, Key] = {}
        self.accepted: list[tuple[str, Key]] = []
        self.refused: list[str] = []

    def user(self, name: str) -> Key:
        self.known[name] = Key(name, f"hidden/{secrets.token_hex(8)}", None, name, math.inf)
        return self.known[name]

    def temporary(self, principal: str, seconds: float = math.inf, session_name: str = "") -> Key:
        key_id = f"ASIA{secrets.token_hex(8).upper()}"
        end = time.time() + min(seconds, self.lifetime)
        self.known[key_id] = Key(key_id, f"hidden/{secrets.token_hex(8)}", f"hidden+{secrets.token_hex(8)}=", principal, end, session_name)
        return self.known[key_id]

    def used(self, service: str) -> set[Key]:
        return {key for name, key in self.accepted if name == service}

    def principals(self, service: str) -> set[str]:
        return {key.principal for key in self.used(service)}

    def signer_of(self, service: str, method: str, target: str, headers: Mapping[str, str], body: bytes) -> Key | None:
        """None unless the header Authorization is valid."""
        try:
            return self.verify_headers(service, method, target, headers, body)
        except BadSignature:
            return None

    def verify_headers(self, service: str, method: str, target: str, headers: Mapping[str, str], body: bytes) -> Key:
        from botocore.awsrequest import AWSRequest

        authorization = AUTHORIZATION.fullmatch(headers.get("authorization", ""))
        if not authorization:
            raise self.rejection("IncompleteSignature", "The header Authorization is missing or malformed.")
        credential, names, signature = authorization.groups()
        signed = {name: headers.get(name, "") for name in names.split(";")}
        if not signed.get("host") or not signed.get("x-amz-date"):
            raise self.rejection("IncompleteSignature", "The headers Host and X-Amz-Date must be signed.")
        if abs(age_of(signed["x-amz-date"])) > SKEW_SECONDS_MAX:
            raise self.rejection("SignatureDoesNotMatch", f"Signature expired: {signed['x-amz-date']}")

        # botocore takes the hash of the body from this header. Only S3 allows other values, and its double checks them.
        digest = hashlib.sha256(body or b"").hexdigest()
        if service != "s3" and signed.get("x-amz-content-sha256", digest) != digest:
            raise self.rejection("SignatureDoesNotMatch", "The hash of the body is wrong.")

        path, _, query = target.partition("?")
        request = AWSRequest(method, f"http://{signed['host']}{path}", signed, body, urllib.parse.parse_qsl(query, keep_blank_values=True))
        request.context["timestamp"] = signed["x-amz-date"]
        return self.verify(service, request, credential, signed.get("x-amz-security-token"), signature)

    def verify_presigned(self, service: str, host: str, parameters: Mapping[str, str]) -> Key:
        """Checks a `GET /` whose signature is among its parameters."""
        from botocore.awsrequest import AWSRequest

        signed = dict(parameters)
        signature = signed.pop("X-Amz-Signature")
        if not -SKEW_SECONDS_MAX < age_of(signed["X-Amz-Date"]) < int(signed["X-Amz-Expires"]):
            raise self.rejection("SignatureDoesNotMatch", f"Signature expired: {signed['X-Amz-Date']}")
        request = AWSRequest("GET", f"https://{host}/", params=signed)
        request.context["timestamp"] = signed["X-Amz-Date"]
        return self.verify(service, request, signed["X-Amz-Credential"], signed.get("X-Amz-Security-Token"), signature)

    def verify(self, service: str, request: Any, credential: str, token: str | None, signature: str) -> Key:
        from botocore.auth import S3SigV4Auth, SigV4Auth
        from botocore.credentials import Credentials

        key = self.known.get(credential.split("/")[0])
        # Source: issue 5755 of aws/aws-sdk-js-v3.
        if not key or key.token != token:
            raise self.rejection("InvalidClientTokenId", "The security token included in the request is invalid.")
        # Source: botocore's `INVALID_CREDENTIAL_ERROR_CODES`.
        if key.end < time.time():
            raise self.rejection("ExpiredToken", "The security token included in the request is expired.")

        signer = (S3SigV4Auth if service == "s3" else SigV4Auth)(Credentials(key.id, key.secret), service, self.region)
        # Source: issue 27 of cognitect-labs/aws-api.
        if credential != signer.scope(request):
            raise self.rejection("SignatureDoesNotMatch", f"Credential should be scoped to a valid region and service, not {credential}.")
        if signature != signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request):
            raise self.rejection("SignatureDoesNotMatch", "The request signature we calculated does not match the signature you provided.")
        self.accepted.append((service, key))
        return key

    def rejection(self, code: str, message: str) -> BadSignature:
        self.refused.append(f"{code}: {message}")
        return BadSignature(code, message)
