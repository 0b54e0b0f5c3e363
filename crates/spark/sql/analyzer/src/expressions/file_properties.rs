//! The values of `input_file_name` and the file block functions, which a scan puts into hidden columns.

use andiron_connector_api::connector::FileProperty;

use super::scope::{HIDDEN, Scope, Typed};

pub fn column_name(property: FileProperty) -> String {
    format!("{HIDDEN}{}", property.function())
}

impl Scope<'_> {
    pub(super) fn file_property(&self, property: FileProperty) -> Typed {
        self.attribute(&[column_name(property)], None)
            .map_or_else(|_| Typed::literal(property.absent()), |(value, _)| value)
    }
}
