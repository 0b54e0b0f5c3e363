"""The steps of iceberg_histories.py that pyiceberg takes. It has no catalog for the hadoop layout, so this module has one."""

from __future__ import annotations

import pathlib
import uuid
import warnings
from typing import Any

import iceberg_tables
import pyarrow.parquet
from delta_statements import Step
from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.io.pyarrow import PyArrowFileIO, schema_to_pyarrow
from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.table import CommitTableResponse, Table
from pyiceberg.table.metadata import new_table_metadata
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.table.update import update_table_metadata
from pyiceberg.types import StringType
from pyspark.sql.pandas.types import to_arrow_schema


class FolderCatalog(NoopCatalog):
    """Has the table in one folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__("folder")
        self.folder = folder

    def load_table(self, identifier: Any = ("db", "t")) -> Any:
        found = iceberg_tables.pyiceberg_table(self.folder)
        return Table(identifier, found.metadata, found.metadata_location, PyArrowFileIO(), self)

    def commit_table(self, table: Any, requirements: Any, updates: Any) -> Any:
        latest = self.load_table()
        for requirement in requirements:
            requirement.validate(latest.metadata)
        metadata = update_table_metadata(latest.metadata, updates, metadata_location=latest.metadata_location)
        return CommitTableResponse(metadata=metadata, metadata_location=self.publish(metadata))

    def publish(self, metadata: Any) -> str:
        hint = self.folder / "metadata/version-hint.text"
        version = int(hint.read_text()) + 1 if hint.exists() else 1
        text = metadata.model_dump_json()
        hint.parent.mkdir(parents=True, exist_ok=True)
        file = hint.with_name(f"v{version}.metadata.json")
        file.write_text(text)
        hint.write_text(str(version))
        return str(file)

    def create(self, columns: Any, step: Step) -> None:
        schema = self._convert_schema_if_needed(to_arrow_schema(columns))
        self.publish(new_table_metadata(schema, UNPARTITIONED_PARTITION_SPEC, UNSORTED_SORT_ORDER, str(self.folder), dict(step["properties"])))
        for column in step["partitionedBy"]:
            self.load_table().update_spec().add_identity(column).commit()


def write(folder: pathlib.Path, spark: Any, step: Step) -> None:
    """The session only computes the step's types and rows."""
    catalog = FolderCatalog(folder)
    if step["pyiceberg"] == "create":
        catalog.create(spark.sql(f"SELECT CAST(NULL AS {step['type']})").schema[0].dataType, step)
        return

    table = catalog.load_table()
    given = [row.asDict(recursive=True) for row in spark.sql(step["rows"]).collect()] if "rows" in step else []
    rows = pyarrow.Table.from_pylist(given, schema_to_pyarrow(table.schema(), include_field_ids=False))

    def add_files() -> None:
        file = folder / f"imported-{uuid.uuid4()}.parquet"
        pyarrow.parquet.write_table(rows, file, store_decimal_as_integer=True)
        table.add_files([str(file)])

    actions = {
        "append": lambda: table.append(rows),
        "overwrite": lambda: table.overwrite(rows),
        "delete": lambda: table.delete(step["filter"]),
        "add_files": add_files,
        "add_column": lambda: table.update_schema().add_column(step["name"], StringType()).commit(),
        "tag": lambda: table.manage_snapshots().create_tag(table.metadata.current_snapshot_id, step["name"]).commit(),
    }
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        actions[step["pyiceberg"]]()
