//! What the rewind of a job needs: versions that outlast their retention, and a new version with the rows of an old one.

use andiron_store::Location;
use andiron_values::SparkError;

use super::shards::NewResources;
use super::stored::StoredVersion;
use crate::directory::{Directory, FileId, Listing};
use crate::errors;

/// Makes a version one without state, from which a query with any operators may start.
pub async fn start_empty(checkpoint: &Location, version: i64) -> Result<(), SparkError> {
    Directory::new(checkpoint).mark_empty(version).await
}

/// Protects the files of a version from deletion, if the query has state.
pub async fn keep(checkpoint: &Location, version: i64) -> Result<(), SparkError> {
    let Some(stored) = StoredVersion::find(checkpoint, version).await? else { return Ok(()) };
    let shards = stored.described.iter().flat_map(|operator| &operator.shards);
    let oldest = shards.map(|file| file.oldest).fold(stored.oldest, i64::min);
    Directory::new(checkpoint).keep(oldest..=version).await
}

/// Ends the protection of all versions but these.
pub async fn keep_only(checkpoint: &Location, versions: &[i64]) -> Result<(), SparkError> {
    Directory::new(checkpoint).keep_only(versions).await
}

impl StoredVersion {
    /// Fails if a file of the version's chains is gone.
    pub async fn check_files(&self) -> Result<(), SparkError> {
        let root = Directory::new(&self.checkpoint);
        let check = |directory: &Directory, listing: &Listing, oldest: i64| {
            let missing = (oldest..=self.file.version).find(|version| !listing.attempts.contains_key(version));
            missing.map_or(Ok(()), |version| Err(errors::missing_file(&directory.location(), version)))
        };
        check(&root, &self.listing, self.oldest)?;
        for (number, operator) in self.described.iter().enumerate() {
            for (shard, file) in operator.shard_files() {
                let directory = root.of_shard(number, shard);
                check(&directory, &directory.list().await?, file.oldest)?;
            }
        }
        Ok(())
    }

    /// Writes the rows as a later version, which needs no earlier file. Shards stay shards.
    pub async fn copy_to(&self, version: i64, resources: NewResources<'_>) -> Result<(), SparkError> {
        let (mut store, specs) = self.open(resources).await?;
        for (operator, spec) in specs.iter().enumerate() {
            store.copy_shards(operator, &spec.tables, version, resources).await?;
        }
        let attempt = self.listing.files(version).next_back().map_or(0, |id| id.attempt.saturating_add(1));
        store.start_chain();
        store.write(FileId { version, attempt }).await.map(drop)
    }
}
