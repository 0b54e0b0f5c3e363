//! The variant encoding with bytes that no writer produces. The golden corpus has the valid ones.

use super::*;
use crate::datetime::Zone;

#[test]
fn damaged_bytes_give_a_value_or_an_error() {
    let scalars = [i64::MIN, -129, 127].map(Variant::Long).into_iter().chain([
        Variant::Decimal(-15, 20),
        Variant::Timestamp(i64::MAX),
        Variant::Uuid([7; 16]),
        Variant::Text("é".into()),
    ]);
    let variant = Variant::Object(vec![("a".into(), Variant::Array(scalars.collect())), ("b".into(), Variant::Null)]);
    let (mut value, mut metadata) = (Vec::new(), Vec::new());
    encode(&variant, &mut value, &mut metadata).unwrap();
    assert_eq!(Encoded { value: &value, metadata: &metadata }.decode().unwrap(), variant);

    for length in 0..value.len() {
        assert_eq!(Encoded { value: &value[..length], metadata: &metadata }.decode(), Err(malformed()));
    }
    let zone = Zone::parse("Asia/Tokyo").unwrap();
    for (at, byte) in (0..value.len() + metadata.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
        let mut both = [&value[..], &metadata].concat();
        both[at] = byte;
        let (value, metadata) = both.split_at(value.len());
        match (Encoded { value, metadata }).decode() {
            Ok(decoded) => assert!(!decoded.to_json(zone).unwrap().is_empty()),
            Err(error) => assert!(error.class().unwrap().ends_with("_VARIANT")),
        }
    }
}

#[test]
fn elements_that_share_their_bytes_are_malformed() {
    // 2^60 nulls: each array has the next as both of its elements.
    let value = [[basic::ARRAY, 2, 0, 0, 0].repeat(60), vec![0]].concat();
    assert_eq!(Encoded { value: &value, metadata: &[VERSION, 0, 0] }.decode(), Err(malformed()));
}
