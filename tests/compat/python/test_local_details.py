"""Names, arguments and lifetimes in which a local Spark differs from Spark Connect. The expected values come from Spark 3.5 and 4.3."""
import pytest
from pyspark_programs import VERSION, run

pytestmark = pytest.mark.spark

PRELUDE = '''
import datetime, os, pathlib, queue, subprocess, sys
from pyspark import SparkFiles
from pyspark.sql import SparkSession, functions as F

def error_of(action):
    try:
        action()
    except Exception as error:
        return f"{type(error).__name__}: {error}"

def in_worker(spark, function):
    return spark.range(1).select(F.udf(lambda _: function())("id")).first()[0]
'''

ROW = "SELECT 1 AS a, named_struct('id', 1L, 'n', named_struct('m', 2)) AS s, map('k', 1) AS m, '7' AS t"
# A DataFrame over that row, and its last columns. Where Spark 4 has other names, they follow.
NAMES = [
    ("d.select(col('s.id').cast('int'), d['s.id'].cast('int'), col('m.k').cast('string'))", "CAST(s.id AS INT)|id|CAST(m[k] AS STRING)"),
    ("d.select(col('a').cast('string').cast('int'), col('s.id').cast('int').cast('string').cast('int'))", "a|CAST(s.id AS INT)"),
    ("d.alias('v').select(col('v.a').cast('string'), col('v.s.id').cast('string'))", "a|CAST(s.id AS STRING)"),
    ("d.selectExpr('int(s.id)', 'CAST(CAST(a AS STRING) AS INT)', 'CAST(int(a) AS STRING)')", "s.id|a|CAST(a AS STRING)"),
    ("spark.sql('SELECT CAST(CAST(a AS STRING) AS INT) FROM {d}', d=d)", "CAST(CAST(a AS STRING) AS INT)"),
    ("spark.sql('SELECT s AS z, CAST(z.id AS INT), a AS y, CAST(y AS STRING) FROM {d}', d=d)", "z|id|y|y"),
    ("d.select(col('s.id') + 1, d['s.id'] + 1, col('m.k') + 1, F.abs(col('a').alias('a b')))",
     "(s.id + 1)|(s.id AS id + 1)|(m[k] + 1)|abs(a AS `a b`)"),
    ("d.groupBy().sum('s.id', 'a', 's.n.m', 'm.k')", "sum(s.id AS id)|sum(a)|sum(s.n.m AS m)|sum(m[k] AS k)"),
    ("d.agg({'s.id': 'max', 'A': 'min'})", "min(A)|max(s.id AS id)"),
    ("d.groupBy('a').pivot('t').sum('s.id', 'a')", "a|7_sum(s.id AS id)|7_sum(a)"),
    ("d.agg(F.sum('s.id'), F.sum(d.s.id))", "sum(s.id)|sum(s[id])", "sum(s.id)|sum(s.id)"),
    ("d.groupBy(col('a').cast('string'), d.a.cast('double')).count()", "CAST(a AS STRING)|CAST(a AS DOUBLE)|count", "a|CAST(a AS DOUBLE)|count"),
    ("d.rollup(d.s.id, col('s')['n']['m'], 'm.k').count()", "s[id]|s[n][m]|k|count", "s.id|s.n.m|k|count"),
    ("d.groupBy(d.s.id + 2).pivot('t').count()", "(s[id] + 2)|7", "(s.id + 2)|7"),
    ("d.groupBy(F.window(F.timestamp_seconds(d.s.id), '1 hour')).count()", "window|count"),
]


def lines_of(binary, folder, program, *options):
    (folder / "program.py").write_text(PRELUDE + program)
    done = run(binary, folder, "--fresh", *options, "program.py", seconds=300)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def test_columns_and_arguments_are_those_of_a_local_spark(binary, tmp_path):
    *names, renamed, chained, swapped, options, join, user = lines_of(binary, tmp_path, f'''
os.environ.pop("USER", None)
spark, col = SparkSession.builder.getOrCreate(), F.col
d = spark.sql({ROW!r})
for frame in {[frame for frame, *_ in NAMES]!r}:
    rows = eval(frame)
    assert rows.collect()
    print("|".join(rows.columns))

e = spark.sql("SELECT 1 a, 2 b, CAST(NULL AS INT) c")
print(e.withColumnsRenamed(dict(c="z", a="y")).columns)
print(e.withColumnsRenamed(dict(c="q", q="z")).columns)
print(str(error_of(lambda: e.withColumnsRenamed(dict(a="b", b="a")).columns))[:42])
print(e.select(F.to_csv(F.struct("a", "c"), dict(nullValue=None))).first()[0])
print(error_of(lambda: e.join(e, []))[:35])
print(spark.sql("SELECT current_user()").first()[0] == spark.sparkContext.sparkUser())
''')
    is_4 = VERSION >= (4, 0)
    assert names == [expected[-1 if is_4 else 0] for _, *expected in NAMES]
    assert (renamed, chained) == ("['y', 'b', 'z']", "['a', 'b', 'z']" if is_4 else "['a', 'b', 'q']")
    assert swapped == ("None" if is_4 else "AnalysisException: [COLUMN_ALREADY_EXISTS]")
    assert (options, join, user) == ("1,", "IndexError: list index out of range", "True")


def test_a_context_gives_its_settings_and_files_to_its_own_sessions(binary, tmp_path):
    assert lines_of(binary, tmp_path, '''
spark = SparkSession.builder.config("spark.t.a", "builder").getOrCreate()
context = spark.sparkContext
context._conf.setAll([("spark.t.a", "context"), ("spark.t.b", "early")])
spark.range(1).count()
context._conf.set("spark.t.c", "late")
context.environment["FIRST"] = "1"
other = spark.newSession()
context.environment["SECOND"] = "2"
for session in spark, other:
    print(*(session.conf.get(f"spark.t.{name}", None) for name in "abc"))
print(in_worker(other, lambda: os.environ["FIRST"] + os.environ["SECOND"]))

box = [1]
function = F.udf(lambda: box[0], "int")
before = spark.range(1).select(function())
box[0] = 2
print(before.first()[0], spark.range(1).select(function.asNondeterministic()()).first()[0])

pathlib.Path("added.txt").write_text("")
context.addFile("added.txt")
spark.stop()
SparkSession.builder.getOrCreate()
print(os.listdir(SparkFiles.getRootDirectory()))
''', "--files", "program.py") == ["builder early None", "builder early late", "12", "1 2", "['program.py']"]


def test_a_listener_gets_metrics_with_their_types(binary, tmp_path):
    assert lines_of(binary, tmp_path, '''
from pyspark.sql.streaming import StreamingQueryListener
spark = SparkSession.builder.getOrCreate()
reports = queue.Queue()

class Monitor(StreamingQueryListener):
    def onQueryStarted(self, event):
        pass

    def onQueryProgress(self, event):
        reports.put(event.progress)

    def onQueryTerminated(self, event):
        pass

spark.streams.addListener(Monitor())
values = ["DATE'2024-01-02'", "timestamp_seconds(5.25)", "12345678901234567890.50", "named_struct('z', TIMESTAMP_NTZ'2024-01-02 03:04:05')"]
metrics = [F.max(F.expr(value)).alias(name) for name, value in zip("dtns", values)]
rows = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 1).load()
rows.observe("m", *metrics).writeStream.format("noop").trigger(once=True).start().awaitTermination()
progress = reports.get()
d, t, n, s = progress.observedMetrics["m"]
print(repr(d), t.timestamp(), repr(n), repr(s), "andironObserved" in progress.json, sep="\\n")
''') == ["datetime.date(2024, 1, 2)", "5.25", "Decimal('12345678901234567890.50')", "Row(z=datetime.datetime(2024, 1, 2, 3, 4, 5))", "False"]


def test_only_the_named_modules_are_on_the_path(binary, tmp_path):
    for name in "old/first.py", "old/second.py", "old/neighbour.py", "new/second.py":
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"NAME = {name!r}")
    assert lines_of(binary, tmp_path, '''
import first, second
print(first.NAME, second.NAME, error_of(lambda: __import__("neighbour")))
''', "--py-files", "old/first.py,new/second.py") == ["old/first.py new/second.py ModuleNotFoundError: No module named 'neighbour'"]


def test_a_child_that_has_lost_the_path_cannot_use_the_engine_of_its_parent(binary, tmp_path):
    (tmp_path / "child.py").write_text('''
from pyspark.sql import SparkSession
try:
    SparkSession.builder.getOrCreate().range(5).write.mode("overwrite").parquet("out")
except Exception as error:
    print("Append to the variable" in str(error), flush=True)
''')
    assert lines_of(binary, tmp_path, '''
spark = SparkSession.builder.getOrCreate()
spark.range(1).write.parquet("out")
subprocess.run(f"mkdir other && cd other && PYTHONPATH=src '{sys.executable}' ../child.py", shell=True, check=True)
print(spark.read.parquet("out").count())
''') == ["True", "1"]
