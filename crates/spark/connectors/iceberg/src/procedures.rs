//! CALL.

use andiron_connectors::connector::ConnectorSession;
use andiron_plan::spec::Expr;
use andiron_plan::spec::Relation;
use andiron_values::SparkError;

/// OWNER: lead. `name` follows that of the catalog. An argument may have a name.
pub(crate) async fn call(
    session: &dyn ConnectorSession,
    catalog: &str,
    name: &[String],
    arguments: &[(Option<String>, Expr)],
) -> Result<Relation, SparkError> {
    Err(SparkError::unsupported("procedures"))
}
