//! One matrix of a column, and its text.

use std::fmt;

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::datatypes::{Float64Type, Int8Type, Int32Type};
use serde::{Deserialize, Serialize};

use super::{DENSE, Lists, double_text, invalid};
use crate::SparkError;

pub const MATRIX_CLASS: &str = "org.apache.spark.ml.linalg.MatrixUDT";
/// The size to which Spark cuts the text of a matrix if it has no terminal.
const TEXT_LINES_MAX: usize = 80;
const TEXT_ENTRIES_MAX: usize = 76;
const TEXT_WIDTH_MAX: usize = 80;

/// A matrix that is stored column by column, or row by row if it is transposed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Matrix {
    pub rows: usize,
    pub columns: usize,
    /// If it is sparse: where each stored column begins among the values, and the row of each value.
    pub layout: Option<(Vec<i32>, Vec<i32>)>,
    pub values: Vec<f64>,
    pub is_transposed: bool,
}

impl Matrix {
    pub fn read(column: &ArrayRef, row: usize) -> Result<Option<Self>, SparkError> {
        let read = || {
            let [kinds, rows, columns, starts, indices, values, transposed] = column.as_struct_opt()?.columns() else {
                return None;
            };
            let count = |of: &ArrayRef| usize::try_from(of.as_primitive_opt::<Int32Type>()?.value(row)).ok();
            let numbers = |of| Some(Lists::new::<Int32Type>(of)?.get(row).to_vec());
            let is_dense = kinds.as_primitive_opt::<Int8Type>()?.value(row) == DENSE;
            Some(Self {
                rows: count(rows)?,
                columns: count(columns)?,
                layout: if is_dense { None } else { Some((numbers(starts)?, numbers(indices)?)) },
                values: Lists::new::<Float64Type>(values)?.get(row).to_vec(),
                is_transposed: transposed.as_boolean_opt()?.value(row),
            })
        };
        let valid =
            || read().filter(Self::is_valid).ok_or_else(|| invalid("The values of a matrix must fit its size."));
        column.is_valid(row).then(valid).transpose()
    }

    /// The number of stored columns, and their length.
    fn stored_shape(&self) -> (usize, usize) {
        if self.is_transposed { (self.rows, self.columns) } else { (self.columns, self.rows) }
    }

    fn is_valid(&self) -> bool {
        let (count, length) = self.stored_shape();
        let Some((starts, indices)) = &self.layout else { return self.values.len() == count * length };
        let has_starts = starts.len() == count + 1 && starts.is_sorted() && starts[0] == 0;
        has_starts
            && [starts[count] as usize, indices.len()] == [self.values.len(); 2]
            && indices.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < length))
    }

    /// The stored values with their row and column.
    pub fn entries(&self) -> impl Iterator<Item = (usize, usize, f64)> {
        self.values.iter().enumerate().map(|(at, value)| {
            let (_, length) = self.stored_shape();
            let (outer, inner) = match &self.layout {
                Some((starts, indices)) => (starts.partition_point(|it| *it as usize <= at) - 1, indices[at] as usize),
                None => (at / length, at % length),
            };
            if self.is_transposed { (outer, inner, *value) } else { (inner, outer, *value) }
        })
    }

    fn dense_lines(&self) -> Vec<String> {
        let shown = if self.rows > TEXT_LINES_MAX { TEXT_LINES_MAX - 1 } else { self.rows };
        let cell = |row, column| {
            double_text(
                self.values[if self.is_transposed { row * self.columns + column } else { column * self.rows + row }],
            )
        };
        let mut widths: Vec<usize> = Vec::new();
        while widths.len() < self.columns && widths.iter().sum::<usize>() < TEXT_WIDTH_MAX {
            widths.push((0..shown).map(|row| cell(row, widths.len()).len() + 2).max().unwrap_or(0));
        }
        let (is_cut, total) = (widths.len() < self.columns, format!(" ({} total)", self.columns));
        while is_cut && widths.iter().sum::<usize>() + total.len() + 3 >= TEXT_WIDTH_MAX {
            widths.pop();
        }

        let line = |row| {
            let cells = widths.iter().enumerate().map(|(column, width)| format!("{:width$}", cell(row, column)));
            let end = [(is_cut, "..."), (is_cut && row == 0, &total)].into_iter().filter(|(is_shown, _)| *is_shown);
            cells.chain(end.map(|(_, text)| text.to_owned())).collect()
        };
        let rest = (shown < self.rows).then(|| format!("... ({} total)", self.rows));
        (0..shown).filter(|_| self.columns > 0).map(line).chain(rest).collect()
    }
}

impl fmt::Display for Matrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.layout.is_none() {
            return f.write_str(&self.dense_lines().join("\n"));
        }
        write!(f, "{} x {} CSCMatrix", self.rows, self.columns)?;
        let mut entries = Vec::from_iter(self.entries());
        entries.sort_by_key(|(row, column, _)| (*column, *row));
        let mut shown = entries.into_iter().take(TEXT_ENTRIES_MAX);
        shown.try_for_each(|(row, column, value)| write!(f, "\n({row},{column}) {}", double_text(value)))
    }
}
