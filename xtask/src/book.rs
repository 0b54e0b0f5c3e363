//! Builds the manual with mdBook, which docs/book/book.py fetches.

use crate::python;

/// The script needs no packages.
pub fn build() -> anyhow::Result<()> {
    crate::process::run(python::command_of(python::interpreter()?)?.arg(crate::tidy::root()?.join("docs/book/book.py")))
}
