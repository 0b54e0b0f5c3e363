//! The XML functions: `from_xml`, `to_xml`, `schema_of_xml` and those of XPath.

mod document;
mod infer;
mod options;
mod read;
mod write;
mod xpath;

pub use infer::schema_of;
pub use options::XmlOptions;
pub use read::XmlReader;
pub use write::XmlWriter;
pub use xpath::TABLE;
