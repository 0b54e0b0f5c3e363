//! Spark's 32-bit Murmur3.

#[derive(Clone, Copy)]
pub struct Murmur(pub u32);

impl Murmur {
    #[inline]
    pub fn mix(self, word: u32) -> Self {
        Self(self.mix_tail(word).0.rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64))
    }

    /// How standard Murmur3 mixes the bytes after the last whole word.
    #[inline]
    pub fn mix_tail(self, word: u32) -> Self {
        Self(self.0 ^ word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593))
    }

    #[inline]
    pub fn finalize(self, length: u32) -> Self {
        let mut h = self.0 ^ length;
        h = (h ^ (h >> 16)).wrapping_mul(0x85eb_ca6b);
        h = (h ^ (h >> 13)).wrapping_mul(0xc2b2_ae35);
        Self(h ^ (h >> 16))
    }
}

/// Unlike standard Murmur3, Spark mixes each trailing byte as a sign-extended word of its own.
#[inline]
pub fn murmur3(value: &[u8], seed: u32) -> u32 {
    let (words, rest) = value.as_chunks::<4>();
    let hash = words.iter().fold(Murmur(seed), |hash, word| hash.mix(u32::from_le_bytes(*word)));
    let hash = rest.iter().fold(hash, |hash, byte| hash.mix(i32::from(byte.cast_signed()).cast_unsigned()));
    hash.finalize(u32::try_from(value.len()).unwrap_or(u32::MAX)).0
}
