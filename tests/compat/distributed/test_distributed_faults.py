"""Two streams from Kafka into Delta on S3, on workers in network namespaces that are killed, paused, cut off and added.

ANDIRON_FAULT_SECONDS (600) and ANDIRON_FAULT_SEED (0) change the run. `pytest -s` prints the faults, batches and retries.
"""
import collections
import contextlib
import json
import os
import random
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyspark
import pytest
from certificates import Authority
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from containers import forward_port
from namespaces import BRIDGE, HOST, blackholes, bridged, enter, run
from nodes import wait_for
from pyspark.sql import functions as F
from server import free_port
from stores import Minio
from workers import WorkerCluster

pytestmark = [pytest.mark.spark, pytest.mark.wide,
              pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version makes no difference")]

SECONDS, SEED = float(os.environ.get("ANDIRON_FAULT_SECONDS", 600)), int(os.environ.get("ANDIRON_FAULT_SEED", 0))
PARTITIONS, KEYS, EVENTS_PER_TICK, TICK_SECONDS, WORKER_TIMEOUT_SECONDS = 6, 101, 50, 0.1, 3


@pytest.fixture
def cluster(binary, tmp_path, no_cloud):
    """The workers share no folder. The driver, which is also the broker, is on their bridge."""
    authority = Authority(tmp_path / "ca")

    def tls(host):
        stores = {**authority.issue(f"CN={host}", [host]).keystore(), **authority.truststore()}
        return {f"andiron.worker.{key}": value for key, value in stores.items()}

    settings = {**tls(BRIDGE), "andiron.worker.timeout.ms": WORKER_TIMEOUT_SECONDS * 1000, "andiron.query.shared.paths": None}
    with bridged(4), WorkerCluster(binary, tmp_path, spare=1, settings=settings, host=HOST) as cluster:
        cluster.driver.overrides.append(f"listeners=PLAINTEXT://{BRIDGE}:{free_port()},CONTROLLER://127.0.0.1:0")
        for worker in cluster.workers:
            worker.prefix = enter(worker.id)
            worker.properties.update(tls(HOST.format(id=worker.id)))
        yield cluster.start()


@pytest.fixture
def s3_keys(cluster, minio):
    """The settings for MinIO through a port on the bridge."""
    with socket.create_server((BRIDGE, 0)) as listener:
        threading.Thread(target=forward_port, args=(listener, ("127.0.0.1", minio.port)), daemon=True).start()
        yield minio.hadoop_keys(f"http://{BRIDGE}:{listener.getsockname()[1]}")
        listener.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def killed(_, worker):
    worker.kill()
    yield


@contextlib.contextmanager
def paused(_, worker):
    worker.pause()
    yield
    worker.resume()


@contextlib.contextmanager
def cut_off(_, worker):
    run(f"ip link set andiron{worker.id} nomaster")
    yield
    run(f"ip link set andiron{worker.id} master andiron0")


def cut_off_from_other_workers(cluster, worker):
    return blackholes(worker.id, [other.id for other in cluster.workers])


@contextlib.contextmanager
def added_or_removed(cluster, _):
    if cluster.workers[-1].is_running():
        assert cluster.workers[-1].stop() == 0
        cluster.count -= 1
    else:
        cluster.add()
    yield


FAULTS = [killed, paused, cut_off, cut_off_from_other_workers, added_or_removed]


def produce(bootstrap, ended):
    """Sends events of which none is late, then one that closes their windows. Returns the number of the former."""
    producer, count = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True}), 0

    def send(numbers):
        for number in numbers:
            event = {"id": number, "key": number % KEYS, "millis": 1_700_000_000_000 + 2 * number}
            producer.produce("events", json.dumps(event), partition=number % PARTITIONS)
        assert producer.flush(60) == 0

    while not ended.wait(TICK_SECONDS):
        send(range(count, count + EVENTS_PER_TICK))
        count += EVENTS_PER_TICK
    send([count + 1_000_000])
    return count


def start_streams(spark, bootstrap, root, **trigger):
    records = spark.readStream.load(format="kafka", subscribe="events", startingOffsets="earliest", **{"kafka.bootstrap.servers": bootstrap})
    events = records.selectExpr("from_json(string(value), 'id long, key int, millis long') AS e", "partition", "offset")
    events = events.selectExpr("e.id", "e.key", "timestamp_millis(e.millis) AS time", "partition", "offset")
    windows = events.withWatermark("time", "10 seconds").groupBy(F.window("time", "5 seconds"), "key")
    windows = windows.agg(F.count("*").alias("events"), F.sum("id").alias("total"))
    return [frame.writeStream.trigger(**trigger).start(f"{root}/{name}", "delta", checkpointLocation=f"{root}/checkpoints/{name}")
            for name, frame in [("events", events), ("windows", windows)]]


def batches(queries):
    for query in queries:
        assert query.isActive, query.exception()
    return [(query.lastProgress or {"batchId": -1})["batchId"] + 1 for query in queries]


def wait_for_batches(queries):
    """Until each query has begun and completed a batch."""
    before = batches(queries)
    wait_for("two batches", lambda: all(now >= then + 2 for now, then in zip(batches(queries), before, strict=True)))


def inject_faults(cluster, queries):
    """Each round has every kind of fault. A fault lasts for a random time, or until the streams have gone on in spite of it."""
    chance, counts, began = random.Random(SEED), collections.Counter(), time.monotonic()
    while time.monotonic() - began < SECONDS:
        for fault in chance.sample(FAULTS, len(FAULTS)):
            wait_for_batches(queries)
            time.sleep(chance.random())
            worker = cluster.workers[-1] if fault is added_or_removed else chance.choice(cluster.running())
            print(f"{time.monotonic() - began:5.0f} s, batches {batches(queries)}: worker {worker.id} {fault.__name__}", flush=True)
            with fault(cluster, worker):
                if counts[fault.__name__] and chance.random() < 0.4:
                    time.sleep(chance.uniform(0, 2 * WORKER_TIMEOUT_SECONDS))
                else:
                    wait_for_batches(queries)
            cluster.start()
            counts[fault.__name__] += 1
    return counts


def test_streams_with_faults_write_the_tables_of_a_run_without(cluster, s3_keys, spark, tmp_path):
    bootstrap, spread, root, ended = cluster.driver.bootstrap, cluster.session(), f"s3a://{Minio.BUCKET}/faults", threading.Event()
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("events", PARTITIONS)])["events"].result()
    for session in spread, spark:
        for key, value in s3_keys.items():
            session.conf.set(key, value)

    queries = start_streams(spread, bootstrap, root, processingTime="500 milliseconds")
    with ThreadPoolExecutor(1) as pool:
        sent = pool.submit(produce, bootstrap, ended)
        try:
            faults = inject_faults(cluster, queries)
        finally:
            ended.set()
    for query in queries:
        query.processAllAvailable()
    count, completed = sent.result(), batches(queries)
    for query in queries:
        query.stop()
    print(f"seed {SEED}: {count:,} events, batches {completed}, faults {dict(faults)}, "
          f"{cluster.plans()} plans on workers, {cluster.retries()} retries, {cluster.fallbacks()} fallbacks")

    for query in start_streams(spark, bootstrap, tmp_path, availableNow=True):
        query.awaitTermination()
    for name, total, expected_total in ("events", "count(*)", count + 1), ("windows", "sum(events)", count):
        table, expected = (spark.read.load(f"{folder}/{name}", "delta").cache() for folder in (root, tmp_path))
        assert (table.exceptAll(expected).take(5), expected.exceptAll(table).take(5)) == ([], []), name
        assert table.selectExpr(total).first()[0] == expected_total
    assert cluster.retries() > 0 and cluster.plans() > 0.9 * sum(completed)
