"""Settings pass through one table, however they are set."""
import datetime
import json
import os
import re
import subprocess
import sys
from functools import partial

import java_17
import peers
import pyarrow as pa
import pyarrow.parquet as pq
import pyspark
import pytest
from fetch import fetched
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from spark_settings import ROOT, TABLES

pytestmark = pytest.mark.spark

SQL, DELTA = "spark.sql.", "spark.databricks.delta."


@pytest.fixture
def session(andiron):
    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set(f"{SQL}session.timeZone", "UTC")
    yield session
    session.stop()


# A key, a value, and the error's class if it is refused.
VALUES = [
    (f"{SQL}ansi.enabled", "yes", "INVALID_CONF_VALUE.TYPE_MISMATCH"),
    (f"{SQL}streaming.minBatchesToRetain", "many", "INVALID_CONF_VALUE.TYPE_MISMATCH"),
    (f"{SQL}adaptive.enabled", "ture", "INVALID_CONF_VALUE.TYPE_MISMATCH"),
    (f"{SQL}mapKeyDedupPolicy", "FIRST_WIN", "INVALID_CONF_VALUE.OUT_OF_RANGE_OF_OPTIONS"),
    (f"{SQL}session.timeZone", "Europe/Atlantis", "INVALID_CONF_VALUE.TIME_ZONE"),
    (f"{DELTA}maxCommitAttempts", "-1", "INVALID_CONF_VALUE.REQUIREMENT"),
    (f"{SQL}globalTempDatabase", "global", "UNSUPPORTED_FEATURE"),
    (f"{SQL}legacy.statisticalAggregate", "true", "UNSUPPORTED_FEATURE"),
    (f"{SQL}legacy.parseQueryWithoutEof", "true", "UNSUPPORTED_FEATURE"),
    (f"{SQL}columnNameOfCorruptRecord", "${system:user.name}", "UNSUPPORTED_FEATURE"),
    (f"{SQL}storeAssignmentPolicy", "STRICT", "UNSUPPORTED_FEATURE"),
    (f"{SQL}caseSensitive", "TRUE", None),
    (f"{SQL}shuffle.partitions", "auto", None),
    (f"{SQL}streaming.pollingDelay", "1s", None),
    (f"{SQL}extensions", "io.delta.sql.DeltaSparkSessionExtension", None),
    (f"{SQL}legacy.truncateForEmptyRegexSplit", "true", None),
    (f"{SQL}autoBroadcastJoinThreshold", "-1", None),
]


@pytest.mark.parametrize("way", ["conf.set", "SET"])
def test_conf_set_and_sql_take_the_same_values(session, way):
    def set_value(key, value):
        return session.conf.set(key, value) if way == "conf.set" else session.sql(f"SET {key}={value}").collect()

    for key, value, error in VALUES:
        if error:
            value_before = session.conf.get(key)
            with pytest.raises(PySparkException, match=error):
                set_value(key, value)
            assert session.conf.get(key) == value_before
            set_value(key, value_before)
        else:
            set_value(key, value)
        assert session.conf.get(key) == session.sql(f"SET {key}").first().value == (value_before if error else value)


@pytest.mark.filterwarnings("ignore:.*(INVALID_CONF_VALUE|UNSUPPORTED_FEATURE)")
def test_a_session_whose_builder_has_a_rejected_value_runs_nothing_until_it_is_corrected(andiron, tmp_path):
    mode, legacy = f"{SQL}sources.partitionOverwriteMode", f"{SQL}legacy.statisticalAggregate"
    corrections = [(mode, "dynamc", lambda session: session.conf.set(mode, "dynamic")),
                   (mode, "dynamc", lambda session: session.sql(f"SET {mode}=dynamic")),
                   (legacy, "true", lambda session: session.conf.unset(legacy)),
                   (legacy, "true", lambda session: session.sql(f"RESET {legacy}")),
                   (legacy, "true", lambda session: session.sql("RESET"))]
    for key, value, correct in corrections:
        session = SparkSession.builder.remote(andiron.remote).config(key, value).create()
        rows = session.range(1)
        for statement in rows.count, partial(rows.write.json, str(tmp_path / "rows")), partial(session.sql, "CREATE DATABASE never"):
            with pytest.raises(PySparkException, match=f"its setting {key} is set again or unset.*{value}"):
                statement()
        correct(session)
        assert rows.count() == 1 and not session.catalog.databaseExists("never") and not (tmp_path / "rows").exists()
        session.stop()


def test_a_server_does_not_start_with_a_rejected_value(start):
    for key, value, error in [*VALUES, (f"{SQL}defaultCatalog", "typo", "there is no catalog typo")]:
        if error:
            with pytest.raises(RuntimeError, match=f"cannot use the config {key}: .*{error}"):
                start(overrides=[f"{key}={value}"])


def test_a_stream_and_a_write_cannot_have_an_implicit_product_if_that_is_turned_off(session):
    session.conf.set(f"{SQL}crossJoin.enabled", "false")
    stream = session.readStream.format("rate-micro-batch").option("rowsPerBatch", 1).load().join(session.range(2))
    with pytest.raises(PySparkException, match="implicit cartesian product"):
        stream.writeStream.format("noop").trigger(once=True).start().awaitTermination()
    stream.where("id = value").writeStream.format("noop").trigger(once=True).start().awaitTermination()
    with pytest.raises(PySparkException, match="implicit cartesian product"):
        session.range(2).join(session.range(2).toDF("other")).write.format("noop").mode("append").save()


def test_the_builder_and_the_server_take_the_other_values(andiron, start):
    taken = {key: value for key, value, error in VALUES if not error}
    built = SparkSession.builder.remote(andiron.remote).config(map=taken).create()
    server = start(overrides=[f"{SQL}catalog.shop.password=hunter2", *(f"{key}={value}" for key, value in taken.items())])
    started = SparkSession.builder.remote(server.remote).create()

    for session in built, started:
        assert {key: session.conf.get(key, None) for key in taken} == taken
    assert started.conf.get(f"{SQL}catalog.shop.password", None) is None

    for session, value in (built, "false"), (started, "TRUE"):
        session.sql(f"SET {SQL}caseSensitive=true")
        session.sql(f"RESET {SQL}caseSensitive")
        assert session.conf.get(f"{SQL}caseSensitive") == value
        session.stop()


def test_the_warehouse_is_static(session):
    for statement in f"SET {SQL}warehouse.dir=other", f"RESET {SQL}warehouse.dir":
        with pytest.raises(PySparkException, match="CANNOT_MODIFY_STATIC_CONFIG"):
            session.sql(statement)


def test_the_legacy_path_option_is_one_more_path_of_several(session, tmp_path):
    for name in "abc":
        (tmp_path / name).write_text(name)
    session.conf.set(f"{SQL}legacy.pathOptionBehavior.enabled", "true")
    for names, expected in ("b", "b"), ("bc", "abc"):
        rows = session.read.option("path", str(tmp_path / "a")).text([str(tmp_path / name) for name in names]).collect()
        assert "".join(sorted(row.value for row in rows)) == expected


def test_timestamps_are_collected_in_every_kind_of_zone(session):
    for zone, hour in ("GMT+8", 8), ("UTC+05:30", 5), ("UT-1", 23), ("PST", 16), ("Z", 0), ("+2", 2), ("Asia/Tokyo", 9):
        session.sql(f"SET TIME ZONE '{zone}'")
        row = session.sql("SELECT t, array(t) nested, hour(t) h FROM (SELECT timestamp_seconds(86400) t)").first()
        assert (row.t.timestamp(), row.nested[0].timestamp(), row.h) == (86400, 86400, hour), zone


def operations(session, folder):
    """An example of each operation that the table names."""
    def sql(text):
        return lambda: session.sql(text).collect()

    delta = f"delta.`{folder}/t`"
    session.sql(f"CREATE TABLE {delta} (n INT) USING delta")
    rows = session.sql("SELECT 1 n")
    functions = ["from_csv", "from_json", "from_protobuf", "from_xml", "histogram_numeric", "map", "map_concat", "map_from_arrays",
                 "map_from_entries", "spark_partition_id", "split", "to_protobuf", "transform_keys"]
    return {
        **{f"{name}()": sql(f"SELECT {name}(1, 2)") for name in functions},
        **{f"reading {name}": lambda name=name: session.read.format(name).load(str(folder)).collect()
           for name in ("avro", "csv", "json", "parquet", "text", "xml")},
        "CONVERT TO DELTA": sql(f"CONVERT TO DELTA parquet.`{folder}`"),
        "CREATE TABLE": sql("CREATE TABLE t (n INT)"),
        "CREATE VIEW": sql("CREATE TEMPORARY VIEW v AS SELECT 1"),
        "GROUP BY in a correlated subquery": sql("SELECT (SELECT count(*) FROM range(2) b WHERE a.id = b.id GROUP BY id) FROM range(3) a"),
        "INSERT with PARTITION": sql(f"INSERT INTO {delta} PARTITION (p = null) VALUES (1)"),
        "Iceberg tables": sql("SHOW NAMESPACES IN iceberg"),
        "MERGE": sql(f"MERGE INTO {delta} USING (SELECT 1 m) s ON n = m WHEN MATCHED THEN DELETE"),
        "SHOW DATABASES": sql("SHOW DATABASES"),
        "SHOW TABLES": sql("SHOW TABLES"),
        "UPDATE": sql(f"UPDATE {delta} SET n = 2"),
        "VACUUM": sql(f"VACUUM {delta}"),
        "an aggregation in a correlated subquery": sql("SELECT (SELECT count(*) FROM range(2) b WHERE a.id = b.id) FROM range(3) a"),
        "explain": sql("EXPLAIN SELECT 1"),
        "jdbc": lambda: session.read.format("jdbc").load().collect(),
        "replaceWhere": lambda: rows.write.format("delta").mode("overwrite").option("replaceWhere", "n = 1").save(f"{folder}/t"),
        "showing binary values": lambda: session.sql("SELECT array(X'01')").show(),
        "writeTo with a path": lambda: rows.writeTo("t").option("path", f"{folder}/u").create(),
        "writing delta": lambda: rows.write.format("delta").mode("append").save(f"{folder}/t"),
    }


def test_each_operation_refuses_its_settings(session, tmp_path):
    examples = operations(session, tmp_path)
    for setting in (setting for settings in TABLES.values() for setting in settings.values()):
        if setting.operations == "-":
            continue
        values = {"boolean": ["true", "false"], "int": ["1"], "string": ["other"]}.get(setting.type, setting.type.split("|"))
        session.conf.set(setting.key, next(value for value in values if value not in re.split("[ |]", setting.support)))
        for operation in setting.operations.split(","):
            with pytest.raises(PySparkException, match=re.escape(f"`{setting.key}` for {operation}:")):
                examples[operation]()
        assert session.sql("SELECT (SELECT count(*) FROM range(1))").collect() == [(1,)]
        session.conf.unset(setting.key)


def test_the_rebase_mode_legacy_converts_only_old_values_of_other_writers(session, tmp_path):
    old, new = datetime.datetime(1000, 1, 1), datetime.datetime(2000, 1, 1)
    for name, time in ("old", old), ("new", new):
        pq.write_table(pa.table({"d": [time.date()], "t": [time]}), tmp_path / name, use_deprecated_int96_timestamps=True)
    for form in "parquet", "avro":
        session.sql("SELECT DATE'1000-01-01' d").write.format(form).save(str(tmp_path / form))
    (tmp_path / "unmarked.avro").write_bytes(next(tmp_path.glob("avro/*.avro")).read_bytes().replace(b"spark.version", b"other.version"))

    def years(form, name, column="d"):
        return session.read.format(form).load(str(tmp_path / name)).selectExpr(f"year({column})").first()[0]

    for key, form, name, column in [("parquet.datetimeRebaseModeInRead", "parquet", "old", "d"),
                                    ("legacy.parquet.int96RebaseModeInRead", "parquet", "old", "t"),
                                    ("avro.datetimeRebaseModeInRead", "avro", "unmarked.avro", "d")]:
        assert years(form, name, column) == 1000
        session.conf.set(SQL + key, "LEGACY")
        assert years(form, name, column) == 999
    assert (years("parquet", "new"), years("parquet", "parquet"), years("avro", "avro")) == (2000, 1000, 1000)


@pytest.mark.parametrize("form", ["parquet", "delta"])
def test_timestamps_are_written_in_milliseconds(session, tmp_path, form):
    session.conf.set(f"{SQL}parquet.outputTimestampType", "TIMESTAMP_MILLIS")
    rows = session.sql("SELECT t, array(named_struct('t', t)) a FROM (SELECT timestamp_micros(us) t FROM VALUES (1999), (-1), (NULL) v(us))")
    rows.write.format(form).save(str(tmp_path / "t"))
    read = session.read.format(form).load(str(tmp_path / "t")).selectExpr("unix_micros(t) us", "unix_micros(a[0].t)").orderBy("us")
    assert read.collect() == [(None, None), (-1000, -1000), (1000, 1000)]


def test_the_size_of_null_can_be_null_outside_ansi_mode(session):
    session.conf.set(f"{SQL}ansi.enabled", "false")
    sizes = "SELECT size(a), cardinality(m) FROM VALUES (array(1, 2), map(1, 2)), (NULL, NULL) t(a, m)"
    assert session.sql(sizes).collect() == [(2, 1), (-1, -1)]
    session.conf.set(f"{SQL}legacy.sizeOfNull", "false")
    assert session.sql(sizes).collect() == [(2, 1), (None, None)]


def test_string_literals_can_keep_their_backslashes(session, tmp_path):
    session.conf.set(f"{SQL}parser.escapedStringLiterals", "true")
    session.sql(r"""CREATE VIEW escapes AS SELECT regexp_extract('order 42', '(\d+)', 1) a, 'a\n' "\'" b, r'\t' c""")
    assert session.range(1).selectExpr(r"'\n'").first()[0] == r"\n"
    with pytest.raises(PySparkException, match="a backslash with spark.sql.parser.escapedStringLiterals"):
        session.sql(r"CREATE TABLE never (s STRING DEFAULT '\n') USING parquet")

    write = session.sql(r"SELECT '\n' s").write.format("delta").mode("overwrite")
    write.save(str(tmp_path))
    write.option("replaceWhere", r"s = '\n'").save(str(tmp_path))
    session.conf.unset(f"{SQL}parser.escapedStringLiterals")
    assert session.read.format("delta").load(str(tmp_path)).collect() == [(r"\n",)]
    assert session.table("escapes").collect() == [("42", r"a\n\'", r"\t")]


def test_parquet_has_binary_as_strings_and_nanoseconds_as_numbers(session, tmp_path):
    ns = 1_700_000_000_123_456_789
    times = pa.array([ns, ns + 1], pa.timestamp("ns"))
    pq.write_table(pa.table({"b": [b"a", b"b"], "nested": [[{"b": b"c"}], None], "fixed": pa.array([b"d", b"e"], pa.binary(1)),
                             "ns": times, "list": pa.ListArray.from_arrays([0, 1, 2], times),
                             "us": pa.array([1, 2], pa.timestamp("us", "UTC"))}), tmp_path / "other")
    session.sql("SELECT X'61' b").write.parquet(str(tmp_path / "own"))
    session.conf.set(f"{SQL}parquet.binaryAsString", "true")
    session.conf.set(f"{SQL}legacy.parquet.nanosAsLong", "true")

    rows = session.read.parquet(str(tmp_path / "other"))
    assert [kind for _, kind in rows.dtypes] == ["string", "array<struct<b:string>>", "binary", "bigint", "array<bigint>", "timestamp"]
    assert rows.filter(f"ns = {ns} AND b = 'a'").select("b", "nested.b", "ns", "list").collect() == [("a", ["c"], ns, [ns])]
    assert session.read.parquet(str(tmp_path / "own")).dtypes == [("b", "binary")]


def test_the_legacy_policy_stores_what_does_not_fit_as_a_cast_does(session):
    for form in "parquet", "delta":
        session.sql(f"CREATE TABLE legacy_{form} (n INT, small TINYINT) USING {form}")
        insert = f"INSERT INTO legacy_{form} VALUES ('x', 257)"
        session.conf.unset(f"{SQL}storeAssignmentPolicy")
        with pytest.raises(PySparkException, match="CAST"):
            session.sql(insert)
        session.conf.set(f"{SQL}storeAssignmentPolicy", "legacy")
        session.sql(insert)
        assert session.table(f"legacy_{form}").collect() == [(None, 1)]

    session.sql("UPDATE legacy_delta SET n = '1.5'")
    session.sql("MERGE INTO legacy_delta USING (SELECT 1 k) s ON n = k WHEN MATCHED THEN UPDATE SET small = 258")
    assert session.table("legacy_delta").collect() == [(1, 2)]
    session.sql("CREATE TABLE iceberg.db.legacy (n INT) USING iceberg")
    with pytest.raises(PySparkException, match="storeAssignmentPolicy"):
        session.sql("INSERT INTO iceberg.db.legacy VALUES (1L)")


def test_settings_of_base64_and_of_views(session):
    lengths = "SELECT length(base64(repeat('a', 60)))"
    session.sql(f"CREATE TEMPORARY VIEW v AS {lengths}")
    session.conf.set(f"{SQL}chunkBase64String.enabled", "false")
    assert (session.sql(lengths).first()[0], session.table("v").first()[0]) == (80, 82)
    session.conf.set(f"{SQL}legacy.useCurrentConfigsForView", "true")
    assert session.table("v").first()[0] == 80


def test_settings_of_progress_and_of_the_sinks_log(session, tmp_path):
    source, out = str(tmp_path / "in"), str(tmp_path / "out")
    for number in range(3):
        session.range(number, number + 1).coalesce(1).write.mode("append").json(source)
    session.conf.set(f"{SQL}streaming.numRecentProgressUpdates", "2")
    rows = session.readStream.schema("id LONG").option("maxFilesPerTrigger", 1).json(source)
    query = rows.writeStream.format("json").option("checkpointLocation", str(tmp_path / "c")).trigger(availableNow=True).start(out)
    query.awaitTermination()
    assert len(query.recentProgress) == 2

    (tmp_path / "out/stray.json").write_text('{"id": 9}\n')
    assert session.read.json(out).count() == 3
    session.conf.set(f"{SQL}streaming.fileStreamSink.ignoreMetadata", "true")
    assert session.read.json(out).count() == 4


# The table's type is not the one that the original's converter shows.
OWN_TYPES = {
    # The original checks a string by a function.
    f"{SQL}session.timeZone", f"{SQL}streaming.multipleWatermarkPolicy", f"{SQL}streaming.stateStore.encodingFormat",
    f"{DELTA}changeDataFeed.defaultSchemaModeForColumnMappingTable",
    # The values of Databricks, and sizes with a suffix, are taken too.
    f"{SQL}shuffle.partitions", f"{DELTA}autoCompact.enabled", f"{DELTA}optimizeWrite.enabled",
    *(f"{DELTA}{feature}.{limit}FileSize" for feature in ("autoCompact", "optimize") for limit in ("min", "max"))}
DEFAULTS_OF_THE_MACHINE = {f"{SQL}session.timeZone", f"{SQL}warehouse.dir"}
UNITS = {"bytes in BYTE": "bytes", "bytes in MiB": "mebibytes",
         "time in MILLISECONDS": "ms", "time in SECONDS": "seconds", "time in MINUTES": "minutes"}


def originals(spark_home, connectors):
    """The settings of Spark and Delta, from their jars."""
    delta = (peers.jars(connectors) / "jars").glob("delta-*")
    command = [java_17.program(), "-cp", os.pathsep.join(map(str, [*delta, f"{spark_home}/jars/*"])), ROOT / "tests/peers/Settings.java"]
    printed = subprocess.run(command, env={**os.environ, "SPARK_LOCAL_IP": "127.0.0.1"}, capture_output=True, text=True, check=True).stdout
    return {entry["key"]: entry for entry in map(json.loads, printed.splitlines())}


def types_of(refusals):
    """The types that the table may give a setting, or all its words, by what its converter refuses."""
    refusal = refusals["x y"] or ""
    if found := re.search(r"should be one of '?(.*?)(?:'\. SQLSTATE|, but was)", refusal):
        return set(found[1].split(", "))
    if found := re.search(r"should be (?:a/an ')?(boolean|int|long|double|(?:bytes|time) in \w+)", refusal):
        return {UNITS.get(found[1], found[1])}
    if refusal.startswith("For input string"):
        return {"int" if refusals["true"] else "boolean"}
    # Spark 3.5 does not name the unit.
    return set() if refusal.startswith(("Size must", "Time must")) else {"string"}


@pytest.mark.wide
@pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="takes Spark 3.5 from its PySpark")
def test_the_table_has_the_settings_of_the_originals():
    spark_4 = (ROOT / "tests/requirements/spark-4.3-server.txt").read_text().split()[-1]
    folder = fetched(spark_4, lambda folder: [[sys.executable, "-m", "pip", "install", "--no-deps", "--target", folder, spark_4]])
    old, new = originals(peers.spark_home(sys.executable), "spark"), originals(folder / "pyspark", "spark-4")
    ours = {**TABLES["Spark"], **TABLES["Delta"]}
    assert sorted(ours) == sorted({*old, *new})
    for key, setting in ours.items():
        entries = [release[key] for release in (old, new) if key in release]
        assert all(entry["static"] == (setting.scope == "static") for entry in entries), key

        defaults = [re.sub(r"^\d\.\d=", "", default) for default in setting.defaults.split(";")]
        expected = ["~" if entry["default"] is None else entry["default"] for entry in (entries[0], entries[-1])]
        assert key in DEFAULTS_OF_THE_MACHINE or [defaults[0], defaults[-1]] == expected, key

        other_keys = {entry["alternatives"] for entry in entries} | set(re.findall("<value of (.*)>", entries[-1]["declared"]))
        assert {setting.other_key} == (other_keys - {""} or {"-"}), key

        types = types_of(entries[-1]["refusals"])
        types |= types_of(entries[0]["refusals"]) - {"string"} if len(types) > 1 else set()
        assert key in OWN_TYPES or set(setting.type.split(">=")[0].split("|")) == types, key
