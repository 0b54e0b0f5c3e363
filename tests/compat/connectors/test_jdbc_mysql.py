"""What the connector `jdbc` does to MySQL and MariaDB beside the rows: statements, their cancellation, and the end of connections."""
import pytest
from load import eventually
from pyspark.errors import PySparkException
from sql_servers import relay, running

pytestmark = [pytest.mark.spark, pytest.mark.wide]


@pytest.fixture(scope="module", params=["mysql", "mariadb"])
def server(request):
    with running(request.param) as server:
        yield server


@pytest.fixture
def database(server):
    server.sql("DROP TABLE IF EXISTS t; DROP VIEW IF EXISTS v")
    return server


def read(spark, database, **options):
    return spark.read.format("jdbc").load(**{**database.options, **options})


def append(rows, database, dbtable="t", **options):
    rows.coalesce(1).write.format("jdbc").mode("append").save(**database.options, dbtable=dbtable, **options)


def status(database, name):
    return int(database.sql(f"SHOW GLOBAL STATUS LIKE '{name}'")[0].split()[1])


TRIGGER = "CREATE TABLE t (id bigint); CREATE TRIGGER doubled BEFORE INSERT ON t FOR EACH ROW SET NEW.id = 2 * NEW.id"


@pytest.mark.parametrize("setup, options, statements", [
    ("CREATE TABLE t (id bigint, at timestamp DEFAULT current_timestamp)", {}, 1),
    ("CREATE TABLE t (id bigint, at timestamp(6) DEFAULT current_timestamp(6))", {}, 3),
    ("CREATE TABLE t (id bigint); CREATE VIEW v AS SELECT * FROM t", {"dbtable": "v"}, 3),
    (TRIGGER, {}, 3), (TRIGGER, {"rewriteBatchedStatements": "yes"}, 1)])
def test_rows_share_an_insert_only_if_the_table_cannot_tell(spark, database, setup, options, statements):
    database.sql(setup)
    before = status(database, "Com_insert")
    append(spark.range(3), database, **options)
    assert (status(database, "Com_insert") - before, database.sql("SELECT count(*) FROM t")) == (statements, ["3"])


@pytest.mark.parametrize("engine, second, options, message", [
    ("MyISAM", "'long'", {}, "Data too long"),
    ("InnoDB", "'long'", {"sessionVariables": "sql_mode='';wait_timeout=99"}, "Data too long"),
    ("InnoDB", "null", {"sessionVariables": "sql_mode=''", "jdbcCompliantTruncation": "no"}, "cannot be null")])
def test_a_bad_value_after_the_first_row_is_refused(spark, database, engine, second, options, message):
    database.sql(f"CREATE TABLE t (c varchar(2) NOT NULL) ENGINE={engine}")
    with pytest.raises(PySparkException, match=message):
        append(spark.sql(f"SELECT explode(array('a', {second})) c"), database, **options)


@pytest.mark.parametrize("time", ["-01:00:00", "-00:00:00.5", "-838:59:59", "24:00:00"])
def test_a_time_outside_the_day_is_refused(spark, database, time):
    database.sql(f"CREATE TABLE t (c time(1)); INSERT INTO t VALUES ('{time}')")
    with pytest.raises(PySparkException, match=f"Bad value for type timestamp : {time}"):
        read(spark, database, dbtable="t").collect()
    assert read(spark, database, dbtable="t", customSchema="c string").first().c.startswith(time)


def test_the_year_zero_is_2000(spark, database):
    database.sql("CREATE TABLE t (c year); INSERT INTO t VALUES (0), (1999), (NULL)")
    assert [row.c and row.c.year for row in read(spark, database, dbtable="t").collect()] == [2000, 1999, None]


def test_escapes_are_replaced(spark, database):
    query = "SELECT {d '2024-01-31'} a, {fn convert('7', SQL_INTEGER)} b, {fn ucase('{d ??}')} c"
    url = database.url.replace("://", ":loadbalance://")
    assert read(spark, database, query=query, url=url).collect() == [("2024-01-31", 7, "{D ??}")]


def test_no_connection_is_aborted(spark, database):
    before = status(database, "Aborted_clients")
    append(spark.range(200_000), database)
    rows = read(spark, database, dbtable="t")
    assert rows.count() == 200_000
    assert rows.where("id % 2 = 1").first().id == 1
    assert read(spark, database, query="SELECT a.id FROM t a, t b").where("id % 2 = 1").first().id % 2 == 1
    with pytest.raises(PySparkException, match="not found"):
        append(spark.range(1).toDF("other"), database)
    with pytest.raises(PySparkException, match="Incorrect integer"):
        append(spark.sql("SELECT 'text' id"), database)
    eventually("the connections end", lambda: database.sql("SHOW PROCESSLIST"), lambda lines: "127.0.0.1" not in str(lines))
    assert status(database, "Aborted_clients") == before


def test_a_statement_is_cancelled_only_on_its_server(spark, database):
    with running(database.name) as other, relay(database.port, other.port) as port:
        kills = status(database, "Com_kill")
        # The first server describes the query, and the second one runs it.
        url = f"jdbc:mysql://127.0.0.1:{port}/shop?useSSL=false"
        with pytest.raises(PySparkException, match="queryTimeout"):
            read(spark, database, url=url, query="SELECT benchmark(1e12, sha2('a', 256)) a", queryTimeout=1).collect()
        eventually("the statement is cancelled", lambda: status(other, "Com_kill"), bool)
        eventually("the statement ends", lambda: other.sql("SHOW FULL PROCESSLIST"), lambda lines: "benchmark" not in str(lines))
        assert status(database, "Com_kill") == kills
