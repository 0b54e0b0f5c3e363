//! Text and bytes in other notations: hexadecimal, binary, Base64, character sets, URLs, other bases.

use arrow::array::ArrayRef;
use arrow::datatypes::{Int32Type, Int64Type};
use base64::Engine as _;

use super::table::{Arg, Call, Gives, Nulls, Out, Row, bytes, each_bytes, each_text, numbers, text};
use crate::{Exception, SparkError};

use Arg::{Any, Bytes, Int, Long, Text};
use Nulls::{Always, Given};

pub(crate) const TABLE: &[Row] = &[
    Row::new("hex", &[Any], Gives::Text, Always, hex),
    Row::new("unhex", &[Text], Gives::Bytes, Always, unhex),
    Row::new("bin", &[Long], Gives::Text, Given, bin),
    Row::new("conv", &[Text, Int, Int], Gives::Text, Always, conv),
    Row::new("base64", &[Bytes], Gives::Text, Given, base64),
    Row::new("unbase64", &[Text], Gives::Bytes, Given, unbase64),
    Row::new("encode", &[Text, Text], Gives::Bytes, Given, encode),
    Row::new("decode", &[Bytes, Text], Gives::Text, Given, decode),
    Row::new("to_binary", &[Text, Text], Gives::Bytes, Always, to_binary).least(1),
    Row::new("try_to_binary", &[Text, Text], Gives::Bytes, Always, to_binary).least(1),
    Row::new("url_encode", &[Text], Gives::Text, Given, url_encode),
    Row::new("url_decode", &[Text], Gives::Text, Always, url_decode),
    Row::new("try_url_decode", &[Text], Gives::Text, Always, url_decode),
];

fn write_hex(out: &mut String, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    for byte in bytes {
        out.push(char::from(DIGITS[usize::from(byte >> 4)]));
        out.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
}

fn hex(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    if args[0].data_type().is_numeric() {
        let values = numbers::<Int64Type>(&args[0])?;
        return each_text(args, |row, out| {
            out.push_str(&format!("{:X}", values.value(row)));
            Ok(true)
        });
    }
    let values = bytes(&args[0])?;
    each_text(args, |row, out| {
        write_hex(out, values.value(row));
        Ok(true)
    })
}

/// Bytes of hexadecimal digits; a lone first one is a byte by itself.
fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().map(|c| c.to_digit(16).and_then(|d| u8::try_from(d).ok())).collect::<Option<Vec<_>>>()?;
    let (head, pairs) = digits.split_at(digits.len() % 2);
    Some(head.iter().copied().chain(pairs.chunks(2).map(|pair| pair[0] << 4 | pair[1])).collect())
}

fn unhex(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = text(&args[0])?;
    each_bytes(args, |row| Ok(from_hex(values.value(row))))
}

fn bin(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = numbers::<Int64Type>(&args[0])?;
    each_text(args, |row, out| {
        out.push_str(&format!("{:b}", values.value(row)));
        Ok(true)
    })
}

/// From one base to another. Digits end at the first one that the base does not have; a negative target base keeps the sign.
fn conv(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (values, from, to) = (text(&args[0])?, numbers::<Int32Type>(&args[1])?, numbers::<Int32Type>(&args[2])?);
    each_text(args, |row, out| {
        let (from, to) = (from.value(row), to.value(row));
        let value = values.value(row).trim();
        if !(2..=36).contains(&from) || !(2..=36).contains(&to.abs()) || value.is_empty() {
            return Ok(false);
        }
        let (negative, digits) = value.strip_prefix('-').map_or((false, value), |digits| (true, digits));
        let base = u64::from(from.unsigned_abs());
        let mut size = 0u64;
        for digit in digits.chars().map_while(|c| c.to_digit(from.unsigned_abs())) {
            // Too large a number is the largest one.
            size = size.checked_mul(base).and_then(|s| s.checked_add(u64::from(digit))).unwrap_or(u64::MAX);
        }
        let mut sign = false;
        if negative && to > 0 {
            size = if size > i64::MAX.unsigned_abs() { u64::MAX } else { size.wrapping_neg() };
        } else if to < 0 {
            let signed = if negative { size.wrapping_neg() } else { size }.cast_signed();
            (sign, size) = (signed < 0, signed.unsigned_abs());
        }
        let base = u64::from(to.unsigned_abs());
        let mut reversed = Vec::new();
        loop {
            let digit = u32::try_from(size % base).unwrap_or(0);
            reversed.extend(char::from_digit(digit, 36).map(|c| c.to_ascii_uppercase()));
            size /= base;
            if size == 0 {
                break;
            }
        }
        if sign {
            out.push('-');
        }
        out.extend(reversed.iter().rev());
        Ok(true)
    })
}

fn base64(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = bytes(&args[0])?;
    each_text(args, |row, out| {
        base64::engine::general_purpose::STANDARD.encode_string(values.value(row), out);
        Ok(true)
    })
}

/// As Java's MIME decoder: what is no letter of the alphabet is passed over.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let letters: String = text.chars().filter(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '/')).collect();
    base64::engine::general_purpose::STANDARD_NO_PAD.decode(letters).ok()
}

fn unbase64(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = text(&args[0])?;
    each_bytes(args, |row| {
        let value = values.value(row);
        from_base64(value)
            .map(Some)
            .ok_or_else(|| SparkError::plain(Exception::IllegalArgument, format!("Input is no Base64: '{value}'")))
    })
}

/// Java's character sets that Spark names.
enum Charset {
    Utf8,
    Latin1,
    Ascii,
    /// Big-endian or not, and whether a mark says so.
    Utf16(bool, bool),
    Utf32,
}

impl Charset {
    fn of(function: &str, name: &str) -> Result<Self, SparkError> {
        Ok(match name.to_ascii_uppercase().as_str() {
            "UTF-8" | "UTF8" => Self::Utf8,
            "ISO-8859-1" | "LATIN1" => Self::Latin1,
            "US-ASCII" | "ASCII" => Self::Ascii,
            "UTF-16" => Self::Utf16(true, true),
            "UTF-16BE" => Self::Utf16(true, false),
            "UTF-16LE" => Self::Utf16(false, false),
            "UTF-32" => Self::Utf32,
            _ => {
                return Err(SparkError::new(
                    Exception::IllegalArgument,
                    "INVALID_PARAMETER_VALUE.CHARSET",
                    "22023",
                    format!(
                        "The value of parameter(s) `charset` in `{function}` is invalid: expects one of the 'iso-8859-1', 'us-ascii', 'utf-16', 'utf-16be', 'utf-16le', 'utf-32', 'utf-8', but got '{name}'."
                    ),
                ));
            }
        })
    }

    /// What the set does not have becomes a question mark.
    fn encode(&self, text: &str) -> Vec<u8> {
        let narrow = |most: u32| {
            text.chars()
                .map(|c| u8::try_from(u32::from(c)).ok().filter(|b| u32::from(*b) <= most).unwrap_or(b'?'))
                .collect()
        };
        match self {
            Self::Utf8 => text.as_bytes().to_vec(),
            Self::Latin1 => narrow(0xFF),
            Self::Ascii => narrow(0x7F),
            Self::Utf16(big, mark) => {
                let units = mark.then_some(0xFEFF).into_iter().chain(text.encode_utf16());
                units.flat_map(|unit| if *big { unit.to_be_bytes() } else { unit.to_le_bytes() }).collect()
            }
            Self::Utf32 => text.chars().flat_map(|c| u32::from(c).to_be_bytes()).collect(),
        }
    }

    fn decode(&self, bytes: &[u8], out: &mut String) {
        match self {
            Self::Utf8 => out.push_str(&String::from_utf8_lossy(bytes)),
            Self::Latin1 => out.extend(bytes.iter().copied().map(char::from)),
            Self::Ascii => out
                .extend(bytes.iter().map(|b| if b.is_ascii() { char::from(*b) } else { char::REPLACEMENT_CHARACTER })),
            Self::Utf16(big, mark) => {
                let (big, bytes) = match bytes {
                    [0xFE, 0xFF, rest @ ..] if *mark => (true, rest),
                    [0xFF, 0xFE, rest @ ..] if *mark => (false, rest),
                    _ => (*big, bytes),
                };
                let units = bytes.chunks(2).map(|pair| match *pair {
                    [a, b] if big => u16::from_be_bytes([a, b]),
                    [a, b] => u16::from_le_bytes([a, b]),
                    _ => 0xFFFD,
                });
                out.extend(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
            }
            Self::Utf32 => out.extend(bytes.chunks(4).map(|unit| {
                let code = <[u8; 4]>::try_from(unit).ok().map(u32::from_be_bytes);
                code.and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER)
            })),
        }
    }
}

fn encode(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (values, charset) = (text(&args[0])?, text(&args[1])?);
    each_bytes(args, |row| Ok(Some(Charset::of(call.name, charset.value(row))?.encode(values.value(row)))))
}

fn decode(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (values, charset) = (bytes(&args[0])?, text(&args[1])?);
    each_text(args, |row, out| {
        Charset::of(call.name, charset.value(row))?.decode(values.value(row), out);
        Ok(true)
    })
}

fn to_binary(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = text(&args[0])?;
    let format = args.get(1).map(text).transpose()?;
    each_bytes(args, |row| {
        let value = values.value(row);
        let format = format.as_ref().map_or("hex", |format| format.value(row)).to_lowercase();
        let parsed = match format.as_str() {
            "hex" => from_hex(value),
            "utf-8" | "utf8" => Some(value.as_bytes().to_vec()),
            "base64" => base64::engine::general_purpose::STANDARD.decode(value).ok(),
            _ => None,
        };
        if parsed.is_none() && !call.name.starts_with("try_") {
            return Err(SparkError::new(
                Exception::IllegalArgument,
                "CONVERSION_INVALID_INPUT",
                "22018",
                format!(
                    "The value '{value}' (\"STRING\") cannot be converted to \"BINARY\" because it is malformed. Correct the value as per the syntax, or change its format. Use `try_to_binary` to tolerate malformed input and return NULL instead."
                ),
            ));
        }
        Ok(parsed)
    })
}

fn url_encode(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = text(&args[0])?;
    each_text(args, |row, out| {
        for byte in values.value(row).bytes() {
            match byte {
                b' ' => out.push('+'),
                b'.' | b'-' | b'*' | b'_' => out.push(char::from(byte)),
                byte if byte.is_ascii_alphanumeric() => out.push(char::from(byte)),
                byte => {
                    out.push('%');
                    write_hex(out, &[byte]);
                }
            }
        }
        Ok(true)
    })
}

fn url_decode(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let values = text(&args[0])?;
    each_text(args, |row, out| {
        let value = values.value(row);
        match from_url(value) {
            Some(decoded) => out.push_str(&decoded),
            None if call.name.starts_with("try_") => return Ok(false),
            None => {
                return Err(SparkError::new(
                    Exception::IllegalArgument,
                    "CANNOT_DECODE_URL",
                    "22546",
                    format!(
                        "The provided URL cannot be decoded: {value}. Please ensure that the URL is properly formatted and try again."
                    ),
                ));
            }
        }
        Ok(true)
    })
}

fn from_url(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'+' => out.push(b' '),
            b'%' => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                let (high, low) = (digit()?, digit()?);
                out.push(u8::try_from(high * 16 + low).ok()?);
            }
            byte => out.push(byte),
        }
    }
    Some(String::from_utf8_lossy(&out).into_owned())
}

/// What `to_char` makes of bytes.
pub(crate) fn bytes_to_char(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (values, format) = (bytes(&args[0])?, text(&args[1])?);
    each_text(args, |row, out| {
        let value = values.value(row);
        match format.value(row).to_lowercase().as_str() {
            "base64" => base64::engine::general_purpose::STANDARD.encode_string(value, out),
            "hex" => write_hex(out, value),
            "utf-8" => out.push_str(&String::from_utf8_lossy(value)),
            other => {
                return Err(SparkError::new(
                    Exception::IllegalArgument,
                    "INVALID_PARAMETER_VALUE.BINARY_FORMAT",
                    "22023",
                    format!(
                        "The value of parameter(s) `format` in `to_char` is invalid: expects one of binary formats 'base64', 'hex', 'utf-8', but got '{other}'."
                    ),
                ));
            }
        }
        Ok(true)
    })
}
