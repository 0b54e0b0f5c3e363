"""Runs `andiron mirror` on a `letters.Topic`, and makes Avro records for it."""
import contextlib
import subprocess

from letters import Topic, framed
from schema_samples import rest


def optional(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": ["null", of], "default": None} for field, of in fields.items()]}


@contextlib.contextmanager
def mirroring(topic, path, *words):
    command = topic.command("mirror", topic.name, path, "--interval", "0s", *words)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_for_records(process, count):
    while count > 0:
        line = process.stdout.readline()
        assert line and not line.startswith("andiron:"), line
        count -= int(line.split()[2]) if line.startswith("Batch") else 0


def catch_up(topic, path, *words, code=0):
    return topic.run("mirror", topic.name, path, "--available-now", *words, code=code)


def rows(spark, path, *columns):
    return sorted(map(tuple, spark.read.load(str(path), "delta").select(*columns).collect()), key=str)


def unchecked(andiron, **options):
    topic = Topic(andiron, **options)
    rest(andiron.registry, f"/config/{topic.name}-value", {"compatibility": "NONE"}, "PUT")
    return topic


def avro(topic, schema, **value):
    return framed(topic.register(schema), schema, value)
