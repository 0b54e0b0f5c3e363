"""The pages of docs/reference agree with the program. UPDATE=1 rewrites what follows the marker of each page."""
import itertools
import os
import re

import pyspark
import pytest
import reference_pages
from markdown_pages import ROOT
from pyspark.errors import PySparkException
from reference_pages import heading, names, paragraph

pytestmark = pytest.mark.spark

MARKER = "<!-- The rest is generated: UPDATE=1 cargo xtask compat test_reference -->\n"
# Set by Andiron itself or by the system, or read only in tests.
UNLISTED_VARIABLES = {"ANDIRON_IMAGE", "FUZZ_ROUNDS", "HOME", "NOTIFY_SOCKET", "PATH", "PYTHONPATH", "SEEDS", "SPARK_HOME", "USER"}


def assert_generated(name, text):
    page = ROOT / f"docs/reference/{name}.md"
    written, generated = page.read_text().split(MARKER)
    if os.environ.get("UPDATE"):
        page.write_text(written + MARKER + text)
    else:
        assert generated == text, f"{page.name} is stale; its marker has the command that rewrites it"


@pytest.mark.parametrize("name", ["server-settings", "spark-settings", "connector-options", "iceberg-properties"])
def test_a_page_is_that_of_the_tables(name):
    assert_generated(name, getattr(reference_pages, name.replace("-", "_"))())


def test_the_commands_are_those_of_the_help(binary):
    assert_generated("commands", reference_pages.commands(binary))


def test_every_environment_variable_is_listed():
    """The program has no table of them."""
    sources = [file for file in ROOT.glob("crates/**/src/**/*.rs") if file.stem != "tests" and "tests" not in file.parts[len(ROOT.parts):]]
    read = {name for file in sources for name in re.findall(r'env::var(?:_os)?\("(\w+)"', file.read_text().split("#[cfg(test)]\nmod tests {")[0])}
    section = (ROOT / "docs/reference/server-settings.md").read_text().split("## Environment variables")[1].split(MARKER)[0]
    assert "ANDIRON_LOG" in read
    assert read - UNLISTED_VARIABLES - {*re.findall(r"`(\w+)`", section)} == set()


def is_known(spark, name):
    """Whether one of the resolver's tables has the function, which then mostly complains of its arguments."""
    for call in (f"`{name}`(NULL, NULL)", f"* FROM {name}()"):
        try:
            return bool(spark.sql(f"SELECT {call}").schema)
        except PySparkException as error:
            if not re.search(f"UNRESOLVED_ROUTINE|UNRESOLVABLE_TABLE_VALUED|not supported: the (table )?function {name}", str(error)):
                return True
    return False


@pytest.mark.skipif(pyspark.__version__ < "4", reason="the list is that of Spark 4")
def test_the_functions_are_those_of_the_engine(spark):
    recorded = (ROOT / "crates/spark/service/engine/testdata/golden/function_list.txt").read_text()
    of_spark = re.search(r"\tstring not null\t(.*)", recorded)[1].split("\t")
    every = [name for name in of_spark if name.isidentifier() and name not in ("and", "or", "not", "in", "between", "case", "cast", "div")]
    known = [name for name in every if is_known(spark, name)]

    text = paragraph(f"Andiron has {len(known)} of {len(every)} functions.") + heading("Not supported") + names(sorted({*every} - {*known}))
    text += heading("Supported") + "".join(names(group, f"**{letter}**") for letter, group in itertools.groupby(known, lambda name: name[0].upper()))
    assert_generated("functions", text)
