"""A forest of 50 trees and a text pipeline score a Kafka stream across a restart: rows per CPU second, and latency in real-time mode.

Apache Spark, as a local session, trains and saves the models. Both systems load them, and use the same broker, Andiron's.
"""
from __future__ import annotations

import argparse
import contextlib
import json
import math
import os
import pathlib
import random
import sys
import tempfile
import uuid
from collections.abc import Iterator
from typing import Any

import java_17
import measure
import peers
import pipeline
import pyspark
from confluent_kafka import Producer
from pyspark.ml import Pipeline, PipelineModel, classification, feature
from pyspark.ml.functions import vector_to_array
from pyspark.sql import SparkSession
from pyspark.sql import functions as F
from server import Andiron, engine_pid

IS_3 = pyspark.__version__.startswith("3.")
NUMBERS, DISTINCT_EVENTS, BATCH_RECORDS = [f"x{index}" for index in range(10)], 5_000, 100_000
SCHEMAS = {"forest": f"n long, k int, kind string, {', '.join(f'{name} double' for name in NUMBERS)}", "text": "n long, k int, text string"}


def labelled(model: str, rng: random.Random) -> tuple[dict[str, Any], float]:
    if model == "forest":
        values, kind = [round(rng.gauss(0, 1), 3) for _ in NUMBERS], rng.randrange(8)
        score = values[0] * values[1] + math.sin(2 * values[2]) + kind % 3 - 1 + sum(values[3:]) / 4 + rng.gauss(0, 0.5)
        return {"kind": f"kind-{kind}", **dict(zip(NUMBERS, values))}, float(score > 0)
    ranks = [int(rng.paretovariate(0.4)) % 20_000 for _ in range(rng.randint(10, 30))]
    words = [["The", "a", "of"][rank - 1] if 0 < rank < 4 else f"word{rank}" for rank in ranks]
    return {"text": " ".join(words) + "."}, float(sum(rank % 2 for rank in ranks) > len(ranks) / 2)


def train(spark: Any, model: str, path: pathlib.Path) -> None:
    rng = random.Random(1)
    rows = [{**event, "label": label} for event, label in (labelled(model, rng) for _ in range(10_000))]
    stages: list[Any] = [
        feature.StringIndexer(inputCol="kind", outputCol="index", handleInvalid="keep"),
        feature.VectorAssembler(inputCols=["index", *NUMBERS], outputCol="features"),
        classification.RandomForestClassifier(numTrees=50, maxDepth=8, seed=1),
    ] if model == "forest" else [
        feature.RegexTokenizer(inputCol="text", outputCol="words", pattern=r"\W"),
        feature.StopWordsRemover(inputCol="words", outputCol="terms"),
        feature.HashingTF(inputCol="terms", outputCol="counts", numFeatures=1 << 16),
        feature.IDF(inputCol="counts", outputCol="features"),
        classification.LogisticRegression(maxIter=10, regParam=0.01)]
    Pipeline(stages=stages).fit(spark.createDataFrame(rows).cache()).save(str(path))


class Scoring(pipeline.System):
    """One model on one system."""

    limits: dict[str, int]

    def load(self, model: str) -> Scoring:
        rng, self.schema, self.path = random.Random(2), SCHEMAS[model], str(self.folder / model)
        self.texts = [json.dumps(labelled(model, rng)[0])[1:] for _ in range(DISTINCT_EVENTS)]
        return self

    def send(self, topic: str, number: int) -> None:
        self.producer.produce(topic, self.event(number), partition=0)
        self.producer.poll(0)

    def event(self, number: int) -> str:
        return f'{{"n": {number}, "k": {number % pipeline.KEYS}, {self.texts[number % DISTINCT_EVENTS]}'

    def events(self, topic: str) -> Any:
        options = {"subscribe": topic, "startingOffsets": "earliest", **self.options, **self.limits}
        return self.spark.readStream.load(format="kafka", **options).select(F.from_json(F.col("value").cast("string"), self.schema).alias("e"))

    def scored(self, events: Any) -> Any:
        rows = PipelineModel.load(self.path).transform(events.select("e.*"))
        return rows.select("n", "k", "prediction", vector_to_array(F.col("probability"))[1].alias("p"))

    def fill(self, topic: str, numbers: range) -> None:
        producer = Producer({**self.client, "linger.ms": 50, "queue.buffering.max.messages": 0})
        for number in numbers:
            producer.produce(topic, self.event(number), partition=0)
        producer.flush()

    def rate(self, records: int) -> tuple[float, tuple[float, ...]]:
        """The rows per CPU second of a query's second run, with the loading of its model, and sums over the results of both runs."""
        source, output, checkpoint = self.new_topic(), self.new_topic(), str(self.folder / uuid.uuid4().hex)
        self.limits = {"maxOffsetsPerTrigger": BATCH_RECORDS}
        for numbers in (range(records // 2), range(records // 2, records // 2 + records)):
            self.fill(source, numbers)
            before = measure.cpu_seconds(self.pid)
            writer = self.scored(self.events(source)).selectExpr("to_json(struct(*)) AS value").writeStream.trigger(availableNow=True)
            writer.start(format="kafka", topic=output, checkpointLocation=checkpoint, **self.options).awaitTermination()
            seconds = measure.cpu_seconds(self.pid) - before

        results = self.spark.read.load(format="kafka", subscribe=output, **self.options)
        results = results.selectExpr("from_json(string(value), 'n long, prediction double, p double') AS r")
        return records / seconds, tuple(results.selectExpr("count(*)", "sum(r.n)", "sum(r.prediction * r.n)", "sum(r.p)").first())

    def measured(self, model: str, records: int) -> tuple[pipeline.Figures, tuple[float, ...]]:
        rate, sums = self.load(model).rate(records)
        figures, self.limits = {f"{model}: rows per CPU second": rate}, {}
        if trigger := pipeline.TRIGGERS.get("real-time"):
            # A sync of the checkpoint would wait for the records of the runs above.
            os.sync()
            figures[f"{model}: p99 in real-time mode, ms"] = self.latency(self.scored, trigger)["p99, ms"]
        print(figures, flush=True)
        return figures, sums


@contextlib.contextmanager
def local_spark() -> Iterator[tuple[Any, int]]:
    folder = peers.jars("spark" if IS_3 else "spark-4") / "jars"
    jars = [str(jar) for pattern in ("spark-*kafka*", "kafka-clients*", "commons-pool2*") for jar in folder.glob(pattern)]
    java_17.use_for_spark()
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    settings = {"spark.ui.enabled": "false", "spark.ui.showConsoleProgress": "false", "spark.driver.memory": "4g",
                "spark.driver.extraClassPath": os.pathsep.join(jars)}
    spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()
    spark.sparkContext.setLogLevel("OFF")
    java = spark.sparkContext._gateway.proc
    try:
        yield spark, java.pid
    finally:
        spark.stop()
        java.kill()


def connected(server: Andiron) -> Any:
    from pyspark.sql.connect.session import SparkSession as ConnectSession

    os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
    if IS_3:
        sys.path.append(str(measure.ROOT / "python"))
        from andiron_run.adapt import adapt_ml

        adapt_ml(pyspark.ml)
    session = ConnectSession.builder.remote(server.remote).getOrCreate()
    # The first request starts the engine process.
    session.range(1).collect()
    return session


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--records", type=int, default=1_000_000, help="records of the measured run; the first has half (default: 1000000)")
    parser.add_argument("--seconds", type=int, default=10, help="the duration of each latency's measurement, and of its warm-up (default: 10)")
    options = parser.parse_args()
    if options.records < 2 or options.seconds < 1:
        parser.error("--records must be at least 2, and --seconds at least 1")

    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as scratch, contextlib.ExitStack() as started:
        folder, server = pathlib.Path(scratch), Andiron(options.binary, pathlib.Path(scratch, "andiron"), cwd=scratch).start()
        started.callback(server.stop)

        def results(spark: Any, pid: int) -> list[tuple[pipeline.Figures, tuple[float, ...]]]:
            return [Scoring(server, spark, pid, folder, options.seconds).measured(model, options.records) for model in SCHEMAS]

        with local_spark() as (spark, pid):
            for model in SCHEMAS:
                train(spark, model, folder / model)
            theirs = results(spark, pid)
        session = connected(server)
        started.callback(session.stop)
        ours = results(session, engine_pid(server.process.pid))

    rows = []
    for (figures, sums), (spark_figures, spark_sums) in zip(ours, theirs):
        assert sums[:3] == spark_sums[:3] and math.isclose(sums[3], spark_sums[3]), (sums, spark_sums)
        rows += [[name, f"{value:,.1f}", f"{spark_figures[name]:,.1f}", f"{value / spark_figures[name]:.2f}"] for name, value in figures.items()]
    title = f"bench ml: {options.records:,} records of JSON after a restart; latency at {pipeline.RATE:,} records/s"
    measure.table(title, ["Andiron", f"Apache Spark {pyspark.__version__}", "ratio"], rows)


if __name__ == "__main__":
    main()
