//! The layouts of the requests for the members and the start offsets of share groups.

use super::super::Kind::{Array, Fixed, Struct, Text};
use super::super::{Layout, field};

use crate::messages::ApiKey;

/// The layout of a request, if it is one of these.
pub(super) fn layout(key: ApiKey) -> Option<&'static Layout> {
    Some(match key {
        ApiKey::ShareGroupHeartbeat => &HEARTBEAT,
        ApiKey::ShareGroupDescribe => &super::CONSUMER_GROUP_DESCRIBE,
        ApiKey::DescribeShareGroupOffsets => &DESCRIBE_OFFSETS,
        ApiKey::AlterShareGroupOffsets => &ALTER_OFFSETS,
        ApiKey::DeleteShareGroupOffsets => &DELETE_OFFSETS,
        _ => return None,
    })
}

const HEARTBEAT: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Text), field(0, Text), field(0, Fixed(4)), field(0, Text), field(0, Array(&Text))],
};

const DESCRIBE_OFFSETS: Layout = Layout {
    flexible_from: 0,
    fields: &[field(
        0,
        Array(&Struct(&[field(0, Text), field(0, Array(&Struct(&[field(0, Text), field(0, Array(&Fixed(4)))])))])),
    )],
};

const ALTER_OFFSETS: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Text),
        field(0, Array(&Struct(&[field(0, Text), field(0, Array(&Struct(&[field(0, Fixed(12))])))]))),
    ],
};

const DELETE_OFFSETS: Layout =
    Layout { flexible_from: 0, fields: &[field(0, Text), field(0, Array(&Struct(&[field(0, Text)])))] };
