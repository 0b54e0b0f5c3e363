"""Vectors as columns, and stages that a program creates. ml-3.txt and ml-4.txt are its output with a local Apache Spark:

    python ml_program.py > ml-3.txt
"""
# ruff: noqa: F401
import hashlib
import json
import re
import tempfile

from pyspark.ml import Pipeline, feature
from pyspark.ml.functions import array_to_vector, vector_to_array
from pyspark.ml.linalg import Matrices, MatrixUDT, Vectors, VectorUDT
from pyspark.sql import SparkSession, Window
from pyspark.sql import functions as F
from pyspark.sql.types import StructType

spark = SparkSession.builder.master("local[1]").config("spark.sql.shuffle.partitions", 1).config("spark.ui.enabled", False).getOrCreate()
spark.sparkContext.setLogLevel("OFF")
folder = tempfile.TemporaryDirectory()
rows = spark.createDataFrame(
    [(1, "b", 2.5, Vectors.dense(1, 0, 1e-7), "The quick  Fox"), (2, "a", 0.0, Vectors.sparse(3, {1: -2}), "Ünd 😀 x"), (3, "b", None, None, "")],
    StructType().add("id", "integer").add("s", "string").add("x", "double").add("v", VectorUDT()).add("text", "string"))
whole = rows.where("id < 3")
matrices = spark.createDataFrame(
    [(Matrices.dense(2, 3, [1, 2, 3, 4.25, 5, 6]),), (Matrices.sparse(3, 2, [0, 1, 3], [2, 0, 1], [7, 8, 9]),), (None,),
     (type(Matrices.dense(1, 1, [0]))(2, 2, [1, 2, 3, 4], True),)], StructType().add("m", MatrixUDT()))
large = spark.createDataFrame([(Matrices.dense(2, 30, range(60)),), (Matrices.dense(90, 1, range(90)),),
                               (Matrices.dense(9, 10, range(90)).toSparse(),)], matrices.schema)
indexed = feature.StringIndexerModel.from_labels(["a", "b"], "s", "i").transform(whole)
assembled = feature.VectorAssembler(inputCols=["i", "x", "v"], outputCol="f").transform(indexed)


def stored(frame, kind):
    path = tempfile.mkdtemp(dir=folder.name)
    frame.write.save(path, kind, "overwrite")
    return spark.read.load(path, kind)


def viewed(frame):
    frame.createOrReplaceTempView("viewed")
    return spark.sql("SELECT id, f AS g, i FROM viewed")


def words(stage, frame=whole):
    return Pipeline(stages=[feature.Tokenizer(inputCol="text", outputCol="words"), stage]).fit(frame).transform(frame).select(stage.getOutputCol())


def hashed(values):
    return feature.HashingTF(inputCol="a", outputCol="h", numFeatures=1000).transform(spark.sql(f"SELECT {values} AS a")).select("h")


CASES = """
rows.select("v", F.struct("id", "v").alias("s"), F.array("v").alias("a"), F.create_map("id", "v").alias("m"))
rows.select(rows.v.cast("string"), F.struct("v").cast("string").alias("s"), F.to_json(F.struct("v")).alias("j"), F.col("v").isNull())
matrices
matrices.select(F.col("m").cast("string").alias("text"))
[text[:90] + text[-40:] for (text,) in large.select(F.col("m").cast("string")).collect()]
stored(matrices.limit(2), "parquet")
whole.select(vector_to_array(whole.v), vector_to_array(whole.v, "float32").alias("f"), vector_to_array(whole.v)[1].alias("second"))
rows.select(vector_to_array(rows.v))
whole.select(array_to_vector(F.array("x", "id")).alias("a"), array_to_vector(F.array("id")).alias("b"))
whole.select(vector_to_array(array_to_vector(F.array(F.lit(1.5).cast("float")))).alias("a"))
rows.select(array_to_vector(F.when(rows.id < 3, F.array("x"))).alias("a"))
assembled.select(F.udf(lambda v: float(v.norm(1)), "double")("f").alias("n"), F.udf(lambda v: Vectors.dense(v[0]), VectorUDT())("f").alias("u"))
assembled.select("f", F.col("f").alias("g"), F.coalesce("f").alias("c"), F.col("i").cast("double").alias("d"), (F.col("i") + 0).alias("p"))
assembled.where("id > 0").orderBy("id").limit(5).withColumnRenamed("f", "g").drop("x").select("g", "i")
assembled.join(rows.select("id", F.col("text").alias("t")), "id", "left").orderBy("id").select("f", "i")
assembled.union(assembled).select("f", "i").distinct().orderBy("i")
assembled.groupBy("i").agg(F.first("f").alias("f"), F.collect_list("f").alias("l")).orderBy("i")
assembled.groupBy("f").count().orderBy("count", F.col("f").cast("string"))
assembled.select("f", F.lag("f").over(Window.partitionBy(F.lit(1)).orderBy("id")).alias("before"))
assembled.select("f", "i").cache()
assembled.select(indexed.i, whole.v)
stored(assembled.select("f", "i"), "parquet")
stored(assembled.select("f"), "json")
viewed(assembled)
assembled.select("id", "f").toPandas().to_dict("list")
feature.IndexToString(inputCol="i", outputCol="back").transform(stored(indexed, "parquet")).select("back")
feature.VectorAssembler(inputCols=["x"], outputCol="f", handleInvalid="keep").transform(rows).select("f")
feature.VectorAssembler(inputCols=["v"], outputCol="f", handleInvalid="skip").transform(rows.orderBy(F.desc("id"))).select("f")
feature.VectorAssembler(inputCols=["x"], outputCol="f").transform(rows).select("f")
feature.VectorAssembler(inputCols=["x"], outputCol="f").transform(rows).select("id")
feature.VectorAssembler(inputCols=["s"], outputCol="f").transform(rows)
feature.VectorAssembler(inputCols=["y"], outputCol="f").transform(rows)
feature.VectorAssembler(inputCols=["X"], outputCol="f").transform(whole).select("f")
feature.VectorAssembler(inputCols=["p.x"], outputCol="f").transform(whole.select(F.struct("x").alias("p"))).select("f")
feature.VectorAssembler(inputCols=["x"], outputCol="f", handleInvalid="drop").transform(rows)
feature.VectorSizeHint(inputCol="v", size=3, handleInvalid="skip").transform(rows).select("v")
feature.Bucketizer(splits=[0, 1, 3], inputCol="x", outputCol="b").transform(rows).select("b")
feature.Bucketizer(splits=[1, 2, 3], inputCol="x", outputCol="b").transform(rows).where("id = 1").select("b")
feature.Bucketizer(splits=[0, 2, 1], inputCol="x", outputCol="b").transform(rows)
feature.Bucketizer(splits=[0, 2, 9], inputCol="id", outputCol="b").transform(spark.range(3)).select("b")
feature.Normalizer(inputCol="v", outputCol="n").transform(whole, {}).select("n")
(lambda it: it.transform(whole, {it.p: 1.0}))(feature.Normalizer(inputCol="v", outputCol="n")).select("n")
feature.StringIndexerModel.from_arrays_of_labels([["c", "a"], ["2", "1"]], ["s", "id"], ["i", "j"], "keep").transform(rows).select("i", "j")
feature.StringIndexerModel.from_labels(["a"], "s", "i").transform(rows).where("s = 'a'").select("i")
feature.StringIndexerModel.from_labels(["a", "b"], "s", "i").labels
words(feature.CountVectorizerModel.from_vocabulary(["fox", "", "x"], "words", "counts"), rows)
words(feature.StopWordsRemover(inputCol="words", outputCol="kept"), rows)
words(feature.NGram(inputCol="words", outputCol="pairs"), rows)
feature.RegexTokenizer(inputCol="text", outputCol="w", pattern=r"\\w*", gaps=False, minTokenLength=0).transform(rows).select("w")
feature.RegexTokenizer(inputCol="text", outputCol="w", pattern="(").transform(rows).select("w")
feature.NGram(inputCol="a", outputCol="n").transform(spark.sql("SELECT array('a', NULL, 'b') AS a")).select("n")
feature.StopWordsRemover(inputCol="a", outputCol="k").transform(spark.sql("SELECT array('A', NULL, 'b') AS a")).select("k")
hashed("array('a', 'abcd', 'abcdé', NULL, '')")
hashed("array(1, -2)").union(hashed("array(1L, -2L)")).union(hashed("array(true)")).union(hashed("array(1.5D)")).union(hashed("array(1.5F)"))
hashlib.sha256(str([feature.StopWordsRemover.loadDefaultStopWords(it) for it in ("english", "german", "russian")]).encode()).hexdigest()
feature.StopWordsRemover.loadDefaultStopWords("latin")
"""

for case in CASES.strip().splitlines():
    print(f"> {case}")
    try:
        result = eval(case)
        if not hasattr(result, "collect"):
            print(result)
            continue
        collected = [tuple(row) for row in result.collect()]
        print([(field.dataType.simpleString(), field.nullable, json.dumps(field.metadata, sort_keys=True)) for field in result.schema])
        print(str(collected)[:600])
        result.show(truncate=False)
    except Exception as error:
        found = re.search(r"\[(FAILED_EXECUTE_UDF|FIELD_NOT_FOUND)\]", str(error))
        print(found[1] if found else type(error).__name__)
