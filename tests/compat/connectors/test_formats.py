"""Avro, Protobuf and Python functions in the engine: PySpark beside Confluent's serializers, fastavro and Google's Protobuf."""

import datetime
import decimal
import io
import itertools
import json
import sys

import demo
import pytest
import schema_samples as samples
from pyspark.sql import SparkSession
from pyspark.sql.avro.functions import from_avro, to_avro
from pyspark.sql.functions import call_udf, col, create_map, expr, from_json, lit, pandas_udf, struct, to_json, udf
from pyspark.sql.protobuf.functions import from_protobuf, to_protobuf

pytestmark = pytest.mark.spark

ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "order_id", "type": "string"}, {"name": "amount", "type": "double"}],
}
NEWER = {**ORDER, "fields": [*ORDER["fields"], {"name": "status", "type": "string", "default": "new"}]}


@pytest.fixture(scope="module")
def spark(andiron):
    # PySpark 4 takes a main module without a file, as a worker of pytest has, for a run of its own doctests.
    main = sys.modules["__main__"]
    main.__file__ = getattr(main, "__file__", __file__)
    session = SparkSession.builder.remote(andiron.remote).create()
    yield session
    session.stop()


def options(**values):
    """Options as a map of constants, for functions whose Python form takes none."""
    return create_map(*(lit(part) for pair in values.items() for part in (pair[0].replace("__", "."), pair[1])))


def test_avro_is_written_and_read_back(spark):
    rows = spark.createDataFrame(
        [(1, "a", datetime.date(2024, 2, 29), decimal.Decimal("1.50"), [1, None], {"k": 1.5}), (2, None, None, None, None, None)],
        "id int, name string, day date, price decimal(10,2), list array<int>, map map<string,double>",
    )
    data = rows.select(to_avro(struct("*")).alias("value"))
    fields = [
        {"name": "id", "type": ["int", "null"]},
        {"name": "name", "type": ["string", "null"]},
        {"name": "day", "type": [{"type": "int", "logicalType": "date"}, "null"]},
        {"name": "price", "type": [{"type": "fixed", "name": "P", "size": 5, "logicalType": "decimal", "precision": 10, "scale": 2}, "null"]},
        {"name": "list", "type": [{"type": "array", "items": ["int", "null"]}, "null"]},
        {"name": "map", "type": [{"type": "map", "values": ["double", "null"]}, "null"]},
    ]
    text = json.dumps({"type": "record", "name": "topLevelRecord", "fields": fields})
    # Spark's struct(…) is never null, so the record stands by itself.
    assert data.select(from_avro("value", text).alias("r")).select("r.*").collect() == rows.collect()


def test_a_record_that_is_none_is_an_error_or_null(spark):
    data = spark.createDataFrame([(b"\x02a\x00\x00\x00\x00\x00\x00\xf0\x3f",), (b"\x40",)], "value binary")
    lenient = data.select(from_avro("value", json.dumps(ORDER), {"mode": "PERMISSIVE"}).alias("r")).select("r.*")
    assert [tuple(row) for row in lenient.collect()] == [("a", 1.0), (None, None)]
    with pytest.raises(Exception, match="MALFORMED_AVRO_MESSAGE"):
        data.select(from_avro("value", json.dumps(ORDER))).collect()


def test_records_of_confluents_serializers_are_read_by_the_schema_that_each_names(andiron, spark):
    pytest.importorskip("confluent_kafka.schema_registry.avro")
    from confluent_kafka import Producer
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    client = SchemaRegistryClient({"url": andiron.registry})
    of = SerializationContext("mixed", MessageField.VALUE)
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all"})
    old = AvroSerializer(client, json.dumps(ORDER))({"order_id": "A1", "amount": 2.5}, of)
    new = AvroSerializer(client, json.dumps(NEWER))({"order_id": "A2", "amount": 3.5, "status": "paid"}, of)
    for value in (old, new):
        producer.produce("mixed", value=value)
    assert producer.flush(20) == 0
    kafka = {"kafka.bootstrap.servers": andiron.bootstrap, "subscribe": "mixed", "startingOffsets": "earliest"}
    raw = spark.read.format("kafka").options(**kafka).load()

    registry = {"schema.registry.url": andiron.registry, "schema.registry.subject": "mixed-value"}
    read = raw.select(from_avro("value", "", registry).alias("r")).select("r.*")
    assert sorted(map(tuple, read.collect())) == [("A1", 2.5, "new"), ("A2", 3.5, "paid")]
    one = raw.select(from_avro("value", "", registry).alias("r"))
    assert sorted(one.select("r.amount").collect()) == [(2.5,), (3.5,)] and one.filter("r.status = 'paid'").count() == 1
    # By hand, as it is done with Spark: the header is cut off, and one schema has to do.
    latest = client.get_latest_version("mixed-value").schema.schema_str
    by_hand = raw.where(expr("offset = 1")).select(from_avro(expr("substring(value, 6)"), latest).alias("r")).select("r.*")
    assert list(map(tuple, by_hand.collect())) == [("A2", 3.5, "paid")]

    # What is written here is registered and framed, so that Confluent's deserializer reads it.
    made = read.select(
        call_udf("to_avro", struct("*"), lit(""), options(schema__registry__url=andiron.registry, schema__registry__subject="made-value")).alias("v")
    ).collect()
    back = [AvroDeserializer(client)(bytes(row.v), SerializationContext("made", MessageField.VALUE)) for row in made]
    assert sorted(order["order_id"] for order in back) == ["A1", "A2"]
    assert client.get_latest_version("made-value").schema_id == int.from_bytes(bytes(made[0].v)[1:5], "big")


def test_protobuf_of_confluents_serializer_is_read(andiron, spark):
    pytest.importorskip("confluent_kafka.schema_registry.protobuf")
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext
    from google.protobuf import descriptor_pb2, duration_pb2
    from google.rpc.error_details_pb2 import RetryInfo

    of = SerializationContext("waits", MessageField.VALUE)
    wait = RetryInfo(retry_delay=duration_pb2.Duration(seconds=5, nanos=7000))
    data = ProtobufSerializer(RetryInfo, SchemaRegistryClient({"url": andiron.registry}))(wait, of)
    rows = spark.createDataFrame([(data,)], "value binary")
    registry = {"schema.registry.url": andiron.registry, "schema.registry.subject": "waits-value"}
    read = rows.select(from_protobuf("value", "RetryInfo", options=registry).alias("d"))
    assert read.select("d.*").first() == (datetime.timedelta(seconds=5, microseconds=7),)
    written = read.select(to_protobuf("d", "google.rpc.RetryInfo", options=registry)).first()[0]
    assert ProtobufDeserializer(RetryInfo, {}, SchemaRegistryClient({"url": andiron.registry}))(bytes(written), of) == wait

    # The same with a descriptor, as Spark has it.
    file = descriptor_pb2.FileDescriptorProto.FromString(duration_pb2.DESCRIPTOR.serialized_pb)
    described = descriptor_pb2.FileDescriptorSet(file=[file]).SerializeToString()
    plain = spark.createDataFrame([(duration_pb2.Duration(seconds=5).SerializeToString(),)], "value binary")
    message = plain.select(from_protobuf("value", "Duration", binaryDescriptorSet=described).alias("d"))
    assert message.select("d.seconds").first() == (5,) and message.count() == 1
    assert message.select("d.*").first() == (5, None)


def test_python_functions_run_over_rows_and_series(spark):
    rows = spark.createDataFrame([(1, "a"), (2, None), (None, "c")], "n int, t string").repartition(2)

    @udf("string")
    def joined(n, t):
        return f"{t}-{n}"

    @udf("struct<low:int,all:array<int>>")
    def parts(n):
        return None if n is None else (n - 1, [n, n + 1])

    found = rows.select(joined("n", "t").alias("j"), parts("n").alias("p")).orderBy("j").collect()
    assert [row.j for row in found] == ["None-2", "a-1", "c-None"]
    assert found[1].p.low == 0 and found[1].p["all"] == [1, 2] and found[2].p is None

    @pandas_udf("double")
    def half(series):
        return series / 2

    assert sorted(row[0] for row in rows.dropna(subset=["n"]).select(half("n")).collect()) == [0.5, 1.0]
    spark.udf.register("twice", lambda n: None if n is None else 2 * n, "int")
    assert rows.selectExpr("sum(twice(n)) AS s").first().s == 6
    assert rows.filter(joined("n", "t") == "a-1").count() == 1


def test_an_exception_comes_with_its_traceback(spark):
    @udf("int")
    def fails(n):
        raise ValueError(f"no order {n}")

    with pytest.raises(Exception, match=r"(?s)Traceback.*in fails.*ValueError: no order 7"):
        spark.sql("SELECT 7 AS n").select(fails("n")).collect()


def test_protobuf_through_a_function_in_a_stream(andiron, spark, tmp_path):
    """The way that the module's table of formats names."""
    pytest.importorskip("google.protobuf")
    from confluent_kafka import Producer
    from google.protobuf import duration_pb2

    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all"})
    for seconds in range(5):
        producer.produce("durations", value=duration_pb2.Duration(seconds=seconds).SerializeToString())
    assert producer.flush(20) == 0

    @udf("bigint")
    def seconds(value):
        from google.protobuf import duration_pb2

        return duration_pb2.Duration.FromString(bytes(value)).seconds

    kafka = {"kafka.bootstrap.servers": andiron.bootstrap, "subscribe": "durations", "startingOffsets": "earliest"}
    query = (
        spark.readStream.format("kafka").options(**kafka).load().select(seconds(col("value")).alias("s"))
        .writeStream.format("memory").queryName("durations").option("checkpointLocation", str(tmp_path / "c"))
        .trigger(availableNow=True).start()
    )  # fmt: skip
    query.awaitTermination(60)
    assert sorted(row.s for row in spark.table("durations").collect()) == [0, 1, 2, 3, 4]


def test_avro_files_are_those_of_other_libraries(spark, tmp_path):
    fastavro = pytest.importorskip("fastavro")
    rows = spark.range(20_000).selectExpr("id", "cast(id AS string) AS name", "id % 3 AS part")
    for codec in ("uncompressed", "deflate", "snappy", "bzip2", "zstandard"):
        folder = tmp_path / codec
        rows.write.format("avro").option("compression", codec).partitionBy("part").save(str(folder))
        assert spark.read.format("avro").load(str(folder)).selectExpr("sum(id)", "count(name)", "max(part)").first() == (199_990_000, 20_000, 2)
        if codec not in ("snappy", "zstandard"):
            files = list(folder.rglob("*.avro"))
            assert sum(record["id"] for file in files for record in fastavro.reader(file.open("rb"))) == 199_990_000
    content = io.BytesIO()
    fastavro.writer(content, ORDER, [{"order_id": "x", "amount": n} for n in range(10)], codec="deflate")
    file = tmp_path / "theirs.avro"
    file.write_bytes(content.getvalue())
    assert spark.read.format("avro").load(str(file)).selectExpr("sum(amount)").first()[0] == 45
    file.write_bytes(content.getvalue()[:-20])
    with pytest.raises(Exception, match="theirs.avro"):
        spark.read.format("avro").load(str(file)).collect()


def subject(andiron, name, **more):
    return {"schema.registry.url": andiron.registry, "schema.registry.subject": name, **more}


@pytest.mark.parametrize("credentials", samples.CREDENTIALS)
def test_a_registry_that_asks_for_credentials_is_reached_by_tls(andiron, spark, credentials):
    def round_trip(registry):
        written = spark.range(7, 8).select(call_udf("to_avro", struct("id"), lit(""), options(**registry)))
        read = spark.createDataFrame(written.collect(), "value binary").select(from_avro("value", "", registry))
        shown = str([written.columns, read.columns, written._explain_string(True), read._explain_string(True)])
        assert "secret" not in shown and "t0ken" not in shown
        return read.first()[0]

    with samples.secured(andiron.registry) as tls:
        tls["schema.registry.subject"] = ":.team:a/b"
        assert round_trip(tls | credentials) == (7,)
        with pytest.raises(Exception, match="Unauthorized") as refused:
            round_trip(tls | {"basic.auth.user.info": "me:wr0ng"})
        assert "wr0ng" not in str(refused.value)
        with pytest.raises(Exception, match="SSL handshake failed"):
            round_trip(tls | {"schema.registry.ssl.truststore.location": str(samples.STORES / "version-1.pem")})


def through_topics(andiron, spark, topic, language, schema, values):
    """Confluent's serializer, a topic, columns, another topic, Confluent's deserializer: the values must be the same. Returns the columns."""
    pytest.importorskip("fastavro")
    from confluent_kafka.schema_registry import SchemaRegistryClient, avro, protobuf
    from confluent_kafka.serialization import SerializationContext
    from google.protobuf import json_format

    writer, reader = (SchemaRegistryClient({"url": andiron.registry}) for _ in range(2))
    source, target = subject(andiron, f"{topic}-value"), subject(andiron, f"{topic}-out-value")
    if language == "avro":
        serialize, deserialize = avro.AvroSerializer(writer, json.dumps(schema)), avro.AvroDeserializer(reader)
        decoded, encoded = from_avro("value", "", source), call_udf("to_avro", col("r"), lit(json.dumps(schema)), options(**target))
    else:
        kind = samples.message_class(andiron.registry, f"{topic}-out-value", schema)
        values = [json_format.ParseDict(value, kind(), descriptor_pool=kind.DESCRIPTOR.file.pool) for value in values]
        serialize, deserialize = protobuf.ProtobufSerializer(kind, writer), protobuf.ProtobufDeserializer(kind, {}, reader)
        decoded, encoded = from_protobuf("value", "", options=source | {"recursive.fields.max.depth": "2"}), to_protobuf("r", "", options=target)
    samples.produce(andiron, topic, (serialize(value, SerializationContext(topic, "value")) for value in values))
    kafka = {"kafka.bootstrap.servers": andiron.bootstrap}
    rows = spark.read.format("kafka").options(**kafka, subscribe=topic).load().select("offset", decoded.alias("r"))
    rows.coalesce(1).sortWithinPartitions("offset").select(encoded.alias("value")).write.format("kafka").options(**kafka, topic=f"{topic}-out").save()
    for value, data in zip(values, samples.consume(andiron, f"{topic}-out", len(values))):
        assert deserialize(data, SerializationContext(f"{topic}-out", "value")) == value
    return rows.select("r.*")


def test_every_type_goes_through_topics_and_confluents_serializers(andiron, spark):
    rows = through_topics(andiron, spark, "all-avro", "avro", samples.AVRO, [samples.AVRO_VALUE])
    assert rows.select("price", "day", "either.member1").first() == (decimal.Decimal("-19.99"), datetime.date(2024, 2, 29), "x")
    rows = through_topics(andiron, spark, "all-protobuf", "protobuf", samples.PROTOBUF, [samples.PROTOBUF_VALUE])
    assert rows.select("price.units", "color", "word").first() == (3, "BLUE", None)


@pytest.mark.parametrize("language", ["avro", "protobuf"])
@pytest.mark.parametrize("count", [2_000, pytest.param(336_776, marks=pytest.mark.wide)])
def test_flights_go_through_topics_and_confluents_serializers(andiron, spark, language, count):
    values = [json.loads(text) for _, text in itertools.islice(demo.flights(), count)]
    schema = samples.record("Flight", **{name: ["null", "int" if name in demo.NUMBERS else "string"] for name in values[0]})
    if language == "protobuf":
        fields = [f"optional {'sint32' if name in demo.NUMBERS else 'string'} {name} = {n};" for n, name in enumerate(values[0], 1)]
        schema = f'syntax = "proto3"; message Flight {{ {" ".join(fields)} }}'
    rows = through_topics(andiron, spark, f"flights-{language}-{count}", language, schema, values)
    delays = [value["arr_delay"] for value in values if value["arr_delay"] is not None]
    assert rows.selectExpr("count(*)", "count(arr_delay)", "sum(arr_delay)").first() == (count, len(delays), sum(delays))


@pytest.mark.parametrize("is_registered_from_protoc", [False, True])
def test_to_protobuf_finds_a_schema_with_or_without_what_protoc_adds(andiron, spark, is_registered_from_protoc):
    import base64

    from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

    def files(of_protoc):
        def field(name, number, json_name, **kind):
            return {"name": name, "number": number, **kind} | ({"json_name": json_name} if of_protoc or json_name == "own" else {})

        common = {"syntax": "proto3", "source_code_info": {"location": [{"leading_comments": "words"}]} if of_protoc else None}
        inner = {"name": "Inner", "field": [field("a_b_2", 1, "aB2", type="TYPE_INT32")]}
        money = {"name": "Money", "field": [field("whole_units", 1, "wholeUnits", type="TYPE_INT64")], "nested_type": [inner]}
        fields = [field("unit_price", 1, "unitPrice", type="TYPE_MESSAGE", type_name=".Money"), field("the_id", 2, "own", type="TYPE_INT32")]
        return [FileDescriptorProto(name=path, message_type=[money], **common),
                FileDescriptorProto(name="order.proto", dependency=[path], message_type=[{"name": "Order", "field": fields}], **common)]

    name, path = f"protoc-{is_registered_from_protoc}", f"money-{is_registered_from_protoc}.proto"
    references = [[], [{"name": path, "subject": path, "version": 1}]]
    for target, file, imports in zip([path, name], files(is_registered_from_protoc), references):
        body = {"schemaType": "PROTOBUF", "schema": base64.b64encode(file.SerializeToString()).decode(), "references": imports}
        id = samples.rest(andiron.registry, f"/subjects/{target}/versions", body)["id"]

    described = FileDescriptorSet(file=files(True)).SerializeToString()
    for registers in "false", "true":
        options = subject(andiron, name) | {"auto.register.schemas": registers}
        column = to_protobuf("r", "Order", binaryDescriptorSet=described, options=options)
        assert spark.sql("SELECT named_struct('the_id', 7) AS r").select(column).first()[0] == id.to_bytes(5, "big") + bytes([0, 16, 7])
    assert [samples.rest(andiron.registry, f"/subjects/{target}/versions") for target in (path, name)] == [[1], [1]]


def test_to_protobuf_registers_a_descriptor_with_its_imports(andiron, spark):
    from google.protobuf.descriptor_pb2 import FileDescriptorSet

    money = {"name": "Money", "field": [{"name": "units", "number": 1, "type": "TYPE_INT64"}]}
    order = {"name": "Order", "field": [{"name": "price", "number": 1, "type": "TYPE_MESSAGE", "type_name": ".Money"}]}
    files = [{"name": "money.proto", "message_type": [money]},
             {"name": "order.proto", "dependency": ["money.proto"], "message_type": [{"name": "First"}, order]},
             {"name": "unrelated.proto"}]  # fmt: skip
    described = FileDescriptorSet(file=[{**file, "syntax": "proto3"} for file in files]).SerializeToString()
    rows, registry = spark.sql("SELECT named_struct('price', named_struct('units', 7L)) AS r"), subject(andiron, "described-value")
    data = bytes(rows.select(to_protobuf("r", "Order", binaryDescriptorSet=described, options=registry)).first()[0])
    latest = samples.rest(andiron.registry, "/subjects/described-value/versions/latest")
    assert latest["references"] == [{"name": "money.proto", "subject": "money.proto", "version": 1}]
    assert data == latest["id"].to_bytes(5, "big") + bytes([2, 2, 10, 2, 8, 7])

    # Another message, one that is not there, a schema of another type and an unknown id are faults of single records.
    avro = samples.rest(andiron.registry, "/subjects/number/versions", {"schema": '"int"'})["id"]
    bad = [data[:5] + b"\0", data[:5] + b"\2\x40", avro.to_bytes(5, "big") + b"\0", b"\0\xff\0\0\0\0"]
    records = spark.createDataFrame([(value,) for value in [*bad, data]], "value binary")
    read = records.select(from_protobuf("value", "Order", options=registry | {"mode": "PERMISSIVE"}).alias("r"))
    assert [row[0] for row in read.select("r.price.units").collect()] == [None, None, None, None, 7]


def test_json_schema_records_are_written_and_read(andiron, spark):
    registry = subject(andiron, "events-value")
    old = spark.sql("SELECT 1L AS n, DATE'2024-02-29' AS day, TIMESTAMP'2024-02-29 12:00:00' AS at, array(1.5D, NULL) AS xs, map('k', true) AS m")
    new = old.withColumn("note", lit("é"))
    written = [bytes(rows.select(to_json(struct("*"), registry)).first()[0]) for rows in (old, new)]
    assert samples.rest(andiron.registry, "/subjects/events-value/versions") == [1, 2]
    records = spark.createDataFrame([(value,) for value in [*written, b'\0\0\1\0\0{"n":3}']], "value binary")
    read = records.select(from_json("value", "", registry).alias("r")).select("r.*")
    assert read.dtypes == new.dtypes and read.collect() == [(*old.first(), None), new.first(), (None,) * 6]
    assert records.select(from_json(col("value").cast("string"), "n int", registry).n).collect() == [(1,), (1,), (None,)]
    with pytest.raises(Exception, match="does not know the schema id 65536"):
        records.select(from_json("value", "", registry | {"mode": "FAILFAST"})).collect()
    latest = to_json(struct("*"), registry | {"use.latest.version": "true"})
    assert spark.sql("SELECT 2 AS n").select(latest).first()[0] == written[1][:5] + b'{"n":2}'
    with pytest.raises(Exception, match="/n: expected integer or null"):
        spark.sql("SELECT 'x' AS n").select(latest).collect()


def test_json_schema_records_are_those_of_confluents_serializers(andiron, spark):
    pytest.importorskip("jsonschema")
    from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, json_schema
    from confluent_kafka.serialization import SerializationContext

    client = SchemaRegistryClient({"url": andiron.registry})
    client.register_schema("price", Schema(json.dumps({"type": "object", "properties": {"units": {"type": "integer"}}}), "JSON"))
    order = {"title": "Order", "type": "object", "properties": {"price": {"$ref": "price.json"}, "extra": {}}}
    serializer = json_schema.JSONSerializer(Schema(json.dumps(order), "JSON", [SchemaReference("price.json", "price", 1)]), client)
    data = serializer({"price": {"units": 7}, "extra": [1]}, SerializationContext("priced", "value"))
    read = spark.createDataFrame([(data,)], "value binary").select(from_json("value", "", subject(andiron, "priced-value")).alias("r"))
    written = bytes(read.select(to_json("r", subject(andiron, "repriced-value"))).first()[0])
    deserializer = json_schema.JSONDeserializer(None, schema_registry_client=client)
    assert deserializer(written, SerializationContext("repriced", "value")) == {"price": {"units": 7}, "extra": "[1]"}


def test_functions_import_the_files_of_their_session(spark, tmp_path):
    (tmp_path / "prices.py").write_text("def with_tax(price):\n    return price * 1.25\n")
    (tmp_path / "rates.txt").write_text("0.5")
    spark.addArtifacts(str(tmp_path / "prices.py"), pyfile=True)
    spark.addArtifacts(str(tmp_path / "rates.txt"), file=True)

    @udf("double")
    def priced(n):
        import prices

        with open("rates.txt") as rates:
            return prices.with_tax(n) * float(rates.read())

    assert spark.sql("SELECT 8D AS n").select(priced("n")).first()[0] == 5.0
