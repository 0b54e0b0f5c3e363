//! Every type survives the codec, and the bytes and the names of types stay as format 1 has them.

use std::sync::Arc;

use arrow::array::*;
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::*;

use super::Codec;
use crate::types;

/// Columns of three rows with the names of their types. The fixture of format 1 holds them, so they must not change.
pub(crate) fn columns() -> Vec<(&'static str, ArrayRef)> {
    let numbers = Int64Array::from(vec![Some(100), None, Some(0)]);
    let wide = Int64Array::from(vec![Some(i64::MIN), None, Some(-1)]);
    let narrow = Int32Array::from(vec![Some(19_000), None, Some(0)]);
    let text = StringArray::from(vec![Some("é".repeat(70)), None, Some(String::new())]);
    let lists = [Some(vec![Some(1), None]), None, Some(vec![Some(-2), Some(3)])];
    let lists = ListArray::from_iter_primitive::<Int32Type, _, _>(lists);
    let element = Arc::new(Field::new("element", DataType::Int32, true));
    let to = |array: &dyn Array, data_type: DataType| cast(array, &data_type).unwrap();

    vec![
        ("null", Arc::new(NullArray::new(3))),
        ("boolean", to(&numbers, DataType::Boolean)),
        ("int8", to(&numbers, DataType::Int8)),
        ("int16", to(&numbers, DataType::Int16)),
        ("int32", to(&numbers, DataType::Int32)),
        ("int64", to(&wide, DataType::Int64)),
        ("uint8", to(&numbers, DataType::UInt8)),
        ("uint16", to(&numbers, DataType::UInt16)),
        ("uint32", to(&numbers, DataType::UInt32)),
        ("uint64", to(&numbers, DataType::UInt64)),
        ("float32", to(&wide, DataType::Float32)),
        ("float64", Arc::new(Float64Array::from(vec![Some(f64::INFINITY), None, Some(-0.0)]))),
        ("decimal(38,2)", to(&wide, DataType::Decimal128(38, 2))),
        ("decimal256(50,2)", to(&wide, DataType::Decimal256(50, 2))),
        ("date", to(&narrow, DataType::Date32)),
        ("time(ns)", to(&numbers, DataType::Time64(TimeUnit::Nanosecond))),
        ("timestamp(us)", Arc::new(wide.reinterpret_cast::<TimestampMicrosecondType>().with_timezone("+01:00"))),
        ("timestamp_ntz(ms)", to(&wide, DataType::Timestamp(TimeUnit::Millisecond, None))),
        ("duration(s)", to(&wide, DataType::Duration(TimeUnit::Second))),
        ("interval(months)", Arc::new(narrow.reinterpret_cast::<IntervalYearMonthType>())),
        ("interval(days,ms)", Arc::new(IntervalDayTimeArray::from(vec![IntervalDayTime::new(1, -2); 3]))),
        (
            "interval(months,days,ns)",
            Arc::new(IntervalMonthDayNanoArray::from(vec![IntervalMonthDayNano::new(1, -2, 3); 3])),
        ),
        ("string", to(&text, DataType::Utf8)),
        ("string", to(&text, DataType::LargeUtf8)),
        ("string", to(&text, DataType::Utf8View)),
        ("string", to(&text, DataType::Dictionary(DataType::UInt16.into(), DataType::Utf8.into()))),
        ("binary", to(&text, DataType::Binary)),
        ("binary", to(&text, DataType::LargeBinary)),
        ("binary", to(&text, DataType::BinaryView)),
        ("binary", to(&BinaryArray::from(vec![Some(&b"ab"[..]), None, Some(b"\0\0")]), DataType::FixedSizeBinary(2))),
        ("array<int32>", to(&lists, DataType::List(element.clone()))),
        ("array<int32>", to(&lists, DataType::LargeList(element.clone()))),
        ("array<int32>", to(&lists, DataType::FixedSizeList(element, 2))),
        ("struct<>", Arc::new(StructArray::new_empty_fields(3, Some(second_is_null())))),
        ("struct<int32,array<int32>>", pairs(&lists)),
        ("map<string,struct<int32,array<int32>>>", maps(pairs(&lists))),
    ]
}

fn second_is_null() -> NullBuffer {
    NullBuffer::from(vec![true, false, true])
}

fn pairs(lists: &ListArray) -> ArrayRef {
    let fields = vec![Field::new("a", DataType::Int32, false), Field::new("b", lists.data_type().clone(), true)];
    let columns: Vec<ArrayRef> = vec![Arc::new(Int32Array::from(vec![7, 8, 9])), Arc::new(lists.clone())];
    Arc::new(StructArray::new(fields.into(), columns, Some(second_is_null())))
}

fn maps(values: ArrayRef) -> ArrayRef {
    let fields = vec![Field::new("k", DataType::Utf8, false), Field::new("v", values.data_type().clone(), true)];
    let entries = StructArray::new(fields.into(), vec![Arc::new(StringArray::from(vec!["x", "y", "z"])), values], None);
    let field = Arc::new(Field::new("pairs", entries.data_type().clone(), false));
    Arc::new(MapArray::new(field, OffsetBuffer::from_lengths([2, 0, 1]), entries, Some(second_is_null()), false))
}

fn codec(column: &dyn Array) -> Codec {
    Codec::new(vec![column.data_type().clone()]).unwrap()
}

fn rows(column: &ArrayRef) -> Vec<Vec<u8>> {
    let encoded = codec(column).encode(std::slice::from_ref(column), column.len()).unwrap();
    (0..column.len()).map(|row| encoded.row(row).to_vec()).collect()
}

#[test]
fn every_type_comes_back_whole_sliced_empty_and_all_null() {
    for (name, whole) in columns() {
        assert_eq!(types::name(whole.data_type()).unwrap(), name);
        assert_eq!(types::name(&types::stored(whole.data_type())).unwrap(), name);
        assert_eq!(rows(&whole.slice(1, 2)), rows(&whole)[1..], "{name}");

        for column in [whole.slice(1, 2), whole.slice(0, 0), new_null_array(whole.data_type(), 2), whole] {
            let decoded = codec(&column).decode(rows(&column).iter().map(Vec::as_slice)).unwrap();
            assert_eq!(decoded, [column], "{name}");
        }
    }
}

/// The buckets of stored keys depend on these bytes.
#[test]
fn the_bytes_never_change() {
    let of = |name: &str| rows(&columns().into_iter().find(|column| column.0 == name).unwrap().1);

    assert_eq!(of("boolean"), [[2], [0], [1]]);
    assert_eq!(of("int32"), [&[2, 100][..], &[0], &[1]]);
    assert_eq!(of("int64")[0], [9, 0, 0, 0, 0, 0, 0, 0, 0x80]);
    assert_eq!(of("string")[0][..4], [0x8d, 1, 0xc3, 0xa9]);
    assert_eq!(of("string")[1..], [[0], [1]]);
    assert_eq!(of("array<int32>")[0], [3, 2, 1, 0]);
    assert_eq!(of("struct<int32,array<int32>>")[..2], [&[1, 2, 7, 3, 2, 1, 0][..], &[0]]);
    assert_eq!(of("map<string,struct<int32,array<int32>>>")[0], [3, 1, 2, b'x', 1, 2, 7, 3, 2, 1, 0, 1, 2, b'y', 0]);
}

#[test]
fn rows_without_columns_are_empty() {
    let codec = Codec::new(vec![]).unwrap();
    assert_eq!(codec.encode(&[], 2).unwrap().row(1), b"");
    assert!(codec.decode([&b""[..]]).unwrap().is_empty());
}

#[test]
fn other_columns_and_bytes_are_errors() {
    let column: ArrayRef = Arc::new(Int32Array::from(vec![1]));
    assert!(codec(&column).encode(&[], 1).is_err());
    assert!(codec(&column).encode(std::slice::from_ref(&column), 2).is_err());
    assert!(codec(&column).encode(&[Arc::new(Int64Array::from(vec![1]))], 1).is_err());

    for (name, column) in columns() {
        let row = rows(&column).swap_remove(0);
        let longer = [&row[..], &[0]].concat();
        for bytes in (0..row.len()).map(|length| &row[..length]).chain([&longer[..], &[0xff; 12]]) {
            assert!(codec(&column).decode([bytes]).is_err(), "{name} {bytes:?}");
        }
    }
}
