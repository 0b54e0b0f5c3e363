"""Delta tables and checkpoints on S3 under kill -9, failing requests and a second writer: every row once, as `deltalake` reads them."""
import collections
import concurrent.futures
import json
import os
import random
import re
import subprocess
import sys
import time
import uuid

import pytest
from checkpoints import newest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from demo import HERE
from event_streams import ORIGIN, send, stream
from load import create
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from server import free_port
from stores import Minio, Proxy

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

ROWS_PER_BATCH = 30


def send_flights(andiron, count):
    """Every tenth flight never departed. Returns the numbers of the others."""
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    for future in admin.create_topics([NewTopic("flights", 3), NewTopic("flights.DLT", 1)]).values():
        future.result()
    producer = Producer({"bootstrap.servers": andiron.bootstrap})
    for n in range(count):
        producer.produce("flights", partition=n % 3, value=json.dumps({"flight": n, "dep_time": 500 if n % 10 else None}))
    assert producer.flush(20) == 0
    return [n for n in range(count) if n % 10]


def pipeline(andiron, folder):
    root = f"s3a://{Minio.BUCKET}/{folder}"
    return subprocess.Popen(
        [sys.executable, str(HERE / "flights.py"), "--bootstrap", andiron.bootstrap, "--available-now", "--table", f"{root}/table",
         "--checkpoint", f"{root}/checkpoint", "--max-offsets-per-trigger", str(ROWS_PER_BATCH)],
        env={**os.environ, "SPARK_REMOTE": andiron.remote}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run_to_the_end(andiron, folder):
    client = pipeline(andiron, folder)
    output, _ = client.communicate(timeout=300)
    assert client.returncode == 0, output
    return output


def column(minio, folder, name):
    """The sorted values of a column of the table, as the `deltalake` package reads them."""
    from deltalake import DeltaTable

    table = DeltaTable(f"s3://{Minio.BUCKET}/{folder}/table", storage_options={**minio.variables(), "AWS_ALLOW_HTTP": "true"})
    return sorted(table.to_pyarrow_table(columns=[name])[name].to_pylist())


@pytest.fixture
def behind_proxy(start, minio, monkeypatch):
    """behind_proxy(proxy, **options) -> a server that reaches S3 through the proxy."""
    def begin(proxy, **options):
        for name, value in {**minio.variables(), "AWS_ENDPOINT_URL": proxy.endpoint}.items():
            monkeypatch.setenv(name, value)
        return start(kafka_port=free_port(), connect_port=free_port(), **options)

    return begin


@pytest.mark.parametrize("kills, fail_every", [(2, 10), pytest.param(10, 0, marks=pytest.mark.wide), pytest.param(10, 10, marks=pytest.mark.wide)])
def test_every_flight_once_after_kills(behind_proxy, minio, kills, fail_every):
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw, folder, batches = random.Random(seed), uuid.uuid4().hex, 3 * kills + 2

    with Proxy(minio, fail_every) as proxy:
        andiron = behind_proxy(proxy)
        departed = send_flights(andiron, batches * ROWS_PER_BATCH)
        interrupted = []
        for target in range(1, 3 * kills, 3):
            client, deadline = pipeline(andiron, folder), time.monotonic() + 120
            while newest(minio, folder, "offsets") < target:
                assert client.poll() is None, client.communicate()[0]
                assert time.monotonic() < deadline, f"batch {target} did not begin: {andiron.said()[-2000:]}"
                time.sleep(0.01)

            # The kill follows one of the next requests.
            requests = len(proxy.requests) + draw.randrange(6)
            while len(proxy.requests) < requests and client.poll() is None:
                time.sleep(0.0005)
            andiron.kill()
            client.kill()
            client.communicate()
            if newest(minio, folder, "offsets") > newest(minio, folder, "commits"):
                interrupted.append(newest(minio, folder, "offsets"))
            andiron.start()

        run_to_the_end(andiron, folder)
        print(f"batches killed before their commit: {interrupted}; {len(proxy.requests)} requests, failed: {dict(proxy.faults)}")
        assert len(proxy.faults) == (len(Proxy.FAULTS) if fail_every else 0)
    assert len(interrupted) >= kills // 3
    assert column(minio, folder, "flight") == departed


def test_a_windowed_count_continues_after_kills(behind_proxy, minio):
    folder, sessions = uuid.uuid4().hex, []
    root = f"s3a://{Minio.BUCKET}/{folder}"
    events = [{"k": n % 3, "t": ORIGIN + n} for n in range(12 * ROWS_PER_BATCH)]

    def start_query():
        sessions.append(SparkSession.builder.remote(andiron.remote).create())
        marked = stream(sessions[-1], andiron.bootstrap, "events", ROWS_PER_BATCH).withWatermark("t", "10 seconds")
        counts = marked.groupBy(F.window("t", "100 seconds"), "k").count().selectExpr("array(bigint(window.start), k, count) AS row")
        return counts.writeStream.format("delta").start(f"{root}/table", checkpointLocation=f"{root}/checkpoint")

    with Proxy(minio) as proxy:
        andiron = behind_proxy(proxy)
        create(andiron.bootstrap, "events", 1)
        send(andiron.bootstrap, "events", events)

        # One kill follows the offsets of a batch, and one its state.
        for written in ["offsets/2", "state/7.0.state"]:
            query, deadline = start_query(), time.monotonic() + 60
            while not minio.keys(f"{folder}/checkpoint/{written}"):
                assert time.monotonic() < deadline, f"no {written}: {query.exception()}"
                time.sleep(0.001)
            andiron.kill()
            andiron.start()

        query = start_query()
        query.processAllAvailable()
        state = sessions[-1].read.format("statestore").load(f"{root}/checkpoint")
        open_windows = [list(row) for row in state.selectExpr("bigint(key.window.start)", "key.k", "value.count").collect()]
        query.stop()
        for session in sessions:
            session.stop()

    expected = collections.Counter((event["t"] // 100 * 100, event["k"]) for event in events)
    assert len(open_windows) == 3
    assert column(minio, folder, "row") + sorted(open_windows) == sorted([*group, count] for group, count in expected.items())


@pytest.mark.parametrize("writes, fail_every", [(8, 10), pytest.param(60, 10, marks=pytest.mark.wide)])
def test_two_servers_append_to_one_table(behind_proxy, minio, spark, tmp_path, writes, fail_every):
    folder = uuid.uuid4().hex

    def append(session, first):
        for n in range(first, first + writes):
            session.range(n, n + 1).write.format("delta").mode("append").save(f"s3a://{Minio.BUCKET}/{folder}/table")

    with Proxy(minio, fail_every) as proxy, concurrent.futures.ThreadPoolExecutor(2) as pool:
        sessions = [type(spark).builder.remote(behind_proxy(proxy, folder=tmp_path / name).remote).create() for name in "ab"]
        try:
            list(pool.map(append, sessions, [0, writes]))
        finally:
            for session in sessions:
                session.stop()
    assert column(minio, folder, "id") == list(range(2 * writes))


def test_requests_per_micro_batch(behind_proxy, minio):
    folder = uuid.uuid4().hex
    with Proxy(minio) as proxy:
        andiron = behind_proxy(proxy)
        send_flights(andiron, 8 * ROWS_PER_BATCH)
        run_to_the_end(andiron, folder)

    starts = [n for n, (method, target) in enumerate(proxy.requests) if method == "PUT" and re.search(r"/offsets/\d+$", target)]
    assert len(starts) == 8
    for first, end in zip(starts[2:], starts[3:]):
        batch = proxy.requests[first:end]
        assert collections.Counter(method for method, _ in batch) == {"PUT": 6, "GET": 4}, batch
