"""The tests that Ibis and Narwhals have for PySpark. What fails on Andiron is run again on Apache Spark, and must fail there too."""
import json
import os
import shutil
import subprocess
from xml.etree import ElementTree

import pytest
from fetch import fetched, python_environment
from peers import ApacheSpark
from sql_tools import BRINGS_ITS_PYSPARK, TOOLS, WITHOUT_DELTA

REQUIREMENTS = "dataframe-libraries"
# By package: the arguments of pytest, and how many tests pass at least.
SUITES = {
    "ibis-framework": (["-p", "ibis_tables", "-m", "pyspark and not examples and not tpch and not tpcds", "ibis/backends"], 1550),
    "narwhals": (["--constructors=pyspark[connect]", "-k", "spark", "tests"], 1200),
}

pytestmark = [pytest.mark.spark, pytest.mark.wide, BRINGS_ITS_PYSPARK]


def sources(python, package):
    """The unpacked source distribution of the pinned version, which has the tests."""
    pins = (TOOLS.parent / f"requirements/{REQUIREMENTS}.txt").read_text().splitlines()
    [pin] = [line for line in pins if line.startswith(f"{package}==")]

    def commands(folder):
        yield [python.with_name("pip"), "download", "--quiet", "--no-deps", "--no-binary", package, pin]
        [archive] = folder.glob("*.tar.gz")
        shutil.unpack_archive(archive, folder / "sources")

    [unpacked] = (fetched(f"sources-of-{pin}", commands) / "sources").iterdir()
    return unpacked


def run(python, folder, remote, arguments):
    """The number of tests that pass, and the names of those that fail. A test may pass although the library expects Spark to fail it."""
    environment = {**os.environ, "PYTHONPATH": str(TOOLS), "TZ": "UTC",
                   "SPARK_REMOTE": remote, "SPARK_CONNECT": "1", "SPARK_PORT": remote.rsplit(":", 1)[1]}
    options = ["-q", "--tb=short", "--timeout=300", "--junitxml=results.xml", "-oaddopts=", "-ofilterwarnings=", "-oxfail_strict=false"]
    done = subprocess.run([python, "-m", "pytest", *options, *arguments], cwd=folder, env=environment)
    assert done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)
    passed = sum(len(case) == 0 for case in ElementTree.parse(folder / "results.xml").iter("testcase"))
    return passed, set(json.loads((folder / ".pytest_cache/v/cache/lastfailed").read_text()) if done.returncode else [])


@pytest.mark.parametrize("package", SUITES)
def test_no_test_fails_that_passes_on_spark(package, start, tmp_path, monkeypatch, request):
    python, (arguments, passed_min) = python_environment(REQUIREMENTS), SUITES[package]
    folder = shutil.copytree(sources(python, package), tmp_path / package)
    monkeypatch.setenv("PYSPARK_PYTHON", str(python))
    passed, failed = run(python, folder, start(cwd=tmp_path).remote, arguments)

    if failed:
        apache = ApacheSpark(tmp_path / "spark", str(python), overrides=WITHOUT_DELTA)
        request.addfinalizer(apache.stop)
        _, failed_on_spark = run(python, folder, apache.start().remote, ["--last-failed", *arguments])
        assert sorted(failed - failed_on_spark) == []
    assert passed >= passed_min
