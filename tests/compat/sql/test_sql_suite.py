"""Apache Spark's own SQL tests do as tests/sql_suite lists them: docs/development/sql.md."""

import pytest
from sql_suite import files, listing
from sql_suite.running import run_file

pytestmark = [pytest.mark.spark, *([pytest.mark.wide] if files.IS_SPARK_4 else [])]

LISTED = listing.read()


@pytest.mark.parametrize("name", sorted(LISTED))
def test_file(andiron, tmp_path, name):
    outcomes = run_file(andiron.remote, name, tmp_path)
    assert LISTED[name].keys() <= outcomes.keys()
    faults = listing.faults(LISTED[name], outcomes)
    assert not faults, "\n".join(f"-- {number}: {outcome}" for number, outcome in faults.items())
