//! A node's membership: it checks its voter list, registers, sends heartbeats, and shuts down under the controller's direction.
//! One request is in flight at a time.

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::network::error_code;
use andiron_broker_context::session::ListenerType;
use andiron_metadata::config::SecurityProtocol;
use andiron_metadata::controller::{CORDONED_TAG, Request, Response};
use andiron_metadata::features::versions::MetadataVersion;
use andiron_metadata::features::{self, DIRECTORIES_SINCE};
use andiron_metadata::image::{Broker, Image, WORKER_ENDPOINT};
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
    ControllerRegistrationRequest, broker_registration_request, controller_registration_request,
};
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::machine::Ticket;
use andiron_replication::quorum::Event;

use super::calls::Answer;
use super::{Driver, LeaderRequest, LeaderResponse, NEVER, Quorum};
use crate::limits::{SHUTDOWN_MS_MAX, SHUTDOWN_WITHOUT_LEADER_MS_MAX};
use crate::status::NodeStatus;

/// The pause after a failed request, and between the heartbeats of a broker that waits to be unfenced.
const RETRY_MS: i64 = 200;

/// The pause between the heartbeats of a controlled shutdown.
const SHUTDOWN_HEARTBEAT_MS: i64 = 20;

pub(super) struct Lifecycle {
    log_dirs: Vec<Uuid>,
    heartbeat_interval_ms: i64,
    request_timeout_ms: i64,
    /// When a broker gives up that has never been registered.
    registration_deadline: i64,
    voters_checked: bool,
    /// Of the image that was loaded last.
    metadata_version: i16,
    broker_registered: bool,
    controller_registered: bool,
    /// Whether the last image had a controller with this node's id.
    controller_listed: bool,
    /// Whether the committed image has had this process's registration. Earlier images describe an earlier process.
    caught_up: bool,
    in_flight: bool,
    next_request: i64,
    shutdown: Shutdown,
}

#[derive(Clone, Copy, PartialEq)]
enum Shutdown {
    NotRequested,
    /// The controller moves the broker's partitions.
    Broker {
        since: i64,
    },
    Quorum,
    Done,
}

impl Lifecycle {
    pub(super) fn new(config: &BrokerConfig, log_dirs: Vec<Uuid>, now: i64) -> Lifecycle {
        let setting = |key: &str| config.settings.long(key).max(1);
        let timeout = if config.is_broker { setting("initial.broker.registration.timeout.ms") } else { NEVER };
        Lifecycle {
            log_dirs,
            heartbeat_interval_ms: setting("broker.heartbeat.interval.ms"),
            request_timeout_ms: (setting("broker.session.timeout.ms") / 3).max(RETRY_MS),
            registration_deadline: now.saturating_add(timeout),
            voters_checked: false,
            metadata_version: 0,
            broker_registered: false,
            controller_registered: false,
            controller_listed: false,
            caught_up: !config.is_broker,
            in_flight: false,
            next_request: now,
            shutdown: Shutdown::NotRequested,
        }
    }
}

impl Quorum {
    /// This process's registration in an image.
    fn own_registration<'a>(&self, image: &'a Image) -> Option<&'a Broker> {
        let broker = image.broker(self.config().node_id)?;
        (broker.incarnation_id == self.context().incarnation).then_some(broker)
    }

    fn is_unfenced_in(&self, image: &Image) -> bool {
        self.own_registration(image).is_some_and(|broker| !broker.fenced)
    }

    /// The cordoned log directories, if the controller has yet to learn of them.
    fn cordoning_to_report(&self, image: &Image) -> Option<Vec<Uuid>> {
        let cordoned: Vec<Uuid> =
            self.replicas.cordoned_dirs(image).into_iter().map(|at| self.replicas.dirs[at].id()).collect();
        image.lacks_cordoning(self.own_registration(image)?, &cordoned).then_some(cordoned)
    }
}

impl Driver {
    pub(super) fn heartbeat_soon(&mut self) {
        self.lifecycle.next_request = self.now;
    }

    pub(super) fn on_new_leader(&mut self) {
        self.checks.duplicate_for = None;
        self.heartbeat_soon();
    }

    /// Returns whether the loader's new image is to be applied.
    pub(super) fn on_image_loaded(&mut self, quorum: &Quorum) -> bool {
        if let Err(reason) =
            self.loader.image().check_features().and_then(|()| check_log_dirs(quorum, self.loader.image()))
        {
            self.fail(quorum, reason);
            return false;
        }
        let level = self.loader.image().metadata_version();
        let before = std::mem::replace(&mut self.lifecycle.metadata_version, level);
        if (1..level.min(DIRECTORIES_SINCE)).contains(&before) {
            // The new level may record what the old one left out: the controller, and the broker's directories.
            (self.lifecycle.controller_registered, self.lifecycle.broker_registered) = (false, false);
            self.heartbeat_soon();
        }
        // A controller that runs registers again, because feature levels cannot change while a voter is unknown.
        let is_listed = self.loader.image().controllers().any(|known| known.controller_id == quorum.config().node_id);
        if std::mem::replace(&mut self.lifecycle.controller_listed, is_listed) && !is_listed {
            self.lifecycle.controller_registered = false;
            self.heartbeat_soon();
        }
        if let Some(broker) = quorum.own_registration(self.loader.image()) {
            quorum.context().raise_broker_epoch(broker.epoch);
            if !std::mem::replace(&mut self.lifecycle.caught_up, true) {
                quorum.replicas.set_previous_registration(self.loader.replaced.remove(&quorum.context().incarnation));
            }
        }
        self.loader.replaced.clear();
        self.lifecycle.caught_up
    }

    pub(super) fn on_image_applied(&mut self, quorum: &Quorum) {
        let image = &quorum.replicas.snapshot().image;
        // Another broker's shutdown waits until all have reported that they know the new leaders.
        let is_awaited = image.live_brokers().any(|broker| broker.in_controlled_shutdown);
        if is_awaited || !quorum.is_unfenced_in(image) || quorum.cordoning_to_report(image).is_some() {
            self.heartbeat_soon();
        }
    }

    pub(super) fn poll_lifecycle(&mut self, quorum: &Quorum) {
        if self.is_shutting_down() {
            self.poll_shutdown(quorum);
        } else if self.now >= self.lifecycle.registration_deadline {
            self.on_registration_timeout(quorum);
        } else if quorum.status() == NodeStatus::Starting {
            let is_ready = if quorum.config().is_broker {
                quorum.is_unfenced_in(&quorum.replicas.snapshot().image)
            } else {
                self.lifecycle.voters_checked
            };
            if is_ready {
                quorum.set_status(NodeStatus::Ready);
            }
        }
        if self.lifecycle.in_flight || self.now < self.lifecycle.next_request {
            return;
        }
        self.lifecycle.next_request = NEVER;
        if let Some(request) = self.next_request(quorum) {
            self.lifecycle.in_flight = true;
            self.call(quorum, request, self.lifecycle.request_timeout_ms, Driver::on_lifecycle_answer);
        }
    }

    pub(super) fn lifecycle_deadline(&self) -> i64 {
        let lifecycle = &self.lifecycle;
        let limit = match lifecycle.shutdown {
            Shutdown::NotRequested => lifecycle.registration_deadline,
            Shutdown::Broker { since } => self.shutdown_deadline(since),
            Shutdown::Quorum | Shutdown::Done => NEVER,
        };
        if lifecycle.in_flight { limit } else { limit.min(lifecycle.next_request) }
    }

    fn next_request(&mut self, quorum: &Quorum) -> Option<LeaderRequest> {
        let (lifecycle, config) = (&self.lifecycle, quorum.config());
        let broker_is_due = config.is_broker && !lifecycle.broker_registered;
        // Only a broker's registration is refused if its id is in use, so that comes first unless this node leads.
        let controller_is_due =
            config.is_controller && !lifecycle.controller_registered && (!broker_is_due || self.replica.is_leader());
        let request = match lifecycle.shutdown {
            Shutdown::Quorum | Shutdown::Done => return None,
            Shutdown::Broker { .. } => Request::Heartbeat(heartbeat(quorum).with_want_shut_down(true)),
            Shutdown::NotRequested if !lifecycle.voters_checked => return Some(LeaderRequest::DescribeQuorum),
            Shutdown::NotRequested if controller_is_due => {
                Request::RegisterController(self.controller_registration(quorum))
            }
            Shutdown::NotRequested if broker_is_due => Request::RegisterBroker(self.broker_registration(quorum)),
            Shutdown::NotRequested if config.is_broker => Request::Heartbeat(heartbeat(quorum)),
            Shutdown::NotRequested => return None,
        };
        Some(LeaderRequest::Controller(request))
    }

    fn on_lifecycle_answer(&mut self, quorum: &Quorum, answer: Answer) {
        let pause = match answer {
            Ok(LeaderResponse::Quorum(described, _)) => {
                self.lifecycle.voters_checked = true;
                self.check_voter_list(quorum, &described);
                if let Some(authorizer) = &quorum.context().authorizer {
                    authorizer.load_up_to(described.high_watermark);
                }
                0
            }
            // DescribeQuorum needs a right that the brokers of Apache Kafka can do without.
            Err(ErrorCode::ClusterAuthorizationFailed) if quorum.config().is_broker => {
                self.lifecycle.voters_checked = true;
                RETRY_MS
            }
            Ok(LeaderResponse::Controller(Response::RegisterController(response))) => {
                // Old metadata versions have no controller registrations.
                let is_done =
                    matches!(error_code(response.error_code), ErrorCode::None | ErrorCode::UnsupportedVersion);
                self.lifecycle.controller_registered = is_done;
                if is_done { 0 } else { RETRY_MS }
            }
            Ok(LeaderResponse::Controller(Response::RegisterBroker(response))) if response.error_code == 0 => {
                quorum.context().raise_broker_epoch(response.broker_epoch);
                (self.lifecycle.broker_registered, self.lifecycle.registration_deadline) = (true, NEVER);
                0
            }
            Ok(LeaderResponse::Controller(Response::RegisterBroker(response))) => {
                self.on_registration_refused(quorum, error_code(response.error_code));
                RETRY_MS
            }
            Ok(LeaderResponse::Controller(Response::Heartbeat(response))) => {
                self.on_heartbeat_response(quorum, &response)
            }
            _ => RETRY_MS,
        };

        self.lifecycle.in_flight = false;
        self.lifecycle.next_request = self.lifecycle.next_request.min(self.now.saturating_add(pause));
    }

    /// Returns the pause before the next request.
    fn on_heartbeat_response(&mut self, quorum: &Quorum, response: &BrokerHeartbeatResponse) -> i64 {
        let (image, interval) = (self.loader.image(), self.lifecycle.heartbeat_interval_ms);
        if response.error_code != 0 {
            // Another process has registered with this id while this one had no session. An unregistered broker stays so.
            let is_replaced = image
                .broker(quorum.config().node_id)
                .is_some_and(|broker| broker.epoch > quorum.context().broker_epoch());
            self.lifecycle.broker_registered = !is_replaced;
            self.warn_rarely(format_args!(
                "the controller refuses this broker's heartbeats: {}",
                error_code(response.error_code)
            ));
            interval
        } else if self.is_shutting_down() {
            SHUTDOWN_HEARTBEAT_MS
        } else if self.replica.is_only_voter() && image.brokers().count() == 1 {
            // The active controller's own broker has no session.
            if response.is_fenced { RETRY_MS } else { NEVER }
        } else if quorum.replicas.offline_directories().len() >= quorum.config().log_dirs.len() {
            self.fail(
                quorum,
                "all directories of log.dirs have failed: repair or replace them and restart the node".to_owned(),
            );
            NEVER
        } else if response.is_fenced {
            RETRY_MS.min(interval)
        } else {
            interval
        }
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.lifecycle.shutdown != Shutdown::NotRequested
    }

    pub(super) fn begin_shutdown(&mut self) {
        if !self.is_shutting_down() {
            self.lifecycle.shutdown = Shutdown::Broker { since: self.now };
            self.heartbeat_soon();
        }
    }

    fn shutdown_deadline(&self, since: i64) -> i64 {
        let without_leader = self.checks.leaderless_since.map_or(NEVER, |lost| lost + SHUTDOWN_WITHOUT_LEADER_MS_MAX);
        without_leader.min(since + SHUTDOWN_MS_MAX)
    }

    fn poll_shutdown(&mut self, quorum: &Quorum) {
        if let Shutdown::Broker { since } = self.lifecycle.shutdown {
            // The controller fences a broker when it may stop. Clients are sent to the new leaders once that is applied here.
            let is_fenced = !quorum.is_unfenced_in(self.loader.image())
                && !quorum.is_unfenced_in(&quorum.replicas.snapshot().image);
            let is_futile = self.is_alone() || self.replica.is_majority_down();
            if !is_fenced && !is_futile && quorum.config().settings.bool("controlled.shutdown.enable") {
                if self.now < self.shutdown_deadline(since) {
                    return;
                }
                tracing::warn!("controlled shutdown timed out");
            }
            self.lifecycle.shutdown = Shutdown::Quorum;
            self.step(Event::Shutdown);
        }
        if self.lifecycle.shutdown == Shutdown::Quorum && !self.replica.is_handing_over() {
            self.lifecycle.shutdown = Shutdown::Done;
            quorum.set_status(NodeStatus::ShutDown);
        }
    }

    pub(super) fn end_shutdown_of_halted(&self, quorum: &Quorum) {
        if self.is_shutting_down() && quorum.status() == NodeStatus::Ready {
            quorum.set_status(NodeStatus::ShutDown);
        }
    }

    /// A single node serves its partitions to the end and records its shutdown when it closes. Returns the resulting image.
    pub(super) fn leave_alone(&mut self, quorum: &Quorum, now: i64) -> Option<Image> {
        if self.halted || !self.is_alone() || !quorum.is_unfenced_in(self.loader.image()) {
            return None;
        }
        (self.now, self.lifecycle.shutdown) = (now, Shutdown::Done);
        // The first heartbeat begins the controlled shutdown, the second fences the broker.
        for _ in 0..2 {
            self.decide(quorum, Ticket::UNSOLICITED, Request::Heartbeat(heartbeat(quorum).with_want_shut_down(true)));
        }
        self.run(quorum, now, Vec::new());
        Some(self.loader.image().clone())
    }

    fn broker_registration(&self, quorum: &Quorum) -> BrokerRegistrationRequest {
        use broker_registration_request::{Feature, Listener};
        let listeners = quorum.config().endpoints(ListenerType::Broker).into_iter();
        let listeners = listeners.map(|at| {
            Listener::default()
                .with_name(text(&at.name))
                .with_host(text(&at.host))
                .with_port(at.port)
                .with_security_protocol(quorum.config().protocol(&at.name) as i16)
        });
        // Registered as SSL also without TLS, because controllers send Kafka's requests to plaintext endpoints.
        let listeners = listeners.chain(quorum.config().worker_endpoint.iter().map(|(host, port)| {
            Listener::default()
                .with_name(text(WORKER_ENDPOINT))
                .with_host(text(host))
                .with_port(*port)
                .with_security_protocol(SecurityProtocol::Ssl as i16)
        }));

        let features = features::SUPPORTED.iter().map(|feature| {
            Feature::default()
                .with_name(text(feature.name))
                .with_min_supported_version(feature.min)
                .with_max_supported_version(feature.max)
        });

        // The controller keeps a broker eligible to lead only if every directory was closed cleanly in its last epoch.
        let previous_epoch = quorum
            .replicas
            .dirs
            .iter()
            .take(quorum.config().log_dirs.len())
            .map(|dir| dir.clean_shutdown_epoch())
            .min();
        let is_cordoned = quorum.replicas.cordoned_dirs(self.loader.image()).len() == quorum.config().log_dirs.len();
        let tags = is_cordoned.then(|| (CORDONED_TAG, bytes::Bytes::new()));
        BrokerRegistrationRequest::default()
            .with_unknown_tagged_fields(tags.into_iter().collect())
            .with_broker_id(BrokerId(quorum.config().node_id))
            .with_cluster_id(text(self.loader.image().cluster_id()))
            .with_incarnation_id(quorum.context().incarnation)
            .with_listeners(listeners.collect())
            .with_features(features.collect())
            .with_rack(quorum.config().settings.get("broker.rack").map(StrBytes::from_string))
            .with_log_dirs(self.lifecycle.log_dirs.clone())
            .with_previous_broker_epoch(previous_epoch.unwrap_or(-1))
    }

    fn controller_registration(&self, quorum: &Quorum) -> ControllerRegistrationRequest {
        use controller_registration_request::{Feature, Listener};
        let listeners = self.replica.config().endpoints.iter();
        let listeners = listeners.map(|at| {
            Listener::default()
                .with_name(text(&at.name))
                .with_host(text(&at.host))
                .with_port(at.port)
                .with_security_protocol(quorum.config().protocol(&at.name) as i16)
        });

        let features = features::SUPPORTED.iter().map(|feature| {
            Feature::default()
                .with_name(text(feature.name))
                .with_min_supported_version(feature.min)
                .with_max_supported_version(feature.max)
        });
        ControllerRegistrationRequest::default()
            .with_controller_id(quorum.config().node_id)
            .with_incarnation_id(quorum.context().incarnation)
            .with_listeners(listeners.collect())
            .with_features(features.collect())
    }
}

/// Where the metadata has no directories, the controller cannot learn which replicas a failed one held.
fn check_log_dirs(quorum: &Quorum, image: &Image) -> Result<(), String> {
    // An image from before this process's registration may have an outdated level.
    let has_several = quorum.config().log_dirs.len() > 1 && quorum.own_registration(image).is_some();
    match MetadataVersion::of_level(image.metadata_version()) {
        Some(version) if has_several && version.level < DIRECTORIES_SINCE => Err(format!(
            "Multiple log directories (aka JBOD) are not supported in the current MetadataVersion {}. Need 3.7-IV2 or higher",
            version.name
        )),
        _ => Ok(()),
    }
}

/// Reports the offset that is applied, so that the broker is unfenced only when its logs are open.
fn heartbeat(quorum: &Quorum) -> BrokerHeartbeatRequest {
    // Lost replicas are found before the first image is published, so the image must be read first.
    let image = &quorum.replicas.snapshot().image;
    BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(quorum.config().node_id))
        .with_broker_epoch(quorum.context().broker_epoch())
        .with_current_metadata_offset(image.offset())
        .with_want_fence(quorum.replicas.has_lost_replicas() || must_hide(quorum, image))
        .with_offline_log_dirs(quorum.replicas.offline_directories())
        .with_cordoned_log_dirs(quorum.cordoning_to_report(image))
}

/// Clients must not find a broker whose metadata goes stale, unless they could read some partition nowhere else.
fn must_hide(quorum: &Quorum, image: &Image) -> bool {
    let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
    quorum.quorum_status().is_out_of_space
        && !partitions.any(|partition| partition.isr[..] == [quorum.config().node_id])
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
