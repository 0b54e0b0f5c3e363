//! MongoDB's connection strings. No error shows a part of one that could be a password.

use andiron_security::secret::Secret;
use andiron_security::tls::{Tls, TlsSettings};
use andiron_values::options::Flag;
use andiron_values::{Options, SparkError, option_table};
use percent_encoding::percent_decode_str;

use crate::settings::with_port;

option_table! {
    pub(super) mod uri_options {
        "authSource" as AUTH_SOURCE: Text;
        "replicaSet" as REPLICA_SET: Text;
        "directConnection" as DIRECT_CONNECTION: Flag;
        "connectTimeoutMS" as CONNECT_TIMEOUT_MS: Integer(10_000);
        "serverSelectionTimeoutMS" as SERVER_SELECTION_TIMEOUT_MS: Integer(30_000);
        "socketTimeoutMS" as SOCKET_TIMEOUT_MS: Integer(0);
        "heartbeatFrequencyMS" as HEARTBEAT_FREQUENCY_MS: Integer(10_000);
        "w" as W: Text;
        "journal" as JOURNAL: Flag;
        "wTimeoutMS" as W_TIMEOUT_MS: Integer;
        "tls" as TLS: Flag(false);
        "ssl" as SSL: Flag(false);
        "tlsAllowInvalidHostnames" as TLS_ALLOW_INVALID_HOSTNAMES: Flag(false);
        "sslInvalidHostNameAllowed" as SSL_INVALID_HOST_NAME_ALLOWED: Flag(false);
        "tlsInsecure" as TLS_INSECURE: Flag(false);
        "tlsCAFile" as TLS_CA_FILE: Text;
        "tlsCertificateKeyFile" as TLS_CERTIFICATE_KEY_FILE: Text;
        "tlsCertificateKeyFilePassword" as TLS_CERTIFICATE_KEY_FILE_PASSWORD: Text;
        "authMechanism": Only("SCRAM-SHA-256");
        "loadBalanced": Only("false");
        "proxyHost": Refused;
        "tlsAllowInvalidCertificates": Only("false");
        "retryWrites" as RETRY_WRITES: Flag(true);
    }
}

pub(super) struct Uri {
    /// Each with its port.
    pub(super) hosts: Vec<String>,
    pub(super) login: Option<(String, Secret)>,
    pub(super) database: Option<String>,
    pub(super) collection: Option<String>,
    pub(super) options: Options,
}

impl Uri {
    pub(super) fn parse(text: &str) -> Result<Self, SparkError> {
        if text.starts_with("mongodb+srv://") {
            return Err(SparkError::unsupported("mongodb+srv://").with_note("List the hosts after mongodb:// instead."));
        }
        let rest = text.strip_prefix("mongodb://").ok_or_else(|| invalid("it must start with 'mongodb://'"))?;
        let (rest, query) = split_options(rest);
        let (user_info, rest) = rest.rsplit_once('@').map_or((None, rest), |(user_info, rest)| (Some(user_info), rest));
        let login = match user_info.map(|text| if text.contains(['@', '/']) { None } else { text.split_once(':') }) {
            Some(Some((user, password))) => Some((decoded(user)?, Secret::new(&decoded(password)?))),
            Some(None) => {
                return Err(invalid("it needs USER:PASSWORD before '@', with any other '@' and '/' URL-encoded"));
            }
            None => None,
        };

        let (hosts, namespace) =
            hosts_and_namespace(rest).ok_or_else(|| invalid("a host is empty or has an invalid port"))?;

        let mut options = Options::default();
        for (key, value) in query.split(['&', ';']).filter_map(|pair| pair.split_once('=')) {
            options.set(key, decoded(value)?);
        }
        options.check("a connection to MongoDB", uri_options::TABLE)?;

        let namespace = decoded(namespace)?;
        let mut names = namespace.splitn(2, '.').map(|name| (!name.is_empty()).then(|| name.to_owned()));
        Ok(Self { hosts, login, database: names.next().flatten(), collection: names.next().flatten(), options })
    }

    fn any_is_true(&self, flags: &[Flag]) -> Result<bool, SparkError> {
        flags.iter().try_fold(false, |any, flag| Ok(any | self.options.value(*flag)?))
    }

    pub(super) fn tls(&self) -> Result<Option<Tls>, SparkError> {
        if !self.any_is_true(&[uri_options::TLS, uri_options::SSL])? {
            return Ok(None);
        }
        let any_name = self.any_is_true(&[
            uri_options::TLS_ALLOW_INVALID_HOSTNAMES,
            uri_options::SSL_INVALID_HOST_NAME_ALLOWED,
            uri_options::TLS_INSECURE,
        ])?;
        let tls = TlsSettings::read(|name| {
            let value = match name {
                "ssl.truststore.type" | "ssl.keystore.type" => Some("PEM"),
                "ssl.truststore.location" => self.options.value(uri_options::TLS_CA_FILE),
                "ssl.keystore.location" => self.options.value(uri_options::TLS_CERTIFICATE_KEY_FILE),
                "ssl.key.password" => self.options.value(uri_options::TLS_CERTIFICATE_KEY_FILE_PASSWORD),
                "ssl.endpoint.identification.algorithm" => any_name.then_some(""),
                _ => None,
            };
            value.map(str::to_owned)
        });
        tls.and_then(|tls| Tls::new(&tls))
            .map(Some)
            .map_err(|reason| SparkError::illegal_argument(with_own_names(&reason)))
    }
}

/// Options may have an `@`, and a password a `?`: so the options follow valid hosts, and their first name has no `@`.
fn split_options(text: &str) -> (&str, &str) {
    let mut splits = text.match_indices('?').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let found = splits.find(|(before, after)| {
        let location = before.rsplit_once('@').map_or(*before, |(_, location)| location);
        let first_name = after.split_once('=').map_or(*after, |(name, _)| name);
        !after.contains('@') || !first_name.contains('@') && hosts_and_namespace(location).is_some()
    });
    found.unwrap_or((text, ""))
}

fn hosts_and_namespace(location: &str) -> Option<(Vec<String>, &str)> {
    let (hosts, namespace) = location.split_once('/').unwrap_or((location, ""));
    let hosts: Vec<_> = hosts.split(',').map(|host| with_port(host.trim(), 27017)).collect();
    let is_valid = |host: &String| {
        host.rsplit_once(':').is_some_and(|(name, port)| !name.is_empty() && port.parse::<u16>().is_ok())
    };
    hosts.iter().all(is_valid).then_some((hosts, namespace))
}

/// Replaces Kafka's names of settings in a message about TLS.
pub(super) fn with_own_names(message: &str) -> String {
    message.replace("ssl.truststore.location", "tlsCAFile").replace("ssl.keystore.location", "tlsCertificateKeyFile")
}

/// As in Java's driver, `+` is a space.
fn decoded(text: &str) -> Result<String, SparkError> {
    percent_decode_str(&text.replace('+', " ")).decode_utf8().map(String::from).map_err(|_| invalid("it is not UTF-8"))
}

fn invalid(reason: &str) -> SparkError {
    SparkError::illegal_argument(format!("Invalid connection string: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_ends_before_the_options() {
        for (text, password, app_name) in [
            ("ann:pw@db/?ssl=false&appName=@shop@", Some("pw"), Some("@shop@")),
            ("ann:pw@db?appName=@shop@", Some("pw"), Some("@shop@")),
            ("db/d.c?appName=a:b@c/d?", None, Some("a:b@c/d?")),
            ("ann:1?2@db/?appName=@shop@", Some("1?2"), Some("@shop@")),
            ("ann:p?w=1@db/d", Some("p?w=1"), None),
        ] {
            let uri = Uri::parse(&format!("mongodb://{text}")).unwrap();
            assert_eq!(uri.hosts, ["db:27017"], "{text}");
            assert_eq!(uri.login.as_ref().map(|(_, password)| password.expose()), password, "{text}");
            assert_eq!(uri.options.get("appName"), app_name, "{text}");
        }
    }
}
