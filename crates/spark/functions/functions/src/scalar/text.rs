//! String functions. Positions and lengths count characters.

use std::sync::Arc;

use Arg::{Boolean, Int, Long, Text, TextOrBytes};
use Nulls::{Always, First, Given};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, StringViewArray};
use arrow::datatypes::{DataType, Int32Type, Int64Type};

use super::table::{
    Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, append, bytes, define, each, each_boolean, each_bytes,
    each_text, list, numbers, range, text,
};
use crate::result_limit::check_result_size;

pub const TABLE: &[FunctionDef] = &[
    define("upper", &[Text], ReturnType::Text, Given, upper),
    define("lower", &[Text], ReturnType::Text, Given, lower),
    define("initcap", &[Text], ReturnType::Text, Given, initcap),
    define("trim", &[Text, Text], ReturnType::Text, Given, trim).least(1),
    define("ltrim", &[Text, Text], ReturnType::Text, Given, trim).least(1),
    define("rtrim", &[Text, Text], ReturnType::Text, Given, trim).least(1),
    define("btrim", &[Text, Text], ReturnType::Text, Given, btrim).least(1),
    define("lpad", &[TextOrBytes, Int, TextOrBytes], ReturnType::Same, Given, pad),
    define("rpad", &[TextOrBytes, Int, TextOrBytes], ReturnType::Same, Given, pad),
    define("left", &[TextOrBytes, Int], ReturnType::Same, Given, left),
    define("right", &[Text, Int], ReturnType::Text, Always, right),
    define("substring", &[TextOrBytes, Int, Int], ReturnType::Same, Given, substring).least(2),
    define("substring_index", &[Text, Text, Int], ReturnType::Text, Given, substring_index),
    define("length", &[TextOrBytes], ReturnType::Int, Given, length),
    define("octet_length", &[TextOrBytes], ReturnType::Int, Given, octet_length),
    define("bit_length", &[TextOrBytes], ReturnType::Int, Given, octet_length),
    define("instr", &[Text, Text, Int, Int], ReturnType::Int, Given, instr).least(2),
    define("locate", &[Text, Text, Int], ReturnType::Int, Given, locate).least(2),
    define("contains", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, contains),
    define("startswith", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, contains),
    define("endswith", &[TextOrBytes, TextOrBytes], ReturnType::Boolean, Given, contains),
    define("ascii", &[Text], ReturnType::Int, Given, ascii),
    define("chr", &[Long], ReturnType::Text, Given, chr),
    define("repeat", &[Text, Int], ReturnType::Text, Given, repeat),
    define("space", &[Int], ReturnType::Text, Given, space),
    define("replace", &[Text, Text, Text], ReturnType::Text, Given, replace).least(2),
    define("translate", &[Text, Text, Text], ReturnType::Text, Given, translate),
    define("overlay", &[TextOrBytes, TextOrBytes, Int, Int], ReturnType::Same, Given, overlay).least(3),
    define("split_part", &[Text, Text, Int], ReturnType::Text, Always, split_part),
    define("concat_ws", &[Text], ReturnType::Text, First, concat_ws).more(Arg::TextOrTexts),
    define("elt", &[Int, TextOrBytes], ReturnType::Last, Always, elt).more(TextOrBytes),
    define("reverse", &[Text], ReturnType::Text, Given, reverse),
    define("raise_error", &[Text], ReturnType::Null, Always, raise_error),
    define("assert_true", &[Boolean, Text], ReturnType::Null, Always, assert_true),
];

fn upper(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        out.push_str(&strings.value(row).to_uppercase());
        Ok(true)
    })
}

fn lower(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        out.push_str(&strings.value(row).to_lowercase());
        Ok(true)
    })
}

/// Only spaces separate words.
fn initcap(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        strings.value(row).split_inclusive(' ').for_each(|word| capitalize(out, word, call.settings.spark_4));
        Ok(true)
    })
}

/// Appends a word in title case. Spark 3 goes through the lower case, from which a capital such as `İ` does not return.
pub(super) fn capitalize(out: &mut String, word: &str, keeps_capital: bool) {
    let lower = word.to_lowercase();
    let (Some(written), Some(c)) = (word.chars().next(), lower.chars().next()) else { return };
    let mut rest = c.len_utf8();
    match c {
        // The title case of these digraphs is the code point before their lower case.
        'ǆ' | 'ǉ' | 'ǌ' | 'ǳ' => out.extend(char::from_u32(u32::from(c) - 1)),
        _ if keeps_capital && written.is_uppercase() => {
            out.push(written);
            rest = written.to_lowercase().map(char::len_utf8).sum();
        }
        _ => out.extend(c.to_uppercase().take(1).chain(c.to_uppercase().skip(1).flat_map(char::to_lowercase))),
    }
    out.push_str(&lower[rest..]);
}

/// Whether a character is a combining diacritical mark, which belongs to the word before it.
pub(super) fn is_accent(c: char) -> bool {
    ('\u{300}'..='\u{36f}').contains(&c)
}

fn strip<'a>(name: &str, value: &'a str, set: &str) -> &'a str {
    let is_in_set = |c: char| set.contains(c);
    match name {
        "ltrim" => value.trim_start_matches(is_in_set),
        "rtrim" => value.trim_end_matches(is_in_set),
        _ => value.trim_matches(is_in_set),
    }
}

/// With two arguments, the characters to trim come first: `trim('xy', text)`.
fn trim(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let first = text(&args[0])?;
    let second = args.get(1).map(text).transpose()?;
    each_text(args, |row, out| {
        out.push_str(match &second {
            Some(second) => strip(call.name, second.value(row), first.value(row)),
            None => strip(call.name, first.value(row), " "),
        });
        Ok(true)
    })
}

/// Unlike `trim`, takes the string first.
fn btrim(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    let set = args.get(1).map(text).transpose()?;
    each_text(args, |row, out| {
        out.push_str(strip(call.name, strings.value(row), set.as_ref().map_or(" ", |set| set.value(row))));
        Ok(true)
    })
}

/// Appends the first `characters` characters, or nothing if that number is negative.
fn take(out: &mut String, from: &str, characters: i64) {
    out.extend(from.chars().take(usize::try_from(characters).unwrap_or(0)));
}

fn pad(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let length = numbers::<Int32Type>(&args[1])?;
    check_repetition(" ", arrow::compute::max(&length).unwrap_or(0))?;
    let at_left = call.name == "lpad";

    if matches!(call.returns, DataType::BinaryView) {
        let (strings, padding) = (bytes(&args[0])?, bytes(&args[2])?);
        return each_bytes(args, |row| {
            let wanted = usize::try_from(length.value(row)).unwrap_or(0);
            let (value, padding) = (strings.value(row), padding.value(row));
            let mut kept = value[..value.len().min(wanted)].to_vec();
            let fill: Vec<u8> = padding.iter().copied().cycle().take(wanted - kept.len()).collect();
            if at_left {
                kept.splice(0..0, fill);
            } else {
                kept.extend(fill);
            }
            Ok(Some(kept))
        });
    }

    let (strings, padding) = (text(&args[0])?, text(&args[2])?);
    each_text(args, |row, out| {
        let (value, padding) = (strings.value(row), padding.value(row));
        let missing = i64::from(length.value(row)) - i64::try_from(value.chars().count()).unwrap_or(i64::MAX);
        if missing <= 0 || padding.is_empty() {
            take(out, value, i64::from(length.value(row)));
            return Ok(true);
        }

        let fill = padding.chars().cycle().take(usize::try_from(missing).unwrap_or(0));
        if at_left {
            out.extend(fill);
            out.push_str(value);
        } else {
            out.push_str(value);
            out.extend(fill);
        }
        Ok(true)
    })
}

fn left(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let count = numbers::<Int32Type>(&args[1])?;
    if matches!(call.returns, DataType::BinaryView) {
        let strings = bytes(&args[0])?;
        return each_bytes(args, |row| {
            let kept = usize::try_from(count.value(row)).unwrap_or(0).min(strings.value(row).len());
            Ok(Some(strings.value(row)[..kept].to_vec()))
        });
    }

    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        take(out, strings.value(row), i64::from(count.value(row)));
        Ok(true)
    })
}

fn right(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, count) = (text(&args[0])?, numbers::<Int32Type>(&args[1])?);
    each_text(args, |row, out| {
        let value = strings.value(row);
        let kept = usize::try_from(count.value(row)).unwrap_or(0);
        let skipped = value.chars().count().saturating_sub(kept);
        if kept > 0 {
            out.extend(value.chars().skip(skipped));
        }
        Ok(true)
    })
}

/// Converts SQL's position and length to a zero-based start and exclusive end within a string of `characters`
/// characters. Positions count from 1, negative ones from the end. A range that starts before the string is shortened.
pub(crate) fn substring_bounds(characters: usize, position: i32, length: Option<i32>) -> (usize, usize) {
    let characters = i64::try_from(characters).unwrap_or(i64::MAX);
    let start = match position {
        0 => 0,
        1.. => i64::from(position) - 1,
        _ => characters + i64::from(position),
    };
    let end = length.map_or(i64::MAX, |length| start + i64::from(length));
    let clamp = |at: i64| usize::try_from(at.clamp(0, characters)).unwrap_or(0);
    (clamp(start), clamp(end).max(clamp(start)))
}

fn substring(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let position = numbers::<Int32Type>(&args[1])?;
    let length = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let length = |row: usize| length.as_ref().map(|l| l.value(row));

    if matches!(call.returns, DataType::BinaryView) {
        let strings = bytes(&args[0])?;
        return each_bytes(args, |row| {
            let value = strings.value(row);
            let (from, to) = substring_bounds(value.len(), position.value(row), length(row));
            Ok(Some(value[from..to].to_vec()))
        });
    }

    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        let value = strings.value(row);
        if value.is_ascii() {
            let (from, to) = substring_bounds(value.len(), position.value(row), length(row));
            out.push_str(&value[from..to]);
        } else {
            let (from, to) = substring_bounds(value.chars().count(), position.value(row), length(row));
            out.extend(value.chars().skip(from).take(to - from));
        }
        Ok(true)
    })
}

fn substring_index(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, delimiter, count) = (text(&args[0])?, text(&args[1])?, numbers::<Int32Type>(&args[2])?);
    each_text(args, |row, out| {
        let (value, delimiter, count) = (strings.value(row), delimiter.value(row), count.value(row));
        if delimiter.is_empty() || count == 0 {
            return Ok(true);
        }
        let nth = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX) - 1;
        out.push_str(if count > 0 {
            occurrences(value, delimiter).nth(nth).map_or(value, |offset| &value[..offset])
        } else {
            occurrences(value, delimiter).nth_back(nth).map_or(value, |offset| &value[offset + delimiter.len()..])
        });
        Ok(true)
    })
}

pub(crate) fn to_int(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}

fn length(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    if andiron_values::types::is_bytes(args[0].data_type()) {
        let strings = bytes(&args[0])?;
        return Ok(Arc::new(each::<Int32Type>(args, |row| Ok(Some(to_int(strings.value(row).len()))))?));
    }
    let strings = text(&args[0])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| Ok(Some(to_int(strings.value(row).chars().count()))))?))
}

fn octet_length(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = bytes(&args[0])?;
    let factor = if call.name == "bit_length" { 8 } else { 1 };
    Ok(Arc::new(each::<Int32Type>(args, |row| Ok(Some(to_int(strings.value(row).len() * factor))))?))
}

/// Returns the 1-based position of `part`, searching from position `from`, or 0 if it is not found.
fn find(haystack: &str, part: &str, from: i32) -> i32 {
    let Ok(from) = usize::try_from(from) else { return 0 };
    let Some(skipped) = from.checked_sub(1) else { return 0 };
    if part.is_empty() {
        return 1;
    }
    let Some((start, _)) = haystack.char_indices().nth(skipped) else { return 0 };
    haystack[start..].find(part).map_or(0, |offset| to_int(haystack[..start + offset].chars().count() + 1))
}

/// The byte offsets of all occurrences of `part`, including overlapping ones.
fn occurrences(haystack: &str, part: &str) -> impl DoubleEndedIterator<Item = usize> {
    haystack.char_indices().map(|(offset, _)| offset).filter(move |offset| haystack[*offset..].starts_with(part))
}

/// `instr(text, part[, start[, occurrence]])`; a negative start searches backwards.
fn instr(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, part) = (text(&args[0])?, text(&args[1])?);
    let number = |i: usize, row: usize| args.get(i).map_or(1, |a| a.as_primitive::<Int32Type>().value(row));
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let (value, part, start, nth) = (strings.value(row), part.value(row), number(2, row), number(3, row));
        if nth <= 0 {
            return Err(super::table::invalid_parameter("OCCURRENCE", call.name, "occurrence", "it must be positive"));
        }
        if part.is_empty() {
            return Ok(Some(1));
        }
        if start == 0 || (start > 0 && nth == 1) {
            return Ok(Some(find(value, part, start.saturating_abs())));
        }

        let (skipped, nth) = (start.unsigned_abs() as usize - 1, nth as usize - 1);
        let is_match = |(offset, _): &(usize, char)| value[*offset..].starts_with(part);
        let found = match start > 0 {
            true => value.char_indices().skip(skipped).filter(is_match).nth(nth),
            false => value.char_indices().rev().skip(skipped).filter(is_match).nth(nth),
        };
        Ok(Some(found.map_or(0, |(offset, _)| to_int(value[..offset].chars().count() + 1))))
    })?))
}

fn locate(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (part, strings) = (text(&args[0])?, text(&args[1])?);
    let from = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let found = strings.iter().zip(&part).enumerate().map(|(row, (value, part))| match &from {
        Some(from) if from.is_null(row) => Some(0),
        from => Some(find(value?, part?, from.as_ref().map_or(1, |from| from.value(row)))),
    });
    Ok(Arc::new(found.collect::<arrow::array::Int32Array>()))
}

fn contains(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, part) = (bytes(&args[0])?, bytes(&args[1])?);
    each_boolean(args, |row| {
        let (value, part) = (strings.value(row), part.value(row));
        Ok(Some(match call.name {
            "startswith" => value.starts_with(part),
            "endswith" => value.ends_with(part),
            _ => part.is_empty() || value.windows(part.len()).any(|window| window == part),
        }))
    })
}

fn ascii(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        Ok(Some(strings.value(row).chars().next().map_or(0, |c| i32::try_from(u32::from(c)).unwrap_or(0))))
    })?))
}

/// The Latin-1 character of the lowest byte, or an empty string for a negative number.
fn chr(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let code = numbers::<Int64Type>(&args[0])?;
    each_text(args, |row, out| {
        if let Ok(code) = u64::try_from(code.value(row)) {
            out.push(char::from(u8::try_from(code & 0xFF).unwrap_or(0)));
        }
        Ok(true)
    })
}

/// Checks that `text` repeated `times` times is within the result limit, and returns the non-negative count.
pub(super) fn check_repetition(text: &str, times: i32) -> Result<usize, SparkError> {
    let times = usize::try_from(times).unwrap_or(0);
    check_result_size(text.len().saturating_mul(times))?;
    Ok(times)
}

fn repeat(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, times) = (text(&args[0])?, numbers::<Int32Type>(&args[1])?);
    each_text(args, |row, out| {
        for _ in 0..check_repetition(strings.value(row), times.value(row))? {
            out.push_str(strings.value(row));
        }
        Ok(true)
    })
}

fn space(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let times = numbers::<Int32Type>(&args[0])?;
    each_text(args, |row, out| {
        out.extend(std::iter::repeat_n(' ', check_repetition(" ", times.value(row))?));
        Ok(true)
    })
}

fn replace(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, old) = (text(&args[0])?, text(&args[1])?);
    let new = args.get(2).map(text).transpose()?;
    each_text(args, |row, out| {
        let (value, old) = (strings.value(row), old.value(row));
        if old.is_empty() {
            out.push_str(value);
        } else {
            let new = new.as_ref().map_or("", |new| new.value(row));
            if new.len() > old.len() {
                check_result_size(value.len() + value.matches(old).count() * (new.len() - old.len()))?;
            }
            out.push_str(&value.replace(old, new));
        }
        Ok(true)
    })
}

fn translate(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, from, to) = (text(&args[0])?, text(&args[1])?, text(&args[2])?);
    each_text(args, |row, out| {
        for c in strings.value(row).chars() {
            match from.value(row).chars().position(|f| f == c) {
                Some(index) => out.extend(to.value(row).chars().nth(index)),
                None => out.push(c),
            }
        }
        Ok(true)
    })
}

fn overlay(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let position = numbers::<Int32Type>(&args[2])?;
    let length = args.get(3).map(numbers::<Int32Type>).transpose()?;
    // The length defaults to that of the replacement.
    let cut = |row: usize, size: usize, new: usize| {
        let length = length.as_ref().map(|l| l.value(row)).filter(|l| *l >= 0).unwrap_or(to_int(new));
        let (_, head) = substring_bounds(size, 1, Some(position.value(row).saturating_sub(1)));
        let (tail, _) = substring_bounds(size, position.value(row).saturating_add(length), None);
        (head, tail)
    };

    if matches!(call.returns, DataType::BinaryView) {
        let (strings, new) = (bytes(&args[0])?, bytes(&args[1])?);
        return each_bytes(args, |row| {
            let (value, new) = (strings.value(row), new.value(row));
            let (head, tail) = cut(row, value.len(), new.len());
            Ok(Some([&value[..head], new, &value[tail..]].concat()))
        });
    }

    let (strings, new) = (text(&args[0])?, text(&args[1])?);
    each_text(args, |row, out| {
        let (value, new) = (strings.value(row), new.value(row));
        let (head, tail) = cut(row, value.chars().count(), new.chars().count());
        out.extend(value.chars().take(head));
        out.push_str(new);
        out.extend(value.chars().skip(tail));
        Ok(true)
    })
}

fn split_part(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, delimiter, part) = (text(&args[0])?, text(&args[1])?, numbers::<Int32Type>(&args[2])?);
    each_text(args, |row, out| {
        let (value, delimiter, part) = (strings.value(row), delimiter.value(row), part.value(row));
        let parts: Vec<&str> = if delimiter.is_empty() { vec![value] } else { value.split(delimiter).collect() };
        out.push_str(nth_part(&parts, part)?);
        Ok(true)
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

/// Joins strings and the elements of string lists, skipping nulls.
fn concat_ws(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    enum Part {
        One(StringViewArray),
        Many(arrow::array::ListArray, StringViewArray),
    }

    let delimiter = text(&args[0])?;
    let parts = args[1..]
        .iter()
        .map(|arg| {
            if matches!(arg.data_type(), DataType::List(_)) {
                let lists = list(arg)?;
                let values = text(lists.values())?;
                return Ok(Part::Many(lists, values));
            }
            Ok(Part::One(text(arg)?))
        })
        .collect::<Result<Vec<_>, SparkError>>()?;

    each_text(&args[..1], |row, out| {
        let mut first = true;
        let mut add = |value: &str| {
            if !std::mem::take(&mut first) {
                append(out, delimiter.value(row))?;
            }
            append(out, value)
        };

        for part in &parts {
            match part {
                Part::One(values) if values.is_valid(row) => add(values.value(row))?,
                Part::Many(lists, values) if lists.is_valid(row) => {
                    range(lists.value_offsets(), row)
                        .filter(|i| values.is_valid(*i))
                        .try_for_each(|i| add(values.value(i)))?;
                }
                _ => {}
            }
        }
        Ok(true)
    })
}

fn elt(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let indices = numbers::<Int32Type>(&args[0])?;
    let values = args[1..].iter().map(bytes).collect::<Result<Vec<_>, _>>()?;
    let chosen = each_bytes(&args[..1], |row| {
        match usize::try_from(indices.value(row)).ok().and_then(|i| values.get(i.checked_sub(1)?)) {
            None if call.rules.ansi => Err(invalid_index(indices.value(row), values.len())),
            values => Ok(values.filter(|values| values.is_valid(row)).map(|values| values.value(row).to_vec())),
        }
    })?;
    Ok(arrow::compute::cast(&chosen, call.returns)?)
}

/// The ANSI error for an array index that is out of bounds.
pub(crate) fn invalid_index(index: i32, size: usize) -> SparkError {
    SparkError::new(
        Exception::ArrayIndex,
        "INVALID_ARRAY_INDEX",
        "22003",
        format!(
            "The index {index} is out of bounds. The array has {size} elements. Use the SQL function `get()` to tolerate accessing element at invalid index and return NULL instead. \
             If necessary set \"spark.sql.ansi.enabled\" to \"false\" to bypass this error."
        ),
    )
    .with("indexValue", index.to_string())
    .with("arraySize", size.to_string())
    .with("ansiConfig", "\"spark.sql.ansi.enabled\"")
}

fn assert_true(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (condition, message) = (args[0].as_boolean(), text(&args[1])?);
    if let Some(row) = (0..condition.len()).find(|row| condition.is_null(*row) || !condition.value(*row)) {
        let message = if message.is_valid(row) { message.value(row) } else { "null" };
        return Err(SparkError::new(Exception::Runtime, "USER_RAISED_EXCEPTION", "P0001", message.to_owned()));
    }
    Ok(arrow::array::new_null_array(call.returns, condition.len()))
}

/// `concat` of strings or binary values.
pub fn concat(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    if matches!(call.returns, DataType::BinaryView) {
        let parts = args.iter().map(bytes).collect::<Result<Vec<_>, _>>()?;
        return each_bytes(args, |row| {
            let values: Vec<&[u8]> = parts.iter().map(|part| part.value(row)).collect();
            check_result_size(values.iter().map(|value| value.len()).sum())?;
            Ok(Some(values.concat()))
        });
    }

    let parts = args.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    each_text(args, |row, out| {
        parts.iter().try_for_each(|part| append(out, part.value(row)))?;
        Ok(true)
    })
}

pub(crate) fn reverse(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    each_text(args, |row, out| {
        out.extend(strings.value(row).chars().rev());
        Ok(true)
    })
}

/// Fails with the first row's message, unless the batch is empty.
pub(crate) fn raise_error(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let strings = text(&args[0])?;
    match strings.iter().next() {
        Some(message) => Err(SparkError::new(
            Exception::Runtime,
            "USER_RAISED_EXCEPTION",
            "P0001",
            message.unwrap_or("null").to_owned(),
        )),
        None => Ok(arrow::array::new_null_array(call.returns, 0)),
    }
}

pub fn reverse_bytes(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = bytes(&args[0])?;
    each_bytes(args, |row| Ok(Some(values.value(row).iter().rev().copied().collect())))
}
