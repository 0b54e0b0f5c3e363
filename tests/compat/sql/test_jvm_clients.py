"""Spark's clients for the JVM: what the JDBC driver lists, `joinWith`, and how errors reach them.

UPDATE=1 rewrites tests/sql_tools/jdbc.txt from Apache Spark, and the server's table of error classes from Spark's jars.
"""
import collections
import json
import os
import pathlib
import re
import subprocess
import zipfile

import java_17
import pyspark
import pytest
from fetch import fetched, needs, python_environment
from peers import ApacheSpark, spark_home
from pyspark.sql import SparkSession
from sql_tools import BRINGS_ITS_PYSPARK, WITHOUT_DELTA, check_recorded

HERE = pathlib.Path(__file__).resolve().parent
CLASSES = HERE.parents[2] / "crates/spark/service/connect/src/jvm_errors.tsv"
# The first and the newest release of each version.
RELEASES = ["4.0.0", "4.0.5", "4.1.0", "4.1.4", "4.2.0", "4.2.1", "4.3.0"]
VERBATIM = "_LEGACY_ERROR_TEMP_3100"
TABLES = [
    "CREATE DATABASE shop",
    "CREATE DATABASE staging",
    """CREATE TABLE shop.orders (id BIGINT COMMENT 'The number', amount DECIMAL(10, 2), paid BOOLEAN, note STRING, at TIMESTAMP, day DATE)
       USING parquet PARTITIONED BY (day) COMMENT 'All orders'""",
    "CREATE TABLE staging.events (body BINARY, score DOUBLE, tries SMALLINT) USING parquet",
    "CREATE VIEW shop.open_orders AS SELECT id, amount FROM shop.orders WHERE NOT paid",
]
# A statement that fails: the client's exception, and whether the client can format the error's class.
ERRORS = {
    "SELECT reflect('java.lang.Math', 'abs', -1)": ("SparkUnsupportedOperationException", False),
    "SELECT * FROM missing": ("AnalysisException", True),
    "SELECT `${missing}` FROM range(1)": ("AnalysisException", True),
    "SELECT 1 1": ("ParseException", True),
    "SELECT split('a')": ("AnalysisException", False),
    "SELECT 1 / id FROM range(1)": ("SparkArithmeticException", True),
    "SELECT CAST('x' AS INT)": ("SparkNumberFormatException", True),
    "DESCRIBE HISTORY delta.`/no/such/table`": ("AnalysisException", False),
    "SELECT raise_error('$' || '{user.name} stopped')": ("SparkRuntimeException", False),
}

pytestmark = [pytest.mark.spark, pytest.mark.wide, BRINGS_ITS_PYSPARK]


@pytest.fixture(scope="module")
def python():
    return str(python_environment("dataframe-libraries"))


def client(python, *arguments):
    """The lines that SparkClient.java prints."""
    jars = pathlib.Path(spark_home(python), "jars")
    command = [java_17.program(), "-XX:TieredStopAtLevel=1", "--add-opens=java.base/java.nio=ALL-UNNAMED", "-cp", f"{jars}/connect-repl/*:{jars}/*"]
    done = subprocess.run([*command, HERE / "SparkClient.java", *arguments], env={**os.environ, "SPARK_LOCAL_IP": "127.0.0.1"},
                          capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.splitlines()


def test_the_jdbc_driver_lists_what_it_lists_on_spark(apache, python, start, tmp_path, request):
    if apache:
        server = ApacheSpark(tmp_path, python, overrides=WITHOUT_DELTA)
        request.addfinalizer(server.stop)
    remote = (server.start() if apache else start(cwd=tmp_path)).remote
    spark = SparkSession.builder.remote(remote).create()
    for statement in TABLES:
        spark.sql(statement)
    spark.stop()

    *lines, keywords = client(python, remote, "metadata")
    check_recorded("jdbc", lines, apache)
    # The driver leaves out the keywords of SQL:2003.
    assert {"ANTI", "TBLPROPERTIES", "SELECT"} & set(re.split("[ ,]", keywords)) == {"ANTI", "TBLPROPERTIES"}


@pytest.mark.parametrize("kind", ["scala", "jdbc"])
def test_errors_show_their_text(kind, python, andiron, spark):
    spark.conf.set("spark.sql.ansi.enabled", "true")
    for (statement, (exception, is_known)), line in zip(ERRORS.items(), client(python, andiron.remote, kind, *ERRORS), strict=True):
        with pytest.raises(pyspark.errors.PySparkException) as raised:
            spark.sql(statement).collect()
        text = " ".join(str(raised.value).split())
        condition, state = re.search(r"\[([\w.]+)\].* SQLSTATE: (\w+)", text).groups()
        *fields, message = line.split("\t")
        assert fields == [exception, condition if is_known else VERBATIM, state], line
        assert f"[{condition}]" in message if is_known else text in " ".join(message.split()), line


def test_join_with_pairs_the_rows(python, andiron):
    assert client(python, andiron.remote, "pairs") == ["[(2,(2,b))]", "[(null,(3,c)), (1,null), (2,(2,b))]"]


def parameters_by_class(release):
    """The error classes of a release, but for the numbered ones, with the names in their messages."""
    needs("Apache Spark", "mvn")
    copy = ["mvn", "-q", "-B", "dependency:copy", f"-Dartifact=org.apache.spark:spark-common-utils_2.13:{release}"]
    folder = fetched(f"spark-common-utils-{release}", lambda folder: [[*copy, f"-DoutputDirectory={folder}"]])
    with zipfile.ZipFile(next(folder.glob("*.jar"))) as jar:
        conditions = json.loads(jar.read("error/error-conditions.json"))
    assert conditions[VERBATIM] == {"message": ["<message>"]}

    messages = {}
    for name, condition in conditions.items():
        messages[name] = condition["message"]
        messages |= {f"{name}.{sub}": condition["message"] + own["message"] for sub, own in condition.get("subClass", {}).items()}
    return {name: set(re.findall(r"<([\w-]+)>", " ".join(lines))) for name, lines in messages.items() if not name.startswith("_LEGACY")}


def test_the_server_has_the_error_classes_of_each_client():
    releases = collections.defaultdict(list)
    for release in RELEASES:
        releases[release.rsplit(".", 1)[0]].append(parameters_by_class(release))
    versions = collections.defaultdict(list)
    for version, tables in releases.items():
        for name in set.intersection(*map(set, tables)):
            versions[name, " ".join(sorted(set.union(*(table[name] for table in tables))))].append(version)

    rows = sorted(f"{name}\t{' '.join(known)}\t{parameters}".rstrip() + "\n" for (name, parameters), known in versions.items())
    text = "".join([f"# class, versions, parameters. Written by UPDATE=1 cargo xtask compat --full {pathlib.Path(__file__).stem}\n", *rows])
    if os.environ.get("UPDATE"):
        CLASSES.write_text(text)
    assert CLASSES.read_text() == text
