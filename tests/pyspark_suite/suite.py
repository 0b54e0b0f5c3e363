"""Runs PySpark's own Spark Connect tests against Andiron: docs/development/pyspark.md."""
from __future__ import annotations

import argparse
import contextlib
import importlib.metadata
import itertools
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import textwrap
import zipfile
from collections.abc import Iterator

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "examples"))

from server import Andiron  # noqa: E402

PYSPARK = importlib.metadata.distribution("pyspark")
HOME = pathlib.Path(str(PYSPARK.locate_file("pyspark")))
LIST = HERE / f"{'doctests' if '--doctests' in sys.argv else 'spark'}-{'.'.join(PYSPARK.version.split('.')[:2])}.txt"

PASSES = "passes"
NEW = "not examined yet"
# The modules that run without --full. None of their tests waits for a time.
QUICK = "arrow catalog column conf dataframe datasources errors functions group readwriter serde types".split()

# By the name of a test, `module.Class.test`: the heading that it is listed under.
Listed = dict[str, str]
# By the name of a test: its error, or None if it passed.
Results = dict[str, "str | None"]


def module_of(test: str) -> str:
    return test.rsplit(".", 2)[0]


def read_list() -> Listed:
    listed, heading, owner = {}, "", ""
    for line in LIST.read_text().splitlines():
        if line.startswith("# "):
            heading = line[2:]
        elif line.startswith(" "):
            listed.update({f"{owner}.test_{name}": heading for name in line.split()})
        else:
            owner = line
    return listed


def write_list(listed: Listed) -> None:
    lines = []
    for heading in sorted(set(listed.values()), key=lambda heading: (heading == PASSES, heading)):
        lines += ["", f"# {heading}"]
        tests = sorted(test.rsplit(".test_", 1) for test in listed if listed[test] == heading)
        for owner, own in itertools.groupby(tests, key=lambda test: test[0]):
            lines += [owner, *textwrap.wrap(" ".join(name for _, name in own), 150, initial_indent="    ", subsequent_indent="    ")]
    LIST.write_text("\n".join(lines[1:]) + "\n")


@contextlib.contextmanager
def unpacked() -> Iterator[pathlib.Path]:
    """A copy of PySpark that has its tests. Python workers import it too, since pickled functions refer to the tests' modules."""
    with tempfile.TemporaryDirectory(prefix="pyspark-suite-") as folder, zipfile.ZipFile(HOME / "python/lib/pyspark.zip") as archive:
        archive.extractall(folder)
        os.environ.update(PYTHONPATH=folder, SPARK_HOME=str(HOME), PYSPARK_PYTHON=sys.executable)
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        yield pathlib.Path(folder)


def run_module(remote: str, module: str, tests: list[str]) -> Results:
    """Runs the tests, or all of the module if there are none."""
    with tempfile.TemporaryDirectory() as folder:
        output = pathlib.Path(folder, "results")
        output.touch()
        command = [sys.executable, str(HERE / "run_module.py"), str(output), module, *(test.removeprefix(f"{module}.") for test in tests)]
        env = {**os.environ, "SPARK_CONNECT_TESTING_REMOTE": remote, "TMPDIR": folder}
        process = subprocess.run(command, env=env, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, errors="replace")
        found: Results = dict(map(json.loads, output.read_text().splitlines()))

    set_up = [error for name, error in found.items() if error and name.startswith("setUp")]
    return {test: found.get(test, f"did not run\n{(set_up or [process.stderr[-2000:]])[0]}") for test in tests} or found


def run(binary: str, tests: list[str]) -> Results:
    """Each module gets a new server, with an empty warehouse."""
    results: Results = {}
    for module, own in itertools.groupby(sorted(tests), key=module_of):
        with tempfile.TemporaryDirectory() as folder:
            server = Andiron(os.path.abspath(binary), folder, cwd=folder).start()
            try:
                found = run_module(server.remote, module, list(own))
            finally:
                server.stop()
        print(f"{module}: {list(found.values()).count(None)} of {len(found)}", flush=True)
        results |= found
    return results


def record(remote: str, root: pathlib.Path) -> None:
    """Adds the tests that Apache Spark passes to the list, for each module that is not in it yet."""
    listed, folder = read_list() if LIST.exists() else {}, root / "pyspark/sql/tests/connect"
    for path in sorted(folder.rglob("test_parity_*.py")):
        module = ".".join(path.relative_to(folder).with_suffix("").parts)
        if module not in map(module_of, listed):
            listed |= {test: NEW for test, error in run_module(remote, module, []).items() if error is None}
            write_list(listed)


def selected(listed: Listed, args: argparse.Namespace) -> list[str]:
    if args.words:
        return [test for test in listed if any(word in test for word in args.words)]
    if args.full or args.doctests:
        return list(listed)
    return [test for test in listed if listed[test] == PASSES and module_of(test).removeprefix("test_parity_") in QUICK]


def check(args: argparse.Namespace) -> bool:
    """Whether every selected test that is listed as passing does pass."""
    listed = read_list()
    tests = selected(listed, args)
    # A test that fails can leave tables behind, so the two kinds never share a server.
    passing = run(args.andiron, [test for test in tests if listed[test] == PASSES])
    failing = run(args.andiron, [test for test in tests if listed[test] != PASSES])
    broken = [test for test, error in passing.items() if error]
    mended = [test for test, error in failing.items() if not error]
    results = passing | failing

    for test, error in results.items():
        if error and (args.words or test in broken):
            print(f"\n== {test} (listed under: {listed[test]})\n{error}")
    for test in mended:
        print(f"passes now{'' if args.update else ', which --update lists'}: {test}")
    if args.update:
        write_list(listed | dict.fromkeys(mended, PASSES))
    print(f"{list(results.values()).count(None)} of {len(results)} pass; {len(broken)} that are listed as passing fail")
    return bool(results) and not broken


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("words", nargs="*", help="run the tests with one of these in their name, and show their errors")
    parser.add_argument("--andiron", required=True, metavar="BINARY")
    parser.add_argument("--full", action="store_true", help="run all tests of the list")
    parser.add_argument("--doctests", action="store_true", help="use the list of PySpark's doctests")
    parser.add_argument("--update", action="store_true", help="list the tests that pass now; none is ever taken out")
    parser.add_argument("--record", metavar="sc://HOST:PORT", help="instead, add the tests that this Apache Spark passes to the list")
    args = parser.parse_intermixed_args()
    if not (LIST.exists() or args.record):
        parser.error(f"there is no {LIST.name}; --record makes it")

    with unpacked() as root:
        if args.record:
            record(args.record, root)
        elif not check(args):
            sys.exit(1)


if __name__ == "__main__":
    main()
