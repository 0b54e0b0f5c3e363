"""Keys that are no ordinary paths, markers of directories and of complete results, and keys whose deletion fails."""
import itertools
import json
import urllib.parse
import uuid

import pytest
from azurite import Azurite
from bucket import Bucket, error
from cloud_storage import CloudStorage
from pyspark.errors import PySparkException
from pyspark.sql.functions import lit
from server import Andiron

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud", "buckets")]

# Spark on S3A reads none of these.
UNSEEN = ["", "/a.json", "k=0/", "k=0//a.json", "_logs//a.json", "_logs/a\x01\r\n.json", ".hidden\x7f"]
UNREACHABLE = ["./a.json", "k=0/../a.json"]


@pytest.fixture(scope="module")
def andiron(binary, no_cloud, tmp_path_factory):
    server = Andiron(binary, tmp_path_factory.mktemp("andiron"), overrides=["spark.sql.warehouse.dir=s3a://lake/warehouse"]).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def buckets(spark):
    with Bucket() as s3, CloudStorage() as gcs:
        gcs.is_public = True
        # The cases use the same keys in quick succession.
        gcs.write_interval = 0
        settings = {**s3.hadoop_keys(), "fs.gs.storage.root.url": gcs.endpoint, "fs.gs.auth.type": "UNAUTHENTICATED"}
        for name, value in {**settings, "spark.databricks.delta.retentionDurationCheck.enabled": "false"}.items():
            spark.conf.set(name, value)
        yield {"s3a": s3, "gs": gcs}


@pytest.fixture
def scheme():
    return "s3a"


@pytest.fixture
def bucket(buckets, scheme):
    bucket = buckets[scheme]
    bucket.objects.clear()
    bucket.answer, bucket.refusal, bucket.page = bucket.serve, lambda key: None, 4
    return bucket


def add(bucket, folder, keys):
    for key in keys:
        bucket.put(f"{folder}/{key}", b"" if key == "" or key.endswith("/") else b'{"id":99}\n')


def numbers(spark, first, end):
    return spark.range(first, end, 1, 2).selectExpr("id", "id % 2 AS k")


def ids(frame):
    return sorted(row.id for row in frame.collect())


@pytest.mark.parametrize("scheme", ["s3a", "gs"])
def test_odd_keys_are_skipped_by_reads_and_deleted_by_an_overwrite(spark, bucket, scheme):
    path = f"{scheme}://lake/t"
    numbers(spark, 0, 4).write.partitionBy("k").json(path)
    add(bucket, "t", UNSEEN + UNREACHABLE)
    for frame in [spark.read.json(path), spark.read.json(f"{path}/*/*"), spark.read.json(path, recursiveFileLookup=True)]:
        assert ids(frame) == [0, 1, 2, 3]

    numbers(spark, 4, 6).write.json(path, "overwrite")
    assert ids(spark.read.json(path)) == [4, 5]
    assert [key for key in bucket.keys("t/") if not key.startswith("part-")] == sorted([*UNREACHABLE, "_SUCCESS"])


@pytest.mark.parametrize("scheme", ["s3a", "gs"])
def test_a_visible_key_with_a_control_character_is_read(spark, bucket, scheme):
    add(bucket, "t", ["k=a\tb/c\x01&.json"])
    rows = spark.read.json(f"{scheme}://lake/t").selectExpr("id", "k", "input_file_name()").collect()
    assert rows == [(99, "a\tb", f"{scheme}://lake/t/k=a%09b/c%01&.json")]
    assert ids(spark.read.json(f"{scheme}://lake/t/k=*/c*")) == [99]

    spark.range(0, 1, 1, 1).write.parquet(f"{scheme}://lake/p")
    bucket.objects["p/a\r.parquet"] = bucket.objects[f"p/{bucket.keys('p/')[-1]}"]
    assert ids(spark.read.parquet(f"{scheme}://lake/p")) == [0, 0]


def test_keys_that_xml_changes_or_forbids_are_read_and_deleted(spark, bucket):
    add(bucket, "t", ["next line\x85.json", "line separator\u2028.json", "no character\uffff.json", " spaces.json "])
    assert ids(spark.read.json("s3a://lake/t")) == [99] * 4
    spark.range(0, 1, 1, 1).write.json("s3a://lake/t", "overwrite")
    assert [key[:5] for key in bucket.keys("t/")] == ["_SUCC", "part-"]


def test_a_request_for_an_odd_key_has_a_valid_signature(spark, andiron, minio):
    session = type(spark).builder.remote(andiron.remote).create()
    for name, value in minio.hadoop_keys().items():
        session.conf.set(name, value)
    minio.request("PUT", "t/empty/")
    minio.request("PUT", "t/a\tb.json", b'{"id":99}\n')
    assert ids(session.read.json("s3a://lake/t")) == [99]
    session.range(1).write.json("s3a://lake/t", "overwrite")
    assert [key[:5] for key in minio.keys("t/")] == ["_SUCC", "part-"]
    session.stop()


@pytest.mark.wide
def test_odd_names_on_azure(spark, tmp_path):
    azurite, host = Azurite(tmp_path), f"{Azurite.ACCOUNT}.blob.core.windows.net"
    try:
        for name, value in azurite.start().hadoop_keys(host).items():
            spark.conf.set(name, value)
        for key in ["t/a.json", "t/k=0/", "t/_logs//a.json"]:
            azurite.request("PUT", key, b'{"id":99}\n')
        path = f"wasbs://{Azurite.CONTAINER}@{host}/t"
        assert ids(spark.read.json(path, recursiveFileLookup=True)) == [99]
        spark.range(1).write.json(path, "overwrite")
        assert azurite.request("GET", query={"restype": "container", "comp": "list"}).count(b"<Blob>") == 2
    finally:
        azurite.stop()


def test_a_stream_has_odd_keys_in_its_input_checkpoint_and_output(spark, bucket):
    for folder in ["in", "out", "out/_spark_metadata", "checkpoint", "checkpoint/offsets", "checkpoint/commits", "checkpoint/sources/0"]:
        add(bucket, folder, ["", "/0", ".a\x01", "./0"])
    for id in range(2):
        bucket.put(f"in/{id}\n.json", b'{"id":0}\n{"id":%d}\n' % id)
        writer = spark.readStream.schema("id LONG").json("s3a://lake/in").dropDuplicates().writeStream.trigger(availableNow=True)
        writer.start("s3a://lake/out", "json", checkpointLocation="s3a://lake/checkpoint").awaitTermination()
        add(bucket, "checkpoint/state", ["", "/0"])
    assert ids(spark.read.json("s3a://lake/out")) == [0, 1]


@pytest.mark.parametrize("scheme", ["s3a", "gs"])
def test_vacuum_deletes_odd_keys_unless_they_are_hidden_or_needed(spark, bucket, scheme):
    path, needed = f"{scheme}://lake/{(folder := uuid.uuid4().hex)}", "needed\t.parquet"
    spark.range(0, 1, 1, 1).write.save(path, "delta")
    [own] = [key for key in bucket.keys(f"{folder}/") if key.endswith(".parquet")]
    action = {"path": urllib.parse.quote(needed), "partitionValues": {}, "size": 1, "modificationTime": 0, "dataChange": True}
    bucket.put(f"{folder}/_delta_log/{1:020}.json", json.dumps({"add": action}).encode())
    add(bucket, folder, [*UNSEEN, *UNREACHABLE, needed, "stray\t.parquet", "_delta_log/", "_delta_log//a"])

    spark.sql(f"VACUUM delta.`{path}` RETAIN 0 HOURS")
    assert [key for key in bucket.keys(f"{folder}/") if not key.startswith("_delta_log")] == sorted([*UNSEEN, *UNREACHABLE, needed, own])


def test_vacuum_fails_if_a_file_cannot_be_deleted(spark, bucket):
    spark.range(1).write.save("s3a://lake/vacuumed", "delta")
    add(bucket, "vacuumed", ["stray"])
    bucket.refusal = lambda key: "AccessDenied"
    with pytest.raises(PySparkException, match="s3a://lake/vacuumed/stray was denied"):
        spark.sql("VACUUM delta.`s3a://lake/vacuumed` RETAIN 0 HOURS")
    assert spark.sql("DESCRIBE HISTORY delta.`s3a://lake/vacuumed`").first().operationParameters == {"status": "FAILED"}


def test_convert_refuses_a_key_with_a_control_character(spark, bucket):
    add(bucket, "t", ["a\t.parquet"])
    with pytest.raises(PySparkException, match="a key with a control character"):
        spark.sql("CONVERT TO DELTA parquet.`s3a://lake/t`")


@pytest.mark.parametrize("format", ["json", "delta"])
def test_a_dropped_table_leaves_no_marker_and_can_be_created_again(spark, bucket, format):
    spark.sql("CREATE DATABASE IF NOT EXISTS shop")
    for first in [0, 4]:
        numbers(spark, first, first + 2).write.saveAsTable("shop.t", format, partitionBy="k")
        add(bucket, "warehouse/shop.db/t", UNSEEN + UNREACHABLE)
        assert ids(spark.table("shop.t")) == [first, first + 1]
        spark.sql("DROP TABLE shop.t")
        assert bucket.keys("warehouse/shop.db/t/") == UNREACHABLE

    add(bucket, "warehouse/shop.db", ["", "dropped/"])
    spark.sql("DROP DATABASE shop")
    assert bucket.keys() == [f"warehouse/shop.db/t/{key}" for key in UNREACHABLE]


def test_a_table_on_cloud_storage_is_truncated_and_dropped_with_its_markers(start, buckets, spark):
    gcs, server = buckets["gs"], start(overrides=["spark.sql.warehouse.dir=gs://lake/warehouse"])
    session = type(spark).builder.remote(server.remote).create()
    for name in ["fs.gs.storage.root.url", "fs.gs.auth.type"]:
        session.conf.set(name, spark.conf.get(name))
    numbers(session, 0, 2).write.saveAsTable("t", "json", partitionBy="k")
    # As in Spark, the partitions stay after TRUNCATE.
    for statement, left in [("TRUNCATE", [f"{folder}_andiron_directory" for folder in ["", "k=0/", "k=1/"]]), ("DROP", [])]:
        add(gcs, "warehouse/t", UNSEEN)
        session.sql(f"{statement} TABLE t")
        assert gcs.keys("warehouse/t/") == left
    session.stop()


@pytest.mark.parametrize("code", ["InternalError", "SlowDown"])
def test_the_keys_that_fail_in_a_bulk_deletion_are_sent_again(spark, bucket, code):
    add(bucket, "t", [f"{number}.json" for number in range(8)])
    failures = itertools.cycle([code, None])
    bucket.refusal = lambda key: next(failures)
    numbers(spark, 0, 2).write.json("s3a://lake/t", "overwrite")
    assert ids(spark.read.json("s3a://lake/t")) == [0, 1] and "t/_SUCCESS" in bucket.objects


@pytest.mark.parametrize("statement", ["INSERT OVERWRITE kept SELECT 5, 1", "TRUNCATE TABLE kept", "DROP TABLE kept"])
@pytest.mark.parametrize("refused", ["_SUCCESS", "k=0"])
def test_a_key_that_cannot_be_deleted_leaves_the_old_result_or_no_marker(spark, bucket, statement, refused):
    numbers(spark, 0, 4).write.saveAsTable("kept", "json", partitionBy="k")
    bucket.refusal = lambda key: "AccessDenied" if refused in key else None
    with pytest.raises(PySparkException, match=f"s3a://lake/warehouse/kept/{refused}.* was denied"):
        spark.sql(statement)
    assert ("warehouse/kept/_SUCCESS" in bucket.objects) == (refused == "_SUCCESS") == (ids(spark.table("kept")) == [0, 1, 2, 3])


@pytest.mark.parametrize("allowed", [["PUT"], ["PUT", "GET"]])
def test_an_append_needs_only_the_right_to_put(spark, bucket, allowed):
    numbers(spark, 0, 2).write.json("s3a://lake/t")
    bucket.answer = lambda request: bucket.serve(request) if request.command in allowed else error(403, "AccessDenied")
    numbers(spark, 2, 4).write.json("s3a://lake/t", "append")
    bucket.answer = bucket.serve
    assert ids(spark.read.json("s3a://lake/t")) == [0, 1, 2, 3]


@pytest.mark.parametrize("mode", ["append", "overwrite"])
def test_a_write_that_is_rolled_back_restores_the_marker(spark, bucket, mode):
    add(bucket, "t", ["a.json", "_SUCCESS"])
    bucket.answer = lambda request: error(403, "AccessDenied") if request.key.startswith("t/part-00001") else bucket.serve(request)
    with pytest.raises(PySparkException, match="was denied"):
        numbers(spark, 0, 2).write.json("s3a://lake/t", mode)
    assert bucket.keys("t/") == ["_SUCCESS", "a.json"] and bucket.objects["t/_SUCCESS"].content == b'{"id":99}\n'


def test_a_dynamic_overwrite_removes_the_markers_of_the_partitions_that_it_replaces_first(spark, bucket):
    add(bucket, "t", ["k=0/a.json", "k=0/_SUCCESS", "k=0/deep/a.json", "k=1/a.json", "k=1/_SUCCESS"])
    states = []
    bucket.answer = lambda request: (states.append(bucket.keys("t/k=0/")), bucket.serve(request))[1]
    numbers(spark, 0, 1).write.option("partitionOverwriteMode", "dynamic").save("s3a://lake/t", "json", "overwrite", "k")
    assert {tuple(keys) for keys in states if "_SUCCESS" in keys} == {("_SUCCESS", "a.json", "deep/a.json")}
    assert [key[:9] for key in bucket.keys("t/")] == ["_SUCCESS", "k=0/part-", "k=1/_SUCC", "k=1/a.jso"]


@pytest.mark.parametrize("mode", ["append", "overwrite"])
def test_a_local_write_that_stops_between_two_files_leaves_no_marker(spark, tmp_path, mode):
    numbers(spark, 0, 1).write.save(str(tmp_path), "json", "overwrite", "k")
    (tmp_path / "k=1").write_text("a file in the place of the second partition")
    with pytest.raises(PySparkException):
        numbers(spark, 2, 4).withColumn("j", lit(0)).write.save(str(tmp_path), "json", mode, ["k", "j"], partitionOverwriteMode="dynamic")
    assert (tmp_path / "k=0/j=0").exists() and not (tmp_path / "_SUCCESS").exists()


@pytest.mark.parametrize("mode", ["static", "dynamic"])
def test_a_local_overwrite_replaces_a_partition_that_is_a_link(spark, tmp_path, mode):
    numbers(spark, 0, 1).select("id").write.json(str(tmp_path / "elsewhere"))
    (tmp_path / "t").mkdir()
    (tmp_path / "t/k=0").symlink_to(tmp_path / "elsewhere")
    numbers(spark, 2, 4).write.save(str(tmp_path / "t"), "json", "overwrite", "k", partitionOverwriteMode=mode)
    assert [ids(spark.read.json(str(tmp_path / name))) for name in ["t", "elsewhere"]] == [[2, 3], [0]]


@pytest.mark.parametrize("mode", ["dyanmic", "dynamic ", "true"])
def test_an_unknown_mode_of_overwrite_deletes_no_partition(spark, tmp_path, mode):
    name = f"mode_{uuid.uuid4().hex}"
    numbers(spark, 0, 2).write.saveAsTable(name, "json", partitionBy="k", path=str(tmp_path))
    for overwrite in [lambda writer: writer.partitionBy("k").json(str(tmp_path)), lambda writer: writer.insertInto(name)]:
        with pytest.raises(PySparkException, match=f"No value found for '{mode.upper()}'"):
            overwrite(numbers(spark, 2, 3).write.mode("overwrite").option("partitionOverwriteMode", mode))
    assert ids(spark.read.json(str(tmp_path))) == [0, 1]


def test_a_dynamic_overwrite_follows_a_link_above_the_partitions(spark, tmp_path):
    numbers(spark, 0, 2).write.partitionBy("k").json(str(tmp_path / "elsewhere"))
    (tmp_path / "t").mkdir()
    (tmp_path / "t/j=0").symlink_to(tmp_path / "elsewhere")
    numbers(spark, 2, 3).withColumn("j", lit(0)).write.save(str(tmp_path / "t"), "json", "overwrite", ["j", "k"], partitionOverwriteMode="dynamic")
    assert [ids(spark.read.json(str(tmp_path / name))) for name in ["t", "elsewhere"]] == [[1, 2], [1, 2]]


@pytest.mark.parametrize("way", ["path", "link", "insert", "saveAsTable"])
def test_an_overwrite_of_a_single_file_keeps_it_until_the_query_has_ended(spark, tmp_path, way):
    def overwrite(rows):
        if way == "insert":
            rows.write.insertInto(name, overwrite=True)
        elif way == "saveAsTable":
            rows.write.saveAsTable(name, "json", "overwrite", path=str(file))
        else:
            rows.write.json(str(file), "overwrite")

    name = f"single_{way}"
    file = tmp_path / "a.json"
    content = tmp_path / "behind.json" if way == "link" else file
    content.write_text('{"id": 1}')
    if way == "link":
        file.symlink_to(content.name)
    spark.sql(f"CREATE TABLE {name} (id BIGINT) USING json LOCATION '{file}'")

    with pytest.raises(PySparkException, match="no rows"):
        overwrite(spark.range(1).selectExpr("bigint(raise_error('no rows' || id)) id"))
    assert (ids(spark.table(name)), set(tmp_path.iterdir())) == ([1], {file, content})
    overwrite(spark.read.json(str(file)).selectExpr("id + 1 id") if way == "link" else spark.range(2, 3))
    spark.catalog.refreshTable(name)
    assert (ids(spark.table(name)), set(tmp_path.iterdir())) == ([2], {file, content})
    assert (file / "_SUCCESS").exists() and content.is_file() == (way == "link")


@pytest.mark.parametrize("way", ["error", "ignore", "CREATE TABLE", "CREATE TABLE IF NOT EXISTS"])
def test_a_new_table_of_files_takes_an_empty_folder(spark, tmp_path, way):
    name = f"new_{uuid.uuid4().hex}"
    if way.startswith("CREATE"):
        spark.sql(f"{way} {name} USING json LOCATION '{tmp_path}' AS SELECT id FROM range(2)")
    else:
        spark.range(2).write.saveAsTable(name, "json", way, path=str(tmp_path))
    assert ids(spark.table(name)) == [0, 1]


def test_the_next_use_of_a_table_completes_its_overwrite(spark, tmp_path):
    def overwrite(rows):
        writer = rows.withColumn("j", lit(0)).write
        writer.saveAsTable("resumed", "json", "overwrite", ["k", "j"], path=str(tmp_path), partitionOverwriteMode="dynamic")

    overwrite(numbers(spark, 0, 1))
    (tmp_path / "k=1").write_text("a file in the place of the second partition")
    with pytest.raises(PySparkException, match="resumes its overwrite"):
        overwrite(numbers(spark, 2, 4).withColumnRenamed("id", "renamed"))
    (tmp_path / "k=1").unlink()
    assert sorted(row.renamed for row in spark.table("resumed").collect()) == [2, 3]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["_SUCCESS", "k=0", "k=1"]


@pytest.mark.parametrize("form", ["parquet", "delta"])
def test_a_table_stays_if_the_query_of_its_overwrite_fails(spark, form):
    name = f"kept_from_{form}"
    numbers(spark, 0, 2).write.saveAsTable(name, "json")
    with pytest.raises(PySparkException, match="no rows"):
        spark.range(1).selectExpr("string(raise_error('no rows' || id)) other").write.saveAsTable(name, form, "overwrite")
    assert ids(spark.table(name)) == [0, 1]
    spark.table(name).selectExpr("id + 2 id").write.saveAsTable(name, form, "overwrite")
    assert ids(spark.table(name)) == [2, 3]
