"""Doubles of the services that give a machine and a pod their roles."""
from __future__ import annotations

import json
import re
import secrets
import time

from aws_keys import Keys, timestamp
from aws_model import REGION
from aws_sts import ACCOUNT_ID
from s3_http import Request, Response

ROLES = "/latest/meta-data/iam/security-credentials/"
TOKEN_LIFETIME = "X-aws-ec2-metadata-token-ttl-seconds"
TOKEN_SECONDS_MAX = 21600


def plain(status: int, text: str = "") -> Response:
    return Response(status, text.encode(), {"Content-Type": "text/plain"})


class Machine:
    """The instance metadata service of EC2, with IMDSv2 required. Rules and paths are from aws/amazon-ec2-metadata-mock.

    A test may set `region`, `role` (None for a machine without one) and `is_trusted` (whether the role trusts EC2).
    """

    def __init__(self, keys: Keys) -> None:
        self.keys = keys
        self.region = REGION
        self.role: str | None = "machine"
        self.is_trusted = True
        self.token_ends: dict[str, float] = {}

    def serve(self, request: Request) -> Response:
        if request.path == "/latest/api/token":
            return self.create_token(request)
        # Source: the mock's tokenvalidator.go.
        if self.token_ends.get(request.headers["X-aws-ec2-metadata-token"], 0) < time.time():
            return plain(401)
        if request.command != "GET":
            return plain(405)

        if request.path == "/latest/meta-data/placement/region":
            return plain(200, self.region)
        if self.role and request.path == ROLES:
            return plain(200, self.role)
        if self.role and request.path == ROLES + self.role:
            return plain(200, json.dumps(self.credentials(self.role), indent=2))
        return plain(404)

    def create_token(self, request: Request) -> Response:
        """Source: the mock's tokengenerator.go."""
        if request.command != "PUT":
            return plain(405)
        seconds = request.headers.get(TOKEN_LIFETIME, "")
        if not seconds.isdigit() or not 1 <= int(seconds) <= TOKEN_SECONDS_MAX:
            return plain(400)
        token = f"{secrets.token_urlsafe()}="
        self.token_ends[token] = time.time() + int(seconds)
        return Response(200, token.encode(), {"Content-Type": "text/plain", TOKEN_LIFETIME: seconds})

    def credentials(self, role: str) -> dict[str, str | None]:
        # This error has the status 200. Source: botocore's `InstanceMetadataFetcher`.
        if not self.is_trusted:
            return {"Code": "AssumeRoleUnauthorizedAccess", "Message": f"EC2 cannot assume the role {role}."}
        return {"Code": "Success", "LastUpdated": timestamp(time.time()), "Type": "AWS-HMAC", **self.keys.temporary(role).fields("Token")}


def serve_pod(keys: Keys, request: Request) -> Response:
    """The agent of EKS Pod Identity, whose protocol ECS has too. The pod's principal is its token.

    Sources, in aws/eks-pod-identity-agent: internal/validation/request.go, and `HandleRequest` for the errors as plain text.
    """
    token = request.headers["Authorization"]
    if not token:
        return plain(400, "Service account token cannot be empty\n")
    # The whole header is parsed as a JWT, so a scheme such as `Bearer` is an error.
    if not re.fullmatch(r"[\w.-]+", token):
        return plain(400, "Service account token cannot be parsed\n")
    answer = {**keys.temporary(token).fields("Token"), "AccountId": ACCOUNT_ID}
    return Response(200, json.dumps(answer).encode(), {"Content-Type": "application/json"})
