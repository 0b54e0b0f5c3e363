//! Kafka's `StandardAuthorizer`: decides by the node's settings and the ACLs of an image what a request may do.

mod denial_log;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use andiron_coordinator::TopicFilter;
use andiron_metadata::acl::{AclIndex, Rule, USER_PREFIX};
use andiron_metadata::config::BrokerConfig;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::topic::JOBS_TOPIC;

use self::denial_log::DenialLog;
use crate::session::Session;

pub use andiron_metadata::acl::{Operation, Resource, ResourceType};

/// The `authorized_operations` of a response when the request did not ask for them.
pub const NO_OPERATIONS: i32 = i32::MIN;

/// The operations that the handler of an API checks.
pub type Requirements = &'static [(Operation, ResourceType)];

/// The authorizer of a node.
pub struct Authorizer {
    super_users: BTreeSet<String>,
    allow_if_no_acls: bool,
    /// An image that ends below this offset may lack ACLs from before the node's start.
    initial_end: OnceLock<i64>,
    denials: DenialLog,
}

impl Authorizer {
    /// Returns `None` unless `authorizer.class.name` is set.
    pub(crate) fn new(settings: &BrokerConfig, is_broker: bool) -> Option<Arc<Authorizer>> {
        if !settings.has_authorizer() {
            return None;
        }

        let setting = |key| settings.given(key).unwrap_or_default().trim();
        let super_users = setting("super.users").split(';').filter_map(|user| user.trim().strip_prefix(USER_PREFIX));
        Some(Arc::new(Authorizer {
            super_users: super_users.map(str::to_owned).collect(),
            allow_if_no_acls: setting("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true"),
            // A broker applies no image that is older than its registration.
            initial_end: if is_broker { OnceLock::from(1) } else { OnceLock::new() },
            denials: DenialLog::default(),
        }))
    }

    /// Takes the high watermark that the quorum's leader has reported after this node's start.
    pub fn load_up_to(&self, high_watermark: i64) {
        self.initial_end.get_or_init(|| high_watermark);
    }

    /// The permissions of a request with this API key.
    pub fn permissions(self: &Arc<Self>, image: &Image, session: &Session, api: i16, now: i64) -> Permissions {
        let user = &session.principal.name;
        if self.super_users.contains(&**user) {
            return Permissions::ALL;
        }

        let is_loaded = self.initial_end.get().is_some_and(|end| image.offset() + 1 >= *end);
        Permissions(Some(UserRequest {
            authorizer: Arc::clone(self),
            acls: is_loaded.then(|| Arc::clone(image.acl_index())),
            user: Arc::clone(user),
            address: session.ip,
            requirements: None,
            api,
            now,
        }))
    }
}

/// What one request may do, by the ACLs at its arrival.
#[derive(Clone)]
pub struct Permissions(Option<UserRequest>);

/// A request to which ACLs apply.
#[derive(Clone)]
struct UserRequest {
    authorizer: Arc<Authorizer>,
    /// `None` until the node has loaded them.
    acls: Option<Arc<AclIndex>>,
    user: Arc<str>,
    address: IpAddr,
    requirements: Option<Requirements>,
    api: i16,
    now: i64,
}

impl UserRequest {
    /// The error is the rule that denies the operation.
    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Rule<'_>> {
        if self.is_reserved(operation, resource) {
            return Err(Rule::NoMatch);
        }
        match self.acls.as_ref().ok_or(Rule::NoMatch)?.rule(&self.user, self.address, operation, resource) {
            Rule::Allow => Ok(()),
            Rule::NoAcls if self.authorizer.allow_if_no_acls => Ok(()),
            rule => Err(rule),
        }
    }

    /// The topic of jobs has their programs and logs, so a right for many topics is not enough there. The user also needs
    /// ClusterAction, or for reading an ACL that names the topic.
    fn is_reserved(&self, operation: Operation, resource: Resource<'_>) -> bool {
        if resource != Resource::Topic(JOBS_TOPIC) {
            return false;
        }
        let is_named = |acls: &AclIndex| acls.allows_by_name(&self.user, self.address, operation, resource);
        match operation {
            Operation::Describe | Operation::DescribeConfigs => false,
            Operation::Read if self.acls.as_deref().is_some_and(is_named) => false,
            _ => self.decide(Operation::ClusterAction, Resource::Cluster).is_err(),
        }
    }

    fn decide_for_handler(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Rule<'_>> {
        let is_stated = self.requirements.is_none_or(|stated| stated.contains(&(operation, resource.kind())));
        debug_assert!(is_stated, "the route of API {} does not state {operation} on {resource:?}", self.api);
        if is_stated { self.decide(operation, resource) } else { Err(Rule::NoMatch) }
    }
}

impl Permissions {
    /// Those of a super user, and of every client of a node without an authorizer.
    pub const ALL: Permissions = Permissions(None);

    /// Whether no ACL applies.
    pub fn are_unrestricted(&self) -> bool {
        self.0.is_none()
    }

    /// Whether both are known to make the same decisions.
    pub fn are_same_as(&self, other: &Permissions) -> bool {
        match (&self.0, &other.0) {
            (Some(a), Some(b)) => {
                (&a.user, a.address, a.acls.as_ref().map(Arc::as_ptr))
                    == (&b.user, b.address, b.acls.as_ref().map(Arc::as_ptr))
            }
            (a, b) => a.is_none() && b.is_none(),
        }
    }

    /// Whether they depend on ACLs that the node has yet to load. Everything is denied until then.
    pub fn are_pending(&self) -> bool {
        self.0.as_ref().is_some_and(|request| request.acls.is_none())
    }

    /// Denies all other operations from now on, which keeps the table of routes complete.
    pub fn limit_to(&mut self, requirements: Requirements) {
        if let Some(request) = &mut self.0 {
            request.requirements = Some(requirements);
        }
    }

    /// Authorizes an operation that the client has asked for, and logs a denial.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        let Some(request) = &self.0 else { return Ok(()) };
        request.decide_for_handler(operation, resource).map_err(|rule| {
            request.authorizer.denials.log(request, operation, resource, &rule);
            resource.denial()
        })
    }

    /// Decides without logging: for the entries of a listing, and for the first of two alternatives.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.as_ref().is_none_or(|request| request.decide_for_handler(operation, resource).is_ok())
    }

    /// Whether the client has the operation on the cluster, and that covers this topic.
    pub fn allows_by_cluster(&self, operation: Operation, topic: &str) -> bool {
        let is_reserved = self.0.as_ref().is_some_and(|request| request.is_reserved(operation, Resource::Topic(topic)));
        !is_reserved && self.allows(operation, Resource::Cluster)
    }

    /// Authorizes an operation on a topic, for which the same operation on the cluster is enough.
    pub fn check_cluster_or_topic(&self, operation: Operation, topic: &str) -> Result<(), ErrorCode> {
        if self.allows_by_cluster(operation, topic) { Ok(()) } else { self.check(operation, Resource::Topic(topic)) }
    }

    /// Whether the client may write to any topic at all.
    pub fn may_write_some_topic(&self) -> bool {
        // Kafka tries this name to apply `allow.everyone.if.no.acl.found`.
        self.allows(Operation::Write, Resource::Topic("hardcode"))
            || matches!(&self.0, Some(UserRequest { acls: Some(acls), user, address, .. })
                if acls.allows_some(user, *address, Operation::Write, ResourceType::Topic))
    }

    /// The `authorized_operations` of a response: a bit for each allowed operation, and none without Describe.
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        let is_allowed = |operation| self.0.as_ref().is_none_or(|request| request.decide(operation, resource).is_ok());
        if !is_allowed(Operation::Describe) {
            return 0;
        }

        let allowed = resource.kind().operations().iter().filter(|operation| is_allowed(**operation));
        allowed.map(|operation| 1 << *operation as i32).sum()
    }

    /// The topics that the client may describe.
    pub fn visible_topics(&self) -> TopicFilter {
        self.0.clone().map_or_else(TopicFilter::default, |request| {
            TopicFilter::new(move |topic| request.decide(Operation::Describe, Resource::Topic(topic)).is_ok())
        })
    }
}
