"""The connector `es`. The cases marked `wide` start an OpenSearch; the others use a scripted server for what that one never does."""

import base64
import http.server
import json
import socket
import ssl
import threading

import pytest
from nosql_checks import PASSWORD, check_counts, check_flights, differences, refusal, save, session, stream
from nosql_servers import CERTIFICATES, OpenSearch
from server import free_port

pytestmark = pytest.mark.spark
WRITTEN = {"index": {"status": 201}}
BUSY = {"index": {"status": 429, "error": {"type": "es_rejected_execution_exception", "reason": "the queue is full"}}}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with OpenSearch(tmp_path_factory.mktemp("opensearch")) as server:
        yield server


class Scripted(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(200)
        self.end_headers()

    def do_POST(self):
        self.server.requests.append((self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"])).decode()))
        status, body = self.server.responses.pop(0)
        if status is None:
            return
        self.send_response(status)
        self.send_header("Content-Length", len(json.dumps(body)))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def scripted():
    """An HTTPS server that records its `requests` and sends its `responses`. For the status None it closes the connection."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(CERTIFICATES / "broker.pem")
    with http.server.HTTPServer(("127.0.0.1", 0), Scripted) as server:
        server.socket, server.requests = context.wrap_socket(server.socket, server_side=True), []
        server.options = {
            "es.nodes": f"127.0.0.1:{free_port()},127.0.0.1:{server.server_port}", "es.resource": "ids/_doc", "es.net.ssl": "true",
            "es.net.ssl.truststore.location": f"file://{CERTIFICATES}/trust.jks", "es.net.http.auth.user": "ann", "es.net.http.auth.pass": PASSWORD,
            "es.batch.write.refresh": "no", "es.batch.write.retry.wait": "1ms"}
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


def test_only_rejected_entries_are_sent_again(spark, scripted):
    scripted.responses = [(503, {}), (200, {"items": [WRITTEN, BUSY]}), (200, {"items": [WRITTEN]})]
    save(spark.range(0, 2, 1, 1), "es", scripted.options | {"es.mapping.id": "id", "es.nodes.path.prefix": "/search"})
    first, second = (f'{{"index":{{"_index":"ids","_id":{id}}}}}\n{{"id":{id}}}\n' for id in range(2))
    assert [body for *_, body in scripted.requests] == [first + second, first + second, second]
    path, headers, _ = scripted.requests[0]
    assert path.startswith("/search/_bulk") and headers["Authorization"] == "Basic " + base64.b64encode(f"ann:{PASSWORD}".encode()).decode()


def test_a_silent_node_is_asked_only_once(spark, scripted):
    scripted.responses = [(200, {"items": [WRITTEN]})] * 8
    with socket.create_server(("127.0.0.1", 0)) as silent:
        nodes = f"127.0.0.1:{silent.getsockname()[1]},127.0.0.1:{scripted.server_port}"
        for _ in range(2):
            save(spark.range(0, 4, 1, 2), "es", scripted.options | {"es.nodes": nodes, "es.http.timeout": "5s", "es.batch.size.entries": "1"})
        assert not scripted.responses
        silent.setblocking(False)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()


def test_a_request_whose_connection_breaks_is_sent_again(spark, scripted):
    scripted.responses = [(None, None), (None, None), (200, {"items": [WRITTEN]})]
    assert "all Elasticsearch nodes failed" in refusal(save, spark.range(1), "es", scripted.options | {"es.http.retries": "0"})
    save(spark.range(1), "es", scripted.options)
    assert not scripted.responses


@pytest.mark.parametrize("responses, message", [
    ([(200, {"items": [BUSY]})] * 4, "the queue is full"),
    ([(401, {"error": {"type": "security_exception", "reason": "unable to authenticate"}})], "unable to authenticate"),
    ([(200, "a page of a proxy")], "a page of a proxy"),
])
def test_an_entry_that_is_not_confirmed_fails_the_write(spark, scripted, responses, message):
    scripted.responses = list(responses)
    assert message in refusal(save, spark.range(1), "es", scripted.options)
    assert not scripted.responses


@pytest.mark.parametrize("options, message", [
    ({}, "Connection refused"),
    ({"es.resource": "logs-*"}, "the name of one index"),
    ({"es.resource": "logs-{id"}, "the name of one index"),
    ({"es.update.script.inline": "ctx"}, "`es.update.script.inline`"),
    ({"es.batch.size.bytes": "large"}, "such as 1mb"),
    ({"es.net.http.header.Authorization": f"{PASSWORD}\n"}, "no valid HTTP header"),
])
def test_a_write_that_cannot_begin_says_why(spark, options, message):
    assert message in refusal(save, spark.range(1), "es", {"es.nodes": f"127.0.0.1:{free_port()}", "path": "ids"} | options)


def test_the_session_names_the_server(andiron, tmp_path):
    with session(andiron) as spark:
        spark.conf.set("spark.es.nodes", closed := f"127.0.0.1:{free_port()}")
        spark.conf.set("es.net.http.auth.pass", PASSWORD)
        assert PASSWORD not in str(spark.sql("SET").collect())
        rows = spark.readStream.format("rate-micro-batch").load(rowsPerBatch=1)
        assert closed in refusal(lambda: rows.writeStream.start("ids", "es", checkpointLocation=str(tmp_path / "append")).awaitTermination())
        for mode, message in {"complete": "only supported OutputModes", "update": "requires an id"}.items():
            assert message in refusal(stream, rows.groupBy("value").count(), "es", {"path": "ids"}, tmp_path / mode, mode)


@pytest.mark.wide
def test_documents_are_those_of_the_original(start, server):
    phrases = ["exists and contains data", "Could not write all entries", "requires an id", "cannot extract value", "Cannot find match",
               "auto-creation is disabled", "failed to parse field [amount]"]
    only_ours = ["{} array(null, struct(1))", "{'es.spark.dataframe.write.null': 'true'} array(null, struct(1))", "index -{t|yyyy.MM.dd}"]
    assert differences("es", start, server, phrases) == only_ours


@pytest.mark.wide
def test_an_overwrite_deletes_all_documents(spark, server):
    save(spark.range(2500), "es", server.options("many") | {"es.mapping.routing": "id", "es.batch.write.refresh": "false"}, "overwrite")
    save(spark.range(1), "es", server.options("many"), "overwrite")
    assert server.rows("many") == [{"id": 0}]


@pytest.mark.wide
def test_an_aggregation_keeps_its_documents_current(spark, tmp_path, server):
    check_counts(spark, tmp_path, server, {"es.mapping.id": "id"}, "update")


@pytest.mark.wide
def test_no_flight_is_lost(start, tmp_path, server):
    def block(value):
        return lambda: server.request("PUT", "flights/_settings", {"index.blocks.write": value})

    check_flights(start, tmp_path, server, {"es.mapping.id": "id"}, block(True), block(False), ["Connection refused", "cluster_block_exception"])
