"""The token and TLS of Spark Connect, and the credentials that queries use."""
import json
import os
import pathlib
import socket
import subprocess
import sys
import urllib.parse

import grpc
import pyspark
import pytest
from certificates import Authority
from secured_settings import PLAIN, https, login, sasl_listener
from server import engine_pid, free_port

pytestmark = pytest.mark.spark

TOKEN = "hunter2 ;=/%+"
ENCODED = urllib.parse.quote(TOKEN, safe="")
VARIABLE = "SPARK_CONNECT_AUTHENTICATE_TOKEN"

# In a process of its own, because gRPC reads its trusted certificates once.
PROGRAM = """
import pathlib
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
assert len(spark.sql("SELECT repeat('x', 5000000)").first()[0]) == 5000000
rows, counted = pathlib.Path("rows").absolute(), pathlib.Path("counted").absolute()
spark.range(3).write.json(str(rows))
writer = spark.readStream.schema("id long").json(str(rows)).writeStream.trigger(availableNow=True)
writer.foreachBatch(lambda batch, _: counted.write_text(str(batch.count()))).start().awaitTermination()
assert counted.read_text() == "3"
"""


@pytest.fixture
def run(tmp_path):
    """run(*command, **variables) -> what a command prints, which must not include the token."""
    (tmp_path / "program.py").write_text(PROGRAM)

    def output(*command, succeeds=True, **variables):
        done = subprocess.run(command, env={**os.environ, **variables}, cwd=tmp_path, capture_output=True, text=True, timeout=180)
        assert (done.returncode == 0) == succeeds, done.stderr
        assert "hunter2" not in done.stdout + done.stderr
        return done.stdout + done.stderr

    return output


def test_every_method_needs_the_token(start, monkeypatch):
    from pyspark.sql.connect.proto import base_pb2

    monkeypatch.setenv(VARIABLE, "replaced")
    server = start(overrides=[f"spark.connect.authenticate.token={TOKEN}"])
    service = base_pb2.DESCRIPTOR.services_by_name["SparkConnectService"]
    paths = [f"/{service.full_name}/{method.name}" for method in service.methods]
    paths += ["/andiron.queries.v1.StreamingQueries/Stop", "/andiron.queries.v1.StreamingQueries/List"]

    with grpc.insecure_channel(server.remote.removeprefix("sc://")) as channel:
        assert channel.unary_unary(paths[-1])(b"", metadata=[("authorization", f"Bearer {TOKEN}")]) == b""
        for path in paths:
            for header in [None, "Bearer replaced", f"Bearer {TOKEN[:-1]}", TOKEN]:
                with pytest.raises(grpc.RpcError) as refused:
                    channel.unary_unary(path)(b"", metadata=header and [("authorization", header)])
                assert refused.value.code() == grpc.StatusCode.UNAUTHENTICATED
                assert refused.value.details() == ("Invalid authentication token" if header else "No authentication token provided")
    assert "hunter2" not in server.said()


def test_connections_without_the_token_are_limited(start):
    server = start(overrides=[f"spark.connect.authenticate.token={TOKEN}"])
    address = server.remote.removeprefix("sc://")
    with grpc.insecure_channel(address) as channel:
        channel.unary_unary("/andiron.queries.v1.StreamingQueries/List")(b"", metadata=[("authorization", f"Bearer {TOKEN}")])
        states, idle = [], []
        channel.subscribe(states.append)

        for _ in range(300):
            idle.append(socket.create_connection(tuple(address.split(":")), timeout=20))
            idle[-1].sendall(b"PRI")
            assert idle[-1].recv(1024)
        # This times out unless the server closes the oldest connection.
        idle[0].makefile("rb").read()
        assert set(states) <= {grpc.ChannelConnectivity.READY}
        channel.unsubscribe(states.append)


def test_pyspark_its_workers_and_our_tools_use_tls_and_the_token(start, binary, run, tmp_path):
    ca = Authority(tmp_path / "ca")
    settings = {"ssl.enabled": "true", **ca.issue("CN=spark").keystore("PKCS12"), "authenticate.token": TOKEN}
    server = start(overrides=[f"spark.connect.{key}={value}" for key, value in settings.items()])
    url, trust = f"{server.remote}/;use_ssl=true;token={ENCODED}", {"GRPC_DEFAULT_SSL_ROOTS_FILE_PATH": str(ca.file)}

    assert "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH" in run(binary, "queries", "--remote", url, succeeds=False)
    assert "use_ssl=true" in run(binary, "queries", "--remote", server.remote, succeeds=False)
    assert engine_pid(server.process.pid) is None
    assert "Invalid authentication token" in run(binary, "queries", "--remote", url + "x", succeeds=False, **trust)
    assert "No streaming queries" in run(binary, "queries", "--remote", url, **trust)
    for variables in [{VARIABLE: TOKEN}, {"SPARK_REMOTE": url}]:
        status = run(binary, "status", "--json", "--bootstrap-server", server.bootstrap, **trust, **variables)
        assert json.loads(status)["spark"]["queries"] == []

    run(sys.executable, "program.py", SPARK_REMOTE=url, **trust)
    assert "hunter2" not in server.said()


@pytest.mark.wide
def test_the_variable_sets_the_token_without_tls(start, binary, run, monkeypatch):
    monkeypatch.setenv(VARIABLE, TOKEN)
    server = start()
    parameters = f"/;authorization=Bearer%20{ENCODED}" if pyspark.__version__ < "4" else ""
    run(sys.executable, "program.py", SPARK_REMOTE=server.remote + parameters)

    monkeypatch.delenv(VARIABLE)
    assert "No authentication token provided" in run(binary, "queries", "--remote", server.remote, succeeds=False)


def test_the_server_of_a_script_requires_the_token(binary, run, tmp_path):
    with open(tmp_path / "program.py", "a") as program:
        program.write(f"import os, subprocess; subprocess.run([{binary!r}, 'queries', '--remote', os.environ['SPARK_REMOTE'] + 'x'])")
    output = run(binary, "run", "--fresh", "program.py", PYSPARK_PYTHON=sys.executable, **{VARIABLE: TOKEN})
    assert "Invalid authentication token" in output


@pytest.mark.parametrize("setting, message", [
    ("spark.connect.authenticate.token=", "must be one or more printable"),
    ("spark.connect.authentication.token=hunter2", "spark.connect.authentication.token is not supported"),
    ("spark.authenticate=true", "spark.authenticate is not supported"),
    ("spark.ssl.enabled=true", "spark.ssl.enabled is not supported"),
    ("spark.connect.ssl.client.auth=required", "spark.connect.ssl.client.auth is not supported"),
    ("spark.connect.ssl.keystore.password=hunter2", "without spark.connect.ssl.enabled=true"),
    ("spark.connect.ssl.enabled=true", "invalid settings spark.connect.ssl"),
])
def test_protection_that_is_not_there_stops_the_start(start, setting, message):
    with pytest.raises(RuntimeError, match=message) as refused:
        start(overrides=[setting])
    assert "hunter2" not in str(refused.value)


def test_a_secured_node_opens_spark_connect_only_with_a_token(start):
    exposed = [*sasl_listener(0), "spark.connect.grpc.binding.address=0.0.0.0"]
    with pytest.raises(RuntimeError, match="Spark Connect would serve other machines .* andiron.allow.open.ports=true"):
        start(overrides=exposed)
    assert start(overrides=[*exposed, f"spark.connect.authenticate.token={os.urandom(16).hex()}"]).remote


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("is_secured", [False, True])
def test_the_engine_inherits_no_secret_of_the_node(start, binary, run, monkeypatch, is_secured):
    secrets = {"KAFKA_OPTS": "-Da=b", "KAFKA_CLIENT_PASSWORDS": "a,b", "OF_A_PROVIDER": "node-secret"}
    others = {"KAFKA_BOOTSTRAP_SERVERS": "localhost:1", "DATABASE_PASSWORD": "c"}
    variables = {**secrets, **others, VARIABLE: TOKEN}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    secured = ["config.providers=env", "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
               *(setting.replace("node-secret", "${env:OF_A_PROVIDER}") for setting in sasl_listener(0))]
    server = start(overrides=secured if is_secured else [])
    run(binary, "queries", "--remote", server.remote)

    process = pathlib.Path(f"/proc/{engine_pid(server.process.pid)}")
    inherited = {entry.partition("=")[0] for entry in (process / "environ").read_text().split("\0")}
    assert inherited & set(variables) == ({*others} if is_secured else {*others, *secrets})
    assert (process / "cmdline").read_text() == "andiron\0engine\0"


def test_a_query_has_only_its_own_credentials_and_shows_none(start, connect, tmp_path, monkeypatch, capsys):
    from pyspark.sql.avro.functions import from_avro

    ca, port, registry_login = Authority(tmp_path / "ca"), free_port(), login(tmp_path)[1:]
    with open(tmp_path / "jaas.conf", "a") as file:
        file.write(f'KafkaClient {{ {PLAIN} username="node" password="node-secret"; }};')
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/jaas.conf")
    monkeypatch.setenv("ANDIRON_LOG", "andiron=debug")
    server = start(overrides=[*sasl_listener(port), *registry_login, *https(ca.issue("CN=registry"))])
    spark = connect(server)

    def kafka(password):
        jaas = {"kafka.sasl.jaas.config": f'{PLAIN} username="alice" password="{password}";'} if password else {}
        return {"kafka.bootstrap.servers": f"127.0.0.1:{port}", "kafka.security.protocol": "SASL_PLAINTEXT", "kafka.sasl.mechanism": "PLAIN", **jaas}

    def registry(password):
        user = {"basic.auth.user.info": f"alice:{password}"} if password else {}
        return {"schema.registry.url": server.registry.replace("http:", "https:"), "schema.registry.subject": "ids-value", **ca.truststore(), **user}

    def read(reader, kafka_password="alice-secret", registry_password="alice-secret"):
        records = reader.format("kafka").options(**kafka(kafka_password), subscribe="ids", startingOffsets="earliest").load()
        return records.select(from_avro("value", "", registry(registry_password)))

    options = ", ".join(f"'{key}', '{value}'" for key, value in registry("alice-secret").items())
    encoded = spark.range(3).selectExpr(f"to_avro(struct(id), '', map({options}))")
    encoded.toDF("value").write.format("kafka").options(**kafka("alice-secret"), topic="ids").save()
    query = read(spark.readStream).writeStream.format("noop").trigger(availableNow=True).start()
    query.awaitTermination()
    assert query.recentProgress[0]["numInputRows"] == 3

    for passwords, message in [((None,), "sasl.jaas.config"), (("wrong-secret",), "Authentication failed"),
                               (("alice-secret", None), "Unauthorized"), (("alice-secret", "wrong-secret"), "Unauthorized")]:
        with pytest.raises(Exception, match=message) as refused:
            read(spark.read, *passwords).collect()
        print(refused.value)

    for plan in [query, encoded, read(spark.read), read(spark.readStream)]:
        plan.explain(True)
    print(encoded.columns, read(spark.read).columns, query.recentProgress, spark.sql("SET").collect(), server.said())
    assert [line for line in capsys.readouterr().out.splitlines() if "-secret" in line] == []
