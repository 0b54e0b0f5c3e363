//! String functions over words and letters: edit distances, Soundex and masking.

use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::number::with_ascii_digits;
use arrow::array::{Array, ArrayRef, StringViewArray};
use arrow::datatypes::Int32Type;

use super::properties::{Collated, DefaultArg};
use super::regex::Patterns;
use super::restrictions::{Checked, WrittenCall, check_first_is_string};
use super::sentences::sentences;
use super::table::{
    Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, define, each, each_boolean, each_text, numbers, text,
};
use super::text::to_int;

use Arg::{Character, Int, Text};
use Nulls::{Always, Given};

const MASK_ARGS: &[Arg] =
    &[Text, Character("upperChar"), Character("lowerChar"), Character("digitChar"), Character("otherChar")];

/// The position of `otherChar` among the replacements of `mask`.
const OTHER_CHARACTER: usize = 3;

pub const TABLE: &[FunctionDef] = &[
    define("levenshtein", &[Text, Text, Int], ReturnType::Int, Given, levenshtein).least(2).collated(Collated::Joins),
    define("jaro_winkler_similarity", &[Text, Text], ReturnType::Double, Always, jaro_winkler),
    define("soundex", &[Text], ReturnType::Text, Given, soundex)
        .restriction(check_first_is_string)
        .collated(Collated::Reads),
    define("find_in_set", &[Text, Text], ReturnType::Int, Given, find_in_set).collated(Collated::Searches),
    define("mask", MASK_ARGS, ReturnType::Text, Always, mask)
        .parameters(&["str", "upperChar", "lowerChar", "digitChar", "otherChar"])
        .defaults(&[DefaultArg::Text("X"), DefaultArg::Text("x"), DefaultArg::Text("n"), DefaultArg::Null])
        .restriction(check_mask)
        .collated(Collated::Joins),
    define("luhn_check", &[Text], ReturnType::Boolean, Always, luhn_check).collated(Collated::Reads),
    define("quote", &[Text], ReturnType::Text, Always, quote).collated(Collated::Reads),
    define("collation", &[Text], ReturnType::Text, Nulls::Never, collation),
    define("sentences", &[Text, Text, Text], ReturnType::Sentences, Always, sentences)
        .defaults(&[DefaultArg::Text(""), DefaultArg::Text("")])
        .collated(Collated::Keeps),
];

fn check_mask(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [] => {
            let message = "The function `mask` requires the parameter `str`.";
            Err(SparkError::analysis("REQUIRED_PARAMETER_NOT_FOUND", "4274K", message))
        }
        _ => check_first_is_string(call),
    }
}

fn levenshtein(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let a = text(&args[0])?;
    let b = text(&args[1])?;
    let limit = args.get(2).map(numbers::<Int32Type>).transpose()?;
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let edits = to_int(distance(a.value(row), b.value(row)));
        Ok(Some(if limit.as_ref().is_some_and(|limit| edits > limit.value(row)) { -1 } else { edits }))
    })?))
}

/// American Soundex. A string that does not begin with a letter is returned unchanged.
fn soundex(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    // The digit of each letter. 7 is ignored; 0 is not written, but separates equal digits.
    const CODES: &[u8; 26] = b"01230127022455012623017202";
    let code = |c: u8| CODES[usize::from(c.to_ascii_uppercase() - b'A')];
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        let value = strings.value(row);
        let Some(first) = value.bytes().next().filter(u8::is_ascii_alphabetic) else {
            out.push_str(value);
            return Ok(true);
        };

        out.push(char::from(first.to_ascii_uppercase()));
        let mut last = code(first);
        for c in value.bytes().skip(1) {
            if out.len() == 4 {
                break;
            }
            if !c.is_ascii_alphabetic() {
                last = b'0';
                continue;
            }
            let digit = code(c);
            if digit == b'7' {
                continue;
            }
            if digit != b'0' && digit != last {
                out.push(char::from(digit));
            }
            last = digit;
        }

        while out.len() < 4 {
            out.push('0');
        }
        Ok(true)
    })
}

/// Replaces each class of characters with one character. A null replacement keeps that class unchanged.
fn mask(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let replacements = args[1..].iter().map(text).collect::<Result<Vec<_>, _>>()?;
    const DEFAULTS: [Option<char>; 4] = [Some('X'), Some('x'), Some('n'), None];
    let mut patterns = call.prepared.lease::<Patterns>();
    each_text(&args[..1], |row, out| {
        let replacement = |kind: usize| match replacements.get(kind) {
            Some(replacements) => replacements.is_valid(row).then(|| replacements.value(row).chars().next()).flatten(),
            None => DEFAULTS[kind],
        };
        for c in strings.value(row).chars() {
            // Spark 3 sees units of UTF-16, and neither of a pair is a letter.
            let units = if call.settings.spark_4 { 1 } else { c.len_utf16() };
            let kind = if units == 1 { masked_kind(c, &mut patterns)? } else { OTHER_CHARACTER };
            match replacement(kind) {
                Some(replacement) => out.extend(std::iter::repeat_n(replacement, units)),
                None => out.push(c),
            }
        }
        Ok(true)
    })
}

/// The position of a character's replacement.
fn masked_kind(c: char, patterns: &mut Patterns) -> Result<usize, SparkError> {
    let (kind, category) = match c {
        _ if c.is_uppercase() => (0, r"\p{Lu}"),
        _ if c.is_lowercase() => (1, r"\p{Ll}"),
        _ if c.is_numeric() => (2, r"\p{Nd}"),
        _ => return Ok(OTHER_CHARACTER),
    };
    // Rust's classes also have characters such as ª and ½.
    let has_category = c.is_ascii() || patterns.get("mask", category)?.is_match(c.encode_utf8(&mut [0; 4]))?;
    Ok(if has_category { kind } else { OTHER_CHARACTER })
}

fn luhn_check(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_boolean(args, |row| {
        let value = with_ascii_digits(strings.value(row));
        let value = value.as_bytes();
        if value.is_empty() || !value.iter().all(u8::is_ascii_digit) {
            return Ok(Some(false));
        }
        let sum: u32 = value
            .iter()
            .rev()
            .enumerate()
            .map(|(i, digit)| {
                let digit = u32::from(digit - b'0') * if i % 2 == 1 { 2 } else { 1 };
                if digit > 9 { digit - 9 } else { digit }
            })
            .sum();
        Ok(Some(sum.is_multiple_of(10)))
    })
}

fn quote(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        out.push('\'');
        out.push_str(&strings.value(row).replace('\'', "\\'"));
        out.push('\'');
        Ok(true)
    })
}

/// Every string, including null, has Spark's default collation.
fn collation(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    Ok(Arc::new(StringViewArray::from(vec!["SYSTEM.BUILTIN.UTF8_BINARY"; args[0].len()])))
}

fn find_in_set(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let set = text(&args[1])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let value = strings.value(row);
        let index =
            if value.contains(',') { None } else { set.value(row).split(',').position(|member| member == value) };
        Ok(Some(index.map_or(0, |index| to_int(index + 1))))
    })?))
}

/// The Levenshtein distance.
pub fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, ca) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, cb) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(ca != *cb);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

fn jaro_winkler(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let a = text(&args[0])?;
    let b = text(&args[1])?;
    Ok(Arc::new(each::<arrow::datatypes::Float64Type>(args, |row| {
        let [a, b] = [&a, &b].map(|values| values.value(row).chars().collect::<Vec<_>>());
        let jaro = if a == b { 1.0 } else { jaro(&a, &b) };
        let prefix = a.iter().zip(&b).take(4).take_while(|(a, b)| a == b).count();
        Ok(Some(jaro + 0.1 * prefix as f64 * (1.0 - jaro)))
    })?))
}

fn jaro(a: &[char], b: &[char]) -> f64 {
    let window = (a.len().max(b.len()) / 2).saturating_sub(1);
    let mut taken = vec![false; b.len()];
    let mut matched = Vec::new();
    for (i, c) in a.iter().enumerate() {
        if let Some(j) = (i.saturating_sub(window)..b.len().min(i + window + 1)).find(|j| !taken[*j] && b[*j] == *c) {
            taken[j] = true;
            matched.push(c);
        }
    }
    if matched.is_empty() {
        return 0.0;
    }

    let count = matched.len() as f64;
    let swapped = b.iter().zip(taken).filter(|(_, taken)| *taken).zip(matched).filter(|((b, _), a)| a != b).count();
    (count / a.len() as f64 + count / b.len() as f64 + (count - swapped as f64 / 2.0) / count) / 3.0
}
