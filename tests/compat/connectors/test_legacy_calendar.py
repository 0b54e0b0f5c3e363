"""Dates and timestamps that Spark 2, or the rebase mode LEGACY, has stored in the Julian calendar."""
import fastavro
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

# 1000-01-01 in the Julian calendar, and its midnight in UTC.
DAY = -354_280
DAY_US = 86_400_000_000
TIME = DAY * DAY_US
REBASED, STORED = "1000-01-01", "1000-01-06"
INSTANT = pa.timestamp("us", "UTC")


def metadata(**entries):
    return {f"org.apache.spark.{key}": value for key, value in {"timeZone": "UTC", **entries}.items()}


def write(path, int96=False, days=(DAY, 0), times=(TIME, 0), **entries):
    columns = {"d": pa.array(days, pa.date32()), "t": pa.array(times, INSTANT)}
    offsets = list(range(len(days) + 1))
    columns["s"] = pa.StructArray.from_arrays(list(columns.values()), list(columns))
    columns["a"] = pa.ListArray.from_arrays(offsets, columns["t"])
    columns["m"] = pa.MapArray.from_arrays(offsets, columns["d"], columns["s"])
    pq.write_table(pa.table(columns, metadata=metadata(**entries)), path / "f", use_deprecated_int96_timestamps=int96, row_group_size=1)
    return str(path)


def texts(rows):
    return sorted(row[0].replace(" 00:00:00", "") for row in rows.selectExpr("string(struct(d, t, s, a, m))").collect())


def text(day, time):
    return f"{{{day}, {time}, {{{day}, {time}}}, [{time}], {{{day} -> {{{day}, {time}}}}}}}"


@pytest.mark.parametrize(("entries", "int96", "options", "day", "time"), [
    ({"version": "2.4.8"}, False, {"datetimeRebaseMode": "CORRECTED"}, REBASED, REBASED),
    ({"version": "3.0.1"}, True, {}, STORED, REBASED),
    ({"version": "3.0.1"}, False, {"datetimeRebaseMode": "LEGACY"}, STORED, STORED),
    ({"version": "3.5.0", "legacyDateTime": ""}, True, {}, REBASED, STORED),
    ({"version": "3.5.0", "legacyINT96": ""}, True, {}, STORED, REBASED),
    ({}, True, {"datetimeRebaseMode": "LEGACY"}, REBASED, STORED),
    ({}, True, {"int96RebaseMode": "LEGACY"}, STORED, REBASED),
])
def test_the_metadata_and_then_the_modes_name_the_calendar(spark, tmp_path, entries, int96, options, day, time):
    rows = spark.read.load(write(tmp_path, int96, **entries), "parquet", **options)
    assert texts(rows.where(f"s.d = '{day}' AND t = '{time}'")) == [text(day, time)]
    assert rows.where(f"d = '{day}' AND t = '{time}'").count() == 1


def test_dates_keep_their_year_month_and_day(spark, tmp_path):
    days = {-719_530: "0000-01-01", -719_164: "0001-01-01", DAY + 58: "1000-02-28", DAY + 59: "1000-03-01", DAY + 60: "1000-03-01",
            -141_428: "1582-10-04", -141_427: "1582-10-15"}
    path = write(tmp_path, days=list(days), times=[None] * len(days), version="2.4.8")
    for kind in "DATE", "TIMESTAMP_NTZ":
        assert [row[0] for row in spark.read.schema(f"d {kind}").parquet(path).selectExpr("string(date(d))").collect()] == list(days.values())
    assert [row.d for row in spark.read.schema("d INT").parquet(path).collect()] == list(days)


@pytest.mark.parametrize(("zone", "shifts"), [
    ("America/Los_Angeles", {-12_219_264_001: -864_422, -12_219_264_000: -422, -2_717_640_001: -422, -2_717_640_000: 0}),
    ("Europe/Paris", {-62_135_773_200: 175_839, -2_208_988_801: 3039, -2_208_988_800: 0}),
])
def test_timestamps_move_by_the_seconds_of_sparks_tables(spark, tmp_path, zone, shifts):
    path = write(tmp_path, days=[0] * len(shifts), times=[time * 10**6 for time in shifts], version="2.4.8", timeZone=zone)
    assert spark.read.parquet(path).selectExpr("unix_seconds(t)").collect() == [(time + shift,) for time, shift in shifts.items()]


def test_a_delta_table_is_converted_once(spark, tmp_path):
    path = write(tmp_path, int96=True, version="2.4.8")
    spark.sql(f"CONVERT TO DELTA parquet.`{path}`")
    stream = spark.readStream.load(path, "delta").where(f"d = '{REBASED}'").writeStream.trigger(availableNow=True)
    stream.start(format="memory", queryName="old_rows").awaitTermination()
    spark.sql(f"DELETE FROM delta.`{path}` WHERE d > '{REBASED}'")
    assert texts(spark.table("old_rows")) == texts(spark.read.load(path, "delta")) == [text(REBASED, REBASED)]


@pytest.mark.wide
def test_the_change_feed_and_deletion_vectors_have_converted_rows(spark, tmp_path):
    path = write(tmp_path, version="2.4.8")
    spark.sql(f"CONVERT TO DELTA parquet.`{path}`")
    spark.sql(f"ALTER TABLE delta.`{path}` SET TBLPROPERTIES (delta.enableChangeDataFeed = true, delta.enableDeletionVectors = true)")
    spark.sql(f"DELETE FROM delta.`{path}` WHERE d = '{REBASED}'")
    assert texts(spark.read.load(path, "delta", readChangeFeed=True, startingVersion=2)) == [text(REBASED, REBASED)]


@pytest.mark.wide
def test_workers_get_the_modes(start_workers, tmp_path):
    cluster = start_workers(count=2)
    spark = cluster.session()
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    for name in "ab":
        (tmp_path / name).mkdir()
    rows = spark.read.parquet(*(write(tmp_path / name) for name in "ab"), datetimeRebaseMode="LEGACY")
    before = cluster.plans()
    assert texts(rows.where(f"d = '{REBASED}'")) == [text(REBASED, REBASED)] * 2
    assert (cluster.plans(), cluster.fallbacks()) == (before + 1, 0)


def test_avro_converts_dates_and_instants(spark, tmp_path):
    day = {"type": "int", "logicalType": "date"}
    types = {"d": day, "a": {"type": "array", "items": day}, "t": {"type": "long", "logicalType": "timestamp-millis"},
             "n": {"type": "long", "logicalType": "local-timestamp-micros"}}
    schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}
    with (tmp_path / "old.avro").open("wb") as file:
        fastavro.writer(file, schema, [{"d": DAY, "a": [DAY], "t": TIME // 1000, "n": TIME}], metadata=metadata(version="2.4.8"))
    for columns in None, "n TIMESTAMP_NTZ, t TIMESTAMP, a ARRAY<TIMESTAMP_NTZ>, d TIMESTAMP_NTZ":
        rows = spark.read.load(str(tmp_path), "avro", columns)
        assert rows.selectExpr(*(f"string(date({name}))" for name in ["d", "a[0]", "t", "n"])).first() == (REBASED, REBASED, REBASED, STORED)
        assert rows.count() == 1
    with pytest.raises(PySparkException, match="datetimeRebaseMode"):
        spark.read.load(str(tmp_path), "avro", datetimeRebaseMode="EXCEPTION").collect()
