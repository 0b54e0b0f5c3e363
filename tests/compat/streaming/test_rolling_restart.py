"""Streaming queries run for ten minutes over three Apache Kafka brokers that restart in turn, throttle them and lose their connections."""
import collections
import concurrent.futures
import contextlib
import os
import random
import subprocess
import threading
import time

import pytest
from clusters import kraft_cluster
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from deltalake import DeltaTable
from proxies import frames, kafka_requests, tcp_proxy
from pyspark.sql import SparkSession
from server import free_port
from test_flights import read_all

pytestmark = [pytest.mark.kafka, pytest.mark.wide, pytest.mark.usefixtures("java")]

SECONDS = int(os.environ.get("ANDIRON_SOAK_SECONDS", 600))
RESTARTS = max(3, SECONDS // 100)
FETCH = 1


class FaultyLink:
    """Forwards to one broker, counts throttled Fetch responses, and closes the connection in the middle of one response in fifty."""

    def __init__(self, seed, resources):
        self.random = random.Random(seed)
        self.counts = collections.Counter()
        self.target = free_port()
        self.port = resources.enter_context(tcp_proxy(f"127.0.0.1:{self.target}", self.relay))

    def relay(self, client, broker):
        api_keys = []
        return kafka_requests(client, api_keys), self.responses(broker, api_keys)

    def responses(self, broker, api_keys):
        for frame in frames(broker):
            # The throttle time follows the size, the correlation id and the header's tagged fields.
            self.counts["throttled"] += api_keys.pop(0) == FETCH and any(frame[9:13])
            if self.random.randrange(50) == 0:
                self.counts["cut"] += 1
                yield frame[:len(frame) // 2]
                return
            yield frame


@pytest.fixture
def proxies():
    with contextlib.ExitStack() as resources:
        yield [FaultyLink(seed, resources) for seed in range(3)]


def produce(bootstrap, stop):
    """Numbers from 0 on, in bursts that exceed the quota; returns how many."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.size": 8_000, "log_level": 0})
    errors, sent = [], 0
    while not stop.wait(5):
        for number in range(sent, sent + 500):
            producer.produce("numbers", key=str(number), value=f"{number:<200}", on_delivery=lambda error, _: error and errors.append(error))
        sent += 500
        producer.poll(0)
    assert producer.flush(120) == 0 and not errors, errors[:3]
    return sent


def await_all_in_sync(broker):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    deadline = time.monotonic() + 180
    while [len(partition.isrs) for topic in admin.list_topics(timeout=60).topics.values() for partition in topic.partitions.values()] != [3] * 12:
        assert time.monotonic() < deadline, "the replicas have not caught up"
        time.sleep(1)


def restart_in_turn(brokers, queries):
    """Every second broker is killed instead of being shut down."""
    began = time.monotonic()
    for turn in range(RESTARTS + 1):
        time.sleep(max(5, began + (turn + 1) * SECONDS / (RESTARTS + 1) - time.monotonic()))
        for query in queries:
            assert query.isActive, query.exception()
        if turn < RESTARTS:
            broker = brokers[turn % len(brokers)]
            (broker.kill if turn % 2 else broker.stop)()
            broker.launch()
            broker.wait_until_ready()
            await_all_in_sync(broker)


def test_no_record_is_lost_or_repeated(binary, start, tmp_path, proxies):
    with kraft_cluster(tmp_path / "kafka", [(proxy.target, proxy.port) for proxy in proxies]) as brokers:
        direct = ",".join(broker.bootstrap for broker in brokers)
        admin = AdminClient({"bootstrap.servers": direct, "log_level": 0})
        for created in admin.create_topics([NewTopic("numbers", 6, 3), NewTopic("copies", 6, 3)]).values():
            created.result()
        await_all_in_sync(brokers[0])
        subprocess.run([binary, "kafka-configs", "--bootstrap-server", direct, "--alter", "--client", "query", "--add-config",
                        "consumer_byte_rate=30000,producer_byte_rate=20000"], check=True)
        spark = SparkSession.builder.remote(start().remote).create()
        options = {"kafka.bootstrap.servers": ",".join(f"127.0.0.1:{proxy.port}" for proxy in proxies), "kafka.client.id": "query"}
        rows = spark.readStream.format("kafka").options(**options, subscribe="numbers", startingOffsets="earliest").load().select("key", "value")
        queries = [rows.writeStream.format(sink).options(**where, checkpointLocation=str(tmp_path / f"checkpoint-{sink}"))
                   .trigger(processingTime="1 second").start()
                   for sink, where in [("delta", {"path": str(tmp_path / "table")}), ("kafka", {**options, "topic": "copies"})]]
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            producing = pool.submit(produce, direct, stop)
            try:
                restart_in_turn(brokers, queries)
            finally:
                stop.set()
        for query in queries:
            query.processAllAvailable()
            query.stop()
        spark.stop()
        sent, counts = list(range(producing.result())), sum((proxy.counts for proxy in proxies), collections.Counter())
        print(f"{len(sent)} records, {RESTARTS} restarts, {counts['cut']} connections cut, {counts['throttled']} fetches throttled")
        assert sorted(map(int, DeltaTable(str(tmp_path / "table")).to_pyarrow_table()["value"].to_pylist())) == sent
        assert sorted(read_all(direct, "copies")) == sent
        assert counts["cut"] > 10 and counts["throttled"] > 10
