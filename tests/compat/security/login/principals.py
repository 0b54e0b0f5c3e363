"""The principals of clients with certificates."""
import contextlib

from certificates import Authority
from cryptography import x509
from nodes import wait_for
from secured import sasl_settings

from .exchange import Ended, Exchange, plain

REFUSED = "refused"
TOPIC_AUTHORIZATION_FAILED = 29
SUBJECTS = [
    "CN=alice", "CN=Alice Smith,OU=Sales,O=Shop,L=Bonn,ST=NRW,C=DE", "C=DE,O=Shop,CN=alice", r"CN=Smith\, Alice,OU=a\+b",
    r'CN=\#a\"b\\c\<d\>e\;f=g#h', r"CN=\ \ a  b\ \ ", "CN=Jürgen Straße 日本,OU=É", "CN=a+OU=b+UID=c,O=d", "UID=7,STREET=Main,DC=example,DC=test",
    "1.2.840.113549.1.9.1=a@example.test,CN=alice", "CN=alice,2.5.4.5=42,2.5.4.4=Smith,2.5.4.12=Dr", "CN=a/b$1,OU=Sales", "O=Shop", r"CN=a\00b", ""]
RULES = [
    "DEFAULT", "RULE:^CN=(.*?),OU=Sales.*$/$1/L, RULE:^CN=(.*?),OU=(.*)$/$1@$2/U, DEFAULT", "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/",
    r"RULE:^CN=(\w+)\/(.*)$/$2\/$1/,RULE:CN=(\w+)/$1_user$2/,RULE:CN/never/,RULE:(.*)/<$1>/"]
# What a listener asks of a client's certificate.
MODES = {"NONE": ("SSL", "none"), "REQUESTED": ("SSL", "requested"), "REQUIRED": ("SSL", "required"),
         "SASL_REQUIRED": ("SASL_SSL", "required"), "SASL_INHERITED": ("SASL_SSL", None)}


def listen(broker):
    broker.set("ssl.client.auth", "required")
    for number, rules in enumerate(RULES):
        broker.listen(f"RULES{number}", "SSL", {"ssl.principal.mapping.rules": rules.replace("\\", "\\\\")})
    for name, (protocol, mode) in MODES.items():
        broker.listen(name, protocol, {**(sasl_settings() if "SASL" in protocol else {}), **({"ssl.client.auth": mode} if mode else {})})


def by_delegation_token(exchange):
    """Apache Kafka names the caller even when it refuses the request."""
    response = exchange.request("CreateDelegationToken", 2, {})
    return f"{response['PrincipalType']}:{response['PrincipalName']}"


def by_acls(broker, candidates):
    """Gives each candidate a topic that no other may describe, and returns a function like `by_delegation_token`."""
    topics = {f"principal-{number}": name for number, name in enumerate(sorted(candidates - {REFUSED}))}
    acls = [{"ResourceType": 2, "ResourceName": topic, "ResourcePatternType": 3, "Principal": name, "Host": "*", "Operation": 8, "PermissionType": 3}
            for topic, name in topics.items()]

    def identify(exchange):
        response = exchange.request("Metadata", 12, {"Topics": [{"Name": topic} for topic in topics], "AllowAutoTopicCreation": False})
        return " or ".join(topics[topic["Name"]] for topic in response["Topics"] if topic["ErrorCode"] != TOPIC_AUTHORIZATION_FAILED)

    with contextlib.closing(Exchange(broker.bootstrap)) as admin:
        assert not any(result["ErrorCode"] for result in admin.call("CreateAcls", 3, {"Creations": acls})["Results"])
        wait_for("the ACLs", lambda: identify(admin) == "User:ANONYMOUS")
    return identify


def results(broker, identify):
    def principal(listener, certificate):
        try:
            with contextlib.closing(Exchange(broker.addresses[listener], tls=broker.ca.context(certificate))) as exchange:
                exchange.perform(plain("bob") if "SASL" in listener else [])
                return identify(exchange)
        except (Ended, OSError):
            return REFUSED

    subjects = {subject: broker.ca.issue(subject or x509.Name([])) for subject in SUBJECTS}
    clients = {"no certificate": None, "valid": subjects["CN=alice"], "expired": broker.ca.issue("CN=alice", days=-1), "that of the CA": broker.ca,
               "of another CA with the same name": Authority(broker.folder / "other").issue("CN=alice")}
    return {**{f"{rules} | {name}": principal(f"RULES{number}", one) for number, rules in enumerate(RULES) for name, one in subjects.items()},
            **{f"{mode} | {name}": principal(mode, one) for mode in MODES for name, one in clients.items()}}
