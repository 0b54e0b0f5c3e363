"""Runs a program with `andiron run`, collects rows, and skips tests by the release of PySpark."""
import os
import subprocess
import sys

import pyspark
import pytest

VERSION = tuple(map(int, pyspark.__version__.split(".")[:2]))


def since(*version):
    return pytest.mark.skipif(VERSION < version, reason="needs a later PySpark")


def rows(frame):
    return sorted(map(tuple, frame.collect()), key=repr)


def run(binary, folder, *words, seconds=120, **environment):
    return subprocess.run([binary, "run", *words], cwd=folder, capture_output=True, text=True, timeout=seconds,
                          env={**os.environ, "PYSPARK_PYTHON": sys.executable, **environment})
