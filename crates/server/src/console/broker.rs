//! The console's way to the cluster: a pipe to this node, whose advertised address it may not reach, and TCP to the others.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;

use andiron_broker::{ListenerType, Node, NodeStatus, Principal, Session};
use andiron_client::transport::{TcpOptions, TcpTransport, over_stream};
use andiron_client::{Address, ClientConfig, Connection, Security, Transport, TransportError};
use andiron_console::host::{Access, Broker, BrokerStatus, Credentials, RetentionHold, Rights, TierFailure};
use andiron_console::limits::CLIENT_PROPERTIES;
use andiron_console::{ApiError, Code};
use andiron_jobs::api::{Request, Response};
use andiron_protocol::scram::Mechanism;
use andiron_registry::State;
use andiron_security::sasl::{Method, ScramUsers as _};

use crate::registry::RegistryGate;
use crate::{jobs, now_ms, registry};
use andiron_network::listener::{Context, LocalListener};
use andiron_network::security::{ListenerSecurity, NodeSecurity};

pub(super) struct LocalBroker {
    /// Weak, so that an open connection does not keep the log directories locked.
    node: Weak<Node>,
    listener: Listener,
    registry: RegistryGate,
    /// The users as which this node logs in to others.
    own_users: Vec<String>,
}

/// The Kafka listener whose users the console has.
#[derive(Clone)]
struct Listener {
    name: Arc<str>,
    advertised: Address,
    local: LocalListener,
    security: Arc<ListenerSecurity>,
    users: Arc<NodeSecurity>,
}

impl Listener {
    /// The first mechanism that knows the user; `None` is PLAIN.
    fn mechanism(&self, user: &str) -> Option<Mechanism> {
        let lacks_user = |method: &&Method| match method {
            Method::Plain(passwords) => !passwords.contains_key(user),
            Method::Scram(mechanism) => self.users.credential(*mechanism, user).is_none(),
            Method::OauthBearer(_) => true,
        };
        let method = self.security.sasl.as_ref()?.password_methods().min_by_key(lacks_user)?;
        if let Method::Scram(mechanism) = method { Some(*mechanism) } else { None }
    }
}

impl LocalBroker {
    pub(super) fn new(kafka: &Context, local: LocalListener, registry: RegistryGate) -> LocalBroker {
        let Context { node, listener: name, security, users, .. } = kafka.clone();
        let ((host, port), own_users) = (node.config().advertised(&name), users.own_users());
        let listener = Listener { name, advertised: Address { host, port }, local, security, users };
        LocalBroker { node: Arc::downgrade(&node), listener, registry, own_users }
    }

    fn node(&self) -> Result<Arc<Node>, ApiError> {
        let node = self.node.upgrade().filter(|node| node.status() == NodeStatus::Ready);
        node.ok_or_else(|| ApiError::unavailable("the broker is starting or stopping"))
    }
}

#[async_trait]
impl Broker for LocalBroker {
    fn connect(&self, credentials: Option<&Credentials>, peer: SocketAddr) -> Result<Access, ApiError> {
        let (node, listener) = (self.node()?, self.listener.clone());
        let bootstrap = listener.advertised.to_string();
        let properties = CLIENT_PROPERTIES.into_iter().chain([("bootstrap.servers", &*bootstrap)]);
        let mut config = ClientConfig::from_properties(properties).map_err(ApiError::unavailable)?;

        let mut session = Session::new(peer, &listener.name, ListenerType::Broker);
        if let Some(Credentials { user, password }) = credentials {
            // Before the password is checked, so that the response says nothing about it.
            if self.own_users.contains(user) {
                tracing::info!(user, %peer, "console login refused: the user is that of the node");
                return Err(Code::Forbidden.with("the user of a node cannot log in to the console; use another one"));
            }
            config.security = Security::password(listener.mechanism(user), user.clone(), password.clone());
            session.principal = Principal::user(user);
        }
        let transport = Arc::new(UserTransport { listener, peer, tcp: config.tcp_options() });
        let rights = Rights {
            acls: Arc::new(node.permission_check(&session, now_ms())),
            is_unrestricted: node.is_unrestricted(&session, now_ms()),
            is_admitted_by_registry: self.registry.admits(credentials),
        };
        Ok(Access { config, transport, rights })
    }

    fn status(&self) -> Result<BrokerStatus, ApiError> {
        let node = self.node()?;
        let ((bytes_in, bytes_out), controller) = (node.traffic_bytes(), node.quorum_status().leader);
        Ok(BrokerStatus {
            cluster_id: node.cluster_id(),
            node_id: node.config().node_id,
            controller,
            bytes_in,
            bytes_out,
        })
    }

    async fn schemas(&self) -> Result<Arc<State>, ApiError> {
        let node = self.node()?;
        registry::catch_up(&node).await;
        node.schemas().map_err(ApiError::unavailable)
    }

    async fn call_jobs(&self, request: Request, timeout: Duration) -> Result<Response, ApiError> {
        let answer = jobs::call(&*self.node()?, request, timeout).await;
        #[cfg(feature = "spark")]
        let answer = answer.map(andiron_job_runner::secrets::without_literals);
        Ok(answer?)
    }

    fn retention_holds(&self) -> Result<Vec<RetentionHold>, ApiError> {
        let hold = |andiron_broker::RetentionHold { topic, partition, job, held_bytes, limit_bytes }| RetentionHold {
            topic,
            partition,
            job,
            held_bytes,
            limit_bytes,
        };
        Ok(self.node()?.retention_holds().into_iter().map(hold).collect())
    }

    fn tier_failures(&self) -> Result<Vec<TierFailure>, ApiError> {
        let failure = |andiron_broker::TierFailure { topic, partition, operation, reason }| TierFailure {
            topic: topic.map(|name| name.to_string()),
            partition,
            operation: operation.name(),
            reason,
        };
        Ok(self.node()?.tier_failures().into_iter().map(failure).collect())
    }
}

struct UserTransport {
    listener: Listener,
    /// The browser's address.
    peer: SocketAddr,
    tcp: TcpOptions,
}

#[async_trait]
impl Transport for UserTransport {
    async fn connect(&self, address: &Address) -> Result<Arc<dyn Connection>, TransportError> {
        if *address == self.listener.advertised {
            return Ok(over_stream(self.listener.local.connect(self.peer).await));
        }
        let tls = self.listener.security.tls.as_ref().map(|stores| stores.client()).transpose();
        let tls = tls.map_err(|reason| TransportError::Connect { address: address.clone(), reason: reason.into() })?;
        TcpTransport::secured(self.tcp.clone(), tls).connect(address).await
    }
}
