//! The list of connectors. Everything else finds them by name and calls them through [`crate::connector::Connector`].

use crate::connector::Connectors;
use crate::formats::files::{self, Files};
use crate::formats::{delta, kafka, noop, rate};
use crate::sink::{console, memory};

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
