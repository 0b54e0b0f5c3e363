"""Generated whole queries have the rows that DuckDB gives them, with and without the optimizer: docs/development/generators.md."""
import contextlib

import pyspark
import pytest

if not pyspark.__version__.startswith("3.5"):
    pytest.skip("only this environment has DuckDB", allow_module_level=True)

from query_judges import Expected  # noqa: E402
from query_servers import Servers  # noqa: E402
from whole_queries import Run  # noqa: E402

pytestmark = [pytest.mark.spark, pytest.mark.filterwarnings("ignore:WARN WindowExpression")]


@pytest.fixture(scope="module")
def servers(binary):
    with contextlib.closing(Servers(binary)) as started:
        yield started


def seeds(few, many):
    return pytest.mark.parametrize("seeds", [range(few), pytest.param(range(few, many), marks=pytest.mark.wide)], ids=["sample", "wide"])


def check(run, seeds):
    assert [difference.report() for difference in run.differences(seeds)] == []
    return run.counts


@seeds(125, 2500)
def test_batch_queries_have_the_judges_rows(servers, seeds):
    check(Run(servers, "single", "batch", both_plans=True), seeds)


@seeds(15, 300)
def test_streams_have_the_judges_rows(servers, seeds):
    check(Run(servers, "single", "stream"), seeds)


@seeds(8, 200)
def test_statements_leave_the_judges_rows(servers, seeds):
    check(Run(servers, "single", "write"), seeds)


@seeds(20, 400)
def test_queries_on_workers_have_the_judges_rows(servers, seeds):
    assert check(Run(servers, "workers"), seeds)["ran on workers"] > len(seeds) * 0.8


@seeds(8, 150)
def test_queries_with_little_memory_have_the_judges_rows(servers, seeds):
    assert check(Run(servers, "spilling", "batch"), seeds)["spilled"]


@pytest.mark.parametrize("rows, kind", [
    ([(1, "x"), (2, "y")], None),
    ([(1, "x"), (2, "z")], None),
    ([(1, "x")], "rows"),
    ([(1, "x"), (1, "x")], "rows"),
    ([(2, "y"), (1, "x")], "order"),
    ([(2, "y"), (2, "z")], "order"),
])
def test_a_limit_may_choose_only_among_ties(rows, kind):
    candidates = [(1, "x"), (2, "y"), (2, "z")]
    fault = Expected(candidates[:2], candidates, sort_columns=[0]).fault(rows)
    assert (fault and fault.kind) == kind
