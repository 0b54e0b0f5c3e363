"""Settings for tiered storage whose tasks run at short intervals, for Andiron and for Apache Kafka."""
from __future__ import annotations

import pathlib
import subprocess

from peers import HERE, jars
from stores import Minio

METADATA_TOPIC = "__remote_log_metadata"
SEGMENT_BYTES = 1 << 20
# A topic that keeps only its active segment on disk.
TIERED = {"remote.storage.enable": "true", "segment.bytes": str(SEGMENT_BYTES), "local.retention.bytes": "1", "retention.ms": "-1"}
QUICK: dict[str, object] = {
    "remote.log.manager.task.interval.ms": 100, "log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 100,
    "log.segment.delete.delay.ms": 0, "rlmm.config.remote.log.metadata.topic.num.partitions": 3}
OF_KAFKA: dict[str, object] = {**QUICK, "remote.log.storage.system.enable": "true", "remote.log.metadata.manager.listener.name": "PLAINTEXT"}
ONE_BROKER: dict[str, object] = {"rlmm.config.remote.log.metadata.topic.replication.factor": 1, "rlmm.config.remote.log.metadata.topic.min.isr": 1}


def in_folder(folder: pathlib.Path) -> dict[str, object]:
    folder.mkdir(parents=True, exist_ok=True)
    return {**QUICK, "andiron.remote.storage.url": f"file://{folder}"}


def on_minio(minio: Minio, prefix: str, endpoint: str | None = None) -> dict[str, object]:
    keys = {f"andiron.remote.storage.{key}": value for key, value in minio.hadoop_keys(endpoint).items()}
    return {**QUICK, **keys, "andiron.remote.storage.url": f"s3://{minio.BUCKET}/{prefix}"}


def local_tier_of_kafka(folder: pathlib.Path) -> dict[str, object]:
    """The store of Kafka's own tests, for the release `kafka-tier`. It has a layout of its own."""
    folder.mkdir(parents=True, exist_ok=True)
    return {**OF_KAFKA, "rsm.config.dir": folder,
            "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"}


def shared_tier_of_kafka(folder: pathlib.Path, classes: pathlib.Path) -> dict[str, object]:
    """A store with Andiron's layout, which is compiled into `classes`."""
    subprocess.run(["javac", "-proc:none", "-cp", f"{jars('kafka') / 'jars'}/*", "-d", classes, HERE / "FolderTier.java"], check=True)
    return {**OF_KAFKA, "rsm.config.storage.root": folder,
            "remote.log.storage.manager.class.name": "FolderTier", "remote.log.storage.manager.class.path": f"{classes}/"}


def overrides(settings: dict[str, object]) -> list[str]:
    return [f"{key}={value}" for key, value in settings.items()]
