//! The list of connectors. Everything else finds them by name and calls them through [`crate::connector::Connector`].

mod console;
pub(crate) mod memory;

use andiron_delta as delta;

use crate::connector::Connectors;
use crate::formats::files::{self, Files};
use crate::formats::{kafka, noop, rate};

pub(crate) const ALL: Connectors = Connectors::new(&[
    &console::Console,
    &delta::Delta,
    &Files(&files::Avro),
    &Files(&files::Csv),
    &Files(&files::Json),
    &Files(&files::Parquet),
    &Files(&files::Text),
    &kafka::Kafka,
    &memory::Memory,
    &noop::Noop,
    &rate::Rate,
]);

/// The provider of a table that is created without one.
pub(crate) const DEFAULT_PROVIDER: &str = delta::NAME;
