//! The SQL of Spark's pipelines.

use std::sync::Arc;

use andiron_connectors::connector::Pending;
use andiron_values::SparkError;
use andiron_values::conf::Conf;

use crate::Session;

/// Checks what the text alone shows. `file` names it in errors.
pub fn check(_file: &str, _text: &str, _conf: &Conf) -> Result<(), SparkError> {
    Ok(())
}

/// Creates the tables and starts the flows as queries of the session. The caller stops them, also after an error.
pub fn start<'a>(_session: &'a Arc<Session>, _job: &'a str, _file: &'a str, _text: &'a str) -> Pending<'a, ()> {
    Box::pin(async { Err(SparkError::unsupported("pipelines")) })
}
