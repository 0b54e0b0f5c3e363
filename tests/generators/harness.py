"""Runs the cases of a generator on Apache Spark and on Andiron, and compares the answers. Run by `cargo xtask compare`.

A generator is a module of this folder with:

    generate(seed) -> case                    JSON data; the same for the same seed
    run(spark, case, folder) -> answer        JSON data; `spark` is a local session of Apache Spark or a Connect session of Andiron,
                                              `folder` is empty
    difference(case, expected, actual)        None or a Difference
    CASES, SAMPLE                             the default number of cases, and the seeds that are recorded for CI
    SPARK_SETTINGS (optional)                 settings of Apache Spark beyond those below
    NAME (optional)                           the name of the cache and the sample, if it is not the module's
    replayed(case, expected) (optional)       the case for Andiron, if that needs a part of Spark's answer

Spark's answers are cached by case. After a change of `run`, pass --again.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import functools
import hashlib
import importlib
import json
import logging
import lzma
import os
import pathlib
import re
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Any, NamedTuple

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE), str(HERE.parent / "peers"), str(HERE.parents[1] / "examples")]

import java_17  # noqa: E402
import peers  # noqa: E402
from server import Andiron  # noqa: E402

SPARK_SETTINGS = {
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.memory": "2g",
    "spark.driver.extraJavaOptions": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m -Duser.timezone=UTC",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.databricks.delta.snapshotPartitions": "1",
}


class Difference(NamedTuple):
    """How two answers differ. `reason` is set for a known difference that docs/development/generators.md lists."""

    text: str
    reason: str | None = None


def error_class(error: BaseException) -> str:
    """The first error class in an error's text, or UNCLASSIFIED."""
    found = re.search(r"\[([A-Z][A-Z0-9_]{3,}(?:\.[A-Z0-9_]+)*)\]", str(error))
    return found[1] if found else "UNCLASSIFIED"


@contextlib.contextmanager
def apache_spark(generator: ModuleType) -> Iterator[Any]:
    from pyspark import __version__
    from pyspark.sql import SparkSession

    sets = ("spark", "spark-formats") if __version__.startswith("3.") else ("spark-4",)
    wanted = re.compile(r"delta-|unitycatalog-|spark-avro|spark-protobuf|spark-.*-kafka-|kafka-clients|commons-pool2")
    jars = [str(jar) for name in sets for jar in (peers.jars(name) / "jars").glob("*.jar") if wanted.match(jar.name)]
    java_17.use_for_spark()
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)

    with tempfile.TemporaryDirectory() as folder:
        settings = {**SPARK_SETTINGS, "spark.driver.extraClassPath": os.pathsep.join(jars), "spark.sql.warehouse.dir": folder}
        spark = SparkSession.builder.master("local[1]").config(map={**settings, **getattr(generator, "SPARK_SETTINGS", {})}).getOrCreate()
        spark.sparkContext.setLogLevel("OFF")
        # PySpark 4 logs each failed query with its stack.
        logging.disable(logging.ERROR)
        try:
            yield spark
        finally:
            spark.stop()


def shrink_hadoop_settings(spark: Any, file_system: str) -> None:
    """Spark serialises Hadoop's thousand defaults and its own settings for each copy of a plan, which is most of a small batch's cost."""
    hadoop = spark.sparkContext._jsc.hadoopConfiguration()
    # Otherwise the defaults return whenever one of Hadoop's classes adds a file of them.
    loads_defaults = hadoop.getClass().getDeclaredField("loadDefaults")
    loads_defaults.setAccessible(True)
    loads_defaults.setBoolean(hadoop, False)
    hadoop.clear()

    hadoop.set("fs.file.impl", file_system)
    hadoop.set("fs.AbstractFileSystem.file.impl", "org.apache.hadoop.fs.local.RawLocalFs")
    spark._jvm.org.apache.hadoop.fs.FileSystem.closeAll()

    for name, _ in spark.sparkContext.getConf().getAll():
        if not name.startswith(("spark.sql.", "spark.databricks.")):
            spark._jsparkSession.sessionState().conf().unsetConf(name)


@functools.cache
def speed_up(spark: Any, file_system: str = "ModelessFileSystem") -> tempfile.TemporaryDirectory[str]:
    """Sets up Apache Spark for many small batches. The result holds a class that it needs."""
    classes, java = tempfile.TemporaryDirectory(), spark._jvm.java
    file = peers.HERE / "ModelessFileSystem.java"
    java_17.compile_for_spark(file, peers.spark_home(sys.executable), classes.name)
    urls = spark.sparkContext._gateway.new_array(java.net.URL, 1)
    urls[0] = java.io.File(classes.name).toURI().toURL()
    spark.sparkContext._jsc.hadoopConfiguration().setClassLoader(java.net.URLClassLoader(urls))
    shrink_hadoop_settings(spark, file_system)
    return classes


@contextlib.contextmanager
def andiron(binary: str) -> Iterator[Any]:
    from pyspark.sql.connect.session import SparkSession

    os.environ["SPARK_CONNECT_MODE_ENABLED"] = "1"
    with tempfile.TemporaryDirectory() as folder:
        server = Andiron(os.path.abspath(binary), folder, cwd=folder).start()
        try:
            spark = SparkSession.builder.remote(server.remote).create()
            spark.conf.set("spark.sql.session.timeZone", "UTC")
            yield spark
            spark.stop()
        finally:
            server.stop()


def answer(generator: ModuleType, spark: Any, case: Any) -> Any:
    """The answer as it would be read back from JSON."""
    with tempfile.TemporaryDirectory(prefix="case-") as folder:
        return json.loads(json.dumps(generator.run(spark, case, pathlib.Path(folder))))


class AnswerCache:
    """Spark's answers, one line for each: the digest of the case, a space, the answer."""

    def __init__(self, name: str) -> None:
        self.path = peers.CACHE.parent / "answers" / f"{name}.txt"
        self.path.parent.mkdir(parents=True, exist_ok=True)
        # The last element is empty, or a line that another process is still writing.
        lines = self.path.read_text().split("\n")[:-1] if self.path.exists() else []
        self.answers = dict(line.split(" ", 1) for line in lines)

    @staticmethod
    def digest(case: Any) -> str:
        return hashlib.sha256(json.dumps(case, sort_keys=True).encode()).hexdigest()[:24]

    def __contains__(self, case: Any) -> bool:
        return self.digest(case) in self.answers

    def __getitem__(self, case: Any) -> Any:
        return json.loads(self.answers[self.digest(case)])

    def __setitem__(self, case: Any, value: Any) -> None:
        text = self.answers[self.digest(case)] = json.dumps(value)
        with self.path.open("a") as file:
            file.write(f"{self.digest(case)} {text}\n")


def record(generator: ModuleType, cases: list[Any], cache: AnswerCache) -> None:
    began = time.monotonic()
    with apache_spark(generator) as spark:
        for done, case in enumerate(cases, 1):
            cache[case] = answer(generator, spark, case)
            if done % 20 == 0 or done == len(cases):
                print(f"Apache Spark: {done} of {len(cases)} cases in {time.monotonic() - began:.0f} s", flush=True)


def differences(generator: ModuleType, spark: Any, recorded: Iterable[tuple[int, Any, Any]]) -> Iterator[tuple[int, Difference]]:
    """Runs (seed, case, Spark's answer) on Andiron."""
    for seed, case, expected in recorded:
        given = generator.replayed(case, expected) if hasattr(generator, "replayed") else case
        if found := generator.difference(case, expected, answer(generator, spark, given)):
            yield seed, found


def sample_path(name: str) -> pathlib.Path:
    return HERE / "recorded" / f"{name}.json.xz"


def read_sample(name: str) -> list[tuple[int, Any, Any]]:
    return json.loads(lzma.decompress(sample_path(name).read_bytes()))


def options_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="cargo xtask compare", description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--andiron", metavar="BINARY", help="without it, Spark's answers are only recorded")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--cases", type=int, help="default: the generator's CASES")
    parser.add_argument("--only", type=lambda text: [int(seed) for seed in text.split(",")], metavar="SEED,...", help="these seeds alone")
    parser.add_argument("--cached", action="store_true", help="do not start Spark; skip the cases that have no answer yet")
    parser.add_argument("--again", action="store_true", help="ask Spark also for the cases that have an answer")
    parser.add_argument("--write-sample", action="store_true", help="write the cases of SAMPLE with their answers for CI")
    return parser


def main() -> None:
    parser = options_parser(__doc__)
    parser.add_argument("generator")
    options = parser.parse_args()

    generator = importlib.import_module(options.generator.replace("-", "_"))
    name = getattr(generator, "NAME", generator.__name__)
    cache = AnswerCache(name)
    seeds = generator.SAMPLE if options.write_sample else options.only or range(options.seed, options.seed + (options.cases or generator.CASES))
    cases = {seed: json.loads(json.dumps(generator.generate(seed))) for seed in seeds}
    missing = [case for case in cases.values() if options.again or case not in cache]
    if missing and not options.cached:
        record(generator, missing, cache)
    recorded = [(seed, case, cache[case]) for seed, case in cases.items() if case in cache]

    if options.write_sample:
        sample_path(name).write_bytes(lzma.compress(json.dumps(recorded).encode()))
    if not options.andiron:
        return

    reasons: collections.Counter[str | None] = collections.Counter()
    with andiron(options.andiron) as spark:
        for seed, found in differences(generator, spark, recorded):
            reasons[found.reason] += 1
            if not found.reason:
                print(f"seed {seed}: {found.text}", flush=True)

    unexplained = reasons.pop(None, 0)
    for reason, count in reasons.most_common():
        print(f"{count:6}  {reason}")
    print(f"{name}: {len(recorded)} cases, {sum(reasons.values())} known differences, {unexplained} unexplained")
    sys.exit(1 if unexplained else 0)


if __name__ == "__main__":
    main()
