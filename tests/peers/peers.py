"""The originals to be judged by and measured beside: Apache Kafka with its tools, and Apache Spark 3.5 and 4.3.

Fetched from Maven once, kept under $ANDIRON_CACHE/peers (else ~/.cache/andiron/peers).
"""
import base64
import hashlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import java_17
from fetch import CACHE, Missing, fetched, needs
from readiness import probe_grpc, probe_kafka, probe_line, wait_until_ready
from server import free_port

HERE = pathlib.Path(__file__).resolve().parent
# Of the peers `kafka` and `streams`, and of the recorded responses.
KAFKA_VERSION = "4.4.0"
KAFKA = f"Apache Kafka {KAFKA_VERSION}"
LOGGING = """status=error
appender.c.type=Console
appender.c.name=C
appender.c.target=SYSTEM_ERR
appender.c.layout.type=PatternLayout
appender.c.layout.pattern=[%d] %p %m (%c)%n
rootLogger.level=info
rootLogger.appenderRef.c.ref=C
"""


def jars(name):
    """The folder with a peer's jars, fetched if need be."""
    needs(f"Apache {name.title()}", "java", "mvn")
    pom = (HERE / f"{name}.pom.xml").read_text().replace("${peer.kafka}", KAFKA_VERSION)

    def commands(folder):
        (folder / "pom.xml").write_text(pom)
        yield ["mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={folder / 'jars'}"]
        (folder / "log4j2.properties").write_text(LOGGING)
        (folder / "tools.properties").write_text(LOGGING.replace("=info", "=warn"))

    return fetched(f"{name}-{hashlib.sha256(pom.encode()).hexdigest()[:12]}", commands)


def tool_command(java_class, *arguments, release="kafka"):
    """The command line of one of Kafka's shell tools."""
    folder = jars(release)
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            f"-Dlog4j2.configurationFile={folder / 'tools.properties'}", "-cp", f"{folder / 'jars'}/*", java_class,
            *map(str, arguments)]


def tool(java_class, *arguments, stdin=None, timeout=120, release="kafka"):
    """Runs one of Kafka's shell tools; returns what it printed, and fails with it."""
    done = subprocess.run(tool_command(java_class, *arguments, release=release), input=stdin, capture_output=True, text=True,
                          timeout=timeout)
    assert done.returncode == 0, f"{java_class} {arguments}: exit {done.returncode}\n{done.stdout[-2000:]}\n{done.stderr[-4000:]}"
    return done.stdout


class Jvm:
    """Kafka's tools, one after the other in one JVM. What ends the JVM (argparse4j does with its complaints) is asked again in
    one of its own."""

    def __init__(self):
        self._start()

    def _start(self):
        folder = jars("kafka")
        self.process = subprocess.Popen(
            ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
             f"-Dlog4j2.configurationFile={folder / 'tools.properties'}", "-cp", f"{folder / 'jars'}/*", str(HERE / "Tools.java")],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, words):
        """(exit code, stdout, stderr)"""
        self.process.stdin.write("\t".join(words) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline()
        if not answer:
            self.close()
            self._start()
            done = subprocess.run(tool_command(*words), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=150)
            return done.returncode, done.stdout, done.stderr
        code, out, err = answer.rstrip("\n").split(" ")
        return int(code), base64.b64decode(out).decode(), base64.b64decode(err).decode()

    def close(self):
        self.process.stdin.close()
        self.process.wait(30)


class Server:
    """A child process that is stopped by SIGTERM and knows its memory and CPU."""

    process = None

    def stop(self):
        if self.process and self.process.poll() is None:
            self.process.terminate()
            self.process.wait(60)

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()


class ApacheKafka(Server):
    """One KRaft node. A folder that is there already is opened as it is."""

    release = "kafka"

    def __init__(self, folder, port=0, node_id=1, overrides=None):
        self.folder, self.port, self.controller = pathlib.Path(folder), port or free_port(), free_port()
        self.log_dir = self.folder / "log"
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.properties = {
            "process.roles": "broker,controller", "node.id": node_id, "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.controller}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller}",
            "log.dirs": self.log_dir, "offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1, "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1, "group.initial.rebalance.delay.ms": 0, **(overrides or {})}

    def start(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        config = self.folder / "server.properties"
        config.write_text("".join(f"{k}={v}\n" for k, v in self.properties.items()))
        if not (self.log_dir / "meta.properties").exists():
            tool("kafka.tools.StorageTool", "format", "--standalone", "-t", "AjtJUBfaRYS1fqhWubkuTg", "-c", config)
        folder = jars(self.release)
        self.process = subprocess.Popen(
            ["java", "-Xms512m", "-Xmx1g", "-XX:+UseG1GC", f"-Dlog4j2.configurationFile={folder / 'log4j2.properties'}",
             "-cp", f"{folder / 'jars'}/*", "kafka.Kafka", str(config)],
            stdout=open(self.folder / "kafka.log", "a"), stderr=subprocess.STDOUT)
        wait_until_ready(self.process, lambda: probe_kafka(self.port))
        return self

    def said(self):
        return (self.folder / "kafka.log").read_text()


def spark_home(python):
    """The folder of an interpreter's PySpark, which must carry Spark's jars."""
    home = subprocess.run([python, "-c", "import pyspark, os; print(os.path.dirname(pyspark.__file__))"],
                          capture_output=True, text=True, check=True).stdout.strip()
    if not pathlib.Path(home, "jars").exists():
        raise Missing(f"{python} has no PySpark with Spark's jars")
    return home


class ApacheSpark(Server):
    """Spark Connect with the Kafka connector and Delta: 3.5 or 4.3, whichever the PySpark of `python` is."""

    def __init__(self, folder, python=sys.executable, extra_jars=(), overrides=None):
        self.folder, self.port, self.python = pathlib.Path(folder), free_port(), python
        self.remote = f"sc://127.0.0.1:{self.port}"
        self.extra_jars, self.overrides = [str(jar) for jar in extra_jars], overrides or {}

    def start(self):
        java_17.use_for_spark()
        home = spark_home(self.python)
        connectors = jars("spark-4" if any(pathlib.Path(home, "jars").glob("spark-core_*-4.*")) else "spark")
        wanted = re.compile(r"(commons-pool2|delta-|unitycatalog-|kafka-clients|spark-connect|spark-sql-kafka|spark-token-provider-kafka)")
        extra = [str(p) for p in sorted((connectors / "jars").glob("*.jar"))
                 if wanted.match(p.name) and not pathlib.Path(home, "jars", p.name).exists()]
        self.folder.mkdir(parents=True, exist_ok=True)
        settings = {
            "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
            "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
            "spark.connect.grpc.binding.port": self.port, "spark.connect.grpc.binding.address": "127.0.0.1", "spark.ui.enabled": "false",
            "spark.sql.warehouse.dir": self.folder / "warehouse", **self.overrides}
        self.process = subprocess.Popen(
            [f"{home}/bin/spark-submit", "--class", "org.apache.spark.sql.connect.service.SparkConnectServer",
             "--master", "local[2]", "--driver-memory", "4g", "--jars", ",".join(extra + self.extra_jars),
             *(word for k, v in settings.items() for word in ("--conf", f"{k}={v}")), "spark-internal"],
            stdout=open(self.folder / "spark.log", "w"), stderr=subprocess.STDOUT, cwd=self.folder,
            env={**os.environ, "SPARK_HOME": home, "SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": self.python, "PYTHONPATH": f"{home}/python"})
        wait_until_ready(self.process, lambda: probe_grpc(self.port), 120)
        return self

    def stop(self):
        """After queries with RocksDB, Spark may never finish its shutdown."""
        try:
            super().stop()
        except subprocess.TimeoutExpired:
            self.kill()


class SparkAnswers(Server):
    """Answers.java on the Spark of `python`, set up for many tiny queries."""

    def __init__(self, folder, python=sys.executable, overrides=None):
        self.folder, self.port, self.python = pathlib.Path(folder), free_port(), python
        self.settings = {
            "spark.master": "local[1]", "spark.ui.enabled": "false", "spark.sql.shuffle.partitions": 1,
            "spark.sql.adaptive.enabled": "false", "spark.sql.codegen.wholeStage": "false",
            "spark.sql.codegen.factoryMode": "NO_CODEGEN", "spark.sql.artifact.isolation.enabled": "false",
            "spark.sql.debug.maxToStringFields": 1000, "user.timezone": "UTC", "file.encoding": "UTF-8", **(overrides or {})}

    def start(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        opened = ["java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch", "sun.util.calendar"]
        self.process = subprocess.Popen(
            [java_17.program(), "-Xmx2g", "-Xss16m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=256m",
             *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in opened),
             *(f"-D{k}={v}" for k, v in self.settings.items()),
             "-cp", f"{spark_home(self.python)}/jars/*", str(HERE / "Answers.java"), str(self.port)],
            stdout=open(self.folder / "spark.log", "w"), stderr=subprocess.STDOUT, cwd=self.folder,
            env={**os.environ, "SPARK_LOCAL_IP": "127.0.0.1"})
        wait_until_ready(self.process, lambda: probe_line(self.port, b"version \n"), 300)
        return self
