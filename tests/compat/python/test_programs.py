"""`andiron run` starts programs as tutorials write them for a local Spark, unchanged."""
import os
import subprocess
import sys

import pyspark
import pytest
from pyspark_programs import run
from samples import sample

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("kafka_port")]

# name: (program, what it prints)
PROGRAMS = {
    "findspark": ('''
import findspark
findspark.init()
from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local[*]").appName("First steps").getOrCreate()
spark.sparkContext.setLogLevel("ERROR")
df = spark.createDataFrame([("Alice", 34), ("Bob", 45)], ["name", "age"])
df.filter(df.age > 40).show()
spark.stop()
''', '''
+----+---+
|name|age|
+----+---+
| Bob| 45|
+----+---+

'''),
    "random_keys": ('''
from pyspark.sql import SparkSession, functions as F

spark = SparkSession.builder.getOrCreate()
rows, key = spark.range(0, 300, 1, 3), F.expr("uuid()")
rows.withColumn("r", key).createOrReplaceTempView("keyed")

def is_stable(frame):
    return sorted(frame.select("id", "r").collect()) == sorted(frame.withColumn("x", F.lit(1)).select("id", "r").collect())

def large(frame):
    for _ in range(60):
        frame = frame.where("id >= 0")
    return frame

columns = [key, F.rand(), F.randn(), F.shuffle(F.sequence(F.lit(1), F.lit(9))), F.when(F.col("id") > 0, F.concat(key, F.lit("!")))]
print([is_stable(rows.withColumn("r", column)) for column in columns])
both = rows.withColumn("r", F.col("id"))
print([is_stable(frame) for frame in [
    rows.selectExpr("id", "UUID () AS r"), spark.sql("SELECT id, uuid() AS r FROM range(9)"), spark.table("keyed"), both.sample(0.5),
    both.where("rand() < 0.5"), both.orderBy(F.rand()).limit(5), large(rows).withColumn("r", key),
    rows.groupBy((F.rand() * 9).cast("int").alias("r")).agg(F.sum("id").alias("id"))]])
keys = rows.select(key.alias("a"), key.alias("b")).withColumn("c", key).collect() + rows.select(key).collect()
print(len({value for row in keys for value in row}), rows.select(key).where("id < 2").count())

stream = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 5).load().selectExpr("value AS id")
stream.writeStream.foreachBatch(lambda batch, _: print(is_stable(batch.withColumn("r", key)))).trigger(once=True).start().awaitTermination()
''', '''
[True, True, True, True, True]
[True, True, True, True, True, True, True, True]
1200 2
True
'''),
    "spark_conf": ('''
from pyspark import SparkConf, SparkContext
from pyspark.sql import SparkSession

conf = SparkConf().setAppName("Sales").setMaster("local[2]").set("spark.executor.memory", "1g")
sc = SparkContext(conf=conf)
spark = SparkSession(sc)
print(sc.appName, sc.master, sc.defaultParallelism, sc.getConf().get("spark.executor.memory"), spark.sparkContext is sc)
print(sc.uiWebUrl, sc.applicationId.startswith("local-"), sc.version == spark.version)
print(spark.range(3).count())
sc.stop()
''', '''
Sales local[2] 2 1g True
None True True
3
'''),
    "parallelize": ('''
from pyspark import SparkContext
from pyspark.sql import Row, SparkSession

sc = SparkContext.getOrCreate()
spark = SparkSession.builder.getOrCreate()
rdd = sc.parallelize([("a", 1), ("b", 2), ("c", 3)])
print(rdd.collect(), rdd.count(), rdd.first())
rdd.toDF(["letter", "number"]).show()
print(spark.createDataFrame(sc.parallelize([Row(x=1, y="z")])).collect())
print(spark.read.json(sc.parallelize(['{"id": 1}', '{"id": 2}'])).count())
''', '''
[('a', 1), ('b', 2), ('c', 3)] 3 ('a', 1)
+------+------+
|letter|number|
+------+------+
|     a|     1|
|     b|     2|
|     c|     3|
+------+------+

[Row(x=1, y='z')]
2
'''),
    "hive_support": ('''
from pyspark.sql import SparkSession

spark = (SparkSession.builder
         .appName("Python Spark SQL Hive integration example")
         .config("spark.sql.warehouse.dir", "spark-warehouse")
         .config("spark.sql.shuffle.partitions", 4)
         .enableHiveSupport()
         .getOrCreate())
spark.createDataFrame([(1, "one"), (2, "two")], "key INT, value STRING").createOrReplaceTempView("records")
spark.sql("SELECT value FROM records WHERE key = 2").show()
print(spark.conf.get("spark.sql.shuffle.partitions"))
''', '''
+-----+
|value|
+-----+
|  two|
+-----+

4
'''),
    "kafka_packages": ('''
from pyspark.sql import SparkSession
from pyspark.sql.functions import col, from_json
from pyspark.sql.types import DoubleType, StringType, StructField, StructType

spark = SparkSession.builder \\
    .appName("KafkaOrders") \\
    .master("local[*]") \\
    .config("spark.jars.packages", "org.apache.spark:spark-sql-kafka-0-10_2.12:3.5.1") \\
    .config("spark.sql.extensions", "io.delta.sql.DeltaSparkSessionExtension") \\
    .getOrCreate()
spark.sparkContext.setLogLevel("WARN")
kafka = {"kafka.bootstrap.servers": "localhost:9092"}
spark.createDataFrame([('{"id": "A1", "amount": 9.5}',)], ["value"]) \\
    .write.format("kafka").options(**kafka).option("topic", TOPIC).save()
schema = StructType([StructField("id", StringType()), StructField("amount", DoubleType())])
orders = spark.readStream.format("kafka").options(**kafka).option("subscribe", TOPIC) \\
    .option("startingOffsets", "earliest").load() \\
    .select(from_json(col("value").cast("string"), schema).alias("order")).select("order.*")
query = orders.writeStream.format("memory").queryName("orders").trigger(availableNow=True).start()
query.awaitTermination()
spark.table("orders").show()
''', '''
+---+------+
| id|amount|
+---+------+
| A1|   9.5|
+---+------+

'''),
    "foreach_batch": ('''
import threading
from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local").getOrCreate()
kafka = {"kafka.bootstrap.servers": "localhost:9092"}
names = spark.createDataFrame([(1, "one"), (2, "two")], "id INT, name STRING")
names.selectExpr("CAST(id AS STRING) AS value").write.format("kafka").options(**kafka).option("topic", TOPIC).save()
seen, lock = [], threading.Lock()

def process(df, epoch_id):
    if df.rdd.isEmpty():
        return
    with lock:
        seen.extend(row.name for row in df.join(names, "id").orderBy("id").collect())
    print("batch", epoch_id, spark.range(2).count())

query = spark.readStream.format("kafka").options(**kafka).option("subscribe", TOPIC).option("startingOffsets", "earliest").load() \\
    .selectExpr("CAST(CAST(value AS STRING) AS INT) AS id").writeStream.foreachBatch(process).trigger(availableNow=True).start()
query.awaitTermination()
print(seen)
''', '''
batch 0 2
['one', 'two']
'''),
    "listener": ('''
import queue
from pyspark.sql import SparkSession, functions as F
from pyspark.sql.streaming import StreamingQueryListener

spark = SparkSession.builder.master("local").getOrCreate()
kafka = {"kafka.bootstrap.servers": "localhost:9092"}
spark.range(3).selectExpr("CAST(id AS STRING) AS value").write.format("kafka").options(**kafka).option("topic", TOPIC).save()
metrics = queue.Queue()

class Monitor(StreamingQueryListener):
    def onQueryStarted(self, event):
        pass

    def onQueryProgress(self, event):
        metrics.put(event.progress.observedMetrics["input"])

    def onQueryTerminated(self, event):
        metrics.put("terminated")

monitor = Monitor()
spark.streams.addListener(monitor)
spark.readStream.format("kafka").options(**kafka).option("subscribe", TOPIC).option("startingOffsets", "earliest").load() \\
    .observe("input", F.count("*").alias("rows")).writeStream.format("noop").trigger(availableNow=True).start().awaitTermination()
print(*iter(metrics.get, "terminated"))
spark.streams.removeListener(monitor)
''', '''
Row(rows=3)
'''),
    "union_all": ('''
from functools import reduce
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.functions import broadcast, col, udf

spark = SparkSession.builder.master("local[1]").getOrCreate()
frames = [spark.range(n).toDF("n") for n in (1, 2, 3)]
df = reduce(DataFrame.unionAll, frames)
print(isinstance(df, DataFrame), isinstance(spark, SparkSession), df.count(), df.repartition(4).rdd.getNumPartitions())
countries = spark.sparkContext.broadcast({"NO": "Norway"})
print(countries.value["NO"], df.rdd.take(1))
''', '''
True True 6 4
Norway [Row(n=0)]
'''),
    "sql_context": ('''
from pyspark import SparkContext
from pyspark.sql import SQLContext

sc = SparkContext("local", "Old tutorial")
sqlContext = SQLContext(sc)
df = sqlContext.createDataFrame([("x", 1)], ["k", "v"])
df.createOrReplaceTempView("t")
sqlContext.sql("SELECT v + 1 AS w FROM t").show()
''', '''
+---+
|  w|
+---+
|  2|
+---+

'''),
    "log4j_and_files": ('''
import os
from pyspark import SparkFiles
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
log4j = spark.sparkContext._jvm.org.apache.log4j
log4j.LogManager.getLogger("job").info("not shown")
spark.sparkContext._jsc.hadoopConfiguration().set("fs.s3a.endpoint", "http://localhost:9000")
with open("people.csv", "w") as f:
    f.write("name,age\\nAnn,30\\n")
with open("helpers.py", "w") as f:
    f.write("def double(n): return 2 * n\\n")
spark.sparkContext.addFile("people.csv")
spark.sparkContext.addPyFile("helpers.py")
os.remove("helpers.py")
import helpers
print(spark.read.csv(SparkFiles.get("people.csv"), header=True).collect(), helpers.double(2))
''', '''
[Row(name='Ann', age='30')] 4
'''),
    "arguments_that_change_later": ('''
import pathlib
from pyspark.sql import SparkSession, functions as F

spark = SparkSession.builder.master("local[1]").getOrCreate()
one, frames = spark.range(1), []
shared = F.udf(lambda n: n + step, "long")
for step in (1, 2):
    rows = F.udtf(type("Rows", (), {"eval": lambda _: [(step,)]}), returnType="n int", useArrow=False)
    frames += [one.select(F.udf(lambda n: n + step, "long")("id"), shared("id")), rows(),
               one.mapInPandas(lambda parts: (part + step for part in parts), "id long"),
               one.groupBy("id").applyInPandas(lambda group: group + step, "id long")]
print([tuple(frame.first()) for frame in frames])

pathlib.Path("pairs.csv").write_text("a,b\\n1,x\\n1,y\\n")
reader, keys, names = spark.read.option("header", True), ["a"], {"a": "first"}
pairs = reader.csv("pairs.csv")
frames = [pairs.dropDuplicates(keys), pairs.join(pairs, keys), pairs.withColumnsRenamed(names), pairs.dropna(subset=keys)]
reader.option("header", False), keys.append("b"), names.update(b="second")
print([(frame.columns, frame.count()) for frame in frames])
''', '''
[(1, 1), (1,), (1,), (1,), (2, 1), (2,), (2,), (2,)]
[(['a', 'b'], 1), (['a', 'b', 'b'], 4), (['first', 'b'], 2), (['a', 'b'], 2)]
'''),
    "classes_and_results": ('''
import datetime, json, os
os.environ["PYARROW_IGNORE_TIMEZONE"] = "1"
import pyspark.testing
from pyspark import RDD
from pyspark.sql import *
from pyspark.sql import functions as F
from pyspark.sql.streaming import DataStreamReader, DataStreamWriter, StreamingQuery, StreamingQueryManager

spark = SparkSession.builder.master("local[1]").getOrCreate()
df = spark.createDataFrame([(1, [5, 6], None), (0, [7], datetime.date(2024, 1, 2))], "n int, items array<int>, day date")
stream = spark.readStream.format("rate").load()
query = stream.writeStream.format("noop").start()
objects = {Catalog: spark.catalog, Column: df.n, DataFrameNaFunctions: df.na, DataFrameStatFunctions: df.stat, GroupedData: df.groupBy(),
           DataFrameReader: spark.read, DataFrameWriter: df.write, DataFrameWriterV2: df.writeTo("t"), UDFRegistration: spark.udf,
           WindowSpec: Window.orderBy("n"), DataStreamReader: spark.readStream, DataStreamWriter: stream.writeStream, StreamingQuery: query,
           StreamingQueryManager: spark.streams, RDD: df.toJSON()}
query.stop()
print([kind for kind, found in objects.items() if not isinstance(found, kind)])
print(json.dumps([df.count(), Catalog(spark).tableExists("t"), spark.catalog.dropTempView("t"), spark.catalog.databaseExists("default")]))
print(*(type(value).__name__ for value in [df.cov("n", "n"), df.corr("n", "n"), *df.approxQuantile("n", [0.5], 0)]))
window = Window.partitionBy("n").orderBy("n").rowsBetween(Window.unboundedPreceding, 0)
print(*df.where("n = 0").select(df["items"][df.n], F.row_number().over(window)).first())
lines: RDD[str] = df.toJSON()
print(lines.collect(), lines.first(), df.toJSON(False).take(1), spark.read.json(lines).columns)
spark.conf.set("spark.sql.pyspark.toJSON.returnDataFrame", True)
print(df.toJSON().columns)
try:
    lines.write
except NotImplementedError as error:
    print("RDD.write is not available" in str(error))
''', '''
[]
[2, false, false, true]
float float float
7 1
['{"n":1,"items":[5,6]}', '{"n":0,"items":[7],"day":"2024-01-02"}'] {"n":1,"items":[5,6]} [b'{"n":1,"items":[5,6]}'] ['day', 'items', 'n']
['value']
True
'''),
    "early_binding": ('''
from pyspark.errors import AnalysisException
from pyspark.sql import SparkSession, functions as F

spark = SparkSession.builder.master("local[1]").getOrCreate()

def view(rows, name="v"):
    spark.range(rows).withColumn("k", F.col("id") % 2).createOrReplaceTempView(name)

view(1)
spark.sql("CREATE TEMP VIEW over AS SELECT * FROM v")
spark.range(1).createOrReplaceGlobalTempView("g")
frames = [spark.sql("SELECT id FROM v"), spark.table("v"), spark.read.table("over"), spark.table("global_temp.g"),
          spark.sql("SELECT (SELECT count(*) FROM v) n FROM v").where("n = 1")]
view(5)
spark.range(5).createOrReplaceGlobalTempView("g")
print([frame.count() for frame in frames], spark.table("over").count())

# Columns that a query has dropped, and aggregates that it does not select.
ids, groups = spark.sql("SELECT id FROM v"), spark.sql("SELECT k FROM v GROUP BY k")
pivoted = spark.table("v").groupBy().pivot("k").count()
spark.catalog.dropTempView("v")
print(ids.where("k = 1").count(), [row.k for row in groups.orderBy(F.count("*")).collect()], pivoted.collect())
print(ids.alias("a").join(ids.alias("b"), F.col("a.id") == F.col("b.id") + 1).count(), ids.join(frames[1], ids.id == frames[1].id).count())

spark.range(2).write.json("rows")
listed = spark.read.json("rows")
spark.range(3).withColumn("more", F.lit(1)).write.mode("append").json("rows")
print(listed.count(), listed.columns, spark.read.json("rows").count(), listed.select(F.input_file_name()).first()[0].endswith(".json"))

for database, rows in [("one", 1), ("two", 2)]:
    spark.sql(f"CREATE DATABASE {database}")
    spark.range(rows).write.format("parquet").saveAsTable(f"{database}.t")
spark.sql("USE one")
table = spark.table("t")
spark.sql("USE two")
print(table.count(), spark.table("t").count())

def fails(make):
    try:
        make()
    except AnalysisException as error:
        return str(error).lstrip().partition("]")[0][1:]

for make in [lambda: spark.read.parquet("none"), lambda: spark.table("none"), lambda: spark.sql("SELECT * FROM none"), lambda: table.select("none"),
             lambda: table.groupBy("none").count(), lambda: table.union(listed.withColumn("x", F.lit(1))), lambda: table[F.col("none") > 1],
             lambda: table.transform(lambda frame: frame.where("none")), lambda: spark.readStream.text("none"), lambda: table.drop("none")]:
    print(fails(make))
''', '''
[1, 1, 1, 1, 1] 5
2 [1, 0] [Row(0=3, 1=2)]
4 1
2 ['id'] 5 True
1 2
PATH_NOT_FOUND
TABLE_OR_VIEW_NOT_FOUND
TABLE_OR_VIEW_NOT_FOUND
UNRESOLVED_COLUMN.WITH_SUGGESTION
UNRESOLVED_COLUMN.WITH_SUGGESTION
NUM_COLUMNS_MISMATCH
UNRESOLVED_COLUMN.WITH_SUGGESTION
UNRESOLVED_COLUMN.WITH_SUGGESTION
PATH_NOT_FOUND
None
'''),
    "console": ('''
from pyspark.sql import SparkSession

SparkSession.builder.getOrCreate().range(3).write.format("console").option("numRows", 3).save()
''', '''
+---+
| id|
+---+
|  0|
|  1|
|  2|
+---+

'''),
    "main_guard": ('''
import argparse
from pyspark.sql import SparkSession

def main(spark: SparkSession, rows: int) -> None:
    print(spark.range(rows).count(), spark.sparkContext.appName)

if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--rows", type=int, default=5)
    args = parser.parse_args()
    spark = SparkSession.builder.getOrCreate()
    main(spark, args.rows)
    spark.stop()
    spark = SparkSession.builder.appName("again").getOrCreate()
    main(spark, 1)
''', '''
5 main_guard.py
1 again
'''),
}


# Without `--full`, PySpark 3.5 runs the programs that depend most on its version.
QUICK_3_5 = ["random_keys", "spark_conf", "foreach_batch", "listener", "classes_and_results", "early_binding"]


@pytest.mark.parametrize("name", sample(PROGRAMS, QUICK_3_5) if pyspark.__version__ < "4" else PROGRAMS)
def test_a_program_prints_what_it_prints_with_a_local_spark(binary, tmp_path, name):
    program, expected = PROGRAMS[name]
    script = tmp_path / f"{name}.py"
    script.write_text(program.replace("TOPIC", repr(f"{name}-{os.getpid()}")))
    done = run(binary, tmp_path, script.name)
    assert (done.returncode, done.stdout, done.stderr) == (0, expected.lstrip("\n"), "")


ANALYZED_ONCE = '''
from pyspark.errors import AnalysisException
from pyspark.sql import SparkSession, functions as F
from pyspark.sql.connect.client import SparkConnectClient

spark = SparkSession.builder.getOrCreate()

def error_of(step):
    try:
        step()
    except AnalysisException as error:
        return error.getErrorClass()

sizes = []
analyze = SparkConnectClient._analyze
SparkConnectClient._analyze = lambda self, method, **given: sizes.append(given["plan"].ByteSize()) or analyze(self, method, **given)
chain = spark.range(1)
for _ in range(200):
    chain = chain.withColumn("id", chain["id"] + 1)
SparkConnectClient._analyze = analyze
print(sizes[-1] < 2 * sizes[1], chain.first().id, error_of(lambda: chain.select("missing")))

orders = spark.range(3)
ids = orders.select("id")
print(error_of(lambda: ids.withColumnRenamed("id", "key").join(orders, ids.id == orders.id)))
of_released_frame = orders.where("id > 1").id
print(orders.limit(3).where(of_released_frame > 0).count())

orders.withColumn("price", F.lit(1)).write.saveAsTable("replaced")
earlier = spark.table("replaced")
orders.write.mode("overwrite").saveAsTable("replaced")
print(earlier.columns, error_of(earlier.collect))
'''


def test_each_step_is_analyzed_once_and_keeps_its_columns(binary, tmp_path):
    (tmp_path / "steps.py").write_text(ANALYZED_ONCE)
    done = run(binary, tmp_path, "--fresh", "steps.py")
    assert done.stdout.splitlines() == [
        "True 200 UNRESOLVED_COLUMN.WITH_SUGGESTION",
        "MISSING_ATTRIBUTES.RESOLVED_ATTRIBUTE_APPEAR_IN_OPERATION",
        "2",
        "['id', 'price'] INCOMPATIBLE_TABLE_CHANGE_AFTER_ANALYSIS.COLUMNS_MISMATCH",
    ], done.stderr


LOOK = '''import os, sys
import pyspark
# The Connect client of PySpark 3.5 imports setuptools, which adds this folder.
print(__name__, __file__, sys.argv, [path for path in sys.path if not path.endswith("setuptools/_vendor")], "sitecustomize" in sys.modules, __spec__)
def fail():
    raise KeyError("x")
fail()
'''


def test_a_script_is_run_as_python_runs_it(binary, tmp_path):
    (tmp_path / "look.py").write_text(LOOK)
    words = ["look.py", "--conf", "a b", "--", "-x"]
    plain = subprocess.run([sys.executable, *words], cwd=tmp_path, capture_output=True, text=True)
    done = run(binary, tmp_path, *words)
    assert done.stdout.replace("True None", "") == plain.stdout.replace("True None", "").replace("False None", "")
    assert (done.returncode, done.stderr) == (plain.returncode, plain.stderr)


def test_functions_over_an_rdd_run_at_its_actions(binary, tmp_path):
    (tmp_path / "pairs.py").write_text('''
import uuid
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
rows = spark.range(3).rdd
pairs = rows.filter(lambda row: row.id).map(lambda row: (row.id, "x" * row.id))
print(pairs.collectAsMap(), pairs.toDF().columns, spark.createDataFrame(pairs, ["n", "text"]).count(), rows.flatMap(list).count())
ids = rows.map(lambda _: uuid.uuid4()).cache()
print(rows.map(lambda row: 2 // (2 - row.id)).first(), ids.collect() == ids.collect())
''')
    assert run(binary, tmp_path, "pairs.py").stdout == "{1: 'x', 2: 'xx'} ['_1', '_2'] 2 3\n1 True\n"


def test_an_rdd_beyond_rows_is_refused_with_the_dataframe_way(binary, tmp_path):
    (tmp_path / "words.py").write_text('''
from pyspark.sql import SparkSession
sc = SparkSession.builder.getOrCreate().sparkContext
for attempt in (lambda: sc.parallelize([1]).reduce(max), lambda: sc.textFile("x"), lambda: sc._jvm.java.lang.System.gc()):
    try:
        attempt()
    except NotImplementedError as error:
        print(error)
''')
    lines = run(binary, tmp_path, "words.py").stdout.splitlines()
    assert [("df.agg" in lines[0]), ("spark.read.text(path)" in lines[1]), ("no JVM" in lines[2])] == [True] * 3, lines


def test_the_server_keeps_a_frame_until_the_program_drops_it(binary, tmp_path):
    (tmp_path / "drop.py").write_text('''
import gc
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
spark.range(1).toDF("old").createTempView("v")
frame = spark.table("v")
plan = frame._plan.to_proto(spark.client)
spark.range(1).toDF("new").createOrReplaceTempView("v")
print(spark.client._analyze(method="schema", plan=plan).schema.names)
del frame
gc.collect()
spark.table("v")
print(spark.client._analyze(method="schema", plan=plan).schema.names)
''')
    assert run(binary, tmp_path, "drop.py").stdout == "['old']\n['new']\n"


@pytest.mark.wide
def test_the_server_forgets_the_frames_that_a_program_has_dropped(binary, tmp_path):
    # More than a session keeps at a time.
    (tmp_path / "loop.py").write_text('''
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
spark.range(1).createTempView("v")
for _ in range(10_001):
    frame = spark.table("v")
spark.range(2).createOrReplaceTempView("v")
print(frame.count())
''')
    assert run(binary, tmp_path, "loop.py", seconds=600).stdout == "1\n"


def test_options_of_spark_submit_go_before_the_script(binary, tmp_path):
    (tmp_path / "modules").mkdir()
    (tmp_path / "modules/extra.py").write_text("ANSWER = 42\n")
    (tmp_path / "job.py").write_text('''
import sys
from extra import ANSWER
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
print(ANSWER, spark.sparkContext.appName, spark.sparkContext.master, spark.conf.get("spark.sql.shuffle.partitions"), sys.argv)
''')
    done = run(binary, tmp_path, "--master", "local[3]", "--name", "nightly", "--packages", "org.apache.spark:spark-sql-kafka-0-10_2.12:3.5.1",
               "--conf", "spark.sql.shuffle.partitions=7", "--deploy-mode", "client", "--driver-memory", "2g", "--jars", "a.jar",
               "--py-files", "modules/extra.py", "job.py", "--name", "mine")
    assert (done.stdout, done.stderr) == ("42 nightly local[3] 7 ['job.py', '--name', 'mine']\n", "")


def test_functions_have_the_environment_of_their_program(binary, tmp_path):
    (tmp_path / "beside.py").write_text("def twice(n):\n    return 2 * n\n")
    (tmp_path / "rate.txt").write_text("0.5")
    (tmp_path / "job.py").write_text('''
import os, pathlib
from beside import twice
from pyspark import SparkFiles
from pyspark.sql import SparkSession, functions as F
os.environ["REGION"] = "north"
spark = SparkSession.builder.getOrCreate()
names = spark.sparkContext.broadcast({1: "one"})
def describe(n):
    print("seen", n)
    return f"{twice(n)} {os.environ['REGION']} {names.value[n]} {pathlib.Path(SparkFiles.get('rate.txt')).read_text()}"
described = spark.range(1, 2).select(F.udf(describe)("id"))
spark.sparkContext.addFile("rate.txt")
print(described.first()[0])
''')
    done = run(binary, tmp_path, "job.py")
    assert (done.stdout, done.stderr) == ("2 north one 0.5\n", "seen 1\n")


def test_an_unknown_option_is_named(binary, tmp_path):
    done = run(binary, tmp_path, "--pakages", "x", "job.py")
    assert done.returncode == 2 and "'--pakages'" in done.stderr and "'--packages'" in done.stderr
