"""Nodes and clusters with TLS, SASL and ACLs. Andiron and Apache Kafka get the same settings."""
from __future__ import annotations

import pathlib
from collections.abc import Mapping
from typing import Any

from certificates import Authority
from nodes import Cluster, Node, write_properties
from server import free_port
from tokens import AUDIENCE, ISSUER

PACKAGE = "org.apache.kafka.common.security"
SCRAM_MECHANISMS = "SCRAM-SHA-256", "SCRAM-SHA-512"
LOGIN_MODULES = {"PLAIN": "plain.PlainLoginModule", **dict.fromkeys(SCRAM_MECHANISMS, "scram.ScramLoginModule"),
                 "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule"}
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
SINGLE_REPLICA = dict.fromkeys(["default.replication.factor", "min.insync.replicas", "offsets.topic.replication.factor",
                                "transaction.state.log.replication.factor", "transaction.state.log.min.isr"], 1)


def password(user: str) -> str:
    return f"{user}-secret"


def jaas(mechanism: str, **options: str) -> str:
    return " ".join([f"{PACKAGE}.{LOGIN_MODULES[mechanism]} required", *(f'{name}="{value}"' for name, value in options.items())]) + ";"


def add_scram(*users: str) -> list[str]:
    """Options of `kafka-storage format`."""
    return [f"--add-scram={mechanism}=[name={user},password={password(user)}]" for user in users for mechanism in SCRAM_MECHANISMS]


def scram_login(user: str) -> dict[str, str]:
    """For Java's clients and the shell tools."""
    return {"sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": jaas("SCRAM-SHA-512", username=user, password=password(user))}


def prefixed(listener: str, settings: Mapping[str, object]) -> dict[str, object]:
    return {f"listener.name.{listener.lower()}.{name}": value for name, value in settings.items()}


def sasl_settings(jwks_url: str | None = None) -> dict[str, object]:
    """Of a listener with PLAIN for alice and bob, SCRAM, and OAUTHBEARER if there is a URL."""
    modules = {"PLAIN": jaas("PLAIN", user_alice=password("alice"), user_bob=password("bob")), **{name: jaas(name) for name in SCRAM_MECHANISMS}}
    settings: dict[str, object] = {}
    if jwks_url:
        modules["OAUTHBEARER"] = jaas("OAUTHBEARER")
        settings = {"oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
                    "sasl.oauthbearer.jwks.endpoint.url": jwks_url, "sasl.oauthbearer.expected.audience": AUDIENCE,
                    "sasl.oauthbearer.expected.issuer": ISSUER}
    return {**settings, "sasl.enabled.mechanisms": ",".join(modules), **{f"{name.lower()}.sasl.jaas.config": text for name, text in modules.items()}}


class Broker(Cluster):
    """One node with a PLAINTEXT listener and those that `listen` adds, and the SCRAM users alice and bob."""

    def __init__(self, binary: str, folder: pathlib.Path, apache: bool = False, settings: Mapping[str, object] | None = None) -> None:
        self.ca = Authority(folder / "ca")
        self.certificate = self.ca.issue("CN=broker")
        super().__init__(binary, folder, ["broker,controller"], apache=[1] if apache else [], settings={
            **SINGLE_REPLICA, **self.certificate.keystore(), **self.ca.truststore(), "schema.registry.listeners": "",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", **(settings or {})})
        self.node, self.format_options = self.nodes[1], add_scram("alice", "bob")
        self.addresses = {"PLAINTEXT": self.node.bootstrap}

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        assert "panicked" not in self.node.output()

    def listen(self, name: str, protocol: str, settings: Mapping[str, object] | None = None) -> None:
        self.addresses[name] = f"127.0.0.1:{free_port()}"
        properties = self.node.properties
        properties.update(prefixed(name, settings or {}))
        for key, entry in ("listeners", f"{name}://{self.addresses[name]}"), ("listener.security.protocol.map", f"{name}:{protocol}"):
            properties[key] = f"{properties[key]},{entry}"


class SecuredCluster(Cluster):
    """Mutual TLS on both listeners, SCRAM on that of clients and brokers, and ACLs. Tools run as the super user `admin`, and
    librdkafka's clients as `app`, whose ACLs are created at the first start."""

    def __init__(self, binary: str, folder: pathlib.Path, **options: Any) -> None:
        self.ca = Authority(folder / "ca")
        self.client_certificate = self.ca.issue("CN=client")
        super().__init__(binary, folder, **options)
        self.format_options, self.client, self.has_acls = add_scram("node", "admin", "app"), self.client_of("app"), False
        self.tool_options = ["--command-config", write_properties(folder / "admin.properties", self.properties_of("admin"))]

    def add(self, roles: str = "broker") -> Node:
        node = super().add(roles)
        node.properties.update({
            **AUTHORIZER, **self.ca.issue(f"CN=node,OU={node.id}").keystore("PKCS12"), **self.ca.truststore("PKCS12"),
            "listeners": str(node.properties["listeners"]).replace("PLAINTEXT", "BROKER"), "schema.registry.listeners": "",
            "listener.security.protocol.map": "BROKER:SASL_SSL,CONTROLLER:SSL", "inter.broker.listener.name": "BROKER",
            "ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=([^,]*).*$/$1/", "super.users": "User:node;User:admin",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
            **prefixed("BROKER", {"ssl.client.auth": "required", "scram-sha-512.sasl.jaas.config": scram_login("node")["sasl.jaas.config"]})})
        return node

    def start(self) -> Cluster:
        super().start()
        if not self.has_acls:
            self.allow("app", "--operation=All", "--topic=*", "--group=*", "--transactional-id=*")
            self.has_acls = True
        return self

    def allow(self, user: str, *options: str) -> None:
        self.tool("kafka-acls", "--add", f"--allow-principal=User:{user}", *options)

    def client_of(self, user: str) -> dict[str, object]:
        """For librdkafka."""
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": password(user),
                "ssl.ca.location": str(self.ca.file), "ssl.certificate.location": str(self.client_certificate.file),
                "ssl.key.location": str(self.client_certificate.key_file)}

    def properties_of(self, user: str) -> dict[str, object]:
        """For Java's clients and the shell tools."""
        return {"security.protocol": "SASL_SSL", **scram_login(user), **self.client_certificate.keystore(), **self.ca.truststore()}
