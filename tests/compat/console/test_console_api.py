"""The console's API on a node without security."""
import base64
import contextlib
import csv
import io
import json
import urllib.error
import urllib.parse
import urllib.request

import pytest
from busy_groups import DEAD, OVERRIDES, SHARE, STREAMS, TOPIC, busy_groups
from confluent_kafka import Consumer, Producer
from console_api import Api, column
from console_records import ORDER, fill, register
from monitoring import LISTENERS, ODD_GROUP, commit, new_url
from nodes import wait_for
from server import Andiron, engine_pid

pytestmark = pytest.mark.kafka

BIG = 2**63 - 1


def numbers(records):
    return [int(record["timestamp"]) - 1000 for record in records]


@pytest.fixture(scope="module")
def andiron(binary, tmp_path_factory):
    url, folder = new_url(), tmp_path_factory.mktemp("console")
    settings = [f"{LISTENERS}={url}", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
                "group.initial.rebalance.delay.ms=0", "ssl.key.password=hunter2"]
    server = Andiron(binary, folder, cwd=folder, overrides=settings).start()
    try:
        server.url = url
        fill(server.bootstrap, "numbers", [f"Number {number}" for number in range(300)], 3, key="k", headers={"trace": "abc"})
        yield server
    finally:
        server.stop()
    assert "panicked" not in server.said()


@pytest.fixture
def api(andiron):
    return Api(andiron.url)


def test_the_start_prints_the_address_and_pages_start_no_engine(start):
    api = Api(new_url())
    server = start(overrides=[f"{LISTENERS}={api.url}"])
    with urllib.request.urlopen(api.url) as page:
        assert page.headers["content-type"].startswith("text/html") and page.headers["x-content-type-options"] == "nosniff"
        assert {"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"} <= set(page.headers["content-security-policy"].split("; "))

    assert api.get("graph") == {"nodes": [], "edges": [], "jobsError": None} and engine_pid(server.process.pid) is None
    assert [api.get("subjects"), api.get("group", group="g"), api.get("records", topic="t")] == [{"subjects": []}, "not_found", "not_found"]
    assert api.get("topics") == {"topics": []}
    server.stop()
    assert f"Console: {api.url}/\n" in server.process.stdout.readlines()


def test_topics_have_offsets_sizes_and_settings(andiron, api):
    size = sum(path.stat().st_size for path in andiron.log_dir.glob("numbers-*/*.log"))
    assert ("numbers", 3, "300", str(size)) in column(api.get("topics")["topics"], "name", "partitions", "records", "bytes")
    topic = api.get("topic", topic="numbers")
    assert column(topic["partitions"], "leader", "inSync", "start", "end") == [(1, [1], "0", "100")] * 3
    settings = column(topic["settings"], "name", "value", "source")
    assert {("retention.ms", "-1", "DYNAMIC_TOPIC_CONFIG"), ("flush.ms", str(BIG), "DEFAULT_CONFIG")} <= set(settings)
    assert ("ssl.key.password", None, True) in column(api.get("broker", id=1)["settings"], "name", "value", "sensitive")


def test_the_overview_measures_rates(andiron, api):
    fill(andiron.bootstrap, "busy", [])
    overview = api.get("overview")
    assert (overview["controller"], overview["offline"], column(overview["brokers"], "id")) == (1, 0, [1])
    wait_for("rates", lambda: api.post("records", topic="busy") and all(column([api.get("overview")], "recordsPerSecond", "bytesInPerSecond")[0]))


def test_pages_have_each_record_once_in_the_order_of_time(api):
    assert numbers(api.read_all(topic="numbers", limit=70)) == list(range(300))[::-1]
    assert numbers(api.read_all(topic="numbers", from_="oldest", limit=70)) == list(range(300))
    assert numbers(api.read_all(topic="numbers", from_="timestamp", timestamp=1298)) == [298, 299]
    assert numbers(api.read_all(topic="numbers", from_="offset", offset=98, partition=1)) == [295, 298]
    assert api.read_all(topic="numbers", offset=BIG) == []


def test_a_search_says_how_far_it_has_read(api):
    found = api.get("records", topic="numbers", from_="oldest", search="NUMBER 29", limit=2)
    assert (numbers(found["records"]), found["scanned"], found["remaining"], found["stop"]) == ([29, 290], "291", "9", "limit")
    assert [len(api.read_all(topic="numbers", search="abc", in_=part, limit=1000)) for part in ("key", "value", "headers")] == [0, 0, 300]


@pytest.mark.wide
@pytest.mark.parametrize("partitions, count, size", [(600, 1200, 1), (20, 100, 300_000)])
def test_many_partitions_and_large_records_are_paged_without_loss(andiron, api, partitions, count, size):
    topic = f"wide-{partitions}"
    fill(andiron.bootstrap, topic, ["x" * size] * count, partitions)
    for start in "newest", "oldest":
        records = api.read_all(topic=topic, from_=start, limit=500)
        assert sorted(numbers(records)) == list(range(count)) and records[0]["value"]["truncated"] == (size > 1)
    assert api.get("records", topic=topic, limit=1)["records"][0]["value"]["text"] == "x" * size


def test_a_tail_gets_only_new_committed_records(andiron, api):
    fill(andiron.bootstrap, "tail", ["old"], 2)
    cursor = api.get("records", topic="tail")["tailCursor"]
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "transactional.id": "tail"})
    producer.init_transactions()
    for value, end in ("aborted", producer.abort_transaction), ("new", producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("tail", value, partition=1)
        producer.flush()
        end()
    records = wait_for("the commit", lambda: api.read_all(topic="tail", cursor=cursor))
    assert column(column(records, "value"), "text") == ["new"]
    assert column(column(api.read_all(topic="tail"), "value"), "text") == ["new", "old"]


def test_bytes_and_numbers_stay_exact(andiron, api):
    fill(andiron.bootstrap, "odd", [f'{{"id": {BIG}}}', "<b>é</b>", "", None])
    raw = base64.b64encode(b"a\xff\x00").decode()
    assert api.post("records", topic="odd", value=raw, valueFormat="base64", headers=[{"key": "h"}]) == {"partition": 0, "offset": "4"}
    records = api.get("records/export", topic="odd", from_="oldest")
    assert [value and (value["format"], value["text"], value["base64"]) for value in column(records, "value")] == [
        ("json", f'{{"id": {BIG}}}', None), ("text", "<b>é</b>", None), ("text", "", None), None, ("binary", r"a\xff\x00", raw)]
    assert records[-1]["headers"] == [{"key": "h", "value": None}] and "andiron-truncated" not in api.headers


def test_csv_has_no_live_formula(andiron, api):
    formulas, harmless = ["=1+1", "+A1", "-1+A1", "@SUM(A1)", "\t=1", " =1", "-inf"], ["-1.5", 'a",=1\r\nb']
    fill(andiron.bootstrap, "cells", [*formulas, *harmless, "beyond the limit"])
    text = api.get("records/export", topic="cells", from_="oldest", format="csv", limit=9)
    assert column(csv.DictReader(io.StringIO(text)), "value") == [f"'{formula}" for formula in formulas] + harmless
    assert (api.headers["content-disposition"], api.headers["andiron-truncated"]) == ('attachment; filename="cells.csv"', "true")


@pytest.mark.parametrize("name, kind, schema", [
    ("avro", "AVRO", ORDER), ("protobuf", "PROTOBUF", 'syntax = "proto3"; message Order { int64 id = 1; }'),
    ("json-schema", "JSON", {"type": "object", "properties": {"id": {"type": "integer"}}})])
def test_the_registry_encodes_and_decodes(andiron, api, name, kind, schema):
    fill(andiron.bootstrap, name, [b"\0\0\0\x10\0unknown"])
    schema_id = register(andiron.registry, f"{name}-value", schema, kind)
    assert api.post("records", topic=name, value='{"id": []}', valueFormat="registry") == "invalid"
    api.post("records", topic=name, value=json.dumps({"id": BIG}), valueFormat="registry")
    decoded, unknown = column(api.read_all(topic=name), "value")
    assert (decoded["format"], decoded["schemaId"], int(json.loads(decoded["text"])["id"])) == (name, schema_id, BIG)
    assert (unknown["format"], unknown["error"]) == ("binary", "the registry has no schema with the id 4096")


def test_versions_are_listed_compared_and_checked(andiron, api):
    def with_field(**field):
        return json.dumps({**ORDER, "fields": [*ORDER["fields"], {"type": "string", **field}]})

    ids = [register(andiron.registry, "a%2Fb", schema) for schema in (ORDER, with_field(name="note", default=""))]
    assert ("a/b", 2, ids[1], "BACKWARD") in column(api.get("subjects")["subjects"], "name", "versions", "latestId", "compatibility")
    subject = api.get("subject", subject="a/b")
    assert (column(subject["versions"], "id"), json.loads(subject["versions"][0]["schema"]), subject["mode"]) == (ids, ORDER, "READWRITE")
    assert [line["change"] for line in api.get("subject/diff", subject="a/b", from_=1, to=2)["lines"] if "note" in line["text"]] == ["added"]
    assert api.post("subject/check", subject="a/b", schema=json.dumps(ORDER)) == {"compatible": True, "messages": []}
    assert "price" in api.post("subject/check", subject="a/b", schema=with_field(name="price"))["messages"][0]
    assert api.post("subject/check", subject="a/b", schema="{") == "invalid"


def test_a_reset_is_a_dry_run_until_it_is_executed(andiron, api):
    def reset(**options):
        return list(map(int, column(api.post("group/reset", group=ODD_GROUP, **options)["offsets"], "target")))

    commit(andiron.bootstrap, ODD_GROUP, "numbers", 10, 90)
    assert (reset(to="earliest"), reset(to="latest", topic="numbers")) == ([0, 0], [100] * 3)
    assert (reset(to="shift", value="-20"), reset(to="shift", value=str(BIG)), reset(to="timestamp", value=1298)) == ([0, 70], [100, 100], [100, 99])
    assert api.post("group/reset", group=ODD_GROUP, to="shift", value=1, topic="numbers") == "invalid"
    for groups in api.get("groups"), api.get("topic", topic="numbers"):
        assert (ODD_GROUP, ["numbers"], "100") in column(groups["groups"], "id", "topics", "lag")

    assert reset(to="offset", value="5", topic="numbers", partitions=[1], execute=True) == [5]
    assert column(api.get("group", group=ODD_GROUP)["offsets"], "committed", "lag") == [("10", "90"), ("5", "95")]
    assert (api.post("group/delete", group=ODD_GROUP), api.get("group", group=ODD_GROUP)) == ({}, "not_found")


def test_share_groups_and_streams_groups_are_shown_with_their_dead_letters(start):
    api, figures = Api(new_url()), ("lag", "inFlight", "acquired", "deliveryCounts")
    server = start(overrides=[f"{LISTENERS}={api.url}", "offsets.topic.num.partitions=1", *OVERRIDES])
    with busy_groups(server.bootstrap, 2) as groups:
        wait_for("the lag", lambda: api.get("group", group=SHARE)["group"]["lag"] == "14")
        for listed in api.get("groups"), api.get("topic", topic=TOPIC):
            assert column(listed["groups"], "id", "type", "state", "members", *figures) == [
                (STREAMS, "streams", "Stable", 1, "8", None, None, None), (SHARE, "share", "Stable", 1, "14", "10", "6", [4, 2])]
        share, streams = api.get("group", group=SHARE), api.get("group", group=STREAMS)
        assert column(share["offsets"], "committed", "member", "members", *figures) == [("1", None, 1, "7", "5", "3", [2, 1])] * 2
        assert column(share["members"][0]["assignment"], "topic", "partition") == [(TOPIC, 0), (TOPIC, 1)]
        assert (streams["members"][0]["tasks"]["active"], column(streams["offsets"], "member", "lag")) == (["0_0", "0_1"], [("thread", "4")] * 2)
        edges = set(column(api.get("graph")["edges"], "from", "to", "lag"))
        assert {(f"Topic:{TOPIC}", f"Group:{SHARE}", "14"), (f"Group:{SHARE}", f"Topic:{DEAD}", None)} < edges
        assert api.post("group/reset", group=SHARE, to="latest", execute=True) == api.post("group/delete", group=SHARE) == "conflict"
        groups.call("ShareGroupHeartbeat", 1, {"GroupId": SHARE, "MemberId": "member-0", "MemberEpoch": -1})

    wait_for("the letters", lambda: column(api.get("dead-letters")["topics"], "name", "records", "groups") == [(DEAD, "2", [SHARE])])
    assert api.get("dead-letters/reasons", topic=DEAD)["reasons"] == [{"reason": "rejected", "topic": TOPIC, "count": 2}]
    letters = column(api.read_all(topic=DEAD, search="rejected", in_="headers"), "deadLetter")
    assert sorted(column(letters, "partition", "offset", "group", "deliveryCount", "batch")) == [(index, "3", SHARE, 1, None) for index in (0, 1)]

    assert column(api.post("group/reset", group=SHARE, to="shift", value=7, execute=True)["offsets"], "target") == ["8", "8"]
    assert column(api.get("group", group=SHARE)["offsets"], "committed", "lag") == [("8", "2")] * 2
    assert (api.post("group/delete", group=SHARE), api.get("group", group=SHARE)) == ({}, "not_found")


def test_a_group_with_members_is_not_changed(andiron, api):
    with contextlib.closing(Consumer({"bootstrap.servers": andiron.bootstrap, "group.id": "live", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["numbers"])
        assert consumer.poll(60)
        group = api.get("group", group="live")
        assert column(group["offsets"], "member") == column(group["members"], "id") * 3 == [consumer.memberid()] * 3
        assert api.post("group/reset", group="live", to="latest", execute=True) == api.post("group/delete", group="live") == "conflict"


def test_mistakes_are_refused(api):
    for wrong in {"limit": 0}, {"limit": 1001}, {"cursor": "f.1"}, {"from": "offset"}, {"timestamp": -1}, {"serch": "a"}, {"partition": "x"}:
        assert api.get("records", topic="numbers", **wrong) == "invalid", wrong
    assert api.post("records", topic="numbers", value="!", valueFormat="base64") == api.get("topic") == "invalid"
    assert api.get("topic", topic="x" * 40_000) == api.get("subject", subject="") == "invalid"
    assert {api.post("records", topic="numbers", partition=3), api.post("records", topic="none"), api.get("broker", id=7),
            api.get("subject", subject="none"), api.get("group/delete", group="live")} == {"not_found"}
    assert {api.post("records", topic="numbers", value="x" * size) for size in (1_500_000, 3_000_000)} == {"too_large"}
    assert (api.send("records", data=b'{"topic": "numbers"}'), api.send("records", method="OPTIONS")) == ("not_json", "method_not_allowed")


@pytest.mark.spark
def test_sql_returns_text(api):
    result = api.post("sql", sql=f"SELECT {BIG} - id AS n, NULL AS nothing FROM range(3);", limit=2)
    assert (result["rows"], result["truncated"]) == ([[str(BIG), None], [str(BIG - 1), None]], True)
    assert result["columns"][0] == {"name": "n", "type": "bigint"}
    assert api.post("sql", sql="SELECT '=1' AS `@a`, count(*) AS n FROM kafka.numbers", format="csv") == '"\'@a","n"\r\n"\'=1","300"\r\n'
    assert {api.post("sql", sql=wrong) for wrong in ("", "SELEKT", "SELECT * FROM missing", "SELECT raise_error('no')")} == {"sql"}


@pytest.mark.spark
def test_queries_link_topics_tables_and_dead_letters(andiron, api, spark, tmp_path):
    def run(name, rows, sink, **options):
        query = rows.writeStream.queryName(name).format(sink).start(checkpointLocation=str(tmp_path / name), **options)
        query.processAllAvailable()
        return query.runId

    fill(andiron.bootstrap, "raw", ['{"id": 1}', "{", '{"id": 2}'])
    kafka, table = {"kafka.bootstrap.servers": andiron.bootstrap}, str(andiron.folder / "table")
    raw = spark.readStream.format("kafka").load(**kafka, subscribe="raw", startingOffsets="earliest", deadLetterTopic="broken")
    run_id = run("load", raw.selectExpr("from_json(string(value), 'id INT').id AS id").dropDuplicates(), "delta", path="table")
    run("publish", spark.readStream.format("delta").load(table).selectExpr("string(id) AS value"), "kafka", **kafka, topic="clean")
    with pytest.raises(Exception, match="<b>"):
        run("fail", spark.readStream.table("kafka.numbers").selectExpr("raise_error('<b>')"), "noop")

    wait_for("the error", lambda: "<b>" in str(column(api.get("queries")["queries"], "error")))
    query = api.get("query", runId=run_id)
    assert column(query["batches"], "batchId", "stateRows", "lag")[0] == ("0", "2", "0") and query["plan"].count("\n") > 1
    assert ("broken", "1", [{"runId": run_id, "name": "load"}]) in column(api.get("dead-letters")["topics"], "name", "records", "queries")
    assert api.get("dead-letters/reasons", topic="broken")["reasons"] == [{"reason": "malformed", "topic": "raw", "count": 1}]
    assert column(column(api.read_all(topic="broken"), "deadLetter"), "topic", "partition", "offset") == [("raw", 0, "1")]

    assert api.post("query/stop", runId=run_id) == {} and [query.name for query in spark.streams.active] == ["publish"]
    assert api.post("query/stop", runId="none") == "not_found"
    api.post("records", topic="raw", value="{}")
    graph = api.get("graph")
    names = dict(column(graph["nodes"], "id", "name"))
    assert {(names[edge["from"]], names[edge["to"]], edge["lag"]) for edge in graph["edges"]} >= {
        ("raw", "load", "1"), ("load", "broken", None), ("load", table, None), (table, "publish", None), ("publish", "clean", None),
        ("numbers", "fail", None)}
