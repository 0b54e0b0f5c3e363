"""An `andiron run` whose script is this process."""
from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Iterable
from typing import IO, TYPE_CHECKING, Any

import andiron_run

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


def find_binary() -> str:
    """The one that the variable ANDIRON names, that of this Python's environment, or the first on the path."""
    found = os.environ.get("ANDIRON") or shutil.which("andiron", path=sysconfig.get_path("scripts")) or shutil.which("andiron")
    if found is None:
        raise FileNotFoundError("the program andiron is not on the path; name it in the environment variable ANDIRON")
    return found


def local_session() -> SparkSession:
    """The session of the server that SPARK_REMOTE names."""
    andiron_run.install()
    from pyspark.sql import SparkSession

    is_new = SparkSession.getActiveSession() is None
    session = SparkSession.builder.getOrCreate()
    if is_new:
        # The program's own builder may still give the master and the name.
        session._origin.maker = "start"
    return session


def print_lines(lines: IO[str]) -> None:
    """A notebook shows what is written to `sys.stdout`, and not the output of other processes."""
    with lines:
        for line in lines:
            print(line, end="", flush=True)


class Server:
    """Runs until `stop()` or the end of this process, however that comes.

    Kafka is on localhost:9092: the broker that answers there, or one with its data in ./andiron-data. With `fresh` it is a new one on
    free ports, whose topics, schemas and tables are deleted at the end. Spark reaches that broker under the `aliases`, such as
    "kafka:29092", too. A local catalog takes the place of each Iceberg catalog in `local_catalogs`, given as "NAME" or "NAME=FOLDER".
    """

    def __init__(self, *, fresh: bool = False, aliases: Iterable[str] = (), local_catalogs: Iterable[str] = ()) -> None:
        options = [f"--alias={alias}" for alias in aliases] + (["--fresh"] if fresh else [])
        options += [f"--local-catalog={catalog}" for catalog in local_catalogs]
        # In a session of its own, so that an interrupt of a cell does not reach it.
        self._process = subprocess.Popen([find_binary(), "run", "--attached", *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                         encoding="utf-8", env={**os.environ, "PYSPARK_PYTHON": sys.executable}, start_new_session=True)
        self._session: Any = None
        self._replaced: dict[str, str | None] = {}
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            self._process.communicate()
            raise RuntimeError(f"andiron did not start (exit code {self._process.returncode}); its standard error says why")
        threading.Thread(target=print_lines, args=[self._process.stdout], name="andiron-output", daemon=True).start()

        self._variables: dict[str, str] = json.loads(line)
        self.bootstrap_servers = self._variables["ANDIRON_BOOTSTRAP_SERVERS"]
        self.schema_registry_url = self._variables["ANDIRON_SCHEMA_REGISTRY_URL"]
        self.spark_remote = self._variables["SPARK_REMOTE"]
        atexit.register(self._stop_at_exit)

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def spark(self) -> SparkSession:
        """Makes this server the local Spark of the process, and returns its session. The first call is the launch."""
        self._replaced = self._replaced or {name: os.environ.get(name) for name in self._variables}
        os.environ.update(self._variables)
        andiron_run.install()
        # Its import adapts it, which must come before that of our modules.
        import pyspark  # noqa: F401
        from andiron_run.instantiated import follow_server

        follow_server()
        self._session = local_session()
        # The launch gets another port if a client has used the first.
        self._variables = {name: os.environ[name] for name in self._variables}
        self.spark_remote = self._variables["SPARK_REMOTE"]
        return self._session

    def stop(self) -> None:
        """Stops the queries and the broker, and waits for their end."""
        atexit.unregister(self._stop_at_exit)
        try:
            if self._session is not None and self.is_running:
                self._stop_sessions()
        finally:
            self._process.terminate()
            self._process.wait()
            assert self._process.stdin is not None
            self._process.stdin.close()
            for name, value in self._replaced.items():
                os.environ.pop(name, None)
                os.environ.update({} if value is None else {name: value})
            if self._session is not None:
                from andiron_run.instantiated import leave_server

                leave_server(self.spark_remote)
            self._session, self._replaced = None, {}

    def _stop_at_exit(self) -> None:
        """Python 3.12.0 to 3.12.2 start no thread at exit, so a session's stop would wait forever. The server ends its queries anyway."""
        if (3, 12) <= sys.version_info < (3, 12, 3):
            self._session = None
        self.stop()

    def _stop_sessions(self) -> None:
        """The program may have stopped the first session and made another."""
        from andiron_run.session import remote_of

        self._session.stop()
        later = self._session.getActiveSession()
        if later is not None and remote_of(later) == self.spark_remote:
            later.stop()

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
