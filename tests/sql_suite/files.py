"""Spark's test files, which stay in the cache: those of Spark 3.5 or 4.0, as the installed PySpark is."""

from __future__ import annotations

import pathlib
import re
import zipfile
from collections.abc import Iterator
from typing import NamedTuple

import pyspark
from fetch import Command, fetched

IS_SPARK_4 = not pyspark.__version__.startswith("3.")
ARTIFACT, VERSION = ("spark-sql_2.13", "4.0.1") if IS_SPARK_4 else ("spark-sql_2.12", "3.5.6")
# Functions of the JVM, texts of plans, styles of printing.
SKIPPED = re.compile(r"^(udf|udaf|udtf)/|^(udaf|ignored)\.sql|^explain|^binary")
FOLDER_SETTINGS = {"postgreSQL": {"spark.sql.legacy.interval.enabled": "true"}, "timestampNTZ": {"spark.sql.timestampType": "TIMESTAMP_NTZ"}}


class Case(NamedTuple):
    """A statement with the schema and the output that Spark has recorded."""

    sql: str
    schema: str
    output: str

    @property
    def fails(self) -> bool:
        return self.schema == "struct<>" and bool(re.match(r"[\w.$]+(Exception|Error)\b", self.output))


def root() -> pathlib.Path:
    def commands(folder: pathlib.Path) -> Iterator[Command]:
        yield ["mvn", "-q", "-B", "dependency:copy", f"-Dartifact=org.apache.spark:{ARTIFACT}:{VERSION}:jar:tests", f"-DoutputDirectory={folder}"]
        archive = folder / f"{ARTIFACT}-{VERSION}-tests.jar"
        with zipfile.ZipFile(archive) as jar:
            wanted = ("sql-tests/inputs", "sql-tests/results", "test-data/postgresql")
            jar.extractall(folder, [name for name in jar.namelist() if name.startswith(wanted)])
        archive.unlink()

    return fetched(f"spark-sql-tests-{VERSION}", commands)


def names() -> list[str]:
    inputs, results = root() / "sql-tests/inputs", root() / "sql-tests/results"
    found = (str(path.relative_to(results).with_suffix("")) for path in sorted(results.rglob("*.sql.out")))
    return [name for name in found if not SKIPPED.search(name) and (inputs / name).exists()]


def cases(name: str, scratch: pathlib.Path) -> list[Case]:
    """The statements of a file. Those that name a table's location get one in `scratch`."""
    text = (root() / f"sql-tests/results/{name}.out").read_bytes().decode(errors="replace")
    parts = re.split(r"-- !query.*\n", text.replace("/path/to/table", str(scratch / "table")))[1:]
    return [Case(sql.strip(), schema.strip(), output.rstrip()) for sql, schema, output in zip(parts[::3], parts[1::3], parts[2::3], strict=False)]


def settings(name: str) -> dict[str, str]:
    folder = name.split("/")[0]
    is_ansi = folder in ("ansi", "postgreSQL") or IS_SPARK_4 and folder != "nonansi"
    found = {"spark.sql.ansi.enabled": str(is_ansi).lower(), **FOLDER_SETTINGS.get(folder, {})}
    for line in re.findall(r"(?m)^--SET (.*)", (root() / "sql-tests/inputs" / name).read_text()):
        found |= {key.strip(): value.strip() for key, _, value in (pair.partition("=") for pair in line.split(","))}
    return found
