"""Ordinary requests, and steps that prepare a broker for a case or read what the case has changed."""
import struct
import time

from .batches import TIME, TRANSACTIONAL, Batch
from .session import FIRST_PRODUCER_ID

TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
TIMEOUT = {"TimeoutMs": 15_000}
PRODUCER = {"TransactionalId": "$name", "ProducerId": "$producer", "ProducerEpoch": 0}
MEMBER = {"GroupId": "$name", "MemberId": "$member", "GenerationId": 1}
SUBSCRIPTION = struct.pack(">hih6si", 0, 1, 6, b"shared", -1)
ASSIGNMENT = struct.pack(">hih6siiii", 0, 1, 6, b"shared", 2, 0, 1, -1)
JOIN = {"GroupId": "$name", "SessionTimeoutMs": 60_000, "RebalanceTimeoutMs": 60_000, "ProtocolType": "consumer",
        "Protocols": [{"Name": "range", "Metadata": SUBSCRIPTION}]}
SYNC = {**MEMBER, "ProtocolType": "consumer", "ProtocolName": "range", "Assignments": [{"MemberId": "$member", "Assignment": ASSIGNMENT}]}
CONSUMER_JOIN = {"GroupId": "$name", "MemberId": "member", "RebalanceTimeoutMs": 60_000, "SubscribedTopicNames": ["shared"], "TopicPartitions": []}
SHARED = {"Name": "shared", "TopicId": "$id of shared"}
OFFSETS = {"GroupId": "$name", "Topics": [{**SHARED, "Partitions": [{"CommittedOffset": 3, "CommittedMetadata": "note"}]}]}
INIT = {"TransactionalId": "$name", "TransactionTimeoutMs": 600_000}
CREDENTIAL = {"Name": "$name", "Mechanism": 1, "Iterations": 4096, "Salt": b"salt", "SaltedPassword": b"p" * 32}


def produce(batch, topic="$name", **fields):
    return {"Acks": -1, **TIMEOUT, "TopicData": [{"Name": topic, "TopicId": id_of(topic), "PartitionData": [{"Records": batch}]}], **fields}


def fetch(topic, offset=0, **fields):
    return {"Topics": [{"Topic": topic, "TopicId": id_of(topic), "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 10**6}]}], **fields}


def list_offsets(topic, timestamp=-1, partition=0):
    return {"ReplicaId": -1, **TIMEOUT, "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Timestamp": timestamp}]}]}


def delete_records(topic, offset):
    return {**TIMEOUT, "Topics": [{"Name": topic, "Partitions": [{"Offset": offset}]}]}


def new_topic(name="$name", configs=None, **fields):
    configs = [{"Name": key, "Value": value} for key, value in (configs or {}).items()]
    return {**TIMEOUT, "Topics": [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1, "Configs": configs, **fields}]}


def add_partitions(topic):
    transaction = {**PRODUCER, "Topics": [{"Name": topic, "Partitions": [0]}]}
    return {"Transactions": [transaction], **{f"V3AndBelow{name}": value for name, value in transaction.items()}}


def alter_quota(name, value=1e9, kind="client-id", key="producer_byte_rate"):
    return {"Entries": [{"Entity": [{"EntityType": kind, "EntityName": name}], "Ops": [{"Key": key, "Value": value}]}]}


def describe_quota(name):
    return {"Components": [{"EntityType": "client-id", "Match": name}]}


def id_of(topic):
    return f"$id of {topic}"


def create_topic(session, name, partitions=1, configs=None):
    session.variables[id_of(name)] = session.succeed("CreateTopics", 7, new_topic(name, configs, NumPartitions=partitions))["Topics"][0]["TopicId"]
    for partition in range(partitions):
        session.until("ListOffsets", 7, list_offsets(name, partition=partition))


def prepare(session):
    """Once for each broker: the coordinators, the topic `shared`, which cases only read, and `markers`, which they never read."""
    for kind in 0, 1:
        session.until("FindCoordinator", 3, {"Key": "any", "KeyType": kind})
    session.until("FindCoordinator", 6, {"CoordinatorKeys": ["any:AAAAAAAAAAAAAAAAAAAAAg:0"], "KeyType": 2})
    session.variables["$cluster"] = session.succeed("DescribeCluster", 0, {})["ClusterId"]
    session.until("OffsetFetch", 7, {"GroupId": "any"})
    for _ in range(FIRST_PRODUCER_ID):
        session.until("InitProducerId", 4, {"TransactionalId": None})
    session.until("InitProducerId", 4, INIT)
    create_topic(session, "markers", 2)
    create_topic(session, "shared", 2, {"retention.bytes": "1000000"})
    session.until("ReadShareGroupStateSummary", 0, {"GroupId": "any", "Topics": [{**SHARED, "Partitions": [{}]}]})
    for delay in 0, 2000, 1000:
        session.succeed("Produce", 9, produce(Batch(time=TIME + delay), "shared"))
    session.succeed("DeleteRecords", 2, delete_records("shared", 1))
    # Whether these logs are empty must not depend on the cases that ran before.
    await_groups(session)
    both = [{"Index": index, "Records": Batch()} for index in (0, 1)]
    session.succeed("Produce", 9, produce(None, TopicData=[{"Name": "markers", "PartitionData": both}]))


def await_metadata(session):
    """Changes a quota and waits until the broker shows it, and so all earlier changes of the controller."""
    value = float(time.monotonic_ns() // 1000)
    session.succeed("AlterClientQuotas", 1, alter_quota("case-barrier", value))
    session.until("DescribeClientQuotas", 1, describe_quota("case-barrier"),
                  lambda response: [entry["Values"][0]["Value"] for entry in response["Entries"]] == [value])


def await_groups(session):
    """Apache Kafka may answer a JoinGroup before the new group is visible. A later write to the same log makes it so."""
    session.succeed("OffsetCommit", 8, {**OFFSETS, "GroupId": "case-barrier"})


def send(api, version, body):
    return lambda session: session.succeed(api, version, body)


def delete_topic_afterwards(session):
    session.cleanup.append(("DeleteTopics", 5, {**TIMEOUT, "TopicNames": ["$name"]}))


def delete_blank_groups_afterwards(session):
    session.cleanup.append(("DeleteGroups", 2, {"GroupsNames": ["", " "]}))


def topic_with(configs):
    def step(session):
        create_topic(session, "$name", configs=configs)
        delete_topic_afterwards(session)
    return step


def set_configs(session, kind, configs):
    """Of the group or the subscription `$name`; None deletes one."""
    configs = [{"Name": key, "Value": value, "ConfigOperation": int(value is None)} for key, value in configs.items()]
    session.succeed("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": kind, "ResourceName": "$name", "Configs": configs}]})
    await_metadata(session)


def group_with(configs):
    return lambda session: set_configs(session, GROUP, configs)


def producer(session):
    session.variables["$producer"] = session.until("InitProducerId", 4, INIT)["ProducerId"]


def joined(session):
    session.variables["$member"] = session.succeed("JoinGroup", 3, JOIN)["MemberId"]


def joined_static(session):
    session.variables["$member"] = session.succeed("JoinGroup", 5, {**JOIN, "GroupInstanceId": "instance"})["MemberId"]


def member_id_required(session):
    session.variables["$member"] = session.call("JoinGroup", 5, JOIN)["MemberId"]
    await_groups(session)


def consumer_joined(session):
    session.variables.update({"$member": "member", "$epoch": session.succeed("ConsumerGroupHeartbeat", 1, CONSUMER_JOIN)["MemberEpoch"]})


def fetch_session(session):
    session.variables["$session"] = session.succeed("Fetch", 12, fetch("shared", 2, SessionEpoch=0))["SessionId"]


def end_transaction(commit, version):
    return send("EndTxn", version, {**PRODUCER, "Committed": commit}), transaction_state


def log_contents(session):
    return session.call("Fetch", 12, fetch("$name"))


def log_start(session):
    return session.call("ListOffsets", 7, list_offsets("$name", -2))


def topic_state(session):
    await_metadata(session)
    return session.call("Metadata", 12, {"Topics": [{"Name": "$name"}], "AllowAutoTopicCreation": False})["Topics"]


def topic_configs(session):
    await_metadata(session)
    response = session.call("DescribeConfigs", 4, {"Resources": [{"ResourceType": 2, "ResourceName": "$name"}]})
    return {config["Name"]: config["Value"] for config in response["Results"][0]["Configs"] if config["ConfigSource"] == 1}


def quotas(session):
    await_metadata(session)
    return session.call("DescribeClientQuotas", 1, describe_quota("$name"))


def credentials(session):
    await_metadata(session)
    return session.call("DescribeUserScramCredentials", 0, {"Users": [{"Name": "$name"}]})


def group_state(session):
    await_groups(session)
    return session.call("DescribeGroups", 5, {"Groups": ["$name"]})


def consumer_group_state(session):
    return session.call("ConsumerGroupDescribe", 1, {"GroupIds": ["$name"]})


def group_offsets(session):
    return session.call("OffsetFetch", 7, {"GroupId": "$name", "Topics": [{"Name": "shared", "PartitionIndexes": [0, 1]}], "RequireStable": True})


def transaction_state(session):
    return session.until("DescribeTransactions", 0, {"TransactionalIds": ["$name"]},
                         lambda response: not response["TransactionStates"][0]["TransactionState"].startswith("Prepare"))


topic = topic_with({})
committed = send("OffsetCommit", 8, OFFSETS)
synced = send("SyncGroup", 5, SYNC)
TRANSACTIONAL_WRITE = produce(Batch(attributes=TRANSACTIONAL, producer="$producer", epoch=0, sequence=0), TransactionalId="$name")
UNCOMMITTED_RECORDS = (topic, producer, send("Produce", 12, TRANSACTIONAL_WRITE))
ONGOING = (producer, send("AddPartitionsToTxn", 3, add_partitions("markers")))
OFFSETS_ADDED = (producer, send("AddOffsetsToTxn", 3, {**PRODUCER, "GroupId": "$name"}))
