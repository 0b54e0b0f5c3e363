"""Tiered storage on one node: its stores, its readers, and objects that are missing or damaged."""
import json
import signal
import subprocess
import time

import pytest
import tiers
from azurite import Azurite
from confluent_kafka.admin import AdminClient
from console_api import Api
from differential import steps
from differential.wire import Connection
from load import create
from monitoring import LISTENERS, new_url, scrape
from nodes import wait_for
from peers import tool
from share_consumers import QUICK, consumer, start_at_earliest
from tiered_topic import (
    EARLIEST,
    EARLIEST_LOCAL,
    GREATEST_TIMESTAMP,
    HOUR_MS,
    RECORD_BYTES,
    RECORDS,
    TOPIC,
    YEAR_AGO_MS,
    await_tier,
    list_offset,
    read,
    write,
)

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java", "no_cloud")]

KAFKA_STORAGE_ERROR = 56


def fetch_error(bootstrap, offset):
    return Connection(bootstrap).call("Fetch", 12, steps.fetch(TOPIC, offset))["Responses"][0]["Partitions"][0]["ErrorCode"]


def delete_topic(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.delete_topics([TOPIC])[TOPIC].result()


@pytest.fixture
def store(tmp_path):
    return tmp_path / "tier"


@pytest.fixture
def tiered(start, store):
    """tiered(settings) -> a server with a topic whose records are in the tier, except the last few."""
    def begin(settings=None):
        server = start(overrides=tiers.overrides({**QUICK, **(settings or tiers.in_folder(store)), LISTENERS: (url := new_url())}))
        server.url = url
        create(server.bootstrap, TOPIC, **tiers.TIERED)
        write(server.bootstrap, range(RECORDS))
        await_tier(server.bootstrap)
        return server

    return begin


def test_records_are_read_after_a_kill_and_a_deleted_topic_leaves_no_object(tiered, store):
    server = tiered()
    server.kill()
    server.start()
    assert read(server.bootstrap, RECORDS) == list(range(RECORDS))
    assert {path.suffix for path in store.glob(f"{TOPIC}-*/0/*")} == {".log", ".indexes", ".rsm-manifest", ".timestamps"}
    delete_topic(server.bootstrap)
    wait_for("an empty store", lambda: not any(store.iterdir()))


def test_the_greatest_timestamp_is_found_in_the_tier(tiered):
    server = tiered()
    write(server.bootstrap, [0] * RECORDS)
    await_tier(server.bootstrap, 2 * RECORDS)
    assert list_offset(server.bootstrap, GREATEST_TIMESTAMP) == RECORDS - 1


def test_the_settings_of_aivens_plug_in_name_a_bucket_and_a_large_segment_goes_in_parts(start, minio):
    plug_in = {"storage.backend.class": "io.aiven.kafka.tieredstorage.storage.s3.S3Storage", "storage.s3.bucket.name": minio.BUCKET,
               "storage.s3.endpoint.url": minio.endpoint, "storage.s3.region": minio.REGION, "storage.s3.path.style.access.enabled": "true",
               "storage.aws.access.key.id": minio.ACCESS_KEY, "storage.aws.secret.access.key": minio.SECRET_KEY,
               "key.prefix": "kafka/", "chunk.size": 4194304}
    settings = {**tiers.OF_KAFKA, "remote.log.storage.manager.class.name": "io.aiven.kafka.tieredstorage.RemoteStorageManager",
                **{f"rsm.config.{key}": setting for key, setting in plug_in.items()}}
    server = start(overrides=tiers.overrides(settings))
    create(server.bootstrap, TOPIC, **{**tiers.TIERED, "segment.bytes": "20000000"})
    write(server.bootstrap, range(30), size=900_000)
    wait_for("the copy", lambda: list_offset(server.bootstrap, EARLIEST_LOCAL) == 22)
    assert read(server.bootstrap, 30) == list(range(30))
    assert len(minio.keys(f"kafka/{TOPIC}-")) == 4

    described = subprocess.run([server.binary, "kafka-configs", "--bootstrap-server", server.bootstrap, "--describe", "--all", "--broker", "1"],
                               capture_output=True, text=True, check=True).stdout
    assert minio.SECRET_KEY not in described + server.said()
    delete_topic(server.bootstrap)
    wait_for("an empty bucket", lambda: not minio.keys("kafka/"))


@pytest.mark.wide
def test_azure(tiered, tmp_path):
    azurite, host = Azurite(tmp_path).start(), f"{Azurite.ACCOUNT}.dfs.core.windows.net"
    try:
        keys = {f"andiron.remote.storage.{key}": setting for key, setting in azurite.hadoop_keys(host).items()}
        server = tiered({**tiers.QUICK, **keys, "andiron.remote.storage.url": f"abfss://{Azurite.CONTAINER}@{host}/tier"})
        assert read(server.bootstrap, RECORDS) == list(range(RECORDS))
        delete_topic(server.bootstrap)
        wait_for("an empty container", lambda: b"<Blob>" not in azurite.request("GET", query={"restype": "container", "comp": "list"}))
    finally:
        azurite.stop()


def test_a_share_group_a_stream_and_a_query_read_the_tier(tiered, store):
    from pyspark.sql import SparkSession

    server = tiered({**tiers.in_folder(store), "rsm.config.chunk.size": 65536})
    spark = SparkSession.builder.remote(server.remote).create()
    hour = f"timestamp >= timestamp_millis({YEAR_AGO_MS + 7 * HOUR_MS}) AND timestamp < timestamp_millis({YEAR_AGO_MS + 8 * HOUR_MS})"
    rows = spark.sql(f"SELECT offset FROM kafka.{TOPIC} WITH (sampleSize = 0) WHERE {hour}").collect()
    assert sorted(row.offset for row in rows) == list(range(70, 80))
    assert sum(scrape(server.url)("kafka_server_brokertopicmetrics_remotefetchbytes_total")) < RECORDS * RECORD_BYTES / 3

    options = {"kafka.bootstrap.servers": server.bootstrap, "subscribe": TOPIC, "startingOffsets": "earliest", "maxOffsetsPerTrigger": 100}
    stream = spark.readStream.format("kafka").options(**options).load().select("offset")
    stream.writeStream.format("memory").queryName("seen").trigger(availableNow=True).start().awaitTermination()
    assert sorted(row.offset for row in spark.table("seen").collect()) == list(range(RECORDS))
    spark.stop()

    start_at_earliest(server.bootstrap, TOPIC)
    member, offsets = consumer(server.bootstrap, TOPIC, "implicit"), []
    while len(offsets) < RECORDS:
        offsets += [message.offset() for message in wait_for("records", lambda: member.poll(1))]
    member.close()
    assert offsets == list(range(RECORDS))


def flip(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.write_bytes(content)


@pytest.mark.parametrize("suffix, damage", [
    ("log", lambda path: path.unlink()), ("log", lambda path: path.write_bytes(path.read_bytes()[:1000])), ("log", lambda path: flip(path, 500)),
    ("log", lambda path: flip(path, 6)), ("indexes", lambda path: flip(path, 3)), ("rsm-manifest", lambda path: path.write_text("{"))])
def test_a_missing_or_damaged_object_is_named_and_is_no_gap(tiered, store, suffix, damage):
    server = tiered()
    path = sorted(store.glob(f"*/0/*.{suffix}"))[1]
    whole, offset = path.read_bytes(), int(path.name[:20])
    damage(path)
    wait_for("the error", lambda: fetch_error(server.bootstrap, offset) == KAFKA_STORAGE_ERROR)
    assert path.name in server.said()
    [warning] = Api(server.url).get("overview")["tier"]
    assert (warning["topic"], warning["operation"], path.name in warning["reason"]) == (TOPIC, "fetch", True)
    assert list_offset(server.bootstrap, EARLIEST) == 0

    path.write_bytes(whole)
    assert read(server.bootstrap, RECORDS) == list(range(RECORDS))


def test_while_the_store_is_down_segments_stay_and_the_metrics_say_so(tiered, store):
    server = tiered()
    local_start = list_offset(server.bootstrap, EARLIEST_LOCAL)
    away = store.rename(store.with_name("away"))
    write(server.bootstrap, range(RECORDS, 2 * RECORDS))
    wait_for("failed copies", lambda: sum(scrape(server.url)("kafka_server_brokertopicmetrics_remotecopyerrors_total")) >= 3)
    metrics = scrape(server.url)
    assert metrics("andiron_tier_failing_partitions", operation="copy") == [1]
    assert metrics("kafka_server_brokertopicmetrics_remotecopylagsegments", topic=TOPIC)[0] >= 4
    assert list_offset(server.bootstrap, EARLIEST_LOCAL) == local_start
    assert read(server.bootstrap, RECORDS, RECORDS) == list(range(RECORDS, 2 * RECORDS))

    away.rename(store)
    await_tier(server.bootstrap, 2 * RECORDS)
    assert scrape(server.url)("andiron_tier_failing_partitions", operation="copy") == [0]
    assert read(server.bootstrap, 2 * RECORDS) == list(range(2 * RECORDS))


def test_a_store_that_hangs_delays_no_producer_no_local_reader_and_no_stop(tiered, minio):
    server = tiered(tiers.on_minio(minio, "hangs"))
    minio.process.send_signal(signal.SIGSTOP)
    try:
        assert fetch_error(server.bootstrap, 0) == 0
        write(server.bootstrap, range(RECORDS, 2 * RECORDS))
        assert read(server.bootstrap, RECORDS, RECORDS) == list(range(RECORDS, 2 * RECORDS))
        server.stop()
    finally:
        minio.process.send_signal(signal.SIGCONT)
    await_tier(server.start().bootstrap, 2 * RECORDS)
    assert read(server.bootstrap, 2 * RECORDS) == list(range(2 * RECORDS))


def test_the_tier_stays_readable_after_a_move_between_directories_and_without_checkpoints(tiered, store, tmp_path):
    folders = [tmp_path / name for name in "ab"]
    server = tiered({**tiers.in_folder(store), "log.dirs": ",".join(map(str, folders))})
    [target] = [folder for folder in folders if not (folder / f"{TOPIC}-0").exists()]
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": TOPIC, "partition": 0, "replicas": [1], "log_dirs": [str(target)]}]}))
    subprocess.run([server.binary, "kafka-reassign-partitions", "--bootstrap-server", server.bootstrap, "--execute",
                    "--reassignment-json-file", plan], check=True)
    wait_for("the move", (target / f"{TOPIC}-0").exists)
    assert read(server.bootstrap, RECORDS) == list(range(RECORDS))

    server.kill()
    for path in [*target.glob("*-checkpoint"), target / f"{TOPIC}-0/leader-epoch-checkpoint"]:
        path.unlink()
    assert read(server.start().bootstrap, RECORDS) == list(range(RECORDS))


def test_retention_by_time_deletes_objects_and_kafka_dump_log_reads_the_records(tiered, store):
    server = tiered()
    retention_ms = int(time.time() * 1000) - YEAR_AGO_MS - 12 * HOUR_MS
    subprocess.run([server.binary, "kafka-configs", "--bootstrap-server", server.bootstrap, "--alter", "--topic", TOPIC,
                    "--add-config", f"retention.ms={retention_ms}"], check=True)
    starts = [int(path.name[:20]) for path in sorted(store.glob("*/0/*.log"))]
    first = max(start for start in starts if start <= 120)
    wait_for("the deletion", lambda: min(int(path.name[:20]) for path in store.glob("*/0/*")) == first)
    assert list_offset(server.bootstrap, EARLIEST) == first
    server.stop()

    files = ",".join(map(str, server.log_dir.glob(f"{tiers.METADATA_TOPIC}-*/*.log")))
    dump = tool("org.apache.kafka.tools.DumpLogSegments", "--remote-log-metadata-decoder", "--files", files)
    assert all(f"state={state}" in dump for state in ["COPY_SEGMENT_STARTED", "COPY_SEGMENT_FINISHED", "DELETE_SEGMENT_STARTED"]), dump
    assert f"startOffset={first}," in dump and "Error" not in dump


def test_a_broker_that_has_lost_its_setting_keeps_the_log_start(tiered):
    server = tiered()
    server.stop()
    with_tier, server.overrides = server.overrides, [setting for setting in server.overrides if "remote.storage.url" not in setting]
    server.start()
    assert (list_offset(server.bootstrap, EARLIEST), fetch_error(server.bootstrap, 0)) == (0, KAFKA_STORAGE_ERROR)
    server.stop()
    server.overrides = with_tier
    assert read(server.start().bootstrap, RECORDS) == list(range(RECORDS))


@pytest.mark.parametrize("settings, message", [
    (["remote.log.storage.system.enable=true"], "needs one of andiron.remote.storage.url and rsm.config.storage.backend.class"),
    (["andiron.remote.storage.url=file:///no/such/folder"], "/no/such/folder is not a folder"),
    (["andiron.remote.storage.url=hdfs://localhost/tier"], "must begin with s3://"),
    (["andiron.remote.storage.url=s3://lake", "rsm.config.encryption.enabled=true"], "rsm.config.encryption.enabled is not supported"),
    (["andiron.remote.storage.url=s3://lake", "remote.log.storage.manager.class.name=Other"], "Java classes cannot be loaded")])
def test_a_store_that_cannot_be_used_is_refused_at_the_start(start, settings, message):
    with pytest.raises(RuntimeError, match=message):
        start(overrides=settings)
