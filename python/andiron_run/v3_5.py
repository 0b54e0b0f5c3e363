"""What only the Connect client of PySpark 3.5 does unlike a local Spark."""
from __future__ import annotations

from functools import wraps
from typing import Any, Callable

import numpy
from pyspark.sql.connect.catalog import Catalog
from pyspark.sql.connect.column import Column
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.expressions import UnresolvedExtractValue
from pyspark.sql.connect.streaming.query import StreamingQueryManager

from andiron_run import listeners

# The methods that take their result from a pandas frame.
RETURN_NUMPY = {
    DataFrame: ["count", "cov", "corr", "approxQuantile"],
    Catalog: ["databaseExists", "functionExists", "tableExists", "dropTempView", "dropGlobalTempView", "isCached"],
}


def built_in(value: Any) -> Any:
    if isinstance(value, list):
        return [built_in(item) for item in value]
    return value.tolist() if isinstance(value, (numpy.generic, numpy.ndarray)) else value


def without_numpy(method: Callable[..., Any]) -> Callable[..., Any]:
    return wraps(method)(lambda *arguments, **keywords: built_in(method(*arguments, **keywords)))


def adapt() -> None:
    for kind, names in RETURN_NUMPY.items():
        for name in names:
            setattr(kind, name, without_numpy(getattr(kind, name)))

    item = Column.__getitem__
    Column.__getitem__ = lambda self, key: Column(UnresolvedExtractValue(self._expr, key._expr)) if isinstance(key, Column) else item(self, key)
    StreamingQueryManager.addListener = listeners.run_here(StreamingQueryManager.addListener)
