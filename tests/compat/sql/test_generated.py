"""The recorded samples of tests/generators: generated cases with the answers that Apache Spark gave."""
import importlib

import harness
import pyspark
import pytest

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3.5"), reason="recorded from Spark 3.5")]

NAMES = sorted(path.name.split(".")[0] for path in (harness.HERE / "recorded").glob("*.json.xz"))
# Of these samples, only every fourth case runs without `--full`.
LONG = ["delta_maintenance"]


@pytest.mark.parametrize(("name", "step"), [*((name, 4 if name in LONG else 1) for name in NAMES),
                                            *(pytest.param(name, 1, marks=pytest.mark.wide) for name in LONG)])
def test_answers_are_those_of_apache_spark(spark, name, step):
    found = harness.differences(importlib.import_module(name), spark, harness.read_sample(name)[::step])
    assert [f"seed {seed}: {difference.text}" for seed, difference in found if not difference.reason] == []
