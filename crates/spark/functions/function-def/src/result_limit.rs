//! Limits the size of one function's result for one batch. A failed allocation would abort the process, so functions
//! whose result can be much larger than their arguments check its size first. DataFusion passes no context to
//! functions, so the limit is thread-local.

use std::cell::Cell;

use andiron_values::limits::RESULT_BYTES_MAX;
use andiron_values::{Exception, SparkError};

#[derive(Clone, Copy)]
struct Allowance {
    bytes: usize,
    is_exceeded: bool,
}

thread_local! {
    static ALLOWANCE: Cell<Allowance> = const { Cell::new(Allowance { bytes: RESULT_BYTES_MAX, is_exceeded: false }) };
}

/// Fails if a result of this size exceeds the limit.
#[inline]
pub fn check_result_size(bytes: usize) -> Result<(), SparkError> {
    let allowance = ALLOWANCE.get();
    if bytes <= allowance.bytes {
        return Ok(());
    }
    ALLOWANCE.set(Allowance { is_exceeded: true, ..allowance });
    let message = format!(
        "Unable to acquire {bytes} bytes of memory, got {}. The result of a function may have neither more than \
         {RESULT_BYTES_MAX} bytes nor more than andiron.query.memory.bytes.",
        allowance.bytes
    );
    Err(SparkError::new(Exception::Spark, "UNABLE_TO_ACQUIRE_MEMORY", "53200", message))
}

/// Runs `evaluate` with a lower limit, and also returns whether a result exceeded it.
pub fn with_result_limit<T>(bytes: usize, evaluate: impl FnOnce() -> T) -> (T, bool) {
    /// Restores the limit after a panic too.
    struct Restore(Allowance);

    impl Drop for Restore {
        fn drop(&mut self) {
            ALLOWANCE.set(self.0);
        }
    }

    let _outer = Restore(ALLOWANCE.replace(Allowance { bytes: bytes.min(RESULT_BYTES_MAX), is_exceeded: false }));
    let result = evaluate();
    (result, ALLOWANCE.get().is_exceeded)
}
