//! A rewind has the settings of its job, but not those of the job's script. With another endpoint, the same URL is another table.

use andiron_connector_api::connector::rewind::obstacle;
use andiron_store::{Location, VARIABLE_PREFIXES, is_endpoint_setting, replace_settings};
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
use andiron_values::settings::CATALOG_PREFIX;

/// The beginnings of the variables that can lead to an endpoint.
const VARIABLES: [&str; 5] =
    ["AWS_ENDPOINT", "AWS_PROFILE", "AWS_CONFIG_FILE", "AZURE_STORAGE_ENDPOINT", "STORAGE_EMULATOR_HOST"];

fn is_endpoint_variable(name: &str) -> bool {
    VARIABLES.iter().any(|beginning| name.starts_with(beginning))
}

/// No store takes a URL with a password or a token.
fn may_have_secret(value: &str) -> bool {
    value.contains(['@', '?'])
}

fn is_endpoint(key: &str) -> bool {
    if let Some(name) = VARIABLE_PREFIXES.iter().find_map(|prefix| key.strip_prefix(prefix)) {
        return is_endpoint_variable(name);
    }
    let is_of_store = key.trim_start_matches("spark.hadoop.").starts_with("fs.") || key.starts_with(CATALOG_PREFIX);
    is_of_store && is_endpoint_setting(key)
}

/// The settings and variables of a session that say where object stores are.
pub(super) fn endpoint_settings(conf: &Conf) -> Settings {
    let mut settings = conf.all();
    settings.retain(|key, value| is_endpoint(key) && !may_have_secret(value));
    settings
}

/// The variables of this node that say where object stores are.
pub(super) fn node_variables() -> Settings {
    let texts = std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    texts.filter(|(name, value)| is_endpoint_variable(name) && !may_have_secret(value)).collect()
}

/// Adds to the `recorded` settings of a query those that give it the `earlier` variables of its node again.
pub(super) fn with_earlier_variables(recorded: &Settings, earlier: &Settings, present: &Settings) -> Settings {
    let [.., weakest_prefix] = VARIABLE_PREFIXES;
    let mut settings = recorded.clone();
    for name in earlier.keys().chain(present.keys()).filter(|name| earlier.get(*name) != present.get(*name)) {
        // An empty value removes a variable of the node.
        let value = earlier.get(name).cloned().unwrap_or_default();
        settings.entry(format!("{weakest_prefix}{name}")).or_insert(value);
    }
    settings
}

/// Fails if a table would be in another store with the [`endpoint_settings`] that its query has had. `table` is a location, or
/// the full name in a catalog.
pub(super) fn check(conf: &Conf, recorded: &Settings, table: &str) -> Result<(), SparkError> {
    let present = endpoint_settings(conf);
    let refused = |what: String| {
        obstacle(format!("the job's last run had {what}; submit it with the settings of that store in --conf"))
    };

    let of_catalog = format!("{CATALOG_PREFIX}{}.", table.split('.').next().unwrap_or_default());
    let mut keys = recorded.keys().chain(present.keys()).filter(|key| key.starts_with(&of_catalog));
    if let Some(key) = keys.find(|key| recorded.get(*key) != present.get(*key)) {
        return Err(refused(format!("another {key}")));
    }

    let of_query = conf.clone();
    replace_settings(&of_query, &present, recorded);
    let endpoint = |conf: &Conf| Location::parse(table, conf).ok()?.remote()?.endpoint();
    match endpoint(&of_query) {
        Some(used) if endpoint(conf).as_ref() != Some(&used) => Err(refused(format!("{table} at {used}"))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_that_only_one_side_has_is_noticed() {
        for (key, table) in
            [("fs.s3a.bucket.b.endpoint", "s3a://b/t"), ("spark.sql.catalog.lake.s3.endpoint", "lake.db.t")]
        {
            let plain = Conf::default();
            for (name, value) in [("access.key", "id"), ("secret.key", "key"), ("endpoint", "http://127.0.0.1:1")] {
                plain.insert(format!("fs.s3a.{name}"), value);
            }
            let moved = plain.clone();
            moved.insert(key, "http://127.0.0.1:2");
            assert!(check(&plain, &endpoint_settings(&moved), table).is_err());
            assert!(check(&moved, &endpoint_settings(&plain), table).is_err());
            check(&moved, &endpoint_settings(&moved), table).unwrap();
            check(&plain, &endpoint_settings(&moved), "s3a://other/t").unwrap();
        }
    }

    #[test]
    fn an_endpoint_that_the_node_no_longer_has_is_noticed() {
        let conf = Conf::default();
        conf.insert("fs.s3a.access.key", "id");
        conf.insert("fs.s3a.secret.key", "key");
        let earlier = Settings::from([("AWS_ENDPOINT_URL_S3".to_owned(), "http://127.0.0.1:2".to_owned())]);
        let recorded = |present| with_earlier_variables(&Settings::new(), &earlier, present);

        let none = Settings::new();
        let error = check(&conf, &recorded(&none), "s3a://b/t").unwrap_err();
        assert!(error.message().contains("s3a://b/t at http://127.0.0.1:2"), "{error}");
        assert_eq!(recorded(&earlier), none);

        // The job's own settings can name the earlier store.
        conf.insert("spark.executorEnv.AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2");
        check(&conf, &recorded(&none), "s3a://b/t").unwrap();
    }
}
