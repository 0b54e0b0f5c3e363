//! What a broker remembers of each client, and Kafka's rules for when the client may ask and push.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use andiron_broker_context::session::Session;
use andiron_metadata::config::{MetricsSelection, Subscriptions};
use andiron_protocol::compression::Codec;
use andiron_protocol::messages::PushTelemetryRequest;
use andiron_protocol::{ErrorCode, Uuid};

use super::lifetime_ms;
use crate::limits::CLIENT_INSTANCES_MAX;

/// The listener, and the address of the peer.
type Connection = (String, String);

pub(crate) struct Instance {
    /// What the selection was made from.
    subscriptions: Weak<Subscriptions>,
    pub(crate) selection: MetricsSelection,
    last_get: Option<i64>,
    last_push: Option<i64>,
    is_terminating: bool,
    /// Whether the last error told the client to ask for its subscription at once.
    must_ask_again: bool,
    expires_at: i64,
    connection: Connection,
}

impl Instance {
    pub(crate) fn new(subscriptions: &Arc<Subscriptions>, selection: MetricsSelection) -> Instance {
        Instance {
            subscriptions: Arc::downgrade(subscriptions),
            selection,
            last_get: None,
            last_push: None,
            is_terminating: false,
            must_ask_again: false,
            expires_at: 0,
            connection: Connection::default(),
        }
    }

    fn is_due(&self, last: Option<i64>, now: i64) -> bool {
        last.is_none_or(|last| now - last >= self.selection.interval_ms.into())
    }

    pub(crate) fn check_get(&mut self, now: i64) -> Result<(), ErrorCode> {
        if self.is_due(self.last_get.max(self.last_push), now) {
            self.last_get = Some(now);
        } else if !self.must_ask_again {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.must_ask_again = false;
        Ok(())
    }

    pub(crate) fn check_push(
        &mut self,
        push: &PushTelemetryRequest,
        bytes_max: usize,
        now: i64,
    ) -> Result<(), ErrorCode> {
        self.must_ask_again = false;
        if std::mem::replace(&mut self.is_terminating, push.terminating) {
            return Err(ErrorCode::InvalidRequest);
        }
        // Clients spread their first push, so it may come early.
        if self.last_get > self.last_push || self.is_due(self.last_push, now) {
            self.last_push = Some(now);
        } else if !push.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }

        let is_known = push.subscription_id == self.selection.subscription_id(push.client_instance_id);
        self.must_ask_again = !is_known || Codec::from_id(push.compression_type.into()).is_err();
        if self.must_ask_again {
            Err(if is_known { ErrorCode::UnsupportedCompressionType } else { ErrorCode::UnknownSubscriptionId })
        } else if push.metrics.len() > bytes_max {
            Err(ErrorCode::TelemetryTooLarge)
        } else {
            Ok(())
        }
    }
}

#[derive(Default)]
pub(crate) struct Instances {
    by_id: BTreeMap<Uuid, Instance>,
    by_expiry: BTreeSet<(i64, Uuid)>,
    /// The client that has used a connection last.
    by_connection: BTreeMap<Connection, Uuid>,
}

impl Instances {
    pub(crate) fn count(&mut self, now: i64) -> usize {
        self.expire(now, CLIENT_INSTANCES_MAX);
        self.by_id.len()
    }

    /// Postpones the expiry of a client. It begins as `fresh` if it is unknown, or if any subscription has changed.
    pub(crate) fn renew(&mut self, id: Uuid, fresh: Instance, session: &Session, now: i64) -> &mut Instance {
        let known = self.remove(id);
        let known = known.filter(|known| known.expires_at > now && known.subscriptions.ptr_eq(&fresh.subscriptions));
        self.expire(now, CLIENT_INSTANCES_MAX - 1);

        let mut instance = known.unwrap_or(fresh);
        (instance.expires_at, instance.connection) = (now + lifetime_ms(&instance.selection), connection(session));
        self.by_expiry.insert((instance.expires_at, id));
        self.by_connection.insert(instance.connection.clone(), id);
        self.by_id.entry(id).or_insert(instance)
    }

    /// Forgets the client of a connection, and returns its id.
    pub(crate) fn disconnect(&mut self, session: &Session) -> Option<Uuid> {
        let id = *self.by_connection.get(&connection(session))?;
        self.remove(id).map(|_| id)
    }

    fn expire(&mut self, now: i64, kept_max: usize) {
        while let Some(&(at, id)) = self.by_expiry.first()
            && (at <= now || self.by_id.len() > kept_max)
        {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: Uuid) -> Option<Instance> {
        let instance = self.by_id.remove(&id)?;
        self.by_expiry.remove(&(instance.expires_at, id));
        if self.by_connection.get(&instance.connection) == Some(&id) {
            self.by_connection.remove(&instance.connection);
        }
        Some(instance)
    }
}

fn connection(session: &Session) -> Connection {
    (session.listener.clone(), session.peer.clone())
}
