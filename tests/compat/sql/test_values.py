"""Intervals in files, `spark.sql.timestampType` outside SQL, and what depends on the client's version."""

import datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pyspark
import pytest

pytestmark = pytest.mark.spark

INTERVALS = """SELECT INTERVAL '-3' DAY AS d, INTERVAL '26:30' HOUR TO MINUTE AS h, INTERVAL '2' YEAR AS y"""
TEXTS = ("INTERVAL '-3' DAY", "INTERVAL '26:30' HOUR TO MINUTE", "INTERVAL '2' YEAR")
SPARK_4 = int(pyspark.__version__[0]) >= 4


def texts(frame):
    return [tuple(row) for row in frame.selectExpr(*(f"CAST({name} AS STRING)" for name in frame.columns)).collect()]


def test_parquet_stores_intervals_as_months_and_microseconds(spark, tmp_path):
    path = str(tmp_path / "rows")
    spark.sql(f"SELECT *, map(d, array(named_struct('y', y))) AS m FROM ({INTERVALS})").write.parquet(path)
    day_us = 86_400_000_000
    assert pq.read_table(path).to_pylist() == [{"d": -3 * day_us, "h": 95_400_000_000, "y": 24, "m": [(-3 * day_us, [{"y": 24}])]}]

    expected = [(*TEXTS, "{INTERVAL '-3' DAY -> [{INTERVAL '2' YEAR}]}")]
    assert texts(spark.read.parquet(path)) == expected
    assert texts(spark.read.parquet(path).where("d = INTERVAL -3 DAYS AND h > INTERVAL 1 DAY AND y = INTERVAL 24 MONTHS")) == expected
    assert texts(spark.read.parquet(path).where("d > INTERVAL -3 DAYS")) == []


def test_days_that_an_earlier_build_stored_as_seconds_are_read_beside_new_ones(spark, tmp_path):
    pq.write_table(pa.table({"d": [5 * 86_400, None]}), tmp_path / "earlier.parquet")
    spark.sql("SELECT INTERVAL 7 DAYS AS d").write.mode("append").parquet(str(tmp_path))
    rows = spark.read.schema("d INTERVAL DAY").option("pathGlobFilter", "*.parquet").parquet(str(tmp_path)).orderBy("d").collect()
    assert [row.d for row in rows] == [None, datetime.timedelta(days=5), datetime.timedelta(days=7)]


@pytest.mark.parametrize("kind", ["parquet", "json", "csv"])
def test_a_table_of_files_keeps_the_fields_of_intervals(spark, kind):
    spark.sql(f"CREATE TABLE spans_{kind} USING {kind} AS {INTERVALS}")
    spark.sql(f"INSERT INTO spans_{kind} {INTERVALS}")
    assert texts(spark.table(f"spans_{kind}")) == [TEXTS, TEXTS]


def test_the_timestamp_type_applies_to_schemas_and_to_inference(spark, tmp_path):
    folder = tmp_path / "rows" / "p=2024-01-02 03%3A04%3A05"
    folder.mkdir(parents=True)
    (folder / "a.csv").write_text("2024-01-02,2024-01-02T03:04:05\n2024-01-02T03:04:05,2024-01-02T03:04:05Z\n")
    spark.conf.set("spark.sql.timestampType", "TIMESTAMP_NTZ")

    inferred = spark.read.csv(str(folder.parent), inferSchema=True)
    assert inferred.dtypes == [("_c0", "timestamp_ntz"), ("_c1", "timestamp"), ("p", "timestamp_ntz")]
    assert spark.read.schema("a TIMESTAMP, b TIMESTAMP_LTZ").csv(str(folder / "a.csv")).dtypes[:2] == [("a", "timestamp_ntz"), ("b", "timestamp")]
    assert spark.createDataFrame([], "t TIMESTAMP").dtypes == [("t", "timestamp_ntz")]


def test_keywords_are_those_of_the_version_and_reserved_only_if_enforced(spark):
    def keywords():
        return dict(spark.sql("SELECT * FROM sql_keywords() WHERE keyword IN ('SELECT', 'LIMIT', 'DECLARE')").collect())

    later = {"DECLARE": False} if SPARK_4 else {}
    assert keywords() == {"SELECT": False, "LIMIT": False, **later}
    spark.conf.set("spark.sql.ansi.enabled", "true")
    spark.conf.set("spark.sql.ansi.enforceReservedKeywords", "true")
    assert keywords() == {"SELECT": True, "LIMIT": False, **later}


@pytest.mark.skipif(SPARK_4, reason="the golden corpus has the answers of Spark 4")
def test_answers_of_spark_3(spark):
    spark.conf.set("spark.sql.ansi.enabled", "true")
    rows = spark.sql("SELECT floor(-1e30) AS f, DATE '2024-01-02' - NULL AS d, hex(encode('€ą', 'windows-1252')) AS e")
    assert rows.dtypes == [("f", "bigint"), ("d", "date"), ("e", "string")]
    assert rows.collect() == [(-(2**63), None, "803F")]
