//! What a DataFrame keeps from the time when it was made, as in a local Spark. `andiron run` tells the server of the
//! relations that it makes and drops, by their plan ids.

mod lookups;
mod output;
mod state;

use std::any::Any;
use std::collections::HashMap;
use std::hash::RandomState;
use std::sync::{Arc, Weak};

use andiron_catalog::CatalogSession;
use andiron_catalog::cache::Source;
use andiron_planner::Resolved;
use andiron_python::UserCode;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::datetime::ParserPolicy;
use parking_lot::{Mutex, RwLock};

pub(crate) use lookups::Lookups;
pub use output::FrameOutput;
pub(crate) use state::FrameState;

/// Each step of a DataFrame that is still in use counts.
const FRAMES_MAX: usize = 200_000;

/// The zone and the policy with which times are parsed.
#[derive(PartialEq)]
pub(crate) struct TimeParsing(String, ParserPolicy);

impl TimeParsing {
    pub(crate) fn of(conf: &Conf) -> Self {
        Self(conf.time_zone_name(), conf.parser_policy())
    }
}

/// What the first resolution of a relation has found, beyond the state of its session.
pub(crate) enum Kept {
    /// A stored plan, for a relation that lists files or runs a query to find its columns.
    Rows(Box<Resolved>, Vec<Source>, TimeParsing),
    /// What the relation is resolved with again. Unlike a stored plan, this leaves it the hidden columns that a later filter
    /// or sort may use.
    Names(Arc<Lookups>),
}

#[derive(Clone)]
pub(crate) struct Analyzed {
    pub(crate) output: Arc<FrameOutput>,
    /// Its type is private to the resolver, which stands above this module.
    pub(crate) analysis: Arc<dyn Any + Send + Sync>,
}

#[derive(Clone)]
pub(crate) struct Frame {
    pub(crate) state: Arc<FrameState>,
    pub(crate) seeds: RandomState,
    pub(crate) kept: Option<Arc<Kept>>,
    analyzed: Option<Analyzed>,
    /// The session or the copy that has made it.
    owner: usize,
}

#[derive(Default)]
struct Frames {
    by_plan_id: HashMap<i64, Frame>,
    /// The number of copies of the session so far, by which they are told apart.
    copies: usize,
}

/// The DataFrames of a session and its copies, which may be combined in one plan. Those of a copy end with it.
#[derive(Default)]
pub(crate) struct KeptRelations {
    frames: Arc<RwLock<Frames>>,
    owner: usize,
    /// Shared by all DataFrames until the session changes.
    last_state: Mutex<Weak<FrameState>>,
}

impl KeptRelations {
    pub(crate) fn for_copy(&self) -> Self {
        let mut frames = self.frames.write();
        frames.copies += 1;
        Self { frames: Arc::clone(&self.frames), owner: frames.copies, last_state: Mutex::default() }
    }

    pub(crate) fn get(&self, plan_id: Option<i64>) -> Option<Frame> {
        self.frames.read().by_plan_id.get(&plan_id?).cloned()
    }

    pub(crate) fn analyzed(&self, plan_id: i64) -> Option<Analyzed> {
        self.frames.read().by_plan_id.get(&plan_id)?.analyzed.clone()
    }

    /// Gives the session's state to the relations that have none yet, up to [`FRAMES_MAX`].
    pub(crate) fn add(&self, plan_ids: &[i64], session: &CatalogSession, user_code: &UserCode) {
        if plan_ids.is_empty() {
            return;
        }
        let mut last = self.last_state.lock();
        let unchanged = last.upgrade().filter(|state| state.is_that_of(session, user_code));
        // The texts of a DataFrame can refer to any setting.
        let unchanged = unchanged.filter(|state| state.conf().all() == session.conf().all());
        let state = unchanged.unwrap_or_else(|| Arc::new(FrameState::of(session, user_code)));
        *last = Arc::downgrade(&state);

        let frames = &mut self.frames.write().by_plan_id;
        let room = FRAMES_MAX.saturating_sub(frames.len());
        for plan_id in plan_ids.iter().take(room) {
            frames.entry(*plan_id).or_insert_with(|| Frame {
                state: Arc::clone(&state),
                seeds: RandomState::new(),
                kept: None,
                analyzed: None,
                owner: self.owner,
            });
        }
    }

    /// Fails for a relation that [`Self::add`] has had no room for.
    pub(crate) fn keep(&self, analyzed: Analyzed, found: Option<Kept>) -> Result<(), SparkError> {
        let mut frames = self.frames.write();
        let Some(frame) = frames.by_plan_id.get_mut(&analyzed.output.plan_id) else {
            return Err(SparkError::too_large("The session", FRAMES_MAX, "steps of DataFrames in use"));
        };
        if frame.analyzed.is_none() {
            frame.analyzed = Some(analyzed);
            frame.kept = found.map(Arc::new);
        }
        Ok(())
    }

    pub(crate) fn remove(&self, plan_ids: &[i64]) {
        let mut frames = self.frames.write();
        for plan_id in plan_ids {
            frames.by_plan_id.remove(plan_id);
        }
    }
}

impl Drop for KeptRelations {
    fn drop(&mut self) {
        self.frames.write().by_plan_id.retain(|_, frame| frame.owner != self.owner);
    }
}
