"""A random condition selects the same rows in a scan as in a select list, also where a file makes a part of it constant."""
import random
import shutil

import pyarrow
import pyarrow.parquet
import pytest
from samples import sample

pytestmark = pytest.mark.spark

# In one file, `part` is constant as a partition, `same` and `absent` by their statistics, and `late` and `s.late` since it lacks them.
ROWS = """SELECT id, nullif(id % 3, 0) AS part, {same} AS same, int(NULL) AS absent,
    if(id % 5 = 0, NULL, sequence(0, id % 4)) AS list, array(struct(id % 2 AS n)) AS structs, map('k', id % 4) AS map,
    if(id % 7 = 0, NULL, struct(id % 2 AS n, sequence(0, id % 2) AS list {late})) AS s {late} FROM range({start}, {start} + 20)"""
LATE = ", nullif(id % 4, 1) AS late, array(id % 2) AS late_list"
VALUES = ["part", "same", "absent", "late", "s.late", "s.n", "size(list)", "get(list, 1)", "structs[0].n", "map['k']", "size(s.list)",
          "late_list[0]", "s.late_list[0]"]
TESTS = [*(f"{value} = 1" for value in VALUES), *(f"{value} IS NULL" for value in [*VALUES, "list", "s", "s.list", "late_list"]),
         "array_contains(list, 2)", "exists(s.list, x -> x > 0)", "list = array(0L)"]
FORMS = ["({} OR {})", "({} OR NOT {})", "({} AND {})", "(({}) <=> ({}))", "coalesce({}, {})"]


def condition(choices, depth):
    if depth == 0:
        return choices.choice(TESTS)
    return choices.choice(FORMS).format(condition(choices, depth - 1), condition(choices, choices.randrange(depth)))


def evolved_table(spark, folder, format):
    earlier = spark.sql(ROWS.format(same=1, late="", start=0))
    later = spark.sql(ROWS.format(same=2, late=LATE, start=20))
    if format == "parquet":
        for rows in earlier, later:
            rows.write.parquet(str(folder), "append", "part")
        spark.read.parquet(str(folder), mergeSchema=True).createOrReplaceTempView("evolved")
        return "evolved"

    table = f"delta.`{folder}`" if format == "delta" else f"iceberg.scans.{folder.name}"
    clause = "TBLPROPERTIES (delta.enableDeletionVectors = true)" if format == "delta" else ""
    spark.sql(f"CREATE TABLE {table} USING {format} PARTITIONED BY (part) {clause} AS {ROWS.format(same=1, late='', start=0)}")
    spark.sql(f"ALTER TABLE {table} ADD COLUMNS (late BIGINT, late_list ARRAY<BIGINT>, s.late BIGINT, s.late_list ARRAY<BIGINT>)")
    later.write.insertInto(table)
    return table


@pytest.mark.parametrize("seed", sample(range(10), [0]))
@pytest.mark.parametrize("format", ["parquet", "delta", "iceberg"])
def test_a_scan_keeps_its_condition(spark, tmp_path, format, seed):
    choices = random.Random(f"{format} {seed}")
    table = evolved_table(spark, tmp_path, format)
    conditions = [condition(choices, choices.randint(1, 2)) for _ in range(40)]
    results = spark.table(table).selectExpr(*conditions, "id").collect()
    for index, text in enumerate(conditions):
        found = spark.table(table).where(text).select("id").collect()
        assert sorted(row.id for row in found) == sorted(row.id for row in results if row[index]), text


@pytest.mark.parametrize("statement", ["DELETE FROM {}", "UPDATE {} SET id = -1"])
def test_a_statement_changes_only_the_rows_of_its_condition(spark, tmp_path, statement):
    table = evolved_table(spark, tmp_path, "delta")
    spark.sql(f"{statement.format(table)} WHERE array_contains(list, 3) OR part IS NULL")
    kept = [id for id in range(40) if id % 3 and not (id % 5 and id % 4 == 3)]
    assert sorted(row.id for row in spark.table(table).where("id >= 0").collect()) == kept


def test_a_restored_table_has_its_own_footers(spark, tmp_path):
    table = tmp_path / "table"
    for value in 1, 2:
        backup = tmp_path / f"backup{value}"
        backup.mkdir()
        pyarrow.parquet.write_table(pyarrow.table({"n": [value]}), backup / "part.parquet", compression="none")
        spark.sql(f"CONVERT TO DELTA parquet.`{backup}`")
        backup.rename(table)
        assert spark.read.load(str(table), "delta").where(f"n = {value}").collect() == [(value,)]
        shutil.rmtree(table)
