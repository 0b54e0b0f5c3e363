"""Objects that a program changes, uses again, passes to other threads and processes, or stops. The last case ends the session."""
import contextlib
import os
import pathlib
import random
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import numpy
import pandas
from pyspark import InheritableThread, SparkConf, SparkContext, cloudpickle, inheritable_thread_target
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from pyspark.sql import types as T

IS_GENERATED = False
MODULE = '''
from pyspark import *
from pyspark.context import SparkContext

def read(_, sc: SparkContext = None, rows: RDD[int] = None):
    return open(SparkFiles.get("rates.txt")).read()
'''


def in_udf(spark, function):
    return spark.range(1).select(F.udf(function)("id")).first()[0]


def stream(spark, folder):
    os.mkdir(folder)
    pathlib.Path(folder, "one").write_text("a")
    return spark.readStream.text(folder).writeStream


def pandas_and_numpy_are_changed(spark, sc):
    key = "spark.sql.execution.arrow.pyspark.enabled"
    prices, array = pandas.DataFrame({"a": [1], "b": [0.5]}), numpy.array([1])
    frames = [spark.createDataFrame(array)]
    for uses_arrow in True, False:
        spark.conf.set(key, uses_arrow)
        frames.append(spark.createDataFrame(prices))
    spark.conf.unset(key)
    prices.loc[0, "a"] = prices.loc[0, "b"] = array[0] = 9
    return [tuple(frame.first()) for frame in frames]


def arguments_are_changed(spark, sc):
    one, kind, content, tags = spark.range(1), T.StructType().add("id", "long"), bytearray(b"a"), {"a": 1}
    columns = F.struct("id").cast(kind), F.udf(lambda _: {"id": 1, "b": 2}, kind)("id"), F.lit(content).cast("string")
    frames = [one.select(*columns), one.to(kind), spark.createDataFrame([(1,)], kind), one.select(F.col("id").alias("x", metadata=tags))]
    kind.add("b", "long")
    content[0] = tags["a"] = 98
    return [tuple(frame.first()) for frame in frames], frames[-1].schema[0].metadata


def writer_is_used_again(spark, sc):
    writer = spark.range(1).write.format("parquet").mode("append")
    writer.saveAsTable("written_first")
    writer.save("written_next")
    return spark.table("written_first").count(), spark.read.parquet("written_next").count()


def last_function_of_a_writer_refers_to_a_udf(spark, sc):
    count, length = sc.accumulator(0), F.udf(len)
    writer = stream(spark, "for_functions").foreachBatch(lambda *_: count.add(10)).foreach(lambda row: count.add(length.func(row.value)))
    query = writer.trigger(availableNow=True).start()
    query.awaitTermination()
    return count.value, query.name


def accumulator_of_a_failed_udf(spark, sc):
    count = sc.accumulator(0)
    try:
        in_udf(spark, lambda n: count.add(1) or 1 / n)
    except Exception:
        return count.value


def rdds_are_cached_and_released(spark, sc):
    seen = []
    drawn = spark.range(1).select(F.udf(lambda _: str(uuid.uuid4()))("id"))
    for rows in drawn.rdd, drawn.toJSON(), sc.parallelize([1], 1).map(lambda _: uuid.uuid4()):
        first = rows.cache().collect()
        seen.append((rows.take(1) == first, rows.count(), rows.unpersist(True).collect() == first))
    return seen, bool(sc.emptyRDD()), drawn.rdd.context is sc


def hashes_are_those_of_workers(spark, sc):
    return sc.parallelize(["a"], 1).map(hash).first() == int(in_udf(spark, lambda _: hash("a")))


def threads_inherit(spark, sc):
    def note():
        seen.append(sc.getLocalProperty("team"))

    seen = []
    sc.setLocalProperty("team", "c")
    thread = InheritableThread(target=note)
    thread.start(), thread.join()
    with ThreadPoolExecutor(1) as pool:
        list(pool.map(inheritable_thread_target(lambda _: note()), [1]))
    return seen


def module_of_a_udf_reads_a_file(spark, sc):
    pathlib.Path("rates.txt").write_text("7")
    pathlib.Path("rates.py").write_text(MODULE)
    sc.addFile("rates.txt")
    sc.addPyFile("rates.py")
    spark.udf.register("read_rates", __import__("rates").read)
    return spark.sql("SELECT read_rates(1)").first()[0], in_udf(spark, __import__("rates").read)


def session_of_a_batch_outlasts_its_query(spark, sc):
    sessions = []
    spark.conf.set("spark.t.d", "kept")
    query = stream(spark, "for_session").foreachBatch(lambda batch, _: sessions.append(batch.sparkSession)).start()
    query.processAllAvailable()
    query.stop()
    return sessions[0].conf.get("spark.t.d", None)


def stop_waits_for_the_function_of_a_batch(spark, sc):
    has_begun, seen = threading.Event(), []
    query = stream(spark, "for_waiting").foreachBatch(lambda *_: has_begun.set() or time.sleep(2) or seen.append("ended")).start()
    has_begun.wait()
    query.stop()
    return seen


def registered_function_has_the_variables_of_its_registration(spark, sc):
    rates = [1]
    rate = spark.udf.register("rate_of", lambda _: rates[0], "int")
    rates[0] = 2
    return tuple(spark.range(1).select(rate("id"), F.expr("rate_of(id)")).first())


def table_of_a_stream_has_a_path(spark, sc):
    writer = stream(spark, "for_table").trigger(availableNow=True)
    writer.toTable("at_a_path", path=os.path.abspath("of_table"), checkpointLocation="of_table_point").awaitTermination()
    return spark.read.parquet("of_table").count()


def random_column_has_one_seed_of_its_own(spark, sc):
    rows = spark.range(99)
    random.seed(1)
    drawn = F.rand()
    random.seed(1)
    other = F.rand()
    return rows.where(drawn < 0.5).union(rows.where(drawn >= 0.5)).distinct().count(), rows.where(drawn == other).count()


def options_are_set_again(spark, sc):
    one = spark.range(1)
    one.write.option("header", False).options(HEADER=True).csv("with_header")
    one.write.option("compression", "gzip").parquet("compressed")
    names = spark.read.option("header", False).option("Header", True).csv("with_header").columns
    return names, {file.suffixes[-2] for file in pathlib.Path("compressed").glob("*.parquet")}


def pandas_api_keeps_its_files(spark, sc):
    import pyspark.pandas

    if pyspark.__version__.startswith("4.0."):
        pyspark.pandas.set_option("compute.fail_on_ansi_mode", False)
    writer = spark.range(1).write.mode("append")
    writer.parquet("growing")
    frame = pyspark.pandas.read_parquet("growing", index_col="id")
    writer.parquet("growing")
    return len(frame)


def path_in_sql_keeps_its_files(spark, sc):
    seen = []
    for kind in "parquet", "json", "csv", "text":
        writer, path = spark.range(1).selectExpr("'a' AS value").write.format(kind).mode("append"), f"{kind}.`{os.getcwd()}/in_sql_{kind}`"
        writer.save(f"in_sql_{kind}")
        texts = [f"SELECT * FROM {path}", f"SELECT _metadata.file_size > 0 FROM {path}", f"SELECT a.* FROM {path} a, {path} b",
                 f"SELECT id FROM range(9) WHERE id < (SELECT count(*) FROM {path})"]
        frames = [*map(spark.sql, texts), spark.table(path)]
        writer.save(f"in_sql_{kind}")
        seen.append([len(frame.collect()) for frame in [*frames, frames[0].union(spark.table(path)), *map(spark.sql, texts)]])
    return seen


def marker_of_success_is_turned_off(spark, sc):
    def is_marked(folder):
        return os.path.exists(f"{folder}/_SUCCESS")

    key, one = "mapreduce.fileoutputcommitter.marksuccessfuljobs", spark.range(1).withColumn("k", F.lit(1))
    one.write.json("marked")
    one.write.option(key, " False").csv("by_option")
    one.write.option(key, "no").csv("by_invalid")
    seen = [is_marked("by_option"), is_marked("by_invalid")]
    for mode in "append", "overwrite":
        one.write.option(key, False).mode(mode).json("marked")
        seen.append(is_marked("marked"))
    for name, settings in {"of_session": spark.conf, "of_hadoop": sc._jsc.hadoopConfiguration()}.items():
        settings.set(key, "false")
        one.write.partitionBy("k").parquet(name)
        one.write.option(key, True).parquet(f"{name}_own")
        seen += is_marked(name), is_marked(f"{name}_own")
        for mode in "append", "overwrite", "append":
            one.write.format("parquet").mode(mode).saveAsTable(name, path=os.path.abspath(f"{name}_table"))
            seen.append((is_marked(f"{name}_table"), spark.table(name).count()))
        settings.unset(key)
    return seen


def count_of_an_rdd_computes_its_columns(spark, sc):
    calls = sc.accumulator(0)
    frame = spark.range(3).select(F.udf(lambda _: calls.add(1))("id"), F.create_map("id", F.array(F.lit(None))), "id", "id")
    return frame.rdd.count(), calls.value, frame.rdd is frame.rdd, frame.select().rdd.count(), frame.where("id < 0").toJSON().count()


def frame_is_asked_again(spark, sc):
    spark.sql("CREATE TABLE filled (n INT) USING parquet")
    frame = spark.table("filled")
    seen = [frame.isEmpty(), len(frame.inputFiles())]
    spark.sql("INSERT INTO filled VALUES (1)")
    return seen, frame.isEmpty(), len(frame.inputFiles())


def schema_of_a_result_is_changed(spark, sc):
    one, kind = spark.range(1), T.StructType().add("id", "long")
    frames = [one.to(kind), one.mapInPandas(lambda rows: rows, schema=kind), one.groupBy("id").applyInPandas(lambda rows: rows, kind)]
    kind.add("b", "long")
    return [frame.columns for frame in frames]


def dict_of_aggregates_has_the_order_of_java(spark, sc):
    names = ["age", "salary", "id", "v", "amount", "größe", "q", "a", "A", "order_total_in_cents"]
    frame, rng = spark.range(1).select(*(F.lit(1).alias(name) for name in names if name != "A")), random.Random(1)
    chosen = [rng.sample(names, 2 + turn % 3) for turn in range(12)]
    return [frame.groupBy().agg(dict.fromkeys(keys, "max")).columns for keys in chosen], frame.agg({"*": "count", "v": "sum"}).columns


def table_without_a_format_has_its_partitions_last(spark, sc):
    rows = spark.sql("SELECT 'a' AS k, 'b' AS j, 'x' AS u")
    rows.write.partitionBy("j", "k").saveAsTable("by_default")
    rows.write.format("json").partitionBy("j", "k").saveAsTable("of_json")
    spark.conf.set("spark.sql.legacy.createHiveTableByDefault", False)
    spark.sql("CREATE TABLE declared (k STRING, j STRING, u STRING) PARTITIONED BY (j, k)")
    spark.sql("CREATE TABLE selected PARTITIONED BY (k) AS SELECT 'a' AS k, 'b' AS j, 'x' AS u")
    seen = []
    for name in "by_default", "of_json", "declared", "selected":
        rows.write.insertInto(name)
        seen.append(sorted(spark.table(name).collect()))
    rows.write.mode("overwrite").partitionBy("k").saveAsTable("by_default")
    return seen, spark.table("by_default").collect()


def batch_knows_its_files(spark, sc):
    def note(batch, _):
        name = F.substring_index(F.input_file_name(), "/", -1)
        for frame in batch, batch.where("value = 'a'").join(F.broadcast(spark.range(1))), batch.union(batch), batch.groupBy("value").count():
            seen.append([tuple(row) for row in frame.select("value", name, F.input_file_block_start()).collect()])

    seen = []
    stream(spark, "for_names").foreachBatch(note).trigger(availableNow=True).start().awaitTermination()
    return seen


def writer_starts_two_queries(spark, sc):
    # While it is empty, this function is false.
    class Ids(list):
        def __call__(self, *_):
            self.append(sc.getLocalProperty("sql.streaming.queryId"))

    ids = Ids()
    writer = stream(spark, "for_two").foreachBatch(ids).trigger(availableNow=True)
    queries = [writer.start(), writer.start()]
    return [query.awaitTermination() for query in queries], [ids.count(query.id) for query in queries]


def settings_are_read_back(spark, sc):
    sc._conf.set("spark.t.a", "set")
    sc.setCheckpointDir("points")
    return SparkConf().get("spark.master"), SparkConf(False).get("spark.master"), sc.getConf().get("spark.t.a"), sc.getCheckpointDir()[:-36]


def context_is_stopped_and_made_again(spark, sc):
    spark.range(1).createGlobalTempView("earlier")
    other, scala = spark.newSession(), sc._jsc.sc()
    query = stream(spark, "for_stop").format("noop").start()
    of_other = stream(other, "for_other").format("noop").start()
    query.processAllAvailable(), of_other.processAllAvailable()
    query.stop()
    sc.setLocalProperty("team", "d")
    spark.stop()
    seen = [query.isActive, query.stop(), query.awaitTermination(1), spark.streams.active, scala.isStopped()]
    seen += query.lastProgress["batchId"], len(query.recentProgress), query.status["isTriggerActive"], query.exception()
    # Spark's query ends with an error, when it next needs the context.
    pathlib.Path("for_other/two").write_text("b")
    with contextlib.suppress(Exception):
        of_other.processAllAvailable()
    seen.append(sum(progress["numInputRows"] for progress in of_other.recentProgress))

    SparkContext.setSystemProperty("spark.t.b", "property")
    sc = SparkContext(environment={"FIRST": "1"})
    sc.environment["SECOND"] = "2"
    spark = SparkSession.builder.config("spark.t.c", "builder").getOrCreate()
    with spark:
        seen += sc.getLocalProperty("team"), spark.catalog.tableExists("global_temp.earlier")
        seen += *map(spark.newSession().conf.get, ["spark.t.b", "spark.t.c"]), in_udf(spark, lambda _: os.environ["FIRST"] + os.environ["SECOND"])
    return seen, sc._jsc


def cases(spark):
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    for name, case in list(globals().items()):
        if getattr(case, "__module__", None) == __name__ and case not in (cases, in_udf, stream):
            yield name, lambda case=case: case(spark, spark.sparkContext)
