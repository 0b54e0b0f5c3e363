"""Bodies that are too large, on every HTTP port."""
import socket
import urllib.parse

import pytest
from monitoring import LISTENERS, get, new_url
from secured_settings import login, sasl_listener
from server import Andiron

pytestmark = pytest.mark.kafka

JSON = "Content-Type: application/json"
ALICE = "Authorization: Basic YWxpY2U6YWxpY2Utc2VjcmV0"
CONTINUE = "Expect: 100-continue"
# The registry answers as Confluent's does for a schema that is too large.
TOO_LARGE = {"login": 413, "page": 413, "metrics": 413, "registry": 422}


@pytest.fixture(scope="module")
def urls(binary, tmp_path_factory):
    folder, url = tmp_path_factory.mktemp("bodies"), new_url()
    server = Andiron(binary, folder, overrides=[f"{LISTENERS}={url}", *sasl_listener(0), *login(folder)]).start()
    yield {"login": f"{url}/api/v1/login", "page": f"{url}/", "metrics": f"{url}/metrics", "registry": f"{server.registry}/subjects/a/versions"}
    server.stop()


def first_status(url, *headers, body=b""):
    """Sends no more than `body`, and leaves the connection open."""
    url = urllib.parse.urlsplit(url)
    with socket.create_connection((url.hostname, url.port), 20) as connection:
        connection.sendall("\r\n".join([f"POST {url.path} HTTP/1.1", "Host: localhost", JSON, *headers, "", ""]).encode() + body)
        return int(connection.recv(1000).split()[1])


def test_an_announced_body_is_refused_by_its_head(urls):
    for headers in [], [CONTINUE], [CONTINUE, ALICE]:
        assert {name: first_status(url, "Content-Length: 1000000000", *headers) for name, url in urls.items()} == TOO_LARGE


def test_only_a_body_that_will_be_read_is_asked_for(urls):
    asked = [(urls["login"],), (urls["registry"], ALICE), (urls["registry"],), (urls["metrics"],)]
    assert [first_status(*request, "Content-Length: 10", CONTINUE) for request in asked] == [100, 100, 401, 405]


def test_a_chunked_body_is_refused_at_the_limit(urls):
    chunk = b"900000\r\n" + b" " * 0x900000
    assert [first_status(urls[name], "Transfer-Encoding: chunked", ALICE, body=chunk) for name in ("login", "registry")] == [413, 422]


def test_a_client_that_sends_the_whole_body_gets_the_refusal(urls):
    assert {name: get(url, data=b" " * 20_000_000)[0] for name, url in urls.items()} == TOO_LARGE
    assert get(urls["registry"], data=b" " * 8_000_000)[0] == 401
