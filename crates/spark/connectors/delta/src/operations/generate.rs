//! GENERATE.

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_values::{Exception, SparkError};

use crate::dml;
use crate::manifest::{self, MODE};

pub(super) async fn generate(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    mode: &str,
) -> Result<(), SparkError> {
    if !mode.eq_ignore_ascii_case(MODE) {
        let message = format!("Specified mode '{mode}' is not supported. Supported modes are: {MODE}");
        return Err(SparkError::new(Exception::IllegalArgument, "DELTA_MODE_NOT_SUPPORTED", "0AKDC", message));
    }
    let (table, _) = dml::open(session, target).await?;
    manifest::write(&table, None).await
}
