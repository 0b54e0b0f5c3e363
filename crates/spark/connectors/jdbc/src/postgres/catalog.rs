//! Asks PostgreSQL's catalog whether a table can tell one statement of many rows from Spark's one INSERT for each row.

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Column, Error};

/// A table and its partitions.
const TABLES: &str = "WITH RECURSIVE tables(id) AS (
    SELECT $1 UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tables ON inhparent = id
) SELECT array_agg(id) FROM tables";

/// Returns a row if any of the tables `$1` can tell, when the columns with the numbers `$2` are written.
const OBSERVERS: &str = "WITH defaults AS (
    SELECT tableoid, oid, adbin, adrelid FROM pg_catalog.pg_attrdef WHERE adrelid = ANY($1) AND adnum <> ALL($2)
), types AS (
    SELECT atttypid FROM pg_catalog.pg_attribute WHERE attrelid = ANY($1)
)
-- Views, foreign tables, rules and policies.
SELECT 1 FROM pg_catalog.pg_class WHERE oid = ANY($1) AND (relkind NOT IN ('r', 'p') OR relhasrules OR relrowsecurity)
-- Triggers on INSERT (bit 4), except the server's own (language 12) and those in C (13) before each row (bits 1 and 2).
UNION ALL SELECT 1 FROM pg_catalog.pg_trigger JOIN pg_catalog.pg_proc p ON p.oid = tgfoid
    WHERE tgrelid = ANY($1) AND tgenabled <> 'D' AND tgtype & 4 = 4 AND prolang <> 12
    AND NOT (prolang = 13 AND tgtype & 3 = 3)
-- A foreign key is checked at the end of the statement, when the table has the later rows too.
UNION ALL SELECT 1 FROM pg_catalog.pg_constraint outgoing JOIN pg_catalog.pg_constraint incoming
    ON incoming.conrelid = outgoing.confrelid WHERE outgoing.conrelid = ANY($1) AND incoming.confrelid = ANY($1)
UNION ALL SELECT 1 FROM defaults WHERE pg_get_expr(adbin, adrelid) LIKE '%statement_timestamp%'
-- A function in a default, a check or a domain may read the table, and a stable one misses the rows of its statement.
UNION ALL SELECT 1 FROM pg_catalog.pg_depend JOIN pg_catalog.pg_proc p ON (p.tableoid, p.oid) = (refclassid, refobjid)
    WHERE prolang NOT IN (12, 13) AND (classid, objid) IN (
        SELECT tableoid, oid FROM defaults
        UNION ALL SELECT 'pg_catalog.pg_type'::regclass::oid, atttypid FROM types
        UNION ALL SELECT tableoid, oid FROM pg_catalog.pg_constraint
            WHERE conrelid = ANY($1) OR contypid = ANY(ARRAY(TABLE types)))
LIMIT 1";

/// `columns` are the written ones, as a query of the table describes them.
pub(super) async fn sees_statements(client: &Client, columns: &[Column]) -> Result<bool, Error> {
    let Some(table) = columns.first().and_then(Column::table_oid) else { return Ok(true) };
    let tables: Vec<u32> = client.query_typed_one(TABLES, &[(&table, Type::OID)]).await?.try_get(0)?;
    let numbers = Vec::from_iter(columns.iter().filter_map(Column::column_id));
    Ok(!client.query_typed(OBSERVERS, &[(&tables, Type::OID_ARRAY), (&numbers, Type::INT2_ARRAY)]).await?.is_empty())
}
