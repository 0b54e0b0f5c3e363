//! The catalogs that a session's settings `spark.sql.catalog.*` define.

use std::sync::Arc;

use andiron_store::catalog::{LOCAL_CATALOG_PREFIX, local_folder};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::settings::{CATALOG_PREFIX, ICEBERG_WAREHOUSE};

use crate::Properties;
use crate::catalog::{Catalog, Identifier};
use crate::catalogs::glue::Glue;
use crate::catalogs::hadoop::Hadoop;
use crate::catalogs::property_table::{self, Scope};
use crate::catalogs::rest::Rest;
use crate::catalogs::{aws, storage};
use crate::io::FileIo;

/// The catalog over the server's warehouse, unless a session defines one of this name.
pub const DEFAULT_CATALOG: &str = "iceberg";

const SESSION_CATALOG: &str = "spark_catalog";
/// The values of `spark.sql.catalog.NAME` for an Iceberg catalog.
pub const CLASSES: [&str; 2] =
    ["org.apache.iceberg.spark.SparkCatalog", "org.apache.iceberg.spark.SparkSessionCatalog"];

/// The values of `type`, each with its class and its name in messages.
const TYPES: [(&str, &str, &str); 7] = [
    ("hadoop", "org.apache.iceberg.hadoop.HadoopCatalog", ""),
    ("rest", "org.apache.iceberg.rest.RESTCatalog", ""),
    ("hive", "org.apache.iceberg.hive.HiveCatalog", "Hive"),
    ("glue", "org.apache.iceberg.aws.glue.GlueCatalog", ""),
    ("jdbc", "org.apache.iceberg.jdbc.JdbcCatalog", "JDBC"),
    ("nessie", "org.apache.iceberg.nessie.NessieCatalog", "Nessie"),
    ("bigquery", "org.apache.iceberg.gcp.bigquery.BigQueryMetastoreCatalog", "BigQuery"),
];

/// The sorted names of the Iceberg catalogs that a session defines. `spark_catalog` is among them if it is a
/// `SparkSessionCatalog`.
pub fn names(conf: &Conf) -> Vec<String> {
    let defined = conf.all().into_iter().filter(|(_, class)| CLASSES.contains(&class.trim()));
    defined
        .filter_map(|(key, _)| key.strip_prefix(CATALOG_PREFIX).filter(|name| !name.contains('.')).map(str::to_owned))
        .collect()
}

/// Whether this is the name of the server's catalog. It must not hide a database of that name.
pub fn is_implicit(conf: &Conf, name: &str) -> bool {
    name == DEFAULT_CATALOG
        && conf.get(&format!("{CATALOG_PREFIX}{name}")).is_none()
        && conf.value(ICEBERG_WAREHOUSE).is_some()
}

/// Whether a catalog is one of Hive that names no server of its own, and that no local one replaces.
pub fn is_embedded_hive(conf: &Conf, name: &str) -> bool {
    let properties = properties_of(conf, name);
    let kind = properties.get("type").or(properties.get("catalog-impl"));
    kind.is_none_or(|kind| kind.to_ascii_lowercase().contains("hive"))
        && !properties.contains_key("uri")
        && local_folder(conf, name).is_none()
}

/// Whether the settings of a catalog name Glue.
pub fn is_in_glue(conf: &Conf, name: &str) -> bool {
    let given = |key: &str| Some((key.to_owned(), conf.get(&format!("{CATALOG_PREFIX}{name}.{key}"))?));
    ["type", "catalog-impl"]
        .into_iter()
        .filter_map(given)
        .any(|property| matches!(kind(name, &[property].into()), Ok("glue")))
}

/// Whether they name Glue, or ask for AWS's signatures.
pub fn is_of_aws(conf: &Conf, name: &str) -> bool {
    is_in_glue(conf, name) || aws::is_sigv4(&properties_of(conf, name))
}

/// A trial whose `--local-catalog` misses the name of its catalog must not reach the real one.
fn check_replaced_names(conf: &Conf, used: &str) -> Result<(), SparkError> {
    for replaced in conf.all().keys().filter_map(|key| key.strip_prefix(LOCAL_CATALOG_PREFIX)) {
        if replaced != SESSION_CATALOG && conf.get(&format!("{CATALOG_PREFIX}{replaced}")).is_none() {
            return Err(SparkError::illegal_argument(format!(
                "`--local-catalog {replaced}` names no catalog of the program, which uses {used}; give `--local-catalog {used}`."
            )));
        }
    }
    Ok(())
}

/// None if the name is not that of an Iceberg catalog, and an error if its kind is not supported. Sends no request.
pub fn named(conf: &Conf, name: &str) -> Result<Option<Arc<dyn Catalog>>, SparkError> {
    let mut properties = properties_of(conf, name);
    match conf.get(&format!("{CATALOG_PREFIX}{name}")) {
        _ if name.contains('.') => return Ok(None),
        Some(class) if CLASSES.contains(&class.trim()) => {}
        Some(_) if name == SESSION_CATALOG => return Ok(None),
        Some(class) => return Err(SparkError::unsupported(format!("the class {class} of the catalog {name}"))),
        // Properties without a class must not leave the tables of a program in another warehouse.
        None if is_implicit(conf, name)
            && ["type", "catalog-impl", "warehouse", "uri"].iter().any(|key| properties.contains_key(*key)) =>
        {
            return Err(SparkError::illegal_argument(format!(
                "The catalog {name} needs `{CATALOG_PREFIX}{name}`={}.",
                CLASSES[0]
            )));
        }
        None if is_implicit(conf, name) => {
            properties.insert("type".to_owned(), "hadoop".to_owned());
            properties.extend(conf.value(ICEBERG_WAREHOUSE).map(|warehouse| ("warehouse".to_owned(), warehouse)));
        }
        None => return Ok(None),
    }

    if let Some(folder) = local_folder(conf, name) {
        let beside_default = || Some(format!("{}-{name}", conf.value(ICEBERG_WAREHOUSE)?));
        let warehouse = Some(folder).filter(|folder| !folder.is_empty()).or_else(beside_default);
        // The others describe the replaced catalog and its store.
        properties.retain(|key, _| key.starts_with("table-default.") || key.starts_with("table-override."));
        properties.insert("type".to_owned(), "hadoop".to_owned());
        properties.extend(warehouse.map(|warehouse| ("warehouse".to_owned(), warehouse)));
    } else if is_of_aws(conf, name) {
        check_replaced_names(conf, name)?;
    }

    // The error for another type comes first, since its keys are not in the table.
    let kind = kind(name, &properties)?;
    check_properties(name, kind, &properties)?;

    // As in Iceberg, a role takes the place of the catalog's keys.
    if aws::role(&properties)?.is_some() {
        properties = storage::without_s3_credentials(properties);
    }

    Ok(Some(match kind {
        "rest" => Arc::new(Rest::new(name, conf, properties)?),
        "glue" => Arc::new(Glue::new(name, conf, properties)?),
        _ => Arc::new(Hadoop::new(name, conf, properties)?),
    }))
}

/// Checks what the user has given. The other scopes are checked when they are used.
fn check_properties(name: &str, kind: &str, properties: &Properties) -> Result<(), SparkError> {
    property_table::check_user_keys(name, properties)?;
    property_table::check(properties, Scope::Catalogs)?;
    if kind == "glue" {
        property_table::check(properties, Scope::GlueCatalogs)?;
    }
    Ok(())
}

/// The checked properties of a Glue catalog, for a client that reaches its tables of other formats.
pub fn glue_properties(conf: &Conf, name: &str) -> Result<Properties, SparkError> {
    let properties = properties_of(conf, name);
    check_properties(name, "glue", &properties)?;
    Ok(properties)
}

/// A catalog with an empty name, and in it the table in a folder or of a `.metadata.json` file.
pub fn at_path(io: FileIo, path: &str) -> (Arc<dyn Catalog>, Identifier) {
    (Arc::new(Hadoop::of_paths(io)), Identifier { namespace: Vec::new(), name: path.to_owned() })
}

/// The settings of a catalog, without their prefix.
fn properties_of(conf: &Conf, name: &str) -> Properties {
    let prefix = format!("{CATALOG_PREFIX}{name}.");
    conf.all().into_iter().filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value))).collect()
}

/// `hadoop`, `glue` or `rest`.
fn kind(name: &str, properties: &Properties) -> Result<&'static str, SparkError> {
    let (given, found) = match (properties.get("type"), properties.get("catalog-impl")) {
        (Some(kind), Some(class)) => {
            return Err(SparkError::illegal_argument(format!(
                "Cannot create catalog {name}, both type and catalog-impl are set: type={kind}, catalog-impl={class}"
            )));
        }
        (None, Some(class)) => (format!("the class {class}"), TYPES.iter().find(|known| known.1 == class.trim())),
        (kind, None) => {
            let kind = kind.map_or("hive", |kind| kind.trim());
            (format!("the type {kind}"), TYPES.iter().find(|known| known.0.eq_ignore_ascii_case(kind)))
        }
    };
    let remedy = format!(
        "set `{CATALOG_PREFIX}{name}.type` to hadoop, glue or rest, or put a local catalog in its place with \
         `andiron run --local-catalog {name}`"
    );
    match found {
        Some((kind, _, "")) => Ok(kind),
        Some((.., product)) => Err(SparkError::unsupported(format!("Iceberg's {product} catalog ({remedy})"))),
        None if given.ends_with(".S3TablesCatalog") => {
            Err(SparkError::unsupported(format!("{given} ({})", aws::FOR_S3_TABLES)))
        }
        None => Err(SparkError::unsupported(format!("{given} of an Iceberg catalog ({remedy})"))),
    }
}
