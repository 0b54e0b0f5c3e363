"""Runs the queries of stateful_shapes.py over sequences of events, batch by batch. See docs/development/stateful.md.

    stateful_cases.py record BINARY [PATTERN]     runs the cases that have no answer yet on the installed Apache Spark; BINARY is its broker
    stateful_cases.py replay BINARY [PATTERN]     runs the recorded cases on Andiron and prints the first differing batch of each
"""

from __future__ import annotations

import argparse
import concurrent.futures
import contextlib
import datetime
import decimal
import itertools
import json
import os
import pathlib
import random
import re
import sys
import tempfile
import threading
import uuid
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import harness
import java_17
import peers
import pyspark
import stateful_python  # noqa: F401
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from pyspark.errors import PySparkException
from server import Andiron
from stateful_known import KNOWN, UNSUPPORTED
from stateful_shapes import SHAPES, STORED_SINKS, Shape

RECORDED = harness.HERE / "recorded/stateful"
ORIGIN = datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc)
EVENT = re.compile(r"([LR]?)([a-z_])(-?[\d.]+|_)(?:=(\d|_))?")
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
MEAN_TIME = re.compile(r"(\d+ \| [-\d.]+ [-\d.]+ )([-\d.]+)( .*)")
RESTART = "restart "
CONCURRENT_QUERIES = 3
# The one family that is recorded from Spark 4.
SPARK_4_FAMILY = "processors"
IS_SPARK_4 = not pyspark.__version__.startswith("3.")
SPARK_SETTINGS = {
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.streaming.pollingDelay": "200ms",
    "spark.sql.streaming.checkpointFileManagerClass":
        f"org.apache.spark.sql.execution.streaming.{'checkpointing.' if IS_SPARK_4 else ''}FileSystemBasedCheckpointFileManager",
    "spark.broadcast.blockSize": "64k",
    "spark.broadcast.compress": "false",
    "spark.shuffle.compress": "false",
    "spark.buffer.pageSize": "256k",
    "spark.sql.ui.explainMode": "simple",
    "spark.master": "local[2]",
}


class Case(NamedTuple):
    """A step is the events of one batch. `answer` has a list of lines for each step, up to the first error."""

    shape: str
    seed: int
    steps: list[str]
    answer: list[list[str]]

    @property
    def name(self) -> str:
        return f"{self.shape} {self.seed}"


def generate(shape: str, seed: int, random_steps: int) -> Case:
    """Times are mostly whole seconds near a clock that advances, so that many fall on a watermark or the end of a window."""
    if fixed := SHAPES[shape].steps:
        return Case(shape, seed, fixed.split("; "), [])

    draw = random.Random(f"{shape} {seed}")
    clock, steps = 0, []
    earlier: list[tuple[str, str]] = []
    for number in range(random_steps):
        events = []
        for _ in range(draw.randint(4, 8) if "join" in shape else draw.randint(1, 6)):
            fraction = draw.choices(["0", "0.001", "-0.001", "0.0005", "-0.000001"], [20, 1, 1, 1, 1])[0]
            time = str(clock + draw.choice([-12, -8, -5, -4, -3, -3, -2, -2, -1, 0, 0, 0, 1, 2, 3]) + decimal.Decimal(fraction))
            key = draw.choice("aaaabbbcd_")
            if earlier and draw.random() < 0.3:
                key, time = draw.choice(earlier[-8:])
            earlier.append((key, time))
            events.append(f"{draw.choice('LR')}{key}{'_' if draw.random() < 0.04 else time}={draw.choice('0123456789_')}")

        steps.append((RESTART if number and draw.random() < 0.2 else "") + " ".join(events))
        clock += draw.choice([0, 1, 2, 3, 5, 5, 10, 15])

    # The watermark passes all other events.
    steps[-1] += f" La{clock + 30}=5 Ra{clock + 30}=5"
    return Case(shape, seed, steps, [])


def record_of(step: str) -> str:
    """All events of a step are one record, so that no batch can hold a part of them."""
    events = []
    for word in step.removeprefix(RESTART).split():
        found = EVENT.fullmatch(word)
        assert found, f"not an event: {word}"
        side, key, time, value = (None if part == "_" else part for part in found.groups("1"))
        micros = time and int((decimal.Decimal(time) + int(ORIGIN.timestamp())) * 1_000_000)
        events.append({"s": side or "L", "k": key, "t": micros, "v": value and int(value)})
    return json.dumps(events)


def show(value: Any) -> str:
    """A JSON value without names and quotes. Times are seconds after ORIGIN, doubles have nine digits."""
    if isinstance(value, dict):
        return f"({','.join(map(show, value.values()))})"
    if isinstance(value, list):
        return f"[{','.join(map(show, value))}]"
    if isinstance(value, float):
        return f"{round(value, 12):.9g}"
    if isinstance(value, str) and TIME.fullmatch(value):
        seconds = (datetime.datetime.fromisoformat(value.replace("Z", "+00:00")) - ORIGIN).total_seconds()
        return "1970" if seconds == -ORIGIN.timestamp() else f"{seconds:.6f}".rstrip("0").rstrip(".")
    return "_" if value is None else str(value)


def show_operator(operator: dict[str, Any]) -> str:
    figures = "/".join(str(operator[f"numRows{name}"]) for name in ["Total", "Updated", "Removed", "DroppedByWatermark"])
    duplicates = operator.get("customMetrics", {}).get("numDroppedDuplicateRows")
    timers = [operator.get("customMetrics", {}).get(f"num{name}Timers", 0) for name in ["Registered", "Deleted"]]
    return f"{operator['operatorName']} {figures}" + (f" d{duplicates}" if duplicates else "") + (" t{}/{}".format(*timers) if any(timers) else "")


def show_batch(progress: dict[str, Any], rows: str) -> str:
    times = progress.get("eventTime") or {}
    shown = " ".join(show(times[name]) for name in ["watermark", "min", "avg", "max"] if name in times)
    return f"{progress['batchId']} | {shown} | {rows} | {' + '.join(map(show_operator, progress['stateOperators']))}".rstrip()


def show_error(error: Exception) -> str:
    """The message without the ids of the query, its task and its plan, and without the case's folder."""
    text = re.split(r"terminated with exception: |executor driver\): ", str(error).strip().split("\n")[0])[-1]
    return f"{type(error).__name__}: {re.sub(r'#[0-9]+|[^ =]*/case[0-9a-f]{32}', '', text).rstrip(';')}"


def show_rows(values: Iterable[Any], ordered: bool = False) -> str:
    rows = [show(json.loads(value))[1:-1] for value in values]
    return " ".join(rows if ordered else sorted(rows))


class Runner:
    """Runs cases in one session, from a topic of `bootstrap` into another, or into the shape's sink."""

    def __init__(self, spark: Any, bootstrap: str, folder: pathlib.Path) -> None:
        self.spark, self.bootstrap, self.folder = spark, bootstrap, folder
        self.client = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.admin, self.producer = AdminClient(self.client), Producer({**self.client, "linger.ms": 0})
        # Settings and views belong to the session; a query copies them when it starts.
        self.starting = threading.Lock()

    def start(self, shape: Shape, topic: str) -> Any:
        with self.starting, contextlib.ExitStack() as undo:
            for key, value in shape.settings.items():
                before = self.spark.conf.get(key, None)
                self.spark.conf.set(key, value)
                if before is None:
                    undo.callback(self.spark.conf.unset, key)
                else:
                    undo.callback(self.spark.conf.set, key, before)

            kafka = {"kafka.bootstrap.servers": self.bootstrap}
            source = {"subscribe": topic, "startingOffsets": "earliest", "kafka.fetch.max.wait.ms": "20"}
            # Through Spark Connect a frame that is used twice is two sources, and a record could arrive between their polls. A view is one.
            self.spark.readStream.format("kafka").options(**kafka, **source).load().createOrReplaceTempView("records")
            records = self.spark.table("records")
            events = records.selectExpr("explode(from_json(string(value), 'array<struct<s string, k string, t long, v int>>')) AS e")
            result = shape.query(events.selectExpr("e.s", "e.k", "timestamp_micros(e.t) AS t", "e.v"))

            options = "map('ignoreNullFields', 'false', 'timestampFormat', \"yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX\")"
            writer = result.selectExpr(f"to_json(struct(*), {options}) AS value").writeStream.outputMode(shape.mode)
            writer, path = writer.option("checkpointLocation", str(self.folder / topic)), str(self.folder / f"{topic}-out")
            if shape.sink == "foreachBatch":
                return writer.foreachBatch(lambda rows, _: rows.write.mode("append").text(path)).start()
            target = {**kafka, "topic": f"{topic}-out"} if shape.sink == "kafka" else {"path": path} if shape.sink in STORED_SINKS else {}
            return writer.format(shape.sink).queryName(topic).options(**target).start()

    def contents(self, sink: str, topic: str) -> list[str]:
        """A line with all rows of a sink that can be read as a table."""
        if sink == "memory":
            rows = self.spark.table(topic)
        elif sink in [*STORED_SINKS, "foreachBatch"]:
            reader = self.spark.read if sink == "delta" else self.spark.read.schema("value string")
            rows = reader.format(sink.replace("foreachBatch", "text")).load(str(self.folder / f"{topic}-out"))
        else:
            return []
        return [f"has {show_rows(row.value for row in rows.collect())}".rstrip()]

    def batches(self, case: Case, topic: str, consumer: Any) -> Iterator[list[str]]:
        """The lines of each step."""
        shape, query, last = SHAPES[case.shape], None, -1
        try:
            for step in case.steps:
                if query and step.startswith(RESTART):
                    query.stop()
                    shape, query = shape.changed or shape, None
                self.producer.produce(topic, record_of(step), partition=0)
                assert self.producer.flush(60) == 0
                query = query or self.start(shape, topic)
                query.processAllAvailable()

                lines = []
                for progress in query.recentProgress:
                    if progress["batchId"] > last and "addBatch" in progress["durationMs"]:
                        last, count = progress["batchId"], progress["sink"]["numOutputRows"]
                        records = consumer.consume(count, 20) if shape.sink == "kafka" and count > 0 else []
                        rows = show_rows((record.value() for record in records), shape.ordered)
                        lines.append(show_batch(progress, rows if shape.sink == "kafka" else f"{count} rows"))
                yield lines + self.contents(shape.sink, topic)
        except PySparkException as error:
            yield [f"{'failed' if query else 'refused'} {show_error((query and query.exception()) or error)}"]
        finally:
            if query:
                query.stop()

    def run(self, case: Case) -> Case:
        topic = f"case{uuid.uuid4().hex}"
        for created in self.admin.create_topics([NewTopic(topic, 1), NewTopic(f"{topic}-out", 1)]).values():
            created.result()

        settings = {**self.client, "group.id": topic, "enable.auto.commit": False, "fetch.wait.max.ms": 100}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(f"{topic}-out", 0, 0)])
            return case._replace(answer=list(self.batches(case, topic, consumer)))

    def run_all(self, cases: Iterable[Case]) -> Iterator[Case]:
        with concurrent.futures.ThreadPoolExecutor(CONCURRENT_QUERIES) as pool:
            yield from pool.map(self.run, cases)


def text_of(case: Case) -> str:
    lines = [f"== {case.name}"]
    for step, answer in itertools.zip_longest(case.steps, case.answer, fillvalue=()):
        lines += [f"> {step}", *answer]
    return "\n".join(lines) + "\n\n"


def read(folder: pathlib.Path, pattern: str = "") -> list[Case]:
    cases: list[Case] = []
    for line in (line for path in sorted(folder.glob("*.txt")) for line in path.read_text().splitlines() if line):
        if line.startswith("== "):
            _, shape, seed = line.split()
            cases.append(Case(shape, int(seed), [], []))
        elif line.startswith("> "):
            cases[-1].steps.append(line[2:])
            cases[-1].answer.append([])
        else:
            cases[-1].answer[-1].append(line)
    return [case for case in cases if re.search(pattern, case.name)]


@contextlib.contextmanager
def apache_runner(binary: str) -> Iterator[Runner]:
    """Apache Spark, set up for many small batches."""
    with scratch() as work, broker(binary, work) as server:
        source = peers.HERE / "ModelessFileSystem.java"
        java_17.compile_for_spark(source, peers.spark_home(sys.executable), work)
        os.environ.update(SPARK_DIST_CLASSPATH=str(work), SPARK_LOCAL_DIRS=str(work))

        with harness.apache_spark(sys.modules[__name__]) as spark:
            # RocksDB needs the defaults.
            if not IS_SPARK_4:
                harness.shrink_hadoop_settings(spark, source.stem)
            yield Runner(spark, server.bootstrap, work)


def record(runner: Runner, folder: pathlib.Path, pattern: str, seeds: Iterable[int], random_steps: int) -> None:
    """Appends each answer to the file of its family. Shapes with fixed events have only the seed 0."""
    known = {case.name for case in read(folder)}
    shapes = {name: shape for name, shape in SHAPES.items() if (shape.family == SPARK_4_FAMILY) == IS_SPARK_4}
    cases = [generate(name, seed, random_steps) for seed in seeds for name, shape in shapes.items() if seed == 0 or not shape.steps]
    folder.mkdir(parents=True, exist_ok=True)

    for case in runner.run_all(case for case in cases if case.name not in known and re.search(pattern, case.name)):
        with (folder / f"{SHAPES[case.shape].family}.txt").open("a") as file:
            file.write(text_of(case))


def comparable(case: Case, line: str) -> str:
    for known in KNOWN:
        if re.search(known.cases, case.name):
            line = re.sub(known.text, known.replacement, line)
    return line


def are_equal(spark: str, andiron: str) -> bool:
    """The mean event time may differ by a millisecond: Spark keeps a running mean in a double, and Andiron's is exact."""
    wanted, got = (MEAN_TIME.fullmatch(line) for line in [spark, andiron])
    if not wanted or not got:
        return spark == andiron
    return wanted.group(1, 3) == got.group(1, 3) and abs(decimal.Decimal(wanted[2]) - decimal.Decimal(got[2])) * 1000 <= 1


def difference(expected: Case, actual: Case) -> str | None:
    """The case up to the first batch that differs in more than stateful_known.py allows."""
    for cases, feature in UNSUPPORTED.items():
        if re.search(cases, expected.name) and re.search(rf"(refused|failed) .*{feature}", str(actual.answer)):
            return None

    lines = [f"== {expected.name}"]
    for step, wanted, got in itertools.zip_longest(expected.steps, expected.answer, actual.answer, fillvalue=()):
        lines.append(f"> {step}")
        for spark, andiron in itertools.zip_longest(wanted, got, fillvalue="no batch"):
            if not are_equal(comparable(expected, spark), comparable(expected, andiron)):
                return "\n".join([*lines, f"Spark:   {spark}", f"Andiron: {andiron}"])
            lines.append(f"         {spark}")
    return None


def replay(spark: Any, bootstrap: str, cases: list[Case]) -> list[str]:
    """The differences of these cases on Andiron."""
    assert cases, "no recorded cases"
    with scratch() as work:
        return list(filter(None, map(difference, cases, Runner(spark, bootstrap, work).run_all(cases))))


@contextlib.contextmanager
def scratch() -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.path.isdir("/dev/shm") else None) as folder:
        yield pathlib.Path(folder)


@contextlib.contextmanager
def broker(binary: str, folder: pathlib.Path) -> Iterator[Any]:
    server = Andiron(os.path.abspath(binary), folder / "andiron", cwd=folder).start()
    try:
        yield server
    finally:
        server.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["record", "replay"])
    parser.add_argument("binary")
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression for the names of the cases")
    parser.add_argument("--folder", type=pathlib.Path, default=RECORDED, help="where the answers are")
    parser.add_argument("--seeds", type=int, nargs="+", default=[0], help="the seeds to record")
    parser.add_argument("--steps", type=int, default=6, help="the number of steps in a random sequence")
    arguments = parser.parse_args()
    if arguments.command == "record":
        with apache_runner(arguments.binary) as runner:
            record(runner, arguments.folder, arguments.pattern, arguments.seeds, arguments.steps)
        return

    from pyspark.sql import SparkSession

    cases = read(arguments.folder, arguments.pattern)
    with scratch() as work, broker(arguments.binary, work) as server:
        spark = SparkSession.builder.remote(server.remote).create()
        spark.conf.set("spark.sql.session.timeZone", "UTC")
        found = replay(spark, server.bootstrap, cases)
        spark.stop()
    batches = sum(line[0].isdigit() for case in cases for step in case.answer for line in step)
    print(*found, f"{len(found)} of {len(cases)} cases with {batches} batches differ", sep="\n\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
