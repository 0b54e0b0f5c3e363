"""Deletion vectors and row tracking. tests/generators/delta_turns.py has both with other programs in turns."""
import concurrent.futures
import json

import deltalake
import pyarrow
import pyarrow.parquet
import pytest
from confluent_kafka import Producer
from load import create
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

pytestmark = pytest.mark.spark

DELTA = "spark.databricks.delta."
VECTORS = "delta.enableDeletionVectors = true"
TRACKING = "delta.enableRowTracking = true"
FEED = "delta.enableChangeDataFeed = true"
UPSERT = "ON t.k = s.k WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *"
CHANGES = ["DELETE FROM {} WHERE k = 0", "UPDATE {} SET n = 1 WHERE k = 5", "MERGE INTO {} t USING VALUES (2, 2), (9, 2) s(k, n) " + UPSERT]
CHANGED = [(1, 0), (2, 2), (3, 0), (4, 0), (5, 1), (9, 2)]


@pytest.fixture
def spark(andiron):
    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set(DELTA + "retentionDurationCheck.enabled", "false")
    yield session
    session.stop()


class Table:
    def __init__(self, spark, path):
        self.spark = spark
        self.path = path

    def create(self, *properties, query="SELECT id k, 0L n FROM range(0, 6, 1, 1)", layout=""):
        self.sql(f"CREATE OR REPLACE TABLE {{}} USING delta {layout} TBLPROPERTIES ({', '.join(['purpose = true', *properties])}) AS {query}")
        return self

    def sql(self, *texts):
        """The sorted rows of the last statement."""
        return [sorted(map(tuple, self.spark.sql(text.format(f"delta.`{self.path}`")).collect())) for text in texts][-1]

    def rows(self):
        return self.sql("SELECT * FROM {}")

    def tracked(self):
        return {row[0]: row[1:] for row in self.sql("SELECT k, _metadata.row_id, _metadata.row_commit_version FROM {}")}

    def actions(self, kind, version=-1):
        lines = sorted(self.path.glob("_delta_log/*.json"))[version].read_text().splitlines()
        return [action[kind] for action in map(json.loads, lines) if kind in action]

    def metrics(self, names, version=-1):
        return [int(self.actions("commitInfo", version)[0]["operationMetrics"]["num" + name]) for name in names.split()]

    def vectors(self):
        return len(list(self.path.glob("deletion_vector_*.bin")))


@pytest.fixture
def table(spark, tmp_path):
    return Table(spark, tmp_path / "t")


def test_changed_rows_are_marked_and_none_is_copied(table):
    table.create(VECTORS, FEED).sql(*CHANGES)
    assert table.rows() == CHANGED
    assert table.sql("SELECT count(*) FROM {}") == [(6,)]
    assert table.sql("SELECT min(k), max(k) FROM {} VERSION AS OF 1") == [(1, 5)]
    read = deltalake.QueryBuilder().register("t", deltalake.DeltaTable(table.path)).execute("SELECT * FROM t ORDER BY k").read_all()
    assert [tuple(row.values()) for row in pyarrow.table(read).to_pylist()] == CHANGED

    [marked] = [file for file in table.actions("add") if "deletionVector" in file]
    [first] = table.actions("add", 0)
    assert (marked["path"], marked["deletionVector"]["cardinality"]) == (first["path"], 3)
    assert json.loads(marked["stats"]) == json.loads(first["stats"]) | {"tightBounds": False}
    names = "CopiedRows AddedFiles RemovedFiles DeletionVectorsAdded DeletionVectorsRemoved DeletionVectorsUpdated"
    assert [table.metrics(names, version) for version in (1, 2)] == [[0, 0, 0, 1, 0, 0], [0, 1, 0, 1, 1, 1]]
    assert table.metrics("TargetRowsCopied TargetDeletionVectorsUpdated OutputRows") == [0, 1, 2]
    assert table.sql(f"SELECT k, n, _change_type FROM table_changes_by_path('{table.path}', 1)") == [
        (0, 0, "delete"), (2, 0, "update_preimage"), (2, 2, "update_postimage"), (5, 0, "update_preimage"), (5, 1, "update_postimage"),
        (9, 2, "insert")]

    assert table.sql("DELETE FROM {} WHERE n = 0") == [(3,)]
    assert (table.actions("add"), table.metrics(names)) == ([], [0, 0, 1, 0, 1, 0])
    table.sql("RESTORE {} VERSION AS OF 3", "VACUUM {} RETAIN 0 HOURS")
    assert (table.rows(), table.vectors()) == (CHANGED, 1)


@pytest.mark.parametrize("properties", ["delta.feature.deletionVectors = 'supported'", VECTORS])
def test_files_are_rewritten_unless_table_and_session_enable_vectors(table, properties):
    for verb in ("delete", "update", "merge"):
        table.spark.conf.set(f"{DELTA}{verb}.deletionVectors.persistent", properties != VECTORS)
    table.create(properties).sql(*CHANGES)
    assert (table.rows(), table.vectors()) == (CHANGED, 0)


@pytest.mark.parametrize(("statement", "expected"), [
    ("MERGE INTO {} t USING VALUES (1), (1), (2) s(k) ON t.k = s.k WHEN MATCHED THEN DELETE", "00 30 40 50"),
    ("MERGE INTO {} t USING VALUES (1) s(k) ON t.k = s.k WHEN NOT MATCHED BY SOURCE AND k < 4 THEN DELETE", "10 40 50"),
    ("MERGE INTO {} t USING VALUES (1L, 0L), (2, 3) s(k, n) ON t.k = s.k WHEN MATCHED AND struct(t.*) = struct(s.*) THEN DELETE", "00 20 30 40 50"),
    ("UPDATE {} SET n = sign(length(input_file_name())) WHERE k IN (SELECT 4)", "00 10 20 30 41 50"),
    ("UPDATE {} SET n = _metadata.row_id WHERE _metadata.row_index > 3", "00 10 20 30 44 55"),
    ("DELETE FROM {} WHERE _metadata.row_id > 1", "00 10"),
])
def test_statements_mark_the_rows_that_they_select(table, statement, expected):
    table.create(VECTORS, TRACKING).sql(statement)
    assert (" ".join(f"{k}{n}" for k, n in table.rows()), table.vectors()) == (expected, 1)


def test_a_merge_keeps_the_old_values_that_any_clause_leaves(table):
    table.create(VECTORS, query="SELECT id k, id a, id b, named_struct('x', id, 'y', id) c FROM range(0, 6, 1, 2)")
    table.sql("DELETE FROM {} WHERE k = 0", """MERGE INTO {} t USING VALUES (0), (1), (2), (4), (5) s(k) ON t.k = s.k
        WHEN MATCHED AND a = 1 THEN UPDATE SET a = a + 10, b = 7, c.x = 7
        WHEN MATCHED AND a = 4 THEN UPDATE SET a = 8, c.x = 8
        WHEN MATCHED AND a = 5 THEN DELETE
        WHEN NOT MATCHED THEN INSERT (k) VALUES (k)""")
    assert table.rows() == [(0, None, None, None), (1, 11, 7, (7, 1)), (2, 2, 2, (2, 2)), (3, 3, 3, (3, 3)), (4, 8, 4, (8, 4))]
    with pytest.raises(PySparkException, match="MULTIPLE_SOURCE_ROW"):
        table.sql("MERGE INTO {} t USING VALUES (2, 0), (2, 1) s(k, n) ON t.k = s.k WHEN MATCHED AND n = 1 THEN UPDATE SET a = n")


def test_an_upsert_reads_only_the_keys(table):
    table.create(VECTORS)
    [file] = table.path.glob("*.parquet")
    content = file.read_bytes()
    start = pyarrow.parquet.read_metadata(file).row_group(0).column(1).data_page_offset
    file.write_bytes(content[:start] + bytes(8) + content[start + 8:])
    table.sql(CHANGES[2])
    file.write_bytes(content)
    assert table.rows() == [(0, 0), (1, 0), (2, 2), (3, 0), (4, 0), (5, 0), (9, 2)]


def test_optimize_purges_many_deleted_rows_and_reorg_all(table):
    table.create(VECTORS, query="SELECT id k, id % 3 p FROM range(0, 300, 1, 1)", layout="PARTITIONED BY (p)")
    table.sql("DELETE FROM {} WHERE k < 3 OR p = 0 AND k < 30")
    rows = table.rows()
    assert table.sql("OPTIMIZE {}")[0][1].deletionVectorStats == (1, 10)
    assert table.sql("REORG TABLE {} WHERE p = 1 APPLY (PURGE)")[0][1].deletionVectorStats == (1, 1)
    assert table.actions("commitInfo")[0]["operation"] == "REORG"
    table.spark.conf.set(DELTA + "optimize.maxDeletedRowsRatio", "0")
    table.sql("OPTIMIZE {}", "VACUUM {} RETAIN 0 HOURS")
    assert (table.rows(), table.vectors()) == (rows, 0)


def test_reorg_purges_dropped_columns_and_fields(table):
    table.create(TRACKING, "delta.columnMapping.mode = 'name'", query="SELECT 1 k, 2 n, named_struct('a', map(1, array(2)), 'b', 2) s")
    for column in ("n", "s.b"):
        table.sql(f"ALTER TABLE {{}} DROP COLUMN {column}")
        assert [table.sql("REORG TABLE {} APPLY (PURGE)")[0][1].numFilesRemoved for _ in range(2)] == [1, 0]


def test_auto_compaction_purges_vectors_and_keeps_ids(table):
    table.create(VECTORS, TRACKING).spark.conf.set(DELTA + "autoCompact.enabled", "true")
    table.sql(CHANGES[1])
    assert table.metrics("DeletionVectorsRemoved RemovedFiles") == [1, 2]
    table.spark.conf.set(DELTA + "autoCompact.minNumFiles", "2")
    table.sql("INSERT INTO {} VALUES (6, 0)", "INSERT INTO {} VALUES (7, 0)")
    assert table.tracked() == {k: (k, 0) for k in range(5)} | {5: (5, 1), 6: (13, 3), 7: (21, 5)}


def test_a_shallow_clone_and_its_source_keep_each_others_files(table):
    table.create(VECTORS)
    clone = Table(table.spark, table.path / "clone")
    first = f"_delta_log/{0:020}.json"
    (clone.path / first).parent.mkdir(parents=True)
    (clone.path / first).write_text((table.path / first).read_text().replace('"path":"', f'"path":"{table.path.as_uri()}/'))
    clone.sql(*CHANGES, "OPTIMIZE {}", "VACUUM {} RETAIN 0 HOURS")
    table.sql("VACUUM {} RETAIN 0 HOURS")
    assert (clone.rows(), table.rows()) == (CHANGED, [(k, 0) for k in range(6)])


@pytest.mark.parametrize("properties", [FEED, VECTORS, "delta.columnMapping.mode = 'id'"])
def test_every_rewrite_keeps_ids_and_the_versions_of_copied_rows(table, properties):
    table.create(TRACKING, properties, "delta.checkpointInterval = 2").sql(*CHANGES)
    tracked = table.tracked()
    assert tracked == {1: (1, 0), 2: (2, 3), 3: (3, 0), 4: (4, 0), 5: (5, 2), 9: (tracked[9][0], 3)} and tracked[9][0] > 6
    assert table.actions("commitInfo")[0]["tags"] == {"delta.rowTracking.preserved": "true"}
    assert [(file["baseRowId"], file["defaultRowCommitVersion"]) for file in table.actions("remove", 1)] == [(0, 0)]

    table.sql("OPTIMIZE {} ZORDER BY (n, k)")
    assert (table.tracked(), table.rows()) == (tracked, CHANGED)
    assert table.sql("SELECT k, _metadata.row_commit_version FROM {} WHERE _metadata.row_id = 5") == [(5, 2)]
    mark = json.loads(table.actions("domainMetadata")[0]["configuration"])["rowIdHighWaterMark"]
    table.spark.sql("SELECT 3L k, 7L n").write.save(str(table.path), "delta", "overwrite", replaceWhere="k = 3")
    assert table.tracked() == tracked | {3: (mark + 6, 5)}
    table.create(TRACKING, properties).sql("RESTORE {} VERSION AS OF 4")
    assert table.tracked() == tracked


def test_alter_table_gives_ids_to_files_without_statistics(table):
    table.path.mkdir()
    pyarrow.parquet.write_table(pyarrow.table({"k": range(6)}), table.path / "a.parquet", row_group_size=2)
    table.sql(f"CONVERT TO DELTA parquet.`{table.path}`")
    with pytest.raises(PySparkException, match="_metadata.row_id"):
        table.tracked()
    table.sql(f"ALTER TABLE {{}} SET TBLPROPERTIES ({TRACKING}, {VECTORS})", "DELETE FROM {} WHERE k = 3", "INSERT INTO {} VALUES (6)")
    assert [table.actions("commitInfo", version)[0]["operation"] for version in (1, 2)] == ["UPGRADE PROTOCOL", "ROW TRACKING BACKFILL"]
    assert {"rowTracking", "domainMetadata"} <= set(table.actions("protocol", 1)[0]["writerFeatures"])
    assert table.tracked() == {k: (k, 2) for k in (0, 1, 2, 4, 5)} | {6: (6, 5)}
    table.sql("RESTORE {} VERSION AS OF 0")
    assert [file["baseRowId"] for file in table.actions("add")] == [0]


def test_a_suspended_table_gets_no_ids(table):
    suspend = "ALTER TABLE {} SET TBLPROPERTIES (delta.rowTrackingSuspended = true)"
    with pytest.raises(PySparkException, match="DELTA_ROW_TRACKING_ILLEGAL_PROPERTY_COMBINATION"):
        table.create(TRACKING).sql(suspend)
    table.sql("ALTER TABLE {} SET TBLPROPERTIES (delta.enableRowTracking = false)", suspend, "INSERT INTO {} VALUES (6, 0)")
    assert "baseRowId" not in table.actions("add")[0] and not table.actions("domainMetadata")


def test_concurrent_writers_share_no_id_and_lose_no_deletion(table):
    table.create(VECTORS, TRACKING)
    statements = [text for k in range(5) for text in (f"INSERT INTO {{}} VALUES ({k + 6}, 0)", f"DELETE FROM {{}} WHERE k = {k}")]
    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        list(pool.map(table.sql, statements))
    tracked = table.tracked()
    assert list(tracked) == sorted(row_id for row_id, _ in tracked.values()) == list(range(5, 11))
    assert all(table.actions("add", version)[0]["baseRowId"] == row_id for row_id, version in tracked.values() if version)


def test_the_upserts_of_a_mirror_mark_rows_and_keep_ids_also_when_a_column_widens(andiron, table, tmp_path):
    for name in ("enableDeletionVectors", "enableRowTracking"):
        table.spark.conf.set(f"{DELTA}properties.defaults.{name}", "true")

    create(andiron.bootstrap, "marked", 1)
    producer = Producer({"bootstrap.servers": andiron.bootstrap})

    def mirror(*rows):
        for k, n in rows:
            producer.produce("marked", None if n is None else json.dumps({"k": k, "n": n}), str(k))
        assert producer.flush(30) == 0
        records = table.spark.readStream.options(includeRaw=True).table("kafka.marked")
        writer = records.writeStream.options(latestPerKey=True, schemaEvolution=True, mergeSchema=True).trigger(availableNow=True)
        writer.start(str(table.path), "delta", checkpointLocation=str(tmp_path / "checkpoint")).awaitTermination()
        return {k: row_id for k, (row_id, _) in table.tracked().items()}

    ids = mirror(*((k, 0) for k in range(20)))
    del ids[0]
    assert mirror((0, None), (1, 1)) == ids and table.vectors() == 1
    assert mirror((2, 0.5)) == ids
    assert table.sql("SELECT k, n FROM {} WHERE k < 4") == [(1, 1), (2, 0.5), (3, 0)]


@pytest.mark.wide
def test_a_driver_with_workers_marks_and_tracks_rows(three_workers, tmp_path):
    table = Table(three_workers.session(), tmp_path).create(VECTORS, TRACKING)
    table.sql(*CHANGES)
    assert (table.rows(), table.vectors()) == (CHANGED, 3)
    table.sql("OPTIMIZE {}")
    assert list(table.tracked().values())[:5] == [(1, 0), (2, 3), (3, 0), (4, 0), (5, 2)]


@pytest.mark.wide
def test_a_merge_of_a_thousand_scattered_keys_into_ten_million_rows_writes_under_a_megabyte(table):
    def size():
        return sum(file.stat().st_size for file in table.path.rglob("*") if file.is_file())

    table.create(VECTORS, query="SELECT id k, id * 7 n FROM range(0, 10000000, 1, 4)")
    before = size()
    assert table.sql("MERGE INTO {} t USING (SELECT id * 9973 k, -1L n FROM range(1000)) s " + UPSERT) == [(1000, 1000, 0, 0)]
    print(f"{size() - before} bytes were added to {before}")
    assert size() - before < 1_000_000
    assert table.sql("SELECT count(*), sum(k), count_if(n < 0) FROM {}") == [(10**7, sum(range(10**7)), 1000)]


@pytest.mark.parametrize("properties", [(), (VECTORS, TRACKING)])
def test_a_star_in_a_function_has_only_the_columns_of_the_statement(spark, tmp_path, properties):
    table = Table(spark, tmp_path).create(*properties, query="SELECT id k, '' j FROM range(0, 3, 1, 1)")
    table.sql("DELETE FROM {} WHERE hash(*) = hash(0L, '')",
              "UPDATE {} SET j = to_json(struct(*)) WHERE k = 1",
              "MERGE INTO {} t USING VALUES (2) s(m) ON k = m WHEN MATCHED THEN UPDATE SET j = to_json(struct(*))")
    assert [(k, json.loads(j)) for k, j in table.rows()] == [(1, {"k": 1, "j": ""}), (2, {"k": 2, "j": "", "m": 2})]


def test_a_table_like_a_tracked_one_tracks_its_own_rows(spark, tmp_path):
    source = Table(spark, tmp_path / "source").create(TRACKING)
    copy = Table(spark, tmp_path / "copy")
    source.sql(f"CREATE TABLE like_tracked LIKE {{}} LOCATION '{copy.path}'", "INSERT INTO like_tracked VALUES (7, 0)", "DROP TABLE like_tracked")
    assert copy.tracked() == {7: (0, 1)}


def test_rows_keep_their_ids_through_a_restore_to_before_row_tracking(table):
    ids = "SELECT k, _metadata.row_id, _metadata.row_commit_version FROM {}"
    before = table.create().sql(f"ALTER TABLE {{}} SET TBLPROPERTIES ({TRACKING})", ids)
    assert table.sql("DELETE FROM {}", "RESTORE {} VERSION AS OF 0", "RESTORE {} VERSION AS OF 3", ids) == before


@pytest.mark.parametrize("condition", ["rand() < 0.5", "pmod(hash(k, now()), 2) = 0"])
def test_the_feed_has_the_rows_that_a_changing_condition_has_deleted(table, condition):
    kept = table.create(FEED, query="SELECT id k FROM range(0, 200, 1, 2)").sql(f"DELETE FROM {{}} WHERE {condition}", "SELECT k FROM {}")
    changes = table.spark.read.load(str(table.path), "delta", readChangeFeed=True, startingVersion=1).select("k", "_change_type")
    assert sorted(map(tuple, changes.collect())) == [(k, "delete") for k in range(200) if (k,) not in kept]


def test_a_correlated_random_subquery_is_drawn_once(table):
    table.create(query="SELECT id k FROM range(0, 20, 1, 20)")
    drawn = "SELECT 1 FROM (SELECT id FROM range(20) ORDER BY rand() LIMIT 10) WHERE id = k"
    assert table.sql(f"DELETE FROM {{}} WHERE EXISTS ({drawn})", "SELECT count(*) FROM {}") == [(10,)]


@pytest.mark.parametrize("name", ["_change_type", "_commit_version"])
def test_the_feed_keeps_a_column_apart_that_had_one_of_its_names(table, name):
    feed = f"SELECT k, c, _change_type, _commit_version FROM table_changes_by_path('{table.path}', 3)"
    table.create(query=f"SELECT 1 k, 'a' {name}")
    table.sql("ALTER TABLE {} SET TBLPROPERTIES (delta.columnMapping.mode = 'name')", f"ALTER TABLE {{}} RENAME COLUMN {name} TO c",
              f"ALTER TABLE {{}} SET TBLPROPERTIES ({FEED})")
    assert table.sql("INSERT INTO {} VALUES (2, 'b')", feed) == [(2, "b", "insert", 4)]

    table.sql("UPDATE {} SET c = 'c' WHERE k = 2")
    if name == "_change_type":
        with pytest.raises(PySparkException, match="was named _change_type"):
            table.sql(feed)
    else:
        assert table.sql(feed)[1:] == [(2, "b", "update_preimage", 5), (2, "c", "update_postimage", 5)]
