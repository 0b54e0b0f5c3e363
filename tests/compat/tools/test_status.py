"""What the command line tells a user: where a server is, what it holds and runs, and what to do after a usual mistake. Every case
runs the real binary and reads what it prints."""
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys

import pytest
from busy_groups import OVERRIDES, SHARE, STREAMS, TOPIC, busy_groups
from nodes import wait_for
from server import free_port

pytestmark = pytest.mark.kafka
SPARK = pytest.mark.skipif("ANDIRON_BROKER_ONLY" in os.environ, reason="a binary without Spark Connect")


def run(binary, *words, cwd=None, **env):
    """(exit code, standard output, standard error)."""
    environment = {name: value for name, value in os.environ.items() if name != "SPARK_REMOTE"} | env
    done = subprocess.run([binary, *map(str, words)], cwd=cwd, env=environment, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout, done.stderr


class Serving:
    """`andiron serve` in a folder, on free ports, with all that it prints until it is ready."""

    def __init__(self, binary, folder, *overrides):
        folder.mkdir(exist_ok=True)
        ports = ["listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "spark.connect.grpc.binding.port=0"]
        words = [word for pair in [*ports, *overrides] for word in ("--override", pair)]
        self.process = subprocess.Popen([binary, "serve", *words], cwd=folder, stdout=subprocess.PIPE, text=True,
                                        stderr=open(folder / "stderr", "w"), env={**os.environ, "PYSPARK_PYTHON": sys.executable})
        self.folder, self.lines = folder, []
        last = "Data folder" if "ANDIRON_BROKER_ONLY" in os.environ else "export"
        for line in self.process.stdout:
            self.lines.append(line.rstrip("\n"))
            if line.startswith(last):
                break

    def __enter__(self):
        assert self.process.poll() is None, (self.folder / "stderr").read_text()
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(20)

    def port(self, listener):
        return next(int(line.rsplit(":", 1)[1]) for line in self.lines if line.startswith(f"{listener} listens on"))


def test_serve_says_where_everything_is(binary, tmp_path):
    with Serving(binary, tmp_path) as server:
        data = f"{tmp_path.resolve()}/andiron-data/log"
        kafka, controller = server.port("PLAINTEXT"), server.port("CONTROLLER")
        assert server.lines[:2] == [f"PLAINTEXT listens on localhost:{kafka}", f"CONTROLLER listens on localhost:{controller}"]
        assert f"Data folder: {data} (new)" in server.lines
        if "ANDIRON_BROKER_ONLY" not in os.environ:
            spark = server.port("Spark Connect")
            assert server.lines[-1] == f"export SPARK_REMOTE=sc://localhost:{spark}"
    with Serving(binary, tmp_path) as server:
        assert f"Data folder: {data}" in server.lines
        taken = f"listeners=PLAINTEXT://localhost:{server.port('PLAINTEXT')},CONTROLLER://localhost:0"
        code, out, err = run(binary, "serve", "--override", taken, "--override", f"log.dirs={tmp_path}/other")
        assert (code, out) == (1, "") and "PLAINTEXT is in use" in err and "`andiron status` shows" in err, err


def test_serve_warns_of_an_empty_folder_beside_one_with_topics(binary, tmp_path):
    shop, other = tmp_path / "shop", tmp_path / "other"
    with Serving(binary, shop) as server:
        assert "is new and empty" not in (shop / "stderr").read_text()
        create = ["--bootstrap-server", f"localhost:{server.port('PLAINTEXT')}", "--create", "--topic", "orders"]
        assert run(binary, "kafka-topics", *create)[0] == 0
    with Serving(binary, other):
        said = (other / "stderr").read_text()
        assert f"there are topics in the andiron-data of {shop.resolve()}" in said, said
        assert f"--override log.dirs={shop.resolve()}/andiron-data/log" in said, said
    with Serving(binary, other):
        assert "is new and empty" not in (other / "stderr").read_text(), "it is not new any more"


def reaches(address, port):
    try:
        socket.create_connection((address, port), timeout=5).close()
        return True
    except OSError:
        return False


def has_ipv6():
    try:
        with socket.socket(socket.AF_INET6) as own:
            own.bind(("::1", 0))
        return True
    except OSError:
        return False


@SPARK
@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere 127.0.0.2 is no address of the machine")
def test_spark_connect_listens_on_loopback_unless_told_otherwise(binary, tmp_path):
    with Serving(binary, tmp_path) as server:
        port = server.port("Spark Connect")
        assert reaches("127.0.0.1", port) and not reaches("127.0.0.2", port)
        assert reaches("::1", port) or not has_ipv6()
        assert any("this machine only (spark.connect.grpc.binding.address=localhost)" in line for line in server.lines)
    with Serving(binary, tmp_path, "spark.connect.grpc.binding.address=0.0.0.0") as server:
        assert reaches("127.0.0.2", server.port("Spark Connect"))
        assert any("everyone who reaches this address" in line for line in server.lines)


def test_status_shows_topics_groups_and_disk(binary, tmp_path):
    with Serving(binary, tmp_path) as server:
        bootstrap = f"localhost:{server.port('PLAINTEXT')}"
        at = ["--bootstrap-server", bootstrap]
        code, out, _ = run(binary, "status", *at)
        assert code == 0 and "No topics" in out and "No consumer groups" in out, out
        assert run(binary, "kafka-topics", *at, "--create", "--topic", "orders", "--partitions", 3)[0] == 0
        subprocess.run([binary, "kafka-console-producer", *at, "--topic", "orders"], input="a\nb\nc\nd\n", text=True, check=True)
        read = ["--topic", "orders", "--from-beginning", "--group", "billing", "--max-messages", 3]
        assert run(binary, "kafka-console-consumer", *at, *read)[0] == 0
        code, out, err = run(binary, "status", *at)
        assert code == 0, err
        assert re.search(r"^orders +3 +4 +\d+ B$", out, re.M), out
        assert re.search(r"^billing +Empty +1 +orders$", out, re.M), out
        assert re.search(rf"^Data folder  {tmp_path.resolve()}/andiron-data/log: .* used, .* free on the disk$", out, re.M), out
        assert "__consumer_offsets" not in out
        told = json.loads(run(binary, "status", *at, "--json")[1])
        orders = next(topic for topic in told["topics"] if topic["topic"] == "orders")
        assert (orders["records"], len(orders["partitions"]), orders["internal"]) == (4, 3, False)
        assert told["groups"] == [{"group": "billing", "state": "Empty", "lag": 1, "topics": ["orders"]}]
        assert 0 < told["logDirs"][0]["free"] < told["logDirs"][0]["total"]
        assert "SHARE" not in out and told["shareGroups"] == told["streamsGroups"] == []


def test_status_shows_share_groups_and_streams_groups(binary, start):
    bootstrap = start(overrides=[*OVERRIDES, "offsets.topic.num.partitions=1"]).bootstrap
    status = [binary, "status", "--bootstrap-server", bootstrap]
    with busy_groups(bootstrap, 2):
        wait_for("the lag", lambda: re.search(rf"^{SHARE} +Stable +14 +1 +10 +6  1:4 2:2 +{TOPIC}$", run(*status)[1], re.M))
        assert re.search(rf"^{STREAMS} +Stable +8 +1 +2 +0  {TOPIC}$", run(*status)[1], re.M)
        told = json.loads(run(*status, "--json")[1])

    [share], [streams], partitions = told["shareGroups"], told["streamsGroups"], [{"topic": TOPIC, "partition": index} for index in (0, 1)]
    assert (told["groups"], share["lag"], share["inFlight"], share["acquired"], share["deliveryCounts"]) == ([], 14, 10, 6, [4, 2])
    assert share["members"] == [{"id": "member-0", "clientId": "differential", "host": "127.0.0.1", "partitions": partitions}]
    assert streams["members"][0]["tasks"] == {"active": ["0_0", "0_1"], "standby": [], "warmup": []}
    # The sessions have ended with their connections.
    wait_for("the release", lambda: re.search(rf"^{SHARE} +Stable +14 +1 +- +-  - ", run(*status)[1], re.M))


LEFT_BEHIND = """
import os, sys, time
from pyspark.sql import SparkSession
spark = SparkSession.builder.remote(sys.argv[1]).getOrCreate()
rows = spark.readStream.format("kafka").option("kafka.bootstrap.servers", sys.argv[2]).option("subscribe", "orders") \\
    .option("startingOffsets", "earliest").load()
query = rows.writeStream.format("noop").queryName("flights").option("checkpointLocation", sys.argv[3]).start()
query.processAllAvailable()
print(query.id, flush=True)
os.kill(os.getpid(), 9)
"""


@SPARK
@pytest.mark.spark
def test_queries_of_a_script_that_is_gone_are_shown_and_stopped(binary, tmp_path):
    with Serving(binary, tmp_path) as server:
        bootstrap, remote = f"localhost:{server.port('PLAINTEXT')}", f"sc://localhost:{server.port('Spark Connect')}"
        at = ["--bootstrap-server", bootstrap]
        assert run(binary, "kafka-topics", *at, "--create", "--topic", "orders")[0] == 0
        subprocess.run([binary, "kafka-console-producer", *at, "--topic", "orders"], input="a\nb\n", text=True, check=True)
        # A file: with -c, the PySpark that has no JVM looks for one.
        script = tmp_path / "left_behind.py"
        script.write_text(LEFT_BEHIND)
        command = [sys.executable, str(script), remote, bootstrap, str(tmp_path / "checkpoint")]
        query = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=120).stdout.strip()
        # The broker tells where the Spark Connect of its process is.
        for words in (["status", *at], ["queries", *at], ["queries", "--remote", remote]):
            code, out, err = run(binary, *words)
            assert code == 0 and re.search(rf"^{query[:8]} +flights +running +0 +KafkaV2\[Subscribe\[orders]]", out, re.M), out + err
        told = json.loads(run(binary, "status", *at, "--json")[1])["spark"]
        assert (told["remote"], told["queries"][0]["id"], told["queries"][0]["state"]) == (remote, query, "running")
        code, _, err = run(binary, "queries", "stop", "nothing", "--remote", remote)
        assert (code, err) == (1, "andiron: no running query has the id or name nothing; see `andiron queries`\n")
        assert run(binary, "queries", "stop", query[:5], "--remote", remote) == (0, f"Stopped query {query} (flights)\n", "")
        assert re.search(r"flights +stopped", run(binary, "queries", "--remote", remote)[1])
        code, _, err = run(binary, "queries", "stop", query[:5], "--remote", remote)
        assert (code, err) == (1, f"andiron: query {query[:5]} has ended already\n")


FAILS = """
import sys
from pyspark.sql import SparkSession
spark = SparkSession.builder.remote(sys.argv[1]).getOrCreate()
rows = spark.readStream.format("kafka").option("kafka.bootstrap.servers", sys.argv[2]).option("subscribe", "orders") \\
    .option("startingOffsets", "earliest").load().selectExpr("raise_error('no such flight')")
query = rows.writeStream.format("console").queryName("broken").start()
try:
    query.awaitTermination()
finally:
    spark.stop()
"""


@SPARK
@pytest.mark.spark
def test_the_error_of_a_query_outlives_its_script(binary, tmp_path):
    with Serving(binary, tmp_path) as server:
        bootstrap, remote = f"localhost:{server.port('PLAINTEXT')}", f"sc://localhost:{server.port('Spark Connect')}"
        subprocess.run([binary, "kafka-console-producer", "--bootstrap-server", bootstrap, "--topic", "orders"], input="a\n",
                       text=True, check=True)
        script = tmp_path / "fails.py"
        script.write_text(FAILS)
        assert subprocess.run([sys.executable, script, remote, bootstrap], capture_output=True, timeout=120).returncode == 1
        out = run(binary, "queries", "--remote", remote)[1]
        assert re.search(r"broken +failed", out) and re.search(r"^\w+ failed: .*no such flight", out, re.M), out


ASKS = """
import os, subprocess
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
kafka = {"kafka.bootstrap.servers": "localhost:9092"}
spark.createDataFrame([("a",)], ["value"]).write.format("kafka").options(**kafka, topic="ticks").save()
query = spark.readStream.format("kafka").options(**kafka, subscribe="ticks").load().writeStream.format("noop").queryName("ticks").start()
print(subprocess.run([os.environ["ANDIRON"], "status"], capture_output=True, text=True).stdout)
query.stop()
"""


@SPARK
@pytest.mark.spark
@pytest.mark.usefixtures("kafka_port")
def test_status_finds_the_queries_of_a_script_that_runs(binary, tmp_path):
    script = tmp_path / "asks.py"
    script.write_text(ASKS)
    code, out, err = run(binary, "run", script, cwd=tmp_path, ANDIRON=binary, PYSPARK_PYTHON=sys.executable)
    assert code == 0 and re.search(r"ticks +running", out), out + err


def test_without_a_server_one_sentence_says_so(binary):
    port = free_port()
    assert run(binary, "status", "--bootstrap-server", f"localhost:{port}") == (1, "", (
        f"andiron: no server answers on localhost:{port}; start one with `andiron serve`, or name another with --bootstrap-server\n"))
    if "ANDIRON_BROKER_ONLY" not in os.environ:
        assert run(binary, "queries", "--remote", f"sc://localhost:{port}") == (1, "", (
            f"andiron: no Spark Connect server answers at sc://localhost:{port}; "
            "start one with `andiron serve`, or name another with --remote\n"))


def test_help_names_kafkas_tools_and_our_settings(binary):
    code, out, _ = run(binary, "--help")
    assert code == 0 and re.search(r"^ +kafka-topics +Create, list, describe", out, re.M), out
    code, out, err = run(binary, "help", "kafka-topics")
    assert (code, err) == (0, "") and "--partitions" in out and "--replication-factor" in out
    assert "describe" in run(binary, "help", "kafka-metadata-quorum")[1]
    code, out, _ = run(binary, "serve", "--help")
    assert code == 0 and "spark.connect.grpc.binding.address=localhost" in out and "andiron.fsync=true" in out
    assert run(binary, "kafka-topic")[2] == "andiron: no command kafka-topic; did you mean kafka-topics?\n"
    assert "ZooKeeper" in run(binary, "zookeeper-server-start.sh", "config/zookeeper.properties")[2]


@pytest.fixture
def scripts(binary, tmp_path):
    """Links to a copy of the program: `kafka-server-stop` then finds no servers but those of this case."""
    program = tmp_path / f"andiron-{os.getpid()}"
    try:
        os.link(binary, program)
    except OSError:
        shutil.copy2(binary, program)
    code, out, _ = run(program, "tools", tmp_path / "bin")
    assert code == 0 and "kafka-server-start.sh, kafka-server-start" in out and f"export PATH={tmp_path.resolve()}/bin:$PATH" in out
    yield tmp_path / "bin"
    run(tmp_path / "bin/kafka-server-stop.sh")


def properties(folder, port, node=1):
    """A server.properties as Kafka's, on free ports."""
    file = folder / "config/server.properties"
    file.parent.mkdir(exist_ok=True)
    file.write_text(f"process.roles=broker,controller\nnode.id={node}\ncontroller.listener.names=CONTROLLER\n"
                    f"listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:0\nlog.dirs={folder}/kraft-combined-logs\n"
                    "offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n"
                    "transaction.state.log.min.isr=1\nspark.connect.grpc.binding.port=0\n")
    return "config/server.properties"


def test_the_quickstarts_start_and_stop(scripts, tmp_path):
    port = free_port()
    file = properties(tmp_path, port, node=4)
    start, stop = "bin/kafka-server-start.sh", "bin/kafka-server-stop.sh"
    usage = f"USAGE: {start} [-daemon] server.properties [--override property=value]*\n"
    assert run(start, cwd=tmp_path) == (1, usage, "")
    assert run(stop, cwd=tmp_path) == (1, "No kafka server to stop\n", "")
    # In the background: it is ready when the command returns.
    code, out, err = run(start, "-daemon", file, "--override", "num.partitions=7", cwd=tmp_path)
    assert (code, out) == (0, ""), err
    assert f"PLAINTEXT listens on localhost:{port}" in (tmp_path / "logs/kafkaServer.out").read_text()
    at = ["--bootstrap-server", f"localhost:{port}"]
    assert run(scripts / "kafka-topics.sh", *at, "--create", "--topic", "t")[0] == 0
    assert "PartitionCount: 7" in run(scripts / "kafka-topics.sh", *at, "--describe", "--topic", "t")[1]
    code, _, err = run(start, "-daemon", file, cwd=tmp_path, LOG_DIR=str(tmp_path / "second"))
    assert code == 1 and "did not start" in err
    assert run(stop, "--node-id=5", cwd=tmp_path)[0] == 0 and reaches("localhost", port)
    assert run(stop, "--node-id=4", cwd=tmp_path) == (0, "", "")


def test_files_that_do_not_fit_are_refused_with_the_remedy(binary, tmp_path):
    old = tmp_path / "server.properties"
    old.write_text("broker.id=0\nnum.network.threads=3\nlog.dirs=/nowhere/kafka-logs\nzookeeper.connect=localhost:2181\n")
    code, out, err = run(binary, "serve", old)
    assert (code, out) == (1, "") and "ZooKeeper" in err and "  process.roles=broker,controller\n" in err, err
    code, _, err = run(binary, "serve", "config/server.properties", cwd=tmp_path)
    assert code == 1 and "cannot read config/server.properties" in err and "the file is optional" in err
    with Serving(binary, tmp_path / "served", "offsets.topic.replication.factor=3") as server:
        said = (server.folder / "stderr").read_text()
        assert "set offsets.topic.replication.factor=1" in said, said
        create = ["--create", "--topic", "t", "--replication-factor", 3, "--bootstrap-server", f"localhost:{server.port('PLAINTEXT')}"]
        code, out, err = run(binary, "kafka-topics", *create)
        assert code == 1 and "only 1 broker(s) are registered" in out and "Did you mean --replication-factor 1?" in err, out + err
        assert "andiron serve --brokers 3" in err


def test_files_of_any_editor_are_read(binary, tmp_path):
    """The last value is wrong: its complaint shows that all before it was understood."""
    text = ("# größe\nprocess.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n"
            "listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0\nlog.retention.ms=soon\n")
    file = tmp_path / "server.properties"
    for encoding, ends in ("utf-8-sig", "\n"), ("utf-16", "\r\n"), ("utf-8", "\r"):
        file.write_bytes(text.replace("\n", ends).encode(encoding))
        for command in ["serve", file], ["kafka-storage", "info", "--config", file]:
            code, out, err = run(binary, *command)
            assert code == 1 and "log.retention.ms" in out + err and "soon" in out + err, f"{encoding}: {out}{err}"
    for encoding, cause in ("utf-16-le", "UTF-16 without a byte order mark"), ("latin-1", "line 1 is not valid UTF-8"):
        file.write_bytes(text.encode(encoding))
        code, _, err = run(binary, "serve", file)
        assert code == 1 and f"cannot read {file}" in err and cause in err, err
