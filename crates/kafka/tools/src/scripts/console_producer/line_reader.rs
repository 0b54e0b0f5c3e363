//! Lines of text to records: `org.apache.kafka.tools.LineMessageReader`.

use std::collections::BTreeMap;

use andiron_java::regex::Pattern;

use crate::failure::JavaException;

const KAFKA: &str = "org.apache.kafka.common.KafkaException";

/// The parts of one input line.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    pub(super) headers: Vec<(String, Option<String>)>,
}

#[derive(Debug)]
pub(super) struct LineReader {
    pub(super) parse_key: bool,
    key_separator: String,
    parse_headers: bool,
    headers_delimiter: String,
    headers_separator: Pattern,
    headers_key_separator: String,
    ignore_error: bool,
    null_marker: Option<String>,
    /// The number of lines read so far.
    pub(super) number: u64,
}

impl LineReader {
    pub(super) fn new(properties: &BTreeMap<String, String>) -> Result<LineReader, JavaException> {
        let flag = |name: &str| properties.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let text = |name: &str, default: &str| properties.get(name).map_or(default, String::as_str).to_owned();
        let key_separator = text("key.separator", "\t");
        let headers_delimiter = text("headers.delimiter", "\t");
        let headers_separator = text("headers.separator", ",");
        let headers_key_separator = text("headers.key.separator", ":");
        let null_marker = properties.get("null.marker").cloned();
        let pattern = Pattern::new(&headers_separator).map_err(|error| {
            JavaException::new("java.util.regex.PatternSyntaxException", format!("{error} near {headers_separator}"))
        })?;
        let marker = null_marker.as_deref();
        let clashes = [
            (headers_delimiter == headers_separator, "headers.delimiter and headers.separator may not be equal"),
            (
                headers_delimiter == headers_key_separator,
                "headers.delimiter and headers.key.separator may not be equal",
            ),
            (
                headers_separator == headers_key_separator,
                "headers.separator and headers.key.separator may not be equal",
            ),
            (marker == Some(key_separator.as_str()), "null.marker and key.separator may not be equal"),
            (marker == Some(headers_separator.as_str()), "null.marker and headers.separator may not be equal"),
            (marker == Some(headers_delimiter.as_str()), "null.marker and headers.delimiter may not be equal"),
            (marker == Some(headers_key_separator.as_str()), "null.marker and headers.key.separator may not be equal"),
        ];
        if let Some((_, message)) = clashes.iter().find(|(clash, _)| *clash) {
            return Err(JavaException::new(KAFKA, *message));
        }

        Ok(LineReader {
            parse_key: flag("parse.key"),
            key_separator,
            parse_headers: flag("parse.headers"),
            headers_delimiter,
            headers_separator: pattern,
            headers_key_separator,
            ignore_error: flag("ignore.error"),
            null_marker,
            number: 0,
        })
    }

    /// Parses the next line.
    pub(super) fn read(&mut self, line: &str) -> Result<Line, JavaException> {
        self.number += 1;
        let (headers, rest) =
            self.split_field(self.parse_headers, line, line, &self.headers_delimiter, "headers delimiter")?;
        let (key, value) = self.split_field(self.parse_key, line, rest, &self.key_separator, "key separator")?;
        let headers = match headers.filter(|headers| !self.is_null(headers)) {
            Some(headers) => self.headers(headers)?,
            None => Vec::new(),
        };
        let kept = |text: &str| (!self.is_null(text)).then(|| text.to_owned());
        Ok(Line { key: key.and_then(kept), value: kept(value), headers })
    }

    fn is_null(&self, text: &str) -> bool {
        self.null_marker.as_deref() == Some(text)
    }

    /// Splits `rest` at the first separator, if `enabled`.
    fn split_field<'l>(
        &self,
        enabled: bool,
        line: &str,
        rest: &'l str,
        separator: &str,
        name: &str,
    ) -> Result<(Option<&'l str>, &'l str), JavaException> {
        if !enabled {
            return Ok((None, rest));
        }
        match rest.split_once(separator) {
            Some((before, after)) => Ok((Some(before), after)),
            None if self.ignore_error => Ok((None, rest)),
            None => Err(JavaException::new(KAFKA, format!("No {name} found on line number {}: '{line}'", self.number))),
        }
    }

    fn headers(&self, text: &str) -> Result<Vec<(String, Option<String>)>, JavaException> {
        let mut pairs =
            self.headers_separator.split(text).map_err(|error| JavaException::new(KAFKA, error.to_string()))?;
        // Like Java's `split`, drop trailing empty strings, but keep the only one.
        while pairs.len() > 1 && pairs.last().is_some_and(|pair| pair.is_empty()) {
            pairs.pop();
        }
        pairs.into_iter().map(|pair| self.header(pair)).collect()
    }

    fn header(&self, pair: &str) -> Result<(String, Option<String>), JavaException> {
        let Some((key, value)) = pair.split_once(self.headers_key_separator.as_str()) else {
            if self.ignore_error {
                return Ok((pair.to_owned(), None));
            }
            let number = self.number;
            return Err(JavaException::new(
                KAFKA,
                format!("No header key separator found in pair '{pair}' on line number {number}"),
            ));
        };
        if self.is_null(key) {
            let marker = self.null_marker.as_deref().unwrap_or_default();
            return Err(JavaException::new(
                KAFKA,
                format!("Header keys should not be equal to the null marker '{marker}' as they can't be null"),
            ));
        }
        Ok((key.to_owned(), (!self.is_null(value)).then(|| value.to_owned())))
    }
}

#[cfg(test)]
mod tests;
