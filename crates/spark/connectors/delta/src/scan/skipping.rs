//! Selects the files that may have rows which pass some filters, by their statistics and partition values.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::sync::Arc;

use andiron_files::parquet::listed::ListedFiles as _;
use andiron_functions::scalar::field::GetField;
use andiron_traversal::Traverse as _;
use arrow::array::{ArrayRef, BooleanArray, UInt64Array};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ident};
use datafusion::physical_expr::conjunction;
use datafusion::physical_optimizer::pruning::{PruningPredicateBuilder, PruningStatistics};

use super::files::{FileRows, FileScan};
use super::statistics::{Statistics, covering_floats};

/// The files of a scan, without those that surely have no row for the filters.
pub(super) fn select<'a>(scan: &'a FileScan, state: &dyn Session, filters: &[Expr]) -> Vec<&'a FileRows> {
    // If the filters cannot be evaluated for the bounds, no file is skipped.
    let passes = if filters.is_empty() { Vec::new() } else { passes(scan, state, filters).unwrap_or_default() };
    scan.files.iter().enumerate().filter(|(index, _)| passes.get(*index) != Some(&false)).map(|(_, it)| it).collect()
}

/// Whether each file may have such rows.
fn passes(scan: &FileScan, state: &dyn Session, filters: &[Expr]) -> Result<Vec<bool>> {
    // DataFusion prunes only by columns, so each column and field becomes a column that is named by its number.
    let mut operands: Vec<Operand<'_>> = Vec::new();
    let mut numbered = |expr: Expr| {
        let Some(operand) = Operand::of(scan, &expr) else { return Ok(Transformed::no(expr)) };
        let number = operands.iter().position(|known| known.path == operand.path).unwrap_or_else(|| {
            operands.push(operand);
            operands.len() - 1
        });
        Ok(Transformed::new(ident(number.to_string()), true, TreeNodeRecursion::Jump))
    };
    let filters = filters.iter().map(|filter| Ok(filter.clone().transform_down(&mut numbered)?.data));
    let filters = filters.collect::<Result<Vec<_>>>()?;

    let fields = operands.iter().enumerate().map(|(at, it)| Field::new(at.to_string(), it.logical.clone(), true));
    let schema = DFSchema::try_from(Schema::new(Vec::from_iter(fields)))?;
    let filters = filters.into_iter().filter_map(|filter| state.create_physical_expr(filter, &schema).ok());
    let predicate = PruningPredicateBuilder::new().with_file_schema(Arc::clone(schema.inner()));
    let constants = operands.iter().map(|_| OnceCell::new()).collect();
    predicate.try_build(conjunction(filters))?.prune(&Files { scan, operands, constants, statistics: OnceCell::new() })
}

/// A column, or a field of one, that a filter uses.
struct Operand<'a> {
    column: &'a FieldRef,
    /// The physical names of the column and the fields.
    path: Vec<&'a str>,
    logical: &'a DataType,
    physical: &'a DataType,
}

impl<'a> Operand<'a> {
    fn of(scan: &'a FileScan, expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Column(column) => {
                let (_, column) = scan.schema.fields().find(&column.name)?;
                let stored = scan.reader.physical(column);
                Some(Self {
                    column,
                    path: vec![stored.name()],
                    logical: column.data_type(),
                    physical: stored.data_type(),
                })
            }
            Expr::ScalarFunction(call) if call.func.inner().is::<GetField>() => {
                let (parent, names) = call.args.split_first()?;
                names
                    .iter()
                    .try_fold(Self::of(scan, parent)?, |parent, name| parent.field(name.as_literal()?.try_as_str()??))
            }
            _ => None,
        }
    }

    fn field(mut self, name: &str) -> Option<Self> {
        let (DataType::Struct(logical), DataType::Struct(physical)) = (self.logical, self.physical) else {
            return None;
        };
        let (index, field) = logical.find(name)?;
        let stored = physical.get(index)?;
        self.path.push(stored.name());
        Some(Self { logical: field.data_type(), physical: stored.data_type(), ..self })
    }
}

/// What the log says about the operands in each file. It is parsed when it is first needed.
struct Files<'a> {
    scan: &'a FileScan,
    operands: Vec<Operand<'a>>,
    /// For each operand that is a partition column, its values.
    constants: Vec<OnceCell<Option<ArrayRef>>>,
    statistics: OnceCell<Statistics>,
}

impl Files<'_> {
    /// None for structs, arrays and maps, whose nulls are not counted in the same way by all writers.
    fn operand(&self, column: &Column) -> Option<(&Operand<'_>, Option<&ArrayRef>)> {
        let number: usize = column.name.parse().ok()?;
        let operand = self.operands.get(number).filter(|operand| !operand.logical.is_nested())?;
        let constants = self.constants[number].get_or_init(|| {
            let values = self.scan.files.iter().map(|rows| self.scan.constant(rows, operand.column).ok().flatten());
            ScalarValue::iter_to_array(values.collect::<Option<Vec<_>>>()?).ok()
        });
        Some((operand, constants.as_ref()))
    }

    fn statistics(&self) -> &Statistics {
        self.statistics.get_or_init(|| {
            let texts = Vec::from_iter(self.scan.files.iter().map(|rows| rows.file.stats.as_deref()));
            Statistics::parse(&texts, &Vec::from_iter(self.operands.iter().map(|operand| operand.path[0])))
        })
    }

    fn bounds(&self, column: &Column, is_upper: bool) -> Option<ArrayRef> {
        let (operand, constants) = self.operand(column)?;
        constants.cloned().or_else(|| {
            let bounds = self.statistics().bounds(&operand.path, operand.logical, is_upper)?;
            Some(if self.scan.reader.had_floats { covering_floats(bounds, is_upper) } else { bounds })
        })
    }
}

impl PruningStatistics for Files<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, false)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, true)
    }

    fn num_containers(&self) -> usize {
        self.scan.files.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        Some(Arc::new(match self.operand(column)? {
            (operand, None) => self.statistics().null_counts(&operand.path),
            (_, Some(values)) => {
                let files = self.scan.files.iter().enumerate();
                files
                    .map(|(index, rows)| if values.is_null(index) { rows.file.num_records() } else { Some(0) })
                    .collect()
            }
        }))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::new(UInt64Array::from_iter(self.scan.files.iter().map(|rows| rows.file.num_records()))))
    }

    /// False for a file that has none of the values within its bounds. DataFusion itself compares only short lists.
    fn contained(&self, column: &Column, values: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        let data_type = self.operand(column)?.0.logical;
        if values.len() < 2 || data_type.is_floating() || values.iter().any(|value| value.data_type() != *data_type) {
            return None;
        }
        let mut values = Vec::from_iter(values);
        values.sort_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));

        let bounds = [self.bounds(column, false)?, self.bounds(column, true)?];
        let is_excluded = |index| {
            let bound = |all: &ArrayRef| ScalarValue::try_from_array(all, index).ok().filter(|it| !it.is_null());
            let first = bound(&bounds[0]).map_or(0, |min| values.partition_point(|value| **value < min));
            values.get(first).is_none_or(|value| bound(&bounds[1]).is_some_and(|max| **value > max))
        };
        Some((0..self.num_containers()).map(|index| is_excluded(index).then_some(false)).collect())
    }
}
