"""One connection, on which a case sends requests and SASL tokens step by step. A step is a function of the exchange."""
import base64
import contextlib
import hashlib
import hmac
import re
import socket
import struct
import time

from differential.wire import CLOSED, SILENT, Connection, read_number
from secured import password


class Ended(Exception):
    """The broker has closed the connection or does not respond."""


class Exchange(Connection):
    """`lines` has the broker's responses, without what differs from run to run."""

    def __init__(self, address, issuer=None, tls=None):
        super().__init__(address)
        self.socket = socket.create_connection(self.address, 20)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=self.address[0])
        self.input, self.issuer, self.lines = self.socket.makefile("rb"), issuer, []
        # Of SaslAuthenticate. After SaslHandshake v0 it is None, and tokens are sent without a header.
        self.version = 2

    def perform(self, steps):
        for step in steps:
            step(self)

    def run(self, steps):
        """A final Metadata request shows whether the client is logged in."""
        with contextlib.suppress(Ended), contextlib.closing(self):
            self.perform([*steps, request("Metadata", 12)])
        return self.lines

    def logs_in(self, steps):
        return bool(re.match("Metadata: Brokers=[1-9]", self.run(steps)[-1]))

    def note(self, what, outcome):
        self.lines.append(re.sub(r"r=(nonce)?[^,]+,s=[^,]+|v=[\w+/]{40,}=*", lambda found: f"{found[0][:2]}{found[1] or ''}*", f"{what}: {outcome}"))
        if outcome in (CLOSED, SILENT):
            raise Ended

    def request(self, api, version, body):
        response = self.call(api, version, body)
        self.note(api, response if isinstance(response, str) else summary(response))
        return response

    def send(self, data, shown=None):
        try:
            self.socket.sendall(data)
            response = self.input.read(read_number(self.input, ">i"))
        except (OSError, struct.error) as error:
            self.note("bytes", SILENT if isinstance(error, socket.timeout) else CLOSED)
        self.note("bytes", response[:shown])
        return response

    def token(self, token):
        token = token.encode() if isinstance(token, str) else token
        if self.version is None:
            return self.send(sized(token))
        return self.request("SaslAuthenticate", self.version, {"AuthBytes": token})["AuthBytes"]


def summary(response):
    fields = {name: response[name] for name in ("ErrorCode", "ErrorMessage", "AuthBytes", "SessionLifetimeMs") if response.get(name)}
    if "Brokers" in response:
        fields["Brokers"] = len(response["Brokers"])
    if "Mechanisms" in response:
        fields["Mechanisms"] = sorted(response["Mechanisms"])
    # What remains of a token's lifetime depends on the moment.
    if (lifetime := fields.get("SessionLifetimeMs", 0)) > 60_000:
        fields["SessionLifetimeMs"] = f"{round(lifetime / 60_000)} min"
    return " ".join(f"{name}={value}" for name, value in fields.items()) or "ok"


def sized(data):
    return struct.pack(">i", len(data)) + data


def request(api, version, **body):
    return lambda exchange: exchange.request(api, version, body)


def send(data):
    """Of the response, the correlation id and the error code are compared."""
    return lambda exchange: exchange.send(data, shown=6)


def token(data):
    return lambda exchange: exchange.token(data)


def pause(seconds):
    return lambda _: time.sleep(seconds)


def handshake(mechanism, version=2):
    def step(exchange):
        exchange.version = version
        exchange.request("SaslHandshake", 0 if version is None else 1, {"Mechanism": mechanism})

    return step


def plain(user="alice", secret=None, version=2):
    return [handshake("PLAIN", version), token(f"\0{user}\0{secret or password(user)}")]


def scram(user="alice", secret=None, version=2, bits=256, header="n,,", extensions="", final="c={binding},r={nonce}", proof=",p={}"):
    def step(exchange):
        digest, first = f"sha{bits}", f"n={user},r=nonce{extensions}"
        if not (challenge := exchange.token(header + first).decode()):
            return

        nonce, salt, iterations = (part[2:] for part in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, (secret or password(user)).encode(), base64.b64decode(salt), int(iterations))
        last = final.format(binding=base64.b64encode(header.encode()).decode(), nonce=nonce)
        signed, key = f"{first},{challenge},{last}".encode(), hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, key).digest(), signed, digest)
        verifier = exchange.token(last + proof.format(base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()))
        assert verifier in (b"", b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest)))

    return [handshake(f"SCRAM-SHA-{bits}", version), step]


def bearer(message="n,,\1auth=Bearer {}\1\1", version=2, reply="\1", **claims):
    """The broker refuses a token with a challenge, to which the client must reply."""
    def step(exchange):
        if exchange.token(message.format(exchange.issuer.token(**claims))):
            exchange.token(reply.format(exchange.issuer.token()))

    return [handshake("OAUTHBEARER", version), step]
