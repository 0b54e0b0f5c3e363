"""What a refused version leaves behind, and the failures that a script could hide."""
import json
import pathlib
import re
import shutil
import time

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from job_commands import Jobs, produce
from nodes import wait_for
from samples import sample
from server import free_port

pytestmark = pytest.mark.spark

ONCE = ["--conf", "pipelines.trigger.interval=availableNow"]

SESSION = """
import os, shutil, subprocess, time
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
"""


@pytest.fixture
def jobs(binary, andiron, tmp_path):
    commands = Jobs(binary, andiron.remote, tmp_path)
    yield commands
    commands.remove_all()


def ids(jobs, table):
    return [row["id"] for row in jobs.rows(f"SELECT id FROM {table} ORDER BY id")]


def copy(topic, table, checkpoint, before=""):
    return f"""{SESSION}{before}
writer = spark.readStream.table("kafka.{topic}").select("id").writeStream.format("delta").trigger(availableNow=True)
writer.start("{table}", checkpointLocation="{checkpoint}").awaitTermination()"""


def has_ended(pid):
    try:
        return not pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return True


def test_a_refused_version_names_its_changes_and_a_time_that_undoes_its_batches(jobs, andiron):
    produce(andiron.bootstrap, "prices", [{"id": 1}])
    jobs.submit("prices", "p.sql", "CREATE STREAMING TABLE prices AS SELECT id FROM STREAM kafka.prices")
    jobs.ok("jobs", "stop", "prices")
    produce(andiron.bootstrap, "prices", [{"id": 2}])
    error = jobs.refused("prices", "p.sql", """
        CREATE STREAMING TABLE prices AS SELECT id * 100 AS id, 'a' AS note FROM STREAM kafka.prices;
        CREATE STREAMING TABLE broken AS SELECT CAST('a' || id AS INT) AS id FROM STREAM prices""", *ONCE)
    assert "version 1 stays" in error and "CREATE TABLE default.broken" in error and "note STRING of the table default.prices" in error
    assert ids(jobs, "prices") == [1, 200]
    jobs.ok("jobs", "rewind", "prices", "--to", re.search(r"default.prices after (\S+)", error)[1], "--execute")
    jobs.ok("jobs", "start", "prices")
    assert ids(jobs, "prices") == [1, 2]


def test_a_pipeline_with_the_table_of_another_job_changes_nothing(jobs, andiron):
    produce(andiron.bootstrap, "owned", [{"id": 1}])
    jobs.submit("owner", "p.sql", "CREATE STREAMING TABLE owned AS SELECT id FROM STREAM kafka.owned")
    error = jobs.refused("other", "p.sql", """CREATE STREAMING TABLE added AS SELECT id FROM STREAM kafka.owned;
                                              CREATE STREAMING TABLE owned AS SELECT id, 0 AS extra FROM STREAM kafka.owned""")
    assert error.endswith("belongs to the job owner\n")
    assert jobs.rows("SELECT * FROM owned") == [{"id": 1}] and jobs.rows("SELECT * FROM added") is None


def test_a_corrected_pipeline_gives_its_chain_of_empty_tables_other_types(jobs, andiron):
    text = """CREATE STREAMING TABLE zips AS SELECT CAST(zip AS {}) AS zip FROM STREAM kafka.zips WITH (valueSchema = 'zip STRING');
              CREATE STREAMING TABLE later AS SELECT zip FROM STREAM zips"""
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    admin.create_topics([NewTopic("zips", 1)])["zips"].result()
    jobs.submit("zips", "p.sql", text.format("INT"))
    produce(andiron.bootstrap, "zips", [{"zip": "SW1A"}])
    jobs.wait("zips", lambda job: job["error"])
    jobs.ok("jobs", "stop", "zips")
    # As if the failure had interrupted a batch of the reader.
    [reader] = [query["checkpoint"] for query in jobs.all()["zips"]["queries"] if query["checkpoint"].endswith("later")]
    max(pathlib.Path(reader).glob("commits/[0-9]")).unlink()
    jobs.submit("zips", "p.sql", text.format("STRING"))
    jobs.wait_for_rows("SELECT * FROM later", [{"zip": "SW1A"}])


def test_a_flow_from_the_latest_offsets_of_an_empty_topic_has_its_first_records(jobs, andiron):
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    admin.create_topics([NewTopic("firsts", 1)])["firsts"].result()
    produce(andiron.bootstrap, "olds", [{"id": -1}])
    flow = "CREATE STREAMING TABLE {0} AS SELECT id FROM STREAM kafka.{0} WITH (startingOffsets = 'latest');"
    jobs.submit("firsts", "p.sql", flow.format("firsts") + flow.format("olds"))
    produce(andiron.bootstrap, "firsts", [{"id": 0}])
    jobs.wait_for_rows("SELECT * FROM firsts", [{"id": 0}])
    jobs.ok("jobs", "stop", "firsts")
    produce(andiron.bootstrap, "firsts", [{"id": 1}])
    jobs.ok("jobs", "start", "firsts")
    jobs.wait_for_rows("SELECT * FROM firsts ORDER BY id", [{"id": 0}, {"id": 1}])
    assert jobs.rows("SELECT * FROM olds") == []


def test_a_removed_query_is_unused_until_it_is_forgotten(jobs, andiron):
    produce(andiron.bootstrap, "both", [{"id": 1}])
    kept, removed = (f"CREATE STREAMING TABLE {name} AS SELECT id FROM STREAM kafka.`both`;" for name in ["kept", "removed"])
    jobs.submit("both", "p.sql", kept + removed)
    assert "andiron jobs forget both" in jobs.run("submit", "--name", "both", jobs.write("p.sql", kept)).stderr
    [unused] = jobs.all()["both"]["unusedQueries"]
    assert re.search("Unused .*removed", jobs.ok("jobs", "describe", "both"))
    assert "has no checkpoint other" in jobs.error("jobs", "forget", "both", "other")
    assert json.loads(jobs.ok("jobs", "forget", "both", "--json"))["forgotten"] == [unused["checkpoint"]]
    assert jobs.all()["both"]["unusedQueries"] == []

    jobs.ok("jobs", "stop", "both")
    for log in "offsets", "commits":
        shutil.rmtree(f"{unused['checkpoint']}/{log}")
    assert "has lost its offsets" in jobs.refused("both", "p.sql", kept + removed)


def test_a_failed_query_fails_a_script_that_closes_its_session_and_exits_with_0(jobs, andiron):
    produce(andiron.bootstrap, "polite", [{"id": 0}])
    error = jobs.refused("polite", "a.py", f"""{SESSION}
def run(name, least):
    rows = spark.readStream.table("kafka.polite").where(f"assert_true(id >= {{least}}) IS NULL")
    query = rows.writeStream.format("noop").queryName(name).trigger(availableNow=True).start(checkpointLocation="{jobs.folder}/" + name)
    while query.isActive:
        time.sleep(0.01)
for name, least in ("repeated", 1), ("repeated", 0), ("wrong", 1), ("alike", 0):
    run(name, least)
spark.stop()""")
    assert "the query wrong has failed" in error


@pytest.mark.parametrize("parts", [[""], pytest.param(["offsets", "commits"], marks=pytest.mark.wide)])
def test_a_script_that_has_lost_its_checkpoint_starts_over_only_when_told(jobs, andiron, tmp_path, parts):
    topic = f"lost{len(parts)}"
    checkpoint = tmp_path / "checkpoint"
    produce(andiron.bootstrap, topic, [{"id": 1}])
    jobs.submit("lost", "a.py", copy(topic, tmp_path / "table", checkpoint))
    jobs.wait("lost", state="done")
    for part in parts:
        shutil.rmtree(checkpoint / part)
    assert f"andiron jobs forget lost {checkpoint}" in jobs.error("jobs", "start", "lost")
    jobs.ok("jobs", "stop", "lost")
    assert ids(jobs, f"delta.`{tmp_path}/table`") == [1]

    shutil.rmtree(checkpoint)
    jobs.ok("jobs", "forget", "lost", checkpoint)
    jobs.ok("jobs", "start", "lost")
    assert ids(jobs, f"delta.`{tmp_path}/table`") == [1, 1]


@pytest.mark.wide
def test_a_lost_table_is_logged_and_a_lost_checkpoint_fails_a_script_that_catches_all(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "caught", [{"id": 1}])
    script = copy("caught", tmp_path / "table", tmp_path / "checkpoint")
    jobs.submit("caught", "a.py", script.replace("writer.start", "try: writer.start") + "\nexcept Exception: pass")
    jobs.wait("caught", state="done")
    shutil.rmtree(tmp_path / "table")
    produce(andiron.bootstrap, "caught", [{"id": 2}])
    jobs.ok("jobs", "start", "caught")
    jobs.wait("caught", state="done")
    assert any(line.startswith("WARNING: the query continues after batches that are not in") for line in jobs.log("caught"))

    shutil.rmtree(tmp_path / "checkpoint")
    assert "JOB_CHECKPOINT_LOST" in jobs.error("jobs", "start", "caught")


@pytest.mark.wide
def test_a_script_starts_over_without_its_table_or_if_it_deletes_its_own_checkpoint(jobs, andiron, tmp_path):
    table = tmp_path / "table"
    produce(andiron.bootstrap, "over", [{"id": 1}])
    for _ in range(2):
        shutil.rmtree(table, ignore_errors=True)
        jobs.submit("over", "a.py", copy("over", table, table / "_checkpoint"))
        jobs.wait("over", state="done")
    assert any("the query starts over" in line for line in jobs.log("over"))
    jobs.submit("over", "a.py", copy("over", table, table / "_checkpoint", f"shutil.rmtree('{table}/_checkpoint')"))
    assert ids(jobs, f"delta.`{table}`") == [1, 1]


@pytest.mark.wide
def test_a_relative_checkpoint_is_missed_in_another_working_directory(binary, start, tmp_path):
    server = start(cwd=tmp_path, kafka_port=free_port(), connect_port=free_port())
    jobs = Jobs(binary, server.remote, tmp_path)
    produce(server.bootstrap, "moved", [{"id": 1}])
    jobs.submit("moved", "a.py", copy("moved", tmp_path / "table", "./checkpoint"))
    jobs.wait("moved", state="done")
    server.stop()
    server.cwd = tmp_path / "other"
    server.cwd.mkdir()
    server.start()
    jobs.run("jobs", "start", "moved")
    assert "is now looked for at" in jobs.wait("moved", lambda job: job["error"])["error"]


def test_a_function_that_hangs_is_shown_and_ends_with_its_children_at_the_timeout(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "hangs", [{"id": 1}])
    jobs.submit("hangs", "a.py", f"""{SESSION}
def write(rows, batch):
    if batch:
        subprocess.run("echo $$ >> {tmp_path}/pids; exec sleep 300", shell=True, start_new_session=True)
writer = spark.readStream.table("kafka.hangs").writeStream.queryName("slow").foreachBatch(write)
writer.start(checkpointLocation="{tmp_path}/checkpoint").awaitTermination()""",
                "--conf", "spark.andiron.job.batchWarning=1s", "--conf", "spark.andiron.job.batchTimeout=7s")
    wait_for("the first batch", (tmp_path / "checkpoint/offsets/0").exists)
    produce(andiron.bootstrap, "hangs", [{"id": 2}])
    assert "has been in one batch of the query slow" in jobs.wait("hangs", stalled=True)["detail"]
    assert "exceeds spark.andiron.job.batchTimeout" in jobs.wait("hangs", lambda job: job["error"])["error"]
    jobs.ok("jobs", "stop", "hangs")
    wait_for("the end of the children", lambda: all(map(has_ended, (tmp_path / "pids").read_text().split())))


def test_children_in_other_groups_and_sessions_end_with_their_script(jobs):
    jobs.submit("parent", "a.py", """
        import os, subprocess
        print(subprocess.Popen(["sleep", "300"], preexec_fn=os.setpgrp).pid)
        print(subprocess.Popen(["/bin/sleep", "300"], env={}).pid)
        subprocess.run("sleep 300 & echo $!", shell=True, start_new_session=True)""")
    pids = [int(line) for line in jobs.log("parent")[1:4]]
    wait_for("the end of the children", lambda: all(map(has_ended, pids)))


def test_archives_and_invalid_limits_are_named(jobs, andiron):
    done = jobs.run("submit", "--name", "packed", "--archives", "env.tar.gz#env", jobs.write("a.py", "pass"))
    assert done.returncode == 0 and "--archives is not supported" in done.stderr
    produce(andiron.bootstrap, "limited", [{"id": 1}])
    text = "SET spark.andiron.job.batchTimeout = soon; CREATE STREAMING TABLE limited AS SELECT id FROM STREAM kafka.limited"
    assert "must be a time such as" in jobs.refused("limited", "p.sql", text)


# What the function does with a batch, and the end of the error if the batch must not run again.
FUNCTIONS = {"append": ('rows.write.save(table, "delta", "append")', "appended again"),
             "txnVersion": ('rows.write.save(table, "delta", "append", txnAppId="a", txnVersion=batch)', "would be skipped"),
             "overwrite": ('rows.write.save(table, "delta", "overwrite")', None)}


@pytest.mark.parametrize("name", sample(list(FUNCTIONS), ["append"]))
def test_a_checkpoint_that_is_older_than_the_table_of_its_function_is_noticed(jobs, andiron, tmp_path, name):
    write, error = FUNCTIONS[name]
    topic = f"older_{name}"
    checkpoint = tmp_path / "checkpoint"
    produce(andiron.bootstrap, topic, [{"id": 1}])
    jobs.submit("older", "a.py", f"""{SESSION}
table = "{tmp_path}/table"
writer = spark.readStream.table("kafka.{topic}").select("id").writeStream.foreachBatch(lambda rows, batch: {write})
writer.trigger(availableNow=True).start(checkpointLocation="{checkpoint}").awaitTermination()""")
    jobs.wait("older", state="done")
    shutil.copytree(checkpoint, tmp_path / "backup")
    produce(andiron.bootstrap, topic, [{"id": 2}])
    jobs.ok("jobs", "start", "older")
    jobs.wait("older", state="done")

    shutil.rmtree(checkpoint)
    shutil.copytree(tmp_path / "backup", checkpoint)
    if error:
        assert "lacks batches that the table" in jobs.error("jobs", "rewind", "older", "--to", int(time.time() * 1000))
        jobs.run("jobs", "start", "older")
        assert error in jobs.wait("older", lambda job: job["error"] or job["state"] == "done")["error"]
        assert ids(jobs, f"delta.`{tmp_path}/table`") == [1, 2]
    else:
        jobs.ok("jobs", "start", "older")
        jobs.wait("older", state="done")
        assert any("already has; they run again" in line for line in jobs.log("older"))


def test_a_corrected_script_gives_its_empty_table_other_types(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "codes", [{"code": "SW1A"}])
    script = f"""{SESSION}
writer = spark.readStream.table("kafka.codes").selectExpr("%s AS code").writeStream.format("delta").trigger(availableNow=True)
writer.toTable("codes", checkpointLocation="{tmp_path}/checkpoint").awaitTermination()"""
    assert "CREATE TABLE codes" in jobs.refused("codes", "a.py", script % "int(raise_error(code))")
    jobs.submit("codes", "a.py", script % "code")
    assert jobs.rows("SELECT * FROM codes") == [{"code": "SW1A"}]


def test_a_mirror_whose_folder_is_gone_says_that_it_starts_over(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "unmounted", [{"id": 1}])
    jobs.ok("mirror", "--name", "unmounted", "unmounted", "table", "--available-now")
    jobs.wait("unmounted", state="done")
    shutil.rmtree(tmp_path / "table")
    jobs.ok("jobs", "start", "unmounted")
    wait_for("the warning", lambda: any("the query starts over" in line for line in jobs.log("unmounted")))


def test_a_replaced_failure_is_logged_and_a_refresh_spares_the_table_of_a_function(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "tenants", [{"id": 1}])
    jobs.ok("mirror", "--name", "mirrored", "tenants", "shared", "--available-now")
    jobs.wait("mirrored", state="done")
    jobs.submit("tenants", "job.py", f"""{SESSION}
def writer(name, condition):
    rows = spark.readStream.table("kafka.tenants").where(condition).select("id")
    return rows.writeStream.trigger(availableNow=True).option("checkpointLocation", "{tmp_path}/" + name)

writer("function", "true").foreachBatch(lambda rows, _: rows.write.save("{tmp_path}/shared", "delta", "append")).start().awaitTermination()
try:
    writer("first", "assert_true(id = 0, 'no tenant') IS NULL").start("{tmp_path}/own", "delta").awaitTermination()
except Exception:
    writer("second", "true").start("{tmp_path}/own", "delta").awaitTermination()""")
    jobs.wait("tenants", state="done")
    assert any("takes the place" in line and "no tenant" in line for line in jobs.log("tenants"))
    assert "the job tenants also writes" in jobs.error("jobs", "rewind", "mirrored", "--full-refresh", "--execute")


def test_a_rewind_is_refused_for_a_topic_that_came_and_went(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "day-1", [{"id": 1}])
    jobs.submit("days", "job.py", f"""{SESSION}
reader = spark.readStream.format("kafka").option("kafka.bootstrap.servers", "{andiron.bootstrap}")
rows = reader.load(subscribePattern="day-.*", startingOffsets="earliest", failOnDataLoss=False)
rows.writeStream.start("{tmp_path}/days", "delta", checkpointLocation="{tmp_path}/checkpoint").awaitTermination()""")

    def wait_for_rows(count):
        wait_for(f"{count} rows", lambda: len(jobs.rows(f"SELECT topic FROM delta.`{tmp_path}/days`") or []) == count)

    wait_for_rows(1)
    produce(andiron.bootstrap, "day-2", [{"id": 2}])
    wait_for_rows(2)
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    admin.delete_topics(["day-2"])["day-2"].result()
    produce(andiron.bootstrap, "day-1", [{"id": 3}])
    wait_for_rows(3)
    assert "the topic day-2 was deleted" in jobs.error("jobs", "rewind", "days", "--to", "start")


@pytest.mark.wide
def test_a_refused_version_names_the_batches_that_it_has_only_printed(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "printed", [{"id": 1}])
    script = copy("printed", tmp_path / "table", tmp_path / "checkpoint")
    jobs.submit("printed", "job.py", script)
    jobs.wait("printed", state="done")
    produce(andiron.bootstrap, "printed", [{"id": 2}])
    assert "batches into" in jobs.refused("printed", "job.py", script.replace('"delta"', '"console"') + "\nraise ValueError")


def test_a_rewind_keeps_the_rows_of_a_query_that_the_script_no_longer_starts(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "backfilled", [{"id": 1}])
    table = tmp_path / "table"
    backfill = copy("backfilled", table, tmp_path / "once").replace("writer.start", f"os.path.exists('{table}') or writer.start")
    jobs.submit("backfilled", "a.py", backfill + copy("backfilled", table, tmp_path / "live"))
    jobs.wait("backfilled", state="done")
    jobs.ok("jobs", "start", "backfilled")
    jobs.wait("backfilled", state="done")
    rewind = ["jobs", "rewind", "backfilled", "--to", "start"]
    assert f"has not started the query of {tmp_path}/once" in jobs.error(*rewind)
    assert "its rows may not return" in jobs.ok(*rewind, "--allow-deleted-rows")
    jobs.ok("jobs", "forget", "backfilled", tmp_path / "once")
    jobs.ok(*rewind, "--execute")
    assert ids(jobs, f"delta.`{table}`") == [1]


def test_the_attempts_of_a_script_at_one_batch_count_towards_its_timeout(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "retried", [{"id": 1}])
    error = jobs.refused("retried", "a.py", f"""{SESSION}
writer = spark.readStream.table("kafka.retried").where("assert_true(id = 0) IS NULL").writeStream.format("noop")
while True:
    query = writer.start(checkpointLocation="{tmp_path}/checkpoint")
    while query.isActive:
        time.sleep(0.01)""", "--conf", "spark.andiron.job.batchTimeout=1s")
    assert "exceeds spark.andiron.job.batchTimeout" in error


def test_a_version_is_on_trial_while_a_query_runs_that_will_end(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "backlog", [{"id": id} for id in range(30)])
    script = copy("backlog", tmp_path / "table", tmp_path / "checkpoint").replace("readStream", "readStream.option('maxOffsetsPerTrigger', 1)")
    assert "ValueError" in jobs.refused("backlog", "a.py", script + "\nraise ValueError")


@pytest.mark.parametrize("part", sample(["metadata", "sources"], ["metadata"]))
def test_a_checkpoint_without_its_oldest_files_cannot_go_back_to_its_start(jobs, andiron, tmp_path, part):
    produce(andiron.bootstrap, part, [{"id": 1}])
    jobs.submit("aged", "a.py", copy(part, tmp_path / "table", tmp_path / "checkpoint"))
    jobs.wait("aged", state="done")
    (tmp_path / "checkpoint" / part).rename(tmp_path / "gone")
    if part == "metadata":
        jobs.ok("jobs", "start", "aged")
        jobs.wait("aged", state="done")
    assert "--full-refresh starts over" in jobs.error("jobs", "rewind", "aged", "--to", "start")
    jobs.ok("jobs", "rewind", "aged", "--full-refresh", "--execute")
    jobs.ok("jobs", "start", "aged")
    jobs.wait_for_rows(f"SELECT id FROM delta.`{tmp_path}/table`", [{"id": 1}])


def test_a_refused_version_leaves_what_a_rewind_knows_of_static_tables(jobs, andiron):
    produce(andiron.bootstrap, "joined", [{"id": 1}])
    jobs.ok("sql", "CREATE TABLE known USING delta AS SELECT 1L AS id")
    jobs.submit("joined", "p.sql", "CREATE STREAMING TABLE joined AS SELECT id FROM STREAM kafka.joined JOIN known USING (id)", *ONCE)
    jobs.wait("joined", state="done")
    jobs.ok("sql", "DELETE FROM known")
    produce(andiron.bootstrap, "joined", [{"id": 2}])
    jobs.refused("joined", "p.sql", "CREATE STREAMING TABLE joined AS SELECT id FROM STREAM kafka.joined WHERE assert_true(id = 0) IS NULL", *ONCE)
    assert "has lost rows" in jobs.error("jobs", "rewind", "joined", "--to", "start")


def test_a_full_refresh_empties_the_table_of_a_function_if_it_is_named(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "prepared", [{"id": 1}, {"id": 2}])
    jobs.ok("sql", "CREATE TABLE prepared (id BIGINT) USING delta")
    jobs.submit("prepared", "a.py", f"""{SESSION}
writer = spark.readStream.table("kafka.prepared").select("id").writeStream.foreachBatch(lambda rows, _: rows.write.insertInto("prepared"))
writer.trigger(availableNow=True).start(checkpointLocation="{tmp_path}/checkpoint").awaitTermination()""")
    jobs.wait("prepared", state="done")
    jobs.ok("sql", "DELETE FROM prepared WHERE id = 1")
    refresh = ["jobs", "rewind", "prepared", "--full-refresh", "--execute"]
    assert "named with --table" in jobs.error(*refresh)
    jobs.ok(*refresh, "--table", "prepared")
    assert ids(jobs, "prepared") == []
