"""Substituted settings, names of columns, and CSV and JSON files against the answers of Apache Spark in names_and_files.txt.

The file has the form of dataframes.txt. `python tests/compat/script.py test_names_and_files` records it from a local Spark 3.5.
"""

import os
import pathlib
import tempfile
import uuid
from typing import Any

import pytest
from case_files import assert_answers, evaluated
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession, functions
from pyspark_programs import run

pytestmark = pytest.mark.spark

CASES = pathlib.Path(__file__).with_name("names_and_files.txt")
EXACT_STRINGS = "spark.sql.json.enableExactStringParsing"


def helpers(spark: SparkSession, folder: pathlib.Path) -> dict[str, Any]:
    def new_path() -> str:
        return str(folder / uuid.uuid4().hex)

    def files(*texts: str) -> str:
        path = pathlib.Path(new_path())
        path.mkdir()
        for number, text in enumerate(texts):
            (path / f"f{number}").write_bytes(text.encode())
            os.utime(path / f"f{number}", (0, 1_700_000_000.5 + number))
        return str(path)

    def csv(text: str, schema: str | None = None, **options: Any) -> DataFrame:
        return spark.read.load(files(text), "csv", schema, **options)

    def json(text: str, schema: str | None = None, **options: Any) -> DataFrame:
        return spark.read.load(files(text), "json", schema, **options)

    def saved(frame: DataFrame, kind: str, **options: Any) -> str:
        path = new_path()
        frame.coalesce(1).write.save(path, kind, **options)
        return path

    def written(query: str, kind: str, **options: Any) -> list[str]:
        path = pathlib.Path(saved(spark.sql(query), kind, **options))
        return [file.read_bytes().decode() for file in sorted(path.glob("part-*"))]

    def streamed(frame: DataFrame, mode: str = "append") -> DataFrame:
        name = f"q{uuid.uuid4().hex}"
        frame.writeStream.trigger(availableNow=True).start(format="memory", outputMode=mode, queryName=name).awaitTermination()
        return spark.table(name)

    spark.conf.set("spark.sql.session.timeZone", "UTC")
    spark.conf.set("spark.sql.shuffle.partitions", "1")
    spark.sql("CREATE TEMPORARY VIEW t AS VALUES (1, 'a'), (2, 'a'), (3, NULL) AS (k, g)")
    spark.sql("CREATE TEMPORARY VIEW u AS VALUES (1, 'x'), (3, NULL), (5, 'z') AS (k, g)")
    names = {"spark": spark, "sql": spark.sql, "conf": spark.conf, "F": functions, "t": spark.table("t"), "u": spark.table("u")}
    return names | {function.__name__: function for function in (files, csv, json, saved, written, streamed)}


def test_answers_are_sparks(spark: SparkSession, tmp_path: pathlib.Path) -> None:
    spark.conf.set(EXACT_STRINGS, "false")
    text = CASES.read_text(encoding="utf-8")
    assert_answers(text, evaluated(text, helpers(spark, tmp_path)))


def test_json_values_that_are_read_as_strings_keep_their_text_as_in_spark_4(spark: SparkSession, tmp_path: pathlib.Path) -> None:
    spark.conf.set(EXACT_STRINGS, "true")
    (tmp_path / "rows").write_text('{"a":12345678.9}\n{"a":1.10,"b":{"x": 1.0E2}}\n{"a":1e3,"b":[1, 2]}')
    rows = spark.read.json(str(tmp_path), "a string, b string").collect()
    assert list(map(tuple, rows)) == [("12345678.9", None), ("1.10", '{"x": 1.0E2}'), ("1e3", "[1, 2]")]
    assert spark.read.json(str(tmp_path), "a string", encoding="UTF-8").collect()[1].a == "1.1"


def test_substitution_is_bounded_and_shows_nothing_of_the_server(andiron: Any) -> None:
    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set("loop", "${loop}")
    row = session.sql("SELECT '${loop}', concat('${','}') AS `${name}`").collect()[0]
    assert tuple(row) == ("${loop}", "${}")
    assert "${name}" in row.asDict()

    session.conf.set("indirect", "${env:PATH}")
    for reference in "${env:PATH}", "${system:user.name}", "${indirect}":
        with pytest.raises(PySparkException, match="cannot read the server's environment"):
            session.sql(f"SELECT '{reference}'")

    session.conf.set("long", "x" * 5000)
    session.conf.set("many", "${long}" * 5000)
    with pytest.raises(PySparkException, match="substituted settings of more than"):
        session.sql("SELECT '${many}'")

    session.conf.set("spark.andiron.restriction.confined", "true")
    assert session.sql("SELECT '${long}'").collect()[0][0] == "${long}"
    session.stop()


def test_the_name_of_a_common_table_expression_may_be_case_sensitive(andiron: Any) -> None:
    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set("spark.sql.caseSensitive", "true")
    with pytest.raises(PySparkException, match="TABLE_OR_VIEW_NOT_FOUND"):
        session.sql("WITH Totals AS (SELECT 9 n) SELECT totals.n FROM totals").collect()
    session.stop()


@pytest.mark.wide
def test_a_local_program_substitutes_when_a_dataframe_is_made(binary: str, tmp_path: pathlib.Path) -> None:
    (tmp_path / "main.py").write_text("""
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
frames = []
for n in "12":
    spark.conf.set("n", n)
    frames += [spark.range(1).selectExpr("${n}"), spark.sql("SELECT ${n}")]
spark.conf.set("n", "3")
print([frame.first()[0] for frame in frames])
""")
    done = run(binary, tmp_path, "--fresh", "main.py")
    assert done.stdout == "[1, 1, 2, 2]\n", done.stderr


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        local = SparkSession.builder.master("local[1]").config("spark.sql.warehouse.dir", scratch).getOrCreate()
        answers = evaluated(CASES.read_text(encoding="utf-8"), helpers(local, pathlib.Path(scratch)))
        CASES.write_text("\n".join([*answers, ""]), encoding="utf-8")
