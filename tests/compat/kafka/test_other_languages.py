"""The clients of other languages, as their users write programs with them: Java's (Kafka Streams with exactly-once among
them), franz-go, kafkajs. Each program tells a story against the broker and ends with an error where it does not hold."""
import pathlib
import shutil
import subprocess

import pytest

from debezium import confluent_jars
from fetch import fetched
from peers import jars, needs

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
