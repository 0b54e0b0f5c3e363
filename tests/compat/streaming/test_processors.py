"""`transformWithState` in batch queries, its state in `statestore`, and changes of its schemas: the answers of Apache Spark 4.3 in processors.txt.

The file has the format of dataframes.txt. `python tests/compat/script.py test_processors sc://HOST:PORT` records all answers.
"""
import json
import pathlib
import re
import sys
import tempfile

import pandas as pd
import pytest
from case_files import assert_answers, evaluated
from pyspark import cloudpickle
from pyspark.errors import PySparkException
from pyspark.sql import Row, SparkSession
from pyspark_programs import since

pytestmark = [pytest.mark.spark, since(4, 1)]

cloudpickle.register_pickle_by_value(sys.modules[__name__])
CASES = pathlib.Path(__file__).with_name("processors.txt")


class Summing:
    """Returns what its variable `last` had before, and the sum of its list."""

    def __init__(self, schema="n int", value=(1,), timer=None, ttl=None, uses_pandas=False):
        self.schema, self.value, self.timer, self.ttl, self.uses_pandas = schema, value, timer, ttl, uses_pandas

    def init(self, handle):
        self.handle, self.last = handle, handle.getValueState("last", self.schema, self.ttl)
        self.all, self.by = handle.getListState("all", "v long", self.ttl), handle.getMapState("by", "v long", "s string", self.ttl)

    def values(self, rows):
        return [int(value) for frame in rows for value in frame.v] if self.uses_pandas else [row.v for row in rows]

    def note(self, key, text):
        return pd.DataFrame({"k": [key[0]], "note": [text]}) if self.uses_pandas else Row(k=key[0], note=text)

    def handleInitialState(self, key, initialState, timerValues):
        self.all.appendList([(value,) for value in self.values([initialState])])

    def handleInputRows(self, key, rows, timerValues):
        values, before = self.values(rows), self.last.get()
        self.all.appendList([(value,) for value in values])
        self.by.updateValue((max(values),), ("max",))
        self.last.update(self.value)
        if self.timer:
            self.handle.registerTimer(self.timer)
        yield self.note(key, f"{before and tuple(before)} {sum(value for value, in self.all.get())}")

    def handleExpiredTimer(self, key, timerValues, expiredTimerInfo):
        yield self.note(key, f"timer {expiredTimerInfo.getExpiryTimeInMs()}")

    def close(self):
        pass


def named_cases(spark, folder):
    spark.conf.set("spark.sql.shuffle.partitions", "1")
    spark.conf.set("spark.sql.streaming.stateStore.providerClass", "org.apache.spark.sql.execution.streaming.state.RocksDBStateStoreProvider")
    t = spark.createDataFrame([("a", 1), (None, 2), ("a", 4)], "k string, v long").coalesce(1)

    def applied(frame, time="None", initial=None, **options):
        groups = frame.groupBy("k")
        transform = groups.transformWithStateInPandas if options.get("uses_pandas") else groups.transformWithState
        return transform(Summing(**options), "k string, note string", "Append", time, initial and initial.groupBy("k"))

    def run(name, **options):
        """Runs one more batch, and returns the rows of all."""
        t.write.json(f"{folder}/{name}.in", "append")
        writer = applied(spark.readStream.json(f"{folder}/{name}.in", t.schema), **options).writeStream.trigger(once=True)
        try:
            writer.start(f"{folder}/{name}.out", checkpointLocation=f"{folder}/{name}").awaitTermination()
        except PySparkException as error:
            return re.findall(r"STATE_STORE_\w+", str(error))[:1]
        return spark.read.parquet(f"{folder}/{name}.out")

    def state(name, **options):
        return spark.read.format("statestore").load(f"{folder}/{name}", **options)

    def properties(name):
        found = json.loads(spark.read.format("state-metadata").load(f"{folder}/{name}").first().operatorProperties)
        found["stateVariables"].sort(key=lambda variable: variable["stateName"])
        return json.dumps(found, sort_keys=True)

    return {"spark": spark, "t": t, "applied": applied, "run": run, "state": state, "properties": properties}


def test_answers_are_sparks(spark, tmp_path):
    text = CASES.read_text()
    assert_answers(text, evaluated(text, named_cases(spark, tmp_path)))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as checkpoints:
        CASES.write_text("\n".join([*evaluated(CASES.read_text(), named_cases(SparkSession.builder.remote(sys.argv[1]).create(), checkpoints)), ""]))
