//! How the two REST catalogs of AWS differ from the specification. Both have namespaces of only one level.

use andiron_values::SparkError;

use super::client::Access;
use crate::Properties;
use crate::catalogs::properties::given;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AwsService {
    /// Chooses no location for a table, and drops a namespace together with its tables.
    Glue,
    /// Owns the files of its tables, also when it is reached through Glue's endpoint.
    S3Tables,
}

impl AwsService {
    /// Recognises the service by the signing name.
    pub(super) fn of(access: &Access) -> Option<Self> {
        let warehouse = given(&access.properties, "warehouse").unwrap_or_default();
        match access.signing.as_ref()?.service.as_str() {
            "s3tables" => Some(Self::S3Tables),
            "glue" if warehouse.contains("s3tablescatalog/") => Some(Self::S3Tables),
            "glue" => Some(Self::Glue),
            _ => None,
        }
    }

    /// A location that the client has chosen for a table, in the form that the service accepts.
    pub(super) fn table_location(self, location: &str) -> Result<String, SparkError> {
        match (self, location.strip_prefix("s3a://")) {
            (Self::S3Tables, _) => Err(SparkError::unsupported("LOCATION of a table in S3 Tables, which chooses it")),
            (Self::Glue, Some(path)) => Ok(format!("s3://{path}")),
            (Self::Glue, None) => Ok(location.to_owned()),
        }
    }

    /// Rejects the properties of a new namespace that the service would not store.
    pub(super) fn check_namespace(self, properties: &Properties) -> Result<(), SparkError> {
        match properties.keys().find(|key| *key != "owner") {
            Some(key) if self == Self::S3Tables => {
                Err(SparkError::unsupported(format!("the property `{key}` of a namespace in S3 Tables")))
            }
            _ => Ok(()),
        }
    }
}
