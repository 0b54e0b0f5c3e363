"""The fenced blocks of the README and of the manual's start, queries and connectors run, and print what the page says.

The blocks of a page run in order, in an empty folder and with a new server.

    python    runs in one program under `andiron run`; a block that begins with `# NAME.py` is written to that file instead
    sql       statements that end with `;`, in the same session
    console   lines that begin with `$ ` are shell commands, and the others their output
    text      directly after Python or SQL, its output; elsewhere it is not run, nor are json, properties, yaml and toml

In an output `...` matches anything, and padding does not count. An HTML comment before a block changes it:

    needs NAME        a peer of `PEERS` at its usual port, a package of `ENVIRONMENTS`, or `spark4`
    background        the first command keeps running
    fails             a command whose output is shown may have an exit code other than 0
    file NAME         the block is written to that file
    covered by WHAT   the block cannot run in a test; WHAT is the test or command that runs it
"""
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys

import nosql_servers
import pyspark
import pytest
import sql_servers
import stores
from azurite import Azurite
from fetch import python_environment
from markdown_pages import ROOT, blocks
from server import free_ports

pytestmark = pytest.mark.spark

HERE = pathlib.Path(__file__).parent
PARTS = ["start", "queries", "connectors"]
PAGES = ["README.md", "docs/kafka/share-groups.md",
         *(str(page.relative_to(ROOT)) for part in PARTS for page in sorted(ROOT.glob(f"docs/{part}/*.md")))]
WITHOUT_FULL = ["README.md", "docs/start/guide.md"]
NO_TELEMETRY = {"DO_NOT_TRACK": "1", "SQLMESH__DISABLE_ANONYMIZED_ANALYTICS": "true"}
HAS_SPARK_4 = pyspark.__version__ >= "4"


@contextlib.contextmanager
def sql_server(name, user):
    with sql_servers.running(name) as server:
        server.sql(f"ALTER USER {user} 'secret'")
        yield server


@contextlib.contextmanager
def store(server):
    server.folder.mkdir()
    try:
        yield server.start()
    finally:
        server.stop()


class Minio(stores.Minio):
    ACCESS_KEY = SECRET_KEY = "minioadmin"


class Cassandra(nosql_servers.Cassandra):
    """Has a table, since Spark cannot create one."""

    authenticator = "AllowAllAuthenticator"

    def start(self):
        super().start()
        self.cql("CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        self.cql("CREATE TABLE shop.orders (id int PRIMARY KEY, amount int)")


# Packages that bring their own PySpark. The commands of a block that needs one find its environment first on the path.
ENVIRONMENTS = {"dbt-spark": "sql-models", "sqlmesh": "sql-models", "ibis-framework": "dataframe-libraries"}
# The usual port, and what starts the peer in a folder.
PEERS = {
    "postgres": (5432, lambda _: sql_server("postgresql", "andiron PASSWORD")),
    "mysql": (3306, lambda _: sql_server("mysql", "andiron@'127.0.0.1' IDENTIFIED BY")),
    "mongodb": (27017, nosql_servers.MongoDb),
    "cassandra": (9042, Cassandra),
    "opensearch": (9200, nosql_servers.OpenSearch),
    "s3": (9000, lambda folder: store(Minio(folder))),
    "azure": (10000, lambda folder: store(Azurite(folder))),
}


def needs(page):
    return {name for block in blocks(ROOT / page) for name in block.needs}


def cases():
    """PySpark 4 runs only the pages with a block that PySpark 3.5 leaves out."""
    pages = [page for page in PAGES if blocks(ROOT / page) and (not HAS_SPARK_4 or "spark4" in needs(page))]
    return [pytest.param(page, id=page.removeprefix("docs/").removesuffix(".md"), marks=[] if page in WITHOUT_FULL else pytest.mark.wide)
            for page in pages]


def ports_of_serve():
    """For an `andiron serve` of the page, with up to three brokers."""
    counts = {9092: 6, 9404: 3, 8081: 3, 15002: 3}
    return {str(usual): str(own) for first, count in counts.items() for usual, own in enumerate(free_ports(count), first)}


def installed_package(folder):
    """A folder for PYTHONPATH with what the wheel installs: the packages, and the entry point of the plugin of pytest."""
    (information := folder / "andiron-0.dist-info").mkdir(parents=True)
    (information / "METADATA").write_text("Name: andiron\nVersion: 0\n")
    (information / "entry_points.txt").write_text("[pytest11]\nandiron = andiron.pytest_plugin\n")
    for package in "andiron", "andiron_run":
        (folder / package).symlink_to(ROOT / "python" / package)
    return str(folder)


@pytest.mark.usefixtures("no_cloud")
@pytest.mark.parametrize("page", cases())
def test_the_blocks_run(page, binary, tmp_path):
    (folder := tmp_path / "work").mkdir()
    path = os.pathsep.join([str(HERE / "bin"), os.path.dirname(sys.executable), os.environ["PATH"]])
    environment = {"PYSPARK_PYTHON": sys.executable, **os.environ, "PATH": path, "HOME": str(tmp_path), "TZ": "UTC", **NO_TELEMETRY,
                   "ANDIRON": str(HERE / "bin/andiron"), "PAGE_BINARY": os.path.abspath(binary), "PYTHONPATH": installed_package(tmp_path / "site")}

    with contextlib.ExitStack() as running, open(tmp_path / "stdout", "a") as stdout, open(tmp_path / "stderr", "a") as stderr:
        ports = {}
        for name in sorted(needs(page) - {"spark4", *ENVIRONMENTS}):
            usual, start = PEERS[name]
            assert name in ("s3", "azure") or str(usual) in (ROOT / page).read_text(), f"{page} must name the port {usual}"
            peer = running.enter_context(start(tmp_path / name))
            ports[str(usual)] = str(peer.port)
            if name == "s3":
                environment.update(peer.variables())
            if name == "azure":
                environment.update(AZURE_STORAGE_ENDPOINT=peer.endpoint, AZURE_STORAGE_ACCOUNT_KEY=peer.KEY)

        request = {"page": page, "ports": ports, "free_ports": ports_of_serve(), "scratch": str(tmp_path), "has_spark_4": HAS_SPARK_4}
        programs = {name: str(python_environment(ENVIRONMENTS[name]).parent) for name in needs(page) & {*ENVIRONMENTS}}
        (tmp_path / "request.json").write_text(json.dumps({**request, "environment": environment, "programs": programs}))
        command = [binary, "run", "--fresh", HERE / "run_page.py", tmp_path / "request.json"]
        process = subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)
        running.enter_context(process)
        running.callback(process.terminate)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(900)

    if process.returncode:
        last_block = re.split(rf"^--- (?={re.escape(page)}:)", (tmp_path / "stderr").read_text(), flags=re.MULTILINE)[-1]
        pytest.fail(last_block, pytrace=False)
