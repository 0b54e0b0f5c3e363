"""Workers as nodes: their settings, how drivers find them, mutual TLS, `andiron status` and the log."""
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess

import pyspark
import pytest
from certificates import STORE_PASSWORD, Authority
from monitoring import await_line
from namespaces import HOST, run_or_skip
from nodes import wait_for
from pyspark.sql import SparkSession
from pyspark.sql.functions import udf
from server import engine_pid, free_port, free_ports
from workers import THRESHOLD, Worker, WorkerCluster, metric

pytestmark = [pytest.mark.spark, pytest.mark.skipif(not pyspark.__version__.startswith("3."), reason="the client's version makes no difference")]

LISTENER = "andiron.worker.listener"


def tls(certificate, authority, store_type="PEM"):
    return {f"andiron.worker.{key}": value for key, value in {**certificate.keystore(store_type), **authority.truststore()}.items()}


def pairs(settings):
    return [f"{key}={value}" for key, value in settings.items()]


def status(node, *options, prefix=()):
    command = [*prefix, node.binary, "status", "--bootstrap-server", node.bootstrap, *options]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=120).stdout


def workers_of(node, prefix=()):
    return {worker["address"]: worker for worker in json.loads(status(node, "--json", prefix=prefix))["spark"].get("workers", [])}


def ready_workers_of(node):
    """A worker is listed as soon as its broker has registered, but gets tasks only once it has answered."""
    return [address for address, worker in workers_of(node).items() if worker["state"] == "up"]


@contextlib.contextmanager
def session(remote):
    spark = SparkSession.builder.remote(remote).create()
    try:
        yield spark
    finally:
        spark.stop()


def shuffle(spark):
    assert sorted(map(tuple, spark.range(0, 1000, 1, 12).selectExpr("id % 2 k").groupBy("k").count().collect())) == [(0, 500), (1, 500)]


def shuffle_between_workers(spark):
    counts = spark.range(0, 1_000_000, 1, 10).selectExpr("id % 2 k").groupBy("k").count()
    assert ", shuffled: " in counts._explain_string()
    assert sorted(counts.collect()) == [(0, 500_000), (1, 500_000)]


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path / "ca")


@pytest.fixture
def new_worker(binary, tmp_path):
    """new_worker(settings) -> a Worker that is ready or has refused to start."""
    workers = []

    def create(settings, program=binary, prefix=()):
        workers.append(worker := Worker(program, tmp_path / f"worker-{len(workers)}", 1, "127.0.0.1", settings))
        worker.prefix = prefix
        worker.start()
        wait_for("the banner", lambda: "The worker port serves" in worker.output() or not worker.is_running())
        return worker

    yield create
    for worker in filter(Worker.is_running, workers):
        worker.kill()


def test_a_node_that_is_only_a_worker_has_no_data_and_stops_cleanly(start_workers, binary):
    cluster = start_workers(count=1)
    [worker] = cluster.workers
    assert re.findall(r"(.*) listens on", worker.output()) == ["Worker", "HTTP"]
    assert subprocess.check_output([binary, "health", worker.url]) == b"ready\n"

    os.kill(engine_pid(worker.process.pid), signal.SIGKILL)
    wait_for("the engine's end", lambda: metric(worker.url, "andiron_engine_failures_total"))
    wait_for("a new engine", lambda: workers_of(cluster.driver)[worker.address]["state"] == "up")
    shuffle(cluster.session())
    assert worker.tasks() > 0
    assert re.search(rf"^{worker.address} +up +\d+ +\d+ +{worker.tasks()}$", status(cluster.driver), re.MULTILINE)

    engine = engine_pid(worker.process.pid)
    assert worker.stop() == 0 and not os.path.exists(f"/proc/{engine}")
    assert sorted(os.listdir(worker.folder)) == ["output", "server.properties"]
    assert f"{worker.address} is not used: " in status(cluster.driver)
    assert cluster.workers_up() == 0


def test_a_worker_starts_from_the_environment(binary, tmp_path):
    variables = {"KAFKA_PROCESS_ROLES": "worker", "KAFKA_ANDIRON_WORKER_LISTENER": "localhost:0", "KAFKA_ANDIRON_HTTP_LISTENERS": ""}
    with subprocess.Popen([binary, "serve", "--from-env"], cwd=tmp_path, env=variables, stdout=subprocess.PIPE, text=True) as worker:
        banner = worker.stdout.readline()
        worker.terminate()
        assert banner.startswith("Worker listens on localhost:") and worker.wait() == 0 and not os.listdir(tmp_path)


def test_a_node_without_workers_shows_none_and_has_no_threads_for_them(start):
    node = start()
    assert "WORKER" not in status(node) and "workers" not in json.loads(status(node, "--json"))["spark"]
    tasks = f"/proc/{engine_pid(node.process.pid)}/task"
    assert "andiron-network\n" not in [open(f"{tasks}/{task}/comm").read() for task in os.listdir(tasks)]


@pytest.mark.parametrize("brokers", [1, 3])
def test_the_brokers_of_one_process_are_workers_that_share_local_paths(start, tmp_path, brokers):
    ports = free_ports(6)
    node = start(options=["--brokers", str(brokers), "--workers"],
                 overrides=[f"listeners=PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}", f"{THRESHOLD}=0"])
    wait_for("the workers", lambda: len(ready_workers_of(node)) == brokers)
    with session(node.remote) as spark:
        shuffle(spark)
        spark.range(100).write.parquet(str(tmp_path / "rows"))
        total = spark.read.parquet(str(tmp_path / "rows")).selectExpr("sum(id)")
        assert total.first()[0] == 4950 and "OnWorkers" in total._explain_string()

    workers = workers_of(node)
    assert all(worker["startedTasks"] for worker in workers.values())
    node.stop()
    assert node.process.returncode == 0
    assert sorted(re.findall(r"Worker listens on (\S+)", node.process.stdout.read())) == sorted(workers)


def test_a_running_driver_follows_the_brokers_that_are_workers(new_cluster):
    cluster, port = new_cluster(roles=["controller", "broker"]), free_port()
    driver = cluster.nodes[2]
    driver.properties.update({"spark.connect.grpc.binding.port": port, THRESHOLD: 0})
    cluster.start()
    with session(f"sc://localhost:{port}") as spark:
        shuffle(spark)
        assert not workers_of(driver)

        first, second, ports = cluster.add(), cluster.add(), free_ports(2)
        addresses = [f"127.0.0.1:{port}" for port in ports]
        first.properties[LISTENER] = addresses[0]
        second.properties.update({LISTENER: f"localhost:{ports[1]}", "andiron.worker.advertised.listener": addresses[1]})
        cluster.start()
        wait_for("both workers", lambda: ready_workers_of(driver) == addresses)
        shuffle(spark)
        assert all(worker["startedTasks"] for worker in workers_of(driver).values())
        brokers = cluster.admin().list_topics(timeout=60).brokers.values()
        assert {f"{broker.host}:{broker.port}" for broker in brokers} == {node.bootstrap for node in (driver, first, second)}

        first.kill()
        wait_for("the fenced worker to go", lambda: list(workers_of(driver)) == addresses[1:])
        second.stop()
        del second.properties[LISTENER]
        cluster.start()
        wait_for("the new registrations", lambda: list(workers_of(driver)) == addresses[:1])
        shuffle(spark)


def test_a_worker_of_another_build_is_not_used(binary, new_worker, start, tmp_path):
    copy = shutil.copy(binary, tmp_path / "other-build")
    with open(copy, "r+b") as file:
        note = re.search(b"\x03\0\0\0GNU\0", file.read(4096))
        file.seek(note.end() if note else os.path.getsize(copy))
        file.write(b"build id")
    same, other = new_worker({}), new_worker({}, copy)
    os.remove(copy)

    driver = start(overrides=[f"andiron.workers={same.address},{other.address}", f"{THRESHOLD}=0"])
    wait_for("the worker of this build", lambda: workers_of(driver).get(same.address, {}).get("state") == "up")
    with session(driver.remote) as spark:
        shuffle(spark)
    assert same.tasks() > 0 and other.tasks() == 0
    assert "it has the version" in workers_of(driver)[other.address]["problem"]


@pytest.mark.parametrize(("settings", "message"), [
    ({LISTENER: ""}, f"process.roles=worker needs {LISTENER}"),
    ({"process.roles": "broker,worker"}, "worker must be the only role"),
    ({LISTENER: "7078"}, "expected host:port"),
    ({LISTENER: "PLAINTEXT://localhost:0"}, "expected host:port"),
    ({"andiron.workers": "localhost"}, "andiron.workers: expected host:port"),
    ({"andiron.worker.advertised.listener": "localhost:0"}, "to which nodes can connect"),
    ({"andiron.query.shared.paths": "data"}, "expected an absolute path"),
    ({"spark.connect.authenticate.token": "a"}, "has a token, but the worker port"),
    ({"andiron.worker.ssl.keystore.type": "PEM"}, "needs a trust store"),
])
def test_wrong_settings_stop_the_start(new_worker, settings, message):
    worker = new_worker(settings)
    assert worker.process.poll() == 1 and message in worker.output()


def test_a_secured_broker_has_no_plaintext_worker_port(start):
    with pytest.raises(RuntimeError, match="a Kafka listener is secured, but the worker port"):
        start(overrides=[f"{LISTENER}=localhost:0", "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"])


def test_nothing_leaves_loopback_in_plaintext(new_worker, authority, binary, tmp_path):
    """All nodes are in namespaces of their own, in which the name `worker` is a second address of the only interface."""
    run_or_skip("unshare --net --mount ip link set lo up")
    host = HOST.format(id=1)
    (tmp_path / "hosts").write_text(f"127.0.0.1 localhost\n{host} worker\n")
    script = f'ip link set lo up && ip addr add {host} dev lo && mount --bind {tmp_path}/hosts /etc/hosts && exec "$@"'
    stores = tls(authority.issue("CN=node", ["worker"]), authority)
    worker = new_worker({LISTENER: "0.0.0.0:7078", **stores}, prefix=["unshare", "--net", "--mount", "sh", "-c", script, "sh"])
    assert worker.is_running(), worker.output()
    inside = ["nsenter", "--net", "--mount", "--wd", f"--target={worker.process.pid}"]

    for settings in {LISTENER: "0.0.0.0:0"}, {LISTENER: "worker:0"}, {"andiron.workers": f"{host}:7078"}:
        assert "is beyond loopback and needs mutual TLS" in new_worker(settings, prefix=inside).output()
    for settings, expected in ({}, "a worker beyond loopback needs mutual TLS"), (stores, "worker:7078  up"):
        # A worker starts its engine when it gets the first byte.
        assert not engine_pid(worker.process.pid)
        with WorkerCluster(binary, tmp_path, count=0, settings={"andiron.workers": "worker:7078", **settings}) as cluster:
            cluster.driver.prefix = inside
            assert expected in status(cluster.driver.start(), prefix=inside)


def first_byte(worker, context):
    host, port = worker.address.split(":")
    with context.wrap_socket(socket.create_connection((host, int(port)), 60), server_hostname=host) as connection:
        return connection.recv(1)


def test_a_client_needs_a_trusted_certificate(new_worker, start, authority, tmp_path):
    certificate, stranger = authority.issue("CN=node"), Authority(tmp_path / "other", "CN=Other").issue("CN=node")
    worker = new_worker(tls(certificate, authority))
    assert first_byte(worker, authority.context(certificate))
    for client in None, stranger, authority.issue("CN=node", days=-1):
        with pytest.raises((ssl.SSLError, ConnectionError)):
            first_byte(worker, authority.context(client))
    wait_for("the reason", lambda: "the client has no certificate" in worker.output())

    assert workers_of(start(overrides=[f"andiron.workers={worker.address}"]))[worker.address]["state"] == "down"
    wait_for("the reason", lambda: "the client does not speak TLS (andiron.worker.ssl.*)" in worker.output())
    assert "trusted by its own trust store" in new_worker(tls(stranger, authority)).output()
    assert "always required" in new_worker({**tls(certificate, authority), "andiron.worker.ssl.client.auth": "none"}).output()


def test_a_driver_names_mistakes_of_tls_and_changed_stores_apply(new_worker, start, authority, tmp_path):
    stranger, misnamed = Authority(tmp_path / "other", "CN=Other").issue("CN=node"), authority.issue("CN=node", ["elsewhere"])
    plain, worker = new_worker({}), new_worker(tls(misnamed, authority))
    driver = start(overrides=[f"andiron.workers={plain.address},{worker.address}", *pairs(tls(stranger, authority))])
    assert "andiron.worker.ssl.*" in workers_of(driver)[plain.address]["problem"]
    assert "subject alternative name" in workers_of(driver)[worker.address]["problem"]

    authority.issue("CN=node").pem.replace(misnamed.pem)
    assert "the worker does not trust the client's certificate" in workers_of(driver)[worker.address]["problem"]
    authority.issue("CN=node").pem.replace(stranger.pem)
    assert workers_of(driver)[worker.address]["state"] == "up"


def test_a_worker_that_reaches_no_other_is_dropped_instead_of_them(binary, tmp_path):
    """Its own /etc/hosts has an address for them on which they do not listen."""
    run_or_skip("unshare --mount true")
    (tmp_path / "hosts").write_text("127.0.0.2 localhost\n")
    with WorkerCluster(binary, tmp_path, count=5, host="localhost") as cluster:
        isolated = cluster.workers[0]
        isolated.prefix = ["unshare", "--mount", "sh", "-c", f'mount --bind {tmp_path}/hosts /etc/hosts && exec "$@"', "sh"]
        isolated.properties = {key: str(value).replace("localhost", "127.0.0.1") for key, value in isolated.properties.items()}
        shuffle_between_workers(cluster.start().session())
        assert (cluster.retries(), cluster.fallbacks()) == (2, 0)
        await_line(cluster.driver, f"{isolated.address}.*it cannot reach other workers")


def test_queries_run_over_tls_and_no_log_has_a_credential(start_workers, authority, minio, monkeypatch):
    monkeypatch.setenv("ANDIRON_LOG", "trace")
    cluster = start_workers(count=2, settings=tls(authority.issue("CN=node"), authority, "PKCS12"))
    spark, secret = cluster.session(), "correct-horse"
    shuffle(spark)
    shuffle_between_workers(spark)

    kafka = {"kafka.bootstrap.servers": cluster.driver.bootstrap, "kafka.ssl.key.password": secret}
    spark.range(10).selectExpr("string(id) value").write.format("kafka").options(topic="t", **kafka).save()
    rows = spark.read.format("kafka").options(subscribe="t", **kafka).load().select(udf(lambda _: len(secret), "int")("value"))
    plans = cluster.plans()
    assert [row[0] for row in rows.collect()] == [len(secret)] * 10
    keys, table = minio.hadoop_keys(), f"s3a://{minio.BUCKET}/logged"
    for key, value in keys.items():
        spark.conf.set(key, value)
    spark.sql(f"SELECT hex(aes_encrypt(string(id), '{secret}123')) AS text FROM range(10)").write.save(table, "delta")
    assert spark.read.load(table, "delta").where(f"text != '{secret}'").count() == 10
    assert cluster.plans() > plans + 2 and cluster.retries() == cluster.fallbacks() == 0

    secrets = secret, STORE_PASSWORD, *(value for key, value in keys.items() if "secret" in key)
    forms = [form for text in secrets for form in (text, text.encode().hex(), str(list(text.encode()))[1:-1])]
    for log in cluster.driver.said(), *(worker.output() for worker in cluster.workers):
        assert " TRACE " in log
        assert not [line[:300] for line in log.splitlines() if any(form in line for form in forms)]
