"""MSK's IAM logins, against a listener that checks them with botocore."""
import json
import os
import pathlib
import socketserver
import subprocess

import peers
import pytest
from aws_account import EXTERNAL_ID, ROLE, Account
from bucket import Bucket
from job_commands import Jobs
from msk_listener import MECHANISMS, WITH_ROLE, Msk
from nodes import wait_for, write_properties
from proxies import TcpServer, serving
from pyspark.errors import PySparkException
from workers import WorkerCluster

pytestmark = pytest.mark.spark

KAFKA = "kafka-cluster"


@pytest.fixture(scope="module")
def cluster(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("msk")
    with Account() as account, pytest.MonkeyPatch.context() as patch:
        account.set_variables(patch, folder)
        forged = account.user("eve")._replace(secret="hidden")
        (folder / "credentials").write_text(account.user("ann").profile("ann") + forged.profile("forged"))
        with Msk(binary, folder, account).running() as msk:
            yield msk


@pytest.fixture(scope="module")
def andiron(cluster):
    return cluster.broker


@pytest.fixture
def msk(cluster):
    cluster.account.accepted.clear()
    cluster.reauthentications.clear()
    return cluster


@pytest.fixture
def tool(binary, msk, tmp_path):
    def run(login, name, *words, stdin=""):
        command = [binary, name, "--bootstrap-server", msk.bootstrap, "--command-config", write_properties(tmp_path / "client", login), *words]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120, cwd=tmp_path)

    return run


@pytest.mark.parametrize("mechanism", MECHANISMS)
@pytest.mark.parametrize("options, principal", [("", "machine"), ('awsProfileName="ann"', "ann"), (WITH_ROLE, "machine>etl")])
def test_the_tools_log_in_as_their_options_say(msk, tool, mechanism, options, principal):
    login = msk.login(mechanism, options)
    assert tool(login, "kafka-console-producer", "--topic", "tools", stdin="one\n").returncode == 0
    assert tool(login, "kafka-console-consumer", "--topic", "tools", "--partition", "0", "--offset", "0", "--max-messages", "1").stdout == "one\n"
    assert msk.account.principals(KAFKA) == {principal}


@pytest.mark.parametrize("options, message", [
    ('awsProfileName="other"', "The AWS profile `other` is not in"), ('awsProfileName="forged"', "Access denied"),
    ('awsRoleArn="closed"', "the role closed from http://127.0.0.1")])
def test_a_named_identity_that_fails_is_not_replaced(msk, tool, spark, options, message):
    done = tool(msk.login(options=options), "kafka-topics", "--list")
    with pytest.raises(PySparkException) as raised:
        spark.read.format("kafka").options(**msk.options("OAUTHBEARER", options), subscribe="tools").load().count()
    for text in done.stdout + done.stderr, str(raised.value):
        assert message in text and "hidden" not in text
    assert done.returncode == 1 and not msk.account.used(KAFKA)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_stream_logs_in_again_with_renewed_keys(msk, spark, tmp_path, monkeypatch, mechanism):
    monkeypatch.setattr(msk.account, "lifetime", 60)
    monkeypatch.setattr(msk, "session_seconds", 1)
    options = msk.options(mechanism, f"{WITH_ROLE} awsRoleSessionName={mechanism}")

    def write(value):
        spark.sql(f"SELECT '{value}' AS value").write.format("kafka").options(**options, topic=mechanism).save()

    write("before")
    source = spark.readStream.format("kafka").options(**options, subscribe=mechanism, startingOffsets="earliest").load()
    query = source.select("value").writeStream.format("kafka").options(**options, topic=f"{mechanism}-copy", checkpointLocation=str(tmp_path)).start()
    try:
        earlier = msk.account.used(KAFKA)
        wait_for("a re-authentication with another key", lambda: set(msk.reauthentications) - earlier)
        write("after")
        query.processAllAvailable()
    finally:
        query.stop()
    copied = spark.read.format("kafka").options(**options, subscribe=f"{mechanism}-copy").load().collect()
    assert [row.value for row in copied] == [b"before", b"after"]
    assert msk.account.principals(KAFKA) == {"machine>etl"}


def test_a_mirror_logs_in_and_its_job_has_its_own_profile(binary, msk, tool, spark, start, tmp_path):
    remote = start(cwd=tmp_path).remote
    assert tool(msk.login(), "kafka-console-producer", "--topic", "orders", stdin=json.dumps({"id": 7})).returncode == 0
    done = tool(msk.login(), "mirror", "orders", tmp_path / "own", "--available-now", "--remote", remote)
    assert done.returncode == 0, done.stderr
    assert msk.account.principals(KAFKA) == {"machine"}

    msk.account.accepted.clear()
    jobs = Jobs(binary, remote, tmp_path)
    options = [f"--option={name}={value}" for name, value in msk.options(options=WITH_ROLE).items()]
    jobs.ok("mirror", "--name", "orders", "--conf", "spark.yarn.appMasterEnv.AWS_PROFILE=ann", "orders", "job", "--available-now", *options)
    jobs.wait("orders", state="done")
    assert msk.account.principals(KAFKA) == {"ann>etl"}
    assert [[row.id for row in spark.read.load(str(tmp_path / name), "delta").collect()] for name in ("own", "job")] == [[7], [7]]


def test_a_login_beyond_the_rate_or_at_the_end_of_its_keys_is_repeated_with_new_keys(msk, tool):
    msk.refusals += ["Too many connects", "Session too short"]
    done = tool(msk.login(), "kafka-topics", "--list")
    assert done.returncode == 0 and not msk.refusals, done.stderr
    assert len(msk.account.used(KAFKA)) > 1


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_login_without_a_region_has_the_region_of_the_machine(msk, tool, monkeypatch, mechanism):
    for name in "AWS_REGION", "AWS_DEFAULT_REGION":
        monkeypatch.delenv(name)
    for place in msk.account, msk.account.machine:
        monkeypatch.setattr(place, "region", "eu-north-1")
    login = msk.login(mechanism, "awsProfileName=ann")
    done = tool(login, "kafka-topics", "--list")
    assert done.returncode == 0, done.stderr

    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    done = tool(login, "kafka-topics", "--list")
    assert done.returncode == 1 and "set AWS_REGION" in done.stdout + done.stderr


@pytest.mark.parametrize("attribute, value, message", [
    ("role", None, "(HTTP 404 Not Found). Give the machine a role"),
    ("is_trusted", False, "AssumeRoleUnauthorizedAccess: EC2 cannot assume the role machine")])
def test_a_machine_without_a_usable_role_gets_the_cause_and_a_remedy(msk, tool, monkeypatch, attribute, value, message):
    monkeypatch.setattr(msk.account.machine, attribute, value)
    done = tool(msk.login(), "kafka-topics", "--list")
    assert done.returncode == 1 and message in done.stdout + done.stderr


def test_a_delegation_token_is_refused(msk, spark):
    key = "spark.kafka.clusters.shop.auth.bootstrap.servers"
    spark.conf.set(key, msk.broker.bootstrap)
    try:
        with pytest.raises(PySparkException, match=key):
            spark.sql("SELECT 'a' AS value").write.format("kafka").option("kafka.bootstrap.servers", msk.broker.bootstrap).save(topic="tokens")
    finally:
        spark.conf.unset(key)


def test_sts_is_reached_through_the_proxy_of_the_environment(msk, tool, monkeypatch):
    targets = []

    class Tunnel(socketserver.StreamRequestHandler):
        """Ends the TLS of the tunnel itself, and leads to the account."""

        def handle(self):
            targets.append(list(iter(self.rfile.readline, b"\r\n"))[0].decode())
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            with msk.tls.wrap_socket(self.request, server_side=True) as client:
                msk.account.finish_request(client, self.client_address)

    with serving(TcpServer(("127.0.0.1", 0), Tunnel)) as port:
        variables = {"HTTPS_PROXY": f"http://127.0.0.1:{port}", "NO_PROXY": "", "SSL_CERT_FILE": str(msk.authority.file),
                     "AWS_ENDPOINT_URL_STS": f"https://{msk.bootstrap}"}
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        done = tool(msk.login(options=WITH_ROLE), "kafka-topics", "--list")
    assert done.returncode == 0, done.stderr
    assert targets == [f"CONNECT {msk.bootstrap} HTTP/1.1\r\n"]


@pytest.mark.wide
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_the_listener_accepts_the_library_of_aws(msk, tmp_path, mechanism):
    login = write_properties(tmp_path / "client", msk.login(mechanism, "awsProfileName=ann awsAddDefaultProviders=false"))
    command = peers.tool_command("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", msk.bootstrap, "--command-config", login, "--list")
    command[command.index("-cp") + 1] += f":{peers.jars('msk-iam')}/jars/*"
    subprocess.run(command, check=True, timeout=300)
    assert msk.account.principals(KAFKA) == {"ann"}


def test_a_new_query_has_the_role_that_its_profile_has_now(msk, spark):
    for role in "staging", "production":
        pathlib.Path(os.environ["AWS_CONFIG_FILE"]).write_text(f"[profile p]\nrole_arn={ROLE}{role}\nsource_profile=ann\nexternal_id={EXTERNAL_ID}")
        spark.sql("SELECT 'a' AS value").write.format("kafka").options(**msk.options(options="awsProfileName=p"), topic="roles").save()
        assert f"ann>{role}" in msk.account.principals(KAFKA)


def test_a_client_connects_again_when_its_session_name_changes(msk, spark, tmp_path, monkeypatch):
    monkeypatch.setattr(msk.account, "lifetime", 60)
    monkeypatch.setattr(msk, "session_seconds", 1)
    pathlib.Path(os.environ["AWS_CONFIG_FILE"]).write_text(f"[profile pod]\ncredential_process = cat {tmp_path}/keys")
    writer = spark.sql("SELECT 'a' AS value").write.format("kafka").options(**msk.options(options="awsProfileName=pod"), topic="pods")
    for name in "first", "second":
        (tmp_path / "keys").write_text(json.dumps({"Version": 1, **msk.account.temporary(name).fields()}))
        wait_for("a login", lambda name=name: writer.save() or name in msk.account.principals(KAFKA))


def test_a_mirror_asks_the_cluster_of_its_options_and_a_statement_warns_of_another(binary, msk, tool, spark, start, tmp_path):
    node = start(cwd=tmp_path)
    assert tool(msk.login(), "kafka-console-producer", "--topic", "far", stdin=json.dumps({"id": 7})).returncode == 0
    options = [f"--option={name}={value}" for name, value in msk.options().items()]
    Jobs(binary, node.remote, tmp_path).ok("mirror", "far", "table", "--available-now", "--bootstrap-server", node.bootstrap, *options)
    assert spark.read.load(str(tmp_path / "table"), "delta").head().id == 7
    assert "topics of its own cluster" in tool(msk.login(), "sql", "--remote", node.remote, stdin="SELECT 1;").stderr


@pytest.mark.wide
def test_workers_have_the_profile_of_their_driver_and_the_role_of_their_container(binary, msk, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "ann")
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{msk.account.endpoint}/container")
    monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", "driver")
    with WorkerCluster(binary, tmp_path, count=2) as cluster, Bucket(accepts_any_key=True) as bucket:
        for worker in cluster.workers:
            worker.environment.update(AWS_PROFILE="", AWS_CONTAINER_AUTHORIZATION_TOKEN="worker")
        spark = cluster.start().session()
        spark.range(0, 80, 1, 8).selectExpr("string(id) AS value").write.format("kafka").options(**msk.options(), topic="spread").save()
        bucket.answer = msk.account.guard(bucket.serve)
        spark.conf.set("fs.s3a.endpoint", bucket.endpoint)
        spark.conf.set("fs.s3a.aws.credentials.provider", "ContainerCredentialsProvider")
        spark.read.format("kafka").options(**msk.options(), subscribe="spread").load().repartition(4).write.parquet("s3a://lake/spread")
    assert msk.account.principals(KAFKA) == {"ann"}
    assert msk.account.principals("s3") == {"driver", "worker"}


def test_a_credential_of_databricks_is_refused(andiron, spark):
    options = {"kafka.bootstrap.servers": andiron.bootstrap, "databricks.serviceCredential": "msk"}
    with pytest.raises(PySparkException, match="serviceCredential"):
        spark.read.load(format="kafka", subscribe="tools", **options).count()
    with pytest.raises(PySparkException, match="serviceCredential"):
        spark.sql("SELECT 'a' value").write.save(format="kafka", topic="tools", **options)


def test_a_tool_reads_the_profile_in_kafka_opts_and_trims_its_properties(msk, tool, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Daws.profile=ann")
    login = {key: value if key.endswith("password") else f"{value} " for key, value in msk.login().items()}
    assert tool(login, "kafka-topics", "--list").returncode == 0
    assert msk.account.principals(KAFKA) == {"ann"}
