"""Queries that wait for records: what wakes them, what they keep between batches, and real-time mode."""
import contextlib
import json
import os
import pathlib
import re
import time
import uuid

import pyspark
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from nodes import wait_for
from peers import ApacheKafka
from pyspark.errors import IllegalArgumentException, StreamingQueryException
from pyspark.sql import functions as F
from server import engine_pid

pytestmark = pytest.mark.spark
real_time = pytest.mark.skipif(pyspark.__version__ < "4.2", reason="the trigger came with PySpark 4.2")
HOUR = {"realTime": "1 hour"}
TRIGGERS = [pytest.param({"processingTime": "0 seconds"}, id="micro-batches"), pytest.param(HOUR, id="real-time", marks=real_time)]
DURATION_MIN = "spark.sql.streaming.realTimeMode.minBatchDuration"


class Pipeline:
    """Numbers from a topic of two partitions, through a query, into another topic."""

    def __init__(self, spark, bootstrap, checkpoint):
        self.spark, self.checkpoint, self.client = spark, checkpoint, {"bootstrap.servers": bootstrap}
        self.options = {"kafka.bootstrap.servers": bootstrap}
        self.admin, self.producer = AdminClient(self.client), Producer({**self.client, "linger.ms": 0})
        self.source, self.output = self.create(uuid.uuid4().hex, 2), self.create(uuid.uuid4().hex, 1)
        self.consumer = Consumer({**self.client, "group.id": self.output, "enable.auto.commit": False, "fetch.wait.max.ms": 50})
        self.consumer.assign([TopicPartition(self.output, 0, 0)])

    def create(self, topic, partitions):
        self.admin.create_topics([NewTopic(topic, partitions)])[topic].result()
        wait_for(topic, lambda: self.producer.list_topics(topic).topics[topic].partitions)
        return topic

    def numbers(self, **options):
        records = self.spark.readStream.load(format="kafka", subscribePattern=self.source, startingOffsets="earliest", **self.options, **options)
        return records.selectExpr("int(string(value)) AS n")

    def start(self, rows, trigger, mode="update", **options):
        writer = rows.selectExpr("to_json(struct(*)) AS value").writeStream.trigger(**trigger).outputMode(mode)
        return writer.start(format="kafka", topic=self.output, checkpointLocation=str(self.checkpoint), **self.options, **options)

    def send(self, *numbers, partition=0, topic=None):
        for number in numbers:
            self.producer.produce(topic or self.source, str(number), partition=partition)
        assert self.producer.flush(60) == 0

    def receive(self, count=1):
        """The next rows: each a tuple, or its value if it has one column."""
        rows = [tuple(json.loads(record.value()).values()) for record in self.consumer.consume(count, 60)]
        return [row if len(row) > 1 else row[0] for row in rows]

    def batches(self, log):
        return sorted(int(path.name) for path in self.checkpoint.glob(f"{log}/[0-9]*"))


@pytest.fixture(scope="module")
def broker(apache, andiron, tmp_path_factory):
    with contextlib.ExitStack() as running:
        server = ApacheKafka(tmp_path_factory.mktemp("kafka")) if apache else andiron
        if apache:
            running.callback(server.start().stop)
        yield server


@pytest.fixture
def pipeline(spark, broker, tmp_path):
    pipeline = Pipeline(spark, broker.bootstrap, tmp_path / "checkpoint")
    yield pipeline
    for query in spark.streams.active:
        query.stop()
    spark.conf.unset(DURATION_MIN)
    pipeline.consumer.close()


@pytest.mark.parametrize("trigger", TRIGGERS)
def test_a_waiting_query_does_not_poll_and_a_record_wakes_it(andiron, pipeline, trigger):
    def wake_ups():
        threads = pathlib.Path(f"/proc/{engine_pid(andiron.process.pid)}/task").glob("*/status")
        return sum(int(re.search(r"\nvoluntary_ctxt_switches:\s+(\d+)", status.read_text())[1]) for status in threads)

    def is_quiet():
        # A thread may end meanwhile.
        with contextlib.suppress(OSError):
            before = wake_ups()
            time.sleep(0.3)
            return wake_ups() == before

    pipeline.start(pipeline.numbers(), trigger).processAllAvailable()
    began = time.monotonic()
    for number in range(20):
        pipeline.send(number, partition=number % 2)
        assert pipeline.receive() == [number]
    # The check for new partitions alone would find at most one record a second.
    assert time.monotonic() - began < 15
    wait_for("the engine to sleep", is_quiet, 30)


def test_the_polling_delay_may_have_a_unit(spark, pipeline):
    spark.conf.set("spark.sql.streaming.pollingDelay", "2s")
    pipeline.start(pipeline.numbers(), {"processingTime": "0 seconds"}).processAllAvailable()
    spark.conf.unset("spark.sql.streaming.pollingDelay")
    began = time.monotonic()
    for number in range(4):
        pipeline.send(number)
        assert pipeline.receive() == [number]
        # A record that arrives during a batch does not wait.
        wait_for("the query to wait", lambda: not spark.streams.active[0].status["isDataAvailable"])
    assert time.monotonic() - began > 2


@pytest.mark.parametrize("trigger", TRIGGERS)
def test_a_waiting_query_finds_new_partitions_and_topics(pipeline, trigger):
    pipeline.send(1)
    pipeline.start(pipeline.numbers(), trigger)
    assert pipeline.receive() == [1]

    pipeline.admin.create_partitions([NewPartitions(pipeline.source, 3)])[pipeline.source].result()
    wait_for("the partition", lambda: 2 in pipeline.producer.list_topics(pipeline.source).topics[pipeline.source].partitions)
    pipeline.send(2, partition=2)
    pipeline.send(3, topic=pipeline.create(f"{pipeline.source}-more", 1))
    assert sorted(pipeline.receive(2)) == [2, 3]


@pytest.mark.parametrize("trigger", TRIGGERS)
@pytest.mark.parametrize("options", [{}, {"maxOffsetsPerTrigger": 700}, {"minPartitions": 3}, {"kafka.fetch.max.wait.ms": 0}], ids=str)
def test_single_records_and_bursts_arrive_once(pipeline, trigger, options):
    rows = pipeline.numbers(**options).where("n % 5 > 0").selectExpr("explode(array(n, -n))")
    query, sent = pipeline.start(rows, trigger), 0
    query.processAllAvailable()
    for turn, count in enumerate([1, 2, 7] * 20 + [3000] + [1] * 20):
        pipeline.send(*range(sent, sent + count), partition=turn % 2)
        sent += count

    expected = [number for number in range(1 - sent, sent) if number % 5]
    assert sorted(pipeline.receive(len(expected))) == expected
    query.processAllAvailable()
    assert pipeline.consumer.get_watermark_offsets(TopicPartition(pipeline.output, 0)) == (0, len(expected))


@pytest.mark.parametrize("trigger", TRIGGERS)
def test_a_waiting_query_reads_only_committed_records(pipeline, trigger):
    pipeline.start(pipeline.numbers(**{"kafka.isolation.level": "read_committed"}), trigger).processAllAvailable()
    pipeline.producer = producer = Producer({**pipeline.client, "transactional.id": pipeline.source})
    producer.list_topics(pipeline.source)
    producer.init_transactions()
    for number, end in enumerate([producer.abort_transaction, producer.commit_transaction] * 2):
        producer.begin_transaction()
        pipeline.send(number)
        end()
    assert pipeline.receive(2) == [1, 3]


@pytest.mark.parametrize("trigger", TRIGGERS)
def test_later_records_get_the_same_worker_and_other_random_numbers(pipeline, trigger):
    pipeline.start(pipeline.numbers().select(F.udf(lambda _: os.getpid(), "long")("n"), F.rand(1)), trigger)
    rows = []
    for number in range(5):
        pipeline.send(number)
        rows += pipeline.receive()
    assert [len(set(column)) for column in zip(*rows, strict=True)] == [1, 5]


@real_time
@pytest.mark.parametrize("trigger", TRIGGERS)
def test_a_restart_repeats_the_open_batch_and_state_counts_it_once(pipeline, trigger):
    sums = pipeline.numbers().dropDuplicates().groupBy(F.col("n") > 0).agg(F.sum("n").alias("sum")).select("sum")
    query = pipeline.start(sums, HOUR)
    for number, total in [(1, 1), (2, 3), (4, 7)]:
        pipeline.send(1, number)
        assert pipeline.receive() == [total]
    assert pipeline.batches("offsets") == []

    query.processAllAvailable()
    progress = query.lastProgress
    assert (progress["numInputRows"], progress["sink"]["numOutputRows"]) == (6, 3)
    assert progress["stateOperators"][1]["customMetrics"]["numDroppedDuplicateRows"] == 3

    pipeline.send(8)
    assert pipeline.receive() == [15]
    query.stop()
    query = pipeline.start(sums, trigger)
    assert pipeline.receive() == [15]

    # As after a crash between the two logs.
    query.processAllAvailable()
    query.stop()
    (pipeline.checkpoint / "commits/1").unlink()
    pipeline.start(sums, HOUR)
    pipeline.send(8, 16)
    assert pipeline.receive(2) == [15, 31]


@real_time
def test_a_window_keeps_its_state_while_a_batch_accepts_its_rows(spark, pipeline):
    times = pipeline.numbers().selectExpr("timestamp_seconds(n) AS t").withWatermark("t", "0 seconds")
    counts = times.groupBy(F.window("t", "10 seconds")).count().selectExpr("unix_seconds(window.start)", "count")
    pipeline.send(11, 55)
    pipeline.start(counts, {"once": True}).awaitTermination()
    assert sorted(pipeline.receive(2)) == [(10, 1), (50, 1)]

    query = pipeline.start(counts, HOUR)
    for count in (2, 3, 4):
        pipeline.send(12)
        assert pipeline.receive() == [(10, count)]
    query.processAllAvailable()
    assert query.lastProgress["stateOperators"][0]["numRowsRemoved"] == 1

    pipeline.send(13, 56)
    assert pipeline.receive() == [(50, 2)]


@real_time
def test_a_batch_has_one_time_and_ends_after_its_duration(spark, pipeline):
    names = spark.createDataFrame([(0, "a"), (1, "b"), (2, "c")], "n int, name string")
    rows = pipeline.numbers().join(names, "n").selectExpr("name", "unix_millis(current_timestamp())")
    query, received = pipeline.start(rows, HOUR), []
    for number in range(3):
        pipeline.send(number)
        received += pipeline.receive()
    assert received == [(name, received[0][1]) for name in "abc"]
    query.stop()

    spark.conf.set(DURATION_MIN, "100ms")
    began = time.monotonic()
    pipeline.start(rows, {"realTime": "300 milliseconds"})
    assert wait_for("the commit", lambda: pipeline.batches("commits")) == [0]
    assert time.monotonic() - began >= 0.3


@real_time
def test_a_refused_record_fails_the_query_before_its_batch_ends(pipeline):
    pipeline.send(2_000_000)
    query = pipeline.start(pipeline.numbers().selectExpr("repeat('x', n)"), HOUR, **{"kafka.max.request.size": 3_000_000})
    with pytest.raises(StreamingQueryException, match="(?i)large"):
        query.awaitTermination(60)
    assert pipeline.batches("commits") == []


@real_time
def test_other_queries_run_in_micro_batches(spark, pipeline, tmp_path):
    pipeline.send(1, 2)
    pipeline.start(pipeline.numbers().groupBy().count(), HOUR, "complete")
    pipeline.numbers().writeStream.trigger(**HOUR).start(str(tmp_path / "table"), "delta", checkpointLocation=str(tmp_path / "delta"))

    wait_for("both commits", lambda: pipeline.batches("commits") and (tmp_path / "delta/commits/0").exists())
    assert pipeline.receive() == [2]
    assert spark.read.load(str(tmp_path / "table"), "delta").count() == 2


@real_time
@pytest.mark.parametrize("duration, words", [("4 seconds", "INTERVAL.* 4000 ms.* 5000 ms"), ("-1 second", "-1000 ms"), ("1 month", "1 month")])
def test_an_invalid_duration_is_refused(spark, duration, words):
    with pytest.raises(IllegalArgumentException, match=words):
        spark.readStream.load(format="rate").writeStream.trigger(realTime=duration).start(format="noop")
