//! The connection properties of MySQL's Connector/J, and the names that MariaDB's driver has for TLS.

use std::time::Duration;

use andiron_values::datetime::Zone;
use andiron_values::{SparkError, units};
use mysql_async::OptsBuilder;

use super::tls::Tls;
use super::{ColumnRules, MySql, quote};
use crate::driver::{Mapping, Timeout, trusted_certificates};
use crate::escapes::tokens;
use crate::limits::CONNECT_TIMEOUT;
use crate::option_tables::{connection, connector_j};
use crate::url::{Protocol, Url};

/// The properties that are true or false, for which Connector/J also takes `yes` and `no`.
const BOOLEANS: [&str; 12] = [
    connector_j::CREATE_DATABASE_IF_NOT_EXIST.key,
    connector_j::FORCE_TIME_ZONE.key,
    connector_j::JDBC_COMPLIANT_TRUNCATION.key,
    connector_j::PRESERVE_INSTANTS.key,
    connector_j::REQUIRE_SSL.key,
    connector_j::REWRITE_BATCHED_STATEMENTS.key,
    connector_j::SEND_FRACTIONAL_SECONDS.key,
    connector_j::TINY_INT_IS_BIT.key,
    connector_j::TRUST_SERVER_CERTIFICATE.key,
    connector_j::USE_SSL.key,
    connector_j::VERIFY_SERVER_CERTIFICATE.key,
    connector_j::YEAR_IS_DATE_TYPE.key,
];

#[derive(Clone, Copy)]
enum SslMode {
    Disabled,
    Preferred,
    Required,
    /// The client library cannot check the issuer without the host name.
    Verified,
}

const SSL_MODES: [(&str, SslMode); 8] = [
    ("DISABLED", SslMode::Disabled),
    ("PREFERRED", SslMode::Preferred),
    ("REQUIRED", SslMode::Required),
    ("VERIFY_CA", SslMode::Verified),
    ("VERIFY_IDENTITY", SslMode::Verified),
    ("disable", SslMode::Disabled),
    ("trust", SslMode::Required),
    ("verify-full", SslMode::Verified),
];

/// The values of `zeroDateTimeBehavior`, and the SQL for what replaces such a date.
const ZERO_DATES: [(&str, Option<&str>); 3] =
    [("EXCEPTION", None), ("CONVERT_TO_NULL", Some("NULL")), ("ROUND", Some("'0001-01-01'"))];

impl MySql {
    pub fn new(url: &Url, mut mapping: Mapping) -> Result<Self, SparkError> {
        let url = &with_plain_booleans(url);
        let properties = &url.properties;
        let millisecond = Duration::from_millis(1);
        let machine_zone = mapping.zone;
        properties.check("MySQL", connector_j::TABLE)?;
        let zone =
            properties.value(connector_j::CONNECTION_TIME_ZONE).or(properties.value(connector_j::SERVER_TIMEZONE));
        if let Some(name) = zone.filter(|name| !name.eq_ignore_ascii_case("LOCAL")) {
            let unknown =
                || SparkError::unsupported(format!("the connectionTimeZone `{name}`: it must be LOCAL or a zone"));
            mapping.zone = Zone::parse(name).ok_or_else(unknown)?;
        }

        let mut setup = vec!["SET net_write_timeout = 600".to_owned()];
        setup.extend(properties.value(connector_j::SESSION_VARIABLES).into_iter().flat_map(assignments));
        setup.push("SET NAMES utf8mb4, autocommit = 1".to_owned());
        if properties.value(connector_j::JDBC_COMPLIANT_TRUNCATION)? {
            setup.push("SET sql_mode = CONCAT(@@sql_mode, ',STRICT_TRANS_TABLES')".to_owned());
        }
        let mut database = url.database.as_deref();
        if properties.value(connector_j::CREATE_DATABASE_IF_NOT_EXIST)?
            && let Some(name) = database.take().map(quote)
        {
            setup.push(format!("CREATE DATABASE IF NOT EXISTS {name}; USE {name}"));
        }

        let options = OptsBuilder::default()
            .user(properties.value(connection::USER))
            .pass(properties.value(connection::PASSWORD))
            .db_name(database)
            .prefer_socket(false);
        Ok(Self {
            hosts: url.hosts.clone(),
            options,
            tls: tls(url)?,
            setup,
            connect_timeout: url.duration(connection::CONNECT_TIMEOUT, millisecond)?.unwrap_or(CONNECT_TIMEOUT),
            timeout: Timeout::new(url, millisecond)?,
            rules: ColumnRules {
                mapping,
                tiny_is_boolean: properties.value(connector_j::TINY_INT_IS_BIT)?,
                year_is_date: properties.value(connector_j::YEAR_IS_DATE_TYPE)?,
                zero_date: url.choice(connector_j::ZERO_DATE_TIME_BEHAVIOR, &ZERO_DATES)?,
            },
            machine_zone,
            rewrites_batches: units::flag(properties.value(connector_j::REWRITE_BATCHED_STATEMENTS)).unwrap_or(false),
        })
    }
}

fn with_plain_booleans(url: &Url) -> Url {
    let mut url = url.clone();
    for key in BOOLEANS {
        match url.properties.get(key).map(str::to_ascii_lowercase).as_deref() {
            Some("yes") => url.properties.set(key, "true"),
            Some("no") => url.properties.set(key, "false"),
            _ => {}
        }
    }
    url
}

/// The statements for `sessionVariables`, whose assignments are separated by commas or semicolons.
fn assignments(variables: &str) -> Vec<String> {
    let tokens = Vec::from_iter(tokens(variables, Protocol::MySql));
    let statement = |list: &[&str]| match list.iter().find(|token| !token.trim().is_empty())? {
        first if first.eq_ignore_ascii_case("SET") => Some(list.concat()),
        _ => Some(format!("SET {}", list.concat())),
    };
    tokens.split(|token| *token == ";").filter_map(statement).collect()
}

fn ssl_mode(url: &Url) -> Result<SslMode, SparkError> {
    let properties = &url.properties;
    if let Some(mode) = url.optional_choice(connector_j::SSL_MODE, &SSL_MODES)? {
        return Ok(mode);
    }
    Ok(match properties.value(connector_j::USE_SSL)? {
        Some(false) => SslMode::Disabled,
        _ if properties.value(connector_j::VERIFY_SERVER_CERTIFICATE)? => SslMode::Verified,
        // MariaDB's driver takes `useSSL` for more than MySQL's does.
        Some(true) if url.is_mariadb => {
            if properties.value(connector_j::TRUST_SERVER_CERTIFICATE)? {
                SslMode::Required
            } else {
                SslMode::Verified
            }
        }
        _ if properties.value(connector_j::REQUIRE_SSL)? => SslMode::Required,
        _ => SslMode::Preferred,
    })
}

fn tls(url: &Url) -> Result<Tls, SparkError> {
    match ssl_mode(url)? {
        SslMode::Disabled => return Ok(Tls::Disabled),
        SslMode::Preferred => return Ok(Tls::Preferred),
        SslMode::Required => return Ok(Tls::Required),
        SslMode::Verified => {}
    }

    let store_type = url.properties.value(connector_j::TRUST_STORE_TYPE);
    let password = url.properties.value(connector_j::TRUST_STORE_PASSWORD);
    let trusted = match url.properties.value(connector_j::TRUST_STORE_URL).map(|url| url.trim_start_matches("file:")) {
        Some(path) => trusted_certificates(connector_j::TRUST_STORE_URL.key, Some(path), store_type, password)?,
        None => trusted_certificates(
            connector_j::SERVER_SSL_CERT.key,
            url.properties.value(connector_j::SERVER_SSL_CERT),
            Some("PEM"),
            None,
        )?,
    };
    Ok(Tls::verified(trusted))
}

#[cfg(test)]
mod tests {
    use andiron_values::Options;

    use super::*;

    fn driver(parameters: &str) -> Result<MySql, SparkError> {
        let url = Url::parse(&format!("jdbc:mysql://127.0.0.1/shop?{parameters}"), &Options::default())?;
        MySql::new(&url, Mapping { is_spark_4: false, prefers_ntz: false, zone: Zone::UTC })
    }

    #[test]
    fn yes_and_no_are_booleans() {
        let plain = driver("useSSL=No&tinyInt1isBit=no&rewriteBatchedStatements=YES&preserveInstants=yes").unwrap();
        assert!(matches!(plain.tls, Tls::Disabled) && !plain.rules.tiny_is_boolean && plain.rewrites_batches);
        assert!(driver("preserveInstants=no").is_err() && driver("useSSL=maybe").is_err());
    }

    #[test]
    fn session_variables_are_set_before_the_strict_mode() {
        let setup = driver("sessionVariables=sql_mode='',a=1;@b='c;d'; set e=2;").unwrap().setup;
        assert_eq!(setup[1..4], ["SET sql_mode='',a=1", "SET @b='c;d'", " set e=2"]);
        assert!(setup[5].contains("STRICT_TRANS_TABLES"));
    }
}
