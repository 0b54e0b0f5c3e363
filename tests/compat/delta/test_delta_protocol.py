"""Delta tables with a column mapping, a protocol or properties that other programs have given them."""
import itertools

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from delta_by_hand import Table, column, legacy, listing, struct
from pyspark.ml.linalg import Vectors, VectorUDT
from samples import sample

pytestmark = pytest.mark.spark

MANIFESTS = "delta.compatibility.symlinkFormatManifest.enabled"
IDS = {"k": 1, "p": 2, "s": 3, "a": 4, "l": 5, "b": 6, "m": 7, "c": 8}
MAPPINGS = ["-".join(case) for case in itertools.product(["none", "name", "id"], ["absent", "present"], ["logical", "physical"])]


@pytest.fixture
def table(spark, tmp_path):
    return Table(spark, tmp_path / "t")


def mapped(name, kind):
    return column(name, kind, {"delta.columnMapping.id": IDS[name], "delta.columnMapping.physicalName": f"col-{name}"})


def define_mapping(table, mode, metadata, names):
    def field(name, kind):
        return pa.field(name if names == "logical" else f"col-{name}", kind, metadata={"PARQUET:field_id": str(IDS[name])})

    of = mapped if metadata == "present" else column
    columns = [of("k", "long"), of("p", "long"), of("s", struct(of("a", "long"))),
               of("l", {"type": "array", "elementType": struct(of("b", "long")), "containsNull": True}),
               of("m", {"type": "map", "keyType": "long", "valueType": struct(of("c", "long")), "valueContainsNull": True})]
    table.define(legacy(2, 5), columns, {"delta.columnMapping.mode": mode, "delta.enableChangeDataFeed": "true"}, ["p"])
    a, b, c = (pa.struct([field(name, pa.int64())]) for name in "abc")
    schema = pa.schema([field("k", pa.int64()), field("s", a), field("l", pa.list_(b)), field("m", pa.map_(pa.int64(), c))])
    rows = [(k, (k,), [(k,)], [(0, (k,))]) for k in (1, 2)]
    table.add(pa.table(list(map(list, zip(*rows))), schema=schema), {"p" if mode == "none" else "col-p": "0"})


@pytest.mark.parametrize("case", sample(MAPPINGS, ["none-present-logical", "id-present-logical"]))
def test_all_statements_find_columns_as_the_mode_says(spark, table, tmp_path, case):
    mode, metadata, names = case.split("-")
    define_mapping(table, mode, metadata, names)
    if mode != "none" and metadata == "absent":
        table.refuses("OPTIMIZE $t", "columnMapping")
        return

    def row(k, p=0):
        return f"SELECT {k}L k, {p}L p, struct({k}L a) s, array(struct({k}L b)) l, map(0L, struct({k}L c)) m"

    def check(keys, of=table, source="$t"):
        assert of.sql(f"SELECT k, s.a, l[0].b, m[0].c FROM {source} WHERE k > 0 AND p < 9") == [(k,) * 4 for k in keys]

    is_found = mode == "id" or (mode == "none") == (names == "logical")
    old = [1, 2] if is_found else []
    check(old)
    check(old, source=f"table_changes_by_path('{table.path}', 0)")
    copy = Table(spark, tmp_path / "copy")
    table.stream_to(copy)
    check(old, copy)
    for statement, keys in [
        (f"INSERT INTO $t {row(3)}", [*old, 3]),
        ("OPTIMIZE $t", [*old, 3]),
        ("RESTORE $t VERSION AS OF 1", old),
        ("DELETE FROM $t WHERE k = 1", old[1:]),
        ("RESTORE $t VERSION AS OF 2", [*old, 3]),
        ("UPDATE $t SET p = 1 WHERE s.a = 2", [*old, 3]),
        (f"MERGE INTO $t t USING ({row(3)} UNION ALL {row(4, 2)}) u ON t.k = u.k WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT *", [*old, 4]),
        ("ALTER TABLE $t ADD COLUMN n INT", [*old, 4]),
    ]:
        table.sql(statement)
        check(keys)
    table.save(row(5, 2), "overwrite", partitionOverwriteMode="dynamic")
    prefix = "" if mode == "none" else "col-"
    added = table.actions("add")[-1]
    assert added["partitionValues"] == {f"{prefix}p": "2"} and f'"{prefix}k":5' in added["stats"]
    assert table.sql(f"SELECT s.a FROM table_changes_by_path('{table.path}', 0) WHERE _change_type = 'delete' AND k = 3") == [(3,), (3,)]
    if mode == "none":
        table.sql("ALTER TABLE $t SET TBLPROPERTIES (delta.columnMapping.mode = 'name')")
    check([*old, 5])


def test_in_mode_id_a_file_without_ids_needs_the_physical_names(table):
    table.define(legacy(2, 5), [mapped("k", "long")], {"delta.columnMapping.mode": "id"})
    table.add(pa.table({"col-k": [1]}))
    assert table.sql("SELECT k FROM $t") == [(1,)]
    table.add(pa.table({"k": [2]}))
    table.refuses("OPTIMIZE $t", "field ids")


@pytest.mark.parametrize("before, properties, readers, writers", [
    (legacy(1, 2), "delta.minReaderVersion = 3", [], ["appendOnly", "invariants"]),
    (listing(), "delta.appendOnly = true", [], ["appendOnly"]),
    ({**legacy(2, 7), "writerFeatures": ["columnMapping"]}, "delta.feature.vacuumProtocolCheck = 'supported'",
     ["columnMapping", "vacuumProtocolCheck"], ["columnMapping", "vacuumProtocolCheck"]),
    (listing("typeWidening-preview"), "delta.enableTypeWidening = true", ["typeWidening-preview"], ["typeWidening-preview"]),
])
def test_properties_leave_a_valid_protocol(table, before, properties, readers, writers):
    table.define(before, [column("k", "long")])
    assert table.sql(f"ALTER TABLE $t SET TBLPROPERTIES ({properties})", "INSERT INTO $t VALUES (1)", "VACUUM $t", "SELECT * FROM $t") == [(1,)]
    assert table.actions("protocol")[-1] == {**legacy(3, 7), "readerFeatures": readers, "writerFeatures": writers}


def test_a_definition_that_cannot_be_loaded_is_not_committed(table):
    table.sql("CREATE TABLE $t (k INT) USING delta")
    table.refuses("ALTER TABLE $t ADD COLUMN l ARRAY<STRUCT<a: INT, a: INT>>", "cannot be read")


def test_restore_brings_back_a_dropped_feature(table):
    table.define(listing("typeWidening"), [column("k", "long")], {"delta.enableTypeWidening": "true"})
    table.define(legacy(1, 2), [column("k", "long")])
    table.sql("RESTORE $t VERSION AS OF 0")
    assert table.actions("protocol")[-1]["readerFeatures"] == ["typeWidening"]


def test_timestamp_ntz_without_its_feature_is_read_and_written(table):
    table.define(legacy(1, 2), [column("at", "timestamp_ntz")], {"delta.checkpointInterval": "2"})
    table.add(pa.table({"at": pa.array([0], pa.timestamp("us"))}))
    table.sql(*(f"INSERT INTO $t VALUES (timestamp_ntz'{year}-01-01')" for year in (2000, 2001)))
    assert table.actions("protocol") == [legacy(1, 2)]
    table.commits()[0].unlink()
    assert table.sql("SELECT year(at) FROM $t VERSION AS OF 2") == [(1970,), (2000,)]
    assert table.sql("ALTER TABLE $t ADD COLUMN n INT", "SELECT year(at) FROM $t") == [(1970,), (2000,), (2001,)]
    assert table.actions("protocol")[-1]["readerFeatures"] == ["timestampNtz"]


def test_each_write_renews_the_manifests(table):
    def listed():
        files = [line for manifest in table.path.glob("_symlink_format_manifest/**/manifest") for line in manifest.read_text().splitlines()]
        return sorted(k for file in files for k in pq.ParquetFile(file.removeprefix("file:")).read()["k"].to_pylist())

    table.define(legacy(1, 2), [column("k", "long"), column("p", "string")], {MANIFESTS: "true"}, ["p"])
    table.add(pa.table({"k": [1, 2]}), {"p": "a"})
    for statement, keys in [
        ("INSERT INTO $t VALUES (3, 'b:%'), (4, NULL)", [1, 2, 3, 4]),
        ("DELETE FROM $t WHERE k IN (1, 3)", [2, 4]),
        ("RESTORE $t VERSION AS OF 1", [1, 2]),
        (f"CREATE OR REPLACE TABLE $t USING delta TBLPROPERTIES ('{MANIFESTS}' = true) AS SELECT 5 k", [5]),
    ]:
        table.sql(statement)
        assert listed() == keys
    checksum = table.path / "_symlink_format_manifest/.manifest.crc"
    checksum.write_text("old")
    table.sql("DELETE FROM $t")
    assert listed() == [] and not checksum.exists()
    table.refuses("ALTER TABLE $t SET TBLPROPERTIES (delta.enableDeletionVectors = true)", "PERSISTENT_DELETION_VECTORS")
    table.refuses("ALTER TABLE $t SET TBLPROPERTIES (delta.columnMapping.mode = 'name')", "WITH_COLUMN_MAPPING")


def test_stored_properties_are_heeded_or_refused(table):
    uniform = "delta.universalFormat.enabledFormats"
    table.define(legacy(1, 4), [column("k", "long")], {uniform: "hudi", "delta.enableChangeDataCapture": "true", "delta.unknown": "x"})
    table.add(pa.table({"k": [1, 2]}))
    table.refuses("INSERT INTO $t VALUES (3)", uniform)
    table.refuses("DELETE FROM $t", uniform)
    table.sql(f"ALTER TABLE $t UNSET TBLPROPERTIES ('{uniform}')", "DELETE FROM $t WHERE k = 1")
    assert table.sql(f"SELECT k, _change_type FROM table_changes_by_path('{table.path}', 3)") == [(1, "delete")]


def test_a_partition_is_replaced_however_its_writer_has_spelled_it(table):
    values = {"a": ("decimal(12,10)", "0E-10"), "b": ("decimal(12,10)", "0.0000001000"), "c": ("integer", "03"),
              "d": ("date", "2024-1-2"), "e": ("float", "0.10000000149011612")}
    table.define(legacy(1, 2), [column("k", "long"), *(column(name, kind) for name, (kind, _) in values.items())], partitions=values)
    table.add(pa.table({"k": [1]}), {name: text for name, (_, text) in values.items()})
    table.save(f"SELECT 2L k, a, b, c, d, e FROM delta.`{table.path}`", "overwrite", partitionOverwriteMode="dynamic")
    assert table.sql("SELECT k FROM $t") == [(2,)]


def test_void_columns_stay_out_of_files_until_they_get_a_type(table):
    table.define(legacy(1, 2), [column("v", "void"), column("s", struct(column("w", "void"), column("a", "integer")))])
    table.sql("INSERT INTO $t SELECT NULL, struct(NULL, 0)", "UPDATE $t SET s.a = 1")
    for add in table.actions("add"):
        assert [leaf.path for leaf in pq.ParquetFile(table.path / add["path"]).schema] == ["s.a"]
    table.sql("ALTER TABLE $t ALTER COLUMN s.w TYPE INT")
    table.save("SELECT 'x' v, named_struct('w', 3, 'a', 2) s", mergeSchema=True)
    assert table.sql("SELECT s.a, s.w, v FROM $t") == [(1, None, None), (2, 3, "x")]
    assert "typeChanges" not in table.actions("metaData")[-1]["schemaString"]


@pytest.mark.parametrize("mode", sample(["none", "name", "id"], ["id"]))
def test_a_column_of_vectors_keeps_its_type(spark, table, mode):
    columns = [mapped("k", "long"), mapped("s", VectorUDT().jsonValue())]
    table.define(legacy(2, 5), columns, {"delta.columnMapping.mode": mode, "delta.checkpointInterval": "2"})
    vector = Vectors.dense(1, 2)
    spark.createDataFrame([(0, vector), (1, None)], ["k", "s"]).write.save(str(table.path), "delta", "append")
    table.sql("INSERT INTO $t SELECT k + 2, s FROM $t", "ALTER TABLE $t ADD COLUMN n INT", "UPDATE $t SET n = k")
    assert any(table.path.glob("_delta_log/*4.checkpoint.parquet"))
    assert table.sql("SELECT n, s FROM $t") == [(0, vector), (1, None), (2, vector), (3, None)]


@pytest.mark.parametrize("added, removed", [("", "file://"), ("file:", "")])
def test_a_remove_may_spell_an_absolute_path_otherwise(table, tmp_path, added, removed):
    file = tmp_path / "outside.parquet"
    pq.write_table(pa.table({"k": [1]}), file)
    table.define(legacy(1, 2), [column("k", "long")], {"delta.checkpointInterval": "3"})
    table.commit({"add": {"path": f"{added}{file}", "partitionValues": {}, "size": file.stat().st_size, "modificationTime": 0, "dataChange": True}})
    assert table.sql("SELECT k FROM $t") == [(1,)]
    table.commit({"remove": {"path": f"{removed}{file}", "deletionTimestamp": 1, "dataChange": True}})
    assert table.sql("SELECT k FROM $t") == []
    assert table.sql("INSERT INTO $t VALUES (2)", "SELECT k FROM $t") == [(2,)]
    assert any(table.path.glob("_delta_log/*3.checkpoint.parquet"))
    assert table.sql("RESTORE $t VERSION AS OF 1", "SELECT k FROM $t") == [(1,)]


def test_convert_takes_files_that_store_their_partition_column(table):
    (table.path / "p=7").mkdir(parents=True)
    pq.write_table(pa.table({"p": [7], "k": [1]}), table.path / "p=7/0.parquet")
    assert table.sql(f"CONVERT TO DELTA parquet.`{table.path}` PARTITIONED BY (p INT)", "SELECT * FROM $t") == [(7, 1)]
    assert table.types() == {"p": "int", "k": "bigint"}


def test_restore_to_before_a_replace_frees_no_column_id(table):
    create = "CREATE OR REPLACE TABLE $t USING delta TBLPROPERTIES (delta.columnMapping.mode = 'id') AS SELECT 1 a"
    table.sql(f"{create}, 2 b", "ALTER TABLE $t DROP COLUMN b", "REPLACE TABLE $t (a INT) USING delta", create)
    assert table.sql("RESTORE $t VERSION AS OF 1", "ALTER TABLE $t ADD COLUMN n INT", "SELECT * FROM $t") == [(1, None)]
