//! The layouts of ShareFetch and ShareAcknowledge.

use super::super::Kind::{Array, Fixed, Struct, Text};
use super::super::{Field, Layout, field};

const BATCHES: Field = field(0, Array(&Struct(&[field(0, Fixed(16)), field(0, Array(&Fixed(1)))])));

const TOPICS: Field =
    field(0, Array(&Struct(&[field(0, Fixed(16)), field(0, Array(&Struct(&[field(0, Fixed(4)), BATCHES])))])));

pub(super) const SHARE_FETCH: Layout = Layout {
    flexible_from: 0,
    fields: &[
        field(0, Text),
        field(0, Text),
        // The session's epoch and five limits.
        field(0, Fixed(24)),
        field(2, Fixed(2)),
        TOPICS,
        field(0, Array(&Struct(&[field(0, Fixed(16)), field(0, Array(&Fixed(4)))]))),
    ],
};

pub(super) const SHARE_ACKNOWLEDGE: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Text), field(0, Text), field(0, Fixed(4)), field(2, Fixed(1)), TOPICS],
};
