//! A read-only REST catalog over a warehouse in the hadoop layout, as a function from a request to a response. It keeps no state.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::future::BoxFuture;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::Properties;
use crate::catalog::Pending;
use crate::catalogs::hadoop::warehouse::{Folder, is_valid_name};
use crate::catalogs::limits::LOOKUPS_MAX;
use crate::catalogs::{routes, storage};
use crate::io::FileIo;
use crate::metadata::TableMetadata;

/// The namespace whose tables are named after topics.
const TOPICS: &str = "kafka";

const ENDPOINTS: [&str; 6] = [
    routes::LIST_NAMESPACES,
    routes::LOAD_NAMESPACE,
    routes::NAMESPACE_EXISTS,
    routes::LIST_TABLES,
    routes::LOAD_TABLE,
    routes::TABLE_EXISTS,
];

/// The rights of an authenticated client.
pub trait Reader: Sync {
    /// Whether it may read the table `kafka.TOPIC`.
    fn may_read_topic(&self, topic: &str) -> bool;

    /// Whether it may read the tables of other namespaces.
    fn may_read_all(&self) -> bool;
}

/// A response with JSON.
pub struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
    /// The header `ETag`.
    pub tag: Option<String>,
}

impl Reply {
    pub fn json(status: u16, body: &Value) -> Self {
        Self { status, body: body.to_string().into_bytes(), tag: None }
    }

    /// An error of the type that clients expect for its status.
    pub fn error(status: u16, message: &str) -> Self {
        let kind = match status {
            401 => "NotAuthorizedException",
            403 => "ForbiddenException",
            404 => "NotFoundException",
            406 => "UnsupportedOperationException",
            500 => "ServiceFailureException",
            503 => "ServiceUnavailableException",
            _ => "BadRequestException",
        };
        Self::exception(status, kind, message)
    }

    fn exception(status: u16, kind: &str, message: &str) -> Self {
        Self::json(status, &json!({"error": {"message": message, "type": kind, "code": status}}))
    }

    fn empty(status: u16) -> Self {
        Self { status, body: Vec::new(), tag: None }
    }
}

impl From<SparkError> for Reply {
    fn from(error: SparkError) -> Self {
        Self::error(500, error.message())
    }
}

pub struct Service {
    warehouse: String,
}

impl Service {
    /// The credentials for an object store are those of the process's environment.
    pub fn new(warehouse: String) -> Self {
        Self { warehouse }
    }

    /// `known_tag` is the header `If-None-Match`.
    pub fn answer<'a>(
        &'a self,
        reader: &'a dyn Reader,
        method: &'a str,
        path: &'a str,
        query: &'a str,
        known_tag: Option<&'a str>,
    ) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            if !["GET", "HEAD"].contains(&method) {
                return Reply::error(
                    403,
                    "this catalog is read-only; its tables are written through Spark Connect or by mirrors",
                );
            }
            let warehouse = match Folder::parse(&self.warehouse, &FileIo::new(Conf::default())) {
                Ok(warehouse) => warehouse,
                Err(error) => return error.into(),
            };
            let call = Call { warehouse, reader, is_head: method == "HEAD", known_tag };
            call.route(path, query).await.unwrap_or_else(|refusal| refusal)
        })
    }
}

struct Call<'a> {
    warehouse: Folder,
    reader: &'a dyn Reader,
    is_head: bool,
    known_tag: Option<&'a str>,
}

/// Java's clients write a space as `+`, and all escape a plus sign.
fn decoded(segment: &str) -> Result<String, Reply> {
    let text = percent_decode_str(&segment.replace('+', " ")).decode_utf8().map(String::from);
    text.map_err(|_| Reply::error(400, "a name is not UTF-8"))
}

fn checked(name: &str) -> Result<String, Reply> {
    is_valid_name(name)
        .then(|| name.to_owned())
        .ok_or_else(|| Reply::error(400, &format!("{name:?} is not a valid name")))
}

fn levels(namespace: &str) -> Result<Vec<String>, Reply> {
    namespace.split('\u{1f}').map(checked).collect()
}

impl Call<'_> {
    async fn route(&self, path: &str, query: &str) -> Result<Reply, Reply> {
        let segments: Vec<&str> = path.trim_end_matches('/').split('/').skip(2).collect();
        let namespace = |segment: &str| levels(&decoded(segment)?);
        match segments[..] {
            ["config"] => {
                Ok(Reply::json(200, &json!({"defaults": self.store(), "overrides": {}, "endpoints": ENDPOINTS})))
            }
            ["namespaces"] => {
                let parent = url::form_urlencoded::parse(query.as_bytes())
                    .find(|(key, value)| key == "parent" && !value.is_empty());
                self.list_namespaces(&parent.map(|(_, parent)| levels(&parent)).transpose()?.unwrap_or_default()).await
            }
            ["namespaces", name] => self.load_namespace(&namespace(name)?).await,
            ["namespaces", name, "tables"] => self.list_tables(&namespace(name)?).await,
            ["namespaces", name, "tables", table] => {
                self.load_table(&namespace(name)?, checked(&decoded(table)?)?).await
            }
            _ => Err(Reply::error(404, &format!("there is no route {path}"))),
        }
    }

    /// Where the files are, and nothing that gives access to them.
    fn store(&self) -> Properties {
        self.warehouse.location.remote().map(storage::address).unwrap_or_default()
    }

    fn may_see(&self, namespace: &[String]) -> bool {
        namespace.is_empty() || namespace == [TOPICS] || self.reader.may_read_all()
    }

    fn may_read(&self, namespace: &[String], table: &str) -> bool {
        if namespace == [TOPICS] { self.reader.may_read_topic(table) } else { self.reader.may_read_all() }
    }

    fn forbidden(namespace: &[String]) -> Reply {
        let name = namespace.join(".");
        Reply::error(
            403,
            &format!(
                "the namespace {name} needs the rights of Spark Connect; other users can read only {TOPICS}.TOPIC"
            ),
        )
    }

    /// The folder of a namespace that exists.
    async fn namespace(&self, namespace: &[String]) -> Result<Folder, Reply> {
        if !self.may_see(namespace) {
            return Err(Self::forbidden(namespace));
        }
        let folder = self.warehouse.below(namespace)?;
        if namespace.is_empty() || folder.is_namespace().await? {
            return Ok(folder);
        }
        Err(Reply::exception(
            404,
            "NoSuchNamespaceException",
            &format!("Namespace does not exist: {}", namespace.join(".")),
        ))
    }

    async fn list_namespaces(&self, parent: &[String]) -> Result<Reply, Reply> {
        let names = self.namespace(parent).await?.children(false).await?;
        let mut namespaces: Vec<_> = names.into_iter().map(|name| [parent, &[name]].concat()).collect();
        namespaces.retain(|namespace| self.may_see(namespace));
        Ok(Reply::json(200, &json!({"namespaces": namespaces})))
    }

    async fn load_namespace(&self, namespace: &[String]) -> Result<Reply, Reply> {
        let location = self.namespace(namespace).await?.path;
        let body = json!({"namespace": namespace, "properties": {"location": location}});
        Ok(if self.is_head { Reply::empty(204) } else { Reply::json(200, &body) })
    }

    async fn list_tables(&self, namespace: &[String]) -> Result<Reply, Reply> {
        let names = self.namespace(namespace).await?.children(true).await?;
        let readable = names.iter().filter(|name| self.may_read(namespace, name));
        let identifiers: Vec<_> = readable.map(|name| json!({"namespace": namespace, "name": name})).collect();
        Ok(Reply::json(200, &json!({"identifiers": identifiers})))
    }

    async fn load_table(&self, namespace: &[String], name: String) -> Result<Reply, Reply> {
        let missing = format!("Table does not exist: {}.{name}", namespace.join("."));
        let missing = Reply::exception(404, "NoSuchTableException", &missing);
        match namespace {
            _ if self.may_read(namespace, &name) => {}
            [first] if first == TOPICS => {
                return Err(Reply::error(403, &format!("the user lacks the permission Read on the topic {name}")));
            }
            // Clients take `kafka.TOPIC.snapshots` for a metadata table only after this error.
            [first, _] if first == TOPICS => return Err(missing),
            _ => return Err(Self::forbidden(namespace)),
        }
        self.latest(&self.warehouse.below(namespace.iter().chain([&name]))?).await?.ok_or(missing)
    }

    /// The metadata is checked, and then sent as it is.
    fn latest<'a>(&'a self, table: &'a Folder) -> Pending<'a, Option<Reply>> {
        Box::pin(async move {
            let versions = table.versions();
            for _ in 0..LOOKUPS_MAX {
                let Some(version) = versions.latest(None).await? else { return Ok(None) };
                let mut hasher = DefaultHasher::new();
                (&version.name, &version.tag).hash(&mut hasher);
                let tag = Some(format!("\"{:x}\"", hasher.finish()));
                if self.is_head || self.known_tag == tag.as_deref() {
                    return Ok(Some(Reply { tag, ..Reply::empty(if self.is_head { 204 } else { 304 }) }));
                }

                let Some(metadata) = versions.read(&version).await? else { continue };
                let file = table.metadata_file(&version.name);
                TableMetadata::parse(&metadata, &file)?;
                let start = format!(r#"{{"metadata-location":{},"config":{{}},"metadata":"#, json!(file));
                return Ok(Some(Reply { status: 200, body: [start.as_bytes(), &metadata, b"}"].concat(), tag }));
            }
            Err(versions.changes_too_fast())
        })
    }
}
