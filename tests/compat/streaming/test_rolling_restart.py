"""Streaming queries run for ten minutes over three Apache Kafka brokers that restart in turn, throttle them and lose their connections."""
import collections
import concurrent.futures
import contextlib
import os
import random
import socket
import struct
import subprocess
import threading
import time

import pytest
from clusters import kraft_cluster
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from deltalake import DeltaTable
from pyspark.sql import SparkSession
from server import free_port
from test_flights import read_all

pytestmark = [pytest.mark.kafka, pytest.mark.wide, pytest.mark.usefixtures("java")]

SECONDS = int(os.environ.get("ANDIRON_SOAK_SECONDS", 600))
RESTARTS = max(3, SECONDS // 100)
FETCH = 1


def frames(connection):
    with connection.makefile("rb") as stream:
        while size := stream.read(4):
            yield size + stream.read(int.from_bytes(size, "big"))


class Proxy:
    """Forwards to one broker, counts throttled Fetch responses, and closes the connection in the middle of one response in fifty."""

    def __init__(self, seed):
        self.listener, self.target = socket.create_server(("127.0.0.1", 0)), free_port()
        self.port, self.random, self.counts = self.listener.getsockname()[1], random.Random(seed), collections.Counter()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.forward_responses, args=[self.listener.accept()[0]], daemon=True).start()

    def forward_requests(self, client, broker, apis):
        with contextlib.suppress(OSError, struct.error):
            for frame in frames(client):
                apis.append(struct.unpack_from(">h", frame, 4)[0])
                broker.sendall(frame)
            broker.shutdown(socket.SHUT_RDWR)

    def forward_responses(self, client):
        apis = collections.deque()
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as broker:
            threading.Thread(target=self.forward_requests, args=[client, broker, apis], daemon=True).start()
            for frame in frames(broker):
                # The throttle time follows the size, the correlation id and the header's tagged fields.
                self.counts["throttled"] += apis.popleft() == FETCH and any(frame[9:13])
                if self.random.randrange(50) == 0:
                    self.counts["cut"] += 1
                    client.sendall(frame[:len(frame) // 2])
                    break
                client.sendall(frame)
        with contextlib.suppress(OSError), client:
            client.shutdown(socket.SHUT_RDWR)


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
            broker.wait_until_listening()
            await_all_in_sync(broker)


def test_no_record_is_lost_or_repeated(binary, start, tmp_path):
    proxies = [Proxy(seed) for seed in range(3)]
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
