"""Replays recorded cases of stateful queries, and fails the test if one differs."""
import pytest
import stateful_cases
from stateful_shapes import SHAPES

# Of the families that were recorded from Spark 3.5, PySpark 4 replays the one that runs its worker.
FAMILIES = {"groups", "processors"} if stateful_cases.IS_SPARK_4 else {shape.family for shape in SHAPES.values()} - {"processors"}


def replay(spark, andiron, cases):
    if found := stateful_cases.replay(spark, andiron.bootstrap, cases):
        legend = "batch | watermark and least, mean, greatest event time | rows | operator total/updated/removed/late, duplicates"
        pytest.fail("\n\n".join([f"{len(found)} of {len(cases)} cases differ\n{legend}", *found]), pytrace=False)
