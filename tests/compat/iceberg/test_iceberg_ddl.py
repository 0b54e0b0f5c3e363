"""CREATE, REPLACE and ALTER TABLE of Iceberg tables, and their metadata tables, against Spark's recorded answers and pyiceberg."""
import concurrent.futures
import datetime
import decimal
import itertools
import json

import iceberg_definitions as definitions
import iceberg_tables
import pytest
from samples import sample

pytestmark = pytest.mark.spark

RECORDED = json.loads(definitions.RECORDED.read_text())
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def warehouse(tmp_path_factory):
    return tmp_path_factory.mktemp("warehouse")


@pytest.fixture(scope="module")
def ice(andiron, warehouse):
    with iceberg_tables.session(andiron.remote, warehouse) as spark:
        yield spark


@pytest.fixture
def new(warehouse):
    """The name and the folder of a table that does not exist."""
    name = f"t{next(NUMBERS)}"
    return f"ice.db.{name}", warehouse / "db" / name


def rows(spark, query):
    return sorted(map(tuple, spark.sql(query).collect()), key=repr)


@pytest.mark.parametrize("seed", sample(definitions.SEEDS, range(6)))
def test_statements_change_the_metadata_or_fail_as_in_spark(ice, warehouse, seed):
    expected = [tuple(step) for number, *step in RECORDED["steps"] if number == seed]
    for step, recorded in itertools.zip_longest(definitions.run(ice, warehouse, seed), expected):
        assert step == recorded


def test_metadata_tables_have_sparks_columns(ice):
    assert definitions.layouts(ice) == RECORDED["layouts"]


def test_a_table_appears_with_its_rows_or_not_at_all(ice, new):
    table, folder = new
    with pytest.raises(Exception, match="stop"):
        ice.sql(f"CREATE TABLE {table} USING iceberg AS SELECT id, raise_error('stop') IS NULL AS e FROM range(3)")
    assert not ice.catalog.tableExists(table) and not list(folder.rglob("*.*"))

    ice.sql(f"CREATE TABLE {table} USING iceberg PARTITIONED BY (truncate(2, id)) AS SELECT id, CAST(id AS tinyint) AS n FROM range(3)")
    ice.sql(f"CREATE TABLE IF NOT EXISTS {table} USING iceberg AS SELECT 1 AS other")
    with pytest.raises(Exception, match="TABLE_OR_VIEW_ALREADY_EXISTS"):
        ice.sql(f"CREATE TABLE {table} (id int) USING iceberg")
    assert len(iceberg_tables.metadata_files(folder)) == 1
    assert [(field.dataType.simpleString(), field.nullable) for field in ice.table(table).schema] == [("bigint", True), ("int", True)]
    assert sorted(row["id"] for row in iceberg_tables.pyiceberg_rows(folder)) == [0, 1, 2]


def test_replace_keeps_the_history_and_may_read_the_old_rows(ice, new):
    table, folder = new
    with pytest.raises(Exception, match="TABLE_OR_VIEW_NOT_FOUND"):
        ice.sql(f"REPLACE TABLE {table} (id int) USING iceberg")
    ice.sql(f"CREATE TABLE {table} USING iceberg PARTITIONED BY (id) TBLPROPERTIES (kept = 'yes') AS SELECT 1 AS id, 'a' AS p")
    first = iceberg_tables.metadata(folder)["current-snapshot-id"]
    with pytest.raises(Exception, match="stop"):
        ice.sql(f"REPLACE TABLE {table} USING iceberg AS SELECT raise_error('stop') IS NULL AS e")
    ice.sql(f"REPLACE TABLE {table} USING iceberg PARTITIONED BY (q) AS SELECT upper(p) AS q, id + 1 AS id FROM {table}")

    assert iceberg_tables.pyiceberg_rows(folder) == [{"q": "A", "id": 2}]
    assert rows(ice, f"SELECT * FROM {table} VERSION AS OF {first}") == [(1, "a")]
    assert rows(ice, f"SELECT operation, parent_id FROM {table}.snapshots") == [("append", None), ("overwrite", None)]
    assert rows(ice, f"SELECT snapshot_id = {first}, is_current_ancestor FROM {table}.history") == [(False, True), (True, False)]
    assert len(iceberg_tables.metadata_files(folder)) == 2 and iceberg_tables.metadata(folder)["properties"]["kept"] == "yes"

    ice.sql(f"REPLACE TABLE {table} (id int) USING iceberg")
    assert rows(ice, f"SELECT * FROM {table}") == rows(ice, f"SELECT * FROM {table}.refs") == []


@pytest.mark.parametrize("transform, new_id", [("k", 1), ("bucket(2, k)", 1), ("days(k)", 2)])
def test_snapshots_stay_usable_after_replace_has_changed_the_type_of_a_partition(ice, new, transform, new_id):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} USING iceberg PARTITIONED BY ({transform}) AS SELECT DATE '2024-02-03' AS k")
    first = iceberg_tables.metadata(folder)["current-snapshot-id"]
    ice.sql(f"REPLACE TABLE {table} USING iceberg AS SELECT 'a' AS k")
    assert iceberg_tables.pyiceberg_table(folder).schema().find_field("k").field_id == new_id
    assert rows(ice, f"SELECT * FROM {table} VERSION AS OF {first} WHERE k = DATE '2024-02-03'") == [(datetime.date(2024, 2, 3),)]
    ice.sql(f"REPLACE TABLE {table} USING iceberg AS SELECT X'00' AS k")
    assert len(rows(ice, f"SELECT * FROM {table}.all_files")) == 3
    ice.sql(f"CALL ice.system.expire_snapshots('{table}', TIMESTAMP '2200-01-01')")
    assert len(list(folder.rglob("*.parquet"))) == 1


@pytest.mark.parametrize("version", [1, 2])
def test_old_rows_follow_the_changes_of_columns_and_partitions(ice, new, version):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int, p string, s array<struct<x float, y int>>) USING iceberg PARTITIONED BY (id) "
            f"TBLPROPERTIES ('format-version' = '{version}')")
    ice.sql(f"INSERT INTO {table} VALUES (1, 'a', array(struct(0.5, 2)))")
    for change in ["ALTER COLUMN id TYPE bigint", "ALTER COLUMN s.element.x TYPE double", "RENAME COLUMN s.element.y TO z", "DROP COLUMN p",
                   "ADD COLUMN p string FIRST", "REPLACE PARTITION FIELD id WITH truncate(1, p)", "SET TBLPROPERTIES ('format-version' = '2')"]:
        ice.sql(f"ALTER TABLE {table} {change}")
    ice.sql(f"INSERT INTO {table} VALUES ('bc', 5000000000, array())")

    expected = [{"p": None, "id": 1, "s": [{"x": 0.5, "z": 2}]}, {"p": "bc", "id": 5000000000, "s": []}]
    assert [row.asDict(True) for row in ice.table(table).orderBy("id").collect()] == expected
    assert sorted(iceberg_tables.pyiceberg_rows(folder), key=lambda row: row["id"]) == expected
    assert rows(ice, f"SELECT partition.*, spec_id, record_count FROM {table}.partitions") == [(1, None, 0, 1), (None, "b", 1, 1)]
    assert rows(ice, f"SELECT readable_metrics.id.upper_bound FROM {table}.files") == [(1,), (5000000000,)]


def test_a_copy_keeps_the_comments_of_columns(ice, new):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int NOT NULL COMMENT 'key') USING iceberg")
    ice.sql(f"REPLACE TABLE {table} USING iceberg AS SELECT * FROM {table}")
    assert iceberg_tables.metadata(folder)["schemas"][1]["fields"] == [{"id": 1, "name": "id", "required": False, "type": "int", "doc": "key"}]


def test_racing_changes_all_take_effect(ice, new):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int) USING iceberg TBLPROPERTIES ('commit.retry.num-retries' = '20', 'commit.retry.min-wait-ms' = '1')")
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(ice.sql, [f"ALTER TABLE {table} ADD COLUMN c{number} int" for number in range(6)]))
    assert sorted(field.field_id for field in iceberg_tables.pyiceberg_table(folder).schema().fields) == list(range(1, 8))


def test_properties_show_the_order_the_keys_and_the_snapshot(ice, new):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int NOT NULL, p string, t date) USING parquet OPTIONS (o = '1') COMMENT 'c' CLUSTERED BY (ID) INTO 4 BUCKETS")
    for number in (1, 2):
        ice.sql(f"INSERT INTO {table} VALUES ({number}, 'a', NULL)")
    first = iceberg_tables.metadata(folder)["snapshots"][0]["snapshot-id"]
    for change in ["WRITE ORDERED BY P DESC, truncate(2, p), bucket(3, id) NULLS LAST, days(t)", "SET IDENTIFIER FIELDS id",
                   f"SET TBLPROPERTIES ('current-snapshot-id' = '{first}')"]:
        ice.sql(f"ALTER TABLE {table} {change}")
    assert dict(rows(ice, f"SHOW TBLPROPERTIES {table}")) == {
        "current-snapshot-id": str(first), "format": "iceberg/parquet", "format-version": "2", "identifier-fields": "[id]", "o": "1", "option.o": "1",
        "sort-order": "p DESC NULLS LAST, truncate(p, 2) ASC NULLS FIRST, bucket(3, id) ASC NULLS LAST, days(t) ASC NULLS FIRST",
        "write.distribution-mode": "range", "write.format.default": "parquet", "write.parquet.compression-codec": "zstd"}
    assert ("Part 0", "bucket(4, id)", "") in rows(ice, f"DESCRIBE {table}") and rows(ice, f"SELECT id FROM {table}") == [(1,)]


@pytest.mark.parametrize("clauses, message", [
    ("(a int) USING iceberg TBLPROPERTIES ('format-version' = '4')", "not supported: writing Iceberg's format version 4"),
    ("(a int) USING iceberg TBLPROPERTIES ('format-version' = '0')", "Unsupported format version: v0"),
    ("(a int) USING orc", "not supported: Iceberg's data files in the format orc"),
    ("(a int) USING iceberg TBLPROPERTIES ('write.format.default' = 'avro')", "not supported: Iceberg's data files in the format avro"),
    ("(a int) USING iceberg TBLPROPERTIES ('encryption.key-id' = 'k')", "not supported: Iceberg's encryption"),
    ("(a int) USING iceberg TBLPROPERTIES ('commit.retry.num-retries' = '-1')", "must have non negative integer value"),
    ("(a int) USING iceberg TBLPROPERTIES ('write.metadata.metrics.column.b' = 'full')", "could not find column b"),
    ("(a int) USING csv", "Unsupported format in USING: csv"),
    ("(a int DEFAULT 1) USING iceberg", "UNSUPPORTED_FEATURE.TABLE_OPERATION"),
    ("(a struct<b int, B int>) USING iceberg", "COLUMN_ALREADY_EXISTS"),
    ("(a interval day) USING iceberg", "Not a supported type: interval day"),
    ("USING iceberg AS SELECT NULL AS a", "unknown is not supported until v3"),
    ("(a int) USING iceberg PARTITIONED BY (b)", "Couldn't find column b"),
    ("(a int) USING iceberg PARTITIONED BY (bucket(2, a), bucket(3, A))", "Found duplicate column"),
    ("(a int) USING iceberg PARTITIONED BY (truncate(0, a))", "Unsupported width for transform"),
    ("(a date) USING iceberg PARTITIONED BY (days(a), months(a))", "Cannot add redundant partition"),
    ("(a int, a_bucket int) USING iceberg PARTITIONED BY (bucket(2, a))", "name that exists in schema: a_bucket"),
    ("(a int, b int) USING iceberg CLUSTERED BY (a, b) INTO 2 BUCKETS", "more than one column reference"),
])
def test_an_invalid_definition_creates_nothing(ice, new, clauses, message):
    with pytest.raises(Exception, match=message):
        ice.sql(f"CREATE TABLE {new[0]} {clauses}")
    assert not new[1].exists()


def test_a_refused_change_commits_nothing(ice, new):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int) USING iceberg")
    for change, message in [
        ("SET TBLPROPERTIES (k = 'v', 'format-version' = '4')", "format version 4"),
        ("SET TBLPROPERTIES ('write.format.default' = 'orc')", "format orc"),
        ("SET TBLPROPERTIES ('sort-order' = 'id')", "reserved table property"),
        ("SET TBLPROPERTIES ('current-snapshot-id' = '1')", "unknown snapshot id: 1"),
        ("ADD COLUMNS (a int, b int NOT NULL)", "cannot add required column: b"),
        ("ALTER COLUMN id SET DEFAULT 1", "not supported: DEFAULT"),
        ("ADD CONSTRAINT c CHECK (id > 0)", "not supported: ALTER TABLE ... ADD CONSTRAINT"),
    ]:
        with pytest.raises(Exception, match=message):
            ice.sql(f"ALTER TABLE {table} {change}")
    assert len(iceberg_tables.metadata_files(folder)) == 1


def plain(value):
    """A value of PySpark or of pyiceberg, without what differs between the two clients."""
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        value = dict(value)
    if isinstance(value, (dict, list)):
        return ({key: plain(item) for key, item in value.items()} if isinstance(value, dict) else list(map(plain, value))) or None
    return bytes(value) if isinstance(value, bytearray) else value


def test_metadata_tables_agree_with_pyiceberg(ice, new):
    table, folder = new
    ice.sql(f"CREATE TABLE {table} (id int, p string, f double, d decimal(5, 2), t date) USING iceberg PARTITIONED BY (p, months(t))")
    ice.sql(f"INSERT INTO {table} VALUES (1, 'a', double('NaN'), -1.5, DATE '2024-02-03'), (2, NULL, 0.5, NULL, DATE '1969-12-31')")
    first = iceberg_tables.metadata(folder)["current-snapshot-id"]
    ice.sql(f"INSERT INTO {table} VALUES (3, 'b', 1.5, 2.25, NULL)")
    ice.sql(f"DELETE FROM {table} WHERE p = 'b'")

    inspect = iceberg_tables.pyiceberg_table(folder).inspect
    for name in set(definitions.METADATA_TABLES) - {"all_entries"}:
        theirs = getattr(inspect, name)()
        # pyiceberg has other units of time, and neither counts nor names all that Spark does.
        fields = [field.name for field in ice.table(f"{table}.{name}").schema if field.dataType.typeName() != "timestamp"]
        shared = [field for field in fields if field in theirs.column_names and field not in ("data_file", "partition_summaries")]
        ours = [row.asDict(True) for row in ice.table(f"{table}.{name}").select(*shared).collect()]
        assert len(shared) > 2 and len(ours) == theirs.num_rows, name
        assert all(plain(row) in plain(ours) for row in theirs.select(shared).to_pylist()), name

    old = f"VERSION AS OF {first}"
    assert rows(ice, f"SELECT inline(partition_summaries) FROM {table}.manifests {old}") == [
        (False, False, "1969-12", "2024-02"), (True, False, "a", "a")]
    assert rows(ice, f"SELECT readable_metrics.d.lower_bound, readable_metrics.t.upper_bound FROM {table}.FILES {old} WHERE partition.p = 'a'") == [
        (decimal.Decimal("-1.50"), datetime.date(2024, 2, 3))]
    assert rows(ice, f"SELECT status, sequence_number, data_file.partition.p FROM {table}.all_entries") == [
        (1, 1, "a"), (1, 1, None), (1, 2, "b"), (2, 2, "b")]
    for query, message in [(f"all_files {old}", "Cannot select snapshot in table: ALL_FILES"), ("position_deletes", "not supported")]:
        with pytest.raises(Exception, match=message):
            ice.sql(f"SELECT * FROM {table}.{query}").collect()
