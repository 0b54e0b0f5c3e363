//! Andiron's extension of ListOffsets that finds where the records up to a point in time end. Timestamps need not rise
//! with offsets, so Kafka's own lookup finds only where such a period begins.
//!
//! Both messages are a tagged field at the top level, and concern the one partition that the request names. A broker
//! that cannot answer leaves the field out, as Apache Kafka does.

use bytes::{Buf, Bytes};

pub const TIME_BOUND_TAG: i32 = 32_003;

/// Asks for the records in `from..until` with a timestamp of at most `timestamp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeBoundRequest {
    pub timestamp: i64,
    pub from: i64,
    pub until: i64,
}

/// No record in `end..examined` matches. The work for one request is limited, so the client goes on from `examined`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeBound {
    pub end: i64,
    pub examined: i64,
}

impl TimeBoundRequest {
    pub fn encode(self) -> Bytes {
        [self.timestamp, self.from, self.until].map(i64::to_be_bytes).concat().into()
    }

    pub fn decode(mut field: &[u8]) -> Option<Self> {
        let mut next = || field.try_get_i64().ok();
        Some(Self { timestamp: next()?, from: next()?, until: next()? })
    }
}

impl TimeBound {
    pub fn encode(self) -> Bytes {
        [self.end, self.examined].map(i64::to_be_bytes).concat().into()
    }

    pub fn decode(mut field: &[u8]) -> Option<Self> {
        let mut next = || field.try_get_i64().ok();
        Some(Self { end: next()?, examined: next()? })
    }
}
