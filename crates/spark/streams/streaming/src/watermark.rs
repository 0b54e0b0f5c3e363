//! A query's event-time watermark. It is computed after a batch and takes effect in the next one.

use crate::recovery::CheckpointState;

/// The setting that chooses the [`Policy`]. A checkpoint keeps the value of its first run.
pub const POLICY_CONF: &str = "spark.sql.streaming.multipleWatermarkPolicy";

/// How the watermarks of several `withWatermark` nodes combine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Min,
    Max,
}

impl Policy {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Min, Self::Max].into_iter().find(|policy| policy.name().eq_ignore_ascii_case(text))
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Min => "min",
            Self::Max => "max",
        }
    }
}

/// The watermarks of the current batch, in milliseconds since the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watermarks {
    pub policy: Policy,
    /// The previous batch's watermark. Rows up to it are late.
    pub previous_ms: i64,
    /// The batch's own watermark. State up to it is evicted.
    pub current_ms: i64,
    /// The watermark of each node in this run.
    nodes_ms: Vec<i64>,
}

impl Watermarks {
    /// The watermarks of the first batch of a run. `policy` applies if the checkpoint has none.
    #[must_use]
    pub fn recover(state: &CheckpointState, policy: Policy) -> Self {
        let Some((batch, latest)) = &state.latest_offsets else { return Self { policy, ..Self::default() } };
        let stored = latest.metadata.as_ref().and_then(|metadata| Policy::parse(metadata.conf.get(POLICY_CONF)?));
        let [previous_ms, latest_ms] = [state.previous_offsets.as_ref(), Some(latest)]
            .map(|offsets| offsets.and_then(|it| it.metadata.as_ref()).map_or(0, |it| it.batch_watermark_ms));

        let (previous_ms, current_ms) = match &state.latest_commit {
            Some((committed, commit)) if committed == batch => {
                (latest_ms, latest_ms.max(commit.next_batch_watermark_ms))
            }
            _ => (previous_ms, latest_ms),
        };
        Self { policy: stored.unwrap_or(policy), previous_ms, current_ms, nodes_ms: Vec::new() }
    }

    /// Moves on to the next batch. `candidates_ms` has for each node its latest event time less its delay, or `None` if
    /// it saw no row.
    pub fn advance(&mut self, candidates_ms: &[Option<i64>]) {
        self.nodes_ms.resize(candidates_ms.len(), 0);
        for (node_ms, candidate_ms) in self.nodes_ms.iter_mut().zip(candidates_ms) {
            *node_ms = candidate_ms.map_or(*node_ms, |ms| ms.max(*node_ms));
        }

        let combined_ms = match self.policy {
            Policy::Min => self.nodes_ms.iter().min(),
            Policy::Max => self.nodes_ms.iter().max(),
        };
        self.previous_ms = self.current_ms;
        self.current_ms = self.current_ms.max(combined_ms.copied().unwrap_or(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::{CommitMetadata, OffsetSeq, OffsetSeqMetadata};

    #[test]
    fn the_policy_combines_the_nodes_and_the_watermark_never_falls() {
        for (policy, expected) in [(Policy::Min, [0, 5, 5, 9]), (Policy::Max, [9, 9, 9, 20])] {
            let mut watermarks = Watermarks::recover(&CheckpointState::default(), policy);
            let batches = [[Some(9), None], [None, Some(5)], [Some(1), Some(2)], [None, Some(20)]];
            let seen = batches.map(|candidates| {
                watermarks.advance(&candidates);
                watermarks.current_ms
            });
            assert_eq!(seen, expected);
        }
    }

    #[test]
    fn a_restart_takes_both_watermarks_and_the_policy_from_the_checkpoint() {
        let offsets = |batch_watermark_ms| {
            let conf = [(POLICY_CONF.to_owned(), "max".to_owned())].into();
            let metadata = OffsetSeqMetadata { batch_watermark_ms, batch_timestamp_ms: 0, conf };
            OffsetSeq { metadata: Some(metadata), sources: Vec::new() }
        };
        for (committed, next_batch_watermark_ms, expected) in [(3, 20, (10, 20)), (4, 30, (20, 30))] {
            let state = CheckpointState {
                latest_offsets: Some((4, offsets(20))),
                previous_offsets: Some(offsets(10)),
                latest_commit: Some((committed, CommitMetadata { next_batch_watermark_ms })),
                sources: 0,
            };
            let recovered = Watermarks::recover(&state, Policy::Min);
            assert_eq!((recovered.policy, (recovered.previous_ms, recovered.current_ms)), (Policy::Max, expected));
        }
    }
}
