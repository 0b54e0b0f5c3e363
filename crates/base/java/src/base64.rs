//! `java.util.Base64`: decoding with both alphabets, and Java's messages for invalid input.

/// The message of Java's `IllegalArgumentException`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidBase64(String);

/// Which letters stand for 62 and 63.
#[derive(Debug, Clone, Copy)]
pub enum Alphabet {
    /// `+` and `/` (`getDecoder`).
    Basic,
    /// `-` and `_` (`getUrlDecoder`).
    Url,
}

impl Alphabet {
    fn value(self, letter: u8) -> Option<u32> {
        let value = match (letter, self) {
            (b'A'..=b'Z', _) => letter - b'A',
            (b'a'..=b'z', _) => letter - b'a' + 26,
            (b'0'..=b'9', _) => letter - b'0' + 52,
            (b'+', Alphabet::Basic) | (b'-', Alphabet::Url) => 62,
            (b'/', Alphabet::Basic) | (b'_', Alphabet::Url) => 63,
            _ => return None,
        };
        Some(u32::from(value))
    }
}

/// `Decoder.decode`: padding is optional, and the bits after the last byte are ignored.
pub fn decode(text: &str, alphabet: Alphabet) -> Result<Vec<u8>, InvalidBase64> {
    // Java encodes the text as ISO-8859-1, which replaces other characters with a question mark.
    let letters: Vec<u8> = text.chars().map(|c| u8::try_from(u32::from(c)).unwrap_or(b'?')).collect();
    if letters.len() == 1 {
        return Err(InvalidBase64("Input byte[] should at least have 2 bytes for base64 bytes".to_owned()));
    }

    let (mut decoded, mut unit, mut read, mut at) = (Vec::new(), 0u32, 0, 0);
    while let Some(letter) = letters.get(at) {
        at += 1;
        if *letter == b'=' {
            let lacks_second_pad = read == 2 && letters.get(at) != Some(&b'=');
            at += usize::from(read == 2);
            if read == 0 || lacks_second_pad {
                return Err(InvalidBase64("Input byte array has wrong 4-byte ending unit".to_owned()));
            }
            break;
        }

        let Some(value) = alphabet.value(*letter) else {
            let signed = i8::from_ne_bytes([*letter]);
            let sign = if signed < 0 { "-" } else { "" };
            return Err(InvalidBase64(format!("Illegal base64 character {sign}{:x}", signed.unsigned_abs())));
        };
        unit = unit << 6 | value;
        read += 1;
        if read == 4 {
            decoded.extend_from_slice(&unit.to_be_bytes()[1..]);
            (unit, read) = (0, 0);
        }
    }

    match read {
        1 => return Err(InvalidBase64("Last unit does not have enough valid bits".to_owned())),
        2 => decoded.push((unit >> 4) as u8),
        3 => decoded.extend_from_slice(&((unit >> 2) as u16).to_be_bytes()),
        _ => {}
    }
    if at < letters.len() {
        return Err(InvalidBase64(format!("Input byte array has incorrect ending byte at {at}")));
    }
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(text: &str, alphabet: Alphabet) -> Result<Vec<u8>, String> {
        decode(text, alphabet).map_err(|error| error.to_string())
    }

    #[test]
    fn text_is_decoded_with_and_without_padding() {
        for (text, bytes) in
            [("", &[][..]), ("YQ", b"a"), ("YQ==", b"a"), ("YWI=", b"ab"), ("YWJj", b"abc"), ("YR", b"a")]
        {
            assert_eq!(decoded(text, Alphabet::Basic), Ok(bytes.to_vec()), "{text}");
        }
        assert_eq!(decoded("+/8=", Alphabet::Basic), decoded("-_8=", Alphabet::Url));
    }

    #[test]
    fn invalid_input_has_the_messages_of_java() {
        for (text, why) in [
            ("y", "Input byte[] should at least have 2 bytes for base64 bytes"),
            ("a-bc", "Illegal base64 character 2d"),
            ("é123", "Illegal base64 character -17"),
            ("ж123", "Illegal base64 character 3f"),
            ("YWJjY", "Last unit does not have enough valid bits"),
            ("YQ=", "Input byte array has wrong 4-byte ending unit"),
            ("====", "Input byte array has wrong 4-byte ending unit"),
            ("YQ==YQ", "Input byte array has incorrect ending byte at 4"),
        ] {
            assert_eq!(decoded(text, Alphabet::Basic), Err(why.to_owned()), "{text}");
        }
    }
}
