"""SQL databases on loopback: PostgreSQL and MySQL from conda-forge, MariaDB and PgBouncer from the packages of Debian or Ubuntu.

Each has the database `shop` and a user with a password, in a temporary folder. None needs root.
"""

from __future__ import annotations

import contextlib
import getpass
import itertools
import os
import pathlib
import shutil
import signal
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from typing import Any

from fetch import conda_package, debian_packages
from peers import CACHE, jars
from readiness import NotReady, probe_mysql, probe_postgresql, wait_until_ready
from server import free_port

POSTGRESQL_VERSION, MYSQL_VERSION = "18.6", "9.6.0"
USER, PASSWORD = "andiron", "hunter2-of-the-tests"
IS_ROOT = os.geteuid() == 0
UNPRIVILEGED_ID = 65534
# PostgreSQL refuses to run as root. The argument `user` of subprocess would run the fork handlers of gRPC, which may crash.
SET_USER = f"import os, sys; os.setgroups([]); os.setgid({UNPRIVILEGED_ID}); os.setuid({UNPRIVILEGED_ID}); os.execv(sys.argv[1], sys.argv[1:])"
AS_OWNER = [sys.executable, "-I", "-S", "-c", SET_USER] if IS_ROOT else []


def driver_jars() -> list[pathlib.Path]:
    """The JDBC drivers, for Apache Spark."""
    return [jar for jar in (jars("jdbc") / "jars").iterdir() if jar.name.startswith(("postgresql", "mysql"))]


def libraries(root: pathlib.Path) -> str:
    return ":".join(map(str, root.glob("**/lib/*-linux-gnu")))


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

        try:
            wait_until_ready(self.process, self.probe)
        except RuntimeError as error:
            self.stop()
            raise RuntimeError(f"{self.name} did not start: {log.read_text()[-2000:]}") from error

    def probe(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        """Ends the server as a crash would."""
        self.process.send_signal(self.stop_signal)
        self.process.wait(60)


def postgresql_programs() -> pathlib.Path:
    # No other user can read root's cache.
    return conda_package("postgresql", POSTGRESQL_VERSION, pathlib.Path("/var/cache/andiron") if IS_ROOT else CACHE) / "bin"


class PostgreSql(SqlServer):
    name = scheme = "postgresql"
    # SIGKILL would leave the processes of the connections behind.
    stop_signal = signal.SIGQUIT

    def initialize(self) -> None:
        programs = postgresql_programs()
        (self.folder / "password").write_text(PASSWORD)
        if IS_ROOT:
            for path in [self.folder, self.folder / "password"]:
                os.chown(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID)

        self.run([*AS_OWNER, programs / "initdb", "-D", "data", "-U", USER, "--pwfile=password", "--auth-host=scram-sha-256",
                  "--auth-local=trust", "--encoding=UTF8", "--locale=C", "--no-sync", "--set=scram_iterations=1"])
        self.run([*AS_OWNER, programs / "postgres", "--single", "-F", "-D", "data", "postgres"], "CREATE DATABASE shop")
        self.server = [*AS_OWNER, programs / "postgres", "-D", "data", "-h", "127.0.0.1", "-k", self.folder]
        self.client = [programs / "psql", "-XqAt", "-F\t", "-Pnull=NULL", "-vON_ERROR_STOP=1", "-h", self.folder, f"-p{self.port}", "shop", USER]

    def probe(self) -> None:
        probe_postgresql(self.port, USER, "shop")

    @contextlib.contextmanager
    def pgbouncer(self, **settings: Any) -> Iterator[int]:
        """The port of a PgBouncer in front of this server. It asks for no password."""
        root, port = debian_packages("pgbouncer", "pgbouncer"), free_port()
        settings = {"listen_addr": "127.0.0.1", "listen_port": port, "unix_socket_dir": "", "auth_type": "any", **settings}
        (self.folder / "pgbouncer.ini").write_text(
            f"[databases]\nshop = host={self.folder} port={self.port} user={USER}\n[pgbouncer]\n"
            + "".join(f"{key} = {value}\n" for key, value in settings.items()))
        # It gives up root by itself, after it has loaded its libraries from root's cache.
        command: list[Any] = [root / "usr/sbin/pgbouncer", "--quiet", *(["--user=nobody"] if IS_ROOT else []), "pgbouncer.ini"]
        with subprocess.Popen(command, cwd=self.folder, env={"LD_LIBRARY_PATH": libraries(root)}) as process:
            try:
                wait_until_ready(process, lambda: probe_postgresql(port, USER, "shop"))
                yield port
            finally:
                process.kill()


class MySql(SqlServer):
    name = scheme = "mysql"

    def initialize(self) -> None:
        self.set_commands(conda_package("mysql-server", MYSQL_VERSION) / "bin/mysqld", conda_package("mysql-client", MYSQL_VERSION) / "bin/mysql")
        self.server += ["--mysqlx=OFF", *([] if "log-bin" in self.settings else ["--skip-log-bin"])]
        self.run([*self.server, "--initialize-insecure"])

    def probe(self) -> None:
        """Starts the client only once the server accepts connections."""
        probe_mysql(self.port)
        try:
            self.sql("SELECT 1")
        except RuntimeError as error:
            raise NotReady(error) from error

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
        self.process_options["env"]["LD_LIBRARY_PATH"] = libraries(root)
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


@contextlib.contextmanager
def relay(*ports: int, change: Callable[[bytes], bytes] = bytes) -> Iterator[int]:
    """A port whose connections go to each of `ports` in turn. `change` gets what a client sends, and returns what the server gets."""
    targets = itertools.cycle(ports)

    def copy(source: socket.socket, target: socket.socket, change: Callable[[bytes], bytes]) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                target.sendall(change(data))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", next(targets))) as server:
                for side in [server, self.request]:
                    side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=copy, args=(self.request, server, change), daemon=True).start()
                copy(server, self.request, bytes)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield listener.server_address[1]
        finally:
            listener.shutdown()
