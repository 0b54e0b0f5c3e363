//! Directories as volumes of their own: they can be copied, mounted elsewhere, and fail.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::{Contents, Inner, NameChange, Node, SimDisk, apply_name};

/// A copy of a directory with everything below it. The default is empty.
#[derive(Clone, Debug, Default)]
pub struct Volume {
    files: BTreeMap<String, Contents>,
    dirs: BTreeMap<String, Volume>,
}

/// A directory in which every change ends with an I/O error.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The directory.
    pub dir: PathBuf,
    /// Whether reads still succeed, as after the kernel has remounted a file system read-only.
    pub is_readable: bool,
}

impl Inner {
    pub(super) fn check_readable(&self, path: &Path) -> io::Result<()> {
        if self.failure.as_ref().is_some_and(|failure| failure.is_readable) {
            return self.alive();
        }
        self.check_writable(path)
    }

    pub(super) fn check_writable(&self, path: &Path) -> io::Result<()> {
        if self.failure.as_ref().is_some_and(|failure| path.starts_with(&failure.dir)) {
            return Err(io::Error::other("Input/output error"));
        }
        self.alive()
    }

    fn copy(&self, dir: usize) -> Volume {
        let mut volume = Volume::default();
        let Node::Dir { current: names, .. } = &self.nodes[dir] else { return volume };
        for (name, node) in names {
            match &self.nodes[*node] {
                Node::File { current, .. } => _ = volume.files.insert(name.clone(), current.clone()),
                Node::Dir { .. } => _ = volume.dirs.insert(name.clone(), self.copy(*node)),
            }
        }
        volume
    }

    fn add_volume(&mut self, volume: Volume) -> usize {
        let mut names = BTreeMap::new();
        for (name, current) in volume.files {
            names.insert(name, self.add(Node::File { durable: current.clone(), current, pending: Vec::new() }));
        }
        for (name, dir) in volume.dirs {
            names.insert(name, self.add_volume(dir));
        }
        self.add(Node::Dir { durable: names.clone(), current: names, pending: Vec::new() })
    }
}

impl SimDisk {
    /// Copies a directory, including what is not synced. The copy of a missing one is empty.
    pub fn volume(&self, dir: &Path) -> Volume {
        let inner = self.lock();
        inner.find(dir).map(|node| inner.copy(node)).unwrap_or_default()
    }

    /// Durably puts a volume in the place of a directory, and returns what was there.
    pub fn mount(&self, dir: &Path, volume: Volume) -> io::Result<Volume> {
        let displaced = self.volume(dir);
        let mut inner = self.lock();
        let (parent, name) = inner.split(dir)?;
        let change = NameChange::Set(name.to_owned(), inner.add_volume(volume));
        if let Node::Dir { durable, current, pending } = &mut inner.nodes[parent] {
            apply_name(current, &change);
            durable.clone_from(current);
            pending.clear();
        }
        Ok(displaced)
    }

    /// Begins or ends the failure of a directory, which outlasts restarts. Returns the previous one.
    pub fn set_failure(&self, failure: Option<Failure>) -> Option<Failure> {
        std::mem::replace(&mut self.lock().failure, failure)
    }
}
