//! Builds the manual with mdBook, which docs/book/book.py fetches.

use std::process::Command;

use crate::python;

/// The script needs no packages.
pub fn build() -> anyhow::Result<()> {
    python::run(Command::new(python::interpreter()?).arg("-B").arg(crate::tidy::root()?.join("docs/book/book.py")))
}
