"""SQL databases on loopback: PostgreSQL and MySQL from conda-forge, MariaDB from the packages of Debian or Ubuntu.

Each has the database `shop` and a user with a password, in a temporary folder. None needs root.
"""

from __future__ import annotations

import contextlib
import getpass
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import Any

from peers import CACHE, jars
from server import free_port
from stores import conda_package, debian_packages

POSTGRESQL_VERSION, MYSQL_VERSION = "18.6", "9.6.0"
USER, PASSWORD = "andiron", "hunter2-of-the-tests"
IS_ROOT = os.geteuid() == 0
UNPRIVILEGED_ID = 65534


def driver_jars() -> list[pathlib.Path]:
    """The JDBC drivers, for Apache Spark."""
    return [jar for jar in (jars("jdbc") / "jars").iterdir() if jar.name.startswith(("postgresql", "mysql"))]


class SqlServer:
    name: str
    scheme: str
    stop_signal = signal.SIGKILL

    def __init__(self, folder: pathlib.Path, settings: dict[str, Any]) -> None:
        self.folder, self.settings, self.port = folder, settings, free_port()
        self.url = f"jdbc:{self.scheme}://127.0.0.1:{self.port}/shop"
        self.options = {"url": self.url, "user": USER, "password": PASSWORD}
        self.process_options: dict[str, Any] = {"cwd": folder, "env": {"PATH": os.environ["PATH"], "TZ": "UTC"}}
        self.server: list[Any] = []
        self.client: list[Any] = []

    def initialize(self) -> None:
        """Fetches the programs, creates the data directory, and sets the commands `server` and `client`."""
        raise NotImplementedError

    def run(self, command: list[Any], stdin: str = "") -> str:
        done = subprocess.run(command, input=stdin.encode(), capture_output=True, **self.process_options)
        if done.returncode:
            raise RuntimeError(f"{command[0]}: {(done.stdout + done.stderr).decode()[-2000:]}")
        return done.stdout.decode()

    def sql(self, statements: str) -> list[str]:
        """The lines that the database's own client prints, with tabs between the values."""
        return self.run(self.client, statements).split("\n")[:-1]

    def start(self) -> None:
        log = self.folder / "server.log"
        command = [*self.server, f"--port={self.port}", *(f"--{key}={value}" for key, value in self.settings.items())]
        with open(log, "a") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output, **self.process_options)

        deadline = time.monotonic() + 180
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(RuntimeError):
                self.sql("SELECT 1")
                return
            time.sleep(0.1)
        self.stop()
        raise RuntimeError(f"{self.name} did not start: {log.read_text()[-2000:]}")

    def stop(self) -> None:
        """Ends the server as a crash would."""
        self.process.send_signal(self.stop_signal)
        self.process.wait(60)


class PostgreSql(SqlServer):
    name = scheme = "postgresql"
    # SIGKILL would leave the processes of the connections behind.
    stop_signal = signal.SIGQUIT

    def initialize(self) -> None:
        # PostgreSQL refuses to run as root, and no other user can read root's cache.
        programs = conda_package("postgresql", POSTGRESQL_VERSION, pathlib.Path("/var/cache/andiron") if IS_ROOT else CACHE) / "bin"
        (self.folder / "password").write_text(PASSWORD)
        # The argument `user` of subprocess would run the fork handlers of gRPC, which may crash.
        as_owner = ["setpriv", f"--reuid={UNPRIVILEGED_ID}", f"--regid={UNPRIVILEGED_ID}", "--clear-groups"] if IS_ROOT else []
        if IS_ROOT:
            for path in [self.folder, self.folder / "password"]:
                os.chown(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID)

        self.run([*as_owner, programs / "initdb", "-D", "data", "-U", USER, "--pwfile=password", "--auth-host=scram-sha-256",
                  "--auth-local=trust", "--encoding=UTF8", "--locale=C", "--no-sync", "--set=scram_iterations=1"])
        self.run([*as_owner, programs / "postgres", "--single", "-F", "-D", "data", "postgres"], "CREATE DATABASE shop")
        self.server = [*as_owner, programs / "postgres", "-D", "data", "-h", "127.0.0.1", "-k", self.folder]
        self.client = [programs / "psql", "-XqAt", "-F\t", "-Pnull=NULL", "-vON_ERROR_STOP=1", "-h", self.folder, f"-p{self.port}", "shop", USER]


class MySql(SqlServer):
    name = scheme = "mysql"

    def initialize(self) -> None:
        self.set_commands(conda_package("mysql-server", MYSQL_VERSION) / "bin/mysqld", conda_package("mysql-client", MYSQL_VERSION) / "bin/mysql")
        self.server += ["--mysqlx=OFF", "--skip-log-bin"]
        self.run([*self.server, "--initialize-insecure"])

    def set_commands(self, server: pathlib.Path, client: pathlib.Path) -> None:
        (self.folder / "init.sql").write_text(
            "CREATE DATABASE IF NOT EXISTS shop CHARACTER SET utf8mb4;\n"
            f"CREATE USER IF NOT EXISTS {USER}@'127.0.0.1' IDENTIFIED BY '{PASSWORD}';\n"
            f"GRANT ALL ON shop.* TO {USER}@'127.0.0.1';\n")
        socket = f"--socket={self.folder}/socket"
        self.server = [server, "--no-defaults", f"--basedir={server.parents[1]}", f"--datadir={self.folder}/data", f"--user={getpass.getuser()}",
                       socket, "--bind-address=127.0.0.1", "--skip-name-resolve"]
        self.settings = {"init-file": self.folder / "init.sql", **self.settings}
        self.client = [client, "--no-defaults", socket, "-uroot", "-BN", "--binary-as-hex", "--default-character-set=utf8mb4", "shop"]


class MariaDb(MySql):
    name = "mariadb"

    def initialize(self) -> None:
        root = debian_packages("mariadb", "mariadb-server-core", "mariadb-client-core")
        self.process_options["env"]["LD_LIBRARY_PATH"] = ":".join(map(str, root.glob("**/lib/*-linux-gnu")))
        self.set_commands(root / "usr/sbin/mariadbd", root / "usr/bin/mariadb")
        self.run([root / "usr/bin/mariadb-install-db", "--no-defaults", f"--basedir={root}/usr", f"--datadir={self.folder}/data",
                  "--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve", "--force"])


SERVERS = {server.name: server for server in (PostgreSql, MariaDb, MySql)}


@contextlib.contextmanager
def running(name: str, **settings: Any) -> Iterator[SqlServer]:
    # The path of a Unix socket must be short, and PostgreSQL's user must be able to reach it.
    with contextlib.ExitStack() as cleanup:
        folder = pathlib.Path(tempfile.mkdtemp(prefix=f"{name}-", dir="/tmp"))
        cleanup.callback(shutil.rmtree, folder)
        server = SERVERS[name](folder, settings)
        server.initialize()
        server.start()
        cleanup.callback(server.stop)
        yield server
