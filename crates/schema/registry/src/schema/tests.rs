//! GUIDs, metadata and rule sets.

use andiron_schemas::json::Json;

use super::{Guid, Metadata, Reference, RuleSet, Schema, SchemaType};

fn schema(text: &str) -> Schema {
    Schema { kind: SchemaType::Avro, text: text.to_owned(), references: Vec::new(), metadata: None, rule_set: None }
}

#[test]
fn guid_covers_text_references_metadata_and_rules() {
    // The digest of `"string"` alone.
    let plain = schema("\"string\"");
    assert_eq!(plain.guid().to_string(), "095d71cf-1255-6b9d-5e33-0ad575b3df5d");
    let mut referring = plain.clone();
    referring.references = vec![Reference { name: "a".to_owned(), subject: "b".to_owned(), version: 1 }];
    assert_ne!(referring.guid(), plain.guid());
    let mut described = plain.clone();
    described.metadata = Metadata::read(&Json::parse("{}").unwrap()).unwrap();
    assert_ne!(described.guid(), plain.guid(), "metadata without content is not the same as none");
    let mut ruled = plain.clone();
    ruled.rule_set = RuleSet::read(&Json::parse("{}").unwrap()).unwrap();
    assert_eq!(ruled.guid(), described.guid());
}

#[test]
fn guids_round_trip_through_text() {
    let guid = schema("x").guid();
    assert_eq!(guid.to_string().parse(), Ok(guid));
    assert_eq!("not a guid".parse::<Guid>(), Err(()));
}

#[test]
fn metadata_and_rules_are_serialized_in_a_fixed_order() {
    let text = r#"{"properties":{"b":"2","a":"1"},"tags":{"t":["y","x"]},"sensitive":["s"],"unknown":1}"#;
    let metadata = Metadata::read(&Json::parse(text).unwrap()).unwrap().unwrap();
    let expected = r#"{"tags":{"t":["x","y"]},"properties":{"a":"1","b":"2"},"sensitive":["s"]}"#;
    assert_eq!(metadata.json().to_string(), expected);
    let text = r#"{"domainRules":[{"type":"CEL","name":"r","mode":"WRITE","tags":["b","a"]}]}"#;
    let rules = RuleSet::read(&Json::parse(text).unwrap()).unwrap().unwrap();
    let expected = r#"{"domainRules":[{"name":"r","kind":"TRANSFORM","mode":"WRITE","type":"CEL","tags":["a","b"],"disabled":false}]}"#;
    assert_eq!(rules.json().to_string(), expected);
    assert_eq!(rules.problem(), None);
}

#[test]
fn invalid_rules_are_rejected() {
    for (rules, problem) in [
        (r#"[{"name":"r"}]"#, "Missing rule type"),
        (r#"[{"type":"CEL"}]"#, "Missing rule name"),
        (r#"[{"name":"1","type":"CEL"}]"#, "Illegal initial character in rule name: 1"),
        (r#"[{"name":"r","type":"CEL","mode":"UPGRADE"}]"#, "Domain rules can only be WRITE, READ, WRITEREAD"),
        (r#"[{"name":"r","type":"CEL"},{"name":"r","type":"CEL"}]"#, "Found rule with duplicate name 'r'"),
        (
            r#"[{"name":"r","type":"CEL","mode":"READ","onFailure":"NONE,ERROR"}]"#,
            "Multiple actions only valid with WRITEREAD and UPDOWN",
        ),
    ] {
        let json = Json::parse(&format!(r#"{{"domainRules":{rules}}}"#)).unwrap();
        assert_eq!(RuleSet::read(&json).unwrap().unwrap().problem().as_deref(), Some(problem), "{rules}");
    }
}
