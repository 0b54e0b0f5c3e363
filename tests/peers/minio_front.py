"""A proxy that rejects what Amazon S3 would, by s3_rules.py, and forwards the other requests to MinIO unchanged.

MinIO itself applies the rules that depend on what a bucket holds. As a program this takes: PORT MINIO_PORT ACCESS_KEY SECRET_KEY.
"""
import contextlib
import http.client
import select
import shutil
import sys
import threading
from collections.abc import Iterable

from s3_http import Request
from s3_rules import StrictService

PIECE_BYTES = 1 << 20


class ForwardedRequest(Request):
    """Each connection of a client has one connection to MinIO."""

    server: "Front"

    def handle(self) -> None:
        self.upstream = http.client.HTTPConnection("127.0.0.1", self.server.minio_port)
        with contextlib.closing(self.upstream):
            super().handle()

    def handle_parsed(self) -> None:
        self.raw_body()
        if rejection := self.server.rejection(self):
            self.respond(rejection)
        else:
            self.handle_accepted()

    def handle_accepted(self) -> None:
        self.relay(self.forward(self.headers.items()))

    def forward(self, headers: Iterable[tuple[str, str]]) -> http.client.HTTPResponse:
        self.drop_closed_upstream()
        self.upstream.putrequest(self.command, self.path, skip_host=True, skip_accept_encoding=True)
        for name, value in headers:
            self.upstream.putheader(name, value)
        # MinIO may answer and close before it has read a large body.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self.upstream.endheaders(self.raw_body(), encode_chunked="Transfer-Encoding" in self.headers)
        return self.upstream.getresponse()

    def drop_closed_upstream(self) -> None:
        """MinIO closes an idle connection, which makes it readable. The next request then opens another."""
        if self.upstream.sock:
            poll = select.poll()
            poll.register(self.upstream.sock, select.POLLIN)
            if poll.poll(0):
                self.upstream.close()

    def relay(self, response: http.client.HTTPResponse) -> None:
        """Passes a body of known length on in pieces."""
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)

        if response.length is None:
            body = response.read()
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        else:
            self.end_headers()
            shutil.copyfileobj(response, self.wfile, PIECE_BYTES)
            # The client must notice a body that MinIO has cut.
            self.close_connection |= response.length > 0


class Front(StrictService):
    def __init__(self, minio_port: int, keys_by_id: dict[str, str], handler: type[Request] = ForwardedRequest, port: int = 0) -> None:
        super().__init__(keys_by_id, handler, port)
        self.minio_port = minio_port


def main() -> None:
    """Serves until standard input is closed, and so never outlives the test."""
    port, minio_port, access_key, secret_key = sys.argv[1:]
    front = Front(int(minio_port), {access_key: secret_key}, port=int(port))
    threading.Thread(target=front.serve_forever, args=(None,), daemon=True).start()
    sys.stdin.read()


if __name__ == "__main__":
    main()
