"""The HTTP server of the S3 doubles. Tests also use it for mocks of other services."""
import email.utils
import http.server
import io
import sys
import threading
import time
import urllib.parse
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple, Self

NO_HEADERS: Mapping[str, str] = MappingProxyType({})


class Response(NamedTuple):
    status: int
    body: bytes = b""
    headers: Mapping[str, str] = NO_HEADERS


def read_chunks(stream: io.BufferedIOBase) -> tuple[bytes, dict[str, str]]:
    """The content and the trailers of HTTP's chunked coding, or of `aws-chunked`, which has the same form."""
    chunks = []
    while True:
        line = stream.readline()
        if not line:
            raise ConnectionError("the client has gone")
        size = int(line.partition(b";")[0], 16)
        if not size:
            break
        chunks.append(stream.read(size))
        stream.readline()

    trailers = {}
    while line := stream.readline().strip():
        name, _, value = line.decode().partition(":")
        trailers[name.lower()] = value.strip()
    return b"".join(chunks), trailers


class Request(http.server.BaseHTTPRequestHandler):
    """Has `command`, `path`, `headers`, `bucket`, `key` and `query`. The body is read when it is first asked for."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "Service"

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        self.bucket, _, self.key = urllib.parse.unquote(path).removeprefix("/").partition("/")
        self.query = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        self.received: bytes | None = None
        self.trailers: dict[str, str] = {}
        self.handle_parsed()

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def handle_parsed(self) -> None:
        self.respond(self.server.answer(self))

    def respond(self, response: Response | None) -> None:
        """None closes the connection."""
        if response is None:
            self.close_connection = True
            return
        self.raw_body()
        headers = {"Content-Type": "application/xml", "Content-Length": str(len(response.body)),
                   "Date": email.utils.formatdate(self.server.now(), usegmt=True), **response.headers}
        self.send_response_only(response.status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)

    def raw_body(self, bytes_per_second: int = 0) -> bytes:
        if self.received is None and "Transfer-Encoding" in self.headers:
            self.received, _ = read_chunks(self.rfile)
        if self.received is None:
            self.received = self.read_exactly(int(self.headers.get("Content-Length", 0)), bytes_per_second)
        return self.received

    def read_exactly(self, rest: int, bytes_per_second: int) -> bytes:
        pieces = []
        while rest:
            piece = self.rfile.read(min(rest, bytes_per_second // 10 or rest))
            if not piece:
                raise ConnectionError("the client has gone")
            pieces.append(piece)
            rest -= len(piece)
            if bytes_per_second:
                time.sleep(0.1)
        return b"".join(pieces)

    def is_aws_chunked(self) -> bool:
        """AWS's clients for Java and C++ send an upload in chunks, with signatures or with a checksum after the last one."""
        return self.headers.get("x-amz-content-sha256", "").startswith("STREAMING-")

    def body(self, bytes_per_second: int = 0) -> bytes:
        """The content, without the framing of `aws-chunked`. Sets `trailers`."""
        content = self.raw_body(bytes_per_second)
        if self.is_aws_chunked():
            content, self.trailers = read_chunks(io.BytesIO(content))
        return content


class Service(http.server.ThreadingHTTPServer):
    """Serves on loopback inside a `with` block. Its clock is `clock_offset` seconds ahead of the machine's."""

    request_queue_size = 1024
    answer: Callable[[Request], Response | None]

    def __init__(self, handler: type[Request] = Request, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.clock_offset: float = 0

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def now(self) -> float:
        return time.time() + self.clock_offset

    def handle_error(self, request: object, client_address: object) -> None:
        """A client that has gone is no error."""
        raised = sys.exc_info()[1]
        if not isinstance(raised, ConnectionError):
            print(f"{type(self).__name__} failed: {raised!r}", file=sys.stderr)
