//! The connector `jdbc`: PostgreSQL, MySQL and MariaDB, as Spark reads and writes them through pgJDBC and Connector/J.
//!
//! `read` and `write` have Spark's part, which is the same for all databases. `postgres` and `mysql` implement the
//! traits of `driver`. Values travel in their text forms, as with the JDBC drivers.

mod decode;
mod driver;
mod encode;
mod escapes;
mod limits;
mod mysql;
mod option_tables;
mod options;
mod postgres;
mod read;
mod url;
mod write;

use std::sync::Arc;

use andiron_connector_api::connector::{Capability, Connector, ConnectorSession, Pending, SinkWrite, SourceRead};
use andiron_operators::codec::Codec;
use andiron_planner::Resolved;
use andiron_planner::exact_filters::ExactFilters;
use datafusion::catalog::TableProvider;

pub const CODECS: &[Codec] = &[Codec::of::<read::JdbcScan>()];

#[derive(Debug)]
pub struct Jdbc;

impl Connector for Jdbc {
    fn name(&self) -> &'static str {
        "jdbc"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read, Capability::Write, Capability::Database]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(
            async move { Ok(Arc::new(ExactFilters(Arc::new(read::Table::open(session.conf(), read).await?))) as _) },
        )
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(write::save(session, rows, request))
    }
}
