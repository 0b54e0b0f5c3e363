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
    """Sets names in a module, which is made if this PySpark has none."""
    try:
        found = importlib.import_module(module)
    except ImportError:
        found = sys.modules[module] = ModuleType(module)
        parent, _, name = module.rpartition(".")
        setattr(sys.modules[parent], name, found)
    for name, value in names.items():
        setattr(found, name, value)
