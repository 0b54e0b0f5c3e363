"""The tests' own fetching works on a new machine: from several processes, after an interruption, and without the programs."""
import concurrent.futures
import os
import pathlib
import subprocess
import sys

import pytest
from fetch import Missing, fetched

pytestmark = pytest.mark.kafka


def append(text):
    return [sys.executable, "-c", f"open('log', 'a').write({text!r})"]


def test_concurrent_callers_get_one_whole_fetch(tmp_path):
    def log(_):
        return (fetched("peer", lambda _: [append("begun "), append("ended")], tmp_path) / "log").read_text()

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert list(pool.map(log, range(4))) == ["begun ended"] * 4


@pytest.mark.parametrize("command, reason", [([sys.executable, "-c", "exit('no network')"], "no network"), (["absent"], "no absent")])
def test_a_failed_fetch_starts_again(tmp_path, command, reason):
    with pytest.raises(Missing, match=reason):
        fetched("peer", lambda _: [append("first"), command], tmp_path)
    assert (fetched("peer", lambda _: [append("second")], tmp_path) / "log").read_text() == "second"


def test_without_java_its_tests_are_skipped_and_named(tmp_path):
    variables = {**os.environ, "PATH": str(tmp_path), "CI": "", "ANDIRON_CACHE": f"{tmp_path}/cache", "ANDIRON_SKIPPED": f"{tmp_path}/skipped"}
    tests = pathlib.Path(__file__).parents[1] / "security/test_acls.py"
    subprocess.run([sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-k", "offered_version", tests], env=variables, check=True)
    assert (tmp_path / "skipped").read_text() == "   1 no java: Apache Kafka cannot be run (test_acls)\n"
    assert not (tmp_path / "cache").exists()
