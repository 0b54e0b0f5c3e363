"""Runs PySpark's own tests against Andiron: docs/development/pyspark.md."""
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
import zipfile
from collections.abc import Callable, Iterator

from listing import NEW, PASSES, Listed, Results, module_of, read_list, report, write_list
from run_module import DID_NOT_RUN

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "peers"), str(HERE.parents[1] / "examples")]

import java_17  # noqa: E402
from server import Andiron  # noqa: E402

PYSPARK = importlib.metadata.distribution("pyspark")
HOME = pathlib.Path(str(PYSPARK.locate_file("pyspark")))
KIND = next((kind for kind in ("doctests", "classic", "pandas") if f"--{kind}" in sys.argv), "spark")
LIST = HERE / f"{KIND}-{'.'.join(PYSPARK.version.split('.')[:2])}.txt"

# The modules that run without --full. None of their tests waits for a time.
QUICK = "arrow catalog column conf dataframe datasources errors functions group readwriter serde types".split()
# The same for --classic. They share one program and start no Python worker.
QUICK_CLASSIC = "column conf errors group session".split()
# The doctests that --pandas runs without --full.
QUICK_PANDAS = ["base.IndexOpsMixin.test_shift", "namespace.module.test_merge_asof", "series.Series.test_mode", "sql_processor.module.test_sql"]


@contextlib.contextmanager
def unpacked() -> Iterator[pathlib.Path]:
    """A copy of PySpark that has its tests. Python workers import it too, since pickled functions refer to the tests' modules."""
    with tempfile.TemporaryDirectory(prefix="pyspark-suite-") as folder, zipfile.ZipFile(HOME / "python/lib/pyspark.zip") as archive:
        archive.extractall(folder)
        os.environ.update(PYTHONPATH=folder, SPARK_HOME=str(HOME), PYSPARK_PYTHON=sys.executable)
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        yield pathlib.Path(folder)


def run_program(program: list[str], names: list[str], tests: list[str], **variables: str) -> Results:
    """The results of `tests`, or of all that the program finds if there are none."""
    with tempfile.TemporaryDirectory() as folder:
        output = pathlib.Path(folder, "results")
        output.touch()
        process = subprocess.run([*program, str(output), *names], env={**os.environ, **variables, "TMPDIR": folder}, cwd=folder,
                                 stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, errors="replace")
        found: Results = dict(map(json.loads, output.read_text().splitlines()))
    if not (tests or found):
        print(f"found no tests in {' '.join(names)}\n{process.stderr[-2000:]}", flush=True)

    # `setUpClass (MODULE.CLASS)` is the name of a class that could not begin.
    set_up = {name.rstrip(")").partition(" (")[2]: error for name, error in found.items() if name.startswith("setUp")}

    def result(test: str) -> str | None:
        causes = (error for owner, error in set_up.items() if owner.endswith(test.rpartition(".")[0]))
        error = found.get(test, DID_NOT_RUN)
        return f"{error}\n{next(causes, process.stderr[-2000:])}" if error == DID_NOT_RUN else error

    return {test: result(test) for test in tests or found if " " not in test}


def run_module(remote: str, module: str, tests: list[str]) -> Results:
    """Runs these tests of Spark Connect, or all of the module if there are none."""
    names = [module, *(test.removeprefix(f"{module}.") for test in tests)]
    return run_program([sys.executable, str(HERE / "run_module.py")], names, tests, SPARK_CONNECT_TESTING_REMOTE=remote)


def python_of(binary: str | None) -> list[str]:
    return [os.path.abspath(binary), "run", "--fresh"] if binary else [sys.executable]


def run_classic(binary: str | None, tests: list[str], module: str = "") -> Results:
    """Runs these classic tests, or all of a module, as one program: under `andiron run`, or without a binary on a local Spark."""
    return run_program([*python_of(binary), str(HERE / "run_classic.py")], tests or [module], tests)


def run_pandas(binary: str | None, tests: list[str]) -> Results:
    """Like `run_classic`, for these doctests of `pyspark.pandas`, or for all."""
    return run_program([*python_of(binary), str(HERE / "run_pandas.py")], tests, tests)


def run_with_server(binary: str, tests: list[str]) -> Results:
    with tempfile.TemporaryDirectory() as folder:
        server = Andiron(os.path.abspath(binary), folder, cwd=folder).start()
        try:
            return run_module(server.remote, module_of(tests[0]), tests)
        finally:
            server.stop()


def run(args: argparse.Namespace, tests: list[str]) -> Results:
    """Each module gets a new server, with an empty warehouse; the quick classic ones share theirs."""
    if args.pandas:
        return run_pandas(args.andiron, tests) if tests else {}
    is_shared = args.classic and not (args.full or args.words)
    results: Results = {}
    for name, own in itertools.groupby(sorted(tests), key=lambda test: "classic" if is_shared else module_of(test)):
        found = (run_classic if args.classic else run_with_server)(args.andiron, list(own))
        print(f"{name}: {list(found.values()).count(None)} of {len(found)}", flush=True)
        results |= found
    return results


def modules_in(folder: pathlib.Path, pattern: str) -> list[str]:
    return [".".join(path.relative_to(folder).with_suffix("").parts) for path in sorted(folder.rglob(pattern))]


def record_connect(remote: str, module: str) -> Listed:
    return {test: NEW for test, error in run_module(remote, module, []).items() if error is None}


def record_local(results: Results, run_on: Callable[[None, list[str]], Results]) -> Listed:
    """A local Spark runs only the tests that Andiron fails."""
    failed = [test for test, error in results.items() if error]
    missing = {test: NEW for test, error in run_on(None, failed).items() if error is None} if failed else {}
    return {test: PASSES for test, error in results.items() if error is None} | missing


def record(args: argparse.Namespace, root: pathlib.Path) -> None:
    """Adds the tests that Apache Spark passes to the list, for each module that is not in it yet."""
    listed, folder = read_list(LIST) if LIST.exists() else {}, root / "pyspark/sql/tests"
    modules = modules_in(folder, "test_*.py") if args.classic else modules_in(folder / "connect", "test_parity_*.py")
    for module in modules:
        is_new = not module.startswith("connect.") and module not in map(module_of, listed)
        if is_new and any(word in module for word in args.words or [""]):
            listed |= record_local(run_classic(args.andiron, [], module), run_classic) if args.classic else record_connect(args.record, module)
            write_list(LIST, listed)


def selected(listed: Listed, args: argparse.Namespace) -> list[str]:
    if args.words:
        return [test for test in listed if any(word in test for word in args.words)]
    if args.full or args.doctests:
        return list(listed)
    if args.pandas:
        return [test for test in listed if test in QUICK_PANDAS]
    quick = [f"test_{name}" for name in QUICK_CLASSIC] if args.classic else [f"test_parity_{name}" for name in QUICK]
    return [test for test in listed if listed[test] == PASSES and module_of(test) in quick]


def check(args: argparse.Namespace) -> bool:
    """Whether every selected test that is listed as passing does pass."""
    listed = read_list(LIST)
    tests = selected(listed, args)
    # A test that fails can leave tables behind, so the two kinds never share a server.
    passing = run(args, [test for test in tests if listed[test] == PASSES])
    failing = run(args, [test for test in tests if listed[test] != PASSES])
    return report(LIST, passing | failing, all_errors=bool(args.words), update=args.update)


def main() -> None:
    os.environ.setdefault("PYSPARK_PYTHON", sys.executable)
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("words", nargs="*", help="run the tests with one of these in their name, and show their errors")
    parser.add_argument("--andiron", required=True, metavar="BINARY")
    parser.add_argument("--full", action="store_true", help="run all tests of the list")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--doctests", action="store_true", help="use the list of PySpark's doctests")
    kind.add_argument("--classic", action="store_true", help="use the list of the tests for a local Spark, under `andiron run`")
    kind.add_argument("--pandas", action="store_true", help="use the list of the doctests of pyspark.pandas, under `andiron run`")
    parser.add_argument("--update", action="store_true", help="list the tests that pass now; none is ever taken out")
    parser.add_argument("--record", metavar="sc://HOST:PORT", help="instead, list the tests that this Apache Spark passes; or `local`")
    args = parser.parse_intermixed_args()
    if not (LIST.exists() or args.record):
        parser.error(f"there is no {LIST.name}; --record makes it")
    if args.record == "local":
        java_17.use_for_spark()

    with contextlib.nullcontext(HOME) if args.pandas else unpacked() as root:
        if args.record and args.pandas:
            write_list(LIST, record_local(run_pandas(args.andiron, []), run_pandas) | (read_list(LIST) if LIST.exists() else {}))
        elif args.record:
            record(args, root)
        elif not check(args):
            sys.exit(1)


if __name__ == "__main__":
    main()
