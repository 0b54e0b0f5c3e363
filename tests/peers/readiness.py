"""Waits until a server has answered a request, and has a probe for each protocol.

An open port is not enough: a server may accept connections and then reset them, or answer that it is starting.
"""
from __future__ import annotations

import contextlib
import http.client
import io
import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

LOOPBACK = "127.0.0.1"
POLL_SECONDS = 0.05
RESPONSE_SECONDS_MAX = 30


class NotReady(Exception):
    """The server's response is incomplete, or is not that of a running server."""


def wait_until_ready(process: subprocess.Popen[Any], probe: Callable[[], object], seconds: float = 180) -> None:
    """Calls `probe` until it returns. Only `NotReady` and connection errors are retried."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            probe()
            return
        except (NotReady, OSError, http.client.HTTPException) as error:
            if process.poll() is not None:
                raise RuntimeError(f"the server ended with exit code {process.returncode} before it was ready") from error
            if time.monotonic() >= deadline:
                raise RuntimeError(f"the server was not ready after {seconds} s; last error: {error!r}") from error
        time.sleep(POLL_SECONDS)


@contextlib.contextmanager
def send(port: int, request: bytes, tls: ssl.SSLContext | None = None) -> Iterator[io.BufferedIOBase]:
    """Sends a request on a new connection, and yields the stream of the response."""
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(socket.create_connection((LOOPBACK, port), RESPONSE_SECONDS_MAX))
        if tls:
            connection = stack.enter_context(tls.wrap_socket(connection, server_hostname=LOOPBACK))
        connection.sendall(request)
        yield stack.enter_context(connection.makefile("rb"))


def read_exactly(stream: io.BufferedIOBase, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise NotReady("the server closed the connection")
    return data


def probe_http(port: int, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes | None = None) -> None:
    """Expects the status 200."""
    with contextlib.closing(http.client.HTTPConnection(LOOPBACK, port, timeout=RESPONSE_SECONDS_MAX)) as connection:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        content = response.read()
    if response.status != 200:
        raise NotReady(f"{method} {target} has the status {response.status}: {content[:500]!r}")


def probe_line(port: int, request: bytes, prefix: bytes = b"") -> None:
    """Expects a line that begins with `prefix`."""
    with send(port, request) as response:
        line = response.readline()
    if not (line.startswith(prefix) and line.endswith(b"\n")):
        raise NotReady(f"unexpected response {line!r} to {request!r}")


def probe_kafka(port: int, tls: ssl.SSLContext | None = None) -> None:
    """Sends ApiVersions v0, which brokers and controllers answer before a SASL login."""
    api_key, version, correlation_id, client_id = 18, 0, 1, b"readiness"
    header = struct.pack(">hhih", api_key, version, correlation_id, len(client_id)) + client_id
    with send(port, struct.pack(">i", len(header)) + header, tls) as response:
        size = int.from_bytes(read_exactly(response, 4), "big")
        frame = read_exactly(response, size)
    no_error = 0
    if not frame.startswith(struct.pack(">ih", correlation_id, no_error)):
        raise NotReady(f"unexpected response {frame[:6]!r} to ApiVersions")


def probe_grpc(port: int) -> None:
    """Sends an HTTP/2 PING (RFC 9113), which creates no Spark session."""
    settings, ping, ack = 4, 6, 1
    # Length, type, flags and stream.
    header = struct.Struct(">xHBBI")
    request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + header.pack(0, settings, 0, 0) + header.pack(8, ping, 0, 0) + bytes(8)
    with send(port, request) as response:
        while True:
            size, kind, flags, _ = header.unpack(read_exactly(response, header.size))
            read_exactly(response, size)
            if (kind, flags) == (ping, ack):
                return


def probe_postgresql(port: int, user: str, database: str) -> None:
    """Sends a StartupMessage and no password. As for `pg_isready`, any response but `cannot_connect_now` means ready."""
    parameters = f"user\0{user}\0database\0{database}\0\0".encode()
    major, minor = 3, 0
    with send(port, struct.pack(">ihh", 8 + len(parameters), major, minor) + parameters) as response:
        kind, size = struct.unpack(">ci", read_exactly(response, 5))
        fields = read_exactly(response, size - 4).split(b"\0")
    if kind == b"E" and b"C57P03" in fields:
        raise NotReady(b" ".join(fields).decode())


def probe_mysql(port: int) -> None:
    """Reads the handshake packet, with which the server begins."""
    with send(port, b"") as response:
        header = read_exactly(response, 4)
        packet = read_exactly(response, int.from_bytes(header[:3], "little"))
    protocol_version = b"\x0a"
    if not packet.startswith(protocol_version):
        raise NotReady(f"unexpected handshake packet {packet!r}")


def probe_cassandra(port: int) -> None:
    """Sends OPTIONS in version 4 of the native protocol, which needs no login."""
    version, options, supported = 4, 5, 6
    # Version, flags, stream, opcode and length.
    header = struct.Struct(">BBhBi")
    with send(port, header.pack(version, 0, 0, options, 0)) as response:
        *_, opcode, size = header.unpack(read_exactly(response, header.size))
        body = read_exactly(response, size)
    if opcode != supported:
        raise NotReady(f"unexpected response {body!r} to OPTIONS")
