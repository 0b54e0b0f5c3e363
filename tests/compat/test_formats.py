"""Avro, Protobuf and Python functions in the engine: PySpark beside Confluent's serializers, fastavro and Google's Protobuf."""

import base64
import datetime
import decimal
import http.server
import io
import json
import pathlib
import ssl
import sys
import threading

import pytest
from pyspark.sql import SparkSession
from pyspark.sql.avro.functions import from_avro, to_avro
from pyspark.sql.functions import call_udf, col, create_map, expr, lit, pandas_udf, struct, udf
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


class Guarded(http.server.BaseHTTPRequestHandler):
    """A registry with one schema that asks for a password or a token."""

    allowed = ("Basic " + base64.b64encode(b"me:secret").decode(), "Bearer t0ken")

    def do_GET(self):
        allowed = self.headers["Authorization"] in self.allowed
        known = allowed and self.path in ("/base/schemas/ids/7", "/base/subjects/a%2Fb/versions/latest")
        answer = {"id": 7, "schema": json.dumps(ORDER)} if known else {"error_code": 40101 if not allowed else 40403, "message": "User cannot"}
        body = json.dumps(answer).encode()
        self.send_response(200 if known else 404 if allowed else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def test_a_registry_that_asks_for_credentials_is_reached_by_tls(spark):
    stores = pathlib.Path(__file__).resolve().parents[2] / "crates/client/testdata/stores"
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Guarded)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(stores / "broker.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    rows = spark.createDataFrame([(b"\x00\x00\x00\x00\x07\x02a" + bytes(8),)], "value binary")

    def read(**given):
        registry = {
            "schema.registry.url": f"https://localhost:{server.server_port}/base", "schema.registry.subject": "a/b",
            "schema.registry.ssl.truststore.type": "PEM", "schema.registry.ssl.truststore.location": str(stores / "ca.pem"),
            **{key.replace("__", "."): value for key, value in given.items()},
        }  # fmt: skip
        return rows.select(from_avro("value", "", registry).alias("r")).select("r.*").first()

    try:
        assert read(basic__auth__user__info="me:secret") == ("a", 0.0)
        assert read(schema__registry__bearer__auth__token="t0ken") == ("a", 0.0)
        with pytest.raises(Exception, match="User cannot") as refused:
            read(basic__auth__user__info="me:wr0ng")
        assert "wr0ng" not in str(refused.value)
        with pytest.raises(Exception, match="SSL handshake failed"):
            read(schema__registry__ssl__truststore__location=str(stores / "version-1.pem"))
    finally:
        server.shutdown()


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
