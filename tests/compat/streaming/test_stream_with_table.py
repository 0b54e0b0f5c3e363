"""Which joins and unions of a stream with a table start, as in Apache Spark 3.5. The others would repeat the table's rows in each micro-batch."""
import pytest
from pyspark.errors import AnalysisException

pytestmark = pytest.mark.spark

KINDS = ["inner", "left", "right", "full", "semi", "anti", "union"]


def accepted(left, right):
    def starts(kind):
        try:
            (left.union(right) if kind == "union" else left.join(right, "value", kind)).writeStream.format("noop").start().stop()
        except AnalysisException as error:
            assert "not supported" in str(error)
            return False
        return True

    return [kind for kind in KINDS if starts(kind)]


def test_only_the_rows_of_the_stream_may_be_preserved(spark):
    stream, table = spark.readStream.format("rate").load().select("value"), spark.range(3).toDF("value")
    assert accepted(stream, table) == ["inner", "left", "semi", "anti"]
    assert accepted(table, stream) == ["inner", "right"]


@pytest.mark.parametrize("action, expected", [
    ("batch.isEmpty()", False), ("batch.count()", 2), ("batch.groupBy('city').count().first()[1]", 2), ("batch.select('city').first()[0]", "Oslo")])
def test_any_first_action_on_a_joined_batch_works(spark, tmp_path, action, expected):
    def store(batch, _):
        (tmp_path / "seen").write_text(repr(eval(action, {"batch": batch})))

    spark.range(3).selectExpr("id % 2 AS key", "id AS a", "id AS b").write.json(str(tmp_path / "in"))
    table = spark.createDataFrame([(0, "Oslo")], "key LONG, city STRING")
    joined = spark.readStream.schema("key LONG, a LONG, b LONG").json(str(tmp_path / "in")).join(table, "key")
    joined.writeStream.foreachBatch(store).trigger(availableNow=True).start().awaitTermination()
    assert (tmp_path / "seen").read_text() == repr(expected)
