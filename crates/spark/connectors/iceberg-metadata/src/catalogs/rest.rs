//! The client of a REST catalog.

mod auth;
mod aws_service;
mod client;
mod credentials;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderValue, IF_NONE_MATCH};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use self::aws_service::AwsService;
use self::client::{Access, Call, Client};
use self::credentials::{Issuer, StorageCredential};
use crate::Properties;
use crate::catalog::{Catalog, CommitError, Identifier, Pending, Table};
use crate::catalogs::aws::Signing;
use crate::catalogs::http::{self, Response};
use crate::catalogs::limits::TABLE_CONFIG_AGE_MAX;
use crate::catalogs::properties::{self, is_true};
use crate::catalogs::{routes, storage};
use crate::draft::Draft;
use crate::errors::{exception, table_exists};
use crate::maintenance::reachable_files;
use crate::metadata::TableMetadata;

/// The error for a table whose metadata file is missing. It has the status of a missing table.
const MISSING_FILE: &str = "NotFoundException";
/// Lakekeeper's error for a table property that it does not support. It has the status of a conflict.
const INVALID_PROPERTY: &str = "FailedToSetProperties";

pub(crate) struct Rest {
    name: String,
    conf: Conf,
    access: Access,
    grants: Mutex<HashMap<Identifier, Grant>>,
}

/// When a table's configuration and credentials were fetched, and the token for its commits if it has one.
struct Grant {
    time: Instant,
    authorization: Option<HeaderValue>,
}

/// The response to loading, staging or changing a table.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableResponse {
    metadata_location: Option<String>,
    metadata: Value,
    config: Option<Properties>,
    storage_credentials: Option<Vec<StorageCredential>>,
}

impl fmt::Debug for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rest").field(&self.name).finish()
    }
}

fn of_table<'a>(route: &'static str, identifier: &'a Identifier) -> Call<'a> {
    Call::new(route, &identifier.namespace, &identifier.name)
}

fn creation(identifier: &Identifier, metadata: TableMetadata, is_staged: bool) -> Call<'_> {
    let mut body = json!({
        "name": identifier.name,
        "schema": metadata.schema(),
        "partition-spec": metadata.spec(),
        "write-order": metadata.sort_order(),
        "properties": metadata.properties,
        "stage-create": is_staged,
    });
    body["properties"]["format-version"] = metadata.format_version.to_string().into();
    if !metadata.location.is_empty() {
        body["location"] = metadata.location.into();
    }
    of_table(routes::CREATE_TABLE, identifier).with_body(&body)
}

fn identifier_json(identifier: &Identifier) -> Value {
    json!({"namespace": identifier.namespace, "name": identifier.name})
}

/// Errors name the file, or else the table.
fn metadata_of(json: Value, file: Option<&String>, identifier: &Identifier) -> Result<Arc<TableMetadata>, SparkError> {
    TableMetadata::from_json(json, &file.cloned().unwrap_or_else(|| identifier.to_string())).map(Arc::new)
}

impl Rest {
    pub(crate) fn new(name: &str, conf: &Conf, properties: Properties) -> Result<Self, SparkError> {
        client::catalog_uri(&properties)?;
        let access = Access { signing: Signing::of_rest(conf, &properties)?, properties };
        let conf = if access.signing.is_some() { storage::for_aws(conf, &access.properties) } else { conf.clone() };
        Ok(Self { name: name.to_owned(), conf, access, grants: Mutex::default() })
    }

    fn aws_service(&self) -> Option<AwsService> {
        AwsService::of(&self.access)
    }

    /// False without a request, which AWS would answer with an error for a nested namespace.
    fn may_have(&self, namespace: &[String]) -> bool {
        namespace.len() == 1 || namespace.len() > 1 && self.aws_service().is_none()
    }

    /// The location in the request for a new table. If it is empty, the catalog chooses one.
    async fn new_location(&self, identifier: &Identifier, given: String) -> Result<String, SparkError> {
        let Some(service) = self.aws_service() else { return Ok(given) };
        if !given.is_empty() {
            return service.table_location(&given);
        }
        if service == AwsService::Glue
            && let Some(namespace) = self.namespace(&identifier.namespace).await?
            && let Some(folder) = properties::given(&namespace, "location")
        {
            let location = properties::table_location(&self.access.properties, folder, &identifier.name);
            return service.table_location(&location);
        }
        Ok(given)
    }

    fn client(&self) -> Pending<'_, Arc<Client>> {
        Box::pin(Client::shared(&self.access))
    }

    /// Sends a request. None if the catalog responds with the status `expected`.
    async fn unless(&self, expected: u16, call: Call<'_>) -> Result<Option<(Arc<Client>, Response)>, SparkError> {
        let client = self.client().await?;
        let response = client.send(&call).await?;
        let is_damaged_table = !call.table.is_empty() && response.is_among(&[MISSING_FILE]);
        match response.status {
            status if status == expected && response.is_of_catalog() && !is_damaged_table => Ok(None),
            status if response.is_success() || status == 304 && call.headers.contains_key(IF_NONE_MATCH) => {
                Ok(Some((client, response)))
            }
            _ => Err(client.refused(&call, &response)),
        }
    }

    /// The table in a response. Its metadata is not parsed if it is that of `known`.
    fn table(
        &self,
        (catalog, identifier): (Arc<dyn Catalog>, &Identifier),
        (client, response): (Arc<Client>, Response),
        known: Option<&Table>,
    ) -> Result<Table, SparkError> {
        let TableResponse { metadata_location, metadata, config, storage_credentials } = client.parse(&response)?;
        let is_same = |known: &&Table| {
            known.metadata_file.is_some()
                && known.metadata_file == metadata_location
                && metadata["table-uuid"] == *known.metadata.table_uuid
        };
        let metadata = match known.filter(is_same) {
            Some(known) => Arc::clone(&known.metadata),
            None => metadata_of(metadata, metadata_location.as_ref(), identifier)?,
        };

        let config = config.unwrap_or_default();
        let authorization = config.get(auth::TOKEN).map(|token| auth::bearer(token)).transpose()?;

        let issuer = Issuer {
            session: self.conf.clone(),
            catalog: self.access.clone(),
            identifier: identifier.clone(),
            table_uuid: metadata.table_uuid.clone(),
            location: metadata.location.clone(),
        };
        let mut io = issuer.file_io(&client, config, storage_credentials.unwrap_or_default())?;
        if let Some(known) = known {
            io.share_cache(&known.io);
        }
        self.grants.lock().insert(identifier.clone(), Grant { time: Instant::now(), authorization });
        let (identifier, version_tag) = (identifier.clone(), response.tag);
        Ok(Table { catalog, identifier, metadata, metadata_file: metadata_location, version_tag, io })
    }

    async fn fetch(
        &self,
        catalog: Arc<dyn Catalog>,
        identifier: &Identifier,
        known: Option<&Table>,
    ) -> Result<Option<Table>, SparkError> {
        if !self.may_have(&identifier.namespace) {
            return Ok(None);
        }
        let mut call = of_table(routes::LOAD_TABLE, identifier);
        // Only a full response renews the credentials.
        if self.grants.lock().get(identifier).is_some_and(|grant| grant.time.elapsed() < TABLE_CONFIG_AGE_MAX) {
            call.headers
                .extend(known.and_then(|known| Some((IF_NONE_MATCH, known.version_tag.as_ref()?.parse().ok()?))));
        }
        match self.unless(404, call).await? {
            None => Ok(None),
            Some((_, response)) if response.status == 304 => Ok(known.cloned()),
            Some(found) => {
                let table = self.table((catalog, identifier), found, known)?;
                // Without a file it would be taken for a staged table.
                table.metadata_file.is_some().then_some(Some(table)).ok_or_else(|| without_file(identifier))
            }
        }
    }

    async fn send_commit(&self, base: &Table, draft: &Draft) -> Result<Table, CommitError> {
        let location = &draft.metadata().location;
        if let Some(service) = self.aws_service()
            && *location != base.metadata.location
        {
            service.table_location(location).map_err(CommitError::Failed)?;
        }

        let client = self.client().await.map_err(CommitError::Failed)?;
        let mut body = draft.request();
        body["identifier"] = identifier_json(&base.identifier);
        let mut call = of_table(routes::COMMIT, &base.identifier).with_body(&body);
        let authorization = self.grants.lock().get(&base.identifier).and_then(|grant| grant.authorization.clone());
        call.headers.extend(authorization.map(|value| (AUTHORIZATION, value)));

        let response = client.send(&call).await?;
        match response.status {
            200..300 => {}
            409 if !response.is_among(&[INVALID_PROPERTY]) => {
                return Err(CommitError::Conflict(client.refused(&call, &response)));
            }
            _ if response.is_refusal() => {
                return Err(CommitError::Failed(client.refused(&call, &response)));
            }
            _ => return Err(CommitError::Unknown(client.refused(&call, &response))),
        }

        let TableResponse { metadata_location, metadata, .. } =
            client.parse(&response).map_err(CommitError::Unknown)?;
        let file = metadata_location.ok_or_else(|| CommitError::Unknown(without_file(&base.identifier)))?;
        let metadata = metadata_of(metadata, Some(&file), &base.identifier).map_err(CommitError::Unknown)?;
        Ok(Table { metadata, metadata_file: Some(file), version_tag: response.tag, ..base.clone() })
    }
}

fn without_file(identifier: &Identifier) -> SparkError {
    http::failure(format!("The Iceberg catalog has sent the table {identifier} without its `metadata-location`."))
}

impl Catalog for Rest {
    fn name(&self) -> &str {
        &self.name
    }

    fn address(&self) -> String {
        let property = |key| self.access.properties.get(key).map_or("", String::as_str);
        ["uri", "warehouse", "prefix"].map(property).join(" ")
    }

    fn namespaces<'a>(&'a self, parent: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            if !parent.is_empty() && self.aws_service().is_some() {
                return Ok(self.namespace(parent).await?.map(|_| Vec::new()));
            }
            let (client, mut call) = (self.client().await?, Call::new(routes::LIST_NAMESPACES, &[], ""));
            call.query.extend((!parent.is_empty()).then(|| ("parent", client.joined(parent))));
            let last_level = |levels: &Value| Some(levels.as_array()?.last()?.as_str()?.to_owned());
            Ok(client.list(call, "namespaces").await?.map(|found| found.iter().filter_map(last_level).collect()))
        })
    }

    fn namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Properties>> {
        #[derive(Deserialize)]
        struct Namespace {
            properties: Option<Properties>,
        }
        Box::pin(async move {
            if !self.may_have(namespace) {
                return Ok(None);
            }
            let found = self.unless(404, Call::new(routes::LOAD_NAMESPACE, namespace, "")).await?;
            found
                .map(|(client, response)| Ok(client.parse::<Namespace>(&response)?.properties.unwrap_or_default()))
                .transpose()
        })
    }

    fn create_namespace<'a>(&'a self, namespace: &'a [String], properties: &'a Properties) -> Pending<'a, bool> {
        let body = json!({"namespace": namespace, "properties": properties});
        Box::pin(async move {
            if let Some(service) = self.aws_service() {
                service.check_namespace(properties)?;
            }
            Ok(self.unless(409, Call::new(routes::CREATE_NAMESPACE, &[], "").with_body(&body)).await?.is_some())
        })
    }

    fn alter_namespace<'a>(
        &'a self,
        namespace: &'a [String],
        set: &'a Properties,
        unset: &'a [String],
    ) -> Pending<'a, ()> {
        let call =
            Call::new(routes::ALTER_NAMESPACE, namespace, "").with_body(&json!({"updates": set, "removals": unset}));
        Box::pin(async move { self.client().await?.succeed(&call).await.map(drop) })
    }

    fn drop_namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, bool> {
        Box::pin(async move {
            // Glue would drop the tables too, whatever their format.
            if self.aws_service().is_some()
                && let Some(tables) = self.tables(namespace).await?
                && let Some(table) = tables.first()
            {
                let message = format!("Namespace {} is not empty: it has the table {table}", namespace.join("."));
                return Err(exception("NamespaceNotEmptyException", message));
            }
            Ok(self.unless(404, Call::new(routes::DROP_NAMESPACE, namespace, "")).await?.is_some())
        })
    }

    fn tables<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Vec<String>>> {
        Box::pin(async move {
            if !self.may_have(namespace) {
                return Ok(None);
            }
            let found = self.client().await?.list(Call::new(routes::LIST_TABLES, namespace, ""), "identifiers").await?;
            Ok(found.map(|found| found.iter().filter_map(|it| it["name"].as_str().map(str::to_owned)).collect()))
        })
    }

    fn table_properties(&self, given: Properties) -> Pending<'_, Properties> {
        Box::pin(async move { properties::of_new_table(&self.client().await?.properties, given) })
    }

    fn load(self: Arc<Self>, identifier: &Identifier) -> Pending<'_, Option<Table>> {
        Box::pin(async move { self.fetch(Arc::clone(&self) as _, identifier, None).await })
    }

    fn refresh<'a>(&'a self, table: &'a Table) -> Pending<'a, Option<Table>> {
        Box::pin(self.fetch(Arc::clone(&table.catalog), &table.identifier, Some(table)))
    }

    fn stage(self: Arc<Self>, identifier: &Identifier, mut metadata: TableMetadata) -> Pending<'_, Table> {
        Box::pin(async move {
            metadata.location = self.new_location(identifier, metadata.location).await?;
            let client = self.client().await?;
            let call = creation(identifier, metadata, true);
            let response = client.send(&call).await?;
            if response.status == 400 && self.access.signing.is_some() {
                let note = "If the catalog cannot stage a table, create it without rows, and then append them.";
                return Err(client.refused(&call, &response).with_note(note));
            }
            if !response.is_success() {
                return Err(client.refused(&call, &response));
            }
            let staged = self.table((Arc::clone(&self) as _, identifier), (client, response), None)?;
            Ok(Table { metadata_file: None, version_tag: None, ..staged })
        })
    }

    /// The catalogs of AWS refuse to stage a table.
    fn create_unstaged<'a>(&'a self, identifier: &'a Identifier, mut metadata: TableMetadata) -> Pending<'a, bool> {
        Box::pin(async move {
            if self.access.signing.is_none() {
                return Ok(false);
            }
            crate::evolution::check_readable(None, &metadata)?;
            metadata.location = self.new_location(identifier, metadata.location).await?;
            self.conf.check_lease().await?;
            let created = self.unless(409, creation(identifier, metadata, false)).await?;
            created.map(|_| true).ok_or_else(|| table_exists(identifier))
        })
    }

    fn commit<'a>(&'a self, base: &'a Table, draft: &'a Draft) -> BoxFuture<'a, Result<Table, CommitError>> {
        Box::pin(self.send_commit(base, draft))
    }

    fn drop_table<'a>(&'a self, identifier: &'a Identifier, purges: bool) -> Pending<'a, bool> {
        Box::pin(async move {
            let (mut call, mut own_purge) = (of_table(routes::DROP_TABLE, identifier), None);
            if purges {
                let catalog = Arc::new(Self::new(&self.name, &self.conf, self.access.properties.clone())?);
                let Some(table) = catalog.load(identifier).await? else { return Ok(false) };
                properties::check_purgeable(&table.metadata)?;
                // As in Spark, the client deletes the files unless it is told otherwise. S3 Tables always deletes them itself.
                if self.aws_service() == Some(AwsService::S3Tables)
                    || is_true(&self.access.properties, "rest-catalog-purge")
                {
                    call.query.push(("purgeRequested", "true".to_owned()));
                } else {
                    table.io.check_write(&table.metadata.location)?;
                    own_purge = Some((reachable_files(&table).await?, table.io));
                }
            } else {
                // Without the parameter Lakekeeper deletes the files, although the specification's default is false.
                call.query.push(("purgeRequested", "false".to_owned()));
            }
            if identifier.namespace.is_empty() || self.unless(404, call).await?.is_none() {
                return Ok(false);
            }
            if let Some((files, io)) = own_purge {
                io.discard(&files).await;
            }
            Ok(true)
        })
    }

    fn rename_table<'a>(&'a self, from: &'a Identifier, to: &'a Identifier) -> Pending<'a, ()> {
        let body = json!({"source": identifier_json(from), "destination": identifier_json(to)});
        Box::pin(async move {
            self.client().await?.succeed(&Call::new(routes::RENAME_TABLE, &[], "").with_body(&body)).await.map(drop)
        })
    }
}
