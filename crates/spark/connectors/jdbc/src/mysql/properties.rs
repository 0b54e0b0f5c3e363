//! The connection properties of MySQL's Connector/J, and the names that MariaDB's driver has for TLS.

use std::time::Duration;

use andiron_values::datetime::Zone;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Flag, Only, Refused};
use andiron_values::{SparkError, units};
use mysql_async::OptsBuilder;

use super::tls::Tls;
use super::{ColumnRules, MySql, quote};
use crate::driver::{Mapping, Timeout, trusted_certificates};
use crate::escapes::tokens;
use crate::limits::CONNECT_TIMEOUT;
use crate::url::{Protocol, Url};

/// Properties with a default, and those that name Java classes, change results, or ask for security that is not
/// implemented.
const PROPERTIES: &OptionTable = &[
    ("authenticationPlugins", Refused),
    ("clientCertificateKeyStoreUrl", Refused),
    ("forceConnectionTimeZoneToSession", Only("false")),
    ("keyStore", Refused),
    ("preserveInstants", Only("true")),
    ("sendFractionalSeconds", Only("true")),
    ("serverRSAPublicKeyFile", Refused),
    ("socketFactory", Refused),
    ("socksProxyHost", Refused),
    ("trustStore", Refused),
    ("jdbcCompliantTruncation", Flag(true)),
    ("tinyInt1isBit", Flag(true)),
    ("yearIsDateType", Flag(true)),
];

/// The properties that are true or false, for which Connector/J also takes `yes` and `no`.
const BOOLEANS: [&str; 12] = [
    "createDatabaseIfNotExist",
    "forceConnectionTimeZoneToSession",
    "jdbcCompliantTruncation",
    "preserveInstants",
    "requireSSL",
    "rewriteBatchedStatements",
    "sendFractionalSeconds",
    "tinyInt1isBit",
    "trustServerCertificate",
    "useSSL",
    "verifyServerCertificate",
    "yearIsDateType",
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
        let (properties, millisecond, machine_zone) = (&url.properties, Duration::from_millis(1), mapping.zone);
        properties.check("MySQL", PROPERTIES)?;
        let zone = properties.get("connectionTimeZone").or(properties.get("serverTimezone"));
        if let Some(name) = zone.filter(|name| !name.eq_ignore_ascii_case("LOCAL")) {
            let unknown =
                || SparkError::unsupported(format!("the connectionTimeZone `{name}`: it must be LOCAL or a zone"));
            mapping.zone = Zone::parse(name).ok_or_else(unknown)?;
        }

        let mut setup = vec!["SET net_write_timeout = 600".to_owned()];
        setup.extend(properties.get("sessionVariables").into_iter().flat_map(assignments));
        setup.push("SET NAMES utf8mb4, autocommit = 1".to_owned());
        if properties.typed(PROPERTIES).flag("jdbcCompliantTruncation")? {
            setup.push("SET sql_mode = CONCAT(@@sql_mode, ',STRICT_TRANS_TABLES')".to_owned());
        }
        let (mut database, creates) = (url.database.as_deref(), properties.bool("createDatabaseIfNotExist")?);
        if let Some(name) = database.take_if(|_| creates == Some(true)).map(quote) {
            setup.push(format!("CREATE DATABASE IF NOT EXISTS {name}; USE {name}"));
        }

        let options = OptsBuilder::default()
            .user(properties.get("user"))
            .pass(properties.get("password"))
            .db_name(database)
            .prefer_socket(false);
        Ok(Self {
            hosts: url.hosts.clone(),
            options,
            tls: tls(url)?,
            setup,
            connect_timeout: url.duration("connectTimeout", millisecond)?.unwrap_or(CONNECT_TIMEOUT),
            timeout: Timeout::new(url, millisecond)?,
            rules: ColumnRules {
                mapping,
                tiny_is_boolean: properties.typed(PROPERTIES).flag("tinyInt1isBit")?,
                year_is_date: properties.typed(PROPERTIES).flag("yearIsDateType")?,
                zero_date: url.choice("zeroDateTimeBehavior", &ZERO_DATES)?.flatten(),
            },
            machine_zone,
            rewrites_batches: properties.get("rewriteBatchedStatements").and_then(units::flag) == Some(true),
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
    let is = |key: &str, value: bool| url.properties.bool(key).map(|found| found == Some(value));
    Ok(match url.choice("sslMode", &SSL_MODES)? {
        Some(mode) => mode,
        None if is("useSSL", false)? => SslMode::Disabled,
        None if is("verifyServerCertificate", true)? => SslMode::Verified,
        // MariaDB's driver takes `useSSL` for more than MySQL's does.
        None if url.is_mariadb && is("useSSL", true)? => match is("trustServerCertificate", true)? {
            true => SslMode::Required,
            false => SslMode::Verified,
        },
        None if is("requireSSL", true)? => SslMode::Required,
        None => SslMode::Preferred,
    })
}

fn tls(url: &Url) -> Result<Tls, SparkError> {
    match ssl_mode(url)? {
        SslMode::Disabled => return Ok(Tls::Disabled),
        SslMode::Preferred => return Ok(Tls::Preferred),
        SslMode::Required => return Ok(Tls::Required),
        SslMode::Verified => {}
    }

    let store = |suffix: &str| url.properties.get(&format!("trustCertificateKeyStore{suffix}"));
    let trusted = match store("Url").map(|url| url.trim_start_matches("file:")) {
        Some(path) => {
            trusted_certificates("trustCertificateKeyStoreUrl", Some(path), store("Type"), store("Password"))?
        }
        None => trusted_certificates("serverSslCert", url.properties.get("serverSslCert"), Some("PEM"), None)?,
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
