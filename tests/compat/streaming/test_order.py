"""The records of a key arrive in their order, however many partitions a topic has and whatever a streaming query does to them."""
import collections
import json
import os
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from pyspark.sql import functions as F
from samples import sample

pytestmark = pytest.mark.spark

RECORDS, KEYS = 100_000, 97

# Prints, for each pipeline, how many records arrived and how many of them before an earlier one of their key.
PROGRAM = r"""
import json, sqlite3, sys
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

bootstrap, topic, folder = sys.argv[1:]
spark = SparkSession.builder.getOrCreate()
records = (spark.readStream.format("kafka").option("kafka.bootstrap.servers", bootstrap).option("subscribe", topic)
           .option("startingOffsets", "earliest").load())
text = F.col("value").cast("string")


def told(name, rows):
    last, late = {}, 0
    for key, n in rows:
        late += n <= last.get(key, -1)
        last[key] = n
    print(json.dumps([name, len(rows), late]), flush=True)


def kept(name, frame):
    frame.writeStream.format("memory").queryName(name).trigger(availableNow=True).start().awaitTermination()
    told(name, [(row[0], row[1]) for row in spark.table(name).collect()])


key = F.col("key").cast("string").alias("key")
kept("projection", records.select(key, F.get_json_object(text, "$.n").cast("int").alias("n"), F.upper(text)))
kept("filter", records.where(text.contains("7")).select(key, F.get_json_object(text, "$.n").cast("int").alias("n")))
kept("from_json", records.select(key, F.from_json(text, "n int, s string").alias("j")).select("key", "j.n", "j.s"))


def upsert(batch, _):
    table = sqlite3.connect(folder + "/table")
    with table:
        table.execute("CREATE TABLE IF NOT EXISTS seen (key, n)")
        table.execute("CREATE TABLE IF NOT EXISTS latest (key PRIMARY KEY, n)")
        rows = [(row.key, row.n) for row in batch.collect()]
        table.executemany("INSERT INTO seen VALUES (?, ?)", rows)
        table.executemany("INSERT INTO latest VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET n = excluded.n", rows)


numbers = records.select(key, F.from_json(text, "n int").alias("j")).select("key", "j.n")
numbers.writeStream.foreachBatch(upsert).trigger(availableNow=True).start().awaitTermination()
table = sqlite3.connect(folder + "/table")
told("foreachBatch", table.execute("SELECT key, n FROM seen ORDER BY rowid").fetchall())
print(json.dumps(["latest", dict(table.execute("SELECT key, n FROM latest").fetchall())]), flush=True)

(records.select("key", F.upper(text).alias("value")).writeStream.format("kafka").option("topic", topic + ".copy")
 .option("kafka.bootstrap.servers", bootstrap).option("checkpointLocation", folder + "/checkpoint")
 .trigger(availableNow=True).start().awaitTermination())
"""


def late(bootstrap, topic, partitions):
    """How many records a topic has, and how many of them stand behind a later one of their key."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "judge", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, p, 0) for p in range(partitions)])
    last, count, out_of_order = collections.defaultdict(lambda: -1), 0, 0
    while count < RECORDS:
        batch = consumer.consume(10_000, timeout=20)
        assert batch, f"only {count} records could be read"
        for message in batch:
            n = json.loads(message.value())["N"]
            out_of_order += n <= last[message.key()]
            last[message.key()] = n
        count += len(batch)
    consumer.close()
    return count, out_of_order


@pytest.mark.parametrize("partitions", sample([1, 3, 12], [12]))
def test_records_of_a_key_keep_their_order(andiron, tmp_path, partitions):
    topic = f"ordered-{partitions}"
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    for future in admin.create_topics([NewTopic(topic, partitions), NewTopic(f"{topic}.copy", partitions)]).values():
        future.result()
    producer = Producer({"bootstrap.servers": andiron.bootstrap, "acks": "all", "compression.type": "lz4",
                         "queue.buffering.max.messages": RECORDS + 1})
    for n in range(RECORDS):
        producer.produce(topic, key=f"key {n % KEYS}", value=json.dumps({"n": n, "s": "x" * (n % 50)}))
    assert producer.flush(60) == 0

    program = tmp_path / "order.py"
    program.write_text(PROGRAM)
    done = subprocess.run([sys.executable, str(program), andiron.bootstrap, topic, str(tmp_path)], capture_output=True, text=True,
                          timeout=300, env={**os.environ, "SPARK_REMOTE": andiron.remote})
    assert done.returncode == 0, done.stderr[-4000:]
    *told, latest = map(json.loads, done.stdout.splitlines())
    sevens = sum("7" in json.dumps({"n": n}) for n in range(RECORDS))
    assert told == [["projection", RECORDS, 0], ["filter", sevens, 0], ["from_json", RECORDS, 0], ["foreachBatch", RECORDS, 0]]
    assert latest == ["latest", {f"key {n % KEYS}": n for n in range(RECORDS - KEYS, RECORDS)}]
    assert late(andiron.bootstrap, f"{topic}.copy", partitions) == (RECORDS, 0)


def test_an_aggregate_sees_the_rows_of_a_key_partition_after_partition(spark):
    groups = spark.range(0, 70_000, 1, 8).selectExpr("id", "id % 7 AS key").groupBy("key")
    for _ in range(5):
        rows = groups.agg(F.first("id"), F.last("id"), F.collect_list("id")).collect()
        assert sorted(rows) == [(key, key, 69_993 + key, list(range(key, 70_000, 7))) for key in range(7)]
