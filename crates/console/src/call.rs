//! A request of an authenticated user, and what that user may do.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use andiron_client::cluster::BrokerInfo;
use andiron_client::{Client, MetadataError, TopicInfo, Transport};
use andiron_jobs::api::{JobStatus, Request, Response};
use andiron_metadata::acl::{Operation, Resource};
use andiron_metadata::limits::TOPIC_NAME_BYTES_MAX;
use serde::Serialize;

use crate::host::{Access, Dataset, Engine, Kind, Query, Rights};
use crate::limits::JOBS_READ_TIME_MAX;
use crate::sessions::Session;
use crate::{ApiError, Code, Console};

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SparkAccess {
    Allowed,
    TokenRequired,
    Forbidden,
    Absent,
    /// Only of jobs.
    Off,
}

impl SparkAccess {
    /// Without a token, the engine is reached only from loopback, as through its own port.
    pub(crate) fn of(console: &Console, session: &Session) -> SparkAccess {
        match console.engine.as_ref().map(|engine| engine.has_token()) {
            None => SparkAccess::Absent,
            Some(true) if !session.has_spark_token => SparkAccess::TokenRequired,
            Some(false) if !console.options.is_loopback => SparkAccess::Forbidden,
            Some(_) => SparkAccess::Allowed,
        }
    }

    /// A job runs any code, and its program and log can quote any data, so ACLs give no access to it.
    pub(crate) fn to_jobs(console: &Console, session: &Session, is_unrestricted: impl Fn() -> bool) -> SparkAccess {
        match SparkAccess::of(console, session) {
            _ if console.engine.as_ref().is_some_and(|engine| !engine.runs_jobs()) => SparkAccess::Off,
            SparkAccess::Allowed if !session.has_spark_token && !is_unrestricted() => SparkAccess::Forbidden,
            access => access,
        }
    }
}

pub(crate) fn check_topic_name(name: &str) -> Result<(), ApiError> {
    match (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len()) {
        true => Ok(()),
        false => Err(ApiError::invalid(format!("a topic's name has 1 to {TOPIC_NAME_BYTES_MAX} characters"))),
    }
}

pub(crate) struct Call<'a> {
    pub(crate) console: &'a Console,
    pub(crate) session: Session,
    pub(crate) client: Client,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) brokers: Vec<BrokerInfo>,
    pub(crate) rights: Rights,
    pub(crate) peer: SocketAddr,
}

impl Call<'_> {
    /// Logs in to the broker, so a changed password or a deleted user counts from the next request on.
    pub(crate) async fn authenticate(
        console: &Console,
        session: Session,
        peer: SocketAddr,
    ) -> Result<Call<'_>, ApiError> {
        if console.options.needs_login && session.credentials.is_none() {
            return Err(Code::LoginRequired.with("log in as a user of the broker"));
        }
        // NUL separates the fields of SASL's messages.
        let is_invalid = |text: &str| text.is_empty() || text.contains('\0');
        if session.credentials.iter().any(|given| is_invalid(&given.user) || is_invalid(given.password.expose())) {
            return Err(Code::LoginFailed.with("invalid user or password"));
        }
        let Access { config, transport, rights } = console.broker.connect(session.credentials.as_ref(), peer)?;
        let client = Client::with_transport(config, Arc::clone(&transport));
        match client.brokers().await {
            Err(MetadataError::Authentication(_)) => Err(Code::LoginFailed.with("invalid user or password")),
            brokers => Ok(Call { console, session, client, transport, brokers: brokers?, rights, peer }),
        }
    }

    pub(crate) fn user(&self) -> &str {
        self.session.credentials.as_ref().map_or("ANONYMOUS", |credentials| &credentials.user)
    }

    pub(crate) fn log_change(&self, action: &str, resource: &str) {
        tracing::info!(user = self.user(), peer = %self.peer, action, resource, "change from the console");
    }

    /// Asks this node's authorizer. Other brokers decide too, but they see the node's address and not the browser's.
    pub(crate) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        (self.rights.acls)(operation, resource)
    }

    pub(crate) fn require(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        if self.may(operation, resource) {
            return Ok(());
        }
        let resource = match resource {
            Resource::Topic(name) => format!("the topic {name}"),
            Resource::Group(name) => format!("the group {name}"),
            Resource::TransactionalId(name) => format!("the transactional id {name}"),
            Resource::Cluster => "the cluster".to_owned(),
        };
        tracing::info!(user = self.user(), peer = %self.peer, ?operation, resource, "console request denied");
        Err(Code::Forbidden.with(format!("User:{} lacks the permission {operation:?} on {resource}", self.user())))
    }

    pub(crate) fn require_writable(&self) -> Result<&Self, ApiError> {
        match self.console.options.is_read_only {
            true => Err(Code::ReadOnly.with("the console is read-only (andiron.console.read.only)")),
            false => Ok(self),
        }
    }

    /// A topic on which the user has this permission.
    pub(crate) async fn topic(&self, operation: Operation, name: &str) -> Result<Arc<TopicInfo>, ApiError> {
        check_topic_name(name)?;
        self.require(operation, Resource::Topic(name))?;
        Ok(self.client.topic(name).await?)
    }

    pub(crate) fn engine(&self) -> Result<&dyn Engine, ApiError> {
        Err(Code::SparkForbidden.with(match (SparkAccess::of(self.console, &self.session), &self.console.engine) {
            (SparkAccess::Allowed, Some(engine)) => return Ok(&**engine),
            (SparkAccess::TokenRequired, _) => "queries and SQL need the token of Spark Connect",
            (SparkAccess::Forbidden, _) => "beyond loopback, queries and SQL need spark.connect.authenticate.token",
            _ => "this node serves no Spark Connect",
        }))
    }

    pub(crate) fn require_jobs(&self) -> Result<(), ApiError> {
        let access = SparkAccess::to_jobs(self.console, &self.session, || self.rights.is_unrestricted);
        Err(Code::SparkForbidden.with(match access {
            SparkAccess::Allowed => return Ok(()),
            SparkAccess::TokenRequired => "jobs need the token of Spark Connect",
            SparkAccess::Forbidden => "jobs need spark.connect.authenticate.token, or a super user on loopback",
            SparkAccess::Absent => "this node serves no Spark Connect",
            SparkAccess::Off => "jobs are off on this node (andiron.jobs.enable)",
        }))
    }

    /// Asks the coordinator of jobs.
    pub(crate) async fn call_jobs(&self, request: Request, timeout: Duration) -> Result<Response, ApiError> {
        self.require_jobs()?;
        self.console.broker.call_jobs(request.by(self.session.token_holder.clone()), timeout).await
    }

    pub(crate) async fn jobs(&self) -> Result<Vec<JobStatus>, ApiError> {
        match self.call_jobs(Request::List, JOBS_READ_TIME_MAX).await? {
            Response::Jobs(jobs) => Ok(jobs),
            _ => Err(ApiError::unexpected_response()),
        }
    }

    /// Whether the user has only its ACLs, and not the rights of Spark Connect. Loopback does not give those, because a
    /// proxy makes every user local.
    pub(crate) fn is_confined(&self) -> bool {
        !self.rights.is_unrestricted && !self.session.has_spark_token
    }

    /// A confined user gets the queries that use only its topics, without their owners and the texts that can quote other
    /// data.
    pub(crate) async fn queries(&self) -> Result<Vec<Query>, ApiError> {
        let queries = self.engine()?.queries().await;
        if !self.is_confined() {
            return Ok(queries);
        }
        let may_read = |topic: &str| self.may(Operation::Read, Resource::Topic(topic));
        let is_readable = |dataset: &Dataset| dataset.kind == Kind::Topic && may_read(&dataset.name);
        let is_visible = |query: &Query| {
            !query.sources.is_empty()
                && query.sources.iter().all(is_readable)
                && query.sinks.iter().all(|sink| sink.kind != Kind::Topic || is_readable(sink))
                && query.dead_letter_topics.iter().all(|topic| may_read(topic))
        };
        let redacted = |query: Query| Query {
            user: String::new(),
            job: None,
            message: String::new(),
            error: query.error.as_ref().map(|_| "The error is shown only with the rights of Spark Connect.".to_owned()),
            last_progress: None,
            ..query
        };
        Ok(queries.into_iter().filter(is_visible).map(redacted).collect())
    }

    /// Empty without access to the engine. Of the runs of a query only the latest is kept.
    pub(crate) async fn visible_queries(&self) -> Vec<Query> {
        let mut queries = self.queries().await.unwrap_or_default();
        queries.sort_by(|a, b| a.id.cmp(&b.id).then(b.started.cmp(&a.started)));
        queries.dedup_by(|a, b| a.id == b.id);
        queries
    }
}
