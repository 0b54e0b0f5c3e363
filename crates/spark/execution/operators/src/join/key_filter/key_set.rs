//! A set of integers or dates as a bitmap.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, BooleanArray, Int64Array, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{cast, max, min};
use arrow::datatypes::{DataType, Int32Type, Int64Type, Schema};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{ColumnarValue, Operator};
use datafusion_physical_expr::expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, lit};
use datafusion_physical_expr::{PhysicalExpr, conjunction};

type Expression = Arc<dyn PhysicalExpr>;

/// A set has one bit for each number between its bounds, but at most the greater of these sizes.
const BITS_MAX: u64 = 1 << 20;
const BITS_PER_ROW_MAX: u64 = 32;

pub(in crate::join) fn is_supported(key: &DataType) -> bool {
    key.is_signed_integer() || *key == DataType::Date32
}

/// If the bounds are far apart, several numbers share a bit, and the set contains more values than it was given.
#[derive(Debug)]
pub(super) struct KeySet {
    min: i64,
    max: i64,
    /// Their number is a power of two.
    words: Vec<u64>,
}

fn widened(values: &ArrayRef) -> Result<Int64Array> {
    Ok(match values.as_primitive_opt::<Int32Type>() {
        Some(values) => values.unary(i64::from),
        None => cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone(),
    })
}

/// The values of a key in some rows.
pub(super) fn key_values(key: &Expression, rows: &RecordBatch) -> Result<Int64Array> {
    widened(&key.evaluate(rows)?.into_array(rows.num_rows())?)
}

impl KeySet {
    /// Leaves out null.
    pub(super) fn of(arrays: &[Int64Array]) -> Self {
        let min = arrays.iter().filter_map(min).min().unwrap_or(0);
        let max = arrays.iter().filter_map(max).max().unwrap_or(0);

        let count: u64 = arrays.iter().map(|array| array.len() as u64).sum();
        let last_bit = max.abs_diff(min).min(BITS_MAX.max(count * BITS_PER_ROW_MAX) - 1);
        let mut set = Self { min, max, words: vec![0; (last_bit as usize / 64 + 1).next_power_of_two()] };
        for value in arrays.iter().flatten().flatten() {
            let (word, bit) = set.position(value);
            set.words[word] |= bit;
        }
        set
    }

    /// The bounds, and then the bits.
    pub(super) fn encoded(&self) -> Vec<u64> {
        [&[self.min.cast_unsigned(), self.max.cast_unsigned()], &self.words[..]].concat()
    }

    pub(super) fn decoded(encoded: &[u64]) -> Option<Self> {
        let ([min, max], words) = encoded.split_first_chunk().filter(|(_, words)| words.len().is_power_of_two())?;
        Some(Self { min: min.cast_signed(), max: max.cast_signed(), words: words.to_vec() })
    }

    fn position(&self, value: i64) -> (usize, u64) {
        let offset = value.wrapping_sub(self.min) as u64;
        ((offset / 64) as usize & (self.words.len() - 1), 1 << (offset % 64))
    }

    pub(super) fn len(&self) -> u64 {
        self.words.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    /// False for null.
    pub(super) fn contains(&self, values: &ArrayRef) -> Result<BooleanArray> {
        let (_, values, nulls) = widened(values)?.into_parts();
        let found = BooleanBuffer::collect_bool(values.len(), |row| {
            let (word, bit) = self.position(values[row]);
            (self.words[word] & bit != 0) & (values[row] >= self.min) & (values[row] <= self.max)
        });
        Ok(nulls.map(|nulls| &found & nulls.inner()).unwrap_or(found).into())
    }

    /// The test of a column for a parquet scan, which compares the bounds with its statistics.
    pub(super) fn predicate(self: &Arc<Self>, schema: &Schema, index: usize) -> Result<Expression> {
        let field = schema.field(index);
        let column: Expression = Arc::new(Column::new(field.name(), index));
        let compared = |operator, bound: i64| -> Result<Expression> {
            let bound = lit(ScalarValue::from(bound).cast_to(field.data_type())?);
            Ok(Arc::new(BinaryExpr::new(Arc::clone(&column), operator, bound)))
        };
        let is_member: Expression = Arc::new(InKeySet(Arc::clone(&column), Arc::clone(self)));
        let all = conjunction([compared(Operator::GtEq, self.min)?, compared(Operator::LtEq, self.max)?, is_member]);

        // The scan evaluates a dynamic filter in one step, and tests partition values with it before it opens a file.
        let filter = DynamicFilterPhysicalExpr::new(vec![column], all);
        filter.mark_complete();
        Ok(Arc::new(filter))
    }
}

#[derive(Debug)]
struct InKeySet(Expression, Arc<KeySet>);

impl PartialEq for InKeySet {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq(&other.0) && Arc::ptr_eq(&self.1, &other.1)
    }
}

impl Eq for InKeySet {}

impl Hash for InKeySet {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Display for InKeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "is_join_key({})", self.0)
    }
}

impl PhysicalExpr for InKeySet {
    fn data_type(&self, _input: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _input: &Schema) -> Result<bool> {
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let values = self.0.evaluate(batch)?.into_array(batch.num_rows())?;
        Ok(ColumnarValue::Array(Arc::new(self.1.contains(&values)?)))
    }

    fn children(&self) -> Vec<&Expression> {
        vec![&self.0]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expression>) -> Result<Expression> {
        Ok(Arc::new(Self(children.swap_remove(0), Arc::clone(&self.1))))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
