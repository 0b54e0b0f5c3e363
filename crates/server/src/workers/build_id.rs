//! Identifies the running binary. The encoding of plans may differ between any two builds of one package version.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, Read};

/// Linkers put the notes of an ELF file into its first page.
const HEAD_BYTES: u64 = 4096;
const BLOCK_BYTES: u64 = 1 << 20;
/// The type `NT_GNU_BUILD_ID` and the owner of the note, which its content follows.
const NOTE: &[u8] = b"\x03\0\0\0GNU\0";

/// Such as `0.1.0+627bd08b74ed2998`.
pub(super) fn version() -> io::Result<String> {
    let id = read(File::open(crate::engine_process::program()?)?)?;
    Ok(format!("{}+{id:016x}", env!("CARGO_PKG_VERSION")))
}

/// The start of the linker's build id, or else a hash of the whole file.
fn read(mut binary: impl Read) -> io::Result<u64> {
    let mut block = Vec::new();
    binary.by_ref().take(HEAD_BYTES).read_to_end(&mut block)?;
    let noted = block.windows(NOTE.len() + size_of::<u64>()).find_map(|bytes| bytes.strip_prefix(NOTE)?.first_chunk());
    if let Some(id) = noted {
        return Ok(u64::from_be_bytes(*id));
    }

    let mut hasher = DefaultHasher::new();
    while !block.is_empty() {
        hasher.write(&block);
        block.clear();
        binary.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)?;
    }
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binaries_without_a_note_differ_by_their_last_byte() {
        let id = |last: u8| read(io::repeat(0).take(2 * BLOCK_BYTES).chain(&[last][..])).unwrap();
        assert_eq!(id(1), id(1));
        assert_ne!(id(1), id(2));
    }
}
