"""The 125 queries derived from TPC-H and TPC-DS give Spark's recorded results, with no more joins without keys than Spark's plans have.

`UPDATE=1 cargo xtask compat --full test_tpc` records tpc.txt again.
"""
import os
import re

import pyspark
import pytest
import tpc
from peers import ApacheSpark
from server import IS_UNOPTIMIZED
from tpc_cases import CASES, RECORDED, SCALES, session

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version changes no plan")]

HEADER = "# Recorded from Apache Spark 3.5 by test_tpc.py: suite, query, rows and their hash, joins without keys.\n"


def joins_without_keys(frame):
    return len(re.findall(r"CartesianProduct|NestedLoopJoin|RangeJoin|CrossJoin", frame._explain_string()))


@pytest.fixture(scope="module")
def suites(andiron):
    opened = {suite: (session(andiron, suite), tpc.queries(suite)) for suite in SCALES}
    yield opened
    for spark, _ in opened.values():
        spark.stop()


@pytest.mark.parametrize("suite, query, checksum, joins", [
    pytest.param(*case, id=f"{case[0]}-{case[1]}", marks=[pytest.mark.wide] if case[0] == "tpcds" and number % 3 else [])
    for number, case in enumerate(CASES)])
def test_query(suites, suite, query, checksum, joins):
    spark, texts = suites[suite]
    frame = spark.sql(texts[query])
    assert IS_UNOPTIMIZED or joins_without_keys(frame) <= int(joins), frame._explain_string()
    assert tpc.checksum(frame.collect()) == checksum


@pytest.mark.wide
def test_the_recording_is_sparks(tmp_path):
    server, text = ApacheSpark(tmp_path, overrides={"spark.sql.shuffle.partitions": 1, "spark.sql.adaptive.enabled": "false"}), HEADER
    try:
        server.start()
        for suite in SCALES:
            spark = session(server, suite)
            for query, sql in tpc.queries(suite).items():
                frame = spark.sql(sql)
                text += f"{suite} {query} {tpc.checksum(frame.collect())} {joins_without_keys(frame)}\n"
            spark.stop()
    finally:
        server.stop()

    if os.environ.get("UPDATE"):
        RECORDED.write_text(text)
    assert text == RECORDED.read_text()
