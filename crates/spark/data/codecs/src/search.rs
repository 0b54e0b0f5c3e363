//! Byte searches that examine eight bytes at a time.

const ONES: u64 = 0x0101_0101_0101_0101;
const LOW: u64 = 0x7f7f_7f7f_7f7f_7f7f;

/// Repeats a byte in all eight bytes of a word.
#[inline]
pub fn repeated(byte: u8) -> u64 {
    u64::from(byte) * ONES
}

/// Returns a mask with the high bit set in each byte where the two words are equal.
#[inline]
pub fn equal(word: u64, other: u64) -> u64 {
    let difference = word ^ other;
    !(((difference & LOW) + LOW) | difference | LOW)
}

/// Returns the index of the first byte that is set in a mask.
#[inline]
pub fn first(bits: u64) -> usize {
    (bits.trailing_zeros() / 8) as usize
}

/// Returns the index of the first byte that is `a` or `b`.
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

/// Returns the index of the first occurrence of a byte.
#[inline]
pub fn find(byte: u8, bytes: &[u8]) -> Option<usize> {
    find_either(byte, byte, bytes)
}

/// Returns the index of the first occurrence of `text`, or `None` if `text` is empty.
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
    fn a_match_is_found_at_every_index() {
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
