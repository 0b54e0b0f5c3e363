"""An account of AWS on loopback: its keys, and the doubles of all services that issue them, at one endpoint."""
from __future__ import annotations

import os
import pathlib
from collections.abc import Callable

import pytest
from aws_identity_center import IdentityCenter
from aws_keys import Key, Keys
from aws_metadata import Machine, serve_pod
from aws_sts import EXTERNAL_ID, ROLE, Sts
from s3_errors import error
from s3_http import Request, Response, Service

__all__ = ["ASSUMED_ROLE", "EXTERNAL_ID", "ROLE", "Account", "Key"]

ASSUMED_ROLE = {"fs.s3a.aws.credentials.provider": "org.apache.hadoop.fs.s3a.auth.AssumedRoleCredentialProvider",
                "fs.s3a.assumed.role.arn": f"{ROLE}etl", "fs.s3a.assumed.role.external.id": EXTERNAL_ID}


class Account(Service, Keys):
    """Serves inside a `with` block. `answer(request)` may be replaced, and `serve(request)` is the ordinary answer."""

    def __init__(self, lifetime: float = 3600) -> None:
        Service.__init__(self)
        Keys.__init__(self, lifetime)
        self.sts = Sts(self)
        self.machine = Machine(self)
        self.identity_center = IdentityCenter(self)
        self.answer = self.serve

    def set_variables(self, patch: pytest.MonkeyPatch, home: pathlib.Path) -> None:
        """Leads every client here, also for the machine's role. The files of profiles are `config` and `credentials` in `home`."""
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            patch.delenv(name)
        variables = {"AWS_ENDPOINT_URL": self.endpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.endpoint, "AWS_REGION": self.region,
                     "AWS_DEFAULT_REGION": self.region, "AWS_CONFIG_FILE": home / "config", "AWS_SHARED_CREDENTIALS_FILE": home / "credentials"}
        for name, value in variables.items():
            patch.setenv(name, str(value))

    def serve(self, request: Request) -> Response:
        path, _, _ = request.path.partition("?")
        if path.startswith("/latest/"):
            return self.machine.serve(request)
        if path == "/container":
            return serve_pod(self, request)
        if path == "/federation/credentials":
            return self.identity_center.get_role_credentials(request)
        if path == "/token":
            return self.identity_center.create_token(request)
        if path == "/":
            return self.sts.serve(request)
        return Response(404)

    def guard(self, serve: Callable[[Request], Response]) -> Callable[[Request], Response]:
        """The answers of a bucket that accepts the keys of this account. `serve` must accept any key."""
        def answer(request: Request) -> Response:
            if self.signer_of("s3", request.command, request.path, request.headers, request.body()):
                return serve(request)
            return error(403, "AccessDenied")

        return answer
