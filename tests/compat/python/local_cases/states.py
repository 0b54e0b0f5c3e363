"""Makes a DataFrame, changes one piece of the session's state, and runs an action."""
import functools
import itertools
import pathlib

import pyspark
from pyspark.sql import functions as F

IS_GENERATED = True
ZONES = "session.timeZone", "Asia/Tokyo", "America/New_York"
AT = "timestamp_seconds(1772406000 + id)"
# A setting, its value at the making and at the action, and an expression over `id`.
SETTINGS = [
    *((*ZONES, text) for text in [
        f"date_format({AT}, 'dd HH')", f"hour({AT})", f"to_date({AT})", f"bigint(date_trunc('day', {AT}))", f"to_json(struct({AT} AS t))",
        "unix_timestamp(concat('2026-03-0', id + 1), 'yyyy-MM-dd')", "from_unixtime(id)", "bigint(TIMESTAMP '2026-03-01 00:00:00') + id",
        "bigint(make_timestamp(2026, 3, 1, int(id), 0, 0))", "current_timezone()"]),
    *(("ansi.enabled", *values, text) for values in [("true", "false"), ("false", "true")] for text in [
        "CAST(concat('x', id) AS INT)", "1 / id", "2147483647 + int(id + 1)", "element_at(array(1), int(id + 2))", "size(IF(id = 0, NULL, array(1)))",
        "to_date(concat('x', id), 'yyyy')"]),
    ("caseSensitive", "false", "true", "ID + 1"),
    ("function.concatBinaryAsString", "true", "false", "typeof(concat(binary(string(id)), binary('a')))"),
    ("function.eltOutputAsString", "true", "false", "typeof(elt(int(id + 1), binary('a'), binary('b')))"),
    ("legacy.allowHashOnMapType", "true", "false", "hash(map(id, 1))"),
    ("legacy.negativeIndexInArrayInsert", "true", "false", "array_insert(array(id), -1, 7)"),
    ("legacy.timeParserPolicy", "EXCEPTION", "LEGACY", "to_date(concat('2026-3-', id + 1, ' x'), 'yyyy-MM-dd')"),
    ("legacy.timeParserPolicy", "LEGACY", "CORRECTED", "to_date(concat('2026-3-', id + 1, ' x'), 'yyyy-MM-dd')"),
    ("mapKeyDedupPolicy", "EXCEPTION", "LAST_WIN", "map_values(map(id, 1, id, 2))"),
    ("mapKeyDedupPolicy", "LAST_WIN", "EXCEPTION", "map_values(map(id, 1, id, 2))"),
    ("jsonGenerator.ignoreNullFields", "true", "false", "to_json(named_struct('a', nullif(id, 0)))"),
    ("timestampType", "TIMESTAMP_NTZ", "TIMESTAMP_LTZ", "typeof(CAST(concat('2026-03-0', id + 1) AS TIMESTAMP))"),
    ("chunkBase64String.enabled", "true", "false", "length(base64(binary(repeat(string(id), 99))))"),
    ("timestampType", "TIMESTAMP_NTZ", "TIMESTAMP_LTZ", "typeof(to_timestamp(concat('2026-03-0', id + 1)))"),
]
READ_BY_TASKS = "legacy.timeParserPolicy", "mapKeyDedupPolicy", "jsonGenerator.ignoreNullFields"
# Statements before the making, statements after it, and an expression.
OBJECTS = [
    (["CREATE OR REPLACE TEMP VIEW v AS SELECT 1 AS n"], ["CREATE OR REPLACE TEMP VIEW v AS SELECT 2 AS n"], "(SELECT max(n) FROM v)"),
    (["CREATE OR REPLACE TEMP VIEW v AS SELECT 1 AS n"], ["DROP VIEW v"], "id IN (SELECT n FROM v)"),
    (["CREATE OR REPLACE GLOBAL TEMP VIEW g AS SELECT 1 AS n"], ["DROP VIEW global_temp.g"], "(SELECT max(n) FROM global_temp.g)"),
    (["CREATE OR REPLACE VIEW p AS SELECT 1 AS n"], ["CREATE OR REPLACE VIEW p AS SELECT 2 AS n"], "(SELECT max(n) FROM p)"),
    (["CREATE OR REPLACE VIEW p AS SELECT 1 AS n"], ["DROP VIEW p"], "(SELECT max(n) FROM p)"),
    (["CREATE OR REPLACE VIEW p AS SELECT 1 AS n"], ["CREATE OR REPLACE TEMP VIEW p AS SELECT 2 AS n"], "(SELECT max(n) FROM p)"),
    ([], ["USE other"], "(SELECT max(n) FROM t)"),
    ([], ["USE other"], "current_database()"),
    ([], ["CREATE TEMP VIEW t AS SELECT 3 AS n"], "(SELECT max(n) FROM t)"),
    (["DROP TABLE IF EXISTS w", "CREATE TABLE w USING parquet AS SELECT 1 AS n"], ["ALTER TABLE w ADD COLUMNS (m INT)"],
     "(SELECT max(struct(*)) FROM w)"),
]
OBJECTS_4 = [
    (["DECLARE OR REPLACE x = 1"], ["SET VAR x = 2"], "id + x"),
    (["DECLARE OR REPLACE x = 1"], ["DROP TEMPORARY VARIABLE x"], "id + x"),
    *(([f"CREATE OR REPLACE {kind} f(a LONG) RETURNS LONG RETURN a + 1"], [change.format(kind)], "f(id)")
      for kind in ("FUNCTION", "TEMPORARY FUNCTION")
      for change in ("CREATE OR REPLACE {} f(a LONG) RETURNS LONG RETURN a + 2", "DROP {} f")),
]


def large(frame):
    return functools.reduce(lambda rows, _: rows.where("id >= 0"), range(51), frame)


FORMS = {
    "selectExpr": lambda spark, text: spark.range(0, 2, 1, 1).selectExpr(f"{text} AS r"),
    "sql": lambda spark, text: spark.sql(f"SELECT {text} AS r FROM range(0, 2, 1, 1)"),
    "withColumn": lambda spark, text: spark.range(0, 2, 1, 1).withColumn("r", F.expr(text)).drop("id"),
    "aggregate": lambda spark, text: spark.range(0, 2, 1, 1).groupBy("id").agg(F.min(F.expr(text)).alias("r")).select("r"),
    "large": lambda spark, text: large(spark.range(0, 2, 1, 1)).select(F.expr(text).alias("r")),
}


def from_file(spark, text):
    pathlib.Path("times.csv").write_text(text)
    return spark.read.csv("times.csv", "t TIMESTAMP", timestampFormat="yyyy-MM-dd HH").selectExpr("bigint(t)")


OTHERS = {
    "the zone of a file": (ZONES, "file", "2026-03-01 00"),
    "the parser of a file": (("legacy.timeParserPolicy", "CORRECTED", "LEGACY"), "file", "2026-3-1 0 x"),
    "the zone of a sorted aggregate": (ZONES, "sorted", f"min(hour({AT}))"),
}
OTHER_FORMS = {"file": from_file, "sorted": lambda spark, text: spark.range(2).groupBy("id").agg(F.expr(text).alias("r"))}


def through_view(frame, _):
    frame.createOrReplaceTempView("result")
    return frame.sparkSession.table("result").collect()


def through_files(frame, _):
    frame.write.mode("overwrite").parquet("result")
    return frame.sparkSession.read.parquet("result").collect()


ACTIONS = {
    "collect": lambda frame, _: frame.collect(),
    "derived": lambda frame, _: frame.select(frame["r"].alias("s")).limit(9).collect(),
    "union": lambda frame, again: frame.select(F.col("r").cast("string")).union(again().select(F.col("r").cast("string"))).collect(),
    "view": through_view,
    "files": through_files,
    "rdd": lambda frame, _: frame.rdd.collect(),
}


def run(spark, before, after, text, form, action):
    def apply(steps):
        for step in steps:
            spark.sql(step) if isinstance(step, str) else step()

    try:
        apply(before)
        frame = (FORMS | OTHER_FORMS)[form](spark, text)
        apply(after)
        if form == "sorted":
            frame = frame.orderBy(F.max("id")).select("r")
        return sorted((row[0] for row in ACTIONS[action](frame, lambda: FORMS[form](spark, text))), key=repr)
    finally:
        spark.catalog.setCurrentDatabase("default")
        for view in "pt":
            spark.catalog.dropTempView(view)


def with_setting(spark, key, first, second, *arguments):
    key = f"spark.sql.{key}"
    earlier = spark.conf.get(key, None)
    try:
        return run(spark, [lambda: spark.conf.set(key, first)], [lambda: spark.sql(f"SET {key}={second}")], *arguments)
    finally:
        spark.conf.unset(key) if earlier is None else spark.conf.set(key, earlier)


def cases(spark):
    for statement in ["CREATE DATABASE other", *(f"CREATE TABLE {name} USING parquet AS SELECT {n} AS n" for n, name in enumerate(["t", "other.t"]))]:
        spark.sql(statement)
    ways = itertools.cycle(zip(list(FORMS) * len(ACTIONS), list(ACTIONS) * len(FORMS)))

    def register(step):
        return lambda: spark.udf.register("plus", lambda n: n + step, "long")

    for form, action in itertools.islice(ways, 3):
        yield f"udf.register {form} {action}", functools.partial(run, spark, [register(1)], [register(2)], "plus(id)", form, action)
    for setting in SETTINGS:
        for form, action in itertools.islice(ways, 2):
            # The tasks of Spark's `df.rdd` have the default settings.
            way = form, "collect" if action == "rdd" and setting[0] in READ_BY_TASKS else action
            yield " ".join([*setting, *way]), functools.partial(with_setting, spark, *setting, *way)
    for name, (setting, form, text) in OTHERS.items():
        yield name, functools.partial(with_setting, spark, *setting, text, form, "collect")
    for before, after, text in OBJECTS + ([] if pyspark.__version__.startswith("3.") else OBJECTS_4):
        for way in itertools.islice(ways, 3):
            yield " ".join([*after, text, *way]), functools.partial(run, spark, before, after, text, *way)
