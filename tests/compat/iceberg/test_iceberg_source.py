"""An Iceberg table as the source of a stream: batches, offsets, and snapshots that change rows or have expired."""
import json

import pytest
from iceberg_tables import add_catalog, apache_spark, metadata
from nodes import wait_for
from pyspark.errors import PySparkException

pytestmark = pytest.mark.spark

FILES, ROWS = "streaming-max-files-per-micro-batch", "streaming-max-rows-per-micro-batch"
SKIPS = {"streaming-skip-delete-snapshots": True, "streaming-skip-overwrite-snapshots": True}


class Stream:
    """A table in which the rows of one insert with the same `id div 10` share a file, and a query that copies it."""

    def __init__(self, spark, folder, properties="'a' = 'b'"):
        self.spark, self.folder, self.catalog = add_catalog(spark, folder, folder.name), folder, folder.name
        self.sql(f"CREATE TABLE {{}} (id int) USING iceberg PARTITIONED BY (truncate(10, id)) TBLPROPERTIES ({properties})")

    def sql(self, statement):
        self.spark.sql(statement.format(f"{self.catalog}.db.t")).collect()

    def insert(self, *ids):
        self.sql(f"INSERT INTO {{}} VALUES {', '.join(map(str, ids))}")

    def compact(self):
        self.sql(f"CALL {self.catalog}.system.rewrite_data_files(table => 'db.t', options => map('rewrite-all', 'true'))")

    def expire(self, kept=1):
        self.sql(f"CALL {self.catalog}.system.expire_snapshots('db.t', timestamp'2999-01-01', {kept})")

    def snapshots(self):
        return metadata(self.folder / "db/t")["snapshots"]

    def start(self, options, spark=None, **trigger):
        rows = (spark or self.spark).readStream.options(**options).load(str(self.folder / "db/t"), "iceberg")
        return rows.writeStream.trigger(**trigger).start(str(self.folder / "out"), "json", checkpointLocation=str(self.folder / "checkpoint"))

    def batches(self):
        """The ids of each batch that the sink has."""
        logs = [log for log in self.folder.glob("out/_spark_metadata/[0-9]*") if log.suffix in ("", ".compact")]
        seen, batches = set(), []
        for log in sorted(logs, key=lambda log: int(log.stem)):
            names = {json.loads(line)["path"].rsplit("/", 1)[1] for line in log.read_text().splitlines()[1:]} - seen
            batches.append(sorted(json.loads(line)["id"] for name in names for line in (self.folder / "out" / name).read_text().splitlines()))
            seen |= names
        return batches

    def ids(self):
        return sorted(id for batch in self.batches() for id in batch)

    def run(self, options=None, spark=None):
        """The new batches of a run over what is available."""
        before = len(self.batches())
        query = self.start(options or {}, spark, availableNow=True)
        query.awaitTermination()
        return self.batches()[before:]

    def offset(self, batch):
        return (self.folder / f"checkpoint/offsets/{batch}").read_text().splitlines()[-1]

    def forget_commit(self, batch):
        for log in "checkpoint/commits", "out/_spark_metadata":
            (self.folder / log / str(batch)).unlink()


@pytest.fixture
def stream(spark, tmp_path):
    return Stream(spark, tmp_path)


def offset(snapshot, position, is_whole="false"):
    return f'{{"version":1,"snapshot_id":{snapshot["snapshot-id"]},"position":{position},"scan_all_files":{is_whole}}}'


def test_batches_end_at_the_limits_and_have_icebergs_offsets(stream):
    stream.insert(1, 11, 21)
    stream.insert(2)
    stream.compact()
    assert [len(batch) for batch in stream.run({FILES: 2})] == [2, 2]
    first, second, _ = stream.snapshots()
    assert (stream.folder / "checkpoint/sources/0/offsets/0").read_text() == offset(first, 0)
    assert [stream.offset(0), stream.offset(1)] == [offset(first, 2), offset(second, 1)]

    for ids in (3, 4, 5), (6,), (7,), (8,):
        stream.insert(*ids)
    assert stream.run({ROWS: 2}) == [[3, 4, 5], [6, 7], [8]]
    assert stream.ids() == [1, 2, 3, 4, 5, 6, 7, 8, 11, 21]


@pytest.mark.parametrize("kind, statement", [("delete", "DELETE FROM {} WHERE id < 10"), ("overwrite", "UPDATE {} SET id = 3 WHERE id = 1")])
def test_a_snapshot_that_removes_rows_fails_unless_it_is_skipped(stream, kind, statement):
    stream.insert(1, 2)
    stream.sql(statement)
    stream.insert(4)
    with pytest.raises(PySparkException, match=f"Cannot process {kind} snapshot"):
        stream.run()
    assert stream.run({f"streaming-skip-{kind}-snapshots": True}) == [[1, 2, 4]]


def test_a_stream_begins_at_its_time(stream):
    stream.insert(1)
    assert stream.run({"stream-from-timestamp": 2 ** 50}) == []
    stream.insert(2)
    assert stream.run({"stream-from-timestamp": 2 ** 50}) == []
    after = stream.snapshots()[-1]["timestamp-ms"] + 1
    wait_for("a later snapshot", lambda: stream.insert(3) or stream.snapshots()[-1]["timestamp-ms"] >= after)
    assert stream.run({"stream-from-timestamp": after}) == [[3]]


def test_a_new_stream_reads_the_current_snapshot_first_if_older_ones_have_expired(stream):
    stream.insert(1, 11)
    stream.insert(21, 22)
    stream.sql("DELETE FROM {} WHERE id = 22")
    stream.expire()
    with pytest.raises(PySparkException, match="expired snapshots .* were after stream-from-timestamp"):
        stream.run({"stream-from-timestamp": 1})
    assert [len(batch) for batch in stream.run({FILES: 2})] == [2, 1]
    assert stream.offset(1) == offset(stream.snapshots()[0], 3, "true")

    stream.forget_commit(1)
    stream.insert(2)
    assert stream.run()[-1] == [2] and stream.ids() == [1, 2, 11, 21]


def test_a_stream_goes_on_after_an_expired_snapshot_only_if_it_misses_no_row(stream):
    stream.insert(1)
    stream.compact()
    assert stream.run() == [[1]]
    stream.insert(2)
    stream.expire()
    assert stream.run() == [[2]]
    stream.forget_commit(1)
    assert stream.run() == [[2]]

    stream.insert(3)
    stream.insert(4)
    stream.expire()
    with pytest.raises(PySparkException, match="the snapshot was expired or removed. Start the query with a new checkpoint"):
        stream.run()


def test_a_stream_fails_if_the_snapshot_that_it_has_read_in_part_has_expired(stream):
    stream.insert(1, 11)
    assert len(stream.run({FILES: 1})) == 2
    stream.forget_commit(1)
    (stream.folder / "checkpoint/offsets/1").unlink()
    stream.insert(2)
    stream.expire()
    with pytest.raises(PySparkException, match="the snapshot was expired or removed"):
        stream.run()


def test_a_running_stream_follows_an_empty_table_through_renames_and_fails_at_a_rollback(stream):
    query = stream.start({}, processingTime="0 seconds")
    try:
        stream.insert(1)
        stream.sql("ALTER TABLE {} RENAME COLUMN id TO n")
        stream.insert(2)
        wait_for("both rows", lambda: stream.ids() == [1, 2])
        stream.sql(f"CALL {stream.catalog}.system.rollback_to_snapshot('db.t', {stream.snapshots()[0]['snapshot-id']})")
        with pytest.raises(PySparkException, match="not an ancestor"):
            query.awaitTermination(120)
    finally:
        query.stop()


@pytest.mark.parametrize("key, value", [(FILES, 0), (ROWS, "many"), ("snapshot-id", 1), ("branch", "b")])
def test_bad_options_are_refused_by_name(stream, key, value):
    with pytest.raises(PySparkException, match=key):
        stream.run({key: value})


@pytest.mark.wide
def test_spark_has_the_same_batches_and_each_side_continues_the_others_checkpoint(spark, tmp_path):
    with apache_spark() as original:
        for number, options in enumerate([{}, {FILES: 2}, {ROWS: 3}, {FILES: 1, ROWS: 2}]):
            # Merged manifests have older files, which count for the positions.
            folder = tmp_path / f"case{number}"
            stream, results = Stream(spark, folder, "'commit.manifest.min-count-to-merge' = '2'"), []
            for turn in range(4):
                stream.insert(*(100 * turn + id for id in (1, 2, 11, 21)))
                stream.compact() if turn % 2 else stream.sql(f"DELETE FROM {{}} WHERE id = {100 * turn + 1}")
                stream.insert(100 * turn + 31)
                stream.run({**options, **SKIPS}, (spark, original)[(turn + number) % 2])
            assert stream.ids() == [100 * turn + id for turn in range(4) for id in (1, 2, 11, 21, 31)]

            for side, session in enumerate((spark, original)):
                for name in "out", "checkpoint":
                    (folder / name).rename(folder / f"{name}-{side}")
                batches = stream.run({**options, **SKIPS}, session)
                results.append([(batch, stream.offset(index)) for index, batch in enumerate(batches)])
            assert results[0] == results[1]
