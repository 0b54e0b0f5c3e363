"""Scans and writes on three workers give what one process gives."""
import concurrent.futures
import os
import pathlib
import re
import shutil
import struct
import time
import uuid

import pyspark
import pytest
from load import create
from nodes import wait_for
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql.functions import udf
from server import free_port, with_engine
from sql_servers import running
from stores import Minio
from workers import THRESHOLD

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]
if not pyspark.__version__.startswith("3."):
    pytestmark.append(pytest.mark.wide)

SPARK_TABLES = pathlib.Path(__file__).parents[3] / "crates/spark/service/engine/testdata/delta"
COLUMNS = ["id", "concat('v', id) s", "timestamp_seconds(id * 5000) t", "elt(int(id % 3) + 1, 'a b', 'x:y%', null) k"]
FORMATS = {"parquet": {"compression": "zstd"}, "json": {"timestampFormat": "yyyy-MM-dd HH:mm:ss"}, "csv": {"header": True, "sep": ";"},
           "avro": {}, "xml": {"rowTag": "r"}, "text": {}}


@pytest.fixture(scope="module")
def sessions(no_cloud, spark, three_workers, minio):
    """Of one process and of the driver, in a zone that is not the machine's."""
    both = {"one": spark, "spread": three_workers.session()}
    for session in both.values():
        for name, value in {**minio.hadoop_keys(), "spark.sql.session.timeZone": "Asia/Kathmandu"}.items():
            session.conf.set(name, value)
    return both


@pytest.fixture
def same(sessions, three_workers):
    """same(call) -> what `call(session, name)` returns in both sessions. A DataFrame must run on workers alone, and gives its rows."""
    def run(call, name):
        result = call(sessions[name], name)
        if not hasattr(result, "collect"):
            return result
        plan = result._explain_string()
        assert name == "one" or ("OnWorkers" in plan and "InDriver" not in plan and Minio.SECRET_KEY not in plan), plan
        return result.collect()

    def compare(call):
        plans, fallbacks = three_workers.plans(), three_workers.fallbacks()
        expected, found = run(call, "one"), run(call, "spread")
        assert three_workers.fallbacks() == fallbacks, three_workers.driver.said()[-1000:]
        assert found == expected
        assert three_workers.plans() > plans
        return found

    return compare


@pytest.fixture(params=["local", "s3"])
def root(request, tmp_path):
    return str(tmp_path) if request.param == "local" else f"s3a://{Minio.BUCKET}/{uuid.uuid4().hex}"


def rows(spark, count=120):
    return spark.range(0, count, 1, 6).selectExpr(*COLUMNS)


def files(minio, folder):
    """Also hidden ones."""
    if folder.startswith("s3a:"):
        return minio.keys(folder.split("/", 3)[3] + "/")
    # Unlike `rglob`, this does not fail if the server removes a directory meanwhile.
    return [os.path.relpath(f"{parent}/{name}", folder) for parent, _, names in os.walk(folder) for name in names]


def error_class(call):
    with pytest.raises(PySparkException) as error:
        call()
    return re.search(r"\[([A-Z_.]+)]", str(error.value))[1]


def input_rows(frame, sink, checkpoint, **options):
    """Runs a stream to its end, and returns `numInputRows` of its batches."""
    query = frame.writeStream.format(sink).trigger(availableNow=True).start(checkpointLocation=str(checkpoint), **options)
    query.awaitTermination()
    return [progress["numInputRows"] for progress in query.recentProgress]


@pytest.mark.parametrize("root, format", [*(("local", format) for format in FORMATS), ("s3", "parquet"), ("s3", "csv")], indirect=["root"])
def test_files_are_written_and_read(same, minio, root, format):
    def read(spark, name):
        return spark.read.load(f"{root}/{name}", format, **FORMATS[format])

    def write(spark, name):
        frame = rows(spark).select("s", "k") if format == "text" else rows(spark)
        frame.write.save(f"{root}/{name}", format, partitionBy="k", **FORMATS[format])
        return read(spark, name)

    assert len(same(write)) == 120
    names = files(minio, f"{root}/spread")
    assert [name for name in names if name.startswith("_")] == ["_SUCCESS"]
    assert len(set(re.findall(r"part-\d+-(.{36})", " ".join(names)))) == 3, "each worker has its own UUID"
    assert len(same(lambda spark, _: read(spark, "one").where("k = 'x:y%'").selectExpr("k", "input_file_name()"))) == 40


@pytest.mark.wide
@pytest.mark.parametrize("format", ["parquet", "text"])
def test_a_large_file_is_read_in_ranges(same, spark, tmp_path, format):
    path = str(tmp_path / "large")
    spark.range(0, 12_000, 1, 1).selectExpr("rpad(id, 1000, ' ') value").write.save(path, format, compression="none")
    assert same(lambda spark, _: spark.read.load(path, format).selectExpr("int(value)")) == [(n,) for n in range(12_000)]


def test_a_parquet_scan_keeps_its_filter_limit_and_matching_of_names(same, spark, root):
    rows(spark).selectExpr("id", "named_struct('a', id, 'b', s) n").write.parquet(f"{root}/t")

    def read(spark):
        return spark.read.schema("ID long, N struct<B: string, A: long, c: int>").parquet(f"{root}/t")

    assert same(lambda spark, _: read(spark).where("n.a in (7, 110)").selectExpr("id + 1", "n.b", "n.c")) == [(8, "v7", None), (111, "v110", None)]
    assert len(same(lambda spark, _: read(spark).limit(30))) == 30
    assert same(lambda spark, _: read(spark).count()) == 120


def test_a_failed_write_keeps_its_class_and_the_old_files(same, minio, root):
    def fail(spark, name):
        path = f"{root}/{name}"
        rows(spark).write.json(path)
        before = files(minio, path)
        malformed = spark.read.json(path, "s int", mode="FAILFAST")
        found = error_class(lambda: rows(spark).select("id").union(malformed).write.json(path, "overwrite"))
        assert {file for file in files(minio, path) if not file.startswith("_temporary")} == set(before)
        return found

    assert same(fail).startswith("MALFORMED_RECORD_IN_PARSING")


@pytest.mark.wide
@pytest.mark.parametrize("root", ["s3"], indirect=True)
def test_workers_abort_the_uploads_of_a_failed_write(sessions, minio, root):
    value = "if(id < 199999, sha2(string(id), 512), raise_error(concat('bad row ', id))) value"
    with pytest.raises(PySparkException, match="bad row"):
        sessions["spread"].range(0, 200_000, 1, 2).selectExpr(value).write.text(root)
    wait_for("no upload", lambda: b"<Upload>" not in minio.request("GET", "", query={"uploads": ""}), 30)
    assert all(name.startswith("_temporary") for name in files(minio, root))


@pytest.mark.parametrize("table", sorted({path.name for path in SPARK_TABLES.iterdir()} - {"widened"}))
def test_delta_tables_of_spark_are_read(same, tmp_path, table):
    path = str(shutil.copytree(SPARK_TABLES / table, tmp_path / "a b%"))
    assert same(lambda spark, _: spark.read.load(path, "delta"))


def test_a_change_feed_over_deletion_vectors_is_read(same, tmp_path):
    path = shutil.copytree(SPARK_TABLES / "deletion_vectors", tmp_path / "t")
    first = path / f"_delta_log/{0:020}.json"
    first.write_text(first.read_text().replace('"configuration":{', '"configuration":{"delta.enableChangeDataFeed":"true",'))
    deleted = same(lambda spark, _: spark.read.load(str(path), "delta", readChangeFeed=True, startingVersion=2).select("id", "_change_type"))
    assert deleted == [(n, "delete") for n in range(20) if n % 5]


@pytest.mark.parametrize("mapping", ["none", "name"])
def test_delta_scans_keep_their_order_values_and_versions(same, spark, root, mapping):
    path = f"{root}/t"
    frame = rows(spark).selectExpr("*", "if(id > 3, named_struct('a', array(struct(id)), 'm', map(s, struct(t))), null) n", "trunc(t, 'year') d")
    frame.write.option("delta.columnMapping.mode", mapping).save(path, "delta", partitionBy=["k", "d"])
    frame.selectExpr("*", "1.5 added").write.save(path, "delta", "append", mergeSchema=True)

    assert len(same(lambda spark, _: spark.read.load(path, "delta").selectExpr("*", "input_file_name()"))) == 240
    assert len(same(lambda spark, _: spark.read.load(path, "delta", versionAsOf=0).where("k = 'a b' and id >= 60").select("d", "n.a"))) == 20
    assert len(same(lambda spark, _: spark.read.load(path, "delta").select("k"))) == 240


def test_a_cache_keeps_the_seeded_values_of_its_dataframe(three_workers, tmp_path):
    spark = three_workers.session()
    rows(spark).write.parquet(str(tmp_path / "rows"))
    for frame in spark.read.parquet(str(tmp_path / "rows")), spark.range(120).groupBy("id").count():
        seeded = frame.selectExpr("id", "rand(1)", "monotonically_increasing_id()")
        before = sorted(seeded.collect())
        assert sorted(seeded.cache().collect()) == before
        seeded.unpersist()


def test_a_join_of_delta_tables_keeps_its_order(same, spark, tmp_path):
    rows(spark).write.save(f"{tmp_path}/large", "delta")
    spark.range(100, 0, -9).write.save(f"{tmp_path}/small", "delta")
    for tables in [("large", "small"), ("small", "large")]:
        query = "SELECT * FROM " + " NATURAL JOIN ".join(f"delta.`{tmp_path}/{table}` {table}" for table in tables)
        assert len(same(lambda spark, _, query=query: spark.sql(query))) == 12


@pytest.mark.parametrize("root, is_optimized", [("local", False), ("s3", True)], indirect=["root"])
def test_delta_statements_keep_rules_and_the_change_feed(same, root, is_optimized):
    def change(spark, name):
        table = f"delta.`{root}/{name}`"
        spark.sql(f"""CREATE TABLE {table} (id long NOT NULL, s varchar(5), t timestamp, k string, h int GENERATED ALWAYS AS (hour(t)))
            USING delta PARTITIONED BY (k) TBLPROPERTIES (delta.enableChangeDataFeed = true, delta.autoOptimize.optimizeWrite = {is_optimized})""")
        spark.sql(f"ALTER TABLE {table} ADD CONSTRAINT small CHECK (id < 1000)")
        rows(spark).write.save(f"{root}/{name}", "delta", "append")
        assert not is_optimized or len(spark.table(table).inputFiles()) == 3
        rows(spark, 150).where("id >= 100").createOrReplaceTempView("source")
        counts = [spark.sql(statement).collect() for statement in [
            f"UPDATE {table} SET t = t + INTERVAL 1 HOUR WHERE id % 10 = 0",
            f"DELETE FROM {table} WHERE id % 7 = 0",
            f"""MERGE INTO {table} a USING source b ON a.id = b.id WHEN MATCHED AND b.id < 110 THEN DELETE
                WHEN MATCHED THEN UPDATE SET s = 'new' WHEN NOT MATCHED THEN INSERT (id, t, k) VALUES (b.id, b.t, b.k)"""]]
        spark.sql(f"OPTIMIZE {table}")
        return counts, [error_class(lambda value=value: spark.sql(f"UPDATE {table} SET {value} WHERE id = 1"))
                        for value in ["id = 1000", "id = null", "s = 'too long'"]]

    assert same(change)[1] == ["DELTA_VIOLATE_CONSTRAINT_WITH_VALUES", "DELTA_NOT_NULL_CONSTRAINT_VIOLATED", "DELTA_EXCEED_CHAR_VARCHAR_LIMIT"]
    assert len(same(lambda spark, name: spark.read.load(f"{root}/{name}", "delta").orderBy("id"))) == 126
    feed = same(lambda spark, name: spark.read.load(f"{root}/{name}", "delta", readChangeFeed=True, startingVersion=0)
                .where("id > 0").drop("_commit_timestamp").orderBy("_commit_version", "id", "_change_type"))
    assert len({row["_change_type"] for row in feed}) == 4


@pytest.mark.skipif(not os.path.exists("/proc/self/io"), reason="needs the I/O counters of Linux")
def test_the_driver_writes_only_the_delta_log(sessions, three_workers, tmp_path):
    def written():
        pids = with_engine(three_workers.driver.process.pid)
        return sum(int(re.search(r"wchar: (\d+)", pathlib.Path(f"/proc/{pid}/io").read_text())[1]) for pid in pids)

    spark, before, table = sessions["spread"], written(), f"delta.`{tmp_path}/t`"
    spark.range(0, 300_000, 1, 6).selectExpr("id", "xxhash64(id) h").write.save(f"{tmp_path}/t", "delta")
    size = sum(path.stat().st_size for path in tmp_path.rglob("*.parquet"))
    spark.sql(f"UPDATE {table} SET h = 0 WHERE id % 1000 = 0")
    spark.sql(f"DELETE FROM {table} WHERE id % 1000 = 1")
    spark.sql(f"MERGE INTO {table} a USING range(2, 300000, 1000) b ON a.id = b.id WHEN MATCHED THEN DELETE")
    assert written() - before < size / 2
    assert spark.table(table).selectExpr("count(*)", "count_if(h = 0)").first() == (299_400, 300)


@pytest.mark.parametrize("root, source, sink", [("local", "json", "json"), ("s3", "delta", "parquet"), ("local", "parquet", "noop")],
                         indirect=["root"])
def test_streams_count_their_rows(same, spark, root, tmp_path, source, sink):
    rows(spark).write.save(f"{root}/in", source)

    def stream(spark, name):
        frame = spark.readStream.load(f"{root}/in", source, None if source == "delta" else rows(spark).schema, maxFilesPerTrigger=4)
        return input_rows(frame.where("id % 2 = 0"), sink, tmp_path / f"checkpoint-{name}", path=f"{root}/{name}")

    assert same(stream) == [80, 40]
    assert sink == "noop" or len(same(lambda spark, name: spark.read.load(f"{root}/{name}", sink).orderBy("id"))) == 60


def test_the_rate_source_runs_on_workers(same, tmp_path):
    def stream(spark, name):
        frame = spark.readStream.format("rate-micro-batch").load(rowsPerBatch=50, numPartitions=4)
        return input_rows(frame, "memory", tmp_path / name, queryName="rate")

    assert same(stream) == [50]
    assert len(same(lambda spark, _: spark.table("rate"))) == 50


def test_kafka_is_written_and_read_through_an_alias(same, three_workers, tmp_path):
    bootstrap, alias = three_workers.driver.bootstrap, "127.0.0.1:1"
    options = {"format": "kafka", "kafka.bootstrap.servers": alias}

    def write(spark, name):
        spark.conf.set("spark.andiron.kafka.aliases", f"{alias}={bootstrap}")
        create(bootstrap, name, 6)
        records = rows(spark).selectExpr("k key", "s value", "int(id / 20) partition", "array(struct('h' key, binary(s) value)) headers")
        records.write.save(**options, topic=name)
        assert error_class(lambda: records.selectExpr("value", "string(null) topic").write.save(**options)) == "KAFKA_NULL_TOPIC_IN_DATA"
        return spark.read.load(**options, subscribe=name, includeHeaders=True, minPartitions=12).drop("topic", "timestamp")

    def stream(spark, name):
        frame = spark.readStream.load(**options, subscribe=name, startingOffsets="earliest", maxOffsetsPerTrigger=72)
        return input_rows(frame.where("offset > 0"), "delta", tmp_path / f"checkpoint-{name}", path=str(tmp_path / name))

    assert [row.value.decode() for row in same(write)] == [f"v{n}" for n in range(120)]
    producer_ids = {struct.unpack_from(">q", log.read_bytes(), 43) for log in three_workers.folder.rglob("spread-?/*.log")}
    assert len(producer_ids) >= 3
    assert same(stream) == [72, 48]
    assert same(lambda spark, name: spark.read.load(str(tmp_path / name), "delta").count()) == 114


def test_a_kafka_partition_is_read_beside_its_leader(new_cluster):
    cluster, port = new_cluster(), free_port()
    workers = {number: f"127.0.0.1:{free_port()}" for number in cluster.nodes}
    for number, node in cluster.nodes.items():
        node.properties["andiron.worker.listener"] = workers[number]
    cluster.nodes[1].properties.update({"spark.connect.grpc.binding.port": port, THRESHOLD: 0})
    cluster.start().create("t", 3)
    options = {"format": "kafka", "kafka.bootstrap.servers": cluster.nodes[1].bootstrap}

    spark = SparkSession.builder.remote(f"sc://localhost:{port}").create()
    try:
        records = rows(spark).selectExpr("s value", "int(id % 3) partition")
        wait_for("the workers", lambda: all(address in records._explain_string() for address in workers.values()))
        records.write.save(**options, topic="t")
        for number, partition in cluster.partitions("t").items():
            frame = spark.read.load(**options, assign=f'{{"t": [{number}]}}')
            assert f"[1 on {workers[partition.leader]}]" in frame._explain_string()
            assert frame.count() == 40
    finally:
        spark.stop()


def test_jdbc_is_read_on_workers_and_written_once(same):
    def write(spark, name):
        rows(spark).write.format("jdbc").save(**database.options, dbtable=name)
        table = spark.read.format("jdbc").load(**database.options, dbtable=name, partitionColumn="id", lowerBound=0, upperBound=120, numPartitions=6)
        return table.where("s <> 'v3' and t > timestamp_seconds(0)")

    with running("postgresql") as database:
        assert len(same(write)) == 118


def test_a_path_that_is_not_shared_stays_in_the_driver(start_workers, tmp_path):
    cluster = start_workers(count=1, settings={"andiron.query.shared.paths": tmp_path / "shared"})
    spark = cluster.session()
    for folder in ["shared", "target"]:
        (tmp_path / folder).mkdir(exist_ok=True)
    (tmp_path / "shared/link").symlink_to(tmp_path / "target")
    for format in ["parquet", "json", "delta"]:
        # The driver's working directory is `tmp_path`, and the worker has another.
        for folder in ["shared", "own", "shared/link"]:
            rows(spark).write.save(f"{folder}/{format}", format)
            frame = spark.read.load(f"{folder}/{format}", format)
            plan = frame._explain_string()
            assert ("OnWorkers" in plan, "outside andiron.query.shared.paths" in plan) == (folder == "shared", folder != "shared"), plan
            assert sorted(row.id for row in frame.collect()) == list(range(120))
    assert cluster.fallbacks() == 0


def test_an_interrupted_attempt_adds_no_rows(start_workers, minio, tmp_path):
    cluster = start_workers(settings={"andiron.worker.timeout.ms": 4000})
    spark, gate = cluster.session(), tmp_path / "gate"
    for name, value in minio.hadoop_keys().items():
        spark.conf.set(name, value)
    bucket = f"s3a://{Minio.BUCKET}/{uuid.uuid4().hex}"
    targets = {f"{tmp_path}/files": "parquet", f"{bucket}/files": "parquet", f"{bucket}/table": "delta"}

    @udf("long")
    def held(number):
        while not gate.exists():
            time.sleep(0.05)
        return number

    # Each worker completes the files of the first input, and waits in the second.
    frame = spark.range(0, 30, 1, 3).union(spark.range(30, 60, 1, 3).select(held("id")))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = [pool.submit(frame.write.save, path, format) for path, format in targets.items()]
        try:
            wait_for("the first files", lambda: all(len(files(minio, path)) >= 3 for path in targets), 60)
            cluster.workers[0].pause()
        finally:
            gate.touch()
        for write in writes:
            write.result()
    cluster.workers[0].resume()
    wait_for("the old tasks to end", lambda: cluster.workers[0].running_tasks() == 0)

    assert cluster.retries() >= len(targets)
    for path, format in targets.items():
        assert sorted(row.id for row in spark.read.load(path, format).collect()) == list(range(60))


@pytest.mark.wide
def test_rows_of_workers_get_distinct_identities(sessions, three_workers, tmp_path):
    spark, table = sessions["spread"], f"delta.`{tmp_path}`"
    spark.sql(f"CREATE TABLE {table} (n BIGINT GENERATED ALWAYS AS IDENTITY, id BIGINT) USING delta TBLPROPERTIES (delta.columnMapping.mode = 'id')")
    plans = three_workers.plans()
    spark.range(0, 120, 1, 6).write.save(str(tmp_path), "delta", "append")
    assert three_workers.plans() > plans
    spark.sql(f"MERGE INTO {table} t USING range(100, 200, 1, 6) s ON t.id = s.id WHEN NOT MATCHED THEN INSERT *")
    assert sorted(row.n for row in spark.table(table).collect()) == list(range(1, 201))
