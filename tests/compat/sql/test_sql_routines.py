"""Functions in SQL and variables together with DataFrames, streams, Delta, caches and restarts. The golden corpus has their SQL."""
import json

import pytest
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark


@pytest.fixture
def session(andiron):
    session = SparkSession.builder.remote(andiron.remote).create()
    yield session
    session.stop()


def run(session, *statements):
    """The rows of the last statement."""
    return [[tuple(row) for row in session.sql(text).collect()] for text in statements][-1]


def refused(session, text, error):
    with pytest.raises(PySparkException, match=error):
        run(session, text)


def test_a_function_keeps_its_database_and_settings_after_a_crash(start, tmp_path):
    server = start(cwd=tmp_path)
    first = SparkSession.builder.remote(server.remote).create()
    run(first, "CREATE DATABASE shop", "USE shop", "CREATE TABLE rates USING parquet AS SELECT 0 AS rate", "SET spark.sql.ansi.enabled = false",
        "CREATE FUNCTION rate() RETURN (SELECT max(rate) FROM rates)", "CREATE FUNCTION share(x INT DEFAULT 1) RETURN array(x / rate(), x)",
        "CREATE FUNCTION steps(n INT) RETURNS TABLE RETURN SELECT id AS step FROM range(9) WHERE id < n", "CREATE TEMPORARY FUNCTION gone() RETURN 1")
    first.stop()
    server.kill()

    second = SparkSession.builder.remote(start(cwd=tmp_path).remote).create()
    run(second, "SET spark.sql.ansi.enabled = true", "CREATE TEMPORARY VIEW rates AS SELECT 5 AS rate", "CREATE TEMPORARY FUNCTION rate() RETURN 7")
    assert run(second, "SELECT shop.share(), step FROM shop.steps(1)") == [([None, 1.0], 0)]
    refused(second, "SELECT gone()", "UNRESOLVED_ROUTINE")

    (file,) = tmp_path.rglob("shop.steps.function")
    file.write_text(json.dumps({"version": 2}))
    refused(second, "SELECT * FROM shop.steps(1)", "later version")
    file.write_text("{")
    refused(second, "SELECT * FROM shop.steps(1)", "damaged")
    run(second, "DROP DATABASE shop CASCADE")
    assert not list(tmp_path.rglob("*.function"))
    second.stop()


def test_dataframes_delta_and_streams_call_functions(session, tmp_path):
    run(session, "CREATE TABLE prices AS SELECT id, id * 10 AS price FROM range(3)", "DECLARE bonus = 1",
        "CREATE TEMPORARY FUNCTION price_of(item BIGINT) RETURN (SELECT max(price) FROM prices WHERE id = item) + bonus",
        "CREATE TEMPORARY FUNCTION square(x BIGINT) RETURN x * x")
    frame = session.range(3).where("square(id) > 0").select(F.call_function("price_of", F.col("id")), F.expr("square(id + 1)"), F.col("bonus"))
    assert frame.columns == ["price_of(id)", "square((id + 1))", "bonus"]
    assert sorted(map(tuple, frame.collect())) == [(11, 4, 1), (21, 9, 1)]

    run(session, "CREATE TABLE sold AS SELECT id, 0L AS n FROM range(3)", "UPDATE sold SET n = price_of(id) WHERE square(id) = bonus",
        "MERGE INTO sold USING range(2, 4) r ON square(sold.id) = square(r.id) WHEN MATCHED THEN UPDATE SET n = square(r.id) "
        "WHEN NOT MATCHED THEN INSERT (id, n) VALUES (r.id, bonus)", "DELETE FROM sold WHERE square(id) < bonus")
    assert run(session, "SELECT * FROM sold ORDER BY id") == [(1, 11), (2, 4), (3, 1)]

    stream = session.readStream.table("prices").selectExpr("price_of(id) AS price", "square(price + bonus) AS area")
    query = stream.writeStream.format("memory").queryName("priced").option("checkpointLocation", str(tmp_path)).start()
    query.processAllAvailable()
    run(session, "SET VAR bonus = 100", "INSERT INTO prices VALUES (3, 30)")
    query.processAllAvailable()
    query.stop()
    assert run(session, "SELECT * FROM priced ORDER BY price") == [(1, 1), (11, 121), (21, 441), (31, 961)]


def test_a_cached_frame_follows_its_functions_and_variables(session):
    run(session, "DECLARE step = 1", "CREATE TEMPORARY FUNCTION next(x BIGINT) RETURN x + 1")
    frame = session.range(1).selectExpr("next(id)", "step").cache()
    assert tuple(frame.collect()[0]) == (1, 1)
    run(session, "SET VAR step = 2")
    assert tuple(frame.collect()[0]) == (1, 2)
    frame.cache().collect()
    run(session, "CREATE OR REPLACE TEMPORARY FUNCTION next(x BIGINT) RETURN x + 5")
    assert tuple(frame.collect()[0]) == (5, 2)


def test_a_computed_query_is_a_dataframe_and_a_computed_command_runs_once(session):
    run(session, "CREATE TABLE visits (n INT) USING parquet", "DECLARE name = 'visits'")
    session.sql("EXECUTE IMMEDIATE 'INSERT INTO IDENTIFIER(name) VALUES (?)' USING 4").collect()
    assert session.sql("EXECUTE IMMEDIATE 'SELECT n + :k AS n FROM ' || name USING 1 AS k").selectExpr("sum(n)").collect()[0][0] == 5
    assert session.sql("SELECT n FROM IDENTIFIER(concat(?, 's')) WHERE n = ?", ["visit", 4]).count() == 1
    run(session, "SET VAR name = 'visits\\') --'")
    refused(session, "SELECT * FROM IDENTIFIER(name)", "TABLE_OR_VIEW_NOT_FOUND")
    assert run(session, "CREATE TABLE identifier (n INT) USING parquet", "INSERT INTO identifier (n) VALUES (1)", "TABLE identifier") == [(1,)]


def test_python_and_sql_functions_share_their_names(session):
    run(session, "CREATE TEMPORARY FUNCTION origin() RETURN 'SQL'")
    session.udf.register("origin", lambda: "Python")
    assert run(session, "CREATE TEMPORARY FUNCTION loud() RETURN upper(origin())", "SELECT loud()") == [("PYTHON",)]
    refused(session, "CREATE OR REPLACE TEMPORARY FUNCTION origin() RETURN 'SQL'", "CANNOT_REPLACE_NON_SQL_UDF_WITH_SQL_UDF")
    refused(session, "CREATE FUNCTION kept() RETURN origin()", "INVALID_TEMP_OBJ_REFERENCE")


def test_the_rules_of_a_table_do_not_depend_on_a_session(session):
    run(session, "DECLARE n = 1", "DECLARE most = 9", "CREATE FUNCTION small(x INT) RETURN x < 9", "CREATE TABLE checked (n INT)",
        "ALTER TABLE checked ADD CONSTRAINT positive CHECK (n > 0)")
    refused(session, "ALTER TABLE checked ADD CONSTRAINT c CHECK (n < most)", "the variable most")
    refused(session, "ALTER TABLE checked ADD CONSTRAINT c CHECK (small(n))", "the SQL function small")
    refused(session, "CREATE TABLE made (a INT, b INT GENERATED ALWAYS AS (a + n))", "the variable n")
    refused(session, "CREATE TABLE made (a INT DEFAULT session.n) USING parquet", "the variable session.n")
    refused(session, "INSERT INTO checked VALUES (n - 1)", "positive")


def test_what_would_not_end_is_refused(session):
    run(session, "DECLARE again = 'EXECUTE IMMEDIATE again'", "CREATE TEMPORARY FUNCTION f0(x INT) RETURN x")
    run(session, "CREATE TEMPORARY VIEW calling AS SELECT f0(1) AS x")
    refused(session, "CREATE OR REPLACE TEMPORARY FUNCTION f0(x INT) RETURN (SELECT x FROM calling)", "CYCLIC_FUNCTION_REFERENCE")
    refused(session, "EXECUTE IMMEDIATE again", "NESTED_EXECUTE_IMMEDIATE")
    with pytest.raises(PySparkException, match="PLAN_TOO_LARGE"):
        run(session, *(f"CREATE TEMPORARY FUNCTION f{n + 1}(x INT) RETURN " + " + ".join([f"f{n}(x)"] * 12) for n in range(9)))


@pytest.mark.parametrize("text, name", [
    ("BEGIN DECLARE x INT; SET x = 1; END", "SQL scripting"), ("CALL tidy(1, dry => true)", "CALL"), ("ADD JAR lib.jar", "ADD JAR"),
    ("LIST FILES", "LIST FILES"), ("DECLARE c CURSOR FOR SELECT 1", "cursor"), ("LOCK TABLE t SHARED", "LOCK TABLE"),
    ("CREATE FUNCTION j AS 'org.example.J' USING JAR 'lib.jar'", "org.example.J"), ("CREATE FUNCTION p() LANGUAGE scala RETURN 1", "LANGUAGE scala")])
def test_other_statements_are_refused_by_name(spark, text, name):
    refused(spark, text, rf"(?s)^(?!.*PARSE_SYNTAX_ERROR).*{name}")
