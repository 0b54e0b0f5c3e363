"""The procedure `rewrite_data_files`. The counts and the kinds of errors are those of Iceberg 1.12 on Spark 3.5."""
import pathlib

import iceberg_recorded
import iceberg_tables
import pytest
from pyspark.errors import IllegalArgumentException

pytestmark = pytest.mark.spark

ALL = "options => map('rewrite-all', 'true')"


@pytest.fixture(scope="module")
def ice(andiron, tmp_path_factory):
    """A session with the table ice.db.t, which has five files in its first partition and three in each other, and its folder."""
    warehouse = tmp_path_factory.mktemp("warehouse")
    with iceberg_tables.session(andiron.remote, warehouse) as spark:
        spark.sql("CREATE TABLE ice.db.t (id int, p int) USING iceberg PARTITIONED BY (p)")
        for n in range(5):
            spark.sql(f"INSERT INTO ice.db.t SELECT id, if({n} < 3, id % 3, 0) FROM range({n * 30}, {n * 30 + 30}, 1, 1)")
        yield spark, warehouse / "db/t"


def rewrite(spark, *arguments, table="ice.db.t"):
    """The numbers of rewritten and of added files."""
    return spark.sql(f"CALL {table.split('.')[0]}.system.rewrite_data_files({', '.join([f'table => {table!r}', *arguments])})").first()[:2]


def test_options_choose_the_files_and_their_order(ice):
    spark, folder = ice
    assert [rewrite(spark), rewrite(spark)] == [(5, 1), (0, 0)]
    assert rewrite(spark, "where => 'p = 1'", "options => map('min-input-files', '2')") == (3, 1)
    assert rewrite(spark, "options => map('rewrite-all', 'true', 'max-files-to-rewrite', '1')") == (1, 1)
    assert rewrite(spark, "sort_order => 'zorder(id, p)'", "options => map('rewrite-all', 'true', 'partial-progress.enabled', 'true')") == (5, 3)
    assert rewrite(spark, "sort_order => 'id DESC'", ALL) == (3, 3)

    assert [it["summary"]["operation"] for it in iceberg_tables.metadata(folder)["snapshots"]] == ["append"] * 5 + ["replace"] * 7
    rows = iceberg_tables.pyiceberg_rows(folder)
    assert sorted(row["id"] for row in rows) == list(range(150))
    assert [row["id"] for row in rows if row["p"] == 1] == list(range(88, 0, -3))


@pytest.mark.parametrize("arguments, message", [
    ("strategy => 'sort'", "is unsorted"), ("strategy => 'x'", "unsupported strategy"), ("strategy => 'binpack', sort_order => 'id'", "BIN-PACK"),
    ("sort_order => 'zorder(id), p'", "Cannot mix"), ("sort_order => 'zorder(x)'", "Cannot find"), ("sort_order => 'zorder(p)'", "Cannot ZOrder"),
    ("where => 'x = 1'", "Cannot parse predicates"), ("where => 'id % 2 = 1'", "no comparison"), ("options => map('x', '1')", r"options \[x\]"),
    ("options => map('min-input-files', '0')", "is set to 0"), ("options => map('min-file-size-bytes', '1000000000')", "must be >"),
])
def test_mistakes_are_refused(ice, arguments, message):
    with pytest.raises(IllegalArgumentException, match=message):
        rewrite(ice[0], arguments)


@pytest.mark.parametrize("name", ["positions", "equality"])
def test_deleted_rows_stay_deleted(andiron, spark, name):
    folder, table = pathlib.Path(andiron.cwd) / iceberg_recorded.WAREHOUSE, f"recorded.db.{name}"
    answers = iceberg_recorded.unpack(folder.parent)
    iceberg_tables.add_catalog(spark, folder, "recorded")
    assert rewrite(spark, "options => map('delete-file-threshold', '1', 'remove-dangling-deletes', 'true')", table=table)[0] > 0
    assert iceberg_recorded.answer(spark, f"SELECT * FROM {table}") == answers[f"SELECT * FROM {name}"]
    assert spark.table(f"{table}.delete_files").count() == 0
