//! Registration, references and the records in the log.

use andiron_schemas::json::Json;

use super::{A, Server, record, request};
use crate::limits::RECORD_BYTES_MAX;

#[test]
fn a_schema_gets_an_id_and_a_version() {
    let mut server = Server::new();
    let (status, body) = server.call("POST", "/subjects/a/versions", &request(" \"string\" ", ""));
    let guid = "095d71cf-1255-6b9d-5e33-0ad575b3df5d";
    let expected = format!(r#"{{"id":1,"version":1,"guid":"{guid}","schemaType":"AVRO","schema":"\"string\""}}"#);
    assert_eq!((status, body), (200, expected));
    assert_eq!(
        server.get("/subjects/a/versions/latest"),
        format!(
            r#"{{"subject":"a","version":1,"id":1,"guid":"{guid}","schemaType":"AVRO","schema":"\"string\"","ts":1000,"deleted":false}}"#
        )
    );
    assert_eq!(
        server.get("/schemas/ids/1"),
        format!(r#"{{"guid":"{guid}","schemaType":"AVRO","schema":"\"string\"","ts":1000,"deleted":false}}"#)
    );

    assert!(server.get("/schemas/ids/1?subject=a&fetchMaxId=true").ends_with(r#""deleted":false,"maxId":1}"#));
    assert_eq!(server.get("/schemas/ids/1/schema"), "\"string\"");
    assert_eq!(server.get("/subjects/a/versions/1/schema"), "\"string\"");
    assert_eq!(server.get("/schemas/ids/1/subjects"), r#"["a"]"#);
    assert_eq!(server.get("/schemas/ids/1/versions"), r#"[{"subject":"a","version":1}]"#);
    assert!(server.get(&format!("/schemas/guids/{guid}")).contains(guid));
    assert_eq!(server.get(&format!("/schemas/guids/{guid}/ids")), r#"[{"context":".","id":1}]"#);
}

#[test]
fn a_schema_has_the_same_id_in_every_subject() {
    let mut server = Server::new();
    assert_eq!(server.register("a", &record(A)), 1);
    let written = server.log.len();
    assert_eq!(server.register("a", &format!(" {} ", record(A))), 1);
    assert_eq!(server.log.len(), written, "a schema that is there is not written again");
    assert_eq!(server.register("b", &record(A)), 1);
    assert_eq!(server.register("b", &record("")), 2);
    assert_eq!(server.get("/subjects/b/versions"), "[1,2]");
    assert_eq!(server.get("/subjects"), r#"["a","b"]"#);
    let found = server.call("POST", "/subjects/b", &request(&record(""), "")).1;
    assert!(found.contains(r#""version":2,"id":2"#), "{found}");
}

#[test]
fn records_have_confluents_format() {
    let mut server = Server::new();
    server.register("a", "\"int\"");
    server.call("PUT", "/config/a", r#"{"compatibility":"full"}"#);
    server.call("PUT", "/config", r#"{"compatibility":"NONE"}"#);
    server.call("PUT", "/mode/a", r#"{"mode":"READONLY"}"#);

    let log: Vec<(&str, &str)> =
        server.log.iter().map(|record| (record.key.as_str(), record.value.as_deref().unwrap())).collect();
    assert_eq!(
        log,
        [
            (
                r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#,
                r#"{"subject":"a","version":1,"id":1,"md5":"71JOobkecxc9k4reNsHbMg==","schemaType":"AVRO","schema":"\"int\"","deleted":false}"#
            ),
            (r#"{"keytype":"CONFIG","subject":"a","magic":0}"#, r#"{"subject":"a","compatibilityLevel":"FULL"}"#),
            (r#"{"keytype":"CONFIG","magic":0}"#, r#"{"compatibilityLevel":"NONE"}"#),
            (r#"{"keytype":"MODE","subject":"a","magic":0}"#, r#"{"subject":"a","mode":"READONLY"}"#),
        ]
    );
}

#[test]
fn state_is_restored_from_the_log() {
    let mut server = Server::new();
    server.register("a", &record(A));
    server.register("a", &record(""));
    server.register(":.lab:a", "\"int\"");
    server.call("PUT", "/config/a", r#"{"compatibility":"FULL"}"#);
    server.call("DELETE", "/subjects/a/versions/1", "");

    let mut restarted = server.restarted();
    for path in [
        "/subjects?deleted=true",
        "/subjects/a/versions?deleted=true",
        "/schemas?deleted=true",
        "/config/a",
        "/contexts",
        "/schemas/ids/1",
    ] {
        assert_eq!(restarted.get(path), server.get(path), "{path}");
    }
    assert_eq!(restarted.register("b", "\"long\""), 3, "ids go on where they were");
}

#[test]
fn incompatible_schemas_are_refused_with_reasons() {
    let mut server = Server::new();
    server.register("a", &record(""));
    let body = request(&record(A), "");
    let (code, message) = server.error("POST", "/subjects/a/versions", &body);
    assert_eq!(code, 40901);
    assert_eq!(
        message,
        r#"Schema being registered is incompatible with an earlier schema for subject "a", details: [{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'a' at path '/fields/0' in the new schema has no default value and is missing in the old schema', additionalInfo:'a'}, {oldSchemaVersion: 1}, {oldSchema: '{"type":"record","name":"R","fields":[]}'}, {validateFields: 'false', compatibility: 'BACKWARD'}]"#
    );

    let check = "/compatibility/subjects/a/versions/latest";
    assert_eq!(server.call("POST", check, &body).1, r#"{"is_compatible":false}"#);
    let verbose = server.call("POST", "/compatibility/subjects/a/versions/?verbose=True", &body).1;
    assert!(verbose.starts_with(r#"{"is_compatible":false,"messages":["{errorType:"#), "{verbose}");
    assert_eq!(
        server.call("POST", "/compatibility/subjects/none/versions/latest", &body).1,
        r#"{"is_compatible":true}"#
    );
    assert_eq!(server.error("POST", "/compatibility/subjects/a/versions/7", &body).0, 40402);
    assert_eq!(server.error("POST", check, &request("{", "")).0, 42201);
    let verbose = server.call("POST", &format!("{check}?verbose=true"), &request("{", "")).1;
    assert!(verbose.starts_with(r#"{"is_compatible":false,"messages":["Invalid schema"#), "{verbose}");
    assert_eq!(server.call("POST", "/subjects/a/versions?force=true", &body).0, 200);
}

#[test]
fn other_types_are_incompatible() {
    let mut server = Server::new();
    server.register("a", "\"int\"");
    let body = request("{}", r#","schemaType":"JSON""#);
    let (code, message) = server.error("POST", "/subjects/a/versions", &body);
    assert!(code == 40901 && message.contains("Incompatible because of different schema type"), "{message}");
    assert_eq!(
        server.error("POST", "/subjects/a/versions", &request("{}", r#","schemaType":"XML""#)).1,
        "Invalid schema type XML"
    );
}

#[test]
fn references_are_resolved_and_protected() {
    let mut server = Server::new();
    let money = r#"{"type":"record","name":"shop.Money","fields":[]}"#;
    server.register("money", money);
    let order = record(r#"{"name":"price","type":"shop.Money"}"#);
    assert_eq!(server.error("POST", "/subjects/order/versions", &request(&order, "")).0, 42201);

    let references = r#","references":[{"name":"shop.Money","subject":"money","version":-1}]"#;
    let (status, body) = server.call("POST", "/subjects/order/versions", &request(&order, references));
    assert!(
        status == 200 && body.contains(r#""references":[{"name":"shop.Money","subject":"money","version":1}]"#),
        "{body}"
    );
    assert_eq!(server.get("/subjects/money/versions/1/referencedby"), "[2]");
    assert!(server.get("/schemas/ids/2/schema?format=resolved").contains(r#""namespace":"shop""#));

    let (code, message) = server.error("DELETE", "/subjects/money/versions/1", "");
    assert_eq!(code, 42206);
    assert_eq!(message, "One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=money,version=1}.");
    assert_eq!(server.error("DELETE", "/subjects/money", "").0, 42206);

    let missing = r#","references":[{"name":"x","subject":"money","version":9}]"#;
    let (_, message) = server.error("POST", "/subjects/order/versions", &request(&order, missing));
    assert!(message.contains("No schema reference found for subject \"money\" and version 9"), "{message}");

    // A schema that inlines the type is equivalent to the one that references it.
    let inlined = record(r#"{"name":"price","type":{"type":"record","name":"Money","namespace":"shop","fields":[]}}"#);
    assert!(server.call("POST", "/subjects/order", &request(&inlined, "")).1.contains(r#""id":2"#));
    server.call("DELETE", "/subjects/order", "");
    assert_eq!(server.call("DELETE", "/subjects/money", "").0, 200);
}

#[test]
fn protobuf_and_json_schema_are_registered_too() {
    let mut server = Server::new();
    let kind = |word: &str| format!(r#","schemaType":"{word}""#);
    let proto = "syntax = \"proto3\"; message M { string a = 1; }";
    assert_eq!(server.call("POST", "/subjects/p/versions", &request(proto, &kind("PROTOBUF"))).0, 200);
    assert_eq!(server.get("/schemas/ids/1/schema"), "syntax = \"proto3\";\n\nmessage M {\n  string a = 1;\n}\n");
    let serialized = server.get("/schemas/ids/1?format=serialized");
    let text = Json::parse(&serialized).unwrap().get("schema").and_then(Json::as_str).unwrap().to_owned();
    let (_, found) = server.call("POST", "/subjects/p", &request(&text, &kind("PROTOBUF")));
    assert!(found.contains(r#""version":1"#), "a descriptor is the schema that it describes: {found}");

    let json = r#"{"type":"object","properties":{"a":{"type":"string"}}}"#;
    assert_eq!(server.call("POST", "/subjects/j/versions", &request(json, &kind("JSON"))).0, 200);
    assert_eq!(server.get("/schemas/ids/2/schema"), json);
}

#[test]
fn metadata_is_stored_and_inherited() {
    let mut server = Server::new();
    let more = r#","metadata":{"properties":{"owner":"us"}}"#;
    server.call("POST", "/subjects/a/versions", &request("\"int\"", more));
    assert!(server.get("/subjects/a/versions/1").contains(r#""metadata":{"properties":{"owner":"us"}}"#));
    server.register("a", "\"long\"");
    assert!(server.get("/subjects/a/versions/2").contains(r#""owner":"us""#));
    assert!(server.get("/subjects/a/metadata?key=owner&value=us").contains(r#""version":2"#));
    assert_eq!(server.error("GET", "/subjects/a/metadata?key=owner&value=them", "").0, 40403);
    let (status, body) = server.call("POST", "/subjects/a/versions", r#"{"metadata":{"properties":{"owner":"them"}}}"#);
    assert!(status == 200 && body.contains(r#""schema":"\"long\"""#), "{body}");
    assert_eq!(server.error("POST", "/subjects/new/versions", "{}").1, "Empty schema");
    let rule = r#","ruleSet":{"domainRules":[{"name":"r"}]}"#;
    assert_eq!(
        server.error("POST", "/subjects/a/versions", &request("\"int\"", rule)),
        (42210, "Missing rule type".to_owned())
    );
}

#[test]
fn unknown_and_invalid_subjects_and_versions_are_rejected() {
    let mut server = Server::new();
    assert_eq!(server.error("GET", "/subjects/none/versions", ""), (40401, "Subject 'none' not found.".to_owned()));
    server.register("a%2Fb", "\"int\"");
    assert_eq!(server.get("/subjects"), r#"["a/b"]"#);
    assert_eq!(server.get("/subjects/a%2Fb/versions"), "[1]");
    assert_eq!(server.error("GET", "/subjects/a%2Fb/versions/9", ""), (40402, "Version 9 not found.".to_owned()));
    let (code, message) = server.error("GET", "/subjects/a%2Fb/versions/0", "");
    assert!(code == 42202 && message.starts_with("The specified version '0' is not a valid version id."), "{message}");
    assert_eq!(server.error("GET", "/schemas/ids/9", ""), (40403, "Schema 9 not found".to_owned()));
    assert_eq!(
        server.error("POST", "/subjects/a%2Fb", &request("\"long\"", "")),
        (40403, "Schema not found".to_owned())
    );
    assert_eq!(server.error("POST", "/subjects/a%0Ab/versions", &request("\"int\"", "")).0, 42208);
    assert_eq!(server.error("POST", "/subjects/__GLOBAL/versions", &request("\"int\"", "")).0, 42208);
}

#[test]
fn schemas_that_do_not_fit_into_a_record_are_too_large() {
    let mut server = Server::new();
    let doc = "x".repeat(RECORD_BYTES_MAX);
    let schema = format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#);
    assert_eq!(server.error("POST", "/subjects/a/versions", &request(&schema, "")).0, 42209);
    // Much larger schemas are rejected before parsing. White space does not count.
    let large = "x".repeat(2 * RECORD_BYTES_MAX + 1);
    assert_eq!(server.error("POST", "/compatibility/subjects/a/versions", &request(&large, "")).0, 42209);
    let padded = format!("\"int\"{}", " ".repeat(3 * RECORD_BYTES_MAX));
    assert_eq!(server.call("POST", "/subjects/a/versions", &request(&padded, "")).0, 200);
    let deep = format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(10_000), "}".repeat(10_000));
    assert_eq!(server.error("POST", "/subjects/a/versions", &request(&deep, "")).0, 42201);
}

/// Each schema references the previous one twice, under different names.
#[test]
fn shared_references_are_resolved_once() {
    let mut server = Server::new();
    let body = |level: usize| {
        let schema = format!("syntax = \"proto3\"; package p{level}; message M {{ string a = 1; }}");
        let references = (0..2)
            .filter(|_| level > 0)
            .map(|copy| format!(r#"{{"name":"p{}_{copy}.proto","subject":"p{}","version":1}}"#, level - 1, level - 1));
        let references = references.collect::<Vec<_>>().join(",");
        request(&schema, &format!(r#","schemaType":"PROTOBUF","references":[{references}]"#))
    };
    for level in 0..60 {
        let (status, answer) = server.call("POST", &format!("/subjects/p{level}/versions"), &body(level));
        assert_eq!(status, 200, "{answer}");
    }
}
