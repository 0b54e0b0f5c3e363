//! Lowers Spark Connect's catalog operations.

use crate::proto::{self as proto, catalog::CatType};

use super::{required, sorted_options, types::data_type_from_proto};
use crate::{
    PlanError,
    spec::{CatalogOperation as Op, DataType, DropKind, Show, Statement, StructType},
    sql::name_parts,
};

pub(super) fn catalog(message: &proto::Catalog) -> Result<Op, PlanError> {
    let proto::Catalog { cat_type } = message;
    let statement = |statement| Op::Statement(Box::new(statement));
    let shown = |show| Op::Report(Box::new(Statement::Show(show)));
    let dropped =
        |kind, name, if_exists, cascade| statement(Statement::Drop { kind, name, if_exists, cascade, purge: false });
    Ok(match required(cat_type.as_ref(), "a catalog operation")? {
        CatType::CurrentDatabase(proto::CurrentDatabase {}) => Op::CurrentDatabase,
        CatType::SetCurrentDatabase(proto::SetCurrentDatabase { db_name }) => {
            Op::SetCurrentDatabase { database: db_name.clone() }
        }
        CatType::ListDatabases(proto::ListDatabases { pattern }) => Op::ListDatabases { pattern: pattern.clone() },
        CatType::ListTables(proto::ListTables { db_name, pattern }) => {
            Op::ListTables { database: db_name.clone(), pattern: pattern.clone() }
        }
        CatType::ListFunctions(proto::ListFunctions { db_name, pattern }) => {
            Op::ListFunctions { database: db_name.clone(), pattern: pattern.clone() }
        }
        CatType::ListColumns(proto::ListColumns { table_name, db_name }) => {
            Op::ListColumns { table: name_parts(table_name)?, database: db_name.clone() }
        }
        CatType::GetDatabase(proto::GetDatabase { db_name }) => Op::GetDatabase { database: db_name.clone() },
        CatType::GetTable(proto::GetTable { table_name, db_name }) => {
            Op::GetTable { table: name_parts(table_name)?, database: db_name.clone() }
        }
        CatType::GetFunction(proto::GetFunction { function_name, db_name }) => {
            Op::GetFunction { function: name_parts(function_name)?, database: db_name.clone() }
        }
        CatType::DatabaseExists(proto::DatabaseExists { db_name }) => Op::DatabaseExists { database: db_name.clone() },
        CatType::TableExists(proto::TableExists { table_name, db_name }) => {
            Op::TableExists { table: name_parts(table_name)?, database: db_name.clone() }
        }
        CatType::FunctionExists(proto::FunctionExists { function_name, db_name }) => {
            Op::FunctionExists { function: name_parts(function_name)?, database: db_name.clone() }
        }
        CatType::CreateExternalTable(proto::CreateExternalTable { table_name, path, source, schema, options }) => {
            Op::CreateTable {
                table: name_parts(table_name)?,
                path: path.clone(),
                source: source.clone(),
                description: None,
                schema: parsed_schema(schema.as_ref())?,
                options: sorted_options(options),
            }
        }
        CatType::CreateTable(proto::CreateTable { table_name, path, source, description, schema, options }) => {
            Op::CreateTable {
                table: name_parts(table_name)?,
                path: path.clone(),
                source: source.clone(),
                description: description.clone(),
                schema: parsed_schema(schema.as_ref())?,
                options: sorted_options(options),
            }
        }
        CatType::DropTempView(proto::DropTempView { view_name }) => Op::DropTempView { view: view_name.clone() },
        CatType::DropGlobalTempView(proto::DropGlobalTempView { view_name }) => {
            Op::DropGlobalTempView { view: view_name.clone() }
        }
        CatType::RecoverPartitions(proto::RecoverPartitions { table_name }) => statement(Statement::AlterTable {
            table: name_parts(table_name)?,
            change: crate::spec::StorageChange::RECOVER,
        }),
        CatType::IsCached(proto::IsCached { table_name }) => Op::IsCached { table: name_parts(table_name)? },
        CatType::CacheTable(proto::CacheTable { table_name, storage_level }) => {
            Op::CacheTable { table: name_parts(table_name)?, level: *storage_level }
        }
        CatType::UncacheTable(proto::UncacheTable { table_name }) => {
            Op::UncacheTable { table: name_parts(table_name)?, if_exists: false }
        }
        CatType::ClearCache(proto::ClearCache {}) => Op::ClearCache,
        CatType::RefreshTable(proto::RefreshTable { table_name }) => {
            Op::RefreshTable { table: name_parts(table_name)? }
        }
        CatType::RefreshByPath(proto::RefreshByPath { path }) => Op::RefreshByPath { path: path.clone() },
        CatType::CurrentCatalog(proto::CurrentCatalog {}) => Op::CurrentCatalog,
        CatType::SetCurrentCatalog(proto::SetCurrentCatalog { catalog_name }) => {
            Op::SetCurrentCatalog { catalog: catalog_name.clone() }
        }
        CatType::ListCatalogs(proto::ListCatalogs { pattern }) => Op::ListCatalogs { pattern: pattern.clone() },
        CatType::DropTable(proto::DropTable { table_name, if_exists, purge }) => {
            let (name, if_exists, purge) = (name_parts(table_name)?, *if_exists, *purge);
            statement(Statement::Drop { kind: DropKind::Table, name, if_exists, cascade: false, purge })
        }
        CatType::DropView(proto::DropView { view_name, if_exists }) => {
            dropped(DropKind::View, name_parts(view_name)?, *if_exists, false)
        }
        CatType::CreateDatabase(proto::CreateDatabase { db_name, if_not_exists, properties }) => {
            let clauses = vec![crate::spec::DatabaseChange::SetProperties(sorted_options(properties))];
            statement(Statement::CreateDatabase { name: name_parts(db_name)?, clauses, if_not_exists: *if_not_exists })
        }
        CatType::DropDatabase(proto::DropDatabase { db_name, if_exists, cascade }) => {
            dropped(DropKind::Database, name_parts(db_name)?, *if_exists, *cascade)
        }
        CatType::ListPartitions(proto::ListPartitions { table_name }) => {
            shown(Show::Partitions { table: name_parts(table_name)?, partition: Vec::new() })
        }
        CatType::ListViews(proto::ListViews { db_name, pattern }) => {
            Op::ListViews { database: db_name.clone(), pattern: pattern.clone() }
        }
        CatType::GetTableProperties(proto::GetTableProperties { table_name }) => {
            shown(Show::Properties { table: name_parts(table_name)?, key: None })
        }
        CatType::GetCreateTableString(proto::GetCreateTableString { table_name, as_serde }) => {
            shown(Show::CreateTable { table: name_parts(table_name)?, as_serde: *as_serde })
        }
        CatType::TruncateTable(proto::TruncateTable { table_name }) => {
            statement(Statement::Truncate { table: name_parts(table_name)?, partition: Vec::new() })
        }
        CatType::AnalyzeTable(proto::AnalyzeTable { table_name, no_scan }) => {
            let analysis = if *no_scan { crate::spec::Analysis::Size } else { crate::spec::Analysis::Rows };
            Op::AnalyzeTable { table: name_parts(table_name)?, analysis }
        }
    })
}

fn parsed_schema(message: Option<&proto::DataType>) -> Result<Option<StructType>, PlanError> {
    match message.map(data_type_from_proto).transpose()? {
        None => Ok(None),
        Some(DataType::Struct(schema)) => Ok(Some(schema)),
        Some(_) => Err(PlanError::invalid("a table's schema must be a struct")),
    }
}
