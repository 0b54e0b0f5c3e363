//! The hash of a key, which selects its bucket and its place in the bucket's indexes.

use twox_hash::XxHash3_64;

/// The number of buckets that keys fall into. It is part of the format.
pub(crate) const BUCKETS: usize = 1024;

/// XXH3 with 64 bits and the seed 0, of an encoded key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    #[inline]
    pub(crate) fn of(key: &[u8]) -> Self {
        Self(XxHash3_64::oneshot(key))
    }

    pub(crate) fn bucket(self) -> usize {
        (self.0 % BUCKETS as u64) as usize
    }

    /// The hash within a bucket. `HashTable` uses its lowest and highest bits, so those of the bucket go to the middle.
    pub(super) fn slot(self) -> u64 {
        self.0.rotate_right(32)
    }

    /// Bits that do not depend on the bucket.
    pub(super) fn fingerprint(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the reference implementation of XXH3. Stored state depends on them.
    #[test]
    fn the_hash_never_changes() {
        let cases: [(&[u8], u64, usize); 8] = [
            (b"", 0x2d06_8005_38d3_94c2, 194),
            (b"\x00", 0xc44b_dff4_074e_ecdb, 219),
            (b"\x02a", 0x9134_6750_400e_332e, 814),
            (b"\x03\x2c\x01", 0x6ab3_16b6_a889_78fe, 254),
            (b"\x0ftwelve letters", 0x0234_13df_03e4_bd7b, 379),
            (&[b'x'; 100], 0xc909_84ff_df50_ce42, 578),
            (&[b'x'; 200], 0x50ef_124f_b1e4_de53, 595),
            (&[b'x'; 2000], 0xb500_ad12_968c_7634, 564),
        ];
        for (key, hash, bucket) in cases {
            assert_eq!((KeyHash::of(key).0, KeyHash::of(key).bucket()), (hash, bucket));
        }
    }
}
