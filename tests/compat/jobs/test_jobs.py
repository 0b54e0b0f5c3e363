"""Jobs on one server: submitting, replacing, failing, restarting, and what the commands print."""
import json
import os
import pathlib
import signal
import subprocess
import zipfile

import pytest
from confluent_kafka import Producer
from job_commands import Jobs, produce
from nodes import wait_for
from server import engine_pid, free_port

pytestmark = pytest.mark.spark

TOTALS = """
    import os, sys
    from pyspark import SparkFiles
    from pyspark.sql import SparkSession, functions as F
    from factors import FACTOR
    from zipped import OFFSET

    spark = SparkSession.builder.master("local[*]").getOrCreate()
    print("given", sys.argv[1:], open(SparkFiles.get("note.txt")).read(), spark.conf.get("spark.sql.shuffle.partitions"), os.environ["COLOUR"])
    records = spark.readStream.format("kafka").option("kafka.bootstrap.servers", os.environ["ANDIRON_BOOTSTRAP_SERVERS"])
    amounts = records.options(subscribe="amounts", startingOffsets="earliest").load().select(F.col("value").cast("string").cast("int").alias("n"))
    totals = amounts.agg(F.sum(F.col("n") * FACTOR + OFFSET).alias("total"))
    totals.writeStream.outputMode("complete").format("delta").start("totals", checkpointLocation="checkpoint").awaitTermination()
"""

# These need no PySpark, and so start at once.
ENDS = "print('one line')"
FAILS = "print('before'); raise ValueError('the formula is wrong')"


@pytest.fixture
def jobs(binary, andiron, tmp_path):
    commands = Jobs(binary, andiron.remote, tmp_path)
    yield commands
    commands.remove_all()


def processes_of(folder):
    """The scripts whose file is in a folder."""
    def runs_there(path):
        try:
            return str(folder).encode() in path.read_bytes()
        except OSError:
            return False
    return [int(path.parent.name) for path in pathlib.Path("/proc").glob("[0-9]*/cmdline") if runs_there(path)]


def test_a_function_imports_the_submitted_module_before_one_in_the_servers_folder(binary, start, tmp_path):
    server = start(cwd=tmp_path)
    (tmp_path / "rules.py").write_text("def rule(): return 'left over'")
    (tmp_path / "project").mkdir()
    jobs = Jobs(binary, server.remote, tmp_path / "project")
    script = """
        import rules
        from pyspark.sql import SparkSession, functions as F
        print("the rule is", SparkSession.builder.getOrCreate().range(1).select(F.udf(rules.rule)()).first()[0])
        spark = SparkSession.active()
        print("the user is the node's:", spark.sql("SELECT current_user()").first()[0] == spark.sparkContext.sparkUser())
    """
    jobs.submit("rules", "job.py", script, "--py-files", jobs.write("rules.py", "def rule(): return 'submitted'"))
    jobs.wait("rules", state="done")
    log = jobs.ok("jobs", "logs", "rules")
    assert "the rule is submitted" in log
    assert "the user is the node's: True" in log


def test_a_script_with_its_files_goes_on_after_a_kill_and_a_failed_replacement(binary, start, tmp_path):
    server = start(cwd=tmp_path, kafka_port=free_port(), connect_port=free_port())
    jobs = Jobs(binary, server.remote, tmp_path)
    assert jobs.ok("jobs") == "No jobs; `andiron submit` adds one\n"
    with zipfile.ZipFile(tmp_path / "more.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("zipped/__init__.py", "OFFSET = 1")
    options = ["--master", "yarn", "--py-files", f"{jobs.write('factors.py', 'FACTOR = 10')},more.zip", "--files", jobs.write("note.txt", "ä"),
               "--conf", "spark.sql.shuffle.partitions=3", "--conf", "spark.executorEnv.COLOUR=red",
               "--conf", "spark.sql.extensions=io.delta.sql.DeltaSparkSessionExtension"]

    def total_is(total):
        jobs.wait_for_rows(f"SELECT total FROM delta.`{tmp_path}/totals`", [{"total": total}])

    produce(server.bootstrap, "amounts", [1, 2])
    job = jobs.submit("totals", "totals.py", TOTALS, *options, arguments=["--day", "1 2"])
    assert (job["state"], job["version"], job["movable"]) == ("running", 1, False)
    assert [query["checkpoint"] for query in job["queries"]] == [str(tmp_path / "checkpoint")]
    total_is(32)
    assert "given ['--day', '1 2'] ä 3 red" in jobs.log("totals")
    assert "belongs to the job totals" in jobs.error("queries", "stop", job["queries"][0]["id"])

    server.kill()
    wait_for("the end of the script", lambda: not processes_of(tmp_path / "andiron-jobs"))
    server.start()
    produce(server.bootstrap, "amounts", [3])
    total_is(63)

    error = jobs.refused("totals", "totals.py", "import no_such_package")
    assert "version 1 stays" in error and "No module named 'no_such_package'; install its package in" in error
    produce(server.bootstrap, "amounts", [4])
    total_is(104)
    jobs.wait("totals", state="running", version=1)

    assert jobs.ok("jobs", "stop", "totals") == "totals is stopped\n"
    assert json.loads(jobs.ok("queries", "--json")) == []
    wait_for("the end of the script", lambda: not processes_of(tmp_path / "andiron-jobs"))
    server.stop()
    server.start()
    assert jobs.all()["totals"]["state"] == "stopped"


def test_a_job_that_ends_is_done_and_can_be_started_again(jobs):
    assert jobs.ok("submit", "--name", "once", jobs.write("a.py", ENDS)) == "Submitted version 1 of once, which is done\n"
    assert jobs.ok("jobs", "start", "once") == "once is done\n"
    assert jobs.log("once") == ["Starting version 1 on node 1", "one line", "Done"] * 2
    assert jobs.ok("jobs").split() == "JOB KIND STATE NODE VERSION RESTARTS PROGRAM once python done 1 1 0 a.py".split()
    assert json.loads(jobs.ok("jobs", "describe", "once", "--json"))["definition"]["program"]["python"]["files"] == {"a.py": {"text": ENDS}}
    assert json.loads(jobs.ok("jobs", "remove", "once", "--json")) == {"name": "once", "state": "removed"}
    assert jobs.all() == {}


def test_a_job_that_fails_starts_again_and_shows_why(jobs, tmp_path):
    broken = tmp_path / "broken"
    jobs.submit("flaky", "a.py", f"import os\nif os.path.exists({str(broken)!r}): {FAILS}")
    broken.touch()
    assert "flaky has failed, and keeps trying: a.py has failed: ValueError: the formula is wrong" in jobs.error("jobs", "start", "flaky")
    job = jobs.wait("flaky", lambda job: job["restarts"] >= 2)
    assert job["error"].startswith("a.py has failed: ValueError: the formula is wrong\nbefore\nTraceback")
    assert "ValueError: the formula is wrong" in jobs.ok("jobs")
    broken.unlink()
    jobs.wait("flaky", state="done")


def test_mistakes_are_named_and_leave_no_job(jobs, andiron):
    assert "SyntaxError" in (error := jobs.refused("a", "a.py", "x = 1\ndef f(:\n")) and 'File "a.py", line 2' in error
    assert "a cannot start: a.py has failed: ValueError: the formula is wrong" in jobs.refused("a", "a.py", FAILS)
    assert "a.py has failed: exit status: 3" in jobs.refused("a", "a.py", "raise SystemExit(3)")
    assert "cannot be the name of a job" in jobs.refused("../a", "a.py", ENDS)
    assert "at most 4 MiB" in jobs.refused("a", "a.py", "#" * 5_000_000)
    assert "INVALID_CONF_VALUE" in jobs.refused("a", "a.py", ENDS, "--conf", "spark.sql.ansi.enabled=perhaps")
    assert "globalTempDatabase" in jobs.refused("a", "a.py", ENDS, "--conf", "spark.sql.globalTempDatabase=other")
    assert "${env:DAY}" in jobs.refused("a", "a.sql", "CREATE MATERIALIZED VIEW v AS SELECT '${env:DAY}' AS day")
    assert "${system:a}" in jobs.refused("a", "a.sql", "", "--conf", "spark.sql.warehouse.dir=${system:a}")
    from_secret = "spark.kubernetes.driver.secretKeyRef.AWS_ROLE_SESSION_NAME=aws:name"
    assert "set the variable AWS_ROLE_SESSION_NAME" in jobs.refused("a", "a.sql", "", "--conf", from_secret)
    assert "cannot read missing.py" in jobs.error("submit", "--name", "a", "missing.py")
    assert "there is no topic missing" in jobs.error("mirror", "--name", "a", "missing", "table")
    assert jobs.all() == {}
    for command in "stop", "start", "remove", "logs", "describe":
        assert jobs.error("jobs", command, "a") == "andiron: there is no job named a\n"

    jobs.submit("a", "a.py", ENDS)
    assert "the name a is in use by the python job a.py" in jobs.error("mirror", "--name", "a", "orders", "table")
    assert "nothing to rewind" in jobs.error("jobs", "rewind", "a", "--to", "1h")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_script_runs_as_editors_save_it(jobs, encoding):
    (jobs.folder / "a.py").write_bytes("print('ä')\r\nprint('ö')\r\n".encode(encoding))
    jobs.ok("submit", "--name", "saved", "a.py")
    assert jobs.log("saved")[1:3] == ["ä", "ö"]


def test_a_mirror_runs_as_a_job_and_its_checkpoint_has_one_owner(jobs, andiron):
    produce(andiron.bootstrap, "orders", [{"id": 1}])
    printed = jobs.ok("mirror", "--name", "orders", "orders", "lake", "--interval", "100ms")
    assert printed == "Submitted version 1 of orders, which is running on node 1\n"
    assert "belongs to the job orders" in jobs.error("mirror", "--name", "twin", "orders", "lake")
    produce(andiron.bootstrap, "orders", [{"id": 2}])
    jobs.wait_for_rows(f"SELECT id FROM delta.`{jobs.folder}/lake` ORDER BY id", [{"id": 1}, {"id": 2}])
    listed = wait_for("the status", lambda: json.loads(jobs.ok("status", "--bootstrap-server", andiron.bootstrap, "--json"))["jobs"])
    assert [(job["name"], job["restarts"]) for job in listed] == [("orders", 0)]


def test_a_log_is_followed_and_keeps_the_end_of_a_flood(jobs):
    jobs.submit("loud", "a.py", "for n in range(20_000): print(n, 'x' * 100)")
    log = jobs.log("loud")
    assert log[-2:] == [f"19999 {'x' * 100}", "Done"] and sum(map(len, log)) < 300_000

    jobs.submit("quiet", "a.py", ENDS)
    with subprocess.Popen([jobs.binary, "jobs", "logs", "-f", "quiet", "--remote", jobs.remote], stdout=subprocess.PIPE, text=True) as follower:
        try:
            jobs.submit("quiet", "a.py", "print('\\x1b[31m')")
            lines = [follower.stdout.readline().rstrip().split(" ", 1)[1] for _ in range(6)]
        finally:
            follower.kill()
    assert lines[1::3] == ["one line", lines[4]] and "[31m" in lines[4] and "\x1b" not in lines[4]


def test_a_job_that_ends_the_engine_is_set_aside_and_the_others_run(binary, start, tmp_path):
    server = start(cwd=tmp_path)
    jobs, armed = Jobs(binary, server.remote, tmp_path), tmp_path / "armed"
    produce(server.bootstrap, "orders", [{"id": 1}])
    jobs.ok("mirror", "--name", "b-mirror", "orders", "lake", "--interval", "100ms")
    jobs.submit("a-killer", "a.py", f"import os\nif os.path.exists({str(armed)!r}): os.kill(os.getppid(), 9); os.read(os.pipe()[0], 1)")
    armed.touch()
    jobs.run("jobs", "start", "a-killer")

    job = jobs.wait("a-killer", state="set-aside")
    assert job["error"] == "the engine process was killed by SIGKILL"
    produce(server.bootstrap, "orders", [{"id": 2}])
    jobs.wait_for_rows(f"SELECT id FROM delta.`{tmp_path}/lake` ORDER BY id", [{"id": 1}, {"id": 2}])

    os.kill(engine_pid(server.process.pid), signal.SIGTERM)
    produce(server.bootstrap, "orders", [{"id": 3}])
    jobs.wait_for_rows(f"SELECT count(*) AS n FROM delta.`{tmp_path}/lake`", [{"n": 3}])


def test_no_client_can_write_a_definition(jobs, andiron):
    jobs.submit("a", "a.py", ENDS)
    errors = []
    for client_id in "other", "__admin_client":
        producer = Producer({"bootstrap.servers": andiron.bootstrap, "client.id": client_id})
        producer.produce("__andiron_jobs", key='{"type":"job","job":"a"}', on_delivery=lambda error, _: errors.append(error.name()))
        producer.flush(30)
    assert errors == ["TOPIC_EXCEPTION"] * 2


def test_jobs_can_be_turned_off(binary, start, tmp_path):
    jobs = Jobs(binary, start(overrides=["andiron.jobs.enable=false"]).remote, tmp_path)
    assert "andiron.jobs.enable" in jobs.refused("a", "a.py", ENDS)
    assert "andiron.jobs.enable" in jobs.error("jobs")
