//! What kernels prepare from arguments that are nearly always constant: patterns, formats, units and time zones.

use std::any::Any;
use std::ops::{Deref, DerefMut};

use andiron_values::SparkError;
use arrow::array::StringViewArray;
use parking_lot::Mutex;

/// A value that is parsed from a string argument, again only when a row has another string than the row before.
pub struct Parsed<'a, T> {
    texts: &'a StringViewArray,
    /// The view of the last string, the string, and its value.
    last: Option<(u128, &'a str, T)>,
}

impl<'a, T> Parsed<'a, T> {
    pub fn new(texts: &'a StringViewArray) -> Self {
        Self { texts, last: None }
    }

    #[inline]
    pub fn get(&mut self, row: usize, parse: impl FnOnce(&'a str) -> Result<T, SparkError>) -> Result<&T, SparkError> {
        if self.last.as_ref().is_none_or(|last| last.0 != self.texts.views()[row]) {
            self.update(row, parse)?;
        }
        self.last.as_ref().map(|last| &last.2).ok_or_else(|| SparkError::internal("the parsed value is missing"))
    }

    #[inline(never)]
    fn update(&mut self, row: usize, parse: impl FnOnce(&'a str) -> Result<T, SparkError>) -> Result<(), SparkError> {
        let text = self.texts.value(row);
        if self.last.as_ref().is_none_or(|last| last.1 != text) {
            self.last = Some((self.texts.views()[row], text, parse(text)?));
        }
        Ok(())
    }
}

/// Keeps what a call has compiled from one batch to the next: one value for each batch that is evaluated at a time.
#[derive(Debug, Default)]
pub struct Prepared(Mutex<Vec<Box<dyn Any + Send>>>);

impl Prepared {
    /// Takes the value of an earlier batch, or a new one.
    pub fn lease<T: Default + Send + 'static>(&self) -> Lease<'_, T> {
        let kept = self.0.lock().pop().and_then(|value| value.downcast().ok());
        Lease { value: kept.map_or_else(T::default, |value| *value), owner: self }
    }
}

/// A value that returns to its [`Prepared`] when it is dropped.
pub struct Lease<'a, T: Default + Send + 'static> {
    value: T,
    owner: &'a Prepared,
}

impl<T: Default + Send> Deref for Lease<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Default + Send> DerefMut for Lease<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: Default + Send> Drop for Lease<'_, T> {
    fn drop(&mut self) {
        self.owner.0.lock().push(Box::new(std::mem::take(&mut self.value)));
    }
}
