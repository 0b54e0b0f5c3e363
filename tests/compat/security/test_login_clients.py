"""Java, librdkafka, kafka-python and franz-go log in with each protocol and mechanism, and the broker reveals no secret."""
import contextlib
import itertools
import re
import threading
import types

import pytest
from certificates import STORE_PASSWORD, Authority
from confluent_kafka.admin import NewTopic
from login import clients
from login.exchange import Exchange, bearer, plain, scram
from nodes import wait_for, write_properties
from proxies import chunks, kafka_requests, tcp_proxy
from secured import LOGIN_MODULES, Broker, jaas, password, sasl_settings
from tokens import UNTRUSTED_CLIENT, TokenIssuer

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

PRODUCE, SASL_HANDSHAKE = 0, 17
# Client -> its errors for a refused certificate and for refused SASL credentials.
# kafka-python discards a response that arrives together with the end of the connection.
ERRORS = {"java": ("SslAuthenticationException", "SaslAuthenticationException"), "librdkafka": ("code=_SSL|SSL alert", "_AUTHENTICATION"),
          "kafka_python": ("SSL|socket disconnected", "SaslAuthenticationFailed|socket disconnected"),
          "franz_go": ("tls: ", "SASL_AUTHENTICATION_FAILED|unexpected data in oauth")}


def listen_with_external_secrets(broker):
    """Each listener has one user, named as the listener, whose password is not in server.properties."""
    def users(name):
        return jaas("PLAIN", **{f"user_{name}": password(name)})

    jaas_file = broker.folder / "jaas.conf"
    jaas_file.write_text(f"// A comment\nKafkaServer {{\n  {users('jaas')}\n}};\n/* Another */ section.KafkaServer {{ {users('section')} }};\n")
    broker.node.environment["KAFKA_OPTS"] += f" -Djava.security.auth.login.config={jaas_file}"
    for name in "JAAS", "SECTION":
        broker.listen(name, "SASL_PLAINTEXT", {"sasl.enabled.mechanisms": "PLAIN"})

    secrets = write_properties(broker.folder / "secrets.properties", {"key": password("file")})
    (broker.folder / "secrets").mkdir()
    (broker.folder / "secrets/key").write_text(password("directory"))
    broker.node.environment["USER_PASSWORD"] = password("env")
    providers = {"file": ("File", f"{secrets}:key"), "directory": ("Directory", f"{broker.folder}/secrets:key"), "env": ("EnvVar", "USER_PASSWORD")}
    broker.set("config.providers", ",".join(providers))
    for name, (kind, path) in providers.items():
        broker.set(f"config.providers.{name}.class", f"org.apache.kafka.common.config.provider.{kind}ConfigProvider")
        broker.listen(name.upper(), "SASL_PLAINTEXT", {
            "sasl.enabled.mechanisms": "PLAIN", "plain.sasl.jaas.config": jaas("PLAIN", **{f"user_{name}": f"${{{name}:{path}}}"})})


@pytest.fixture(scope="module")
def broker(binary, apache, issuer, tmp_path_factory):
    with Broker(binary, tmp_path_factory.mktemp("clients"), apache) as broker:
        ca = broker.ca
        broker.node.environment = {"KAFKA_OPTS": issuer.java_option, "ANDIRON_LOG": "trace"}
        broker.listen("SSL", "SSL")
        broker.listen("MUTUAL", "SSL", {"ssl.client.auth": "required", **broker.certificate.keystore("JKS"), **ca.truststore("JKS")})
        broker.listen("TLS12", "SSL", {"ssl.client.auth": "required", "ssl.enabled.protocols": "TLSv1.2", **ca.truststore("PKCS12")})
        broker.listen("SASL_PLAINTEXT", "SASL_PLAINTEXT", sasl_settings(issuer.url))
        broker.listen("SASL_SSL", "SASL_SSL", {**sasl_settings(issuer.jwks_file.as_uri()), **ca.issue("CN=rsa", with_rsa=True).keystore("PKCS12")})
        broker.listen("EXPIRING", "SASL_PLAINTEXT", {**sasl_settings(), "connections.max.reauth.ms": 2500})
        listen_with_external_secrets(broker)

        # Each connection to the listener EXPIRING adds a list of its requests.
        broker.api_keys = []

        def relay(client, server):
            keys = []
            broker.api_keys.append(keys)
            return kafka_requests(client, keys), chunks(server)

        with tcp_proxy(broker.addresses["EXPIRING"], relay) as port:
            broker.addresses["EXPIRING"] = f"127.0.0.1:{port}"
            broker.set("advertised.listeners", ",".join(f"{name}://{address}" for name, address in broker.addresses.items()))
            yield broker.start()

    # Apache Kafka logs the tokens that it refuses.
    secrets = "|".join([password(r"\w"), STORE_PASSWORD, "PRIVATE KEY", *(token[-40:] for token in issuer.issued if not apache)])
    assert [line for line in broker.node.output().splitlines() if re.search(secrets, line)] == []


def attempts(broker, issuer, client):
    """(login, the pattern of its result)"""
    numbers, (tls_error, sasl_error) = itertools.count(), ERRORS[client]
    other_ca = Authority(broker.folder / "other")

    def login(listener, protocol="SSL", ca=broker.ca, **fields):
        return clients.Login(f"{client}-{listener}-{next(numbers)}", broker.addresses[listener], protocol, str(ca.file), **fields)

    yield (login("EXPIRING", "SASL_PLAINTEXT", mechanism="SCRAM-SHA-256", user="bob", password=password("bob"), records=130),
           f"^{' '.join(map(str, range(130)))}$")
    yield login("SSL"), "^0$"
    yield login("SSL", ca=other_ca), tls_error
    for listener in "MUTUAL", "TLS12":
        yield login(listener, certificate=str(broker.ca.issue("CN=alice").pem)), "^0$"
        for certificate in "", other_ca.issue("CN=alice").pem, broker.ca.issue("CN=alice", days=-1).pem:
            yield login(listener, certificate=str(certificate)), tls_error

    for protocol, mechanism in itertools.product(["SASL_PLAINTEXT", "SASL_SSL"], LOGIN_MODULES):
        credentials = [("alice", password("alice")), ("alice", password("wrong")), ("unknown", password("alice"))]
        if mechanism == "OAUTHBEARER":
            credentials = [(user, issuer.token_for(user)) for user in ("alice", UNTRUSTED_CLIENT)]
        for number, (user, secret) in enumerate(credentials):
            yield login(protocol, protocol, mechanism=mechanism, user=user, password=secret), sasl_error if number else "^0$"


@pytest.mark.parametrize("client", ["java", "librdkafka", *(pytest.param(name, marks=pytest.mark.wide) for name in ("kafka_python", "franz_go"))])
def test_only_valid_credentials_write_and_read(broker, issuer, tmp_path, client):
    logins, patterns = zip(*attempts(broker, issuer, client), strict=True)
    admin, topics = broker.admin(), [login.topic for login in logins]
    admin.create_topics([NewTopic(topic, 1) for topic in topics])
    broker.wait_until_in_sync(*topics)
    broker.api_keys.clear()

    results = zip(logins, patterns, getattr(clients, client)(logins, issuer, tmp_path), strict=True)
    wrong = [f"{login.topic} {login.mechanism} {login.user}: {result}" for login, pattern, result in results if not re.search(pattern, result)]
    assert not wrong, "\n".join(wrong)

    phases = [[key for key, _ in itertools.groupby(key for key in keys if key in (SASL_HANDSHAKE, PRODUCE))][:4] for keys in broker.api_keys]
    assert [SASL_HANDSHAKE, PRODUCE] * 2 in phases, "no producer went on after a re-authentication on the same connection"


def logs_in(broker, steps, listener="SASL_PLAINTEXT", issuer=None):
    return Exchange(broker.addresses[listener], issuer).logs_in(steps)


def test_passwords_come_from_jaas_files_and_config_providers(broker):
    for user in "jaas", "section", "file", "directory", "env":
        assert logs_in(broker, plain(user), user.upper()), user
        assert not logs_in(broker, plain(user, password("wrong")), user.upper()), user
    assert not logs_in(broker, plain("jaas"), "SECTION")
    assert not logs_in(broker, plain("jaas"))


def test_scram_users_are_created_changed_and_deleted_without_a_restart(broker):
    def alter(option):
        broker.tool("kafka-configs", "--alter", "--entity-type=users", "--entity-name=carol=1,2", option)

    def accepts(secret, bits=256):
        return logs_in(broker, scram("carol=3D1=2C2", password(secret), bits=bits))

    for new, old in ("first", "second"), ("second", "first"):
        alter(f"--add-config=SCRAM-SHA-256=[iterations=8192,password={password(new)}]")
        wait_for("the new password", lambda new=new: accepts(new), 30)
        assert not accepts(old) and not accepts(new, bits=512)

    alter("--delete-config=SCRAM-SHA-256")
    wait_for("the deletion", lambda: not accepts("second"), 30)


@pytest.mark.wide
def test_a_new_signing_key_is_fetched(broker, issuer):
    issuer.publish("rsa", "other")
    wait_for("the new key", lambda: logs_in(broker, bearer(key="other"), issuer=issuer))
    assert not logs_in(broker, bearer(key="ec", alg="ES256"), issuer=issuer)
    issuer.publish("rsa", "ec")


def test_keys_are_refreshed_in_the_background_and_no_login_waits_for_that(binary, tmp_path):
    asked, released = threading.Event(), threading.Event()

    def hang():
        asked.set()
        released.wait()
        return b"{}"

    with TokenIssuer(tmp_path) as issuer, Broker(binary, tmp_path) as broker, contextlib.ExitStack() as cleanup:
        cleanup.callback(issuer.shutdown)
        cleanup.callback(released.set)
        broker.listen("SASL_PLAINTEXT", "SASL_PLAINTEXT", {**sasl_settings(issuer.url), "sasl.oauthbearer.jwks.endpoint.refresh.ms": 100})
        assert logs_in(broker.start(), bearer(key="ec", alg="ES256"), issuer=issuer)
        issuer.publish("rsa")
        wait_for("the key's removal", lambda: not logs_in(broker, bearer(key="ec", alg="ES256"), issuer=issuer))

        issuer.jwks_file = types.SimpleNamespace(read_bytes=hang)
        assert asked.wait(60) and all(logs_in(broker, bearer(), issuer=issuer) for _ in range(3))
        assert "no response in time" not in broker.node.output()


def test_describe_configs_hides_secrets(broker):
    changed = "listener.name.sasl_ssl.ssl.keystore.password"
    broker.tool("kafka-configs", "--alter", "--broker=1", f"--add-config={changed}={STORE_PASSWORD}")
    wait_for("the change", lambda: f"{changed}=null sensitive=true" in broker.tool("kafka-configs", "--describe", "--broker=1"), 30)

    request = {"Resources": [{"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": None}], "IncludeSynonyms": True}
    with contextlib.closing(Exchange(broker.bootstrap)) as admin:
        configs = admin.call("DescribeConfigs", 4, request)["Results"][0]["Configs"]
    assert changed in [config["Name"] for config in configs]
    assert [config for config in configs if password("") in str(config) or STORE_PASSWORD in str(config)] == []
