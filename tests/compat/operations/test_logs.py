"""The operator's log of a server whose clients do ordinary things and fail in ordinary ways."""
import json
import os
import re
import subprocess

import pytest
from confluent_kafka import Producer
from monitoring import await_line
from server import Andiron, free_port

pytestmark = [pytest.mark.kafka, pytest.mark.skipif("ANDIRON_BROKER_ONLY" in os.environ, reason="a binary without Spark Connect")]

SETTINGS = [
    "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=500", "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=500",
]


def tool(server, line):
    name, *words = line.split()
    return [server.binary, f"kafka-{name}", "--bootstrap-server", server.bootstrap, *words]


def run(server, line, stdin=""):
    subprocess.run(tool(server, line), input=stdin, text=True, check=True, stdout=subprocess.DEVNULL, timeout=60)


def topics(server):
    run(server, "topics --create --topic orders --partitions 2")
    run(server, "topics --alter --topic orders --partitions 3")
    run(server, "topics --create --topic prices --config cleanup.policy=compact --config segment.ms=1")
    for records in ("tea\t3\ntea\t4\n", "tea\t5\n"):
        run(server, "console-producer --topic prices --reader-property parse.key=true", records)
    await_line(server, "log compacted")
    run(server, "configs --alter --topic prices --add-config cleanup.policy=delete,retention.ms=1")
    await_line(server, "retention deleted")
    run(server, "topics --delete --topic prices")


def group_of_three_loses_a_member(server):
    members = []
    try:
        for count, name in enumerate("abc", 1):
            settings = [f"client.id={name}", "session.timeout.ms=6000", "heartbeat.interval.ms=200"]
            line = "console-consumer --topic orders --group billing" + "".join(f" --command-property {s}" for s in settings)
            members.append(subprocess.Popen(tool(server, line), stdout=subprocess.DEVNULL))
            await_line(server, rf"members\W+{count}")
        members[2].kill()
        await_line(server, r"(?s)member expired.*members\W+2")
        for count in (1, 0):
            members[count].terminate()
            await_line(server, rf"(?s)member left.*members\W+{count}")
    finally:
        for member in members:
            member.kill()
            member.wait()


def transaction_times_out(server):
    producer = Producer({"bootstrap.servers": server.bootstrap, "transactional.id": "checkout", "transaction.timeout.ms": 5000})
    producer.list_topics("orders", 60)
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"1", partition=0)
    producer.flush(60)
    await_line(server, "transaction timed out")


def query(server):
    from pyspark.sql import SparkSession

    spark = SparkSession.builder.remote(server.remote).create()
    try:
        spark.conf.set("spark.sql.ansi.enabled", "true")
        options = {"kafka.bootstrap.servers": server.bootstrap, "subscribe": "orders", "startingOffsets": "earliest"}
        amounts = spark.readStream.format("kafka").options(**options).load().selectExpr("cast(cast(value as string) as int) amount")
        writer = amounts.writeStream.queryName("amounts").option("checkpointLocation", str(server.folder / "checkpoint"))
        writer.format("parquet").trigger(availableNow=True).start(str(server.folder / "amounts")).awaitTermination()
    finally:
        spark.stop()


def scenario(binary, folder, *options):
    server = Andiron(binary, folder, kafka_port=free_port(), overrides=SETTINGS, options=options).start()
    try:
        topics(server)
        group_of_three_loses_a_member(server)
        transaction_times_out(server)
        query(server)
        # The server copies the engine's lines to its log, so that a kill can lose the last ones.
        await_line(server, "streaming query stopped")
        server.kill()
        server.start()
        run(server, "console-producer --topic orders", "twelve\n")
        with pytest.raises(Exception, match="CAST_INVALID_INPUT"):
            query(server)
    finally:
        server.stop()
    return server.said()


def test_the_json_log_has_every_event_in_order(binary, tmp_path):
    log = scenario(binary, tmp_path, "--log-format", "json")
    lines = [json.loads(line) for line in log.splitlines()]
    remaining = iter(lines)

    def expect(message, **fields):
        found = next((line for line in remaining if {"message": message, **fields}.items() <= line.items()), None)
        assert found, f"missing or out of order: {message} {fields}\n{log}"
        return found

    assert expect("starting", log_dirs=str(tmp_path / "log"))["version"] in subprocess.check_output([binary, "--version"], text=True)
    assert "PLAINTEXT=127.0.0.1:" in expect("started")["listeners"]
    expect("topic created", topic="orders", partitions=2)
    expect("partitions added", topic="orders", previous=2, partitions=3)
    expect("topic created", topic="prices", configs="cleanup.policy=compact,segment.ms=1")
    expect("log compacted", topic="prices", records_kept=1)
    expect("config changed", topic="prices", key="retention.ms", value="1")
    assert expect("retention deleted segments", topic="prices", log_start_offset=3)["bytes"] > 0
    expect("topic deleted", topic="prices")
    killed = expect("member joined", group="billing", client_id="c")["member"]
    expect("member expired", member=killed)
    generation = expect("rebalance started", reason="member expired")["generation"]
    expect("rebalance completed", generation=generation, members=2)
    expect("member left", group="billing")
    expect("transaction timed out; aborting", transactional_id="checkout", timeout_ms=5000)
    query_id = expect("streaming query started", name="amounts", batch=0)["id"]
    expect("streaming query stopped", id=query_id)
    expect("recovering logs after an unclean shutdown", partitions=5)
    expect("logs loaded", partitions=5)
    expect("leader changed", leader=1, partitions=5)
    expect("streaming query restarted", id=query_id, batch=1, rerun=False)
    assert "twelve" in expect("streaming query failed", level="ERROR", id=query_id, batch=1)["error"]
    expect("stopped")
    assert all({"timestamp", "level", "target"} <= line.keys() for line in lines)


@pytest.mark.wide
def test_the_text_log(binary, tmp_path):
    log = scenario(binary, tmp_path)
    assert all(re.match(r"\d{4}-\S+Z +[A-Z]+ andiron", line) for line in log.splitlines()), log


def test_records_and_requests_are_not_logged_and_a_file_gets_no_colours(start):
    server = start(overrides=SETTINGS)
    run(server, "topics --create --topic orders")
    before = server.said()
    assert 'topic created topic="orders"' in before and "\x1b" not in before
    run(server, "console-producer --topic orders", "1\n" * 1000)
    run(server, "console-consumer --topic orders --partition 0 --offset earliest --max-messages 1000")
    run(server, "topics --describe")
    assert [line for line in server.said()[len(before):].splitlines() if "__consumer_offsets" not in line] == []


def test_a_failed_start_is_json_too(binary, tmp_path):
    done = subprocess.run([binary, "serve", "--log-format", "json", "missing.properties"], cwd=tmp_path, capture_output=True, timeout=60)
    line = json.loads(done.stderr)
    assert (done.returncode, line["message"]) == (1, "failed to start") and "missing.properties" in line["error"]
