//! The databases, tables and views of a session.

pub mod bindings;
pub mod cache;
mod metastore;
pub mod restriction;
pub mod routines;
mod session;
mod temporary;

pub use metastore::{
    catalogs, databases, ddl, external, folders, functions, glue, namespaces, partitions, plugins, tables, views,
};
pub use session::{CatalogSession, GlobalViews, SharedState};
pub use temporary::{Catalog, DEFAULT_DATABASE, Definition, GLOBAL_DATABASE, PlannedTable, TemporaryView};
