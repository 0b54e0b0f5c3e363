"""Proxies on loopback: one that watches or cuts TCP connections, and one that puts TLS before an HTTP port."""
from __future__ import annotations

import contextlib
import http.server
import io
import pathlib
import socket
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterable, Iterator

# Takes the client's stream and the server's, and returns the bytes to send to the server and those to send to the client.
Relay = Callable[[io.BufferedIOBase, io.BufferedIOBase], tuple[Iterable[bytes], Iterable[bytes]]]
# Takes the method, target, headers and body of a request, and returns the status, headers and body of its response.
Answer = Callable[[str, str, dict[str, str], bytes], tuple[int, list[tuple[str, str]], bytes]]


def chunks(stream: io.BufferedIOBase) -> Iterator[bytes]:
    while data := stream.read1(65536):
        yield data


def frames(stream: io.BufferedIOBase) -> Iterator[bytes]:
    """Yields Kafka's frames, each with its size."""
    while size := stream.read(4):
        yield size + stream.read(int.from_bytes(size, "big"))


def kafka_requests(stream: io.BufferedIOBase, api_keys: list[int]) -> Iterator[bytes]:
    """Appends the API key of each request to `api_keys` before it yields the request."""
    for frame in frames(stream):
        api_keys.append(int.from_bytes(frame[4:6], "big"))
        yield frame


def send_and_shut_down(pieces: Iterable[bytes], connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        for piece in pieces:
            connection.sendall(piece)
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class TcpServer(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128


@contextlib.contextmanager
def serving(server: socketserver.TCPServer) -> Iterator[int]:
    with server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def tcp_proxy(address: str, relay: Relay) -> contextlib.AbstractContextManager[int]:
    """Yields a port that leads to `address`. `relay` is called for each connection, which is closed when either of its results ends."""
    host, port = address.rsplit(":", 1)

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server, server.makefile("rb") as stream:
                requests, responses = relay(self.rfile, stream)
                sender = threading.Thread(target=send_and_shut_down, args=[requests, server], daemon=True)
                sender.start()
                send_and_shut_down(responses, self.request)
                sender.join()

    return serving(TcpServer(("127.0.0.1", 0), Handler))


def https_proxy(certificate: pathlib.Path, answer: Answer) -> contextlib.AbstractContextManager[int]:
    """Yields a port with TLS. `answer` gets the names of headers in lower case, and forwards a request with `stores.exchange`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            given = {name.lower(): value for name, value in self.headers.items()}
            status, headers, body = answer(self.command, self.path, given, self.rfile.read(int(given.get("content-length", 0))))
            self.send_response_only(status)
            for name, value in headers:
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_PUT = do_DELETE = do_GET

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    server = TcpServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    return serving(server)
