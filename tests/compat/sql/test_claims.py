"""What compatibility-spark.md says of DataFrames and SQL statements, line by line, by PySpark."""
import pytest
from pyspark.errors import PySparkException
from pyspark.sql import Window
from pyspark.sql import functions as F
from pyspark.sql.types import StructType

pytestmark = pytest.mark.spark

# A method over t (a, b) and u (a, c), and its rows in the order of their text.
DATAFRAMES = {
    "t.filter('a > 1').selectExpr('a * 2')": "4; 6",
    "t.withColumns({'a': -t.a}).withColumnRenamed('b', 'c').drop('c').toDF('n').alias('z').select('z.n')": "-1; -2; -3",
    "t.to(StructType().add('a', 'double'))": "1.0; 2.0; 3.0",
    "u.select(F.explode(F.array('a', 'c')))": "1; 10; 4; 40",
    "u.select(F.posexplode(F.array('c')))": "0 10; 0 40",
    "u.select(F.inline(F.array(F.struct('c', 'a'))))": "10 1; 40 4",
    "u.select(F.stack(F.lit(2), 'a', 'c'))": "1; 10; 4; 40",
    "u.select(F.json_tuple(F.to_json(F.struct('c')), 'c'))": "10; 40",
    "t.join(u, 'a')": "1 x 10",
    "t.join(u, t.a == u.a, 'left').select('c')": "10; None; None",
    "t.join(u, 'a', 'right')": "1 x 10; 4 None 40",
    "t.join(u, 'a', 'full').select('a')": "1; 2; 3; 4",
    "t.join(u, 'a', 'semi')": "1 x",
    "t.join(u, 'a', 'anti')": "2 x; 3 None",
    "t.crossJoin(u).groupBy().count()": "6",
    "u.union(u.select('c', 'a')).select('a')": "1; 10; 4; 40",
    "u.unionByName(u.select('c', 'a')).select('a')": "1; 1; 4; 4",
    "u.selectExpr('struct(a, c) s', 'a s').unionByName(u.selectExpr('struct(c, a) s', 'a s')).toDF('s', 'n').select('s.a')": "1; 1; 4; 4",
    "t.select('b').intersect(t.select('b'))": "None; x",
    "t.select('b').intersectAll(t.select('b'))": "None; x; x",
    "t.select('b').subtract(t.filter('a = 1').select('b'))": "None",
    "t.select('b').exceptAll(t.filter('a = 1').select('b'))": "None; x",
    "t.orderBy(t.a.desc()).offset(1).limit(1)": "2 x",
    "t.tail(1)": "3 None",
    "t.select('b').distinct()": "None; x",
    "t.dropDuplicates(['b']).select('b')": "None; x",
    "t.groupBy('b').agg(F.sum('a'))": "None 3; x 3",
    "t.rollup('b').count()": "None 1; None 3; x 2",
    "t.cube('b').count()": "None 1; None 3; x 2",
    "u.groupBy().pivot('a').sum('c')": "10 40",
    "t.select(F.sum('a').over(Window.partitionBy('b').orderBy('a')))": "1; 3; 3",
    "t.fillna('y').replace('x', 'z').select('b')": "y; z; z",
    "t.dropna()": "1 x; 2 x",
    "[[t.dropna(thresh=least).count() for least in (1, 2, 3)]]": "3 2 0",
    "t.describe('a')": "count 3; max 3; mean 2.0; min 1; stddev 1.0",
    "t.select('a').summary('50%')": "50% 2",
    "u.sample(1.0)": "1 10; 4 40",
    "[(u.cov('a', 'c'), u.corr('a', 'c'), *t.approxQuantile('a', [0.5], 0))]": "45.0 1.0 2.0",
    "u.crosstab('a', 'c')": "1 1 0; 4 0 1",
    "t.sampleBy('b', {'x': 1.0}, 1)": "1 x; 2 x",
    "u.melt('a', 'c', 'name', 'value')": "1 c 10; 4 c 40",
    "u.toPandas().values.tolist()": "1 10; 4 40",
    "t.repartition(1).sortWithinPartitions(t.a.desc()).coalesce(1).limit(1)": "3 None",
    "u.repartition(3, 'a').hint('broadcast').cache()": "1 10; 4 40",
}

# Statements in their order, each with its rows, or with those of the table `s` if it returns none.
STATEMENTS = [
    ("CREATE TABLE s (a INT, p STRING) PARTITIONED BY (p) COMMENT 'c' TBLPROPERTIES ('k' = 'v') LOCATION '{folder}'", ""),
    ("INSERT INTO s (p, a) VALUES ('x', 1), ('y', 2)", "1 x; 2 y"),
    ("INSERT OVERWRITE s PARTITION (p = 'y') VALUES (3), (4)", "1 x; 3 y; 4 y"),
    ("DELETE FROM s WHERE a = 3", "1 x; 4 y"),
    ("UPDATE s SET a = a + 1 WHERE p = 'y'", "1 x; 5 y"),
    ("MERGE INTO s USING (SELECT * FROM VALUES (7, 'x'), (8, 'z') AS v(a, p)) n ON s.p = n.p "
     "WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *",
     "5 y; 7 x; 8 z"),
    ("CREATE TABLE c USING csv OPTIONS (sep = ';') AS SELECT * FROM s WHERE a = 5", "5 y; 7 x; 8 z"),
    ("TRUNCATE TABLE s", ""),
    ("CREATE TEMPORARY VIEW v AS SELECT a FROM c", ""),
    ("CREATE GLOBAL TEMPORARY VIEW g AS SELECT p FROM c", ""),
    ("WITH w AS (SELECT * FROM v) SELECT * FROM w, global_temp.g", "5 y"),
    ("DESCRIBE TABLE c", "a int None; p string None"),
    ("USE default", ""),
    ("DROP VIEW v", ""),
    ("DROP TABLE c", ""),
    ("SHOW TABLES", "default s False"),
]


def text(rows):
    return "; ".join(sorted(" ".join(map(str, row)) for row in (rows if isinstance(rows, list) else rows.collect())))


@pytest.mark.parametrize("code", DATAFRAMES)
def test_dataframes(spark, code):
    t = spark.createDataFrame([(1, "x"), (2, "x"), (3, None)], "a INT, b STRING")
    u = spark.createDataFrame([(1, 10), (4, 40)], "a INT, c INT")
    assert text(eval(code, {"t": t, "u": u, "F": F, "Window": Window, "StructType": StructType})) == DATAFRAMES[code]


def test_statements(spark, tmp_path):
    for statement, rows in STATEMENTS:
        result = spark.sql(statement.replace("{folder}", str(tmp_path)))
        assert text(result if statement.startswith(("WITH", "DESCRIBE", "SHOW")) else spark.table("s")) == rows, statement
    assert "Plan" in spark.sql("EXPLAIN SELECT * FROM s").first()[0]


def test_settings(spark):
    spark.sql("SET spark.sql.shuffle.partitions=3")
    assert spark.conf.get("spark.sql.shuffle.partitions") == "3"
    spark.sql("RESET spark.sql.shuffle.partitions")
    assert spark.conf.get("spark.sql.shuffle.partitions") == "200"
    with pytest.raises(PySparkException, match="spark.sql.legacy.statisticalAggregate"):
        spark.conf.set("spark.sql.legacy.statisticalAggregate", "true")
    spark.conf.unset("spark.sql.legacy.statisticalAggregate")


def test_writing_and_the_catalog(spark):
    spark.range(1).write.saveAsTable("w")
    spark.range(1, 2).write.insertInto("w")
    spark.range(2, 3).writeTo("w").append()
    assert text(spark.table("w")) == "0; 1; 2"
    assert spark.catalog.tableExists("w") and "w" in [table.name for table in spark.catalog.listTables()]
    assert spark.catalog.currentDatabase() == "default"
    if spark.version >= "4":
        spark.range(2, 4).alias("n").mergeInto("w", F.expr("w.id = n.id")).whenMatched().delete().whenNotMatched().insertAll().merge()
        assert text(spark.table("w").localCheckpoint()) == "0; 1; 3"
    spark.sql("DROP TABLE w")
    assert not spark.catalog.tableExists("w")
