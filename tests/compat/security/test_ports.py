"""Every route of every port, in five setups and for four users. ports.txt has what each must give."""
import base64
import contextlib
import http.client
import json
import pathlib
import re
import socket
import ssl
import struct
import urllib.parse

import grpc
import pytest
import stores
from certificates import Authority
from confluent_kafka import Consumer, Producer, TopicPartition
from iceberg_rest import write_empty_table
from nodes import wait_for
from proxies import https_proxy
from pyspark.sql import SparkSession
from secured import AUTHORIZER, Broker, jaas, password, prefixed
from secured_settings import login as registry_login
from server import free_port

pytestmark = pytest.mark.kafka

CRATES = pathlib.Path(__file__).parents[3] / "crates"
HEADER, *ROWS = (re.split(r"\s{2,}", line) for line in pathlib.Path(__file__).with_name("ports.txt").read_text().splitlines() if line[:1].isalpha())
SETUPS = HEADER[2:]
USERS = None, "bob", "alice", "admin"
TOKEN, SCHEMA = "the-token", json.dumps({"type": "record", "name": "Pay", "fields": [{"name": "salary", "type": "string"}]})
TOPIC, GROUP, SUBJECT, JOB = {"topic": "payroll"}, {"group": "payroll"}, {"subject": "payroll-value"}, {"job": "none"}
PARAMETERS = {
    "GET broker": {"id": 1}, "GET topic": TOPIC, "GET records": TOPIC, "GET records/export": TOPIC, "POST records": TOPIC,
    "GET dead-letters/reasons": TOPIC, "GET group": GROUP, "POST group/reset": {**GROUP, "to": "earliest", "execute": True},
    "POST group/delete": {"group": "payroll-old"}, "GET subject": SUBJECT, "GET subject/diff": {**SUBJECT, "from": 1, "to": 1},
    "POST subject/check": {**SUBJECT, "schema": SCHEMA}, "POST query/stop": {"runId": "none"},
    "POST topics": TOPIC, "POST dead-letters/replay": {"topic": "payroll.dlq"}, "POST job/rewind": {**JOB, "to": 0},
    "GET job/rewind": {**JOB, "id": "none"},
    **dict.fromkeys(["GET job", "GET job/definition", "GET job/log", "POST job/stop", "POST job/start", "POST job/remove"], JOB)}
PACKAGES = {"SparkConnectService": "spark.connect", "StreamingQueries": "andiron.queries.v1"}


def sign(is_refused, text=""):
    """An error may repeat the topic's name from the request, but has nothing of its schema or records."""
    if is_refused:
        assert "salary" not in text
        return "-"
    return "+" if "payroll" in text or "salary" in text else "."


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


class Setup(Broker):
    """
    open   no protection
    tls    certificates on every port, ACLs, and a token for Spark Connect
    sasl   passwords on every listener and for the registry, ACLs, and a token
    inner  passwords and ACLs for Kafka's clients; the listener between brokers is PLAINTEXT, and the other ports are open
    proxy  the same with TLS for Kafka's clients, and a proxy before the HTTP port
    """

    def __init__(self, binary, folder, name):
        super().__init__(binary, folder, settings={"offsets.topic.num.partitions": 1, "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/"})
        self.name, self.cookies, self.workers_ca = name, {}, Authority(folder / "workers", "CN=Workers")
        self.certificates = {user: self.ca.issue(f"CN={user}") for user in USERS[1:]}
        own = {"tls": "SSL", "sasl": "SASL_PLAINTEXT"}.get(name, "PLAINTEXT")
        of_clients = {"open": "PLAINTEXT", "tls": "SSL", "proxy": "SASL_SSL"}.get(name, "SASL_PLAINTEXT")
        self.protocols = {"clients": of_clients, "brokers": own, "controller": own}
        self.ports = {port: free_port() for port in (*self.protocols, "monitoring", "registry", "connect", "worker")}
        self.has_token, scheme = name in ("tls", "sasl"), "https" if name == "tls" else "http"
        self.node.properties.update({
            "listeners": ",".join(f"{port.upper()}://127.0.0.1:{self.ports[port]}" for port in ("brokers", "clients", "controller")),
            "listener.security.protocol.map": ",".join(f"{port.upper()}:{protocol}" for port, protocol in self.protocols.items()),
            "inter.broker.listener.name": "BROKERS", "controller.quorum.voters": f"1@127.0.0.1:{self.ports['controller']}",
            "andiron.http.listeners": f"{scheme}://127.0.0.1:{self.ports['monitoring']}",
            "schema.registry.listeners": f"{scheme}://127.0.0.1:{self.ports['registry']}", "spark.connect.grpc.binding.port": self.ports["connect"],
            "andiron.iceberg.warehouse": self.folder / "iceberg",
            "andiron.worker.listener": f"127.0.0.1:{self.ports['worker']}", **({} if name == "open" else self.protection())})
        self.node.bootstrap, self.client = f"127.0.0.1:{self.ports['clients']}", self.librdkafka()
        self.http_port = self.ports["monitoring"]

    def protection(self):
        def stores(prefix, authority):
            return {prefix + key: value for key, value in {**authority.issue("CN=node").keystore(), **authority.truststore()}.items()}

        def plain(port, *users):
            module = jaas("PLAIN", username="node", password=password("node"), **{f"user_{user}": password(user) for user in users})
            return prefixed(port, {"plain.sasl.jaas.config": module})

        settings = {**AUTHORIZER, **stores("andiron.worker.", self.workers_ca), "super.users": "User:admin;User:node;User:ANONYMOUS",
                    "sasl.enabled.mechanisms": "PLAIN", **{f"sasl.mechanism.{to}.protocol": "PLAIN" for to in ("inter.broker", "controller")},
                    **plain("clients", *USERS[1:]), **plain("brokers", "node"), **plain("controller", "node")}
        if self.has_token:
            settings["spark.connect.authenticate.token"] = TOKEN
        if self.name == "tls":
            settings |= {**stores("andiron.http.", self.ca), **stores("schema.registry.", self.ca), "ssl.client.auth": "required",
                         "andiron.http.ssl.client.auth": "required", "schema.registry.ssl.client.authentication": "REQUIRED"}
        if self.name == "sasl":
            users = "".join(f"{user}: {password(user)},{'guest' if user == 'bob' else 'developer'}\n" for user in USERS[1:])
            settings |= dict(pair.split("=", 1) for pair in registry_login(self.folder, users=users))
        return settings

    def librdkafka(self):
        admin = self.certificates["admin"]
        return {"security.protocol": self.protocols["clients"], "sasl.mechanism": "PLAIN", "ssl.ca.location": str(self.ca.file),
                "sasl.username": "admin", "sasl.password": password("admin"),
                "ssl.certificate.location": str(admin.file), "ssl.key.location": str(admin.key_file)}

    def java(self, user):
        """The properties of the user's Kafka client."""
        return {"security.protocol": self.protocols["clients"], "sasl.mechanism": "PLAIN", **self.ca.truststore(),
                **self.certificates[user].keystore(), "sasl.jaas.config": jaas("PLAIN", username=user, password=password(user))}

    def fill(self, resources):
        """Starts the node with a topic, its schema, a group and a query. Only alice has ACLs for them."""
        self.format_options, self.tool_options = [], ["--command-config", self.folder / "admin.properties"]
        (self.folder / "admin.properties").write_text("".join(f"{key}={value}\n" for key, value in self.java("admin").items()))
        self.start()
        for namespace in "kafka", "payroll":
            write_empty_table(self.folder / "iceberg" / namespace / "payroll", "salary")
        for topic in "payroll", "payroll.dlq":
            self.tool("kafka-topics", "--create", f"--topic={topic}")
        if self.name != "open":
            self.tool("kafka-acls", "--add", "--allow-principal=User:alice", "--topic=payroll", "--group=payroll", "--resource-pattern-type=prefixed")
        self.http("registry", "admin", "POST", "/subjects/payroll-value/versions", {"schema": SCHEMA})
        self.guid = json.loads(self.http("registry", "admin", "GET", "/schemas/ids/1")[1])["guid"]
        producer = Producer({**self.client, "bootstrap.servers": self.bootstrap, "log_level": 0})
        producer.produce("payroll", b"\0\0\0\0\1\x0csalary")
        assert producer.flush(60) == 0
        with contextlib.closing(Consumer({**self.client, "bootstrap.servers": self.bootstrap, "group.id": "payroll", "log_level": 0})) as consumer:
            wait_for("the commit", lambda: consumer.commit(offsets=[TopicPartition("payroll", 0, 0)], asynchronous=False))

        spark = SparkSession.builder.remote(f"sc://127.0.0.1:{self.ports['connect']}/;authorization=Bearer%20{TOKEN}").create()
        resources.callback(spark.stop)
        options = {f"kafka.{key}": value for key, value in {**self.java("admin"), "bootstrap.servers": self.bootstrap}.items()}
        query = spark.readStream.format("kafka").load(subscribe="payroll", **options).writeStream.format("noop").start()
        self.run_id, self.channel = query.runId, resources.enter_context(grpc.insecure_channel(f"127.0.0.1:{self.ports['connect']}"))
        query.processAllAvailable()

    def add_proxy(self, resources):
        def forward(method, target, headers, body):
            added = {"x-forwarded-for": "192.0.2.1", "x-forwarded-proto": "https"}
            return stores.exchange(self.ports["monitoring"], method, target, headers | added, body)

        self.http_port = resources.enter_context(https_proxy(self.certificate.pem, forward))

    def connection(self, port, context):
        plain = socket.create_connection(("127.0.0.1", port), 60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return context.wrap_socket(plain, server_hostname="localhost") if context else plain

    def context(self, user):
        return self.ca.context(self.certificates.get(user))

    def http(self, port, user, method, path, body=None):
        """The status, which is 401 if the handshake fails, and the text."""
        is_https = self.name == "tls" or (self.name, port) == ("proxy", "monitoring")
        headers = {"Content-Type": "application/json", "Cookie": self.cookies.get(user, "")}
        if user:
            headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:{password(user)}".encode()).decode()
        client = http.client.HTTPConnection("127.0.0.1", self.http_port if port == "monitoring" else self.ports[port])
        try:
            with self.connection(client.port, self.context(user) if is_https else None) as client.sock:
                client.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
                response = client.getresponse()
                self.cookies[user] = response.getheader("Set-Cookie", headers["Cookie"]).split(";")[0]
                return response.status, response.read().decode(errors="replace")
        except (ssl.SSLError, ConnectionError):
            return 401, ""

    def page(self, port, user, method, path, body=None):
        status, text = self.http(port, user, method, path, body)
        assert status < 500, (path, text)
        if status != 200:
            text = text.replace("payroll", "")
        return sign(status in (401, 403), text)

    def console(self, user, route):
        route, _, statement = route.partition(": ")
        (method, path), login = route.split(), {}
        if self.name == "sasl" and user:
            login = {f"kafka.{key}": value for key, value in self.java(user).items() if key.startswith("sasl.")}
            login |= {"kafka.security.protocol": "SASL_PLAINTEXT", "kafka.bootstrap.servers": self.bootstrap,
                      "schema.registry.url": f"http://127.0.0.1:{self.ports['registry']}", "basic.auth.user.info": f"{user}:{password(user)}"}
        options = f" WITH ({', '.join(f'{key!r} = {value!r}' for key, value in login.items())})" if login else ""
        parameters = {
            **PARAMETERS, "POST login": {"user": user or "nobody", "password": password(user or "nobody")}, "GET query": {"runId": self.run_id},
            "POST login/spark": {"token": TOKEN if user in USERS[2:] else "wrong"},
            "POST sql": {"sql": statement.format(options=options, segment=self.node.log_dir / "payroll-0" / f"{0:020}.log")}}.get(route, {})
        if method == "GET":
            return self.page("monitoring", user, method, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        return self.page("monitoring", user, method, f"/api/v1/{path}", parameters)

    def iceberg(self, user, route):
        method, path, *name = route.replace(":", "").split()
        body = "grant_type=client_credentials" if method == "POST" else None
        return self.page("monitoring", user, method, "/v1/" + path.format(name="".join(name), table="payroll"), body)

    def kafka(self, port, user):
        def call(api, version, body):
            request = struct.pack(">hhih", api, version, 0, -1) + body
            connection.sendall(struct.pack(">i", len(request)) + request)
            return responses.read(struct.unpack(">i", responses.read(4))[0])[4:]

        protocol = self.protocols[port]
        context = self.context(user) if "SSL" in protocol else None
        try:
            with self.connection(self.ports[port], context) as connection, connection.makefile("rb") as responses:
                if "SASL" in protocol and user:
                    token = f"\0{user}\0{password(user)}".encode()
                    call(17, 1, string("PLAIN"))
                    call(36, 0, struct.pack(">i", len(token)) + token)
                response = call(32, 1, struct.pack(">ib", 1, 2) + string("payroll") + struct.pack(">ib", -1, 0))
        except (ssl.SSLError, ConnectionError, struct.error):
            return sign(True)
        error = struct.unpack_from(">h", response, 8)[0]
        assert error in (0, 29)
        return sign(error, response.decode(errors="replace"))

    def connect(self, user, method):
        metadata = user and [("authorization", f"Bearer {TOKEN if user in USERS[2:] else 'wrong'}")]
        call = self.channel.unary_stream(f"/{PACKAGES[method.split('/')[0]]}.{method}")
        try:
            return sign(False, str(list(call(b"", metadata=metadata, timeout=60))))
        except grpc.RpcError as error:
            assert error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
            return sign(error.code() == grpc.StatusCode.UNAUTHENTICATED, error.details())

    def worker(self, user):
        certificate = self.workers_ca.issue("CN=driver") if user == "admin" else self.certificates.get(user)
        try:
            with self.connection(self.ports["worker"], None if self.name == "open" else self.workers_ca.context(certificate)) as connection:
                connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
                return sign(not connection.recv(1))
        except (ssl.SSLError, ConnectionError):
            return sign(True)

    def ask(self, port, route, user):
        if port in self.protocols:
            return self.kafka(port, user)
        if port in ("monitoring", "registry"):
            return self.page(port, user, "GET", route.format(**SUBJECT, version=1, number=1, guid=self.guid, name="."))
        return self.worker(user) if port == "worker" else getattr(self, port)(user, route)

    def listening_ports(self):
        process = pathlib.Path(f"/proc/{self.node.process.pid}")
        sockets = set()
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                sockets.add(descriptor.readlink().name)
        rows = [line.split() for table in process.glob("net/tcp*") for line in table.read_text().splitlines()[1:]]
        return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def test_every_route_has_a_line():
    def found(file, pattern):
        return re.findall(pattern, (CRATES / file).read_text(), re.MULTILINE)

    def path(segments):
        return "/" + "/".join(part.strip('"') if part[0] == '"' else f"{{{part}}}" for part in segments.split(", ") if part)

    grpc_method = r'^ +"([A-Z]\w+)" =>'
    iceberg_service = "spark/connectors/iceberg-metadata/src/catalogs/service.rs"
    routes = {
        "console": map(" ".join, found("console/src/api.rs", r'\("([A-Z]+)", "(.+?)"\)')),
        "monitoring": ["/", *found("server/src/monitoring.rs", r'"(/\w+)" =>')],
        "iceberg": [*(f"POST {route}" for route in found("server/src/iceberg.rs", r'== "/v1/(.+?)"')),
                    *(f"GET {path(route)[1:]}" for route in found(iceberg_service, r'^ +\[(".*)\] =>'))],
        "registry": map(path, found("schema/registry/src/rest/path.rs", r"^ +\[(.*)\] =>")),
        "connect": [*(f"SparkConnectService/{name}" for name in found("spark/service/connect/src/service.rs", grpc_method)),
                    *(f"StreamingQueries/{name}" for name in found("spark/service/connect/src/queries.rs", grpc_method))]}
    listed = {(port, route.partition(": ")[0]) for port, route, *_ in ROWS if port in routes}
    assert listed == {(port, route) for port in routes for route in routes[port]}


@pytest.mark.parametrize("name", SETUPS)
def test_each_user_gets_what_the_table_says(binary, tmp_path, name):
    with Setup(binary, tmp_path, name) as setup, contextlib.ExitStack() as resources:
        setup.fill(resources)
        if name == "proxy":
            setup.add_proxy(resources)
        expected = {(port, route): cells[SETUPS.index(name)] for port, route, *cells in ROWS}
        seen = {(port, route): "".join(setup.ask(port, route, user) for user in USERS) for port, route in expected}
        assert {line: f"{seen[line]} for {expected[line]}" for line in expected if seen[line] != expected[line]} == {}
        assert setup.listening_ports() == {setup.ports["monitoring" if port in ("console", "iceberg") else port] for port, _ in expected}
