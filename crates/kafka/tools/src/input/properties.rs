//! Java's properties files, with the complaints of Java's tools.

use andiron_metadata::config::{properties, text};

use crate::failure::JavaException;

/// The entries in order; of a name that stands twice the last one.
pub fn parse(bytes: &[u8]) -> Result<Vec<(String, String)>, JavaException> {
    let text = text::decode(bytes).map_err(|error| JavaException::new("java.io.IOException", error.to_string()))?;
    let given = properties::parse(&text).map_err(|_| JavaException::illegal("Malformed \\uxxxx encoding."))?;
    let mut entries: Vec<(String, String)> = Vec::with_capacity(given.len());
    for (name, value) in given {
        entries.retain(|(known, _)| *known != name);
        entries.push((name, value));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_stands_twice_has_its_last_value() {
        let read = parse(b"a=1\rb=2\r\na=3 ").map_err(|thrown| thrown.to_string());
        assert_eq!(read, Ok(vec![("b".to_owned(), "2".to_owned()), ("a".to_owned(), "3 ".to_owned())]));
    }

    #[test]
    fn what_is_wrong_with_a_file_is_said() {
        for (bytes, words) in [
            (&b"a\0=\x001\0"[..], "java.io.IOException: the file is in UTF-16 or UTF-32 without a byte order mark"),
            (b"a=\\u12", "java.lang.IllegalArgumentException: Malformed \\uxxxx encoding."),
        ] {
            let thrown = parse(bytes).err().map(|thrown| thrown.to_string()).unwrap_or_default();
            assert!(thrown.starts_with(words), "{thrown}");
        }
    }
}
