//! GENERATE: lists of the data files for engines that do not read the log, one for each partition.

use std::collections::BTreeMap;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_connector_api::folders::{NULL_PARTITION, escaped};
use andiron_store::{Listing, Store, catalog};
use andiron_values::{Exception, SparkError};

use crate::{dml, mapping};

const MODE: &str = "symlink_format_manifest";

pub(super) async fn generate(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    mode: &str,
) -> Result<(), SparkError> {
    if !mode.eq_ignore_ascii_case(MODE) {
        let message = format!("Specified mode '{mode}' is not supported. Supported modes are: {MODE}");
        return Err(SparkError::new(Exception::IllegalArgument, "DELTA_MODE_NOT_SUPPORTED", "0AKDC", message));
    }
    let (table, plan) = dml::open(session, target).await?;
    let (root, files) = (table.log.root(), table.files()?);
    if mapping::is_mapped(&plan.after.configuration())? || files.iter().any(|file| file.deletion_vector.is_some()) {
        return Err(SparkError::unsupported("GENERATE for a table with column mapping or deletion vectors"));
    }

    let mut manifests =
        BTreeMap::from_iter(plan.partition_by.is_empty().then(|| ("manifest".to_owned(), String::new())));
    for file in files {
        let (path, values) = (file.unescaped_path(), &file.partition_values);
        let folder = |name: &String| {
            format!(
                "{}={}/",
                escaped(name),
                escaped(values.get(name).and_then(Option::as_deref).unwrap_or(NULL_PARTITION))
            )
        };
        let key = plan.partition_by.iter().map(folder).collect::<String>() + "manifest";
        let path = if path.contains(":/") { path } else { root.join(path).to_string() };
        *manifests.entry(key).or_default() += &format!("{path}\n");
    }

    let store = Store::new(root.join(format!("_{MODE}")));
    for (key, content) in &manifests {
        catalog::replace(&store.root().join(key), content.clone().into_bytes()).await?;
    }
    if !plan.partition_by.is_empty() && store.try_exists("").await? {
        let keys = store.files(Listing::ALL).await?.into_iter().map(|file| file.key);
        store.delete(keys.filter(|key| !manifests.contains_key(key)).map(Into::into).collect()).await?;
    }
    Ok(())
}
