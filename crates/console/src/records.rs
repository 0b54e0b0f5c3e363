//! Reading the records of a topic, and showing them as text.

mod cursor;
mod scan;
mod view;

pub(crate) use cursor::{Cursor, Cursors};
pub(crate) use scan::{Scan, Start};
pub(crate) use view::{Data, Field, RecordView};
