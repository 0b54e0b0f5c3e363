"""Delta tables whose log is written by hand, as other programs may have left it."""
import json
import uuid

import pyarrow.parquet as pq
import pytest
from pyspark.errors import PySparkException


def column(name, kind, metadata=None):
    return {"name": name, "type": kind, "nullable": True, "metadata": metadata or {}}


def struct(*columns):
    return {"type": "struct", "fields": list(columns)}


def legacy(reader, writer):
    return {"minReaderVersion": reader, "minWriterVersion": writer}


def listing(*features):
    return {**legacy(3, 7), "readerFeatures": list(features), "writerFeatures": list(features)}


class Table:
    """In its statements, `$t` is the table's name."""

    def __init__(self, spark, path):
        self.spark = spark
        self.path = path

    def sql(self, *statements):
        """The sorted rows of the last statement."""
        results = [self.spark.sql(text.replace("$t", f"delta.`{self.path}`")).collect() for text in statements]
        return sorted(map(tuple, results[-1]), key=repr)

    def refuses(self, statement, error, exception=PySparkException):
        commits = self.commits()
        with pytest.raises(exception, match=error):
            self.sql(statement)
        assert self.commits() == commits

    def save(self, query, mode="append", **options):
        self.spark.sql(query).write.save(str(self.path), "delta", mode, **options)

    def stream_to(self, other, reading=None, **writing):
        rows = self.spark.readStream.load(str(self.path), "delta", **(reading or {}))
        writer = rows.writeStream.trigger(availableNow=True)
        writer.start(str(other.path), "delta", checkpointLocation=f"{other.path}-checkpoint", **writing).awaitTermination()

    def types(self):
        return dict(self.spark.read.load(str(self.path), "delta").dtypes)

    def commits(self):
        return sorted(self.path.glob("_delta_log/*.json"))

    def actions(self, kind):
        return [action[kind] for path in self.commits() for action in map(json.loads, path.read_text().splitlines()) if kind in action]

    def metadata_of(self, name):
        fields = json.loads(self.actions("metaData")[-1]["schemaString"])["fields"]
        return next(field["metadata"] for field in fields if field["name"] == name)

    def commit(self, *actions):
        (self.path / "_delta_log").mkdir(parents=True, exist_ok=True)
        (self.path / f"_delta_log/{len(self.commits()):020}.json").write_text("".join(json.dumps(action) + "\n" for action in actions))

    def define(self, protocol, columns, properties=None, partitions=()):
        metadata = {"id": self.path.name, "format": {"provider": "parquet", "options": {}}, "schemaString": json.dumps(struct(*columns)),
                    "partitionColumns": list(partitions), "configuration": properties or {}}
        self.commit({"protocol": protocol}, {"metaData": metadata})

    def add(self, rows, partition=None, **stats):
        file = self.path / f"{uuid.uuid4()}.parquet"
        pq.write_table(rows, file, store_schema=False)
        self.commit({"add": {"path": file.name, "partitionValues": partition or {}, "size": file.stat().st_size, "modificationTime": 0,
                             "dataChange": True, "stats": json.dumps({"numRecords": len(rows), **stats})}})
