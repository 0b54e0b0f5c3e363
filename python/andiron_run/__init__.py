"""Lets programs written for a local Spark run over Spark Connect: `andiron run` puts this package on the path of the
script's Python. Nothing is changed on disk; PySpark is adapted right after it has been imported.
"""
from __future__ import annotations

import importlib.abc
import importlib.machinery
import importlib.util
import os
import re
import sys
from collections.abc import Sequence
from types import ModuleType
from typing import Any

# The environment before the program has run.
INHERITED = dict(os.environ)
# The function of `adapt` for each module of PySpark.
ADAPTERS = {"pyspark": "adapt", "pyspark.ml": "adapt_ml", "pyspark.pandas": "adapt_pandas",
            **{f"pyspark.sql.classic.{name}": "replace_classic" for name in ("column", "dataframe", "window")}}
# The releases of PySpark whose private names the tests have checked. pyproject.toml has the same bound.
TESTED = ("3.5", "4.0", "4.1", "4.2", "4.3")
# The user agent of a child process that has lost this package, before the port of its parent's engine.
AGENT_VARIABLE, CHILD_AGENT = "SPARK_CONNECT_USER_AGENT", "andiron-run-child:"


def mark_children() -> None:
    """Has the engine of SPARK_REMOTE reject a child that has lost this package; see crates/spark/service/connect/src/session.rs."""
    port = re.search(r":(\d+)", os.environ.get("SPARK_REMOTE", ""))
    is_of_run = "ANDIRON_RUN_LAUNCH" in os.environ and "ANDIRON_RUN_REMOTE" not in os.environ
    if port and is_of_run and os.environ.get(AGENT_VARIABLE, CHILD_AGENT).startswith(CHILD_AGENT):
        os.environ[AGENT_VARIABLE] = CHILD_AGENT + port[1]


class Finder(importlib.abc.MetaPathFinder):
    """Finds our `findspark` and `delta`, and has PySpark adapted once its own code has run."""

    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
                  ) -> importlib.machinery.ModuleSpec | None:
        if fullname == "findspark":
            return importlib.util.spec_from_file_location(fullname, os.path.join(os.path.dirname(__file__), "findspark.py"))
        if fullname not in ("delta", *ADAPTERS):
            return None
        others = (finder for finder in list(sys.meta_path) if finder is not self)
        spec = next(filter(None, (finder.find_spec(fullname, path, target) for finder in others)), None)
        if fullname == "delta":
            return delta_in_place_of(spec)
        if spec is not None and spec.loader is not None:
            adapt_after(spec.loader)
        return spec


def delta_in_place_of(found: importlib.machinery.ModuleSpec | None) -> importlib.machinery.ModuleSpec | None:
    """Our package replaces delta-spark, whose other modules stay. A folder without code, such as a table, does not hide it."""
    folders = list(found.submodule_search_locations or []) if found else []
    if found and found.origin and not any(os.path.exists(os.path.join(folder, "pip_utils.py")) for folder in folders):
        return found
    ours = os.path.join(os.path.dirname(__file__), "delta")
    return importlib.util.spec_from_file_location("delta", os.path.join(ours, "__init__.py"), submodule_search_locations=[ours, *folders])


def replace_imported_delta() -> None:
    """Makes the `DeltaTable` that a notebook has imported before `andiron.start()` give ours."""
    earlier = sys.modules["delta.tables"].DeltaTable
    for name in [name for name in sys.modules if name.partition(".")[0] == "delta"]:
        del sys.modules[name]
    ours = importlib.import_module("delta.tables").DeltaTable
    for name, method in vars(ours).items():
        if isinstance(method, classmethod):
            setattr(earlier, name, getattr(ours, name))


def adapt_after(loader: Any) -> None:
    """Has a module adapted after this loader has run it. The loader stays itself: tracebacks and resources ask it."""
    execute = loader.exec_module

    def exec_module(module: ModuleType) -> None:
        execute(module)
        # The loader of a zip file runs other modules too.
        if module.__name__ in ADAPTERS:
            adapt_module(module)

    loader.exec_module = exec_module


def warn_if_untested(version: str) -> None:
    """Does not use `warnings`, which a test suite may turn into errors."""
    if ".".join(version.split(".")[:2]) not in TESTED:
        print(f"andiron: PySpark {version} is untested and may fail; the tested releases are {TESTED[0]} to {TESTED[-1]}", file=sys.stderr)


def adapt_module(module: ModuleType) -> None:
    if module.__name__ == "pyspark":
        warn_if_untested(module.__version__)
    from andiron_run import adapt

    getattr(adapt, ADAPTERS[module.__name__])(module)


def install() -> None:
    """Takes part in imports from now on, and adapts a PySpark that has been imported already."""
    if any(isinstance(finder, Finder) for finder in sys.meta_path):
        return
    sys.meta_path.insert(0, Finder())
    for name in ("pyspark", "pyspark.ml", "pyspark.pandas"):
        if name in sys.modules:
            adapt_module(sys.modules[name])
    if "delta.tables" in sys.modules:
        replace_imported_delta()
