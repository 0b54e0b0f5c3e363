//! What jobs have yet to read of the topics with `andiron.retention.jobs.bytes`. Each check of retention and each pass of the
//! cleaner asks the coordinator of jobs again, if the node has such a topic.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use andiron_jobs::api::Hold;
use andiron_protocol::{KafkaUuid as _, Uuid};

use crate::limits::HOLDS_TIMEOUT_MS;

/// The positions of all jobs at one moment.
#[derive(Clone)]
pub enum Holds {
    /// The coordinator has not answered, so every record may be unread.
    Unknown,
    ByTopic(Arc<BTreeMap<String, Vec<Hold>>>),
}

/// Called at most once.
pub type HoldsCallback = Box<dyn FnOnce(Holds) + Send>;

/// The first unread offsets of one partition, ascending, each with its job; a job is `None` if the holds are unknown.
pub(crate) type Readers<'a> = Vec<(i64, Option<&'a str>)>;

impl Holds {
    pub fn new(holds: Vec<Hold>) -> Holds {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        holds.into_iter().for_each(|hold| by_topic.entry(hold.position.topic.clone()).or_default().push(hold));
        Holds::ByTopic(Arc::new(by_topic))
    }

    /// A position with another topic id is that of another cluster, or of a topic that was deleted.
    pub(crate) fn readers(&self, topic: &str, (id, index): (Uuid, i32)) -> Readers<'_> {
        let Holds::ByTopic(by_topic) = self else { return vec![(0, None)] };
        let Some(holds) = by_topic.get(topic) else { return Vec::new() };
        let id = id.to_kafka();
        let holds = holds.iter().filter(|hold| hold.position.topic_id.as_ref().is_none_or(|other| *other == id));
        let mut readers: Readers<'_> =
            holds.filter_map(|hold| Some((hold.position.unread(index)?, Some(&*hold.job)))).collect();
        readers.sort_unstable();
        readers
    }
}

/// The request of a periodic task for the holds.
#[derive(Default)]
pub(crate) struct HoldsRequest(Mutex<Option<Pending>>);

struct Pending {
    deadline: i64,
    answer: Arc<OnceLock<Holds>>,
}

impl HoldsRequest {
    /// Calls `ask`, unless a request is pending.
    pub(crate) fn send(&self, now: i64, ask: impl FnOnce(HoldsCallback)) {
        let answer = Arc::<OnceLock<Holds>>::default();
        match &mut *self.0.lock() {
            Some(_) => return,
            none => *none = Some(Pending { deadline: now + HOLDS_TIMEOUT_MS, answer: Arc::clone(&answer) }),
        }
        ask(Box::new(move |holds| _ = answer.set(holds)));
    }

    /// Ends the pending request if it is answered or has timed out.
    pub(crate) fn take_answer(&self, now: i64) -> Option<Holds> {
        let ended = self.0.lock().take_if(|pending| pending.answer.get().is_some() || pending.deadline <= now)?;
        Some(ended.answer.get().cloned().unwrap_or(Holds::Unknown))
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.0.lock().is_some()
    }
}
