//! The layouts of the requests between the nodes of a cluster, and of voter changes.

use super::super::Kind::{self, Array, Bytes, Fixed, Struct, Text};
use super::super::{Field, Layout, field, tagged, until};

use crate::messages::ApiKey;

/// The layout of a request, if it is one of these.
pub(super) fn layout(key: ApiKey) -> Option<&'static Layout> {
    Some(match key {
        ApiKey::Vote => &VOTE,
        ApiKey::BeginQuorumEpoch => &BEGIN_QUORUM_EPOCH,
        ApiKey::EndQuorumEpoch => &END_QUORUM_EPOCH,
        ApiKey::AlterPartition => &ALTER_PARTITION,
        ApiKey::Envelope => &ENVELOPE,
        ApiKey::FetchSnapshot => &FETCH_SNAPSHOT,
        ApiKey::BrokerRegistration => &BROKER_REGISTRATION,
        ApiKey::BrokerHeartbeat => &BROKER_HEARTBEAT,
        ApiKey::AllocateProducerIds => &ALLOCATE_PRODUCER_IDS,
        ApiKey::ControllerRegistration => &CONTROLLER_REGISTRATION,
        ApiKey::AssignReplicasToDirs => &ASSIGN_REPLICAS_TO_DIRS,
        ApiKey::AddRaftVoter => &ADD_RAFT_VOTER,
        ApiKey::RemoveRaftVoter => &REMOVE_RAFT_VOTER,
        ApiKey::UpdateRaftVoter => &UPDATE_RAFT_VOTER,
        _ => return None,
    })
}

const BYTE: Field = field(0, Fixed(1));
const SHORT: Field = field(0, Fixed(2));
const INT: Field = field(0, Fixed(4));
const LONG: Field = field(0, Fixed(8));
const UUID: Field = field(0, Fixed(16));
const TEXT: Field = field(0, Text);

const fn array(element: &'static Kind) -> Field {
    field(0, Array(element))
}

const ENDPOINT: Kind = Struct(&[TEXT, TEXT, SHORT]);
const LISTENERS: Field = array(&Struct(&[TEXT, TEXT, SHORT, SHORT]));
const FEATURES: Field = array(&Struct(&[TEXT, SHORT, SHORT]));

const VOTE_PARTITION: Kind =
    Struct(&[INT, INT, INT, field(1, Fixed(16)), field(1, Fixed(16)), INT, LONG, field(2, Fixed(1))]);

const VOTE: Layout =
    Layout { flexible_from: 0, fields: &[TEXT, field(1, Fixed(4)), array(&Struct(&[TEXT, array(&VOTE_PARTITION)]))] };

const BEGIN_QUORUM_EPOCH: Layout = Layout {
    flexible_from: 1,
    fields: &[
        TEXT,
        field(1, Fixed(4)),
        array(&Struct(&[TEXT, array(&Struct(&[INT, field(1, Fixed(16)), INT, INT]))])),
        field(1, Array(&ENDPOINT)),
    ],
};

const END_PARTITION: Kind =
    Struct(&[INT, INT, INT, until(0, 0, Array(&Fixed(4))), field(1, Array(&Struct(&[INT, UUID])))]);

const END_QUORUM_EPOCH: Layout = Layout {
    flexible_from: 1,
    fields: &[TEXT, array(&Struct(&[TEXT, array(&END_PARTITION)])), field(1, Array(&ENDPOINT))],
};

const ISR_CHANGE: Kind =
    Struct(&[INT, INT, until(0, 2, Array(&Fixed(4))), field(3, Array(&Struct(&[INT, LONG]))), BYTE, INT]);

const ALTER_PARTITION: Layout =
    Layout { flexible_from: 0, fields: &[INT, LONG, array(&Struct(&[UUID, array(&ISR_CHANGE)]))] };

const ENVELOPE: Layout = Layout { flexible_from: 0, fields: &[field(0, Bytes), field(0, Bytes), field(0, Bytes)] };

const SNAPSHOT_PARTITION: Kind = Struct(&[INT, INT, field(0, Struct(&[LONG, INT])), LONG, tagged(1, 0, Fixed(16))]);

const FETCH_SNAPSHOT: Layout = Layout {
    flexible_from: 0,
    fields: &[tagged(0, 0, Text), INT, INT, array(&Struct(&[TEXT, array(&SNAPSHOT_PARTITION)]))],
};

const BROKER_REGISTRATION: Layout = Layout {
    flexible_from: 0,
    fields: &[
        INT,
        TEXT,
        UUID,
        LISTENERS,
        FEATURES,
        TEXT,
        field(1, Fixed(1)),
        field(2, Array(&Fixed(16))),
        field(3, Fixed(8)),
    ],
};

const BROKER_HEARTBEAT: Layout = Layout {
    flexible_from: 0,
    fields: &[INT, LONG, LONG, BYTE, BYTE, tagged(1, 0, Array(&Fixed(16))), tagged(2, 1, Array(&Fixed(16)))],
};

const ALLOCATE_PRODUCER_IDS: Layout = Layout { flexible_from: 0, fields: &[INT, LONG] };

const CONTROLLER_REGISTRATION: Layout = Layout { flexible_from: 0, fields: &[INT, UUID, BYTE, LISTENERS, FEATURES] };

const ASSIGN_REPLICAS_TO_DIRS: Layout = Layout {
    flexible_from: 0,
    fields: &[INT, LONG, array(&Struct(&[UUID, array(&Struct(&[UUID, array(&Struct(&[INT]))]))]))],
};

const ADD_RAFT_VOTER: Layout =
    Layout { flexible_from: 0, fields: &[TEXT, INT, INT, UUID, array(&ENDPOINT), field(1, Fixed(1))] };

const REMOVE_RAFT_VOTER: Layout = Layout { flexible_from: 0, fields: &[TEXT, INT, UUID] };

const UPDATE_RAFT_VOTER: Layout =
    Layout { flexible_from: 0, fields: &[TEXT, INT, INT, UUID, array(&ENDPOINT), field(0, Struct(&[SHORT, SHORT]))] };
