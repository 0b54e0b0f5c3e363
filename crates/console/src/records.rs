//! Reading the records of a topic, and showing them as text.

mod cursor;
mod origin;
mod scan;
mod view;

pub(crate) use cursor::{Cursor, Cursors};
pub(crate) use origin::Origin;
pub(crate) use scan::{Scan, Start};
pub(crate) use view::{Data, Field, RecordView};
