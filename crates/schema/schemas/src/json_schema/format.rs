//! The `format` keyword, as Confluent's serializer asserts it.
//!
//! For drafts 4 to 7 it uses the everit library, which relies on `java.time`, `java.net.URI` and Commons Validator.
//! The checks here accept every string that those accept, and a few more: they have no list of top-level domains and
//! do not convert international domain names. `regex` and `uri-template` are not checked. From draft 2019-09 on,
//! `format` is only an annotation.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::json::Json;

const HOSTNAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;
const LOCAL_PART_CHARS_MAX: usize = 64;

/// A draft of JSON Schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    /// 2019-09 or 2020-12.
    Modern,
}

impl Draft {
    /// The draft that `$schema` names. Confluent treats a missing or unknown one as draft 7.
    pub(super) fn of(document: &Json) -> Draft {
        let uri = document.get("$schema").and_then(Json::as_str).unwrap_or_default();
        let uri = uri.strip_suffix('#').unwrap_or(uri);
        match uri.strip_prefix("http://").or_else(|| uri.strip_prefix("https://")).unwrap_or_default() {
            "json-schema.org/draft-04/schema" | "json-schema.org/schema" => Draft::V4,
            "json-schema.org/draft-06/schema" => Draft::V6,
            "json-schema.org/draft/2019-09/schema" | "json-schema.org/draft/2020-12/schema" => Draft::Modern,
            _ => Draft::V7,
        }
    }
}

/// Whether `text` is valid in `format`. Every string is valid in a format that the draft does not assert.
pub(super) fn is_valid(format: &str, text: &str, draft: Draft) -> bool {
    use Draft::{Modern, V4, V6, V7};
    match (format, draft) {
        (_, Modern) => true,
        ("date-time", _) => text.split_once('T').is_some_and(|(date, time)| is_date(date, true) && is_time(time)),
        ("date", V7) => is_date(text, false),
        ("time", V7) => is_time(text),
        ("email", _) => is_email(text),
        ("hostname", _) => is_hostname(text),
        ("ipv4", _) => text.parse::<Ipv4Addr>().is_ok(),
        ("ipv6", _) => is_ipv6(text),
        ("uri", V4) | ("uri-reference", V6 | V7) => is_uri_reference(text),
        ("uri", V6) => is_uri_reference(text) && (split_scheme(text).is_some() || text.starts_with("//")),
        ("uri", V7) => is_uri_reference(text) && split_scheme(text).is_some(),
        ("json-pointer", V6 | V7) => is_json_pointer(text),
        ("relative-json-pointer", V7) => is_relative_json_pointer(text),
        _ => true,
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses `N` fields of two digits each.
fn two_digit_fields<const N: usize>(text: &str, separator: char) -> Option<[u8; N]> {
    let mut parts = text.split(separator);
    let mut fields = [0; N];
    for field in &mut fields {
        *field = parts.next().filter(|part| part.len() == 2 && is_digits(part))?.parse().ok()?;
    }
    parts.next().is_none().then_some(fields)
}

/// In a `date-time`, Java moves a day such as February 30 to the end of the month: `clamps_day`.
fn is_date(text: &str, clamps_day: bool) -> bool {
    let unsigned = text.strip_prefix(['+', '-']);
    let Some((year, rest)) = unsigned.unwrap_or(text).split_once('-') else { return false };
    let is_year = is_digits(year) && (year.len() == 4 || (year.len() > 4 && unsigned.is_some()));
    let (true, Ok(year), Some([month, day])) = (is_year, year.parse::<i64>(), two_digit_fields::<2>(rest, '-')) else {
        return false;
    };

    let days = match month {
        0 | 13.. => return false,
        _ if clamps_day => 31,
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    (1..=days).contains(&day)
}

/// A time with an offset. Java accepts 24:00:00, but no leap second and no lower-case `z`.
fn is_time(text: &str) -> bool {
    let local = text.strip_suffix('Z').or_else(|| {
        let (local, offset) = text.split_once(['+', '-'])?;
        matches!(two_digit_fields::<2>(offset, ':'), Some([0..60, 0..60])).then_some(local)
    });
    let Some(local) = local else { return false };

    let (clock, fraction) = local.split_once('.').unwrap_or((local, "0"));
    let is_clock = match two_digit_fields::<3>(clock, ':') {
        Some([0..24, 0..60, 0..60]) => true,
        Some([24, 0, 0]) => fraction.bytes().all(|digit| digit == b'0'),
        _ => false,
    };
    is_clock && is_digits(fraction) && fraction.len() <= 9
}

fn is_email(text: &str) -> bool {
    let Some((local, domain)) = text.rsplit_once('@') else { return false };
    let is_special = |c: char| c.is_ascii_control() || " ()<>@,;:[]".contains(c);
    let is_quoted = local.contains(['"', '\\']);
    let is_local = is_quoted || local.split('.').all(|atom| !atom.is_empty() && !atom.contains(is_special));

    let is_domain = match domain.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv4Addr>().is_ok() || is_ipv6(address),
        None => !domain.ends_with('.') && is_hostname(domain),
    };
    is_local && local.chars().count() <= LOCAL_PART_CHARS_MAX && is_domain
}

fn is_hostname(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let mut labels = text.strip_suffix('.').unwrap_or(text).split('.');
    !text.is_ascii() || (text.len() <= HOSTNAME_BYTES_MAX && labels.all(is_label))
}

/// Commons Validator allows a zone and a prefix length. It parses groups with `Integer.parseInt`, which accepts a sign
/// and the digits of other scripts, and treats a blank group as an empty one.
fn is_ipv6(text: &str) -> bool {
    let address = text.split(['%', '/']).next().unwrap_or_default();
    let is_blank = |group: &str| !group.is_empty() && group.bytes().all(|byte| byte <= b' ');
    if address.contains(':') && address.split(':').any(is_blank) {
        return true;
    }
    address.replace(|c: char| matches!(c, '+' | '-') || !c.is_ascii(), "0").parse::<Ipv6Addr>().is_ok()
}

/// Splits a URI into its scheme and the rest, if a colon precedes the path.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(scheme, _)| !scheme.contains(['/', '?', '#']))
}

fn is_uri_reference(text: &str) -> bool {
    let is_scheme_valid = split_scheme(text).is_none_or(|(scheme, rest)| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.'))
            && !rest.is_empty()
    });
    let has_illegal_character = text.contains(|c: char| c.is_control() || " \"<>\\^`{|}".contains(c));

    // In an IPv6 address, `%` introduces the zone.
    let is_escape = |rest: &str| rest.as_bytes().get(..2).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit));
    let are_escapes_valid = text.contains('[') || text.split('%').skip(1).all(is_escape);

    is_scheme_valid && !has_illegal_character && are_escapes_valid && text.matches('#').count() <= 1
}

fn is_json_pointer(text: &str) -> bool {
    (text.is_empty() || text.starts_with('/')) && text.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']))
}

/// everit does not check the escapes of a relative pointer, and allows `#` after a path.
fn is_relative_json_pointer(text: &str) -> bool {
    let text = text.strip_suffix('#').unwrap_or(text);
    let levels = text.split('/').next().unwrap_or_default();
    is_digits(levels) && (levels == "0" || !levels.starts_with('0')) && !text.contains('#')
}
