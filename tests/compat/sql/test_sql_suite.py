"""Apache Spark's own SQL tests do as tests/sql_suite lists them: docs/development/sql.md."""

import pytest
from samples import sample
from sql_suite import files, listing
from sql_suite.running import left_out, run_file

pytestmark = [pytest.mark.spark, *([pytest.mark.wide] if files.IS_SPARK_4 else [])]

LISTED = listing.read()


# Many files repeat a query for 4, 8 or 12 types; every fifth query meets each of them.
@pytest.mark.parametrize("step", [1] if files.IS_SPARK_4 else sample([5, 1], [5]))
@pytest.mark.parametrize("name", sorted(LISTED))
def test_file(andiron, tmp_path, name, step):
    outcomes = run_file(andiron.remote, name, tmp_path, step)
    assert outcomes and LISTED[name].keys() - left_out(files.cases(name, tmp_path), step) <= outcomes.keys()
    faults = listing.faults(LISTED[name], outcomes)
    assert not faults, "\n".join(f"-- {number}: {outcome}" for number, outcome in faults.items())
