"""The clients of S3, Cloud Storage and Azure against mocks of stores and of the services that issue credentials.

test_object_store_clients.py runs these cases in a network namespace.
"""
import base64
import contextlib
import fcntl
import hashlib
import json
import os
import socket
import ssl
import struct
import threading
import time
import urllib.parse
import uuid

import pytest
from bucket import Bucket, Response, error, xml
from certificates import LOOPBACK, Authority, Certificate
from cloud_storage import CloudStorage
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from server import Andiron

SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1
CONTAINER = "abfss://lake@account.dfs.core.windows.net"
PROVIDER = "fs.s3a.aws.credentials.provider"


@pytest.fixture(scope="module", autouse=True)
def only_loopback():
    with socket.socket() as probe:
        assert [name for _, name in socket.if_nameindex() if is_up(probe, name)] == [], "these cases need a new network namespace"
        fcntl.ioctl(probe, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def is_up(probe, interface):
    return struct.unpack("16sH22x", fcntl.ioctl(probe, SIOCGIFFLAGS, struct.pack("16s24x", interface.encode())))[1] & IFF_UP


class Issuer(Bucket):
    """Answers as each service does, with credentials that are named `name` and have less than four minutes left."""

    def __init__(self, name):
        super().__init__()
        self.name, self.requests, self.failure, self.answer = name, [], None, self.issue

    def issue(self, request):
        self.requests.append(request)
        if self.failure:
            return self.failure(request)
        if request.path.endswith(("/api/token", "/security-credentials/")):
            return Response(200, b"word")

        end = int(time.time()) + 200
        keys = {"AccessKeyId": self.name, "SecretAccessKey": "secret", "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(end))}
        if b"Action=AssumeRoleWithWebIdentity" in request.body():
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in {**keys, "SessionToken": "session"}.items())
            return xml("Response", f"<AssumeRoleWithWebIdentityResult><Credentials>{fields}</Credentials></AssumeRoleWithWebIdentityResult>")
        token = {"access_token": self.name, **({"expires_on": str(end)} if "api-version" in request.query else {"expires_in": 200})}
        is_of_aws = "security-credentials" in request.path or request.path == "/container"
        return Response(200, json.dumps({**keys, "Token": "session"} if is_of_aws else token).encode())


class OpenCloudStorage(CloudStorage):
    def authenticate(self, request):
        """Accepts the tokens of every issuer."""


class Store(Bucket):
    """Records the header Authorization of each request. For Azure it is an empty container."""

    def __init__(self):
        super().__init__(accepts_any_key=True)
        self.authorizations = []
        # It answers on this server's port, and has the same objects.
        self.google = OpenCloudStorage()
        self.google.server_close()
        self.google.objects = self.objects
        self.google.write_interval = 0

    def rejection(self, request):
        """The clients of the other two stores send a token, or nothing."""
        is_for_s3 = request.headers.get("Authorization", "").startswith("AWS4-")
        return super().rejection(request) if is_for_s3 else None

    def serve(self, request):
        self.authorizations.append(request.headers.get("Authorization"))
        is_for_s3 = request.headers.get("Authorization", "").startswith("AWS4-")
        if not is_for_s3 and "x-ms-version" not in request.headers:
            return self.google.serve(request)
        return xml("EnumerationResults", "<Blobs/>") if request.query.get("comp") == "list" else super().serve(request)


class Machine:
    """A server, the services that its variables name, and a home directory with `gcloud`'s file of a type that is refused."""

    def __init__(self, binary, folder, stack, variables):
        self.own, self.named, self.emulator = (stack.enter_context(mock) for mock in (Issuer("own"), Issuer("named"), Store()))
        self.folder, self.stack = folder, stack
        gcloud = folder / ".config/gcloud/application_default_credentials.json"
        gcloud.parent.mkdir(parents=True)
        gcloud.write_text('{"type": "external_account"}')
        (folder / "token").write_text("token-of-the-file\n")

        self.authority = Authority(folder / "authority")
        self.issued = self.authority.issue("CN=issued")
        self.stranger = Authority(folder / "other", "CN=other").issue("CN=stranger")
        (folder / "trusted.pem").write_text(self.authority.file.read_text() + self.stranger.file.read_text())

        with pytest.MonkeyPatch.context() as patch:
            for name in [name for name in os.environ if name.upper().startswith(("AWS_", "AZURE_", "GOOGLE_", "GCE_", "HTTP", "ALL_PROXY", "SSL_"))]:
                patch.delenv(name)
            own = {**dict.fromkeys(["AWS_EC2_METADATA_SERVICE_ENDPOINT", "IDENTITY_ENDPOINT"], self.own.endpoint),
                   **dict.fromkeys(["GCE_METADATA_HOST", "GCE_METADATA_IP"], f"127.0.0.1:{self.own.server_port}")}
            for name, value in {"HOME": folder, "SSL_CERT_FILE": folder / "trusted.pem", **own, **variables(self)}.items():
                patch.setenv(name, str(value))
            self.server = Andiron(binary, folder / "andiron").start()
        stack.callback(self.server.stop)

    def session(self, store, settings=()):
        """A session without keys whose clients of all three kinds go to `store`."""
        for issuer in self.own, self.named:
            issuer.requests, issuer.failure = [], None
        spark = SparkSession.builder.remote(self.server.remote).create()
        self.stack.callback(spark.stop)
        endpoints = dict.fromkeys(["fs.s3a.endpoint", "fs.gs.storage.root.url", "fs.azure.endpoint"], store.endpoint) if store else {}
        for name, value in {**endpoints, **dict(settings)}.items():
            spark.conf.set(name, value)
        return spark


@pytest.fixture(scope="module")
def pod(binary, tmp_path_factory):
    """Has every source of credentials."""
    with contextlib.ExitStack() as stack:
        yield Machine(binary, tmp_path_factory.mktemp("pod"), stack, lambda machine: {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{machine.named.endpoint}/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN": "token-of-the-variable",
            "AWS_WEB_IDENTITY_TOKEN_FILE": machine.folder / "token", "AWS_ROLE_ARN": "role", "AWS_ENDPOINT_URL_STS": machine.named.endpoint})


@pytest.fixture(scope="module")
def laptop(binary, tmp_path_factory):
    """Has an emulator of Cloud Storage, and a container endpoint without a token."""
    with contextlib.ExitStack() as stack:
        yield Machine(binary, tmp_path_factory.mktemp("laptop"), stack, lambda machine: {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{machine.named.endpoint}/container", "AWS_EC2_METADATA_DISABLED": "true",
            "STORAGE_EMULATOR_HOST": machine.emulator.endpoint})


@pytest.fixture
def store():
    with Store() as bucket:
        yield bucket


def write(spark, root):
    spark.range(0, 3, 1, 1).write.json(f"{root}/{uuid.uuid4().hex}")


def error_of(call, *arguments):
    with pytest.raises(PySparkException) as raised:
        call(*arguments)
    return str(raised.value)


def principal(issuer):
    return {"fs.azure.account.auth.type": "OAuth", "fs.azure.account.oauth2.client.endpoint": f"{issuer.endpoint}/tenant/oauth2/token",
            "fs.azure.account.oauth2.client.id": "id", "fs.azure.account.oauth2.client.secret": "secret-of-the-principal"}


@pytest.mark.parametrize("machine, token", [("pod", "token-of-the-variable"), ("laptop", None)])
def test_a_container_endpoint_needs_no_token_file(request, store, machine, token):
    machine = request.getfixturevalue(machine)
    write(machine.session(store, {PROVIDER: "IAMInstanceCredentialsProvider"}), "s3a://lake")
    assert {asked.headers.get("Authorization") for asked in machine.named.requests} == {token}
    assert all("Credential=named/" in signature for signature in store.authorizations) and not machine.own.requests


@pytest.mark.parametrize("root, settings", [
    ("s3a://lake", lambda _: {PROVIDER: "IAMInstanceCredentialsProvider"}), ("s3a://lake", lambda _: {}), (CONTAINER, principal)])
def test_a_service_that_refuses_is_quoted_without_the_secret_and_is_not_replaced(pod, store, root, settings):
    def refuse(request):
        form = dict(urllib.parse.parse_qsl(request.body().decode()))
        secret = request.headers.get("Authorization") or form.get("WebIdentityToken") or form["client_secret"]
        return Response(403, json.dumps({"code": "Unknown", "message": f"cannot verify {secret.strip()}"}).encode())

    spark = pod.session(store, settings(pod.named))
    pod.named.failure = refuse
    assert f"from {pod.named.endpoint} (HTTP 403 Unknown: cannot verify ***)" in error_of(write, spark, root)
    assert not store.authorizations and not pod.own.requests


def test_a_disabled_metadata_service_is_not_asked(laptop, store):
    assert "are missing" in error_of(write, laptop.session(store, {PROVIDER: "InstanceProfileCredentialsProvider"}), "s3a://lake")
    assert not laptop.own.requests


def test_an_emulator_of_cloud_storage_gets_no_token(laptop, pod, store):
    unauthenticated = pod.session(store, {"fs.gs.auth.type": "UNAUTHENTICATED"})
    for machine, spark, emulator in (laptop, laptop.session(None), laptop.emulator), (pod, unauthenticated, store):
        spark.range(0, 3, 1, 1).write.format("delta").save("gs://lake/table")
        assert spark.read.format("delta").load("gs://lake/table").count() == 3
        assert set(emulator.authorizations) == {None} and not machine.own.requests


def test_a_file_of_workload_identity_federation_is_refused_by_name(pod, store):
    assert "`external_account`" in error_of(write, pod.session(store, {"fs.gs.auth.type": "APPLICATION_DEFAULT"}), "gs://lake")
    assert not pod.own.requests


@pytest.mark.parametrize("root, name, settings", [
    ("s3a://lake", "named", lambda _: {PROVIDER: "ContainerCredentialsProvider"}),
    ("s3a://lake", "named", lambda _: {PROVIDER: "WebIdentityTokenCredentialsProvider"}),
    ("s3a://lake", "own", lambda _: {PROVIDER: "InstanceProfileCredentialsProvider"}),
    ("gs://lake", "own", lambda _: {"fs.gs.auth.type": "COMPUTE_ENGINE"}),
    (CONTAINER, "own", lambda _: {"fs.azure.account.auth.type": "OAuth", "fs.azure.account.oauth.provider.type": "MsiTokenProvider"}),
    (CONTAINER, "named", principal),
], ids=["container", "web identity", "EC2", "Compute Engine", "managed identity", "service principal"])
def test_credentials_that_cannot_be_renewed_stay_in_use(pod, store, root, name, settings):
    issuer, has_failed = getattr(pod, name), threading.Event()
    spark = pod.session(store, settings(issuer))
    write(spark, root)

    issuer.failure = lambda _: has_failed.set() or error(403, "AccessDenied")
    deadline = time.monotonic() + 60
    while not has_failed.is_set():
        assert time.monotonic() < deadline
        write(spark, root)
    write(spark, root)
    assert all(f"Credential={name}/" in header or header == f"Bearer {name}" for header in store.authorizations)


@pytest.mark.parametrize("scheme", ["s3a", "gs"])
def test_a_large_file_with_the_words_of_an_error_is_completed_in_a_bucket_that_demands_checksums(laptop, store, scheme):
    failed, lost = [Response(200, b"\n " + error(200, "InternalError").body)], [None]
    completions = []

    def answer(request):
        if request.command == "PUT" and request.headers["Content-MD5"] != base64.b64encode(hashlib.md5(request.body()).digest()).decode():
            return error(400, "InvalidRequest")
        if request.command != "POST" or "uploadId" not in request.query:
            return store.serve(request)
        completions.append(request.key)
        if failed:
            return failed.pop()
        response = store.serve(request)
        return lost.pop() if lost else response

    store.answer = answer
    large = laptop.session(store, store.hadoop_keys()).range(0, 900, 1, 1).selectExpr("repeat('x', 9999)")
    for folder in "lost", "status=InternalError/SlowDown":
        large.write.text(f"{scheme}://lake/{folder}")
    assert [key.split("/")[0] for key in completions] == ["lost"] * 3 + ["status=InternalError"]
    assert [len(store.objects[key].content) for key in set(completions)] == [9_000_000] * 2


@pytest.mark.parametrize("certificate, is_trusted", [
    (lambda machine: machine.issued, True),
    (lambda machine: machine.stranger, True),
    (lambda machine: Certificate(machine.folder / "forged", "CN=forged", machine.stranger, LOOPBACK), False),
], ids=["issued by an authority", "trusted itself", "issued by one that is no authority"])
def test_the_certificate_of_a_store_is_verified_as_by_java(laptop, certificate, is_trusted):
    store, context = Store(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate(laptop).pem)
    store.socket, store.endpoint = context.wrap_socket(store.socket, server_side=True), store.endpoint.replace("http:", "https:")
    with store:
        spark = laptop.session(store, store.hadoop_keys())
        if is_trusted:
            write(spark, "s3a://lake")
        else:
            assert "certificate" in error_of(write, spark, "s3a://lake")
    assert bool(store.authorizations) == is_trusted
