"""Generated cases for a local Apache Spark or `andiron run`: `main.py STEP [KIND...]` prints `name => result` for every STEP-th.

It runs in an empty folder. Each module is a kind, and its `cases` yields names and the functions that compute their results.
"""
import importlib
import itertools
import os
import sys

from pyspark.sql import SparkSession

KINDS = ["states", "copies", "driver", "pivots", "names", "lifetimes"]


def attempt(case):
    try:
        return repr(case()).replace(os.getcwd(), "/CWD")
    except Exception as error:
        if "LOCAL_CASES_ERRORS" in os.environ:
            print(repr(error)[:400], file=sys.stderr)
        return "fails"


def main(step, kinds):
    builder = SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false").config("spark.ui.showConsoleProgress", "false")
    spark = builder.config("spark.sql.shuffle.partitions", 1).config("spark.sql.session.timeZone", "UTC").getOrCreate()
    spark.sparkContext.setLogLevel("OFF")
    for kind in kinds:
        module = importlib.import_module(kind)
        for name, case in itertools.islice(module.cases(spark), 0, None, step if module.IS_GENERATED else 1):
            print(f"{kind}: {name} => {attempt(case)}", flush=True)


main(int(sys.argv[1]), sys.argv[2:] or KINDS)
