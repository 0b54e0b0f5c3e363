"""The private calls that libraries rely on, and the partitions of RDDs, under `andiron run`.

private_calls.txt has what private_calls.py prints on Apache Spark 3.5, and private_calls-4.txt the lines that differ on Spark 4.3.
`python tests/compat/script.py test_private_calls` records the file of the installed release from a local Spark, 3.5 first.
"""
import os
import pathlib
import subprocess
import sys
import tempfile

import pyspark
import pytest
from pyspark_programs import run

pytestmark = pytest.mark.spark

PROGRAM = pathlib.Path(__file__).with_name("private_calls.py")
ANSWERS, ANSWERS_4 = PROGRAM.with_suffix(".txt"), PROGRAM.with_name("private_calls-4.txt")
IS_4 = not pyspark.__version__.startswith("3.")
RECORDED = 12

# What a local Spark does otherwise.
OWN = '''
import os, sys
sys.path.insert(0, sys.argv[1])
import private_calls
from pyspark.sql import SparkSession

spark = private_calls.start()
frame, jvm, configuration = spark.range(4), spark._jvm, spark._jsc.hadoopConfiguration()
assert not hasattr(frame, "_jdf") and getattr(spark, "_jsparkSession", None) is None
assert spark._jsparkSession.cleanupPythonWorkerLogs() is None
Path = jvm.org.apache.hadoop.fs.Path
for name, call in {
    "_jdf.queryExecution": lambda: frame._jdf.queryExecution(), "listTables": lambda: spark._jsparkSession.catalog().listTables(),
    "FileSystem.truncate": lambda: Path("a").getFileSystem(configuration).truncate(Path("a"), 0),
    "Class.forName": lambda: jvm.java.lang.Class.forName("a"), "Integer.MAX_VALUE": lambda: jvm.java.lang.Integer.MAX_VALUE,
    "s3a:": lambda: Path("s3a://bucket/a").getFileSystem(configuration),
    "hdfs:": lambda: (configuration.set("fs.defaultFS", "hdfs://host"), jvm.org.apache.hadoop.fs.FileSystem.get(configuration)),
}.items():
    try:
        sys.exit(f"{name} gave {call()}")
    except NotImplementedError as error:
        assert name in str(error) and isinstance(error, AttributeError) == (":" not in name), error
configuration.unset("fs.defaultFS")
if "py4j" in sys.modules:
    from py4j.java_gateway import java_import
    java_import(jvm, "org.apache.hadoop.fs.*")
    assert jvm.Path is Path

# An error in the rows waits for an action.
frame.selectExpr("id", "raise_error('ran') AS e").crosstab("id", "e").select("*")
seeded = frame.selectExpr("rand()", "monotonically_increasing_id()")
assert [row for rows in seeded.rdd.glom().collect() for row in rows] == seeded.collect()

# With another server the partitions are those that have rows.
os.environ["ANDIRON_RUN_REMOTE"] = "1"
dealt = spark.range(0, 6, 1, 1).repartition(3).select("id").rdd
assert (dealt.getNumPartitions(), dealt.glom().map(len).collect()) == (3, [2, 2, 2])
del os.environ["ANDIRON_RUN_REMOTE"]
private_calls.main(int(sys.argv[2]))
'''

# It passes on a local Spark too.
OWNERS = """
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate().newSession()
frame = spark.range(1)
stream = spark.readStream.format("rate").load()
writer = stream.writeStream.format("noop")
assert all(it._spark is spark for it in [spark.read, spark.readStream, frame.write, frame.writeTo("t"), writer])
assert all(it._sc is spark.sparkContext for it in [spark, frame, spark.catalog])
assert writer._df is stream
"""


def by_name(text):
    return dict(line.split(" ", 1) for line in text.splitlines())


@pytest.mark.parametrize("count", [1, pytest.param(RECORDED, marks=pytest.mark.wide)])
def test_calls_have_the_results_of_a_local_spark(binary, tmp_path, count):
    (tmp_path / "own.py").write_text(OWN)
    done = subprocess.run([binary, "run", "--fresh", "own.py", PROGRAM.parent, str(count)], cwd=tmp_path, capture_output=True,
                          encoding="utf-8", timeout=300, env={**os.environ, "PYSPARK_PYTHON": sys.executable})
    assert done.returncode == 0, done.stderr
    expected = by_name(ANSWERS.read_text("utf-8") + (ANSWERS_4.read_text("utf-8") if IS_4 else ""))
    seen = by_name(done.stdout)
    assert seen == {name: expected[name] for name in seen}
    assert len(seen) >= len(expected) * count // RECORDED


def test_readers_writers_and_frames_have_their_session_and_context(binary, tmp_path):
    (tmp_path / "owners.py").write_text(OWNERS)
    done = run(binary, tmp_path, "--fresh", "owners.py")
    assert done.returncode == 0, done.stderr


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        lines = subprocess.check_output([sys.executable, PROGRAM, str(RECORDED)], cwd=folder, encoding="utf-8").splitlines(keepends=True)
    known = set(ANSWERS.read_text("utf-8").splitlines(keepends=True)) if IS_4 else set()
    (ANSWERS_4 if IS_4 else ANSWERS).write_text("".join(line for line in lines if line not in known), "utf-8")
