"""The share consumer of andiron-client, through the tools that use it. The wide cases run Apache Kafka's tools beside them, over both
brokers; test_tools.py compares the tools that administer groups."""
import json
import os
import re
import signal
import subprocess

import pytest
from idle_members import streams_member
from load import create
from nodes import wait_for
from pairs import Pairs
from peers import ApacheKafka
from server import Andiron

pytestmark = pytest.mark.kafka
CONSUMER, PERF = "kafka-console-share-consumer", "kafka-share-consumer-perf-test"
QUICK = {"group.share.min.heartbeat.interval.ms": 100, "group.share.heartbeat.interval.ms": 100, "group.share.assignment.interval.ms": 0,
         "group.streams.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1,
         "share.coordinator.state.topic.num.partitions": 1}
COUNTED = ("--formatter-property", "print.delivery=true")
LONGS = ("--value-deserializer", "org.apache.kafka.common.serialization.LongDeserializer")


@pytest.fixture(scope="module")
def broker(apache, binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("broker")
    server = ApacheKafka(folder, overrides=QUICK) if apache else Andiron(binary, folder, overrides=[f"{k}={v}" for k, v in QUICK.items()])
    yield server.start().bootstrap
    server.stop()


class Queue:
    """A topic with these lines, and a share group of the same name that starts at its beginning."""

    def __init__(self, binary, bootstrap, name, lines, partitions=1):
        self.tools, self.server, self.name = Pairs(binary), ("--bootstrap-server", bootstrap), name
        self.words = (*self.server, "--topic", name, "--group", name)
        create(bootstrap, name, partitions)
        self.run("kafka-configs", "--alter", "--group", name, "--add-config", "share.auto.offset.reset=earliest")
        self.add(lines)

    def run(self, tool, *words, stdin=None):
        said = self.tools.ours(tool, *self.server, *words, stdin=stdin)
        assert said.code == 0, said
        return said.out

    def add(self, lines):
        spread = "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
        self.run("kafka-console-producer", "--topic", self.name, "--command-property", spread, stdin="".join(f"{line}\n" for line in lines))

    def consume(self, count, *words):
        return self.tools.ours(CONSUMER, *self.words, "--max-messages", count, *words)

    def describe(self, *words):
        said = self.tools.ours("kafka-share-groups", *self.server, "--describe", "--group", self.name, "--json", *words)
        return json.loads(said.out) if said.out.startswith("[") else []

    def wait_for_lag(self, lag):
        wait_for(f"a lag of {lag}", lambda: (lags := [row["lag"] for row in self.describe()]) and None not in lags and sum(lags) == lag)

    def start(self, output, *words):
        with output.open("w") as file:
            return subprocess.Popen([self.tools.binary, CONSUMER, *self.words, *words], stdout=file)


def test_released_and_unprinted_records_come_again_and_others_do_not(binary, broker):
    queue = Queue(binary, broker, "acknowledged", "abcd")
    exact = ("--command-property", "share.acquire.mode=record_limit", "--command-property", "max.poll.records=1", *COUNTED)
    assert queue.consume(2, "--release", *exact).out.splitlines()[0] == "Delivery:1\ta"
    assert re.fullmatch(r"Delivery:[23]\ta\n", queue.consume(1, "--reject", *exact).out)
    assert queue.consume(1).out == "b\n"
    queue.wait_for_lag(2)
    assert sorted(queue.consume(2).out.split()) == ["c", "d"]
    queue.wait_for_lag(0)
    assert [row["state"] for row in queue.describe("--state")] == ["Empty"]

    queue.run("kafka-share-groups", "--reset-offsets", "--group", queue.name, "--all-topics", "--to-offset", 3, "--execute")
    assert queue.consume(1, *COUNTED).out == "Delivery:1\td\n"


def test_a_record_that_cannot_be_printed_is_kept_or_rejected(binary, broker):
    queue = Queue(binary, broker, "unprintable", ["AAAAAAAA", "short", "BBBBBBBB"])
    said = queue.consume(3, *LONGS)
    assert (said.out, said.code) == (f"{0x4141414141414141}\n", 1) and "Processed a total of 2 messages" in said.err, said
    queue.wait_for_lag(2)
    said = queue.consume(2, *LONGS, "--reject-message-on-error")
    assert (said.out, said.code) == (f"{0x4242424242424242}\n", 0), said
    queue.wait_for_lag(0)


def test_records_that_were_not_written_are_not_accepted(binary, broker):
    queue = Queue(binary, broker, "unwritten", "ab")
    reading, writing = os.pipe()
    os.close(reading)
    said = subprocess.run([binary, CONSUMER, *queue.words], stdout=writing, stderr=subprocess.PIPE, text=True, timeout=120)
    os.close(writing)
    assert "Unable to write to standard out" in said.stderr
    assert sorted(queue.consume(2).out.split()) == ["a", "b"]


def test_the_consumers_of_the_performance_test_share_the_records(binary, broker):
    queue = Queue(binary, broker, "measured", range(3000), partitions=2)
    out = queue.run(PERF, *queue.words[2:], "--num-records", 3000, "--threads", 3, "--show-consumer-stats", "--timeout", 100_000)
    *each, total = [int(line.split(", ")[-2]) for line in out.splitlines()[1:]]
    assert (len(each), sum(each), total) == (3, 3000, 3000), out
    queue.wait_for_lag(0)


def test_the_tasks_and_the_lag_of_a_streams_group_as_json(binary, broker):
    words = Queue(binary, broker, "words", "abc")
    member = streams_member(broker, "counting")
    [described], lags = (json.loads(words.run("kafka-streams-groups", "--describe", "--group", "counting", "--json", view))
                         for view in ("--members", "--offsets"))
    assert sorted(task["subtopology"] for task in described["tasks"]["active"]) == ["0", "1"]
    assert {row["topic"]: row["lag"] for row in lags} == {"words": 3, "counting-by-word-repartition": 0}

    member.leave()
    deleted = words.run("kafka-streams-groups", "--delete", "--group", "counting", "--delete-all-internal-topics", "--json")
    assert json.loads(deleted) == [{"group": "counting", "error": None}]
    wait_for("the deletion", lambda: re.findall("counting.*", words.run("kafka-topics", "--list")) == ["counting.odd"])


@pytest.mark.wide
def test_a_consumer_outlives_every_leader_and_coordinator(binary, new_cluster, tmp_path):
    cluster = new_cluster(settings=QUICK | {"default.replication.factor": 3}).start()
    queue, output = Queue(binary, cluster.bootstrap, "moved", range(30), partitions=3), tmp_path / "printed"
    consumer = queue.start(output)
    try:
        for count, node in enumerate(cluster.nodes.values(), 1):
            queue.wait_for_lag(0)
            cluster.wait_until_in_sync("moved", "__consumer_offsets", "__share_group_state")
            node.kill()
            queue.add(range(30 * count, 30 * count + 30))
            wait_for("all records", lambda count=count: len(set(output.read_text().split())) == 30 * count + 30)
            cluster.start()
        queue.wait_for_lag(0)
    finally:
        consumer.send_signal(signal.SIGTERM)
    assert consumer.wait(60) == 143
    assert [row["state"] for row in queue.describe("--state")] == ["Empty"]


def without_figures(text):
    return re.sub(r"\d[\d.]*|NaN|Infinity", "N", text)


@pytest.mark.wide
@pytest.mark.usefixtures("java")
@pytest.mark.parametrize("case,tool,words", [(case, *each) for case, each in enumerate([
    (CONSUMER, ["--max-messages", 2, *COUNTED, "--formatter-property", "print.offset=true"]),
    (CONSUMER, ["--max-messages", 3, "--reject", "--property", "print.key=true", "--consumer-property", "client.id=x"]),
    (CONSUMER, ["--max-messages", 1, "--release", "--enable-systest-events"]),
    (CONSUMER, ["--max-messages", 3, *LONGS, "--reject-message-on-error"]),
    (CONSUMER, ["--max-messages", 3, *LONGS]),
    (CONSUMER, ["--timeout-ms", 8000]),
    (PERF, ["--num-records", 3]),
    (PERF, ["--messages", 3, "--hide-header", "--threads", 2, "--show-consumer-stats"]),
])])
def test_both_tools_print_the_same_and_leave_the_same_start_offset(binary, broker, case, tool, words):
    queues = {whose: Queue(binary, broker, f"same-{case}-{whose}", ["AAAAAAAA", "short", "BBBBBBBB"]) for whose in ("ours", "theirs")}
    Pairs(binary).both(tool, lambda whose: [*queues[whose].words, *words], without_figures if tool == PERF else str,
                       lambda whose: [row["startOffset"] for row in queues[whose].describe()])


@pytest.mark.wide
@pytest.mark.usefixtures("java")
@pytest.mark.parametrize("tool,words", [
    (CONSUMER, ""), (CONSUMER, "--topic t --reject --release"), (CONSUMER, "--topic t --group a --command-property group.id=b"),
    (CONSUMER, "--topic t --command-property isolation.level=read_committed"), (CONSUMER, "--topic t --from-beginning"),
    (CONSUMER, "--topic t --command-property share.acquire.mode=all"), (CONSUMER, "--topic t --formatter nope"),
    (CONSUMER, "--topic t --consumer-config a --command-config b"),
    (PERF, "--num-records 1"), (PERF, "--topic t"), (PERF, "--topic t --num-records 1 --threads 0"),
    (PERF, "--topic t --num-records 1 --command-property auto.offset.reset=earliest"),
])
def test_both_tools_refuse_alike(binary, andiron, tool, words):
    assert Pairs(binary).same(tool, "--bootstrap-server", andiron.bootstrap, *words.split()).code == 1


@pytest.mark.wide
@pytest.mark.usefixtures("java")
@pytest.mark.parametrize("topic,formatter", [("__consumer_offsets", "ShareGroupMessageFormatter"),
                                             ("__share_group_state", "group.share.ShareGroupStateMessageFormatter")])
def test_the_records_of_share_groups_are_printed_alike(binary, broker, topic, formatter):
    queue = Queue(binary, broker, f"printed{topic}", "ab")
    assert queue.consume(1, "--reject").code == 0
    end = queue.run("kafka-get-offsets", "--topic", topic).strip().rsplit(":", 1)[1]
    said = queue.tools.same("kafka-console-consumer", *queue.server, "--topic", topic, "--partition", 0, "--offset", "earliest",
                            "--max-messages", end, "--formatter", f"org.apache.kafka.tools.consumer.{formatter}")
    assert queue.name in said.out
