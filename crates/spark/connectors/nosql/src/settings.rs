//! Typed access to the options of a database connector.

use std::time::Duration;

use andiron_values::options::{Integer, OptionalInteger, Text};
use andiron_values::{Options, SparkError};

pub(crate) trait Settings {
    /// A number from `least` to the largest `int`.
    fn count(&self, option: Integer, least: usize) -> Result<usize, SparkError>;

    /// [`Self::count`] for an option without a default.
    fn optional_count(&self, option: OptionalInteger, least: usize) -> Result<Option<usize>, SparkError>;

    /// A time in milliseconds, where 0 means no limit.
    fn timeout(&self, option: Integer) -> Result<Duration, SparkError> {
        Ok(Duration::from_millis(match self.count(option, 0)? {
            0 => u32::MAX.into(),
            ms => ms as u64,
        }))
    }

    /// One of `choices` by its name, in any case.
    fn choice<T: Copy>(&self, option: Text, choices: &[(&str, T)]) -> Result<T, SparkError>;

    /// The items of a comma-separated list.
    fn list(&self, option: Text) -> Vec<String>;
}

impl Settings for Options {
    fn count(&self, option: Integer, least: usize) -> Result<usize, SparkError> {
        in_range(option.key, self.value(option)?, least)
    }

    fn optional_count(&self, option: OptionalInteger, least: usize) -> Result<Option<usize>, SparkError> {
        self.value(option)?.map(|number| in_range(option.key, number, least)).transpose()
    }

    fn choice<T: Copy>(&self, option: Text, choices: &[(&str, T)]) -> Result<T, SparkError> {
        let value = self.value(option);
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value.trim()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
            invalid(option.key, value, &format!("one of {}", names.join(", ")))
        })
    }

    fn list(&self, option: Text) -> Vec<String> {
        let items = self.value(option).split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }
}

fn in_range(key: &str, number: i64, least: usize) -> Result<usize, SparkError> {
    if !(least as i64..=i32::MAX.into()).contains(&number) {
        return Err(invalid(key, &number.to_string(), &format!("from {least} to {}", i32::MAX)));
    }
    Ok(number as usize)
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
