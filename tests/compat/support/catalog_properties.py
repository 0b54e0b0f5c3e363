"""The table of Iceberg's catalog properties, read from its source."""
import pathlib
from typing import NamedTuple

CATALOGS = pathlib.Path(__file__).resolve().parents[3] / "crates/spark/connectors/iceberg-metadata/src/catalogs"


class Property(NamedTuple):
    key: str
    support: str
    scopes: str
    note: str

    @property
    def kind(self) -> str:
        return "rejected" if self.support.startswith("only ") else self.support


PROPERTIES = [Property(*line.split("\t")) for line in (CATALOGS / "property_table.tsv").read_text().splitlines()[1:]]
