//! The share coordinator: how far each share group has come in each partition. One [`ShareCoordinator`] is the machine of
//! one partition of `__share_group_state`. It is pure, like the other coordinators.
//!
//! The topic is not compacted. A share partition's state is a snapshot and the updates after it, and the machine emits
//! [`Answer::Trim`] with [`Ticket::UNSOLICITED`] when the records before an offset are no longer needed.
//!
//! [`Ticket::UNSOLICITED`]: andiron_replication::machine::Ticket::UNSOLICITED

mod batches;
mod calls;
mod machine;
mod record;
mod upkeep;
pub mod wire;

pub use crate::record::share_state::StateBatch;
pub use calls::{Answer, Call, Operation, Reply, ShareKey, ShareState, StateError, StateSummary, StateWrite};
pub use machine::{ShareCoordinator, ShareCoordinatorConfig};
pub use record::{Change, ShareRecord, ShareRecordError};
