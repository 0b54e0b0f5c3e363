"""A topic with its subject and its dead letters."""
from __future__ import annotations

import io
import json
import subprocess
import uuid
from collections.abc import Iterable
from typing import Any

import fastavro
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from schema_samples import rest

PREFIX = "andiron.dead.letter."


def framed(schema_id: int, schema: Any, value: Any) -> bytes:
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return schema_id.to_bytes(5, "big") + out.getvalue()


def origin(letter: Any) -> dict[str, str]:
    return {key.removeprefix(PREFIX): value.decode() for key, value in letter.headers() if key.startswith(PREFIX)}


class Topic:
    def __init__(self, server: Any, partitions: int = 1, policy: str = "delete") -> None:
        self.server, self.name = server, f"t-{uuid.uuid4().hex[:8]}"
        self.dead, self.client = f"{self.name}.dead-letters", {"bootstrap.servers": server.bootstrap}
        self.option = {"deadLetterTopic": self.dead}
        self.subject = {"schema.registry.url": server.registry, "schema.registry.subject": f"{self.name}-value"}
        admin = AdminClient(self.client)
        admin.create_topics([NewTopic(self.name, partitions, config={"cleanup.policy": policy})])[self.name].result()

    def register(self, schema: Any, kind: str = "AVRO") -> int:
        body = {"schemaType": kind, "schema": schema if isinstance(schema, str) else json.dumps(schema)}
        return int(rest(self.server.registry, f"/subjects/{self.name}-value/versions", body)["id"])

    def send(self, records: Iterable[Any], **more: Any) -> None:
        """A record is a value, or a key and a value."""
        producer = Producer({**self.client, "queue.buffering.max.messages": 0, "message.max.bytes": 2 << 20})
        producer.list_topics(self.name, timeout=60)
        for record in records:
            key, value = record if isinstance(record, tuple) else (None, record)
            producer.produce(self.name, value, key, **more)
        assert producer.flush(120) == 0

    def read(self, name: str) -> list[Any]:
        """Partition 0, including aborted transactions."""
        settings = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": "read_uncommitted"}
        consumer, records = Consumer({**self.client, **settings, "fetch.wait.max.ms": 10}), []
        consumer.list_topics(name, timeout=60)
        consumer.assign([TopicPartition(name, 0, 0)])
        while (record := consumer.poll(60)) is not None and not record.error():
            records.append(record)
        consumer.close()
        assert record is not None and record.error() == KafkaError._PARTITION_EOF
        return records

    def reasons(self) -> list[tuple[bytes, str]]:
        return [(letter.value(), origin(letter)["reason"]) for letter in self.read(self.dead)]

    def stream(self, spark: Any, **options: Any) -> Any:
        reader = spark.readStream.option("kafka.bootstrap.servers", self.server.bootstrap)
        return reader.load(format="kafka", subscribe=self.name, startingOffsets="earliest", **options)

    def command(self, *words: object) -> list[str]:
        return [self.server.binary, *map(str, words), "--bootstrap-server", self.server.bootstrap]

    def run(self, *words: object, code: int = 0) -> str:
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def listed(self, *words: object) -> Any:
        return json.loads(self.run("dead-letters", "list", self.dead, "--json", *words))
