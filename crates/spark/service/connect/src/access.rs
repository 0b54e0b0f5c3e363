//! What a call may do, by the token that it has presented.

use andiron_jobs::api::{TokenHolder, job_of_user};
use andiron_plan::proto::UserContext;
use tonic::{Extensions, Status};

/// The authenticator adds it to each request.
#[derive(Clone)]
pub(super) enum Access {
    /// The server has no token.
    Open,
    /// The server's token and the named ones open everything but the sessions of runs, which have their secrets and leases.
    Server(Option<TokenHolder>),
    /// The token of a run opens only the sessions of its user.
    Run { user: String },
}

impl Access {
    pub(super) fn of(request: &Extensions) -> Result<&Access, Status> {
        request.get().ok_or_else(|| Status::internal("the call was not authenticated"))
    }

    /// Higher for more rights.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Access::Run { .. } => 0,
            Access::Server(Some(TokenHolder::Named(_))) => 1,
            Access::Server(_) | Access::Open => 2,
        }
    }

    pub(super) fn holder(&self) -> Option<TokenHolder> {
        match self {
            Access::Server(holder) => holder.clone(),
            Access::Open | Access::Run { .. } => None,
        }
    }

    /// Authorizes a call within a session of this user.
    pub(super) fn check_user(&self, named: Option<&UserContext>) -> Result<(), Status> {
        let named = named.map_or("", |user| user.user_id.as_str());
        match self {
            Access::Server(_) if job_of_user(named).is_some() => {
                Err(Status::permission_denied(format!("only its own run can use the sessions of {named}")))
            }
            Access::Run { user } if user != named => Err(beyond_run(user)),
            Access::Open | Access::Server(_) | Access::Run { .. } => Ok(()),
        }
    }

    /// Authorizes a call about the jobs, queries or workers of the whole server.
    pub(super) fn check_server(&self) -> Result<(), Status> {
        match self {
            Access::Open | Access::Server(_) => Ok(()),
            Access::Run { user } => Err(beyond_run(user)),
        }
    }
}

fn beyond_run(user: &str) -> Status {
    Status::permission_denied(format!("the token of a job's run opens only the sessions of its user {user}"))
}
