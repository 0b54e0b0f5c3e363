//! The environment variables that the engine process and its Python workers do not inherit from a node.

use std::ffi::OsString;

use andiron_broker::config::BrokerConfig;
use andiron_connect::Tokens;
use andiron_security::secret::is_secret;
use percent_encoding::percent_decode_str;

/// Options of a JVM. They name the node's JAAS file, whose entry `KafkaClient` a query without credentials would use.
const JAVA_OPTIONS: [&str; 2] = ["KAFKA_OPTS", "SCHEMA_REGISTRY_OPTS"];

/// A shorter token may be part of another text by chance.
const UNIQUE_TOKEN_BYTES_MIN: usize = 16;

/// The variables that hold secrets of the node. Programs use names such as `KAFKA_PASSWORD` for other clusters, so a name alone
/// counts only on a secured node.
pub(super) fn secret_variables(config: &BrokerConfig, tokens: Option<&Tokens>) -> Vec<OsString> {
    let given = config.settings.all_given().iter();
    let secrets: Vec<&str> = given.filter(|(key, _)| is_secret(key)).map(|(_, value)| value.trim()).collect();
    let provided = config.providers.variables();

    let is_withheld = |(name, value): &(OsString, OsString)| {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        // A config provider may have put the value into a longer text, such as `sasl.jaas.config`.
        let is_provided = provided.iter().any(|provided| *provided == name);
        let holds = |secret: &&str| *secret == value.trim() || (is_provided && secret.contains(value.trim()));
        (config.is_secured() && is_name_of_secret(&name))
            || (!value.is_empty() && secrets.iter().any(holds))
            || tokens.into_iter().flat_map(Tokens::all).any(|token| has_token(&value, token.expose()))
    };
    std::env::vars_os().filter(is_withheld).map(|(name, _)| name).collect()
}

fn is_name_of_secret(name: &str) -> bool {
    JAVA_OPTIONS.contains(&name) || (name.starts_with("KAFKA_") && is_secret(&name.replace('_', ".")))
}

/// Whether a value is the token, or has it as a URL or a header does.
fn has_token(value: &str, token: &str) -> bool {
    let is_in = |text: &str| {
        let follows = |prefix: &str| text.contains(&format!("{prefix}{token}"));
        follows("token=") || follows("Bearer ") || (token.len() >= UNIQUE_TOKEN_BYTES_MIN && text.contains(token))
    };
    value.trim() == token || is_in(value) || is_in(&percent_decode_str(value).decode_utf8_lossy())
}
