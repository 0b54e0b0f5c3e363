//! Records as JSON: examples of the specifications, error messages and limits. tests/compat/tools/test_schema_tools.py
//! compares with other libraries.

use base64::Engine as _;

use super::*;
use crate::json_schema::{DataSchema, Shape};
use crate::wire::WireValue;

fn avro(text: &str) -> JsonCodec {
    JsonCodec::new(SchemaType::Avro, text, &[]).unwrap()
}

fn message(fields: &str) -> JsonCodec {
    JsonCodec::new(SchemaType::Protobuf, &format!("syntax = \"proto3\"; message M {{ {fields} }}"), &[]).unwrap()
}

const LIST: &str = r#"{"type":"record","name":"L","fields":[{"name":"n","type":"int"},{"name":"next","type":["null","L"],"default":null}]}"#;

#[test]
fn records_and_json_convert_both_ways() {
    for (codec, json, record) in [
        (avro(r#"{"type":"array","items":"long"}"#), "[3,27]", &[4u8, 6, 0x36, 0][..]),
        (avro(r#"["null","string"]"#), r#"{"string":"a"}"#, &[2, 2, 0x61]),
        (avro(r#""float""#), r#""-Infinity""#, &[0, 0, 0x80, 0xFF]),
        (avro(LIST), r#"{"n":1,"next":{"L":{"n":2,"next":null}}}"#, &[2, 2, 4, 0]),
        (message("int32 a_b = 1; string c = 2; optional bool d = 3;"), r#"{"aB":150,"c":""}"#, &[0, 8, 0x96, 1]),
        (message("repeated sint64 a = 1;"), r#"{"a":["-1","1"]}"#, &[0, 10, 2, 1, 2]),
        (message("google.type.DayOfWeek a = 1;"), r#"{"a":"FRIDAY"}"#, &[0, 8, 5]),
        (message("confluent.type.Decimal a = 1;"), r#"{"a":{"value":"","precision":0,"scale":2}}"#, &[0, 10, 2, 24, 2]),
        (message("google.protobuf.Duration a = 1;"), r#"{"a":"1.000000002s"}"#, &[0, 10, 4, 8, 1, 16, 2]),
    ] {
        assert_eq!(codec.decode(record).unwrap(), json);
        assert_eq!(codec.encode(json, None).unwrap(), record, "{json}");
    }
    assert_eq!(avro(LIST).encode(r#"{"next":{"n":2},"n":1}"#, None).unwrap(), [2, 2, 4, 0]);
    assert_eq!(message("message A {} message B {}").encode("{}", Some("B")).unwrap(), [4, 0, 2]);
}

#[test]
fn a_mismatch_reports_its_path() {
    for (codec, json, error) in [
        (avro(LIST), r#"{"n":1,"next":{"n":"2"}}"#, r#"/next/n: expected int, found "2""#),
        (avro(LIST), r#"{"n":1,"next":7}"#, "/next: expected null or a record L, found 7"),
        (avro(LIST), r#"{"n":1,"nxt":null}"#, "/nxt: the schema has no such field"),
        (avro(LIST), "{}", "/n: the field is missing and has no default"),
        (avro(r#""float""#), "1e39", "expected float, found 1e39"),
        (message("repeated uint32 a = 1;"), r#"{"a":[1,-1]}"#, "/a/1: expected uint32, found -1"),
        (message("oneof o { bool a = 1; bool b = 2; }"), r#"{"a":true,"b":true}"#, "only one of a and b may be set"),
    ] {
        assert_eq!(codec.encode(json, None).unwrap_err(), error);
    }
}

fn wrapped(number: u32, inner: &[u8]) -> Vec<u8> {
    let mut outer = Vec::new();
    WireValue::Bytes(inner).put_field(number, &mut outer);
    outer
}

#[test]
fn malformed_records_are_rejected() {
    let huge = vec![0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F];
    let deep = (0..1000).fold(Vec::new(), |inner, _| wrapped(1, &inner));
    for (codec, record, error) in [
        (avro(r#""string""#), huge.clone(), "truncated"),
        (avro(r#"{"type":"array","items":"null"}"#), huge, "too many values"),
        (avro(LIST), vec![2; 100_000], "levels deep"),
        (message("M m = 1;"), [vec![0], deep].concat(), "levels deep"),
        (message(""), vec![2, 8], "no message at [4]"),
    ] {
        assert!(codec.decode(&record).unwrap_err().contains(error), "{error}");
    }
}

#[test]
fn nested_groups_anywhere_in_a_descriptor_are_refused() {
    for path in [&[8][..], &[4, 2], &[4, 2, 8, 1088, 4], &[5, 2, 3], &[6, 2]] {
        // Each byte opens a group in the unknown field 15.
        let file = path.iter().rev().fold(vec![15 << 3 | 3; 500_000], |inner, number| wrapped(*number, &inner));
        let text = base64::engine::general_purpose::STANDARD.encode(file);
        assert!(canonical_text(SchemaType::Protobuf, &text, &[]).unwrap_err().contains("nested too deeply"));
    }
}

#[test]
fn json_is_validated_by_each_keyword() {
    for (schema, valid, invalid) in [
        (r#"{"type":["integer","null"]}"#, "1.0", "1.5"),
        (r#"{"enum":[{"a":1,"b":2}]}"#, r#"{"b":2.0,"a":1}"#, r#"{"a":1}"#),
        (r#"{"maximum":9007199254740992}"#, "9007199254740992", "9007199254740993"),
        (r#"{"minimum":1,"exclusiveMinimum":true}"#, "1.1", "1"),
        (r#"{"multipleOf":0.01}"#, "19.99", "19.999"),
        (r#"{"maxLength":1}"#, r#""é""#, r#""ab""#),
        (r#"{"pattern":"^a"}"#, r#""ab""#, r#""ba""#),
        (r#"{"items":[{"const":1}],"additionalItems":false}"#, "[1]", "[1,1]"),
        (r#"{"prefixItems":[{}],"items":{"type":"string"}}"#, r#"[1,"a"]"#, "[1,2]"),
        (r#"{"uniqueItems":true}"#, "[1,true]", "[1,1.0]"),
        (r#"{"contains":{"const":2}}"#, "[1,2]", "[1]"),
        (r#"{"patternProperties":{"^x":{}},"additionalProperties":false}"#, r#"{"x1":1}"#, r#"{"y":1}"#),
        (r#"{"dependencies":{"a":["b"]}}"#, r#"{"b":1}"#, r#"{"a":1}"#),
        (r#"{"oneOf":[{"type":"integer"},{"type":"number"}]}"#, "1.5", "1"),
        (r#"{"if":{"minimum":5},"then":{"not":{"const":6}}}"#, "7", "6"),
        (r##"{"required":["n"],"properties":{"k":{"$ref":"#"}}}"##, r#"{"n":1,"k":{"n":2}}"#, r#"{"n":1,"k":{}}"#),
    ] {
        let codec = JsonCodec::new(SchemaType::Json, schema, &[]).unwrap();
        assert_eq!(codec.encode(valid, None).unwrap(), valid.as_bytes());
        assert!(codec.encode(invalid, None).is_err(), "{schema} {invalid}");
    }
    let endless = DataSchema::parse(r##"{"not":{"anyOf":[{"$ref":"#"},{"$ref":"#"}]}}"##, &[]).unwrap();
    assert!(endless.validator().validate("1").unwrap_err().contains("levels deep"));
}

#[test]
fn json_schemas_have_shapes() {
    let shape = |text: &str| DataSchema::parse(text, &[]).unwrap().shape();
    assert_eq!(shape(r#"{"oneOf":[{"type":"null"},{"type":"integer"},{"enum":[0.5]}]}"#), Ok(Shape::Number));
    assert_eq!(shape(r##"{"items":{"$ref":"#"}}"##), Ok(Shape::Array(Box::new(Shape::Mixed))));
    let level =
        |n: usize| format!(r##""{n}":{{"anyOf":[{{"$ref":"#/$defs/{0}"}},{{"$ref":"#/$defs/{0}"}}]}},"##, n + 1);
    let doubling =
        format!(r##"{{"$ref":"#/$defs/0","$defs":{{{}"40":{{}}}}}}"##, (0..40).map(level).collect::<String>());
    assert!(shape(&doubling).unwrap_err().contains("expands"));
}
