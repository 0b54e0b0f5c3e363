"""What becomes of each kind of value that a Python function returns, for each return type and kind of function.

python_results.txt has the answers of Apache Spark 3.5: a line for each kind of function, time zone and value, with the result for each
of TYPES as text. `python tests/compat/script.py test_python_results` records it from a local Spark, and adds only the cases that it lacks.
"""

import array
import collections
import datetime
import decimal
import os
import pathlib
import re
import sys
import tempfile
import types

import numpy
import pandas
import pyspark
import pytest
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3"), reason="other versions convert differently")]

ANSWERS = pathlib.Path(__file__).with_name("python_results.txt")
# A plain function sees times in the zone of its process, the others in that of the session.
PROCESS_ZONE = "Asia/Kolkata"
TYPES = ["boolean", "tinyint", "int", "bigint", "float", "double", "decimal(5,2)", "string", "binary", "date", "timestamp", "timestamp_ntz",
         "interval day to second", "array<int>", "map<string,int>", "struct<a:int,b:timestamp>"]
VALUES = ["None", "True", "300", "2**40", "2**70", "1.5", "1e10", "float('nan')", "'12'", "'abc'", "b'ab'", "Decimal('1.255')", "Decimal('12345')",
          "[1, None]", "['x', 2.5]", "(1, None)", "{'a': 1}", "Row(a=1, b=None)", "numpy.int64(3)", "numpy.array([1, 2])",
          "timedelta(days=1, seconds=2)"]
TIMES = ["date(2024, 11, 3)", "datetime(2024, 11, 3, 1, 30)", "datetime(2024, 3, 10, 2, 30, tzinfo=timezone.utc)", "(1, datetime(2024, 7, 1))"]
# The JVM unpickles the results of plain functions, and knows only some classes.
PICKLED = ["bytearray(b'ab')", "array('i', [1, 2])", "{1}", "OrderedDict(a=1)", "Counter(a=1)", "SimpleNamespace(a=1)", "numpy.float64(1.5)",
           "numpy.str_('a')", "Decimal('NaN')", "-1.25e-5", "[True, [1.0], {'k': None}]", "(1, 2, 3)", "{None: 1}", "pandas.Timestamp('2024-07-01')"]
NAMES = {**vars(datetime), **vars(collections), "Decimal": decimal.Decimal, "Row": pyspark.Row, "numpy": numpy, "pandas": pandas,
         "array": array.array, "SimpleNamespace": types.SimpleNamespace}
# Java's text for an array, a calendar or a duration. Andiron gives Python's.
JAVA_OBJECT = re.compile(r"^'(\[.*@[0-9a-f]+'$|java\.util\.|Timedelta: )")


def table_function(value, returns, use_arrow):
    return F.udtf(type("One", (), {"eval": lambda _, n: [(value,)]}), returnType=f"r {returns}", useArrow=use_arrow)(F.lit(0))


# From one row, the value and the return type to a DataFrame of one column.
KINDS = {
    "udf": lambda row, value, returns: row.select(F.udf(lambda _: value, returns)("id")),
    "udf with Arrow": lambda row, value, returns: row.select(F.udf(lambda _: value, returns, useArrow=True)("id")),
    "pandas_udf": lambda row, value, returns: row.select(F.pandas_udf(lambda _: pandas.Series([value]), returns)("id")),
    "aggregate": lambda row, value, returns: row.agg(F.pandas_udf(lambda _: value, returns, F.PandasUDFType.GROUPED_AGG)("id")),
    "mapInPandas": lambda row, value, returns: row.mapInPandas(lambda _: [pandas.DataFrame({"r": [value]})], f"r {returns}"),
    "applyInPandas": lambda row, value, returns: row.groupBy("id").applyInPandas(lambda _: pandas.DataFrame({"r": [value]}), f"r {returns}"),
    "udtf": lambda _, value, returns: table_function(value, returns, False),
    "udtf with Arrow": lambda _, value, returns: table_function(value, returns, True),
}


def cases():
    for kind in KINDS:
        yield from ((kind, "UTC", value) for value in VALUES + TIMES + PICKLED * (kind == "udf"))
        yield from ((kind, "America/New_York", value) for value in TIMES)


def answer(spark, kind, value, returns):
    try:
        result = KINDS[kind](spark.range(0, 1, 1, 1), eval(value, NAMES), returns)
        [(text,)] = result.toDF("r").selectExpr("hex(r)" if returns == "binary" else "string(r)").collect()
    except Exception:
        return "error"
    return "NULL" if text is None else ascii(text[:60])


def answers(spark, kind, zone, value):
    spark.conf.set("spark.sql.session.timeZone", zone)
    return [answer(spark, kind, value, returns) for returns in TYPES]


def is_same(ours, theirs, returns):
    if ours == theirs or {ours, theirs} & {"error", "NULL"}:
        return ours == theirs
    if returns == "float":
        # Java 17 prints some floats with a digit too many.
        return numpy.float32(ours.strip("'")) == numpy.float32(theirs.strip("'"))
    return bool(JAVA_OBJECT.search(theirs))


def recorded():
    return [line.split("\t") for line in ANSWERS.read_text().splitlines()]


@pytest.mark.parametrize("is_wide", [False, pytest.param(True, marks=pytest.mark.wide)])
def test_results_are_sparks(spark, is_wide):
    """By default the cases of plain functions, and a few of each other kind."""
    spark.conf.set("spark.executorEnv.TZ", PROCESS_ZONE)
    lines = [line for number, line in enumerate(recorded()) if is_wide != (line[0] == "udf" or number % 8 == 0)]
    differences = []
    for kind, zone, value, *expected in lines:
        for returns, theirs, ours in zip(TYPES, expected, answers(spark, kind, zone, value)):
            if not is_same(ours, theirs, returns):
                differences.append(f"{kind} in {zone}, {value} as {returns}: Spark {theirs}, here {ours}")
    assert not differences, "\n".join(differences)


def record():
    with tempfile.TemporaryDirectory() as folder:
        # Spark forks a new worker after each error, which would import pandas again.
        pathlib.Path(folder, "warm.py").write_text("import pandas, pyarrow, pyspark.daemon\npyspark.daemon.manager()\n")
        os.environ |= {"TZ": PROCESS_ZONE, "PYTHONPATH": folder, "PYSPARK_PYTHON": sys.executable}
        settings = {"spark.python.daemon.module": "warm", "spark.sql.shuffle.partitions": 1, "spark.ui.enabled": False}
        spark = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()
        spark.sparkContext.setLogLevel("OFF")
        known = {tuple(line[:3]) for line in recorded()}
        with ANSWERS.open("a", buffering=1) as file:
            for case in (case for case in cases() if case not in known):
                print(*case, *answers(spark, *case), sep="\t", file=file)


if __name__ == "__main__":
    record()
