//! The interface of a catalog, and a table as it was loaded from one.

use std::fmt;
use std::sync::Arc;

use andiron_values::SparkError;
use futures::future::BoxFuture;

use crate::Properties;
use crate::draft::Draft;
use crate::io::FileIo;
use crate::limits::REQUESTS_CONCURRENT_MAX;
use crate::metadata::TableMetadata;

pub type Pending<'a, T> = BoxFuture<'a, Result<T, SparkError>>;

/// The name of a table in its catalog. Case matters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Identifier {
    pub namespace: Vec<String>,
    pub name: String,
}

impl fmt::Display for Identifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.namespace.iter().try_for_each(|level| write!(f, "{level}."))?;
        f.write_str(&self.name)
    }
}

#[derive(Debug, Clone)]
pub enum CommitError {
    /// Another commit came first. This one has had no effect.
    Conflict(SparkError),
    /// The commit has had no effect.
    Failed(SparkError),
    /// The commit may have had an effect, or may yet have one. No file that it names may be deleted.
    Unknown(SparkError),
}

impl From<CommitError> for SparkError {
    fn from(error: CommitError) -> Self {
        let (CommitError::Conflict(error) | CommitError::Failed(error) | CommitError::Unknown(error)) = error;
        error
    }
}

pub trait Catalog: fmt::Debug + Send + Sync {
    /// The name in `spark.sql.catalog.NAME`.
    fn name(&self) -> &str;

    /// Tells the service that has the catalog from others, whatever name a session gives it. Empty without a service.
    fn address(&self) -> String {
        String::new()
    }

    /// Where the metadata of a table is or would be, if that follows from its name.
    fn location(&self, _identifier: &Identifier) -> Option<String> {
        None
    }

    /// The last levels of the namespaces in `parent`; none if that does not exist.
    fn namespaces<'a>(&'a self, parent: &'a [String]) -> Pending<'a, Option<Vec<String>>>;

    /// The properties of a namespace; none if it does not exist.
    fn namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Properties>>;

    /// False if it exists.
    fn create_namespace<'a>(&'a self, namespace: &'a [String], properties: &'a Properties) -> Pending<'a, bool>;

    fn alter_namespace<'a>(
        &'a self,
        namespace: &'a [String],
        set: &'a Properties,
        unset: &'a [String],
    ) -> Pending<'a, ()>;

    /// False if it does not exist, and an error if it is not empty.
    fn drop_namespace<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, bool>;

    /// None if the namespace does not exist.
    fn tables<'a>(&'a self, namespace: &'a [String]) -> Pending<'a, Option<Vec<String>>>;

    /// The properties of a table that is created or replaced: the catalog's `table-default.*`, then the given ones, then
    /// its `table-override.*`.
    fn table_properties(&self, given: Properties) -> Pending<'_, Properties>;

    fn load(self: Arc<Self>, identifier: &Identifier) -> Pending<'_, Option<Table>>;

    /// The latest version under the name of a table that was loaded or staged before. Cheap if that is the same one.
    fn refresh<'a>(&'a self, table: &'a Table) -> Pending<'a, Option<Table>>;

    /// A table that its first commit creates. The catalog adds the location if that is empty. It may change ids.
    fn stage(self: Arc<Self>, identifier: &Identifier, metadata: TableMetadata) -> Pending<'_, Table>;

    /// Creates a table without rows, if the catalog may be unable to stage one. False if the caller is to stage it.
    fn create_unstaged<'a>(&'a self, _identifier: &'a Identifier, _metadata: TableMetadata) -> Pending<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// One attempt to make the draft the version after `base`. The files that it names are durable already.
    fn commit<'a>(&'a self, base: &'a Table, draft: &'a Draft) -> BoxFuture<'a, Result<Table, CommitError>>;

    /// False if it does not exist.
    fn drop_table<'a>(&'a self, identifier: &'a Identifier, purges: bool) -> Pending<'a, bool>;

    fn rename_table<'a>(&'a self, from: &'a Identifier, to: &'a Identifier) -> Pending<'a, ()>;
}

/// One version of a table.
#[derive(Debug, Clone)]
pub struct Table {
    pub catalog: Arc<dyn Catalog>,
    pub identifier: Identifier,
    pub metadata: Arc<TableMetadata>,
    /// None for a staged table.
    pub metadata_file: Option<String>,
    /// By this the catalog recognises the version.
    pub version_tag: Option<String>,
    pub io: FileIo,
}

impl Table {
    /// The full name, or the path of a table without a catalog.
    pub fn name(&self) -> String {
        match self.catalog.name() {
            "" => self.identifier.to_string(),
            catalog => format!("{catalog}.{}", self.identifier),
        }
    }

    /// The latest version. Fails if the table has been dropped, even if another one has its name now.
    pub async fn refresh(&self) -> Result<Self, SparkError> {
        let latest = self.catalog.refresh(self).await?.ok_or_else(|| SparkError::table_not_found(&self.name()))?;
        let (expected, found) = (&self.metadata.table_uuid, &latest.metadata.table_uuid);
        if !expected.is_empty() && expected != found {
            let message =
                format!("Table UUID of {} does not match: current={expected} != refreshed={found}", self.name());
            return Err(crate::errors::validation(message));
        }
        Ok(latest)
    }

    /// Whether its files are on an object store.
    pub fn is_remote(&self) -> bool {
        self.io.is_remote(&self.metadata.location)
    }

    /// How many of its small files are read or written at a time.
    pub fn concurrent_requests(&self) -> usize {
        if self.is_remote() { andiron_store::REQUESTS_IN_FLIGHT_MAX } else { REQUESTS_CONCURRENT_MAX }
    }

    pub fn draft(&self) -> Draft {
        Draft::new(&self.metadata, self.metadata_file.clone())
    }
}
