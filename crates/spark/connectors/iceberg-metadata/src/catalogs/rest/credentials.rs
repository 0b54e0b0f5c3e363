//! The credentials that a catalog vends for a table's files: which of them a path gets, and their renewal.

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::datetime::now_ms;
use parking_lot::Mutex;
use reqwest::header::AUTHORIZATION;
use serde::Deserialize;

use super::client::{Access, Call, Client};
use super::{TableResponse, auth, of_table};
use crate::Properties;
use crate::catalog::{Identifier, Pending};
use crate::catalogs::limits::{RENEWAL_PAUSE_MS_MIN, TABLE_CONFIG_AGE_MAX};
use crate::catalogs::properties::is_true;
use crate::catalogs::property_table::{self, Scope};
use crate::catalogs::{http, routes, storage};
use crate::io::settings::FileSettings;
use crate::io::{CredentialProvider, FileIo};

/// The beginnings of the properties with the time at which credentials expire.
const EXPIRIES: [&str; 4] = [
    "s3.session-token-expires-at-ms",
    "adls.sas-token-expires-at-ms.",
    "gcs.oauth2.token-expires-at",
    "expiration-time",
];

/// For each cloud, the property with the endpoint that renews credentials, and the property that disables it.
const ENDPOINTS: [(&str, &str); 3] = [
    ("client.refresh-credentials-endpoint", "client.refresh-credentials-enabled"),
    ("adls.refresh-credentials-endpoint", "adls.refresh-credentials-enabled"),
    ("gcs.oauth2.refresh-credentials-endpoint", "gcs.oauth2.refresh-credentials-enabled"),
];

#[derive(Deserialize)]
pub(super) struct StorageCredential {
    prefix: String,
    config: Properties,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct CredentialsResponse {
    storage_credentials: Vec<StorageCredential>,
}

/// A table, and how its catalog is reached.
pub(super) struct Issuer {
    pub(super) session: Conf,
    pub(super) catalog: Access,
    pub(super) identifier: Identifier,
    pub(super) table_uuid: String,
    pub(super) location: String,
}

/// The credentials of one response.
struct Issued {
    /// The table's own configuration.
    config: Properties,
    /// The shortest prefix comes first.
    by_prefix: Vec<(String, Arc<FileSettings>)>,
    /// For a path that has none of the prefixes.
    others: Arc<FileSettings>,
    endpoint: Option<String>,
    expiry_ms: Option<i64>,
}

struct Vended {
    issuer: Issuer,
    issued: Mutex<Arc<Issued>>,
    /// The time of the next renewal. Locked while the catalog is asked.
    due_ms: tokio::sync::Mutex<i64>,
}

impl Issuer {
    pub(super) fn file_io(
        self,
        client: &Client,
        config: Properties,
        credentials: Vec<StorageCredential>,
    ) -> Result<FileIo, SparkError> {
        let issued = self.issued(client, config, credentials)?;
        let io = FileIo::with_settings(Arc::clone(&issued.others));
        if issued.by_prefix.is_empty() && !storage::has_credentials(&issued.config) {
            return Ok(io);
        }
        let due_ms = issued.next_renewal_ms().into();
        Ok(io.with_provider(Arc::new(Vended { issuer: self, issued: Mutex::new(Arc::new(issued)), due_ms })))
    }

    fn issued(
        &self,
        client: &Client,
        config: Properties,
        mut credentials: Vec<StorageCredential>,
    ) -> Result<Issued, SparkError> {
        let mut general = client.properties.clone();
        storage::overlay(&mut general, config.clone());
        property_table::check(&general, Scope::RestTables)?;
        credentials.sort_by_key(|credential| credential.prefix.len());
        let with = |mut properties: Properties, is_chosen: &dyn Fn(&str) -> bool| {
            for credential in credentials.iter().filter(|credential| is_chosen(&credential.prefix)) {
                storage::overlay(&mut properties, credential.config.clone());
            }
            properties
        };
        let settings = |properties: &Properties| Arc::new(storage::settings(&self.session, properties));

        let mut by_prefix = Vec::new();
        for StorageCredential { prefix, .. } in &credentials {
            let properties = with(general.clone(), &|shorter| prefix.starts_with(shorter));
            by_prefix.push((prefix.clone(), settings(&properties)));
        }
        // Credentials may allow more than their prefix says, so those of the table's folder stand in for missing ones.
        let all = with(with(general.clone(), &|_| true), &|prefix| has_prefix(&self.location, prefix));
        let others = settings(if storage::has_credentials(&general) { &general } else { &all });
        property_table::log_server_keys(&all);

        let earliest = credentials.iter().filter_map(|credential| expiry_ms(&credential.config)).min();
        Ok(Issued { by_prefix, others, endpoint: endpoint(&all), expiry_ms: earliest.or(expiry_ms(&config)), config })
    }

    /// Asks the endpoint for credentials. Without one, loads the table again.
    async fn fetch(&self, old: &Issued) -> Result<Issued, SparkError> {
        let client = Client::shared(&self.catalog).await?;
        if let Some(endpoint) = &old.endpoint {
            let mut call = Call { endpoint: Some(endpoint), ..of_table(routes::LOAD_CREDENTIALS, &self.identifier) };
            if let Some(token) = old.config.get(auth::TOKEN) {
                call.headers.insert(AUTHORIZATION, auth::bearer(token)?);
            }
            let response: CredentialsResponse = client.parse(&client.succeed(&call).await?)?;
            if !response.storage_credentials.is_empty() {
                let mut config = storage::without_credentials(old.config.clone());
                config.retain(|key, _| !is_expiry(key));
                let issued = self.issued(&client, config, response.storage_credentials)?;
                return Ok(Issued { endpoint: old.endpoint.clone(), ..issued });
            }
        }

        let call = of_table(routes::LOAD_TABLE, &self.identifier);
        let table: TableResponse = client.parse(&client.succeed(&call).await?)?;
        if table.metadata["table-uuid"].as_str().unwrap_or_default() != self.table_uuid {
            let name = &self.identifier;
            return Err(http::failure(format!(
                "The credentials of {name} cannot be renewed: it was dropped or renamed."
            )));
        }
        self.issued(&client, table.config.unwrap_or_default(), table.storage_credentials.unwrap_or_default())
    }
}

/// Whether a file, or all in a folder, begins with a prefix. `s3a:` is the same as `s3:`.
fn has_prefix(path: &str, prefix: &str) -> bool {
    let plain = |url: &str| url.replacen("s3a:", "s3:", 1);
    format!("{}/", plain(path)).starts_with(&plain(prefix))
}

fn is_expiry(key: &str) -> bool {
    EXPIRIES.iter().any(|name| key.starts_with(name))
}

fn expiry_ms(properties: &Properties) -> Option<i64> {
    let times = properties.iter().filter(|(key, _)| is_expiry(key));
    times.filter_map(|(_, time)| time.trim().parse().ok()).min()
}

fn endpoint(properties: &Properties) -> Option<String> {
    ENDPOINTS.into_iter().find_map(|(key, switch)| {
        let is_enabled = !properties.contains_key(switch) || is_true(properties, switch);
        properties.get(key).filter(|_| is_enabled).cloned()
    })
}

impl Issued {
    /// After half of the time that is left, so that a worker gets credentials which last for the other half.
    fn next_renewal_ms(&self) -> i64 {
        let now_ms = now_ms();
        let half_ms = self.expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(now_ms) / 2);
        now_ms + half_ms.unwrap_or(TABLE_CONFIG_AGE_MAX.as_millis() as i64).max(RENEWAL_PAUSE_MS_MIN)
    }

    fn has_expired(&self) -> bool {
        self.expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms())
    }
}

impl Vended {
    fn present(&self) -> Arc<Issued> {
        Arc::clone(&self.issued.lock())
    }
}

impl CredentialProvider for Vended {
    fn settings(&self, path: &str) -> Arc<FileSettings> {
        let issued = self.present();
        let longest = issued.by_prefix.iter().rfind(|(prefix, _)| has_prefix(path, prefix));
        Arc::clone(longest.map_or(&issued.others, |(_, settings)| settings))
    }

    fn renew(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            // While the old credentials hold, only one request waits for the catalog.
            let mut due_ms = match self.due_ms.try_lock() {
                Ok(due_ms) => due_ms,
                Err(_) if self.present().has_expired() => self.due_ms.lock().await,
                Err(_) => return Ok(()),
            };
            let old = self.present();
            if now_ms() < *due_ms && !old.has_expired() {
                return Ok(());
            }
            match self.issuer.fetch(&old).await {
                Ok(issued) => *self.issued.lock() = Arc::new(issued),
                Err(error) if old.has_expired() => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "cannot renew credentials; the old ones are used until they expire")
                }
            }
            *due_ms = self.present().next_renewal_ms();
            Ok(())
        })
    }
}
