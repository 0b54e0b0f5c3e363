//! String functions that search for a substring or for characters.

use std::sync::Arc;

use Arg::{Int, Text, TextOrBytes};
use Nulls::{Always, Given};
use andiron_function_def::prepared::Parsed;
use andiron_values::SparkError;
use andiron_values::types::is_bytes;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array};
use arrow::compute::{self, kernels::zip::zip};
use arrow::datatypes::Int32Type;
use memchr::memmem::{self, Finder};

use super::properties::{Collated, DefaultArg};
use super::table::{
    Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, append, bytes, define, each, each_boolean,
    each_part, each_text, invalid_parameter, numbers, text,
};
use super::text::{char_count, char_offset, to_int};

pub const TABLE: &[FunctionDef] = &[
    define("substring_index", &[Text, Text, Int], ReturnType::Text, Given, substring_index)
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("instr", &[Text, Text, Int, Int], ReturnType::Int, Given, instr)
        .least(2)
        .defaults_from(3, &[DefaultArg::Int(1)])
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("locate", &[Text, Text, Int], ReturnType::Int, Given, locate)
        .aliases(&["position"])
        .defaults(&[DefaultArg::Int(1)])
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("contains", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, contains)
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("startswith", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, has_affix)
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("endswith", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, has_affix)
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("replace", &[Text, Text, Text], ReturnType::Text, Given, replace)
        .defaults(&[DefaultArg::Text("")])
        .collated(Collated::Searches),
    define("translate", &[Text, Text, Text], ReturnType::Text, Given, translate)
        .fails(Fails::Never)
        .collated(Collated::Searches),
    define("split_part", &[Text, Text, Int], ReturnType::Text, Always, split_part).collated(Collated::Searches),
];

fn finder(part: &str) -> Result<Finder<'_>, SparkError> {
    Ok(Finder::new(part))
}

/// The text before and after the first occurrence of a delimiter. An empty delimiter occurs nowhere.
#[inline]
pub(super) fn split_once<'t>(text: &'t str, delimiter: &Finder<'_>) -> Option<(&'t str, &'t str)> {
    let start = match delimiter.needle() {
        [] => None,
        [byte] => memchr::memchr(*byte, text.as_bytes()),
        _ => delimiter.find(text.as_bytes()),
    }?;
    Some((&text[..start], &text[start + delimiter.needle().len()..]))
}

/// The parts between the occurrences of a delimiter.
fn parts<'t>(text: &'t str, delimiter: &Finder<'_>) -> impl Iterator<Item = &'t str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let halves = split_once(text, delimiter);
        rest = halves.map(|(_, after)| after);
        Some(halves.map_or(text, |(before, _)| before))
    })
}

/// Counts occurrences that overlap too.
fn substring_index(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let delimiters = text(&args[1])?;
    let count = numbers::<Int32Type>(&args[2])?;
    let mut delimiters = Parsed::new(&delimiters);
    each_part(args, |row| {
        let value = strings.value(row);
        let delimiter = delimiters.get(row, finder)?;
        let count = count.value(row);
        let bytes = value.as_bytes();
        let length = delimiter.needle().len();
        if length == 0 || count == 0 {
            return Ok(Some(""));
        }
        let part = if count > 0 {
            let next = |from: usize, _| Some(from + delimiter.find(&bytes[from..])? + 1);
            (0..count).try_fold(0, next).map(|from| &value[..from - 1])
        } else {
            let previous = |end: usize, _| Some(memmem::rfind(&bytes[..end], delimiter.needle())? + length - 1);
            (count..0).try_fold(bytes.len(), previous).map(|end| &value[end + 1..])
        };
        Ok(part.or(Some(value)))
    })
}

/// Returns the 1-based position of `part`, searching from position `from`, or 0 if it is not found.
fn find(haystack: &str, part: &Finder<'_>, from: i32) -> i32 {
    let Some(skipped) = usize::try_from(from).ok().and_then(|from| from.checked_sub(1)) else { return 0 };
    if part.needle().is_empty() {
        return 1;
    }
    let rest = &haystack[char_offset(haystack, skipped)..];
    split_once(rest, part).map_or(0, |(before, _)| to_int(skipped + char_count(before) + 1))
}

/// `instr(text, part[, start[, occurrence]])`; a negative start searches backwards.
fn instr(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let part = text(&args[1])?;
    let mut finders = Parsed::new(&part);
    let number = |i: usize, row: usize| args.get(i).map_or(1, |a| a.as_primitive::<Int32Type>().value(row));
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let value = strings.value(row);
        let part = part.value(row);
        let start = number(2, row);
        let nth = number(3, row);
        if nth <= 0 {
            return Err(invalid_parameter("OCCURRENCE", call.name, "occurrence", "it must be positive"));
        }
        if part.is_empty() {
            return Ok(Some(1));
        }
        if start == 0 || (start > 0 && nth == 1) {
            return Ok(Some(find(value, finders.get(row, finder)?, start)));
        }

        let skipped = start.unsigned_abs() as usize - 1;
        let nth = nth as usize - 1;
        let is_match = |(offset, _): &(usize, char)| value[*offset..].starts_with(part);
        let found = if start > 0 {
            value.char_indices().skip(skipped).filter(is_match).nth(nth)
        } else {
            value.char_indices().rev().skip(skipped).filter(is_match).nth(nth)
        };
        Ok(Some(found.map_or(0, |(offset, _)| to_int(char_count(&value[..offset]) + 1))))
    })?))
}

/// A null start gives 0, even if another argument is null.
fn locate(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let part = text(&args[0])?;
    let strings = text(&args[1])?;
    let from = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let mut finders = Parsed::new(&part);
    let found = each::<Int32Type>(args, |row| {
        Ok(Some(find(strings.value(row), finders.get(row, finder)?, from.as_ref().map_or(1, |from| from.value(row)))))
    })?;
    match from.filter(|from| from.null_count() > 0) {
        Some(from) => Ok(zip(&compute::is_null(&from)?, &Int32Array::new_scalar(0), &found)?),
        None => Ok(Arc::new(found)),
    }
}

fn contains(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = bytes(&args[0])?;
    if is_bytes(args[1].data_type()) {
        let parts = bytes(&args[1])?;
        return each_boolean(args, |row| Ok(Some(memmem::find(strings.value(row), parts.value(row)).is_some())));
    }
    let parts = text(&args[1])?;
    let mut finders = Parsed::new(&parts);
    each_boolean(args, |row| Ok(Some(finders.get(row, finder)?.find(strings.value(row)).is_some())))
}

/// `startswith` and `endswith`.
fn has_affix(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = bytes(&args[0])?;
    let parts = bytes(&args[1])?;
    let is_prefix = call.name == "startswith";
    each_boolean(args, |row| {
        let value = strings.value(row);
        let part = parts.value(row);
        Ok(Some(if is_prefix { value.starts_with(part) } else { value.ends_with(part) }))
    })
}

fn replace(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let old = text(&args[1])?;
    let new = args.get(2).map(text).transpose()?;
    let mut finders = Parsed::new(&old);
    each_text(args, |row, out| {
        let mut rest = strings.value(row);
        let old = finders.get(row, finder)?;
        while let Some((before, after)) = split_once(rest, old) {
            out.push_str(before);
            append(out, new.as_ref().map_or("", |new| new.value(row)))?;
            rest = after;
        }
        out.push_str(rest);
        Ok(true)
    })
}

fn translate(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let from = text(&args[1])?;
    let to = text(&args[2])?;
    let mut from = Parsed::new(&from);
    let mut to = Parsed::new(&to);
    each_text(args, |row, out| {
        // The characters to replace, and a bit for those of them that are ASCII.
        let (from, ascii) = from.get(row, |from| {
            let ascii = from.bytes().filter(u8::is_ascii).fold(0u128, |bits, byte| bits | 1 << byte);
            Ok((Vec::from_iter(from.chars()), ascii))
        })?;
        let to = to.get(row, |to| Ok(Vec::from_iter(to.chars())))?;
        for c in strings.value(row).chars() {
            let may_occur = !c.is_ascii() || ascii >> u32::from(c) & 1 == 1;
            match may_occur.then(|| from.iter().position(|known| *known == c)).flatten() {
                Some(index) => to.get(index).into_iter().for_each(|c| out.push(*c)),
                None => out.push(c),
            }
        }
        Ok(true)
    })
}

fn split_part(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let delimiters = text(&args[1])?;
    let position = numbers::<Int32Type>(&args[2])?;
    let mut delimiters = Parsed::new(&delimiters);
    let mut all = Vec::new();
    each_part(args, |row| {
        let parts = parts(strings.value(row), delimiters.get(row, finder)?);
        let position = position.value(row);
        all.clear();
        all.extend(parts.take(usize::try_from(position).unwrap_or(usize::MAX)));
        nth_part(&all, position).map(Some)
    })
}

/// The part at a position that counts from 1, or from the end if it is negative. Empty if there is none.
pub(super) fn nth_part<'p>(parts: &[&'p str], position: i32) -> Result<&'p str, SparkError> {
    let nth = usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX);
    let index = match position {
        0 => return Err(super::lists::invalid_zero()),
        1.. => Some(nth - 1),
        _ => parts.len().checked_sub(nth),
    };
    Ok(index.and_then(|index| parts.get(index)).copied().unwrap_or(""))
}
