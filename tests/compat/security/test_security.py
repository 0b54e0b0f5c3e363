"""Clusters that ask who comes: Apache Kafka with TLS, client certificates and every SASL mechanism, reached by our shell tools and by
streaming queries."""
import base64
import functools
import http.server
import json
import os
import pathlib
import re
import ssl
import subprocess
import sys
import threading
import time

import pytest
from confluent_kafka import Producer
from deltalake import DeltaTable
from demo import HERE
from peers import ApacheKafka
from pyspark.sql import SparkSession
from readiness import probe_kafka, wait_until_ready
from server import free_port
from test_flights import read_all

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

STORES = pathlib.Path(__file__).resolve().parents[3] / "crates/wire/security/testdata/stores"
PASSWORD = "hunter=2,3/x"
MODULES = "org.apache.kafka.common.security"
SCRAM = f'{MODULES}.scram.ScramLoginModule required username="alice" password="{PASSWORD}";'
PLAIN = f'{MODULES}.plain.PlainLoginModule required username="alice" password="{PASSWORD}";'
TRUST = {"ssl.truststore.location": STORES / "trust.p12", "ssl.truststore.type": "PKCS12", "ssl.truststore.password": "storepass"}
KEY = {"ssl.keystore.location": STORES / "key.jks", "ssl.keystore.password": "storepass", "ssl.key.password": "keypass"}


def unsecured(subject):
    """A token that nobody signed, which Kafka's own validator for tests takes."""
    def part(value):
        return base64.urlsafe_b64encode(json.dumps(value).encode()).rstrip(b"=").decode()
    now = time.time()
    return f'{part({"alg": "none"})}.{part({"sub": subject, "iat": now, "exp": now + 3600})}.'


class TokenServer(http.server.BaseHTTPRequestHandler):
    """Gives a token to who knows the secret."""

    def do_POST(self):
        known = self.headers["Authorization"] == "Basic " + base64.b64encode(f"me:{PASSWORD}".encode()).decode()
        self.rfile.read(int(self.headers["Content-Length"]))
        body = json.dumps({"access_token": unsecured("me")} if known else {"error": "invalid_client"}).encode()
        self.send_response(200 if known else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *words):
        pass


@pytest.fixture(scope="module")
def tokens():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), TokenServer)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}/token"
    server.shutdown()


def wait_for_listeners(server):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(STORES / "ca.pem")
    tls.load_cert_chain(STORES / "client.pem")
    for protocol, address in server.at.items():
        port = int(address.split(":")[1])
        probe = functools.partial(probe_kafka, port, tls if protocol.endswith("SSL") else None)
        wait_until_ready(server.process, probe)


@pytest.fixture(scope="module")
def kafka(binary, tmp_path_factory):
    """Apache Kafka with a listener of each kind; `at[protocol]` says where."""
    server = ApacheKafka(tmp_path_factory.mktemp("kafka") / "data")
    server.at = {"PLAINTEXT": server.bootstrap, **{name: f"localhost:{free_port()}" for name in ("SSL", "SASL_PLAINTEXT", "SASL_SSL")}}
    listeners = ",".join(f"{name}://{place}" for name, place in {**server.at, "CONTROLLER": f"127.0.0.1:{server.controller}"}.items())
    oauth = f'{MODULES}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";'
    server.properties.update({
        "listeners": listeners, "advertised.listeners": listeners,
        "listener.security.protocol.map": ",".join(f"{name}:{name}" for name in server.at) + ",CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": STORES / "broker.pem",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": STORES / "ca.pem", "listener.name.ssl.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"})
    for name in "sasl_plaintext", "sasl_ssl":
        server.properties.update({
            f"listener.name.{name}.plain.sasl.jaas.config": f'{MODULES}.plain.PlainLoginModule required user_alice="{PASSWORD}";',
            f"listener.name.{name}.plain.connections.max.reauth.ms": 2_000,
            f"listener.name.{name}.scram-sha-256.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
            f"listener.name.{name}.scram-sha-512.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
            f"listener.name.{name}.oauthbearer.sasl.jaas.config": oauth})
    server.start()
    wait_for_listeners(server)
    for mechanism in "SCRAM-SHA-256", "SCRAM-SHA-512":  # Apache Kafka refuses both in one request
        users = subprocess.run(
            [binary, "kafka-configs", "--bootstrap-server", server.bootstrap, "--alter", "--entity-type", "users", "--entity-name", "alice",
             "--add-config", f"{mechanism}=[password={PASSWORD}]"], capture_output=True, text=True)
        assert users.returncode == 0, users.stderr
    yield server
    server.stop()


def tool(binary, folder, name, place, properties, *words, **options):
    """One of our tools with `--command-config`."""
    file = folder / "client.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    began = time.monotonic()
    done = subprocess.run([binary, name, "--bootstrap-server", place, "--command-config", file, *words], capture_output=True, text=True,
                          timeout=90, **options)
    done.seconds = time.monotonic() - began
    assert PASSWORD not in done.stdout + done.stderr
    return done


def ways(tokens):
    """name -> (listener, properties)"""
    oauth = f"{MODULES}.oauthbearer.OAuthBearerLoginModule required"
    return {
        "mutual TLS": ("SSL", {**TRUST, **KEY}),
        "PLAIN": ("SASL_PLAINTEXT", {"sasl.mechanism": "PLAIN", "sasl.jaas.config": PLAIN}),
        "PLAIN over TLS": ("SASL_SSL", {**TRUST, "sasl.mechanism": "PLAIN", "sasl.jaas.config": PLAIN}),
        "SCRAM-SHA-256": ("SASL_PLAINTEXT", {"sasl.mechanism": "SCRAM-SHA-256", "sasl.jaas.config": SCRAM}),
        "SCRAM-SHA-512 over TLS": ("SASL_SSL", {**TRUST, "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": SCRAM}),
        "an unsecured token": ("SASL_PLAINTEXT", {
            "sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": f'{oauth} unsecuredLoginStringClaim_sub="me";'}),
        "a token of a server": ("SASL_SSL", {
            **TRUST, "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": tokens,
            "sasl.login.callback.handler.class": f"{MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler",
            "sasl.jaas.config": f'{oauth} clientId="me" clientSecret="{PASSWORD}";'})}


def test_a_topic_is_made_in_every_way(binary, kafka, tokens, tmp_path):
    for number, (way, (protocol, properties)) in enumerate(ways(tokens).items()):
        done = tool(binary, tmp_path, "kafka-topics", kafka.at[protocol], {"security.protocol": protocol, **properties},
                    "--create", "--topic", f"way-{number}")
        assert (done.returncode, done.stdout) == (0, f"Created topic way-{number}.\n"), f"{way}: {done.stderr}"


@pytest.mark.wide
@pytest.mark.parametrize("way", ways(""))
def test_the_flights_example_runs_in_every_way(andiron, kafka, tokens, tmp_path, way):
    protocol, properties = ways(tokens)[way]
    topic = f"flights-{way.replace(' ', '-')}"
    producer = Producer({"bootstrap.servers": kafka.bootstrap})
    for number in range(1000):
        producer.produce(topic, json.dumps({"flight": number, "dep_time": 500 if number % 10 else None}))
    assert producer.flush(60) == 0
    options = tmp_path / "options"
    options.write_text("".join(f"--kafka-option={name}={value}\n" for name, value in {"security.protocol": protocol, **properties}.items()))
    done = subprocess.run(
        [sys.executable, HERE / "flights.py", "--bootstrap", kafka.at[protocol], f"@{options}", "--topic", topic, "--available-now",
         "--table", tmp_path / "table", "--checkpoint", tmp_path / "checkpoint"],
        env={**os.environ, "SPARK_REMOTE": andiron.remote}, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, done.stdout + done.stderr
    flights = DeltaTable(str(tmp_path / "table")).to_pyarrow_table()["flight"].to_pylist()
    assert sorted(flights) == [number for number in range(1000) if number % 10]
    assert len(read_all(kafka.bootstrap, f"{topic}.DLT")) == 100
    assert PASSWORD not in done.stdout + done.stderr + andiron.said()


def test_what_is_wrong_ends_at_once_and_is_named(binary, kafka, tokens, tmp_path):
    plain = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": PLAIN}
    tls = {"security.protocol": "SSL", **TRUST}
    oauth = ways(tokens)["a token of a server"][1]
    for place, properties, words in [
            ("SASL_PLAINTEXT", {**plain, "sasl.jaas.config": PLAIN.replace("alice", "bob")},
             "SaslAuthenticationException: Authentication failed: Invalid username or password"),
            ("SASL_PLAINTEXT", {**plain, "sasl.mechanism": "SCRAM-SHA-256", "sasl.jaas.config": SCRAM.replace("hunter", "x")},
             "SaslAuthenticationException: Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"),
            ("SASL_SSL", {**oauth, "security.protocol": "SASL_SSL", "sasl.jaas.config": oauth["sasl.jaas.config"].replace('"me"', '"you"')},
             "the server answers 401 Unauthorized {invalid_client - } (sasl.oauthbearer.token.endpoint.url)"),
            ("PLAINTEXT", plain, "IllegalSaslStateException: Unexpected handshake request with client mechanism PLAIN, enabled mechanisms are []"),
            ("SSL", {}, "the port speaks TLS, which security.protocol=PLAINTEXT and SASL_PLAINTEXT do not"),
            ("SSL", tls, "the broker may ask for a client's certificate (ssl.keystore.location)"),
            ("SSL", {**tls, "ssl.truststore.type": "PEM", "ssl.truststore.password": "", "ssl.truststore.location": STORES / "version-1.pem"},
             "unable to find valid certification path to requested target: "
             "the certificate's issuer is not in the trust store (ssl.truststore.location)"),
            ("SSL", {**tls, "ssl.truststore.password": "wrong"}, "keystore password was incorrect (ssl.truststore.password)")]:
        done = tool(binary, tmp_path, "kafka-topics", kafka.at[place], properties, "--list")
        assert done.returncode == 1 and words in done.stderr and done.seconds < 15, f"{words}: {done.seconds} s, {done.stdout}{done.stderr}"


def test_what_may_pass_is_said_at_once(binary, kafka, tmp_path):
    """A broker that closes the connection may only be starting: the tools go on, as Java's do, and say what else it may be."""
    for place, properties, words in [
            ("PLAINTEXT", {"security.protocol": "SSL", **TRUST}, "as a port without TLS does (security.protocol)"),
            ("SASL_PLAINTEXT", {}, "as a listener with SASL does to a client without it (security.protocol)")]:
        done = tool(binary, tmp_path, "kafka-topics", kafka.at[place], {"default.api.timeout.ms": 5_000, **properties}, "--list")
        assert done.returncode == 1 and words in done.stderr, done.stderr


def test_a_session_that_expires_is_renewed_while_records_flow(binary, kafka, tmp_path):
    """Every two seconds the broker wants to know again who this is."""
    properties = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": PLAIN}
    (tmp_path / "client.properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    done = subprocess.run(
        [binary, "kafka-producer-perf-test", "--topic", "renewed", "--num-records", "300", "--record-size", "10", "--throughput", "60",
         "--bootstrap-server", kafka.at["SASL_PLAINTEXT"], "--command-config", tmp_path / "client.properties"],
        capture_output=True, text=True, timeout=60)
    assert done.returncode == 0 and re.search(r"^300 records sent", done.stdout, re.M), done.stdout + done.stderr


def test_queries_reach_such_clusters_and_keep_the_secrets(start, kafka, tmp_path, monkeypatch):
    """The options as people paste them; then every file and text that a query leaves behind is searched."""
    monkeypatch.setenv("ANDIRON_LOG", "trace")
    andiron = start()
    monkeypatch.delenv("ANDIRON_LOG")
    spark = SparkSession.builder.remote(andiron.remote).create()
    options = {
        "kafka.bootstrap.servers": kafka.at["SASL_SSL"], "kafka.security.protocol": "SASL_SSL", "kafka.sasl.mechanism": "SCRAM-SHA-512",
        "kafka.sasl.jaas.config": SCRAM, **{f"kafka.{name}": str(value) for name, value in TRUST.items()}}
    spark.range(100).selectExpr("CAST(id AS STRING) AS value").write.format("kafka").options(**options).option("topic", "numbers").save()
    read = spark.readStream.format("kafka").options(**options).option("subscribe", "numbers").option("startingOffsets", "earliest").load()
    query = read.writeStream.format("parquet").option("path", str(tmp_path / "out")).option("checkpointLocation", str(tmp_path / "checkpoint")) \
        .trigger(availableNow=True).start()
    assert query.awaitTermination(60) and query.exception() is None
    assert spark.read.parquet(str(tmp_path / "out")).count() == 100
    said = [json.dumps(query.recentProgress, default=str),
            spark.read.format("kafka").options(**options).option("subscribe", "numbers").load()._explain_string(extended=True)]
    wrong = {**options, "kafka.sasl.jaas.config": SCRAM.replace("alice", "bob")}
    with pytest.raises(Exception, match="SaslAuthenticationException: Authentication failed") as failure:
        spark.read.format("kafka").options(**wrong).option("subscribe", "numbers").load().count()
    said.append(str(failure.value))
    with pytest.raises(Exception, match="not terminated by semi-colon") as failure:
        spark.read.format("kafka").options(**{**options, "kafka.sasl.jaas.config": SCRAM[:-1]}).option("subscribe", "numbers").load().count()
    said.append(str(failure.value))
    spark.stop()
    left = [path for path in [andiron.folder / "andiron.log", *(tmp_path / "checkpoint").rglob("*")] if path.is_file()]
    assert len(left) > 3 and os.path.getsize(left[0]) > 1_000
    said += [path.read_text(errors="replace") for path in left]
    for text in said:
        assert PASSWORD not in text and "storepass" not in text, re.findall(f".*(?:{re.escape(PASSWORD)}|storepass).*", text)[:3]
