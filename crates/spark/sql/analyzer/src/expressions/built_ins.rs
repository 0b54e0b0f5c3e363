//! Finds the properties of a built-in function, in whichever table its row is. All names are in lower case.

use std::collections::HashMap;
use std::sync::LazyLock;

use andiron_functions::aggregates::summarized;
use andiron_functions::scalar::kernels;
use andiron_functions::scalar::properties::Properties;

use super::{aggregates, calls, windows};

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) properties: &'static Properties,
}

/// A function that has a definition and also a rule keeps its properties in the definition, so those come first.
static ROWS: LazyLock<HashMap<&str, Row>> = LazyLock::new(|| {
    let mut rows = Vec::new();
    rows.extend(kernels::definitions().map(|row| Row { name: row.name, properties: &row.properties }));
    rows.extend(summarized::definitions().map(|row| Row { name: row.name, properties: &row.properties }));
    rows.extend(calls::rows());
    rows.extend(aggregates::rows());
    rows.extend(windows::rows());

    let mut by_name = HashMap::new();
    for row in rows {
        by_name.entry(row.name).or_insert(row);
        for alias in row.properties.aliases {
            by_name.insert(*alias, row);
        }
    }
    by_name
});

/// Maps an alias to the function's own name. Any other name stays.
pub fn canonical(name: &str) -> &str {
    ROWS.get(name).map_or(name, |row| row.name)
}

/// Returns the properties of the function with this name or alias. A name without a row has none.
pub(super) fn properties(name: &str) -> &'static Properties {
    ROWS.get(name).map_or(&Properties::NONE, |row| row.properties)
}
