//! Prints the client's network warnings, such as unreachable brokers, to standard error in the format of log4j.

use std::fmt::Debug;

use andiron_client::NETWORK_LOG;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::print::{log_error, log_warn};

/// Installs a subscriber that prints the warnings and errors of the network layer, and no other events.
pub fn begin() {
    tracing_subscriber::registry().with(NetworkLog).init();
}

struct NetworkLog;

impl<S: Subscriber> Layer<S> for NetworkLog {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.target() == NETWORK_LOG
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = Message(String::new());
        event.record(&mut message);
        let log: fn(&str, String) = if *event.metadata().level() == Level::ERROR { log_error } else { log_warn };
        log("org.apache.kafka.clients.NetworkClient", message.0);
    }
}

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
