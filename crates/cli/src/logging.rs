//! Sets up logging to standard error, and changes the levels of a running broker.

mod json;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use andiron_server::{Level, Loggers, ROOT_LOGGER};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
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
    output: Output,
    before: BTreeMap<&'static str, Level>,
}

/// The installed subscriber.
#[cfg_attr(not(feature = "spark"), expect(dead_code, reason = "only the engine process is told format and colours"))]
struct Output {
    handle: reload::Handle<EnvFilter, Registry>,
    format: Format,
    colours: bool,
}

impl Output {
    fn install(filter: &str, format: Format, colours: bool) -> Self {
        let (layer, handle) = reload::Layer::new(parse_filter(filter));
        let wanted = filter_fn(|event| !may_show_plans(event) && !is_returned_error(event));
        let registry = tracing_subscriber::registry().with(layer).with(wanted);
        let layer = fmt::layer().with_writer(std::io::stderr).with_ansi(colours);
        match format {
            Format::Text => registry.with(layer).init(),
            Format::Json => registry.with(layer.event_format(json::JsonFormat)).init(),
        }

        let output = Self { handle, format, colours };
        output.set_filter(filter);
        output
    }

    /// Changes the filter of this process and of its engine process.
    fn set_filter(&self, filter: &str) {
        if let Err(error) = self.handle.reload(parse_filter(filter)) {
            tracing::error!(%error, "cannot change the log level");
        }
        #[cfg(feature = "spark")]
        andiron_server::set_engine_log(andiron_server::EngineLog {
            filter: filter.to_owned(),
            json: self.format == Format::Json,
            colours: self.colours,
        });
    }
}

/// Plans and SQL text can have keys among their literals, and libraries log them below the level `info`.
fn may_show_plans(event: &tracing::Metadata<'_>) -> bool {
    let libraries = ["datafusion", "buoyant_kernel", "tokio_postgres"];
    *event.level() > tracing::Level::INFO && libraries.iter().any(|name| event.target().starts_with(name))
}

/// Delta's kernel also logs the errors that it returns, among them that a table does not exist yet.
fn is_returned_error(event: &tracing::Metadata<'_>) -> bool {
    let targets = ["buoyant_kernel::snapshot::builder", "buoyant_kernel::log_segment"];
    *event.level() == tracing::Level::ERROR && targets.contains(&event.target())
}

/// Crates whose level also applies to the crates that are their parts, unless those are named themselves.
const PARTS: [(&str, &[&str]); 4] = [
    (
        "engine",
        &[
            "values",
            "codecs",
            "python",
            "functions",
            "operators",
            "planner",
            "distributed",
            "store",
            "connector_api",
            "files",
            "kafka_connector",
            "delta",
            "analyzer",
            "state",
            "stateful",
        ],
    ),
    ("client", &["security", "http", "registry_client"]),
    ("registry", &["schemas"]),
    // A target is matched by its start, and `connect` is that of `connector_api`.
    ("server", &["network", "connect::"]),
];

/// Reads a filter as in `ANDIRON_LOG`.
pub(crate) fn parse_filter(text: &str) -> EnvFilter {
    let mut directives = Vec::new();
    for (whole, parts) in PARTS {
        let levels = text.split(',').filter_map(|directive| directive.strip_prefix(&format!("andiron_{whole}")));
        for level in levels.filter(|level| level.is_empty() || level.starts_with('=')) {
            directives.extend(parts.iter().map(|part| format!("andiron_{part}{level}")));
        }
    }

    // Of two directives for one crate the later counts.
    directives.push(text.to_owned());
    EnvFilter::new(directives.join(","))
}

/// Starts logging to standard error, filtered by `ANDIRON_LOG`.
pub(crate) fn begin(format: Format) -> Control {
    let custom = std::env::var("ANDIRON_LOG").ok().and_then(|text| Some((EnvFilter::try_new(&text).ok()?, text)));
    let (filter, before) = match &custom {
        None => (DEFAULT, BTreeMap::from([(ROOT_LOGGER, Level::Warn), (ANDIRON, Level::Info)])),
        // A custom filter is reported as its most verbose level.
        Some((filter, text)) => {
            let most = filter.max_level_hint().unwrap_or(LevelFilter::INFO);
            (text.as_str(), BTreeMap::from([(ROOT_LOGGER, level(most))]))
        }
    };
    Control { output: Output::install(filter, format, colours()), before }
}

/// Starts logging in the engine process as its server does, and returns the function that changes the filter.
#[cfg(feature = "spark")]
pub(crate) fn begin_in_engine(log: andiron_server::EngineLog) -> impl Fn(&str) {
    let output = Output::install(&log.filter, if log.json { Format::Json } else { Format::Text }, log.colours);
    move |filter| output.set_filter(filter)
}

/// Whether the log is coloured: for a person at a terminal only.
pub(crate) fn colours() -> bool {
    std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

impl Control {
    /// Logs warnings and errors only, unless `ANDIRON_LOG` asks for something else.
    pub(crate) fn only_warnings(&self) {
        if std::env::var_os("ANDIRON_LOG").is_none() {
            self.output.set_filter("warn");
        }
    }

    /// Lets a node's loggers say how much is logged.
    pub(crate) fn hand_to(self, loggers: &Loggers) {
        let output = self.output;
        let apply = move |levels: &BTreeMap<&'static str, Level>| output.set_filter(&directives(levels));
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

    #[test]
    fn the_level_of_the_engine_applies_to_its_parts() {
        let filter = super::parse_filter("warn,andiron_delta=error,andiron_engine=debug").to_string();
        let directives: Vec<&str> = filter.split(',').collect();
        assert!(directives.contains(&"andiron_connector_api=debug") && directives.contains(&"andiron_delta=error"));
        assert!(!directives.contains(&"andiron_delta=debug"));
    }

    #[test]
    fn a_target_without_parts_is_taken_as_written() {
        assert_eq!(parse_filter("andiron_topics::sink=debug").to_string(), "andiron_topics::sink=debug");
    }
}
