//! Bounds on the work that one schema or one record can cause.

/// Maximum nesting depth of a JSON text. It equals Jackson's limit in Confluent's registry.
pub(crate) const JSON_DEPTH_MAX: usize = 1000;

/// Maximum number of type pairs that one compatibility check compares.
pub(crate) const PAIRS_MAX: usize = 500_000;

/// Maximum depth of a compatibility check, including types that are referenced by name.
pub(crate) const COMPARE_DEPTH_MAX: usize = 2000;

/// Maximum number of differences that one compatibility check collects.
pub(crate) const DIFFERENCES_MAX: usize = 10_000;

/// Maximum nesting depth of a record that is converted from or to JSON.
pub(crate) const VALUE_DEPTH_MAX: usize = 200;

/// Maximum size of a converted record. A few bytes of Avro can encode any number of nulls.
pub(crate) const VALUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum number of attempts to match a value to a type, per record. Nested unions multiply them.
pub(crate) const VALUE_STEPS_MAX: usize = 2_000_000;

/// The stack space required before a recursive step. If less remains, `STACK_STEP` bytes are allocated.
const RED_ZONE: usize = 128 * 1024;
const STACK_STEP: usize = 2 * 1024 * 1024;

/// Runs one step of an input-driven recursion, growing the stack if necessary.
pub(crate) fn recurse<T>(step: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(RED_ZONE, STACK_STEP, step)
}
