"""The engine is a child process of the server: when it starts, how it ends, and what clients and the broker notice."""
import json
import os
import pathlib
import resource
import socket
import subprocess
import sys
import threading

import pytest
from engine_process import ends, kill_engine, produce
from server import engine_pid

pytestmark = [pytest.mark.spark, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]


def test_the_engine_starts_at_the_first_call_and_is_first_for_the_oom_killer(start, connect):
    server = start()
    socket.create_connection(("localhost", int(server.remote.rsplit(":", 1)[1]))).close()
    produce(server, "t", ["a"])
    assert engine_pid(server.process.pid) is None

    assert connect(server).range(3).count() == 3
    assert pathlib.Path(f"/proc/{engine_pid(server.process.pid)}/oom_score_adj").read_text() == "1000\n"


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_the_engine_ends_with_its_server(start, connect, how):
    server = start()
    spark = connect(server)
    spark.range(3).count()
    spark.stop()
    assert ends(engine_pid(server.process.pid), getattr(server, how))
    assert "ERROR" not in server.said()


def test_a_session_keeps_its_settings_and_is_told_once_of_what_it_lost(start, connect):
    server = start()
    plain, with_view = connect(server), connect(server)
    with_view.range(3).createOrReplaceTempView("v")
    for session in (plain, with_view):
        session.conf.set("spark.sql.session.timeZone", "Asia/Tokyo")
    kill_engine(server)

    with pytest.raises(Exception, match=r"ENGINE_TERMINATED.*was killed by SIGKILL"):
        with_view.table("v").count()
    with pytest.raises(Exception, match="TABLE_OR_VIEW_NOT_FOUND"):
        with_view.table("v").count()
    for session in (plain, with_view):
        assert session.sql("SELECT current_timezone()").first()[0] == "Asia/Tokyo"
    assert 'reason="was killed by SIGKILL"' in server.said()


def test_a_running_query_fails_and_is_not_run_again_and_its_worker_ends(start, connect, tmp_path):
    server, pipe = start(), tmp_path / "started"
    os.mkfifo(pipe)

    def wait(_):
        import os
        import time
        pipe.write_text(str(os.getpid()))
        time.sleep(600)

    spark, ended = connect(server), []
    spark.udf.register("wait", wait, "int")
    killer = threading.Thread(target=lambda: ended.append(ends(int(pipe.read_text()), lambda: kill_engine(server))))
    killer.start()
    with pytest.raises(Exception, match="ENGINE_TERMINATED"):
        spark.sql("SELECT wait(1)").collect()
    killer.join()
    assert ended == [True]
    assert spark.range(3).count() == 3


def test_a_failed_allocation_is_named(start, connect):
    server = start()
    spark = connect(server)
    spark.range(3).count()
    pid = engine_pid(server.process.pid)
    mapped = int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[0]) * resource.getpagesize()
    resource.prlimit(pid, resource.RLIMIT_AS, (mapped, mapped))

    with pytest.raises(Exception, match=r"ENGINE_TERMINATED.*ran out of memory"):
        spark.sql("SELECT length(repeat(repeat('x', 1000000), 1000))").collect()
    assert spark.range(3).count() == 3
    produce(server, "t", ["a"])


def test_a_lost_stream_is_shown_as_failed_and_continues_from_its_checkpoint(start, connect, tmp_path):
    server = start()
    spark = connect(server)

    def stream():
        options = {"kafka.bootstrap.servers": server.bootstrap, "subscribe": "t", "startingOffsets": "earliest", "maxOffsetsPerTrigger": 10}
        writer = spark.readStream.format("kafka").options(**options).load().select("offset").writeStream.queryName("copy")
        return writer.format("delta").option("checkpointLocation", str(tmp_path / "checkpoint")).start(str(tmp_path / "table"))

    produce(server, "t", ["a"] * 30)
    query = stream()
    query.processAllAvailable()
    produce(server, "t", ["a"] * 30)
    kill_engine(server)

    with pytest.raises(Exception, match="was killed by SIGKILL"):
        query.awaitTermination()
    assert not query.isActive and "was killed by SIGKILL" in str(query.exception())
    command = [server.binary, "status", "--json", "--bootstrap-server", server.bootstrap, "--remote", server.remote]
    [listed] = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["spark"]["queries"]
    assert listed["name"] == "copy" and "ENGINE_TERMINATED" in listed["error"]

    stream().processAllAvailable()
    assert sorted(row[0] for row in spark.read.format("delta").load(str(tmp_path / "table")).collect()) == list(range(60))


def test_the_engine_logs_in_the_format_and_at_the_levels_of_its_server(start, connect):
    server = start(options=["--log-format", "json"])
    spark = connect(server)

    def run(name):
        spark.readStream.format("rate").load().writeStream.format("noop").queryName(name).start().stop()

    run("first")
    subprocess.run([server.binary, "kafka-configs", "--bootstrap-server", server.bootstrap, "--alter", "--entity-type", "broker-loggers",
                    "--entity-name", "1", "--add-config", "andiron=WARN"], check=True)
    run("second")
    spark.stop()
    server.stop()
    assert {line["name"] for line in map(json.loads, server.said().splitlines()) if "name" in line} == {"first"}


@pytest.mark.parametrize("change", [
    lambda records, spark: records.where("offset % 10 != 10"),
    lambda records, spark: records.where("rand(1) < 2").repartition(2, "offset"),
    lambda records, spark: spark.range(1000).toDF("offset").join(records, "offset"),
], ids=["filter", "repartitioning", "join"])
def test_large_records_pass_in_batches_of_a_few_megabytes(start, connect, change):
    server = start(overrides=[f"andiron.query.memory.bytes={128 << 20}"])
    produce(server, "large", [b"x" * 900_000] * 600)
    spark = connect(server)
    records = spark.read.format("kafka").option("kafka.bootstrap.servers", server.bootstrap).option("subscribe", "large").load()

    spark.range(3).count()
    _, before = server.memory_mb()
    change(records, spark).write.format("noop").mode("append").save()
    assert server.memory_mb()[1] - before < 300
