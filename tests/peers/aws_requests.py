"""The check of signatures by a service of AWS that speaks JSON."""
from __future__ import annotations

import math

from aws_keys import BadSignature, Key, Keys
from aws_model import REGION, Fault
from iceberg_rest import Request

# The secrets by their key ids: of the fixture `no_cloud`, and of the other clients in tests.
SECRETS = {"invalid0": "invalid0", "tests": "tests"}
# These services have other names for the errors of STS.
# Sources: `GlueExceptionConverter` in pull request 13370 of apache/gravitino, and issue 48 of ionic-team/starters.
ERRORS = {"InvalidClientTokenId": "UnrecognizedClientException", "ExpiredToken": "ExpiredTokenException",
          "SignatureDoesNotMatch": "InvalidSignatureException"}


def usual_keys(region: str = REGION) -> Keys:
    keys = Keys(math.inf)
    keys.region = region
    keys.known = {key_id: Key(key_id, secret, None, key_id, math.inf) for key_id, secret in SECRETS.items()}
    return keys


def signature_fault(keys: Keys, service: str, request: Request) -> Fault | None:
    try:
        keys.verify_headers(service, *request)
    except BadSignature as failure:
        return Fault(ERRORS.get(failure.code, failure.code), str(failure))
    return None
