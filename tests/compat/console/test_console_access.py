"""Who may use the console, route by route: logins, ACLs, the rights of Spark Connect, the read-only switch, Host and Origin."""
import json
import pathlib
import re
import subprocess

import busy_groups as busy
import pytest
from console_api import Api, column, logged_in
from console_records import ORDER, fill, register
from monitoring import LISTENERS, commit, get, new_url, on_all_addresses, with_http
from nodes import wait_for
from secured import AUTHORIZER, Broker, SecuredCluster, password, sasl_settings
from server import free_port

pytestmark = pytest.mark.kafka

ROOT = pathlib.Path(__file__).parents[3]
TOPIC, GROUP, SUBJECT, RUN = {"topic": "secret.dlq"}, {"group": "secret"}, {"subject": "secret.dlq-value"}, {"runId": "none"}
OPEN = {"GET session": {}, "POST login": {}, "POST logout": {}}
LISTS = {f"GET {name}": {} for name in ("overview", "topics", "groups", "subjects", "dead-letters", "graph")}
READS = {"GET broker": {"id": 1}, "GET topic": TOPIC, "GET records": TOPIC, "GET records/export": TOPIC, "GET dead-letters/reasons": TOPIC,
         "GET group": GROUP, "GET subject": SUBJECT, "GET subject/diff": {**SUBJECT, "from": 1, "to": 1},
         "POST subject/check": {**SUBJECT, "schema": '"int"'}, "POST dead-letters/replay": TOPIC}
WRITES = {"POST records": TOPIC, "POST group/reset": {**GROUP, "to": "latest", "execute": True}, "POST group/delete": GROUP,
          "POST topics": {"topic": "new"}}
JOB = {"job": "none"}
JOB_WRITES = {"POST job/stop": JOB, "POST job/start": JOB, "POST job/remove": JOB, "POST job/rewind": {**JOB, "to": 0, "execute": True}}
JOBS = {"GET jobs": {}, "GET job": JOB, "GET job/definition": JOB, "GET job/log": JOB, "GET job/rewind": {**JOB, "id": "none"}, **JOB_WRITES}
SPARK_WRITES = {"POST query/stop": RUN, "POST sql": {"sql": "SELECT 1"}, **JOB_WRITES}
SPARK = {"GET queries": {}, "GET query": RUN, **SPARK_WRITES, **JOBS}
GUARDED = {**LISTS, **READS, **WRITES, **SPARK, "POST login/spark": {"token": "the token"}}


def responses(api, routes):
    return [getattr(api, route.split()[0].lower())(route.split()[1], **parameters) for route, parameters in routes.items()]


def outcomes(api, routes):
    return {response if isinstance(response, str) else "ok" for response in responses(api, routes)}


def add_secrets(bootstrap, registry):
    fill(bootstrap, TOPIC["topic"], ["secret"])
    commit(bootstrap, GROUP["group"], TOPIC["topic"], 0)
    register(registry, SUBJECT["subject"], ORDER)


@pytest.fixture(scope="module")
def broker(binary, tmp_path_factory):
    """alice may do everything and bob nothing. The console is on loopback at `local`, and on all addresses at `url`."""
    local, url, registry = new_url(), new_url(), new_url()
    settings = {**AUTHORIZER, **busy.SETTINGS, "super.users": "User:ANONYMOUS;User:alice", LISTENERS: f"{local},{on_all_addresses(url)}",
                "schema.registry.listeners": registry, "spark.connect.grpc.binding.port": 0, "offsets.topic.num.partitions": 1}
    with Broker(binary, tmp_path_factory.mktemp("console"), settings=settings) as broker:
        broker.listen("USERS", "SASL_PLAINTEXT", sasl_settings())
        broker.local, broker.url = local, url
        add_secrets(broker.start().bootstrap, registry)
        yield broker


def test_every_route_is_tested_here_and_documented():
    for file, pattern in ("crates/console/src/api.rs", r'\("(GET|POST)", "(.+?)"\)'), ("docs/reference/console-api.md", r"`(GET|POST) /(.+?)`"):
        assert set(map(" ".join, re.findall(pattern, (ROOT / file).read_text()))) == {*OPEN, *GUARDED}


def test_a_broker_with_users_needs_a_login_also_on_loopback(broker):
    for api in Api(broker.local), Api(broker.url):
        for user, wrong in ("alice", password("bob")), ("nobody", "x"), ("alice", ""), ("bob\0alice", password("alice")):
            assert api.post("login", user=user, password=wrong) == "login_failed"
        assert outcomes(api, GUARDED) == {"login_required"} and api.get("session")["loginRequired"]

    api = logged_in(broker.url, "alice")
    cookie, *attributes = api.headers["set-cookie"].split("; ")
    assert {"HttpOnly", "SameSite=Strict"} <= set(attributes) and outcomes(api, {**LISTS, **READS}) == {"ok"}
    assert password("alice") not in json.dumps(api.get("broker", id=1)) + broker.node.output()
    assert api.post("logout")["user"] is None and api.send("topics", headers={"Cookie": cookie}) == "login_required"


def test_a_user_without_rights_sees_and_does_nothing(broker):
    api = logged_in(broker.url, "bob")
    assert (outcomes(api, {**READS, **WRITES}), outcomes(api, SPARK), outcomes(api, LISTS)) == ({"forbidden"}, {"spark_forbidden"}, {"ok"})
    assert "secret" not in json.dumps(responses(api, LISTS))
    assert column([api.get("overview")], "topics", "bytes", "controller") == [(0, None, None)]
    assert (api.get("topic", topic="missing"), api.post("login/spark", token="")) == ("forbidden", "login_failed")


def test_acls_and_passwords_count_at_once(broker):
    def set_password(text):
        broker.tool("kafka-configs", "--alter", "--user=carol", f"--add-config=SCRAM-SHA-512=[password={text}]")

    def allow(*options):
        broker.tool("kafka-acls", "--add", "--allow-principal=User:carol", *options)

    set_password(password("carol"))
    allow("--operation=Describe", "--group=secret")
    api = logged_in(broker.url, "carol")
    assert api.get("group", **GROUP)["offsets"] == []

    allow("--operation=Describe", "--topic=secret.dlq")
    allow("--operation=Read", "--topic=secret.dlq", "--allow-host=127.0.0.2")
    assert (api.get("topic", **TOPIC)["settings"], api.get("records", **TOPIC), api.get("subjects")) == (None, "forbidden", {"subjects": []})
    assert column(api.post("group/reset", **GROUP, to="latest")["offsets"], "target") == ["1"]

    allow("--operation=Read", "--topic=secret.dlq", "--allow-host=127.0.0.1")
    assert len(api.read_all(**TOPIC)) == len(api.get("subjects")["subjects"]) == 1 and outcomes(api, WRITES) == {"forbidden"}
    set_password("another")
    assert (api.get("subjects"), api.get("session")["user"]) == ("login_required", None)


def test_members_and_records_in_flight_need_rights_on_the_group_and_the_topic(binary, broker, tmp_path):
    def allow(*options):
        broker.tool("kafka-acls", "--add", "--allow-principal=User:dave", "--operation=Describe", *options)

    def shown():
        """`andiron status` shows what the broker has sent, whereas the console filters it again."""
        words = ["status", "--json", "--command-config", client, "--bootstrap-server", broker.addresses["USERS"]]
        status = json.loads(subprocess.check_output([binary, *words]))
        return column(api.get("groups")["groups"], "id", "membersHidden", "topics", "inFlight"), column(status["shareGroups"], "inFlight")

    broker.tool("kafka-configs", "--alter", "--user=dave", f"--add-config=SCRAM-SHA-512=[password={password('dave')}]")
    api, client = logged_in(broker.url, "dave"), tmp_path / "client.properties"
    client.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config="
                      f'org.apache.kafka.common.security.scram.ScramLoginModule required username=dave password="{password("dave")}";')
    with busy.busy_groups(broker.bootstrap):
        assert shown() == ([], [])
        allow(f"--group={busy.SHARE}", f"--group={busy.STREAMS}")
        assert shown() == ([(busy.STREAMS, True, [], None), (busy.SHARE, True, [], None)], [None])
        allow(f"--topic={busy.TOPIC}", f"--topic={busy.DEAD}")
        assert shown() == ([(busy.STREAMS, False, [busy.TOPIC], None), (busy.SHARE, False, [busy.TOPIC], "5")], [5])
        assert column(api.get("dead-letters")["topics"], "name", "groups") == [(busy.DEAD, [])]


@pytest.mark.spark
def test_queries_need_the_token_or_else_loopback(broker, start):
    assert [logged_in(url, "alice").get("queries") for url in (broker.local, broker.url)] == [{"queries": []}, "spark_forbidden"]

    api = Api(new_url())
    start(overrides=[f"{LISTENERS}={api.url}", "spark.connect.authenticate.token=the token"])
    assert (api.post("login/spark", token="wrong"), api.get("session")["spark"]) == ("login_failed", "token_required")
    assert outcomes(api, SPARK) == {"spark_forbidden"} and "the token" not in json.dumps(api.get("broker", id=1))
    assert api.post("login/spark", token="the token")["spark"] == "allowed" and api.post("sql", sql="SELECT 1")["rows"] == [["1"]]


@pytest.mark.spark
def test_jobs_need_a_super_user_on_loopback_and_a_node_that_runs_them(broker, new_cluster):
    def access(api):
        return api.get("session")["jobs"], outcomes(api, JOBS)

    assert access(logged_in(broker.local, "alice")) == ("allowed", {"ok", "not_found", "conflict"})
    assert access(logged_in(broker.url, "alice")) == access(logged_in(broker.local, "bob")) == ("forbidden", {"spark_forbidden"})
    for state, settings in ("off", {"andiron.jobs.enable": "false", "spark.connect.grpc.binding.port": 0}), ("absent", {}):
        api = Api(new_url())
        new_cluster(roles=["broker,controller"], settings={LISTENERS: api.url, **settings}).start()
        wait_for("the console", lambda url=api.url: get(f"{url}/readyz")[0] == 200)
        assert access(api) == (state, {"spark_forbidden"}) and api.get("graph")["jobsError"] is None


def test_a_read_only_console_changes_nothing(start):
    api = Api(new_url())
    server = start(overrides=[f"{LISTENERS}={api.url}", "andiron.console.read.only=true", "offsets.topic.num.partitions=1"])
    add_secrets(server.bootstrap, server.registry)
    assert (outcomes(api, {**WRITES, **SPARK_WRITES}), outcomes(api, {**LISTS, **READS})) == ({"read_only"}, {"ok"})
    assert column(api.post("group/reset", **GROUP, to="latest")["offsets"], "committed", "target") == [("0", "1")]
    assert api.post("dead-letters/replay", **TOPIC, execute=True) == "read_only"


def test_without_users_only_loopback_and_own_pages_are_served(start):
    local, url = new_url(), new_url()
    start(overrides=[f"{LISTENERS}={local},{on_all_addresses(url)}", "andiron.http.allowed.hosts=console.test"])
    assert outcomes(Api(url), {**OPEN, **GUARDED}) == {"not_served"}
    assert get(f"{url}/metrics", headers={"Host": "other.test"})[0] == 200

    for headers in {"Host": "other.test"}, {"Origin": "http://other.test"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"}:
        assert {get(f"{local}/api/v1/{path}", method=method, headers=headers)[0] for method, path in map(str.split, {**OPEN, **GUARDED})} == {403}
    assert [get(f"{local}/api/v1/topics", headers=headers)[0] for headers in ({"Origin": local}, {"Host": "console.test"})] == [200, 200]


def test_settings_turn_it_off_or_name_its_listener(start):
    with pytest.raises(RuntimeError, match="CONTROLLER names no listener of this broker"):
        start(overrides=["andiron.console.listener.name=CONTROLLER"])
    url = new_url()
    start(overrides=[f"{LISTENERS}={url}", "andiron.console.enable=false"])
    assert [get(url + path)[0] for path in ("/", "/api/v1/topics", "/readyz")] == [404, 404, 200]


def test_a_listener_of_certificates_has_no_console(binary, tmp_path):
    url = new_url()
    with Broker(binary, tmp_path, settings={LISTENERS: url, "andiron.console.listener.name": "mutual"}) as broker:
        broker.listen("MUTUAL", "SSL", {"ssl.client.auth": "required"})
        broker.start()
        assert Api(url).get("topics") == "not_served"


@pytest.mark.wide
def test_a_secured_cluster_is_reached_as_the_user_and_shown_without_a_broker(new_cluster):
    cluster = new_cluster(SecuredCluster)
    plain, url, lax = with_http(cluster)[0], f"https://127.0.0.1:{free_port()}", f"https://127.0.0.1:{free_port()}"
    stores = {f"andiron.http.{key}": value for key, value in {**cluster.ca.issue("CN=console").keystore(), **cluster.ca.truststore()}.items()}
    cluster.nodes[1].properties.update({**stores, LISTENERS: on_all_addresses(f"{plain},{url}"), "andiron.http.ssl.client.auth": "required"})
    cluster.nodes[2].properties.update({**stores, LISTENERS: on_all_addresses(lax)})
    cluster.start().create("orders", 3)
    context = cluster.ca.context(cluster.client_certificate)
    assert Api(plain).get("session") == Api(lax, context).get("session") == "not_served"

    api = logged_in(url, "app", context)
    assert "Secure" in api.headers["set-cookie"] and api.get("broker", id=2) == "forbidden"
    assert [api.post("records", topic="orders", partition=number)["offset"] for number in range(3)] == ["0"] * 3
    assert column(api.read_all(topic="orders"), "partition") == [2, 1, 0]

    cluster.nodes[3].kill()
    wait_for("the failover", lambda: ("orders", 3, "3") in column(api.get("topics")["topics"], "name", "underReplicated", "records"))
    assert len(api.read_all(topic="orders")) == 3

    # Without a quorum nothing fences the second broker.
    cluster.nodes[2].kill()
    topic = api.get("topic", topic="orders")
    assert len(topic["partitions"]) == 3 and "could not be established" in topic["groupsError"]
