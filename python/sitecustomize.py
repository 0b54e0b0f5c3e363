"""Starts the bridge of `andiron run` in the script's Python, then the `sitecustomize` that this Python has of its own."""
import functools
import importlib.machinery
import importlib.util
import os
import subprocess
import sys
from typing import Any


def keep_in_children(folder: str) -> None:
    """A child with its own PYTHONPATH would lose the bridge and use its parent's engine, with the parent's working directory."""
    popen: Any = subprocess.Popen
    original = popen.__init__

    @functools.wraps(original)
    def init(self: Any, *arguments: Any, **keywords: Any) -> None:
        variables = os.environ if keywords.get("env") is None else keywords["env"]
        names = list(variables)
        # `env` can also be the eleventh argument.
        if "SPARK_REMOTE" in names and "ANDIRON_RUN_LAUNCH" in names and len(arguments) < 11:
            path = os.fsdecode(variables.get("PYTHONPATH", ""))
            if folder not in path.split(os.pathsep):
                keywords["env"] = {**variables, "PYTHONPATH": os.pathsep.join(filter(None, (folder, path)))}
        original(self, *arguments, **keywords)

    popen.__init__ = init


def start() -> None:
    here = os.path.dirname(os.path.abspath(__file__))
    import andiron_run

    andiron_run.install()
    andiron_run.mark_children()
    keep_in_children(here)
    # The script sees the same sys.path as under plain Python.
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry or ".") != here]
    own = importlib.machinery.PathFinder.find_spec("sitecustomize", sys.path)
    if own is not None and own.loader is not None:
        module = importlib.util.module_from_spec(own)
        sys.modules["sitecustomize"] = module
        own.loader.exec_module(module)


start()
