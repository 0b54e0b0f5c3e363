"""The clients of other languages, as their users write programs with them: Java's (Kafka Streams with exactly-once among
them), franz-go, kafkajs. Each program tells a story against the broker and ends with an error where it does not hold."""
import pathlib
import shutil
import subprocess

import pytest

from debezium import confluent_jars
from fetch import fetched
from peers import jars, needs
from server import free_port

HERE = pathlib.Path(__file__).resolve().parent

pytestmark = pytest.mark.kafka


def ran(command, story, bootstrap, **where):
    done = subprocess.run([*map(str, command), story, bootstrap], capture_output=True, text=True, timeout=240, **where)
    assert done.returncode == 0 and f"held: {story}" in done.stdout, f"{done.stdout[-3000:]}\n{done.stderr[-6000:]}"


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    needs("Java's clients", "javac")
    folder, classes = jars("streams"), tmp_path_factory.mktemp("java")
    path = f"{folder / 'jars'}/*"
    subprocess.run(["javac", "-cp", path, "-d", classes, HERE / "java/Judge.java"], check=True)
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            f"-Dlog4j2.configurationFile={folder / 'tools.properties'}", f"-Djava.io.tmpdir={tmp_path_factory.mktemp('tmp')}",
            "-cp", f"{classes}:{path}", "Judge"]


@pytest.mark.parametrize("story", ["admin", "producer", "groups", "transactions", "streams"])
def test_java(java, start, story):
    # The members of a group are there before its first generation: in later ones Java's commitSync may fail for a rebalance.
    ran(java, story, start(overrides=["group.initial.rebalance.delay.ms=3000"]).bootstrap)


STREAMS_GROUP = ["group.streams.heartbeat.interval.ms=100", "group.streams.min.heartbeat.interval.ms=100",
                 "group.streams.assignment.interval.ms=0", "group.streams.initial.rebalance.delay.ms=100",
                 "group.streams.num.standby.replicas=1", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]


def test_java_streams_group(java, start):
    ran(java, "streams-group", start(overrides=STREAMS_GROUP).bootstrap)


@pytest.mark.wide
def test_java_streams_group_survives_kills_of_the_broker(java, start, tmp_path):
    options, story, log = {"overrides": STREAMS_GROUP, "kafka_port": free_port()}, "streams-group-restarts", tmp_path / "java.log"
    broker, kills = start(**options), 0
    with log.open("w") as errors, subprocess.Popen([*java, story, broker.bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                   stderr=errors, bufsize=0) as program:
        for line in program.stdout:
            if line == b"restart\n":
                broker.kill()
                broker, kills = start(**options), kills + 1
                program.stdin.write(b"\n")
    assert (program.returncode, kills) == (0, 2), log.read_text()[-6000:]


@pytest.fixture(scope="module")
def confluent(tmp_path_factory):
    needs("Confluent's Java serializers", "javac", "mvn")
    folder = confluent_jars()
    classes = tmp_path_factory.mktemp("confluent")
    subprocess.run(["javac", "-cp", f"{folder}/*", "-d", classes, HERE / "java/Registry.java"], check=True)
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{classes}:{folder}/*", "Registry"]


def test_java_registry(confluent, start):
    done = subprocess.run([*confluent, start().registry], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 and "held: registry" in done.stdout, f"{done.stdout[-3000:]}\n{done.stderr[-6000:]}"


@pytest.fixture(scope="module")
def franz_go(tmp_path_factory):
    needs("franz-go", "go")
    program = tmp_path_factory.mktemp("go") / "judge"
    subprocess.run(["go", "build", "-o", program, "."], cwd=HERE / "go", check=True)
    return [program]


@pytest.mark.parametrize("story", ["admin", "producer", "groups", "transactions"])
def test_franz_go(franz_go, start, story):
    ran(franz_go, story, start().bootstrap)


def test_franz_go_registry(franz_go, start):
    ran(franz_go, "registry", start().registry)


@pytest.fixture(scope="module")
def kafkajs(tmp_path_factory):
    needs("kafkajs", "node", "npm")
    packages = ["kafkajs@2.2.4", "@kafkajs/confluent-schema-registry@4.1.0"]
    install = ["npm", "install", "--no-save", "--no-audit", "--no-fund", *packages, "--prefix"]
    modules = fetched("kafkajs-2.2.4-registry-4.1.0", lambda folder: [[*install, folder]]) / "node_modules"
    # Node looks for modules beside the program.
    folder = tmp_path_factory.mktemp("kafkajs")
    (folder / "node_modules").symlink_to(modules)
    return ["node", shutil.copy(HERE / "node/judge.js", folder)]


@pytest.mark.parametrize("story", ["admin", "producer", "groups", "transactions"])
def test_kafkajs(kafkajs, start, story):
    ran(kafkajs, story, start().bootstrap)


def test_kafkajs_registry(kafkajs, start):
    ran(kafkajs, "registry", start().registry)
