//! The layouts of the requests to share coordinators, and of their responses.

use crate::guard::Kind::{Array, Fixed, Struct, Text};
use crate::guard::{Field, Layout, field};
use crate::messages::ApiKey;

/// All of these messages end in a list of topic ids, each with a list of partitions that begin with their index.
macro_rules! layout {
    ([$($head:expr),*], [$($partition:expr),*]) => {
        &const {
            const PARTITION: &[Field] = &[field(0, Fixed(4)), $($partition),*];
            const TOPIC: &[Field] = &[field(0, Fixed(16)), field(0, Array(&Struct(PARTITION)))];
            const FIELDS: &[Field] = &[$($head,)* field(0, Array(&Struct(TOPIC)))];
            Layout { flexible_from: 0, fields: FIELDS }
        }
    };
}

const GROUP: Field = field(0, Text);
const EPOCH: Field = field(0, Fixed(4));
const OFFSET: Field = field(0, Fixed(8));
const COMPLETE_COUNT: Field = field(1, Fixed(4));
const BATCHES: Field = field(0, Array(&Struct(&[OFFSET, OFFSET, field(0, Fixed(1)), field(0, Fixed(2))])));
const ERROR: Field = field(0, Fixed(2));
const MESSAGE: Field = field(0, Text);

pub(super) fn layout(key: ApiKey) -> Option<&'static Layout> {
    Some(match key {
        ApiKey::InitializeShareGroupState => layout!([GROUP], [EPOCH, OFFSET]),
        ApiKey::ReadShareGroupState | ApiKey::ReadShareGroupStateSummary => layout!([GROUP], [EPOCH]),
        ApiKey::WriteShareGroupState => layout!([GROUP], [EPOCH, EPOCH, OFFSET, COMPLETE_COUNT, BATCHES]),
        ApiKey::DeleteShareGroupState => layout!([GROUP], []),
        _ => return None,
    })
}

pub(in crate::guard) fn response_layout(key: ApiKey) -> Option<&'static Layout> {
    Some(match key {
        ApiKey::InitializeShareGroupState | ApiKey::WriteShareGroupState | ApiKey::DeleteShareGroupState => {
            layout!([], [ERROR, MESSAGE])
        }
        ApiKey::ReadShareGroupState => layout!([], [ERROR, MESSAGE, EPOCH, OFFSET, BATCHES]),
        ApiKey::ReadShareGroupStateSummary => layout!([], [ERROR, MESSAGE, EPOCH, EPOCH, OFFSET, COMPLETE_COUNT]),
        _ => return None,
    })
}
