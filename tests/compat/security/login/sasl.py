"""SASL exchanges: group -> (listener, {case: steps})."""
import struct

from secured import sasl_settings

from .exchange import bearer, handshake, pause, plain, request, scram, send, sized, token

SHORT_SESSION_SECONDS = 3
API_VERSIONS = request("ApiVersions", 3, ClientSoftwareName="test", ClientSoftwareVersion="1")
METADATA = request("Metadata", 12)
EXPIRY = pause(SHORT_SESSION_SECONDS + 0.2)
LOGINS = {"PLAIN": plain, "SCRAM": scram, "OAUTHBEARER": bearer}


def listen(broker, issuer):
    broker.node.environment["KAFKA_OPTS"] = issuer.java_option
    for name, settings in {
            "SASL": {},
            "LONG": {"connections.max.reauth.ms": 600_000, "scram-sha-512.connections.max.reauth.ms": 300_000},
            "SHORT": {"connections.max.reauth.ms": SHORT_SESSION_SECONDS * 1000},
            "CUSTOM": {"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "sasl.server.max.receive.size": 2000,
                       "sasl.oauthbearer.sub.claim.name": "email", "sasl.oauthbearer.clock.skew.seconds": 600,
                       "sasl.oauthbearer.expected.audience": "kafka,second"}}.items():
        broker.listen(name, "SASL_PLAINTEXT", {**sasl_settings(issuer.url), **settings})


def header(api_key, version):
    return send(sized(struct.pack(">hhihb", api_key, version, 1, -1, 0)))


ORDER = {
    "Metadata first": [],
    "Produce first": [request("Produce", 9, Acks=1)],
    "SaslAuthenticate first": plain()[1:],
    "raw token first": [send(sized(b"\0alice\0alice-secret"))],
    "unknown API first": [header(999, 0)],
    "ApiVersions": [API_VERSIONS],
    "ApiVersions, login": [API_VERSIONS, *plain()],
    "ApiVersions twice": [API_VERSIONS, API_VERSIONS, *plain()],
    "ApiVersions of an unknown version, then of a known one": [header(18, 99), API_VERSIONS, *plain()],
    "ApiVersions with an invalid name, then with a valid one": [request("ApiVersions", 3, ClientSoftwareName="a b"), API_VERSIONS, *plain()],
    "handshake of an unknown version": [header(17, 9)],
    "truncated handshake": [header(17, 1)],
    "handshake, Metadata": [handshake("PLAIN"), METADATA],
    "handshake, ApiVersions": [handshake("PLAIN"), API_VERSIONS],
    "handshake twice": [handshake("PLAIN"), *plain()],
    "handshake v1, raw token": [handshake("PLAIN"), send(sized(b"\0alice\0alice-secret"))],
    "handshake v0, Metadata": [handshake("PLAIN", None)],
    "login, ApiVersions": [*plain(), API_VERSIONS],
    "login, SaslAuthenticate": [*plain(), *plain()[1:]],
    "login twice": [*plain(), *plain()],
    "failed login, login": [*plain(secret="wrong"), *plain()],
    **{f"mechanism {name!r}": [handshake(name), *plain()] for name in ("GSSAPI", "plain", "", "SCRAM-SHA-1")},
    "unknown mechanism in v0": [handshake("OTHER", None)],
    **{f"{name} in SaslAuthenticate v{version}": login(version=version) for name, login in LOGINS.items() for version in (0, 1, 2)},
    **{f"{name} in raw tokens": login(version=None) for name, login in LOGINS.items()},
    **{f"frame of {size} bytes": [send(struct.pack(">i", size))] for size in (-1, 0, 524_289, 2**31 - 1)},
    "handshake, frame of 524289 bytes": [handshake("PLAIN"), send(struct.pack(">i", 524_289))],
    "password of 500000 bytes": plain(secret="x" * 500_000),
}

PLAIN = {
    "wrong password": plain(secret="wrong"),
    "wrong password in raw tokens": plain(secret="wrong", version=None),
    "unknown user": plain("carol"),
    **{repr(message): [handshake("PLAIN"), token(message)] for message in (
        "", "alice", "alice\0alice-secret", "\0\0alice-secret", "\0alice\0", "\0\0", "\0alice\0alice-secret\0", "\0a\0b\0c\0d\0e",
        "alice\0alice\0alice-secret", "bob\0alice\0alice-secret", "bob\0alice\0wrong", "\0Alice\0alice-secret", "\0alice\0bob-secret",
        "\0alice\0alice-secre", "\0alice\0alice-secret ", b"\0\xff\0\xfe")},
}

SCRAM = {
    "SHA-512": scram(bits=512),
    "wrong password": scram(secret="wrong"),
    "wrong password with SHA-512": scram(secret="wrong", bits=512),
    "wrong password in raw tokens": scram(secret="wrong", version=None),
    "unknown user": scram("carol"),
    "invalid escape in the name": scram("al=ice"),
    **{f"header {text}": scram(header=text) for text in ("n,a=alice,", "n,a=bob,", "y,,", "p=tls-unique,,", "")},
    **{f"extensions {text}": scram(extensions=text) for text in (",x=1", ",tokenauth=true", ",tokenauth=false", ",x")},
    **{f"first message {text!r}": [handshake("SCRAM-SHA-256"), token(text)] for text in ("", "n,,n=alice", "n,,n=,r=a", "n,,n=alice,r=", b"\xff")},
    **{f"final message {text}": scram(final=text) for text in (
        "c=biws,r=nonce", "c=biws,r=nonce{nonce}", "c=biws,r={nonce}x", "c=eSws,r={nonce}", "r={nonce}", "c=biws,r={nonce},x=1")},
    **{f"proof {text!r}": scram(proof=text) for text in ("", ",p=", ",p=AAAA", ",p=!", ",p={},x=1")},
}

OAUTHBEARER = {
    **{f"alg {alg}": bearer(alg=alg) for alg in ("RS384", "RS512", "PS256", "HS256", "none")},
    "alg ES256": bearer(key="ec", alg="ES256"),
    "signed with another key": bearer(key="other", header={"kid": "rsa"}),
    "unknown key": bearer(key="other"),
    **{f"header {fields}": bearer(header=fields) for fields in ({"kid": None}, {"kid": "ec"}, {"alg": None}, {"crit": ["x"]}, {"typ": "at+jwt"})},
    **{f"{claim}={value!r}": bearer(**{claim: value}) for claim, values in {
        "exp": (None, -600, "soon", 3600.5), "iat": (None, 600, 7200), "nbf": (-600, 10, 600), "sub": (None, "", " ", 7),
        "aud": (None, "other", ["other", "kafka"], []), "iss": (None, "other"), "scope": ("a b", ["a", "b"], "")}.items() for value in values},
    "expired within the clock skew": bearer(iat=-600, exp=-5),
    "expired": bearer(iat=-600, exp=-60),
    "refused in raw tokens": bearer(aud="other", version=None),
    "refused, then a valid token": bearer(aud="other", reply="n,,\1auth=Bearer {}\1\1"),
    "refused, then an invalid reply": bearer(aud="other", reply="x"),
    **{repr(message): bearer(message) for message in (
        "", "\1", "{}", "n,,\1\1", "n,,\1auth=Bearer {}\1", "y,,\1auth=Bearer {}\1\1", "n,,\1auth=Basic {}\1\1", "n,,\1auth=bearer  {}\1\1",
        "n,,\1auth=Bearer \1\1", "n,,\1auth=Bearer abc\1\1", "n,,\1auth=Bearer a.b.c\1\1", "n,,\1auth=Bearer {}.x\1\1", "n,,\1host=a\1\1",
        "n,a=alice,\1auth=Bearer {}\1\1", "n,a=bob,\1auth=Bearer {}\1\1", "n,,\1host=a\1auth=Bearer {}\1trace=b\1\1",
        "n,,\1auth=Bearer {}\1a1=b\1\1")},
}

SETTINGS = {
    "disabled mechanism": scram(),
    "below the size limit": plain(secret="x" * 1900),
    "above the size limit": plain(secret="x" * 2000),
    "no size limit after the login": [*plain(), request("Metadata", 12, Topics=[{"Name": "x" * 3000}])],
    "missing subject claim": bearer(),
    "other subject claim": bearer("n,a=a@b,\1auth=Bearer {}\1\1", email="a@b", sub=None),
    "second audience": bearer(email="a@b", aud="second"),
    "larger clock skew": bearer(email="a@b", nbf=300),
}

REAUTHENTICATION = {
    **{name: [*login(), METADATA, *login()] for name, login in LOGINS.items()},
    "lifetime of one mechanism": scram(bits=512),
    "token that expires before the session": bearer(exp=120),
    "as another user": [*plain(), *plain("bob")],
    "as another user of SCRAM": [*scram(), *scram("bob")],
    "as another subject": [*bearer(), *bearer(sub="bob")],
    "with another mechanism": [*plain(), *scram()],
    "with an unknown mechanism": [*plain(), handshake("OTHER")],
    "with a wrong password": [*plain(), *plain(secret="wrong")],
    "with a wrong password of SCRAM": [*scram(), *scram(secret="wrong")],
    "with a refused token": [*bearer(), *bearer(aud="other")],
    "with handshake v0": [*plain(), *plain(version=None)],
    "Metadata after the handshake": [*plain(), handshake("PLAIN"), METADATA],
    "twice within a second": [*plain(), *plain(), *plain()],
    "twice with a pause": [*plain(), *plain(), pause(1.1), *plain()],
}

EXPIRED = {
    "Metadata": [*plain(), METADATA, EXPIRY],
    "ApiVersions": [*plain(), EXPIRY, API_VERSIONS],
    "login": [*plain(), EXPIRY, *plain()],
    "SaslAuthenticate v0": [*plain(version=0), EXPIRY],
    "raw tokens": [*plain(version=None), EXPIRY],
    "renewed session": [*plain(), *plain(), EXPIRY],
}

GROUPS = {"order": ("SASL", ORDER), "PLAIN": ("SASL", PLAIN), "SCRAM": ("SASL", SCRAM), "OAUTHBEARER": ("SASL", OAUTHBEARER),
          "settings": ("CUSTOM", SETTINGS), "re-authentication": ("LONG", REAUTHENTICATION), "expired": ("SHORT", EXPIRED),
          "without SASL": ("PLAINTEXT", {"login": plain()})}
