"""Requests to the group and transaction coordinators, in each state of a group or a transaction."""
from . import share_steps, steps, streams_steps
from .cases import Template
from .steps import CONSUMER_JOIN, INIT, JOIN, MEMBER, OFFSETS, PRODUCER, consumer_group_state, group_offsets, group_state, send, transaction_state

GROUPS = {
    "stable group": (steps.committed, steps.joined, steps.synced),
    "no group": (),
    "empty group": (steps.committed,),
    "pending member": (steps.member_id_required,),
    "unsynced group": (steps.joined,),
    "static member": (steps.joined_static, steps.synced),
    "consumer group": (steps.committed, steps.consumer_joined),
    "share group": (share_steps.joined,),
    "streams group": (steps.committed, streams_steps.joined),
}
TRANSACTIONS = {
    "ongoing": steps.ONGOING,
    "empty": (steps.producer,),
    "fenced": (steps.producer, steps.producer),
    **{f"{'committed' if commit else 'aborted'} by v{version}": (*steps.ONGOING, *steps.end_transaction(commit, version))
       for commit in (True, False) for version in (3, 5)},
}
# For requests that create what they name. A blank id is valid, and would be shared by several cases.
IDS = [None, "", "$name-unknown", "$name é/?"]
FEW_VALUES = {"MemberId": ["", "unknown"], "GroupInstanceId": ["instance"], "GenerationId": [-1, 0, 2], "GenerationIdOrMemberEpoch": [-1, 0, 2, 3],
              "MemberEpoch": [-1, 1, 2], "ProducerEpoch": [1, 2], "V3AndBelowProducerEpoch": [1], "Committed": [False], "VerifyOnly": [True]}


def in_states(states, api, body, check=(), **options):
    """All fields vary in the first state; in the others those that identify the member or the producer."""
    (name, setup), *others = states.items()
    yield Template(api, name, body, setup, check, **options)
    for name, setup in others:
        yield Template(api, name, body, setup, check, vary=list(FEW_VALUES), values=FEW_VALUES)


def classic_groups():
    yield Template("JoinGroup", "new group", JOIN, check=[group_state], values={"GroupId": IDS})
    for name, setup in GROUPS.items():
        # A second member would wait for the first one to join again, so the member id is never empty.
        yield Template("JoinGroup", name, {**JOIN, "MemberId": "$member"}, setup, [group_state],
                       vary=["MemberId", "GroupInstanceId", "ProtocolType", "Protocols", "Name"],
                       values={**FEW_VALUES, "MemberId": ["unknown"], "ProtocolType": ["", "connect"], "Name": ["other"]})
    yield Template("JoinGroup", "static member returns", {**JOIN, "GroupInstanceId": "instance"}, GROUPS["static member"], [group_state],
                   vary=["MemberId", "Metadata"], since=5)
    yield from in_states({"unsynced group": (), **GROUPS}, "SyncGroup", steps.SYNC, [group_state])
    yield from in_states(GROUPS, "Heartbeat", MEMBER)
    yield from in_states(GROUPS, "LeaveGroup", {**MEMBER, "Members": [{"MemberId": "$member"}]}, [group_state])
    yield from in_states(GROUPS, "DescribeGroups", {"Groups": ["$name"]})
    yield from in_states(GROUPS, "DeleteGroups", {"GroupsNames": ["$name"]}, [group_state, group_offsets])
    yield from in_states(GROUPS, "ListGroups", {})
    yield Template("ListGroups", "filters", {"StatesFilter": ["Stable"], "TypesFilter": ["classic"]}, GROUPS["stable group"],
                   more={"StatesFilter": ["STABLE", " stable ", "Empty"], "TypesFilter": ["Classic", " classic", "consumer", "share", "streams"]},
                   since=4)


def consumer_groups():
    api, check = "ConsumerGroupHeartbeat", [consumer_group_state]
    more = {"ServerAssignor": ["range", "uniform"], "SubscribedTopicRegex": ["("]}
    # Apache Kafka resolves a pattern in the background, so the state after it is not compared.
    yield Template(api, "pattern", {**CONSUMER_JOIN, "SubscribedTopicNames": None}, vary=["SubscribedTopicRegex"], more=more)
    yield Template(api, "join", CONSUMER_JOIN, (), check, more=more, values={"RebalanceTimeoutMs": [-2, -1, 0], "SubscribedTopicRegex": [""]})
    owned = [{"TopicId": steps.id_of("shared"), "Partitions": [0, 1]}]
    yield Template(api, "member", {**MEMBER, "MemberEpoch": "$epoch", "TopicPartitions": owned}, [steps.consumer_joined], check, more=more,
                   values={"SubscribedTopicRegex": [""]})
    static = {**CONSUMER_JOIN, "InstanceId": "instance"}
    for member in "member", "other":
        yield Template(api, f"instance id of {member}", {**static, "MemberId": member}, [send(api, 1, static)], check, vary=["MemberEpoch"])
    # Another topic, since the assignment of a common one depends on random member ids.
    other = {**CONSUMER_JOIN, "MemberId": "other", "SubscribedTopicNames": ["markers"]}
    for name, setup in GROUPS.items():
        yield Template(api, name, other, setup, check, vary=["MemberEpoch"], values=FEW_VALUES)
    yield from in_states({"consumer group": (), **GROUPS}, "ConsumerGroupDescribe", {"GroupIds": ["$name"]})


def offsets():
    yield from in_states(GROUPS, "OffsetCommit", {**OFFSETS, **MEMBER, "GenerationIdOrMemberEpoch": 1}, [group_offsets],
                         more={"CommittedMetadata": ["m" * 4096, "m" * 4097, "é" * 4096]})
    yield from in_states({"no group": (), **GROUPS}, "OffsetDelete", OFFSETS, [group_offsets], vary=["Name"])
    yield Template("OffsetDelete", "plain", OFFSETS, [steps.committed], [group_offsets])
    for name, setup in GROUPS.items():
        yield Template("OffsetCommit", f"administrator, {name}", OFFSETS, setup, [group_offsets], vary=())
    yield Template("OffsetCommit", "administrator", OFFSETS, [steps.delete_blank_groups_afterwards], vary=["GroupId"])
    group = {"GroupId": "$name", "Topics": [{**steps.SHARED, "PartitionIndexes": [0]}]}
    yield from in_states(GROUPS, "OffsetFetch", {**group, "Groups": [group]})
    pending = (steps.committed, *steps.OFFSETS_ADDED, send("TxnOffsetCommit", 3, {**PRODUCER, **OFFSETS}))
    yield Template("OffsetFetch", "pending offsets", {**group, "Groups": [group], "RequireStable": True}, pending, vary=["Topics", "RequireStable"])


def transactions():
    check = [transaction_state]
    ids = {"TransactionalId": IDS}
    yield Template("InitProducerId", "new id", INIT, (), check, values=ids, more={"TransactionTimeoutMs": [900_000, 900_001]})
    yield Template("InitProducerId", "idempotent", {"TransactionalId": None}, values=ids)
    yield from in_states({"empty": (), **TRANSACTIONS}, "InitProducerId", {**INIT, **PRODUCER}, check, values=ids)
    yield from in_states({"empty": (), **TRANSACTIONS}, "AddPartitionsToTxn", steps.add_partitions("markers"), check)
    yield from in_states(TRANSACTIONS, "AddOffsetsToTxn", {**PRODUCER, "GroupId": "$name"}, check)
    yield from in_states(TRANSACTIONS, "EndTxn", {**PRODUCER, "Committed": True}, check)
    yield from in_states(TRANSACTIONS, "DescribeTransactions", {"TransactionalIds": ["$name"]})
    groups = {name: (*setup, *steps.OFFSETS_ADDED) for name, setup in GROUPS.items()}
    yield from in_states(groups, "TxnOffsetCommit", {**PRODUCER, **OFFSETS, **MEMBER, "GenerationIdOrMemberEpoch": 1}, [group_offsets],
                         values={"GroupId": [None, "$name-unknown"]}, more={"CommittedMetadata": ["m" * 4097]})
    yield Template("TxnOffsetCommit", "offsets not added", {**PRODUCER, **OFFSETS}, [steps.producer], [group_offsets, transaction_state], vary=())
    yield Template("ListTransactions", "plain", {"StateFilters": ["Ongoing"], "ProducerIdFilters": ["$producer"]}, steps.ONGOING,
                   values={"DurationFilter": [-2, 2**63 - 1]},
                   more={"StateFilters": ["ongoing", "Empty", "Dead"], "TransactionalIdPattern": ["case", "case.*", "("]})
    marker = {**PRODUCER, "Topics": [{"Name": "$name", "PartitionIndexes": [0]}]}
    yield Template("WriteTxnMarkers", "plain", {"Markers": [marker]}, steps.UNCOMMITTED_RECORDS, [steps.log_contents])


TEMPLATES = [Template("FindCoordinator", "plain", {"Key": "$name", "CoordinatorKeys": ["$name"]}),
             *classic_groups(), *consumer_groups(), *offsets(), *transactions()]
