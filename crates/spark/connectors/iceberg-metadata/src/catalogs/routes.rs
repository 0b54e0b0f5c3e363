//! The routes of the REST protocol, as a catalog lists them in its `endpoints`.

pub(crate) const CONFIG: &str = "GET /v1/config";

pub(crate) const LIST_NAMESPACES: &str = "GET /v1/{prefix}/namespaces";
pub(crate) const CREATE_NAMESPACE: &str = "POST /v1/{prefix}/namespaces";
pub(crate) const LOAD_NAMESPACE: &str = "GET /v1/{prefix}/namespaces/{namespace}";
pub(crate) const NAMESPACE_EXISTS: &str = "HEAD /v1/{prefix}/namespaces/{namespace}";
pub(crate) const DROP_NAMESPACE: &str = "DELETE /v1/{prefix}/namespaces/{namespace}";
pub(crate) const ALTER_NAMESPACE: &str = "POST /v1/{prefix}/namespaces/{namespace}/properties";

pub(crate) const LIST_TABLES: &str = "GET /v1/{prefix}/namespaces/{namespace}/tables";
pub(crate) const CREATE_TABLE: &str = "POST /v1/{prefix}/namespaces/{namespace}/tables";
pub(crate) const LOAD_TABLE: &str = "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}";
pub(crate) const LOAD_CREDENTIALS: &str = "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}/credentials";
pub(crate) const TABLE_EXISTS: &str = "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}";
pub(crate) const COMMIT: &str = "POST /v1/{prefix}/namespaces/{namespace}/tables/{table}";
pub(crate) const DROP_TABLE: &str = "DELETE /v1/{prefix}/namespaces/{namespace}/tables/{table}";
pub(crate) const RENAME_TABLE: &str = "POST /v1/{prefix}/tables/rename";
