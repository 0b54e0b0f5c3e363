//! The paths for short numbers give the results of the general ones.

use super::*;
use crate::seeded::{Random, seeds};

/// A decimal of up to 20 digits, which often ends in 5.
fn decimal(random: &mut Random) -> String {
    let mut text: String = (0..=random.below(20)).map(|_| char::from(b"0001234567899955"[random.below(16)])).collect();
    text.extend(random.one_in(2).then_some('5'));
    if !random.one_in(5) {
        text.insert(random.below(text.len() + 1), '.');
    }
    if random.one_in(3) { format!("-{text}") } else { text }
}

#[test]
fn short_doubles_round_as_their_digits_do() {
    let mut short = 0;
    for seed in seeds(3_000) {
        let random = &mut Random(seed);
        let text = decimal(random);
        let places = text.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i32);
        let scale = if random.one_in(2) { places - 1 } else { random.below(17) as i32 - 1 };
        let value: f64 = text.parse().unwrap();
        for value in [value, value.next_up(), value.next_down()] {
            short += usize::from(round_short(value, scale, Half::Up).is_some());
            assert_eq!(unscaled_of_double(value, scale), Digits::of(value).unscaled(scale), "{value} to {scale}");
            for half in [Half::Up, Half::Even] {
                let (found, expected) = (round_double(value, scale, half), round_digits(value, scale, half));
                assert_eq!(found.to_bits(), expected.to_bits(), "{value} to {scale}, {half:?}");
            }
        }
    }
    assert!(short > 0);
}

#[test]
fn short_decimals_parse_as_any_other_and_print_their_digits() {
    let mut short = 0;
    for seed in seeds(5_000) {
        let random = &mut Random(seed);
        let (text, precision) = (decimal(random), 1 + random.below(38));
        let (precision, scale) = (precision as u8, random.below(precision + 1) as i8);
        short += usize::from(parse_short_decimal(&text).is_some());
        let parsed = parse_decimal(&text, precision, scale);
        assert_eq!(parsed, parse_any_decimal(&text, precision, scale), "{text} as ({precision}, {scale})");

        let mut printed = String::new();
        write_decimal(&mut printed, parsed.unwrap_or(0), scale);
        assert_eq!(parse_any_decimal(&printed, precision, scale), parsed.or(Some(0)), "{printed}");
    }
    assert!(short > 0);
}

#[test]
fn numbers_are_padded_with_zeros() {
    for (value, digits) in (0..10_100).flat_map(|value| (1..6).map(move |digits| (value, digits))) {
        let mut text = String::new();
        write_padded(value, digits, &mut text);
        assert_eq!(text, format!("{value:0digits$}"));
    }
}
