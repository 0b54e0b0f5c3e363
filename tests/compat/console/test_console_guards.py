"""The console gives no more than Kafka's listeners and the registry: for passwords, SQL, queries and schemas."""
import base64
import json
import uuid

import pytest
from confluent_kafka import Producer
from console_api import Api, column, logged_in
from console_records import fill, register
from monitoring import LISTENERS, get, new_url, on_all_addresses
from namespaces import only_loopback
from nodes import wait_for
from secured import AUTHORIZER, Broker, jaas, password, sasl_settings, scram_login
from secured_settings import login as registry_login
from server import free_port

pytestmark = pytest.mark.kafka

NAMED = "andiron.console.listener.name"
OWN = password("node")
REQUIRED = {"ssl.client.auth": "required"}
USERS = {"sasl.enabled.mechanisms": "PLAIN",
         "plain.sasl.jaas.config": jaas("PLAIN", username="node", password=OWN, user_node=OWN, user_alice=password("alice"))}
LISTENER_KINDS = {"PLAINTEXT": {}, "SSL": {}, "SSL+": REQUIRED, "SASL_PLAINTEXT": USERS, "SASL_SSL": USERS, "SASL_SSL+": {**USERS, **REQUIRED}}


def record(name, field):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": "long"}]}


def framed(schema_id):
    return b"\0" + schema_id.to_bytes(4, "big") + b"\2"


# The listener between brokers, those of clients (`+` requires certificates), further settings, and whether the console is served: on loopback,
# behind a proxy without TLS, and on all addresses by HTTP and by HTTPS.
@pytest.mark.parametrize(("inner", "clients", "settings", "served"), [
    ("SASL_PLAINTEXT", ["SASL_PLAINTEXT"], {}, "yyyy"),
    ("SASL_SSL+", ["SASL_PLAINTEXT"], {}, "yyyy"),
    ("SASL_PLAINTEXT", ["SASL_SSL"], {}, "ynny"),
    ("SASL_PLAINTEXT", ["SASL_SSL+"], {}, "ynnn"),
    ("SASL_PLAINTEXT", ["SASL_SSL+"], {"andiron.http.ssl.client.auth": "required"}, "ynny"),
    ("SASL_PLAINTEXT", ["SASL_SSL+"], {NAMED: "INNER"}, "ynnn"),
    ("SASL_PLAINTEXT", ["SSL+"], {}, "ynnn"),
    ("PLAINTEXT", ["SASL_PLAINTEXT", "SASL_SSL"], {}, "ynny"),
    ("PLAINTEXT", ["SASL_PLAINTEXT", "SASL_SSL"], {NAMED: "CLIENT0"}, "yyyy"),
    ("PLAINTEXT", ["SSL+"], {}, "nnnn"),
    ("PLAINTEXT", ["SSL+"], {NAMED: "INNER"}, "yynn"),
    ("PLAINTEXT", ["SSL"], {}, "yynn"),
])
def test_the_console_is_protected_like_the_listeners_of_clients(binary, tmp_path, inner, clients, settings, served):
    with only_loopback(), Broker(binary, tmp_path) as broker:
        local, plain, secure = new_url(), new_url(), f"https://127.0.0.1:{free_port()}"
        stores = {f"andiron.http.{key}": value for key, value in {**broker.certificate.keystore(), **broker.ca.truststore()}.items()}
        broker.node.properties.update({
            **stores, **settings, LISTENERS: f"{local},{on_all_addresses(f'{plain},{secure}')}", "inter.broker.listener.name": "INNER",
            "listeners": f"CONTROLLER://{broker.node.controller}", "sasl.mechanism.inter.broker.protocol": "PLAIN"})
        for name, kind in {"INNER": inner, **{f"CLIENT{number}": kind for number, kind in enumerate(clients)}}.items():
            broker.listen(name, kind.rstrip("+"), LISTENER_KINDS[kind])
        broker.node.format()
        broker.node.start()
        wait_for("the start", lambda: get(f"{local}/readyz")[0] == 200)

        apis = Api(local), Api(local), Api(plain), Api(secure, broker.ca.context(broker.certificate))
        apis[1].opener.addheaders = [("Forwarded", 'for=192.0.2.1;proto="http"') if clients[1:] else ("X-Forwarded-Proto", "http")]
        assert "".join("n" if api.get("session") == "not_served" else "y" for api in apis) == served
        for api in (api for api, is_served in zip(apis, served, strict=True) if is_served == "y" and "SASL" in inner):
            assert {api.post("login", user="node", password=text) for text in (OWN, "wrong")} == {"forbidden"}
            assert api.post("login", user="alice", password=password("alice"))["user"] == "alice"


def start(broker, settings):
    """alice may use the topic `mine`, and write to `inbox`. bob is a super user, and so is every client of the listener between brokers."""
    broker.url, broker.registry = new_url(), new_url()
    broker.node.properties.update({**AUTHORIZER, "super.users": "User:ANONYMOUS;User:bob", LISTENERS: broker.url, **settings,
                                   "schema.registry.listeners": broker.registry, "spark.connect.grpc.binding.port": (port := free_port())})
    broker.remote = f"sc://127.0.0.1:{port}"
    broker.listen("USERS", "SASL_PLAINTEXT", sasl_settings())
    broker.start()
    for operation, topic in ("All", "mine"), ("Write", "inbox"):
        broker.tool("kafka-acls", "--add", "--allow-principal=User:alice", f"--operation={operation}", f"--topic={topic}")
    fill(broker.bootstrap, "payroll", ['{"salary": 1}'])


@pytest.fixture(scope="module")
def broker(binary, tmp_path_factory):
    with Broker(binary, tmp_path_factory.mktemp("guards")) as broker:
        start(broker, {})
        own, foreign = (register(broker.registry, f"{topic}-value", record(*names)) for topic, names in
                        (("mine", ("Order", "id")), ("inbox", ("Secret", "salary"))))
        guid = uuid.UUID(json.loads(get(f"{broker.registry}/schemas/ids/{foreign}")[1])["guid"])
        fill(broker.bootstrap, "mine", [framed(own), framed(foreign)], key=framed(foreign))
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        producer.produce("mine", b"\2", timestamp=2000, headers={"__value_schema_id": b"\1" + guid.bytes})
        assert producer.flush(60) == 0
        fill(broker.bootstrap, "inbox", [])
        yield broker


def test_a_record_shows_no_schema_of_a_subject_that_is_refused(broker):
    alice, bob = logged_in(broker.url, "alice"), logged_in(broker.url, "bob")
    records = alice.read_all(topic="mine", from_="oldest")
    assert column(column(records, "value"), "format") == ["avro", "binary", "binary"] and json.loads(records[0]["value"]["text"]) == {"id": 1}
    assert base64.b64decode(records[1]["value"]["base64"]) == framed(2) and "no subject that the user may see" in records[1]["value"]["error"]
    assert "salary" not in json.dumps([records, alice.get("records/export", topic="mine")])
    assert alice.get("records", topic="mine", search="salary")["records"] == []
    assert len(bob.get("records", topic="mine", search="salary", in_="value")["records"]) == 2


def test_a_producer_learns_nothing_of_a_schema_that_it_may_not_see(broker):
    def produce(user, value):
        return logged_in(broker.url, user).post("records", topic="inbox", value=value, valueFormat="registry")

    assert (produce("alice", "{}"), produce("bob", "{}"), produce("alice", '{"salary": 1}')["offset"]) == ("forbidden", "invalid", "0")


def error_of(api, statement):
    request = {"data": json.dumps({"sql": statement}).encode(), "headers": {"Content-Type": "application/json", "Cookie": api.cookie}}
    return get(f"{api.url}/api/v1/sql", **request)[1]


def test_sql_reads_only_the_topics_of_its_user(broker, tmp_path):
    alice, bob = logged_in(broker.url, "alice"), logged_in(broker.url, "bob")
    alice.cookie = alice.headers["set-cookie"].split(";")[0]
    (tmp_path / "file").write_text("salary")
    for statement in (f"CREATE TABLE copy USING delta LOCATION '{tmp_path}/copy' AS SELECT salary FROM kafka.payroll",
                      "CREATE GLOBAL TEMPORARY VIEW shared AS SELECT 'salary'", "CREATE VIEW stored AS SELECT 'salary'"):
        assert isinstance(bob.post("sql", sql=statement), dict)

    allowed = {"WITH own AS (SELECT * FROM kafka.MINE WITH (mode = 'PERMISSIVE')) SELECT id FROM own ORDER BY offset": ["1", None, None],
               "SELECT count(*) FROM range(2)": ["2"], "SELECT from_json('{\"a\": 1}', 'a INT').a": ["1"]}
    assert {statement: column(alice.post("sql", sql=statement)["rows"], 0) for statement in allowed} == allowed
    login = {"bootstrap.servers": broker.addresses["USERS"], "security.protocol": "SASL_PLAINTEXT", **scram_login("alice")}
    own_login = ", ".join(f"'kafka.{key}' = '{value}'" for key, value in login.items())
    assert alice.post("sql", sql=f"SELECT count(*) FROM kafka.mine WITH ({own_login})")["rows"] == [["3"]]
    assert column(alice.post("sql", sql="SHOW TABLES IN kafka")["rows"], 1) == ["mine"]
    assert alice.post("sql", sql="DESCRIBE kafka.mine")["rows"][0][0] == "id"
    assert "does not know the schema id 2" in error_of(alice, "SELECT * FROM kafka.mine WHERE offset = 1")

    registry = f"map('schema.registry.url', '{broker.registry}', 'schema.registry.subject', 'inbox-value')"
    tables = ["kafka.payroll", "kafka.PAYROLL", "kafka.inbox", "kafka._schemas", "spark_catalog.kafka.payroll", "copy", "stored",
              "global_temp.shared", f"text.`{tmp_path}/file`", f"delta.`{tmp_path}/copy`", f"kafka.`{tmp_path}/file`"]
    options = ["valueSubject = 'inbox-value'", "subscribe = 'payroll'", f"'kafka.bootstrap.servers' = '{broker.node.controller}'",
               f"'kafka.ssl.keystore.location' = '{tmp_path}/file'"]
    refused = [
        *(f"{start} {table}" for table in tables for start in ("SELECT * FROM", "DESCRIBE")),
        *(f"SELECT * FROM kafka.mine WITH ({one})" for one in options),
        f"SELECT * FROM kafka.payroll WITH ('kafka.bootstrap.servers' = '{broker.bootstrap}')",
        "SELECT (SELECT max(salary) FROM kafka.payroll)", "WITH kafka AS (SELECT 1) SELECT * FROM kafka.payroll",
        "WITH payroll AS (SELECT 1) SELECT * FROM kafka.payroll", "EXPLAIN SELECT * FROM kafka.payroll",
        f"SELECT from_avro(X'00', '', {registry})", f"SELECT from_json('', '', {registry})",
        f"SELECT from_protobuf(X'00', 'M', '{tmp_path}/file')", "SHOW TABLES", "SHOW CREATE TABLE copy", "SET", "DROP TABLE copy",
        "RESET spark.andiron.restriction.confined", "CREATE TABLE new USING delta AS SELECT 1 n", "INSERT INTO copy VALUES (1)"]
    assert {statement: response for statement in refused if (response := alice.post("sql", sql=statement)) != "forbidden"} == {}


def test_a_user_sees_the_queries_of_its_topics_without_their_texts(broker):
    from pyspark.sql import SparkSession

    spark, runs = SparkSession.builder.remote(broker.remote).create(), {}
    for topic in "mine", "payroll":
        rows = spark.readStream.format("kafka").load(**{"kafka.bootstrap.servers": broker.bootstrap}, subscribe=topic, startingOffsets="earliest")
        runs[topic] = rows.selectExpr("raise_error('salary')").writeStream.queryName(topic).format("noop").start().runId
    alice, bob = logged_in(broker.url, "alice"), logged_in(broker.url, "bob")
    wait_for("the errors", lambda: ["salary" in str(error) for error in column(bob.get("queries")["queries"], "error")] == [True, True])

    shown = [alice.get("queries"), alice.get("query", runId=runs["mine"]), alice.get("graph"), alice.get("dead-letters")]
    assert column(shown[0]["queries"], "name", "state") == [("mine", "failed")] and shown[1]["plan"] is None
    assert "salary" not in json.dumps(shown) and "payroll" not in json.dumps(shown)
    assert (alice.get("query", runId=runs["payroll"]), alice.post("query/stop", runId=runs["mine"])) == ("not_found", "spark_forbidden")
    spark.stop()


def test_a_token_opens_no_topic_and_the_users_of_the_registry_count(binary, tmp_path):
    with Broker(binary, tmp_path) as broker:
        login = dict(pair.split("=", 1) for pair in registry_login(tmp_path, users="alice: another,developer\n"))
        start(broker, {**login, "spark.connect.authenticate.token": "token"})
        headers = {"Content-Type": "application/json", "Authorization": "Basic " + base64.b64encode(b"alice:another").decode()}
        assert get(f"{broker.registry}/subjects/mine-value/versions", data=json.dumps({"schema": '"long"'}).encode(), headers=headers)[0] == 200
        fill(broker.bootstrap, "mine", [framed(1)])

        alice = logged_in(broker.url, "alice")
        assert alice.post("login/spark", token="token")["spark"] == "allowed"
        assert (alice.post("sql", sql="SELECT * FROM kafka.payroll"), alice.post("sql", sql="SHOW TABLES")["rows"]) == ("forbidden", [])

        assert (alice.get("subject", subject="mine-value"), alice.read_all(topic="mine")[0]["value"]["format"]) == ("forbidden", "binary")
        (tmp_path / "passwords").write_text(f"alice: {password('alice')},developer\n")
        wait_for("the new password", lambda: alice.read_all(topic="mine")[0]["value"]["format"] == "avro")
