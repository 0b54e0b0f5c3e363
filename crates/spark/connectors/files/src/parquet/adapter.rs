//! Rewrites the projection and the filters of a scan for the schema of one file.
//!
//! DataFusion's own adapter matches names by case, matches the fields of a map's values by position, and casts any type
//! to any other. Like that one, this has DataFusion's `get_field(column, names...)` in the result: the scan reads only
//! those fields, and drops a pushed-down filter that has an entire struct in it.
//!
//! Matching and converting are Spark's semantics. The workarounds for DataFusion here, in `binary_text` and in `stores`
//! have their tests in `workarounds/tests/parquet.rs` of the crate `planner`.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_functions::scalar::field::{GetField, field_values};
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use andiron_values::datetime::SECOND_US;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Fields, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Result as DataFusionResult, ScalarValue};
use datafusion::functions::core::get_field;
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::{CastExpr, Column, IsNullExpr, Literal, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};

use super::binary_text::BinaryText;
use super::conversion::{Conversion, Matching, mismatch, position};
use super::times::legacy_zone;

/// Creates the adapter of each file.
#[derive(Debug)]
pub(super) struct ByName {
    pub(super) matching: Arc<Matching>,
    pub(super) binary_text: Arc<BinaryText>,
}

impl PhysicalExprAdapterFactory for ByName {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> DataFusionResult<Arc<dyn PhysicalExprAdapter>> {
        let validates_text = self.binary_text.is_found();
        Ok(Arc::new(FileAdapter { table, file, matching: Arc::clone(&self.matching), validates_text }))
    }
}

#[derive(Debug)]
struct FileAdapter {
    table: SchemaRef,
    file: SchemaRef,
    matching: Arc<Matching>,
    validates_text: bool,
}

/// The column and the names of the fields within it, if the expression is a column or a field of one.
fn field_path(expr: &dyn PhysicalExpr) -> Option<(&Column, Vec<&str>)> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return Some((column, Vec::new()));
    }

    let call = ScalarFunctionExpr::try_downcast_func::<GetField>(expr);
    let call = call.or_else(|| ScalarFunctionExpr::try_downcast_func::<GetFieldFunc>(expr))?;
    let (parent, names) = call.args().split_first()?;
    let (column, mut path) = field_path(parent.as_ref())?;
    for name in names {
        path.push(name.downcast_ref::<Literal>()?.value().try_as_str().flatten()?);
    }
    Some((column, path))
}

impl PhysicalExprAdapter for FileAdapter {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> DataFusionResult<Arc<dyn PhysicalExpr>> {
        let has_fraction = expr.exists(|expr| {
            let value = expr.downcast_ref::<Literal>().map(Literal::value);
            Ok(matches!(value, Some(ScalarValue::TimestampMicrosecond(Some(time), _)) if time % SECOND_US != 0))
        })?;

        let rewritten = expr.transform_down(|expr| {
            let found = field_path(expr.as_ref()).and_then(|(column, fields)| {
                let path = [&[column.name()], fields.as_slice()].concat();
                Some(self.read(&path, self.table_type(&path)?, has_fraction))
            });
            match found {
                Some(read) => {
                    Ok(Transformed::new(read.map_err(SparkError::into_datafusion)?, true, TreeNodeRecursion::Jump))
                }
                None => Ok(Transformed::no(expr)),
            }
        });
        rewritten.data()
    }
}

impl FileAdapter {
    /// None unless the path leads through structs.
    fn table_type(&self, path: &[&str]) -> Option<&DataType> {
        let (column, fields) = path.split_first()?;
        fields.iter().try_fold(self.table.field_with_name(column).ok()?.data_type(), |parent, name| match parent {
            DataType::Struct(fields) => Some(fields.find(name)?.1.data_type()),
            _ => None,
        })
    }

    /// The value at the end of a path, in a file that lacks the field at `depth`, if that has a default.
    fn default(&self, path: &[&str], depth: usize) -> Result<Option<ScalarValue>, SparkError> {
        let Some(value) = self.matching.defaults.get(&path[..=depth].join(", ")) else { return Ok(None) };
        let value = path[depth + 1..].iter().try_fold(value.to_array()?, |parent, name| field_values(&parent, name))?;
        Ok(Some(ScalarValue::try_from_array(&value, 0)?))
    }

    /// The expression over the file's columns for a column or field of the table. `has_fraction` says whether it may be
    /// compared with a timestamp between two seconds.
    fn read(&self, path: &[&str], target: &DataType, has_fraction: bool) -> Result<Arc<dyn PhysicalExpr>, SparkError> {
        let null = || Ok(lit(ScalarValue::try_new_null(target)?));
        let Some(index) = position(self.file.fields(), path[0], self.matching.case_sensitive)? else {
            return self.default(path, 0)?.map_or_else(null, |value| Ok(lit(value)));
        };
        let mut stored = self.file.field(index);
        let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new(stored.name(), index));

        let mut arguments = vec![Arc::clone(&column)];
        let mut default = None;
        let mut below = 0;
        for (depth, name) in path.iter().enumerate().skip(1) {
            let fields = match stored.data_type() {
                DataType::Struct(fields) => fields,
                DataType::Null => return null(),
                other => {
                    let parent = &path[..depth];
                    return Err(mismatch(other, self.table_type(parent).unwrap_or(target), &parent.join(", ")));
                }
            };
            let Some(index) = position(fields, name, self.matching.case_sensitive)? else {
                let Some(value) = self.default(path, depth)? else { return null() };
                // The default is null where the struct is. The scan would drop a filter that reads all of that.
                let unread = || {
                    SparkError::unsupported(format!("the default of {} beside only arrays and maps", path.join(".")))
                };
                let leaf = leaf_path(fields).ok_or_else(unread)?;
                default = Some(Conversion::Constant(value));
                below = leaf.len();
                arguments.extend(leaf.into_iter().map(lit));
                break;
            };
            stored = &fields[index];
            arguments.push(lit(stored.name().as_str()));
        }

        let of_stored =
            || Conversion::new(stored.data_type(), legacy_zone(stored), target, &path.join(", "), &self.matching);
        let conversion = match default.map_or_else(of_stored, Ok)? {
            Conversion::Unchanged if self.validates_text && *target == DataType::Utf8View => Conversion::Text,
            conversion => conversion,
        };

        let is_list = matches!(target, DataType::List(_));
        let source = match conversion {
            _ if arguments.len() > 1 => {
                Arc::new(ScalarFunctionExpr::try_new(get_field(), arguments, &self.file, Arc::default())?)
            }
            // Workaround: DataFusion would move the cast to the literal, and truncate that to the file's unit.
            Conversion::Cast(DataType::Timestamp(..)) if has_fraction => column,
            _ if is_list => column,
            // With these two, row groups can still be skipped by their statistics.
            Conversion::Unchanged => return Ok(column),
            Conversion::Cast(to) => return Ok(Arc::new(CastExpr::new(column, to, None))),
            _ => column,
        };
        let null_test = is_list.then(|| Arc::new(IsNullExpr::new(Arc::clone(&source))) as _);
        Ok(Arc::new(Converted {
            source,
            null_test,
            below,
            conversion: Arc::new(conversion),
            data_type: target.clone(),
        }))
    }
}

/// The names down to some field that is not nested, through structs only.
fn leaf_path(fields: &Fields) -> Option<Vec<&str>> {
    fields.iter().find_map(|field| match field.data_type() {
        DataType::Struct(inner) => Some([vec![field.name().as_str()], leaf_path(inner)?].concat()),
        other => (!other.is_nested()).then(|| vec![field.name().as_str()]),
    })
}

/// A column of a file, or a field of one, in the type of the table.
#[derive(Debug, Clone, Eq)]
struct Converted {
    source: Arc<dyn PhysicalExpr>,
    /// Workaround: a scan accepts a condition on a list if it has IS NULL anywhere, and drops it for a file in which that test
    /// has become a constant. So each list brings a test of its own, which is never evaluated.
    null_test: Option<Arc<dyn PhysicalExpr>>,
    /// How many levels the source is below the field that is converted.
    below: usize,
    conversion: Arc<Conversion>,
    data_type: DataType,
}

impl Converted {
    /// Evaluates the source, with the nulls of the structs around a field. Workaround: `get_field` ignores them.
    fn stored(&self, batch: &RecordBatch) -> Result<ArrayRef, SparkError> {
        let Some((column, path)) = field_path(self.source.as_ref()) else {
            return Ok(self.source.evaluate(batch)?.into_array(batch.num_rows())?);
        };

        let column = column.evaluate(batch)?.into_array(batch.num_rows())?;
        path[..path.len() - self.below].iter().try_fold(column, |parent, name| field_values(&parent, name))
    }
}

impl PartialEq for Converted {
    fn eq(&self, other: &Self) -> bool {
        self.source.eq(&other.source) && self.below == other.below && self.conversion == other.conversion
    }
}

impl Hash for Converted {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.source.hash(state);
        self.conversion.hash(state);
    }
}

impl fmt::Display for Converted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "converted({})", self.source)
    }
}

impl PhysicalExpr for Converted {
    fn data_type(&self, _input: &Schema) -> DataFusionResult<DataType> {
        Ok(self.data_type.clone())
    }

    fn nullable(&self, _input: &Schema) -> DataFusionResult<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> DataFusionResult<ColumnarValue> {
        let values = self.stored(batch).and_then(|stored| self.conversion.apply(&stored));
        values.map(ColumnarValue::Array).map_err(SparkError::into_datafusion)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.null_test.iter().chain([&self.source]).collect()
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> DataFusionResult<Arc<dyn PhysicalExpr>> {
        let source = children.pop().unwrap_or_else(|| Arc::clone(&self.source));
        Ok(Arc::new(Self { source, null_test: children.pop(), ..Self::clone(&self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt_sql(f)
    }
}
