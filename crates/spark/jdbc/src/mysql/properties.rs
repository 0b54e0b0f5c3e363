//! The connection properties of MySQL's Connector/J, and the names that MariaDB's driver has for TLS.

use std::time::Duration;

use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Only, Refused};
use mysql_async::{OptsBuilder, SslOpts};

use super::{ColumnRules, MySql, quote};
use crate::driver::{CONNECT_TIMEOUT, Mapping, Timeout, trusted_certificates};
use crate::url::Url;

/// Properties that name Java classes, change results, or ask for security that is not implemented.
const UNSUPPORTED: &OptionTable = &[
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
];

#[derive(Clone, Copy, PartialEq, Eq)]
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
        let (properties, millisecond) = (&url.properties, Duration::from_millis(1));
        properties.check("MySQL", UNSUPPORTED)?;
        let zone = properties.get("connectionTimeZone").or(properties.get("serverTimezone"));
        if let Some(name) = zone.filter(|name| !name.eq_ignore_ascii_case("LOCAL")) {
            let unknown =
                || SparkError::unsupported(format!("the connectionTimeZone `{name}`: it must be LOCAL or a zone"));
            mapping.zone = Zone::parse(name).ok_or_else(unknown)?;
        }

        let mut setup = vec!["SET NAMES utf8mb4, autocommit = 1, net_write_timeout = 600".to_owned()];
        setup.extend(properties.get("sessionVariables").map(|variables| format!("SET {variables}")));
        if properties.bool("jdbcCompliantTruncation")?.unwrap_or(true) {
            setup.push("SET sql_mode = CONCAT(@@sql_mode, ',STRICT_TRANS_TABLES')".to_owned());
        }
        let (mut database, creates) = (url.database.as_deref(), properties.bool("createDatabaseIfNotExist")?);
        if let Some(name) = database.take_if(|_| creates == Some(true)).map(quote) {
            setup.push(format!("CREATE DATABASE IF NOT EXISTS {name}; USE {name}"));
        }

        let mode = ssl_mode(url)?;
        let options = OptsBuilder::default()
            .user(properties.get("user"))
            .pass(properties.get("password"))
            .db_name(database)
            .prefer_socket(false)
            .ssl_opts(ssl_options(url, mode)?)
            .init(setup);
        Ok(Self {
            hosts: url.hosts.clone(),
            options,
            allows_plaintext: mode == SslMode::Preferred,
            connect_timeout: url.duration("connectTimeout", millisecond)?.unwrap_or(CONNECT_TIMEOUT),
            timeout: Timeout::new(url, millisecond)?,
            rules: ColumnRules {
                mapping,
                tiny_is_boolean: properties.bool("tinyInt1isBit")?.unwrap_or(true),
                year_is_date: properties.bool("yearIsDateType")?.unwrap_or(true),
                zero_date: url.choice("zeroDateTimeBehavior", &ZERO_DATES)?.flatten(),
            },
        })
    }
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

fn ssl_options(url: &Url, mode: SslMode) -> Result<Option<SslOpts>, SparkError> {
    if mode == SslMode::Disabled {
        return Ok(None);
    }
    // The client library uses the process's provider, and panics without one. An error means that one is installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    if mode != SslMode::Verified {
        return Ok(Some(SslOpts::default().with_danger_accept_invalid_certs(true)));
    }

    let store = |suffix: &str| url.properties.get(&format!("trustCertificateKeyStore{suffix}"));
    let trusted = match store("Url").map(|url| url.trim_start_matches("file:")) {
        Some(path) => {
            trusted_certificates("trustCertificateKeyStoreUrl", Some(path), store("Type"), store("Password"))?
        }
        None => trusted_certificates("serverSslCert", url.properties.get("serverSslCert"), Some("PEM"), None)?,
    };
    let roots = trusted.iter().map(|certificate| certificate.to_vec().into()).collect();
    Ok(Some(SslOpts::default().with_disable_built_in_roots(true).with_root_certs(roots)))
}
