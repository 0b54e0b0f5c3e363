//! Carries out a decision in steps that can be repeated. Each log gets a new entry, at which a paused run fails.

use std::collections::BTreeSet;

use andiron_connector_api::checkpoint::concurrent;
use andiron_connector_api::connector::Pending;
use andiron_connector_api::connector::rewind::{
    forget_skipped, skip_versions, write_dead_letter_topics, write_restart_offset,
};
use andiron_stateful::rewind as state;
use andiron_store::Location;
use andiron_streaming::checkpoint::{CommitMetadata, OffsetSeq, OffsetSeqMetadata};
use andiron_values::SparkError;
use andiron_values::datetime::now_ms;

use super::folder::{Decision, Folder, QueryDecision, Rewound};
use super::stored_format;
use andiron_engine::Session;

/// Among the settings in an entry of the offset log: the rewind that has written it.
const REWIND_ID: &str = "spark.andiron.rewind.id";

pub(super) struct Steps<'a> {
    pub session: &'a Session,
    id: &'a str,
    /// For tests: the steps before which an attempt has ended. The next attempt ends before the first other one.
    reached: Option<BTreeSet<String>>,
    pub interruption: Option<String>,
}

/// The next step finds out who has written the entry.
fn allow_existing(written: Result<(), SparkError>) -> Result<(), SparkError> {
    written.or_else(|error| if error.class() == concurrent(0).class() { Ok(()) } else { Err(error) })
}

impl<'a> Steps<'a> {
    pub fn new(session: &'a Session, id: &'a str, interrupts: bool) -> Self {
        Self { session, id, reached: interrupts.then(BTreeSet::new), interruption: None }
    }

    /// Precedes each write.
    async fn step(&mut self, name: String) -> Result<(), SparkError> {
        if self.reached.as_mut().is_some_and(|reached| reached.insert(name.clone())) {
            self.interruption = Some(name);
            return Err(SparkError::internal("a test has interrupted the rewind"));
        }
        self.session.conf().check_lease().await
    }

    /// Returns the decision that counts.
    pub fn apply(&mut self, decision: Decision) -> Pending<'_, Decision> {
        Box::pin(self.apply_all(decision))
    }

    async fn apply_all(&mut self, mut decision: Decision) -> Result<Decision, SparkError> {
        let folders = decision.queries.iter().map(|query| Folder::at(&query.checkpoint, self.session.conf()));
        let folders: Vec<_> = folders.collect::<Result<_, _>>()?;
        for folder in &folders {
            folder.sync().await?;
            self.step(format!("the decision in {}", folder.root())).await?;
            decision = folder.begin(self.id, decision).await?;
        }

        let mut results = Vec::new();
        let mut is_applied = false;
        for (query, folder) in decision.queries.iter().zip(&folders) {
            let done = folder.rewound(self.id).await?;
            is_applied |= done.is_some();
            results.push(match done {
                Some(rewound) => rewound,
                None => self.close(query, folder).await?,
            });
        }
        // The first result is stored after the commits to all tables.
        let tables = if is_applied { &[][..] } else { &decision.tables };
        for decided in tables {
            self.step(format!("the commit in {}", decided.table.path)).await?;
            let format = stored_format(self.session, &decided.table.format)?;
            let versions = format.execute(self.session.for_connectors(), &decided.table, self.id).await?;
            for &(query, source) in &decided.readers {
                let Some((folder, rewound)) = folders.get(query).zip(results.get(query)) else { continue };
                self.step(format!("the versions that source {source} of {} skips", folder.root())).await?;
                skip_versions(&folder.checkpoint, source, rewound.closing_batch, &versions).await?;
            }
        }
        for (folder, rewound) in folders.iter().zip(results) {
            self.step(format!("the result in {}", folder.root())).await?;
            folder.finish(self.id, rewound).await?;
        }
        self.step("its end".to_owned()).await.map(|()| decision)
    }

    /// Adds a batch to the checkpoint that ends where the target did.
    async fn close(&mut self, query: &QueryDecision, folder: &Folder) -> Result<Rewound, SparkError> {
        let closing_batch = self.write_offsets(query, folder).await?;
        if let Some(path) = &query.file_sink {
            for batch in (closing_batch - 1).max(0)..=closing_batch {
                self.step(format!("batch {batch} in {path}")).await?;
                let sink = Location::parse_streaming(path, self.session.conf())?;
                andiron_files::add_empty_batch(sink, self.session.conf(), batch).await?;
            }
        }

        for (source, offset) in &query.restart_offsets {
            self.step(format!("the start of source {source} in {}", folder.root())).await?;
            if query.is_full_refresh {
                forget_skipped(&folder.checkpoint, *source, closing_batch).await?;
            }
            write_restart_offset(&folder.checkpoint, *source, closing_batch, offset).await?;
        }
        for (source, topics) in &query.dead_letter_topics {
            self.step(format!("the dead-letter topics of source {source} in {}", folder.root())).await?;
            write_dead_letter_topics(&folder.checkpoint, *source, closing_batch, topics).await?;
        }

        let target = query.target.as_ref();
        if folder.logged_point(closing_batch).await?.is_none() {
            self.step(format!("the state in {}", folder.root())).await?;
            let earlier = target.map(|point| point.stored_batch);
            let context = self.session.runner().context();
            state::restore(folder.root(), earlier, closing_batch, context).await?;
            self.step(format!("the commit in {}", folder.root())).await?;
            let commit = target.map(|point| point.commit()).transpose()?.unwrap_or_default();
            allow_existing(folder.checkpoint.write_commit(closing_batch, &commit).await)?;
        }
        Ok(Rewound { batch: target.map(|point| point.batch), closing_batch, is_full_refresh: query.is_full_refresh })
    }

    /// Commits an unfinished batch and adds the target's offsets after it. Returns their number.
    async fn write_offsets(&mut self, query: &QueryDecision, folder: &Folder) -> Result<i64, SparkError> {
        let start = || OffsetSeq { metadata: None, sources: vec![None; query.sources] };
        let mut seq = query.target.as_ref().map(|point| point.offsets()).transpose()?.unwrap_or_else(start);
        let now = || OffsetSeqMetadata { batch_timestamp_ms: now_ms(), ..OffsetSeqMetadata::default() };
        seq.metadata.get_or_insert_with(now).conf.insert(REWIND_ID.to_owned(), self.id.to_owned());

        // A run that has lost its lease makes at most one more write, so the loop ends.
        loop {
            let (next, is_planned) = folder.checkpoint.next_batch().await?;
            let last = next - i64::from(!is_planned);
            let metadata = folder.offsets(last).await?.and_then(|seq| seq.metadata);
            if metadata.is_some_and(|metadata| metadata.conf.get(REWIND_ID).is_some_and(|id| id == self.id)) {
                return Ok(last);
            }
            self.step(format!(
                "the {} of batch {next} in {}",
                if is_planned { "commit" } else { "offsets" },
                folder.root()
            ))
            .await?;
            allow_existing(if is_planned {
                folder.checkpoint.write_commit(next, &CommitMetadata::default()).await
            } else {
                folder.checkpoint.write_offsets(next, &seq, None).await
            })?;
        }
    }
}
