"""Each kind of write to an object store, with a fault at each of its requests in turn.

Afterwards there is the old result, the new one, or a folder without `_SUCCESS`, and a stream that is started again gives each row once.
Folders of plain files are also checked after every request. SEED selects another sample.
"""
import collections
import dataclasses
import itertools
import os
import random
import re
import select
import sys
import threading
import uuid
from collections.abc import Callable

import pytest
from bucket import Bucket, error
from engine_process import kill_engine
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from s3_rules import deleted_keys
from server import Andiron

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud"), pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

# `kind` is "cut" (the connection closes), "refusal" or "kill"; `is_late` means that the request takes effect first.
Fault = collections.namedtuple("Fault", "kind is_late")
FAULTS = [Fault(kind, is_late) for kind in ["cut", "refusal", "kill"] for is_late in [False, True]]
OLD, NEW = [0, 1, 2, 3], [10, 11, 12, 13]
# In the place of a format, for a table that is read through the catalog.
BY_NAME = "by name"
NAMES = (f"t{number:05}" for number in itertools.count())


@dataclasses.dataclass
class Table:
    """The folder of one attempt. It is in the warehouse, so that it is also that of the table `name`."""

    spark: SparkSession
    bucket: Bucket
    name: str = dataclasses.field(default_factory=lambda: next(NAMES))

    @property
    def path(self):
        return f"s3a://lake/warehouse/{self.name}"

    def writer(self, ids, format="json", mode="error", by=None, padding=0, tasks=2):
        frame = self.spark.range(ids[0], ids[-1] + 1, 1, tasks).selectExpr("id", f"repeat('x', {padding}) AS text", "id % 2 AS k")
        return frame.write.format(format).mode(mode).partitionBy(*by or [])

    def save(self, ids, *arguments, options=None, **keywords):
        self.writer(ids, *arguments, **keywords).options(**options or {}).save(self.path)

    def sql(self, statement):
        self.spark.sql(statement.format(name=self.name, delta=f"delta.`{self.path}`", new="SELECT id, '' text, id % 2 k FROM range(10, 14, 1, 2)"))

    def files(self):
        """The ids in the visible JSON files, and whether the folder is marked, read without Andiron."""
        prefix = f"warehouse/{self.name}/"
        with self.bucket.lock:
            keys = self.bucket.keys(prefix)
            contents = [self.bucket.objects[prefix + key].content for key in keys if not re.search("(^|/)[._]", key)]
        return sorted(int(id) for content in contents for id in re.findall(rb'{"id":(\d+)', content)), "_SUCCESS" in keys

    def ids(self, format):
        """None if there is no table."""
        try:
            rows = self.spark.table(self.name) if format == BY_NAME else self.spark.read.load(self.path, format)
            return sorted(row.id for row in rows.select("id").collect())
        except PySparkException as failure:
            if not re.search("PATH_NOT_FOUND|DELTA_MISSING_DELTA_TABLE|DELTA_TABLE_NOT_FOUND|DELTA_PATH_DOES_NOT_EXIST", str(failure)):
                raise
            return None

    def add_input(self, *batches):
        for ids in batches:
            self.bucket.put(f"input/{self.name}/{ids[0]:02}.json", "".join(f'{{"id":{id},"k":{id % 2}}}\n' for id in ids).encode())

    def stream(self, format, has_state=False):
        rows = self.spark.readStream.schema("id LONG, k LONG").option("maxFilesPerTrigger", 1).json(f"s3a://lake/input/{self.name}")
        writer = (rows.dropDuplicates(["id"]) if has_state else rows).writeStream.format(format).partitionBy("k").trigger(availableNow=True)
        writer.start(self.path, checkpointLocation=f"s3a://lake/checkpoints/{self.name}").awaitTermination()


@dataclasses.dataclass
class Write:
    """`format` is None for plain files. With `is_repeated`, a write that has failed is run again and must then give the new result."""

    prepare: Callable[[Table], object]
    run: Callable[[Table], object]
    old: list[int] | None
    new: list[int] | None
    format: str | None = None
    is_repeated: bool = True
    is_stream: bool = False


def nothing(_):
    pass


def old_files(**options):
    return lambda table: table.save(OLD, **options)


def old_table(format="json"):
    return lambda table: table.writer(OLD, format, by=["k"]).saveAsTable(table.name)


def statement(text):
    return lambda table: table.sql(text)


def marked_like_hadoop(table):
    old_table()(table)
    for folder in ["", "k=0/", "k=1/"]:
        table.bucket.put(f"warehouse/{table.name}/{folder}")


def first_commit(table):
    """With other credentials, the store is probed again."""
    key_id = uuid.uuid4().hex
    table.bucket.keys_by_id[key_id] = Bucket.SECRET_KEY
    table.spark.conf.set("fs.s3a.access.key", key_id)


def with_removed_files(table):
    table.save(NEW, "delta")
    table.save(OLD, "delta", "overwrite")


def delta(run, new, prepare=None, **options):
    return Write(prepare or old_files(format="delta", by=["k"]), run, OLD, new, "delta", **options)


def stream(format, has_state=False, continues=False):
    """With state, the second batch repeats a row of the first."""
    def prepare(table):
        table.add_input(OLD)
        if continues:
            table.stream(format, has_state)
        table.add_input(NEW + OLD[:has_state])

    return Write(prepare, lambda table: table.stream(format, has_state), None, OLD + NEW, format, is_stream=True)


DYNAMIC = {"partitionOverwriteMode": "dynamic"}
MERGE = "MERGE INTO {delta} t USING ({new}) s ON t.id = s.id - 12 WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT *"
WRITES = {
    "errorifexists": Write(nothing, lambda table: table.save(NEW), None, NEW, is_repeated=False),
    "ignore": Write(nothing, lambda table: table.save(NEW, mode="ignore"), None, NEW, is_repeated=False),
    "append": Write(old_files(), lambda table: table.save(NEW, mode="append"), OLD, OLD + NEW, is_repeated=False),
    "overwrite": Write(old_files(), lambda table: table.save(NEW, mode="overwrite"), OLD, NEW),
    "partitioned append": Write(old_files(by=["k"]), lambda table: table.save(NEW, mode="append", by=["k"]), OLD, OLD + NEW, is_repeated=False),
    "partitioned overwrite": Write(old_files(by=["k"]), lambda table: table.save(NEW, mode="overwrite", by=["k"]), OLD, NEW),
    "dynamic overwrite": Write(old_files(by=["k"]), lambda table: table.save([10], mode="overwrite", by=["k"], options=DYNAMIC), OLD, [1, 3, 10]),
    "multipart overwrite": Write(old_files(), lambda table: table.save(NEW, mode="overwrite", padding=2_200_000, tasks=1), OLD, NEW),
    "create table as": Write(nothing, statement("CREATE TABLE {name} USING json AS {new}"), None, NEW, is_repeated=False),
    "saveAsTable": Write(old_table(), lambda table: table.writer(NEW, mode="overwrite", by=["k"]).saveAsTable(table.name), OLD, NEW),
    "saveAsTable as CSV": Write(old_table(), lambda table: table.writer(NEW, "csv", "overwrite").saveAsTable(table.name), OLD, NEW, BY_NAME),
    "insert into": Write(old_table(), statement("INSERT INTO {name} {new}"), OLD, OLD + NEW, is_repeated=False),
    "insert overwrite": Write(marked_like_hadoop, statement("INSERT OVERWRITE {name} {new}"), OLD, NEW),
    "truncate": Write(old_table(), statement("TRUNCATE TABLE {name}"), OLD, []),
    "drop": Write(marked_like_hadoop, statement("DROP TABLE IF EXISTS {name}"), OLD, []),
    "delta create": Write(first_commit, lambda table: table.save(NEW, "delta", "ignore"), None, NEW, "delta"),
    "delta append": delta(lambda table: table.save(NEW, "delta", "append"), OLD + NEW, is_repeated=False),
    "delta append with checkpoint": delta(statement("INSERT INTO {delta} {new}"), OLD + NEW,
                                          old_files(format="delta", options={"delta.checkpointInterval": 1}), is_repeated=False),
    "delta overwrite": delta(lambda table: table.save(NEW, "delta", "overwrite"), NEW),
    "delta update": delta(statement("UPDATE {delta} SET id = id + 10 WHERE id < 2"), [2, 3, 10, 11]),
    "delta delete": delta(statement("DELETE FROM {delta} WHERE id = 1"), [0, 2, 3], old_files(format="delta")),
    "delta merge": delta(statement(MERGE), [2, 3, 10, 11], is_repeated=False),
    "delta optimize": delta(statement("OPTIMIZE {delta}"), OLD),
    "delta vacuum": delta(statement("VACUUM {delta} RETAIN 0 HOURS"), OLD, with_removed_files),
    "delta drop": delta(statement("DROP TABLE IF EXISTS {name}"), None, old_table("delta")),
    "file sink": stream("json"),
    "delta sink with state": stream("delta", has_state=True),
    "delta sink with state, continued": stream("delta", has_state=True, continues=True),
}


class Injector:
    """Answers the requests of one run of a write; the one with the index `at` gets the fault."""

    def __init__(self, server, table, at=None, fault=None):
        self.server, self.table, self.at, self.fault = server, table, at, fault
        self.requests, self.states = [], []

    def __call__(self, request):
        request.body()
        bucket = self.table.bucket
        with bucket.lock:
            # Only a closed connection is readable now. The request of a killed process must not take effect during the checks.
            if select.select([request.connection], [], [], 0)[0]:
                return None
            fault = self.fault if len(self.requests) == self.at else None
            self.requests.append((request.command, request.path))
            if not fault or fault.is_late:
                response = bucket.serve(request)
                self.states.append(self.table.files())
            if not fault:
                return response
            if fault.kind == "kill":
                self.kill()
            return error(403, "AccessDenied") if fault.kind == "refusal" else None

    def kill(self):
        kill_engine(self.server)

    def run(self, write):
        """Returns the error, if the write fails."""
        bucket = self.table.bucket
        bucket.answer = self
        try:
            write.run(self.table)
        except PySparkException as failure:
            return failure
        finally:
            with bucket.lock:
                bucket.answer = bucket.serve


def attempt(server, spark, bucket, write, at=None, fault=None):
    """Runs a write with a fault and checks the outcome. Returns its requests."""
    with bucket.lock:
        bucket.objects.clear()
    table = Table(spark, bucket)
    write.prepare(table)
    injector = Injector(server, table, at, fault)
    failure = injector.run(write)
    print(f"{table.name}: {fault} at {at} of {injector.requests}: {failure}")
    assert not failure or (fault and fault.kind != "cut"), failure

    def result():
        return table.ids(write.format) if write.format else table.files()[0]

    if not write.format:
        assert [ids for ids, is_marked in injector.states if is_marked and ids not in (write.old, write.new)] == []
    elif failure and not write.is_stream:
        assert result() in (write.old, write.new)

    if failure and write.is_repeated:
        write.run(table)
    if not failure or write.is_repeated:
        assert result() == write.new
        assert write.format or table.files()[1] == bool(write.new)
    return injector.requests


def injection_points(requests):
    """A read has no effect, so a late fault is no different."""
    return [(at, fault) for fault in FAULTS for at, (method, _) in enumerate(requests) if not (fault.is_late and method in ("GET", "HEAD"))]


@pytest.fixture(scope="module")
def bucket():
    with Bucket() as bucket:
        yield bucket


@pytest.fixture(scope="module")
def andiron(binary, no_cloud, tmp_path_factory):
    server = Andiron(binary, tmp_path_factory.mktemp("andiron"), overrides=["spark.sql.warehouse.dir=s3a://lake/warehouse"]).start()
    yield server
    server.stop()
    assert "panicked" not in server.said()


def configured(spark, bucket):
    for name, value in {**bucket.hadoop_keys(), "spark.databricks.delta.retentionDurationCheck.enabled": "false"}.items():
        spark.conf.set(name, value)
    return spark


def test_a_sample_of_faults(andiron, spark, bucket):
    draw, spark = random.Random(int(os.environ.get("SEED", 0))), configured(spark, bucket)
    for write in WRITES.values():
        attempt(andiron, spark, bucket, write, *draw.choice(injection_points(attempt(andiron, spark, bucket, write))))


def test_the_marker_returns_if_a_task_fails_while_another_deletes_it(spark, bucket):
    table, is_deleted = Table(configured(spark, bucket), bucket), threading.Event()
    table.save(OLD)
    bucket.put("malformed/a.json", b"{")
    malformed = spark.read.json("s3a://lake/malformed", "id long", mode="FAILFAST")

    def answer(request):
        if request.command == "GET" and request.key == "malformed/a.json":
            is_deleted.wait(30)
        response = bucket.serve(request)
        if any(key.endswith("_SUCCESS") for key in deleted_keys(request)):
            is_deleted.set()
            # Until a cancelled task closes the connection.
            select.select([request.connection], [], [], 1)
        return response

    bucket.answer = answer
    try:
        with pytest.raises(PySparkException, match="MALFORMED_RECORD_IN_PARSING"):
            spark.range(0, 4, 1, 1).union(malformed).write.json(table.path, "overwrite")
    finally:
        bucket.answer = bucket.serve
    assert is_deleted.is_set() and table.files() == (OLD, True)


def inject_everywhere(server, spark, bucket, write, record_property):
    points = injection_points(attempt(server, configured(spark, bucket), bucket, write))
    reached = sum(at < len(attempt(server, spark, bucket, write, at, fault)) for at, fault in points)
    record_property("injection points", reached)
    # The number of requests varies a little with their order.
    assert reached >= 0.8 * len(points)


@pytest.mark.wide
@pytest.mark.parametrize("name", WRITES)
def test_a_fault_at_each_request(andiron, spark, bucket, name, record_property):
    inject_everywhere(andiron, spark, bucket, WRITES[name], record_property)


@pytest.mark.wide
def test_a_fault_at_each_request_of_workers_and_their_driver(start_workers, bucket, record_property):
    cluster = start_workers(count=2)
    spark = configured(cluster.session(), bucket)
    assert any("_temporary" in path for _, path in attempt(cluster.driver, spark, bucket, WRITES["overwrite"]))
    inject_everywhere(cluster.driver, spark, bucket, WRITES["overwrite"], record_property)
