"""Batch and streaming writes of Iceberg tables, as pyiceberg reads them."""
import datetime
import decimal
import json
import pathlib
import random
import struct
import uuid

import pyarrow.parquet
import pytest
from iceberg_tables import add_catalog, metadata, pyiceberg_rows, pyiceberg_table
from pyspark.errors import AnalysisException, PySparkException
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

UTC = datetime.timezone.utc
COLUMNS = "id int, l bigint, small decimal(9,2), big decimal(30,3), s string, b binary, d date, ts timestamp, flag boolean, x double"


class Table:
    def __init__(self, spark, warehouse, name):
        self.spark, self.name, self.folder = spark, f"ice.db.{name}", warehouse / "db" / name

    def create(self, columns, clauses=""):
        self.spark.sql(f"CREATE TABLE {self.name} ({columns}) USING iceberg {clauses}")

    def insert(self, query, how="INTO"):
        self.spark.sql(f"INSERT {how} {self.name} {query}")

    def rows(self):
        return sorted((tuple(row.values()) for row in pyiceberg_rows(self.folder)), key=repr)

    def files(self):
        return [task.file for task in pyiceberg_table(self.folder).scan().plan_files()]

    def summaries(self, key):
        return [snapshot["summary"].get(key) for snapshot in metadata(self.folder)["snapshots"]]

    def stored(self):
        return sorted(self.folder.glob("data/**/*.parquet"))


@pytest.fixture(scope="module")
def warehouse(spark, tmp_path_factory):
    folder = tmp_path_factory.mktemp("warehouse")
    add_catalog(spark, folder)
    return folder


@pytest.fixture
def table(spark, warehouse, tmp_path):
    return Table(spark, warehouse, tmp_path.name)


def generated(seed, count):
    draw = random.Random(seed)

    def row(number):
        time = datetime.datetime(1970, 1, 1, tzinfo=UTC) + datetime.timedelta(microseconds=draw.choice([-1, 0, draw.randrange(-10**15, 10**15)]))
        values = [draw.randrange(-2**40, 2**40), decimal.Decimal(draw.randrange(-10**4, 10**4)).scaleb(-2),
                  decimal.Decimal(draw.randrange(-10**24, 10**24)).scaleb(-3),
                  "".join(draw.choices("a/ =é\U0010ffff\ud7ff", k=draw.choice([1, 3, 20]))),
                  bytes(draw.choices([0, 127, 255], k=draw.choice([1, 20]))), time.date(), time, draw.random() < 0.5, draw.uniform(-9, 9)]
        return (number, *(None if draw.random() < 0.15 else value for value in values))

    return [row(number) for number in range(count)]


@pytest.mark.parametrize("spec", [
    "bucket(3, l), bucket(2, s), years(d), truncate(2, b)", "hours(ts), truncate(50, small), bucket(4, big), flag",
    *(pytest.param(spec, marks=pytest.mark.wide) for spec in [
        "months(ts), truncate(2, s), bucket(5, d)", "days(ts), truncate(7, id), bucket(3, b)", "d, small, truncate(1000, l)", "bucket(2, ts), s",
        "bucket(2, id), months(d)", "bucket(2, small)", "years(ts), days(d)"])])
def test_the_partitions_and_bounds_of_files_are_those_of_their_rows(spark, table, spec):
    from pyiceberg.conversions import from_bytes
    from pyiceberg.expressions import EqualTo

    rows = generated(spec, 24)
    table.create(COLUMNS, f"PARTITIONED BY ({spec})")
    spark.createDataFrame(rows, COLUMNS).repartition(3).writeTo(table.name).append()
    assert table.rows() == sorted(rows, key=repr)

    opened, files = pyiceberg_table(table.folder), table.files()
    schema = opened.schema()
    assert len({tuple(file.partition[i] for i in range(len(opened.spec().fields))) for file in files}) == len(files)
    for file in files:
        stored = pyarrow.parquet.ParquetFile(file.file_path.removeprefix("file:")).read()
        values = {field.field_id: [partition_value(field, value) for value in stored[field.name].to_pylist()] for field in schema.fields}
        for position, field in enumerate(opened.spec().fields):
            transform = field.transform.transform(schema.find_type(field.source_id))
            assert {transform(value) for value in values[field.source_id]} == {file.partition[position]}, field
        for field in schema.fields:
            present = [value for value in values[field.field_id] if value is not None]
            assert (file.value_counts[field.field_id], file.null_value_counts[field.field_id]) == (len(stored), len(stored) - len(present))
            lower, upper = (bounds.get(field.field_id) for bounds in (file.lower_bounds, file.upper_bounds))
            is_cut = field.name in "sb"
            assert (lower and from_bytes(field.field_type, lower)) == ((min(present)[:16] if is_cut else min(present)) if present else None)
            if present and is_cut and len(max(present)) > 16:
                assert upper is None or len(from_bytes(field.field_type, upper)) <= 16 and from_bytes(field.field_type, upper) > max(present)
            else:
                assert (upper and from_bytes(field.field_type, upper)) == max(present, default=None)

    for position, name in [(1, "l"), (3, "big"), (4, "s"), (7, "ts")]:
        value = next(row[position] for row in rows if row[position] is not None)
        found = opened.scan(row_filter=EqualTo(name, value), selected_fields=("id",)).to_arrow()["id"].to_pylist()
        assert sorted(found) == [row[0] for row in rows if row[position] == value]


def partition_value(field, value):
    """Dates and times as numbers."""
    from pyiceberg.utils.datetime import date_to_days, datetime_to_micros

    convert = {"date": date_to_days, "timestamptz": datetime_to_micros}.get(str(field.field_type))
    return convert(value) if convert and value is not None else value


def test_metrics_follow_their_modes_and_count_nan(table):
    table.create("x double, p struct<f: float, n: int>, a array<int>, cut string, whole string, counted int, hidden int", """TBLPROPERTIES (
        'write.metadata.metrics.column.cut' = 'truncate(2)', 'write.metadata.metrics.column.whole' = 'full',
        'write.metadata.metrics.column.counted' = 'counts', 'write.metadata.metrics.column.hidden' = 'none')""")
    table.insert("""VALUES (double('nan'), null, array(1), 'a\ud7ffz', repeat('x', 300), 1, 1), (-0d, (float('nan'), 2), null, 'a', 'y', null, 1),
        (0d, (1.5f, 7), array(), null, null, 1, 1)""")
    (file,), ids = table.files(), pyiceberg_table(table.folder).schema()._name_to_id
    by_name = lambda metric: {name: metric[id] for name, id in ids.items() if id in metric}  # noqa: E731
    assert set(by_name(file.column_sizes)) == {"x", "p.f", "p.n", "a.element", "cut", "whole", "counted"}
    assert by_name(file.null_value_counts) == {"x": 0, "p.f": 1, "p.n": 1, "cut": 1, "whole": 1, "counted": 1}
    assert by_name(file.nan_value_counts) == {"x": 1, "p.f": 1}
    floats = struct.pack("<f", 1.5)
    assert by_name(file.lower_bounds) == {"x": struct.pack("<d", -0.0), "p.f": floats, "p.n": b"\2\0\0\0", "cut": b"a", "whole": b"x" * 300}
    assert by_name(file.upper_bounds) == {"x": bytes(8), "p.f": floats, "p.n": b"\7\0\0\0", "cut": "a\ue000".encode(), "whole": b"y"}
    assert (file.split_offsets, file.sort_order_id) == ([4], 0)


def test_fields_are_matched_by_name_or_position_and_cast(spark, table):
    table.create("id bigint NOT NULL, p struct<a: int NOT NULL, b: string>, ps array<struct<a: bigint, b: int>>, m map<string, double>")
    table.insert("VALUES (1, named_struct('b', 1, 'a', 2), array((3, 4), null), map('k', 5))")
    query = "SELECT null m, array(named_struct('B', 4, 'a', 3)) ps, if(id = 2, named_struct('b', 'x', 'a', 1.0), null) p, id ID FROM range(2, 4)"
    spark.sql(query).writeTo(table.name).append()
    point = {"a": 3, "b": 4}
    assert table.rows() == [(1, {"a": 1, "b": "2"}, [point, None], [("k", 5.0)]), (2, {"a": 1, "b": "x"}, [point], None), (3, None, [point], None)]

    stored = table.stored()
    for values, error in {
        "(null, null, null, null)": "NOT_NULL_ASSERT_VIOLATION", "(1, (int(null), 'b'), null, null)": "NOT_NULL_ASSERT_VIOLATION.*p.a",
        "('1', null, null, null)": "CANNOT_SAFELY_CAST", "(1, null)": "NOT_ENOUGH_DATA_COLUMNS", "(1, null, null, null, 1)": "TOO_MANY_DATA_COLUMNS",
        "(1, struct(1), null, null)": "STRUCT_MISSING_FIELDS", "(1, (1, 2, 3), null, null)": "EXTRA_STRUCT_FIELDS",
        "(1, (10000000000, 'b'), null, null)": "CAST_OVERFLOW_IN_TABLE_INSERT",
    }.items():
        with pytest.raises(PySparkException, match=error):
            table.insert(f"VALUES {values}")
    with pytest.raises(AnalysisException, match="CANNOT_FIND_DATA.*`p`"):
        spark.range(1).writeTo(table.name).append()
    assert (table.stored(), len(table.summaries("operation"))) == (stored, 2)


def test_uuid_and_fixed_are_written_from_strings_and_binary(table):
    table.create("u string, f binary", "PARTITIONED BY (bucket(100, u), f)")
    text = json.dumps(metadata(table.folder)).replace('"string"', '"uuid"').replace('"binary"', '"fixed[2]"')
    (table.folder / "metadata/v2.metadata.json").write_text(text)
    # The hash of this UUID is in Iceberg's specification.
    id = uuid.UUID("f79c3e09-677c-4bbd-a479-3f349cb785e7")
    table.insert(f"VALUES ('{id}', X'0102')")
    (file,) = table.files()
    assert (table.rows(), file.partition[0], file.upper_bounds[1]) == ([(id, b"\1\2")], 1488055340 % 100, id.bytes)
    for values, error in [("'x', null", "Invalid UUID"), ("null, X'01'", "length 1")]:
        with pytest.raises(PySparkException, match=error):
            table.insert(f"VALUES ({values})")


def test_overwrites_replace_whole_files(spark, table):
    table.create("id int, k string", "PARTITIONED BY (k)")
    frame = lambda *rows: spark.createDataFrame(rows, "id int, k string")  # noqa: E731
    table.insert("VALUES (1, 'a'), (2, 'a'), (3, 'b'), (4, null)")
    frame((5, "b"), (6, None)).writeTo(table.name).option("snapshot-property.Who", "me").overwritePartitions()
    frame().writeTo(table.name).overwritePartitions()
    assert table.rows() == [(1, "a"), (2, "a"), (5, "b"), (6, None)]

    stored, first = table.stored(), metadata(table.folder)["snapshots"][0]["snapshot-id"]
    with pytest.raises(PySparkException, match="some, but not all, rows match"):
        frame((7, "a")).writeTo(table.name).overwrite(F.col("id") == 1)
    with pytest.raises(AnalysisException, match="cannot translate"):
        frame((7, "a")).writeTo(table.name).overwrite(F.expr("id % 2 = 1"))
    with pytest.raises(PySparkException, match="ValidationException"):
        frame((7, "b")).writeTo(table.name).options(**{"isolation-level": "serializable", "validate-from-snapshot-id": first}).overwritePartitions()
    assert table.stored() == stored

    frame((7, "a")).writeTo(table.name).overwrite(F.col("id") < 3)
    table.insert("PARTITION (k = 'b') VALUES (8)", "OVERWRITE")
    assert table.rows() == [(6, None), (7, "a"), (8, "b")]
    frame((9, "c")).write.save(table.name, "iceberg", "ignore")
    frame((9, "c")).write.save(table.name, "iceberg", "overwrite")
    assert table.rows() == [(9, "c")]
    frame().write.save(table.name, "iceberg", "overwrite")
    assert table.summaries("operation") == ["append", *["overwrite"] * 4, "delete"]
    assert table.summaries("who") == [None, "me", None, None, None, None]


def test_merge_schema_needs_a_table_that_accepts_any_schema(spark, table):
    table.create("id int, s string")
    wider = spark.sql("SELECT 1L id, 'a' s, 2 more").writeTo(table.name)
    with pytest.raises(AnalysisException, match="TOO_MANY_DATA_COLUMNS"):
        wider.option("mergeSchema", True).append()
    spark.sql(f"ALTER TABLE {table.name} SET TBLPROPERTIES ('write.spark.accept-any-schema' = 'true')")
    with pytest.raises(PySparkException, match="Field more not found"):
        wider.option("mergeSchema", False).append()
    wider.option("mergeSchema", True).append()
    table.insert("SELECT 2 id, 3 more")
    assert table.rows() == [(1, "a", 2), (2, None, 3)]
    assert str(pyiceberg_table(table.folder).schema().find_type("id")) == "long"


def test_properties_decide_the_folder_codec_size_and_order_of_files(spark, table, tmp_path):
    properties = f"'write.data.path' = '{tmp_path}', 'write.parquet.compression-codec' = 'snappy', 'write.target-file-size-bytes' = '10000'"
    table.create("id bigint, s string", f"TBLPROPERTIES ({properties})")
    spark.sql(f"ALTER TABLE {table.name} WRITE ORDERED BY bucket(2, id), s DESC")
    table.insert("SELECT id, md5(string(id)) FROM range(0, 2500, 1, 3)")
    files = sorted(table.files(), key=lambda file: file.file_path)
    assert [file.record_count for file in files] == [1000, 1000, 500]
    assert {(pathlib.Path(file.file_path).parent, file.sort_order_id) for file in files} == {(tmp_path, 1)}
    assert pyarrow.parquet.read_metadata(files[0].file_path).row_group(0).column(0).compression == "SNAPPY"

    opened = pyiceberg_table(table.folder)
    bucket = opened.sort_order().fields[0].transform.transform(opened.schema().find_type("id"))
    keys = [(-bucket(row["id"]), row["s"]) for file in files for row in pyarrow.parquet.read_table(file.file_path).to_pylist()]
    assert keys == sorted(keys, reverse=True)


@pytest.mark.wide
def test_each_of_many_partitions_gets_one_file(table):
    table.create("id bigint, s string", "PARTITIONED BY (bucket(300, id))")
    table.insert("SELECT id, repeat('x', 100) FROM range(0, 300000, 1, 4)")
    assert (len(table.files()), sum(file.record_count for file in table.files())) == (300, 300_000)


def test_other_formats_branches_and_staged_commits_are_refused(spark, table):
    table.create("id bigint", "TBLPROPERTIES ('write.wap.enabled' = 'true')")
    for option, value, error in [("write-format", "orc", "format orc"), ("branch", "b", "`branch`"), ("compression-codec", "zip", "zip")]:
        with pytest.raises(PySparkException, match=error):
            spark.range(1).writeTo(table.name).option(option, value).append()
    spark.conf.set("spark.wap.id", "1")
    try:
        with pytest.raises(PySparkException, match="spark.wap.id"):
            table.insert("VALUES (1)")
    finally:
        spark.conf.unset("spark.wap.id")
    assert table.stored() == []


def counter(spark):
    """Each run of a query with it has one batch of the next two numbers."""
    return spark.readStream.load(format="rate-micro-batch", rowsPerBatch=2).selectExpr("int(value) id")


def run_once(writer, checkpoint, start):
    query = start(writer.format("iceberg").option("checkpointLocation", str(checkpoint)).trigger(once=True))
    query.awaitTermination()
    return query.id


def test_a_batch_is_not_repeated_even_after_its_snapshot_has_expired(spark, table, tmp_path):
    table.create("id bigint, s string")
    starts = [lambda writer: writer.start(table.name), lambda writer: writer.start(str(table.folder)), lambda writer: writer.toTable(table.name)]
    (query_id,) = {run_once(counter(spark).writeStream, tmp_path, start) for start in starts}
    assert table.summaries("spark.sql.streaming.queryId") == [query_id] * 3
    assert table.summaries("spark.sql.streaming.epochId") == ["0", "1", "2"]

    table.insert("VALUES (9, 'other')")
    spark.sql(f"CALL ice.system.expire_snapshots('{table.name}', TIMESTAMP '2999-01-01')")
    assert table.summaries("spark.sql.streaming.epochId") == [None]
    (tmp_path / "commits/2").unlink()
    run_once(counter(spark).writeStream, tmp_path, starts[0])
    assert (tmp_path / "commits/2").exists()
    assert [id for id, _ in table.rows()] == [0, 1, 2, 3, 4, 5, 9]


def test_complete_mode_replaces_the_rows_of_a_table_that_the_query_creates(spark, table, tmp_path):
    for _ in range(2):
        counts = counter(spark).groupBy(F.expr("id % 3 AS k")).count()
        run_once(counts.writeStream.outputMode("complete").partitionBy("k"), tmp_path, lambda writer: writer.toTable(table.name))
    assert table.rows() == [(0, 2), (1, 1), (2, 1)]
    assert (table.summaries("operation"), len(table.files())) == (["overwrite"] * 2, 3)


def test_a_stream_may_only_promote_types(spark, table, tmp_path):
    table.create("id int, s string NOT NULL")
    for number, (columns, error) in enumerate([(["bigint(id) id", "'a' s"], "id: long cannot be promoted to int"), (["id"], "s is required"),
                                               (["'a' s", "id"], "s is out of order"), (["id", "'a' s", "1 x"], "Field x not found")]):
        with pytest.raises(PySparkException, match=error):
            run_once(counter(spark).selectExpr(*columns).writeStream, tmp_path / str(number), lambda writer: writer.start(table.name))


@pytest.mark.wide
@pytest.mark.parametrize("order", ["UNORDERED", "ORDERED BY id DESC", "ORDERED BY truncate(10, id)"])
def test_workers_write_the_same_rows(three_workers, warehouse, tmp_path, order):
    table = Table(add_catalog(three_workers.session(), warehouse), warehouse, tmp_path.name)
    table.create("id int, x double, k string", "PARTITIONED BY (bucket(2, id), k)")
    table.spark.sql(f"ALTER TABLE {table.name} WRITE {order}")
    plans = three_workers.plans()
    table.insert("SELECT id, if(id = 0, double('nan'), id), string(id % 2) FROM range(0, 600, 1, 6)")
    # Workers cannot sort by a transform.
    assert (three_workers.plans() > plans) == ("truncate" not in order)
    assert sorted((id, k) for id, _, k in table.rows()) == [(id, str(id % 2)) for id in range(600)]
    assert (len(table.stored()), sum(file.nan_value_counts[2] for file in table.files())) == (len(table.files()), 1)
