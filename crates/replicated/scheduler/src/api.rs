//! The requests to the coordinator and its responses. They travel as JSON, between nodes and from `andiron jobs`.

use serde::{Deserialize, Serialize};

use crate::definition::{Definition, Kind};
pub use crate::error::JobError;
use crate::heartbeat::{Assignment, Heartbeat};
use crate::job::{Line, Position, Query, Rewind, RewindMode};

/// All requests may be repeated after a lost response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Request {
    /// `id` is random. The node that gets the request sets `node`.
    Submit {
        name: String,
        id: String,
        node: i32,
        definition: Box<Definition>,
    },
    Stop {
        name: String,
    },
    Start {
        name: String,
    },
    /// Drops what is stored about the queries with these checkpoints.
    Forget {
        name: String,
        checkpoints: Vec<String>,
    },
    Remove {
        name: String,
    },
    Rewind {
        name: String,
        rewind: Rewind,
    },
    /// For a rolling upgrade: a client of 54755f9e sends it instead of [`Request::PlanRewinds`] for a single job.
    PlanRewind {
        name: String,
        to_ms: i64,
    },
    /// The dry run of a rewind. An engine answers it, not the coordinator.
    PlanRewinds {
        names: Vec<String>,
        to_ms: i64,
        mode: RewindMode,
    },
    /// How the submission or rewind with this id has ended.
    Outcome {
        name: String,
        id: String,
    },
    List,
    Describe {
        name: String,
    },
    /// The lines from this number on, as far as they are kept.
    Log {
        name: String,
        from: u64,
    },
    Holds,
    /// For a rolling upgrade: a client of 54755f9e submits a job with options or an owner only if this is accepted, which it
    /// always is. A coordinator of that release cannot read it without `level`.
    Require {
        level: u32,
    },
    Heartbeat(Box<Heartbeat>),
    /// A change, with the token that has asked for it. Only a node with named tokens makes this request.
    By {
        holder: TokenHolder,
        request: Box<Request>,
    },
}

/// Whose token a client has presented to a node with named tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TokenHolder {
    /// Has the server's token.
    Administrator,
    Named(String),
}

impl TokenHolder {
    pub fn name(&self) -> &str {
        match self {
            TokenHolder::Administrator => "the administrator",
            TokenHolder::Named(name) => name,
        }
    }

    /// Fails unless it may change a job with this owner.
    pub fn check_owner(&self, job: &str, owner: Option<&str>) -> Result<(), JobError> {
        let TokenHolder::Named(token) = self else { return Ok(()) };
        if owner == Some(token) {
            return Ok(());
        }
        let owner = owner.unwrap_or(TokenHolder::Administrator.name());
        Err(JobError::Forbidden(format!("the job {job} belongs to {owner}, so {token} cannot change it")))
    }
}

impl Request {
    /// The node that is to run what it submits or asks for.
    pub fn node(&self) -> Option<i32> {
        match self {
            Self::Submit { node, .. } => Some(*node),
            Self::Heartbeat(heartbeat) => Some(heartbeat.member.node),
            Self::By { request, .. } => request.node(),
            _ => None,
        }
    }

    /// Adds the holder, if this is a change.
    pub fn by(self, holder: Option<TokenHolder>) -> Request {
        match holder.filter(|_| self.change().is_some()) {
            Some(holder) => Request::By { holder, request: Box::new(self) },
            None => self,
        }
    }

    /// The job that a user changes with it, and the name of the command.
    pub(crate) fn change(&self) -> Option<(&str, &'static str)> {
        match self {
            Request::Submit { name, .. } => Some((name, "submit")),
            Request::Stop { name } => Some((name, "stop")),
            Request::Start { name } => Some((name, "start")),
            Request::Forget { name, .. } => Some((name, "forget")),
            Request::Remove { name } => Some((name, "remove")),
            Request::Rewind { name, .. } => Some((name, "rewind")),
            Request::PlanRewind { .. }
            | Request::PlanRewinds { .. }
            | Request::Outcome { .. }
            | Request::List
            | Request::Describe { .. }
            | Request::Log { .. }
            | Request::Holds
            | Request::Require { .. }
            | Request::Heartbeat(_)
            | Request::By { .. } => None,
        }
    }

    pub fn is_submission(&self) -> bool {
        match self {
            Request::By { request, .. } => request.is_submission(),
            other => matches!(other, Request::Submit { .. }),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Response {
    /// A change is stored. Nodes carry it out later.
    Accepted,
    /// The response to [`Request::PlanRewind`].
    Plan(RewindPlan),
    /// In the order in which the jobs must be rewound.
    Plans(Vec<RewindPlan>),
    /// The outcome so far. A failure is [`JobError::Failed`].
    Outcome {
        is_complete: bool,
        job: Box<JobStatus>,
    },
    Jobs(Vec<JobStatus>),
    Job {
        job: Box<JobStatus>,
        definition: Box<Definition>,
    },
    /// `next` is the number after the last line.
    Log {
        lines: Vec<Line>,
        next: u64,
    },
    Holds(Vec<Hold>),
    Assignments(Vec<Assignment>),
}

pub type Answer = Result<Response, JobError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Starting,
    Running,
    /// It has failed, and starts again after a pause.
    Restarting,
    /// For its node, or for the search for a job that ends the engine.
    Waiting,
    Stopping,
    Stopped,
    Done,
    Rewinding,
    SetAside,
}

impl State {
    pub const ALL: [State; 9] = {
        use State::*;
        [Starting, Running, Restarting, Waiting, Stopping, Stopped, Done, Rewinding, SetAside]
    };

    pub fn name(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Running => "running",
            State::Restarting => "restarting",
            State::Waiting => "waiting",
            State::Stopping => "stopping",
            State::Stopped => "stopped",
            State::Done => "done",
            State::Rewinding => "rewinding",
            State::SetAside => "set-aside",
        }
    }
}

/// A job as users see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JobStatus {
    pub name: String,
    pub kind: Kind,
    /// The name of its file, or the topic and table of a mirror.
    pub program: String,
    pub version: u32,
    pub submitted_ms: i64,
    pub state: State,
    /// What it waits for.
    pub detail: Option<String>,
    /// Where it runs or ran last.
    pub node: i32,
    pub is_movable: bool,
    /// Whether it could move but for the `andiron.query.shared.paths` of the other nodes.
    pub has_unshared_folders: bool,
    /// The epoch and the start of its run, if it has one.
    pub epoch: Option<i64>,
    pub started_ms: Option<i64>,
    pub restarts: u32,
    /// The last failure of this version, also if the job runs again.
    pub error: Option<Line>,
    pub queries: Vec<Query>,
    /// The queries of earlier versions that this one has not started.
    pub unused: Vec<Query>,
    /// Whether a batch takes unusually long; `detail` names it.
    pub is_stalled: bool,
    /// As a text to be shown.
    pub schedule: Option<String>,
    /// When the schedule starts it, or as soon after that as its run has ended.
    pub next_run_ms: Option<i64>,
    pub owner: Option<String>,
    /// Why a change is refused for now: a submission, rewind or removal is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
}

/// Records that a job has yet to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    pub job: String,
    pub position: Position,
}

/// What a rewind would do. Each text is a sentence for the user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RewindPlan {
    /// The name of the job.
    pub name: String,
    pub queries: Vec<QueryRewind>,
    /// Why the coordinator would refuse it to the client that has asked for the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryRewind {
    /// Its name, or else its id.
    pub query: String,
    pub checkpoint: String,
    /// The last batch that stays, and its time; none if the query returns to its start.
    pub batch: Option<i64>,
    pub time_ms: Option<i64>,
    /// What moves back: offsets, state and tables.
    pub changes: Vec<String>,
    /// What cannot be undone.
    pub warnings: Vec<String>,
}

/// The user of the Spark sessions of a run.
pub fn session_user(job: &str, epoch: i64) -> String {
    format!("job:{job}:{epoch}")
}

/// The job of a user that [`session_user`] has made.
pub fn job_of_user(user: &str) -> Option<&str> {
    let (job, epoch) = user.strip_prefix("job:")?.split_once(':')?;
    epoch.parse::<i64>().ok().map(|_| job)
}
