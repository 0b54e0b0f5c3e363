"""A double of IAM Identity Center: its portal and its OIDC service. "The model" is botocore's description of `sso` or `sso-oidc`."""
from __future__ import annotations

import hashlib
import json
import pathlib
import secrets
import time
from typing import Any

from aws_keys import Keys, timestamp
from aws_sts import ACCOUNT_ID
from s3_http import Request, Response

START_URL = "https://example.awsapps.com/start#/"
CLIENT = {"clientId": "cli", "clientSecret": "hidden-secret-of-the-cli"}
TOKEN_SECONDS = 3600


def answer(status: int, body: dict[str, Any], error_type: str | None = None) -> Response:
    """The protocol `rest-json` names an error in a header."""
    error_header = {"x-amzn-ErrorType": error_type} if error_type else {}
    return Response(status, json.dumps(body).encode(), {"Content-Type": "application/json", **error_header})


def oidc_error(status: int, error_type: str, code: str) -> Response:
    """The model has the statuses and the fields."""
    return answer(status, {"error": code, "error_description": code.replace("_", " ")}, error_type)


class IdentityCenter:
    """Users have every role but `admin`. The principal is as in `ann>etl`."""

    def __init__(self, keys: Keys) -> None:
        self.keys = keys
        # The user and the expiry of each token.
        self.access_tokens: dict[str, tuple[str, float]] = {}
        # The user of each token. Each serves once, which is the strictest that OAuth allows.
        self.refresh_tokens: dict[str, str] = {}

    def create_tokens(self, user: str, seconds: float) -> dict[str, str]:
        access_token = f"hidden-{secrets.token_urlsafe()}"
        refresh_token = f"hidden-{secrets.token_urlsafe()}"
        self.access_tokens[access_token] = (user, time.time() + seconds)
        self.refresh_tokens[refresh_token] = user
        return {"accessToken": access_token, "refreshToken": refresh_token}

    def log_in(self, home: pathlib.Path, user: str, session: str | None, seconds: float = TOKEN_SECONDS) -> pathlib.Path:
        """Writes and returns the file that `aws sso login` leaves. Sources: botocore's `SSOTokenLoader` and `SSOTokenProvider`."""
        fields = {"startUrl": START_URL, "region": self.keys.region, "expiresAt": timestamp(time.time() + seconds),
                  "registrationExpiresAt": timestamp(time.time() + 86400), **CLIENT, **self.create_tokens(user, seconds)}
        file = home / ".aws/sso/cache" / f"{hashlib.sha1((session or START_URL).encode()).hexdigest()}.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(fields))
        return file

    def get_role_credentials(self, request: Request) -> Response:
        """The model has the parameters, the answer and the first two errors."""
        role = request.query.get("role_name")
        account = request.query.get("account_id")
        if request.command != "GET" or not role or not account:
            return answer(400, {"message": "Invalid request"}, "InvalidRequestException")
        user, end = self.access_tokens.get(request.headers["x-amz-sso_bearer_token"], ("", 0))
        if end < time.time():
            return answer(401, {"message": "Session token not found or invalid"}, "UnauthorizedException")
        # Source: pull request 10161 of ministryofjustice/modernisation-platform.
        if account != ACCOUNT_ID or role == "admin":
            return answer(403, {"message": "No access"}, "ForbiddenException")

        key = self.keys.temporary(f"{user}>{role}")
        # The expiry is in milliseconds. Source: botocore's `SSOCredentialFetcher`.
        fields = {"accessKeyId": key.id, "secretAccessKey": key.secret, "sessionToken": key.token, "expiration": int(key.end * 1000)}
        return answer(200, {"roleCredentials": fields})

    def create_token(self, request: Request) -> Response:
        """Knows only the grant of a refresh token."""
        if request.command != "POST" or request.headers.get_content_type() != "application/json":
            return oidc_error(400, "InvalidRequestException", "invalid_request")
        body = json.loads(request.body())
        if not CLIENT.items() <= body.items():
            return oidc_error(401, "InvalidClientException", "invalid_client")
        if body.get("grantType") != "refresh_token":
            return oidc_error(400, "UnsupportedGrantTypeException", "unsupported_grant_type")
        # This is also the answer once the user's session has ended. Source: issue 8561 of aws/aws-cli.
        user = self.refresh_tokens.pop(body.get("refreshToken"), None)
        if not user:
            return oidc_error(400, "InvalidGrantException", "invalid_grant")
        return answer(200, {"tokenType": "Bearer", "expiresIn": TOKEN_SECONDS, **self.create_tokens(user, TOKEN_SECONDS)})
