//! Parsing, canonical text and compatibility of Avro schemas, compared with Java's behaviour.

use super::{AvroSchema, incompatibilities};
use crate::sides::Sides;

fn parse(text: &str) -> AvroSchema {
    AvroSchema::parse(text, &[], true).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn check(reader: &str, writer: &str) -> Vec<String> {
    incompatibilities(&parse(reader), &parse(writer), Sides::BACKWARD)
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

/// The expected texts are those of Java's `Schema.toString`.
#[test]
fn canonical_text_matches_java() {
    for (text, canonical) in [
        (r#" { "type" : "string" } "#, r#""string""#),
        (r#""int""#, r#""int""#),
        (r#"{"type":"int","logicalType":"date"}"#, r#"{"type":"int","logicalType":"date"}"#),
        (r#"["null", {"type":"string"}]"#, r#"["null","string"]"#),
        (r#"{"items":"long","type":"array","x":1}"#, r#"{"type":"array","items":"long","x":1}"#),
        (
            r#"{"doc":"d","name":"a.b.R","namespace":"ignored","type":"record","aliases":["Old","x.Y"],"p":{"q":[1.50]},
                "fields":[{"type":"a.b.R","name":"next","order":"ignore","default":null,"aliases":["n"],"doc":"f","z":1}]}"#,
            concat!(
                r#"{"type":"record","name":"R","namespace":"a.b","doc":"d","fields":[{"name":"next","type":"R","doc":"f","#,
                r#""default":null,"order":"ignore","aliases":["n"],"z":1}],"p":{"q":[1.5]},"aliases":["Old","x.Y"]}"#
            ),
        ),
        (
            r#"{"type":"record","name":"a.R","fields":[{"name":"e","type":{"type":"enum","name":"E","symbols":["A"],"default":"A"}},
                {"name":"f","type":{"type":"fixed","name":"F","namespace":"","size":2}},{"name":"g","type":["E","F"]}]}"#,
            concat!(
                r#"{"type":"record","name":"R","namespace":"a","fields":[{"name":"e","type":{"type":"enum","name":"E","#,
                r#""symbols":["A"],"default":"A"}},{"name":"f","type":{"type":"fixed","name":"F","namespace":"","size":2}},"#,
                r#"{"name":"g","type":["E","F"]}]}"#
            ),
        ),
    ] {
        let is_default_of_next = text.contains("\"next\"");
        let schema = AvroSchema::parse(text, &[], !is_default_of_next).unwrap();
        assert_eq!(schema.canonical(), canonical);
        let again = AvroSchema::parse(canonical, &[], !is_default_of_next).unwrap();
        assert_eq!(again.canonical(), canonical, "what is written is read as the same");
    }
}

#[test]
fn referenced_schemas_are_named_and_not_repeated() {
    let money = r#"{"type":"record","name":"shop.Money","fields":[{"name":"units","type":"long"}]}"#.to_owned();
    let order = r#"{"type":"record","name":"Order","fields":[{"name":"price","type":"shop.Money"}]}"#;
    let schema = AvroSchema::parse(order, &[("shop.Money".to_owned(), money)], true).unwrap();
    assert_eq!(schema.canonical(), order);
    assert!(schema.resolved().contains(r#""name":"Money","namespace":"shop""#));
    assert_eq!(AvroSchema::parse(order, &[], true).unwrap_err(), "Undefined schema: shop.Money");
}

#[test]
fn normalization_removes_irrelevant_differences() {
    let one = r#"{"type":"record","name":"R","b":1,"a":2,"fields":[{"name":"x","type":"double","default":1,"z":1,"y":2},
        {"name":"d","type":{"type":"bytes","connect.name":"D","scale":2,"precision":4,"logicalType":"decimal"}}]}"#;
    let other = r#"{"type":"record","name":"R","a":2,"b":1,"doc":"","fields":[{"name":"x","type":"double","default":1.0,"y":2,"z":1},
        {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2,"connect.name":"D"}}]}"#;
    assert_ne!(parse(one).canonical(), parse(other).canonical());
    assert_eq!(parse(one).normalized().canonical(), parse(other).normalized().canonical());
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    for (text, reason) in [
        (r#"{"type":"recor"}"#, "A schema \"type\" MUST be a primitive type"),
        (r#""Money""#, "Undefined schema: Money"),
        (r#"{"type":{"type":"string"}}"#, "No type: "),
        ("1", "Schema not yet supported: 1"),
        (r#"{"type":"array"}"#, "Array has no items type: "),
        (r#"{"type":"map"}"#, "Map has no values type: "),
        (r#"{"type":"record","name":"R"}"#, "Record has no fields: "),
        (r#"{"type":"record","name":"1R","fields":[]}"#, "Illegal initial character: 1R"),
        (r#"{"type":"record","name":"R-S","fields":[]}"#, "Illegal character in: R-S"),
        (r#"{"type":"record","name":"string","fields":[]}"#, "Schemas may not be named after primitives: string"),
        (r#"{"type":"fixed","name":"F"}"#, "Invalid or no size: "),
        (r#"{"type":"fixed","name":"F","size":-1}"#, "Malformed data. Length is negative: -1"),
        (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "Duplicate enum symbol: A"),
        (
            r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#,
            "The Enum Default: B is not in the enum symbol set: [A]",
        ),
        (r#"["int","int"]"#, "Duplicate in union:int"),
        (r#"["int",["null"]]"#, "Nested union"),
        (r#"[{"type":"fixed","name":"F","size":1},{"type":"fixed","name":"F","size":2}]"#, "Can't redefine: F"),
    ] {
        let error = AvroSchema::parse(text, &[], true).unwrap_err();
        assert!(error.starts_with(reason), "{text}: {error}");
    }

    let twice = record(r#"{"name":"a","type":"int"},{"name":"a","type":"int"}"#);
    assert_eq!(AvroSchema::parse(&twice, &[], true).unwrap_err(), "Duplicate field a in record R");
    let wrong = record(r#"{"name":"a","type":"int","default":"x"}"#);
    let error = AvroSchema::parse(&wrong, &[], true).unwrap_err();
    assert_eq!(error, "Invalid default for field a: \"x\" not a \"int\"");
    AvroSchema::parse(&wrong, &[], false).unwrap();
}

/// Rows are readers and columns are writers. The table follows the specification's schema resolution and Java's
/// `SchemaCompatibility`.
#[test]
fn types_are_read_as_in_java() {
    const TYPES: [(&str, &str); 15] = [
        ("null", r#""null""#),
        ("boolean", r#""boolean""#),
        ("int", r#""int""#),
        ("long", r#""long""#),
        ("float", r#""float""#),
        ("double", r#""double""#),
        ("bytes", r#""bytes""#),
        ("string", r#""string""#),
        ("array", r#"{"type":"array","items":"int"}"#),
        ("map", r#"{"type":"map","values":"int"}"#),
        ("fixed", r#"{"type":"fixed","name":"F","size":4}"#),
        ("enum", r#"{"type":"enum","name":"E","symbols":["A"]}"#),
        ("record", r#"{"type":"record","name":"R","fields":[]}"#),
        ("int or null", r#"["int","null"]"#),
        ("long or string", r#"["long","string"]"#),
    ];
    const READABLE: [&str; 15] = [
        "x.............. null",
        ".x............. boolean",
        "..x............ int",
        "..xx........... long",
        "..xxx.......... float",
        "..xxxx......... double",
        "......xx....... bytes",
        "......xx....... string",
        "........x...... array",
        ".........x..... map",
        "..........x.... fixed",
        "...........x... enum",
        "............x.. record",
        "x.x..........x. int or null",
        "..xx..xx......x long or string",
    ];
    for ((reader_name, reader), row) in TYPES.iter().zip(READABLE) {
        assert_eq!(row[15..].trim(), *reader_name);
        for ((writer_name, writer), expected) in TYPES.iter().zip(row.chars()) {
            let problems = check(reader, writer);
            assert_eq!(problems.is_empty(), expected == 'x', "{reader_name} reads {writer_name}: {problems:?}");
        }
    }
}

/// Each case has a reader, a writer, and the error types and paths that Java reports.
#[test]
fn named_types_and_fields_are_read_as_in_java() {
    let e = |symbols: &str, more: &str| format!(r#"{{"type":"enum","name":"E","symbols":[{symbols}]{more}}}"#);
    let a = r#"{"name":"a","type":"int"}"#;
    let cases = [
        (record(a), record(a), vec![]),
        (record(""), record(a), vec![]),
        (record(a), record(""), vec!["READER_FIELD_MISSING_DEFAULT_VALUE /fields/0"]),
        (record(r#"{"name":"a","type":"int","default":1}"#), record(""), vec![]),
        (record(r#"{"name":"b","type":"int","aliases":["a"]}"#), record(a), vec![]),
        (record(r#"{"name":"a","type":"string"}"#), record(a), vec!["TYPE_MISMATCH /fields/0/type"]),
        (record(a).replace("\"R\"", "\"x.R\""), record(a), vec![]),
        (record(a).replace("\"R\"", "\"S\""), record(a), vec!["NAME_MISMATCH /name"]),
        (record(a).replace("\"R\"", "\"S\",\"aliases\":[\"R\"]"), record(a), vec![]),
        (e(r#""A","B""#, ""), e(r#""A""#, ""), vec![]),
        (e(r#""A""#, ""), e(r#""A","C","B""#, ""), vec!["MISSING_ENUM_SYMBOLS /symbols"]),
        (e(r#""A""#, r#","default":"A""#), e(r#""A","B""#, ""), vec![]),
        (
            r#"{"type":"fixed","name":"F","size":2}"#.to_owned(),
            r#"{"type":"fixed","name":"F","size":3}"#.to_owned(),
            vec!["FIXED_SIZE_MISMATCH /size"],
        ),
        (r#"["int"]"#.to_owned(), r#"["int","string"]"#.to_owned(), vec!["MISSING_UNION_BRANCH /1"]),
        (r#""int""#.to_owned(), r#"["int","string"]"#.to_owned(), vec!["TYPE_MISMATCH /1"]),
        (r#"["null"]"#.to_owned(), r#""int""#.to_owned(), vec!["MISSING_UNION_BRANCH /"]),
        (
            r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#.to_owned(),
            r#"{"type":"bytes","logicalType":"decimal","precision":10,"scale":4}"#.to_owned(),
            vec![],
        ),
        (
            r#"{"type":"array","items":{"type":"map","values":"int"}}"#.to_owned(),
            r#"{"type":"array","items":{"type":"map","values":"string"}}"#.to_owned(),
            vec!["TYPE_MISMATCH /items/values"],
        ),
    ];
    for (reader, writer, expected) in cases {
        let problems = check(&reader, &writer);
        let found: Vec<String> = problems
            .iter()
            .map(|problem| {
                let kind = problem.split('\'').nth(1).unwrap();
                let path = problem.split('\'').find(|part| part.starts_with('/')).unwrap();
                format!("{kind} {path}")
            })
            .collect();
        assert_eq!(found, expected, "{reader} reads {writer}: {problems:?}");
    }
}

#[test]
fn a_change_in_a_type_referenced_by_name_is_detected() {
    let schema = |of: &str| {
        record(&format!(
            r#"{{"name":"a","type":{{"type":"record","name":"I","fields":[{{"name":"x","type":"{of}"}}]}}}},{{"name":"b","type":"I"}}"#
        ))
    };
    assert!(!check(&schema("int"), &schema("string")).is_empty());
    let swapped = record(
        r#"{"name":"b","type":{"type":"record","name":"I","fields":[{"name":"x","type":"int"}]}},{"name":"a","type":"I"}"#,
    );
    assert_eq!(check(&schema("int"), &swapped), Vec::<String>::new());
}

#[test]
fn recursive_types_are_compared() {
    let list = |of: &str| record(&format!(r#"{{"name":"next","type":["null","R"]}},{{"name":"v","type":"{of}"}}"#));
    assert!(check(&list("long"), &list("int")).is_empty());
    assert_eq!(check(&list("int"), &list("long")).len(), 1);
}

#[test]
fn messages_match_confluent() {
    let a = r#"{"name":"a","type":"int"}"#;
    assert_eq!(
        check(&record(a), &record("")),
        [
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'a' at path '/fields/0' in the new schema has no default value and is missing in the old schema', additionalInfo:'a'}"
        ]
    );
}

/// If each level uses the previous type twice, the number of paths is exponential.
#[test]
fn shared_and_deep_types_are_compared_in_bounded_time() {
    let tower = |leaf: &str| {
        let mut fields = vec![format!(
            r#"{{"name":"f0","type":{{"type":"record","name":"R0","fields":[{{"name":"x","type":"{leaf}"}}]}}}}"#
        )];
        for level in 1..200 {
            let below = level - 1;
            fields.push(format!(
                r#"{{"name":"f{level}","type":{{"type":"record","name":"R{level}","fields":[{{"name":"a","type":"R{below}"}},{{"name":"b","type":"R{below}"}}]}}}}"#
            ));
        }
        record(&fields.join(","))
    };
    assert!(check(&tower("long"), &tower("int")).is_empty());
    assert!(!check(&tower("int"), &tower("long")).is_empty());

    let chain = |leaf: &str| {
        let mut fields = vec![r#"{"name":"f","type":"R3999"}"#.to_owned()];
        fields.push(format!(
            r#"{{"name":"f0","type":{{"type":"record","name":"R0","fields":[{{"name":"x","type":"{leaf}"}}]}}}}"#
        ));
        for level in 1..4000 {
            let below = level - 1;
            fields.push(format!(
                r#"{{"name":"f{level}","type":{{"type":"record","name":"R{level}","fields":[{{"name":"a","type":"R{below}"}}]}}}}"#
            ));
        }
        record(&fields.join(","))
    };
    let deep = check(&chain("int"), &chain("int"));
    assert_eq!(deep, ["Unexpected exception during compatibility check: the schemas are too complex to compare"]);
}

#[test]
fn defaults_in_nested_unions_are_validated_in_bounded_time() {
    let union = r#"["R",{"type":"record","name":"S","fields":[{"name":"f","type":["R","S"]}]}]"#;
    let default = format!("{}1{}", r#"{"f":"#.repeat(100), "}".repeat(100));
    let text = record(&format!(r#"{{"name":"f","type":{union},"default":{default}}}"#));
    assert!(AvroSchema::parse(&text, &[], true).unwrap_err().starts_with("Invalid default for field f"));
}
