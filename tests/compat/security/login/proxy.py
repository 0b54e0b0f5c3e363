"""A TCP proxy that shows which requests clients send on each connection."""
import contextlib
import socket
import socketserver
import struct
import threading

from differential.wire import read_number

from .exchange import sized


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        keys = []
        self.server.api_keys.append(keys)
        with contextlib.suppress(OSError, struct.error), socket.create_connection(self.server.target.split(":")) as broker:
            threading.Thread(target=self.copy_responses, args=[broker], daemon=True).start()
            while request := self.rfile.read(read_number(self.rfile, ">i")):
                keys.append(int.from_bytes(request[:2], "big"))
                broker.sendall(sized(request))

    def copy_responses(self, broker):
        with contextlib.suppress(OSError):
            while data := broker.recv(65536):
                self.request.sendall(data)
            self.request.shutdown(socket.SHUT_RDWR)


class Proxy(socketserver.ThreadingTCPServer):
    """Serves until `shutdown`. `api_keys` has a list for each connection."""

    daemon_threads = True

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.address, self.api_keys = target, f"127.0.0.1:{self.server_address[1]}", []
        threading.Thread(target=self.serve_forever, daemon=True).start()
