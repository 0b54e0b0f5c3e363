"""Tables with a history that other programs have given them: rollbacks, shared files, Avro delete files, and format 3."""
import json
import pathlib
import random
import re
import shutil
import uuid

import fastavro
import iceberg_recorded
import pyarrow.parquet
import pytest
from iceberg_rest import ReferenceCatalog
from iceberg_tables import add_catalog, duckdb_connection, metadata, metadata_file, metadata_files
from pyspark.errors import PySparkException
from rest_catalogs import add_rest_catalog
from samples import sample

pytestmark = pytest.mark.spark

MIRROR = {"schemaEvolution": True, "mergeSchema": True}
EAGER = {f"andiron.mirror.{key}": value for key, value in [("max-snapshots-to-keep", 1), ("expired-file-age-ms", 0), ("orphan-file-age-ms", 0)]}
EXPIRE = "CALL ice.system.expire_snapshots('db.t', TIMESTAMP '2999-01-01', 1)"
COMPACT = "CALL ice.system.rewrite_data_files(table => 'db.t', options => map('rewrite-all', 'true'))"
LINEAGE = "SELECT id, _row_id, _last_updated_sequence_number FROM ice.db.t"


class Lake:
    """The table `ice.db.t` in a new warehouse."""

    def __init__(self, spark, folder):
        self.spark = add_catalog(spark, folder)
        self.folder = folder
        self.path = folder / "db/t"

    def sql(self, *statements):
        """The sorted rows of the last one."""
        return sorted(map(tuple, [self.spark.sql(statement) for statement in statements][-1].collect()))

    def create(self, version, columns="id BIGINT", **properties):
        listed = ", ".join(f"'{key}' = '{value}'" for key, value in {"format-version": version, **properties}.items())
        self.sql(f"CREATE TABLE ice.db.t ({columns}) USING iceberg TBLPROPERTIES ({listed})")

    def ids(self, table="ice.db.t", where="true"):
        return [row[0] for row in self.sql(f"SELECT id FROM {table} WHERE {where}")]

    def stream(self, *ids, table="ice.db.t", checkpoint="checkpoint", **options):
        inbox = self.folder / "inbox"
        inbox.mkdir(exist_ok=True)
        if ids:
            pyarrow.parquet.write_table(pyarrow.table({"id": ids}), inbox / f"{uuid.uuid4()}.parquet")
        writer = self.spark.readStream.schema("id BIGINT").parquet(str(inbox)).writeStream.format("iceberg").trigger(availableNow=True)
        writer.options(checkpointLocation=str(self.folder / checkpoint), **options).start(table).awaitTermination()

    def edit(self, change):
        """Commits a change of the metadata, as another program would."""
        change(found := metadata(self.path))
        found["metadata-log"].append({"timestamp-ms": found["last-updated-ms"], "metadata-file": metadata_file(self.path)})
        version = int(metadata_files(self.path)[-1].name[1:].split(".")[0]) + 1
        (self.path / f"metadata/v{version}.metadata.json").write_text(json.dumps(found))
        (self.path / "metadata/version-hint.text").write_text(str(version))


@pytest.fixture
def lake(spark, tmp_path):
    return Lake(spark, tmp_path)


def roll_back(found):
    found["current-snapshot-id"] = found["refs"]["main"]["snapshot-id"] = found["snapshots"][-1]["parent-snapshot-id"]


def forget_positions(found):
    """As a build before that property left the table."""
    found["properties"] = {key: value for key, value in found["properties"].items() if not key.startswith("andiron.streaming.snapshot.")}


def forget_parent(found):
    """As pyiceberg's expiry does."""
    del found["snapshots"][0]["parent-snapshot-id"]


def commit_twice(found):
    """Snapshots with the same files, which leave the properties alone."""
    for _ in range(2):
        parent = next(snapshot for snapshot in found["snapshots"] if snapshot["snapshot-id"] == found["current-snapshot-id"])
        found["last-sequence-number"] += found["format-version"] > 1
        found["current-snapshot-id"] = found["refs"]["main"]["snapshot-id"] = len(found["snapshots"])
        found["snapshots"].append({**parent, "snapshot-id": len(found["snapshots"]), "parent-snapshot-id": parent["snapshot-id"],
                                   "sequence-number": found["last-sequence-number"], "timestamp-ms": found["last-updated-ms"] + 1,
                                   "summary": {"operation": "replace"}})


def expire(found):
    del found["snapshots"][:-1]
    found["snapshot-log"] = []


INSERT = "INSERT INTO ice.db.t VALUES (9)"
HISTORIES = [([roll_back, INSERT, INSERT, EXPIRE], [1, 2, 8, 9, 9]), ([INSERT, EXPIRE, forget_positions], [1, 2, 8, 9]),
             ([roll_back], [1, 2, 8]), ([forget_positions, roll_back], [1, 2, 8]), ([INSERT, INSERT, EXPIRE, forget_parent], [1, 2, 8, 9, 9]),
             (["REPLACE TABLE ice.db.t USING iceberg AS SELECT 7L AS id", INSERT, EXPIRE], [2, 7, 9]), (["TRUNCATE TABLE ice.db.t", EXPIRE], []),
             ([roll_back, commit_twice, expire], [1, 2, 8]), ([commit_twice, expire], [1, 2, 8])]


@pytest.mark.parametrize("version", sample([1, 2, 3], [2]))
@pytest.mark.parametrize("number", sample(range(len(HISTORIES)), [0, 1, 7]))
def test_a_batch_is_written_again_only_if_it_has_left_the_history(lake, version, number):
    changes, expected = HISTORIES[number]
    lake.create(version)
    lake.stream(1)
    lake.sql("INSERT INTO ice.db.t VALUES (8)", EXPIRE)
    shutil.copytree(lake.folder / "checkpoint", lake.folder / "saved")
    lake.stream(2)
    for change in changes:
        lake.edit(change) if callable(change) else lake.sql(change)
    lake.stream(checkpoint="saved")
    assert lake.ids() == expected


def test_a_new_stream_reads_the_rows_of_snapshots_that_pyiceberg_has_expired(lake):
    lake.create(2)
    lake.sql("INSERT INTO ice.db.t VALUES (1)", INSERT, EXPIRE)
    lake.edit(forget_parent)
    writer = lake.spark.readStream.table("ice.db.t").writeStream.format("iceberg").trigger(availableNow=True)
    writer.toTable("ice.db.copy", checkpointLocation=str(lake.folder / "checkpoint")).awaitTermination()
    assert lake.ids("ice.db.copy") == [1, 9]


@pytest.mark.parametrize("version", [2, pytest.param(1, marks=pytest.mark.wide)])
def test_a_stream_goes_on_after_an_expiry_by_pyiceberg_unless_it_has_missed_rows(lake, version):
    from iceberg_pyiceberg import FolderCatalog

    def expire_and_copy(*statements):
        lake.sql(*statements)
        table = FolderCatalog(lake.path).load_table()
        table.maintenance.expire_snapshots().by_ids([snapshot.snapshot_id for snapshot in table.snapshots()[:-1]]).commit()
        writer = lake.spark.readStream.table("ice.db.t").writeStream.format("iceberg").trigger(availableNow=True)
        writer.toTable("ice.db.copy", checkpointLocation=str(lake.folder / "checkpoint")).awaitTermination()

    lake.create(version)
    expire_and_copy("INSERT INTO ice.db.t VALUES (1)")
    expire_and_copy(INSERT)
    with pytest.raises(PySparkException, match="expired or removed"):
        expire_and_copy(INSERT, INSERT)
    assert lake.ids("ice.db.copy") == [1, 9]


def test_the_field_of_a_struct_that_an_imported_file_lacks_has_the_value_of_its_partition(lake):
    from iceberg_pyiceberg import FolderCatalog
    from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
    from pyiceberg.typedef import Record

    lake.sql("CREATE TABLE ice.db.t (id BIGINT, s STRUCT<p STRING, q BIGINT>) USING iceberg PARTITIONED BY (s.p)",
             "INSERT INTO ice.db.t VALUES (0, struct('a', 0))")
    imported = {"a": {"id": [1], "s": [{"q": 1}]}, "b": {"id": [2]}, None: {"id": [3]}}
    with FolderCatalog(lake.path).load_table().transaction() as transaction, transaction.update_snapshot().fast_append() as append:
        for value, columns in imported.items():
            file = lake.folder / f"{value}.parquet"
            pyarrow.parquet.write_table(pyarrow.table(columns), file)
            append.append_data_file(DataFile.from_args(content=DataFileContent.DATA, file_path=str(file), file_format=FileFormat.PARQUET,
                                                       partition=Record(value), record_count=1, file_size_in_bytes=file.stat().st_size))
    assert [lake.ids(where=f"s.p {test}") for test in ("= 'a'", "= 'b'", "IS NULL")] == [[0, 1], [2], [3]]
    assert lake.sql(COMPACT, "SELECT * FROM ice.db.t") == [(0, ("a", 0)), (1, ("a", 1)), (2, ("b", None)), (3, None)]


def test_a_file_that_is_imported_again_with_its_name_and_size_has_its_own_footer(lake):
    from iceberg_pyiceberg import FolderCatalog

    lake.create(2)
    file = lake.folder / "part.parquet"
    for value in 1, 2:
        pyarrow.parquet.write_table(pyarrow.table({"id": [value]}), file, compression="none")
        FolderCatalog(lake.path).load_table().add_files([str(file)])
        assert lake.ids(where=f"id = {value}") == [value]
        lake.sql("DELETE FROM ice.db.t")


def test_only_partial_progress_needs_a_positive_number_of_commits(lake):
    lake.create(2)
    call = "CALL ice.system.rewrite_data_files(table => 'db.t', options => map({}))"
    call = call.format("'partial-progress.max-commits', '0', 'partial-progress.enabled', '{}'")
    assert lake.sql("INSERT INTO ice.db.t VALUES (1)", call.format("false"))[0][0] == 0
    with pytest.raises(PySparkException, match="must be >= 1"):
        lake.sql(call.format("true"))


def test_a_mirror_deletes_no_imported_file_and_none_of_another_table(lake):
    from iceberg_pyiceberg import FolderCatalog

    lake.create(2, **EAGER, **{"andiron.mirror.created-ms": 0})
    lake.stream(1, **MIRROR)
    [own] = lake.path.glob("data/*.parquet")
    lake.sql(f"CREATE TABLE ice.db.other USING iceberg TBLPROPERTIES (write.data.path = '{lake.path}/data') AS SELECT 5L AS id")
    imported = [lake.folder / "00000-0.parquet", lake.path / "data/part-0.parquet"]
    for file in imported:
        pyarrow.parquet.write_table(pyarrow.table({"id": [7]}), file)
    FolderCatalog(lake.path).load_table().add_files(list(map(str, imported)))
    lake.sql(COMPACT)
    lake.stream(2, **MIRROR)
    assert [file.exists() for file in (own, *imported)] == [False, True, True]
    assert (lake.ids(), lake.ids("ice.db.other")) == ([1, 2, 7, 7], [5])

    shutil.copytree(lake.path, lake.folder / "db/copy")
    lake.stream(3, table="ice.db.copy", **MIRROR)
    assert lake.ids() == [1, 2, 7, 7]
    lake.sql("INSERT OVERWRITE ice.db.copy VALUES (8)")
    lake.stream(4, **MIRROR)
    assert lake.ids("ice.db.copy") == [8]


@pytest.mark.wide
def test_a_mirror_deletes_nothing_if_gc_is_disabled_and_expires_no_staged_snapshot(lake):
    lake.stream(1, **MIRROR)
    lake.sql(INSERT)
    lake.edit(roll_back)
    properties = {**EAGER, "gc.enabled": "false", "write.metadata.previous-versions-max": 1}
    lake.edit(lambda found: found["properties"].update({key: str(value) for key, value in properties.items()}))
    before = set(lake.path.rglob("*"))
    lake.stream(2, **MIRROR)
    assert before < set(lake.path.rglob("*"))

    lake.sql("ALTER TABLE ice.db.t UNSET TBLPROPERTIES (gc.enabled)")
    lake.stream(3, **MIRROR)
    assert [snapshot["sequence-number"] for snapshot in metadata(lake.path)["snapshots"]] == [2, 4]


@pytest.mark.wide
def test_a_mirror_spares_the_renamed_table_in_its_folder(lake):
    with ReferenceCatalog(lake.folder) as catalog:
        defaults = {f"table-default.{key}": value for key, value in {**EAGER, "format-version": 3}.items()}
        add_rest_catalog(lake.spark, catalog.port, **defaults).sql("CREATE NAMESPACE rest.db")
        lake.stream(1, 2, table="rest.db.t", checkpoint="old", **MIRROR)
        lake.sql("ALTER TABLE rest.db.t RENAME TO db.archive")
        lake.stream(table="rest.db.t", **MIRROR)
        lake.sql("DELETE FROM rest.db.archive WHERE id = 1")
        lake.stream(3, table="rest.db.t", **MIRROR)
        assert lake.sql("SELECT id, _row_id FROM rest.db.archive") == [(2, 1)]
        assert lake.sql("SELECT id, _row_id FROM rest.db.t") == [(1, 0), (2, 1), (3, 2)]


def test_a_stream_skips_a_snapshot_without_an_operation_as_an_overwrite(lake):
    lake.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id", INSERT)
    lake.edit(lambda found: found["snapshots"][0]["summary"].pop("operation"))
    rows = lake.spark.readStream.option("streaming-skip-overwrite-snapshots", True).table("ice.db.t")
    rows.writeStream.format("memory").queryName("skipped").trigger(availableNow=True).start().awaitTermination()
    assert lake.ids("skipped") == [9]


def test_no_commit_leaves_a_table_unreadable_and_stored_mistakes_can_be_corrected(lake):
    lake.create(1)
    for key in "schema.name-mapping.default", "read.split.target-size":
        with pytest.raises(PySparkException, match=key):
            lake.sql(f"ALTER TABLE ice.db.t SET TBLPROPERTIES ('{key}' = '1MB')")
    lake.edit(lambda found: found.pop("table-uuid"))
    lake.edit(lambda found: found["properties"].update({"commit.retry.num-retries": "x", "write.folder-storage.path": f"{lake.folder}/old"}))
    lake.sql("ALTER TABLE ice.db.t SET TBLPROPERTIES ('commit.retry.num-retries' = 3, 'format-version' = 3)", INSERT)
    assert uuid.UUID(metadata(lake.path)["table-uuid"]) and len(list(lake.folder.glob("old/*.parquet"))) == 1
    with pytest.raises(PySparkException, match="not supported: the type VOID"):
        lake.sql("ALTER TABLE ice.db.t ADD COLUMN a VOID")
    with pytest.raises(PySparkException, match="not supported: writing Iceberg's type unknown"):
        lake.sql("CREATE TABLE ice.db.void USING iceberg TBLPROPERTIES ('format-version' = 3) AS SELECT NULL AS a")


def delete_in_avro(lake, fields, rows, **described):
    """Turns the file of a new append into a delete file. Each field is (id, name, type)."""
    import fastavro

    def change_first(path, change):
        with open(path, "rb") as file:
            records = list(reader := fastavro.reader(file))
        change(records[0])
        with open(path, "wb") as file:
            fastavro.writer(file, reader.writer_schema, records)
        return records[0]

    path = lake.folder / f"{uuid.uuid4()}.avro"
    with open(path, "wb") as file:
        fields = [{"field-id": id, "name": name, "type": of} for id, name, of in fields]
        fastavro.writer(file, {"type": "record", "name": "r", "fields": fields}, rows)
    lake.sql(f"INSERT INTO ice.db.t SELECT * FROM ice.db.t LIMIT {len(rows)}")
    manifest = change_first(metadata(lake.path)["snapshots"][-1]["manifest-list"], lambda it: it.update(content=1))
    described |= {"file_path": str(path), "file_format": "AVRO", "lower_bounds": None, "upper_bounds": None, "null_value_counts": None}
    change_first(manifest["manifest_path"], lambda entry: entry["data_file"].update(described))


def test_delete_files_in_avro_apply_and_a_filter_still_reaches_the_scan(lake):
    lake.create(2, "id BIGINT, s STRING")
    lake.sql("INSERT INTO ice.db.t SELECT id, CASE id WHEN 2 THEN 'x' WHEN 3 THEN NULL ELSE string(id) END FROM range(0, 6, 1, 1)")
    [(file,)] = lake.sql("SELECT DISTINCT _file FROM ice.db.t")
    delete_in_avro(lake, [(2147483546, "file_path", "string"), (2147483545, "pos", "long")], [{"file_path": file, "pos": 1}], content=1)
    delete_in_avro(lake, [(2, "old", ["null", "string"])], [{"old": "x"}, {"old": None}], content=2, equality_ids=[2])
    assert lake.ids() == [0, 4, 5]
    assert lake.ids(where="id > 1 AND to_number(s, '9') < 5") == [4]
    [(plan,)] = lake.sql("EXPLAIN SELECT s FROM ice.db.t WHERE id = 4")
    assert re.search(r"predicate=id@\d = 4", plan), plan

    lake.sql("ALTER TABLE ice.db.t SET TBLPROPERTIES ('format-version' = 3)", "INSERT INTO ice.db.t VALUES (9, 'x')")
    assert lake.sql(LINEAGE) == lake.sql(COMPACT, LINEAGE) == [(0, 1, 1), (4, 5, 1), (5, 6, 1), (9, 0, 4)]


def test_rows_keep_their_lineage_through_all_writes(lake):
    lake.create(3, **{"commit.manifest.min-count-to-merge": 2})
    lake.stream(1, 2, 3, 4)
    lake.stream(5, **MIRROR)
    lake.sql("DELETE FROM ice.db.t WHERE _row_id = 0", "UPDATE ice.db.t SET id = 20 WHERE id = 2")
    lake.sql("MERGE INTO ice.db.t t USING (VALUES (3), (6)) s(id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET id = 30 WHEN NOT MATCHED THEN INSERT *")
    [(new,)] = lake.sql("SELECT _row_id FROM ice.db.t WHERE id = 6")
    found = metadata(lake.path)
    assert found["snapshots"][-1]["first-row-id"] <= new < found["next-row-id"] == sum(it["added-rows"] for it in found["snapshots"])
    assert lake.sql(LINEAGE) == lake.sql(COMPACT, LINEAGE) == [(4, 3, 1), (5, 4, 2), (6, new, 5), (20, 1, 4), (30, 2, 5)]
    assert lake.ids(where="_last_updated_sequence_number > 2 AND _row_id < 3 AND _pos >= 0") == [20, 30]


def test_deletion_vectors_go_with_their_files(andiron, spark):
    iceberg_recorded.unpack(pathlib.Path(andiron.cwd))
    lake = Lake(spark, pathlib.Path(andiron.cwd) / iceberg_recorded.WAREHOUSE)
    rows = "SELECT id, n, s, _row_id, _last_updated_sequence_number FROM ice.db.vectors WHERE id <> 6"
    vectors = "SELECT count(*) FROM ice.db.vectors.delete_files WHERE file_format = 'PUFFIN'"
    before = lake.sql(rows)
    assert lake.sql(vectors) == [(2,)]
    lake.sql("ALTER TABLE ice.db.vectors SET TBLPROPERTIES ('commit.manifest.min-count-to-merge' = 1)", "DELETE FROM ice.db.vectors WHERE id = 6")
    assert (lake.sql(rows), lake.sql(vectors)) == (before, [(1,)])


def test_a_column_without_data_gets_its_default(lake):
    def set_defaults(found):
        _, number, text, day, point = found["schemas"][0]["fields"]
        for field, value in (number, -7), (text, "it's \\"), (day, "2020-01-02"), (point, {}), (point["type"]["fields"][0], "1.50"):
            field["write-default"] = value

    lake.create(3, "id BIGINT, n INT NOT NULL, s STRING, d DATE, p STRUCT<x: DECIMAL(4, 2)>")
    lake.edit(set_defaults)
    lake.stream(1)
    lake.stream(2, **MIRROR)
    lake.sql("INSERT INTO ice.db.t (id) VALUES (3)", "INSERT INTO ice.db.t VALUES (4, 0, DEFAULT, DEFAULT, DEFAULT)",
             "UPDATE ice.db.t t SET t.n = DEFAULT WHERE id = 4",
             "MERGE INTO ice.db.t t USING range(5, 6) u ON t.id = u.id WHEN NOT MATCHED THEN INSERT (id, s) VALUES (u.id, DEFAULT)")
    assert lake.sql("SELECT id, n, s, string(d), string(p.x) FROM ice.db.t") == [(id, -7, "it's \\", "2020-01-02", "1.50") for id in range(1, 6)]
    lake.sql("ALTER TABLE ice.db.t ADD COLUMN p.y INT")
    with pytest.raises(PySparkException, match="not supported: the default of `p`.`x`"):
        lake.spark.sql("SELECT 6 AS id, named_struct('y', 1) AS p").writeTo("ice.db.t").append()


def test_the_default_of_a_float_keeps_its_value_as_a_double(lake):
    lake.create(3)
    lake.sql(INSERT, "ALTER TABLE ice.db.t ADD COLUMN f FLOAT")
    lake.edit(lambda found: found["schemas"][-1]["fields"][1].update({"initial-default": 0.1, "write-default": 0.1}))
    lake.sql("ALTER TABLE ice.db.t ALTER COLUMN f TYPE DOUBLE", "INSERT INTO ice.db.t (id) VALUES (1)")
    assert lake.ids(where="f = double(0.1F)") == [1, 9]


def test_the_default_of_a_double_keeps_its_last_digit(lake):
    values = [random.Random(seed).random() for seed in range(40)]
    fields = [{"id": at, "name": f"d{at}", "required": False, "type": "double", "initial-default": value} for at, value in enumerate(values, 2)]
    lake.create(3)
    lake.sql(INSERT)
    lake.edit(lambda found: found["schemas"][0]["fields"].extend(fields))
    assert lake.sql("SELECT * FROM ice.db.t") == [(9, *values)]


def test_a_small_decimal_partition_is_printed_with_an_exponent(lake):
    lake.sql("CREATE TABLE ice.db.t (id INT, d DECIMAL(38, 10)) USING iceberg PARTITIONED BY (d)",
             "INSERT INTO ice.db.t VALUES (1, 0), (2, -0.0000000001)")
    assert lake.sql("SELECT inline(partition_summaries) FROM ice.db.t.manifests") == [(False, False, "-1E-10", "0E-10")]
    assert sorted(folder.name for folder in (lake.path / "data").iterdir()) == ["d=-1E-10", "d=0E-10"]


def test_variants_are_written_at_every_depth(lake):
    lake.create(3, "v VARIANT, id BIGINT, l ARRAY<STRUCT<v: VARIANT>>")
    lake.sql("""INSERT INTO ice.db.t SELECT if(id = 1, NULL, parse_json('{"a": [1]}')), id, array(NULL, struct(parse_json('2'))) FROM range(2)""")
    lake.stream(2)
    lake.sql("UPDATE ice.db.t SET v = parse_json('true') WHERE id = 2", COMPACT)
    assert lake.sql("SELECT id, to_json(v), to_json(l[1].v) FROM ice.db.t") == [(0, '{"a":[1]}', "2"), (1, None, "2"), (2, "true", None)]
    found = duckdb_connection().execute("SELECT v::JSON FROM iceberg_scan(?) WHERE id <> 1 ORDER BY id", [metadata_file(lake.path)])
    assert found.fetchall() == [('{"a":[1]}',), ("true",)]


def edit_avro(file, change):
    """`change` gets the schema and the records."""
    with open(file, "rb") as source:
        reader = fastavro.reader(source)
        records = list(reader)
    schema = json.loads(reader.metadata["avro.schema"])
    change(schema, records)
    with open(file, "wb") as target:
        fastavro.writer(target, schema, records)


def test_a_manifest_may_order_its_partition_fields_otherwise(lake):
    def reverse(schema, _records):
        [partition] = [field for field in schema["fields"][-1]["type"]["fields"] if field["name"] == "partition"]
        partition["type"]["fields"].reverse()

    lake.sql("CREATE TABLE ice.db.t USING iceberg PARTITIONED BY (a, b) AS SELECT 1 id, 2 a, 3 b")
    # Under new names, since readers may keep the files of a table in memory.
    [manifest] = [shutil.copy(file, f"{file}.avro") for file in list(lake.path.glob("metadata/*-m0.avro"))]
    [listed] = [shutil.copy(file, f"{file}.avro") for file in list(lake.path.glob("metadata/snap-*.avro"))]
    edit_avro(manifest, reverse)
    edit_avro(listed, lambda _schema, records: records[0].update(manifest_path=manifest, manifest_length=pathlib.Path(manifest).stat().st_size))
    lake.edit(lambda found: found["snapshots"][0].update({"manifest-list": listed}))
    assert lake.sql("SELECT * FROM ice.db.t") == [(1, 2, 3)]


def test_a_truncated_decimal_must_fit_its_type(lake):
    with pytest.raises(PySparkException, match="does not fit decimal"):
        lake.sql("CREATE TABLE ice.db.t USING iceberg PARTITIONED BY (truncate(90, d)) AS SELECT -99BD d")


def test_a_filter_by_date_finds_the_hour_that_is_repeated_before_midnight(lake):
    lake.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT 1 id, TIMESTAMP '2006-10-29 02:45:00Z' t")
    zone = lake.spark.conf.get("spark.sql.session.timeZone")
    lake.spark.conf.set("spark.sql.session.timeZone", "America/St_Johns")
    try:
        assert lake.ids(where="date(t) = DATE '2006-10-28'") == [1]
    finally:
        lake.spark.conf.set("spark.sql.session.timeZone", zone)


def test_metadata_may_have_the_forms_of_other_writers(lake):
    def respell(found):
        found["refs"]["main"]["type"] = "BRANCH"
        found["schemas"][0]["identifier-field-ids"] = None
        found["schemas"][0]["fields"].append({"id": 3, "name": "d", "required": False, "type": "decimal(12, 10)", "initial-default": "1.5E-9"})
        found["partition-specs"][0]["fields"] = [{"name": "p", "field-id": 1000, "transform": "bucket[8]", "source-ids": [1, 2]}]

    lake.sql("CREATE TABLE ice.db.t USING iceberg PARTITIONED BY (bucket(8, k)) TBLPROPERTIES ('format-version' = 3) AS SELECT 1 id, 3 k")
    lake.edit(respell)
    assert lake.ids(where="id = 1 AND d = 0.0000000015") == [1]
    with pytest.raises(PySparkException, match="several columns"):
        lake.sql("ALTER TABLE ice.db.t ADD COLUMN n INT")


@pytest.mark.parametrize("is_freed", [False, True])
def test_a_deleted_file_that_is_imported_again_stays(lake, is_freed):
    from iceberg_pyiceberg import FolderCatalog

    lake.create(2, **{"andiron.mirror.max-snapshots-to-keep": 1})
    lake.stream(1, **MIRROR)
    [file] = lake.path.glob("data/*.parquet")
    lake.sql("DELETE FROM ice.db.t")
    if is_freed:
        lake.stream(2, **MIRROR)
    FolderCatalog(lake.path).load_table().add_files([f"file://{file}"])
    lake.sql(EXPIRE, "ALTER TABLE ice.db.t SET TBLPROPERTIES ('andiron.mirror.expired-file-age-ms' = 0)")
    lake.stream(3, **MIRROR)
    assert lake.ids(where="id <> 2") == [1, 3]


def test_reversed_bounds_neither_skip_nor_delete_a_file(lake):
    def reverse(_schema, records):
        records[0]["data_file"].update(lower_bounds=[{"key": 1, "value": (5).to_bytes(8, "little")}], upper_bounds=[{"key": 1, "value": b"\xff" * 8}])

    lake.sql("CREATE TABLE ice.db.t USING iceberg AS SELECT explode(array(-9L, -1L, 5L)) id")
    [manifest] = lake.path.glob("metadata/*-m0.avro")
    edit_avro(manifest, reverse)
    found = lake.ids(where="id = 5")
    lake.sql("DELETE FROM ice.db.t WHERE id > -5")
    assert (found, lake.ids()) == ([5], [-9])


@pytest.mark.parametrize(("value", "bound"), [("true", None), ("'0123456789abcdefg'", b"0123456789abcdef")])
def test_a_summary_of_duckdb_skips_no_manifest(lake, value, bound):
    lake.sql(f"CREATE TABLE ice.db.t USING iceberg PARTITIONED BY (v) AS SELECT * FROM VALUES (1, {value}), (2, NULL) AS t(id, v)")
    [path] = lake.path.glob("metadata/snap-*.avro")
    with path.open("rb") as file:
        reader = fastavro.reader(file)
        [manifest] = reader
    manifest["partitions"][0].update(lower_bound=bound, upper_bound=bound)
    with path.with_name("of-duckdb.avro").open("wb") as file:
        fastavro.writer(file, reader.writer_schema, [manifest])
    lake.edit(lambda found: found["snapshots"][0].update({"manifest-list": file.name}))
    assert lake.ids(where=f"v = {value}") == [1]
