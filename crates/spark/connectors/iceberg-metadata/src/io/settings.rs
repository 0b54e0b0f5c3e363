//! What the properties of a catalog say about the files of a table.

use andiron_store::Service;
use andiron_values::SparkError;
use andiron_values::conf::Conf;

/// None for a local path.
fn service_of(path: &str) -> Option<Service> {
    let (scheme, _) = path.split_once(':')?;
    Service::of(scheme)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    /// Creates or deletes a file.
    Write,
}

/// A property that is not supported. It fails only the operations that it would affect.
pub(crate) struct Rejection {
    /// None for all stores.
    pub(crate) service: Option<Service>,
    /// What rejects a read also rejects a write.
    pub(crate) operation: Operation,
    pub(crate) error: SparkError,
}

pub(crate) struct FileSettings {
    /// The session's settings, with the catalog's endpoints and credentials.
    pub(crate) conf: Conf,
    pub(crate) rejections: Vec<Rejection>,
    /// Iceberg's `s3.delete-enabled`.
    pub(crate) deletes_in_s3: bool,
}

impl FileSettings {
    /// For a table without a catalog.
    pub(super) fn of_session(conf: Conf) -> Self {
        Self { conf, rejections: Vec::new(), deletes_in_s3: true }
    }

    pub(super) fn check(&self, path: &str, operation: Operation) -> Result<(), SparkError> {
        let applies = |rejection: &&Rejection| {
            let is_same_store = rejection.service.is_none() || rejection.service == service_of(path);
            is_same_store && (rejection.operation == Operation::Read || operation == Operation::Write)
        };
        match self.rejections.iter().find(applies) {
            Some(rejection) => Err(rejection.error.clone()),
            None => Ok(()),
        }
    }

    pub(super) fn deletes(&self, path: &str) -> bool {
        let is_enabled = self.deletes_in_s3 || service_of(path) != Some(Service::S3);
        is_enabled && self.check(path, Operation::Write).is_ok()
    }
}
