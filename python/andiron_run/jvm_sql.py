"""What libraries call of `df._jdf` and `spark._jsparkSession`: the texts of types and of `show`, statements, and the catalog."""
from __future__ import annotations

import json
import re
from typing import Any

from pyspark.sql.connect.session import SparkSession
from pyspark.sql.types import ArrayType, MapType, StructType, UserDefinedType, _parse_datatype_json_string

from andiron_run.analysis import analyze
from andiron_run.jvm import Java
from andiron_run.patching import IS_3
from andiron_run.session import is_own

PLAIN_NAME = re.compile(r"(?!\d+$)\w+" if IS_3 else r"(?!\d)\w+", re.ASCII)
# `spark.sql.debug.maxToStringFields`
FIELDS_MAX = 25
# The methods of the catalog whose Python form takes and returns the same.
CATALOG = ("cacheTable clearCache currentCatalog currentDatabase databaseExists dropGlobalTempView dropTempView isCached recoverPartitions "
           "refreshByPath refreshTable setCurrentCatalog setCurrentDatabase uncacheTable").split()
# Those of a DataFrame.
FRAME = "count createOrReplaceGlobalTempView createOrReplaceTempView createTempView isEmpty printSchema show".split()


def simple_string(kind: Any) -> str:
    """Unlike Python's `simpleString`, Scala's leaves out the last fields of a wide struct."""
    if isinstance(kind, ArrayType):
        return f"array<{simple_string(kind.elementType)}>"
    if isinstance(kind, MapType):
        return f"map<{simple_string(kind.keyType)},{simple_string(kind.valueType)}>"
    if not isinstance(kind, StructType):
        return kind.simpleString()
    fields = [f"{field.name}:{simple_string(field.dataType)}" for field in kind]
    if len(fields) > FIELDS_MAX:
        shown = FIELDS_MAX - 1 if IS_3 else FIELDS_MAX
        fields[shown:] = [f"... {len(fields) - shown} more fields"]
    return f"struct<{','.join(fields)}>"


def quoted(name: str) -> str:
    return name if PLAIN_NAME.fullmatch(name) else "`" + name.replace("`", "``") + "`"


def field_sql(field: Any, is_column: bool) -> str:
    comment, is_required = field.metadata.get("comment"), not field.nullable and (is_column or not IS_3)
    return (quoted(field.name) + (" " if is_column else ": ") + type_sql(field.dataType) + " NOT NULL" * is_required
            + ("" if comment is None else " COMMENT '" + comment.replace("'", "\\'") + "'"))


def type_sql(kind: Any) -> str:
    if isinstance(kind, ArrayType):
        return f"ARRAY<{type_sql(kind.elementType)}>"
    if isinstance(kind, MapType):
        return f"MAP<{type_sql(kind.keyType)}, {type_sql(kind.valueType)}>"
    if isinstance(kind, StructType):
        return f"STRUCT<{', '.join(field_sql(field, False) for field in kind)}>"
    return type_sql(kind.sqlType()) if isinstance(kind, UserDefinedType) else kind.simpleString().upper()


def java_type(kind: Any, frame: Any = None) -> Java:
    """A `DataType`, which may be the schema of a frame."""

    def tree_string(level: int | None = None) -> str:
        rows = SparkSession.active().createDataFrame([], kind) if frame is None else frame
        client = rows.sparkSession.client
        return client._analyze(method="tree_string", plan=rows._plan.to_proto(client), level=level).tree_string

    of_structs = {"treeString": tree_string, "toDDL": lambda: ",".join(field_sql(field, True) for field in kind), "fieldNames": lambda: kind.names}
    return Java(type(kind).__name__, json=lambda: json.dumps(kind.jsonValue(), separators=(",", ":"), ensure_ascii=False),
                simpleString=lambda: simple_string(kind), catalogString=kind.simpleString, sql=lambda: type_sql(kind), typeName=kind.typeName,
                **(of_structs if isinstance(kind, StructType) else {}))


def parse_type(text: str) -> Java:
    return java_type(_parse_datatype_json_string(text))


def jdf(frame: Any) -> Java:
    """`df._jdf`"""
    session = frame.sparkSession
    return Java("_jdf", _frame=frame, schema=lambda: java_type(session.client.schema(frame._plan.to_proto(session.client)), frame),
                showString=frame._show_string, sparkSession=lambda: jsession(session), sqlContext=lambda: jsession(session),
                **{name: getattr(frame, name) for name in FRAME})


def analyzed(frame: Any) -> Java:
    if is_own(frame.sparkSession):
        analyze(frame)
    return jdf(frame)


def qualified(*names: Any) -> str:
    """The name for a call with a whole name, or with a database that may be None and a name in it."""
    return names[0] if len(names) == 1 else ".".join(quoted(name) for name in names if name is not None)


def jsession(session: Any) -> Java:
    """`spark._jsparkSession`"""
    catalog = session.catalog
    parts = Java("_jsparkSession.catalog()", **{name: getattr(catalog, name) for name in CATALOG},
                 tableExists=lambda *names: catalog.tableExists(qualified(*names)),
                 functionExists=lambda *names: catalog.functionExists(qualified(*names)))
    conf = Java("_jsparkSession.conf()", get=session.conf.get, set=session.conf.set, unset=session.conf.unset)
    return Java("_jsparkSession", catalog=lambda: parts, conf=lambda: conf, version=lambda: session.version, parseDataType=parse_type,
                sql=lambda text: analyzed(session.sql(text)), table=lambda name: analyzed(session.table(name)),
                cleanupPythonWorkerLogs=lambda: None)
