"""Reading Iceberg tables: those that Spark wrote, filters that skip files, snapshots, workers and damaged files."""
import datetime
import pathlib
import random
import re

import iceberg_recorded
import pytest
from iceberg_recorded import WAREHOUSE, answer
from iceberg_tables import add_catalog, apache_spark, metadata
from pyspark.errors import PySparkException
from samples import every

pytestmark = pytest.mark.spark

# For each column its type, the transforms that it can have, and values at the edges of partitions and bounds.
COLUMNS = {
    "i": ("int", ["{}", "bucket(3, {})", "truncate(10, {})"], ["-2147483648", "-11", "-10", "-1", "0", "9", "10", "2147483647"]),
    "d": ("double", ["{}"], ["double('nan')", "double('inf')", "-1.5D", "-0.0D", "0D", "2D"]),
    "f": ("float", [], ["float('nan')", "0.1F", "-0.0F", "1F"]),
    "n": ("decimal(6, 2)", ["bucket(2, {})", "truncate(50, {})"], ["-0.51", "-0.50", "0.00", "0.49", "0.50", "12.00"]),
    "s": ("string", ["{}", "bucket(4, {})", "truncate(2, {})"], ["''", "'a'", "'ab'", "'abc'", "'b'", f"'{'é' * 16}a'", f"'{'é' * 16}b'", "'😀'"]),
    "day": ("date", ["{}", "months({})", "years({})"],
            [f"date'{day}'" for day in ("1969-11-30", "1969-12-31", "1970-01-01", "2024-02-29", "2024-03-01")]),
    "t": ("timestamp", ["days({})", "hours({})", "bucket(2, {})"],
          [f"timestamp'{time}'"
           for time in ("1969-12-31 23:59:59.999999", "1970-01-01", "2024-02-29 23:00", "2024-02-29 23:59:59.999999", "2024-03-01")]),
    "b": ("boolean", ["{}"], ["true", "false"]),
}
OTHER_CONDITIONS = ["i > 4294967296", "i IN (9L, 3000000000L)", "i < 9.5", "f = 0.1D", "f <= 0.1D", "n > 0.495", "n <= -0.505", "n IN (0.495, 12)",
                    "s LIKE 'a%'", "s LIKE 'abc%'", "s LIKE '_b%'", f"startswith(s, '{'é' * 16}b')", "to_date(t) = '2024-02-29'",
                    "to_date(t) > '1969-12-31'", "b", "b IS TRUE", "r.x = 9", "r.x < 0", "r.x IS NULL", "r IS NULL"]


@pytest.fixture(scope="module")
def recorded(andiron, spark):
    answers = iceberg_recorded.unpack(pathlib.Path(andiron.cwd))
    add_catalog(spark, pathlib.Path(andiron.cwd) / WAREHOUSE, "recorded")
    return answers


@pytest.fixture
def table(spark, tmp_path):
    """The folder of the table `NAME.db.t` in a new catalog, and that name."""
    add_catalog(spark, tmp_path, tmp_path.name)
    return tmp_path / "db/t", f"{tmp_path.name}.db.t"


def differences(spark, catalog, answers):
    named = {query: re.sub(r"FROM (\w)", rf"FROM {catalog}.db.\1", query) for query in answers}
    return {query: (found, expected) for query, expected in answers.items() if (found := answer(spark, named[query])) != expected}


def ids(rows):
    return sorted(row.id for row in rows.collect())


def test_tables_that_spark_wrote_give_its_answers(spark, recorded):
    assert list(recorded) == iceberg_recorded.QUERIES
    assert differences(spark, "recorded", recorded) == {}
    # Spark itself gets these two wrong.
    assert ids(spark.sql("SELECT id FROM recorded.db.odd_keys")) == [0, 4]
    assert ids(spark.table("recorded.db.fixed").where("u = 'f79c3e09-677c-4bbd-a479-3f349cb785e7'")) == [1]


def test_each_side_of_a_join_has_its_own_metadata_columns(spark, recorded):
    rows = spark.sql("SELECT a.id, a._pos, b._pos FROM recorded.db.positions a JOIN recorded.db.fixed b ON a.id = b.id ORDER BY 1")
    assert rows.collect() == [(1, 0, 0), (2, 1, 1), (3, 1, 2)]


@pytest.mark.wide
def test_new_tables_of_spark_give_its_answers_in_one_process_and_on_workers(spark, start_workers, tmp_path):
    with apache_spark() as original:
        answers = iceberg_recorded.write(original, str(tmp_path))
    cluster = start_workers(count=2)
    for session in spark, cluster.session():
        assert differences(add_catalog(session, tmp_path, "fresh"), "fresh", answers) == {}
    assert cluster.plans() > len(answers) / 2


def test_workers_find_columns_by_id_and_apply_deletes(start_workers, tmp_path):
    answers, cluster = iceberg_recorded.unpack(tmp_path), start_workers(count=1)
    session = add_catalog(cluster.session(), tmp_path / WAREHOUSE)
    queries = [f"SELECT * FROM {name}" for name in ("vectors", "equality", "evolved", "imported")]
    assert differences(session, "ice", {query: answers[query] for query in queries}) == {}
    assert (cluster.plans(), cluster.fallbacks()) == (len(queries), 0)


@pytest.mark.parametrize("query, refused", [
    ("* FROM recorded.db.in_orc", "ORC files"), ("* FROM recorded.db.in_avro", "AVRO files"), ("_deleted FROM recorded.db.positions", "_deleted")])
def test_what_cannot_be_read_is_refused_by_name(spark, recorded, query, refused):
    with pytest.raises(PySparkException, match=refused):
        spark.sql(f"SELECT {query}").collect()


def condition(chance, depth=2):
    if depth and chance.random() < 0.5:
        left, right = condition(chance, depth - 1), condition(chance, depth - 1)
        return chance.choice([f"({left} AND {right})", f"({left} OR {right})", f"NOT ({left})"])
    name = chance.choice(list(COLUMNS))
    a, b = chance.choices([*COLUMNS[name][2] * 3, "NULL"], k=2)
    operator = chance.choice(["=", "!=", "<", "<=", ">", ">=", "<=>"])
    return chance.choice([f"{name} {operator} {a}", f"{a} {operator} {name}", f"{name} IS NULL", f"{name} IN ({a}, {b}, {b}, {a})",
                          f"{name} NOT IN ({a}, {b})", chance.choice(OTHER_CONDITIONS), chance.choice(OTHER_CONDITIONS)])


@every(40)
def test_generated_filters_select_what_they_select_in_a_full_scan(spark, table, step):
    for seed in range(0, 80, step):
        chance, name = random.Random(seed), f"{table[1]}{seed}"
        spark.sql(f"CREATE TABLE {name} (id int, {', '.join(f'{column} {of[0]}' for column, of in COLUMNS.items())}, r struct<x: int>) USING iceberg")
        for number, column in enumerate(chance.sample([column for column, of in COLUMNS.items() if of[1]], 3)):
            spark.sql(f"ALTER TABLE {name} ADD PARTITION FIELD {chance.choice(COLUMNS[column][1]).format(column)}")
            rows = [[str(10 * number + row), *(chance.choice([*of[2], "NULL"]) for of in COLUMNS.values()),
                     chance.choice(["NULL", "named_struct('x', int(NULL))", "named_struct('x', 9)", "named_struct('x', -1)"])] for row in range(6)]
            spark.sql(f"INSERT INTO {name} VALUES {', '.join('(' + ', '.join(row) + ')' for row in rows)}")
        if seed % 3 == 1:
            spark.sql(f"ALTER TABLE {name} ALTER COLUMN i TYPE bigint")
            spark.sql(f"ALTER TABLE {name} ALTER COLUMN f TYPE double")

        conditions = [condition(chance) for _ in range(30)]
        passes = spark.table(name).selectExpr("id", *(f"{text} AS c{index}" for index, text in enumerate(conditions))).collect()
        found = spark.sql(" UNION ALL ".join(f"SELECT {index} c, id FROM {name} WHERE {text}" for index, text in enumerate(conditions))).collect()
        for index, text in enumerate(conditions):
            assert sorted(row.id for row in found if row.c == index) == sorted(row.id for row in passes if row[index + 1]), (seed, text)

        # DELETE drops the files of which it takes all rows to match.
        spark.sql(f"DELETE FROM {name} WHERE {conditions[0]}")
        assert ids(spark.table(name)) == sorted(row.id for row in passes if not row.c0), (seed, conditions[0])


def test_manifests_and_files_are_skipped_and_counts_open_no_file(spark, table):
    folder, name = table
    spark.sql(f"CREATE TABLE {name} (id int, s string, t timestamp) USING iceberg PARTITIONED BY (days(t))")
    spark.sql(f"INSERT INTO {name} VALUES (1, 'apple', timestamp'2024-01-01 12:00')")
    files, [manifest] = list(folder.glob("data/*/*.parquet")), [file for file in folder.glob("metadata/*.avro") if "snap-" not in file.name]
    spark.sql(f"INSERT INTO {name} VALUES (2, 'pear', timestamp'2024-01-02 12:00')")

    files[0].unlink()
    assert spark.table(name).count() == 2
    for text in "id > 1", "id IN (0, 2, 3, 4)", "s LIKE 'p%'", "NOT (s <= 'b' OR id IS NULL)":
        assert ids(spark.table(name).where(text)) == [2]
    manifest.unlink()
    for text in "t >= '2024-01-02'", "to_date(t) = '2024-01-02'":
        assert ids(spark.table(name).where(text)) == [2]
    with pytest.raises(PySparkException, match=manifest.name):
        spark.table(name).where("id > 1").collect()


def test_earlier_snapshots_have_their_own_columns_and_appends_are_read_incrementally(spark, table):
    folder, name = table
    for statement in ("CREATE TABLE {} USING iceberg AS SELECT 1 id, 'x' s", "ALTER TABLE {} DROP COLUMN s", "INSERT INTO {} VALUES 2",
                      "DELETE FROM {} WHERE id = 2", "INSERT INTO {} VALUES 3"):
        spark.sql(statement.format(name))
    first, second, _, last = (snapshot["snapshot-id"] for snapshot in metadata(folder)["snapshots"])
    times = [entry["timestamp-ms"] for entry in metadata(folder)["snapshot-log"]]
    time = datetime.datetime.fromtimestamp(times[-1] // 1000 + 1, datetime.timezone.utc)

    def read(**options):
        return spark.read.load(str(folder), "iceberg", **{key.replace("_", "-"): value for key, value in options.items()})

    assert read(snapshot_id=first).collect() == read(versionAsOf=first).collect() == [(1, "x")]
    assert ids(read(as_of_timestamp=times[-1])) == ids(read(timestampAsOf=time.isoformat())) == [1, 3]
    assert ids(read(start_snapshot_id=first)) == [2, 3] and ids(read(start_snapshot_id=first, end_snapshot_id=second)) == [2]
    for options, message in [
        ({"snapshot_id": 5}, "Cannot find snapshot with ID 5"), ({"as_of_timestamp": times[0] - 1}, "Cannot find a snapshot older than"),
        ({"versionAsOf": "no"}, "reference name for version no"), ({"snapshot_id": first, "tag": "a"}, "only one of"), ({"branch": "b"}, "branch"),
        ({"start_snapshot_id": last, "end_snapshot_id": first}, "not a parent ancestor"), ({"end_snapshot_id": last}, "Cannot set only"),
    ]:
        with pytest.raises(PySparkException, match=message):
            read(**options).collect()


DAMAGES = {
    "missing": lambda content: None,
    "cut": lambda content: content[:10],
    "garbled": lambda content: content[:4] + b"\xff" * 60 + content[64:],
}


@pytest.mark.parametrize("name, pattern, columns", [
    ("positions", "data/k=a/*-00001.parquet", "id"), ("positions", "data/k=a/*-00001.parquet", "s"),
    ("positions", "data/k=null/*-deletes.parquet", "id"), ("vectors", "data/**/*.puffin", "id"),
    ("equality", "data/????????-????-????-????-????????????-deletes.parquet", "id"), ("fixed", "metadata/*.avro", "id")])
def test_the_error_for_a_damaged_file_names_it(andiron, spark, recorded, name, pattern, columns):
    file = min(pathlib.Path(andiron.cwd, WAREHOUSE, "db", name).glob(pattern), key=lambda file: file.name)
    content = file.read_bytes()
    try:
        for damage in DAMAGES.values():
            file.unlink(missing_ok=True)
            if damaged := damage(content):
                file.write_bytes(damaged)
            with pytest.raises(PySparkException, match=file.name):
                spark.table(f"recorded.db.{name}").select("id", columns).collect()
    finally:
        file.write_bytes(content)
