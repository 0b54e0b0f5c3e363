"""Cassandra, MongoDB and OpenSearch on loopback, each with a client; and Apache Spark with their connectors.

MongoDB comes from conda-forge, the others from Maven. A server that is started again keeps its port and its data.
"""

import json
import pathlib
import subprocess
import urllib.error
import urllib.request
from collections.abc import Sequence
from typing import Any, Optional

import java_17
from fetch import conda_package
from peers import HERE, ApacheSpark, Server, jars
from readiness import NotReady, probe_cassandra, probe_http, wait_until_ready
from server import free_port

MONGODB_VERSION = "8.3.7"
CERTIFICATES = HERE.parents[1] / "crates/wire/security/testdata/stores"
# Starts faster; benchmarks leave it out.
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


class Database(Server):
    """`format` is the name of its connector."""

    format: str

    def __init__(self, folder: pathlib.Path, jvm: Sequence[str] = QUICK_JVM) -> None:
        self.folder, self.port, self.jvm = folder, free_port(), jvm
        folder.mkdir(parents=True, exist_ok=True)

    def run(self, *command: object) -> None:
        with open(self.folder / "server.log", "a") as log:
            self.process = subprocess.Popen([str(word) for word in command], stdout=log, stderr=subprocess.STDOUT, cwd=self.folder)
        wait_until_ready(self.process, self.probe, 300)

    def probe(self) -> None:
        raise NotImplementedError

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        """All three have synced what they acknowledged."""
        if self.process:
            self.kill()

    def options(self, table: str) -> dict[str, str]:
        """The options of a write to a table, collection or index."""
        raise NotImplementedError

    def rows(self, table: str) -> list[dict[str, Any]]:
        raise NotImplementedError

    def __enter__(self) -> Any:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


class Cassandra(Database):
    """Has the keyspace `test`. The port takes connections with and without TLS."""

    format = "org.apache.spark.sql.cassandra"
    authenticator = "PasswordAuthenticator"
    session: Any = None

    def start(self) -> None:
        storage = free_port()
        settings = {
            "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner", "endpoint_snitch": "SimpleSnitch", "num_tokens": 4,
            "commitlog_sync": "batch", "auto_snapshot": False, "materialized_views_enabled": True, "authenticator": self.authenticator,
            "listen_address": "127.0.0.1", "rpc_address": "127.0.0.1", "storage_port": storage, "native_transport_port": self.port,
            **{f"{kind}request_timeout": "60s" for kind in ["", "read_", "range_", "write_", "counter_write_"]},
            "seed_provider": [{"class_name": "org.apache.cassandra.locator.SimpleSeedProvider", "parameters": [{"seeds": f"127.0.0.1:{storage}"}]}],
            "client_encryption_options": {
                "enabled": True, "optional": True, "keystore": str(CERTIFICATES / "broker.pem"), "truststore": str(CERTIFICATES / "ca.pem"),
                "ssl_context_factory": {"class_name": "org.apache.cassandra.security.PEMBasedSslContextFactory"}}}
        if not (config := self.folder / "cassandra.yaml").exists():
            config.write_text(json.dumps(settings))
        (self.folder / "logback.xml").write_text(
            '<configuration><appender name="C" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%p %m%n</pattern></encoder>'
            '</appender><root level="INFO"><appender-ref ref="C"/></root></configuration>')
        properties = {"config": config.as_uri(), "storagedir": self.folder, "skip_wait_for_gossip_to_settle": 0, "ring_delay_ms": 100,
                      "superuser_setup_delay_ms": 0, "auth_bcrypt_gensalt_log2_rounds": 4}
        opened = ["java.io", "java.lang", "java.lang.reflect", "java.nio", "java.util", "java.util.concurrent", "java.util.concurrent.atomic",
                  "jdk.internal.misc", "jdk.internal.ref", "sun.nio.ch"]
        folder = jars("cassandra") / "jars"
        self.run(java_17.program(), "-Xmx1g", *self.jvm, f"-javaagent:{next(folder.glob('jamm-*'))}", "-Dcassandra-foreground=yes",
                 "-Dlogback.configurationFile=logback.xml", *(f"-Dcassandra.{name}={value}" for name, value in properties.items()),
                 *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in opened),
                 "-cp", f"{folder}/*", "org.apache.cassandra.service.CassandraDaemon")
        self.cql("CREATE KEYSPACE IF NOT EXISTS test WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")

    def probe(self) -> None:
        """Opens the session. The first user is created after the port has opened."""
        from cassandra.auth import PlainTextAuthProvider
        from cassandra.cluster import Cluster, NoHostAvailable

        # A failed attempt of the driver costs much more.
        probe_cassandra(self.port)
        login = PlainTextAuthProvider("cassandra", "cassandra")
        try:
            self.session = Cluster(["127.0.0.1"], self.port, auth_provider=login, protocol_version=4, schema_metadata_enabled=False).connect()
        except NoHostAvailable as error:
            raise NotReady(error) from error

    def stop(self) -> None:
        if self.session:
            self.session.cluster.shutdown()
        super().stop()

    def cql(self, statement: str) -> list[Any]:
        return list(self.session.execute(statement, timeout=120))

    def options(self, table: str) -> dict[str, str]:
        settings = {"connection.host": "127.0.0.1", "connection.port": str(self.port), "auth.username": "cassandra", "auth.password": "cassandra"}
        return {"keyspace": "test", "table": table, **{f"spark.cassandra.{name}": value for name, value in settings.items()}}

    def rows(self, table: str) -> list[dict[str, Any]]:
        return [json.loads(row[0]) for row in self.cql(f'SELECT JSON * FROM test."{table}"')]


class MongoDb(Database):
    """`arguments` are further ones of mongod."""

    format = "mongodb"
    client: Any = None

    def __init__(self, folder: pathlib.Path, arguments: Sequence[object] = ()) -> None:
        super().__init__(folder)
        self.arguments, self.uri = arguments, f"mongodb://127.0.0.1:{self.port}"

    def start(self) -> None:
        import pymongo

        program = conda_package("mongodb", MONGODB_VERSION) / "bin/mongod"
        self.client = pymongo.MongoClient(self.uri, directConnection=True)
        self.run(program, "--bind_ip", "127.0.0.1", "--port", self.port, "--nounixsocket",
                 "--dbpath", self.folder, "--wiredTigerCacheSizeGB", 0.5, "--setParameter", "diagnosticDataCollectionEnabled=false", *self.arguments)

    def probe(self) -> None:
        """`ping` needs neither a login nor an initiated replica set."""
        import pymongo

        try:
            with pymongo.timeout(2):
                self.client.admin.command("ping")
        except pymongo.errors.PyMongoError as error:
            raise NotReady(error) from error

    def stop(self) -> None:
        if self.client:
            self.client.close()
        super().stop()

    def options(self, table: str) -> dict[str, str]:
        return {"connection.uri": f"{self.uri}/?journal=true&serverSelectionTimeoutMS=5000", "database": "test", "collection": table}

    def rows(self, table: str) -> list[dict[str, Any]]:
        return list(self.client.test[table].find())


class OpenSearch(Database):
    """Reports the version of Elasticsearch that it was forked from, so that the original connector accepts it."""

    format = "es"

    def start(self) -> None:
        settings = {
            "path.home": self.folder, "network.host": "127.0.0.1", "http.port": self.port, "transport.port": free_port(),
            "discovery.type": "single-node", "cluster.routing.allocation.disk.threshold_enabled": "false",
            "indices.breaker.total.use_real_memory": "false", "compatibility.override_main_response_version": "true"}
        self.run(java_17.program(), "-Xmx1g", *self.jvm, "-cp", f"{jars('opensearch') / 'jars'}/*", HERE / "OpenSearchNode.java",
                 *(f"{name}={value}" for name, value in settings.items()))

    def probe(self) -> None:
        """The status is 408 until all primary shards are assigned."""
        probe_http(self.port, "GET", "/_cluster/health?wait_for_status=yellow&timeout=10s")

    def request(self, method: str, path: str, body: Optional[object] = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}/{path}", data, {"Content-Type": "application/json"}, method=method)
        try:
            return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120))
        except urllib.error.HTTPError as response:
            return json.load(response)

    def options(self, table: str) -> dict[str, str]:
        return {"es.nodes": "127.0.0.1", "es.port": str(self.port), "es.nodes.wan.only": "true", "es.resource": table}

    def hits(self, index: str) -> list[Any]:
        """The documents as of the last refresh, with their metadata."""
        hits, page = [], self.request("GET", f"{index}/_search?scroll=1m&size=10000&version=true&ignore_unavailable=true")
        while page["hits"]["hits"]:
            hits += page["hits"]["hits"]
            page = self.request("POST", "_search/scroll", {"scroll": "1m", "scroll_id": page["_scroll_id"]})
        self.request("DELETE", "_search/scroll/_all")
        return hits

    def rows(self, table: str) -> list[dict[str, Any]]:
        return [hit["_source"] for hit in self.hits(table)]


def spark_with_connectors(folder: pathlib.Path, overrides: Optional[dict[str, str]] = None) -> Any:
    """Apache Spark 3.5, not yet started. Maven resolves only one version of MongoDB's connector in a project, so 3.0 has its own."""
    extra = [jar for name in ["spark-nosql", "spark-mongo-3"] for jar in sorted((jars(name) / "jars").glob("*.jar"))]
    return ApacheSpark(folder, extra_jars=extra, overrides=overrides)
