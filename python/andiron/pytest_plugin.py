"""Fixtures of pytest. Each process of a test run has a server of its own, on free ports and a new folder, once a test asks for it."""
from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Callable

import pytest

from andiron.server import Server

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

session_fixture: Callable[[Callable[..., Any]], Callable[..., Any]] = pytest.fixture(scope="session")


def pytest_addoption(parser: Any) -> None:
    parser.addini("andiron_aliases", "addresses, such as kafka:29092, under which Spark reaches the broker of the tests", type="args")
    parser.addini("andiron_local_catalogs", "Iceberg catalogs, such as those of Hive, that local ones replace", type="args")


@session_fixture
def andiron_server(pytestconfig: Any) -> Iterator[Server]:
    """The `andiron.Server` behind the other fixtures."""
    aliases, catalogs = pytestconfig.getini("andiron_aliases"), pytestconfig.getini("andiron_local_catalogs")
    with Server(fresh=True, aliases=aliases, local_catalogs=catalogs) as server:
        yield server


@session_fixture
def bootstrap_servers(andiron_server: Server) -> str:
    """Where Kafka's clients connect, as HOST:PORT."""
    return andiron_server.bootstrap_servers


@session_fixture
def schema_registry_url(andiron_server: Server) -> str:
    """The URL of the schema registry."""
    return andiron_server.schema_registry_url


@session_fixture
def spark(andiron_server: Server) -> SparkSession:
    """A local Spark session. In its options, localhost:9092 is the broker of the tests."""
    return andiron_server.spark()
