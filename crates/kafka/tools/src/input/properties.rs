//! Java's properties files, with the error messages of Kafka's tools.

use andiron_metadata::config::properties;

use crate::failure::JavaException;

/// Returns the entries in order. For a repeated name the last entry counts.
pub fn parse(bytes: &[u8]) -> Result<Vec<(String, String)>, JavaException> {
    parse_text(&andiron_text::decode(bytes).map_err(JavaException::io)?)
}

/// Like [`parse`], for a file that is decoded already.
pub(crate) fn parse_text(text: &str) -> Result<Vec<(String, String)>, JavaException> {
    let parsed = properties::parse(text).map_err(|_| JavaException::illegal_argument("Malformed \\uxxxx encoding."))?;
    let mut entries: Vec<(String, String)> = Vec::with_capacity(parsed.len());
    for (name, value) in parsed {
        entries.retain(|(known, _)| *known != name);
        entries.push((name, value));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_name_has_its_last_value() {
        let read = parse(b"a=1\rb=2\r\na=3 ").map_err(|exception| exception.to_string());
        assert_eq!(read, Ok(vec![("b".to_owned(), "2".to_owned()), ("a".to_owned(), "3 ".to_owned())]));
    }

    #[test]
    fn invalid_files_have_the_errors_of_java() {
        for (bytes, expected) in [
            (&b"a\0=\x001\0"[..], "java.io.IOException: the file has NUL characters"),
            (b"a=1\nb=\xe9", "java.io.IOException: line 2 is not valid UTF-8"),
            (b"a=\\u12", "java.lang.IllegalArgumentException: Malformed \\uxxxx encoding."),
        ] {
            let exception = parse(bytes).err().map(|exception| exception.to_string()).unwrap_or_default();
            assert!(exception.starts_with(expected), "{exception}");
        }
    }
}
