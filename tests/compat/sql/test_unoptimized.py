"""Samples of other tests have the same answers without the optimizer. With UNOPTIMIZED=1, all tests run so: docs/development/generators.md."""
import pyspark
import pytest
import tpc
import tpc_cases
from recorded_answers import check_generated, check_sql_file
from server import OPTIMIZER, Andiron

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3.5"), reason="the client's version changes no plan")]

SQL_FILES = ["cte.sql", "group-analytics.sql", "limit.sql", "subquery/in-subquery/not-in-joins.sql", "window.sql"]
TPC_QUERIES = {"tpch": ["q1", "q4", "q13", "q22"], "tpcds": ["q3", "q96"]}


@pytest.fixture(scope="module")
def andiron(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("andiron")
    server = Andiron(binary, folder, overrides=[f"{OPTIMIZER}=false"], cwd=folder).start()
    yield server
    server.stop()


def test_the_servers_setting_changes_the_plans_of_its_sessions(spark):
    query = "SELECT id FROM (SELECT id, id * 2 AS twice FROM range(9) ORDER BY twice) WHERE id > 1 + 2 ORDER BY id LIMIT 2"
    plain = spark.sql(query)._explain_string()
    spark.conf.set(OPTIMIZER, True)
    optimized = spark.sql(query)._explain_string()
    spark.conf.set(OPTIMIZER, False)
    assert plain != optimized


@pytest.mark.parametrize("name", ["nested_nulls", "caches", "delta_histories"])
def test_generated_cases_have_sparks_answers(spark, name):
    check_generated(spark, name, step=20)


@pytest.mark.parametrize("name", SQL_FILES)
def test_sparks_sql_tests_do_as_listed(andiron, tmp_path, name):
    check_sql_file(andiron, tmp_path, name, step=2)


@pytest.mark.parametrize("suite", TPC_QUERIES)
def test_tpc_queries_have_sparks_rows(andiron, suite):
    recorded = {query: checksum for other, query, checksum, _ in tpc_cases.CASES if other == suite and query in TPC_QUERIES[suite]}
    texts = tpc.queries(suite)
    spark = tpc_cases.session(andiron, suite)
    try:
        assert {query: tpc.checksum(spark.sql(texts[query]).collect()) for query in TPC_QUERIES[suite]} == recorded
    finally:
        spark.stop()
