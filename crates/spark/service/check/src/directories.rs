//! The directories that a check creates on Azure. A hierarchical namespace keeps them when their files are deleted, and
//! the first write of a pipeline fails if its directory exists.

use andiron_store::{Remote, Service, Store, is_directory_marker};
use andiron_values::SparkError;

/// The directories that will be new once `scratch` has a file, the deepest first. None on a store without directories.
pub(crate) async fn to_be_created(scratch: &Remote) -> Vec<Remote> {
    if Service::of(scratch.url().scheme()) != Some(Service::Azure) {
        return Vec::new();
    }

    let mut directories = vec![scratch.clone()];
    let mut parent = scratch.join("..");
    // A directory that cannot be looked up may be the user's.
    while Store::new(parent.clone().into()).try_exists("").await == Ok(false) {
        directories.push(parent.clone());
        parent = parent.join("..");
    }
    directories
}

/// Leaves a directory into which another program has written meanwhile.
pub(crate) async fn remove(directories: &[Remote]) -> Result<(), SparkError> {
    for directory in directories {
        let store = Store::new(directory.clone().into());
        let contents = store.contents().await?;
        if contents.iter().all(is_directory_marker) {
            store.delete(contents).await?;
        }
    }
    Ok(())
}
