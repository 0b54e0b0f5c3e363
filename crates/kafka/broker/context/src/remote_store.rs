//! The object store of tiered storage. The node decides on keys and contents; its caller carries the bytes.

use std::io;
use std::ops::Range;

use bytes::Bytes;

/// The content of an object, piece by piece. Each step may wait for the disk.
pub type Content = Box<dyn Iterator<Item = io::Result<Bytes>> + Send>;

/// Receives the result of a request, or the reason of its failure, and the time.
pub type StoreCallback<T> = Box<dyn FnOnce(Result<T, String>, i64) + Send>;

/// Objects by key.
///
/// No method blocks. `done` is called once unless the node stops, and never from within the call. Requests may be carried out
/// in any order, and one that has failed may have taken effect, even after `done` was called. An object is durable once its
/// put has succeeded; until then a part of it may be visible.
pub trait RemoteStore: Send + Sync {
    /// Creates or replaces an object. Fails if a step of `content` does.
    fn put(&self, key: String, content: Content, done: StoreCallback<()>);

    /// Reads a range of an object, which ends early if the object does, or else all of it. Fails if there is no such object.
    fn get(&self, key: String, range: Option<Range<u64>>, done: StoreCallback<Bytes>);

    /// Deletes those of the objects that exist.
    fn delete(&self, keys: Vec<String>, done: StoreCallback<()>);
}
