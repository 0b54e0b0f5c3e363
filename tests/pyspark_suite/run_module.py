"""Runs tests of one of PySpark's modules in this process, and writes a line of JSON for each: its name, and its error or null.

    run_module.py RESULTS MODULE [CLASS.TEST ...]

Without names it runs all tests of the module. suite.py starts it.
"""
from __future__ import annotations

import importlib
import json
import os
import signal
import sys
import unittest
from collections.abc import Iterator
from typing import Any, TextIO

PACKAGE = "pyspark.sql.tests.connect."
# Only there to end a test that hangs.
SECONDS_MAX = 180


class Hangs(BaseException):
    """Not an Exception, which the tests would catch."""


class Result(unittest.TestResult):
    def __init__(self, file: TextIO) -> None:
        super().__init__()
        self.file = file

    def startTest(self, test: unittest.TestCase) -> None:
        signal.alarm(SECONDS_MAX)

    def write(self, test: unittest.TestCase, error: str | None) -> None:
        print(json.dumps([test.id().removeprefix(PACKAGE), error]), file=self.file, flush=True)

    def addSuccess(self, test: unittest.TestCase) -> None:
        self.write(test, None)

    def addError(self, test: unittest.TestCase, err: Any) -> None:
        super().addError(test, err)
        self.write(test, self.errors[-1][1])

    addFailure = addError

    def addSubTest(self, test: unittest.TestCase, subtest: unittest.TestCase, err: Any) -> None:
        if err:
            self.addError(test, err)


def tests_in(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for item in suite:
        yield from tests_in(item) if isinstance(item, unittest.TestSuite) else [item]


def interrupt(*_: object) -> None:
    raise Hangs(f"no result after {SECONDS_MAX} s")


def main(results: str, module: str, *names: str) -> None:
    # Python 3.12 has removed these aliases.
    for alias, method in [("assertEquals", "assertEqual"), ("assertRaisesRegexp", "assertRaisesRegex")]:
        setattr(unittest.TestCase, alias, getattr(unittest.TestCase, method))
    # The tests of PySpark 4 then expect no JVM in this process.
    setattr(importlib.import_module("pyspark.util"), "_is_remote_only", True)  # noqa: B010
    signal.signal(signal.SIGALRM, interrupt)
    signal.alarm(SECONDS_MAX)

    prefix = f"{PACKAGE}{module}."
    # A module also has the test classes that it imports.
    tests = [test for test in tests_in(unittest.defaultTestLoader.loadTestsFromName(PACKAGE + module)) if test.id().startswith(prefix)]
    with open(results, "w") as file:
        unittest.TestSuite(test for test in tests if not names or test.id().removeprefix(prefix) in names).run(Result(file))
    # PySpark's threads can keep the interpreter from exiting.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
