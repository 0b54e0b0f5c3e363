"""Replaces parts of PySpark."""
from __future__ import annotations

import importlib
import sys
from functools import update_wrapper
from types import ModuleType
from typing import Any, Callable

import pyspark

IS_3 = pyspark.__version__.startswith("3.")
Method = Callable[..., Any]
# The names of the modules that were imported before `andiron.start()`, such as those of tests. A lazy module stays unloaded.
EARLIER = [vars(module) for name, module in list(sys.modules.items())
           if type(module) is ModuleType and not name.startswith(("pyspark.", "andiron_run")) and module is not pyspark]


def around(kind: Any, names: str) -> Callable[[Method], Method]:
    """Replaces methods by the decorated function, which gets the original before the arguments."""

    def install(function: Method) -> Method:
        def method_for(original: Method) -> Method:
            return update_wrapper(lambda *arguments, **keywords: function(original, *arguments, **keywords), original)

        for name in names.split():
            setattr(kind, name, method_for(getattr(kind, name)))
        return function

    return install


def replace(module: str, **names: Any) -> None:
    """Sets names in a module, which is made if this PySpark has none, and in those that have imported its classes."""
    try:
        found = importlib.import_module(module)
    except ImportError:
        found = sys.modules[module] = ModuleType(module)
        parent, _, name = module.rpartition(".")
        setattr(sys.modules[parent], name, found)
    for name, value in names.items():
        if isinstance(old := vars(found).get(name), type) and old.__module__.startswith("pyspark."):
            for place in [place for place in EARLIER if place.get(name) is old]:
                place[name] = value
        setattr(found, name, value)
