"""The recorded samples of tests/generators: generated cases with the answers that Apache Spark gave."""

import harness
import pyspark
import pytest
from recorded_answers import check_generated
from samples import every

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3.5"), reason="recorded from Spark 3.5")]

# The cases of program_states are whole scripts, which python/test_launch.py runs.
NAMES = sorted({path.name.split(".")[0] for path in (harness.HERE / "recorded").glob("*.json.xz")} - {"program_states"})


@every(6)
@pytest.mark.parametrize("name", NAMES)
def test_answers_are_those_of_apache_spark(spark, name, step):
    check_generated(spark, name, step)
