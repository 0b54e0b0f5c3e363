"""Starts the bridge of `andiron run` in the script's Python, then the `sitecustomize` that this Python has of its own."""
import importlib.machinery
import importlib.util
import os
import sys


def start() -> None:
    here = os.path.dirname(os.path.abspath(__file__))
    import andiron_run

    andiron_run.install()
    # The script sees the same sys.path as under plain Python.
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry or ".") != here]
    own = importlib.machinery.PathFinder.find_spec("sitecustomize", sys.path)
    if own is not None and own.loader is not None:
        module = importlib.util.module_from_spec(own)
        sys.modules["sitecustomize"] = module
        own.loader.exec_module(module)


start()
