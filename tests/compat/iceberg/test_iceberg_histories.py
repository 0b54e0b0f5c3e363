"""The recorded sample of tests/generators/iceberg_histories.py: Andiron continues tables that Apache Spark began, and other readers read them."""
import pyspark
import pytest
from samples import every

if not pyspark.__version__.startswith("3.5"):
    pytest.skip("recorded from Spark 3.5", allow_module_level=True)

import iceberg_histories

pytestmark = pytest.mark.spark


def unexplained(found):
    return [f"seed {seed}: {difference.text}" for seed, difference in found if not difference.reason]


@every(4)
def test_histories_are_those_of_apache_spark(spark, step):
    assert unexplained(iceberg_histories.differences(iceberg_histories.read_sample()[::step], spark)) == []
