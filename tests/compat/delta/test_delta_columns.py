"""Type widening, variants, identity columns and the other rules for the columns of Delta tables."""
import concurrent.futures
import json

import pyarrow as pa
import pytest
from delta_by_hand import Table, column, legacy, listing, struct
from mirror_commands import avro, catch_up, optional, unchecked
from pyspark.errors import AnalysisException, PySparkException, UnsupportedOperationException
from pyspark.sql import SparkSession
from samples import sample

pytestmark = pytest.mark.spark

WIDENS = "delta.enableTypeWidening = true"
AUTO_MERGE = "spark.databricks.delta.schema.autoMerge.enabled"
MARK = "delta.identity.highWaterMark"
# A value of the narrow type, and one that only the wide type holds.
WIDENINGS = {
    "tinyint smallint": ("-7", "300"), "smallint int": ("7", "70000"), "int bigint": ("7", "5000000000"), "int double": ("7", "7.5"),
    "float double": ("0.5", "1e100"), "date timestamp_ntz": ("2020-01-02", "2020-01-02 03:04:05"), "tinyint decimal(12,2)": ("70", "70.25"),
    "bigint decimal(21,1)": ("7", "7.5"), "decimal(4,1) decimal(30,3)": ("7.5", "7.525"),
}


@pytest.fixture
def table(andiron, tmp_path):
    session = SparkSession.builder.remote(andiron.remote).create()
    yield Table(session, tmp_path / "t")
    session.stop()


@pytest.fixture
def other(table, tmp_path):
    return Table(table.spark, tmp_path / "other")


@pytest.mark.parametrize("change", sample(WIDENINGS, ["date timestamp_ntz", "tinyint decimal(12,2)"]))
def test_old_files_and_partitions_are_read_with_the_wider_type(table, change):
    def row(value):
        return f"SELECT {value} v, {value} p, named_struct('a', {value}) s, array(map({value}, {value})) l"

    narrow, wide = change.split()
    old, new = (f"CAST('{text}' AS {wide})" for text in WIDENINGS[change])
    properties = f"{WIDENS}, delta.checkpointInterval = 2, delta.checkpoint.writeStatsAsStruct = true"
    table.sql(f"CREATE TABLE $t USING delta PARTITIONED BY (p) TBLPROPERTIES ({properties}) AS {row(f'CAST({old} AS {narrow})')}")
    table.sql(*(f"ALTER TABLE $t ALTER COLUMN {name} TYPE {wide}" for name in ["s.a", "l.element.key", "l.element.value", "v", "p"]))
    table.save(row(new))
    assert len(table.actions("add")) == 2 and any(table.path.glob("_delta_log/*6.checkpoint.parquet"))
    assert [entry["fieldPath"] for entry in table.metadata_of("l")["delta.typeChanges"]] == ["element.key", "element.value"]
    for value in old, new:
        assert table.sql(f"SELECT * FROM $t WHERE v = {value} AND p = {value} AND s.a = {value}") == table.sql(row(value))
    table.save(row(old), "overwrite", partitionOverwriteMode="dynamic")
    assert table.sql("SELECT count(*) FROM $t") == [(2,)]


def test_the_bounds_of_a_float_hide_no_double(table):
    table.define(listing("typeWidening-preview"), [column("v", "float")], {"delta.enableTypeWidening": "true"})
    for value in 0.1, 0.7:
        table.add(pa.table({"v": pa.array([value], pa.float32())}), minValues={"v": value}, maxValues={"v": value})
    table.sql("ALTER TABLE $t ALTER COLUMN v TYPE DOUBLE")
    assert table.metadata_of("v") == {"delta.typeChanges": [{"fromType": "float", "toType": "double", "tableVersion": 3}]}
    assert table.sql("SELECT count(*) FROM $t WHERE v = double(0.1F) OR v = double(0.7F)") == [(2,)]


def test_other_changes_of_type_are_refused(table, other):
    table.sql("CREATE TABLE $t (a INT, b INT, c INT, g INT GENERATED ALWAYS AS (hash(c))) USING delta")
    table.refuses("ALTER TABLE $t ALTER COLUMN a TYPE BIGINT", "CHANGE_COL_OP")
    table.sql(f"ALTER TABLE $t SET TBLPROPERTIES ({WIDENS})", "ALTER TABLE $t ADD CONSTRAINT x CHECK (hash(b) > 0)", f"SET {AUTO_MERGE} = true")
    for change, error in {"a TYPE STRING": "CHANGE_COL_OP", "a TYPE DECIMAL(10,1)": "NOT_SUPPORTED_CHANGE", "a.element TYPE BIGINT": "UNRESOLVED",
                          "b TYPE LONG": "CONSTRAINT_DEPENDENT", "c TYPE LONG": "COLUMNS_DEPENDENT", "g TYPE BIGINT": "COLUMNS_DEPENDENT"}.items():
        table.refuses(f"ALTER TABLE $t ALTER COLUMN {change}", error)
    table.refuses("INSERT INTO $t (b) VALUES (1L)", "DELTA_CONSTRAINT_DATA_TYPE_MISMATCH")
    other.define(listing("typeWidening"), [column("v", "string", {"delta.typeChanges": [{"fromType": "integer", "toType": "string"}]})])
    other.refuses("SELECT * FROM $t", "DELTA_UNSUPPORTED_TYPE_CHANGE_IN_SCHEMA")


def test_schema_evolution_widens(table):
    table.sql(f"CREATE TABLE $t (v TINYINT, s STRUCT<a: INT, c: VARCHAR(2)>) USING delta TBLPROPERTIES ({WIDENS})")
    table.sql("INSERT INTO $t VALUES (1L, NULL)")
    table.save("SELECT 2S v", mergeSchema=True)
    table.sql("MERGE WITH SCHEMA EVOLUTION INTO $t t USING (SELECT 70000 v) u ON t.v = 2 WHEN MATCHED THEN UPDATE SET *")
    table.sql(f"SET {AUTO_MERGE} = true", "INSERT INTO $t VALUES (3L, (4L, 'x'))")
    for mode in "never", "same_family_type", "always":
        assert table.types()["v"] == "bigint"
        table.sql(f"SET spark.databricks.delta.typeWidening.allowAutomaticWidening = {mode}", "INSERT INTO $t (v) VALUES (CAST(4 AS DECIMAL(22,1)))")
    assert [entry["toType"] for entry in table.metadata_of("v")["delta.typeChanges"]] == ["short", "integer", "long", "decimal(22,1)"]
    table.sql(f"SET {AUTO_MERGE} = false", "INSERT INTO $t VALUES (0, (5000000000, 'y'))")
    assert table.sql("SELECT sum(v), sum(s.a) FROM $t") == [(70016, 5000000004)]
    table.refuses("INSERT INTO $t VALUES (0, (0, 'long'))", "VARCHAR_LIMIT")


@pytest.mark.parametrize("feed", sample([False, True], [True]))
def test_a_restarted_stream_reads_across_a_widening_and_widens_its_sink(table, other, feed):
    table.sql(f"CREATE TABLE $t USING delta TBLPROPERTIES ({WIDENS}, delta.enableChangeDataFeed = true) AS SELECT 1 v")
    other.sql(f"CREATE TABLE $t (v INT) USING delta TBLPROPERTIES ({WIDENS})")
    table.stream_to(other, {"readChangeFeed": feed}, mergeSchema=True)
    table.sql("INSERT INTO $t VALUES (2)", "ALTER TABLE $t ALTER COLUMN v TYPE BIGINT", "INSERT INTO $t VALUES (5000000000)")
    table.stream_to(other, {"readChangeFeed": feed}, mergeSchema=True)
    assert other.sql("SELECT v FROM $t") == [(1,), (2,), (5000000000,)]
    table.refuses(f"SELECT * FROM table_changes_by_path('{table.path}', 0)", "FEED_INCOMPATIBLE")
    assert table.sql("DELETE FROM $t WHERE v = 1", f"SELECT v FROM table_changes_by_path('{table.path}', 2)") == [(1,), (5000000000,)]


def test_a_mirror_rewrites_only_for_what_widening_lacks(andiron, table):
    def mirror(kind, value):
        topic.send([avro(topic, optional("R", n=kind), n=value)])
        catch_up(topic, table.path)

    topic = unchecked(andiron)
    mirror("int", 1)
    table.sql(f"ALTER TABLE $t SET TBLPROPERTIES ({WIDENS})")
    mirror("long", 2**32)
    changes = [commit for commit in table.commits() if "CHANGE COLUMN" in commit.read_text()]
    assert table.types()["n"] == "bigint" and ['"remove"' in commit.read_text() for commit in changes] == [False]
    mirror("double", 0.5)
    assert table.sql("SELECT n FROM $t") == [(0.5,), (1,), (2**32,)]


@pytest.mark.parametrize("mode", sample(["none", "name", "id"], ["id"]))
def test_variants_pass_through_all_statements(table, other, mode):
    def row(k):
        return f"SELECT {k} k, v, struct(v x) s, array(v) l, map('k', v) m FROM (SELECT parse_json('[{k}]') v)"

    table.sql(f"""CREATE TABLE $t (k INT, v VARIANT, s STRUCT<a: VARIANT>, l ARRAY<VARIANT>, m MAP<STRING, VARIANT>) USING delta
                  TBLPROPERTIES (delta.columnMapping.mode = '{mode}', delta.enableChangeDataFeed = true, delta.checkpointInterval = 2)""",
              f"INSERT INTO $t {row(1)} UNION ALL {row(2)}", "INSERT INTO $t (k) VALUES (3)", "OPTIMIZE $t",
              "DELETE FROM $t WHERE variant_get(v, '$[0]', 'int') = 2", "UPDATE $t SET s.a = parse_json('7') WHERE k = 1",
              """MERGE WITH SCHEMA EVOLUTION INTO $t t USING (SELECT int(id) k, parse_json('8') w FROM range(3, 5)) u ON t.k = u.k
                 WHEN MATCHED THEN UPDATE SET v = u.w WHEN NOT MATCHED THEN INSERT *""")
    table.stream_to(other)
    assert other.sql("SELECT to_json(struct(*)) FROM $t") == [
        ('{"k":1,"v":[1],"s":{"a":7},"l":[[1]],"m":{"k":[1]}}',), ('{"k":3,"v":8}',), ('{"k":4,"w":8}',)]
    assert other.actions("protocol")[0]["readerFeatures"] == ["variantType"] and any(table.path.glob("_delta_log/*6.checkpoint.parquet"))
    assert table.sql(f"SELECT to_json(v) FROM table_changes_by_path('{table.path}', 4, 4)") == [("[2]",)]
    table.refuses("ALTER TABLE $t CLUSTER BY (v)", "MISSING_STATS")
    table.refuses("UPDATE $t SET v = named_struct('value', X'00', 'metadata', X'00')", "DATATYPE_MISMATCH")
    table.refuses("CREATE OR REPLACE TABLE $t (k INT, v VARIANT) USING delta PARTITIONED BY (v)", "INVALID_PARTITION_COLUMN")


def test_variants_of_other_writers_are_read(table):
    table.define(listing("variantType-preview", "variantShredding-preview"), [column("v", "variant")])
    table.add(pa.table({"v": [{"metadata": b"\1\0\0", "value": b"\x0c\1"}, None]}))
    table.add(pa.table({"v": [{"metadata": b"\1\0\0", "typed_value": 2}]}))
    assert table.sql("OPTIMIZE $t", "ALTER TABLE $t ADD COLUMN w VARIANT", "SELECT int(v) FROM $t") == [(1,), (2,), (None,)]
    assert len(table.actions("protocol")) == 1


def test_every_kind_of_write_continues_an_identity(table, other):
    table.sql("""CREATE TABLE $t (id BIGINT NOT NULL GENERATED ALWAYS AS IDENTITY (START WITH 5 INCREMENT BY -2), v BIGINT) USING delta
                 TBLPROPERTIES (delta.enableChangeDataFeed = true)""", "INSERT INTO $t (v) VALUES (0)")
    table.save("SELECT id v FROM range(1, 20, 1, 4)")
    table.sql("""MERGE INTO $t t USING range(19, 22) u ON t.v = u.id WHEN MATCHED THEN UPDATE SET v = -1
                 WHEN NOT MATCHED AND u.id = 20 THEN INSERT (v) VALUES (20) WHEN NOT MATCHED THEN INSERT (v) VALUES (21)""")
    other.save("SELECT 22L v")
    other.stream_to(table)
    ids = table.sql("SELECT id FROM $t")
    assert sorted(ids) == [(id,) for id in range(-39, 6, 2)] and table.metadata_of("id")[MARK] == -39
    assert table.sql(f"SELECT id FROM table_changes_by_path('{table.path}', 0) WHERE _change_type = 'insert'") == ids
    assert table.sql("RESTORE $t VERSION AS OF 1", "INSERT OVERWRITE $t (v) VALUES (1)", "SELECT * FROM $t") == [(-41, 1)]
    for statement, error in {
        "INSERT INTO $t VALUES (1, 1)": "EXPLICIT_INSERT", "INSERT INTO $t VALUES (DEFAULT, 1)": "DEFAULT as the value",
        "MERGE INTO $t USING (SELECT 1 id, 1 v) ON false WHEN NOT MATCHED THEN INSERT *": "EXPLICIT_INSERT",
        "UPDATE $t SET id = 1": "UPDATE_NOT_SUPPORTED", "ALTER TABLE $t ALTER COLUMN id DROP NOT NULL": "ALTER_COLUMN_NOT_SUPPORTED",
        "ALTER TABLE $t ALTER COLUMN v SYNC IDENTITY": "NON_IDENTITY_COLUMN",
    }.items():
        table.refuses(statement, error)


def test_sync_identity_passes_explicit_values_up_to_the_overflow(table):
    sync, generate = "ALTER TABLE $t ALTER COLUMN id SYNC IDENTITY", "INSERT INTO $t (v) VALUES (1)"
    table.sql("CREATE TABLE $t (id BIGINT GENERATED BY DEFAULT AS IDENTITY (INCREMENT BY 10 START WITH 7), v INT) USING delta")
    table.sql("INSERT INTO $t VALUES (3, 0)", sync, "INSERT INTO $t VALUES (30, 0)", generate, sync, generate)
    assert table.sql("SELECT id FROM $t WHERE v = 1") == [(47,), (7,)]
    table.sql("DELETE FROM $t WHERE id > 7", sync)
    assert table.metadata_of("id")[MARK] == 47
    table.sql("SET spark.databricks.delta.identityColumn.allowSyncIdentityToLowerHighWaterMark.enabled = true", sync)
    assert table.metadata_of("id")[MARK] == 7
    table.sql(f"INSERT INTO $t VALUES ({2**63 - 11}, 0)", sync)
    table.refuses(f"{generate}, (1)", "ARITHMETIC_OVERFLOW")
    assert table.sql(generate, "SELECT max(id) FROM $t") == [(2**63 - 1,)]
    table.refuses(generate, "ARITHMETIC_OVERFLOW")


def test_invalid_identity_columns_are_refused(table):
    identity = "GENERATED ALWAYS AS IDENTITY"
    table.refuses(f"CREATE TABLE $t (id INT {identity}) USING delta", "UNSUPPORTED_DATA_TYPE", UnsupportedOperationException)
    table.refuses(f"CREATE TABLE $t (id BIGINT {identity} (INCREMENT BY 0)) USING delta", "ILLEGAL_STEP")
    table.refuses(f"CREATE TABLE $t (id BIGINT {identity}, v INT) USING delta PARTITIONED BY (id)", "PARTITION_NOT_SUPPORTED")
    table.refuses(f"CREATE TABLE plain (id BIGINT {identity}) USING parquet", "identity columns")
    table.refuses(f"CREATE TEMPORARY VIEW plain (id BIGINT {identity}) USING parquet", "identity column")


@pytest.mark.parametrize("writer, generated", [(2, None), (6, 10)])
def test_the_metadata_of_an_identity_needs_its_feature(table, writer, generated):
    identity = {"delta.identity.start": 1, "delta.identity.step": 3, "delta.identity.allowExplicitInsert": False, MARK: 8}
    table.define(legacy(1, writer), [column("id", "long", identity), column("v", "long")])
    assert table.sql("ALTER TABLE $t ADD COLUMN w INT", "INSERT INTO $t (v) VALUES (1)", "SELECT id FROM $t") == [(generated,)]
    assert len(table.actions("protocol")) == 1


def test_concurrent_writers_never_share_an_identity(table):
    def insert(number):
        while True:
            try:
                return table.save(f"SELECT {number} v FROM range(3)")
            except PySparkException as error:
                assert "DELTA_METADATA_CHANGED" in str(error)

    table.sql("CREATE TABLE $t (id BIGINT GENERATED ALWAYS AS IDENTITY, v INT) USING delta")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(insert, range(8)))
    assert sorted(table.sql("SELECT id FROM $t")) == [(id,) for id in range(1, 25)]


@pytest.mark.parametrize("upserts", sample([False, True], [True]))
def test_a_mirror_generates_identities_and_keeps_them_in_updates(andiron, table, upserts):
    topic = unchecked(andiron)
    table.sql("CREATE TABLE $t (id BIGINT GENERATED ALWAYS AS IDENTITY) USING delta")
    for n, key in enumerate("aba"):
        topic.send([(key, avro(topic, optional("R", n="int"), n=n))])
        records = table.spark.readStream.options(startingOffsets="earliest", includeRaw=True).table(f"kafka.`{topic.name}`")
        writer = records.writeStream.options(schemaEvolution=True, mergeSchema=True, latestPerKey=upserts).trigger(availableNow=True)
        writer.start(str(table.path), "delta", checkpointLocation=f"{table.path}-checkpoint").awaitTermination()
    assert table.sql("SELECT id, n FROM $t") == ([(1, 2), (2, 1)] if upserts else [(1, 0), (2, 1), (3, 2)])


def test_an_empty_partition_value_is_null_for_constraints(table):
    table.sql("CREATE TABLE $t (k INT, p STRING NOT NULL, q STRING) USING delta PARTITIONED BY (p, q)",
              "ALTER TABLE $t ADD CONSTRAINT known CHECK (q IS NOT NULL)", "INSERT INTO $t VALUES (1, 'a', 'b')")
    table.refuses("INSERT INTO $t VALUES (2, '', 'b')", "DELTA_NOT_NULL_CONSTRAINT_VIOLATED")
    table.refuses("UPDATE $t SET q = ''", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES")


def test_the_invariant_of_a_nested_field_holds(table):
    invariant = {"delta.invariants": json.dumps({"expression": {"expression": "s.a < 3"}})}
    table.define(legacy(1, 2), [column("s", struct(column("a", "integer", invariant)))])
    table.refuses("INSERT INTO $t SELECT struct(3)", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES")
    assert table.sql("INSERT INTO $t SELECT struct(2)", "SELECT s.a FROM $t") == [(2,)]
    table.sql("ALTER TABLE $t SET TBLPROPERTIES (delta.columnMapping.mode = 'name')")
    table.refuses("ALTER TABLE $t RENAME COLUMN s.a TO b", "DEPENDENT_COLUMN_CHANGE")


def test_a_generated_column_sees_defaults_and_padding(table):
    table.sql("CREATE TABLE $t (g STRING GENERATED ALWAYS AS (concat(c, d)), c CHAR(2), d STRING DEFAULT 'x') USING delta "
              "TBLPROPERTIES (delta.feature.allowColumnDefaults = 'supported')")
    table.save("SELECT 'a' c")
    assert table.sql("SELECT * FROM $t") == [("a x", "a ", "x")]


def test_lengths_stay_with_their_fields(table):
    table.sql("CREATE TABLE $t (s STRUCT<a: STRING, c: CHAR(3)>) USING delta TBLPROPERTIES (delta.columnMapping.mode = 'name')",
              "ALTER TABLE $t ADD COLUMN s.v VARCHAR(1) FIRST", "ALTER TABLE $t RENAME COLUMN s.c TO d")
    table.save("SELECT named_struct('v', 'v', 'a', 'a', 'd', 'd', 'n', 1) s", mergeSchema=True)
    assert table.metadata_of("s")["__CHAR_VARCHAR_TYPE_STRING"] == "struct<v:varchar(1),a:string,d:char(3),n:int>"
    longer = "INSERT INTO $t SELECT struct('vv', 'a', 'd', 2)"
    table.refuses(longer, "EXCEED")
    table.sql("ALTER TABLE $t ALTER COLUMN s.v TYPE VARCHAR(2)", "ALTER TABLE $t ALTER COLUMN s.d TYPE STRING", longer)
    assert table.sql("SELECT s.* FROM $t") == [("v", "a", "d  ", 1), ("vv", "a", "d", 2)]
    table.refuses("ALTER TABLE $t ALTER COLUMN s.v TYPE VARCHAR(1)", "not supported")


def test_nested_and_late_clustering_columns_get_statistics(table):
    first = ", ".join(f"c{number} INT" for number in range(32))
    table.sql(f"CREATE TABLE $t ({first}, late INT, s STRUCT<a: INT, f: DOUBLE>) USING delta CLUSTER BY (late, s.a, s.f) "
              "TBLPROPERTIES (delta.dataSkippingStatsColumns = 'c0,late,s.a,s.f')",
              "INSERT INTO $t (late, s) VALUES (1, NULL), (2, struct(3, 4.5))", "OPTIMIZE $t")
    stats = json.loads(table.actions("add")[-1]["stats"])
    assert stats["minValues"] == {"late": 1, "s": {"a": 3, "f": 4.5}} and stats["nullCount"]["s"] == {"a": 1, "f": 1}
    table.refuses("OPTIMIZE $t WHERE late = 1", "CLUSTERING_WITH_PARTITION_PREDICATE", UnsupportedOperationException)
    table.refuses("OPTIMIZE $t ZORDER BY (late)", "CLUSTERING_WITH_ZORDER_BY", AnalysisException)
    table.sql("ALTER TABLE $t SET TBLPROPERTIES (delta.columnMapping.mode = 'name')", "ALTER TABLE $t RENAME COLUMN s TO `s 2`",
              "ALTER TABLE $t DROP COLUMN c0")
    assert table.actions("metaData")[-1]["configuration"]["delta.dataSkippingStatsColumns"] == "late,`s 2`.a,`s 2`.f"
    assert table.sql("SELECT late FROM $t WHERE `s 2`.a = 3") == [(2,)]


def test_conditions_on_written_rows_pad_for_char(table):
    table.sql("CREATE TABLE $t (k INT, c CHAR(3)) USING delta PARTITIONED BY (c)", "ALTER TABLE $t ADD CONSTRAINT other CHECK (c <> 'b')")
    assert table.sql("INSERT INTO $t VALUES (1, 'a')", "INSERT OVERWRITE $t PARTITION (c = 'a') VALUES (2)", "SELECT k FROM $t") == [(2,)]
    table.refuses("INSERT INTO $t VALUES (3, 'b')", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES")


def test_rules_that_cannot_be_applied_are_refused(table):
    table.sql("CREATE TABLE $t (k INT, h INT GENERATED ALWAYS AS (g), g INT GENERATED ALWAYS AS (k)) USING delta")
    table.refuses("INSERT INTO $t (k) VALUES (1)", "DELTA_INVALID_GENERATED_COLUMN_REFERENCES")
    table.refuses("ALTER TABLE $t ADD CONSTRAINT listed CHECK (k IN (SELECT 1))", "subquery")


def test_a_new_column_never_gets_the_id_of_a_dropped_one(table):
    table.sql("CREATE TABLE $t USING delta TBLPROPERTIES (delta.columnMapping.mode = 'id') AS SELECT 1 k, 2 old", "ALTER TABLE $t DROP COLUMN old",
              "ALTER TABLE $t UNSET TBLPROPERTIES (delta.columnMapping.maxColumnId)", "ALTER TABLE $t ADD COLUMN new INT")
    assert table.sql("SELECT * FROM $t") == [(1, None)]


def test_update_and_merge_take_the_keyword_default(table):
    table.sql("CREATE TABLE $t (k INT, d INT DEFAULT 4) USING delta TBLPROPERTIES (delta.feature.allowColumnDefaults = 'supported')",
              "INSERT INTO $t VALUES (1, 1)", "UPDATE $t t SET t.d = DEFAULT",
              "MERGE INTO $t USING range(1) ON k = id WHEN NOT MATCHED THEN INSERT (k, d) VALUES (DEFAULT, DEFAULT)")
    assert table.sql("SELECT * FROM $t") == [(1, 4), (None, 4)]


def test_a_random_generated_column_is_rejected_and_the_current_time_is_not(table):
    create = "CREATE TABLE $t (k INT, g STRING GENERATED ALWAYS AS (string({}))) USING delta"
    for expression in ("k + rand(1)", "uuid()", "monotonically_increasing_id()"):
        table.refuses(create.format(expression), "DELTA_NON_DETERMINISTIC_EXPRESSION_IN_GENERATED_COLUMN")
    table.refuses(create.format("element_at(array(k), 1L)"), "UNEXPECTED_INPUT_TYPE")
    assert table.sql(create.format("now()"), "INSERT INTO $t (k) VALUES (1)", "SELECT count(g) FROM $t") == [(1,)]


def test_a_stored_generated_column_is_computed_although_a_new_table_could_not_have_it(table):
    generated = "delta.generationExpression"
    columns = [column("k", "long"), column("r", "double", {generated: "rand()"}), column("e", "integer", {generated: "element_at(array(7, 8), k)"})]
    table.define(legacy(1, 4), columns)
    assert table.sql("INSERT INTO $t (k) VALUES (2)", "SELECT r < 1, e FROM $t") == [(True, 8)]


def test_char_and_varchar_as_types_of_the_log_keep_their_lengths(table):
    table.define(legacy(1, 2), [column("v", "varchar(2)"), column("s", struct(column("c", "char(2)")))], {"delta.checkpointInterval": "2"})
    table.add(pa.table({"v": ["a"]}))
    table.sql("INSERT INTO $t VALUES ('b', struct('c'))", "ALTER TABLE $t SET TBLPROPERTIES (team = 'a')")
    table.refuses("UPDATE $t SET v = 'long'", "EXCEED")
    assert table.sql("SELECT v, s.c FROM $t") == [("a", None), ("b", "c ")]
    assert any(table.path.glob("_delta_log/*.checkpoint.parquet"))


def test_the_property_of_a_constraint_may_have_any_case(table):
    table.define(legacy(1, 3), [column("k", "long")], {"Delta.Constraints.positive": "k > 0"})
    table.refuses("INSERT INTO $t VALUES (0)", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES")


@pytest.mark.parametrize("declared, stored", [("integer", pa.uint32()), ("long", pa.uint64())])
def test_unsigned_integers_are_read_if_they_fit_their_column(table, declared, stored):
    largest = 2 ** (stored.bit_width - 1) - 1
    table.define(legacy(1, 2), [column("k", declared)])
    table.add(pa.table({"k": pa.array([0, largest], stored)}))
    assert table.sql("SELECT k FROM $t WHERE k > -1") == [(0,), (largest,)]
    table.add(pa.table({"k": pa.array([largest + 1], stored)}))
    table.refuses("OPTIMIZE $t", str(largest + 1))
