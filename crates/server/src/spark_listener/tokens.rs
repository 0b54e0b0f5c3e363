//! The server's token and the named tokens, from the node's settings.

use std::collections::BTreeMap;

use andiron_broker::config::BrokerConfig;
use andiron_connect::Tokens;
use andiron_jobs::definition::check_name;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_security::secret::Secret;

use crate::engine_process::WORKER_TOKEN_NAME;
use crate::{SPARK_CONNECT_TOKEN, StartError, Token};

const NAMED_TOKENS: &str = "andiron.connect.token.secrets";

/// Errors name an entry by its number, because any part of a malformed one may be a token.
pub(super) fn configured(config: &BrokerConfig) -> Result<Option<Tokens>, StartError> {
    let server = Token::configured(config.settings.given(SPARK_CONNECT_TOKEN))?;
    let tokens = server.map(|Token(server)| Tokens { server, named: BTreeMap::new() });
    let Some(list) = config.settings.given(NAMED_TOKENS) else { return Ok(tokens) };
    let Some(mut tokens) = tokens else {
        return Err(StartError::Protection(format!(
            "{NAMED_TOKENS} needs {SPARK_CONNECT_TOKEN}, for the administrator"
        )));
    };

    for (number, entry) in (1..).zip(list.split(',')) {
        let place = format!("entry {number} of {NAMED_TOKENS}");
        let Some((name, token)) = entry.trim().split_once(':').filter(|(name, _)| check_name(name).is_ok()) else {
            let form = "NAME:TOKEN, with a name of ASCII letters, digits, '.', '_' and '-'";
            return Err(StartError::Protection(format!("{place} must be {form}")));
        };
        let Token(token) = Token::parse(&format!("the token in {place}"), token)?;
        if tokens.accepts(token.expose()) || tokens.named.insert(name.to_owned(), token).is_some() {
            return Err(StartError::Protection(format!("{place} repeats a name or a token")));
        }
    }
    tokens.named.insert(WORKER_TOKEN_NAME.to_owned(), Secret::new(&Uuid::random().to_kafka()));
    Ok(Some(tokens))
}
