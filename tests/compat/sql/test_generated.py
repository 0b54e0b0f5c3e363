"""The recorded samples of tests/generators: generated cases with the answers that Apache Spark gave."""
import importlib

import harness
import pyspark
import pytest
from samples import every

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3.5"), reason="recorded from Spark 3.5")]

NAMES = sorted(path.name.split(".")[0] for path in (harness.HERE / "recorded").glob("*.json.xz"))


@every(6)
@pytest.mark.parametrize("name", NAMES)
def test_answers_are_those_of_apache_spark(spark, name, step):
    found = harness.differences(importlib.import_module(name), spark, harness.read_sample(name)[::step])
    assert [f"seed {seed}: {difference.text}" for seed, difference in found if not difference.reason] == []
