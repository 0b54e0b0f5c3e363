//! The micro-batch state machine: emits a query's next action and receives its outcome. It follows Spark's order of
//! durable writes: the offset log before the batch runs, the commit log after it. A source may discard a batch's data
//! only once the next batch's offsets are written.
//!
//! Actions are numbered consecutively from 1, so that tests can inject a crash after any of them.

pub use crate::checkpoint::OffsetText;
use crate::recovery::Start;
use crate::trigger::Trigger;

/// The query settings that the state machine uses.
#[derive(Clone, Debug)]
pub struct Settings {
    pub trigger: Trigger,
    /// The delay between polls when no source has new data.
    pub polling_delay_ms: i64,
    /// How many batches the checkpoint's logs keep.
    pub min_batches_to_retain: i64,
}

impl Settings {
    /// Spark's defaults with this trigger.
    #[must_use]
    pub fn new(trigger: Trigger) -> Self {
        Self {
            trigger,
            polling_delay_ms: crate::limits::POLLING_DELAY_MS,
            min_batches_to_retain: crate::limits::MIN_BATCHES_TO_RETAIN,
        }
    }
}

/// The driver's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Get each source's latest offset, given the start offsets in `from`.
    AskSources {
        /// The next batch's start offset for each source.
        from: Vec<OffsetText>,
    },
    /// Write `offsets/batch` durably; then drop log entries below `prune_below`.
    WriteOffsets {
        batch: i64,
        /// The end offset for each source.
        end: Vec<OffsetText>,
        /// The oldest batch that stays in both logs.
        prune_below: Option<i64>,
    },
    /// Run the batch over exactly these ranges and hand its rows to the sink.
    RunBatch {
        batch: i64,
        /// The start offset for each source.
        start: Vec<OffsetText>,
        /// The end offset for each source.
        end: Vec<OffsetText>,
        /// Whether this reruns an uncommitted batch, whose rows may already be in the sink.
        again: bool,
    },
    /// Write `commits/batch` durably.
    WriteCommit { batch: i64 },
    /// Nothing to do before `until` (milliseconds since the epoch).
    Sleep { until: i64 },
    /// Terminate the query.
    Stop,
}

/// An action with its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// 1 for the first action of a run, and so on.
    pub number: u64,
    pub action: Action,
}

/// The outcome of the last action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The next batch's end offset for each source; `None` if the source has no data.
    Latest(Vec<OffsetText>),
    /// `offsets/N` is durable.
    OffsetsWritten,
    /// The batch was written to the sink.
    BatchDone,
    /// `commits/N` is durable.
    CommitWritten,
    /// The sleep has ended.
    Woken,
}

/// An outcome that does not match the last action, which indicates a bug in the driver.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unexpected outcome {outcome} for the current step")]
pub struct UnexpectedOutcome {
    pub outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// Between triggers: the next action depends on the time and on whether the last poll found data.
    Idle,
    Polling,
    WritingOffsets {
        end: Vec<OffsetText>,
    },
    /// The batch's offsets are durable, but it has not started.
    Planned {
        end: Vec<OffsetText>,
        again: bool,
    },
    Running {
        end: Vec<OffsetText>,
    },
    WritingCommit {
        end: Vec<OffsetText>,
    },
    Sleeping,
    Stopped,
}

/// The state machine for one run of a query.
#[derive(Clone, Debug)]
pub struct MicroBatch {
    settings: Settings,
    batch: i64,
    committed: Vec<OffsetText>,
    phase: Phase,
    actions: u64,
    trigger_started: Option<i64>,
    next_trigger: Option<i64>,
    nothing_new: bool,
    /// From this time on, the next batch runs even without new data.
    batch_due: Option<i64>,
    stopping: bool,
    ran_once: bool,
}

impl MicroBatch {
    /// A run that begins at `start`; `sources` is the number of the query's sources.
    #[must_use]
    pub fn new(settings: Settings, start: Start, sources: usize) -> Self {
        let no_offsets = vec![None; sources];
        let (batch, committed, phase) = match start {
            Start::NewQuery => (0, no_offsets, Phase::Idle),
            Start::RunAgain { batch, start, end } => {
                (batch, start.unwrap_or(no_offsets), Phase::Planned { end, again: true })
            }
            Start::StartAfter { batch, end } => (batch + 1, end, Phase::Idle),
        };
        Self {
            settings,
            batch,
            committed,
            phase,
            actions: 0,
            trigger_started: None,
            next_trigger: None,
            nothing_new: false,
            batch_due: None,
            stopping: false,
            ran_once: false,
        }
    }

    /// The id of the current or next batch.
    #[must_use]
    pub fn batch(&self) -> i64 {
        self.batch
    }

    /// The committed offset of each source.
    #[must_use]
    pub fn committed(&self) -> &[OffsetText] {
        &self.committed
    }

    /// Whether the last poll found no new data.
    #[must_use]
    pub fn nothing_new(&self) -> bool {
        self.nothing_new
    }

    /// Lets the next batch run even if no source has new data, in the first trigger from `due` on.
    pub fn request_batch(&mut self, due: i64) {
        self.batch_due = Some(due);
    }

    /// Requests a stop: the next action is [`Action::Stop`], regardless of the current phase.
    pub fn stop(&mut self) {
        self.stopping = true;
    }

    pub fn next(&mut self, now: i64) -> Step {
        let action = self.decide(now);
        self.actions += 1;
        Step { number: self.actions, action }
    }

    fn decide(&mut self, now: i64) -> Action {
        if self.stopping {
            self.phase = Phase::Stopped;
        }

        match self.phase.clone() {
            Phase::Stopped => Action::Stop,
            Phase::Idle => self.between_triggers(now),
            Phase::Planned { end, again } => {
                self.trigger_started.get_or_insert(now);
                self.phase = Phase::Running { end: end.clone() };
                Action::RunBatch { batch: self.batch, start: self.committed.clone(), end, again }
            }
            // Repeat an action whose outcome was not reported: the driver may have been interrupted.
            Phase::Polling => Action::AskSources { from: self.committed.clone() },
            Phase::WritingOffsets { end } => self.write_offsets(end),
            Phase::Running { end } => {
                Action::RunBatch { batch: self.batch, start: self.committed.clone(), end, again: true }
            }
            Phase::WritingCommit { .. } => Action::WriteCommit { batch: self.batch },
            Phase::Sleeping => Action::Sleep { until: self.next_trigger.unwrap_or(now) },
        }
    }

    fn between_triggers(&mut self, now: i64) -> Action {
        let trigger = self.settings.trigger;
        if (self.ran_once && trigger == Trigger::Once) || (self.nothing_new && trigger.ends_by_itself()) {
            self.phase = Phase::Stopped;
            return Action::Stop;
        }

        if let Some(due) = self.next_trigger
            && now < due
        {
            self.phase = Phase::Sleeping;
            return Action::Sleep { until: due };
        }

        self.next_trigger = None;
        self.trigger_started = Some(now);
        self.phase = Phase::Polling;
        Action::AskSources { from: self.committed.clone() }
    }

    fn write_offsets(&self, end: Vec<OffsetText>) -> Action {
        // As in Spark, retain the current batch and the `min_batches_to_retain` batches before it.
        let oldest = self.batch - self.settings.min_batches_to_retain;
        Action::WriteOffsets { batch: self.batch, end, prune_below: (oldest > 0).then_some(oldest) }
    }

    /// Reports the outcome of the last action.
    ///
    /// # Errors
    /// If the outcome does not match that action. The state is left unchanged.
    pub fn complete(&mut self, now: i64, outcome: Outcome) -> Result<(), UnexpectedOutcome> {
        match (self.phase.clone(), outcome) {
            (Phase::Polling, Outcome::Latest(latest)) => self.on_latest(now, latest),
            (Phase::WritingOffsets { end }, Outcome::OffsetsWritten) => {
                self.phase = Phase::Planned { end, again: false }
            }
            (Phase::Running { end }, Outcome::BatchDone) => self.phase = Phase::WritingCommit { end },
            (Phase::WritingCommit { end }, Outcome::CommitWritten) => {
                self.committed = end;
                self.batch += 1;
                self.ran_once = true;
                self.nothing_new = false;
                self.end_trigger(now, 0);
            }
            (Phase::Sleeping, Outcome::Woken) => {
                self.phase = Phase::Idle;
                self.next_trigger = None;
            }
            (_, outcome) => {
                return Err(UnexpectedOutcome { outcome: outcome.name() });
            }
        }
        Ok(())
    }

    fn on_latest(&mut self, now: i64, latest: Vec<OffsetText>) {
        // A source that reports no offset keeps its committed one.
        let end: Vec<OffsetText> =
            self.committed.iter().zip(latest).map(|(committed, new)| new.or_else(|| committed.clone())).collect();
        let is_due = self.batch_due.is_some_and(|due| due <= self.trigger_started.unwrap_or(now));
        if !is_due && end == self.committed {
            self.nothing_new = true;
            self.end_trigger(now, self.settings.polling_delay_ms);
        } else {
            (self.nothing_new, self.batch_due) = (false, None);
            self.phase = Phase::WritingOffsets { end };
        }
    }

    fn end_trigger(&mut self, now: i64, delay_ms: i64) {
        self.phase = Phase::Idle;
        let started = self.trigger_started.take().unwrap_or(now);
        let due = match self.settings.trigger {
            Trigger::ProcessingTime { interval_ms } if interval_ms > 0 => self.settings.trigger.next_after(started),
            _ => now.saturating_add(delay_ms),
        };
        self.next_trigger = (due > now).then_some(due);
    }
}

impl Outcome {
    fn name(&self) -> &'static str {
        match self {
            Self::Latest(_) => "latest",
            Self::OffsetsWritten => "offsets-written",
            Self::BatchDone => "batch-done",
            Self::CommitWritten => "commit-written",
            Self::Woken => "woken",
        }
    }
}
