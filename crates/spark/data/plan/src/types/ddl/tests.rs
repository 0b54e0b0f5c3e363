//! Tests of the DDL parser against Spark's results.

use super::*;
use crate::types::{simple_string, to_ddl};

#[test]
fn common_schemas_are_parsed() {
    for (text, simple) in [
        ("order_id string, amount double", "struct<order_id:string,amount:double>"),
        ("a int", "struct<a:int>"),
        ("a: int, b: string", "struct<a:int,b:string>"),
        ("`a b` INT NOT NULL COMMENT 'it\\'s', c DECIMAL(10, 2)", "struct<a b:int,c:decimal(10,2)>"),
        (
            "s struct<x:int,y:struct<z:string>>, m map<string, array<bigint>>",
            "struct<s:struct<x:int,y:struct<z:string>>,m:map<string,array<bigint>>>",
        ),
        ("struct<a:int>", "struct<a:int>"),
        ("array<struct<a:int>>", "array<struct<a:int>>"),
        ("int", "int"),
        ("decimal", "decimal(10,0)"),
        ("interval day to second", "interval day to second"),
        ("timestamp_ltz", "timestamp"),
        ("timestamp timestamp, date date", "struct<timestamp:timestamp,date:date>"),
        ("", "struct<>"),
        ("struct<>", "struct<>"),
        (
            "v varchar(10), c char(2), b BYTE, l LONG, f REAL, x VOID, w variant",
            "struct<v:varchar(10),c:char(2),b:tinyint,l:bigint,f:float,x:void,w:variant>",
        ),
    ] {
        assert_eq!(simple_string(&from_ddl(text).unwrap()), simple, "{text}");
    }
}

#[test]
fn ddl_survives_a_round_trip() {
    let text = "a INT NOT NULL,`b c` STRUCT<d: STRING COMMENT 'it\\'s', e: ARRAY<DOUBLE>>,f MAP<STRING, DECIMAL(5,2)>";
    assert_eq!(to_ddl(&schema_from_ddl(text).unwrap()), text);
}

#[test]
fn errors_have_a_class_and_a_position() {
    for (text, class, part) in [
        ("a fooo", "UNSUPPORTED_DATATYPE", "\"FOOO\""),
        ("fooo", "UNSUPPORTED_DATATYPE", "\"FOOO\""),
        ("a int,", "PARSE_SYNTAX_ERROR", "at or near end of input"),
        ("a int b int", "PARSE_SYNTAX_ERROR", "at or near 'b'. SQLSTATE: 42601 (line 1, pos 6)"),
        ("a array<int", "PARSE_SYNTAX_ERROR", "missing '>'"),
        ("a decimal(39,1)", "DECIMAL_PRECISION_EXCEEDS_MAX_PRECISION", "precision 39"),
        ("a `int`", "PARSE_SYNTAX_ERROR", "'`int`'"),
        ("a int; b", "PARSE_SYNTAX_ERROR", "';'"),
    ] {
        let error = from_ddl(text).unwrap_err();
        assert_eq!(error.error_class(), class, "{text}");
        assert!(error.to_string().contains(part), "{text}: {error}");
    }
}

#[test]
fn a_too_deeply_nested_type_is_rejected() {
    let text = format!("{}int{}", "array<".repeat(100_000), ">".repeat(100_000));
    assert_eq!(single_type(&text).unwrap_err(), PlanError::TooDeep { depth_max: TYPE_DEPTH_MAX });
}
