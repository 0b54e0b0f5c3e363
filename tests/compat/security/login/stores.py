"""Changes of key stores and trust stores, validated by IncrementalAlterConfigs."""
import contextlib
import re

from certificates import LOOPBACK, Authority
from secured import prefixed

from .exchange import Exchange

# The rest of Kafka's messages names Java's exceptions and is not compared.
REASON = re.compile(r"Keystore \w+ (?:does|do) not match|Failed to load|These security configs .*|Cannot update these .*")


def listen(broker):
    broker.set("inter.broker.listener.name", "INTERNAL")
    for name in "INTERNAL", "EXTERNAL":
        broker.listen(name, "SSL", {"ssl.client.auth": "required"})


def changes(broker):
    ca, other = broker.ca, Authority(broker.folder / "other", "CN=Other CA")
    renewed = ca.issue("CN=broker")
    return {
        "renewed": renewed.keystore(),
        "renewed as PKCS12": renewed.keystore("PKCS12"),
        "RSA key": ca.issue("CN=broker", with_rsa=True).keystore(),
        "other subject": ca.issue("CN=other").keystore(),
        "more host names": ca.issue("CN=broker", [*LOOPBACK, "more.test"]).keystore(),
        "fewer host names": ca.issue("CN=broker", ["127.0.0.1"]).keystore(),
        "other CA": other.issue("CN=broker").keystore(),
        "expired": ca.issue("CN=broker", days=-1).keystore(),
        "missing file": {"ssl.keystore.location": broker.folder / "missing"},
        "no key": {"ssl.keystore.location": renewed.file},
        "wrong password": {**renewed.keystore("PKCS12"), "ssl.keystore.password": "wrong"},
        "wrong type": {**renewed.keystore("PKCS12"), "ssl.keystore.location": renewed.pem},
        "unknown type": {**renewed.keystore("PKCS12"), "ssl.keystore.type": "OTHER"},
        "trust store as PKCS12": ca.truststore("PKCS12"),
        "trust store of another CA": other.truststore(),
        "missing trust store": {"ssl.truststore.location": broker.folder / "missing"},
        "both stores of another CA": {**other.issue("CN=broker").keystore(), **other.truststore()}}


def results(broker):
    def validate(settings, node="1"):
        resource = {"ResourceType": 4, "ResourceName": node, "Configs": [{"Name": name, "Value": str(value)} for name, value in settings.items()]}
        with contextlib.closing(Exchange(broker.bootstrap)) as admin:
            response = admin.call("IncrementalAlterConfigs", 1, {"Resources": [resource], "ValidateOnly": True})["Responses"][0]
        return [response["ErrorCode"], *REASON.findall(response["ErrorMessage"] or "")[:1]]

    cases, location = changes(broker), {"ssl.keystore.location": broker.certificate.pem}
    return {**{f"{listener} | {name}": validate(prefixed(listener, case)) for listener in ("EXTERNAL", "INTERNAL") for name, case in cases.items()},
            "without a listener": validate(location), "for all brokers": validate(prefixed("EXTERNAL", location), node=""),
            "unknown listener": validate(prefixed("OTHER", location))}
