"""What the judges share: the binary under test, a server of one's own, topics and records."""
import collections
import contextlib
import fcntl
import os
import pathlib
import sys
import tempfile

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "examples"), str(ROOT / "tests/peers")]

import fetch  # noqa: E402
import java_17  # noqa: E402
import pairs  # noqa: E402
from nodes import Cluster  # noqa: E402
from peers import CACHE, Missing, jars  # noqa: E402
from server import Andiron, free_port  # noqa: E402
from stores import Minio  # noqa: E402
from tokens import TokenIssuer  # noqa: E402
from tools_table import DIFFERENT  # noqa: E402
from workers import WorkerCluster  # noqa: E402

# PySpark 4 takes a main module without a file, as a worker of pytest has, for a run of its own doctests.
main = sys.modules["__main__"]
main.__file__ = getattr(main, "__file__", __file__)


def pytest_configure(config):
    config.addinivalue_line("markers", "kafka: judged by a Kafka client or tool")
    config.addinivalue_line("markers", "spark: judged by PySpark")
    config.addinivalue_line("markers", "wide: beside Apache Kafka at length; run by `cargo xtask compat --full`")


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    fetch.is_collecting = True
    try:
        return (yield)
    finally:
        fetch.is_collecting = False


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item):
    """A judge whose language is not on this machine is named and not run; a failure where CI=true."""
    try:
        return (yield)
    except Missing as why:
        if os.environ.get("CI") == "true":
            raise
        pytest.skip(str(why))


pytest_runtest_call = pytest_runtest_setup


@pytest.fixture(autouse=True)
def sessions_without_finalizer():
    """PySpark 3.5 closes a session again when it is collected. On a thread of its release pool, that waits for the same thread for ever."""
    yield
    module = sys.modules.get("pyspark.sql.connect.session")
    if module and "__del__" in vars(module.SparkSession):
        del module.SparkSession.__del__


@pytest.fixture(autouse=True)
def java_of_spark(request):
    """The programs of the long cases may start Apache Spark."""
    if request.node.get_closest_marker("wide") and request.node.get_closest_marker("spark"):
        java_17.use_for_spark()


@pytest.fixture(autouse=True)
def compared(record_property):
    """What a case compared is told to whoever started the case."""
    before = pairs.COMPARED.copy()
    yield
    record_property("compared", [[*key, number] for key, number in (pairs.COMPARED - before).items()])


def skipped_lines(reports):
    """For each reason, the number of skipped tests and their files. A file that is skipped whole counts as one."""
    files = collections.defaultdict(list)
    for report in reports:
        files[report.longrepr[2].removeprefix("Skipped: ")].append(pathlib.Path(report.fspath).stem)
    return [f"{len(names):4} {reason} ({', '.join(sorted(set(names)))})\n" for reason, names in sorted(files.items())]


def pytest_terminal_summary(terminalreporter):
    """How many invocations of each tool were compared with Apache Kafka's own, one a broker. What was skipped goes to $ANDIRON_SKIPPED."""
    if "ANDIRON_SKIPPED" in os.environ and not hasattr(terminalreporter.config, "workerinput"):
        pathlib.Path(os.environ["ANDIRON_SKIPPED"]).write_text("".join(skipped_lines(terminalreporter.stats.get("skipped", []))))
    reports = [report for reports in terminalreporter.stats.values() for report in reports]
    total = collections.Counter()
    for report in reports:
        if getattr(report, "when", None) == "teardown":
            for tool, kind, number in dict(report.user_properties).get("compared", []):
                total[tool, kind] += number
    tools = sorted({tool for tool, _ in total})
    for tool in tools:
        terminalreporter.write_line(f"{tool}: {total[tool, 'successes']} successes, {total[tool, 'failures']} failures")
    if tools:
        terminalreporter.write_line(f"{len(tools)} tools: {total.total()} invocations compared")
        for tool, what, why in DIFFERENT:
            terminalreporter.write_line(f"not compared: {tool} {what}: {why}")


@pytest.fixture(scope="session")
def binary():
    """The binary that is judged."""
    return os.environ["ANDIRON"]


@pytest.fixture
def kafka_port():
    """Only one case at a time uses localhost:9092, which each `andiron run` shares with all others on the machine."""
    with open(pathlib.Path(tempfile.gettempdir(), "andiron-tests-9092.lock"), "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


@pytest.fixture(scope="module")
def java():
    """What is judged needs Java and Maven."""
    jars("kafka")


@pytest.fixture(scope="module", params=["andiron", pytest.param("apache", marks=pytest.mark.wide)])
def apache(request):
    """Whether the broker under test is Apache Kafka, which shows that the test expects what Kafka does."""
    return request.param == "apache"


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    """One OAuth server for the cases of a file."""
    with TokenIssuer(tmp_path_factory.mktemp("issuer")) as server:
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    """One S3 server for the cases of a file."""
    server = Minio(tmp_path_factory.mktemp("minio"))
    try:
        yield server.start()
    finally:
        server.stop()


@pytest.fixture(scope="module")
def no_cloud():
    """Replaces the user's cloud credentials by invalid ones and a closed port, so that no request leaves the machine."""
    closed = f"http://127.0.0.1:{free_port()}"
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_", "GOOGLE_"))]:
            patch.delenv(name)
        for name in ["AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT", "AZURE_STORAGE_ENDPOINT"]:
            patch.setenv(name, closed)
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]:
            patch.setenv(name, "invalid0")
        for name in ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"]:
            patch.setenv(name, os.devnull)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        yield


@pytest.fixture
def start(binary, tmp_path):
    """start(**options) -> a running Andiron on a folder of its own, stopped when the case ends."""
    running = []

    def begin(folder=None, **options):
        andiron = Andiron(binary, folder or tmp_path / "andiron", **options).start()
        running.append(andiron)
        return andiron

    yield begin
    for andiron in running:
        andiron.stop()


@pytest.fixture
def new_cluster(binary, tmp_path):
    """new_cluster(**options) -> a Cluster whose nodes are not started yet. They are killed when the case ends, and must not have panicked."""
    clusters = []

    def create(kind=Cluster, **options):
        clusters.append(kind(binary, tmp_path / f"cluster-{len(clusters)}", **options))
        return clusters[-1]

    yield create
    for cluster in clusters:
        cluster.kill()
    for node in (node for cluster in clusters for node in cluster.nodes.values()):
        print(f"--- node {node.id}\n{node.output()[-3000:]}")
        assert "panicked" not in node.output()


@pytest.fixture
def start_workers(binary, tmp_path):
    """start_workers(**options) -> a running WorkerCluster that shares `tmp_path`, killed when the case ends."""
    with contextlib.ExitStack() as clusters:
        yield lambda **options: clusters.enter_context(WorkerCluster(binary, tmp_path, **options)).start()


@pytest.fixture(scope="module")
def three_workers(binary, tmp_path_factory):
    """One WorkerCluster for the cases of a file. It shares all their temporary folders."""
    settings = {"andiron.query.shared.paths": f"{tmp_path_factory.getbasetemp()},{CACHE}"}
    with WorkerCluster(binary, tmp_path_factory.mktemp("workers"), settings=settings) as cluster:
        yield cluster.start()


@pytest.fixture(scope="module")
def andiron(binary, tmp_path_factory):
    """One server for the cases of a file."""
    folder = tmp_path_factory.mktemp("andiron")
    server = Andiron(binary, folder, cwd=folder).start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def spark(andiron):
    """A session of PySpark on the server of a file."""
    from pyspark.sql import SparkSession

    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set("spark.sql.session.timeZone", "UTC")
    yield session
    session.stop()
