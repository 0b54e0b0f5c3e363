//! Deletion of versions and subjects.

use super::{A, Server, record, request};

#[test]
fn permanent_deletion_requires_a_soft_deletion() {
    let mut server = Server::new();
    server.register("a", &record(A));
    server.register("a", &record(""));
    let (code, message) = server.error("DELETE", "/subjects/a/versions/1?permanent=true", "");
    assert_eq!(
        (code, message.as_str()),
        (40407, "Subject 'a' Version 1 was not deleted first before being permanently deleted")
    );

    assert_eq!(server.call("DELETE", "/subjects/a/versions/1", ""), (200, "1".to_owned()));
    let (code, message) = server.error("DELETE", "/subjects/a/versions/1", "");
    assert_eq!(
        (code, message.as_str()),
        (40406, "Subject 'a' Version 1 was soft deleted.Set permanent=true to delete permanently")
    );

    assert_eq!(server.get("/subjects/a/versions"), "[2]");
    assert_eq!(server.get("/subjects/a/versions?deleted=true"), "[1,2]");
    assert_eq!(server.get("/subjects/a/versions?deletedOnly=true"), "[1]");
    assert_eq!(server.get("/subjects/a/versions?deletedAsNegative=true"), "[-1,2]");
    assert_eq!(server.error("GET", "/subjects/a/versions/1", "").0, 40402);
    assert!(server.get("/subjects/a/versions/1?deleted=true").contains(r#""deleted":true"#));
    assert!(server.get("/schemas/ids/1").contains("\"schema\""), "ids outlive a deletion");

    assert_eq!(server.error("DELETE", "/subjects/a?permanent=true", "").0, 40405);
    assert_eq!(server.call("DELETE", "/subjects/a", ""), (200, "[2]".to_owned()));
    assert_eq!(server.error("DELETE", "/subjects/a", "").0, 40404);
    assert_eq!(server.get("/subjects"), "[]");
    assert_eq!(server.get("/subjects?deleted=true"), r#"["a"]"#);
    assert_eq!(server.get("/subjects?deletedOnly=true"), r#"["a"]"#);

    assert_eq!(server.call("DELETE", "/subjects/a?permanent=true", ""), (200, "[1,2]".to_owned()));
    assert_eq!(server.error("DELETE", "/subjects/a", "").0, 40401);
    assert_eq!(server.error("GET", "/schemas/ids/1", "").0, 40403);
}

#[test]
fn a_soft_deleted_schema_is_registered_again_with_its_id() {
    let mut server = Server::new();
    assert_eq!(server.register("a", "\"int\""), 1);
    server.call("DELETE", "/subjects/a", "");
    assert_eq!(server.register("a", "\"int\""), 1);
    assert_eq!(server.get("/subjects/a/versions?deleted=true"), "[2]");
    server.call("DELETE", "/subjects/a", "");
    server.call("DELETE", "/subjects/a?permanent=true", "");
    assert_eq!(server.register("a", "\"int\""), 2, "ids are not given twice");
    assert_eq!(server.get("/subjects/a/versions"), "[1]");
    assert_eq!(server.restarted().get("/subjects/a/versions?deleted=true"), "[1]");
}

#[test]
fn compatibility_ignores_deleted_versions() {
    let mut server = Server::new();
    server.register("a", &record(""));
    assert_eq!(server.error("POST", "/subjects/a/versions", &request(&record(A), "")).0, 40901);
    server.call("DELETE", "/subjects/a/versions/latest", "");
    server.register("a", &record(A));
}

#[test]
fn the_config_is_deleted_with_the_last_version() {
    let mut server = Server::new();
    server.register("a", "\"int\"");
    server.call("PUT", "/config/a", r#"{"compatibility":"FULL"}"#);
    server.call("DELETE", "/subjects/a", "");
    assert!(server.get("/config/a").contains("FULL"));
    server.call("DELETE", "/subjects/a?permanent=true", "");
    assert_eq!(server.error("GET", "/config/a", "").0, 40408);
}
