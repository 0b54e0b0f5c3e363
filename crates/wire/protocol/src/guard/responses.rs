//! The wire layout of each response that a node reads from another node.

use super::Kind::{Array, Bytes, Fixed, Struct, Text};
use super::{Kind, Layout, field, tagged, until};
use crate::messages::ApiKey;

/// The layout of a response, if nodes send its request to each other.
pub(super) fn layout(key: ApiKey) -> Option<&'static Layout> {
    Some(match key {
        ApiKey::Produce => &PRODUCE,
        ApiKey::Fetch => &FETCH,
        ApiKey::ListOffsets => &LIST_OFFSETS,
        ApiKey::OffsetForLeaderEpoch => &OFFSET_FOR_LEADER_EPOCH,
        ApiKey::ApiVersions => &API_VERSIONS,
        ApiKey::AddPartitionsToTxn => &ADD_PARTITIONS_TO_TXN,
        ApiKey::WriteTxnMarkers => &WRITE_TXN_MARKERS,
        ApiKey::Vote => &VOTE,
        ApiKey::BeginQuorumEpoch => &BEGIN_QUORUM_EPOCH,
        ApiKey::EndQuorumEpoch => &END_QUORUM_EPOCH,
        ApiKey::FetchSnapshot => &FETCH_SNAPSHOT,
        ApiKey::DescribeQuorum => &DESCRIBE_QUORUM,
        ApiKey::AddRaftVoter => &ADD_RAFT_VOTER,
        ApiKey::RemoveRaftVoter => &REMOVE_RAFT_VOTER,
        ApiKey::UpdateRaftVoter => &UPDATE_RAFT_VOTER,
        ApiKey::ControllerRegistration => &CONTROLLER_REGISTRATION,
        ApiKey::BrokerRegistration => &BROKER_REGISTRATION,
        ApiKey::BrokerHeartbeat => &BROKER_HEARTBEAT,
        ApiKey::AlterPartition => &ALTER_PARTITION,
        ApiKey::AllocateProducerIds => &ALLOCATE_PRODUCER_IDS,
        ApiKey::AssignReplicasToDirs => &ASSIGN_REPLICAS_TO_DIRS,
        ApiKey::DescribeLogDirs => &DESCRIBE_LOG_DIRS,
        ApiKey::Envelope => &ENVELOPE,
        ApiKey::CreateTopics => &CREATE_TOPICS,
        ApiKey::DeleteTopics => &DELETE_TOPICS,
        ApiKey::CreatePartitions => &CREATE_PARTITIONS,
        ApiKey::AlterConfigs => &ALTER_CONFIGS,
        ApiKey::IncrementalAlterConfigs => &INCREMENTAL_ALTER_CONFIGS,
        ApiKey::UpdateFeatures => &UPDATE_FEATURES,
        ApiKey::ElectLeaders => &ELECT_LEADERS,
        ApiKey::AlterPartitionReassignments => &ALTER_PARTITION_REASSIGNMENTS,
        ApiKey::AlterClientQuotas => &ALTER_CLIENT_QUOTAS,
        ApiKey::AlterUserScramCredentials => &ALTER_USER_SCRAM_CREDENTIALS,
        ApiKey::CreateAcls => &CREATE_ACLS,
        ApiKey::DeleteAcls => &DELETE_ACLS,
        ApiKey::UnregisterBroker | ApiKey::UnregisterController => &UNREGISTER_NODE,
        _ => return super::layouts::share_state::response_layout(key),
    })
}

const PRODUCE: Layout = Layout {
    flexible_from: 9,
    fields: &[
        field(
            0,
            Array(&Struct(&[
                until(0, 12, Text),
                field(13, Fixed(16)),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(0, Fixed(8)),
                        field(2, Fixed(8)),
                        field(5, Fixed(8)),
                        field(8, Array(&Struct(&[field(8, Fixed(4)), field(8, Text)]))),
                        field(8, Text),
                        tagged(10, 0, Struct(&[field(10, Fixed(4)), field(10, Fixed(4))])),
                    ])),
                ),
            ])),
        ),
        field(1, Fixed(4)),
        tagged(10, 0, Array(&Struct(&[field(10, Fixed(4)), field(10, Text), field(10, Fixed(4)), field(10, Text)]))),
    ],
};

const FETCH: Layout = Layout {
    flexible_from: 12,
    fields: &[
        field(1, Fixed(4)),
        field(7, Fixed(2)),
        field(7, Fixed(4)),
        field(
            0,
            Array(&Struct(&[
                until(0, 12, Text),
                field(13, Fixed(16)),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(0, Fixed(8)),
                        field(4, Fixed(8)),
                        field(5, Fixed(8)),
                        tagged(12, 0, Struct(&[field(12, Fixed(4)), field(12, Fixed(8))])),
                        tagged(12, 1, Struct(&[field(12, Fixed(4)), field(12, Fixed(4))])),
                        tagged(12, 2, Struct(&[field(0, Fixed(8)), field(0, Fixed(4))])),
                        field(4, Array(&Struct(&[field(4, Fixed(8)), field(4, Fixed(8))]))),
                        field(11, Fixed(4)),
                        field(0, Bytes),
                    ])),
                ),
            ])),
        ),
        tagged(16, 0, Array(&Struct(&[field(16, Fixed(4)), field(16, Text), field(16, Fixed(4)), field(16, Text)]))),
    ],
};

const LIST_OFFSETS: Layout = Layout {
    flexible_from: 6,
    fields: &[
        field(2, Fixed(4)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(1, Fixed(8)),
                        field(1, Fixed(8)),
                        field(4, Fixed(4)),
                    ])),
                ),
            ])),
        ),
    ],
};

const OFFSET_FOR_LEADER_EPOCH: Layout = Layout {
    flexible_from: 4,
    fields: &[
        field(2, Fixed(4)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[field(0, Fixed(2)), field(0, Fixed(4)), field(1, Fixed(4)), field(0, Fixed(8))])),
                ),
            ])),
        ),
    ],
};

const API_VERSIONS: Layout = Layout {
    flexible_from: 3,
    fields: &[
        field(0, Fixed(2)),
        field(0, Array(&Struct(&[field(0, Fixed(2)), field(0, Fixed(2)), field(0, Fixed(2))]))),
        field(1, Fixed(4)),
        tagged(3, 0, Array(&Struct(&[field(3, Text), field(3, Fixed(2)), field(3, Fixed(2))]))),
        tagged(3, 1, Fixed(8)),
        tagged(3, 2, Array(&Struct(&[field(3, Text), field(3, Fixed(2)), field(3, Fixed(2))]))),
        tagged(3, 3, Fixed(1)),
    ],
};

const ADD_PARTITIONS_TO_TXN: Layout = Layout {
    flexible_from: 3,
    fields: &[
        field(0, Fixed(4)),
        field(4, Fixed(2)),
        field(
            4,
            Array(&Struct(&[
                field(4, Text),
                field(
                    4,
                    Array(&Struct(&[
                        field(0, Text),
                        field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2))]))),
                    ])),
                ),
            ])),
        ),
        until(
            0,
            3,
            Array(&Struct(&[field(0, Text), field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2))])))])),
        ),
    ],
};

const WRITE_TXN_MARKERS: Layout = Layout {
    flexible_from: 1,
    fields: &[field(
        0,
        Array(&Struct(&[
            field(0, Fixed(8)),
            field(
                0,
                Array(&Struct(&[field(0, Text), field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2))])))])),
            ),
        ])),
    )],
};

const VOTE: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(0, Fixed(4)),
                        field(0, Fixed(4)),
                        field(0, Fixed(1)),
                    ])),
                ),
            ])),
        ),
        tagged(1, 0, Array(&Struct(&[field(1, Fixed(4)), field(1, Text), field(1, Fixed(2))]))),
    ],
};

const BEGIN_QUORUM_EPOCH: Layout = Layout {
    flexible_from: 1,
    fields: &[
        field(0, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Fixed(4)), field(0, Fixed(4))])),
                ),
            ])),
        ),
        tagged(1, 0, Array(&Struct(&[field(1, Fixed(4)), field(1, Text), field(1, Fixed(2))]))),
    ],
};

const END_QUORUM_EPOCH: Layout = BEGIN_QUORUM_EPOCH;

const FETCH_SNAPSHOT: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(0, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(0, Struct(&[field(0, Fixed(8)), field(0, Fixed(4))])),
                        tagged(0, 0, Struct(&[field(0, Fixed(4)), field(0, Fixed(4))])),
                        field(0, Fixed(8)),
                        field(0, Fixed(8)),
                        field(0, Bytes),
                    ])),
                ),
            ])),
        ),
        tagged(1, 0, Array(&Struct(&[field(1, Fixed(4)), field(1, Text), field(1, Fixed(2))]))),
    ],
};

const REPLICA_STATE: Kind =
    Struct(&[field(0, Fixed(4)), field(2, Fixed(16)), field(0, Fixed(8)), field(1, Fixed(8)), field(1, Fixed(8))]);

const DESCRIBE_QUORUM: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(2)),
        field(2, Text),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(2, Text),
                        field(0, Fixed(4)),
                        field(0, Fixed(4)),
                        field(0, Fixed(8)),
                        field(0, Array(&REPLICA_STATE)),
                        field(0, Array(&REPLICA_STATE)),
                    ])),
                ),
            ])),
        ),
        field(
            2,
            Array(&Struct(&[
                field(2, Fixed(4)),
                field(2, Array(&Struct(&[field(2, Text), field(2, Text), field(2, Fixed(2))]))),
            ])),
        ),
    ],
};

const ADD_RAFT_VOTER: Layout =
    Layout { flexible_from: 0, fields: &[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Text)] };

const REMOVE_RAFT_VOTER: Layout = ADD_RAFT_VOTER;

const UPDATE_RAFT_VOTER: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(0, Fixed(2)),
        tagged(0, 0, Struct(&[field(0, Fixed(4)), field(0, Fixed(4)), field(0, Text), field(0, Fixed(4))])),
    ],
};

const CONTROLLER_REGISTRATION: Layout = ADD_RAFT_VOTER;

const BROKER_REGISTRATION: Layout =
    Layout { flexible_from: 0, fields: &[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Fixed(8))] };

const BROKER_HEARTBEAT: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Fixed(1)), field(0, Fixed(1)), field(0, Fixed(1))],
};

const ALTER_PARTITION: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(0, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(2, Fixed(16)),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(4)),
                        field(0, Fixed(2)),
                        field(0, Fixed(4)),
                        field(0, Fixed(4)),
                        field(0, Array(&Fixed(4))),
                        field(1, Fixed(1)),
                        field(0, Fixed(4)),
                    ])),
                ),
            ])),
        ),
    ],
};

const ALLOCATE_PRODUCER_IDS: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Fixed(8)), field(0, Fixed(4))],
};

const ASSIGN_REPLICAS_TO_DIRS: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(0, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(0, Fixed(16)),
                field(
                    0,
                    Array(&Struct(&[
                        field(0, Fixed(16)),
                        field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2))]))),
                    ])),
                ),
            ])),
        ),
    ],
};

const LOG_DIR_PARTITION: Kind =
    Struct(&[field(0, Fixed(4)), field(0, Fixed(8)), field(0, Fixed(8)), field(0, Fixed(1))]);

const LOG_DIR: Kind = Struct(&[
    field(0, Fixed(2)),
    field(0, Text),
    field(0, Array(&Struct(&[field(0, Text), field(0, Array(&LOG_DIR_PARTITION))]))),
    field(4, Fixed(8)),
    field(4, Fixed(8)),
    field(5, Fixed(1)),
]);

const DESCRIBE_LOG_DIRS: Layout =
    Layout { flexible_from: 2, fields: &[field(0, Fixed(4)), field(3, Fixed(2)), field(0, Array(&LOG_DIR))] };

const ENVELOPE: Layout = Layout { flexible_from: 0, fields: &[field(0, Bytes), field(0, Fixed(2))] };

const CREATE_TOPICS: Layout = Layout {
    flexible_from: 5,
    fields: &[
        field(2, Fixed(4)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(7, Fixed(16)),
                field(0, Fixed(2)),
                field(1, Text),
                tagged(5, 0, Fixed(2)),
                field(5, Fixed(4)),
                field(5, Fixed(2)),
                field(
                    5,
                    Array(&Struct(&[
                        field(5, Text),
                        field(5, Text),
                        field(5, Fixed(1)),
                        field(5, Fixed(1)),
                        field(5, Fixed(1)),
                    ])),
                ),
            ])),
        ),
    ],
};

const DELETE_TOPICS: Layout = Layout {
    flexible_from: 4,
    fields: &[
        field(1, Fixed(4)),
        field(0, Array(&Struct(&[field(0, Text), field(6, Fixed(16)), field(0, Fixed(2)), field(5, Text)]))),
    ],
};

const CREATE_PARTITIONS: Layout = Layout {
    flexible_from: 2,
    fields: &[field(0, Fixed(4)), field(0, Array(&Struct(&[field(0, Text), field(0, Fixed(2)), field(0, Text)])))],
};

const ALTER_CONFIGS: Layout = Layout {
    flexible_from: 2,
    fields: &[
        field(0, Fixed(4)),
        field(0, Array(&Struct(&[field(0, Fixed(2)), field(0, Text), field(0, Fixed(1)), field(0, Text)]))),
    ],
};

const INCREMENTAL_ALTER_CONFIGS: Layout = Layout {
    flexible_from: 1,
    fields: &[
        field(0, Fixed(4)),
        field(0, Array(&Struct(&[field(0, Fixed(2)), field(0, Text), field(0, Fixed(1)), field(0, Text)]))),
    ],
};

const UPDATE_FEATURES: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(0, Fixed(2)),
        field(0, Text),
        until(0, 1, Array(&Struct(&[field(0, Text), field(0, Fixed(2)), field(0, Text)]))),
    ],
};

const ELECT_LEADERS: Layout = Layout {
    flexible_from: 2,
    fields: &[
        field(0, Fixed(4)),
        field(1, Fixed(2)),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Text)]))),
            ])),
        ),
    ],
};

const ALTER_PARTITION_REASSIGNMENTS: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Fixed(4)),
        field(1, Fixed(1)),
        field(0, Fixed(2)),
        field(0, Text),
        field(
            0,
            Array(&Struct(&[
                field(0, Text),
                field(0, Array(&Struct(&[field(0, Fixed(4)), field(0, Fixed(2)), field(0, Text)]))),
            ])),
        ),
    ],
};

const ALTER_CLIENT_QUOTAS: Layout = Layout {
    flexible_from: 1,
    fields: &[
        field(0, Fixed(4)),
        field(
            0,
            Array(&Struct(&[
                field(0, Fixed(2)),
                field(0, Text),
                field(0, Array(&Struct(&[field(0, Text), field(0, Text)]))),
            ])),
        ),
    ],
};

const ALTER_USER_SCRAM_CREDENTIALS: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Fixed(4)), field(0, Array(&Struct(&[field(0, Text), field(0, Fixed(2)), field(0, Text)])))],
};

const CREATE_ACLS: Layout = Layout {
    flexible_from: 2,
    fields: &[field(0, Fixed(4)), field(0, Array(&Struct(&[field(0, Fixed(2)), field(0, Text)])))],
};

const DELETED_ACL: Kind = Struct(&[
    field(0, Fixed(2)),
    field(0, Text),
    field(0, Fixed(1)),
    field(0, Text),
    field(1, Fixed(1)),
    field(0, Text),
    field(0, Text),
    field(0, Fixed(1)),
    field(0, Fixed(1)),
]);

const DELETE_ACLS: Layout = Layout {
    flexible_from: 2,
    fields: &[
        field(0, Fixed(4)),
        field(0, Array(&Struct(&[field(0, Fixed(2)), field(0, Text), field(0, Array(&DELETED_ACL))]))),
    ],
};

const UNREGISTER_NODE: Layout = ADD_RAFT_VOTER;
