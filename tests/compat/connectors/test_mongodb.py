"""The connectors `mongodb` and `mongo`. The cases marked `wide` start a MongoDB."""

import pytest
from nodes import wait_for
from nosql_checks import PASSWORD, check_counts, check_flights, differences, refusal, save, session
from nosql_servers import CERTIFICATES, MongoDb
from server import free_port

pytestmark = pytest.mark.spark


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    tls = ["--tlsMode", "allowTLS", "--tlsCertificateKeyFile", CERTIFICATES / "broker.pem", "--tlsCAFile", CERTIFICATES / "ca.pem"]
    with MongoDb(tmp_path_factory.mktemp("mongodb"), tls) as server:
        yield server


@pytest.mark.parametrize("uri, options, message", [
    ("mongodb://ann:{}@{}/d.c?serverSelectionTimeoutMS=0", {}, "Connection refused"),
    ("mongodb://ann:{}@{}/d", {}, "Missing configuration for: collection"),
    ("mongodb://ann:{}@{}/d.c", {"operationType": "merge"}, "one of replace, insert, update"),
    ("mongodb://ann:{}@{}/d.c", {"idFieldList": ""}, "a list of fields"),
    ("mongodb://ann:{}@{}/d.c?authMechanism=GSSAPI", {}, "`authMechanism`"),
    ("mongodb://ann:@{}/@{}/d.c", {}, "URL-encoded"),
    ("mongodb://127.0.0.1:{}/d.c", {}, "invalid port"),
    ("mongodb+srv://ann:{}@{}/d.c", {}, "mongodb+srv://"),
    ("ann:{}@{}", {}, "must start with 'mongodb://'"),
])
def test_a_write_that_cannot_begin_says_why(spark, uri, options, message):
    assert message in refusal(save, spark.range(1), "mongodb", {"connection.uri": uri.format(PASSWORD, f"127.0.0.1:{free_port()}")} | options)


@pytest.mark.parametrize("format, key", [("mongodb", "connection.uri"), ("mongodb", "write.connection.uri"),
                                         ("com.mongodb.spark.sql.DefaultSource", "output.uri")])
def test_the_session_names_the_server(andiron, format, key):
    with session(andiron) as spark:
        closed = f"127.0.0.1:{free_port()}"
        spark.conf.set(f"spark.mongodb.{key}", f"mongodb://ann:{PASSWORD}@{closed}/d.c?serverSelectionTimeoutMS=0")
        assert closed in refusal(save, spark.range(1), format, {})
        assert PASSWORD not in str(spark.sql("SET").collect())
        assert f"reads of the data source {format}" in refusal(lambda: spark.read.format(format).load().count())
        assert "INTERVAL DAY of the column `v`" in refusal(save, spark.sql("SELECT array(INTERVAL 1 DAY) v"), format, {})


@pytest.mark.wide
def test_documents_are_those_of_the_original(start, server):
    only_ours = [f"{format} {{}} TIMESTAMP_NTZ'2024-03-01 01:02:03.5'" for format in ["mongodb", "mongo"]]
    assert differences("mongodb", start, server, ["please use Append or Overwrite", "E11000 duplicate key", "Missing database name"]) == only_ours


@pytest.mark.wide
def test_ignore_writes_only_a_new_collection(spark, server):
    for rows in (1, 2):
        save(spark.range(rows).toDF("_id"), "mongo", {"uri": f"{server.uri}/test.once"}, "ignore")
    assert server.rows("once") == [{"_id": 0}]


@pytest.mark.wide
def test_an_id_is_never_a_condition(spark, server):
    server.client.test.ids.insert_one({"_id": 1, "id": "other"})
    save(spark.sql("SELECT map('$ne', '') id"), "mongodb", server.options("ids") | {"idFieldList": "id", "upsertDocument": "false"})
    assert server.rows("ids") == [{"_id": 1, "id": "other"}]


@pytest.mark.wide
def test_large_documents_duplicates_and_truncation(spark, server):
    options, ids = server.options("large") | {"operationType": "insert"}, spark.range(0, 6, 1, 1).toDF("_id")
    assert "larger than maximum" in refusal(save, spark.sql("SELECT repeat('x', 17000000) v"), "mongodb", options)
    save(ids.limit(5).selectExpr("_id", "repeat('x', 10000000) v"), "mongodb", options)
    assert "E11000 duplicate key" in refusal(save, ids, "mongodb", options)
    save(ids, "mongodb", options | {"ordered": "false", "ignoreDuplicatesOnInsert": "true"})
    assert server.client.test.large.count_documents({}) == 6

    server.client.test.large.create_index("other")
    save(ids.limit(1), "mongodb", options | {"truncateMode": "truncate"}, "overwrite")
    assert server.rows("large") == [{"_id": 0}] and "other_1" in server.client.test.large.index_information()


@pytest.mark.wide
def test_tls(spark, server):
    uri = f"{server.uri}/test.tls?tls=true&serverSelectionTimeoutMS=0&tlsCertificateKeyFile={CERTIFICATES / 'client.pem'}"
    assert "tlsCAFile" in refusal(save, spark.range(1), "mongodb", {"connection.uri": uri})
    save(spark.range(1), "mongodb", {"connection.uri": f"{uri}&tlsCAFile={CERTIFICATES / 'ca.pem'}"})
    assert len(server.rows("tls")) == 1


@pytest.mark.wide
@pytest.mark.usefixtures("server")
def test_login(spark, tmp_path):
    with MongoDb(tmp_path, ["--auth"]) as server:
        def write(login, mode="append"):
            save(spark.range(1), "mongo", {"uri": f"mongodb://{login}127.0.0.1:{server.port}/test.ids?authSource=admin"}, mode)

        server.client.admin.command("createUser", "a,n=n", pwd="p@ss\u2168", roles=["root"])
        assert "requires authentication" in refusal(write, "")
        assert "Authentication failed" in refusal(write, f"a,n=n:{PASSWORD}@")
        write("a,n=n:p%40ss\u2168@")
        assert "already exists" in refusal(write, "a,n=n:p%40ssIX@", "error")


@pytest.mark.wide
@pytest.mark.usefixtures("server")
def test_the_primary_is_found_through_a_secondary(spark, tmp_path):
    with MongoDb(tmp_path / "1", ["--replSet", "set"]) as primary, MongoDb(tmp_path / "2", ["--replSet", "set"]) as secondary:
        members = [{"_id": n, "host": f"127.0.0.1:{member.port}", "priority": n, "votes": n} for n, member in enumerate([secondary, primary])]
        primary.client.admin.command("replSetInitiate", {"_id": "set", "members": members})
        wait_for("a secondary", lambda: secondary.client.admin.command("hello")["secondary"])
        save(spark.range(3), "mongodb", {"connection.uri": f"mongodb://127.0.0.1:{free_port()},127.0.0.1:{secondary.port}/test.ids?replicaSet=set"})
        assert len(primary.rows("ids")) == 3
        assert "Not enough data-bearing nodes" in refusal(save, spark.range(1), "mongodb", primary.options("ids") | {"writeConcern.w": "3"})


@pytest.mark.wide
@pytest.mark.parametrize("mode, options", [("update", {"idFieldList": "id"}), ("complete", {})])
def test_an_aggregation_keeps_its_documents_current(spark, tmp_path, server, mode, options):
    check_counts(spark, tmp_path, server, options, mode)


@pytest.mark.wide
def test_no_flight_is_lost(start, tmp_path, server):
    def validator(rule):
        return lambda: server.client.test.command("collMod", "flights", validator=rule)

    server.client.test.flights.create_index("id")
    messages = ["Connection refused", "Document failed validation"]
    check_flights(start, tmp_path, server, {"idFieldList": "id"}, validator({"carrier": {"$ne": "HA"}}), validator({}), messages)
