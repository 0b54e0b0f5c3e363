//! Limits the size of one function's result for one batch. A failed allocation would abort the process, so functions
//! whose result can be much larger than their arguments check its size first. DataFusion passes no context to
//! functions, so the limit is thread-local.

use std::cell::{Cell, RefCell};
use std::sync::{Arc, Weak};

use andiron_values::limits::RESULT_BYTES_MAX;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef};

/// Smaller results are not added up.
const LARGE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy)]
struct Allowance {
    bytes: usize,
    is_exceeded: bool,
}

/// The large results of the functions that one operator has called for one batch.
struct Held {
    bytes_max: usize,
    results: Vec<(Weak<dyn Array>, usize)>,
    /// The size that the running function has checked.
    pending_bytes: usize,
}

thread_local! {
    static HELD: RefCell<Option<Held>> = const { RefCell::new(None) };
    static ALLOWANCE: Cell<Allowance> = const { Cell::new(Allowance { bytes: RESULT_BYTES_MAX, is_exceeded: false }) };
}

/// Fails if a result of this size exceeds the limit, alone or with the other results that are still in use.
#[inline]
pub fn check_result_size(bytes: usize) -> Result<(), SparkError> {
    if bytes <= ALLOWANCE.get().bytes.min(LARGE_BYTES) { Ok(()) } else { check_large(bytes) }
}

#[cold]
fn check_large(bytes: usize) -> Result<(), SparkError> {
    let allowance = ALLOWANCE.get();
    let free_bytes = HELD.with_borrow_mut(|held| {
        let Some(held) = held else { return usize::MAX };
        held.pending_bytes = bytes;
        held.results.retain(|(result, _)| result.strong_count() > 0);
        held.bytes_max.saturating_sub(held.results.iter().map(|(_, bytes)| bytes).sum())
    });
    if bytes <= allowance.bytes.min(free_bytes) {
        return Ok(());
    }

    ALLOWANCE.set(Allowance { is_exceeded: true, ..allowance });
    let reason = if bytes <= allowance.bytes {
        "The results of the functions for one row may together take at most half of the process's memory.".to_owned()
    } else {
        format!(
            "The result of a function may have neither more than {RESULT_BYTES_MAX} bytes nor more than \
             andiron.query.memory.bytes or a third of the process's memory."
        )
    };
    Err(unable_to_acquire(bytes, allowance.bytes.min(free_bytes), &reason))
}

/// Spark's error for memory that a query cannot have.
pub fn unable_to_acquire(bytes: usize, free_bytes: usize, reason: &str) -> SparkError {
    let message = format!("Unable to acquire {bytes} bytes of memory, got {free_bytes}. {reason}");
    SparkError::new(Exception::Spark, "UNABLE_TO_ACQUIRE_MEMORY", "53200", message)
}

/// Counts the result of the function that has just run for as long as it is in use, if the function found it large.
pub fn hold(result: &ArrayRef) {
    HELD.with_borrow_mut(|held| {
        if let Some(held) = held.as_mut().filter(|held| held.pending_bytes > 0) {
            held.results.push((Arc::downgrade(result), std::mem::take(&mut held.pending_bytes)));
        }
    });
}

/// Runs `evaluate` with a limit for the sum of its results.
pub fn with_held_limit<T>(bytes_max: usize, evaluate: impl FnOnce() -> T) -> T {
    /// Restores the outer results after a panic too.
    struct Restore(Option<Held>);

    impl Drop for Restore {
        fn drop(&mut self) {
            HELD.set(self.0.take());
        }
    }

    let _outer = Restore(HELD.replace(Some(Held { bytes_max, results: Vec::new(), pending_bytes: 0 })));
    evaluate()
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

#[cfg(test)]
mod tests {
    use arrow::array::NullArray;

    use super::*;

    fn result(megabytes: usize) -> Result<ArrayRef, SparkError> {
        check_result_size(megabytes << 20)?;
        let result: ArrayRef = Arc::new(NullArray::new(1));
        hold(&result);
        Ok(result)
    }

    #[test]
    fn results_count_together_while_they_are_in_use() {
        with_held_limit(10 << 20, || {
            let (first, _second) = (result(4).unwrap(), result(4).unwrap());
            let (refused, is_exceeded) = with_result_limit(usize::MAX, || result(4));
            assert_eq!((refused.unwrap_err().class(), is_exceeded), (Some("UNABLE_TO_ACQUIRE_MEMORY"), true));
            drop(first);
            result(6).unwrap();
        });
        result(11).unwrap();
    }
}
