//! Columns of the vectors and matrices of `pyspark.ml.linalg`. Both are structs, with the layouts of Spark's `VectorUDT` and `MatrixUDT`.

mod matrix;

use std::fmt;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField};
use andiron_plan::types::{Udt, catalog_string};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray as _, Int8Array, Int32Array, ListArray};
use arrow::array::{PrimitiveArray, StringViewArray, StructArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{ArrowNativeType, DataType, Field, Float64Type, Int8Type, Int32Type};

pub use self::matrix::{MATRIX_CLASS, Matrix};
use crate::number::write_double;
use crate::types::{struct_fields, to_arrow};
use crate::{Exception, SparkError};

pub const VECTOR_CLASS: &str = "org.apache.spark.ml.linalg.VectorUDT";
/// The key of a column's metadata about its categories or features.
pub const ATTRIBUTES_KEY: &str = "ml_attr";
/// The values of the field `type`.
pub const SPARSE: i8 = 0;
pub const DENSE: i8 = 1;

pub fn vector_type() -> SparkType {
    let sql_type = SparkType::structure([
        StructField::new("type", SparkType::Byte, false),
        StructField::new("size", SparkType::Integer, true),
        StructField::new("indices", SparkType::array(SparkType::Integer, false), true),
        StructField::new("values", SparkType::array(SparkType::Double, false), true),
    ]);
    Udt { jvm_class: Some(VECTOR_CLASS.to_owned()), python_class: None, serialized_python_class: None, sql_type }.into()
}

/// The simple name of a class of `ml.linalg`, or of the same one in `mllib.linalg`.
fn class_of(data_type: &SparkType) -> Option<&str> {
    let SparkType::Udt(udt) = data_type else { return None };
    let class = udt.jvm_class.as_deref()?.strip_prefix("org.apache.spark.ml")?;
    class.trim_start_matches("lib").strip_prefix(".linalg.")
}

/// Also true for the plain struct, which a Delta table or JSON gives back.
pub fn is_vector(data_type: &SparkType) -> bool {
    let layout = |of: &SparkType| catalog_string(&of.without_udts());
    layout(data_type) == layout(&vector_type())
}

pub fn is_vector_or_matrix(data_type: &SparkType) -> bool {
    class_of(data_type).is_some()
}

/// Whether a part of a column of this type may be a vector or a matrix.
pub fn may_occur_in(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(inner) | DataType::Map(inner, _) => may_occur_in(inner.data_type()),
        DataType::Struct(fields) => fields
            .iter()
            .any(|it| (it.name() == "type" && it.data_type() == &DataType::Int8) || may_occur_in(it.data_type())),
        _ => false,
    }
}

/// Prints vectors and matrices as Spark does. Other columns are returned unchanged.
pub fn texts(column: &ArrayRef, declared: &SparkType) -> Result<ArrayRef, SparkError> {
    let texts: Result<StringViewArray, SparkError> = match class_of(declared) {
        None => return Ok(Arc::clone(column)),
        Some("VectorUDT") => Vectors::new(column)?.iter().map(|it| Ok(it?.map(|it| it.to_string()))).collect(),
        Some(_) => (0..column.len()).map(|row| Ok(Matrix::read(column, row)?.map(|it| it.to_string()))).collect(),
    };
    Ok(Arc::new(texts?))
}

fn invalid(what: &str) -> SparkError {
    SparkError::illegal_argument(format!("requirement failed: {what}"))
}

/// A vector whose indices, if it is sparse, ascend and are below its size.
#[derive(Clone, Copy)]
pub struct Vector<'a> {
    pub size: usize,
    pub indices: Option<&'a [i32]>,
    pub values: &'a [f64],
}

impl<'a> Vector<'a> {
    #[inline]
    pub fn dense(values: &'a [f64]) -> Self {
        Self { size: values.len(), indices: None, values }
    }

    #[inline]
    pub fn sparse(size: i32, indices: &'a [i32], values: &'a [f64]) -> Result<Self, SparkError> {
        let are_within = indices.first().is_none_or(|first| *first >= 0) && indices.last().unwrap_or(&-1) < &size;
        if are_within && indices.len() == values.len() && indices.is_sorted_by(|a, b| a < b) {
            return Ok(Self { size: size as usize, indices: Some(indices), values });
        }
        Err(invalid("A sparse vector needs one value for each index, and ascending indices below its size."))
    }

    /// The stored values with their indices.
    #[inline]
    pub fn entries(self) -> impl Iterator<Item = (usize, f64)> + 'a {
        self.values.iter().enumerate().map(move |(at, value)| (self.indices.map_or(at, |it| it[at] as usize), *value))
    }

    /// Appends all its values.
    #[inline]
    pub fn write_dense(self, out: &mut Vec<f64>) {
        if self.indices.is_none() {
            return out.extend_from_slice(self.values);
        }
        let start = out.len();
        out.resize(start + self.size, 0.0);
        self.entries().for_each(|(index, value)| out[start + index] = value);
    }
}

impl fmt::Display for Vector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = Vec::from_iter(self.values.iter().copied().map(double_text)).join(",");
        match self.indices.map(|indices| Vec::from_iter(indices.iter().map(i32::to_string)).join(",")) {
            Some(indices) => write!(f, "({},[{indices}],[{values}])", self.size),
            None => write!(f, "[{values}]"),
        }
    }
}

fn double_text(value: f64) -> String {
    let mut text = String::new();
    write_double(&mut text, value);
    text
}

/// The lists in a field of a struct. A null list is empty.
pub struct Lists<'a, T> {
    offsets: &'a [i32],
    nulls: Option<&'a NullBuffer>,
    values: &'a [T],
}

impl<'a, T: ArrowNativeType> Lists<'a, T> {
    /// `None` if they have another type.
    pub fn new<A: ArrowPrimitiveType<Native = T>>(column: &'a ArrayRef) -> Option<Self> {
        let lists = column.as_list_opt::<i32>()?;
        let values = lists.values().as_primitive_opt::<A>()?.values();
        Some(Self { offsets: lists.value_offsets(), nulls: lists.nulls(), values })
    }

    #[inline]
    pub fn get(&self, row: usize) -> &'a [T] {
        let is_null = self.nulls.is_some_and(|nulls| nulls.is_null(row));
        if is_null { &[] } else { &self.values[self.offsets[row] as usize..self.offsets[row + 1] as usize] }
    }
}

/// Reads a column of vectors.
pub struct Vectors<'a> {
    nulls: Option<&'a NullBuffer>,
    kinds: &'a [i8],
    sizes: &'a [i32],
    indices: Lists<'a, i32>,
    values: Lists<'a, f64>,
}

impl<'a> Vectors<'a> {
    pub fn new(column: &'a ArrayRef) -> Result<Self, SparkError> {
        let read = || {
            let [kinds, sizes, indices, values] = column.as_struct_opt()?.columns() else { return None };
            Some(Self {
                nulls: column.nulls(),
                kinds: kinds.as_primitive_opt::<Int8Type>()?.values(),
                sizes: sizes.as_primitive_opt::<Int32Type>()?.values(),
                indices: Lists::new::<Int32Type>(indices)?,
                values: Lists::new::<Float64Type>(values)?,
            })
        };
        read().ok_or_else(|| invalid("The column must have vectors."))
    }

    #[inline]
    pub fn get(&self, row: usize) -> Result<Option<Vector<'a>>, SparkError> {
        match self.kinds[row] {
            _ if self.nulls.is_some_and(|nulls| nulls.is_null(row)) => Ok(None),
            DENSE => Ok(Some(Vector::dense(self.values.get(row)))),
            SPARSE => Vector::sparse(self.sizes[row], self.indices.get(row), self.values.get(row)).map(Some),
            _ => Err(invalid("The type of a vector must be 0 or 1.")),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Result<Option<Vector<'a>>, SparkError>> {
        (0..self.kinds.len()).map(|row| self.get(row))
    }
}

/// Builds a column of vectors. The parts of a row are appended to `indices` and `values`, and then the row is ended.
pub struct VectorBuilder {
    pub indices: Vec<i32>,
    pub values: Vec<f64>,
    rows: Vec<Row>,
}

struct Row {
    /// `None` for null.
    kind: Option<i8>,
    size: i32,
    /// In `indices` and in `values`.
    ends: [usize; 2],
}

impl VectorBuilder {
    pub fn new(rows: usize) -> Self {
        Self { indices: Vec::new(), values: Vec::new(), rows: Vec::with_capacity(rows) }
    }

    #[inline]
    fn end(&mut self, kind: Option<i8>, size: usize) {
        self.rows.push(Row { kind, size: size as i32, ends: [self.indices.len(), self.values.len()] });
    }

    #[inline]
    fn starts(&self) -> [usize; 2] {
        self.rows.last().map_or([0, 0], |row| row.ends)
    }

    /// The values of the row that has not ended yet.
    #[inline]
    pub fn row(&mut self) -> &mut [f64] {
        let [_, start] = self.starts();
        &mut self.values[start..]
    }

    #[inline]
    pub fn end_dense(&mut self) {
        self.end(Some(DENSE), 0);
    }

    #[inline]
    pub fn end_sparse(&mut self, size: usize) {
        self.end(Some(SPARSE), size);
    }

    /// Ends a row that has values for the stored ones of `like`.
    #[inline]
    pub fn end_like(&mut self, like: Vector<'_>) {
        self.indices.extend_from_slice(like.indices.unwrap_or_default());
        self.end(Some(if like.indices.is_some() { SPARSE } else { DENSE }), like.size);
    }

    /// Discards what has been appended for the row.
    pub fn end_null(&mut self) {
        let [indices, values] = self.starts();
        self.indices.truncate(indices);
        self.values.truncate(values);
        self.end(None, 0);
    }

    /// Appends an entry for [`Self::end_compressed`].
    #[inline]
    pub fn push_unless_zero(&mut self, index: usize, value: f64) {
        if value != 0.0 {
            self.indices.push(index as i32);
            self.values.push(value);
        }
    }

    /// Ends a row of sparse entries in the form that takes less memory in Spark. Spark 4 counts four more bytes for a sparse one.
    #[inline]
    pub fn end_compressed(&mut self, size: usize, spark_4: bool) {
        let [first, start] = self.starts();
        let count = self.values.len() - start;
        if 3 * (count + 1) + usize::from(spark_4) < 2 * size {
            return self.end_sparse(size);
        }
        self.values.resize(start + size, 0.0);
        for at in (0..count).rev() {
            let value = std::mem::take(&mut self.values[start + at]);
            self.values[start + self.indices[first + at] as usize] = value;
        }
        self.indices.truncate(first);
        self.end_dense();
    }

    pub fn finish(self) -> Result<ArrayRef, SparkError> {
        let Self { indices, values, rows } = self;
        if i32::try_from(values.len()).is_err() {
            return Err(SparkError::plain(Exception::Spark, "The vectors of one batch have more than 2^31 values."));
        }
        let marks = |test: fn(&Row) -> bool| {
            Some(NullBuffer::from_iter(rows.iter().map(test))).filter(|it| it.null_count() > 0)
        };
        let (valid, sparse) = (marks(|row| row.kind.is_some()), marks(|row| row.kind == Some(SPARSE)));
        let lists = |part: usize, values: ArrayRef, nulls| {
            let offsets = std::iter::once(0).chain(rows.iter().map(|row| row.ends[part] as i32));
            let element = Arc::new(Field::new("element", values.data_type().clone(), false));
            ListArray::try_new(element, OffsetBuffer::new(offsets.collect()), values, nulls)
        };
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int8Array::new(rows.iter().map(|row| row.kind.unwrap_or(DENSE)).collect(), valid.clone())),
            Arc::new(Int32Array::new(rows.iter().map(|row| row.size).collect(), sparse.clone())),
            Arc::new(lists(0, Arc::new(Int32Array::from(indices)), sparse)?),
            Arc::new(lists(1, Arc::new(PrimitiveArray::<Float64Type>::from(values)), valid.clone())?),
        ];
        let fields = struct_fields(&to_arrow(&vector_type())?).cloned().unwrap_or_default();
        Ok(Arc::new(StructArray::try_new(fields, columns, valid)?))
    }
}
