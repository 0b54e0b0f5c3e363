"""Stateful streaming queries give Apache Spark's rows, watermarks and state figures, batch by batch. See docs/development/stateful.md."""
import os
import random
import subprocess
import sys

import pytest
import stateful_cases
from peers import jars
from samples import every
from stateful_replay import FAMILIES, replay
from stateful_shapes import SHAPES

pytestmark = pytest.mark.spark


def test_every_shape_has_a_recorded_answer():
    assert {case.shape for case in stateful_cases.read(stateful_cases.RECORDED)} == SHAPES.keys()


@every(5)
@pytest.mark.parametrize("family", sorted(FAMILIES))
def test_batches_are_those_recorded_from_apache_spark(spark, andiron, family, step):
    replay(spark, andiron, stateful_cases.read(stateful_cases.RECORDED, rf"^{family}\.")[::step])


@pytest.mark.wide
@pytest.mark.skipif(stateful_cases.IS_SPARK_4, reason="pyspark-client has no JVM")
def test_batches_are_those_of_apache_spark_for_new_events(spark, andiron, binary, tmp_path):
    jars("spark")
    seed = int(os.environ.get("SEED", random.randrange(1, 2**32)))
    print(f"SEED={seed}")

    # In a process of its own: PySpark is either a client of Spark Connect or a driver.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SPARK_")}
    command = [sys.executable, stateful_cases.__file__, "record", binary, os.environ.get("SHAPES", ""), "--folder", tmp_path, "--seeds", str(seed)]
    subprocess.run(command, env=environment, check=True)
    replay(spark, andiron, stateful_cases.read(tmp_path))
