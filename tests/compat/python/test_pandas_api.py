"""The pandas API on Spark gives the statistics that pandas gives."""
import pandas
import pyspark
import pytest

pytestmark = [pytest.mark.spark, pytest.mark.skipif(pyspark.__version__.startswith("3."), reason="PySpark 3.5 has few of them over Spark Connect")]


def test_deviations_take_the_degrees_of_freedom(spark):
    local = pandas.DataFrame({"a": [1.0, 2.0, 4.0, None], "b": [3.0, 1.0, 8.0, 2.0]})
    frame = spark.createDataFrame(local).pandas_api()
    for ddof in [0, 1]:
        assert frame.a.std(ddof=ddof) == pytest.approx(local.a.std(ddof=ddof))
        assert frame.a.var(ddof=ddof) == pytest.approx(local.a.var(ddof=ddof))
        assert frame.a.cov(frame.b, ddof=ddof) == pytest.approx(local.a.cov(local.b, ddof=ddof))
    assert frame.agg(["max"]).to_dict() == {"a": {"max": 4.0}, "b": {"max": 8.0}}
    with pytest.raises(pyspark.errors.PySparkException, match="pandas_stddev with a ddof other than 0 and 1"):
        frame.a.std(ddof=2)
