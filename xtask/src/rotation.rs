//! The number that chooses this run's samples of the tests and the seeds of the simulation.
//!
//! It is a hash of the sources. Each commit thus runs other cases, and a second run of a commit repeats the first, on any machine.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::OnceLock;

use anyhow::Context as _;

use crate::tidy;

/// This many consecutive rotations run every test. `tests/compat/support/rotation.py` has the same number.
const TURNS: usize = 3;

/// `$ROTATION`, else the hash of the sources.
pub fn number() -> anyhow::Result<u32> {
    static HASH: OnceLock<u32> = OnceLock::new();

    if let Ok(given) = std::env::var("ROTATION") {
        return given.parse().with_context(|| format!("ROTATION must be a number, not {given:?}"));
    }
    if let Some(hash) = HASH.get() {
        return Ok(*hash);
    }
    let mut hasher = DefaultHasher::new();
    for source in tidy::files::read(&tidy::root()?)? {
        source.text.hash(&mut hasher);
    }
    Ok(*HASH.get_or_init(|| hasher.finish() as u32))
}

/// The tests that run in this rotation.
pub fn in_turn<T>(tests: &[T], rotation: u32) -> impl Iterator<Item = &T> {
    tests.iter().skip(rotation as usize % TURNS).step_by(TURNS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_consecutive_rotations_run_each_test_once() {
        let tests = ["a", "b", "c", "d", "e", "f", "g"];
        let turns = [40, 41, 42].map(|rotation| in_turn(&tests, rotation).copied().collect::<String>());
        assert_eq!(turns, ["be", "cf", "adg"]);
    }
}
