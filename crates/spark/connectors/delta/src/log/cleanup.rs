//! Removes the expired files of a log, as Delta's `MetadataCleanup` does.

use std::path::Path;

use andiron_store::{Location, Remote, blocking, local, remote_error};
use andiron_values::SparkError;
use futures::TryStreamExt;

use super::{Log, LogFile, checkpoints};

impl Log {
    /// Removes what neither `version` nor a version that was written at or after the cutoff needs.
    pub async fn remove_expired(&self, version: u64, cutoff_ms: i64) -> Result<(), SparkError> {
        if !self.has_expired_files(cutoff_ms).await? {
            return Ok(());
        }
        let files = self.list("").await?;
        self.files().delete(expired(&files, version, cutoff_ms).map(|file| file.name.clone().into()).collect()).await
    }

    /// Whether a checkpoint makes files from before a time unnecessary. This costs less than the times of all files: a
    /// directory has cheap names, and an object store lists the oldest files first.
    async fn has_expired_files(&self, cutoff_ms: i64) -> Result<bool, SparkError> {
        let directory = match self.files().root().clone() {
            Location::Local(directory) => directory,
            Location::Remote(directory) => return has_expired_objects(&directory, cutoff_ms).await,
        };
        let Some(version) = blocking(move || Ok(first_covering_checkpoint(&directory)?)).await? else {
            return Ok(false);
        };
        Ok(self.commit_file(version - 1).await?.is_none_or(|file| file.modified_ms < cutoff_ms))
    }
}

/// The files before the newest complete checkpoint from which all retained versions can be loaded.
fn expired(files: &[LogFile], version: u64, cutoff_ms: i64) -> impl Iterator<Item = &LogFile> {
    let is_state = |file: &LogFile| file.is_commit() || file.is_checkpoint();
    let retained = files.iter().filter(|file| is_state(file) && file.modified_ms >= cutoff_ms);
    let first_retained = retained.map(|file| file.version).fold(version, u64::min);
    let checkpoint = checkpoints(files).into_iter().rfind(|&found| found <= first_retained).unwrap_or(0);
    files.iter().filter(move |file| file.version < checkpoint && (is_state(file) || file.is_checksum()))
}

/// The oldest checkpoint that has an earlier file in the log.
fn first_covering_checkpoint(log: &Path) -> std::io::Result<Option<u64>> {
    let (mut oldest, mut checkpoints) = (u64::MAX, Vec::new());
    for name in local::names(log)? {
        let Some(file) = name?.into_string().ok().and_then(|name| LogFile::new(name, 0, 0)) else { continue };
        oldest = oldest.min(file.version);
        checkpoints.extend(file.is_checkpoint().then_some(file.version));
    }
    Ok(checkpoints.into_iter().filter(|&version| version > oldest).min())
}

/// Lists only as far as the first version that is retained.
async fn has_expired_objects(log: &Remote, cutoff_ms: i64) -> Result<bool, SparkError> {
    let mut objects = log.client().list(Some(log.key()));
    let (mut oldest, mut first_retained) = (None, None);
    while let Some(object) = objects.try_next().await.map_err(remote_error)? {
        let name = object.location.filename().filter(|name| *log.join(name).key() == object.location);
        let Some(file) = name.and_then(|name| LogFile::new(name.to_owned(), 0, 0)) else { continue };
        if first_retained.is_some_and(|version| file.version > version) {
            break;
        }
        if file.version > *oldest.get_or_insert(file.version) && file.is_checkpoint() {
            return Ok(true);
        }
        if object.last_modified.timestamp_millis() >= cutoff_ms {
            first_retained = Some(file.version);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::{LogFile, expired};

    /// The expired ones of files like `2.json`. A file that ends in `!` is newer than the cutoff.
    fn expired_of(names: &str, version: u64) -> String {
        let file = |name: &str| {
            let (version, suffix) = name.trim_end_matches('!').split_once('.').unwrap();
            LogFile::new(format!("{version:0>20}.{suffix}"), 1, name.ends_with('!').into()).unwrap()
        };
        let files: Vec<_> = names.split(' ').map(file).collect();
        Vec::from_iter(expired(&files, version, 1).map(|file| &file.name[19..])).join(" ")
    }

    #[test]
    fn every_retained_version_keeps_a_checkpoint_and_the_commits_after_it() {
        for (files, version, expected) in [
            ("0.json 1.json 2.json", 2, ""),
            ("0.json 1.checkpoint.parquet 1.json 2.json 3.json! 4.checkpoint.parquet! 4.json!", 4, "0.json"),
            ("0.json 1.json 2.checkpoint.parquet! 2.json!", 2, "0.json 1.json"),
            // Times need not increase with the versions.
            ("0.json 1.json! 2.json 3.checkpoint.parquet 3.json", 3, ""),
            // Another writer is ahead.
            ("0.json 1.checkpoint.parquet 1.json 2.checkpoint.parquet 2.json", 1, "0.json"),
        ] {
            assert_eq!(expired_of(files, version), expected, "{files}");
        }
    }

    #[test]
    fn an_incomplete_checkpoint_replaces_no_file() {
        assert_eq!(expired_of("0.json 1.checkpoint.1.2.parquet 1.json", 1), "");
        assert_eq!(expired_of("0.json 1.checkpoint.1.2.parquet 1.checkpoint.2.2.parquet 1.json", 1), "0.json");
    }

    #[test]
    fn a_file_that_only_resembles_a_checkpoint_neither_replaces_commits_nor_expires() {
        assert_eq!(expired_of("0.json 1.checkpoint.copy.parquet 1.checkpoint.json 1.json", 1), "");
        assert_eq!(expired_of("0.checkpoint.copy.parquet 0.json 1.checkpoint.parquet 1.json", 1), "0.json");
    }

    #[test]
    fn checksums_and_all_forms_of_checkpoints_expire_and_unknown_files_stay() {
        let id = uuid::Uuid::new_v4();
        let old = format!("0.crc 1.checkpoint.1.2.parquet 1.checkpoint.2.2.parquet 2.checkpoint.{id}.json");
        assert_eq!(expired_of(&format!("{old} 2.json.bak 3.checkpoint.parquet 3.crc"), 3), old);
    }
}
