"""The rate source refuses offsets at which its values would overflow."""
import pytest
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

# The values overflow after one second.
FASTEST = {"rowsPerSecond": 2**63 - 1}


def test_a_ramp_up_beyond_the_last_offset_is_refused(spark):
    with pytest.raises(PySparkException, match="rowsPerSecond is 1, but 'rampUpTimeSeconds' is 2"):
        spark.readStream.format("rate").options(**FASTEST, rampUpTime="2s").load().printSchema()


def test_a_query_fails_beyond_the_last_offset(spark, tmp_path):
    # The source was created in 1970.
    (tmp_path / "sources/0").mkdir(parents=True)
    (tmp_path / "sources/0/0").write_text("v1\n0")

    writer = spark.readStream.format("rate").options(**FASTEST).load().writeStream.format("noop").option("checkpointLocation", str(tmp_path))
    with pytest.raises(PySparkException, match=r"rowsPerSecond is 1, but it's \d+ now"):
        writer.trigger(availableNow=True).start().awaitTermination()
