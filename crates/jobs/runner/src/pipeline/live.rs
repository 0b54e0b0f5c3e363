//! Databricks' `LIVE.` before the name of a dataset. Queries keep it, and the session's catalog tells the analyzer its meaning.

use std::collections::BTreeSet;

use andiron_catalog::Catalog;
use andiron_values::SparkError;

use super::definitions::{Dataset, Flow, Kind, Name};

/// Removes it from the names, targets and inputs of the flows. Returns the names before which it may stand.
pub(super) fn resolve(datasets: &[Dataset], flows: &mut [Flow]) -> Result<BTreeSet<String>, SparkError> {
    if is_real_database(datasets, flows) {
        return Ok(BTreeSet::new());
    }
    let readable = datasets.iter().filter(|dataset| matches!(dataset.kind, Kind::Table { .. } | Kind::View(_)));
    let names = BTreeSet::from_iter(readable.map(|dataset| dataset.name.table.clone()));
    for flow in flows {
        for name in [&mut flow.name, &mut flow.target] {
            if Catalog::is_live(&names, &name.parts()) {
                name.database = Some(flow.context.database.clone());
            }
        }
        let is_view = datasets.iter().any(|it| it.name == flow.target && matches!(it.kind, Kind::View(_)));
        for read in flow.reads.tables.iter_mut().filter(|read| Catalog::is_live(&names, &read.name)) {
            if is_view && flow.target.database.is_some() {
                let what = "`LIVE.` in a permanent view, which is also read outside its pipeline";
                return Err(flow.context.locate(SparkError::unsupported(what)));
            }
            read.name.remove(0);
            let meanings = [Name::temporary(&read.name.concat()), flow.context.qualify(&read.name)?];
            if datasets.iter().all(|dataset| !meanings.contains(&dataset.name)) {
                let what = format!("`LIVE.` before {}, which is in another database", read.name.concat());
                return Err(flow.context.locate(SparkError::unsupported(what)));
            }
        }
    }
    Ok(names)
}

/// It is one if a dataset is in it, or if the flow into a table reads the table of the same name from it.
fn is_real_database(datasets: &[Dataset], flows: &[Flow]) -> bool {
    let is_live = |name: &Name| name.database.as_deref() == Some(Catalog::LIVE);
    let reads_own_name = |flow: &Flow| {
        let mut names = flow.reads.tables.iter().filter_map(|read| flow.context.qualify(&read.name).ok());
        names.any(|name| is_live(&name) && name.table == flow.target.table)
    };
    datasets.iter().any(|dataset| is_live(&dataset.name)) || flows.iter().any(reads_own_name)
}
