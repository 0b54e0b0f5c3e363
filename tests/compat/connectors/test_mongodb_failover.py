"""MongoDB's members that go silent, step down or die. The cases marked `wide` start a replica set; the others use a mock."""

import concurrent.futures
import contextlib
import pathlib

import pytest
from mongodb_mock import ReplicaSet
from nodes import wait_for
from nosql_checks import refusal, save, stream
from nosql_servers import MongoDb

pytestmark = pytest.mark.spark

NOT_PRIMARY = {"ok": 0, "code": 10107, "errmsg": "not primary"}
STEPPED_DOWN = {"ok": 1, "writeConcernError": {"code": 189, "errmsg": "stepped down"}}


@pytest.fixture
def replicas():
    with ReplicaSet() as replicas:
        yield replicas


def write(spark, options, rows=6):
    save(spark.range(0, rows, 1, 1), "mongodb", options)


def ids(documents):
    return sorted(document["id"] for document in documents)


def fail_over_at_second_insert(replicas, applies, reply, state=None):
    def fault(member, command):
        if len(replicas.inserts) != 2:
            return replicas.apply(command)
        if applies:
            replicas.apply(command)
        if state:
            setattr(member, state, True)
        replicas.elect(1)
        return reply

    replicas.fault = fault


@pytest.mark.parametrize("applies, reply, state", [
    (False, NOT_PRIMARY, None), (True, STEPPED_DOWN, None), (False, None, None), (True, None, None), (True, None, "is_silent")])
def test_a_failover_neither_doubles_nor_loses_a_document(spark, replicas, applies, reply, state):
    fail_over_at_second_insert(replicas, applies, reply, state)
    write(spark, replicas.options("heartbeatFrequencyMS=250&connectTimeoutMS=500"))
    assert ids(replicas.documents) == list(range(6))
    assert [member for member, _ in replicas.inserts] == [0, 0, 1, 1]
    assert replicas.inserts[1][1] == replicas.inserts[2][1]
    assert len({document["_id"] for document in replicas.documents}) == 6


@pytest.mark.parametrize("option", ["retryWrites=false", "w=0"])
def test_a_write_without_a_number_is_not_repeated(spark, replicas, option):
    fail_over_at_second_insert(replicas, True, None)
    assert replicas.members[0].address in refusal(write, spark, replicas.options(option))
    assert ids(replicas.documents) == list(range(4))


def test_retries_end_and_other_errors_have_none(spark, replicas):
    for reply, inserts in [({"ok": 0, "code": 13, "errmsg": "not authorized"}, 1), (NOT_PRIMARY, 5)]:
        replicas.fault = lambda *_, reply=reply: reply
        assert reply["errmsg"] in refusal(write, spark, replicas.options())
        assert len(replicas.inserts) == inserts


def test_a_service_without_retryable_writes_gets_plain_ones(spark, replicas):
    refused = {"ok": 0, "code": 301, "errmsg": "Retryable writes are not supported"}
    replicas.fault = lambda _, command: refused if "txnNumber" in command else replicas.apply(command)
    write(spark, replicas.options())
    assert (ids(replicas.documents), len(replicas.inserts)) == (list(range(6)), 4)


def test_a_silent_member_delays_no_write_and_sessions_are_reused(spark, replicas):
    replicas.members[1].is_silent = True
    for _ in range(2):
        write(spark, replicas.options("connectTimeoutMS=3600000", seeds=[1, 2]))
    assert len(replicas.documents) == 12
    assert len({command["lsid"]["id"] for _, command in replicas.inserts}) == 1


def test_a_stream_stays_with_the_latest_primary(spark, replicas, tmp_path):
    def fault(_, command):
        if len(replicas.inserts) == 1:
            replicas.elect(1)
            return NOT_PRIMARY
        replicas.members[0].is_deposed_unawares = True
        if len(replicas.inserts) == 3:
            replicas.elect(2)
            return None
        return replicas.apply(command)

    replicas.fault = fault
    (tmp_path / "in").mkdir()
    for number in range(3):
        (tmp_path / f"in/{number}.json").write_text(f'{{"id": {number}}}')
    rows = spark.readStream.schema("id long").option("maxFilesPerTrigger", 1).json(str(tmp_path / "in"))
    stream(rows, "mongodb", replicas.options(), tmp_path / "checkpoint").awaitTermination()
    assert [member for member, _ in replicas.inserts] == [0, 1, 1, 2, 2]
    assert ids(replicas.documents) == [0, 1, 2]


@pytest.mark.skipif(not pathlib.Path("/proc/net/tcp").exists(), reason="reads Linux's table of sockets")
def test_a_slow_write_goes_on_and_its_connection_has_a_keepalive(spark, replicas):
    primary, timers = replicas.primary, set()

    def has_keepalive():
        sockets = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
        timers.update(row[5][:2] for row in sockets if row[2] == f"0100007F:{primary.server_address[1]:04X}")
        return "02" in timers

    def slowly(_, command):
        wait_for("two heartbeats", lambda: primary.connections > 2 and has_keepalive(), 20)
        return replicas.apply(command)

    replicas.fault = slowly
    write(spark, replicas.options("heartbeatFrequencyMS=250"), rows=1)
    assert len(replicas.inserts) == len(replicas.documents) == 1


@pytest.mark.wide
@pytest.mark.parametrize("failure", ["step down", "kill"])
def test_a_real_failover_in_the_middle_of_a_write(spark, tmp_path, failure):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor() as threads:
        servers = [stack.enter_context(MongoDb(tmp_path / str(number), ["--replSet", "set"])) for number in range(3)]
        members = [{"_id": number, "host": f"127.0.0.1:{server.port}"} for number, server in enumerate(servers)]
        servers[0].client.admin.command("replSetInitiate", {"_id": "set", "members": members, "settings": {"electionTimeoutMillis": 3000}})

        def primary(among):
            return wait_for("a primary", lambda: [server for server in among if server.client.admin.command("hello")["isWritablePrimary"]])[0]

        first, rows = primary(servers), 20_000
        options = {"connection.uri": f"mongodb://127.0.0.1:{first.port}/test.ids?replicaSet=set&w=majority", "maxBatchSize": "20"}
        written = threads.submit(save, spark.range(0, rows, 1, 2), "mongodb", options)
        wait_for("some documents", lambda: first.client.test.ids.count_documents({}) > 200)
        assert not written.done()
        if failure == "kill":
            first.stop()
        else:
            first.client.admin.command("replSetStepDown", 60)
        written.result()
        assert ids(primary([server for server in servers if server is not first]).rows("ids")) == list(range(rows))
