"""The Python package `andiron`, its plugin of pytest, and the options of `andiron run` that it is built on."""
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import pytest
from fetch import conda_package
from nodes import wait_for

pytestmark = pytest.mark.spark

ROOT = pathlib.Path(__file__).resolve().parents[3]
SESSION = "from pyspark.sql import SparkSession\nspark = SparkSession.builder.getOrCreate()\n"
SEND_AND_COUNT = '''
def send_and_count(written, read):
    spark.sql("SELECT 'x' value").write.format("kafka").options(**{"kafka.bootstrap.servers": written}, topic="t").save()
    return spark.read.format("kafka").options(**{"kafka.bootstrap.servers": read}, subscribe="t").load().count()
'''


@pytest.fixture
def run(binary, tmp_path):
    """run(*command) -> its output, in an empty folder. Nothing may stay in the folder for temporary files."""
    (tmp_path / "work").mkdir()
    (tmp_path / "tmp").mkdir()
    environment = {**os.environ, "ANDIRON": binary, "PYSPARK_PYTHON": sys.executable, "PYTHONPATH": str(tmp_path / "site"),
                   "TMPDIR": str(tmp_path / "tmp")}
    # The wheel has the packages without sitecustomize.py.
    (tmp_path / "site").mkdir()
    for package in ["andiron", "andiron_run"]:
        (tmp_path / "site" / package).symlink_to(ROOT / "python" / package)

    def runs(*command, status=0, **files):
        for name, text in files.items():
            (tmp_path / f"work/{name}.py").write_text(text)
        done = subprocess.run(command, cwd=tmp_path / "work", env=environment, capture_output=True, text=True, timeout=180)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    yield runs
    wait_for("the removal of temporary folders", lambda: not list((tmp_path / "tmp").glob("andiron-*")))


def test_a_fresh_run_has_its_own_topics_and_tables_each_time(run, binary, tmp_path):
    job = SESSION + SEND_AND_COUNT + '''
import os
spark.range(1).write.saveAsTable("t")
print(send_and_count("localhost:9092", os.environ["ANDIRON_BOOTSTRAP_SERVERS"]), send_and_count("PLAINTEXT://kafka:29092", "kafka:29092"), __name__)
'''
    for _ in range(2):
        assert run(binary, "run", "--fresh", "--alias", "kafka:29092", "-m", "job", job=job).stdout == "1 2 __main__\n"
    assert set(os.listdir(tmp_path / "work")) - {"__pycache__"} == {"job.py"}


@pytest.mark.skipif(sys.platform != "linux", reason="needs LD_PRELOAD")
@pytest.mark.usefixtures("kafka_port")
def test_only_a_broker_that_stays_syncs_its_files(run, binary, tmp_path):
    (tmp_path / "syncs.c").write_text("""
        #include <unistd.h>
        int fsync(int file) { return write(2, "synced\\n", 7) < 0; }
        int fdatasync(int file) { return fsync(file); }""")
    run("cc", "-shared", "-fPIC", "-o", tmp_path / "syncs.so", tmp_path / "syncs.c")
    job = SESSION + SEND_AND_COUNT + 'assert send_and_count("localhost:9092", "localhost:9092") == 1'
    watched = ["env", f"LD_PRELOAD={tmp_path}/syncs.so", binary, "run"]
    assert "synced" not in run(*watched, "--fresh", "job.py", job=job).stderr
    assert "synced" in run(*watched, "job.py").stderr


def test_another_python_in_the_settings_gives_a_warning(run, binary):
    for python, warnings in (sys.executable, 0), ("/opt/cluster/python", 1):
        done = run(binary, "run", "--fresh", "--conf", f"spark.pyspark.python={python}", "job.py", job="")
        assert done.stderr.count("spark.pyspark.python is ignored") == warnings


def test_an_argument_that_is_not_utf8_is_refused(run, binary):
    assert "is not UTF-8" in run(binary, "init", b"\xff", status=2).stderr


@pytest.mark.parametrize("words, has_pyspark", [("andiron serve", False), ("andiron serve", True), ("kafka-server-start.sh", False)])
def test_a_server_takes_the_python_of_its_environment_if_that_on_the_path_has_no_pyspark(binary, tmp_path, words, has_pyspark):
    """As after `uv tool install`, which links only the program into a folder on the path."""
    own, other = tmp_path / "tool/bin", tmp_path / "bin"
    for folder, option in (own, ""), (other, "" if has_pyspark else "-I -S"):
        folder.mkdir(parents=True)
        (folder / "python3").write_text(f'#!/bin/sh\nexec "{sys.executable}" {option} "$@"\n')
        (folder / "python3").chmod(0o755)
    (own.parent / "pyvenv.cfg").touch()
    shutil.copy(binary, own / "andiron")
    (other / words.split()[0]).symlink_to(own / "andiron")

    settings = ["listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "andiron.http.listeners=", "schema.registry.listeners=",
                "spark.connect.grpc.binding.port=0", "log.dirs=data", "node.id=1", "process.roles=broker,controller",
                "controller.listener.names=CONTROLLER"]
    (tmp_path / "server.properties").write_text("\n".join(settings))
    command, environment = [*words.split(), "server.properties"], {"PATH": f"{other}:{own}", "PYSPARK_PYTHON": ""}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as server:
        try:
            assert any("Data folder" in line for line in server.stdout)
            variables = pathlib.Path(f"/proc/{server.pid}/environ").read_text().split("\0")
        finally:
            server.terminate()
            (own / "andiron").unlink()
    assert [entry for entry in variables if "PYSPARK_PYTHON" in entry] == ["PYSPARK_PYTHON=" + ("" if has_pyspark else f"{own}/python3")]


@pytest.mark.usefixtures("kafka_port")
def test_a_run_says_when_it_joins_the_broker_of_another_folder(run, binary, start):
    other = start(kafka_port=9092)
    assert f"with its topics in {other.log_dir}" in run(binary, "run", "job.py", job="").stderr


def test_start_gives_a_local_spark_also_to_modules_that_were_imported_before(run):
    script = '''
from concurrent.futures import ThreadPoolExecutor
from pyspark.sql import DataFrameWriter, SparkSession
from pyspark.sql.functions import udf
from beside import shout
import andiron, os

loud = udf(shout)
os.environ["SPARK_USER"] = "etl"
started = andiron.start(fresh=True)
of_launch = {"spark.driver.extraJavaOptions": "-Duser.timezone=Asia/Tokyo", "spark.files": "beside.py"}
spark = SparkSession.builder.master("local[3]").appName("notes").config(map=of_launch).getOrCreate()
from pyspark import SparkFiles
assert os.path.isfile(SparkFiles.get("beside.py")) and spark.sparkContext.sparkUser() == "etl"
assert spark.sql("SELECT hour(timestamp_seconds(0)), current_user()").first() == (9, "etl")
print(spark is started is andiron.start(), spark.sparkContext.master, spark.sparkContext.appName)
assert isinstance(spark, SparkSession) and type(spark.range(1).write) is DataFrameWriter and ThreadPoolExecutor.__name__ == "ThreadPoolExecutor"
print(spark.sparkContext.parallelize([("a",)]).toDF(["word"]).select(loud("word")).first()[0])
'''
    assert run(sys.executable, "script.py", script=script, beside="shout = lambda word: word.upper()").stdout == "True local[3] notes\nA\n"


def test_start_under_andiron_run_uses_its_server(run, binary):
    script = "import os, andiron\nbefore = os.environ['SPARK_REMOTE']\nprint(andiron.start().range(2).count(), before == os.environ['SPARK_REMOTE'])"
    assert run(binary, "run", "--fresh", "script.py", script=script).stdout == "2 True\n"


def test_the_server_and_its_folder_are_gone_after_kill_9_of_its_program(run):
    script = "import os, andiron\nandiron.start(fresh=True).range(1).collect()\nos.kill(os.getpid(), 9)"
    # The output ends only when the server has closed it too.
    run(sys.executable, "script.py", script=script, status=-signal.SIGKILL)


@pytest.mark.wide
def test_a_program_ends_in_a_python_that_starts_no_thread_at_exit(run, tmp_path):
    run(conda_package("python", "3.12.2") / "bin/python", "-m", "venv", tmp_path / "venv")
    run(tmp_path / "venv/bin/pip", "install", "pyspark-client==4.0.1", "pandas<3")
    program = "import andiron\nprint(andiron.start(fresh=True).range(3).count())"
    assert run("env", "-u", "PYSPARK_PYTHON", tmp_path / "venv/bin/python", "-c", program).stdout == "3\n"


def test_a_second_server_of_a_process_is_new(run):
    script = '''
import andiron
for _ in range(2):
    with andiron.Server(fresh=True) as server:
        spark = server.spark()
        spark.range(1).write.saveAsTable("t")
        print(spark.sparkContext.parallelize([1]).count(), spark.table("t").count())
'''
    assert run(sys.executable, "script.py", script=script).stdout == "1 1\n1 1\n"


def test_a_server_beside_another_has_its_own_session(run):
    script = '''
import andiron
from pyspark.sql import SparkSession
outer = andiron.start(fresh=True)
outer.range(1).write.saveAsTable("t")
with andiron.Server(fresh=True) as server:
    assert not server.spark().catalog.tableExists("t")
    server.spark().stop()
    later = SparkSession.builder.getOrCreate()
print(later.is_stopped, SparkSession.builder.getOrCreate() is outer, outer.table("t").count())
'''
    assert run(sys.executable, "script.py", script=script).stdout == "True True 1\n"


@pytest.mark.parametrize("times", [1, pytest.param(2, marks=pytest.mark.wide)])
def test_the_example_suite_passes_on_two_workers(run, tmp_path, times):
    shutil.copytree(ROOT / "examples/pytest-suite", tmp_path / "work", dirs_exist_ok=True)
    command = "-m pytest -q -n 2"
    assert f"$ python {command}\n...6 passed...\n" in (tmp_path / "work/README.md").read_text()
    for _ in range(times):
        done = run(sys.executable, *command.split(), "-p", "andiron.pytest_plugin", "-p", "no:cacheprovider")
        assert "6 passed" in done.stdout


def test_init_writes_a_project_whose_test_passes_and_replaces_no_file(run, binary, tmp_path):
    assert "already has pipeline.py" in run(binary, "init", status=1, pipeline="mine").stderr
    assert [file.read_text() for file in (tmp_path / "work").iterdir()] == ["mine"]

    (tmp_path / "work/pipeline.py").unlink()
    run(binary, "init")
    assert "1 passed" in run(sys.executable, "-m", "pytest", "-p", "andiron.pytest_plugin", "-p", "no:cacheprovider").stdout


def test_the_fixture_spark_is_the_launch(run, tmp_path):
    suite = '''
import os

def test_launch(andiron_server, request):
    os.mkdir("project")
    os.chdir("project")
    os.environ.update(TZ="Asia/Tokyo", PYSPARK_SUBMIT_ARGS="--conf spark.t.a=given pyspark-shell")
    spark = request.getfixturevalue("spark")
    spark.range(1).write.csv("output")
    assert (spark.conf.get("spark.sql.session.timeZone"), spark.conf.get("spark.t.a")) == ("Asia/Tokyo", "given")
'''
    run(sys.executable, "-m", "pytest", "-p", "andiron.pytest_plugin", "-p", "no:cacheprovider", test_suite=suite)
    assert (tmp_path / "work/project/output/_SUCCESS").exists()
