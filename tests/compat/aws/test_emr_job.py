"""emr_job.py on a machine with a role, against moto, MinIO and MSK's login. Each key lasts a minute, and each signature is checked."""
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import time

import pytest
from aws_account import Account
from bucket import Bucket, Response
from confluent_kafka import Producer
from glue import REGION, Glue, Moto
from iceberg_tables import apache_spark
from msk_listener import Msk
from nodes import wait_for
from stores import exchange

pytestmark = pytest.mark.spark

KEY_SECONDS = 60


def to_minio(minio, request):
    """MinIO knows only its own key, so the request is signed again."""
    kept = {name: value for name, value in request.headers.items() if name.lower().startswith(("if-", "range", "content-md5"))}
    signature = minio.signature(request.command, request.path, request.body())
    status, headers, body = exchange(minio.direct_port, request.command, request.path, {**kept, **signature}, request.body())
    return Response(status, body, {name: value for name, value in headers if name != "Transfer-Encoding"})


def feed(msk, job, is_enough):
    """Sends orders at a steady rate, and returns their number."""
    producer = Producer({"bootstrap.servers": msk.broker.bootstrap})
    count = 0
    while not is_enough():
        assert job.poll() is None
        producer.produce("orders", json.dumps({"id": count}))
        count += 1
        time.sleep(0.05)
    assert producer.flush(60) == 0
    return count


@pytest.mark.parametrize("seconds, trigger", [(2, "500 milliseconds"), pytest.param(600, "5 seconds", marks=pytest.mark.wide)], ids=["short", "long"])
def test_each_order_arrives_once_while_keys_expire(binary, minio, tmp_path, monkeypatch, seconds, trigger):
    root = f"s3://{minio.BUCKET}/{seconds}"
    is_long = seconds > KEY_SECONDS
    with contextlib.ExitStack() as stack:
        account = stack.enter_context(Account(KEY_SECONDS))
        account.set_variables(monkeypatch, tmp_path)
        msk = stack.enter_context(Msk(binary, tmp_path, account).running())
        msk.session_seconds = seconds / 2
        store = stack.enter_context(Bucket(accepts_any_key=True))
        store.answer = account.guard(lambda request: store.rejection(request) or to_minio(minio, request))
        moto = stack.enter_context(Moto(tmp_path))
        glue = stack.enter_context(Glue(moto))
        glue.keys = account
        subprocess.run([binary, "kafka-topics", "--bootstrap-server", msk.broker.bootstrap, "--create", "--topic", "orders", "--partitions", "3"],
                       check=True)

        variables = {"AWS_ENDPOINT_URL_S3": store.endpoint, "AWS_ENDPOINT_URL_GLUE": glue.url, "SSL_CERT_FILE": str(msk.authority.file)}
        command = [binary, "run", "--fresh", pathlib.Path(__file__).with_name("emr_job.py"), msk.bootstrap, root, trigger]
        job = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env={**os.environ, "PYSPARK_PYTHON": sys.executable, **variables}))
        stack.callback(job.terminate)
        wait_for("the first login", lambda: job.poll() is not None or account.used("kafka-cluster"))
        end = time.monotonic() + seconds
        count = feed(msk, job, lambda: time.monotonic() > end)

        for_readers = stack.enter_context(Glue(moto))
        of_minio = {"s3.endpoint": minio.endpoint, "s3.access-key-id": minio.ACCESS_KEY, "s3.secret-access-key": minio.SECRET_KEY,
                    "s3.path-style-access": "true", "s3.region": REGION}
        table = for_readers.pyiceberg(**of_minio).load_table("sales.orders")
        wait_for("all orders", lambda: any(int(snapshot.summary["total-records"]) >= count for snapshot in table.refresh().snapshots()))
        wait_for("a re-authentication", lambda: msk.reauthentications)
        assert job.poll() is None
        assert sorted(table.scan().to_arrow()["id"].to_pylist()) == list(range(count))
        if is_long:
            with apache_spark(for_readers.settings(root, **of_minio), more_jars=("iceberg-aws",)) as spark:
                assert sorted(row.id for row in spark.table("glue.sales.orders").collect()) == list(range(count))

    print(f"{count} rows, {len(table.snapshots())} commits, {len(account.accepted)} signatures, {len(msk.reauthentications)} re-authentications")
    assert not account.refused
    assert account.principals("kafka-cluster") == account.principals("glue") == {"machine>etl"}
    # The checkpoint is not the catalog's.
    assert account.principals("s3") == {"machine>etl", "machine"}
