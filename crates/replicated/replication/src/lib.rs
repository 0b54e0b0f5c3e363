//! Replication logic: quorum state files, ISR and high-watermark tracking, and the replicated state machine. Pure: no
//! clock, no file, no socket.

pub mod limits;
pub mod machine;
pub mod partition;
pub mod quorum;
