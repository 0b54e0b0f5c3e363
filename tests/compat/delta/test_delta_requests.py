"""What statements and streams fetch from a Delta table with a long log on an object store."""
import copy
import functools
import json
import re
from datetime import datetime, timedelta, timezone

import pytest
from bucket import Bucket

pytestmark = pytest.mark.spark

LATEST = 200
# The version that enables in-commit timestamps, in a table that has not had them from the start.
ENABLED = 100
# A binary search, and the commits since a checkpoint.
FEW = 15
FIRST_TIME = datetime(2025, 1, 1, tzinfo=timezone.utc)
COLUMNS = {"type": "struct", "fields": [{"name": "n", "type": "integer", "nullable": True, "metadata": {}}]}


def time_of(version):
    return FIRST_TIME + timedelta(minutes=version)


def text_of(version, seconds_later=0):
    return f"{time_of(version) + timedelta(seconds=seconds_later):%Y-%m-%d %H:%M:%S}"


def milliseconds_of(version):
    return int(time_of(version).timestamp()) * 1000


class Table:
    """Versions 1 and `LATEST` add their number as a row, and have a checkpoint. In-commit timestamps begin at version `enabled`, if any."""

    def __init__(self, spark, bucket, name, enabled):
        self.spark = spark
        self.bucket = bucket
        self.name = name
        self.enabled = enabled
        self.requests = []

        self.commit(0, *self.definition(has_timestamps=enabled == 0))
        self.sql("INSERT INTO $t VALUES (1)")
        self.commit(1, *self.actions(1)[1:])
        for version in range(2, LATEST):
            self.commit(version, *(self.definition(has_timestamps=True) if version == enabled else []))
        self.sql(f"INSERT INTO $t VALUES ({LATEST})")
        self.commit(LATEST, *self.actions(LATEST)[1:])

    def copy(self, name):
        """A copy that records the requests. The server has cached none of its files."""
        for key in self.bucket.keys(f"{self.name}/"):
            self.bucket.objects[f"{name}/{key}"] = self.bucket.objects[f"{self.name}/{key}"]
        table = copy.copy(self)
        table.name = name
        table.requests = []
        self.bucket.answer = table.record
        return table

    @property
    def url(self):
        return f"s3a://lake/{self.name}"

    @property
    def log(self):
        return f"{self.name}/_delta_log/"

    def record(self, request):
        self.requests.append((request.command, request.key, request.query))
        return self.bucket.serve(request)

    def definition(self, has_timestamps):
        properties = {"delta.enableChangeDataFeed": "true", "delta.checkpointInterval": "1", "delta.enableExpiredLogCleanup": "false"}
        if has_timestamps:
            properties["delta.enableInCommitTimestamps"] = "true"
        if has_timestamps and self.enabled:
            properties["delta.inCommitTimestampEnablementVersion"] = str(self.enabled)
            properties["delta.inCommitTimestampEnablementTimestamp"] = str(milliseconds_of(self.enabled))
        metadata = {"id": self.url, "format": {"provider": "parquet", "options": {}}, "schemaString": json.dumps(COLUMNS),
                    "partitionColumns": [], "configuration": properties}
        protocol = {"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": ["changeDataFeed", "inCommitTimestamp"]}
        return [{"protocol": protocol}, {"metaData": metadata}]

    def actions(self, version):
        return [json.loads(line) for line in self.bucket.objects[f"{self.log}{version:020}.json"].content.splitlines()]

    def commit(self, version, *actions):
        """The commit gets the time `time_of(version)`. If that is an in-commit timestamp, its file has another time."""
        has_timestamp = self.enabled is not None and version >= self.enabled
        info = {"operation": "WRITE", **({"inCommitTimestamp": milliseconds_of(version)} if has_timestamp else {})}
        key = f"{self.log}{version:020}.json"
        with self.bucket.lock:
            self.bucket.put(key, "".join(json.dumps(action) + "\n" for action in [{"commitInfo": info}, *actions]).encode())
            if not has_timestamp:
                self.bucket.objects[key] = self.bucket.objects[key]._replace(modified=time_of(version).timestamp())

    def sql(self, statement):
        return [tuple(row) for row in self.spark.sql(statement.replace("$t", f"delta.`{self.url}`")).collect()]

    def fetched_commits(self):
        names = [re.search(r"/(\d{20})\.json$", key) for method, key, _ in self.requests if method == "GET"]
        return {int(name[1]) for name in names if name}

    def listing_starts(self):
        """The version at which each listing of the log has begun."""
        starts = [query.get("start-after", "") for *_, query in self.requests if query.get("prefix") == self.log]
        return [int(start.removeprefix(self.log)[:20] or 0) for start in starts]


@pytest.fixture(scope="module")
def bucket(spark):
    with Bucket() as bucket:
        for name, value in bucket.hadoop_keys().items():
            spark.conf.set(name, value)
        yield bucket


@pytest.fixture(scope="module")
def original(spark, bucket):
    return functools.cache(lambda enabled: Table(spark, bucket, f"original-{enabled}", enabled))


@pytest.fixture
def make_table(original, tmp_path):
    return lambda enabled: original(enabled).copy(tmp_path.name)


def changes(rows):
    return rows.selectExpr("n", "_commit_version", "string(_commit_timestamp)")


@pytest.mark.parametrize("enabled", [0, ENABLED])
def test_time_travel_searches_the_commits(make_table, enabled):
    table = make_table(enabled)
    assert table.sql(f"SELECT n FROM $t TIMESTAMP AS OF '{text_of(1, seconds_later=30)}'") == [(1,)]
    assert len(table.fetched_commits()) < FEW
    assert table.sql(f"SELECT sum(n) FROM $t TIMESTAMP AS OF '{text_of(LATEST)}'") == [(1 + LATEST,)]
    assert len(table.fetched_commits()) < 2 * FEW


def test_a_change_feed_reads_its_range(spark, make_table):
    table = make_table(ENABLED)
    feed = spark.read.load(table.url, "delta", readChangeFeed=True, startingVersion=LATEST)
    assert changes(feed).collect() == [(LATEST, LATEST, text_of(LATEST))]
    assert table.fetched_commits() == {LATEST}

    feed = spark.read.load(table.url, "delta", readChangeFeed=True, startingTimestamp=text_of(0, seconds_later=1), endingTimestamp=text_of(2))
    assert changes(feed).collect() == [(1, 1, text_of(1))]
    assert len(table.fetched_commits()) < FEW


def test_a_change_feed_keeps_the_times_of_commits_after_the_table_has_turned_them_off(spark, make_table, tmp_path):
    table = make_table(ENABLED)
    table.sql("ALTER TABLE $t SET TBLPROPERTIES (delta.enableInCommitTimestamps = false)")
    table.sql("INSERT INTO $t VALUES (0)")
    options = {"readChangeFeed": True, "startingVersion": LATEST}
    assert (LATEST, LATEST, text_of(LATEST)) in changes(spark.read.load(table.url, "delta", **options)).collect()

    writer = changes(spark.readStream.load(table.url, "delta", **options)).writeStream.trigger(availableNow=True)
    writer.start(format="memory", queryName="turned_off", checkpointLocation=str(tmp_path)).awaitTermination()
    assert (LATEST, LATEST, text_of(LATEST)) in spark.table("turned_off").collect()


def test_the_version_that_enabled_in_commit_timestamps_cannot_be_unset(make_table):
    table = make_table(ENABLED)
    table.sql("ALTER TABLE $t UNSET TBLPROPERTIES (delta.inCommitTimestampEnablementVersion)")
    assert table.sql(f"SELECT n FROM $t TIMESTAMP AS OF '{text_of(1, seconds_later=30)}'") == [(1,)]


def test_the_history_reads_only_the_commits_within_its_limit(spark, make_table):
    table = make_table(ENABLED)

    def history(limit):
        rows = spark.sql(f"DESCRIBE HISTORY delta.`{table.url}` LIMIT {limit}").selectExpr("version", "string(timestamp)")
        return [tuple(row) for row in rows.collect()]

    assert history(2) == [(version, text_of(version)) for version in (LATEST, LATEST - 1)]
    assert table.fetched_commits() == {LATEST - 1, LATEST} and min(table.listing_starts()) >= LATEST - 1
    assert history(LATEST) == [(version, text_of(version)) for version in range(LATEST, 0, -1)]


def test_restore_fetches_few_commits_and_no_data_file(make_table):
    table = make_table(0)
    table.sql("DELETE FROM $t")
    table.requests.clear()
    table.sql(f"RESTORE $t TO TIMESTAMP AS OF '{text_of(1)}'")
    assert [method for method, key, _ in table.requests if "/part-" in key] == ["HEAD"]
    assert len(table.fetched_commits()) < FEW
    assert table.sql("SELECT n FROM $t") == [(1,)]


@pytest.mark.parametrize("enabled", [None, ENABLED])
def test_a_change_feed_that_begins_with_all_rows_has_the_time_of_the_latest_commit(spark, make_table, tmp_path, enabled):
    table = make_table(enabled)
    writer = changes(spark.readStream.load(table.url, "delta", readChangeFeed=True)).writeStream.trigger(availableNow=True)
    writer.start(format="memory", queryName="all_rows", checkpointLocation=str(tmp_path)).awaitTermination()
    assert sorted(spark.table("all_rows").collect()) == [(n, LATEST, text_of(LATEST)) for n in (1, LATEST)]
    assert min(table.fetched_commits()) == LATEST and min(table.listing_starts()) > 0


@pytest.mark.parametrize("enabled", [None, 0, ENABLED])
def test_a_batch_of_the_change_feed_reads_and_lists_only_new_commits(spark, make_table, tmp_path, enabled):
    table = make_table(enabled)
    feed = spark.readStream.load(table.url, "delta", readChangeFeed=True, startingTimestamp=text_of(LATEST, seconds_later=-1))
    query = changes(feed).writeStream.start(format="memory", queryName="changes", checkpointLocation=str(tmp_path))
    try:
        query.processAllAvailable()
        assert len(table.fetched_commits()) < FEW
        table.requests.clear()
        table.commit(LATEST + 1, *table.actions(1)[1:])
        query.processAllAvailable()
    finally:
        query.stop()

    assert sorted(spark.table("changes").collect()) == [(1, LATEST + 1, text_of(LATEST + 1)), (LATEST, LATEST, text_of(LATEST))]
    assert min(table.fetched_commits()) >= LATEST
    assert table.listing_starts() == ([LATEST + 1] if enabled is None else [])
