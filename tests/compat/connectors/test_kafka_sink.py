"""The Kafka sink with a transactional id, and a query's offsets in a consumer group."""
import contextlib
import json
import os
import random
import shutil
import signal
import subprocess
import time
import uuid

import pyspark
import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from load import create
from nodes import wait_for
from peers import ApacheKafka, tool
from pyspark.errors import PySparkException, StreamingQueryException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from server import engine_pid, free_port
from workers import stop_retrying

pytestmark = pytest.mark.spark
one_client = pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version makes no difference")

PARTITIONS, TIMEOUT_SECONDS = 2, 120


class Pipeline:
    """A topic of consecutive numbers, an output topic, and the checkpoint of a query between them."""

    def __init__(self, bootstrap, folder):
        self.bootstrap, self.name, self.sent = bootstrap, uuid.uuid4().hex, 0
        self.source, self.output, self.checkpoint = f"{self.name}-in", f"{self.name}-out", folder / "checkpoint"
        self.client = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.kafka = {"kafka.bootstrap.servers": bootstrap}
        self.sink = {**self.kafka, "topic": self.output, "kafka.transactional.id": f"{self.name}: é"}
        self.batch_log = f"_andiron-sink-{self.name}___"
        for topic in (self.source, self.output):
            create(bootstrap, topic, PARTITIONS)

    def send(self, count):
        producer = Producer({**self.client, "enable.idempotence": True})
        producer.list_topics(self.source, TIMEOUT_SECONDS)
        for number in range(self.sent, self.sent + count):
            producer.produce(self.source, str(number), partition=number % PARTITIONS)
        assert producer.flush(TIMEOUT_SECONDS) == 0
        self.sent += count

    def rows(self, spark, **options):
        records = spark.readStream.load(format="kafka", subscribe=self.source, startingOffsets="earliest", **self.kafka, **options)
        return records.selectExpr("string(value) AS value", "partition")

    def writer(self, rows):
        return rows.writeStream.format("kafka").options(checkpointLocation=str(self.checkpoint), **self.sink)

    def run(self, rows, **options):
        query = self.writer(rows).trigger(availableNow=True).start(**options)
        assert query.awaitTermination(TIMEOUT_SECONDS)
        return query

    def consumer(self, group="reader", isolation="read_committed"):
        settings = {"group.id": group, "isolation.level": isolation, "enable.auto.commit": False, "enable.partition.eof": True}
        return contextlib.closing(Consumer({**self.client, **settings, "fetch.wait.max.ms": 10}))

    def ends(self, isolation):
        with self.consumer(isolation=isolation) as consumer:
            return [consumer.get_watermark_offsets(TopicPartition(self.output, n), TIMEOUT_SECONDS)[1] for n in range(PARTITIONS)]

    def has_open_transaction(self):
        return self.ends("read_committed") != self.ends("read_uncommitted")

    def read(self, isolation="read_committed"):
        """The sorted output. It waits for a shorter time than a transaction's timeout."""
        wait_for("the end of the transaction", lambda: not self.has_open_transaction(), 40)
        values, ended = [], set()
        with self.consumer(isolation=isolation) as consumer:
            consumer.assign([TopicPartition(self.output, n, 0) for n in range(PARTITIONS)])
            while len(ended) < PARTITIONS:
                record = consumer.poll(TIMEOUT_SECONDS)
                if record.error():
                    assert record.error().code() == KafkaError._PARTITION_EOF
                    ended.add(record.partition())
                else:
                    values.append(json.loads(record.value()))
        return sorted(values)

    def group_offsets(self, group):
        with self.consumer(group) as consumer:
            found = consumer.committed([TopicPartition(self.source, n) for n in range(PARTITIONS)], TIMEOUT_SECONDS)
        return [partition.offset for partition in found if partition.offset >= 0]

    def last_commit(self):
        return max((int(path.name) for path in self.checkpoint.glob("commits/[0-9]*")), default=-1)

    def lose_last_commit(self):
        """Leaves the checkpoint as a crash right after the sink's write does."""
        (self.checkpoint / f"commits/{self.last_commit()}").unlink()


@pytest.fixture(scope="module")
def broker(andiron, apache, tmp_path_factory):
    if not apache:
        yield andiron
        return
    kafka = ApacheKafka(tmp_path_factory.mktemp("kafka")).start()
    yield kafka
    kafka.stop()


@pytest.fixture
def pipeline(broker, spark, tmp_path):
    yield Pipeline(broker.bootstrap, tmp_path)
    for query in spark.streams.active:
        query.stop()


@pytest.fixture
def connect(start):
    """connect(server) -> a session that may lose its server."""
    with contextlib.ExitStack() as sessions:

        def new_session(server):
            session = SparkSession.builder.remote(server.remote).create()
            stop_retrying(session)
            sessions.callback(session.stop)
            return session

        yield new_session


def held_open(rows, release):
    """Each task passes on its rows, and then waits until the file `release` exists."""

    def hold(batches):
        yield from batches
        while not release.exists():
            time.sleep(0.02)

    return rows.mapInArrow(hold, rows.schema)


def test_a_batch_that_runs_again_is_skipped_and_still_counts_in_the_state(pipeline, spark):
    counts = pipeline.rows(spark).groupBy().count().selectExpr("string(count) AS value")
    for _ in range(3):
        pipeline.send(4)
        pipeline.run(counts, outputMode="update")
        pipeline.lose_last_commit()
    assert pipeline.read() == pipeline.read("read_uncommitted") == [4, 8, 12]


@one_client
def test_a_new_checkpoint_writes_everything_and_fences_the_query_that_had_its_id(pipeline, spark, tmp_path):
    pipeline.send(2)
    rows = pipeline.rows(spark)
    first = pipeline.writer(rows).start()
    first.processAllAvailable()
    pipeline.run(rows, checkpointLocation=str(tmp_path / "new"))

    pipeline.send(1)
    with pytest.raises(StreamingQueryException, match=f"ProducerFencedException: kafka.transactional.id {pipeline.name}"):
        first.awaitTermination(TIMEOUT_SECONDS)
    pipeline.run(rows)
    assert pipeline.read() == [0, 0, 1, 1, 2]


@one_client
def test_the_last_batch_is_found_behind_those_of_other_queries(pipeline, spark):
    pipeline.send(2)
    pipeline.run(pipeline.rows(spark))
    pipeline.lose_last_commit()
    others = spark.range(500).selectExpr("string(id) AS key", "'{}' AS value")
    others.write.save(format="kafka", topic=pipeline.batch_log, **pipeline.kafka)
    pipeline.run(pipeline.rows(spark))
    assert pipeline.read() == [0, 1]

    matching = spark.read.load(format="kafka", subscribePattern=pipeline.name, **pipeline.kafka)
    assert {row.topic for row in matching.collect()} == {pipeline.source, pipeline.output}


@one_client
def test_an_older_copy_of_the_checkpoint_is_refused_in_every_run(pipeline, spark, tmp_path):
    rows = pipeline.rows(spark)
    pipeline.run(rows)
    shutil.copytree(pipeline.checkpoint, tmp_path / "copy")
    pipeline.send(2)
    pipeline.run(rows)
    pipeline.send(2)
    for _ in range(2):
        with pytest.raises(StreamingQueryException, match="the checkpoint is an older copy"):
            pipeline.run(rows, checkpointLocation=str(tmp_path / "copy"))
    assert pipeline.read() == [0, 1]


@one_client
def test_a_deleted_batch_number_is_an_error_only_for_a_batch_without_a_commit(pipeline, spark):
    rows, admin = pipeline.rows(spark), AdminClient(pipeline.client)
    for _ in range(2):
        pipeline.send(1)
        pipeline.run(rows)
        pipeline.read()
        admin.delete_topics([pipeline.batch_log])[pipeline.batch_log].result()
        wait_for("the deletion", lambda: pipeline.batch_log not in admin.list_topics().topics)

    pipeline.lose_last_commit()
    for _ in range(2):
        with pytest.raises(StreamingQueryException, match="Cannot tell whether batch 1 was written"):
            pipeline.run(rows)
    assert pipeline.read() == [0, 1]


@one_client
@pytest.mark.parametrize("other, reason", [(None, "had no kafka.transactional.id"), ("-other", "Start the query with that id")])
def test_an_id_that_comes_back_does_not_repeat_the_batch_of_another_run(pipeline, spark, other, reason):
    rows, own = pipeline.rows(spark), pipeline.sink
    changed = {**pipeline.kafka, "topic": pipeline.output} | ({"kafka.transactional.id": pipeline.name + other} if other else {})

    def run(sink, count=0):
        pipeline.sink = sink
        pipeline.send(count)
        pipeline.run(rows)

    run(own, 1)
    run(changed, 1)
    pipeline.lose_last_commit()
    with pytest.raises(StreamingQueryException, match=f"Cannot tell whether batch 1 was written.*{reason}"):
        run(own)
    assert pipeline.read() == [0, 1]

    run(changed)
    run(own, 1)
    assert pipeline.read() == ([0, 1, 2] if other else [0, 1, 1, 2])


@one_client
def test_a_checkpoint_without_the_log_of_the_sink_continues(pipeline, spark):
    rows = pipeline.rows(spark)
    for _ in range(2):
        pipeline.send(1)
        pipeline.run(rows)
        pipeline.lose_last_commit()
        shutil.rmtree(pipeline.checkpoint / "sink")
    assert pipeline.read() == [0, 1]


@one_client
@pytest.mark.wide
def test_the_topic_of_batch_numbers_has_three_replicas_although_a_broker_is_down(new_cluster, spark, tmp_path):
    cluster = new_cluster().start()
    pipeline = Pipeline(cluster.bootstrap, tmp_path)
    assert cluster.nodes[3].stop() == 0
    pipeline.send(2)
    pipeline.run(pipeline.rows(spark))
    assert sorted(cluster.partitions(pipeline.batch_log)[0].replicas) == [1, 2, 3]
    assert pipeline.read() == [0, 1]


@one_client
@pytest.mark.parametrize("end", ["stop", pytest.param("timeout", marks=pytest.mark.wide)])
def test_an_unfinished_transaction_is_aborted_and_written_by_the_next_run(pipeline, spark, tmp_path, end):
    pipeline.send(20_000)
    options = {"kafka.transaction.timeout.ms": 3_000} if end == "timeout" else {}
    query = pipeline.writer(held_open(pipeline.rows(spark), tmp_path / "release")).start(**options)
    wait_for("a transaction", pipeline.has_open_transaction)
    if end == "stop":
        query.stop()
    assert pipeline.read() == []

    (tmp_path / "release").touch()
    if end == "timeout":
        with pytest.raises(StreamingQueryException, match=r"kafka\.transaction\.timeout\.ms is 3000"):
            query.awaitTermination(TIMEOUT_SECONDS)
    pipeline.run(pipeline.rows(spark))
    assert pipeline.read() == list(range(pipeline.sent))


@one_client
def test_a_batch_write_has_all_rows_or_none(pipeline, spark):
    failing = spark.range(0, 50_000, 1, 1).selectExpr("if(id < 49999, string(id), repeat('x', 2000000 + int(id))) AS value")
    with pytest.raises(PySparkException, match="RecordTooLargeException"):
        failing.write.save(format="kafka", **pipeline.sink)
    spark.range(3).selectExpr("string(id) AS value").write.save(format="kafka", **pipeline.sink)
    assert pipeline.read() == [0, 1, 2]


@one_client
@pytest.mark.parametrize(("option", "value", "message"), [
    ("kafka.transactional.id", "", "transactional.id: String must be non-empty"),
    ("kafka.acks", "1", "idempoten"),
    ("kafka.transaction.timeout.ms", "86400000", "transaction.max.timeout.ms"),
])
def test_options_that_allow_no_transaction_are_refused(pipeline, spark, option, value, message):
    with pytest.raises(PySparkException, match=message):
        pipeline.run(pipeline.rows(spark), **{option: value})


@pytest.mark.skipif(pyspark.__version__ < "4.2", reason="the trigger needs PySpark 4.2")
def test_a_real_time_trigger_commits_without_waiting_for_its_interval(pipeline, spark):
    pipeline.writer(pipeline.rows(spark)).trigger(realTime="1 hour").start()
    pipeline.send(2)
    wait_for("the rows", lambda: pipeline.read() == [0, 1])


@one_client
def test_a_lost_worker_doubles_no_row(start_workers, tmp_path):
    cluster = start_workers(count=2)
    pipeline = Pipeline(cluster.driver.bootstrap, tmp_path)
    pipeline.send(20_000)
    query = pipeline.writer(held_open(pipeline.rows(cluster.session()), tmp_path / "release")).start()
    wait_for("a task", lambda: [worker for worker in cluster.workers if worker.running_tasks()])[0].kill()
    (tmp_path / "release").touch()
    query.processAllAvailable()
    assert cluster.retries() > 0
    assert pipeline.read() == list(range(pipeline.sent))


@one_client
@pytest.mark.wide
def test_a_query_continues_while_each_broker_of_a_cluster_is_killed(new_cluster, spark, tmp_path):
    cluster = new_cluster()
    cluster.set("default.replication.factor", 3)
    pipeline = Pipeline(cluster.start().bootstrap, tmp_path)
    query = pipeline.writer(pipeline.rows(spark, maxOffsetsPerTrigger=PARTITIONS, commitOffsets=True)).start()
    query.processAllAvailable()
    for node in cluster.nodes.values():
        pipeline.send(60)
        node.kill()
        query.processAllAvailable()
        node.start()
        cluster.wait_until_in_sync(pipeline.source, pipeline.output, pipeline.batch_log, "__transaction_state", "__consumer_offsets")
    assert pipeline.read() == list(range(pipeline.sent))
    wait_for("the commit", lambda: sum(pipeline.group_offsets(f"spark-kafka-source-{query.id}")) == pipeline.sent)
    query.stop()


@one_client
@pytest.mark.parametrize("kills", [2, pytest.param(50, marks=pytest.mark.wide)])
def test_kills_and_a_second_instance_leave_each_result_once(start, connect, broker, apache, tmp_path, kills):
    """Andiron's broker is killed together with the query."""
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw, server = random.Random(seed), start(kafka_port=free_port())
    pipeline = Pipeline((broker if apache else server).bootstrap, tmp_path)

    def totals(at):
        groups = pipeline.rows(connect(at), maxOffsetsPerTrigger=PARTITIONS).groupBy("partition")
        results = groups.agg(F.expr("array(max(bigint(value)), count(*)) AS result"))
        return results.selectExpr("partition", "to_json(result) AS value")

    def start_with_backlog():
        last = pipeline.last_commit()
        pipeline.send(max(0, PARTITIONS * (last + 40) - pipeline.sent))
        query = pipeline.writer(totals(server)).start(outputMode="update")
        wait_for("a batch", lambda: pipeline.last_commit() > last or not query.isActive)
        assert query.exception() is None
        return query

    for kill in range(kills):
        if kill == kills // 2:
            second = pipeline.writer(totals(start(tmp_path / "second")))
            queries = [start_with_backlog(), second.start(outputMode="update")]
            while all(query.isActive for query in queries):
                pipeline.send(PARTITIONS)
            for query in queries:
                query.stop()
        start_with_backlog()
        time.sleep(draw.uniform(0, 0.1))
        os.kill(engine_pid(server.process.pid), signal.SIGKILL)
        server.kill()
        server.start()

    pipeline.run(totals(server), outputMode="update")
    results = pipeline.read()
    print(f"{len(results)} results, {len(pipeline.read('read_uncommitted')) - len(results)} aborted,", end=" ")
    print(f"{server.said().count('skipping a batch')} batches skipped")
    assert results == [[number, number // PARTITIONS + 1] for number in range(pipeline.sent)]


@one_client
@pytest.mark.parametrize("tools", ["andiron", pytest.param("apache", marks=pytest.mark.wide)])
def test_kafka_consumer_groups_shows_the_lag_and_cannot_move_the_query(pipeline, spark, binary, tools):
    def consumer_groups(*arguments):
        arguments = ["--bootstrap-server", pipeline.bootstrap, "--group", f"spark-kafka-source-{pipeline.name}", *arguments]
        if tools == "apache":
            return tool("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", *arguments)
        return subprocess.check_output([binary, "kafka-consumer-groups", *arguments], text=True)

    def described():
        return sorted(line.split()[2:6] for line in consumer_groups("--describe").splitlines() if pipeline.source in line)

    rows = pipeline.rows(spark, commitOffsets=True, maxOffsetsPerTrigger=2)
    pipeline.send(6)
    pipeline.run(rows, queryName=pipeline.name)
    pipeline.send(3)
    assert described() == [["0", "3", "5", "2"], ["1", "3", "4", "1"]]

    consumer_groups("--reset-offsets", "--all-topics", "--to-earliest", "--execute")
    pipeline.run(rows, queryName=pipeline.name)
    assert described() == [["0", "5", "5", "0"], ["1", "4", "4", "0"]]
    assert pipeline.read() == list(range(9))


@one_client
def test_offsets_are_committed_by_the_servers_setting_unless_a_source_declines(start, connect, pipeline, spark):
    def offsets_after_run(session, **options):
        query = pipeline.run(pipeline.rows(session, **options))
        return pipeline.group_offsets(f"spark-kafka-source-{query.id}")

    pipeline.send(3)
    committing = connect(start(overrides=["spark.andiron.kafka.commitOffsets=true"]))
    assert offsets_after_run(spark) == offsets_after_run(committing, commitOffsets=False) == []
    assert offsets_after_run(committing) == [2, 1]
    with pytest.raises(PySparkException, match="`commitOffsets` is true or false"):
        offsets_after_run(spark, commitOffsets="yes")


@one_client
def test_a_refused_commit_is_logged_and_repeated_while_the_query_continues(start, connect, tmp_path):
    server = start(overrides=["group.initial.rebalance.delay.ms=0"])
    pipeline = Pipeline(server.bootstrap, tmp_path)
    pipeline.send(3)
    with pipeline.consumer("taken") as member:
        member.subscribe([pipeline.source])
        assert member.poll(TIMEOUT_SECONDS) is not None
        query = pipeline.writer(pipeline.rows(connect(server), commitOffsets=True, **{"kafka.group.id": "taken"})).start()
        query.processAllAvailable()
        wait_for("the warning", lambda: "the group has members" in server.said())
        assert pipeline.read() == [0, 1, 2]
    wait_for("the commit", lambda: pipeline.group_offsets("taken") == [2, 1])
    assert query.isActive
