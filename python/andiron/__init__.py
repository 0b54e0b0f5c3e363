"""Kafka, a schema registry and a local Spark for a notebook, a script or tests: `spark = andiron.start()`."""
from __future__ import annotations

import os
from collections.abc import Iterable
from typing import TYPE_CHECKING

from andiron.server import Server, local_session

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

__all__ = ["Server", "start"]

_server: Server | None = None


def start(*, fresh: bool = False, aliases: Iterable[str] = (), local_catalogs: Iterable[str] = ()) -> SparkSession:
    """Gives this process what `andiron run` gives a script, and returns the Spark session. The arguments are those of `Server`.

    A second call, or one under `andiron run`, uses the server that is there.
    """
    global _server
    if _server is None and "ANDIRON_RUN_CONF" in os.environ:
        return local_session()
    if _server is None or not _server.is_running:
        _server = Server(fresh=fresh, aliases=aliases, local_catalogs=local_catalogs)
    return _server.spark()
