//! The files and streams that the tools read.

pub(crate) mod json;
pub(crate) mod lines;
pub(crate) mod properties;
pub(crate) mod schema_file;
