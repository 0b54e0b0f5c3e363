//! URL functions, which follow `java.net.URI` and `URLEncoder`.

use andiron_values::{Exception, SparkError};
use arrow::array::ArrayRef;

use super::arithmetic::Mode;
use super::properties::Collated;
use super::regex::Patterns;
use super::table::Arg::Text;
use super::table::{ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each_text, text};

pub const TABLE: &[FunctionDef] = &[
    define("url_encode", &[Text], ReturnType::Text, Nulls::Always, url_encode).collated(Collated::Reads),
    define("url_decode", &[Text], ReturnType::Text, Nulls::Always, url_decode)
        .fails(Fails::ForBadInput)
        .collated(Collated::Reads),
    define("try_url_decode", &[Text], ReturnType::Text, Nulls::Always, url_decode),
    define("parse_url", &[Text, Text, Text], ReturnType::Text, Nulls::Always, parse_url)
        .least(2)
        .fails(Fails::ForBadInputIfAnsi),
    define("try_parse_url", &[Text, Text, Text], ReturnType::Text, Nulls::Always, parse_url).least(2),
];

fn url_encode(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = text(&args[0])?;
    each_text(args, |row, out| {
        out.extend(form_urlencoded::byte_serialize(values.value(row).as_bytes()));
        Ok(true)
    })
}

fn url_decode(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = text(&args[0])?;
    each_text(args, |row, out| {
        let value = values.value(row);
        match percent_decode(value) {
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

fn percent_decode(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'+' => out.push(b' '),
            b'%' => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                let high = digit()?;
                let low = digit()?;
                out.push(u8::try_from(high * 16 + low).ok()?);
            }
            byte => out.push(byte),
        }
    }
    Some(String::from_utf8_lossy(&out).into_owned())
}

fn split(text: &str, separator: u8) -> (&str, Option<&str>) {
    // For such short text a loop is faster than the searcher of `split_once`.
    text.bytes().position(|byte| byte == separator).map_or((text, None), |at| (&text[..at], Some(&text[at + 1..])))
}

/// Whether Java takes this for an address or a host name. Any other authority has no host and no user.
fn is_host(host: &str) -> bool {
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return split(address, b'%').0.parse::<std::net::Ipv6Addr>().is_ok();
    }
    let is_label = |label: &[u8]| {
        !matches!(label, [] | [b'-', ..] | [.., b'-']) && label.iter().all(|b| b.is_ascii_alphanumeric() || *b == b'-')
    };
    let name = host.strip_suffix('.').unwrap_or(host).as_bytes();
    let is_address = || host.split('.').count() == 4 && host.split('.').all(|part| part.parse::<u8>().is_ok());
    let last_dot = name.iter().rposition(|b| *b == b'.');
    let ends_with_word = last_dot.is_none_or(|at| name.get(at + 1).is_some_and(u8::is_ascii_alphabetic));
    name.split(|b| *b == b'.').all(is_label) && (ends_with_word || is_address())
}

/// Appends the value of a query's parameter. Spark puts the key into a regular expression as it is.
fn write_parameter(query: &str, key: &str, patterns: &mut Patterns, out: &mut String) -> Result<bool, SparkError> {
    if !key.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-%".contains(&b))
        && let Ok(pattern) = patterns.get("parse_url", &format!("(&|^){key}=([^&]*)"))
    {
        let mut is_found = false;
        pattern.each_match(query, true, |found| {
            is_found = true;
            out.push_str(found.group(2));
            Ok(false)
        })?;
        return Ok(is_found);
    }
    let value = query.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='));
    out.extend(value);
    Ok(value.is_some())
}

fn is_illegal(c: char) -> bool {
    matches!(c, '"' | '<' | '>' | '\\' | '^' | '`' | '{' | '|' | '}') || c.is_whitespace() || c.is_control()
}

/// Extracts a part of a URL. Returns `None` if the URL is invalid, and `Some(None)` if it lacks the part.
fn url_part<'a>(url: &'a str, part: &str) -> Option<Option<&'a str>> {
    // Most URLs have no escape, bracket or rare character. Without an early exit, this loop is vectorized.
    let is_plain = url
        .bytes()
        .fold(true, |is_plain, b| is_plain & matches!(b, b'&'..=b';' | b'=' | b'?'..=b'Z' | b'a'..=b'z' | b'#' | b'_'));
    if !is_plain && (url.contains(is_illegal) || (url.contains('%') && percent_decode(url).is_none())) {
        return None;
    }

    let (rest, fragment) = split(url, b'#');
    if fragment.is_some_and(|text| text.contains('#')) {
        return None;
    }
    let is_scheme = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"+-.".contains(&b))
    };
    let (scheme, rest) = match rest.split_once(':').filter(|(scheme, _)| !scheme.contains(['/', '?'])) {
        Some((scheme, rest)) if !is_scheme(scheme) || rest.is_empty() => {
            return None;
        }
        Some((scheme, rest)) => (Some(scheme), rest),
        None => (None, rest),
    };

    let (authority, file) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len())),
        None => ("", rest),
    };
    let (user, server) = authority.split_once('@').map_or((None, authority), |(user, server)| (Some(user), server));
    let is_port = |port: &str| port.is_empty() || (!port.starts_with(['+', '-']) && port.parse::<i32>().is_ok());
    let host = server.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(server, |(host, _)| host);
    let is_host = is_host(host);

    // `mailto:a@b` has no further parts.
    let is_opaque = scheme.is_some() && !rest.starts_with('/');
    let without_brackets = [split(file, b'?').0, if is_host { user.unwrap_or_default() } else { authority }];
    let has_stray_bracket = !is_plain && !is_opaque && without_brackets.iter().any(|part| part.contains(['[', ']']));
    if has_stray_bracket || (rest == "//" && fragment.is_none()) {
        return None;
    }

    Some(match part {
        "PROTOCOL" => scheme,
        "REF" => fragment,
        _ if is_opaque => None,
        "AUTHORITY" if !authority.is_empty() => Some(authority),
        "HOST" if is_host => Some(host),
        "USERINFO" if is_host => user,
        "FILE" => Some(file),
        "PATH" => Some(split(file, b'?').0),
        "QUERY" => split(file, b'?').1,
        _ => None,
    })
}

fn parse_url(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let urls = text(&args[0])?;
    let parts = text(&args[1])?;
    let keys = args.get(2).map(text).transpose()?;
    let mut patterns = call.prepared.lease::<Patterns>();
    each_text(args, |row, out| {
        let url = urls.value(row);
        let part = parts.value(row);
        let found = match (url_part(url, part), &keys) {
            (_, Some(_)) if part != "QUERY" => None,
            (None, _) if call.mode() == Mode::Ansi => {
                let message = format!("The url is invalid: {url}. Use `try_parse_url` to return NULL instead.");
                return Err(SparkError::new(Exception::IllegalArgument, "INVALID_URL", "22P02", message));
            }
            (Some(Some(query)), Some(keys)) => return write_parameter(query, keys.value(row), &mut patterns, out),
            (found, _) => found.flatten(),
        };
        out.extend(found);
        Ok(found.is_some())
    })
}
