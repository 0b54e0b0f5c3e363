//! Tests of `from_json` and `to_json`. The expected values are those of Apache Spark.

use andiron_plan::types::schema_from_ddl;
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use andiron_values::seeded::Random;
use andiron_values::{Options, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, StringViewArray};

use super::{InferRules, Inference, JsonReadOptions, JsonReader, JsonWriteOptions, JsonWriter};

const SCHEMA: &str =
    "a int, b string, c double, d timestamp, e array<int>, f struct<x:int>, g boolean, _corrupt_record string";

pub(super) const NAMES: [&str; 4] = ["a", "ab", "é", "a name of more than thirty-two bytes"];

const SCALARS: &str = r#"0 -0 7 -12 007 1.5 -0.0 0.1000000000000000055 1. 1e3 -2E+400 1e 12345678 -1234567890123456
    999999999999999999 -9223372036854775808 9223372036854775808 null true false nul NaN "" "x" "é},:" "1234567" "12345678"
    "abcdefghijklmnopqrstuvwxyz0123456789é" "a\"b" "\\" "\u00e9\n" "\ud83d\ude00" "\ud83d" "\ude00" "\u12" "\q" 'x'"#;

fn random_json(random: &mut Random, depth: usize) -> String {
    let is_object = depth == 0 || random.one_in(2);
    if depth > 2 || (depth > 0 && !random.one_in(4)) {
        let scalars: Vec<&str> = SCALARS.split_whitespace().collect();
        return scalars[random.below(scalars.len())].to_owned();
    }
    let entries = (0..random.below(5)).map(|position| {
        let name = NAMES.get(if random.one_in(4) { random.below(5) } else { position }).unwrap_or(&r"\u0061");
        let space = ["", " ", "\n\t"][random.below(16).saturating_sub(13)];
        let key = if is_object { format!("{space}\"{name}\"{space}:") } else { String::new() };
        format!("{key}{space}{}{space}", random_json(random, depth + 1))
    });
    let entries = entries.collect::<Vec<_>>().join(",");
    if is_object { format!("{{{entries}}}") } else { format!("[{entries}]") }
}

/// An object, sometimes with one byte changed or removed.
pub(super) fn random_row(random: &mut Random) -> Vec<u8> {
    let mut row = random_json(random, 0).into_bytes();
    if random.one_in(3) {
        let (at, bytes) = (random.below(row.len()), b"{}[]\",: .-0e/\\\t\x0c\0\xff");
        row.splice(at..=at, bytes.get(random.below(bytes.len() + 3)).copied());
    }
    row
}

fn read(schema: &str, rows: &[Option<&str>], options: &[(&str, &str)]) -> Result<ArrayRef, SparkError> {
    let schema = andiron_plan::types::schema_from_text(schema).unwrap();
    let options = JsonReadOptions::parse(&Options::new(options.iter().copied()), Zone::UTC)?;
    JsonReader::new(&schema, options)?.read(&StringViewArray::from(rows.to_vec()))
}

/// Formats a row as `show` does.
fn shown(array: &ArrayRef, row: usize) -> String {
    let mut out = String::new();
    Printer::new(array, Zone::UTC, true).unwrap().write_or_null(row, &mut out);
    out
}

fn parse_row(schema: &str, row: &str) -> String {
    shown(&read(schema, &[Some(row)], &[]).unwrap(), 0)
}

#[test]
fn a_field_of_the_wrong_type_is_null_and_the_rest_is_kept() {
    const N: &str = "NULL";
    for row in [
        r#"{"a":"1"}"#,
        r#"{"a":1.0}"#,
        r#"{"a":1.5}"#,
        r#"{"a":99999999999}"#,
        r#"{"c":"1.5"}"#,
        r#"{"g":"true"}"#,
        r#"{"g":1}"#,
        r#"{"e":[1,null,"x"]}"#,
        r#"{"e":1}"#,
        r#"{"f":[1]}"#,
        r#"{"d":"bad"}"#,
    ] {
        assert_eq!(parse_row(SCHEMA, row), format!("{{{N}, {N}, {N}, {N}, {N}, {N}, {N}, {row}}}"), "{row}");
    }
    let row = r#"{"f":{"x":"q"},"a":5}"#;
    assert_eq!(parse_row(SCHEMA, row), format!("{{5, {N}, {N}, {N}, {N}, {{NULL}}, {N}, {row}}}"));
}

#[test]
fn a_row_that_is_not_an_object_fills_only_the_corrupt_record_column() {
    for row in [
        r#"[{"a":1},{"a":2}]"#,
        "[1]",
        r#""str""#,
        "123",
        "null",
        r#"{"a":1"#,
        "{a:1}",
        r#"{"a":1,}"#,
        r#"{"a":01}"#,
        r#"{"a":1 /* one */}"#,
        "not json",
    ] {
        assert_eq!(parse_row(SCHEMA, row), format!("{{NULL, NULL, NULL, NULL, NULL, NULL, NULL, {row}}}"), "{row}");
    }
}

#[test]
fn valid_rows_are_parsed() {
    for (row, expected) in [
        (r#"{"A":1}"#, "{NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"unknown":1}"#, "{NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        ("{}", "{NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"a":null}"#, "{NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"a":1,"a":2}"#, "{2, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"b":1}"#, "{NULL, 1, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"b":true}"#, "{NULL, true, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"b":{"k":[1, 2]}}"#, r#"{NULL, {"k":[1,2]}, NULL, NULL, NULL, NULL, NULL, NULL}"#),
        (
            r#"{"b":{"k":[{ }, [], "x\n"] , "l":null}}"#,
            "{NULL, {\"k\":[{},[],\"x\\n\"],\"l\":null}, NULL, NULL, NULL, NULL, NULL, NULL}",
        ),
        (r#"{"c":1}"#, "{NULL, NULL, 1.0, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"c":"NaN"}"#, "{NULL, NULL, NaN, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"c":NaN}"#, "{NULL, NULL, NaN, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"d":"2024-01-01T00:00:00Z"}"#, "{NULL, NULL, NULL, 2024-01-01 00:00:00, NULL, NULL, NULL, NULL}"),
        (r#"{"d":"2024-01-01 01:02:03"}"#, "{NULL, NULL, NULL, 2024-01-01 01:02:03, NULL, NULL, NULL, NULL}"),
        (r#"{"d":1704067200}"#, "{NULL, NULL, NULL, 2024-01-01 00:00:00, NULL, NULL, NULL, NULL}"),
        (r#"{"a":1} trailing"#, "{1, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"a":1}{"a":2}"#, "{1, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        ("{'a':1}", "{1, NULL, NULL, NULL, NULL, NULL, NULL, NULL}"),
        (r#"{"e":[1,null,3],"f":{"x":7},"g":true}"#, "{NULL, NULL, NULL, NULL, [1, NULL, 3], {7}, true, NULL}"),
    ] {
        assert_eq!(parse_row(SCHEMA, row), expected, "{row}");
    }
}

#[test]
fn blank_strings_give_null() {
    let rows = read(SCHEMA, &[Some(""), Some("   "), None, Some("{}")], &[]).unwrap();
    assert!(rows.is_null(0) && rows.is_null(1) && rows.is_null(2) && rows.is_valid(3));
}

#[test]
fn nested_decimal_date_and_binary_values_are_parsed() {
    for (schema, row, expected) in [
        ("a array<struct<x:int>>", r#"{"a":{"x":1}}"#, "{NULL}"),
        ("array<struct<x:int>>", r#"{"x":1}"#, "[{1}]"),
        ("array<struct<x:int>>", r#"[{"x":1},{"x":2}]"#, "[{1}, {2}]"),
        ("map<string,int>", r#"{"k":1,"l":null}"#, "{k -> 1, l -> NULL}"),
        ("map<string,int>", r#"{"k":"x"}"#, "NULL"),
        ("a decimal(5,2)", r#"{"a":1.23456}"#, "{1.23}"),
        ("a decimal(5,2)", r#"{"a":"1.2"}"#, "{1.20}"),
        ("a decimal(5,2)", r#"{"a":123456}"#, "{NULL}"),
        ("a decimal(38,18)", r#"{"a":0.123456789012345678}"#, "{0.123456789012345678}"),
        ("a date", r#"{"a":"2024-1-2"}"#, "{2024-01-02}"),
        ("a date", r#"{"a":"2024-01-02T03:04:05"}"#, "{2024-01-02}"),
        ("a bigint", r#"{"a":9223372036854775807}"#, "{9223372036854775807}"),
        ("a bigint", r#"{"a":9223372036854775808}"#, "{NULL}"),
        ("a bigint", r#"{"a":1e3}"#, "{NULL}"),
        ("a binary", r#"{"a":"AQI="}"#, "{[01 02]}"),
        ("a int not null", "{}", "{NULL}"),
        ("a string", r#"{"a":"\u00e9\ud83d\ude00\n"}"#, "{é😀\n}"),
        ("a double", r#"{"a":123456789012345678901234567890}"#, "{1.2345678901234568E29}"),
    ] {
        assert_eq!(parse_row(schema, row), expected, "{schema} of {row}");
    }
}

#[test]
fn only_the_white_space_of_ascii_may_surround_a_date() {
    for (text, expected) in [
        (r"\u0001 2024-01-02\u007f", "{2024-01-02, 2024-01-02 00:00:00, 2024-01-02 00:00:00}"),
        (r"\u00a02024-01-02", "{NULL, NULL, NULL}"),
        (r"2024-01-02\u2003", "{NULL, NULL, NULL}"),
        (r"2024-01-02 03:04:05\u00a0", "{2024-01-02, NULL, NULL}"),
    ] {
        let row = format!(r#"{{"a":"{text}","b":"{text}","c":"{text}"}}"#);
        assert_eq!(parse_row("a date, b timestamp, c timestamp_ntz", &row), expected, "{text}");
    }
}

#[test]
fn columns_are_inferred_from_arrays_whose_objects_have_one_depth() {
    let rules = InferRules::parse(&Options::default(), JsonReadOptions::new(Zone::UTC)).unwrap();
    for (record, expected) in [
        (r#"[[{"a":1}]]"#, "a"),
        (r#"[[{"a":1}],null,[{"b":1},""]]"#, "a b"),
        ("[[]]", ""),
        (r#""""#, ""),
        (r#"[{"a":1},2]"#, "_corrupt_record"),
        (r#"[{"a":1},[]]"#, "_corrupt_record"),
        ("[[1]]", "_corrupt_record"),
    ] {
        let mut inference = Inference::new(&rules);
        inference.see(record.as_bytes()).unwrap();
        let names = Vec::from_iter(inference.finish().fields.into_iter().map(|field| field.name));
        assert_eq!(names.join(" "), expected, "{record}");
    }
}

#[test]
fn failfast_fails_and_dropmalformed_is_refused() {
    let failed = read("a int", &[Some(r#"{"a":"x"}"#)], &[("mode", "FAILFAST")]).unwrap_err();
    assert_eq!(failed.class(), Some("MALFORMED_RECORD_IN_PARSING.WITHOUT_SUGGESTION"));
    let refused = read("a int", &[], &[("mode", "DROPMALFORMED")]).unwrap_err();
    assert_eq!(refused.class(), Some("PARSE_MODE_UNSUPPORTED"));
    assert_eq!(shown(&read("a int", &[Some(r#"{"a":1}"#)], &[("mode", "FAILFAST")]).unwrap(), 0), "{1}");
}

#[test]
fn key_order_may_differ_between_rows() {
    let rows = [r#"{"a":1,"b":"x"}"#, r#"{"b":"y","a":2}"#, r#"{"z":0,"a":3,"b":"z"}"#, r#"{"b":"w"}"#];
    let rows: Vec<_> = rows.iter().map(|r| Some(*r)).collect();
    let read = read("a int, b string", &rows, &[]).unwrap();
    let all: Vec<_> = (0..read.len()).map(|i| shown(&read, i)).collect();
    assert_eq!(all, ["{1, x}", "{2, y}", "{3, z}", "{NULL, w}"]);
}

#[test]
fn binary_input_is_parsed_and_invalid_utf8_is_replaced() {
    let schema = schema_from_ddl("a string").unwrap();
    let reader =
        JsonReader::new(&andiron_plan::spec::DataType::Struct(schema), JsonReadOptions::new(Zone::UTC)).unwrap();
    let rows = BinaryViewArray::from_iter_values([&b"{\"a\":\"x\"}"[..], &b"{\"a\":\"\xff\"}"[..], &b"\xff\xfe"[..]]);
    let read = reader.read(&rows).unwrap();
    let all: Vec<_> = (0..3).map(|i| shown(&read, i)).collect();
    assert_eq!(all, ["{x}", "{\u{fffd}}", "{NULL}"]);
}

#[test]
fn with_fields_prunes_unless_there_is_a_corrupt_record_column() {
    let schema = andiron_plan::types::schema_from_text("a int, b string, c double").unwrap();
    let reader = JsonReader::new(&schema, JsonReadOptions::new(Zone::UTC)).unwrap();
    let narrow = reader.with_fields(|name| name == "b").unwrap();
    let rows = narrow.read(&StringViewArray::from(vec![r#"{"a":1,"b":"x","c":2}"#])).unwrap();
    assert_eq!(shown(&rows, 0), "{x}");
    assert!(reader.with_fields(|_| true).is_none());

    let schema = andiron_plan::types::schema_from_text("a int, _corrupt_record string").unwrap();
    let reader = JsonReader::new(&schema, JsonReadOptions::new(Zone::UTC)).unwrap();
    assert!(reader.with_fields(|name| name == "a").is_none(), "every field decides whether a record is corrupt");
}

#[test]
fn to_json_writes_what_spark_writes() {
    for (schema, row, expected) in [
        ("a int, b string", r#"{"a":1}"#, r#"{"a":1}"#),
        ("a double", r#"{"a":"NaN"}"#, r#"{"a":"NaN"}"#),
        ("a double", r#"{"a":1e20}"#, r#"{"a":1.0E20}"#),
        ("a double", r#"{"a":70}"#, r#"{"a":70.0}"#),
        ("a binary", r#"{"a":"AQI="}"#, r#"{"a":"AQI="}"#),
        ("a timestamp", r#"{"a":"2024-01-01T00:00:00.123456Z"}"#, r#"{"a":"2024-01-01T00:00:00.123Z"}"#),
        ("a date", r#"{"a":"2024-01-02"}"#, r#"{"a":"2024-01-02"}"#),
        ("a decimal(5,2)", r#"{"a":1.1}"#, r#"{"a":1.10}"#),
        ("a array<struct<x:int,y:int>>", r#"{"a":[{"x":1},null]}"#, r#"{"a":[{"x":1},null]}"#),
        ("a map<string,int>", r#"{"a":{"k":null,"l":2}}"#, r#"{"a":{"k":null,"l":2}}"#),
        ("a string", r#"{"a":"\"\\\n\u0001é"}"#, r#"{"a":"\"\\\n\u0001é"}"#),
        ("a boolean, b struct<c:int>", r#"{"a":true,"b":{}}"#, r#"{"a":true,"b":{}}"#),
    ] {
        let array = read(schema, &[Some(row)], &[]).unwrap();
        let written = JsonWriter::new(JsonWriteOptions::new(Zone::UTC)).write(&array).unwrap();
        assert_eq!(written.value(0), expected, "{schema} of {row}");
    }

    let array = read("a timestamp", &[Some(r#"{"a":"2024-07-01T00:00:00Z"}"#)], &[]).unwrap();
    let berlin = JsonWriter::new(JsonWriteOptions::new(Zone::parse("Europe/Berlin").unwrap()));
    assert_eq!(berlin.write(&array).unwrap().value(0), r#"{"a":"2024-07-01T02:00:00.000+02:00"}"#);
    assert_eq!(array.as_struct().len(), 1);
}
