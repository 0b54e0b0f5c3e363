//! XML: the rows of files, `from_xml`, `to_xml`, `schema_of_xml` and XPath.

mod document;
mod infer;
mod options;
mod plain;
mod read;
mod records;
mod write;
mod xpath;

pub use infer::{Inference, schema_of};
pub use options::XmlOptions;
pub use read::XmlReader;
pub use records::Records;
pub use write::XmlWriter;
pub use xpath::TABLE;
