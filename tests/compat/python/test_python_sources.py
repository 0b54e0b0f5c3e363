"""Data sources in Python: restarts, commits and filters."""
import datetime
import json
import pathlib
import sys

import pytest
from pyspark import TaskContext, cloudpickle
from pyspark.errors import AnalysisException, PySparkException
from pyspark_programs import rows

api = pytest.importorskip("pyspark.sql.datasource", reason="needs PySpark 4")
pytestmark = pytest.mark.spark
cloudpickle.register_pickle_by_value(sys.modules[__name__])


def note(options, *words):
    with open(options["log"], "a") as file:
        print(*words, file=file)


class Numbers(api.DataSource):
    """The numbers below the one in the file `path`."""

    def schema(self):
        return "n long, day date"

    def reader(self, schema):
        return FilteringReader(self.options) if "log" in self.options else Reader(self.options)

    def streamReader(self, schema):
        return super().streamReader(schema) if "simple" in self.options else StreamReader(self.options)

    def simpleStreamReader(self, schema):
        return SimpleReader(self.options)

    def writer(self, schema, overwrite):
        return Writer(self.options)

    def streamWriter(self, schema, overwrite):
        return StreamWriter(self.options)


class WithOptions:
    def __init__(self, options):
        self.options = options

    def end(self):
        return int(pathlib.Path(self.options["path"]).read_text())


class Reader(WithOptions, api.DataSourceReader):
    def partitions(self):
        return [api.InputPartition(n) for n in range(self.end())]

    def read(self, partition):
        yield TaskContext.get().partitionId(), datetime.date(2020, 1, 1 + partition.value)


class FilteringReader(Reader):
    def pushFilters(self, filters):
        note(self.options, *sorted(map(repr, filters)))
        return []


class StreamReader(WithOptions, api.DataSourceStreamReader):
    def initialOffset(self):
        return {"n": 0}

    def latestOffset(self):
        return {"n": self.end()}

    def partitions(self, start, end):
        return [api.InputPartition(n) for n in range(start["n"], end["n"])]

    def read(self, partition):
        yield partition.value, None

    def commit(self, end):
        note(self.options, "source", end["n"])

    def stop(self):
        note(self.options, "stop")


class SimpleReader(WithOptions, api.SimpleDataSourceStreamReader):
    def initialOffset(self):
        return {"n": 0}

    def read(self, start):
        end = {"n": self.end()}
        return self.readBetweenOffsets(start, end), end

    def readBetweenOffsets(self, start, end):
        return iter([(n, None) for n in range(start["n"], end["n"])])


class Message(api.WriterCommitMessage):
    def __init__(self, numbers):
        self.numbers = numbers


class Writes(WithOptions):
    def write(self, iterator):
        assert "fail" not in self.options, "the target is down"
        return Message([row.n for row in iterator])

    def commit(self, messages, *batch):
        note(self.options, "commit", *batch, json.dumps(sorted(n for message in messages for n in message.numbers)))

    def abort(self, messages, *batch):
        note(self.options, "abort", *batch)


class Writer(Writes, api.DataSourceWriter):
    pass


class StreamWriter(Writes, api.DataSourceStreamWriter):
    pass


@pytest.fixture
def end(spark, tmp_path):
    spark.dataSource.register(Numbers)
    (tmp_path / "end").write_text("3")
    return tmp_path / "end"


def test_each_query_plans_its_partitions_also_through_a_view(spark, end):
    spark.read.format("numbers").load(str(end)).createOrReplaceTempView("numbers")
    assert rows(spark.sql("SELECT n, day(day) FROM numbers")) == [(0, 1), (1, 2), (2, 3)]
    end.write_text("25")
    assert spark.table("numbers").count() == 25


@pytest.mark.skipif(not hasattr(api, "EqualTo"), reason="needs PySpark 4.1")
def test_simple_filters_are_pushed_and_applied_again(spark, end, tmp_path):
    def load():
        return spark.read.format("Numbers").option("log", str(tmp_path / "log")).load(str(end))

    with pytest.raises(AnalysisException, match="DATA_SOURCE_PUSHDOWN_DISABLED"):
        load().collect()

    spark.conf.set("spark.sql.python.filterPushdown.enabled", "true")
    assert rows(load().where("n != 0 AND day < DATE'2020-01-03' AND n % 5 < 4").select("n")) == [(1,)]
    assert (tmp_path / "log").read_text() == f"{api.LessThan(('day',), datetime.date(2020, 1, 3))} {api.Not(api.EqualTo(('n',), 0))}\n"


def test_a_write_commits_or_aborts_once(spark, end, tmp_path):
    writer = spark.range(0, 4, 1, 2).toDF("n").write.format("numbers").option("log", str(tmp_path / "log"))
    with pytest.raises(AnalysisException, match="UNSUPPORTED_DATA_SOURCE_SAVE_MODE"):
        writer.save()
    writer.mode("append").save()
    with pytest.raises(PySparkException, match="the target is down"):
        writer.option("fail", "yes").save()
    assert (tmp_path / "log").read_text().splitlines() == ["commit [0, 1, 2, 3]", "abort"]


@pytest.mark.parametrize("options", [{}, {"simple": "yes"}])
def test_a_restarted_stream_repeats_only_the_batch_that_failed(spark, end, tmp_path, options):
    log = tmp_path / "log"

    def run(numbers, **sink):
        end.write_text(str(numbers))
        frame = spark.readStream.format("numbers").options(log=str(log), **options).load(str(end))
        query = frame.writeStream.format("numbers").trigger(availableNow=True).start(log=str(log), checkpointLocation=str(tmp_path / "c"), **sink)
        query.awaitTermination()
        return [(report["numInputRows"], report["sink"]["numOutputRows"]) for report in query.recentProgress]

    assert run(3) == [(3, 3)]
    with pytest.raises(PySparkException, match="the target is down"):
        run(5, fail="yes")
    assert run(6) == [(2, 2), (1, 1)]

    lines = ["commit 0 [0, 1, 2]", "stop", "source 3", "abort 1", "stop", "source 3", "commit 1 [3, 4]", "source 5", "commit 2 [5]", "stop"]
    assert log.read_text().splitlines() == [line for line in lines if not options or line.startswith(("commit", "abort"))]
