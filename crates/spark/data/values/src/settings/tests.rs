//! Checks the table against itself and against the constants.

use super::table::{DEFINITIONS, rows};
use super::{CONSTANTS, Definition, REWIND_HOUR_MS, STORED_TEXT, SparkVersion, Support};
use crate::conf::Conf;

const VERSIONS: [SparkVersion; 2] = [SparkVersion::V3_5, SparkVersion { major: 4, minor: 3 }];

#[test]
fn every_row_is_read_and_has_values_of_its_type() {
    assert_eq!(DEFINITIONS.len(), rows().count());
    for definition in DEFINITIONS.iter() {
        assert!(std::ptr::eq(Definition::find_any(definition.key).unwrap(), definition), "{} twice", definition.key);
        let supported = if let Support::Only(values) = definition.support { values } else { "~" };
        let defaults = VERSIONS.into_iter().filter_map(|version| definition.default(version));
        for value in defaults.chain(supported.split('|').filter(|value| *value != "~")) {
            assert_eq!(definition.check_type(definition.key, value), Ok(()));
        }
    }
}

#[test]
fn constants_have_the_types_of_their_rows() {
    for (key, rust_type) in CONSTANTS {
        let definition = Definition::find_any(key).unwrap();
        let inner = rust_type.strip_prefix("Option<").and_then(|rest| rest.strip_suffix('>'));
        assert!(VERSIONS.iter().all(|version| definition.default(*version).is_none() == inner.is_some()), "{key}");

        let is_flag = definition.check_type(key, "true").is_ok() && definition.check_type(key, "x").is_err();
        let is_number = definition.value_type.number("1").is_some();
        let is_fraction = definition.check_type(key, "0.5").is_ok() && definition.check_type(key, "x").is_err();
        let types = [(is_flag, "bool"), (is_number, "i64"), (is_fraction, "f64"), (true, "String")];
        let expected = types.into_iter().find(|(holds, _)| *holds);
        assert_eq!(expected.unwrap().1, inner.unwrap_or(rust_type), "{key}");
    }
}

#[test]
fn a_default_changes_with_the_version() {
    let definition = Definition::find("spark.sql.execution.pandas.convertToArrowArraySafely").unwrap();
    let defaults =
        [(3, 5), (4, 0), (4, 1), (5, 0)].map(|(major, minor)| definition.default(SparkVersion { major, minor }));
    assert_eq!(defaults, ["false", "false", "true", "true"].map(Some));
}

#[test]
fn an_unlisted_setting_is_an_unknown_key_to_clients() {
    let conf = Conf::default();
    assert_eq!(conf.value(REWIND_HOUR_MS), 3_600_000);
    assert_eq!(conf.get_or_default(REWIND_HOUR_MS.key), None);
    assert_eq!(conf.set(REWIND_HOUR_MS.key, "short"), Ok(()));
}

#[test]
fn a_client_cannot_set_an_internal_setting() {
    let conf = Conf::default();
    let error = conf.set(STORED_TEXT.key, "true").unwrap_err();
    assert_eq!(error.class(), Some("CANNOT_MODIFY_CONFIG"));
    assert!(!conf.value(STORED_TEXT));
}

#[test]
fn an_extension_that_would_check_or_change_queries_is_rejected() {
    let conf = Conf::default();
    let delta = "io.delta.sql.DeltaSparkSessionExtension";
    let iceberg = "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions";
    for list in [String::new(), format!("{delta}, {iceberg}")] {
        assert_eq!(conf.set("spark.sql.extensions", &list), Ok(()));
    }
    let error = conf.set("spark.sql.extensions", &format!("{delta},org.example.RowFilters")).unwrap_err();
    assert!(error.message().contains("org.example.RowFilters"), "{error}");
}

#[test]
fn a_restriction_that_is_not_enforced_is_rejected() {
    let conf = Conf::default();
    for (key, unrestricted, restricted) in [
        ("spark.sql.runSQLOnFiles", "true", "false"),
        ("spark.sql.restrictedMode.enabled", "false", "true"),
        ("spark.sql.kafka.disallowedOptions", "", "sasl.jaas.config"),
    ] {
        assert_eq!(conf.set(key, unrestricted), Ok(()));
        assert_eq!(conf.set(key, restricted).unwrap_err().class(), Some("UNSUPPORTED_FEATURE.ANDIRON"));
    }
}
