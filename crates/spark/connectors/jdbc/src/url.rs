//! JDBC URLs and connection properties. No error repeats a URL, because it may have a password.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use andiron_values::options::{OptionalInteger, OptionalText, Text};
use andiron_values::{Options, SparkError};
use percent_encoding::percent_decode_str;

use crate::option_tables::connection;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Postgres,
    MySql,
}

#[derive(Clone)]
pub(crate) struct Url {
    pub protocol: Protocol,
    pub is_mariadb: bool,
    /// In the order in which they are tried; at least one.
    pub hosts: Vec<(String, u16)>,
    pub database: Option<String>,
    /// The URL's parameters and the options, all of which Spark passes to the driver.
    pub properties: Options,
}

impl Url {
    pub fn parse(url: &str, options: &Options) -> Result<Self, SparkError> {
        let (scheme, rest) = url.strip_prefix("jdbc:").and_then(|rest| rest.split_once(':')).ok_or_else(malformed)?;
        let (protocol, default_port) = match scheme {
            "postgresql" => (Protocol::Postgres, 5432),
            "mysql" | "mariadb" => (Protocol::MySql, 3306),
            other if is_name(other) => {
                let what = format!("the database `{other}` for jdbc, which has postgresql, mysql and mariadb");
                return Err(SparkError::unsupported(what));
            }
            _ => return Err(malformed()),
        };

        let (mode, rest) = match rest.split_once("://") {
            Some((mode, _)) if protocol == Protocol::MySql && is_name(mode) => (mode, &rest[mode.len() + 1..]),
            _ => ("", rest),
        };
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = match path.strip_prefix("//") {
            Some(path) => path.split_once('/').unwrap_or((path, "")),
            None if protocol == Protocol::Postgres => ("", path.trim_start_matches('/')),
            None => return Err(malformed()),
        };
        // The server would repeat misplaced parameters as the name of a missing database.
        if database.contains(['=', '@']) {
            return Err(malformed());
        }

        // pgJDBC prefers the URL's parameters, and Connector/J the options.
        let parameters = form_urlencoded::parse(query.as_bytes());
        let options = options.iter().map(|(key, value)| (key.into(), value.into()));
        let mut properties = match protocol {
            Protocol::Postgres => Options::new(options.chain(parameters)),
            Protocol::MySql => Options::new(parameters.chain(options)),
        };
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        for (key, value) in [connection::USER.key, connection::PASSWORD.key].into_iter().zip(login.splitn(2, ':')) {
            if !value.is_empty() && properties.get(key).is_none() {
                properties.set(key, decoded(value));
            }
        }

        if hosts.starts_with('(') || hosts.starts_with("address=") {
            return Err(SparkError::unsupported("hosts in the form (host=...) in a JDBC URL; write host:port"));
        }
        let hosts: Option<_> = hosts.split(',').map(|host| address(host, default_port)).collect();
        let database = (!database.is_empty()).then(|| decoded(database));
        Ok(Self {
            protocol,
            is_mariadb: scheme == "mariadb",
            hosts: in_order(hosts.ok_or_else(malformed)?, mode)?,
            database,
            properties,
        })
    }

    /// A property that counts `unit`s, where 0 stands for no limit.
    pub fn duration(&self, option: OptionalInteger, unit: Duration) -> Result<Option<Duration>, SparkError> {
        let count = self.properties.value(option)?.filter(|count| *count > 0);
        Ok(count.map(|count| unit * u32::try_from(count).unwrap_or(u32::MAX)))
    }

    /// The meaning of a property's value, or of its default.
    pub fn choice<T: Copy>(&self, option: Text, choices: &[(&str, T)]) -> Result<T, SparkError> {
        meaning(option.key, self.properties.value(option), choices)
    }

    /// The meaning of a property's value, if it has one.
    pub fn optional_choice<T: Copy>(
        &self,
        option: OptionalText,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, SparkError> {
        self.properties.value(option).map(|value| meaning(option.key, value, choices)).transpose()
    }
}

/// Finds a value among the choices. Case, `-` and `_` are ignored.
fn meaning<T: Copy>(key: &str, value: &str, choices: &[(&str, T)]) -> Result<T, SparkError> {
    let normal = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    let found = choices.iter().find(|(name, _)| normal(name) == normal(value));
    found.map(|(_, meaning)| *meaning).ok_or_else(|| {
        let names = Vec::from_iter(choices.iter().map(|(name, _)| *name)).join(", ");
        SparkError::illegal_argument(format!("Invalid {key} value. The supported values are: {names}."))
    })
}

/// Applies the mode of a URL such as `jdbc:mysql:loadbalance://...`.
fn in_order(mut hosts: Vec<(String, u16)>, mode: &str) -> Result<Vec<(String, u16)>, SparkError> {
    static BALANCED_URLS: AtomicUsize = AtomicUsize::new(0);
    match mode {
        "" | "sequential" => {}
        "loadbalance" | "load-balance" | "failover" => {
            let first = BALANCED_URLS.fetch_add(1, Ordering::Relaxed) % hosts.len();
            hosts.rotate_left(first);
        }
        // The replicas serve only read-only connections, and Spark makes none.
        "replication" => hosts.truncate(1),
        other => return Err(SparkError::unsupported(format!("the mode `{other}` in a JDBC URL"))),
    }
    Ok(hosts)
}

fn address(text: &str, default_port: u16) -> Option<(String, u16)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default_port),
    };
    let host = match host.strip_prefix('[') {
        Some(bracketed) => bracketed.strip_suffix(']')?,
        None if host.is_empty() => "localhost",
        None => is_name(host).then_some(host)?,
    };
    Some((host.to_owned(), port))
}

fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | '+'))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn malformed() -> SparkError {
    SparkError::illegal_argument(
        "No suitable driver: the option 'url' must have the form jdbc:postgresql://host:port/database?name=value&... \
         or jdbc:mysql://host:port/database?name=value&...",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(url: &str) -> Result<String, SparkError> {
        Ok(Url::parse(url, &Options::default())?.hosts.into_iter().map(|(host, _)| host).collect())
    }

    #[test]
    fn the_mode_chooses_the_hosts() {
        assert_eq!(hosts("jdbc:mysql://a,b/shop?trustCertificateKeyStoreUrl=file:///c").unwrap(), "ab");
        assert_eq!(hosts("jdbc:mariadb:sequential://a,b/shop").unwrap(), "ab");
        assert_eq!(hosts("jdbc:mysql:replication://a:1,b/shop").unwrap(), "a");
        let mut balanced = [(); 2].map(|()| hosts("jdbc:mysql:loadbalance://a,b/shop").unwrap());
        balanced.sort();
        assert_eq!(balanced, ["ab", "ba"]);
    }

    #[test]
    fn other_forms_are_refused_by_name() {
        for (url, name) in [
            ("jdbc:mysql:aurora://a/shop", "`aurora`"),
            ("jdbc:mysql+srv://a/shop", "`mysql+srv`"),
            ("jdbc:mysql://address=(host=a)(port=1)/shop", "(host=...)"),
            ("jdbc:mysql://(host=a,port=1)/shop", "(host=...)"),
        ] {
            assert!(hosts(url).unwrap_err().to_string().contains(name), "{url}");
        }
    }
}
