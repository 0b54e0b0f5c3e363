"""`andiron mirror --format iceberg`: its rows and columns, its upkeep, and its job."""
import collections
import contextlib
import decimal
import json
import os
import random
import statistics
import time
import uuid

import iceberg_tables
import mirror_histories
import pytest
from console_api import Api, flows
from debezium_changes import PARTITIONS
from debezium_topics import GENERATED, expected_rows, flush, generated, ordered, recorded
from debezium_topics import rows as captured_rows
from iceberg_rest import ReferenceCatalog
from job_commands import Jobs
from letters import Topic
from mirror_commands import avro, mirroring, optional, unchecked
from monitoring import LISTENERS, await_line, new_url
from nodes import wait_for
from samples import sample
from server import engine_pid, free_port

pytestmark = pytest.mark.spark


class Lake:
    """A table that does not exist yet, in a hadoop catalog that gives it these properties."""

    def __init__(self, spark, warehouse, properties):
        self.spark, self.name = spark, f"ice.db.t{uuid.uuid4().hex[:8]}"
        self.path = warehouse.joinpath(*self.name.split(".")[1:])
        settings = iceberg_tables.catalog_settings(warehouse) | {f"spark.sql.catalog.ice.table-override.{key}": it for key, it in properties.items()}
        self.target = [self.name, "--format", "iceberg", *(f"--conf={key}={value}" for key, value in settings.items())]

    def mirror(self, topic, *words, code=0):
        return topic.run("mirror", topic.name, *self.target, "--available-now", *words, code=code)

    def rows(self, *columns):
        return sorted(map(tuple, self.spark.table(self.name).select(*columns).collect()), key=str)

    def snapshots(self):
        return [snapshot["summary"] for snapshot in iceberg_tables.metadata(self.path)["snapshots"]]

    def files(self):
        """The names of the data files and manifests on the disk, and of those that the snapshots need."""
        on_disk = {path.name for pattern in ["data/**/*.parquet", "metadata/*.avro"] for path in self.path.glob(pattern)}
        return on_disk, {os.path.basename(path) for path in iceberg_tables.kept_files(iceberg_tables.pyiceberg_table(self.path))}

    def forget_last_commit(self):
        max(self.path.glob("_checkpoint/*/commits/[0-9]*"), key=lambda path: int(path.name)).unlink()


@pytest.fixture(scope="module")
def new_lake(andiron, tmp_path_factory):
    warehouse = tmp_path_factory.mktemp("warehouse")
    with iceberg_tables.session(andiron.remote, warehouse) as spark:
        yield lambda properties=None: Lake(spark, warehouse, properties or {})


def numbers(values):
    return [b'{"n": %d}' % n for n in values]


@pytest.mark.parametrize("seeds", [range(2, 3), pytest.param(range(100, 300), marks=pytest.mark.wide)])
def test_random_histories_agree_with_the_model(binary, tmp_path, seeds):
    assert list(mirror_histories.differences(binary, tmp_path, seeds, collections.Counter(), "iceberg")) == []


@pytest.mark.parametrize("mode", sample(["--append", "--upsert"], ["--upsert"]))
def test_only_a_type_that_iceberg_cannot_promote_rewrites_the_files(andiron, new_lake, mode):
    def version(n, inner, big, digits, scale):
        price = {"type": "bytes", "logicalType": "decimal", "precision": digits, "scale": scale}
        return optional("R", n=n, s=optional("S", f=inner), big=big, price=price)

    topic, lake, price = unchecked(andiron), new_lake(), decimal.Decimal("1.5")
    topic.send([("a", avro(topic, version("int", "float", "long", 3, 1), n=1, s={"f": 0.5}, big=2**60 + 1, price=price))])
    lake.mirror(topic, mode, "--partition-by", "n,bucket(2, big)")
    topic.send([("b", avro(topic, version("long", "double", "long", 4, 1), n=2**40))])
    lake.mirror(topic)
    assert [it.get("deleted-records") for it in lake.snapshots()] == [None, None]

    topic.send([("c", avro(topic, version("double", "double", "double", 5, 2), n=0.5, big=0.5, price=price / 2))])
    lake.mirror(topic)
    assert [it.get("deleted-records") for it in lake.snapshots()] == [None, None, "2", None]
    columns = ["key", "n", "big", "_rescued_big", "price"]
    expected = [("a", 1.0, 2.0**60, 2**60 + 1, price), ("b", 2.0**40, None, None, None), ("c", 0.5, 0.5, None, price / 2)]
    assert lake.rows(*columns) == expected
    for read in [iceberg_tables.pyiceberg_rows, iceberg_tables.duckdb_rows]:
        assert sorted(tuple(row[name] for name in columns) for row in read(lake.path)) == expected
    assert [field["name"] for field in iceberg_tables.metadata(lake.path)["partition-specs"][-1]["fields"]] == ["n"]


def test_names_that_iceberg_cannot_have_lose_no_value(andiron, new_lake):
    topic, lake = Topic(andiron), new_lake()
    records = ['{"_deleted": true, "timestamp": "c", "a": {"b": 1}, "log.level": "x"}', '{"a.b": 2}', '{"value_timestamp": "d", "timestamp": "e"}']
    for part in [records[:2], records[2:]]:
        topic.send([text.encode() for text in part])
        lake.mirror(topic)
    assert lake.rows("offset", "value__deleted", "a.b", "`log.level`", "value_timestamp", "value_value_timestamp", "_rescued_record") == [
        (0, True, 1, "x", "c", None, None), (1, *[None] * 5, records[1]), (2, None, None, None, "e", "d", None)]


def test_a_key_that_was_deleted_in_another_partition_stays_deleted(andiron, new_lake):
    topic, lake = Topic(andiron, 2, "compact"), new_lake()
    topic.send([("x", b"x"), ("a", None), ("b", None)], partition=1, timestamp=2000)
    lake.mirror(topic)
    topic.send([("a", b"older")], partition=0, timestamp=1000)
    topic.send([("b", b"newer"), ("x", b"y")], partition=0, timestamp=3000)
    lake.mirror(topic)
    assert lake.rows("key", "value") == [("b", "newer"), ("x", "y")]
    assert {it["total-delete-files"] for it in lake.snapshots()} == {"0"}


@pytest.mark.parametrize("case", sample(GENERATED, GENERATED[:1]), ids=str)
def test_a_mirror_equals_the_captured_table_in_whatever_order_the_partitions_arrive(andiron, new_lake, case):
    (topic, table), lake = generated(andiron, *case), new_lake()
    for step in [table.snapshot, table.truncate, table.alter, table.snapshot]:
        step()
        table.change(25)
    for partition in table.draw.sample(range(PARTITIONS), PARTITIONS):
        flush(topic, table, [partition])
        lake.mirror(topic, "--option", "wholeSnapshots=true", "--partition-by", "bucket(2, id)")
    assert captured_rows(lake.spark.table(lake.name)) == ordered(table.rows)


@pytest.mark.wide
@pytest.mark.parametrize("case", [("avro", "toasted"), ("plain", "toasted"), ("avro", "altered"), ("schemas", "keyless")], ids="-".join)
def test_a_mirror_has_the_rows_that_recorded_statements_left(andiron, new_lake, case):
    lake = new_lake()
    lake.mirror(recorded(andiron, *case), "--no-dead-letters", "--option", "maxOffsetsPerTrigger=3")
    assert captured_rows(lake.spark.table(lake.name)) == expected_rows(*case)


def test_upkeep_bounds_the_table_and_spares_the_files_of_recent_readers(andiron, new_lake):
    topic, lake = Topic(andiron), new_lake({"andiron.mirror.max-snapshots-to-keep": 3})
    topic.send(numbers(range(21)))
    lake.mirror(topic, "--option", "maxOffsetsPerTrigger=1")
    assert [it["operation"] for it in lake.snapshots()] == ["append", "append", "replace"] and lake.snapshots()[-1]["total-data-files"] == "2"
    first = iceberg_tables.metadata_files(lake.path)[5]
    assert len(iceberg_tables.pyiceberg_rows(first)) == 5

    # The search for orphans spares what an expiry has just freed, and what lacks the table's mark.
    before, _ = lake.files()
    left = [lake.path / name for name in [f"data/killed-{min(before)}", "metadata/.v9.metadata.json.1.tmp", "data/of-another-table", "notes"]]
    for path in left:
        path.touch()
    for key, is_freed_kept in [("orphan-file-age-ms", True), ("expired-file-age-ms", False)]:
        lake.spark.sql(f"ALTER TABLE {lake.name} SET TBLPROPERTIES ('andiron.mirror.{key}' = 0)")
        lake.forget_last_commit()
        topic.send(numbers([21 + (not is_freed_kept)]))
        lake.mirror(topic)
        on_disk, needed = lake.files()
        assert on_disk >= before | needed if is_freed_kept else on_disk == needed
        assert [path.exists() for path in left] == [False, False, True, True]
    assert sorted(lake.rows("n")) == [(n,) for n in range(23)]


@pytest.mark.wide
def test_a_partition_without_new_files_is_merged_once(andiron, new_lake):
    topic, lake = Topic(andiron), new_lake({"andiron.mirror.max-snapshots-to-keep": 3})
    topic.send(numbers([0] * 4 + [1] * 10 + [0] + [2] * 26))
    lake.mirror(topic, "--option", "maxOffsetsPerTrigger=1", "--partition-by", "n")
    files = lake.spark.sql(f"SELECT partition.n, record_count FROM {lake.name}.files WHERE partition.n < 2").collect()
    assert sorted(map(tuple, files)) == [(0, 5), (1, 10)]


@pytest.mark.wide
@pytest.mark.parametrize("mode", ["--append", "--upsert"])
@pytest.mark.parametrize("catalog", ["s3", "rest"])
def test_every_record_once_after_kills_in_other_catalogs(no_cloud, request, start, tmp_path, catalog, mode):
    seed = int(os.environ.get("SEED", random.randrange(2**32)))
    print(f"SEED={seed}")
    draw, server, key = random.Random(seed), start(kafka_port=free_port()), "spark.sql.catalog.ice"
    topic, count = Topic(server, 2), 600
    topic.send((str(n % 200), None if n % 7 == 0 else b'{"n": %d}' % n) for n in range(count))
    with contextlib.ExitStack() as stack:
        if catalog == "rest":
            port = stack.enter_context(ReferenceCatalog(tmp_path)).port
            settings = {key: "org.apache.iceberg.spark.SparkCatalog", f"{key}.type": "rest", f"{key}.uri": f"http://127.0.0.1:{port}"}
        else:
            settings = iceberg_tables.catalog_settings(f"s3a://lake/{topic.name}")
            settings |= {f"spark.hadoop.{name}": it for name, it in request.getfixturevalue("minio").hadoop_keys().items()}
        settings |= {f"{key}.table-override.{name}": it for name, it in mirror_histories.EAGER_UPKEEP.items()}
        conf = [f"--conf={name}={it}" for name, it in settings.items()]
        words = ["--format", "iceberg", mode, "--option", "maxOffsetsPerTrigger=10", *conf]
        for _ in range(8):
            with mirroring(topic, "ice.db.t", *words) as process:
                assert (line := process.stdout.readline()).startswith("Mirroring"), line
                time.sleep(draw.uniform(0, 2))
                server.kill()
            server.start()
        topic.run("mirror", topic.name, "ice.db.t", "--available-now", *words)
        found = [json.loads(line)["n"] for line in topic.run("sql", "--json", *conf, "SELECT n FROM ice.db.t WHERE n >= 0").splitlines()]
    assert sorted(found) == [n for n in range(400 * (mode == "--upsert"), count) if n % 7]


def test_a_failure_of_upkeep_fails_no_batch(andiron, new_lake):
    topic, lake = Topic(andiron), new_lake({"andiron.mirror.max-snapshots-to-keep": "few"})
    topic.send(numbers([1]))
    lake.mirror(topic)
    assert lake.rows("n") == [(1,)]
    await_line(andiron, "andiron.mirror.max-snapshots-to-keep: few")


def test_a_job_mirrors_into_the_default_catalog_and_is_rewound(start, binary, tmp_path):
    api = Api(url := new_url())
    server = start(cwd=tmp_path, overrides=[f"{LISTENERS}={url}"])
    topic, jobs = Topic(server), Jobs(binary, server.remote, tmp_path)
    topic.send(numbers([1]))
    table = f"iceberg.kafka.`{topic.name}`"
    job = json.loads(jobs.ok("mirror", "--json", "--name", "lake", topic.name, "--format", "iceberg", "--interval", "100ms"))
    assert job["program"] == f"{topic.name} to {table}"
    wait_for("the row", lambda: jobs.rows(f"SELECT n FROM {table}") == [{"n": 1}])
    assert api.get("job/definition", job="lake")["mirror"]["format"] == "iceberg"
    wait_for("the graph", lambda: ("job lake", f"table iceberg.kafka.{topic.name}", None) in flows(api))
    jobs.ok("jobs", "rewind", "lake", "--to", "start", "--execute")
    assert jobs.rows(f"SELECT n FROM {table}") == []
    jobs.ok("jobs", "start", "lake")
    topic.send(numbers([2]))
    wait_for("the next row", lambda: jobs.rows(f"SELECT sum(n) AS n FROM {table}") == [{"n": 3}])


def test_mistakes_are_refused(andiron, new_lake, tmp_path):
    topic, lake, other = Topic(andiron), new_lake(), new_lake()
    topic.send(numbers([1]))
    assert "write ./orders" in topic.run("mirror", topic.name, "orders", "--format", "iceberg", code=1)
    assert "spark.sql.catalog.NAME" in topic.run("mirror", topic.name, "unknown.db.t", "--format", "iceberg", code=1)
    assert "<PATH>" in topic.run("mirror", topic.name, code=2)
    other.spark.sql(f"CREATE TABLE {other.name} (n INT) USING iceberg")
    assert "not a mirror of" in other.mirror(topic, code=1)
    assert "give --format iceberg" in topic.run("mirror", topic.name, other.path, code=1)

    lake.mirror(topic, "--checkpoint", tmp_path)
    schema = lake.spark.table(lake.name).schema
    lake.spark.sql(f"DROP TABLE {lake.name}")
    topic.send(numbers([2]))
    assert "start over with a new checkpoint" in lake.mirror(topic, "--checkpoint", tmp_path, code=1)

    lake.spark.createDataFrame([], schema).writeTo(lake.name).using("iceberg").create()
    assert "lacks what the query has written" in lake.mirror(topic, "--checkpoint", tmp_path, code=1)


@pytest.mark.wide
def test_a_batch_costs_as_much_after_many_as_after_a_tenth_of_them(start, tmp_path):
    """The batches follow each other at once, so freed files do not stay for an hour. benches/iceberg_mirror.py shows the figures."""
    total, server = int(os.environ.get("BATCHES", 20_000)), start()
    topic, window, samples = Topic(server), total // 20, []
    with iceberg_tables.session(server.remote, tmp_path) as spark:
        for key, value in [("expired-file-age-ms", 0), ("max-snapshots-to-keep", os.environ.get("SNAPSHOTS", 360))]:
            spark.conf.set(f"spark.sql.catalog.ice.table-override.andiron.mirror.{key}", value)
        topic.send(numbers([0]))
        reader = spark.readStream.options(maxOffsetsPerTrigger=10, targetSchema="").table(f"kafka.`{topic.name}`")
        writer = reader.writeStream.format("iceberg").options(schemaEvolution=True, mergeSchema=True, checkpointLocation=str(tmp_path / "checkpoint"))
        query, table = writer.start("ice.db.year"), tmp_path / "db/year"
        query.processAllAvailable()
        for first in range(0, total * 10, window * 10):
            before = cpu_seconds(server)
            topic.send(numbers(range(first + 1, first + window * 10 + 1)))
            query.processAllAvailable()
            sizes = [path.stat().st_size for path in (table / "metadata").iterdir()]
            samples.append({
                "batches": query.lastProgress["batchId"], "CPU ms": round((cpu_seconds(server) - before) * 1000 / window, 1),
                "ms": statistics.median(it["durationMs"]["triggerExecution"] for it in query.recentProgress),
                "MB of memory": round(server.memory_mb()[0]), "kB of metadata": sum(sizes) // 1000, "metadata files": len(sizes),
                "data files": len(list((table / "data").iterdir()))})
            print(samples[-1], flush=True)
        query.stop()
        assert tuple(spark.sql("SELECT count(*), count(DISTINCT n) FROM ice.db.year").first()) == (total * 10 + 1,) * 2
    if path := os.environ.get("SAMPLES_FILE"):
        with open(path, "w") as file:
            json.dump(samples, file)
    for measure in ["CPU ms", "MB of memory", "kB of metadata", "metadata files", "data files"]:
        assert min(it[measure] for it in samples[-2:]) <= max(it[measure] for it in samples[:2]) * 1.25, measure


def cpu_seconds(server):
    """Of its engine process."""
    with open(f"/proc/{engine_pid(server.process.pid)}/stat") as file:
        return sum(map(int, file.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")
