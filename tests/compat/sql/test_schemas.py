"""User-defined types, `DataFrame.to` and `inputFiles`. The schemas and rows are those of Apache Spark 3.5."""
import pytest
from pyspark.errors import AnalysisException
from pyspark.ml.linalg import Vectors, VectorUDT
from pyspark.sql import Row
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

DENSE, SPARSE = Vectors.dense(1, 2), Vectors.sparse(2, {1: 3})


@pytest.fixture
def vectors(spark):
    return spark.createDataFrame([(1, DENSE, [SPARSE], {"k": DENSE}, Row(v=SPARSE))], ["id", "v", "list", "dict", "row"])


@pytest.mark.parametrize("expression, value", [
    ("v", DENSE),
    ("row.v", SPARSE),
    ("row.*", SPARSE),
    ("list[0]", SPARSE),
    ("dict['k']", DENSE),
    ("explode(list)", SPARSE),
    ("inline(array(row))", SPARSE),
    ("coalesce(NULL, v)", DENSE),
    ("CASE WHEN id > 1 THEN v ELSE row.v END", SPARSE),
    ("struct(id, v)", (1, DENSE)),
    ("map_values(dict)", [DENSE]),
    ("transform(list, x -> array(x, v))", [[SPARSE, DENSE]]),
    ("first(v)", DENSE),
    ("collect_list(v)", [DENSE]),
    ("lag(v, 0) OVER (ORDER BY id)", DENSE),
    ("count(v)", 1),
    ("v IS NULL", False),
])
def test_expressions_keep_user_defined_types(vectors, expression, value):
    assert vectors.selectExpr(expression).first()[0] == value


def test_relations_keep_user_defined_types(spark, vectors):
    rows = vectors.select("id", "v")
    rows.createOrReplaceTempView("vectors")
    padded = spark.range(1).unionByName(rows, allowMissingColumns=True).where("id = 1")
    for frame in [spark.sql("SELECT * FROM vectors"), rows.distinct(), rows.groupBy("v").count(), spark.range(2).join(rows, "id"), padded]:
        assert (frame.schema["v"].dataType, frame.first().v) == (VectorUDT(), DENSE)
    assert rows.select(F.unwrap_udt("v")).first()[0] == (1, None, None, [1.0, 2.0])


def test_parquet_and_declared_schemas_keep_user_defined_types(spark, vectors, tmp_path):
    vectors.write.parquet(str(tmp_path / "parquet"))
    vectors.write.json(str(tmp_path / "json"))
    vectors.write.format("parquet").saveAsTable("stored")
    vectors.write.insertInto("stored")
    for frame in [spark.read.parquet(str(tmp_path / "parquet")), spark.read.json(str(tmp_path / "json"), vectors.schema), spark.table("stored")]:
        assert (frame.dtypes, frame.first()) == (vectors.dtypes, vectors.first())


def test_a_delta_table_stores_the_sql_type(spark, vectors, tmp_path):
    for _ in range(2):
        vectors.select("v").write.format("delta").mode("append").save(str(tmp_path))
    assert [row.v for row in spark.read.format("delta").load(str(tmp_path)).collect()] == [(1, None, None, [1.0, 2.0])] * 2


def schema_of(spark, ddl):
    return spark.createDataFrame([], ddl).schema


def test_to_matches_nested_fields_by_name(spark):
    row = Row(a=1, b="x")
    rows = spark.createDataFrame([(row, [row, None], {"k": row}), (None, None, None)], "s struct<a int, b string>, l array<struct<a int, b string>>, "
                                 "m map<string, struct<a int, b string>>")
    target = "struct<B string, new int, a string>"
    schema = schema_of(spark, f"m map<string, {target}>, l array<{target}>, s {target}, added date")
    changed = ("x", None, "1")
    assert (rows.to(schema).schema, rows.to(schema).collect()) == (schema, [({"k": changed}, [changed, None], changed, None), (None,) * 4])


@pytest.mark.parametrize("ddl, error", [
    ("s struct<a int not null>", "NULLABLE_COLUMN_OR_FIELD.*`s`.`a`"),
    ("s struct<b int>", "INVALID_COLUMN_OR_FIELD_DATA_TYPE.*`s`.`b`"),
    ("s string", "INVALID_COLUMN_OR_FIELD_DATA_TYPE"),
    ("missing int not null", "UNRESOLVED_COLUMN"),
])
def test_to_refuses_what_an_insert_refuses(spark, ddl, error):
    with pytest.raises(AnalysisException, match=error):
        spark.createDataFrame([((1, "2"),)], "s struct<a int, b string>").to(schema_of(spark, ddl)).collect()


@pytest.mark.parametrize("format", ["parquet", "json", "delta"])
def test_input_files_are_the_files_of_the_rows(spark, tmp_path, format):
    spark.range(2).selectExpr("id", "concat('a b', id) AS k").write.format(format).partitionBy("k").save(str(tmp_path / "t"))
    rows = spark.read.format(format).load(str(tmp_path / "t"))
    rows.createOrReplaceTempView("files")
    files = sorted(row[0] for row in rows.select(F.input_file_name()).collect())
    assert (len(files), sorted(spark.table("files").union(rows).inputFiles())) == (2, files)
