//! Log levels as Kafka's `broker-loggers` resource. As in Kafka, changes last until the process ends.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use andiron_protocol::ErrorCode;

/// The root logger.
pub const ROOT: &str = "root";

/// The parent logger of all of Andiron's crates.
const PARENT: &str = "andiron";

/// The configurable loggers besides the root: the parent logger and the crates that log in a running broker.
const NAMES: [&str; 4] = [PARENT, "andiron_broker", "andiron_server", "andiron_storage"];

/// A log level, from the least to the most verbose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

/// The levels in the order in which Kafka lists them.
const LEVELS: [Level; 6] = [Level::Debug, Level::Error, Level::Fatal, Level::Info, Level::Trace, Level::Warn];

impl Level {
    /// Kafka's name of it.
    pub fn name(self) -> &'static str {
        match self {
            Level::Fatal => "FATAL",
            Level::Error => "ERROR",
            Level::Warn => "WARN",
            Level::Info => "INFO",
            Level::Debug => "DEBUG",
            Level::Trace => "TRACE",
        }
    }
}

/// Applies the levels, by logger.
type Apply = Box<dyn Fn(&BTreeMap<&'static str, Level>) + Send + Sync>;

/// The loggers of a node.
#[derive(Default)]
pub struct Loggers {
    set: Mutex<BTreeMap<&'static str, Level>>,
    apply: std::sync::OnceLock<Apply>,
}

/// A logger and its new level; `None` makes it inherit the level again.
pub(crate) type Change<'a> = (&'a str, Option<&'a str>);

type ApiError = (ErrorCode, Option<String>);

impl Loggers {
    /// Registers `apply` to be called on every level change. `before` holds the initial levels, including the root's.
    pub fn control(&self, before: BTreeMap<&'static str, Level>, apply: Apply) {
        *self.set.lock() = before;
        let _ = self.apply.set(apply);
    }

    /// The loggers with their effective levels. Empty until [`Loggers::control`] is called.
    pub fn levels(&self) -> Vec<(&'static str, Level)> {
        let set = self.set.lock();
        let Some(root) = set.get(ROOT).copied() else { return Vec::new() };
        let parent = set.get(PARENT).copied().unwrap_or(root);
        let effective = |name: &'static str| (name, set.get(name).copied().unwrap_or(parent));
        NAMES.into_iter().map(effective).chain([(ROOT, root)]).collect()
    }

    /// Makes all of the changes or none.
    pub fn change(&self, changes: &[Change<'_>], validate_only: bool) -> Result<(), ApiError> {
        let mut set = self.set.lock();
        let mut after = set.clone();
        for (name, level) in changes {
            let known = NAMES.into_iter().chain([ROOT]).find(|known| known == name);
            let known = known
                .filter(|_| set.contains_key(ROOT))
                .ok_or_else(|| (ErrorCode::InvalidConfig, Some(format!("Logger {name} does not exist!"))))?;
            match level {
                None if known == ROOT => {
                    let message = "Removing the log level of the root logger is not allowed".to_owned();
                    return Err((ErrorCode::InvalidRequest, Some(message)));
                }
                None => _ = after.remove(known),
                Some(level) => {
                    let level = LEVELS.into_iter().find(|known| known.name() == *level).ok_or_else(|| {
                        let names = LEVELS.map(Level::name).join(", ");
                        let message = format!(
                            "Cannot set the log level of {name} to {level} as it is not a supported log level. Valid log levels are {names}"
                        );
                        (ErrorCode::InvalidConfig, Some(message))
                    })?;
                    after.insert(known, level);
                }
            }
        }

        if !validate_only {
            *set = after;
            if let Some(apply) = self.apply.get() {
                apply(&set);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
