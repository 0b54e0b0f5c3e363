//! Protobuf's wire types, which are the low three bits of a field's tag.

pub(super) const VARINT: u64 = 0;
pub(super) const I64: u64 = 1;
pub(super) const LEN: u64 = 2;
pub(super) const START_GROUP: u64 = 3;
pub(super) const END_GROUP: u64 = 4;
pub(super) const I32: u64 = 5;
