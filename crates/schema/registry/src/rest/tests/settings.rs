//! Compatibility levels, modes, contexts and aliases.

use super::{A, Server, record, request};

#[test]
fn compatibility_levels_are_set_globally_and_per_subject() {
    let mut server = Server::new();
    assert_eq!(server.get("/config"), r#"{"compatibilityLevel":"BACKWARD"}"#);
    let (code, message) = server.error("GET", "/config/a", "");
    assert_eq!((code, message.as_str()), (40408, "Subject 'a' does not have subject-level compatibility configured"));
    assert_eq!(server.get("/config/a?defaultToGlobal=true"), r#"{"compatibilityLevel":"BACKWARD"}"#);
    assert_eq!(
        server.call("PUT", "/config/a", r#"{"compatibility":"full"}"#),
        (200, r#"{"compatibility":"FULL"}"#.to_owned())
    );
    assert_eq!(server.get("/config/a"), r#"{"compatibilityLevel":"FULL"}"#);

    let (code, message) = server.error("PUT", "/config/a", r#"{"compatibility":"SIDEWAYS"}"#);
    assert!(code == 42203 && message.starts_with("Invalid compatibility level."), "{message}");
    assert_eq!(server.error("PUT", "/config/a", r#"{"compatibilityPolicy":"LOGICAL"}"#).0, 42203);
    assert_eq!(server.call("DELETE", "/config/a", ""), (200, r#"{"compatibilityLevel":"FULL"}"#.to_owned()));
    assert_eq!(server.error("DELETE", "/config/a", "").0, 40401);

    server.call("PUT", "/config", r#"{"compatibility":"NONE","normalize":true}"#);
    assert_eq!(server.get("/config"), r#"{"normalize":true,"compatibilityLevel":"NONE"}"#);
    assert_eq!(
        server.call("DELETE", "/config", ""),
        (200, r#"{"normalize":true,"compatibilityLevel":"NONE"}"#.to_owned())
    );
    assert_eq!(server.get("/config"), r#"{"compatibilityLevel":"BACKWARD"}"#);
}

#[test]
fn each_level_checks_its_direction() {
    let with_default = record(r#"{"name":"a","type":"int","default":1}"#);
    let (plain, required) = (record(""), record(A));
    // The changes: add an optional field, add a required field, remove a required field.
    for (level, expected) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [true, false, true]),
        ("FORWARD", [true, true, false]),
        ("FULL", [true, false, false]),
    ] {
        for level in [level.to_owned(), format!("{level}_TRANSITIVE")] {
            let changes = [(&plain, &with_default), (&plain, &required), (&required, &plain)];
            for ((old, new), is_allowed) in changes.into_iter().zip(expected) {
                let mut server = Server::new();
                let (status, _) = server.call("PUT", "/config", &format!(r#"{{"compatibility":"{level}"}}"#));
                assert_eq!(status, if level == "NONE_TRANSITIVE" { 422 } else { 200 });
                if status == 200 {
                    server.register("a", old);
                    let (status, _) = server.call("POST", "/subjects/a/versions", &request(new, ""));
                    assert_eq!(status == 200, is_allowed, "{level}: {old} -> {new}");
                }
            }
        }
    }
}

#[test]
fn transitive_levels_check_every_version() {
    for (level, status) in [("BACKWARD", 200), ("BACKWARD_TRANSITIVE", 409)] {
        let mut server = Server::new();
        server.call("PUT", "/config/a", &format!(r#"{{"compatibility":"{level}"}}"#));
        server.register("a", &record(""));
        server.register("a", &record(r#"{"name":"a","type":"int","default":0}"#));
        assert_eq!(server.call("POST", "/subjects/a/versions", &request(&record(A), "")).0, status, "{level}");
    }
}

#[test]
fn modes_restrict_writes() {
    let mut server = Server::new();
    assert_eq!(server.get("/mode"), r#"{"mode":"READWRITE"}"#);
    assert_eq!(server.error("GET", "/mode/a", "").0, 40409);
    assert_eq!(server.call("PUT", "/mode/a", r#"{"mode":"readonly"}"#), (200, r#"{"mode":"READONLY"}"#.to_owned()));
    let (code, message) = server.error("POST", "/subjects/a/versions", &request("\"int\"", ""));
    assert_eq!((code, message.as_str()), (42205, "Subject a in context  is in read-only mode"));
    assert_eq!(server.error("PUT", "/mode/a", r#"{"mode":"SOMETIMES"}"#).0, 42204);
    assert_eq!(server.error("PUT", "/mode", r#"{"mode":"FORWARD"}"#).1, "Forward mode only supported on global level");
    assert_eq!(server.call("DELETE", "/mode/a", ""), (200, r#"{"mode":"READONLY"}"#.to_owned()));
    server.register("a", "\"int\"");
    let with_id = request("\"int\"", r#","id":7"#);
    assert_eq!(server.error("POST", "/subjects/b/versions", &with_id).1, "Subject b in context  is not in import mode");
}

#[test]
fn schemas_are_imported_with_their_ids_and_versions() {
    let mut server = Server::new();
    server.register("a", "\"int\"");
    assert_eq!(server.error("PUT", "/mode", r#"{"mode":"IMPORT"}"#).1, "Cannot import since found existing subjects");
    assert_eq!(server.call("PUT", "/mode/b", r#"{"mode":"IMPORT"}"#).0, 200);
    let import = |schema: &str, id: i32, version: i32| request(schema, &format!(r#","id":{id},"version":{version}"#));
    assert_eq!(server.call("POST", "/subjects/b/versions", &import("\"long\"", 70, 3)).0, 200);
    assert_eq!(server.get("/subjects/b/versions"), "[3]");
    assert!(server.get("/schemas/ids/70").contains("long"));
    let (code, message) = server.error("POST", "/subjects/b/versions", &import("\"string\"", 70, 4));
    assert_eq!((code, message.as_str()), (42205, "Overwrite new schema with id 70 in context  is not permitted."));
    assert_eq!(
        server.error("POST", "/subjects/b/versions", &request("\"string\"", "")).1,
        "Subject b in context  is not in read-write mode"
    );
    assert_eq!(server.register("a", "\"float\""), 71, "ids go on behind the imported ones");
}

#[test]
fn contexts_have_separate_id_spaces() {
    let mut server = Server::new();
    server.register("a", "\"int\"");
    assert_eq!(server.register(":.lab:a", "\"long\""), 1);
    assert_eq!(server.get("/contexts"), r#"[".",".lab"]"#);
    assert_eq!(server.get("/subjects"), r#"[":.lab:a","a"]"#);
    assert_eq!(server.get("/subjects?subjectPrefix=:.lab:"), r#"[":.lab:a"]"#);
    assert_eq!(server.get("/contexts/.lab/subjects"), r#"[":.lab:a"]"#);
    assert_eq!(server.get("/contexts/.lab/subjects/a/versions/1/schema"), "\"long\"");
    assert_eq!(server.get("/contexts/.lab/schemas/ids/1/schema"), "\"long\"");
    assert_eq!(server.get("/schemas/ids/1/schema?subject=:.lab:"), "\"long\"");
    assert_eq!(server.get("/schemas/ids/1/schema"), "\"int\"");
    assert_eq!(server.get("/schemas/ids/1/schema?subject=other"), "\"int\"");

    server.call("PUT", "/config/:.lab:", r#"{"compatibility":"NONE"}"#);
    assert_eq!(server.get("/config/:.lab:a?defaultToGlobal=true"), r#"{"compatibilityLevel":"NONE"}"#);

    assert_eq!(server.error("DELETE", "/contexts/.lab", "").0, 42211);
    server.call("DELETE", "/subjects/:.lab:a", "");
    server.call("DELETE", "/subjects/:.lab:a?permanent=true", "");
    assert_eq!(server.call("DELETE", "/contexts/.lab", ""), (204, String::new()));
    assert_eq!(server.get("/contexts"), r#"["."]"#);
}

#[test]
fn an_alias_resolves_to_its_subject() {
    let mut server = Server::new();
    server.register("orders", "\"int\"");
    assert_eq!(server.call("PUT", "/config/old", r#"{"alias":"orders"}"#).0, 200);
    assert_eq!(server.get("/subjects/old/versions"), "[1]");
    assert!(server.get("/schemas?aliases=true&subjectPrefix=old").contains(r#""subject":"orders""#));
}

#[test]
fn lists_are_paginated() {
    let mut server = Server::new();
    for subject in ["a", "b", "c"] {
        server.register(subject, "\"int\"");
        server.register(subject, "\"long\"");
    }
    assert_eq!(server.get("/subjects?offset=1&limit=1"), r#"["b"]"#);
    assert_eq!(server.get("/schemas?latestOnly=true").matches("\"version\":2").count(), 3);
    assert_eq!(server.get("/schemas?offset=1&limit=2").matches("\"subject\"").count(), 2);
}

#[test]
fn only_versions_of_the_same_group_are_compared() {
    let mut server = Server::new();
    server.call("PUT", "/config/a", r#"{"compatibilityGroup":"major"}"#);
    let version =
        |schema: &str, major: &str| request(schema, &format!(r#","metadata":{{"properties":{{"major":"{major}"}}}}"#));
    assert_eq!(server.call("POST", "/subjects/a/versions", &version(&record(""), "1")).0, 200);
    assert_eq!(server.call("POST", "/subjects/a/versions", &version(&record(A), "1")).0, 409);
    assert_eq!(server.call("POST", "/subjects/a/versions", &version(&record(A), "2")).0, 200);
}
