//! Glue as the session's metastore, through the client of the Iceberg catalog and with the settings of AWS's client for Hive.

use andiron_connector_api::connector::Pending;
use andiron_connector_api::connector::catalog_plugin::SESSION_CATALOG;
use andiron_connector_api::connector::metastore::{DatabaseProperties, Metastore, StoredTable, hive_setting, is_glue};
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalogs::glue::{Client, Entry};
use andiron_iceberg_metadata::catalogs::{glue_properties, is_in_glue};
use andiron_values::SparkError;
use andiron_values::conf::Conf;

/// Settings, with the properties of an Iceberg catalog that mean the same.
const SETTINGS: [(&str, &str); 4] = [
    ("aws.glue.region", "glue.region"),
    ("hive.metastore.glue.catalogid", "glue.id"),
    ("aws.region", "client.region"),
    ("aws.glue.endpoint", "glue.endpoint"),
];
/// Settings that choose another identity or account.
const REFUSED: [&str; 3] =
    ["aws.catalog.credentials.provider.factory.class", "aws.glue.catalog.separator", "hive.metastore.glue.role.arn"];

pub(crate) struct SessionGlue;

fn client(conf: &Conf) -> Result<Client, SparkError> {
    if let Some(key) = REFUSED.iter().find(|key| hive_setting(conf, key).is_some()) {
        return Err(SparkError::unsupported(format!("the setting `{key}` of Glue")));
    }
    if !is_glue(conf) {
        return Client::new(conf, &glue_properties(conf, SESSION_CATALOG)?);
    }
    let given = SETTINGS.iter().filter_map(|(key, property)| Some(((*property).to_owned(), hive_setting(conf, key)?)));
    let mut properties = Properties::from_iter(given);
    if let Some(host) = properties.get_mut("glue.endpoint").filter(|endpoint| !endpoint.contains("://")) {
        host.insert_str(0, "https://");
    }
    Client::new(conf, &properties)
}

impl Metastore for SessionGlue {
    fn is_of_plugin(&self, conf: &Conf) -> bool {
        is_in_glue(conf, SESSION_CATALOG)
    }

    fn databases<'a>(&'a self, conf: &'a Conf) -> Pending<'a, Vec<String>> {
        Box::pin(async move { client(conf)?.databases().await })
    }

    fn database<'a>(&'a self, conf: &'a Conf, name: &'a str) -> Pending<'a, Option<DatabaseProperties>> {
        Box::pin(async move { client(conf)?.database(name).await })
    }

    fn create_database<'a>(&'a self, conf: &'a Conf, name: &'a str, new: DatabaseProperties) -> Pending<'a, bool> {
        Box::pin(async move { client(conf)?.create_database(name, &new).await })
    }

    fn update_database<'a>(&'a self, conf: &'a Conf, name: &'a str, new: DatabaseProperties) -> Pending<'a, ()> {
        Box::pin(async move { client(conf)?.update_database(name, &new).await })
    }

    fn drop_database<'a>(&'a self, conf: &'a Conf, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { client(conf)?.delete_database(name).await })
    }

    fn tables<'a>(&'a self, conf: &'a Conf, database: &'a str) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let entries = client(conf)?.tables(database).await?.unwrap_or_default();
            Ok(entries.iter().map(|entry| entry.name().to_owned()).collect())
        })
    }

    fn table<'a>(&'a self, conf: &'a Conf, database: &'a str, name: &'a str) -> Pending<'a, Option<StoredTable>> {
        Box::pin(async move {
            Ok(client(conf)?.table(database, name).await?.map(|entry| StoredTable {
                provider: entry.format(),
                location: entry.folder().map(str::to_owned),
                is_external: entry.is_external(),
            }))
        })
    }

    fn add_delta_table<'a>(
        &'a self,
        conf: &'a Conf,
        database: &'a str,
        name: &'a str,
        location: &'a str,
        is_external: bool,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let client = client(conf)?;
            let new = Entry::of_delta(name, location, is_external, None);
            // An overwrite needs no right to create tables.
            if client.table(database, name).await?.is_some_and(|old| old.has_files_of(&new)) {
                return Ok(());
            }
            client.add_table(database, &new).await
        })
    }

    fn move_delta_table<'a>(
        &'a self,
        conf: &'a Conf,
        database: &'a str,
        name: &'a str,
        location: &'a str,
        is_external: bool,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let client = client(conf)?;
            let old = client.table(database, name).await?.filter(|old| old.format() == "delta");
            let old = old.ok_or_else(|| SparkError::table_not_found(&format!("{database}.{name}")))?;
            let new = Entry::of_delta(name, location, is_external, Some(&old));
            Ok(client.put_table(database, new, Some(&old)).await?)
        })
    }

    fn drop_table<'a>(&'a self, conf: &'a Conf, database: &'a str, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move { client(conf)?.delete_table(database, name).await.map(drop) })
    }
}
