//! Canonical text, descriptors and compatibility of Protobuf schemas, by Confluent's rules.

use super::{DEPTH_MAX, ProtobufSchema, incompatibilities};
use crate::sides::Sides;

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[], true).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn message(body: &str) -> String {
    format!(
        "syntax = \"proto3\"; package shop; message M {{ {body} }} enum E {{ ZERO = 0; }} message Inner {{ string s = 1; }}"
    )
}

/// The error types and paths of the backward incompatibilities.
fn changes(old: &str, new: &str) -> Vec<String> {
    let problems = incompatibilities(&parse(new), &parse(old), Sides::BACKWARD);
    let kind = |problem: &String| problem.split('"').nth(1).unwrap().to_owned();
    let path = |problem: &String| problem.split('\'').nth(1).unwrap().to_owned();
    problems.iter().map(|problem| format!("{} {}", kind(problem), path(problem))).collect()
}

#[test]
fn canonical_text_has_a_fixed_layout() {
    let text = r#"
        // A comment.
        syntax = "proto3";
        package shop;
        import "google/protobuf/timestamp.proto";
        option java_package = "com.shop";
        enum Kind { UNKNOWN = 0; /* another */ PLAIN = 1 [deprecated = true]; }
        message Order {
          reserved 5, 7 to 9; reserved "old";
          string id = 1; repeated Line lines = 2; map<string, int32> tags = 3;
          oneof paid { string card = 4; bool cash = 6; }
          google.protobuf.Timestamp at = 10 [json_name = "when", deprecated = true];
          message Line { optional int64 units = 1; }
        }
        service Orders { rpc Get (Order) returns (stream Order); }
    "#;
    let canonical = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";

option java_package = "com.shop";

message Order {
  reserved 5, 7 to 9;
  reserved "old";

  string id = 1;
  repeated Line lines = 2;
  map<string, int32> tags = 3;
  google.protobuf.Timestamp at = 10 [
    deprecated = true,
    json_name = "when"
  ];

  oneof paid {
    string card = 4;
    bool cash = 6;
  }

  message Line {
    optional int64 units = 1;
  }
}
enum Kind {
  UNKNOWN = 0;
  PLAIN = 1 [deprecated = true];
}

service Orders {
  rpc Get (Order) returns (stream Order);
}
"#;

    // Blank lines within a message carry the message's indentation.
    let written = parse(text).canonical();
    let trimmed: Vec<&str> = written.lines().map(str::trim_end).collect();
    assert_eq!(trimmed, canonical.lines().collect::<Vec<_>>());
    assert_eq!(parse(&written).canonical(), written, "what is written is read as the same");
}

#[test]
fn a_schema_round_trips_through_its_descriptor() {
    let text =
        message("string a = 1; optional int32 b = 2; map<string, Inner> c = 3; oneof o { E d = 4; bytes e = 5; }");
    let schema = parse(&text);
    let serialized = schema.serialized().unwrap();
    let read = parse(&serialized);
    assert_eq!(incompatibilities(&read, &schema, Sides::BACKWARD), Vec::<String>::new());
    assert_eq!(incompatibilities(&schema, &read, Sides::BACKWARD), Vec::<String>::new());
    assert_eq!(read.serialized().unwrap(), serialized);
    assert_eq!(read.normalized().canonical(), schema.normalized().canonical());
}

#[test]
fn confluents_options_survive_the_descriptor() {
    let text = r#"syntax = "proto3"; import "confluent/meta.proto"; message M {
        string a = 1 [(confluent.field_meta) = { doc: "d", tags: ["PII"], params: [{ key: "k", value: "v" }] }];
        string b = 2 [(confluent.field_meta).tags = "X"]; }"#;
    let schema = parse(text);
    let read = parse(&schema.serialized().unwrap()).canonical();
    for part in ["doc: \"d\"", "\"PII\"", "key: \"k\"", "\"X\""] {
        assert!(read.contains(part), "{part}: {read}");
    }
}

#[test]
fn referenced_and_well_known_types_are_resolved() {
    let money = "syntax = \"proto3\"; package shop; message Money { int64 units = 1; }".to_owned();
    let order = "syntax = \"proto3\"; package shop; import \"money.proto\"; message Order { Money price = 1; }";
    assert_eq!(ProtobufSchema::parse(order, &[], true).unwrap_err(), "Could not resolve type: Money");
    ProtobufSchema::parse(order, &[("money.proto".to_owned(), money)], true).unwrap();
    parse("syntax = \"proto3\"; import \"google/type/money.proto\"; message Order { google.type.Money price = 1; }");
}

#[test]
fn a_change_in_a_referenced_file_is_found() {
    let order = "syntax = \"proto3\"; package shop; import \"money.proto\"; message Order { Money price = 1; }";
    let with = |units: &str| {
        let money = format!("syntax = \"proto3\"; package shop; message Money {{ {units} units = 1; }}");
        ProtobufSchema::parse(order, &[("money.proto".to_owned(), money)], true).unwrap()
    };
    assert!(incompatibilities(&with("int64"), &with("int32"), Sides::BACKWARD).is_empty());
    let problems = incompatibilities(&with("string"), &with("int32"), Sides::BACKWARD);
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("FIELD_SCALAR_KIND_CHANGED") && problems[0].contains("#/Money/1"), "{problems:?}");
    assert!(problems[1].contains("FIELD_NAMED_TYPE_CHANGED") && problems[1].contains("#/Order/1"), "{problems:?}");
}

/// A field may change to a type of the same group. This table and the next follow Confluent's
/// `protobuf.diff.SchemaDiff` and `FieldSchemaDiff`.
#[test]
fn field_type_changes_match_confluent() {
    const TYPES: [(&str, &str); 19] = [
        ("int32", "number"),
        ("int64", "number"),
        ("uint32", "number"),
        ("uint64", "number"),
        ("bool", "number"),
        ("E", "number"),
        ("sint32", "signed"),
        ("sint64", "signed"),
        ("string", "text"),
        ("bytes", "text"),
        ("fixed32", "fixed32"),
        ("sfixed32", "fixed32"),
        ("fixed64", "fixed64"),
        ("sfixed64", "fixed64"),
        ("float", "float"),
        ("double", "double"),
        ("Inner", "message"),
        ("map<string, int32>", "map to number"),
        ("map<string, string>", "map to text"),
    ];
    for (old, old_group) in TYPES {
        for (new, new_group) in TYPES {
            let found = changes(&message(&format!("{old} f = 1;")), &message(&format!("{new} f = 1;")));
            assert_eq!(found.is_empty(), old_group == new_group, "{old} -> {new}: {found:?}");
            let is_scalar = |group: &str| !group.starts_with("map") && group != "message";
            let expected = match (is_scalar(old_group), is_scalar(new_group)) {
                (true, true) => "FIELD_SCALAR_KIND_CHANGED #/M/1",
                (false, false) if old_group != "message" && new_group != "message" => "FIELD_SCALAR_KIND_CHANGED #/M/1",
                _ => "FIELD_KIND_CHANGED #/M/1",
            };
            assert!(found.iter().all(|change| change == expected), "{old} -> {new}: {found:?}");
        }
    }
}

#[test]
fn added_and_removed_fields_and_messages_match_confluent() {
    let m = |body: &str| message(body);
    let proto2 = |body: &str| format!("syntax = \"proto2\"; package shop; message M {{ {body} }}");
    let cases: [(String, String, &[&str]); 19] = [
        (m("string a = 1;"), m("string a = 1; string b = 2;"), &[]),
        (m("string a = 1; string b = 2;"), m("string a = 1;"), &[]),
        (m("string a = 1;"), m("string renamed = 1;"), &[]),
        (m(""), m("").replace("package shop", "package store"), &["PACKAGE_CHANGED #/"]),
        (m(""), m("").replace("message Inner { string s = 1; }", ""), &["MESSAGE_REMOVED #/Inner"]),
        (m(""), m("").replace("enum E { ZERO = 0; }", ""), &[]),
        (m("message In { int32 a = 1; }"), m("message In { string a = 1; }"), &["FIELD_SCALAR_KIND_CHANGED #/M/In/1"]),
        (m("repeated int32 a = 1;"), m("optional int32 a = 1;"), &["FIELD_NUMERIC_LABEL_CHANGED #/M/1"]),
        (m("repeated string a = 1;"), m("optional string a = 1;"), &[]),
        (m("int32 a = 1;"), m("repeated int32 a = 1;"), &[]),
        (m("Inner a = 1; message Other {}"), m("Other a = 1; message Other {}"), &["FIELD_NAMED_TYPE_CHANGED #/M/1"]),
        (
            proto2("optional int32 a = 1;"),
            proto2("optional int32 a = 1; required int32 b = 2;"),
            &["REQUIRED_FIELD_ADDED #/M/2"],
        ),
        (
            proto2("optional int32 a = 1; required int32 b = 2;"),
            proto2("optional int32 a = 1;"),
            &["REQUIRED_FIELD_REMOVED #/M/2"],
        ),
        (m("oneof o { int32 a = 1; int32 b = 2; }"), m("oneof o { int32 a = 1; }"), &["ONEOF_FIELD_REMOVED #/M/o/2"]),
        (m("oneof o { int32 a = 1; int32 b = 2; }"), m("int32 c = 3;"), &[]),
        (m("int32 a = 1;"), m("oneof o { int32 a = 1; }"), &[]),
        (
            m("int32 a = 1; int32 b = 2;"),
            m("oneof o { int32 a = 1; int32 b = 2; }"),
            &["MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o"],
        ),
        (
            m("int32 a = 1; oneof o { int32 b = 2; }"),
            m("oneof o { int32 a = 1; int32 b = 2; }"),
            &["FIELD_MOVED_TO_EXISTING_ONEOF #/M/o"],
        ),
        (m("oneof o { int32 a = 1; int32 b = 2; }"), m("int32 a = 1; oneof o { int32 b = 2; }"), &[]),
    ];
    for (old, new, expected) in cases {
        assert_eq!(changes(&old, &new), expected, "{old} -> {new}");
    }
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    for (text, reason) in [
        ("", "unexpected end of file"),
        ("message M { string a = 1; }", "Syntax error at 1:19: unexpected label: string"),
        ("syntax = \"proto3\"; message M { string a = x; }", "Syntax error at 1:44: expected an integer but was x"),
        ("syntax = \"proto3\"; message M { string a = 1;", "Syntax error at 1:45: expected a word"),
        ("syntax = \"proto3\"; message M {} message M {}", "Syntax error at 1:45: M is already defined"),
        ("syntax = \"proto4\";", "Syntax error at 1:18: unexpected syntax: proto4"),
        ("syntax = \"proto3\"; message M { Missing a = 1; }", "Could not resolve type: Missing"),
    ] {
        let error = ProtobufSchema::parse(text, &[], true).unwrap_err();
        assert!(error.ends_with(reason), "{text}: {error}");
    }
}

#[test]
fn deep_nesting_is_refused_in_text_and_in_descriptors() {
    let nested = |depth: usize| format!("syntax = \"proto3\"; {}{}", "message M { ".repeat(depth), "}".repeat(depth));
    parse(&nested(DEPTH_MAX)).serialized().unwrap();
    assert!(ProtobufSchema::parse(&nested(10_000), &[], true).unwrap_err().contains("nested too deeply"));

    // Build a descriptor of nested messages from the inside out.
    let mut bytes = vec![0x0A, 1, b'M'];
    for _ in 0..5_000 {
        let mut length = bytes.len();
        let mut outer = vec![0x1A];
        while length >= 0x80 {
            outer.push((length & 0x7F) as u8 | 0x80);
            length >>= 7;
        }
        outer.push(length as u8);
        outer.extend(bytes);
        bytes = outer;
    }
    bytes[0] = 0x22;
    let text = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, bytes);
    assert!(ProtobufSchema::parse(&text, &[], true).unwrap_err().contains("nested too deeply"));
}
