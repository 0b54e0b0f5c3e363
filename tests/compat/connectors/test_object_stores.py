"""Files, tables and checkpoints on object stores: the same calls give the same results as on a local path, and failures are clear."""
import concurrent.futures
import gzip
import os
import re
import subprocess
import sys
import time
import uuid

import pytest
from azure_blobs import AzureBlobs
from azurite import Azurite
from cloud_storage import CloudStorage
from pyspark.errors import PySparkException
from server import free_port
from stores import Minio, Proxy

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

FORMATS = ["parquet", "json", "csv", "text", "avro"]
ROWS = [(f"v{n}", n % 2) for n in range(6)]
STORES = ["s3a", *(pytest.param(scheme, marks=pytest.mark.wide) for scheme in ["abfss", "wasbs", "gs"])]


@pytest.fixture(scope="module")
def azurite(tmp_path_factory):
    server = Azurite(tmp_path_factory.mktemp("azurite"))
    try:
        yield server.start()
    finally:
        server.stop()


@pytest.fixture(scope="module")
def doubles():
    """An account of Azure with a hierarchical namespace, and a bucket of Cloud Storage."""
    with AzureBlobs() as azure, CloudStorage() as google:
        yield {"abfss": azure, "gs": google}


@pytest.fixture
def session(spark, andiron):
    """session(settings, server) -> a new session, stopped when the case ends."""
    sessions = []

    def create(settings, server=andiron):
        sessions.append(type(spark).builder.remote(server.remote).create())
        for name, value in settings.items():
            sessions[-1].conf.set(name, value)
        return sessions[-1]

    yield create
    for created in sessions:
        created.stop()


@pytest.fixture
def folder():
    """A prefix that no other case uses."""
    return uuid.uuid4().hex


@pytest.fixture
def root(folder):
    return f"s3a://{Minio.BUCKET}/{folder}"


@pytest.fixture(params=STORES)
def same_as_local(request, session, minio, folder, tmp_path):
    """same_as_local(calls) runs the generator `calls(spark, root)` on a local folder and on the store; both must yield the same."""
    if request.param == "s3a":
        spark, root = session(minio.hadoop_keys()), f"s3a://{Minio.BUCKET}/{folder}"
    elif request.param != "wasbs":
        double = request.getfixturevalue("doubles")[request.param]
        spark, root = session(double.hadoop_keys()), f"{double.url}/{folder}"
    else:
        host = f"{Azurite.ACCOUNT}.blob.core.windows.net"
        spark = session(request.getfixturevalue("azurite").hadoop_keys(host))
        root = f"{request.param}://{Azurite.CONTAINER}@{host}/{folder}"

    def compare(calls):
        local = list(calls(spark, str(tmp_path)))
        assert list(calls(spark, root)) == local
        return local

    return compare


@pytest.fixture(scope="module")
def topic(andiron, spark):
    """The options that read ROWS from Kafka in two batches."""
    kafka = {"kafka.bootstrap.servers": andiron.bootstrap}
    spark.createDataFrame(ROWS, "value STRING, k INT").coalesce(1).write.format("kafka").options(topic="rows", **kafka).save()
    return {"subscribe": "rows", "startingOffsets": "earliest", "maxOffsetsPerTrigger": 4, **kafka}


def stream_writer(spark, topic, checkpoint):
    records = spark.readStream.format("kafka").options(**topic).load().selectExpr("string(value) AS value", "int(offset % 2) AS k")
    return records.writeStream.option("checkpointLocation", checkpoint).trigger(availableNow=True)


def numbers(spark, first, end):
    return spark.range(first, end, 1, 1).selectExpr("concat('v', id) AS value", "int(id % 2) AS k")


def rows(frame):
    return sorted(map(tuple, frame.collect()), key=repr)


def error_of(call):
    with pytest.raises(PySparkException) as raised:
        call()
    return str(raised.value)


def error_class(call):
    message = error_of(call)
    found = re.search(r"\[([A-Z_.]+)\]", message)
    assert found, message
    return found[1]


@pytest.mark.parametrize("kind", [*FORMATS, "delta"])
def test_save_modes_and_partitions(same_as_local, kind):
    def calls(spark, root):
        def save(first, end, mode, **options):
            numbers(spark, first, end).write.format(kind).partitionBy("k").mode(mode).options(**options).save(f"{root}/out")
            return rows(spark.read.format(kind).load(f"{root}/out"))

        yield save(0, 6, "error")
        yield error_class(lambda: save(6, 8, "error"))
        yield save(6, 8, "ignore")
        yield save(6, 8, "append")
        yield save(9, 10, "overwrite", partitionOverwriteMode="dynamic")
        yield save(10, 11, "overwrite")
        yield error_class(lambda: spark.read.format(kind).load(f"{root}/ou").collect())

    assert same_as_local(calls)[0] == ROWS


def test_globs_and_lists_of_paths(same_as_local):
    def calls(spark, root):
        for number, name in enumerate(["a1", "a2", "a10", "b/c"]):
            numbers(spark, 2 * number, 2 * number + 2).write.partitionBy("k").json(f"{root}/{name}")
        for pattern in ["a1", "a1/", "a?/k=0", "a*/*/*.json", "{a1,b/c}/k=1", "a[2-9]"]:
            yield rows(spark.read.json(f"{root}/{pattern}"))
        yield rows(spark.read.json([f"{root}/a1/k=0", f"{root}/a2/k=1"]))
        yield rows(spark.read.option("basePath", f"{root}/a1").json(f"{root}/a1/k=1"))
        yield rows(spark.read.options(recursiveFileLookup=True, pathGlobFilter="*.json").json(f"{root}/b"))
        yield error_class(lambda: spark.read.json(f"{root}/z*").collect())

    same_as_local(calls)


@pytest.mark.parametrize("kind", ["parquet", "delta"])
def test_special_characters_in_paths_and_partitions(same_as_local, kind):
    values = ["a b", "a/b", "50%", "a%20b", "x=y:z", "ü+#?", "[*]~{}", None]

    def calls(spark, root):
        spark.createDataFrame(list(enumerate(values)), "id INT, p STRING").write.format(kind).partitionBy("p").save(f"{root}/ä b")
        yield rows(spark.read.format(kind).load(f"{root}/ä b"))

    assert same_as_local(calls) == [list(enumerate(values))]


def test_a_failed_overwrite_keeps_the_old_files(same_as_local):
    def calls(spark, root):
        numbers(spark, 0, 6).write.parquet(f"{root}/out")
        failing = spark.range(0, 40_000, 1, 2).selectExpr("if(id < 39999, string(id), raise_error(concat('bad row ', id))) AS value")
        assert "bad row" in error_of(lambda: failing.write.mode("overwrite").parquet(f"{root}/out"))
        yield rows(spark.read.parquet(f"{root}/out"))

    assert same_as_local(calls) == [ROWS]


@pytest.mark.wide
@pytest.mark.parametrize("kind", ["csv", "delta"])
def test_large_files(same_as_local, kind):
    def calls(spark, root):
        spark.range(0, 200_000, 1, 1).selectExpr("sha2(string(id), 512) AS value").write.format(kind).save(f"{root}/out")
        yield rows(spark.read.format(kind).load(f"{root}/out").toDF("value").selectExpr("count(*)", "sum(crc32(value))"))

    same_as_local(calls)


def test_delta_statements(same_as_local):
    def calls(spark, root):
        table = f"delta.`{root}/t`"
        numbers(spark, 0, 6).write.format("delta").partitionBy("k").option("delta.checkpointInterval", 2).save(f"{root}/t")
        for statement in [
            f"INSERT INTO {table} VALUES ('new', 2)",
            f"UPDATE {table} SET value = 'updated' WHERE value = 'v1'",
            f"DELETE FROM {table} WHERE value = 'v2'",
            f"""MERGE INTO {table} t USING (SELECT * FROM VALUES ('v3', 7), ('v9', 8) AS s(value, k)) s ON t.value = s.value
                WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *""",
            f"INSERT OVERWRITE {table} VALUES ('only', 0)",
        ]:
            yield rows(spark.sql(statement)), rows(spark.sql(f"SELECT * FROM {table}"))
        yield rows(spark.sql(f"SELECT * FROM {table} VERSION AS OF 3"))
        yield rows(spark.read.format("delta").load(f"{root}/t@v0"))

    assert same_as_local(calls)[-1] == ROWS


@pytest.mark.parametrize("kind", ["parquet", "delta"])
def test_a_table_with_a_location(same_as_local, kind):
    def calls(spark, root):
        spark.sql(f"CREATE TABLE located (value STRING, k INT) USING {kind} PARTITIONED BY (k) LOCATION '{root}/t'")
        try:
            yield rows(spark.table("located"))
            numbers(spark, 0, 6).write.insertInto("located")
            yield rows(spark.sql("SELECT * FROM located WHERE k = 1"))
        finally:
            spark.sql("DROP TABLE located")
        yield rows(spark.read.format(kind).load(f"{root}/t"))

    assert same_as_local(calls)[-1] == ROWS


@pytest.mark.parametrize("kind", ["parquet", "json", "delta"])
def test_a_stream_continues_from_its_checkpoint(same_as_local, topic, kind):
    def calls(spark, root):
        for _ in range(2):
            stream_writer(spark, topic, f"{root}/checkpoint").format(kind).partitionBy("k").start(f"{root}/out").awaitTermination()
            yield rows(spark.read.format(kind).load(f"{root}/out").select("value", "k"))

    assert same_as_local(calls) == [ROWS, ROWS]


@pytest.mark.parametrize("kind", ["parquet", "delta"])
def test_a_batch_that_runs_again_is_written_once(session, minio, topic, root, folder, kind):
    spark = session(minio.hadoop_keys())
    for _ in range(2):
        stream_writer(spark, topic, f"{root}/checkpoint").format(kind).start(f"{root}/out").awaitTermination()
        assert rows(spark.read.format(kind).load(f"{root}/out")) == ROWS
        assert minio.keys(f"{folder}/checkpoint/commits/") == ["0", "1"]
        minio.request("DELETE", f"{folder}/checkpoint/commits/1")


def test_objects_of_another_program_are_read(session, minio, root, folder):
    minio.request("PUT", f"{folder}/in/")
    minio.request("PUT", f"{folder}/in/_SUCCESS")
    minio.request("PUT", f"{folder}/in/a b%20.csv", b"1,a\n")
    minio.request("PUT", f"{folder}/in/b.csv.gz", gzip.compress(b"2,b\n"))
    spark = session(minio.hadoop_keys())
    assert rows(spark.read.csv(f"{root}/in")) == [("1", "a"), ("2", "b")]
    assert rows(spark.read.csv(f"s3://{Minio.BUCKET}/{folder}/in/b.csv.gz")) == [("2", "b")]


@pytest.mark.wide
def test_a_listing_of_several_pages(session, minio, root, folder):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: minio.request("PUT", f"{folder}/in/{n:04}.txt", f"{n}\n".encode()), range(1050)))
    spark = session(minio.hadoop_keys())
    assert rows(spark.read.text(f"{root}/in").selectExpr("count(*)", "sum(int(value))")) == [(1050, sum(range(1050)))]


@pytest.mark.parametrize("prefix", ["spark.hadoop.fs.s3a.", f"fs.s3a.bucket.{Minio.BUCKET}."])
def test_spellings_of_hadoop_keys(session, minio, root, prefix):
    spark = session({name.replace("fs.s3a.", prefix): value for name, value in minio.hadoop_keys().items()})
    numbers(spark, 0, 6).write.parquet(root)
    assert rows(spark.read.parquet(root)) == ROWS


@pytest.mark.usefixtures("kafka_port")
def test_a_program_sets_its_hadoop_configuration(binary, andiron, minio, root, folder, tmp_path):
    (tmp_path / "job.py").write_text(f"""
from pyspark.sql import SparkSession
spark = SparkSession.builder.config("spark.hadoop.fs.s3a.endpoint", {minio.endpoint!r}).getOrCreate()
spark.sparkContext._jsc.hadoopConfiguration().set("fs.s3a.secret.key", {Minio.SECRET_KEY!r})
spark.range(3).write.json({root!r})
""")
    command = [binary, "run", "--remote", andiron.remote, "--conf", f"spark.hadoop.fs.s3a.access.key={Minio.ACCESS_KEY}", "job.py"]
    done = subprocess.run(command, cwd=tmp_path, env={**os.environ, "PYSPARK_PYTHON": sys.executable}, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "_SUCCESS" in minio.keys(f"{folder}/")


def test_environment_variables_and_the_warehouse(start, session, minio, root, folder, tmp_path, monkeypatch):
    for name, value in minio.variables().items():
        monkeypatch.setenv(name, value)
    warehouse = [f"spark.sql.warehouse.dir={root}"]
    first = session({}, start(overrides=warehouse))
    for kind in ["parquet", "delta"]:
        numbers(first, 0, 6).write.format(kind).saveAsTable(f"t_{kind}")

    second = session({}, start(tmp_path / "second", overrides=warehouse))
    for kind in ["parquet", "delta"]:
        assert rows(second.table(f"t_{kind}")) == ROWS and minio.keys(f"{folder}/t_{kind}/")
        second.sql(f"DROP TABLE t_{kind}")
        assert not minio.keys(f"{folder}/t_{kind}/")


@pytest.mark.parametrize("call", ["read", pytest.param("write", marks=pytest.mark.wide), "delta", pytest.param("stream", marks=pytest.mark.wide)])
@pytest.mark.parametrize("wrong", ["access.key", "secret.key", "bucket", "endpoint"])
def test_a_wrong_setting_gives_one_sentence_within_ten_seconds(session, minio, topic, wrong, call):
    settings = minio.hadoop_keys(f"http://127.0.0.1:{free_port()}" if wrong == "endpoint" else None)
    if wrong.endswith(".key"):
        settings[f"fs.s3a.{wrong}"] = "a-wrong-value"
    spark, path = session(settings), f"s3a://{'missing' if wrong == 'bucket' else Minio.BUCKET}/t"

    began = time.monotonic()
    message = error_of({
        "read": lambda: spark.read.parquet(path).collect(),
        "write": lambda: spark.range(1).write.parquet(path),
        "delta": lambda: spark.range(1).write.format("delta").save(path),
        "stream": lambda: stream_writer(spark, topic, path).format("noop").start().awaitTermination(),
    }[call])
    print(message)
    assert time.monotonic() - began < 10
    assert wrong.split(".")[-1] in message and "\n" not in message.strip() and "<" not in message and len(message) < 400
    assert settings["fs.s3a.secret.key"] not in message


@pytest.mark.parametrize("path", ["hdfs://127.0.0.1:1/t", "dbfs:/t"])
def test_other_file_systems_are_refused_by_name(spark, topic, path):
    for call in [
        lambda: spark.read.parquet(path).collect(),
        lambda: spark.range(1).write.json(path),
        lambda: spark.range(1).write.format("delta").save(path),
        lambda: spark.sql(f"CREATE TABLE refused (id INT) USING parquet LOCATION '{path}'"),
        lambda: stream_writer(spark, topic, path).format("noop").start().awaitTermination(),
    ]:
        message = error_of(call)
        assert path.split(":")[0] in message and "not supported" in message


def test_a_store_that_ignores_conditions_is_refused(session, minio, topic, root, folder):
    with Proxy(minio, drop_conditions=True) as proxy:
        spark = session(minio.hadoop_keys(proxy.endpoint))
        assert "If-None-Match" in error_of(lambda: spark.range(1).write.format("delta").save(f"{root}/t"))
        assert "If-None-Match" in error_of(lambda: stream_writer(spark, topic, f"{root}/checkpoint").format("noop").start().awaitTermination())
    assert not [key for key in minio.keys(f"{folder}/") if re.search(r"_delta_log/\d|offsets/\d", key)]


def test_no_secret_is_shown_or_stored(start, session, minio, topic, root, folder, tmp_path, monkeypatch):
    monkeypatch.setenv("ANDIRON_LOG", "debug")
    server = start(cwd=tmp_path)
    spark = session(minio.hadoop_keys(), server)
    texts = []
    for kind in ["parquet", "delta"]:
        query = stream_writer(spark, topic, f"{root}/checkpoint-{kind}").format(kind).start(f"{root}/{kind}")
        query.awaitTermination()
        spark.sql(f"CREATE TABLE t_{kind} USING {kind} LOCATION '{root}/{kind}'")
        texts += [query.recentProgress, spark.sql(f"EXPLAIN EXTENDED SELECT * FROM t_{kind}").collect()]
        texts += [spark.sql(f"DESCRIBE EXTENDED t_{kind}").collect(), error_of(spark.read.format(kind).load(f"{root}/missing").collect)]
    texts.append(error_of(lambda: spark.read.json(f"s3a://{Minio.ACCESS_KEY}:{Minio.SECRET_KEY}@{Minio.BUCKET}/missing").collect()))
    texts += [spark.sql("SET").collect(), server.said()]
    texts += [minio.request("GET", f"{folder}/{key}") for key in minio.keys(f"{folder}/")]
    texts += [file.read_bytes() for file in tmp_path.rglob("*") if file.is_file() and server.log_dir not in file.parents]
    assert not [text for text in texts if Minio.SECRET_KEY in str(text)]


def test_a_failed_write_leaves_no_object(session, minio, root, folder):
    value = "if(id < 199999, sha2(string(id), 512), raise_error(concat('bad row ', id))) AS value"
    failing = session(minio.hadoop_keys()).range(0, 200_000, 1, 2).selectExpr(value)
    assert "bad row" in error_of(lambda: failing.write.text(root))
    assert not minio.keys(f"{folder}/") and b"<Upload>" not in minio.request("GET", "", query={"uploads": ""})


@pytest.mark.parametrize("kind", ["parquet", "csv"])
def test_objects_and_local_files_are_read_together(session, minio, root, tmp_path, kind):
    spark, paths = session(minio.hadoop_keys()), [f"{root}/a b", str(tmp_path / "local")]
    for path in paths:
        spark.sql("SELECT date'2024-01-31' AS day").write.format(kind).save(path)
    found = rows(spark.read.format(kind).schema("day DATE").load(paths).selectExpr("input_file_name()", "string(day)"))
    assert [(name.rsplit("/", 1)[0], day) for name, day in found] == [(f"file://{paths[1]}", "2024-01-31"), (f"{root}/a%20b", "2024-01-31")]


def test_the_log_of_a_file_sink_is_compacted(session, andiron, minio, root, folder):
    spark, kafka = session(minio.hadoop_keys()), {"kafka.bootstrap.servers": andiron.bootstrap}
    numbers(spark, 0, 11).write.format("kafka").options(topic=folder, **kafka).save()
    topic = {"subscribe": folder, "startingOffsets": "earliest", "maxOffsetsPerTrigger": 1, **kafka}
    stream_writer(spark, topic, f"{root}/checkpoint").format("json").start(f"{root}/out").awaitTermination()
    minio.request("PUT", f"{folder}/out/uncommitted.json", b'{"value": "stray"}')
    assert "9.compact" in minio.keys(f"{folder}/out/_spark_metadata/")
    assert rows(spark.read.json(f"{root}/out").select("value", "k")) == rows(numbers(spark, 0, 11))
