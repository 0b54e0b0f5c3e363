//! The tokens that open a server to its clients.

use std::collections::BTreeMap;

use andiron_jobs::api::TokenHolder;
use andiron_secret::Secret;

#[derive(Clone)]
pub struct Tokens {
    pub server: Secret,
    pub named: BTreeMap<String, Secret>,
}

impl Tokens {
    pub fn all(&self) -> impl Iterator<Item = &Secret> {
        self.named.values().chain([&self.server])
    }

    pub fn accepts(&self, presented: &str) -> bool {
        self.all().any(|token| token.matches(presented))
    }

    /// None also on a server without named tokens, where all clients are alike.
    pub fn holder(&self, presented: &str) -> Option<TokenHolder> {
        match self.named.iter().find(|(_, token)| token.matches(presented)) {
            Some((name, _)) => Some(TokenHolder::Named(name.clone())),
            None => (!self.named.is_empty() && self.server.matches(presented)).then_some(TokenHolder::Administrator),
        }
    }
}
