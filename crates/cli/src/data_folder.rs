//! Where a server keeps its data, and whether a folder of the same name nearby holds the data that the user may have meant:
//! `./andiron-data` depends on the folder in which the server is started.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The log directory of a server without a file, below the folder in which it is started.
pub(crate) const DEFAULT: &str = "andiron-data/log";

/// Entries of one folder that are looked at, so that a start beside a million files is as fast as any.
const ENTRIES_MAX: usize = 1_000;

/// Whether a log directory has been used before.
pub(crate) fn is_new(log_dir: &Path) -> bool {
    !log_dir.join("meta.properties").exists()
}

/// Folders that hold topics in an `andiron-data` of this user in the folder above, beside or below `here`.
pub(crate) fn nearby(here: &Path) -> Vec<PathBuf> {
    let Ok(owner) = fs::metadata(here).map(|here| here.uid()) else { return Vec::new() };
    let above = here.parent().map(Path::to_path_buf);
    let beside = above.iter().flat_map(|above| folders(above));
    let mut found: Vec<PathBuf> = above
        .iter()
        .cloned()
        .chain(beside)
        .chain(folders(here))
        .filter(|folder| folder != here && holds_topics(&folder.join(DEFAULT), owner))
        .collect();
    found.sort();
    found.dedup();
    found
}

fn folders(of: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(of) else { return Vec::new() };
    entries.take(ENTRIES_MAX).flatten().filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path()).collect()
}

fn holds_topics(log_dir: &Path, owner: u32) -> bool {
    fs::metadata(log_dir).is_ok_and(|dir| dir.uid() == owner) && has_topics(log_dir)
}

/// Whether there is a partition of a topic, the cluster's own metadata aside.
pub(crate) fn has_topics(log_dir: &Path) -> bool {
    let is_partition = |name: &str| {
        let number =
            name.rsplit_once('-').filter(|(topic, _)| *topic != "__cluster_metadata").map(|(_, number)| number);
        number.is_some_and(|number| !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit()))
    };
    folders(log_dir).iter().any(|dir| dir.file_name().and_then(|name| name.to_str()).is_some_and(is_partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_folders_with_topics_nearby_are_found() {
        let root = tempfile::tempdir().unwrap();
        let here = root.path().join("here");
        let partition = |folder: &str, name: &str| {
            fs::create_dir_all(root.path().join(folder).join(DEFAULT).join(name)).unwrap();
        };
        partition("here", "mine-0");
        partition("empty", "__cluster_metadata-0");
        partition("beside", "orders-0");
        partition("here/below", "orders-12");
        partition("beside/too/deep", "orders-0");
        assert_eq!(nearby(&here), [root.path().join("beside"), root.path().join("here/below")]);
        partition(".", "orders-0");
        assert!(nearby(&here).contains(&root.path().to_path_buf()));
    }
}
