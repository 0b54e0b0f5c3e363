//! The options that the performance tests of both consumers have.

use crate::args::options::{Flag, flag, maybe_value, value};

pub(super) const BOOTSTRAP_SERVER: Flag =
    value("bootstrap-server", "host:port,...", "REQUIRED: brokers to connect to.");
pub(super) const COMMAND_PROPERTY: Flag = value("command-property", "name=value", "A property of the consumer.");
pub(super) const SOCKET_BUFFER_SIZE: Flag = value("socket-buffer-size", "bytes", "receive.buffer.bytes (2097152).");
pub(super) const CONSUMER_CONFIG: Flag = value("consumer.config", "file", "Deprecated: --command-config.");
pub(super) const COMMAND_CONFIG: Flag = value("command-config", "file", "A file with properties of the consumer.");
pub(super) const PRINT_METRICS: Flag = flag("print-metrics", "Accepted; there are no metrics to print.");
pub(super) const SHOW_DETAILED_STATS: Flag =
    flag("show-detailed-stats", "Print statistics for each reporting interval.");
pub(super) const TIMEOUT: Flag =
    maybe_value("timeout", "ms", "Exit if no record arrives within this time (default: 10000).");
pub(super) const MESSAGES: Flag = value("messages", "number", "Deprecated: --num-records.");
pub(super) const NUM_RECORDS: Flag = value("num-records", "number", "REQUIRED: number of records.");
pub(super) const REPORTING_INTERVAL: Flag =
    value("reporting-interval", "ms", "Milliseconds between reports (default: 5000).");
pub(super) const DATE_FORMAT: Flag =
    value("date-format", "pattern", "How times are printed (yyyy-MM-dd HH:mm:ss:SSS).");
pub(super) const HIDE_HEADER: Flag = flag("hide-header", "Do not print the header line.");
