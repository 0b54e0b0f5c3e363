//! Tests with records written by fastavro, truncated and corrupt records, and round trips.

use arrow::array::{Array, AsArray};

use super::*;
use crate::testing::{from_hex, mutations, records, shown};

/// The output of `testdata/records/avro.py`.
const RECORDS: &str = include_str!("../../testdata/records/avro.txt");

struct Case {
    writer: Arc<DataSchema>,
    reader: Arc<DataSchema>,
    record: Vec<u8>,
    value: &'static str,
}

fn cases() -> impl Iterator<Item = Case> {
    RECORDS.lines().map(|line| {
        let [writer, reader, record, value] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let writer = parse(writer).unwrap();
        let reader = if reader == "-" { Arc::clone(&writer) } else { parse(reader).unwrap() };
        Case { writer, reader, record: from_hex(record), value }
    })
}

fn reader(writer: &Arc<DataSchema>, schema: &Arc<DataSchema>, mode: Mode) -> Reader {
    Reader::new(Origin::One(Arc::clone(writer)), Arc::clone(schema), mode, Shape::default()).unwrap()
}

#[test]
fn fastavro_records_are_read_as_in_spark() {
    for case in cases() {
        let values =
            reader(&case.writer, &case.reader, Mode::FailFast).read(&records(&[case.record.as_slice(); 3])).unwrap();
        assert_eq!(shown(&values), vec![Some(case.value.to_owned()); 3], "{}", case.writer.text);
    }
}

#[test]
fn a_truncated_record_is_an_error_or_a_row_of_nulls() {
    for case in cases() {
        let strict = reader(&case.writer, &case.reader, Mode::FailFast);
        let lenient = reader(&case.writer, &case.reader, Mode::Permissive);
        for end in 0..case.record.len() {
            let truncated = &case.record[..end];
            let error = strict.read(&records(&[truncated])).unwrap_err();
            assert_eq!(error.class(), Some("MALFORMED_AVRO_MESSAGE"), "{error}");
            let values = lenient.read(&records(&[&case.record, truncated, &case.record])).unwrap();
            assert_eq!(values.len(), 3);
            let found = shown(&values);
            assert_eq!(found[0], found[2], "{}", case.writer.text);
            if let Some(fields) = values.as_struct_opt() {
                assert!(
                    fields.is_valid(1)
                        && fields
                            .columns()
                            .iter()
                            .all(|column| column.logical_nulls().is_some_and(|nulls| nulls.is_null(1)))
                );
            } else {
                assert!(values.is_null(1));
            }
        }
    }
}

#[test]
fn values_survive_a_round_trip() {
    for case in cases().filter(|case| Arc::ptr_eq(&case.writer, &case.reader)) {
        let reader = reader(&case.writer, &case.reader, Mode::FailFast);
        let values = reader.read(&records(&[&case.record, &case.record])).unwrap();
        let written: ArrayRef = Arc::new(Writer::new(&case.writer).write(&values, &[]).unwrap());
        assert_eq!(shown(&reader.read(&written).unwrap()), shown(&values), "{}", case.writer.text);

        // The same round trip with the schema that Spark derives from the type.
        let (spark, _) = spark_type(&case.writer, Shape::default()).unwrap();
        let derived = parse(&avro_type(&spark, true, Nulls::Last).unwrap()).unwrap();
        let written: ArrayRef = Arc::new(Writer::new(&derived).write(&values, &[]).unwrap());
        let again = self::reader(&derived, &derived, Mode::FailFast).read(&written).unwrap();
        assert_eq!(shown(&again), shown(&values), "{}", derived.text);
    }
}

#[test]
fn oversized_lengths_are_rejected() {
    let refused = |schema: &str, record: &[u8]| {
        let schema = parse(schema).unwrap();
        reader(&schema, &schema, Mode::FailFast).read(&records(&[record])).unwrap_err().to_string()
    };
    let max_long = [0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1];
    let text = refused(r#""bytes""#, &max_long);
    assert!(text.contains("bytes are wanted where 0 are left"), "{text}");
    assert!(refused(r#""string""#, &[1]).contains("Length is negative"));
    assert!(refused(r#"{"type":"array","items":"long"}"#, &max_long).contains("wanted"));
    // With zero-byte elements, a few bytes can declare more elements than fit in memory.
    assert!(refused(r#"{"type":"array","items":"null"}"#, &max_long).contains("without data"));

    // The limit also applies to a skipped field.
    let both = |fields: &str| parse(&format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)).unwrap();
    let writer = both(r#"{"name":"a","type":{"type":"array","items":"null"}}"#);
    let nothing = reader(&writer, &both(""), Mode::FailFast).read(&records(&[&max_long])).unwrap_err();
    assert!(nothing.to_string().contains("without data"), "{nothing}");
}

#[test]
fn recursive_and_oversized_schemas_are_rejected() {
    let node = |inner: &str| {
        format!(
            r#"{{"type":"record","name":"shop.Node","fields":[{{"name":"v","type":"int"}},{{"name":"next","type":{inner}}}]}}"#
        )
    };
    let error = type_of(&node(r#"["null","Node"]"#), Shape::default()).unwrap_err().to_string();
    assert!(error.contains("recursive reference") && error.contains("shop.Node"), "{error}");

    let shape = Shape { recursion_max: 2, ..Shape::default() };
    let found = type_of(&node(r#"["null","Node"]"#), shape).unwrap();
    assert_eq!(andiron_plan::types::sql_string(&found), "STRUCT<v: INT NOT NULL, next: STRUCT<v: INT NOT NULL>>");
    let schema = parse(&node(r#"["null","Node"]"#)).unwrap();
    let reader = Reader::new(Origin::One(Arc::clone(&schema)), schema, Mode::FailFast, shape).unwrap();
    // The record has three levels; the last is skipped.
    let values = reader.read(&records(&[&[2, 2, 4, 2, 6, 0]])).unwrap();
    assert_eq!(shown(&values), [Some(r#"{"v":1,"next":{"v":2}}"#.to_owned())]);

    let deep = "{\"type\":\"array\",\"items\":".repeat(400) + "\"int\"" + &"}".repeat(400);
    assert!(type_of(&deep, Shape::default()).unwrap_err().to_string().contains("levels"));

    // Each level contains the next one twice.
    let mut wide = r#""int""#.to_owned();
    for level in 0..40 {
        wide = format!(
            r#"{{"type":"record","name":"L{level}","fields":[{{"name":"a","type":{wide}}},{{"name":"b","type":{}}}]}}"#,
            if level == 0 { "\"int\"".to_owned() } else { format!("\"L{}\"", level - 1) }
        );
    }
    assert!(type_of(&wide, Shape::default()).unwrap_err().to_string().contains("columns"));
}

#[test]
fn with_fields_reads_only_the_wanted_fields() {
    let case = cases().next().unwrap();
    let full = reader(&case.writer, &case.reader, Mode::FailFast);
    let (narrow, returns) = full.with_fields(&|field| field == "amount").unwrap();
    let values = narrow.run(&[records(&[&case.record])], 1).unwrap();
    assert_eq!(values.data_type(), &returns);
    assert_eq!(shown(&values), [Some(r#"{"amount":12.5}"#.to_owned())]);
    assert_ne!(narrow.key(), full.key());
}

#[test]
fn a_mutated_record_is_read_or_rejected() {
    for case in cases() {
        let strict = reader(&case.writer, &case.reader, Mode::FailFast);
        for record in mutations(&case.record) {
            match strict.read(&records(&[&record])) {
                Ok(values) => assert_eq!(values.len(), 1),
                Err(error) => assert_eq!(error.class(), Some("MALFORMED_AVRO_MESSAGE"), "{error}"),
            }
        }
    }
}
