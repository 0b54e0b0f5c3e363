//! Decides from a checkpoint's contents at which batch a query resumes.

use crate::checkpoint::{CommitMetadata, OffsetSeq, OffsetText};

/// The latest entries of a checkpoint's offset and commit logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckpointState {
    /// The highest batch in `offsets/` with its content.
    pub latest_offsets: Option<(i64, OffsetSeq)>,
    /// The content of `offsets/N-1`, where N is the highest batch.
    pub previous_offsets: Option<OffsetSeq>,
    /// The highest batch in `commits/` with its content.
    pub latest_commit: Option<(i64, CommitMetadata)>,
    /// How many sources the query has now.
    pub sources: usize,
}

/// The point at which a query starts or resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Nothing was ever planned: batch 0 is next.
    NewQuery,
    /// `offsets/batch` exists without a commit, so the batch is rerun over the same range.
    RunAgain {
        batch: i64,
        /// The end offsets of the previous batch; `None` for batch 0, which starts at the initial offsets.
        start: Option<Vec<OffsetText>>,
        end: Vec<OffsetText>,
    },
    /// `batch` is committed: the next one starts at its end.
    StartAfter {
        /// The last committed batch.
        batch: i64,
        end: Vec<OffsetText>,
    },
}

/// The reason why a query cannot resume from a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// `offsets/N-1` is missing although N is not committed.
    #[error("batch {0} doesn't exist")]
    PreviousBatchMissing(i64),
    /// The number of sources changed since the checkpoint was written.
    #[error(
        "There are [{had}] sources in the checkpoint offsets and now there are [{has}] sources requested by the query. Cannot continue."
    )]
    SourcesChanged {
        /// Sources in the checkpoint.
        had: usize,
        /// Sources of the query.
        has: usize,
    },
    /// A commit without the offsets of its batch.
    #[error("batch {0} is committed but its offsets are missing from the offset log")]
    CommitWithoutOffsets(i64),
}

/// Decides where a query begins.
///
/// # Errors
/// When the checkpoint contradicts itself or belongs to another query.
pub fn decide(state: CheckpointState) -> Result<Start, RecoveryError> {
    let Some((batch, offsets)) = state.latest_offsets else {
        return match state.latest_commit {
            Some((committed, _)) => Err(RecoveryError::CommitWithoutOffsets(committed)),
            None => Ok(Start::NewQuery),
        };
    };

    let check_sources = |offsets: &OffsetSeq| {
        let had = offsets.sources.len();
        if had == state.sources { Ok(()) } else { Err(RecoveryError::SourcesChanged { had, has: state.sources }) }
    };
    check_sources(&offsets)?;

    if let Some((committed, _)) = state.latest_commit {
        if committed > batch {
            return Err(RecoveryError::CommitWithoutOffsets(committed));
        }
        if committed == batch {
            return Ok(Start::StartAfter { batch, end: offsets.sources });
        }
    }

    let start = match (batch, state.previous_offsets) {
        (0, _) => None,
        (_, Some(previous)) => {
            check_sources(&previous)?;
            Some(previous.sources)
        }
        (_, None) => return Err(RecoveryError::PreviousBatchMissing(batch - 1)),
    };
    Ok(Start::RunAgain { batch, start, end: offsets.sources })
}
