"""Spark's recorded results of the queries derived from TPC-H and TPC-DS, and sessions with their tables."""
import pathlib

import tpc
from pyspark.sql import SparkSession

RECORDED = pathlib.Path(__file__).parents[1] / "sql/tpc.txt"
SCALES = {"tpch": 0.01, "tpcds": 0.1}
CASES = [line.split() for line in RECORDED.read_text().splitlines()[1:]]


def session(server, suite):
    spark = SparkSession.builder.remote(server.remote).create()
    tpc.create_views(spark, tpc.tables(suite, SCALES[suite]))
    return spark
