"""Judged by Apache Kafka's own shell tools for operators: each is run over our broker and over Apache Kafka, and what it prints
and its exit code must be the same, when it succeeds and when it fails. Only what cannot be the same is made so: ids, addresses,
folders, sizes, times."""
import json
import re
import time

import pytest
from confluent_kafka import ElectionType, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType, ScramCredentialInfo, ScramMechanism,
    UserScramCredentialUpsertion)

from peers import ApacheKafka, Jvm, jars
from server import Andiron

pytestmark = [pytest.mark.kafka, pytest.mark.wide]

TOOLS = {
    "acls": "org.apache.kafka.tools.AclCommand", "apis": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "client-metrics": "org.apache.kafka.tools.ClientMetricsCommand", "cluster": "org.apache.kafka.tools.ClusterTool",
    "configs": "org.apache.kafka.tools.ConfigCommand", "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "features": "org.apache.kafka.tools.FeatureCommand", "get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "leader-election": "org.apache.kafka.tools.LeaderElectionCommand", "log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "topics": "org.apache.kafka.tools.TopicCommand"}

# One invocation a line, in this order, over a cluster of one node with two log directories. @C stands for the controller's
# listener in the place of the broker's; @D for the first log directory, @E for the second; {name} for a file of FILES.
SCRIPT = """
features upgrade --release-version 4.3
features describe
topics --create --topic orders --partitions 3 --replication-factor 1
topics --create --topic beer --partitions 1 --replication-factor 1
acls --list
acls --list --topic orders
acls --add --allow-principal User:a --operation read --topic orders
acls --remove --allow-principal User:a --operation read --topic orders --force
acls @C --list
log-dirs --describe
log-dirs --describe --topic-list beer --broker-list 1
log-dirs --describe --topic-list nope
log-dirs --describe --broker-list 7
leader-election --election-type preferred --all-topic-partitions
leader-election --election-type preferred --topic orders --partition 0
leader-election --election-type unclean --topic orders --partition 0
leader-election --election-type preferred --path-to-json-file {elect}
leader-election --election-type preferred --topic nope --partition 0
leader-election --election-type preferred --topic orders --partition 9
leader-election --election-type preferred
reassign-partitions --list
reassign-partitions --execute --reassignment-json-file {stay}
reassign-partitions --verify --reassignment-json-file {stay}
reassign-partitions --execute --reassignment-json-file {stay} --throttle 1000
reassign-partitions --verify --reassignment-json-file {stay}
reassign-partitions --generate --topics-to-move-json-file {topics} --broker-list 1
reassign-partitions --cancel --reassignment-json-file {stay}
reassign-partitions --execute --reassignment-json-file {stranger}
reassign-partitions --execute --reassignment-json-file {unknown}
reassign-partitions --verify --reassignment-json-file {unknown}
reassign-partitions --execute --reassignment-json-file {nowhere}
reassign-partitions --execute --reassignment-json-file {move}
metadata-quorum describe --status
metadata-quorum describe --replication
metadata-quorum describe --replication --human-readable
metadata-quorum @C describe --status
metadata-quorum describe
features @C describe
features upgrade --metadata 4.3-IV0
features upgrade --feature streams.version=1 --dry-run
features downgrade --feature streams.version=0
features upgrade --feature streams.version=1
features downgrade --feature streams.version=1
features disable --feature streams.version --dry-run
features upgrade --feature nope=1
features upgrade --feature group.version=9
features upgrade --metadata 3.9-IV0
features upgrade --release-version 4.2
features downgrade --feature group.version=2
features downgrade --metadata 4.2-IV1
features downgrade --metadata 4.2-IV1 --unsafe
features disable --feature nope
features disable --feature metadata.version
features disable --feature kraft.version
features version-mapping
cluster cluster-id
cluster list-endpoints
cluster list-endpoints --include-fenced-brokers
cluster @C cluster-id
cluster @C list-endpoints
cluster unregister --id 7
get-offsets --topic orders
get-offsets --topic orders --time -2
get-offsets --topic orders --time -3
get-offsets --topic-partitions orders:0-2
get-offsets --topic nope
delete-records --offset-json-file {delete}
delete-records --offset-json-file {too-far}
get-offsets --topic orders --time earliest
configs --describe --entity-type topics --entity-name orders
configs --describe --entity-type topics --entity-name orders --all
configs --describe --entity-type topics --entity-name nope
configs --describe --entity-type brokers
configs --describe --entity-type brokers --entity-name 1
configs --describe --entity-type brokers --entity-name 1 --all
configs --describe --entity-type brokers --entity-default
configs --describe --entity-type brokers --entity-name 7
configs --describe --entity-type brokers --entity-name x
configs --describe --entity-type broker-loggers
configs --alter --entity-type broker-loggers --entity-name 1 --add-config root=INFO
configs --alter --entity-type broker-loggers --entity-name 1 --add-config root=LOUD
configs --alter --entity-type broker-loggers --entity-name 1 --add-config no.such.logger=INFO
configs --alter --entity-type broker-loggers --entity-name 1 --delete-config root
configs --describe --entity-type client-metrics
configs --alter --entity-type client-metrics --entity-name sub --add-config interval.ms=1000,metrics=[a,b]
configs --alter --entity-type client-metrics --entity-name sub --add-config interval.ms=1
configs --alter --entity-type client-metrics --entity-name sub --add-config nope=1
configs --alter --entity-type client-metrics --entity-name sub --add-config match=x
configs --alter --entity-type client-metrics --entity-name sub --add-config match=[nope=x]
configs --alter --entity-type client-metrics --entity-name sub --add-config match=[client_id=(]
configs --describe --entity-type client-metrics
configs --describe --entity-type client-metrics --entity-name sub --all
configs --describe --entity-type client-metrics --entity-name gone
configs --alter --entity-type client-metrics --entity-name sub --delete-config interval.ms,metrics
client-metrics --alter --name s1 --interval 1000 --match client_id=a.* --metrics org.apache
client-metrics --describe --name s1
client-metrics --list
client-metrics --delete --name s1
client-metrics --describe --name s1
configs --alter --entity-type groups --entity-name g1 --add-config consumer.session.timeout.ms=50000
configs --alter --entity-type groups --entity-name g1 --add-config consumer.session.timeout.ms=1
configs --alter --entity-type groups --entity-name g1 --add-config nope=1
configs --describe --entity-type groups
configs --describe --entity-type groups --entity-name g1 --all
configs --describe --entity-type groups --entity-name g2
configs --alter --entity-type users --entity-name alice --add-config producer_byte_rate=1024,consumer_byte_rate=2048
configs --alter --entity-type users --entity-name alice --entity-type clients --entity-name app --add-config request_percentage=50
configs --alter --entity-type clients --entity-default --add-config producer_byte_rate=5000
configs --alter --entity-type users --entity-default --add-config controller_mutation_rate=10
configs --alter --entity-type ips --entity-name 127.0.0.9 --add-config connection_creation_rate=100
configs --alter --entity-type users --entity-name alice --add-config producer_byte_rate=-1
configs --alter --entity-type users --entity-name alice --add-config producer_byte_rate=1.5
configs --alter --entity-type users --entity-name alice --add-config request_percentage=1.5
configs --alter --entity-type users --entity-name alice --add-config nope=1
configs --describe --entity-type users
configs --describe --entity-type users --entity-name alice
configs --describe --entity-type users --entity-name alice --entity-type clients
configs --describe --entity-type users --entity-type clients
configs --describe --entity-type clients
configs --describe --entity-type clients --entity-default
configs --describe --entity-type ips
configs --describe --entity-type users --entity-default
configs --alter --entity-type users --entity-name alice --delete-config producer_byte_rate
configs --alter --entity-type users --entity-name alice --delete-config producer_byte_rate
configs --alter --entity-type clients --entity-default --delete-config producer_byte_rate
configs --alter --entity-type users --entity-name bob --add-config SCRAM-SHA-256=[iterations=8192,password=pw]
configs --alter --entity-type users --entity-name bob --add-config SCRAM-SHA-512=[password=pw]
configs --alter --entity-type users --entity-name bob --add-config SCRAM-SHA-256=[iterations=10,password=pw]
configs --alter --entity-type users --entity-name bob --add-config SCRAM-SHA-256=[iterations=99999,password=pw]
configs --describe --entity-type users --entity-name bob
configs --describe --entity-type users
configs --alter --entity-type users --entity-name bob --delete-config SCRAM-SHA-256
configs --alter --entity-type users --entity-name bob --delete-config SCRAM-SHA-256
configs --alter --entity-type users --entity-default --add-config SCRAM-SHA-512=[password=pw]
configs --alter --entity-type brokers --entity-name 1 --add-config log.cleaner.threads=2
configs --alter --entity-type brokers --entity-name 1 --add-config num.io.threads=3
configs --alter --entity-type brokers --entity-name 1 --add-config num.io.threads=300
configs --alter --entity-type brokers --entity-name 1 --add-config num.network.threads=0
configs --alter --entity-type brokers --entity-name 1 --add-config background.threads=50
configs --alter --entity-type brokers --entity-default --add-config background.threads=7
configs --alter --entity-type brokers --entity-default --add-config message.max.bytes=100000
configs --alter --entity-type brokers --entity-default --add-config num.partitions=3
configs --alter --entity-type brokers --entity-name 1 --add-config node.id=3
configs --alter --entity-type brokers --entity-default --add-config listeners=PLAINTEXT://:1
configs --alter --entity-type brokers --entity-default --add-config nope.nope=1
configs --alter --entity-type brokers --entity-name 1 --add-config nope.nope=1
configs --alter --entity-type brokers --entity-name x --add-config num.io.threads=3
configs --alter --entity-type brokers --entity-default --add-config log.retention.ms=abc
configs --alter --entity-type brokers --entity-default --add-config min.insync.replicas=0
configs --alter --entity-type brokers --entity-name 1 --add-config min.insync.replicas=2
configs --alter --entity-type brokers --entity-default --delete-config min.insync.replicas
configs --alter --entity-type brokers --entity-default --add-config unclean.leader.election.enable=true
configs --alter --entity-type brokers --entity-name 1 --add-config connections.max.idle.ms=1
configs --alter --entity-type brokers --entity-name 1 --add-config leader.replication.throttled.rate=1000
configs --alter --entity-type brokers --entity-name 1 --add-config ssl.keystore.password=x
configs --alter --entity-type brokers --entity-name 1 --add-config cordoned.log.dirs=/x
configs --describe --entity-type brokers --entity-name 1
configs --describe --entity-type brokers --entity-name 1 --all
configs --describe --entity-type brokers --entity-default
configs --alter --entity-type brokers --entity-name 1 --delete-config log.cleaner.threads,num.io.threads
configs --alter --entity-type brokers --entity-name 1 --delete-config no.such
configs --alter --entity-type brokers --entity-default --delete-config background.threads,message.max.bytes,unclean.leader.election.enable
configs --alter --entity-type topics --entity-name orders --add-config retention.ms=abc
configs --alter --entity-type topics --entity-name orders --add-config nope=1
configs --alter --entity-type topics --entity-name orders --add-config retention.ms=1000,cleanup.policy=[compact,delete]
configs --alter --entity-type topics --entity-name orders --add-config min.compaction.lag.ms=10,max.compaction.lag.ms=5
configs --alter --entity-type topics --entity-name nope --add-config retention.ms=1000
configs --describe --entity-type topics
configs --alter --entity-type topics --entity-name orders --delete-config retention.ms
topics --describe --topic orders
log-dirs --describe
"""

FILES = {
    "stay": {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1]}]},
    "stranger": {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 7]}]},
    "unknown": {"version": 1, "partitions": [{"topic": "nope", "partition": 0, "replicas": [1]}]},
    "nowhere": {"version": 1, "partitions": [{"topic": "beer", "partition": 0, "replicas": [1], "log_dirs": ["/nowhere"]}]},
    "move": {"version": 1, "partitions": [{"topic": "beer", "partition": 0, "replicas": [1], "log_dirs": ["@D"]}]},
    "topics": {"version": 1, "topics": [{"topic": "orders"}, {"topic": "beer"}]},
    "elect": {"partitions": [{"topic": "orders", "partition": 1}, {"topic": "orders", "partition": 2}]},
    "delete": {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 3}]},
    "too-far": {"version": 1, "partitions": [{"topic": "orders", "partition": 1, "offset": 99}]}}


class Cluster:
    """A broker of either kind with two log directories, and what to call what is its own."""

    def __init__(self, server, controller, folder):
        self.server, self.controller, self.folder = server, controller, folder
        self.bootstrap, self.dirs = server.bootstrap, (folder / "log", folder / "log2")
        self.files = {}
        for name, content in FILES.items():
            self.files[name] = folder / f"{name}.json"
            self.files[name].write_text(self.own(json.dumps(content)))

    def own(self, text):
        return text.replace("@D", str(self.dirs[0])).replace("@E", str(self.dirs[1]))

    def words(self, line):
        """The class and the arguments of a line of the script."""
        name, *words = line.split(" ")
        of_controller = "@C" in words
        words = [self.own(self.files[w[1:-1]].as_posix() if w[1:-1] in FILES and w[0] == "{" else w) for w in words if w != "@C"]
        where = ["--bootstrap-controller", self.controller] if of_controller else ["--bootstrap-server", self.bootstrap]
        return [TOOLS[name], *(words + where if name == "cluster" else where + words)]

    def alike(self, text):
        """The text without what is this cluster's own."""
        for own, name in ((self.bootstrap, "BROKER"), (self.controller, "CONTROLLER"), (str(self.folder), "FOLDER"),
                          (self.bootstrap.split(":")[1], "0"), (self.controller.split(":")[1], "0")):
            text = text.replace(own, name)
        for pattern, name in (
                (r"^\s+at .*\n|^\s+\.\.\. \d+ more\n", ""), (r"^\[[\d: ,-]+\] ", ""), (r"clientId=adminclient-\d+", "clientId=N"),
                (r"\b[A-Za-z0-9_-]{22}\b(?=[\s\",]|$)", "UUID"), (r"HighWatermark: +\d+", "HighWatermark: N"), (r"Epoch: \d+", "Epoch: N"),
                (r"^(\d+\s+\S+\s+)\d+(\s+\d+\s+)(\d+ ms ago|\d+)(\s+)(\d+ ms ago|\d+)\s+Leader", r"\1N\2T\4T Leader"),
                (r'"size":[1-9]\d*', '"size":"N"')):
            text = re.sub(pattern, name, text, flags=re.M)
        # What the tools keep in Java's hash maps comes in no order.
        lines = [json_in_order(line.rstrip()) for line in text.splitlines()]
        lines = [", ".join(sorted(re.sub(" are ", ", ", line).split(", "))) if line.startswith("SCRAM cred") else line for line in lines]
        return sorted(re.sub(r"[ \t]+", " ", line) for line in lines if line)


def json_in_order(line):
    if not line.startswith('{"'):
        return line

    def ordered(value):
        if isinstance(value, dict):
            return {k: ordered(v) for k, v in sorted(value.items())}
        return sorted((ordered(v) for v in value), key=json.dumps) if isinstance(value, list) else value

    return json.dumps(ordered(json.loads(line)))


@pytest.fixture(scope="module")
def clusters(binary, tmp_path_factory):
    """(ours, Apache Kafka), both started from the same properties."""
    jars("kafka")
    made = []
    for kind in ("andiron", "kafka"):
        folder = tmp_path_factory.mktemp(kind)
        kafka = ApacheKafka(folder, overrides={"log.dirs": f"{folder / 'log'},{folder / 'log2'}"})
        controller = f"127.0.0.1:{kafka.controller}"
        if kind == "andiron":
            server = Andiron(binary, folder, overrides=[f"{k}={v}" for k, v in kafka.properties.items()])
        else:
            server = kafka
        server.start()
        made.append(Cluster(server, controller, folder))
    yield made
    for cluster in made:
        cluster.server.stop()


def test_the_tools_of_operators_say_the_same(clusters):
    ours, theirs = clusters
    jvm, differ, compared = Jvm(), [], 0
    for line in SCRIPT.strip().splitlines():
        answers = [(cluster, jvm.run(cluster.words(line))) for cluster in clusters]
        if line.startswith("topics --create --topic orders"):
            for cluster in clusters:
                fill(cluster.bootstrap, "orders")
        compared += 1
        here, there = [(code, cluster.alike(out), cluster.alike(err)) for cluster, (code, out, err) in answers]
        if here != there:
            differ.append(f"$ {line}\n{difference(here, there)}")
    jvm.close()
    print(f"{compared} invocations compared, {len(differ)} differ")
    assert not differ, "\n".join(differ)


def fill(bootstrap, topic):
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50})  # it ends with this function
    for i in range(5):
        producer.produce(topic, b"record %d" % i, partition=0)
    assert producer.flush(20) == 0


def difference(here, there):
    text = [] if here[0] == there[0] else [f"  exit here {here[0]}, there {there[0]}"]
    for ours, theirs in zip(here[1:], there[1:]):
        text += [f"  here  {line[:300]}" for line in ours if line not in theirs]
        text += [f"  there {line[:300]}" for line in theirs if line not in ours]
    return "\n".join(text)


def test_every_api_that_is_offered_is_known_to_the_tool(clusters):
    """kafka-broker-api-versions knows each API we offer, and of none do we offer a version that Apache Kafka does not."""
    jvm = Jvm()
    offered = []
    for cluster in clusters:
        code, out, err = jvm.run(cluster.words("apis"))
        assert code == 0, err
        found = re.findall(r"^\t(\w+)\((\d+)\): (\d+)(?: to (\d+))?", out, re.M)
        offered.append({name: (int(low), int(high or low)) for name, _, low, high in found})
    jvm.close()
    ours, theirs = offered
    wrong = {name: (versions, theirs.get(name)) for name, versions in ours.items()
             if name not in theirs or versions[0] < theirs[name][0] or versions[1] > theirs[name][1]}
    assert len(ours) > 40 and not wrong, wrong


def test_confluents_admin_client_finds_the_same(clusters):
    """Users, configs, elections, records and offsets through librdkafka's admin client."""
    seen = []
    for cluster in clusters:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        said = {}
        upsertion = UserScramCredentialUpsertion("carol", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"pw", b"salt")
        said["set"] = [f.result() for f in admin.alter_user_scram_credentials([upsertion]).values()]
        users = admin.describe_user_scram_credentials(["carol", "nobody"])
        for name, future in users.items():
            try:
                said[name] = [(i.mechanism.name, i.iterations) for i in future.result().scram_credential_infos]
            except Exception as e:
                said[name] = str(e.args[0])
        broker = ConfigResource(ResourceType.BROKER, "1", incremental_configs=[
            ConfigEntry("log.cleaner.threads", "2", incremental_operation=AlterConfigOpType.SET)])
        said["altered"] = [f.result() for f in admin.incremental_alter_configs([broker]).values()]
        configs = described_once(admin, "log.cleaner.threads", "2")
        configs.pop("min.insync.replicas")  # where it is set depends on a feature that the tools' case turns on
        said["configs"] = sorted((c.name, cluster.alike(str(c.value)), c.is_read_only, c.is_sensitive, c.source)
                                 for c in configs.values())
        admin.create_topics([NewTopic("mine", 1)])["mine"].result()
        fill(cluster.bootstrap, "mine")
        elected = admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("mine", 0), TopicPartition("nope", 0)]).result()
        said["elected"] = sorted((t.topic, t.partition, error.name() if error else None) for t, error in elected.items())
        deleted = admin.delete_records([TopicPartition("mine", 0, 4)])
        said["deleted"] = [f.result().low_watermark for f in deleted.values()]
        described = admin.describe_topics(TopicCollection(["mine"]))["mine"].result()
        said["topic"] = [(p.id, p.leader.id, [r.id for r in p.replicas], [r.id for r in p.isr]) for p in described.partitions]
        seen.append(said)
    ours, theirs = seen
    assert [c for c in ours["configs"] if c not in theirs["configs"]] == []
    assert ours == theirs


def described_once(admin, name, value, seconds=30):
    """The configs of the broker as soon as one of them is as it was set: Apache Kafka answers before it has heard of it."""
    deadline = time.monotonic() + seconds
    while True:
        configs = [f.result() for f in admin.describe_configs([ConfigResource(ResourceType.BROKER, "1")]).values()][0]
        if configs[name].value == value or time.monotonic() > deadline:
            return configs


def test_kafka_pythons_admin_client_finds_the_same(clusters):
    """Log directories, quotas, reassignments and features through kafka-python's admin client."""
    kafka = pytest.importorskip("kafka")
    seen = []
    for cluster in clusters:
        admin = kafka.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)
        said = {}
        for name, arguments in (("describe_cluster", ()), ("describe_log_dirs", ()), ("list_partition_reassignments", ())):
            call = getattr(admin, name, None)
            if call is not None:
                told = call(*arguments)
                told = told if isinstance(told, (dict, list)) else repr(told)
                told = re.sub(r"\b\d{6,}\b", "0", json.dumps(told, default=repr, sort_keys=True))
                said[name] = cluster.alike(told)
        admin.close()
        seen.append(said)
    assert seen[0] == seen[1]
