"""`isinstance`, subclasses and patches of the classes of `pyspark.sql` mean the classes of the objects that a program gets."""
from __future__ import annotations

import importlib
import sys
from types import ModuleType
from typing import Any

from pyspark.sql.connect.catalog import Catalog
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.readwriter import DataFrameReader
from pyspark.sql.connect.session import SparkSession
from pyspark.sql.connect.streaming.readwriter import DataStreamReader

from andiron_run.patching import IS_3, Method, around, replace

# By their module in `pyspark.sql`: the classes for which Spark Connect may have unrelated ones of the same name.
CLASSES = {
    "catalog": "Catalog",
    "column": "Column",
    "dataframe": "DataFrame DataFrameNaFunctions DataFrameStatFunctions",
    "group": "GroupedData",
    "readwriter": "DataFrameReader DataFrameWriter DataFrameWriterV2",
    "session": "SparkSession",
    "streaming.query": "StreamingQuery StreamingQueryManager",
    "streaming.readwriter": "DataStreamReader DataStreamWriter",
    "udf": "UDFRegistration",
    "udtf": "UDTFRegistration",
    "window": "Window WindowSpec",
}
FROM_4 = {"merge": "MergeIntoWriter", "observation": "Observation", "tvf": "TableValuedFunction"}


def replace_public(classes: dict[str, str]) -> None:
    # Spark Connect's modules use the others while they are imported.
    modules = {name: importlib.import_module(f"pyspark.sql.connect.{name}") for name in classes}
    for module, names in classes.items():
        public = importlib.import_module(f"pyspark.sql.{module}")
        for name in names.split():
            if not issubclass(used := getattr(modules[module], name), getattr(public, name)):
                for place in (public.__name__, public.__name__.rpartition(".")[0]):
                    replace(place, **{name: used})
    replace("pyspark.sql.conf", RuntimeConfig=importlib.import_module("pyspark.sql.connect.conf").RuntimeConf)
    for place in ("pyspark.sql.pandas.group_ops", "pyspark.sql"):
        replace(place, PandasCogroupedOps=modules["group"].PandasCogroupedOps)


def replace_imported() -> None:
    """Programs also get classes from the modules that have imported them, above all by `from pyspark.sql.functions import *`."""
    public = vars(sys.modules["pyspark"]) | vars(sys.modules["pyspark.sql"])
    for place in ("context", "dataframe", "functions", "session", "utils"):
        names = vars(importlib.import_module(f"pyspark.sql.{place}"))
        names.update({name: public[name] for name in ("Column", "DataFrame", "RDD", "SparkContext", "SparkSession") if name in names})


def replace_classic(module: ModuleType) -> None:
    """A module of `pyspark.sql.classic`, which the full package has from PySpark 4 on."""
    name = module.__name__.rpartition(".")[2]
    remote = importlib.import_module(f"pyspark.sql.connect.{name}")
    vars(module).update({kind: getattr(remote, kind) for kind in CLASSES[name].split()})


def init_frame(original: Method, self: Any, *arguments: Any, **keywords: Any) -> None:
    """Subclasses begin with `DataFrame.__init__(self, df._jdf, df.sparkSession)`."""
    jdf = arguments[0] if arguments else keywords.get("jdf")
    if frame := getattr(jdf, "__dict__", {}).get("_frame"):
        vars(self).update(vars(frame))
    else:
        original(self, *arguments, **keywords)


def stream_writer(frame: Any, original: Method = DataFrame.writeStream.fget) -> Any:
    writer = original(frame)
    writer._df = frame
    writer._spark = frame.sparkSession
    return writer


def active_or_new(**settings: Any) -> Any:
    return SparkSession.getActiveSession() or SparkSession.builder.config(map=settings).getOrCreate()


def adapt() -> None:
    from andiron_run.context import SQLContext

    replace_public(CLASSES if IS_3 else CLASSES | FROM_4)
    replace_imported()
    for name in ("column", "dataframe", "window"):
        if imported := sys.modules.get(f"pyspark.sql.classic.{name}"):
            replace_classic(imported)

    around(DataFrame, "__init__")(init_frame)
    if not IS_3:
        DataFrame.__base__.__new__ = lambda *_, **__: object.__new__(DataFrame)
    DataFrame.sql_ctx = property(lambda self: SQLContext(self.sparkSession.sparkContext, self.sparkSession))
    DataFrame._sc = property(lambda self: self.sparkSession.sparkContext)
    DataFrame.writeStream = property(stream_writer)
    Catalog._sc = property(lambda self: self._sparkSession.sparkContext)
    DataFrameReader._spark = DataStreamReader._spark = property(lambda self: self._client)
    SparkSession._getActiveSessionOrCreate = staticmethod(active_or_new)
