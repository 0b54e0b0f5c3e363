"""The procedures for expiry, orphans, manifests and rollback. The wide runs make the same assertions about Apache Spark."""
import os
import time

import iceberg_tables
import pytest
from iceberg_tables import metadata, missing_files

pytestmark = pytest.mark.spark


@pytest.fixture(scope="module", params=["andiron", pytest.param("apache", marks=pytest.mark.wide)])
def side(request, tmp_path_factory):
    warehouse = tmp_path_factory.mktemp("warehouse")
    if request.param == "apache":
        opened = iceberg_tables.apache_spark()
    else:
        opened = iceberg_tables.session(request.getfixturevalue("andiron").remote, warehouse)
    with opened as spark:
        yield iceberg_tables.add_catalog(spark, warehouse), warehouse


class Table:
    """Has three snapshots: the rows 1, then 1 and 2, then 3 alone."""

    def __init__(self, spark, warehouse, name):
        self.spark, self.name, self.folder = spark, f"ice.db.{name}", warehouse / "db" / name
        self.sql("CREATE TABLE {} (id int) USING iceberg")
        for statement in ("INTO {} VALUES (1)", "INTO {} VALUES (2)", "OVERWRITE {} VALUES (3)"):
            self.sql("INSERT " + statement)
        self.ids = [snapshot["snapshot-id"] for snapshot in metadata(self.folder)["snapshots"]]

    def sql(self, text):
        return sorted(map(tuple, self.spark.sql(text.format(self.name)).collect()))

    def call(self, procedure, *arguments):
        return self.sql(f"CALL ice.system.{procedure}({', '.join(['table => ' + repr(self.name), *arguments])})")


@pytest.fixture
def table(side, request):
    return Table(*side, request.node.originalname)


def test_expiry_deletes_what_only_the_expired_snapshots_had(table):
    assert table.call("expire_snapshots") == [(0, 0, 0, 0, 0, 0)]
    assert table.call("expire_snapshots", f"snapshot_ids => array({table.ids[0]})") == [(0, 0, 0, 0, 1, 0)]
    assert table.sql(f"SELECT * FROM {{}} VERSION AS OF {table.ids[1]}") == [(1,), (2,)]
    assert table.call("expire_snapshots", "older_than => TIMESTAMP '2100-01-01'") == [(2, 0, 0, 2, 1, 0)]
    assert table.sql("SELECT * FROM {}") == [(3,)] and missing_files(table.folder) == []
    assert len(list(table.folder.glob("data/*.parquet"))) == 1


def test_a_rollback_keeps_the_later_snapshots_until_they_expire(table):
    first, second, third = table.ids
    assert table.call("rollback_to_snapshot", f"snapshot_id => {first}") == [(third, first)]
    assert table.sql("SELECT * FROM {}") == [(1,)]
    with pytest.raises(Exception, match="not an ancestor of the current state"):
        table.call("rollback_to_snapshot", f"snapshot_id => {second}")
    assert table.call("set_current_snapshot", f"snapshot_id => {third}") == [(first, third)]
    assert [row[0] for row in table.call("ancestors_of")] == sorted(table.ids)

    assert table.call("set_current_snapshot", f"snapshot_id => {second}") == [(third, second)]
    assert table.call("rollback_to_timestamp", "`timestamp` => TIMESTAMP '2100-01-01'") == [(second, second)]
    assert table.call("expire_snapshots", "older_than => TIMESTAMP '2100-01-01'") == [(1, 0, 0, 3, 2, 0)]
    assert table.sql("SELECT * FROM {}") == [(1,), (2,)] and missing_files(table.folder) == []


def test_only_old_files_that_nothing_names_are_orphans(table):
    for name in ("data/old.parquet", "metadata/old.avro", "data/_hidden"):
        (table.folder / name).touch()
    for file in table.folder.rglob("*"):
        os.utime(file, (time.time() - 4 * 86400,) * 2)
    (table.folder / "data/new.parquet").touch()

    before, orphans = set(table.folder.rglob("[!.]*")), [table.folder / "data/old.parquet", table.folder / "metadata/old.avro"]
    for arguments in (["dry_run => true"], []):
        assert table.call("remove_orphan_files", *arguments) == [(f"file:{file}",) for file in orphans]
    assert before - set(table.folder.rglob("[!.]*")) == set(orphans)


def test_rewritten_manifests_have_the_same_files(table):
    table.sql("INSERT INTO {} VALUES (4)")
    assert table.call("rewrite_manifests") == [(2, 1)]
    assert table.call("rewrite_manifests") == [(0, 0)]
    assert table.sql("SELECT status, sequence_number FROM {}.entries") == [(0, 3), (0, 4)]


def test_mistakes_are_named_and_change_nothing(table):
    table.sql("ALTER TABLE {} SET TBLPROPERTIES ('gc.enabled' = 'false')")
    before = metadata(table.folder)
    for procedure, arguments, message in [
        ("expire_snapshots", [], "GC is disabled"),
        ("remove_orphan_files", [], "GC is disabled"),
        ("expire_snapshots", ["older_than => '2100-01-01'"], "Wrong arg type for older_than"),
        ("expire_snapshots", ["newer_than => 1"], "Unknown argument: newer_than"),
        ("expire_snapshots", ["1"], "cannot be mixed"),
        ("rollback_to_snapshot", [], r"Missing required parameters: \[snapshot_id\]"),
        ("rollback_to_snapshot", ["snapshot_id => 1"], "unknown snapshot id: 1"),
        ("rewrite_manifests", ["spec_id => 7"], "Invalid spec id 7"),
    ]:
        with pytest.raises(Exception, match=message):
            table.call(procedure, *arguments)
    assert metadata(table.folder) == before
