//! `andiron check`: tries what a pipeline needs from an object store or an Iceberg catalog, with the clients that pipelines use.

mod catalog;
mod directories;
mod limits;
mod permissions;
mod report;
mod store;
mod target;

use std::collections::BTreeMap;

use andiron_store::with_retry_period;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use futures::future::LocalBoxFuture;

use self::limits::RETRY_PERIOD;
use self::report::Report;
pub use self::report::{Finding, Outcome};
use self::target::Target;

/// What to check, and with which settings.
#[derive(Debug)]
pub struct Request {
    /// The URL of a folder in a store or of a catalog, or the name of a catalog in the settings.
    pub target: String,
    /// Spark's settings, as a pipeline has them.
    pub settings: BTreeMap<String, String>,
    /// Further properties of the catalog.
    pub properties: BTreeMap<String, String>,
    /// The existing namespace in which the catalog's test table is created.
    pub namespace: Option<String>,
}

/// Passes each finding to `on_finding` as soon as it is known. Fails before any request if the target or a setting is invalid.
pub fn check<'a>(
    request: &'a Request,
    on_finding: &'a mut dyn FnMut(Finding),
) -> LocalBoxFuture<'a, Result<(), SparkError>> {
    Box::pin(with_retry_period(RETRY_PERIOD, async move {
        let conf = Conf::default();
        conf.start_with(&request.settings);
        let mut report = Report::new(on_finding);

        match Target::of(request, &conf)? {
            Target::Folder(folder) => store::check_folder(&folder, &mut report).await,
            Target::Catalog(catalog) => catalog::check(catalog, request.namespace.as_deref(), &mut report).await,
        }
        Ok(())
    }))
}

/// A name for what one check creates. It is valid in every catalog, and no other check or pipeline has it.
fn scratch_name() -> String {
    let id = uuid::Uuid::new_v4().simple().to_string();
    format!("andiron_check_{}", &id[..12])
}
