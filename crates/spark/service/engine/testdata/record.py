"""Writes into files.json what Apache Spark reads from its small files: `python record.py` with PySpark 3.5 and Java."""

import json
import pathlib
import tempfile
from typing import Any

from pyspark.sql import SparkSession
from pyspark.sql.functions import coalesce, col, concat_ws, lit

HERE = pathlib.Path(__file__).parent


def written(spark: SparkSession, case: dict[str, Any], folder: pathlib.Path) -> dict[str, Any]:
    """The text that a query's rows become."""
    out = folder / "out"
    frame = spark.sql(case["query"]).coalesce(1)
    try:
        frame.write.mode("overwrite").format(case["format"]).options(**case.get("options", {})).save(str(out))
        return {"text": "".join(part.read_bytes().decode() for part in sorted(out.glob("part-*")))}
    except Exception as error:  # whatever Spark says is the answer
        return {"error": type(error).__name__}


def answer(spark: SparkSession, case: dict[str, Any], folder: pathlib.Path) -> dict[str, Any]:
    """The schema and the rows as text, or the class of the error."""
    path = folder / f"a.{case['format']}"
    path.write_bytes(case["text"].encode("utf-8") if "text" in case else bytes.fromhex(case["bytes"]))
    try:
        reader = spark.read.format(case["format"]).options(**case.get("options", {}))
        frame = (reader.schema(case["schema"]) if "schema" in case else reader).load(str(path))
        schema = frame.schema.simpleString()
        frame = frame.toDF(*(f"c{i}" for i in range(len(frame.columns))))
        texts = [coalesce(col(name).cast("string"), lit("NULL")) for name in frame.columns]
        rows = [row[0] for row in frame.select(concat_ws("|", *texts)).collect()] if texts else []
        return {"schema": schema, "rows": rows}
    except Exception as error:  # whatever Spark says is the answer
        text = str(error)
        known = "MALFORMED_RECORD_IN_PARSING" in text
        return {"error": "MALFORMED_RECORD_IN_PARSING" if known else type(error).__name__}


def main() -> None:
    spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    cases = json.loads((HERE / "files.json").read_text())
    with tempfile.TemporaryDirectory() as folder:
        for case in cases:
            case["spark"] = (written if "query" in case else answer)(spark, case, pathlib.Path(folder))
    lines = ",\n".join(json.dumps(case, ensure_ascii=False) for case in cases)
    (HERE / "files.json").write_text(f"[\n{lines}\n]\n")


if __name__ == "__main__":
    main()
