//! JSON texts as Jackson reads and writes them.

use super::{Json, write_java_double};
use crate::limits::JSON_DEPTH_MAX;

#[test]
fn order_of_members_and_text_of_numbers_are_kept() {
    let text = r#"{"b":1.10,"a":[1e400,-0,true,null],"c":"\"\\\n\u0001é"}"#;
    assert_eq!(Json::parse(text).unwrap().to_string(), text);
    assert_eq!(Json::parse(" { \"a\" : 1 , \"b\" : 2, \"a\" : 3 } ").unwrap().to_string(), r#"{"a":3,"b":2}"#);
    assert_eq!(Json::parse(r#""\u00e9\ud83d\ude00\/""#).unwrap(), Json::string("é😀/"));
}

#[test]
fn syntax_errors_report_their_position() {
    for (text, reason) in [
        ("", "unexpected end of input, expected a value at line 1, column 1"),
        ("{\"a\":\n tru}", "unexpected character 't', expected a value at line 2, column 2"),
        ("[1,]", "unexpected character ']', expected a value at line 1, column 4"),
        ("[1 2]", "unexpected character '2', expected a comma or ']' at line 1, column 4"),
        ("01", "a number with a leading zero at line 1, column 1"),
        ("1 x", "unexpected character 'x', expected the end of the text at line 1, column 3"),
        ("\"é", "unexpected end of input in a string at line 1, column 3"),
        (r#""\ud800x""#, "half of a surrogate pair in a string at line 1, column 2"),
        (r#""\u00é""#, "\\u without four hexadecimal digits at line 1, column 2"),
        ("{a:1}", "unexpected character 'a', expected the name of a member in double quotes at line 1, column 2"),
    ] {
        assert_eq!(Json::parse(text).unwrap_err().to_string(), reason, "{text}");
    }
}

#[test]
fn nesting_is_accepted_up_to_the_limit() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let deepest = nested(JSON_DEPTH_MAX);
    assert_eq!(Json::parse(&deepest).unwrap().to_string(), deepest);
    assert!(Json::parse(&nested(JSON_DEPTH_MAX + 1)).unwrap_err().reason.contains("nested too deeply"));
}

#[test]
fn floating_point_numbers_are_written_as_java_does() {
    for (text, expected) in [
        ("1", "1"),
        ("1.0", "1.0"),
        ("1.50", "1.5"),
        ("0.001", "0.001"),
        ("0.0001", "1.0E-4"),
        ("1e7", "1.0E7"),
        ("123456789.5", "1.234567895E8"),
        ("-0.0", "-0.0"),
        ("9999999.0", "9999999.0"),
        ("1e400", "1e400"),
    ] {
        let mut out = String::new();
        write_java_double(text, &mut out);
        assert_eq!(out, expected);
    }
}
