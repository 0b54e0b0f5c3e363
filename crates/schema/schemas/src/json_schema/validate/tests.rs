//! Formats, patterns and unevaluated children. The tests of `codec` cover the other keywords.

use super::DataSchema;
use crate::json::Json;

fn validate(draft: &str, keywords: &str, value: &str) -> Result<(), String> {
    let schema = format!(r#"{{"$schema":"https://json-schema.org/{draft}/schema",{keywords}}}"#);
    DataSchema::parse(&schema, &[]).unwrap().validator().validate(value)
}

fn has_format(draft: &str, format: &str, text: &str) -> bool {
    validate(draft, &format!(r#""format":"{format}""#), &Json::string(text).to_string()).is_ok()
}

fn modern(keywords: &str, value: &str) -> Result<(), String> {
    validate("draft/2020-12", keywords, value)
}

#[test]
fn patterns_have_unicode_classes_and_may_use_other_dialects() {
    let check = |pattern: &str, text: &str| {
        modern(&format!(r#""pattern":{}"#, Json::string(pattern)), &Json::string(text).to_string())
    };
    for (pattern, valid, invalid) in [
        (r"^\w+$", "José", "José\n"),
        (r"^\Q1+1\E$", "1+1", "11"),
        (r"^(?P<name>[[:alpha:]]+)-\p{Greek}$", "ab-α", "a1-α"),
        (r"^{[a-z]+}$", "{id}", "id"),
    ] {
        assert_eq!(check(pattern, valid), Ok(()), "{pattern}");
        assert!(check(pattern, invalid).unwrap_err().contains("a match of"), "{pattern}");
    }
    assert!(check(r"^(a+)+\1b", &"a".repeat(60)).unwrap_err().contains("cannot be evaluated"));
}

#[test]
fn formats_are_checked_as_in_java() {
    let cases: [(&str, &[&str], &[&str]); 11] = [
        ("date", &["2024-02-29", "+12024-01-01"], &["2023-02-29", "2024-1-01", "12024-01-01", ""]),
        ("time", &["08:30:00Z", "24:00:00.0-05:00"], &["08:30:00", "23:59:60Z", "08:30:00z", "08:30:00.Z"]),
        (
            "date-time",
            &["2024-05-01T08:30:00.123456789+02:00", "2023-02-30T00:00:00Z"],
            &["2024-05-01T08:30:00", "2024-05-01 08:30:00Z", "2024-05-01T08:30:00.1234567890Z", "2024-13-01T00:00:00Z"],
        ),
        ("email", &["a.b+c@example.com", "\"a b\"@[127.0.0.1]"], &["a", "a..b@example.com", "a b@example.com", "a@"]),
        ("hostname", &["localhost", "example.com.", "bücher.de"], &["", "a_b.com", "-a.com", "a..com"]),
        ("ipv4", &["127.0.0.1"], &["127.0.0.01", "127.0.0.256", "127.0.1"]),
        ("ipv6", &["::1", "fe80::1%eth0/64"], &["1::2::3", "127.0.0.1"]),
        ("uri", &["urn:a", "http://example.com/é?%20#b"], &["a/b", "http://a b", "a:%2", "1:a", "a:b#c#d"]),
        ("uri-reference", &["", "../a:b"], &["a\\b"]),
        ("json-pointer", &["", "/a~0"], &["a", "/a~"]),
        ("relative-json-pointer", &["0#", "12/a"], &["", "/a", "01", "0##"]),
    ];
    for (format, valid, invalid) in cases {
        valid.iter().for_each(|text| assert!(has_format("draft-07", format, text), "{format}: {text}"));
        invalid.iter().for_each(|text| assert!(!has_format("draft-07", format, text), "{format}: {text}"));
    }

    assert!(has_format("draft-07", "ipv6", "1:2: :4"));

    let error = validate("draft-07", r#""items":{"format":"date"}"#, r#"[1,"x"]"#).unwrap_err();
    assert_eq!(error, r#"/1: expected the format date, found "x""#);
}

#[test]
fn the_draft_selects_the_asserted_formats() {
    let drafts = ["draft-04", "draft-06", "draft-07", "unknown", "draft/2019-09", "draft/2020-12"];
    for (format, text, expected) in [
        ("email", "x", [false, false, false, false, true, true]),
        ("uri", "x", [true, false, false, false, true, true]),
        ("uri", "//x", [true, true, false, false, true, true]),
        ("date", "x", [true, true, false, false, true, true]),
        ("uuid", "x", [true; 6]),
    ] {
        assert_eq!(drafts.map(|draft| has_format(draft, format, text)), expected, "{format}: {text}");
    }
}

#[test]
fn properties_that_no_subschema_evaluates_are_rejected() {
    for keywords in [
        r#""properties":{"a":{}}"#,
        r#""patternProperties":{"^a":{}}"#,
        r#""additionalProperties":{"type":"object"}"#,
        r#""allOf":[{"properties":{"a":{}}}]"#,
        r#""if":{"required":["a"]},"then":{"properties":{"a":{}}},"else":{"properties":{"b":{}}}"#,
        r#""dependentSchemas":{"a":{"properties":{"a":{}}}}"#,
        r##""$ref":"#/$defs/x","$defs":{"x":{"properties":{"a":{"properties":{"c":{},"b":{}}}}}}"##,
    ] {
        let keywords = format!(r#"{keywords},"unevaluatedProperties":false"#);
        assert_eq!(modern(&keywords, r#"{"a":{"c":1,"b":1}}"#), Ok(()), "{keywords}");
        assert!(modern(&keywords, r#"{"a":{"c":1,"b":1},"b":1}"#).unwrap_err().starts_with("/b: "), "{keywords}");
    }
    assert_eq!(validate("draft-07", r#""unevaluatedProperties":false"#, r#"{"a":1}"#), Ok(()));
}

#[test]
fn unevaluated_items_must_match_their_schema() {
    for keywords in [r#""prefixItems":[{}]"#, r#""contains":{"const":1}"#, r#""anyOf":[{"prefixItems":[{}]}]"#] {
        let keywords = format!(r#"{keywords},"unevaluatedItems":{{"type":"string"}}"#);
        assert_eq!(modern(&keywords, r#"[1,"a"]"#), Ok(()), "{keywords}");
        assert_eq!(modern(&keywords, "[1,2]").unwrap_err(), "/1: expected string, found 2", "{keywords}");
    }
    assert_eq!(modern(r#""items":{},"unevaluatedItems":false"#, "[1,2]"), Ok(()));
}

#[test]
fn failed_branches_and_dynamic_references_evaluate_properties() {
    let failed = r#""anyOf":[{"required":["x"],"properties":{"a":{"const":1}}},{}],"unevaluatedProperties":false"#;
    assert_eq!(modern(failed, r#"{"a":1}"#), Ok(()));
    assert!(modern(failed, r#"{"a":2}"#).is_err());
    assert_eq!(modern(r##""$dynamicRef":"#x","unevaluatedProperties":false"##, r#"{"a":1}"#), Ok(()));
}

#[test]
fn an_embedded_id_disables_the_unevaluated_keywords() {
    assert_eq!(modern(r#""$defs":{"x":{"$id":"urn:x"}},"unevaluatedItems":false"#, "[1]"), Ok(()));
    assert!(modern(r#""$id":"urn:x","unevaluatedItems":false"#, "[1]").is_err());
}

#[test]
fn tracking_is_bounded_in_depth_and_time() {
    let endless = r##""allOf":[{"$ref":"#"},{"$ref":"#"}],"unevaluatedItems":false"##;
    assert!(modern(endless, "[1]").unwrap_err().contains("levels deep"));

    let level =
        |n: usize| format!(r##""{n}":{{"allOf":[{{"$ref":"#/$defs/{0}"}},{{"$ref":"#/$defs/{0}"}}]}},"##, n + 1);
    let levels: String = (0..40).map(level).collect();
    let doubling = format!(r##""$ref":"#/$defs/0","unevaluatedItems":false,"$defs":{{{levels}"40":{{}}}}"##);
    assert_eq!(modern(&doubling, &format!("[{}1]", "1,".repeat(10_000))).unwrap_err(), "the record is too complex");

    // Each level is validated once.
    let nested = format!("{}{{}}{}", r#"{"a":"#.repeat(60), "}".repeat(60));
    assert_eq!(modern(r##""properties":{"a":{"$ref":"#"}},"unevaluatedProperties":false"##, &nested), Ok(()));
}
