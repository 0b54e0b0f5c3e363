//! Canonical text and compatibility of JSON schemas, by the rules of Confluent's `json.diff.SchemaDiff`.

use super::{JsonSchema, incompatibilities};
use crate::sides::Sides;

fn parse(text: &str) -> JsonSchema {
    JsonSchema::parse(text, &[], true).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// The error types and paths of the backward incompatibilities.
fn changes(old: &str, new: &str, is_lenient: bool) -> Vec<String> {
    let problems = incompatibilities(&parse(new), &parse(old), is_lenient, Sides::BACKWARD);
    let mut found: Vec<String> = problems
        .iter()
        .map(|problem| {
            let kind = problem.split('"').nth(1).unwrap();
            let path = problem.split('\'').find(|part| part.starts_with("#/")).unwrap_or_default();
            format!("{kind} {path}")
        })
        .collect();
    found.sort();
    found
}

fn assert_changes(old: &str, new: &str, expected: &[&str]) {
    assert_eq!(changes(old, new, false), expected, "{old} -> {new}");
}

#[test]
fn canonical_text_keeps_order_and_drops_white_space() {
    let schema = parse(" { \"type\" : \"number\", \"minimum\" : 1.50, \"maximum\": 1e10, \"default\": 2.0 } ");
    assert_eq!(schema.canonical(), r#"{"type":"number","minimum":1.50,"maximum":1E+10,"default":2.0}"#);
    assert_eq!(schema.normalized().canonical(), r#"{"default":2.0,"maximum":1E+10,"minimum":1.50,"type":"number"}"#);
}

/// Rows are old types and columns are new types. An `x` marks a backward compatible change.
#[test]
fn type_changes_match_confluent() {
    const SCHEMAS: [(&str, &str); 12] = [
        ("string", r#"{"type":"string"}"#),
        ("number", r#"{"type":"number"}"#),
        ("integer", r#"{"type":"integer"}"#),
        ("boolean", r#"{"type":"boolean"}"#),
        ("null", r#"{"type":"null"}"#),
        ("object", r#"{"type":"object"}"#),
        ("array", r#"{"type":"array"}"#),
        ("true", "true"),
        ("empty", "{}"),
        ("false", "false"),
        ("string or null", r#"{"type":["string","null"]}"#),
        ("one of string and integer", r#"{"oneOf":[{"type":"string"},{"type":"integer"}]}"#),
    ];
    const COMPATIBLE: [&str; 12] = [
        "x......xx.xx string",
        ".x.....xx... number",
        ".xx....xx..x integer",
        "...x...xx... boolean",
        "....x..xx.x. null",
        ".....x.xx... object",
        "......xxx... array",
        ".......xx... true",
        ".......xx... empty",
        "xxxxxxxxxxxx false",
        ".......xx.x. string or null",
        ".......xx..x one of string and integer",
    ];
    for ((old_name, old), row) in SCHEMAS.iter().zip(COMPATIBLE) {
        assert_eq!(row[12..].trim(), *old_name);
        for ((new_name, new), expected) in SCHEMAS.iter().zip(row.chars()) {
            let found = changes(old, new, false);
            assert_eq!(found.is_empty(), expected == 'x', "{old_name} -> {new_name}: {found:?}");
        }
    }
}

#[test]
fn limits_may_be_relaxed_and_not_tightened() {
    for (kind, name, loose, tight, added, tightened) in [
        ("string", "maxLength", "9", "5", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
        ("string", "minLength", "1", "5", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
        ("number", "maximum", "9.5", "5", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
        ("number", "minimum", "1", "5", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
        ("number", "exclusiveMaximum", "9", "5", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
        ("number", "exclusiveMinimum", "1", "5", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
        ("number", "multipleOf", "0.5", "1", "MULTIPLE_OF_ADDED", "MULTIPLE_OF_EXPANDED"),
        ("object", "maxProperties", "9", "5", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
        ("object", "minProperties", "1", "5", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
        ("array", "maxItems", "9", "5", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
        ("array", "minItems", "1", "5", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ] {
        let with = |limit: &str| format!(r#"{{"type":"{kind}","{name}":{limit}}}"#);
        let without = format!(r#"{{"type":"{kind}"}}"#);
        let path = format!("#/{name}");
        assert_changes(&with(tight), &with(loose), &[]);
        assert_changes(&with(tight), &without, &[]);
        assert_changes(&with(loose), &with(tight), &[&format!("{tightened} {path}")]);
        assert_changes(&without, &with(tight), &[&format!("{added} {path}")]);
    }
    assert_changes(
        r#"{"type":"number","multipleOf":2}"#,
        r#"{"type":"number","multipleOf":3}"#,
        &["MULTIPLE_OF_CHANGED #/multipleOf"],
    );
    assert_changes(
        r#"{"type":"string","pattern":"a"}"#,
        r#"{"type":"string","pattern":"b"}"#,
        &["PATTERN_CHANGED #/pattern"],
    );
    assert_changes(
        r#"{"type":"array"}"#,
        r#"{"type":"array","uniqueItems":true}"#,
        &["UNIQUE_ITEMS_ADDED #/uniqueItems"],
    );
}

#[test]
fn enums_and_constants_may_grow_only() {
    let of = |values: &str| format!(r#"{{"enum":[{values}]}}"#);
    assert_changes(&of("1,2"), &of("2,1,3"), &[]);
    assert_changes(&of("1,2"), &of("1"), &["ENUM_ARRAY_NARROWED #/enum"]);
    assert_changes(&of("1,2"), &of("1,3"), &["ENUM_ARRAY_CHANGED #/enum"]);
    assert_changes(r#"{"const":{"a":1,"b":2}}"#, r#"{"const":{"b":2,"a":1}}"#, &[]);
    assert_changes(r#"{"const":1}"#, r#"{"const":2}"#, &["ENUM_ARRAY_CHANGED #/const"]);
}

/// An object schema. `more` sets its content model.
fn object(properties: &str, required: &str, more: &str) -> String {
    format!(r#"{{"type":"object","properties":{{{properties}}},"required":[{required}]{more}}}"#)
}

#[test]
fn properties_are_added_and_removed_as_the_content_model_allows() {
    let (open, closed, strings) =
        ("", r#","additionalProperties":false"#, r#","additionalProperties":{"type":"string"}"#);
    let a = r#""a":{"type":"string"}"#;
    let with_default = r#""a":{"type":"string","default":""}"#;
    let number = r#""a":{"type":"number"}"#;
    let required = r#""a""#;
    for (old, new, strict, lenient) in [
        (object("", "", open), object(a, "", open), "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", ""),
        (
            object("", "", open),
            object(a, required, open),
            "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        ),
        (
            object("", "", open),
            object(with_default, required, open),
            "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
            "",
        ),
        (object("", "", open), object(r#""a":{}"#, "", open), "", ""),
        (object("", "", closed), object(a, "", closed), "", ""),
        (object("", "", closed), object(with_default, required, closed), "", ""),
        (
            object("", "", closed),
            object(a, required, closed),
            "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
            "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
        ),
        (object("", "", strings), object(a, "", strings), "", ""),
        (object(a, "", open), object("", "", open), "", ""),
        (object(a, "", closed), object("", "", closed), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", ""),
        (object(r#""a":false"#, "", closed), object("", "", closed), "", ""),
        (object(a, "", strings), object("", "", strings), "", ""),
        (object(a, "", open), object(a, required, open), "REQUIRED_ATTRIBUTE_ADDED", "REQUIRED_ATTRIBUTE_ADDED"),
        (object(a, "", open), object(with_default, required, open), "", ""),
        (object(a, required, open), object(a, "", open), "", ""),
    ] {
        for (expected, is_lenient) in [(strict, false), (lenient, true)] {
            let found = changes(&old, &new, is_lenient);
            let kinds: Vec<&str> = found.iter().map(|change| change.split(' ').next().unwrap()).collect();
            assert_eq!(kinds.join(" "), expected, "{old} -> {new}, lenient: {is_lenient}");
        }
    }
    let found = changes(&object("", "", strings), &object(number, "", strings), false);
    assert_eq!(
        found,
        ["PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/a", "TYPE_CHANGED #/properties/a"]
    );
    let patterned = r#","patternProperties":{"^a":{"type":"string"}}"#;
    assert_changes(&object(a, "", patterned), &object("", "", patterned), &[]);
}

#[test]
fn additional_properties_may_be_relaxed() {
    let object = |additional: &str| format!(r#"{{"type":"object","additionalProperties":{additional}}}"#);
    let string = r#"{"type":"string"}"#;
    assert_changes(&object("false"), &object("true"), &[]);
    assert_changes(&object(string), &object("true"), &[]);
    assert_changes(&object("true"), &object("false"), &["ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties"]);
    assert_changes(&object("true"), &object(string), &["ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties"]);
    assert_changes(&object(string), &object(r#"{"type":"null"}"#), &["TYPE_CHANGED #/additionalProperties"]);
}

#[test]
fn dependencies_may_only_be_removed() {
    let on = |names: &str| format!(r#"{{"type":"object","dependencies":{{"a":{names}}}}}"#);
    assert_changes(&on(r#"["b","c"]"#), &on(r#"["b"]"#), &[]);
    assert_changes(&on(r#"["b"]"#), &on(r#"["b","c"]"#), &["DEPENDENCY_ARRAY_EXTENDED #/dependencies/a"]);
    assert_changes(&on(r#"["b"]"#), &on(r#"["c"]"#), &["DEPENDENCY_ARRAY_CHANGED #/dependencies/a"]);
    assert_changes(r#"{"type":"object"}"#, &on(r#"["c"]"#), &["DEPENDENCY_ARRAY_ADDED #/dependencies/a"]);
    assert_changes(r#"{"type":"object"}"#, &on(r#"{"type":"object"}"#), &["DEPENDENCY_SCHEMA_ADDED #/dependencies/a"]);
}

#[test]
fn list_and_tuple_items_are_compared() {
    let items = |items: &str| format!(r#"{{"type":"array","items":{items}}}"#);
    assert_changes(&items(r#"{"type":"integer"}"#), &items(r#"{"type":"number"}"#), &[]);
    assert_changes(&items(r#"{"type":"number"}"#), &items(r#"{"type":"string"}"#), &["TYPE_CHANGED #/items"]);
    assert_changes(&items(r#"{"type":"number"}"#), r#"{"type":"array"}"#, &[]);
    assert_changes(&items("[{}]"), &items(r#"[{},{"type":"null"}]"#), &["ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1"]);
    let closed = |items: &str| format!(r#"{{"type":"array","items":{items},"additionalItems":false}}"#);
    assert_changes(&closed("[{}]"), &closed(r#"[{},{"type":"null"}]"#), &[]);
    assert_changes(&closed(r#"[{},{}]"#), &closed("[{}]"), &["ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL #/items/1"]);
    let modern = |prefix: &str, items: &str| {
        format!(
            r#"{{"$schema":"https://json-schema.org/draft/2020-12/schema","type":"array","prefixItems":{prefix},"items":{items}}}"#
        )
    };
    assert_changes(&modern("[{}]", "false"), &modern(r#"[{},{"type":"null"}]"#, "false"), &[]);
    assert_changes(&modern("[{}]", "true"), &modern("[{}]", "false"), &["ADDITIONAL_ITEMS_REMOVED #/additionalItems"]);
}

#[test]
fn combinations_are_matched_part_by_part() {
    let (s, i, n) = (r#"{"type":"string"}"#, r#"{"type":"integer"}"#, r#"{"type":"number"}"#);
    let of = |word: &str, parts: &[&str]| format!(r#"{{"{word}":[{}]}}"#, parts.join(","));
    assert_changes(&of("oneOf", &[s, i]), &of("oneOf", &[n, s]), &[]);
    assert_changes(&of("oneOf", &[s]), &of("oneOf", &[s, i]), &[]);
    assert_changes(&of("oneOf", &[s, i]), &of("oneOf", &[s]), &["SUM_TYPE_NARROWED #/"]);
    assert_changes(&of("allOf", &[s]), &of("allOf", &[s, n]), &["PRODUCT_TYPE_EXTENDED #/"]);
    assert_changes(&of("allOf", &[s, n]), &of("allOf", &[s]), &[]);
    assert_changes(&of("oneOf", &[s, i]), &of("anyOf", &[s, i]), &[]);
    assert_changes(&of("anyOf", &[s, i]), &of("oneOf", &[s, i]), &["COMBINED_TYPE_CHANGED #/"]);
    assert_changes(
        &of("oneOf", &[s, i]),
        &of("oneOf", &[s, r#"{"type":"null"}"#]),
        &["COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"],
    );
    assert_changes(r#"{"not":{"type":"string"}}"#, r#"{"not":{"type":"number"}}"#, &["NOT_TYPE_EXTENDED #/not"]);
    assert_changes(r#"{"not":{"type":"number"}}"#, r#"{"not":{"type":"integer"}}"#, &[]);
}

#[test]
fn cyclic_references_are_followed() {
    let tree = |value: &str| {
        format!(
            r##"{{"$ref":"#/definitions/Tree","definitions":{{"Tree":{{"type":"object","additionalProperties":false,
                "properties":{{"value":{{"type":"{value}"}},"children":{{"type":"array","items":{{"$ref":"#/definitions/Tree"}}}}}}}}}}}}"##
        )
    };
    assert_changes(&tree("integer"), &tree("number"), &[]);
    assert!(!changes(&tree("number"), &tree("string"), false).is_empty());
    let loops =
        r##"{"$ref":"#/definitions/a","definitions":{"a":{"$ref":"#/definitions/b"},"b":{"$ref":"#/definitions/a"}}}"##;
    assert_changes(loops, loops, &[]);
}

#[test]
fn references_resolve_to_other_documents() {
    let money =
        r#"{"$id":"https://shop.example/money.json","type":"object","definitions":{"Currency":{"type":"string"}}}"#;
    let order = |reference: &str| {
        format!(
            r#"{{"$id":"https://shop.example/order.json","type":"object","properties":{{"price":{{"$ref":"{reference}"}}}}}}"#
        )
    };
    let known = [("money.json".to_owned(), money.to_owned())];
    for reference in [
        "money.json",
        "./money.json",
        "https://shop.example/money.json",
        "money.json#/definitions/Currency",
        "money.json#/$defs/Currency",
    ] {
        JsonSchema::parse(&order(reference), &known, true).unwrap_or_else(|error| panic!("{reference}: {error}"));
    }
    let missing = JsonSchema::parse(&order("other.json"), &known, true).unwrap_err();
    assert!(missing.contains("https://shop.example/other.json"), "{missing}");
    JsonSchema::parse(&order("other.json"), &known, false).unwrap();
    JsonSchema::parse(r#"{"$ref":"http://json-schema.org/draft-07/schema#"}"#, &[], true).unwrap();
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    for (text, reason) in [
        ("{", "Invalid JSON schema: unexpected end of input"),
        ("[]", "Invalid JSON schema: schema: expected an object or a boolean, found an array"),
        (r#"{"type":"text"}"#, "Invalid JSON schema: unknown type: [text]"),
        (
            r#"{"type":"string","maxLength":"x"}"#,
            "Invalid JSON schema: maxLength: expected a whole number, found a string",
        ),
        (r#"{"properties":[]}"#, "Invalid JSON schema: properties: expected an object, found an array"),
        (r##"{"$ref":"#/definitions/x"}"##, "Invalid JSON schema: $ref: '#/definitions/x' leads to nothing"),
    ] {
        let error = JsonSchema::parse(text, &[], true).unwrap_err();
        assert!(error.starts_with(reason), "{text}: {error}");
    }
}

#[test]
fn shared_subschemas_do_not_take_exponential_time() {
    let tower = |leaf: &str| {
        let levels: Vec<String> = (1..200)
            .map(|level| {
                let below = format!(r##"{{"$ref":"#/definitions/d{}"}}"##, level - 1);
                format!(
                    r#""d{level}":{{"oneOf":[{{"type":"object","properties":{{"a":{below},"b":{below}}}}},{below}]}}"#
                )
            })
            .collect();
        format!(r##"{{"$ref":"#/definitions/d199","definitions":{{"d0":{{"type":"{leaf}"}},{}}}}}"##, levels.join(","))
    };
    assert!(changes(&tower("integer"), &tower("integer"), false).is_empty());
    assert!(!changes(&tower("string"), &tower("integer"), false).is_empty());
}
