//! The catalogs of Iceberg tables: folders in the layout `hadoop`, Glue, and the client and server of the REST protocol.

mod aws;
mod config;
pub mod glue;
mod hadoop;
mod http;
mod limits;
mod properties;
mod property_table;
mod rest;
mod routes;
pub mod service;
mod storage;

pub use self::config::{
    CLASSES, DEFAULT_CATALOG, at_path, glue_properties, is_embedded_hive, is_implicit, is_in_glue, is_of_aws, named,
    names,
};
pub use self::properties::FOLDERS;
