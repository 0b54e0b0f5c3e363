//! Search in bytes, eight at a time.

const ONES: u64 = 0x0101_0101_0101_0101;
const LOW: u64 = 0x7f7f_7f7f_7f7f_7f7f;

/// A byte in every place of a word.
#[inline]
pub fn repeated(byte: u8) -> u64 {
    u64::from(byte) * ONES
}

/// The highest bit of every byte of a word that is the same as in another word.
#[inline]
pub fn equal(word: u64, other: u64) -> u64 {
    let difference = word ^ other;
    !(((difference & LOW) + LOW) | difference | LOW)
}

/// Where the first byte is whose bit is set.
#[inline]
pub fn first(bits: u64) -> usize {
    (bits.trailing_zeros() / 8) as usize
}

/// The first place of one of two bytes.
#[inline]
pub fn find_either(a: u8, b: u8, bytes: &[u8]) -> Option<usize> {
    let (words, rest) = bytes.as_chunks::<8>();
    let (all_a, all_b) = (repeated(a), repeated(b));
    for (i, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let bits = equal(word, all_a) | equal(word, all_b);
        if bits != 0 {
            return Some(i * 8 + first(bits));
        }
    }
    let at = rest.iter().position(|byte| *byte == a || *byte == b)?;
    Some(words.len() * 8 + at)
}

/// The first place of a byte.
#[inline]
pub fn find(byte: u8, bytes: &[u8]) -> Option<usize> {
    find_either(byte, byte, bytes)
}

/// The first place of some text, which is not empty.
pub fn find_text(text: &[u8], bytes: &[u8]) -> Option<usize> {
    let (first, mut from) = (*text.first()?, 0);
    while let Some(at) = find(first, &bytes[from..]) {
        if bytes[from + at..].starts_with(text) {
            return Some(from + at);
        }
        from += at + 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{find, find_either, find_text};

    #[test]
    fn every_place_is_found() {
        let text = b"0123456789abcdefghi\x80\xff\x00";
        for (at, byte) in text.iter().enumerate() {
            assert_eq!(find(*byte, text), Some(at));
            assert_eq!(find_either(*byte, b'i', text), Some(at.min(18)));
            assert_eq!(find_text(&text[at..], text), Some(at));
        }
        assert_eq!(find(b'z', text), None);
        assert_eq!(find_text(b"aba", b"ababab"), Some(0));
        assert_eq!(find_text(b"bb", b"abab"), None);
    }
}
