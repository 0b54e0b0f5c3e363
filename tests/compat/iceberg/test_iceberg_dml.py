"""DELETE, UPDATE and MERGE on Iceberg tables: rows against a model, snapshots and errors as in Spark 3.5, and racing writers."""
import concurrent.futures
import itertools
import pathlib
import random
import time

import iceberg_recorded
import iceberg_tables
import pytest
from nodes import wait_for
from samples import sample

pytestmark = pytest.mark.spark

NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def warehouse(tmp_path_factory):
    return tmp_path_factory.mktemp("warehouse")


@pytest.fixture(scope="module")
def ice(andiron, warehouse):
    with iceberg_tables.session(andiron.remote, warehouse) as spark:
        yield spark


@pytest.fixture
def create(ice, warehouse):
    """create(columns, clauses) -> the name and the folder of a new table."""
    def created(columns, clauses=""):
        name = f"t{next(NUMBERS)}"
        ice.sql(f"CREATE TABLE ice.db.{name} ({columns}) USING iceberg {clauses}")
        return f"ice.db.{name}", warehouse / "db" / name
    return created


def rows(spark, table):
    return sorted(map(tuple, spark.table(table).collect()), key=repr)


def operations(folder):
    snapshots = sorted(iceberg_tables.metadata(folder).get("snapshots", []), key=lambda snapshot: snapshot["sequence-number"])
    return [snapshot["summary"]["operation"] for snapshot in snapshots]


# The model's rows are (id, p, n, s), where s is None or (a, b). A condition is true or not; it needs no third value.
COLUMNS = "id int NOT NULL, p string, n bigint, s struct<a: int, b: string>"
LAYOUTS = ["", "PARTITIONED BY (p)", "PARTITIONED BY (bucket(3, id))", "PARTITIONED BY (truncate(4, id), p)",
           "TBLPROPERTIES ('write.delete.mode' = 'merge-on-read', 'write.update.mode' = 'merge-on-read', 'write.merge.mode' = 'merge-on-read')"]


def draw_rows(draw, ids):
    return [(key, draw.choice(["a", "b", "c d/%", None]), draw.choice([None, *range(6)]), draw.choice([None, (key, "x"), (None, None)]))
            for key in ids]


def values(rows):
    def text(value):
        return "NULL" if value is None else f"named_struct('a', {text(value[0])}, 'b', {text(value[1])})" if isinstance(value, tuple) else repr(value)

    listed = ", ".join(f"({', '.join(map(text, row))})" for row in rows)
    return f"SELECT id, string(p) p, int(n) n, cast(s AS struct<a: int, b: string>) s FROM VALUES {listed} AS v(id, p, n, s)"


def condition(draw, side, subqueries=False):
    number, ids = draw.randrange(12), draw.sample(range(12), 3)
    choices = [(f"{side}.id < {number}", lambda row: row[0] < number),
               (f"{side}.id IN ({str(ids)[1:-1]})", lambda row: row[0] in ids),
               (f"{side}.id % 3 = 1", lambda row: row[0] % 3 == 1),
               (f"{side}.p = 'a'", lambda row: row[1] == "a"),
               (f"{side}.p != 'b'", lambda row: row[1] not in ("b", None)),
               (f"{side}.p IS NULL", lambda row: row[1] is None),
               (f"NOT {side}.n > 2", lambda row: row[2] is not None and row[2] <= 2),
               (f"{side}.s.a >= {number}", lambda row: row[3] is not None and row[3][0] is not None and row[3][0] >= number)]
    if subqueries:
        choices += [(f"{side}.n NOT IN (SELECT id FROM range(3))", lambda row: row[2] is not None and row[2] >= 3),
                    (f"EXISTS (SELECT 1 FROM range({number}) r WHERE r.id = {side}.id)", lambda row: row[0] < number)]
    (left, first), (right, second) = draw.sample(choices, 2)
    return draw.choice([(left, first), (f"({left} AND {right})", lambda row: first(row) and second(row)),
                        (f"({left} OR {right})", lambda row: first(row) or second(row))])


def assignment(draw, side):
    """A SET list that reads `side`, and the new row as a function of the old one and that side's."""
    return draw.choice([(f"n = {side}.n + 1", lambda old, new: (*old[:2], None if new[2] is None else new[2] + 1, old[3])),
                        (f"t.p = 'b', n = {side}.id", lambda old, new: (old[0], "b", new[0], old[3])),
                        (f"t.s.a = {side}.n", lambda old, new: (*old[:3], (new[2], old[3] and old[3][1]))),
                        (f"t.s = named_struct('b', {side}.p, 'a', 7L)", lambda old, new: (*old[:3], (7, new[1]))),
                        (f"t.s = {side}.s, p = NULL", lambda old, new: (old[0], None, old[2], new[3]))])


def clauses(draw, when, side, actions):
    """Up to two WHEN clauses, and what the first that applies makes of the rows of the table and of `side`."""
    count, texts, drawn = draw.randrange(3), [], []
    for index in range(count):
        guard, holds = condition(draw, side) if index < count - 1 or draw.random() < 0.5 else (None, lambda row: True)
        action, apply = draw.choice(actions())
        texts.append(f"WHEN {when}{f' AND {guard}' if guard else ''} THEN {action}")
        drawn.append((holds, apply))
    return texts, lambda old, new: next((apply(old, new) for holds, apply in drawn if holds(new)), old)


def merge(draw, table, model):
    def changes(side):
        text, apply = assignment(draw, side)
        return [("DELETE", lambda old, new: None), *[(f"UPDATE SET {text}", apply)] * 2]

    source = draw_rows(draw, draw.sample(range(12), draw.randint(1, 5)))
    matched, on_match = clauses(draw, "MATCHED", "u", lambda: [*changes("u"), ("UPDATE SET *", lambda old, new: new)])
    inserts, on_insert = clauses(draw, "NOT MATCHED", "u", lambda: [
        ("INSERT *", lambda old, new: new), ("INSERT (n, id) VALUES (u.id, id)", lambda old, new: (new[0], None, new[0], None))])
    others, on_other = clauses(draw, "NOT MATCHED BY SOURCE", "t", lambda: changes("t")) if draw.random() < 0.4 else ([], lambda old, new: old)
    if not matched + inserts + others:
        return merge(draw, table, model)

    extra, holds = condition(draw, "t") if draw.random() < 0.4 else ("true", lambda row: True)
    by_id, matching = {row[0]: row for row in source}, {row[0] for row in model if holds(row)}
    after = [on_match(row, by_id[row[0]]) if holds(row) and row[0] in by_id else on_other(row, row) for row in model]
    after += [on_insert(None, row) for row in source if row[0] not in matching]
    text = f"MERGE INTO {table} t USING ({values(source)}) u ON t.id = u.id AND {extra} {' '.join(matched + inserts + others)}"
    return text, [row for row in after if row]


def statement(draw, table, model):
    """A statement, and the rows after it."""
    kind = draw.choice(["DELETE", "UPDATE", "MERGE", "MERGE"]) if len(model) > 5 else "INSERT"
    (where, holds), (sets, apply) = condition(draw, "t", subqueries=True), assignment(draw, "t")
    if kind == "DELETE":
        return f"DELETE FROM {table} t WHERE {where}", [row for row in model if not holds(row)]
    if kind == "UPDATE":
        return f"UPDATE {table} t SET {sets} WHERE {where}", [apply(row, row) if holds(row) else row for row in model]
    if kind == "MERGE":
        return merge(draw, table, model)
    new = draw_rows(draw, draw.sample(range(12), 4))
    return f"INSERT INTO {table} {values(new)}", model + new


@pytest.mark.parametrize("seed", sample(range(40), [3, 4]))
def test_generated_statements_leave_the_rows_of_a_model(ice, create, seed):
    draw, model = random.Random(seed), []
    table, folder = create(COLUMNS, LAYOUTS[seed % len(LAYOUTS)])
    for _ in range(14):
        text, model = statement(draw, table, model)
        ice.sql(text)
        found = [(*row[:3], row.s and tuple(row.s)) for row in ice.table(table).collect()]
        assert sorted(found, key=repr) == sorted(model, key=repr), text
    assert iceberg_tables.missing_files(folder) == []


SOURCE = "USING (SELECT * FROM VALUES (1, 100), (7, 700) AS v(id, n)) u"
ASSIGNMENTS = "DATATYPE_MISMATCH.INVALID_ROW_LEVEL_OPERATION_ASSIGNMENTS"


def three_rows(ice, create):
    """The files have the ids 1 and 3, and 5."""
    table, folder = create(COLUMNS + ", l array<struct<a: int>>", "PARTITIONED BY (p)")
    ice.sql(f"INSERT INTO {table} SELECT /*+ COALESCE(1) */ id, p, id * 10, NULL, NULL FROM VALUES (1, 'a'), (3, 'a'), (5, 'b') AS v(id, p)")
    return table, folder


def test_snapshots_have_the_operations_of_spark(ice, create):
    table, folder = three_rows(ice, create)
    for text, operation in [
        ("DELETE FROM {} WHERE 1 = 2", None),
        ("DELETE FROM {} WHERE id = 99", "delete"),
        ("DELETE FROM {} WHERE id = 2", "overwrite"),
        ("DELETE FROM {} WHERE upper(p) = 'Z'", "overwrite"),
        ("UPDATE {} SET n = 1 WHERE false", "overwrite"),
        (f"MERGE INTO {{}} t {SOURCE} ON t.id = u.id + 90 WHEN MATCHED THEN DELETE", "overwrite"),
        (f"MERGE INTO {{}} t {SOURCE} ON t.id = u.id WHEN NOT MATCHED AND u.id > 99 THEN INSERT (id) VALUES (u.id)", "append"),
        (f"MERGE INTO {{}} t {SOURCE} ON t.id = u.id + 90 WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (id) VALUES (u.id)", "append"),
        ("DELETE FROM {0} WHERE {0}.id = 3", "overwrite"),
        ("DELETE FROM {} WHERE upper(p) = 'A'", "delete"),
        ("DELETE FROM {}", "delete"),
    ]:
        before = len(operations(folder))
        result = ice.sql(text.format(table))
        assert (result.columns, result.collect(), operations(folder)[before:]) == ([], [], [operation] if operation else []), text
    assert rows(ice, table) == []


def test_a_delete_reads_no_file_whose_rows_all_match(ice, create):
    table, folder = three_rows(ice, create)
    [file] = folder.glob("data/p=b/*.parquet")
    file.write_bytes(b"not Parquet")
    ice.sql(f"DELETE FROM {table} WHERE id > 2")
    assert [row[0] for row in rows(ice, table)] == [1]


def test_invalid_statements_have_the_errors_of_spark_and_leave_nothing(ice, create):
    table, folder = three_rows(ice, create)
    files, merging = sorted(folder.rglob("*.*")), f"MERGE INTO {{}} t {SOURCE} ON t.id = u.id"
    for text, error in [
        ("DELETE FROM {} WHERE rand() < 2", "INVALID_NON_DETERMINISTIC_EXPRESSIONS"),
        ("DELETE FROM {} WHERE count(id) > 1", "INVALID_WHERE_CONDITION"),
        ("UPDATE {} SET n = '1' WHERE false", "INCOMPATIBLE_DATA_FOR_TABLE.CANNOT_SAFELY_CAST"),
        ("UPDATE {} SET s = struct(1, 'x')", "INCOMPATIBLE_DATA_FOR_TABLE.CANNOT_FIND_DATA"),
        ("UPDATE {} SET s = named_struct('a', 1, 'b', 'x', 'c', 1)", "INCOMPATIBLE_DATA_FOR_TABLE.EXTRA_STRUCT_FIELDS"),
        ("UPDATE {} SET id = 5000000000", "CAST_OVERFLOW_IN_TABLE_INSERT"),
        ("UPDATE {} SET id = nullif(id, 5)", "value appeared in non-nullable field"),
        ("UPDATE {} SET id = DEFAULT", "NO_DEFAULT_COLUMN_VALUE_AVAILABLE"),
        ("UPDATE {} SET n = 1, N = 2", ASSIGNMENTS),
        ("UPDATE {} SET s.a = 1, s = NULL", ASSIGNMENTS),
        ("UPDATE {} SET l.a = 1", ASSIGNMENTS),
        ("UPDATE {} SET s.c = 1", "FIELD_NOT_FOUND"),
        (f"{merging} WHEN MATCHED THEN UPDATE SET n = row_number() OVER (ORDER BY u.n)", "UNSUPPORTED_EXPR_FOR_OPERATOR"),
        (f"{merging} WHEN MATCHED THEN UPDATE SET *", "UNRESOLVED_COLUMN"),
        (f"{merging} WHEN NOT MATCHED THEN INSERT (id) VALUES (t.id)", "UNRESOLVED_COLUMN"),
        (f"{merging} WHEN NOT MATCHED THEN INSERT (n) VALUES (1)", ASSIGNMENTS),
        (f"{merging} WHEN NOT MATCHED THEN INSERT (id, ID) VALUES (1, 2)", ASSIGNMENTS),
        (f"{merging} WHEN NOT MATCHED THEN INSERT (id, s.a) VALUES (1, 2)", ASSIGNMENTS),
        (f"{merging} AND rand() < 2 WHEN MATCHED THEN DELETE", "UNSUPPORTED_MERGE_CONDITION.NON_DETERMINISTIC"),
        (f"{merging} WHEN MATCHED AND t.id IN (SELECT 1) THEN DELETE", "UNSUPPORTED_MERGE_CONDITION.SUBQUERY"),
        (f"{merging} WHEN MATCHED AND max(t.id) = 1 THEN DELETE", "UNSUPPORTED_MERGE_CONDITION.AGGREGATE"),
        (f"{merging} OR t.id = 1 WHEN MATCHED AND u.id > 99 THEN DELETE", "MERGE_CARDINALITY_VIOLATION"),
    ]:
        with pytest.raises(Exception, match=error):
            ice.sql(text.format(table))
    wait_for("the removal of the new files", lambda: sorted(folder.rglob("*.*")) == files)


def test_several_matches_of_a_row_that_no_clause_updates_leave_it_once_or_delete_it(ice, create):
    table, _ = three_rows(ice, create)
    ice.sql(f"MERGE INTO {table} t {SOURCE} ON t.id = 1 WHEN NOT MATCHED BY SOURCE THEN UPDATE SET n = DEFAULT")
    assert [(row[0], row[2]) for row in rows(ice, table)] == [(1, 10), (3, None), (5, None)]
    ice.sql(f"MERGE INTO {table} t {SOURCE} ON t.id = 1 WHEN MATCHED THEN DELETE")
    assert [row[0] for row in rows(ice, table)] == [3, 5]


def test_an_assignment_to_one_of_two_names_that_differ_only_in_case_is_refused(ice, create):
    table, folder = create("id int, s struct<one: int, two: int>")
    file = pathlib.Path(iceberg_tables.metadata_file(folder))
    file.with_name("v2.metadata.json").write_text(file.read_text().replace('"two"', '"ONE"'))
    with pytest.raises(Exception, match="differ only in case"):
        ice.sql(f"UPDATE {table} SET s.one = 1")


def test_a_source_with_the_name_of_a_struct_column_skips_no_file(ice, create):
    table, _ = create(COLUMNS)
    ice.sql(f"INSERT INTO {table} {values([(1, 'a', 1, (1, 'x'))])}")
    ice.sql(f"MERGE INTO {table} t USING (SELECT 1 AS id, 9 AS a) s ON t.id = s.id AND s.a = 9 WHEN MATCHED THEN DELETE")
    assert rows(ice, table) == []


def test_a_worker_rewrites_files_without_the_rows_that_delete_files_name(start_workers, tmp_path):
    iceberg_recorded.unpack(tmp_path)
    cluster = start_workers(count=1)
    spark = iceberg_tables.add_catalog(cluster.session(), tmp_path / iceberg_recorded.WAREHOUSE)
    for table in "ice.db.positions", "ice.db.equality":
        def keys(table=table):
            return sorted(spark.sql(f"SELECT id, ifnull(s.x, -1) FROM {table}").collect())

        before = keys()
        spark.sql(f"UPDATE {table} SET s.x = 0 WHERE id IN (4, 6)")
        spark.sql(f"DELETE FROM {table} WHERE id IN (3, 9)")
        spark.sql(f"MERGE INTO {table} t USING range(14, 20) u ON t.id = u.id WHEN MATCHED THEN UPDATE SET t.s.x = 1")
        assert keys() == sorted((key, 0 if key in (4, 6) else 1 if 14 <= key < 20 else x) for key, x in before if key not in (3, 9))
    assert cluster.fallbacks() == 0 and cluster.plans() > 12


def test_racing_statements_have_the_result_of_some_order(ice, create):
    table, folder = create("id int, n int")
    ice.sql(f"INSERT INTO {table} VALUES (0, 0)")
    steps = range(1, 3)

    def run(writer):
        for step in steps:
            merging = f"MERGE INTO {table} t USING (SELECT {step} AS id, 1 AS n) u ON t.id = u.id"
            ice.sql(f"{merging} WHEN MATCHED THEN UPDATE SET n = t.n + 1 WHEN NOT MATCHED THEN INSERT *")
            ice.sql(f"MERGE INTO {table} t USING (SELECT {-step} AS id, 0 AS n) u ON t.id = u.id WHEN NOT MATCHED THEN INSERT *")
            ice.sql(f"INSERT INTO {table} VALUES ({100 + writer}, 0)")
            ice.sql(f"UPDATE {table} SET n = n + 1 WHERE id = 0")
            ice.sql(f"DELETE FROM {table} WHERE id = {100 + writer}")

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(run, range(3)))
    expected = sorted([(0, 6), *[(step, 3) for step in steps], *[(-step, 0) for step in steps]])
    assert sorted(rows(ice, table)) == expected
    assert sorted((row["id"], row["n"]) for row in iceberg_tables.pyiceberg_rows(folder)) == expected
    assert iceberg_tables.missing_files(folder) == []


@pytest.mark.parametrize(("level", "expected"), [("serializable", [(1, 1), (2, 1)]), ("snapshot", [(1, 1), (2, 0)])])
def test_a_concurrent_append_conflicts_only_with_a_serializable_statement(ice, create, tmp_path, level, expected):
    table, _ = create("id int, n int", f"TBLPROPERTIES ('write.update.isolation-level' = '{level}')")
    ice.sql(f"INSERT INTO {table} VALUES (1, 0)")
    started, appended = str(tmp_path / "started"), str(tmp_path / "appended")

    def next_after_append(number):
        pathlib.Path(started).touch()
        while not pathlib.Path(appended).exists():
            time.sleep(0.01)
        return number + 1

    ice.udf.register("next_after_append", next_after_append, "int")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        update = pool.submit(ice.sql, f"UPDATE {table} SET n = next_after_append(n)")
        try:
            wait_for("the UPDATE", lambda: pathlib.Path(started).exists() or update.done())
            ice.sql(f"INSERT INTO {table} VALUES (2, 0)")
        finally:
            pathlib.Path(appended).touch()
        update.result()
    assert rows(ice, table) == expected


def test_a_stream_upserts_in_foreach_batch(ice, create, tmp_path):
    table, _ = create("id int, n int")
    (tmp_path / "in").mkdir()
    for name, lines in [("a", "1,1\n2,1\n"), ("b", "2,5\n3,5\n")]:
        (tmp_path / "in" / name).write_text(lines)

    def upsert(batch, _):
        batch.createOrReplaceTempView("changes")
        batch.sparkSession.sql(f"MERGE INTO {table} t USING changes u ON t.id = u.id "
                               "WHEN MATCHED THEN UPDATE SET n = t.n + u.n WHEN NOT MATCHED THEN INSERT *")

    stream = ice.readStream.option("maxFilesPerTrigger", 1).csv(str(tmp_path / "in"), schema="id int, n int")
    query = stream.writeStream.foreachBatch(upsert).option("checkpointLocation", str(tmp_path / "checkpoint")).trigger(availableNow=True).start()
    query.awaitTermination()
    assert rows(ice, table) == [(1, 1), (2, 6), (3, 5)]
