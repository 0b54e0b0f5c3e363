//! Each rule refuses what it is there for, and lets the rest pass.

use super::cycles;
use super::dependencies::{self, Member};
use super::files::{self, Source};
use super::licences::{self, Package};

const WORKSPACE: &str = "wire/protocol kafka/storage replicated/replication kafka/coordinator kafka/client kafka/broker server \
    spark/data/plan spark/execution/planner spark/connectors/connector-api spark/connectors/delta \
    spark/sql/analyzer spark/service/engine";

/// The refusals if one crate has these dependencies.
fn uses(name: &str, used: &[&str]) -> Vec<String> {
    let member = |path: &str| Member {
        name: format!("andiron-{}", path.rsplit('/').next().unwrap()),
        folder: format!("crates/{path}"),
        uses: Vec::new(),
    };
    let mut members = Vec::from_iter(WORKSPACE.split(' ').map(member));
    if members.iter().all(|member| member.name != name) {
        members.push(Member { name: name.into(), folder: "other".into(), uses: Vec::new() });
    }
    let user = members.iter_mut().find(|member| member.name == name).unwrap();
    user.uses = used.iter().map(|name| (*name).to_owned()).collect();
    dependencies::check(&members)
}

#[test]
fn a_dependency_on_a_higher_layer_is_refused() {
    assert_eq!(
        uses("andiron-storage", &["andiron-broker"]),
        ["storage uses broker, which the table of dependencies does not allow"]
    );
    assert_eq!(uses("andiron-engine", &["andiron-broker"]).len(), 1);
    assert_eq!(uses("andiron-simulator", &["andiron-engine"]).len(), 1);
}

#[test]
fn no_top_level_folder_uses_one_above_it() {
    assert_eq!(
        uses("andiron-replication", &["andiron-storage"]),
        ["replication in replicated uses storage in the higher folder kafka"]
    );
    let stray = Member { name: "andiron-backoff".into(), folder: "crates/utils/backoff".into(), uses: Vec::new() };
    assert!(dependencies::check(&[stray])[0].contains("no known top-level folder"));
}

#[test]
fn the_folders_of_the_spark_half_are_its_layers() {
    assert_eq!(
        uses("andiron-connector-api", &["andiron-analyzer"]),
        ["connector-api in connectors uses analyzer in the higher layer sql"]
    );
    assert!(uses("andiron-delta", &["andiron-connector-api", "andiron-planner", "andiron-client"]).is_empty());
    assert!(uses("andiron-server", &["andiron-engine", "andiron-plan"]).is_empty());
}

#[test]
fn the_analyzer_may_not_use_a_connector() {
    assert!(uses("andiron-analyzer", &["andiron-delta"])[0].contains("through the trait Connector"));
    assert!(uses("andiron-engine", &["andiron-delta"]).is_empty());
    assert_eq!(uses("andiron-server", &["andiron-iceberg", "andiron-iceberg-metadata"]).len(), 1);
}

#[test]
fn allowed_dependencies_are_transitive() {
    let none: Vec<String> = Vec::new();
    assert_eq!(uses("andiron", &["andiron-protocol", "andiron-client", "andiron-server"]), none);
    assert_eq!(uses("andiron-coordinator", &["andiron-protocol", "andiron-replication"]), none);
}

#[test]
fn a_crate_missing_from_the_table_is_refused() {
    assert!(uses("andiron-utils", &[])[0].contains("not in the table"));
}

#[test]
fn a_runtime_in_a_pure_crate_is_refused() {
    assert!(uses("andiron-broker", &["tokio"])[0].contains("broker depends on tokio"));
    assert!(uses("andiron-plan", &["tonic-prost"])[0].contains("plan depends on tonic-prost"));
    assert!(uses("andiron-client", &["tokio"]).is_empty());
}

#[test]
fn datafusion_outside_the_engine_is_refused() {
    assert!(uses("andiron-server", &["datafusion"])[0].contains("known to the engine's layers only"));
    assert!(uses("andiron", &["arrow-json"])[0].contains("known to the engine's layers only"));
    assert!(uses("andiron-engine", &["datafusion-spark", "arrow", "buoyant_kernel"]).is_empty());
}

#[test]
fn a_file_over_the_limit_is_refused() {
    let file = |lines: usize| {
        files::check(&[Source {
            path: "crates/x/src/long.rs".into(),
            text: format!("//! Why.\n{}", "//\n".repeat(lines - 1)),
        }])
    };
    assert!(file(files::LINES_MAX).is_empty());
    assert_eq!(
        file(files::LINES_MAX + 1),
        ["crates/x/src/long.rs has 1001 lines; 1000 is the limit, split it by what its parts do"]
    );
}

#[test]
fn a_file_that_does_not_say_why_it_exists_is_refused() {
    assert_eq!(files::check(&[Source { path: "a.rs".into(), text: "fn main() {}".into() }]).len(), 1);
    assert!(files::check(&[Source { path: "a.py".into(), text: "x = 1".into() }]).is_empty());
}

#[test]
fn a_licence_that_is_not_permissive_is_refused() {
    let licence =
        |text: Option<&str>| licences::check(&[Package { name: "x 1.0".into(), licence: text.map(Into::into) }]);
    assert_eq!(
        licence(Some("GPL-3.0-only")),
        ["dependency x 1.0: its licence \"GPL-3.0-only\" is not a permissive one"]
    );
    assert_eq!(licence(Some("MIT AND LGPL-2.1-only")).len(), 1);
    assert_eq!(licence(None).len(), 1);
    for fine in [
        "MIT",
        "MIT/Apache-2.0",
        "Apache-2.0 WITH LLVM-exception",
        "GPL-2.0-only OR MIT",
        "(MIT OR Apache-2.0) AND Unicode-3.0",
    ] {
        assert!(licence(Some(fine)).is_empty(), "{fine}");
    }
}

fn in_crate(files: &[(&str, &str)]) -> Vec<String> {
    let source = |(file, text): &(&str, &str)| Source { path: format!("crates/spark/x/{file}"), text: (*text).into() };
    cycles::check(&files.iter().map(source).collect::<Vec<_>>())
}

/// Checks a crate in which `a` imports `b`, `b` imports `c`, and `file` has this text.
fn below_two_modules(file: &str, text: &str) -> Vec<String> {
    let root = "pub use a::{A, B as Renamed};";
    in_crate(&[("src/lib.rs", root), ("src/a.rs", "use crate::b;"), ("src/b/mod.rs", "use super::c::C;"), (file, text)])
}

#[test]
fn a_cycle_between_top_level_modules_is_refused() {
    for (file, text) in [
        ("src/c.rs", "use crate::a::A;"),
        ("src/c.rs", "use crate::{\n    c::{self, C},\n    a::*,\n};"),
        ("src/c.rs", "use crate::A;"),
        ("src/c.rs", "use crate::{Renamed as Other};"),
        ("src/c.rs", r#"fn f<'a>(x: &'a str) { g('"', '\'', "\\", "//", 'ä'); crate::a::f() }"#),
        ("src/c/inner.rs", "use super::super::a::A;"),
    ] {
        assert_eq!(
            below_two_modules(file, text),
            ["crate x has a cycle between its modules: a -> b -> c -> a"],
            "{text}"
        );
    }
}

#[test]
fn tests_comments_and_literals_make_no_cycle() {
    for (file, text) in [
        ("src/c.rs", "/// See [`crate::a`].\n/* crate::a */"),
        ("src/c.rs", r##"const X: [&str; 2] = ["\" crate::a", r#"" crate::a"#];"##),
        ("src/c.rs", "#[cfg(test)]\nmod tests {\n    use crate::a;\n}"),
        ("src/c/tests.rs", "use crate::a;"),
        ("src/c/inner.rs", "use super::a;"),
    ] {
        assert!(below_two_modules(file, text).is_empty(), "{text}");
    }
}
