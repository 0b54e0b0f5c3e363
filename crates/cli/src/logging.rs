//! Sets up logging to standard error, and changes the levels of a running broker.

mod json;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use andiron_server::{Level, Loggers, ROOT_LOGGER};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

/// Default filter: `warn` for dependencies, `info` for Andiron's crates.
const DEFAULT: &str = "warn,andiron=info";
/// The parent logger of Andiron's crates.
const ANDIRON: &str = "andiron";

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    #[default]
    Text,
    Json,
}

/// Changes the log levels at run time.
pub(crate) struct Control {
    handle: reload::Handle<EnvFilter, Registry>,
    before: BTreeMap<&'static str, Level>,
}

/// Starts logging to standard error, filtered by `ANDIRON_LOG`.
pub(crate) fn begin(format: Format) -> Control {
    let asked = EnvFilter::try_from_env("ANDIRON_LOG").ok();
    let before = match asked.as_ref().map(EnvFilter::max_level_hint) {
        None => BTreeMap::from([(ROOT_LOGGER, Level::Warn), (ANDIRON, Level::Info)]),
        // A custom filter is reported as its most verbose level.
        Some(most) => BTreeMap::from([(ROOT_LOGGER, level(most.unwrap_or(LevelFilter::INFO)))]),
    };
    let (filter, handle) = reload::Layer::new(asked.unwrap_or_else(|| EnvFilter::new(DEFAULT)));
    let layer = fmt::layer().with_writer(std::io::stderr).with_ansi(colours());
    let registry = tracing_subscriber::registry().with(filter);
    match format {
        Format::Text => registry.with(layer).init(),
        Format::Json => registry.with(layer.event_format(json::JsonFormat)).init(),
    }
    Control { handle, before }
}

/// Whether the log is coloured: for a person at a terminal only.
pub(crate) fn colours() -> bool {
    std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

impl Control {
    /// Logs warnings and errors only, unless `ANDIRON_LOG` asks for something else.
    pub(crate) fn only_warnings(&self) {
        if std::env::var_os("ANDIRON_LOG").is_none() {
            // It fails only if nothing is logged at all.
            let _ = self.handle.reload(EnvFilter::new("warn"));
        }
    }

    /// Lets a node's loggers say how much is logged.
    pub(crate) fn hand_to(self, loggers: &Loggers) {
        let handle = self.handle;
        let apply = move |levels: &BTreeMap<&'static str, Level>| {
            if let Err(error) = handle.reload(EnvFilter::new(directives(levels))) {
                tracing::error!(%error, "cannot change the log level");
            }
        };
        loggers.control(self.before, Box::new(apply));
    }
}

/// The levels as a filter has them: the root without a name, the others by theirs.
fn directives(levels: &BTreeMap<&'static str, Level>) -> String {
    let one = |(name, level): (&&str, &Level)| {
        // `tracing` has no FATAL level; it maps to ERROR.
        let level = match level {
            Level::Fatal | Level::Error => "error",
            Level::Warn => "warn",
            Level::Info => "info",
            Level::Debug => "debug",
            Level::Trace => "trace",
        };
        if *name == ROOT_LOGGER { level.to_owned() } else { format!("{name}={level}") }
    };
    levels.iter().map(one).collect::<Vec<_>>().join(",")
}

fn level(filter: LevelFilter) -> Level {
    match filter {
        LevelFilter::OFF => Level::Fatal,
        LevelFilter::ERROR => Level::Error,
        LevelFilter::WARN => Level::Warn,
        LevelFilter::INFO => Level::Info,
        LevelFilter::DEBUG => Level::Debug,
        LevelFilter::TRACE => Level::Trace,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_become_a_filter() {
        let levels =
            BTreeMap::from([(ROOT_LOGGER, Level::Warn), ("andiron_broker", Level::Trace), (ANDIRON, Level::Fatal)]);
        assert_eq!(directives(&levels), "andiron=error,andiron_broker=trace,warn");
    }
}
