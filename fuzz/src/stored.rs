//! A record in a coordinator's topic: one byte for the length of the key, the key, and the value, which a tombstone lacks.
//! What a coordinator reads, it can write and read again.

use andiron_coordinator::Record;
use andiron_coordinator::share_state::ShareRecord;
use andiron_coordinator::transactions::TransactionRecord;

use crate::memory::{Allowance, within};

/// An element of one byte becomes a structure, in a list that grows by doubling, and is decoded twice.
const FACTOR: usize = 512;
const SMALL_BYTES: usize = 4 << 10;

/// Offers `data` to the coordinators of groups, of share state and of transactions.
pub fn stored(data: &[u8]) {
    let Some((&length, rest)) = data.split_first() else { return };
    let length = if cfg!(feature = "planted") { usize::from(length) } else { usize::from(length).min(rest.len()) };
    let (key, value) = rest.split_at(length);
    let value = Some(value).filter(|value| !value.is_empty());

    macro_rules! read_back {
        ($record:ty) => {
            if let Ok(record) = <$record>::decode(Some(key), value) {
                let written = record.encode().unwrap_or_else(|error| panic!("{record:?}: {error}"));
                let again = <$record>::decode(Some(&written.0), written.1.as_deref());
                let again = again.unwrap_or_else(|error| panic!("{record:?}: {error}"));
                assert_eq!(again.encode().ok(), Some(written));
            }
        };
    }
    let total = SMALL_BYTES + FACTOR * data.len();
    within(Allowance { single: total, total }, || {
        read_back!(Record);
        read_back!(ShareRecord);
        read_back!(TransactionRecord);
    });
}
