//! Bounds on the work that one schema or one record can cause.

/// Levels of nesting in a JSON text, as many as Jackson reads for Confluent's registry.
pub(crate) const JSON_DEPTH_MAX: usize = 1000;

/// Pairs of types that one compatibility check compares before it gives up.
pub(crate) const PAIRS_MAX: usize = 500_000;

/// Levels of types that one compatibility check follows, also where they refer to one another by name.
pub(crate) const COMPARE_DEPTH_MAX: usize = 2000;

/// Differences that one compatibility check collects.
pub(crate) const DIFFERENCES_MAX: usize = 10_000;

/// Levels of a record that is converted from or to JSON.
pub(crate) const VALUE_DEPTH_MAX: usize = 200;

/// Bytes that such a record may grow to: a few bytes of Avro can stand for any number of nulls.
pub(crate) const VALUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Values that are tried against a type for one record: unions within unions multiply them.
pub(crate) const VALUE_STEPS_MAX: usize = 2_000_000;

/// Stack that must be left before a recursive step, and what is added if it is not.
const RED_ZONE: usize = 128 * 1024;
const STACK_STEP: usize = 2 * 1024 * 1024;

/// Runs a step of a recursion that follows its input, with as much stack as it needs.
pub(crate) fn recurse<T>(step: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(RED_ZONE, STACK_STEP, step)
}
