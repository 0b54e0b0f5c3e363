"""Records and files whose schemas change: what tests/generators/schema_pairs.py cannot compare, since Spark has no registry or is wrong."""

import io
import json
from decimal import Decimal

import fastavro
import pyarrow
import pyarrow.parquet
import pytest
from pyspark.sql.avro.functions import from_avro, to_avro
from pyspark.sql.protobuf.functions import from_protobuf
from schema_samples import logical, record, rest

pytestmark = pytest.mark.spark

MODES = ["FAILFAST", "PERMISSIVE"]


@pytest.fixture
def subject(andiron, request):
    """A subject that takes any schema, as the options of a function."""
    name = "".join(letter for letter in request.node.name if letter.isalnum())
    rest(andiron.registry, f"/config/{name}", {"compatibility": "NONE"}, "PUT")
    return {"schema.registry.url": andiron.registry, "schema.registry.subject": name}


def register(subject, schema):
    """Registers a dictionary as Avro or a text as Protobuf, and returns what its records begin with."""
    is_protobuf = isinstance(schema, str)
    body = {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; {schema}'} if is_protobuf else {"schema": json.dumps(schema)}
    id = rest(subject["schema.registry.url"], f"/subjects/{subject['schema.registry.subject']}/versions", body)["id"]
    return id.to_bytes(5, "big") + b"\0" * is_protobuf


def avro(schema, value):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return out.getvalue()


def decoded(spark, function, *records):
    return spark.sql("SELECT * FROM VALUES " + ", ".join(f"(X'{data.hex()}')" for data in records) + " AS t(value)").select(function.alias("r"))


def read_old_version(spark, subject, old, new, value, mode):
    """A value of the type `old` as text, after the subject got the type `new`."""
    data = register(subject, record("R", v=old)) + avro(record("R", v=old), {"v": value})
    register(subject, record("R", v=new))
    return decoded(spark, from_avro("value", "", subject | {"mode": mode}), data).selectExpr("string(r.v)").first()[0]


def decimal(precision, scale):
    return logical("bytes", "decimal", precision=precision, scale=scale)


def long(means):
    return logical("long", means)


def test_an_old_version_is_converted_to_the_scale_and_unit_of_the_latest(spark, subject):
    for old, new, value, expected in [
        (decimal(5, 2), decimal(7, 4), Decimal("-19.99"), "-19.9900"),
        (decimal(7, 4), ["null", decimal(5, 2)], Decimal("19.9900"), "19.99"),
        (long("timestamp-millis"), long("timestamp-micros"), 1_700_000_000_123, "2023-11-14 22:13:20.123"),
        (long("timestamp-micros"), long("timestamp-millis"), 1_700_000_000_123_456, "2023-11-14 22:13:20.123456"),
        (long("timestamp-nanos"), long("local-timestamp-micros"), -1, "1969-12-31 23:59:59.999999"),
        (long("local-timestamp-millis"), long("local-timestamp-nanos"), 5, "5000000"),
        (logical("int", "time-millis"), long("time-micros"), 5, "5000"),
        (logical("int", "date"), ["null", long("timestamp-millis")], 19_782, "2024-02-29 00:00:00"),
        ("long", long("timestamp-nanos"), 5, "5"),
    ]:
        assert read_old_version(spark, subject, old, new, value, "FAILFAST") == expected, (old, new)


@pytest.mark.parametrize("mode", MODES)
def test_a_version_that_does_not_resolve_fails_the_query(spark, subject, mode):
    order, refund = record("Order", id="long"), record("Refund", id="long")
    for old, new, value, message in [
        (decimal(7, 4), decimal(7, 2), Decimal("19.9999"), r"does not fit decimal\(7,2\)"),
        (decimal(5, 2), decimal(5, 4), Decimal("19.99"), r"does not fit decimal\(5,4\)"),
        (long("time-micros"), long("timestamp-micros"), 5, "Found time-micros, expecting timestamp-micros"),
        ("string", "int", "5", "Found string, expecting int"),
        (refund, order, {"id": 1}, "Found Refund, expecting Order"),
        (refund, ["null", order], {"id": 1}, "Found Refund, expecting union"),
        (order, record("Order", id="long", total="long"), {"id": 1}, "missing required field total"),
        ({"type": "enum", "name": "E", "symbols": ["A", "B"]}, {"type": "enum", "name": "E", "symbols": ["A"]}, "B", "No match for B"),
    ]:
        with pytest.raises(Exception, match=f"schema id.*{message}"):
            read_old_version(spark, subject, old, new, value, mode)


def test_a_record_resolves_by_an_alias_or_in_another_namespace(spark, subject):
    old = record("shop.Order", id="long")
    for new in record("store.Order", id="long"), record("Purchase", id="long") | {"aliases": ["shop.Order"]}:
        assert read_old_version(spark, subject, old, new, {"id": 1}, "FAILFAST") == "{1}"

    cut_off = register(subject, old)
    assert decoded(spark, from_avro("value", json.dumps(old), subject | {"mode": "PERMISSIVE"}), cut_off).first().r == (None,)


def test_to_avro_adds_nullable_columns_and_fields(andiron, spark):
    def write(columns, subject, register="true"):
        options = f"'schema.registry.url', '{andiron.registry}', 'schema.registry.subject', '{subject}', 'auto.register.schemas', '{register}'"
        return bytes(spark.sql(f"SELECT to_avro(struct({columns}), '', map({options}))").first()[0])

    old = write("1 AS id, struct(2 AS n) AS inner", "grows")
    new = write("1 AS id, struct(2 AS n, try_add(1, 2) AS m) AS inner, nullif('gold', '') AS tier", "grows")
    latest = from_avro("value", "", {"schema.registry.url": andiron.registry, "schema.registry.subject": "grows"})
    assert [row.r for row in decoded(spark, latest, old, new).collect()] == [(1, (2, None), None), (1, (2, 3), "gold")]

    sparks = rest(andiron.registry, "/subjects/sparks/versions", {"schema": json.dumps(record("topLevelRecord", n=["int", "null"]))})
    assert write("try_add(1, 2) AS n", "sparks", register="false") == sparks["id"].to_bytes(5, "big") + b"\0\6"


def test_to_avro_writes_timestamps_in_the_unit_of_the_schema(spark):
    second = spark.sql("SELECT TIMESTAMP'1970-01-01 00:00:01' AS t")
    assert bytes(second.select(to_avro("t", json.dumps(long("timestamp-nanos")))).first()[0]) == avro("long", 10**9)
    with pytest.raises(Exception, match="avroType = time-micros"):
        second.select(to_avro("t", json.dumps(long("time-micros")))).collect()


def test_avro_files_name_their_calendar(spark, tmp_path):
    spark.sql("SELECT DATE'0001-01-01' AS day").write.format("avro").option("compression", "deflate").save(str(tmp_path / "ours"))
    with next((tmp_path / "ours").glob("*.avro")).open("rb") as file:
        assert fastavro.reader(file).metadata["org.apache.spark.version"] >= "3.0"


def test_the_last_value_of_a_key_counts(spark, subject):
    prefix = register(subject, "message M { map<int32, int32> m = 1; }")
    records = [prefix + b"".join(bytes([10, 4, 8, key % 20, 16, key]) for key in keys) for keys in ([1, 2, 21], [], range(40))]
    rows = decoded(spark, from_protobuf("value", "M", options=subject), *records).selectExpr("size(r.m)", "try_element_at(r.m, 1)")
    assert rows.collect() == [(2, 21), (0, None), (20, 21)]


def test_a_malformed_message_is_null_whatever_fields_are_used(spark, subject):
    prefix = register(subject, "message M { int32 id = 1; string page = 2; }")
    rows = decoded(spark, from_protobuf("value", "M", options=subject | {"mode": "PERMISSIVE"}), prefix + b"\x08\1", prefix + b"\x08\2\x12\1\xff")
    assert rows.selectExpr("r IS NULL", "r.id").collect() == [(False, 1), (True, None)]


@pytest.mark.parametrize("mode", MODES)
def test_a_protobuf_field_of_an_incompatible_type_fails_the_query(spark, subject, mode):
    data = register(subject, "message M { Inner inner = 1; message Inner { int32 n = 1; } }") + b"\x0a\2\x08\5"
    register(subject, "message M { Inner inner = 1; message Inner { int64 n = 1; } }")
    assert decoded(spark, from_protobuf("value", "M", options=subject), data).first().r.inner.n == 5

    register(subject, "message M { Inner inner = 1; message Inner { sint32 n = 1; } }")
    with pytest.raises(Exception, match="M.Inner.n = 1 was written with an incompatible type"):
        decoded(spark, from_protobuf("value", "M", options=subject | {"mode": mode}), data).collect()


def test_files_are_widened_as_in_spark_4_and_never_narrowed(spark, tmp_path):
    rows = spark.sql("SELECT array(struct(300 AS n, 1.5F AS f, 1.25 AS d, DATE'2024-02-29' AS day, 5000000000 AS big)) AS a")
    for format in "avro", "parquet":
        rows.write.format(format).save(str(tmp_path / format))

        def read(fields, format=format):
            return spark.read.format(format).schema(f"a array<struct<{fields}>>").load(str(tmp_path / format)).selectExpr("string(a)").first()[0]

        assert read("DAY timestamp_ntz, n long, f double, d decimal(9,4), more byte") == "[{2024-02-29 00:00:00, 300, 1.5, 1.2500, null}]"
        assert read("n short") == "[{300}]"
        for narrow in "big int", "n byte", "d int", "d decimal(2,2)", "n string":
            with pytest.raises(Exception, match="FAILED_READ_FILE|AVRO_INCOMPATIBLE_READ_TYPE|Can't cast value 300"):
                read(narrow)


def test_parquet_milliseconds_are_compared_with_microseconds(spark, tmp_path):
    pyarrow.parquet.write_table(pyarrow.table({"t": pyarrow.array([1], pyarrow.timestamp("ms", "UTC"))}), tmp_path / "a.parquet")
    rows = spark.read.parquet(str(tmp_path))
    counts = [rows.where(f"t {operator} TIMESTAMP'1970-01-01 00:00:00.0015'").count() for operator in ("<", "=", ">=")]
    assert counts == [1, 0, 0]


def test_a_required_parquet_field_is_null_where_its_struct_is(spark, tmp_path):
    required = pyarrow.struct([pyarrow.field("n", pyarrow.int32(), nullable=False)])
    pyarrow.parquet.write_table(pyarrow.table({"s": pyarrow.array([None, {"n": 1}], required)}), tmp_path / "a.parquet")
    rows = spark.read.parquet(str(tmp_path))
    assert rows.select("s.n").collect() == [(None,), (1,)]
    assert rows.where("s.n IS NULL").count() == 1


def test_binary_that_is_read_as_a_string_is_validated(spark, tmp_path):
    pyarrow.parquet.write_table(pyarrow.table({"b": [b"a\xff"], "s": [{"b": b"a\xff"}]}), tmp_path / "a.parquet")
    assert spark.read.schema("b string, s struct<b: string>").parquet(str(tmp_path)).first() == ("a\ufffd", ("a\ufffd",))


def test_case_sensitive_sessions_match_fields_by_case(spark, tmp_path):
    for format in "avro", "parquet":
        spark.sql("SELECT struct(1 AS a, 2 AS b) AS s").write.format(format).save(str(tmp_path / format))
        spark.conf.set("spark.sql.caseSensitive", "true")
        try:
            assert spark.read.format(format).schema("s struct<A: int, b: int>").load(str(tmp_path / format)).first().s == (None, 2)
        finally:
            spark.conf.unset("spark.sql.caseSensitive")
