"""AWS Signature Version 4 as Amazon S3 computes it. test_s3_rules.py compares it with botocore's signer."""
import hashlib
import hmac
import re
import time
import urllib.parse
from collections.abc import Mapping
from typing import NamedTuple

ALGORITHM = "AWS4-HMAC-SHA256"
TIME_FORMAT = "%Y%m%dT%H%M%SZ"
AUTHORIZATION = re.compile(ALGORITHM + r" Credential=([^/]*)/(\d{8})/([^/]+)/([^/]+)/aws4_request, *SignedHeaders=([^,]+), *Signature=(\w+)")


class Authorization(NamedTuple):
    key_id: str
    day: str
    region: str
    service: str
    signed_headers: list[str]
    signature: str


def parse_authorization(header: str) -> Authorization | None:
    found = AUTHORIZATION.fullmatch(header)
    if not found:
        return None
    key_id, day, region, service, names, signature = found.groups()
    return Authorization(key_id, day, region, service, names.split(";"), signature)


def encoded_again(text: str, safe: str = "") -> str:
    """S3 decodes what it receives and encodes it once, so a client's other encoding gives another signature.

    Sources: issue 853 of aws/aws-sdk-js, and for `+` as a space, also in a path, issue 554 of s3tools/s3cmd.
    """
    return urllib.parse.quote(urllib.parse.unquote_to_bytes(text.replace("+", " ")), safe=safe)


def canonical_request(method: str, target: str, signed_headers: Mapping[str, str], payload_hash: str) -> str:
    """The path is not normalised, since `a//b` and `a/./b` are keys. Source: `S3SigV4Auth` of botocore."""
    path, _, query = target.partition("?")
    parameters = [parameter.partition("=") for parameter in query.split("&") if parameter]
    encoded_parameters = sorted((encoded_again(name), encoded_again(value)) for name, _, value in parameters)
    canonical_query = "&".join(f"{name}={value}" for name, value in encoded_parameters)

    names = sorted(signed_headers)
    canonical_headers = "".join(f"{name}:{' '.join(signed_headers[name].split())}\n" for name in names)
    return "\n".join([method, encoded_again(path, safe="/"), canonical_query, canonical_headers, ";".join(names), payload_hash])


def scope(timestamp: str, region: str) -> str:
    return f"{timestamp[:8]}/{region}/s3/aws4_request"


def string_to_sign(canonical: str, timestamp: str, region: str) -> str:
    # Python decodes the bytes of a header as Latin-1.
    digest = hashlib.sha256(canonical.encode("latin-1")).hexdigest()
    return "\n".join([ALGORITHM, timestamp, scope(timestamp, region), digest])


def signature(secret: str, text: str, timestamp: str, region: str) -> str:
    key = f"AWS4{secret}".encode()
    for part in scope(timestamp, region).split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return hmac.digest(key, text.encode(), "sha256").hex()


def sign(method: str, target: str, headers: Mapping[str, str], body: bytes, key_id: str, secret: str, region: str) -> dict[str, str]:
    """`headers` with a signature that covers them. Their names are in lower case, and one is `host`."""
    signed = {"x-amz-content-sha256": hashlib.sha256(body).hexdigest(), "x-amz-date": time.strftime(TIME_FORMAT, time.gmtime()), **headers}
    timestamp = signed["x-amz-date"]
    canonical = canonical_request(method, target, signed, signed["x-amz-content-sha256"])
    digest = signature(secret, string_to_sign(canonical, timestamp, region), timestamp, region)
    fields = f"Credential={key_id}/{scope(timestamp, region)}, SignedHeaders={';'.join(sorted(signed))}, Signature={digest}"
    return {**signed, "authorization": f"{ALGORITHM} {fields}"}
