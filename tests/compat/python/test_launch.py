"""The first `getOrCreate()` is the launch, and each query has its own session. With `--full`, Apache Spark runs the same programs."""
import os
import pathlib
import subprocess
import sys

import harness
import program_states
import pyspark
import pytest
from bucket import Bucket
from job_commands import Jobs
from pyspark_programs import run, since
from samples import sample

pytestmark = pytest.mark.spark

PRELUDE = '''
import os, pathlib, subprocess, sys, threading
from pyspark.sql import SparkSession, functions as F

ROOT = pathlib.Path.cwd()
HOUR = "SELECT string(timestamp_seconds(0))"

def write(name, text):
    (ROOT / name).parent.mkdir(parents=True, exist_ok=True)
    (ROOT / name).write_text(text)

def in_worker(spark, function):
    return spark.range(1).select(F.udf(lambda _: function())("id")).first()[0]
'''

SOURCES = '''
write("output/report.txt", "not the script's")
write("project/lib/helper.py", "ANSWER = 42")
write("conf/spark-env.sh", "echo noise\\nFROM_SHELL=$REGION-east\\nSPARK_SUBMIT_OPTS='-Dspark.t.a=opts -Dspark.t.b=opts'")
write("conf/spark-defaults.conf", """# spark.t.a comment
spark.driver.extraJavaOptions -Dspark.t.b=extra -Dspark.t.c=extra -Dspark.master=local[7]
spark.t.c : file\\\\u0021 \\\\
    end\\t
spark.t.d=file
spark.t.e file
spark.app.name named
other.key dropped
""")
write("conf/core-site.xml", "<configuration><property><name>t.key</name><value>${env.REGION}</value></property></configuration>")
os.environ.update(TZ="Pacific/Kiritimati", REGION="north", SPARK_CONF_DIR=str(ROOT / "conf"), PYSPARK_SUBMIT_ARGS=(
    "--conf spark.t.d=arguments -c 'spark.t.e=two words' --driver-memory=600m --py-files lib/helper.py pyspark-shell --conf spark.t.a=late"))
os.chdir("project")
spark = SparkSession.builder.config("spark.t.e", "builder").config("spark.t.f", "first").getOrCreate()
os.chdir(ROOT)
os.environ.update(TZ="Asia/Tokyo", REGION="south", PYSPARK_SUBMIT_ARGS="--conf spark.t.d=late pyspark-shell")

def settings():
    return [spark.conf.get(f"spark.t.{name}", None) for name in "abcdef"]

print(settings(), spark.conf.get("other.key", None))
print(*map(spark.conf.get, ["spark.master", "spark.app.name", "spark.driver.memory"]), spark.conf.get("spark.driver.port").isdigit(),
      spark.conf.get("spark.app.id") == spark.sparkContext.applicationId, spark._jsc.hadoopConfiguration().get("t.key"))
spark.conf.set("spark.t.d", "set")
print(SparkSession.builder.getOrCreate().conf.get("spark.t.d"), spark.sql(HOUR).first()[0])
print(in_worker(spark, lambda: f"{os.environ['REGION']} {os.environ['FROM_SHELL']} {os.path.basename(os.getcwd())} {__import__('helper').ANSWER}"))
spark.range(1).write.mode("overwrite").csv("output")
output = spark._jvm.org.apache.hadoop.fs.Path("output/_SUCCESS")
print(os.listdir("output"), os.path.exists("project/output/_SUCCESS"), output.getFileSystem(spark._jsc.hadoopConfiguration()).exists(output))

spark.sql("RESET")
spark.conf.unset("spark.t.f")
print(settings())
spark.stop()
spark = SparkSession.builder.getOrCreate()
print(settings(), spark.sql(HOUR).first()[0])
''', '''
['opts', 'extra', 'file! end', 'arguments', 'builder', 'first'] None
local[*] named 600m True True north
set 1969-12-31 13:20:00
north north-east project 42
['report.txt'] True True
['opts', 'extra', 'file! end', 'arguments', 'builder', None]
['opts', 'extra', 'file! end', 'arguments', 'two words', 'first'] 1969-12-31 13:20:00
'''

PROCESSES = '''
if sys.argv[1:]:
    os.environ.update(TZ="UTC+3")
    spark = SparkSession.builder.getOrCreate()
    spark.range(1).write.csv("output")
    sys.exit(print(spark.conf.get("spark.sql.session.timeZone"), spark.catalog.tableExists("global_temp.shared"), flush=True))

write("conf/spark-defaults.conf", "spark.t.a file")
write("own.conf", "spark.t.b own")
os.environ.update(TZ="Asia/Tokyo", SPARK_CONF_DIR=str(ROOT / "conf"), PYSPARK_SUBMIT_ARGS="--properties-file own.conf pyspark-shell")
spark = SparkSession.builder.config("spark.driver.extraJavaOptions", "-Duser.timezone=GMT+8").getOrCreate()
spark.range(1).createGlobalTempView("shared")
print(spark.conf.get("spark.sql.session.timeZone"), spark.conf.get("spark.t.a", None), spark.conf.get("spark.t.b"),
      in_worker(spark, lambda: os.environ["TZ"]), flush=True)
del os.environ["PYSPARK_SUBMIT_ARGS"]
subprocess.run([sys.executable, ROOT / "program.py", "child"], cwd="conf", check=True)
print(os.path.exists("conf/output"), os.path.exists("output"), spark.table("global_temp.shared").count())
''', '''
GMT+08:00 None own Asia/Tokyo
GMT-03:00 False
True False 1
'''

QUERIES = '''
spark = SparkSession.builder.master("local[2]").getOrCreate()
cached = spark.range(3).cache()
turns, seen, kept, late = threading.Barrier(3, timeout=200), {}, {}, []

def start(name):
    def store(batch, _):
        own = batch.sparkSession
        batch.createOrReplaceTempView("updates")
        own.udf.register("whose", lambda: name)
        own.conf.set("spark.t.a", name)
        turns.wait()
        turns.wait()
        seen[name] = (*own.sql("SELECT value, whose() FROM updates").first(), own.conf.get("spark.t.a"), own.table("early").count(),
                      own.catalog.tableExists("late"), [batch.crossJoin(frame).count() for frame in [cached, *late]],
                      late[0].crossJoin(batch).count(), SparkSession.builder.getOrCreate() is SparkSession.getActiveSession() is spark)
        kept[name] = own.table("early")

    os.mkdir(name)
    query = spark.readStream.text(name).writeStream.foreachBatch(store).start()
    query.processAllAvailable()
    return query

queries = [start("a"), start("b")]
spark.range(2).createTempView("early")
for name in "ab":
    write("rows", name)
    os.rename("rows", f"{name}/rows")
turns.wait()
spark.range(4).createTempView("late")
late.append(spark.table("late"))
late.append(spark.range(5).localCheckpoint() if hasattr(type(cached), "scalar") else spark.range(5))
turns.wait()
for query in queries:
    query.processAllAvailable()
    query.stop()
print(seen["a"], seen["b"], sep="\\n")
print(spark.catalog.tableExists("updates"), spark.catalog.functionExists("whose"), spark.conf.get("spark.t.a", None), kept["a"].count())
''', '''
('a', 'a', 'a', 2, False, [3, 4, 5], 4, True)
('b', 'b', 'b', 2, False, [3, 4, 5], 4, True)
False False None 2
'''

VARIABLES = '''
os.environ.update(REGION="north", SPARK_ANSI_SQL_MODE="true" if __import__("pyspark").__version__ < "4" else "false", ZONE="Asia/Tokyo")
builder = SparkSession.builder.config("spark.driver.extraJavaOptions", "-Dteam=a")
spark = builder.config("spark.sql.warehouse.dir", "${system:user.dir}/${env:REGION}").getOrCreate()
os.environ["REGION"] = "south"
print(spark.conf.get("spark.sql.ansi.enabled") == os.environ["SPARK_ANSI_SQL_MODE"])
spark.range(1).write.saveAsTable("t")
spark.conf.set("spark.sql.columnNameOfCorruptRecord", "bad_${env:REGION}")
write("rows.json", '{"a": 1}\\n{')
print(os.path.isdir("north/t"), spark.read.json("rows.json").columns)
spark.conf.set("spark.sql.retainGroupColumns", False)
groups = spark.range(3).groupBy((F.col("id") % 2).alias("odd"))
print(groups.count().columns, sorted(map(tuple, groups.agg(F.sum("id")).collect())), groups.pivot("id", [0]).count().columns)
for substitutes in True, False:
    spark.conf.set("spark.sql.variable.substitute", substitutes)
    print(*spark.sql("SELECT '${env:REGION} ${system:team}'").selectExpr("*", "'${env:ZONE}'").first())
''', '''
True
True ['a', 'bad_north']
['count'] [(1,), (2,)] ['odd', '0']
north a Asia/Tokyo
${env:REGION} ${system:team} ${env:ZONE}
'''

LISTENERS = '''
import time
from pyspark.sql.streaming import StreamingQueryListener

class Listener(StreamingQueryListener):
    def __init__(self, progress=lambda _: None, terminated=lambda _: None):
        self.on_progress, self.on_terminated = progress, terminated
    def onQueryStarted(self, event): pass
    def onQueryProgress(self, event): self.on_progress(event.progress)
    def onQueryTerminated(self, event): self.on_terminated(event)

def start(function=lambda *_: None):
    return spark.readStream.option("maxFilesPerTrigger", 1).text("input").writeStream.foreachBatch(function).trigger(availableNow=True).start()

for name in "abc":
    write(f"input/{name}", name)
spark = SparkSession.builder.master("local[2]").getOrCreate()
slow, once, restarted = [], [], __import__("queue").Queue()
leaving = Listener(lambda progress: (once.append(progress.sources[0].endOffset), spark.streams.removeListener(leaving)))
spark.streams.addListener(leaving)
spark.streams.addListener(Listener(lambda progress: (time.sleep(0.3), slow.append(progress.batchId)), lambda _: slow.append("end")))
spark.streams.addListener(Listener(terminated=lambda event: event.exception and restarted.put(start())))
start(lambda *_: 1 / 0)
restarted.get(timeout=200).awaitTermination()
spark.stop()
print(once, slow)

# The program exits although this listener stays.
spark = SparkSession.builder.master("local[2]").getOrCreate()
spark.streams.addListener(Listener())
''', '''
['{"logOffset":0}'] ['end', 0, 1, 2, 'end']
'''

KEPT = '''
import pandas
from pyspark import Broadcast
from pyspark.sql.types import VarcharType

spark = SparkSession.builder.master("local[2]").config("spark.sql.session.timeZone", "Europe/Berlin").getOrCreate()
rows = lambda frame: sorted(map(tuple, frame.collect()))

def rewrite(**columns):
    pandas.DataFrame(columns).to_parquet("file")
    os.utime("file", (1e9, 1e9))

rewrite(a=[1], b=[10])
kept = spark.read.parquet("file")
kept.collect()
rewrite(b=[30], a=[3])
print(rows(kept), rows(kept.filter("a = 3")))
rewrite(b=[40], a=[4])
print(rows(spark.read.parquet("file").filter("a = 4")))

days = []
for day in 1, 2:
    spark.range(day, day + 1).write.parquet(f"day{day}")
    spark.sql(f"CREATE TABLE stage USING parquet LOCATION '{ROOT}/day{day}'")
    days.append(spark.table("stage"))
    print(rows(days[0].cache()), rows(days[-1]))
    spark.sql("DROP TABLE stage")
print(rows(days[0].union(days[1])))

spark.sql("CREATE TABLE pairs USING parquet AS SELECT 'a' AS g, 'x' AS k")
wide = spark.table("pairs")
for number in range(55):
    wide = wide.withColumn(f"c{number}", F.lit(number))
tables = wide.groupBy("g").pivot("k").count(), spark.table("pairs").crosstab("g", "k")
spark.sql("INSERT INTO pairs VALUES ('b', 'new')")
print(*map(rows, tables))
for key in "-double(id)", "timestamp_seconds(1792888200 + 3600 * id)":
    print(rows(spark.range(2).selectExpr(f"{key} AS k", "id + 1 AS v").groupBy().pivot("k").sum("v")))

users = spark.createDataFrame([(number, f"user-{number}@example.com") for number in range(40000)], "value long, mail string")
source = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 2).load()
source.writeStream.foreachBatch(lambda batch, _: print(batch.join(users, "value").count())).trigger(once=True).start().awaitTermination()

write("two words", "text")
spark.sparkContext.addFile((ROOT / "two words").as_uri())
print(open(__import__("pyspark").SparkFiles.get("two words")).read(), spark.conf.get("spark.sql.extensions"), Broadcast[dict] is not None,
      rows(spark.range(1).select(F.col("id").cast(VarcharType(3)))))
''', '''
[(3, 30)] [(3, 30)]
[(40, 4)]
[(1,)] [(1,)]
[(1,)] [(2,)]
[(1,), (2,)]
[('a', 1), ('b', None)] [('a', 1), ('b', 0)]
[(2, 1)]
[(1, 2)]
2
text None True [('0',)]
'''

PROGRAMS = {"sources": SOURCES, "processes": PROCESSES, "queries": QUERIES, "variables": VARIABLES, "listeners": LISTENERS, "kept": KEPT}


@pytest.mark.parametrize(("program", "expected"), PROGRAMS.values(), ids=PROGRAMS)
def test_a_program_prints_what_it_prints_on_spark(binary, apache, tmp_path, program, expected):
    if apache and not pathlib.Path(pyspark.__file__).with_name("jars").exists():
        pytest.skip("this PySpark is only a client")
    (tmp_path / "program.py").write_text(PRELUDE + program)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("SPARK_")}
    environment = {**inherited, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1", "JDK_JAVA_OPTIONS": program_states.JAVA_OPTIONS}
    done = subprocess.run([*([sys.executable] if apache else [binary, "run", "--fresh"]), "program.py"], cwd=tmp_path, env=environment,
                          capture_output=True, text=True, timeout=900)
    assert (done.returncode, done.stdout.replace("noise\n", "")) == (0, expected.lstrip("\n")), done.stderr


RECORDED = {seed: (case, expected) for seed, case, expected in harness.read_sample(program_states.NAME)}


@pytest.mark.parametrize("seed", sample(RECORDED, [18]))
def test_a_generated_script_has_the_recorded_answer(binary, seed):
    assert program_states.difference(*RECORDED[seed], binary) is None


def output_of(binary, folder, program, *options, **environment):
    (folder / "program.py").write_text(PRELUDE + program)
    done = run(binary, folder, "--fresh", *options, "program.py", seconds=300, **environment)
    assert done.returncode == 0, done.stderr
    return done


def test_what_a_local_spark_would_do_otherwise_is_an_error(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
MODE = "spark.sql.sources.partitionOverwriteMode"

def fails(words, action):
    try:
        action()
    except Exception as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"no error with {words}")

# The value of the command line fails each builder that does not replace it.
fails("dynamc", SparkSession.builder.getOrCreate)
fails("dynamc", SparkSession.builder.getOrCreate)
spark = SparkSession.builder.config(MODE, "dynamic").getOrCreate()
fails("statisticalAggregate", SparkSession.builder.config("spark.sql.legacy.statisticalAggregate", True).getOrCreate)
fails("statc", lambda: spark.conf.set(MODE, "statc"))
fails("${env:UNSET_NAME}", lambda: spark.sql("SELECT '${env:UNSET_NAME}'"))
fails("never call the function", lambda: spark.readStream.format("rate").load().writeStream.foreachBatch(print).format("noop"))
print(spark.conf.get(MODE), spark.range(2).count())
''', "--conf", "spark.sql.sources.partitionOverwriteMode=dynamc")
    assert done.stdout == "dynamic 2\n"


@pytest.mark.parametrize("is_in_variable", [False, True], ids=["command line", "variable"])
def test_extra_files_of_settings_prevail_in_their_order(binary, tmp_path, is_in_variable):
    """The answer is that of Spark 4.3."""
    for file, names in ("base", "abcd"), ("one", "bcd"), ("two", "cd"):
        (tmp_path / file).write_text("".join(f"spark.t.{name} {file}\n" for name in names))
    options = "--extra-properties-file one --properties-file base --extra-properties-file two -c spark.t.d=conf"
    program = "print(*(SparkSession.builder.getOrCreate().conf.get(f'spark.t.{name}') for name in 'abcd'))"
    if is_in_variable:
        done = output_of(binary, tmp_path, program, PYSPARK_SUBMIT_ARGS=f"{options} pyspark-shell")
    else:
        done = output_of(binary, tmp_path, program, *options.split())
    assert done.stdout == "base one two conf\n"


def test_the_script_imports_the_python_files_of_a_setting(binary, tmp_path):
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/helper.py").write_text("ANSWER = 42")
    assert output_of(binary, tmp_path, "import helper; print(helper.ANSWER)", "--conf", "spark.submit.pyFiles=lib/helper.py").stdout == "42\n"


@pytest.mark.wide
@pytest.mark.skipif(not pathlib.Path(pyspark.__file__).with_name("jars").exists(), reason="this PySpark is only a client")
def test_a_child_has_the_settings_of_sparks_own_spark_submit(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
write("child.py", "from pyspark.sql import SparkSession; print(SparkSession.builder.getOrCreate().conf.get('spark.t.a'))")
subprocess.run([pathlib.Path(__import__("pyspark").__file__).with_name("bin") / "spark-submit", "--conf", "spark.t.a=given", "child.py"], check=True)
''')
    assert done.stdout.split() == ["given"]


def test_a_delta_table_stays_with_its_folder_when_its_name_gets_another(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
from delta.tables import DeltaTable

spark, tables = SparkSession.builder.getOrCreate(), []
for day in "day 0", "day 1":
    spark.range(2).write.format("delta").save(day)
    spark.sql("DROP TABLE IF EXISTS stage")
    spark.sql(f"CREATE TABLE stage USING delta LOCATION '{ROOT / day}'")
    tables.append(DeltaTable.forName(spark, "stage"))
tables[0].alias("old").delete("old.id = 0")
tables[0].delete("stage.id = 1")
print(*(spark.read.format("delta").load(day).count() for day in ("day 0", "day 1")), *(table.history().count() for table in tables))
''')
    assert done.stdout == "0 2 3 1\n"


def test_each_directory_of_a_fresh_run_has_its_own_warehouse(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
write("other/child.py", "from pyspark.sql import SparkSession; print(SparkSession.builder.getOrCreate().catalog.tableExists('mine'))")
SparkSession.builder.getOrCreate().range(1).write.saveAsTable("mine")
for folder in ".", "other":
    subprocess.run([sys.executable, ROOT / "other/child.py"], cwd=folder)
''')
    assert done.stdout.split() == ["True", "False"]


def test_what_cannot_be_honoured_is_named_and_the_command_line_prevails(binary, tmp_path):
    (tmp_path / "own.conf").write_text("spark.t.a own")
    done = output_of(binary, tmp_path, '''
write("hadoop/core-site.xml", "<configuration><property><name>fs.defaultFS</name><value>hdfs://node</value></property></configuration>")
write("broken/core-site.xml", "<configuration>")
write("conf/spark-defaults.conf", "spark.t.b file")
arguments = ["--proxy-user ann", "--conf spark.a", "--name", "--name 'a", "--extra-properties-file none.conf", "-c spark.remote=sc://localhost:1"]
for name, value in [*(("PYSPARK_SUBMIT_ARGS", text) for text in arguments), ("HADOOP_CONF_DIR", "hadoop"), ("HADOOP_CONF_DIR", "broken")]:
    os.environ[name] = value
    try:
        SparkSession.builder.getOrCreate()
    except Exception as error:
        print(error)
    del os.environ[name]

os.environ.update(SPARK_CONF_DIR="conf", PYSPARK_SUBMIT_ARGS="-c spark.t.a=arguments pyspark-shell")
spark = SparkSession.builder.getOrCreate()
print(spark.conf.get("spark.t.b", None), *map(spark.conf.get, ["spark.t.a", "spark.sql.session.timeZone", "spark.jars.packages", "spark.app.name"]))
''', "--properties-file", "own.conf", "--packages", "a:b:1", "--driver-java-options", "-Duser.timezone=Asia/Tokyo -Djavax.net.ssl.trustStore=a")
    *errors, last = done.stdout.splitlines()
    named = ["--proxy-user", "KEY=VALUE", "--name", "PYSPARK_SUBMIT_ARGS cannot be split", "none.conf", "spark.remote", "fs.defaultFS", "valid XML"]
    assert len(errors) == len(named) and all(name in error for name, error in zip(named, errors)), errors
    assert last == "None own Asia/Tokyo a:b:1 program.py" and "-Djavax.net.ssl.trustStore" in done.stderr


@pytest.fixture
def signing():
    """A bucket, a program's lines that use it with the key KEY, and the keys of its requests."""
    with Bucket(accepts_any_key=True) as bucket:
        keys = set()
        bucket.answer = lambda request: keys.add(request.headers["Authorization"].split("=")[1].split("/")[0]) or bucket.serve(request)
        variables = f"os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY='secret', AWS_ENDPOINT_URL={bucket.endpoint!r})\n"
        yield variables, keys


def test_requests_are_signed_with_the_key_of_the_launch(binary, tmp_path, no_cloud, signing):
    variables, keys = signing
    output_of(binary, tmp_path, "KEY = 'launch'\n" + variables + '''
spark = SparkSession.builder.getOrCreate()
os.environ["AWS_ACCESS_KEY_ID"] = "late"
spark.range(1).write.csv("s3a://lake/rows")
''')
    assert keys == {"launch"}


def test_a_job_has_its_own_launch_on_a_shared_engine(binary, no_cloud, start, tmp_path, signing):
    variables, keys = signing
    jobs = Jobs(binary, start(cwd=tmp_path).remote, tmp_path)
    program = PRELUDE + "KEY = sys.argv[1]\n" + variables + '''
if KEY == "moved":
    write("project/file", "")
    os.chdir("project")
    os.environ.update(TZ="Asia/Tokyo", PYSPARK_SUBMIT_ARGS="--conf spark.t.a=moved pyspark-shell")
spark = SparkSession.builder.getOrCreate()
spark.sql("RESET")
spark.range(1).write.csv(f"s3a://lake/{KEY}")
spark.range(1).write.saveAsTable(KEY)
spark.range(1).createGlobalTempView("own")
spark.range(2 if KEY == "moved" else 3).write.format("delta").option("path", os.path.abspath("output")).saveAsTable(f"at_{KEY}")
joined = spark.readStream.format("delta").load("output").join(spark.read.format("delta").load("output"), "id")
joined.writeStream.format("delta").trigger(availableNow=True).start("copy", checkpointLocation="point").awaitTermination()
print("seen", os.path.isdir("copy/_delta_log"), spark.table("at_moved").count(), spark.sql(HOUR).first()[0], spark.conf.get("spark.t.a", None),
      spark.table(KEY).count(), in_worker(spark, os.getcwd) == os.getcwd())
'''
    for name, options, expected in [("moved", [], "True 2 1970-01-01 09:00:00 moved"),
                                    ("plain", ["--driver-java-options", "-Duser.timezone=GMT+2"], "True 2 1970-01-01 02:00:00 None")]:
        jobs.submit(name, "job.py", program, *options, arguments=[name])
        jobs.wait(name, state="done")
        assert f"seen {expected} 1 True" in jobs.log(name) and keys == {name}
        keys.clear()
    # A rewind runs in the node's directory, which has the tables of the other job.
    assert str(tmp_path / "project/copy") in jobs.ok("jobs", "rewind", "moved", "--full-refresh")


def test_the_handler_of_sigterm_stops_the_session_of_a_waiting_query(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
import signal
spark = SparkSession.builder.getOrCreate()
write("lines/one", "a")
signal.signal(signal.SIGTERM, lambda *_: spark.stop())
query = spark.readStream.text("lines").writeStream.format("noop").start()
threading.Thread(target=lambda: query.processAllAvailable() or os.kill(os.getppid(), signal.SIGTERM)).start()
print(query.awaitTermination(), query.isActive)
''')
    assert done.stdout == "None False\n"


@since(4, 0)
def test_actions_run_after_the_main_thread_has_ended(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
import atexit
spark = SparkSession.builder.getOrCreate()
atexit.register(lambda: print(spark.range(2).count()))
threading.Thread(target=lambda: threading.main_thread().join() or print(spark.range(1).count())).start()
''')
    assert done.stdout == "1\n2\n", done.stderr


def test_a_process_keeps_its_engine_if_its_environment_is_cleared_or_restored(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
from unittest.mock import patch
with patch.dict(os.environ, clear=not sys.argv[1:]):
    spark = SparkSession.builder.getOrCreate()
    spark.range(len(sys.argv)).select(F.col("id")).createGlobalTempView("own")
print(spark.newSession().table("global_temp.own").count())
if not sys.argv[1:]:
    subprocess.run([sys.executable, "program.py", "child"], check=True)
''')
    assert done.stdout == "1\n2\n"


def test_a_child_with_its_own_python_path_has_its_own_engine(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
spark = SparkSession.builder.getOrCreate()
spark.range(len(sys.argv)).write.mode("overwrite").parquet("out")
if not sys.argv[1:]:
    os.mkdir("other")
    subprocess.run([sys.executable, "../program.py", "child"], cwd="other", env={**os.environ, "PYTHONPATH": "src"}, check=True)
    print(spark.read.parquet("out").count(), os.listdir("other"))
''')
    assert done.stdout == "1 ['out']\n"


def test_the_engine_is_reached_without_the_proxy_of_the_environment(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
import socket
proxy = socket.create_server(("127.0.0.1", 0))
threading.Thread(target=lambda: proxy.accept() and os._exit(1), daemon=True).start()
os.environ.update(https_proxy=f"http://127.0.0.1:{proxy.getsockname()[1]}", no_proxy="")
print(SparkSession.builder.getOrCreate().range(2).count())
''')
    assert done.stdout == "2\n"


def test_a_session_begins_and_ends_with_its_own_context(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
from pyspark import SparkConf, SparkContext
first = SparkSession.builder.config("spark.t.a", "builder").getOrCreate()
SparkContext.getOrCreate(SparkConf().set("spark.t.a", "ignored"))
print(first.conf.get("spark.t.a"))
stopping = threading.Thread(target=first.stop)
stopping.start()
stopping.join()
for session_of in SparkSession, lambda _: SparkSession.builder.getOrCreate():
    with SparkContext() as context:
        context._conf.set("spark.t.a", "context")
        spark = session_of(context)
        print(spark.conf.get("spark.t.a"), first.sparkContext._jsc)
        first.sparkContext.stop()
        print(spark.range(1).count())
''')
    assert done.stdout == "builder\n" + "context None\n1\n" * 2


def test_star_imports_give_the_classes_that_the_program_gets(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
from pyspark import *
from pyspark.sql import *
from pyspark.sql.functions import *
from pyspark.sql.utils import *
frame = SparkSession(SparkContext()).range(1)
print(isinstance(frame, DataFrame), isinstance(col("id"), Column), isinstance(frame.rdd, RDD))
''')
    assert done.stdout == "True True True\n"


def test_a_local_catalog_takes_the_place_of_one_that_is_refused(binary, tmp_path):
    done = output_of(binary, tmp_path, '''
os.chdir("..")
builder = SparkSession.builder
for name, properties in {"hive": {"type": "hive", "uri": "thrift://localhost:1"}, "other": {"type": "hive"},
                         "nessie": {"catalog-impl": "org.apache.iceberg.nessie.NessieCatalog", "warehouse": "hdfs://localhost:1/w"}}.items():
    builder.config(f"spark.sql.catalog.{name}", "org.apache.iceberg.spark.SparkCatalog")
    builder.config(map={f"spark.sql.catalog.{name}.{key}": value for key, value in properties.items()})
spark = builder.getOrCreate()
for rows, name in enumerate(["hive", "nessie", "other"], 1):
    try:
        spark.sql(f"CREATE NAMESPACE {name}.db")
        spark.range(rows).writeTo(f"{name}.db.t").using("iceberg").create()
        print(spark.table(f"{name}.db.t").count())
    except Exception as error:
        print("`andiron run --local-catalog other`" in str(error) or error)
''', "--local-catalog", "hive", "--local-catalog", "nessie=lake")
    assert done.stdout == "1\n2\nTrue\n" and (tmp_path / "lake/db/t/metadata").is_dir()


@pytest.mark.skipif(pyspark.__version__ >= "4", reason="its pool has another form")
def test_a_session_can_be_collected_on_a_thread_of_the_release_pool(binary, tmp_path):
    (tmp_path / "job.py").write_text("""import faulthandler, gc
from pyspark.sql import SparkSession
from pyspark.sql.connect.client.reattach import ExecutePlanResponseReattachableIterator as Responses
faulthandler.dump_traceback_later(120, exit=True)
gc.disable()
spark = SparkSession.builder.getOrCreate()
spark.catalog.tableExists("t")
spark.stop()
spark = SparkSession.builder.getOrCreate()
spark.range(1).collect()
Responses._release_thread_pool.apply(gc.collect)
print(spark.range(2).count())
""")
    done = run(binary, tmp_path, "--fresh", "job.py")
    assert done.stdout == "2\n", done.stderr
