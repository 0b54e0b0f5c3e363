//! Where the crates of connectors may be named. Other code reaches a connector through the trait `Connector`.

use super::files::Source;

/// `andiron-files` is not among them, because it also has the listing and the Parquet files of all tables.
pub const CONNECTORS: [&str; 5] =
    ["andiron-delta", "andiron-kafka-connector", "andiron-jdbc", "andiron-nosql", "andiron-iceberg"];

/// The beginnings of the paths that name none, although their crates depend on them.
const CHECKED: [&str; 2] = ["crates/spark/service/engine/src/", "crates/jobs/runner/src/rewind"];

const LIST: &str = "crates/spark/service/engine/src/connectors.rs";

/// Returns a message for each connector that a checked file names.
pub fn check(sources: &[Source]) -> Vec<String> {
    let mut refusals = Vec::new();
    for Source { path, text } in sources {
        if path == LIST || !CHECKED.iter().any(|checked| path.starts_with(checked)) {
            continue;
        }
        for name in CONNECTORS.iter().filter(|name| text.contains(&name.replace('-', "_"))) {
            refusals.push(format!("{path} names {name}; add a method or a capability to the trait Connector"));
        }
    }
    refusals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_names_connectors_only_in_their_list() {
        let refusals = |path: &str| check(&[Source { path: path.into(), text: "use andiron_delta::Delta;".into() }]);
        assert!(refusals("crates/spark/service/engine/src/query/driver.rs")[0].contains("names andiron-delta"));
        assert_eq!(refusals("crates/jobs/runner/src/rewind/tables.rs").len(), 1);
        assert!(refusals(LIST).is_empty());
        assert!(refusals("crates/spark/service/engine/tests/it/delta.rs").is_empty());
    }
}
