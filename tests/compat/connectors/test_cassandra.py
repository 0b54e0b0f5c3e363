"""The connector `org.apache.spark.sql.cassandra`. The cases marked `wide` start a Cassandra."""

import time

import pytest
from nosql_checks import PASSWORD, check_counts, check_flights, differences, refusal, save, session
from nosql_servers import CERTIFICATES, Cassandra
from server import free_port

pytestmark = pytest.mark.spark
FORMAT = Cassandra.format
HOST = "spark.cassandra.connection.host"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with Cassandra(tmp_path_factory.mktemp("cassandra")) as server:
        yield server


@pytest.mark.parametrize("mode, options, message", [
    ("append", {}, "Failed to open native connection to Cassandra at {127.0.0.1:"),
    ("overwrite", {}, "confirm.truncate"),
    ("error", {}, "cannot be written with ErrorIfExists mode"),
    ("append", {"spark.cassandra.output.consistency.level": "most"}, "LOCAL_QUORUM"),
    ("append", {"spark.cassandra.output.concurrent.writes": "0"}, "must be from 1 to"),
    ("append", {"spark.cassandra.output.throughput_mb_per_sec": "NaN"}, "a positive number"),
    ("append", {"spark.cassandra.connection.config.cloud.path": "bundle.zip"}, "`spark.cassandra.connection.config.cloud.path`"),
])
def test_a_write_that_cannot_begin_says_why(andiron, spark, mode, options, message):
    login = {"spark.cassandra.auth.username": "ann", "spark.cassandra.auth.password": PASSWORD}
    assert message in refusal(save, spark.range(1), FORMAT, {"keyspace": "k", "table": "t", HOST: f"127.0.0.1:{free_port()}"} | login | options, mode)
    assert PASSWORD not in andiron.said()


def test_the_narrowest_setting_counts(andiron):
    with session(andiron) as spark:
        for scope in ["", "default/", "east/", "east:k/"]:
            spark.conf.set(scope + HOST, closed := f"127.0.0.1:{free_port()}")
            assert closed in refusal(lambda: spark.read.format(FORMAT).load(cluster="east", keyspace="k", table="t").count())
        assert "No table specified" in refusal(save, spark.range(1), FORMAT, {"keyspace": "k"})


@pytest.mark.wide
def test_types_are_converted_as_by_the_original(start, server):
    assert differences("cassandra_types", start, server) == []


@pytest.mark.wide
def test_options_and_filters_work_as_in_the_original(start, spark, server):
    phrases = ["attempting to use overwrite mode", "please use Append or Overwrite", "missing primary key columns: [id]", "Couldn't find",
               "Columns not found in table test.rows", "Invalid null value for key column id"]
    # The original rounds the first bound and so loses rows, and sends both lower bounds of the second, which Cassandra refuses.
    expected = {"z = '1' AND Pq = 2 AND t < timestamp_micros(2000001)": [5, 11, 17, 35, 41, 47],
                "z = '1' AND Pq = 2 AND t = timestamp_seconds(0) AND c >= 5 AND c > 6 AND c <= 35": [35]}
    assert differences("cassandra_options", start, server, phrases) == [f"where {condition}" for condition in expected]
    table = spark.read.format(FORMAT).load(**server.options("Keys"))
    assert {condition: sorted(row.c for row in table.where(condition).collect()) for condition in expected} == expected
    assert table.count() == 60


@pytest.mark.wide
def test_the_last_row_of_a_key_is_kept_and_names_are_quoted(spark, server):
    server.cql('CREATE TABLE test.latest (id bigint PRIMARY KEY, "a"" b" bigint)')
    save(spark.range(0, 5000, 1, 1).selectExpr("id % 2500 id", '-id `a" b`'), FORMAT, server.options("latest"))
    assert sorted(spark.read.format(FORMAT).load(**server.options("latest")).collect()) == [(id, -2500 - id) for id in range(2500)]


@pytest.mark.wide
def test_a_filter_on_the_key_reads_no_other_rows(spark, server):
    server.cql("CREATE TABLE test.times (id int, n int, at timestamp, PRIMARY KEY (id, n))")
    for row in ["1, 1, 0", f"1, 2, {2**62}", f"2, 1, {2**62}"]:
        server.cql(f"INSERT INTO test.times (id, n, at) VALUES ({row})")
    table = spark.read.format(FORMAT).load(**server.options("times"))
    assert len(table.where("id IN (1, 3) AND n < 2").collect()) == 1
    assert "Cannot convert" in refusal(table.collect)


@pytest.mark.wide
def test_login_tls_and_throughput(spark, server):
    server.cql("CREATE TABLE test.ids (id bigint PRIMARY KEY)")
    options, ssl = server.options("ids"), "spark.cassandra.connection.ssl."
    assert "password are incorrect" in refusal(save, spark.range(1), FORMAT, options | {"spark.cassandra.auth.password": PASSWORD})
    options |= {ssl + "enabled": "true", "spark.cassandra.connection.compression": "LZ4"}
    assert "certificate" in refusal(save, spark.range(1), FORMAT, options)

    options |= {ssl + "trustStore.path": str(CERTIFICATES / "trust.jks"), ssl + "trustStore.password": "storepass"}
    began = time.monotonic()
    save(spark.range(0, 100, 1, 1), FORMAT, options | {"spark.cassandra.output.throughputMBPerSec": "0.001"})
    assert time.monotonic() - began > 1 and len(server.rows("ids")) == 100


@pytest.mark.wide
@pytest.mark.parametrize("mode", ["update", "complete"])
def test_an_aggregation_keeps_its_rows_current(spark, tmp_path, server, mode):
    server.cql("DROP TABLE IF EXISTS test.totals")
    server.cql("CREATE TABLE test.totals (id bigint PRIMARY KEY, count int)")
    check_counts(spark, tmp_path, server, {"confirm.truncate": "true"}, mode)


@pytest.mark.wide
def test_no_flight_is_lost(start, tmp_path, server):
    def replicas(count):
        return lambda: server.cql(f"ALTER KEYSPACE test WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {count}}}")

    server.cql("CREATE TABLE test.flights (month int, day int, id bigint, carrier text, tailnum text, dep_delay int, PRIMARY KEY ((month, day), id))")
    check_flights(start, tmp_path, server, {}, replicas(3), replicas(1), ["Connection refused", "Cannot achieve consistency level"])
