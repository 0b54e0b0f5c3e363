//! The operations of Glue's API on databases and tables, whatever their format.

use std::collections::BTreeMap;

use andiron_store::{aws_environment, aws_error};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use parking_lot::Mutex;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, Url};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::entry::Entry;
use crate::Properties;
use crate::catalog::CommitError;
use crate::catalogs::aws::Signing;
use crate::catalogs::http::{Http, failure, parse_url};
use crate::catalogs::limits::{CACHED_CLIENTS_MAX, PAGES_MAX};
use crate::catalogs::properties::given;
use crate::errors::table_exists;

const ENDPOINT: &str = "glue.endpoint";
const NOT_FOUND: &str = "EntityNotFoundException";
const EXISTS: &str = "AlreadyExistsException";
/// The properties of a database that are fields in Glue.
const DATABASE_FIELDS: [(&str, &str); 2] = [("comment", "Description"), ("location", "LocationUri")];
/// An update would remove these unless it repeats them.
const KEPT_DATABASE_FIELDS: [&str; 3] = ["CreateTableDefaultPermissions", "FederatedDatabase", "TargetDatabase"];

/// By the properties of their catalogs. They hold no identity.
static CONNECTIONS: Mutex<BTreeMap<Properties, Http>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
pub struct Client {
    http: Http,
    /// Unless a setting names it, the first request derives it from the region, which may be the machine's.
    endpoint: OnceCell<Url>,
    signing: Signing,
    /// The account, if it is not the caller's.
    catalog_id: Option<String>,
    skips_archive: bool,
}

struct Fault {
    /// Glue's name of the error; empty without an answer.
    name: Box<str>,
    error: CommitError,
}

/// None after the error of this name.
fn unless<T>(name: &str, outcome: Result<T, Fault>) -> Result<Option<T>, SparkError> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(fault) if &*fault.name == name => Ok(None),
        Err(fault) => Err(fault.error.into()),
    }
}

fn connection(properties: &Properties) -> Result<Http, SparkError> {
    if let Some(http) = CONNECTIONS.lock().get(properties) {
        return Ok(http.clone());
    }
    let http = Http::new("Glue", properties)?;
    let mut connections = CONNECTIONS.lock();
    if connections.len() >= CACHED_CLIENTS_MAX {
        connections.clear();
    }
    connections.insert(properties.clone(), http.clone());
    Ok(http)
}

fn database_input(name: &str, properties: &Properties) -> Value {
    let mut parameters = properties.clone();
    let mut input = json!({"Name": name});
    for (property, field) in DATABASE_FIELDS {
        if let Some(value) = parameters.remove(property) {
            input[field] = value.into();
        }
    }
    input["Parameters"] = json!(parameters);
    input
}

impl Client {
    /// The region and the account, as far as the settings name them.
    pub(super) fn address(&self) -> String {
        let region = match &self.signing.region {
            andiron_aws::Region::Named(name) => name.as_str(),
            andiron_aws::Region::OfMachine { .. } => "",
        };
        format!("{region} {}", self.catalog_id.as_deref().unwrap_or_default())
    }

    /// The properties are those of Iceberg's `GlueCatalog`. Sends no request.
    pub fn new(conf: &Conf, properties: &Properties) -> Result<Self, SparkError> {
        let signing = Signing::of_glue(conf, properties)?;
        let endpoint = match given(properties, ENDPOINT) {
            Some(endpoint) => Some(endpoint.to_owned()),
            None => aws_environment(conf).endpoint("glue").map_err(aws_error)?,
        };
        let endpoint = endpoint.map(|endpoint| parse_url(&endpoint, ENDPOINT)).transpose()?;
        Ok(Self {
            http: connection(properties)?,
            endpoint: OnceCell::new_with(endpoint),
            signing,
            catalog_id: given(properties, "glue.id").map(str::to_owned),
            skips_archive: given(properties, "glue.skip-archive").is_none_or(|it| it.eq_ignore_ascii_case("true")),
        })
    }

    async fn default_endpoint(&self) -> Result<Url, SparkError> {
        let region = self.signing.region.name().await.map_err(aws_error)?;
        parse_url(&andiron_aws::default_endpoint("glue", &region).map_err(aws_error)?, ENDPOINT)
    }

    /// For messages about a response.
    fn origin(&self) -> String {
        self.endpoint.get().map(|url| url.origin().ascii_serialization()).unwrap_or_default()
    }

    fn unreadable(&self, operation: &str) -> Fault {
        let error = failure(format!("The response of {} to {operation} is not that of Glue.", self.origin()));
        Fault { name: Box::default(), error: CommitError::Unknown(error) }
    }

    /// As AWS's SDKs do, this repeats a request that has no answer.
    async fn call(&self, operation: &str, arguments: Value) -> Result<Value, Fault> {
        self.send(operation, arguments, true).await
    }

    async fn send(&self, operation: &str, mut arguments: Value, is_repeatable: bool) -> Result<Value, Fault> {
        if let Some(id) = &self.catalog_id {
            arguments["CatalogId"] = id.as_str().into();
        }
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1"));
        if let Ok(target) = format!("AWSGlue.{operation}").parse() {
            headers.insert("x-amz-target", target);
        }

        let endpoint = self.endpoint.get_or_try_init(|| self.default_endpoint()).await;
        let endpoint = endpoint.map_err(|error| Fault { name: Box::default(), error: CommitError::Failed(error) })?;
        let body = arguments.to_string();
        let sent = self.http.send((&Method::POST, endpoint), &headers, Some(&body), Some(&self.signing), is_repeatable);
        let response = sent.await.map_err(|failure| Fault { name: Box::default(), error: failure.into() })?;
        if response.is_success() {
            return Ok(serde_json::from_slice(&response.body).unwrap_or_default());
        }

        let name = response.error_type();
        let error = response.error(format!("Glue at {} refused {operation} ({}).", self.origin(), response.reason()));
        let error = if name == "ConcurrentModificationException" || name == EXISTS {
            CommitError::Conflict(error)
        } else if response.is_refusal() {
            CommitError::Failed(error)
        } else {
            CommitError::Unknown(error)
        };
        Err(Fault { name: name.into(), error })
    }

    /// The object in a field of the response; none if it does not exist.
    async fn get(&self, operation: &str, arguments: Value, field: &str) -> Result<Option<Value>, SparkError> {
        let Some(mut response) = unless(NOT_FOUND, self.call(operation, arguments).await)? else { return Ok(None) };
        match response.get_mut(field) {
            Some(found) if found.is_object() => Ok(Some(found.take())),
            _ => Err(self.unreadable(operation).error.into()),
        }
    }

    /// The elements of `field` on all pages. A page may be empty although more follow.
    async fn list(&self, operation: &str, mut arguments: Value, field: &str) -> Result<Vec<Value>, Fault> {
        let mut elements = Vec::new();
        for _ in 0..PAGES_MAX {
            let Value::Object(mut page) = self.call(operation, arguments.clone()).await? else { break };
            if let Some(Value::Array(found)) = page.remove(field) {
                elements.extend(found);
            }
            match page.get("NextToken").and_then(Value::as_str) {
                None | Some("") => return Ok(elements),
                Some(token) if arguments["NextToken"] == token => break,
                Some(token) => arguments["NextToken"] = token.into(),
            }
        }
        Err(self.unreadable(operation))
    }

    pub async fn databases(&self) -> Result<Vec<String>, SparkError> {
        let found = self.list("GetDatabases", json!({}), "DatabaseList").await.map_err(|fault| fault.error)?;
        Ok(found.iter().filter_map(|database| database["Name"].as_str().map(str::to_owned)).collect())
    }

    /// The parameters of a database, with its `comment` and `location`; none if it does not exist.
    pub async fn database(&self, name: &str) -> Result<Option<Properties>, SparkError> {
        let Some(database) = self.get("GetDatabase", json!({"Name": name}), "Database").await? else { return Ok(None) };
        let parameters = database["Parameters"].as_object().into_iter().flatten();
        let mut properties: Properties =
            parameters.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect();
        for (property, field) in DATABASE_FIELDS {
            if let Some(value) = database[field].as_str().filter(|value| !value.is_empty()) {
                properties.insert(property.to_owned(), value.to_owned());
            }
        }
        Ok(Some(properties))
    }

    /// False if it exists.
    pub async fn create_database(&self, name: &str, properties: &Properties) -> Result<bool, SparkError> {
        // CREATE DATABASE IF NOT EXISTS must work without the right to create one.
        if self.database(name).await?.is_some() {
            return Ok(false);
        }
        let arguments = json!({"DatabaseInput": database_input(name, properties)});
        // The first of two attempts may have created it.
        let created = unless(EXISTS, self.call("CreateDatabase", arguments).await)?;
        Ok(created.is_some() || self.database(name).await?.as_ref() == Some(properties))
    }

    pub async fn update_database(&self, name: &str, properties: &Properties) -> Result<(), SparkError> {
        let old = self.get("GetDatabase", json!({"Name": name}), "Database").await?.unwrap_or_default();
        let mut input = database_input(name, properties);
        for field in KEPT_DATABASE_FIELDS.into_iter().filter(|field| !old[field].is_null()) {
            input[field] = old[field].clone();
        }
        let arguments = json!({"Name": name, "DatabaseInput": input});
        self.call("UpdateDatabase", arguments).await.map(drop).map_err(|fault| fault.error.into())
    }

    /// Glue also deletes the entries of its tables.
    pub async fn delete_database(&self, name: &str) -> Result<(), SparkError> {
        unless(NOT_FOUND, self.call("DeleteDatabase", json!({"Name": name})).await).map(drop)
    }

    /// None if the database does not exist.
    pub async fn tables(&self, database: &str) -> Result<Option<Vec<Entry>>, SparkError> {
        let found = unless(NOT_FOUND, self.list("GetTables", json!({"DatabaseName": database}), "TableList").await)?;
        Ok(found.map(|found| found.into_iter().map(Entry).collect()))
    }

    pub async fn table(&self, database: &str, name: &str) -> Result<Option<Entry>, SparkError> {
        Ok(self.get("GetTable", json!({"DatabaseName": database, "Name": name}), "Table").await?.map(Entry))
    }

    /// Gives existing files a name. Fails if that stands for other files.
    pub async fn add_table(&self, database: &str, new: &Entry) -> Result<(), SparkError> {
        let arguments = json!({"DatabaseName": database, "TableInput": new.0});
        let created = unless(EXISTS, self.call("CreateTable", arguments).await)?;
        if created.is_some() || self.table(database, new.name()).await?.is_some_and(|it| it.has_files_of(new)) {
            return Ok(());
        }
        Err(table_exists(&format!("{database}.{}", new.name())))
    }

    /// Creates a table, or replaces the version `old` of it. The caller finds the outcome of a request without an answer.
    pub async fn put_table(&self, database: &str, new: Entry, old: Option<&Entry>) -> Result<(), CommitError> {
        let mut arguments = json!({"DatabaseName": database, "TableInput": new.0});
        if let Some(old) = old {
            let Some(version) = old.version() else {
                let message = format!("Glue has sent {database}.{} without the VersionId for a commit.", old.name());
                return Err(CommitError::Failed(failure(message)));
            };
            arguments["VersionId"] = version.into();
            arguments["SkipArchive"] = self.skips_archive.into();
        }
        let operation = if old.is_some() { "UpdateTable" } else { "CreateTable" };
        self.send(operation, arguments, false).await.map(drop).map_err(|fault| fault.error)
    }

    /// False if it was gone, which an earlier attempt or another program may have done.
    pub async fn delete_table(&self, database: &str, name: &str) -> Result<bool, SparkError> {
        let arguments = json!({"DatabaseName": database, "Name": name});
        Ok(unless(NOT_FOUND, self.call("DeleteTable", arguments).await)?.is_some())
    }
}
