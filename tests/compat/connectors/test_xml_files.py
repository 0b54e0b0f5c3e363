"""XML files against the answers of Apache Spark 4.3 in xml_files.txt, which has the form of dataframes.txt.

`python tests/compat/script.py test_xml_files sc://HOST:PORT` generates the random cases again and records all answers from a running Spark.
"""

import pathlib
import re
import sys
import tempfile
import uuid

import pytest
from case_files import assert_answers, evaluated
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

pytestmark = pytest.mark.spark

CASES = pathlib.Path(__file__).with_name("xml_files.txt")
RANDOM = "# Random"
# Parts of the cases that differ as docs/queries/functions.md says: Latin-1, no rows, a value of the wrong type.
DIFFERENT = ["saved_as='latin-1'", "filter('id > 5')", "<a>2024-02-29T01:02:03</a>5<a><a>2</a>"]


def named_cases(spark, folder):
    def texts(frame):
        return frame.schema.simpleString(), [text for text, in frame.selectExpr("to_json(struct(*))").collect()]

    def frame(text, schema=None, saved_as="utf-8", **options):
        path = folder / f"{uuid.uuid4()}.xml"
        path.write_bytes(text.encode(saved_as))
        return spark.read.load(str(path), "xml", schema, **{"rowTag": "r", **options})

    def written(rows, **options):
        path = folder / str(uuid.uuid4())
        rows.coalesce(1).write.save(str(path), "xml", **{"rowTag": "r", **options})
        return [file.read_text() for file in path.glob("*.xml")]

    return {"spark": spark, "frame": frame, "read": lambda *args, **options: texts(frame(*args, **options)), "written": written}


def test_answers_are_sparks(spark, tmp_path):
    cases = re.split(r"\n(?!\t)", CASES.read_text(encoding="utf-8"))
    text = "\n".join(case for case in cases if not any(part in case for part in DIFFERENT))
    assert_answers(text, evaluated(text, named_cases(spark, tmp_path)))


@pytest.mark.parametrize("text", ["<x><r><a>1</a></r><r><a>", "<x><r><a>1</b></r></x>", "</x>", "a,b\n1,2"])
def test_a_file_that_is_not_xml_is_named(spark, tmp_path, text):
    with pytest.raises(PySparkException, match=r"\.xml.*XML before byte"):
        named_cases(spark, tmp_path)["read"](text, "a int")


def test_a_stream_reads_compressed_partitions_of_several_batches(spark, tmp_path):
    rows = spark.range(20_000).selectExpr("id", "concat('<&', id) AS s", "int(id % 2) AS p")
    rows.write.save(f"{tmp_path}/in", "xml", partitionBy="p", rowTag="r", compression="gzip")
    stream = spark.readStream.load(f"{tmp_path}/in", "xml", rows.schema, rowTag="r").writeStream.trigger(availableNow=True)
    stream.start(f"{tmp_path}/out", "xml", rowTag="o", checkpointLocation=f"{tmp_path}/checkpoint").awaitTermination()
    assert spark.read.load(f"{tmp_path}/out", "xml", rows.schema, rowTag="o").orderBy("id").collect() == rows.collect()


def random_cases():
    sys.path.append(str(CASES.parents[2] / "golden"))
    from random_documents import Cases

    cases = Cases(0)
    for _ in range(100):
        text = "<x>" + "\n".join(cases.element("r", 2) for _ in range(cases.randint(1, 3))) + "</x>"
        options = cases.one("", "", "", ", excludeAttribute=True", ", valueTag='v'", ", inferSchema=False", ", rowTag='a'", ", attributePrefix='at'")
        yield cases.one(*[f"read({text!r}{options})"] * 3, f"written(frame({text!r}))")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as files:
        lines = "\n".join([CASES.read_text().split(RANDOM)[0] + RANDOM, *random_cases()])
        CASES.write_text("\n".join([*evaluated(lines, named_cases(SparkSession.builder.remote(sys.argv[1]).create(), pathlib.Path(files))), ""]))
