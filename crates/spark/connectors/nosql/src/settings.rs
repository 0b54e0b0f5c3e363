//! Typed access to the options of a database connector.

use std::time::Duration;

use andiron_values::{Options, SparkError};

pub(crate) trait Settings {
    /// A number from `least` to the largest `int`.
    fn count(&self, key: &str, least: usize) -> Result<Option<usize>, SparkError>;

    /// A time in milliseconds, where 0 means no limit.
    fn timeout(&self, key: &str, default_ms: usize) -> Result<Duration, SparkError> {
        Ok(Duration::from_millis(match self.count(key, 0)?.unwrap_or(default_ms) {
            0 => u32::MAX.into(),
            ms => ms as u64,
        }))
    }

    /// One of `choices` by its name, in any case. The first is the default.
    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<T, SparkError>;

    /// The items of a comma-separated list.
    fn list(&self, key: &str, default: &str) -> Vec<String>;
}

impl Settings for Options {
    fn count(&self, key: &str, least: usize) -> Result<Option<usize>, SparkError> {
        match self.integer(key)? {
            Some(number) if !(least as i64..=i32::MAX.into()).contains(&number) => {
                Err(invalid(key, &number.to_string(), &format!("from {least} to {}", i32::MAX)))
            }
            number => Ok(number.map(|number| number as usize)),
        }
    }

    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<T, SparkError> {
        let given = self.get(key);
        let found = choices.iter().find(|(name, _)| given.is_none_or(|given| name.eq_ignore_ascii_case(given.trim())));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            invalid(key, given.unwrap_or_default(), &format!("one of {}", names.join(", ")))
        })
    }

    fn list(&self, key: &str, default: &str) -> Vec<String> {
        let items = self.get(key).unwrap_or(default).split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }
}

pub(crate) fn invalid(key: &str, value: &str, expected: &str) -> SparkError {
    SparkError::illegal_argument(format!("Invalid value '{value}' for option '{key}', must be {expected}"))
}

/// Adds a port to a host that has none.
pub(crate) fn with_port(host: &str, port: usize) -> String {
    if host.parse::<std::net::Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else if host.contains(':') && !host.ends_with(']') {
        host.to_owned()
    } else {
        format!("{host}:{port}")
    }
}
