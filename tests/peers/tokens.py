"""An OAuth server on loopback: it signs JSON Web Tokens, publishes its keys, and answers the grant `client_credentials`."""
from __future__ import annotations

import base64
import hmac
import http.server
import json
import pathlib
import threading
import time
from collections.abc import Mapping
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils

AUDIENCE, ISSUER = "kafka", "test-issuer"
# The client with this id gets a token that is signed with an unpublished key.
UNTRUSTED_CLIENT = "untrusted"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def json_part(values: Mapping[str, object]) -> str:
    return base64url(json.dumps({name: value for name, value in values.items() if value is not None}).encode())


def public_jwk(key: Any) -> dict[str, str]:
    numbers, size = key.public_key().public_numbers(), key.key_size // 8
    if isinstance(key, rsa.RSAPrivateKey):
        return {"kty": "RSA", "n": base64url(numbers.n.to_bytes(size, "big")), "e": "AQAB"}
    return {"kty": "EC", "crv": "P-256", "x": base64url(numbers.x.to_bytes(size, "big")), "y": base64url(numbers.y.to_bytes(size, "big"))}


def signature(key: Any, algorithm: str, data: bytes) -> bytes:
    if algorithm == "none":
        return b""

    family, digest = algorithm[:2], getattr(hashes, f"SHA{algorithm[2:]}")()
    if family == "HS":
        return hmac.digest(public_jwk(key)["n"].encode(), data, digest.name)
    if family == "ES":
        return b"".join(part.to_bytes(32, "big") for part in utils.decode_dss_signature(key.sign(data, ec.ECDSA(digest))))
    return key.sign(data, padding.PKCS1v15() if family == "RS" else padding.PSS(padding.MGF1(digest), digest.digest_size), digest)


class Handler(http.server.BaseHTTPRequestHandler):
    server: TokenIssuer

    def do_GET(self) -> None:
        self.respond(self.server.jwks_file.read_bytes())

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        client = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")[0]
        self.respond(json.dumps({"access_token": self.server.token_for(client)}).encode())

    def respond(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any, **__: Any) -> None:
        pass


class TokenIssuer(http.server.ThreadingHTTPServer):
    """Serves until `shutdown`. Of its keys, `rsa` and `ec` are published at first."""

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.keys = {"ec": ec.generate_private_key(ec.SECP256R1()), **{name: rsa.generate_private_key(65537, 2048) for name in ("rsa", "other")}}
        self.url, self.jwks_file = f"http://127.0.0.1:{self.server_port}/", folder / "jwks.json"
        self.issued: list[str] = []
        self.publish("rsa", "ec")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def publish(self, *names: str) -> None:
        self.jwks_file.write_text(json.dumps({"keys": [{"kid": name, "use": "sig", **public_jwk(self.keys[name])} for name in names]}))

    def token(self, key: str = "rsa", alg: str = "RS256", header: Mapping[str, object] | None = None, **claims: object) -> str:
        """Times are seconds from now. A claim or header field that is None is left out."""
        claims = {"sub": "alice", "aud": AUDIENCE, "iss": ISSUER, "iat": 0, "exp": 3600, **claims}
        claims = {name: value + int(time.time()) if name in ("iat", "nbf", "exp") and isinstance(value, (int, float)) else value
                  for name, value in claims.items()}
        signed = f"{json_part({'alg': alg, 'kid': key, **(header or {})})}.{json_part(claims)}"
        token = f"{signed}.{base64url(signature(self.keys[key], alg, signed.encode()))}"
        self.issued.append(token)
        return token

    def token_for(self, client: str) -> str:
        return self.token("other" if client == UNTRUSTED_CLIENT else "rsa", header={"kid": "rsa"}, sub=client)

    @property
    def java_option(self) -> str:
        """Kafka's brokers and clients use only the URLs that this option lists."""
        return f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={self.url},{self.jwks_file.as_uri()}"
