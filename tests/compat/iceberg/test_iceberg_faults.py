"""An Iceberg table on S3 under kill -9, lost responses and a second writer: every row once, and no file of a kept snapshot missing."""
import collections
import concurrent.futures
import itertools
import json
import os
import random
import threading
import time
import uuid

import pytest
from checkpoints import newest
from demo import flights, send
from iceberg_tables import add_catalog, missing_files, pyiceberg_rows, session
from load import create
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from server import free_port
from stores import Minio, Proxy
from workers import stop_retrying

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

COLUMNS = "month int, day int, flight int, tailnum string, origin string, dep_time int"
TABLE = "ice.db.flights"
MAINTENANCE = ["CALL ice.system.rewrite_data_files(table => 'db.flights', options => map('min-input-files', '2'))",
               "CALL ice.system.expire_snapshots(table => 'db.flights', older_than => TIMESTAMP '2999-01-01', retain_last => 3)"]


def start_query(spark, bootstrap, checkpoint, rows_per_batch):
    options = {"kafka.bootstrap.servers": bootstrap, "subscribe": "flights", "startingOffsets": "earliest", "maxOffsetsPerTrigger": rows_per_batch}
    rows = spark.readStream.load(format="kafka", **options).selectExpr(f"from_json(string(value), '{COLUMNS}') f").select("f.*")
    return rows.writeStream.format("iceberg").trigger(availableNow=True).start(TABLE, checkpointLocation=checkpoint)


def write_beside(spark, stopped, appends_max):
    """Appends flights with negative numbers, compacts and expires. Returns the acknowledged numbers, and the errors."""
    acknowledged, errors = [], []
    for number in range(1, appends_max + 1):
        try:
            spark.sql(f"INSERT INTO {TABLE} VALUES (0, 0, {-number}, null, 'other', null)")
            acknowledged.append(-number)
            if number % 2 == 0:
                spark.sql(MAINTENANCE[number // 2 % 2]).collect()
        except PySparkException as error:
            errors.append(str(error)[:200])
        if stopped.wait(0.05):
            break
    return acknowledged, errors


@pytest.mark.parametrize("kills, rows_per_batch, fail_every", [(1, 30, 23), pytest.param(20, 1000, 11, marks=pytest.mark.wide)])
def test_every_flight_once_after_kills_and_beside_a_writer(start, minio, monkeypatch, tmp_path, kills, rows_per_batch, fail_every):
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw, folder, count = random.Random(seed), uuid.uuid4().hex, (3 * kills + 1) * rows_per_batch
    root, stopped, sessions, failures, interrupted = f"s3a://{Minio.BUCKET}/{folder}", threading.Event(), [], [], 0

    def begin():
        sessions.append(add_catalog(SparkSession.builder.remote(andiron.remote).create(), root))
        stop_retrying(sessions[-1])
        return start_query(sessions[-1], andiron.bootstrap, f"{root}/checkpoint", rows_per_batch)

    def run_until(is_reached):
        """A query fails if the other writer wins too often, or if the outcome of its commit is unknown."""
        query, deadline = begin(), time.monotonic() + 300
        while not is_reached():
            assert time.monotonic() < deadline, failures
            if not query.isActive:
                if query.exception() is None:
                    return
                failures.append(str(query.exception())[:400])
                query = begin()
            time.sleep(0.005)

    with Proxy(minio, fail_every) as proxy, concurrent.futures.ThreadPoolExecutor(1) as pool:
        for name, value in {**minio.variables(), "AWS_ENDPOINT_URL": proxy.endpoint}.items():
            monkeypatch.setenv(name, value)
        andiron, second = start(kafka_port=free_port(), connect_port=free_port()), start(tmp_path / "second")
        create(andiron.bootstrap, "flights", 3)
        send(andiron.bootstrap, "flights", count)
        with session(second.remote, root) as other:
            other.sql(f"CREATE TABLE {TABLE} ({COLUMNS}) USING iceberg PARTITIONED BY (origin)")
            beside = pool.submit(write_beside, other, stopped, 4 * kills**2)
            try:
                for target in range(1, 3 * kills, 3):
                    run_until(lambda target=target: newest(minio, folder, "offsets") >= target)
                    # The kill follows one of the next requests.
                    requests = len(proxy.requests) + draw.randrange(40)
                    while len(proxy.requests) < requests and not beside.done():
                        time.sleep(0.0005)
                    andiron.kill()
                    interrupted += newest(minio, folder, "offsets") > newest(minio, folder, "commits")
                    andiron.start()
                run_until(lambda: False)
            finally:
                stopped.set()
            acknowledged, errors = beside.result()
        sessions[-1].stop()
    print(f"{interrupted} batches were killed before their commit; {len(proxy.requests)} requests, failed: {dict(proxy.faults)}")
    print(f"the query failed with {failures}; the other writer made {len(acknowledged)} appends, and failed with {errors}")

    table, names = f"s3://{Minio.BUCKET}/{folder}/db/flights", [column.split()[0] for column in COLUMNS.split(", ")]
    found = collections.Counter(tuple(row.values()) for row in pyiceberg_rows(table, minio))
    others = {row[2]: found.pop(row) for row in list(found) if row[2] < 0}
    assert found == collections.Counter(tuple(map(json.loads(value).get, names)) for _, value in itertools.islice(flights(), count))
    assert set(others.values()) <= {1} and set(acknowledged) <= set(others)
    assert missing_files(table, minio) == []
    assert len(proxy.faults) == len(Proxy.FAULTS) and interrupted >= kills // 3 and len(acknowledged) >= kills // 3
