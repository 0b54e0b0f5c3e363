"""HTTPS, basic authentication and the browser guard of the schema registry."""
import base64
import http.client
import json
import re
import ssl
import subprocess

import pytest
from certificates import STORE_PASSWORD, Authority
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError
from secured_settings import https, login, prefixed, sasl_listener

pytestmark = pytest.mark.kafka


def call(server, path="/subjects", user=None, context=None, method="GET", headers=(), body=None):
    address = "127.0.0.1", int(server.registry.rpartition(":")[2])
    connection = http.client.HTTPSConnection(*address, context=context) if context else http.client.HTTPConnection(*address)
    credentials = {"Authorization": "Basic " + base64.b64encode(user.encode()).decode()} if user else {}
    connection.request(method, path, body, {**credentials, **dict(headers)})
    return connection.getresponse()


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path / "ca")


def test_confluents_client_and_our_tools_log_in_over_https(start, binary, ca, tmp_path, monkeypatch):
    monkeypatch.setenv("ANDIRON_LOG", "andiron=debug")
    server = start(overrides=[*https(ca.issue("CN=registry"), "PKCS12"), *login(tmp_path)])
    url = server.registry.replace("http:", "https:")

    def register(user):
        client = SchemaRegistryClient({"url": url, "ssl.ca.location": str(ca.file), "basic.auth.user.info": user})
        return client.register_schema("orders-value", Schema('"long"', "AVRO"))

    def tool(user, *words, lines=""):
        (tmp_path / "client.properties").write_text("\n".join(prefixed({**ca.truststore(), "basic.auth.user.info": user})))
        command = [binary, *words, "--schema-registry", url, "--command-config", tmp_path / "client.properties"]
        return subprocess.run(command, input=lines, capture_output=True, text=True, timeout=60)

    for user, code in [("alice:wrong-secret", 401), ("carol:alice-secret", 401), ("bob:bob-secret", 403)]:
        with pytest.raises(SchemaRegistryError) as refused:
            register(user)
        assert (refused.value.http_status_code, refused.value.error_code) == (code, code)
    assert register("alice:alice-secret") == 1

    topic = "--bootstrap-server", server.bootstrap, "--topic", "orders"
    assert "Unauthorized" in tool("alice:wrong-secret", "schema", "list").stderr
    assert "orders-value" in tool("alice:alice-secret", "schema", "list").stdout
    assert tool("alice:alice-secret", "kafka-console-producer", *topic, lines="7\n").returncode == 0
    assert tool("alice:alice-secret", "kafka-console-consumer", *topic, "--from-beginning", "--max-messages", "1").stdout == "7\n"
    assert not re.search(f"-secret|{STORE_PASSWORD}|unknown config", server.said())


def test_only_skipped_paths_need_no_login(start, tmp_path):
    server = start(overrides=[*login(tmp_path), *prefixed({"authentication.skip.paths": "/schemas/*,/mode"})])
    expected = {"/schemas": 200, "/schemas/types": 200, "/mode": 200, "/": 401, "/schemasx": 401, "/mode/": 401, "//subjects": 401,
                "/subjects?/schemas/": 401, "/schemas/../subjects": 404, "/schemas/%2e%2e/subjects": 404}
    assert {path: call(server, path).status for path in expected} == expected

    refused = call(server, "/subjects/a/versions", method="POST", body=b" " * 8_000_000)
    assert refused.headers["WWW-Authenticate"] == 'Basic realm="Registry"'
    assert json.load(refused) == {"error_code": 401, "message": "Unauthorized"}
    for header in ["", "Basic", "Basic !", "Basic YWxpY2U=", "Bearer alice-secret", "Basic \xff"]:
        assert call(server, headers={"Authorization": header}).status == 401


@pytest.mark.parametrize("roles, status", [("*", 403), ("**", 200), ("guest", 200)])
def test_roles_decide_who_is_permitted(start, tmp_path, roles, status):
    server = start(overrides=login(tmp_path, roles=roles))
    assert call(server, user="bob:bob-secret").status == status
    assert ("no user of the schema registry has a role" in server.said()) == (status == 403)


@pytest.mark.parametrize("setting, needs_certificate", [("authentication=REQUIRED", True), ("auth=true", True), ("authentication=REQUESTED", False)])
def test_client_certificates_are_checked(start, ca, tmp_path, setting, needs_certificate):
    server = start(overrides=[*https(ca.issue("CN=registry")), *prefixed(ca.truststore()), f"schema.registry.ssl.client.{setting}"])

    def is_served(certificate):
        try:
            return call(server, context=ca.context(certificate)).status == 200
        except (ssl.SSLError, ConnectionError):
            return False

    clients = ca.issue("CN=alice"), None, ca.issue("CN=alice", days=-1), Authority(tmp_path / "other").issue("CN=alice")
    assert [is_served(client) for client in clients] == [True, not needs_certificate, False, False]


def test_changed_files_apply_without_a_restart_unless_they_are_invalid(start, ca, tmp_path):
    certificate, new_ca = ca.issue("CN=registry"), Authority(tmp_path / "new")
    server = start(overrides=[*https(certificate), *login(tmp_path)])
    assert call(server, user="alice:alice-secret", context=ca.context()).status == 200

    for store, users in [(new_ca.issue("CN=registry").pem.read_text(), "carol: new,admin"), ("damaged", "carol")]:
        certificate.pem.write_text(store)
        (tmp_path / "passwords").write_text(users)
        assert [call(server, user=user, context=new_ca.context()).status for user in ["alice:alice-secret", "carol:new"]] == [401, 200]
    assert server.said().count("cannot reload") == 2


def test_protection_that_is_not_there_stops_the_start(start, tmp_path):
    def refusal(overrides):
        with pytest.raises(RuntimeError, match="did not start") as refused:
            start(overrides=overrides)
        return str(refused.value).splitlines()[-1]

    for key, value in [("authentication.method", "BEARER"), ("authentication.method", "BASIC"), ("authentication.methods", "BASIC"),
                       ("authentication.realm", "Registry"), ("ssl.client.authentication", "REQUIRED"), ("ssl.keystore.location", "a.jks"),
                       ("resource.extension.class", "a.B"), ("listener.name.https.ssl.client.authentication", "REQUIRED")]:
        assert f"schema.registry.{key}" in refusal(prefixed({key: value}))
    assert "schema.registry.ssl.*" in refusal(prefixed({"listeners": "https://127.0.0.1:0"}))
    assert "LdapLoginModule is not supported" in refusal(login(tmp_path, module="org.eclipse.jetty.jaas.spi.LdapLoginModule"))
    assert "entry 1: CRYPT:" in refusal(login(tmp_path, users="alice: CRYPT:alXr4Jf0,admin"))
    assert "has no entry Other" in refusal([*login(tmp_path), *prefixed({"authentication.realm": "Other"})])


def test_a_secured_node_opens_its_registry_only_if_that_is_meant(start, tmp_path):
    exposed = [*sasl_listener(0), "schema.registry.listeners=http://0.0.0.0:0"]
    with pytest.raises(RuntimeError, match="Schema Registry would serve other machines .* andiron.allow.open.ports=true"):
        start(overrides=exposed)

    assert call(start(tmp_path / "login", overrides=[*exposed, *login(tmp_path)])).status == 401
    assert call(start(tmp_path / "meant", overrides=[*exposed, "andiron.allow.open.ports=true"])).status == 200


def test_pages_of_other_sites_are_refused_and_programs_are_not(start):
    server = start(overrides=["andiron.http.allowed.hosts=console.example"])
    browser = {"Accept-Language": "en", "Host": "localhost:8081"}
    cross_site = {**browser, "Sec-Fetch-Site": "cross-site"}

    for method, headers, status in [
        ("POST", {"Host": "registry.example"}, 200),
        ("GET", {"Host": "registry.example", "User-Agent": "Mozilla/5.0 PowerShell/7.4"}, 200),
        ("GET", {"Host": "registry.example", "Accept-Language": "*", "Sec-Fetch-Mode": "cors"}, 200),  # Node's fetch
        ("GET", {**browser, "Host": "[::1]:8081"}, 200),
        ("GET", {**browser, "Host": "console.example"}, 200),
        ("POST", {**browser, "Origin": "http://localhost:8081"}, 200),
        ("POST", {**cross_site, "Origin": "https://console.example"}, 200),
        ("GET", {**cross_site, "Sec-Fetch-Dest": "document"}, 200),
        ("GET", {**cross_site, "Sec-Fetch-Dest": "script"}, 403),
        ("POST", {**cross_site, "Sec-Fetch-Dest": "document", "Origin": "http://site.example"}, 403),
        ("POST", {**browser, "Origin": "http://localhost:3000"}, 403),
        ("POST", {**browser, "Origin": "null"}, 403),
        ("GET", {**browser, "Host": "localhost.site.example", "User-Agent": "curl"}, 403),
        ("POST", {"Host": "site.example", "Origin": "http://site.example"}, 403),
    ]:
        assert call(server, "/", method=method, headers=headers, body="{}").status == status, headers
