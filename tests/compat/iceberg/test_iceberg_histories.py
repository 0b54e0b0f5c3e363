"""The recorded sample of tests/generators/iceberg_histories.py: Andiron continues tables that Apache Spark began, and other readers read them."""
import subprocess
import sys

import pyspark
import pytest
from samples import every

if not pyspark.__version__.startswith("3.5"):
    pytest.skip("recorded from Spark 3.5", allow_module_level=True)

import harness
import iceberg_histories

pytestmark = pytest.mark.spark


@every(3)
def test_histories_are_those_of_apache_spark(spark, step):
    found = iceberg_histories.differences(iceberg_histories.read_sample()[::step], spark)
    assert [f"seed {seed}: {difference.text}" for seed, difference in found if not difference.reason] == []


@pytest.mark.wide
def test_apache_spark_takes_turns_with_andiron(binary):
    command = [sys.executable, harness.HERE.parent / "compat/script.py", "iceberg_histories", "--andiron", binary, "--cases", "60"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-2000:]
