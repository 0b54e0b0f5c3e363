"""Topics as the tables of the database `kafka`, and filters that become seeks."""
import io
import json
import random
import re
import time

import fastavro
import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from peers import ApacheKafka
from pyspark.errors import AnalysisException

pytestmark = pytest.mark.spark

METADATA = ["key", "partition", "offset", "timestamp", "headers"]
START_MS = (int(time.time()) - 86_400) * 1000
RECORDS = 1200


def fill(broker, topic, records, partitions=1, **properties):
    """A record is its value, or the arguments of `produce`."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    if topic not in admin.list_topics().topics:
        admin.create_topics([NewTopic(topic, partitions, config={"segment.bytes": "1048576"})])[topic].result()
    producer = Producer({"bootstrap.servers": broker.bootstrap, "batch.num.messages": 7, "max.in.flight": 1, "acks": 1, **properties})
    producer.list_topics(topic)
    for record in records:
        producer.produce(topic, **(record if isinstance(record, dict) else {"value": record}))
    assert producer.flush(60) == 0


def prefix(andiron, subject, schema, kind):
    return SchemaRegistryClient({"url": andiron.registry}).register_schema(subject, Schema(schema, kind)).to_bytes(5, "big")


def avro(andiron, subject, schema, value):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return prefix(andiron, subject, json.dumps(schema), "AVRO") + out.getvalue()


def rows(spark, sql):
    return [tuple(row) for row in spark.sql(sql).collect()]


def test_json_is_inferred_from_both_ends_of_the_topic(andiron, spark):
    last = {"key": "k", "value": '{"n": 1.5, "Timestamp": "t", "value_timestamp": 1, "a.b": {"c": [1]}}', "headers": {"h": "v"}}
    fill(andiron, "Shop.page-views", ['{"old": true}', "broken", *['{"n": 1}'] * 1500, None, last])
    table = spark.table("kafka.`shop.page-views`")
    assert table.columns == ["value_value_Timestamp", "_corrupt_record", "a.b", "n", "old", "value_timestamp", *METADATA]
    assert table.drop("timestamp").tail(1) == [("t", None, ([1],), 1.5, None, 1, "k", 0, 1503, [("h", b"v")])]
    assert table.where("n IS NULL").select("offset", "_corrupt_record").collect() == [(0, None), (1, "broken"), (1502, None)]


def test_a_value_of_another_type_than_the_samples_is_null_only_on_request(andiron, spark):
    fill(andiron, "amounts", [json.dumps({"amount": amount}) for amount in [1, 1, 2.5, 1, 1]])
    total = "SELECT sum(amount) FROM kafka.amounts WITH (sampleSize = 2{})".format
    with pytest.raises(Exception, match=r"(?s)MALFORMED_RECORD.*2\.5.*PERMISSIVE"):
        rows(spark, total(""))
    assert rows(spark, total(", schemaHints = 'amount DOUBLE'")) == [(6.5,)]
    assert rows(spark, total(", mode = 'PERMISSIVE'")) == [(4,)]
    assert str(rows(spark, total(", valueSchema = 'amount DECIMAL(9,2)', mode = 'FAILFAST'"))[0][0]) == "6.50"


@pytest.mark.parametrize("topic, values, kind", [("empty", [], "string"), ("lines", ["é", "1"], "string"), ("blobs", [b"a", b"\xff"], "binary")])
def test_other_values_are_one_column(andiron, spark, topic, values, kind):
    fill(andiron, topic, values)
    table = spark.table(f"kafka.{topic}")
    assert (table.dtypes[0], [row.value for row in table.collect()]) == (("value", kind), values)


def test_avro_has_the_columns_of_the_latest_version(andiron, spark):
    old = {"type": "record", "name": "User", "fields": [{"name": "age", "type": "int"}]}
    new = {**old, "fields": [*old["fields"], {"name": "city", "type": "string", "default": "?"}]}
    values = [avro(andiron, "users-value", old, {"age": 1}), avro(andiron, "users-value", new, {"age": 2, "city": "Rome"}), None]
    fill(andiron, "users", [{"key": avro(andiron, "users-key", "long", n), "value": value} for n, value in enumerate(values)])
    assert rows(spark, "SELECT key, age, users.city FROM kafka.users") == [(0, 1, "?"), (1, 2, "Rome"), (2, None, None)]

    fill(andiron, "users", ["broken"])
    with pytest.raises(Exception, match="PERMISSIVE"):
        rows(spark, "SELECT age FROM kafka.users")
    assert rows(spark, "SELECT sum(age) FROM kafka.users WHERE offset < 3") == [(3,)]
    lenient = "SELECT u.age, raw_value FROM kafka.users WITH ('mode' 'PERMISSIVE', includeRaw = true) u WHERE offset = 3"
    assert rows(spark, lenient) == [(None, b"broken")]


def test_protobuf_has_the_message_of_its_records(andiron, spark):
    schema = 'syntax = "proto3"; package shop; message First { string s = 1; } message Second { int32 n = 1; }'
    fill(andiron, "messages", [prefix(andiron, "messages-value", schema, "PROTOBUF") + b"\x02\x02\x08\x07"])
    assert rows(spark, "SELECT n FROM kafka.messages") == [(7,)]


def test_a_json_schema_gives_the_types(andiron, spark):
    schema = json.dumps({"type": "object", "properties": {"day": {"type": "string", "format": "date"}}})
    fill(andiron, "days", [prefix(andiron, "Day", schema, "JSON") + b'{"day": "2024-02-29"}'])
    assert rows(spark, "SELECT typeof(day), string(day) FROM kafka.days WITH (valueSubject = 'Day')") == [("date", "2024-02-29")]


def test_streams_and_views_see_new_records(andiron, spark, tmp_path):
    fill(andiron, "ticks", ['{"n": 0}'])
    spark.table("kafka.ticks").createTempView("ticks")
    for n, read in [(1, 2), (2, 1)]:
        fill(andiron, "ticks", [json.dumps({"n": n})])
        writer = spark.readStream.table("kafka.ticks").where("offset > 0").writeStream.format("delta").trigger(availableNow=True)
        query = writer.start(str(tmp_path / "out"), checkpointLocation=str(tmp_path / "checkpoint"))
        query.awaitTermination()
        assert query.lastProgress["numInputRows"] == read
        assert rows(spark, "SELECT max(n) FROM ticks WHERE offset > 0") == [(n,)]
    assert rows(spark, f"SELECT n FROM delta.`{tmp_path}/out` ORDER BY n") == [(1,), (2,)]
    spark.catalog.dropTempView("ticks")


def test_the_latest_value_of_each_key(andiron, spark):
    records = [("a", "old", 0, 9), ("a", "new", 0, 1), ("gone", "old", 0, 1), ("gone", None, 0, 2), (None, "no key", 0, 1),
               ("moved", "old", 0, 1), ("moved", "new", 1, 2), ("back", None, 1, 1), ("back", "new", 1, 1)]
    fill(andiron, "state", [{"key": key, "value": value, "partition": p, "timestamp": START_MS + at} for key, value, p, at in records], 2)
    latest = spark.read.option("latestPerKey", True).table("kafka.state")
    assert sorted(latest.select("key", "value").collect()) == [("a", "new"), ("back", "new"), ("moved", "new")]
    assert [latest.where(condition).count() for condition in ["value = 'old'", "offset = 0", "partition = 0"]] == [0, 1, 1]
    with pytest.raises(Exception, match="latestPerKey"):
        spark.readStream.option("latestPerKey", True).table("kafka.state").printSchema()


def test_a_users_database_hides_the_topics(andiron, spark):
    fill(andiron, "Events", ["of the topic"])
    assert rows(spark, "SHOW DATABASES") == [("default",)]
    assert not spark.catalog.databaseExists("kafka") and not spark.catalog.tableExists("kafka.events")
    assert rows(spark, "SHOW TABLES IN kafka LIKE 'ev*|_*'") == [("kafka", "Events", False)]
    assert [(table.name, table.tableType) for table in spark.catalog.listTables("kafka", "ev*")] == [("Events", "EXTERNAL")]
    assert [row[0] for row in rows(spark, "DESCRIBE kafka.events")] == ["value", *METADATA]
    spark.sql("DROP TABLE IF EXISTS kafka.events")

    spark.sql("CREATE DATABASE kafka")
    with pytest.raises(AnalysisException, match="(?s)TABLE_OR_VIEW_NOT_FOUND.*Your database `kafka` hides the topics"):
        rows(spark, "SELECT * FROM kafka.events")
    spark.sql("CREATE TABLE kafka.events AS SELECT 'mine' AS value")
    assert rows(spark, "SELECT value FROM kafka.events") == [("mine",)]
    spark.sql("DROP DATABASE kafka CASCADE")
    assert rows(spark, "SELECT value FROM spark_catalog.KAFKA.events") == [("of the topic",)]


@pytest.mark.parametrize("sql, message", [
    ("SELECT * FROM kafka.note", "(?s)TABLE_OR_VIEW_NOT_FOUND.*did you mean notes"),
    ("SELECT * FROM kafka.`a,b c`", "TABLE_OR_VIEW_NOT_FOUND"),
    ("INSERT INTO kafka.notes VALUES (1)", "can only be read"),
    ("SELECT * FROM kafka.notes VERSION AS OF 1", "TIME_TRAVEL"),
    ("SELECT * FROM kafka.notes WITH (valueFormat = 'xml')", "valueFormat"),
    ("SELECT * FROM kafka.notes WITH (valueFormat = 'avro')", "no subject notes-value"),
    ("SELECT * FROM kafka.notes WITH (valueFormat = 'json')", "valueSchema"),
    ("SELECT * FROM kafka.notes WITH (sampleSize = '-1')", "sampleSize"),
    ("SELECT * FROM kafka.notes WITH (subscribe = 'other')", "subscribe"),
])
def test_mistakes_are_named(andiron, spark, sql, message):
    fill(andiron, "notes", ["text"])
    with pytest.raises(Exception, match=message):
        rows(spark, sql)


@pytest.fixture(scope="module")
def broker(andiron, apache, tmp_path_factory):
    """Has the topic `times`, whose partitions are in order, slightly out of order, with rare outliers, and in reverse order."""
    server, rng = ApacheKafka(tmp_path_factory.mktemp("kafka")).start() if apache else andiron, random.Random(1)
    orders = [lambda n: n, lambda n: n + rng.randrange(-30, 30), lambda n: rng.randrange(RECORDS) if n % 250 == 249 else n, lambda n: RECORDS - n]
    try:
        for partition, (order, codec) in enumerate(zip(orders, ["none", "lz4", "zstd", "none"])):
            records = [{"value": rng.randbytes(3000), "partition": partition, "timestamp": START_MS + order(n)} for n in range(RECORDS)]
            fill(server, "times", records, 5, **{"compression.type": codec})
        admin = AdminClient({"bootstrap.servers": server.bootstrap})
        for deleted in admin.delete_records([TopicPartition("times", 2, 255)]).values():
            deleted.result()
        yield server
    finally:
        if apache:
            server.stop()


def source(spark, broker, **options):
    return spark.read.format("kafka").options(**{"kafka.bootstrap.servers": broker.bootstrap}, subscribe="times", **options).load()


def condition(rng, depth):
    if depth and rng.random() < 0.7:
        return rng.choice(["({} AND {})", "({} AND {})", "({} OR {})", "NOT ({} OR {})"]).format(condition(rng, depth - 1), condition(rng, depth - 1))
    column = rng.choice(["partition", "offset", "timestamp", "timestamp"])

    def value():
        n = rng.randrange(-50, RECORDS + 50)
        if column == "timestamp":
            return f"timestamp_micros({rng.choice([(START_MS + n) * 1000 + rng.choice([0, 0, 1, -1])] * 12 + [0, -1000, -2000])})"
        return rng.choice([n % 5 if column == "partition" else n] * 12 + ["NULL", 2.5, "'3'", 2**63 - 1, -2**63])

    operator = rng.choice(["<", "<=", ">", ">=", "=", "<>", "<=>"])
    return rng.choice([f"{column} {operator} {value()}", f"{value()} {operator} {column}", f"{column} BETWEEN {value()} AND {value()}",
                       f"{column} IN ({', '.join(str(value()) for _ in range(rng.randrange(1, 6)))})"])


@pytest.mark.parametrize("seeds", [range(60), pytest.param(range(60, 800), marks=pytest.mark.wide)])
def test_seeks_give_the_rows_of_a_full_read(spark, broker, seeds):
    table = spark.read.option("kafka.bootstrap.servers", broker.bootstrap).option("sampleSize", 0).table("kafka.times")
    frames = [table, source(spark, broker), source(spark, broker, minPartitions=11)]
    copy = table.select("partition", "offset", "timestamp")
    copy = spark.createDataFrame(copy.toPandas(), copy.schema)
    for seed in seeds:
        where = condition(random.Random(seed), 2)
        sought, expected = (frame.where(where).selectExpr("count(*)", "sum(hash(partition, offset))").collect() for frame in (frames[seed % 3], copy))
        assert sought == expected, (seed, where)


def test_filters_narrow_what_is_fetched(spark, broker, apache):
    def ranges(where):
        [(plan,)] = rows(spark, f"EXPLAIN SELECT * FROM kafka.times WITH (kafka.bootstrap.servers = '{broker.bootstrap}') WHERE {where}")
        return {int(partition): (int(start), int(end)) for partition, start, end in re.findall(r"times-(\d) \[(\d+), (\d+)\)", plan)}

    assert ranges("partition IN (0, 3L) AND offset BETWEEN 5 AND 9 AND length(value) > 1") == {0: (5, 10), 3: (5, 10)}
    assert ranges("partition = 0 AND 7 = offset OR partition = 1 AND offset > 1000") == {0: (7, 8), 1: (1001, RECORDS)}
    assert ranges("timestamp > now() - INTERVAL 1 HOUR") == ranges("timestamp >= current_date() + 1") == {}
    second = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(START_MS // 1000))
    start, end = ranges(f"timestamp BETWEEN '{second}.300' AND '{second}.400'")[0]
    assert start == 300 and (end == RECORDS if apache else 400 < end < 600)


def test_workers_read_a_table_as_the_driver_does(three_workers):
    spread, driver = three_workers.session(), three_workers.driver
    schema = {"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}
    values = enumerate(avro(driver, "spread-value", schema, {"n": n}) for n in range(12))
    fill(driver, "spread", [{"key": str(n % 4), "value": value, "partition": n % 3, "timestamp": START_MS + n} for n, value in values], 3)
    plans = three_workers.plans()
    assert rows(spread, f"SELECT sum(n) FROM kafka.spread WHERE timestamp < timestamp_millis({START_MS + 5})") == [(10,)]
    assert rows(spread, "SELECT sum(n) FROM kafka.spread WITH (latestPerKey = true)") == [(8 + 9 + 10 + 11,)]
    assert (three_workers.plans() - plans, three_workers.fallbacks()) == (2, 0)


def test_options_in_sql_apply_to_files_and_tables_but_not_to_views(spark, tmp_path):
    (path := tmp_path / "rows.csv").write_text("a;b\n1;2\n")
    spark.sql(f"CREATE TABLE semicolons (a STRING, b STRING) USING csv LOCATION '{path}'")
    spark.sql(f"CREATE TEMP VIEW lines (a STRING, b STRING) USING csv OPTIONS (path '{path}')")
    found = [rows(spark, f"SELECT * FROM {name} WITH (sep = ';', header = TRUE)") for name in [f"csv.`{path}`", "semicolons", "lines"]]
    assert found == [[("1", "2")], [("1", "2")], [("a;b", None), ("1;2", None)]]


def test_a_seek_hides_no_data_loss(spark, broker):
    lost = source(spark, broker, startingOffsets=json.dumps({"times": dict.fromkeys(range(5), 0)}))
    with pytest.raises(Exception, match="failOnDataLoss"):
        lost.where(f"timestamp > timestamp_millis({START_MS + 10})").count()


def test_a_late_record_is_found_after_an_earlier_search(andiron, spark):
    """The log is longer than a broker searches for one request."""
    later = [{"value": b"x" * 500_000, "timestamp": START_MS + 10}] * 40
    for expected in [[(40,)], [(40,), (84,)]]:
        fill(andiron, "late", [*later, {"value": b"x", "timestamp": START_MS}, *later[:3]])
        assert rows(spark, f"SELECT offset FROM kafka.late WITH (sampleSize = 0) WHERE timestamp <= timestamp_millis({START_MS})") == expected
