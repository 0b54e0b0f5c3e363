//! The fast parser for strict JSON, which is simd-json with reused buffers.

use simd_json::{Buffers, Node, Tape};

/// The number of bytes that simd-json may read beyond the end of its input.
const PADDING_BYTES: usize = 64;

pub(super) struct StrictParser {
    buffers: Buffers,
    /// A padded copy of the input. simd-json unescapes in place, and Arrow's buffers are immutable.
    input: Vec<u8>,
    /// An empty tape that keeps its allocation between calls.
    spare: Tape<'static>,
}

impl StrictParser {
    pub(super) fn new() -> Self {
        Self { buffers: Buffers::new(1024), input: Vec::new(), spare: Tape(Vec::new()) }
    }

    /// Parses `text` and passes its tape to `consume`. Returns `None` if the text is not strict JSON.
    #[inline]
    pub(super) fn parse<T>(&mut self, text: &[u8], consume: impl FnOnce(&[Node<'_>]) -> T) -> Option<T> {
        self.input.clear();
        self.input.reserve(text.len() + PADDING_BYTES);
        self.input.extend_from_slice(text);
        self.input.resize(text.len() + PADDING_BYTES, b' ');

        let mut tape: Tape<'_> = std::mem::replace(&mut self.spare, Tape(Vec::new())).reset();
        let is_strict = simd_json::fill_tape_padded(&mut self.input, text.len(), &mut self.buffers, &mut tape).is_ok();
        let result = is_strict.then(|| consume(&tape.0));
        self.spare = tape.reset();
        result
    }
}
