//! A model of the disk below one directory. It tracks syncs and computes the states that a power loss at each operation
//! can leave.
//!
//! It reads the real directory instead of recording writes, so it also covers files that libraries write.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_store::durable::{Operation, TEST_HOOK};
use parking_lot::Mutex;

type Inode = u64;

#[derive(Clone, PartialEq)]
enum Node {
    File(Arc<[u8]>),
    Directory(BTreeMap<String, Inode>),
}

/// The state of a disk before one operation.
pub(crate) struct CrashPoint {
    /// The operation, for messages.
    pub(crate) operation: String,
    root: Inode,
    written: HashMap<Inode, Node>,
    synced: HashMap<Inode, Node>,
}

/// The files and directories that survive a power loss. A directory has no content.
pub(crate) type Image = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// A fault that is injected at an operation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// The operation and all later ones fail.
    Kill,
    /// Only this operation fails.
    Error,
}

#[derive(Default)]
struct State {
    written: HashMap<Inode, Node>,
    synced: HashMap<Inode, Node>,
    /// Open files keep their inode numbers from being used again.
    open: HashMap<Inode, File>,
    points: Vec<CrashPoint>,
    /// The fault and the number of operations before it.
    fault: Option<(Fault, usize)>,
}

/// A directory whose operations are recorded until this is dropped. It must be empty at first.
pub(crate) struct Disk {
    root: PathBuf,
    state: Arc<Mutex<State>>,
}

static DISKS: Mutex<Vec<(PathBuf, Arc<Mutex<State>>)>> = Mutex::new(Vec::new());

impl Disk {
    pub(crate) fn record(root: &Path) -> Self {
        TEST_HOOK.get_or_init(|| hook);
        let state = Arc::<Mutex<State>>::default();
        DISKS.lock().push((root.to_owned(), Arc::clone(&state)));
        Self { root: root.to_owned(), state }
    }

    pub(crate) fn set_fault(&self, fault: Option<(Fault, usize)>) {
        self.state.lock().fault = fault;
    }

    /// The crash points since the last call; the last one is the present state.
    pub(crate) fn take_points(&self) -> Vec<CrashPoint> {
        let mut state = self.state.lock();
        state.add_point(&self.root, "the end".to_owned());
        std::mem::take(&mut state.points)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        DISKS.lock().retain(|(root, _)| *root != self.root);
    }
}

impl State {
    /// Reads a file or a directory tree; none if another thread has removed it.
    fn read(&mut self, path: &Path) -> Option<Inode> {
        let mut file = File::open(path).ok()?;
        let metadata = file.metadata().ok()?;
        let node = if metadata.is_dir() {
            let entries: Vec<_> = std::fs::read_dir(path).ok()?.flatten().collect();
            let named =
                |entry: &std::fs::DirEntry| Some((entry.file_name().into_string().ok()?, self.read(&entry.path())?));
            Node::Directory(entries.iter().filter_map(named).collect())
        } else {
            let mut content = Vec::new();
            file.read_to_end(&mut content).ok()?;
            Node::File(content.into())
        };
        if self.written.get(&metadata.ino()) != Some(&node) {
            self.written.insert(metadata.ino(), node);
        }
        self.open.entry(metadata.ino()).or_insert(file);
        Some(metadata.ino())
    }

    fn add_point(&mut self, root: &Path, operation: String) {
        let root = self.read(root).unwrap();
        self.points.push(CrashPoint { operation, root, written: self.written.clone(), synced: self.synced.clone() });
    }

    fn inject_fault(&mut self) -> io::Result<()> {
        match &mut self.fault {
            None => return Ok(()),
            Some((_, before @ 1..)) => {
                *before -= 1;
                return Ok(());
            }
            Some((Fault::Error, _)) => self.fault = None,
            Some((Fault::Kill, _)) => {}
        }
        Err(io::Error::other("injected fault"))
    }
}

fn before(operation: &str, path: &Path, apply: impl FnOnce(&mut State)) -> io::Result<()> {
    let disk = DISKS.lock().iter().find(|(root, _)| path.starts_with(root)).cloned();
    let Some((root, state)) = disk else { return Ok(()) };
    let mut state = state.lock();
    state.inject_fault()?;
    state.add_point(&root, format!("{operation} of {}", path.display()));
    apply(&mut state);
    Ok(())
}

fn hook(operation: Operation, path: &Path) -> io::Result<()> {
    match operation {
        Operation::Sync => before("the sync", path, |state| {
            if let Some(inode) = state.read(path) {
                state.synced.insert(inode, state.written[&inode].clone());
            }
        }),
        Operation::Rename => before("the rename", path, |_| ()),
    }
}

impl CrashPoint {
    /// One outcome of a power loss. `keeps` decides for each change that was not synced whether it has reached the
    /// disk; its argument is true for a directory entry and false for content.
    pub(crate) fn image(&self, keeps: &mut dyn FnMut(bool) -> bool) -> Image {
        let mut image = Image::new();
        self.add(self.root, PathBuf::new(), keeps, &mut image);
        image
    }

    fn add(&self, inode: Inode, path: PathBuf, keeps: &mut dyn FnMut(bool) -> bool, image: &mut Image) {
        let (written, synced) = (&self.written[&inode], self.synced.get(&inode));
        let written = match written {
            Node::Directory(written) => written,
            Node::File(content) => {
                let is_complete = synced == Some(written) || keeps(false);
                let length = if is_complete { content.len() } else { content.len() / 2 };
                image.insert(path, Some(content[..length].to_vec()));
                return;
            }
        };

        let none = BTreeMap::new();
        let synced = if let Some(Node::Directory(synced)) = synced { synced } else { &none };
        // Readers skip staged files, and without them more images are equal.
        let is_staged = |name: &str| name.ends_with(".tmp") || name.starts_with("_temporary");
        for name in written.keys().chain(synced.keys()).filter(|name| !is_staged(name)).collect::<BTreeSet<_>>() {
            let (new, old) = (written.get(name), synced.get(name));
            if let Some(&child) = if new == old || keeps(true) { new } else { old } {
                self.add(child, path.join(name), keeps, image);
            }
        }
        image.insert(path, None);
    }
}

/// Replaces the content of a directory with an image.
pub(crate) fn restore(root: &Path, image: &Image) {
    std::fs::remove_dir_all(root).unwrap();
    for (path, content) in image {
        match content {
            None => std::fs::create_dir_all(root.join(path)).unwrap(),
            Some(content) => std::fs::write(root.join(path), content).unwrap(),
        }
    }
}
