//! The folder or catalog that a check's argument names.

use std::sync::Arc;

use andiron_iceberg_metadata::catalog::Catalog;
use andiron_iceberg_metadata::catalogs;
use andiron_store::{Location, Remote};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::settings::CATALOG_PREFIX;

use crate::Request;

const GLUE_URL: &str = "glue://";

/// The name of a catalog that only its URL defines.
const UNNAMED_CATALOG: &str = "checked";

pub(crate) enum Target {
    Folder(Remote),
    Catalog(Arc<dyn Catalog>),
}

impl Target {
    /// Adds the catalog's properties to `conf`. No message repeats the argument, which may hold a secret.
    pub(crate) fn of(request: &Request, conf: &Conf) -> Result<Self, SparkError> {
        let Some(name) = catalog_name(&request.target, conf) else {
            return folder(request, conf).map(Self::Folder);
        };

        for (key, value) in &request.properties {
            conf.insert(format!("{CATALOG_PREFIX}{name}.{key}"), value);
        }
        catalogs::named(conf, &name)?.map(Self::Catalog).ok_or_else(unknown_target)
    }
}

fn folder(request: &Request, conf: &Conf) -> Result<Remote, SparkError> {
    if Location::is_local(&request.target) || request.target.starts_with(GLUE_URL) {
        return Err(unknown_target());
    }
    if !request.properties.is_empty() || request.namespace.is_some() {
        return Err(SparkError::illegal_argument(
            "--property and --namespace are for catalogs; give the settings of a store with --conf.",
        ));
    }
    Location::parse(&request.target, conf)?.remote().cloned().ok_or_else(unknown_target)
}

/// The catalog of the settings that has this name or URL. For any other URL of a catalog, one is added to the settings.
fn catalog_name(target: &str, conf: &Conf) -> Option<String> {
    let defined = catalogs::names(conf);
    if defined.iter().any(|name| name == target) {
        return Some(target.to_owned());
    }

    if target == GLUE_URL {
        let known = defined.into_iter().find(|name| catalogs::is_in_glue(conf, name));
        return Some(known.unwrap_or_else(|| define_catalog(conf, &[("type", "glue")])));
    }

    if target.starts_with("http://") || target.starts_with("https://") {
        let has_target_as_uri = |name: &String| {
            let uri = conf.get(&format!("{CATALOG_PREFIX}{name}.uri")).unwrap_or_default();
            uri.trim().trim_end_matches('/') == target.trim_end_matches('/')
        };
        let known = defined.into_iter().find(has_target_as_uri);
        return Some(known.unwrap_or_else(|| define_catalog(conf, &[("type", "rest"), ("uri", target)])));
    }
    None
}

fn define_catalog(conf: &Conf, properties: &[(&str, &str)]) -> String {
    conf.insert(format!("{CATALOG_PREFIX}{UNNAMED_CATALOG}"), catalogs::CLASSES[0]);
    for (key, value) in properties {
        conf.insert(format!("{CATALOG_PREFIX}{UNNAMED_CATALOG}.{key}"), *value);
    }
    UNNAMED_CATALOG.to_owned()
}

fn unknown_target() -> SparkError {
    SparkError::illegal_argument(
        "Give a folder of a store (s3a://, abfss:// or gs://), the URL of a REST catalog, glue://, or the NAME of an Iceberg \
         catalog that spark.sql.catalog.NAME defines.",
    )
}
