//! PEM as Java's client reads it: anything may stand before and between the entries, and blanks may stand for line ends, as
//! they do where a whole file was put into one property.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// One entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    /// What stands behind BEGIN, such as `CERTIFICATE`.
    pub(crate) label: String,
    pub(crate) der: Vec<u8>,
}

/// All entries; the text of what cannot be decoded is never repeated, for it may be a key.
pub(crate) fn entries(text: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let mut rest = text;
    while let Some((_, after)) = rest.split_once("-----BEGIN") {
        let (label, after) = after.split_once("-----").ok_or("a line that begins with BEGIN has no end")?;
        let label = label.split_whitespace().collect::<Vec<_>>().join(" ");
        let (body, after) = after.split_once("-----END").ok_or_else(|| format!("the END of {label} is missing"))?;
        rest = after.split_once("-----").map_or("", |(_, rest)| rest);
        // Lines such as `Proc-Type: 4,ENCRYPTED`, which only an old kind of encrypted key has.
        if body.contains("ENCRYPTED") && body.contains("Proc-Type") {
            return Err(format!(
                "{label} is encrypted in the old format of OpenSSL; `openssl pkcs8 -topk8` writes one that can be read"
            ));
        }
        let digits: String = body.lines().filter(|line| !line.contains(':')).flat_map(str::split_whitespace).collect();
        let der = STANDARD.decode(digits).map_err(|_| format!("{label} is not in base 64"))?;
        entries.push(Entry { label, der });
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_among_other_text_and_on_one_line() {
        let text = "Bag Attributes\n  a: b\n-----BEGIN CERTIFICATE-----\nAQID\n BA==\n-----END CERTIFICATE-----\r\nx\r\n\
                    -----BEGIN PRIVATE KEY----- BQY= -----END PRIVATE KEY-----";
        let found: Vec<_> = entries(text).unwrap().into_iter().map(|entry| (entry.label, entry.der)).collect();
        assert_eq!(found, [("CERTIFICATE".to_owned(), vec![1, 2, 3, 4]), ("PRIVATE KEY".to_owned(), vec![5, 6])]);
        assert_eq!(entries("nothing").unwrap(), []);
    }

    #[test]
    fn what_is_cut_or_garbled_is_named_and_not_shown() {
        for (text, words) in [
            ("-----BEGIN PRIVATE KEY-----\nc2VjcmV0", "the END of PRIVATE KEY is missing"),
            ("-----BEGIN PRIVATE KEY-----\n!secret\n-----END PRIVATE KEY-----", "PRIVATE KEY is not in base 64"),
            (
                "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: x\n\nc2Vj\n-----END RSA PRIVATE KEY-----",
                "openssl pkcs8",
            ),
        ] {
            let error = entries(text).unwrap_err();
            assert!(error.contains(words) && !error.contains("secret"), "{error}");
        }
    }
}
