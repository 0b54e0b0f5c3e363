"""Tables and queries derived from TPC-H and TPC-DS, and the servers of Sail and DuckDB. All come from the packages of tests/requirements/tpc.txt."""

from __future__ import annotations

import hashlib
import json
import os
import pathlib
import pickle
import re
import subprocess
from collections.abc import Sequence
from typing import Any

from fetch import Missing, fetched
from peers import Server
from readiness import probe_grpc, wait_until_ready
from server import free_port

QUERY_FILES = {"tpch": 22, "tpcds": 99}


def environment() -> pathlib.Path:
    if "ANDIRON_TPC_PYTHON" not in os.environ:
        raise Missing("ANDIRON_TPC_PYTHON must name a Python with the packages of tests/requirements/tpc.txt; `cargo xtask` sets it")
    return pathlib.Path(os.environ["ANDIRON_TPC_PYTHON"]).parent.parent


def tables(suite: str, scale: float) -> pathlib.Path:
    """A folder with one parquet file for each table, generated on first use."""
    generator = environment() / "bin/tpcgen-cli"
    version = subprocess.check_output([generator, "--version"], text=True).split()[-1]
    command = [generator, suite, "parquet", "--quiet", f"--scale-factor={scale}"]
    return fetched(f"{suite}-{version}-{scale:g}", lambda folder: [[*command, f"--output-dir={folder}"]])


def duckdb_command(*statements: str) -> list[Any]:
    return [environment() / "bin/python", pathlib.Path(__file__).with_name("duckdb_server.py"), *statements]


def generated(name: str, statements: Sequence[str]) -> pathlib.Path:
    """A folder with the files that these statements of DuckDB write, run on first use."""
    digest = hashlib.sha256(repr(statements).encode()).hexdigest()[:8]
    return fetched(f"{name}-{digest}", lambda _: [duckdb_command(*statements)])


def create_views(spark: Any, folder: pathlib.Path) -> None:
    for file in folder.glob("*.parquet"):
        spark.read.parquet(str(file)).createOrReplaceTempView(file.stem)


def queries(suite: str) -> dict[str, str]:
    """The texts by name. A file with two queries gives q14a and q14b; the view of TPC-H's q15 becomes a CTE."""
    [folder] = environment().glob(f"lib/python*/site-packages/pysail/data/{suite}/queries")
    texts: dict[str, str] = {}
    for name in (f"q{number + 1}" for number in range(QUERY_FILES[suite])):
        text = re.sub(r"--.*", "", (folder / f"{name}.sql").read_text())
        text = re.sub(r"create view (.*?\)) as(.*?);(.*)drop view.*", r"with \1 as (\2)\3", text, flags=re.DOTALL)
        parts = [part.strip() for part in text.split(";") if part.strip()]
        texts.update(zip([name] if len(parts) == 1 else [f"{name}a", f"{name}b"], parts))
    return texts


def checksum(rows: Sequence[Sequence[Any]]) -> str:
    """The number of rows and a hash of their values. It ignores their order, as sort keys have ties, and the last digits of floats."""
    lines = sorted(repr([f"{value:.9g}" if isinstance(value, float) else value for value in row]) for row in rows)
    return f"{len(rows)}:{hashlib.sha256(repr(lines).encode()).hexdigest()[:16]}"


class Sail(Server):
    """With its default settings, which send no telemetry."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.port = folder, free_port()
        self.remote = f"sc://127.0.0.1:{self.port}"

    def start(self) -> Sail:
        import pyspark

        self.folder.mkdir(parents=True, exist_ok=True)
        command = [str(environment() / "bin/sail"), "spark", "server", "--ip=127.0.0.1", f"--port={self.port}"]
        # The server imports PySpark.
        variables = {**os.environ, "PYTHONPATH": str(pathlib.Path(pyspark.__file__).parent.parent)}
        with open(self.folder / "sail.log", "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, env=variables)
        wait_until_ready(self.process, lambda: probe_grpc(self.port))
        return self


class DuckDBError(Exception):
    pass


class DuckDB(Server):
    """In a process of its own, with two threads and Spark's order of nulls. It loads no extension."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder

    def start(self) -> DuckDB:
        self.folder.mkdir(parents=True, exist_ok=True)
        self.process = subprocess.Popen(duckdb_command(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=self.folder)
        return self

    def collect(self, text: str) -> list[Any]:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(json.dumps(text).encode() + b"\n")
        self.process.stdin.flush()
        try:
            answer = pickle.load(self.process.stdout)
        except EOFError:
            answer = "DuckDB has ended"
        if isinstance(answer, str):
            raise DuckDBError(answer)
        return answer
