//! Reads: the columns of a table or query, and one SELECT for each partition.

mod filters;
mod partitions;
mod scan;

use std::fmt;
use std::sync::Arc;

use andiron_connector_api::connector::SourceRead;
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError, types};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{DFSchema, Result as DataFusionResult};
use datafusion::datasource::TableType;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExecBuilder;

use self::filters::Conditions;
pub(crate) use self::scan::JdbcScan;
use self::scan::Statements;
use crate::driver::{Column, Driver, Mapping, Pushdown};
use crate::option_tables::jdbc;
use crate::options::{JdbcOptions, check_distinct, declared_columns, position};

pub(crate) struct Table {
    driver: Arc<dyn Driver>,
    /// The text before each query's columns: `prepareQuery`, SELECT and `hint`.
    select: String,
    from: String,
    columns: Vec<Column>,
    schema: SchemaRef,
    /// The condition of each partition.
    partitions: Vec<Option<String>>,
    options: Options,
    mapping: Mapping,
    pushes_filters: bool,
    pushes_limit: bool,
}

impl Table {
    pub async fn open(conf: &Conf, read: &SourceRead) -> Result<Self, SparkError> {
        let options = &read.options;
        let JdbcOptions { driver, mapping, table: from } = JdbcOptions::parse(options, conf)?;
        let range = partitions::Range::parse(options)?;
        let select = format!("{} SELECT {}", options.value(jdbc::PREPARE_QUERY), options.value(jdbc::HINT));

        let mut connection = driver.connect().await?;
        let mut columns = connection.describe(&format!("{select} * FROM {from} WHERE 1=0")).await?;
        connection.close().await;
        check_distinct(columns.iter().map(|column| &column.name), conf)?;
        for custom in declared_columns(options, jdbc::CUSTOM_SCHEMA, conf)?.fields {
            let index = position(columns.iter().map(|column| &column.name), &custom.name, conf)?;
            if let Some(index) = index.filter(|index| columns[*index].data_type != custom.data_type) {
                let column = &mut columns[index];
                if custom.data_type == SparkType::String {
                    column.selection.clone_from(&column.text);
                }
                (column.data_type, column.pushdown) = (custom.data_type, Pushdown::Nulls);
            }
        }

        let fields = columns.iter().map(|column| StructField::new(&column.name, column.data_type.clone(), true));
        let schema = types::arrow_schema(&StructType::new(fields))?;
        if let Some(declared) = &read.schema {
            check_schema(declared, &schema)?;
        }
        let partitions = match range {
            _ if !read.predicates.is_empty() => read.predicates.iter().cloned().map(Some).collect(),
            Some(range) => range.conditions(&*driver, &columns, conf)?,
            None => vec![None],
        };
        Ok(Self {
            driver,
            select,
            from,
            columns,
            schema,
            partitions,
            options: options.clone(),
            mapping,
            pushes_filters: options.value(jdbc::PUSH_DOWN_PREDICATE)?,
            pushes_limit: options.value(jdbc::PUSH_DOWN_LIMIT)?,
        })
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let all = Vec::from_iter(0..self.columns.len());
            let mut conditions = Conditions::new(&*self.driver, &self.columns);
            let Some(rest) = conjunction(filters.iter().filter(|filter| !conditions.add(filter)).cloned()) else {
                let limit = if self.pushes_limit { limit } else { None };
                return self.scan_of(projection.unwrap_or(&all), &conditions, limit);
            };

            // These filters were rewritten after they were accepted, or together they have too many values.
            let predicate = state.create_physical_expr(rest, &DFSchema::try_from(self.schema())?)?;
            let filter = FilterExecBuilder::new(predicate, self.scan_of(&all, &conditions, None)?);
            Ok(Arc::new(filter.apply_projection(projection.cloned())?.build()?) as _)
        })
    }

    fn scan_of(
        &self,
        projection: &[usize],
        conditions: &Conditions,
        limit: Option<usize>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let schema = Arc::new(self.schema.project(projection)?);
        let columns = Vec::from_iter(projection.iter().map(|index| self.columns[*index].selection.as_str()));
        let list = if columns.is_empty() { "1".to_owned() } else { columns.join(", ") };
        let is_limited = limit.is_some();
        let limit = limit.map(|rows| format!(" LIMIT {rows}")).unwrap_or_default();
        let query = |partition: &Option<String>| {
            let all = Vec::from_iter(conditions.sql.iter().chain(partition).map(String::as_str));
            let clause = if all.is_empty() { String::new() } else { format!(" WHERE ({})", all.join(") AND (")) };
            format!("{} {list} FROM {}{clause}{limit}", self.select, self.from)
        };

        let queries = self.partitions.iter().map(query).collect();
        let statements = Statements { options: self.options.clone(), mapping: self.mapping, queries, is_limited };
        Ok(JdbcScan { driver: Arc::clone(&self.driver), statements, parameters: conditions.parameters.clone() }
            .plan(schema))
    }
}

fn check_schema(declared: &StructType, actual: &SchemaRef) -> Result<(), SparkError> {
    if types::arrow_schema(&types::nullable_schema(declared))? == *actual {
        return Ok(());
    }
    let message = format!(
        "The user-specified schema doesn't match the actual schema: {}. Leave it out, or use the option customSchema.",
        andiron_plan::types::to_ddl(&types::struct_from_arrow(actual.fields())?)
    );
    Err(SparkError::analysis("USER_SPECIFIED_AND_ACTUAL_SCHEMA_MISMATCH", "42K03", message))
}

impl fmt::Debug for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "JDBCRelation({})", self.from)
    }
}

impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    /// As in Spark, the database alone decides a pushed condition, by its collations and its padding of CHAR.
    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| {
            if self.pushes_filters && Conditions::new(&*self.driver, &self.columns).add(filter) {
                TableProviderFilterPushDown::Exact
            } else {
                TableProviderFilterPushDown::Unsupported
            }
        };
        Ok(filters.iter().map(support).collect())
    }

    table_scan!(planned);
}
