//! Spark's store assignment for the tables of a catalog plugin: which columns and fields correspond, and their casts.
//! The writer of files checks for nulls.

use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::cast_rules::is_store_assignment;
use andiron_functions::scalar::conversion::Conversion;
use andiron_functions::scalar::table::pair_of;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_iceberg_metadata::evolution::find_field;
use andiron_iceberg_metadata::schema::{Field as TableField, Schema};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::resolved::OutputColumn;
use andiron_values::datetime::Zone;
use andiron_values::error::quote_name;
use andiron_values::types::is_same_name;
use andiron_values::{Exception, SparkError, types};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, lit};

use crate::defaults;

/// For each field, the position of its values and their conversion; none for nulls.
type Sources = Vec<Option<(usize, Conversion)>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Matching {
    ByPosition,
    ByName,
    /// By name; a field without data is null.
    Partly,
}

pub(crate) struct Assignment<'a> {
    session: &'a dyn ConnectorSession,
    /// The name in messages, if it is known.
    table: Option<&'a str>,
    matching: Matching,
    /// The columns of the table, whose defaults stand in for missing data.
    defaults: &'a [TableField],
}

impl<'a> Assignment<'a> {
    pub(crate) fn by_name(session: &'a dyn ConnectorSession, table: &'a str) -> Self {
        Self::new(session, Some(table), Matching::ByName)
    }

    pub(super) fn new(session: &'a dyn ConnectorSession, table: Option<&'a str>, matching: Matching) -> Self {
        Self { session, table, matching, defaults: &[] }
    }

    /// Gives the rows the columns of a table. None if they have them already, apart from names and nullability.
    pub(super) fn rows(&self, rows: &Resolved, schema: &Schema) -> Result<Option<Resolved>, SparkError> {
        let this = Assignment { defaults: &schema.fields, ..*self };
        let columns = &crate::types::to_arrow(schema)?.fields().clone();
        let given = rows.arrow_schema().fields().clone();
        let is_kept = keeps_fields(&this.columns(&given, columns)?, &given);
        (!is_kept).then(|| this.projected(rows, columns)).transpose()
    }

    fn columns(&self, given: &Fields, columns: &Fields) -> Result<Sources, SparkError> {
        if given.len() > columns.len() || given.len() < columns.len() && self.matching == Matching::ByPosition {
            return Err(self.arity_mismatch(given, columns));
        }
        self.sources(given, columns, "")
    }

    /// Gives the rows these columns, with their names at every depth.
    pub(super) fn projected(&self, rows: &Resolved, columns: &Fields) -> Result<Resolved, SparkError> {
        let given = rows.arrow_schema().fields().clone();
        let (sources, ids) = (self.columns(&given, columns)?, ColumnIds::default());
        let rows = ids.import(rows.clone())?;
        let (mut expressions, mut outputs) = (Vec::new(), Vec::new());
        for (source, field) in sources.into_iter().zip(columns) {
            let value = match source {
                Some((index, conversion)) => {
                    let value = Expr::Column(Column::new_unqualified(&rows.columns[index].internal));
                    self.converted(value, given[index].data_type(), conversion)?
                }
                None if let Some(default) = self.default(field.name())? => lit(default),
                None => lit(ScalarValue::try_from(nullable(field.data_type())?)?),
            };
            let column = OutputColumn {
                name: field.name().clone(),
                internal: ids.column(),
                qualifiers: Vec::new(),
                identity: Default::default(),
                metadata: Default::default(),
                interval_fields: None,
                udt: None,
            };
            expressions.push(value.alias(&column.internal));
            outputs.push(column);
        }
        Ok(Resolved { plan: LogicalPlanBuilder::from(rows.plan).project(expressions)?.build()?, columns: outputs })
    }

    /// Casts a value for the field at `path`. All nested fields of the result are nullable.
    pub(crate) fn cast(&self, value: Expr, from: &DataType, to: &DataType, path: &str) -> Result<Expr, SparkError> {
        self.converted(value, from, self.conversion(from, to, path)?)
    }

    fn converted(&self, value: Expr, from: &DataType, conversion: Conversion) -> Result<Expr, SparkError> {
        let returns = conversion.data_type();
        if returns == *from && keeps(&conversion, from) {
            return Ok(value);
        }
        if self.session.conf().has_legacy_assignment() {
            let message = "LEGACY store assignment policy is disallowed in Spark data source V2. Please set the \
                configuration spark.sql.storeAssignmentPolicy to other values.";
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        let rules = CastRules { ansi: true, zone: Zone::of_session(&self.session.conf().time_zone_name())? };
        Ok(SparkFunction::call("cast_for_insert", ScalarKernel::CastForInsert(conversion, rules), returns, vec![value]))
    }

    pub(crate) fn conversion(&self, from: &DataType, to: &DataType, path: &str) -> Result<Conversion, SparkError> {
        let to = &nullable(to)?;
        let child = |from: &DataType, to: &DataType, name| self.conversion(from, to, &format!("{path}.{name}"));
        Ok(match (from, to) {
            _ if let Some((given, fields)) = types::struct_fields(from).zip(types::struct_fields(to)) => {
                Conversion::NullableStruct(fields.clone(), self.sources(given, fields, path)?)
            }
            (DataType::List(given), DataType::List(element)) => {
                let conversion = child(given.data_type(), element.data_type(), "element")?;
                Conversion::Array(Arc::clone(element), Box::new(conversion))
            }
            (DataType::Map(..), DataType::Map(entries, _)) => {
                let (from, to) = (pair_of(from), pair_of(to));
                let pair = [child(&from.0, &to.0, "key")?, child(&from.1, &to.1, "value")?];
                Conversion::Map(Arc::clone(entries), Box::new(pair))
            }
            _ if is_store_assignment(from, to) || types::is_bytes(from) && types::is_bytes(to) => {
                Conversion::Cast(to.clone())
            }
            _ => {
                let (from, to) = (types::type_name(from), types::type_name(to));
                let reason = format!("Cannot safely cast {} \"{from}\" to \"{to}\"", quote_name(path));
                return Err(self.incompatible("CANNOT_SAFELY_CAST", &reason));
            }
        })
    }

    /// `path` is empty for the columns.
    fn sources(&self, given: &Fields, fields: &Fields, path: &str) -> Result<Sources, SparkError> {
        let extra = |extra: &[FieldRef]| match path {
            "" => self.incompatible("EXTRA_COLUMNS", &format!("Cannot write extra columns {}", listed(extra))),
            _ => {
                let reason = format!("Cannot write extra fields {} to the struct {}", listed(extra), quote_name(path));
                self.incompatible("EXTRA_STRUCT_FIELDS", &reason)
            }
        };
        if self.matching == Matching::ByPosition && given.len() > fields.len() {
            return Err(extra(&given[fields.len()..]));
        }
        if self.matching == Matching::ByPosition && given.len() < fields.len() {
            let reason = format!("Struct {} missing fields: {}", quote_name(path), listed(&fields[given.len()..]));
            return Err(self.incompatible("STRUCT_MISSING_FIELDS", &reason));
        }

        let sources = fields.iter().enumerate().map(|(position, field)| {
            let path = if path.is_empty() { field.name().clone() } else { format!("{path}.{}", field.name()) };
            let index = match self.matching {
                Matching::ByPosition => Some(position),
                Matching::ByName | Matching::Partly => self.position(given, field, &path)?,
            };
            index
                .map(|index| Ok((index, self.conversion(given[index].data_type(), field.data_type(), &path)?)))
                .transpose()
        });
        let sources = sources.collect::<Result<Sources, SparkError>>()?;
        let is_unused = |index: &usize| sources.iter().flatten().all(|(used, _)| used != index);
        let unused = Vec::from_iter((0..given.len()).filter(is_unused).map(|index| Arc::clone(&given[index])));
        if unused.is_empty() { Ok(sources) } else { Err(extra(&unused)) }
    }

    fn position(&self, given: &Fields, field: &Field, path: &str) -> Result<Option<usize>, SparkError> {
        let is_exact = self.session.conf().case_sensitive();
        let mut found = (0..given.len()).filter(|index| is_same_name(given[*index].name(), field.name(), is_exact));
        match (found.next(), found.next()) {
            (_, Some(_)) => {
                let reason = format!("Ambiguous column name in the input data {}", quote_name(path));
                Err(self.incompatible("AMBIGUOUS_COLUMN_NAME", &reason))
            }
            (None, _) if self.default(path)?.is_some() => {
                let nested = || {
                    SparkError::unsupported(format!("the default of {}, a field that the data lacks", quote_name(path)))
                };
                (path == field.name()).then_some(None).ok_or_else(nested)
            }
            (None, _) if self.matching == Matching::ByName => {
                let reason = format!("Cannot find data for the output column {}", quote_name(path));
                Err(self.incompatible("CANNOT_FIND_DATA", &reason))
            }
            (index, _) => Ok(index),
        }
    }

    fn default(&self, path: &str) -> Result<Option<ScalarValue>, SparkError> {
        find_field(self.defaults, path).map_or(Ok(None), defaults::written)
    }

    fn table_name(&self) -> String {
        self.table.map_or_else(|| "the table".to_owned(), |name| format!("the table {}", quote_name(name)))
    }

    fn incompatible(&self, subclass: &str, reason: &str) -> SparkError {
        let message = format!("Cannot write incompatible data for {}: {reason}.", self.table_name());
        SparkError::analysis(&format!("INCOMPATIBLE_DATA_FOR_TABLE.{subclass}"), "KD000", message)
    }

    fn arity_mismatch(&self, given: &Fields, columns: &Fields) -> SparkError {
        let (subclass, reason) = match given.len() > columns.len() {
            true => ("TOO_MANY_DATA_COLUMNS", "too many"),
            false => ("NOT_ENOUGH_DATA_COLUMNS", "not enough"),
        };
        let (table, columns, given) = (self.table_name(), listed(columns), listed(given));
        let message = format!(
            "Cannot write to {table}, the reason is {reason} data columns:\nTable columns: {columns}.\nData columns: {given}."
        );
        SparkError::analysis(&format!("INSERT_COLUMN_ARITY_MISMATCH.{subclass}"), "21S01", message)
    }
}

fn listed(fields: &[FieldRef]) -> String {
    Vec::from_iter(fields.iter().map(|field| format!("`{}`", field.name()))).join(", ")
}

fn nullable(data_type: &DataType) -> Result<DataType, SparkError> {
    types::to_arrow(&types::nullable(&types::from_arrow_type(data_type)?))
}

/// Whether a conversion changes no more than names and nullability.
fn keeps(conversion: &Conversion, from: &DataType) -> bool {
    match (conversion, from) {
        (Conversion::Cast(to), _) => from == to,
        (Conversion::NullableStruct(_, sources), DataType::Struct(given)) => keeps_fields(sources, given),
        (Conversion::Array(_, element), DataType::List(given)) => keeps(element, given.data_type()),
        (Conversion::Map(_, pair), _) => keeps(&pair[0], &pair_of(from).0) && keeps(&pair[1], &pair_of(from).1),
        _ => false,
    }
}

fn keeps_fields(sources: &Sources, given: &Fields) -> bool {
    sources.iter().enumerate().all(|(position, source)| {
        matches!(source, Some((index, conversion)) if *index == position && keeps(conversion, given[position].data_type()))
    })
}
