//! The layouts of the requests of client metrics.

use super::super::Kind::{Bytes, Fixed};
use super::super::{Layout, field};

pub(super) const GET_SUBSCRIPTIONS: Layout = Layout { flexible_from: 0, fields: &[field(0, Fixed(16))] };

pub(super) const PUSH: Layout = Layout {
    flexible_from: 0,
    fields: &[field(0, Fixed(16)), field(0, Fixed(4)), field(0, Fixed(1)), field(0, Fixed(1)), field(0, Bytes)],
};
