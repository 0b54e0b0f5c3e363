"""A listener with TLS and MSK's two IAM logins, before a listener of Andiron without either.

"The README" is that of aws/aws-msk-iam-auth, which specifies the messages.
"""
from __future__ import annotations

import base64
import contextlib
import json
import pathlib
import re
import socket
import socketserver
import ssl
import struct
import time
import urllib.parse
import uuid
from collections.abc import Iterator

from aws_account import EXTERNAL_ID, ROLE, Account, Key
from aws_keys import ALGORITHM, BadSignature
from certificates import Authority
from proxies import TcpServer, frames, serving
from server import Andiron, free_port

HANDSHAKE = 17
API_VERSIONS = 18
AUTHENTICATE = 36
UNSUPPORTED_MECHANISM = 33
AUTHENTICATION_FAILED = 58
HOST = "localhost"
PACKAGE = "software.amazon.msk.auth.iam"
MECHANISMS = ["AWS_MSK_IAM", "OAUTHBEARER"]
WITH_ROLE = f'awsRoleArn="{ROLE}etl" awsRoleExternalId="{EXTERNAL_ID}"'
VERSION = "2020_10_22"
# The signed parameters of a login, from the README. A temporary key adds SESSION_TOKEN.
FIXED_PARAMETERS = {"Action": "kafka-cluster:Connect", "X-Amz-Algorithm": ALGORITHM, "X-Amz-SignedHeaders": "host"}
PARAMETERS = {*FIXED_PARAMETERS, "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-Signature"}
SESSION_TOKEN = "X-Amz-Security-Token"
# Source: issue 4020 of aws/aws-sdk-net.
INVALID_PAYLOAD = "Invalid authentication payload"
# Source: issue 28 of aws/aws-msk-iam-sasl-signer-python, whose token has a misspelt region.
WRONG_HOST = "Hostname verification failed"


class LoginFailure(Exception):
    """Has the broker's message."""


def parameters_of_json(message: str) -> dict[str, str]:
    """The message of AWS_MSK_IAM. By the README, its keys are in lower case and its values are strings."""
    fields = json.loads(message)
    if not all(isinstance(value, str) for value in fields.values()):
        raise LoginFailure(INVALID_PAYLOAD)
    if fields.pop("version", None) != VERSION or not fields.pop("user-agent", None):
        raise LoginFailure(INVALID_PAYLOAD)
    if fields.pop("host", None) != HOST:
        raise LoginFailure(WRONG_HOST)

    names = {name.lower(): name for name in (*PARAMETERS, SESSION_TOKEN)}
    if not fields.keys() <= names.keys():
        raise LoginFailure(INVALID_PAYLOAD)
    return {names[name]: value for name, value in fields.items()}


def parameters_of_token(message: str, host: str) -> dict[str, str]:
    """The message of OAUTHBEARER has a presigned URL in unpadded Base64url. Source: `IAMOAuthBearerLoginCallbackHandler`."""
    token = re.fullmatch("n,,\1auth=Bearer ([A-Za-z0-9_-]+)\1\1", message)
    if not token:
        raise LoginFailure(INVALID_PAYLOAD)
    url = urllib.parse.urlsplit(base64.urlsafe_b64decode(token[1] + "==").decode())
    if (url.scheme, url.netloc) != ("https", host):
        raise LoginFailure(WRONG_HOST)

    parameters = dict(urllib.parse.parse_qsl(url.query))
    # The agent is added after signing.
    if not parameters.pop("User-Agent", None):
        raise LoginFailure(INVALID_PAYLOAD)
    return parameters


class Connection(socketserver.BaseRequestHandler):
    """Is closed at a request without a session."""

    server: Msk
    mechanism = ""
    key: Key | None = None
    session_end = 0.0

    def handle(self) -> None:
        with (contextlib.suppress(OSError, StopIteration), self.server.tls.wrap_socket(self.request, server_side=True) as client,
              socket.create_connection(("127.0.0.1", self.server.inner_port)) as broker):
            responses = frames(broker.makefile("rb"))
            for frame in frames(client.makefile("rb")):
                api, _, correlation, name_length = struct.unpack_from(">hhih", frame, 4)
                body = frame[14 + max(name_length, 0):]
                if api in (HANDSHAKE, AUTHENTICATE):
                    answer = self.handshake(body) if api == HANDSHAKE else self.authenticate(body)
                    client.sendall(struct.pack(">ii", len(answer) + 4, correlation) + answer)
                elif api == API_VERSIONS or time.time() < self.session_end:
                    broker.sendall(frame)
                    client.sendall(next(responses))
                else:
                    return

    def handshake(self, body: bytes) -> bytes:
        self.mechanism = body[2:].decode()
        code = 0 if self.mechanism in MECHANISMS else UNSUPPORTED_MECHANISM
        names = b"".join(struct.pack(">h", len(name)) + name.encode() for name in MECHANISMS)
        return struct.pack(">hi", code, len(MECHANISMS)) + names

    def authenticate(self, body: bytes) -> bytes:
        """Version 2: the message stands between empty tagged fields, after a length of two bytes."""
        request_id = str(uuid.uuid4())
        try:
            key = self.log_in(body[3:-1].decode())
        except LoginFailure as failure:
            # The README shows this form.
            reason = f"[{request_id}]: {failure}".encode()
            return struct.pack(">xh", AUTHENTICATION_FAILED) + compact(reason) + compact(b"") + struct.pack(">qx", 0)

        if self.key:
            self.server.reauthentications.append(key)
        self.key = key
        # A session ends with its key. Source: issue 731 of twmb/franz-go.
        seconds = min(self.server.session_seconds, key.end - time.time())
        self.session_end = time.time() + seconds
        answer = json.dumps({"version": VERSION, "request-id": request_id}).encode() if self.mechanism == "AWS_MSK_IAM" else b""
        return struct.pack(">xhx", 0) + compact(answer) + struct.pack(">qx", int(seconds * 1000))

    def log_in(self, message: str) -> Key:
        account = self.server.account
        if self.mechanism == "AWS_MSK_IAM":
            host = HOST
            parameters = parameters_of_json(message)
        else:
            host = f"kafka.{account.region}.amazonaws.com"
            parameters = parameters_of_token(message, host)
        if parameters.keys() - {SESSION_TOKEN} != PARAMETERS or not FIXED_PARAMETERS.items() <= parameters.items():
            raise LoginFailure(INVALID_PAYLOAD)

        try:
            key = account.verify_presigned("kafka-cluster", host, parameters)
        except BadSignature as failure:
            raise LoginFailure("Access denied") from failure
        if self.server.refusals:
            raise LoginFailure(self.server.refusals.pop())
        # The name of a role's session is a part of the principal. Source: the README, under Troubleshooting.
        if self.key and (self.key.principal, self.key.session_name) != (key.principal, key.session_name):
            raise LoginFailure("Cannot change principals during re-authentication")
        return key


def compact(short: bytes) -> bytes:
    return bytes([len(short) + 1]) + short


class Msk(TcpServer):
    """`broker` also has an open listener and an engine. A session ends with its key, or after `session_seconds`."""

    def __init__(self, binary: str, folder: pathlib.Path, account: Account) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.account = account
        self.session_seconds = 3600.0
        self.reauthentications: list[Key] = []
        # The messages with which the next logins fail.
        self.refusals: list[str] = []
        self.bootstrap = f"{HOST}:{self.server_address[1]}"
        self.authority = Authority(folder / "authority")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.authority.issue("CN=broker").pem)
        self.inner_port = free_port()
        plain = f"PLAINTEXT://127.0.0.1:{free_port()}"
        self.broker = Andiron(binary, folder / "broker", cwd=folder, overrides=[
            f"listeners={plain},IAM://127.0.0.1:{self.inner_port},CONTROLLER://127.0.0.1:0", f"advertised.listeners={plain},IAM://{self.bootstrap}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,IAM:PLAINTEXT,CONTROLLER:PLAINTEXT", "group.initial.rebalance.delay.ms=0"])

    @contextlib.contextmanager
    def running(self) -> Iterator[Msk]:
        with serving(self):
            try:
                self.broker.start()
                yield self
            finally:
                self.broker.stop()

    def login(self, mechanism: str = "AWS_MSK_IAM", options: str = "") -> dict[str, str]:
        """The properties of a client."""
        properties = {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism, **self.authority.truststore()}
        if mechanism == "AWS_MSK_IAM":
            return {**properties, "sasl.jaas.config": f"{PACKAGE}.IAMLoginModule required {options};",
                    "sasl.client.callback.handler.class": f"{PACKAGE}.IAMClientCallbackHandler"}
        handlers = {f"sasl.{kind}.callback.handler.class": f"{PACKAGE}.IAMOAuthBearerLoginCallbackHandler" for kind in ("login", "client")}
        return {**properties, **handlers,
                "sasl.jaas.config": f"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {options};"}

    def options(self, mechanism: str = "AWS_MSK_IAM", options: str = "") -> dict[str, str]:
        """The same for Spark."""
        return {f"kafka.{name}": value for name, value in {"bootstrap.servers": self.bootstrap, **self.login(mechanism, options)}.items()}
