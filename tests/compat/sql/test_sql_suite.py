"""Apache Spark's own SQL tests do as tests/sql_suite lists them: docs/development/sql.md."""

import pytest
from recorded_answers import LISTED, check_sql_file
from samples import sample
from sql_suite import files

pytestmark = [pytest.mark.spark, *([pytest.mark.wide] if files.IS_SPARK_4 else [])]


# Many files repeat a query for 4, 8 or 12 types; every fifth query meets each of them.
@pytest.mark.parametrize("step", [1] if files.IS_SPARK_4 else sample([5, 1], [5]))
@pytest.mark.parametrize("name", sorted(LISTED))
def test_file(andiron, tmp_path, name, step):
    check_sql_file(andiron, tmp_path, name, step)
