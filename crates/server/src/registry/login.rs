//! Basic authentication for the registry, from Confluent's settings `authentication.*`.

use std::net::SocketAddr;

use hyper::Request;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};

use andiron_broker::config::BrokerConfig;
use andiron_metadata::config::properties;
use andiron_registry::RegistryError;
use andiron_registry::users::Users;
use andiron_security::jaas::{self, FILE_PROPERTY};

use super::{failed, respond};
use crate::http::Answer;
use crate::ports::Reloading;
use andiron_network::security::{jaas_path, read_jaas};

pub(super) const METHOD: &str = "schema.registry.authentication.method";
pub(super) const REALM: &str = "schema.registry.authentication.realm";
pub(super) const ROLES: &str = "schema.registry.authentication.roles";
pub(super) const SKIP_PATHS: &str = "schema.registry.authentication.skip.paths";

/// The login module, whose package depends on Jetty's version.
const MODULE: &str = "PropertyFileLoginModule";

pub(super) struct Login {
    users: Reloading<Users>,
    roles: Vec<String>,
    skip_paths: Vec<String>,
    challenge: HeaderValue,
}

impl Login {
    /// Returns none if clients do not log in.
    pub(super) fn new(config: &BrokerConfig) -> Result<Option<Login>, String> {
        let settings = &config.settings;
        let realm = settings.get(REALM).unwrap_or_default();
        match settings.get(METHOD).unwrap_or_default().as_str() {
            "NONE" if !realm.is_empty() && settings.given(METHOD).is_none() => {
                return Err(format!("{REALM} has no effect without {METHOD}=BASIC"));
            }
            "NONE" => return Ok(None),
            "BASIC" if realm.is_empty() => return Err(format!("{METHOD}=BASIC needs {REALM}")),
            "BASIC" => {}
            other => return Err(format!("{METHOD}={other} is not supported: expected NONE or BASIC")),
        }

        let skip_paths = settings.list(SKIP_PATHS);
        let is_invalid =
            |path: &&String| !path.starts_with('/') || path.strip_suffix("/*").unwrap_or(path).contains('*');
        if let Some(path) = skip_paths.iter().find(is_invalid) {
            return Err(format!("{SKIP_PATHS}={path} is not supported: expected /PATH or /PATH/*"));
        }

        let file = password_file(config, &realm)?;
        let load = file.clone();
        let load = move || read_users(&load).map_err(|error| format!("cannot read the password file {load}: {error}"));
        let login = Login {
            users: Reloading::new(vec![file], load)?,
            roles: settings.list(ROLES),
            skip_paths,
            challenge: format!("Basic realm={realm:?}")
                .parse()
                .map_err(|_| format!("invalid characters in {REALM}"))?,
        };
        if !login.users.get().roles().any(|roles| login.permits(roles)) {
            tracing::warn!("no user of the schema registry has a role in {ROLES}; ** permits every user");
        }
        Ok(Some(login))
    }

    /// The response to a request that may not proceed.
    pub(super) fn refusal<B>(&self, request: &Request<B>) -> Option<Answer> {
        let path = request.uri().path();
        if self.skip_paths.iter().any(|pattern| matches(pattern, path)) {
            return None;
        }

        let users = self.users.get();
        let peer = request.extensions().get::<SocketAddr>().map(tracing::field::display);
        let authorization = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        match authorization.and_then(|authorization| users.authenticate(authorization)) {
            Some((_, roles)) if self.permits(roles) => None,
            Some((user, _)) => {
                tracing::info!(peer, user, "schema registry request denied: the user has no role in {ROLES}");
                Some(respond(failed(RegistryError::Forbidden)))
            }
            None => {
                // Some clients send credentials only after the challenge.
                if authorization.is_some() {
                    tracing::info!(peer, "schema registry login failed: invalid user or password");
                }
                let mut response = respond(failed(RegistryError::Unauthorized));
                response.headers_mut().insert(WWW_AUTHENTICATE, self.challenge.clone());
                Some(response)
            }
        }
    }

    pub(super) fn admits(&self, user: &str, password: &str) -> bool {
        self.users.get().log_in(format!("{user}:{password}").as_bytes()).is_some_and(|(_, roles)| self.permits(roles))
    }

    fn permits(&self, roles: &[String]) -> bool {
        self.roles.iter().any(|role| role == "**" || roles.contains(role))
    }
}

/// The path needs no normalization, because the registry does not resolve `..`.
fn matches(pattern: &str, path: &str) -> bool {
    match pattern.strip_suffix("/*") {
        Some(prefix) => path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        None => path == pattern,
    }
}

/// The option `file` of the realm's login module.
fn password_file(config: &BrokerConfig, realm: &str) -> Result<String, String> {
    let options = std::env::var("SCHEMA_REGISTRY_OPTS").unwrap_or_default();
    let path = jaas::file_of_java_options(&options).map(str::to_owned).or_else(|| jaas_path(config));
    let path = path.ok_or_else(|| format!("{METHOD}=BASIC needs a JAAS file ({FILE_PROPERTY})"))?;
    let file = read_jaas(&path)?;

    match file.entry(realm).ok_or_else(|| format!("the JAAS file {path} has no entry {realm} ({REALM})"))? {
        [module] if module.class.starts_with("org.eclipse.jetty.") && module.simple_name() == MODULE => {
            module.option("file").map(str::to_owned).ok_or_else(|| format!("{MODULE} in {path} has no option file"))
        }
        modules => {
            let classes = modules.iter().map(|module| module.class.as_str()).collect::<Vec<_>>().join(" with ");
            Err(format!("{classes} is not supported: the entry {realm} of {path} must have only Jetty's {MODULE}"))
        }
    }
}

/// Jetty reads each byte as a character. A file with a byte order mark is read like its plain UTF-8 form.
fn read_users(file: &str) -> Result<Users, Box<dyn std::error::Error>> {
    let mut bytes = std::fs::read(file)?;
    if andiron_text::has_byte_order_mark(&bytes) {
        bytes = andiron_text::decode(&bytes)?.into_bytes();
    }
    let entries = properties::parse(&andiron_text::decode_latin1(&bytes))?;
    Ok(Users::parse(entries)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_user() {
        let (file, marked) = (tempfile::NamedTempFile::new().unwrap(), "\u{feff}a: b,admin\r\n");
        for bytes in [marked.as_bytes().to_vec(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(&file, bytes).unwrap();
            assert!(read_users(file.path().to_str().unwrap()).unwrap().authenticate("Basic YTpi").is_some());
        }
    }
}
