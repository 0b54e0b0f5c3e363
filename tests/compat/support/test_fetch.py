"""The tests' own fetching works on a new machine: from several processes, after an interruption, and without the programs.

A server that the tests start is ready only when it has answered a request.
"""
import concurrent.futures
import contextlib
import os
import pathlib
import socket
import subprocess
import sys

import pytest
from fetch import Missing, fetched
from readiness import probe_http, wait_until_ready

pytestmark = pytest.mark.kafka

# Handles one request for each argument: resets the connection, or responds with that status. Prints each argument that it uses.
SCRIPTED_SERVER = r"""
import socket, struct, sys
listener = socket.socket(fileno=0)
for response in sys.argv[1:]:
    with listener.accept()[0] as connection:
        connection.recv(4096)
        print(response, flush=True)
        if response == "reset":
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        else:
            connection.sendall(f"HTTP/1.0 {response}\r\n\r\n".encode())
sys.exit(3)
"""


def append(text):
    return [sys.executable, "-c", f"open('log', 'a').write({text!r})"]


def test_concurrent_callers_get_one_whole_fetch(tmp_path):
    def log(_):
        return (fetched("peer", lambda _: [append("begun "), append("ended")], tmp_path) / "log").read_text()

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert list(pool.map(log, range(4))) == ["begun ended"] * 4


@pytest.mark.parametrize("command, reason", [([sys.executable, "-c", "exit('no network')"], "no network"), (["absent"], "no absent")])
def test_a_failed_fetch_starts_again(tmp_path, command, reason):
    with pytest.raises(Missing, match=reason):
        fetched("peer", lambda _: [append("first"), command], tmp_path)
    assert (fetched("peer", lambda _: [append("second")], tmp_path) / "log").read_text() == "second"


def test_without_java_its_tests_are_skipped_and_named(tmp_path):
    variables = {**os.environ, "PATH": str(tmp_path), "CI": "", "ANDIRON_CACHE": f"{tmp_path}/cache", "ANDIRON_SKIPPED": f"{tmp_path}/skipped"}
    tests = pathlib.Path(__file__).parents[1] / "security/test_acls.py"
    subprocess.run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-k", "offered_version", tests], env=variables, check=True)
    assert (tmp_path / "skipped").read_text() == "   1 no java: Apache Kafka cannot be run (test_acls)\n"
    assert not (tmp_path / "cache").exists()


@contextlib.contextmanager
def scripted_server(*responses):
    """Yields the process and its probe. The port accepts connections from the start."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        process = subprocess.Popen([sys.executable, "-S", "-c", SCRIPTED_SERVER, *responses], stdin=listener, stdout=subprocess.PIPE, text=True)
    with process:
        try:
            yield process, lambda: probe_http(port, "GET", "/")
        finally:
            process.kill()


def test_a_server_that_resets_connections_is_not_ready_until_it_answers():
    with scripted_server("reset", "reset", "503", "200", "unused") as (process, probe):
        wait_until_ready(process, probe)
        process.kill()
        assert process.stdout.read().split() == ["reset", "reset", "503", "200"]


def test_the_wait_fails_when_the_server_ends():
    with scripted_server("reset") as (process, probe), pytest.raises(RuntimeError, match="ended with exit code 3"):
        wait_until_ready(process, probe)


def test_the_last_error_is_named_at_the_deadline():
    with scripted_server("503", "unused") as (process, probe), pytest.raises(RuntimeError, match="not ready after 0 s.*status 503"):
        wait_until_ready(process, probe, seconds=0)
