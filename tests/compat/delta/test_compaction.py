"""Delta's optimized writes, auto compaction and `dataChange=false`, and the compaction of a file sink's log.

`compat --full` expects the same of Apache Spark.
"""
import json
import shutil

import pytest
from peers import ApacheSpark
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

pytestmark = pytest.mark.spark

DELTA, SINK_LOG = "spark.databricks.delta.", "spark.sql.streaming.fileSink.log."


@pytest.fixture(scope="module")
def server(request, apache, tmp_path_factory):
    if not apache:
        yield request.getfixturevalue("andiron")
        return
    settings = {f"{DELTA}snapshotPartitions": 1, "spark.sql.shuffle.partitions": 1, "spark.sql.codegen.wholeStage": "false",
                f"{DELTA}optimizeWrite.maxShufflePartitions": 4}
    started = ApacheSpark(tmp_path_factory.mktemp("spark"), overrides=settings).start()
    yield started
    started.stop()


@pytest.fixture
def spark(server):
    session = SparkSession.builder.remote(server.remote).create()
    yield session
    session.stop()


def commits(table):
    return [[json.loads(line) for line in path.read_text().splitlines()] for path in sorted(table.glob("_delta_log/*.json"))]


def history(table):
    """Each commit's operation, and the files that it adds and removes."""
    return [f"{commit[0]['commitInfo']['operation']} +{sum('add' in action for action in commit)} -{sum('remove' in action for action in commit)}"
            for commit in commits(table)]


def ids(spark, form, path):
    return sorted(row.id for row in spark.read.format(form).load(str(path)).collect())


def stream(spark, folder, form, batches, **options):
    """Runs one batch for each of these ids."""
    (folder / "in").mkdir(exist_ok=True)
    for n in batches:
        (folder / f"in/{n}.json").write_text(json.dumps({"id": n}))
    writer = spark.readStream.schema("id long").option("maxFilesPerTrigger", 1).json(str(folder / "in")).writeStream.trigger(availableNow=True)
    writer.start(str(folder / "out"), form, checkpointLocation=str(folder / "checkpoint"), **options).awaitTermination()


def entries(folder):
    return " ".join(sorted((path.name for path in folder.glob("out/_spark_metadata/[0-9]*")), key=lambda name: int(name.split(".")[0])))


def test_a_stream_is_compacted_whenever_it_has_enough_small_files(spark, tmp_path):
    spark.conf.set(f"{DELTA}autoCompact.enabled", "true")
    spark.conf.set(f"{DELTA}autoCompact.minNumFiles", "3")
    stream(spark, tmp_path, "delta", range(6))

    batch, compaction = "STREAMING UPDATE +1 -0", "OPTIMIZE +1 -3"
    assert history(tmp_path / "out") == [batch, batch, batch, compaction, batch, batch, compaction, batch]
    assert not any(file["dataChange"] for action in commits(tmp_path / "out")[3][1:] for file in action.values())
    assert ids(spark, "delta", tmp_path / "out") == list(range(6))


@pytest.mark.parametrize("key", ["delta.autoOptimize", "delta.autoOptimize.autoCompact"])
def test_the_first_write_with_auto_compaction_compacts_only_its_own_partition(spark, tmp_path, key):
    def append(n, partitions):
        rows = spark.sql(f"SELECT {n} id, explode(array({partitions})) p, 7 q")
        rows.write.format("delta").partitionBy("p", "q").option(key, "true").mode("append").save(str(tmp_path))

    spark.conf.set(f"{DELTA}autoCompact.enabled", "false")
    append(0, "'a:%', 'b'")
    append(1, "'a:%', 'b'")
    spark.conf.unset(f"{DELTA}autoCompact.enabled")
    append(2, "'a:%'")
    append(3, "'a:%'")

    assert history(tmp_path) == ["WRITE +2 -0", "WRITE +2 -0", "WRITE +1 -0", "OPTIMIZE +1 -3", "WRITE +1 -0"]
    entry = spark.sql(f"DESCRIBE HISTORY delta.`{tmp_path}`").collect()[1]
    predicate = json.dumps(["(('p <=> cast(a:% as string)) AND ('q <=> cast(7 as int)))"])
    assert entry.operationParameters == {"predicate": predicate, "zOrderBy": "[]", "clusterBy": "[]", "auto": "true"}
    assert (entry.readVersion, entry.isolationLevel, entry.isBlindAppend) == (2, "SnapshotIsolation", False)
    assert ids(spark, "delta", tmp_path) == [0, 0, 1, 1, 2, 3]


def test_a_merge_is_compacted_unless_its_files_are_large_enough(spark, tmp_path):
    spark.conf.set(f"{DELTA}autoCompact.minFileSize", 10)
    spark.range(0, 1, 1, 1).write.format("delta").save(str(tmp_path))
    spark.conf.set(f"{DELTA}autoCompact.enabled", "true")
    for n, size in [(1, 10), (2, 10_000)]:
        spark.conf.set(f"{DELTA}autoCompact.minFileSize", size)
        spark.sql(f"MERGE INTO delta.`{tmp_path}` t USING (SELECT {n}L id) s ON t.id = s.id WHEN NOT MATCHED THEN INSERT *")
    assert history(tmp_path) == ["WRITE +1 -0", "MERGE +1 -0", "MERGE +1 -0", "OPTIMIZE +1 -3"]
    assert ids(spark, "delta", tmp_path) == [0, 1, 2]


@pytest.mark.parametrize("mode, size, last", [("auto", "128MB", "OPTIMIZE +1 -2"), ("Legacy", "8k", "OPTIMIZE +1 -2"), ("auto", "8b", "WRITE +2 -0")])
def test_settings_for_databricks_are_accepted(spark, apache, tmp_path, mode, size, last):
    if apache:
        pytest.skip("Delta refuses these values")
    spark.conf.set(f"{DELTA}autoCompact.enabled", mode)
    spark.conf.set(f"{DELTA}autoCompact.maxFileSize", size)
    spark.range(0, 2, 1, 2).write.format("delta").save(str(tmp_path))
    assert history(tmp_path)[-1] == last


def test_optimize_write_is_taken_from_the_option_then_the_session_then_the_table(spark, tmp_path):
    def append(**options):
        spark.range(0, 4, 1, 2).write.format("delta").mode("append").options(**options).save(str(tmp_path))

    append(**{"delta.autoOptimize.optimizeWrite": "true"})
    spark.conf.set(f"{DELTA}optimizeWrite.enabled", "false")
    append()
    append(optimizeWrite="True")
    spark.conf.set(f"{DELTA}optimizeWrite.enabled", "true")
    spark.sql(f"UPDATE delta.`{tmp_path}` SET id = id + 1")

    assert history(tmp_path) == ["WRITE +1 -0", "WRITE +2 -0", "WRITE +1 -0", "UPDATE +1 -4"]
    assert ids(spark, "delta", tmp_path) == sorted([1, 2, 3, 4] * 3)
    with pytest.raises(PySparkException, match="Invalid value 'yes' for option 'optimizeWrite', must be 'true' or 'false'"):
        append(optimizeWrite="yes")


def test_an_optimized_write_makes_one_file_for_each_partition(spark, tmp_path):
    rows = spark.range(0, 40_000, 1, 2).selectExpr("id", "id % 70 p")
    rows.write.format("delta").partitionBy("p").option("optimizeWrite", "true").save(str(tmp_path))
    assert history(tmp_path) == ["WRITE +70 -0"]
    assert spark.read.format("delta").load(str(tmp_path)).where("id % 70 = p").count() == 40_000


@pytest.mark.parametrize("key, form", [(f"{DELTA}autoCompact.enabled", "delta"), (f"{DELTA}autoCompact.minNumFiles", "delta"),
                                       (f"{SINK_LOG}compactInterval", "json"), (f"{SINK_LOG}cleanupDelay", "json")])
def test_an_invalid_setting_is_refused_before_rows_are_written(spark, tmp_path, key, form):
    spark.conf.set(f"{DELTA}autoCompact.enabled", "true")
    with pytest.raises(PySparkException, match="often|must be one of"):
        spark.conf.set(key, "often")
        stream(spark, tmp_path, form, [0])
    assert not list(tmp_path.glob("out/part-*"))


def test_a_file_sink_keeps_its_interval_and_deletes_old_entries(spark, tmp_path):
    spark.conf.set(f"{SINK_LOG}compactInterval", "3")
    spark.conf.set("spark.sql.streaming.minBatchesToRetain", "3")
    stream(spark, tmp_path, "json", range(6))
    assert entries(tmp_path) == "0 1 2.compact 3 4 5.compact"

    spark.conf.set(f"{SINK_LOG}compactInterval", "4")
    spark.conf.set(f"{SINK_LOG}cleanupDelay", "0")
    spark.conf.set(f"{SINK_LOG}deletion", "false")
    stream(spark, tmp_path, "json", range(6, 9))
    assert entries(tmp_path) == "0 1 2.compact 3 4 5.compact 6 7 8.compact"

    spark.conf.unset(f"{SINK_LOG}deletion")
    stream(spark, tmp_path, "json", range(9, 13))
    assert entries(tmp_path) == "8.compact 9 10 11.compact 12"

    # A batch counts as written although its entry is gone.
    shutil.rmtree(tmp_path / "checkpoint")
    stream(spark, tmp_path, "json", [])
    assert entries(tmp_path) == "8.compact 9 10 11.compact 12"
    assert ids(spark, "json", tmp_path / "out") == list(range(13))


def test_files_beyond_the_retention_leave_the_log_of_a_file_sink(spark, tmp_path):
    spark.conf.set(f"{SINK_LOG}compactInterval", "3")
    stream(spark, tmp_path, "json", [0])
    entry = tmp_path / "out/_spark_metadata/0"
    entry.write_text("v1\n" + json.dumps({**json.loads(entry.read_text()[3:]), "modificationTime": 1}))
    entry.with_name(".0.crc").unlink(missing_ok=True)

    stream(spark, tmp_path, "json", [1, 2], retention="1h")
    assert ids(spark, "json", tmp_path / "out") == [1, 2]


def rearrange(spark, table, condition=None, rows=None, **options):
    rows = rows or spark.read.format("delta").load(str(table)).where(condition or "true")
    options |= {"replaceWhere": condition} if condition else {}
    rows.repartition(1).write.save(str(table), "delta", "overwrite", dataChange="false", **options)


@pytest.mark.parametrize("condition, commit", [(None, "WRITE +2 -4"), ("p = 1", "WRITE +1 -2")])
def test_a_write_without_data_change_is_hidden_from_streams_and_the_feed(spark, tmp_path, condition, commit):
    def copy():
        writer = spark.readStream.format("delta").load(str(table)).writeStream.trigger(availableNow=True)
        writer.start(str(tmp_path / "copy"), "json", checkpointLocation=str(tmp_path / "checkpoint")).awaitTermination()

    table = tmp_path / "t"
    rows = spark.range(0, 4, 1, 2).selectExpr("id", "id % 2 p")
    rows.write.option("delta.enableChangeDataFeed", "true").save(str(table), "delta", partitionBy="p")
    copy()
    rearrange(spark, table, condition)
    copy()

    info, *actions = commits(table)[1]
    assert (history(table)[1], info["commitInfo"]["isolationLevel"]) == (commit, "SnapshotIsolation")
    assert {(kind, file["dataChange"]) for action in actions for kind, file in action.items()} == {("add", False), ("remove", False)}
    assert ids(spark, "delta", table) == ids(spark, "json", tmp_path / "copy") == [0, 1, 2, 3]
    assert spark.read.load(str(table), "delta", readChangeFeed="true", startingVersion=1).count() == 0


def test_a_write_without_data_change_keeps_the_definition_and_replaces_whole_partitions(spark, tmp_path):
    rows = spark.range(0, 2, 1, 1).selectExpr("id", "id p")
    with pytest.raises(PySparkException, match="DELTA_DATA_CHANGE_FALSE.*Create a Delta table"):
        rearrange(spark, tmp_path, rows=rows)
    rows.write.save(str(tmp_path), "delta", partitionBy="p")
    for option, operation in [("mergeSchema", "Change the Delta table schema"), ("overwriteSchema", "Overwrite the Delta table schema")]:
        with pytest.raises(PySparkException, match=f"DELTA_DATA_CHANGE_FALSE.*{operation}"):
            rearrange(spark, tmp_path, rows=rows.selectExpr("*", "1 more"), **{option: "true"})
    with pytest.raises(PySparkException, match="DELTA_REPLACE_WHERE_WITH_FILTER_DATA_CHANGE_UNSET"):
        rearrange(spark, tmp_path, "p = 1 AND id = 1")
    assert history(tmp_path) == ["WRITE +2 -0"]


def test_a_stream_ignores_the_option_data_change(spark, tmp_path):
    stream(spark, tmp_path, "delta", [0], dataChange="false")
    assert [action["add"]["dataChange"] for action in commits(tmp_path / "out")[0] if "add" in action] == [True]


@pytest.mark.parametrize("way", ["saveAsTable", "insertInto"])
def test_a_table_is_rearranged_by_its_name(spark, apache, tmp_path, way):
    if apache and way == "saveAsTable":
        pytest.skip("Delta 3.2 cannot overwrite a table by saveAsTable in this release of Spark")
    name = f"rearranged_{way}"
    spark.range(0, 2, 1, 2).write.saveAsTable(name, "delta", path=str(tmp_path))
    getattr(spark.table(name).repartition(1).write.format("delta").mode("overwrite").option("dataChange", "false"), way)(name)
    assert [file["dataChange"] for action in commits(tmp_path)[1][1:] for file in action.values()] == [False] * 3
