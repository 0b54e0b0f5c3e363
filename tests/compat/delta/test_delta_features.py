"""A Delta table with each supported feature, written by Andiron and by Apache Spark in turn.

ANDIRON_SPARK_PYTHON names a Python with another Spark. The features of Delta 4 need pyspark==4.1.0, which Delta 4.3 is built for.
"""
import os
import sys

import pytest
from peers import ApacheSpark
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

pytestmark = [pytest.mark.spark, pytest.mark.wide]

COLUMNS = "id INT, v STRING"
# Feature: columns, table properties, the value of v, and a row that breaks the table's rule.
FEATURES = {
    "appendOnly": (COLUMNS, {"delta.appendOnly": "true"}, "'a'", None),
    "invariants": ("id INT, v STRING NOT NULL", {}, "'a'", "9, NULL"),
    "checkConstraints": (COLUMNS, {"delta.constraints.small": "id < 9"}, "'a'", "9, 'a'"),
    "varchar": ("id INT, v VARCHAR(2)", {}, "'a'", "9, 'abc'"),
    "allowColumnDefaults": (COLUMNS + ", d INT DEFAULT 7", {"delta.feature.allowColumnDefaults": "supported"}, "'a'", None),
    "columnMappingByName": ("id INT, v STRUCT<`a b`: INT>", {"delta.columnMapping.mode": "name"}, "named_struct('a b', 1)", None),
    "columnMappingById": ("id INT, v STRUCT<`a b`: INT>", {"delta.columnMapping.mode": "id"}, "named_struct('a b', 1)", None),
    "changeDataFeed": (COLUMNS, {"delta.enableChangeDataFeed": "true"}, "'a'", None),
    "deletionVectors": (COLUMNS, {"delta.enableDeletionVectors": "true"}, "'a'", None),
    "timestampNtz": ("id INT, v TIMESTAMP_NTZ", {}, "timestamp_ntz'1500-05-01 10:00:00'", None),
    "checkpoint": (COLUMNS, {"delta.checkpointInterval": "2"}, "'a'", None),
    "v2Checkpoint": (COLUMNS, {"delta.checkpointPolicy": "v2", "delta.checkpointInterval": "2"}, "'a'", None),
    "domainMetadata": (COLUMNS, {"delta.feature.domainMetadata": "supported"}, "'a'", None),
    "inCommitTimestamp": (COLUMNS, {"delta.enableInCommitTimestamps": "true"}, "'a'", None),
    "checkpointProtection": (COLUMNS, {"delta.feature.checkpointProtection": "supported"}, "'a'", None),
}
OF_DELTA_4 = ["inCommitTimestamp", "checkpointProtection"]


@pytest.fixture(scope="module")
def sessions(andiron, tmp_path_factory):
    apache = ApacheSpark(tmp_path_factory.mktemp("spark"), os.environ.get("ANDIRON_SPARK_PYTHON", sys.executable)).start()
    both = {"andiron": SparkSession.builder.remote(andiron.remote).create(), "spark": SparkSession.builder.remote(apache.remote).create()}
    for key, value in {"databricks.delta.snapshotPartitions": "1", "sql.shuffle.partitions": "1", "sql.codegen.wholeStage": "false"}.items():
        both["spark"].conf.set(f"spark.{key}", value)
    yield both
    for session in both.values():
        session.stop()
    apache.stop()


@pytest.fixture(params=[("andiron", "spark"), ("spark", "andiron")], ids="-then-".join)
def writers(request, sessions):
    return [sessions[name] for name in request.param]


@pytest.mark.parametrize("feature", FEATURES)
def test_each_reads_and_appends_to_the_table_of_the_other(sessions, writers, tmp_path, feature):
    if feature in OF_DELTA_4 and sessions["spark"].version < "4":
        pytest.skip("Delta 3.2 does not have the feature")
    columns, properties, value, wrong = FEATURES[feature]
    first, second = writers
    table = f"delta.`{tmp_path}`"
    listed = ", ".join(f"'{key}' = '{text}'" for key, text in {"purpose": "test", **properties}.items())
    first.sql(f"CREATE TABLE {table} ({columns}) USING delta TBLPROPERTIES ({listed})")
    first.sql(f"INSERT INTO {table} (id, v) SELECT int(id), {value} FROM range(1, 4, 1, 1)")
    second.sql(f"INSERT INTO {table} (id, v) VALUES (4, {value})")
    ids = [1, 2, 3, 4]
    if feature in ("changeDataFeed", "deletionVectors"):
        for session in writers:
            session.sql(f"DELETE FROM {table} WHERE id = {ids.pop(0)}")
    rest = (*sessions["spark"].sql(f"SELECT {value}").first(), *([7] if "DEFAULT" in columns else []))
    for session in writers:
        if wrong:
            with pytest.raises(PySparkException, match="DELTA_(NOT_NULL|VIOLATE|EXCEED)|NOT_NULL"):
                session.sql(f"INSERT INTO {table} VALUES ({wrong})")
        if feature == "appendOnly":
            with pytest.raises(PySparkException, match="DELTA_CANNOT_MODIFY_APPEND_ONLY"):
                session.sql(f"DELETE FROM {table}")
        if feature == "changeDataFeed":
            feed = session.read.format("delta").options(readChangeFeed=True, startingVersion=2).load(str(tmp_path))
            assert sorted(feed.select("_commit_version", "_change_type", "id").collect()) == [(2, "insert", 4), (3, "delete", 1), (4, "delete", 2)]
        assert sorted(session.sql(f"SELECT * FROM {table}").collect()) == [(number, *rest) for number in ids]


def test_both_compute_generated_columns(sessions, writers, tmp_path):
    # Spark creates such a table only by Delta's builder, which Spark Connect does not have.
    sessions["andiron"].sql(f"CREATE TABLE delta.`{tmp_path}` (id BIGINT, twice BIGINT GENERATED ALWAYS AS (id * 2)) USING delta")
    for number, session in enumerate(writers, 1):
        session.range(number, number + 1).write.format("delta").mode("append").save(str(tmp_path))
    for session in writers:
        assert sorted(session.read.format("delta").load(str(tmp_path)).collect()) == [(1, 2), (2, 4)]


def test_both_widen_columns_and_write_variants_and_identities(sessions, writers, tmp_path):
    if sessions["spark"].version < "4":
        pytest.skip("Delta 3.2 does not have the features")
    table = f"delta.`{tmp_path}`"
    first, second = writers
    sessions["andiron"].sql(f"""
        CREATE TABLE {table} (id BIGINT GENERATED ALWAYS AS IDENTITY (START WITH 5 INCREMENT BY 3), n INT, l ARRAY<FLOAT>, v VARIANT) USING delta
        TBLPROPERTIES (delta.enableTypeWidening = true, delta.enableVariantShredding = true, delta.columnMapping.mode = 'id',
                       delta.checkpointInterval = 2)""")
    first.sql(f"""INSERT INTO {table} (n, l, v) SELECT 1, array(0.5F), parse_json('{{"a":1}}')""")
    second.sql(f"ALTER TABLE {table} ALTER COLUMN n TYPE DECIMAL(12, 1)")
    first.sql(f"ALTER TABLE {table} ALTER COLUMN l.element TYPE DOUBLE")
    second.sql(f"INSERT INTO {table} (n, l, v) SELECT 2.5, array(0.1D), parse_json('[2]')")
    for session in writers:
        rows = session.sql(f"SELECT id, n, l, to_json(v) FROM {table} WHERE n >= 1").collect()
        assert sorted(rows) == [(5, 1, [0.5], '{"a":1}'), (8, 2.5, [0.1], "[2]")]
