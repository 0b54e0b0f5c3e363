//! Tests with messages written by Google's library, truncated and corrupt messages, and round trips.

use andiron_values::Options;
use arrow::array::Array;

use super::*;
use crate::testing::{from_hex, mutations, records, shown};

/// The output of `testdata/records/protobuf.py`.
const RECORDS: &str = include_str!("../../testdata/records/protobuf.txt");

struct Case {
    options: Options,
    name: &'static str,
    record: Vec<u8>,
    value: &'static str,
}

fn descriptor() -> Vec<u8> {
    from_hex(RECORDS.lines().next().unwrap())
}

fn schema() -> Schema {
    Schema::of_set(&descriptor()).unwrap()
}

fn cases() -> impl Iterator<Item = Case> {
    RECORDS.lines().skip(1).map(|line| {
        let [options, name, record, value] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let options: std::collections::BTreeMap<String, String> = serde_json::from_str(options).unwrap();
        Case { options: Options::new(options), name, record: from_hex(record), value }
    })
}

fn reader(name: &str, options: &Options, mode: Mode) -> Result<Reader, SparkError> {
    let schema = schema();
    let message = find_message(&schema, name)?;
    Reader::new(Arc::new(schema), message, Choices::parse(options)?, mode, None, String::new())
}

#[test]
fn messages_from_googles_library_are_read_as_in_spark() {
    for case in cases() {
        let reader = reader(case.name, &case.options, Mode::FailFast).unwrap();
        let values = reader.read(&records(&[case.record.as_slice(); 2])).unwrap();
        assert_eq!(shown(&values), vec![Some(case.value.to_owned()); 2], "{} {:?}", case.name, case.options);
    }
}

#[test]
fn values_survive_a_round_trip() {
    let schema = schema();
    for case in cases().filter(|case| !case.value.contains("UNKNOWN") && case.name != "shop.Node") {
        let reader = reader(case.name, &case.options, Mode::FailFast).unwrap();
        let values = reader.read(&records(&[&case.record])).unwrap();
        let written = Writer::new(&schema).write(schema.message(case.name).unwrap(), &values, &[]).unwrap();
        assert_eq!(shown(&reader.read(&written).unwrap()), shown(&values), "{} {:?}", case.name, case.options);
    }
}

#[test]
fn a_truncated_message_is_an_error_or_null() {
    let case = cases().find(|case| case.name == "shop.Order" && !case.record.is_empty()).unwrap();
    let strict = reader(case.name, &case.options, Mode::FailFast).unwrap();
    let lenient = reader(case.name, &case.options, Mode::Permissive).unwrap();

    let mut refused = 0;
    for end in 0..case.record.len() {
        let truncated = &case.record[..end];
        let values = lenient.read(&records(&[&case.record, truncated, &case.record])).unwrap();
        let found = shown(&values);
        assert_eq!((found[0].as_deref(), found[2].as_deref()), (Some(case.value), Some(case.value)));
        // A message that is truncated between two fields is valid.
        if let Err(error) = strict.read(&records(&[truncated])) {
            refused += 1;
            assert_eq!(error.class(), Some("MALFORMED_PROTOBUF_MESSAGE"), "{error}");
            assert!(values.is_null(1));
        }
    }
    assert!(refused > case.record.len() / 2, "{refused}");

    let error_of = |record: &[u8]| strict.read(&records(&[record])).unwrap_err().to_string();
    assert!(error_of(&[0x08, 1]).contains("Type mismatch encountered for field: id"));
    assert!(error_of(&[0x0A, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F]).contains("wanted"));
    assert!(error_of(&[0x9B, 6].repeat(200)).contains("wire type"));
}

#[test]
fn unusable_schemas_give_sparks_error_classes() {
    let none = Options::default();
    let class = |error: SparkError| error.class().map(str::to_owned).unwrap_or_default();
    let refused = |name: &str| class(reader(name, &none, Mode::FailFast).err().unwrap());
    assert_eq!(refused("shop.Node"), "RECURSIVE_PROTOBUF_SCHEMA");
    assert_eq!(refused("shop.Missing"), "PROTOBUF_MESSAGE_NOT_FOUND");
    assert!(reader("Order", &none, Mode::FailFast).is_ok());
    assert_eq!(class(schema_error(Schema::of_set(b"\x0a\x05abc").unwrap_err())), "CANNOT_PARSE_PROTOBUF_DESCRIPTOR");

    // A descriptor with 2,000 levels of nested messages.
    let mut deep = Vec::new();
    for level in 0..2_000u32 {
        let mut outer = vec![match level {
            1999 => 0x0A,
            1998 => 0x22,
            _ => 0x1A,
        }];
        prost::encoding::encode_varint(deep.len() as u64, &mut outer);
        outer.append(&mut deep);
        deep = outer;
    }
    assert_eq!(class(schema_error(Schema::of_set(&deep).unwrap_err())), "CANNOT_PARSE_PROTOBUF_DESCRIPTOR");

    let order = reader("shop.Order", &none, Mode::FailFast).unwrap();
    let values = order.read(&records(&[&[]])).unwrap();
    let schema = schema();
    let other = schema.message("shop.Numbers").unwrap();
    assert_eq!(class(Writer::new(&schema).write(other, &values, &[]).err().unwrap()), "NO_SQL_TYPE_IN_PROTOBUF_SCHEMA");
}

#[test]
fn with_fields_reads_only_the_wanted_fields() {
    let case = cases().find(|case| case.name == "shop.Order").unwrap();
    let full = reader(case.name, &case.options, Mode::FailFast).unwrap();
    let (narrow, returns) = full.with_fields(&|field| field == "names").unwrap();
    let values = narrow.run(&[records(&[&case.record])], 1).unwrap();
    assert_eq!(values.data_type(), &returns);
    assert_eq!(shown(&values), [Some(r#"{"names":["x",""]}"#.to_owned())]);
}

#[test]
fn a_mutated_message_is_read_or_rejected() {
    for case in cases() {
        let strict = reader(case.name, &case.options, Mode::FailFast).unwrap();
        for record in mutations(&case.record) {
            match strict.read(&records(&[&record])) {
                Ok(values) => assert_eq!(values.len(), 1),
                Err(error) => assert_eq!(error.class(), Some("MALFORMED_PROTOBUF_MESSAGE"), "{error}"),
            }
        }
    }
}

fn reader_of_text(text: &str) -> Result<Reader, SparkError> {
    let schema = Schema::parse(&format!("syntax = \"proto3\"; {text}"), &[]).map_err(schema_error)?;
    let message = find_message(&schema, "")?;
    Reader::new(Arc::new(schema), message, Choices::default(), Mode::FailFast, None, String::new())
}

#[test]
fn the_last_member_of_a_oneof_wins() {
    let full = reader_of_text("message M { oneof o { int32 a = 1; int32 b = 2; } }").unwrap();
    let both = records(&[&[8, 1, 16, 2], &[16, 2, 8, 1]]);
    let texts = |values: ArrayRef| shown(&values).into_iter().flatten().collect::<String>();
    assert_eq!(texts(full.read(&both).unwrap()), r#"{"b":2}{"a":1}"#);
    let (narrow, _) = full.with_fields(&|field| field == "a").unwrap();
    assert_eq!(texts(narrow.run(&[both], 2).unwrap()), r#"{}{"a":1}"#);
}

#[test]
fn a_map_entry_that_contains_itself_is_a_recursive_message() {
    let text = "message M { repeated E e = 1; } message E { option map_entry = true; string key = 1; E value = 2; }";
    assert_eq!(reader_of_text(text).err().unwrap().class(), Some("RECURSIVE_PROTOBUF_SCHEMA"));
}
