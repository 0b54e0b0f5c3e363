//! A metastore in the place of the warehouse, and the settings of Hive that name one.

use std::collections::BTreeMap;

use andiron_values::conf::Conf;

use super::Pending;

const GLUE_FACTORY: &str = "com.amazonaws.glue.catalog.metastore.AWSGlueDataCatalogHiveClientFactory";

/// The properties of a database, with its `comment` and `location`.
pub type DatabaseProperties = BTreeMap<String, String>;

pub struct StoredTable {
    /// In lower case. A view has `view`, and a table with only a SerDe has `hive`.
    pub provider: String,
    pub location: Option<String>,
    pub is_external: bool,
}

/// All names are in lower case. No operation touches the files of a table.
pub trait Metastore: Send + Sync {
    /// Whether the plug-in of `spark_catalog` has its tables in this metastore.
    fn is_of_plugin(&self, conf: &Conf) -> bool;

    fn databases<'a>(&'a self, conf: &'a Conf) -> Pending<'a, Vec<String>>;

    fn database<'a>(&'a self, conf: &'a Conf, name: &'a str) -> Pending<'a, Option<DatabaseProperties>>;

    /// False if it exists.
    fn create_database<'a>(&'a self, conf: &'a Conf, name: &'a str, new: DatabaseProperties) -> Pending<'a, bool>;

    fn update_database<'a>(&'a self, conf: &'a Conf, name: &'a str, new: DatabaseProperties) -> Pending<'a, ()>;

    /// Does not check that the database is empty.
    fn drop_database<'a>(&'a self, conf: &'a Conf, name: &'a str) -> Pending<'a, ()>;

    /// Those of all formats, and the views.
    fn tables<'a>(&'a self, conf: &'a Conf, database: &'a str) -> Pending<'a, Vec<String>>;

    fn table<'a>(&'a self, conf: &'a Conf, database: &'a str, name: &'a str) -> Pending<'a, Option<StoredTable>>;

    /// Fails if the name stands for other files.
    fn add_delta_table<'a>(
        &'a self,
        conf: &'a Conf,
        database: &'a str,
        name: &'a str,
        location: &'a str,
        is_external: bool,
    ) -> Pending<'a, ()>;

    fn move_delta_table<'a>(
        &'a self,
        conf: &'a Conf,
        database: &'a str,
        name: &'a str,
        location: &'a str,
        is_external: bool,
    ) -> Pending<'a, ()>;

    fn drop_table<'a>(&'a self, conf: &'a Conf, database: &'a str, name: &'a str) -> Pending<'a, ()>;
}

/// A setting of Hive's client, under any of the keys from which Spark passes it on. None if it is empty, or if the session has
/// turned Hive off.
pub fn hive_setting(conf: &Conf, key: &str) -> Option<String> {
    let of_spark = || conf.get(&format!("spark.{key}")).filter(|_| key.starts_with("hive."));
    let value = conf.get(key).or_else(of_spark).or_else(|| conf.get(&format!("spark.hadoop.{key}")))?;
    let is_off = conf.get("spark.sql.catalogImplementation").is_some_and(|kind| kind.trim() == "in-memory");
    Some(value.trim().to_owned()).filter(|value| !value.is_empty() && !is_off)
}

/// The key and the class of the factory of Hive's clients, unless that is the default.
pub fn client_factory(conf: &Conf) -> Option<(&'static str, String)> {
    let keys = ["hive.metastore.client.factory.class", "hive.imetastoreclient.factory.class"];
    let found = keys.into_iter().find_map(|key| Some((key, hive_setting(conf, key)?)));
    found.filter(|(_, class)| !class.ends_with(".SessionHiveMetaStoreClientFactory"))
}

/// Whether Hive's settings name Glue as the metastore.
pub fn is_glue(conf: &Conf) -> bool {
    client_factory(conf).is_some_and(|(_, class)| class == GLUE_FACTORY)
}
