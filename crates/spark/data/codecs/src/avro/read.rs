//! Decodes a record by executing the steps of a resolution.

use andiron_schemas::avro::{DataKind, DataSchema};
use andiron_values::number::{Half, rescale};

use super::plan::{Part, Rescale, Step};
use crate::columns::Column;
use crate::input::{DecodeError, Input, Read, Slice};

/// The maximum depth of a skipped field. A recursive schema does not bound it.
const SKIP_DEPTH_MAX: usize = 500;

/// Reads a non-negative length.
#[inline]
fn length(input: &mut Input<'_>) -> Read<usize> {
    let length = input.zigzag()?;
    usize::try_from(length).map_err(|_| DecodeError::new(format!("Malformed data. Length is negative: {length}")))
}

/// Calls `element` for each element of an array or map, block by block.
fn blocks<'a>(input: &mut Input<'a>, mut element: impl FnMut(&mut Input<'a>) -> Read<()>) -> Read<()> {
    loop {
        let mut count = input.zigzag()?;
        if count == 0 {
            return Ok(());
        }
        if count < 0 {
            // A negative count is followed by the block's size in bytes, which is not needed here.
            input.zigzag()?;
            count = count.checked_neg().ok_or_else(|| DecodeError::new("a block of too many elements"))?;
        }
        for _ in 0..count {
            let before = input.left();
            element(input)?;
            if input.left() == before {
                input.free_element()?;
            }
        }
    }
}

fn out_of_range(index: i64, what: &str, count: usize) -> DecodeError {
    DecodeError::new(format!("{index} is none of the {count} {what}"))
}

/// Decodes a big-endian two's complement integer.
fn big_endian(bytes: &[u8]) -> Read<i128> {
    let fill = if bytes.first().is_some_and(|first| first & 0x80 != 0) { 0xFF } else { 0 };
    let excess = bytes.len().saturating_sub(16);
    let is_small =
        bytes[..excess].iter().all(|byte| *byte == fill) && (excess == 0 || (bytes[excess] & 0x80 != 0) == (fill != 0));
    if !is_small {
        return Err(DecodeError::new("a decimal of more than 38 digits"));
    }
    let mut extended = [fill; 16];
    let significant = &bytes[excess..];
    extended[16 - significant.len()..].copy_from_slice(significant);
    Ok(i128::from_be_bytes(extended))
}

/// Reads the unscaled value of a decimal. `size` is set if its type is `fixed`.
#[inline]
fn unscaled(input: &mut Input<'_>, size: Option<usize>) -> Read<i128> {
    let size = match size {
        Some(size) => size,
        None => length(input)?,
    };
    big_endian(input.take(size)?.bytes)
}

#[inline]
fn has_precision(unscaled: i128, precision: u8) -> bool {
    unscaled.unsigned_abs() < 10u128.saturating_pow(u32::from(precision))
}

impl Rescale {
    /// Appends a decimal in the scale of its column.
    fn push(self, unscaled: i128, column: &mut Column) -> Read<()> {
        let Column::Decimal(flat, precision, scale) = column else { return Err(DecodeError::wrong_column()) };
        let (from, to) = (i32::try_from(self.from).unwrap_or(i32::MAX), i32::from(*scale));
        let is_exact = |scaled: &i128| to >= from || rescale(*scaled, to, from, Half::Up) == Some(unscaled);
        let scaled = rescale(unscaled, from, to, Half::Up).filter(|scaled| self.rounds || is_exact(scaled));

        let Some(scaled) = scaled.filter(|scaled| has_precision(*scaled, *precision)) else {
            let why = format!("a decimal of the scale {} does not fit decimal({precision},{scale})", self.from);
            return Err(DecodeError::unresolved(why));
        };
        flat.push(scaled);
        Ok(())
    }
}

/// Appends a time, converted to the coarser unit of its column.
fn push_divided(value: i64, divisor: i64, column: &mut Column) -> Read<()> {
    match column {
        Column::Long(flat, _) => flat.push(value.div_euclid(divisor)),
        // For dates Spark divides toward zero.
        Column::Int(flat, _) => {
            flat.push(i32::try_from(value / divisor).map_err(|_| DecodeError::new("integer overflow"))?)
        }
        _ => return Err(DecodeError::wrong_column()),
    }
    Ok(())
}

/// The schemas that the steps were planned for.
#[derive(Debug, Clone, Copy)]
pub struct Schemas<'a> {
    pub writer: &'a DataSchema,
    pub reader: &'a DataSchema,
}

impl Step {
    /// Appends the next value of a record to its column.
    pub fn read(&self, schemas: Schemas<'_>, input: &mut Input<'_>, column: &mut Column) -> Read<()> {
        match self {
            Step::Null => column.append_null(),
            Step::Boolean => match (input.array::<1>()?, column) {
                ([0], Column::Boolean(flat)) => flat.push(false),
                ([_], Column::Boolean(flat)) => flat.push(true),
                _ => return Err(DecodeError::wrong_column()),
            },
            Step::Integer(unit) => {
                let value = input.zigzag()?;
                #[allow(clippy::cast_precision_loss, reason = "Avro allows it")]
                match column {
                    Column::Long(flat, _) => {
                        flat.push(value.checked_mul(*unit).ok_or_else(|| DecodeError::unresolved("long overflow"))?);
                    }
                    Column::Int(flat, _) => {
                        flat.push(i32::try_from(value).map_err(|_| DecodeError::new("Invalid int encoding"))?);
                    }
                    Column::Double(flat) => flat.push(value as f64),
                    Column::Float(flat) => flat.push(value as f32),
                    _ => return Err(DecodeError::wrong_column()),
                }
            }
            Step::Divided(divisor) => push_divided(input.zigzag()?, *divisor, column)?,
            Step::Float => {
                let value = f32::from_le_bytes(input.array()?);
                match column {
                    Column::Float(flat) => flat.push(value),
                    Column::Double(flat) => flat.push(f64::from(value)),
                    _ => return Err(DecodeError::wrong_column()),
                }
            }
            Step::Double => match column {
                Column::Double(flat) => flat.push(f64::from_le_bytes(input.array()?)),
                _ => return Err(DecodeError::wrong_column()),
            },
            Step::Bytes => {
                let length = length(input)?;
                push(column, input.take(length)?)?;
            }
            Step::Fixed(size) => push(column, input.take(*size)?)?,
            Step::Decimal(size) => {
                let value = unscaled(input, *size)?;
                let Column::Decimal(flat, precision, _) = column else { return Err(DecodeError::wrong_column()) };
                if !has_precision(value, *precision) {
                    return Err(DecodeError::new(format!("a decimal of more than {precision} digits")));
                }
                flat.push(value);
            }
            Step::Rescaled(size, scale) => scale.push(unscaled(input, *size)?, column)?,
            Step::Enum(symbols) => {
                let index = input.zigzag()?;
                match usize::try_from(index).ok().and_then(|index| symbols.get(index)) {
                    Some(Ok(text)) => push(column, Slice::unbuffered(text))?,
                    Some(Err(why)) => return Err(DecodeError::unresolved(&**why)),
                    None => return Err(out_of_range(index, "symbols", symbols.len())),
                }
            }
            Step::Array(element) => {
                let Column::List(list) = column else { return Err(DecodeError::wrong_column()) };
                blocks(input, |input| element.read(schemas, input, &mut list.child))?;
                list.end_row();
            }
            Step::Map(value) => {
                let Column::Map(map) = column else { return Err(DecodeError::wrong_column()) };
                let [keys, values] = &mut *map.columns;
                blocks(input, |input| {
                    let length = length(input)?;
                    push(keys, input.take(length)?)?;
                    value.read(schemas, input, values)
                })?;
                map.end_row();
            }
            Step::Record(parts) => {
                let Column::Struct(struct_column) = column else { return Err(DecodeError::wrong_column()) };
                for part in parts {
                    match part {
                        Part::Read(index, step) => step.read(schemas, input, &mut struct_column.columns[*index])?,
                        Part::Skip(id) => skip(schemas.writer, *id, input, SKIP_DEPTH_MAX)?,
                        Part::Null(index) => struct_column.columns[*index].append_null(),
                        Part::Default(index, data, step) => {
                            let mut default = Input::of_bytes(data, usize::MAX);
                            let reader_only = Schemas { writer: schemas.reader, ..schemas };
                            step.read(reader_only, &mut default, &mut struct_column.columns[*index])?;
                        }
                    }
                }
                struct_column.end_row();
            }
            Step::Union(branches) => {
                let index = input.zigzag()?;
                match usize::try_from(index).ok().and_then(|index| branches.get(index)) {
                    Some(branch) => branch.read(schemas, input, column)?,
                    None => return Err(out_of_range(index, "branches of a union", branches.len())),
                }
            }
            Step::Member(index, step) => {
                let Column::Struct(struct_column) = column else { return Err(DecodeError::wrong_column()) };
                for (position, member) in struct_column.columns.iter_mut().enumerate() {
                    if position == *index {
                        step.read(schemas, input, member)?;
                    } else {
                        member.append_null();
                    }
                }
                struct_column.end_row();
            }
            Step::Refuse(why) => return Err(DecodeError::unresolved(&**why)),
        }
        Ok(())
    }
}

#[inline]
fn push(column: &mut Column, slice: Slice<'_>) -> Read<()> {
    let Column::Views(views) = column else { return Err(DecodeError::wrong_column()) };
    views.push(slice);
    Ok(())
}

/// Skips a value.
fn skip(schema: &DataSchema, id: usize, input: &mut Input<'_>, depth_left: usize) -> Read<()> {
    if depth_left == 0 {
        return Err(DecodeError::new("a field nested too deeply"));
    }
    match &schema.of(id).kind {
        DataKind::Null => {}
        DataKind::Boolean => {
            input.take(1)?;
        }
        DataKind::Int | DataKind::Long => {
            input.varint()?;
        }
        DataKind::Float => {
            input.take(4)?;
        }
        DataKind::Double => {
            input.take(8)?;
        }
        DataKind::Enum { symbols, .. } => {
            let index = input.zigzag()?;
            if usize::try_from(index).ok().is_none_or(|index| index >= symbols.len()) {
                return Err(out_of_range(index, "symbols", symbols.len()));
            }
        }
        DataKind::Bytes | DataKind::String => {
            let length = length(input)?;
            input.take(length)?;
        }
        DataKind::Fixed { size, .. } => {
            input.take(*size)?;
        }
        DataKind::Array(inner) => blocks(input, |input| skip(schema, *inner, input, depth_left - 1))?,
        DataKind::Map(inner) => blocks(input, |input| {
            let length = length(input)?;
            input.take(length)?;
            skip(schema, *inner, input, depth_left - 1)
        })?,
        DataKind::Record { fields, .. } => {
            for field in fields {
                skip(schema, field.of, input, depth_left - 1)?;
            }
        }
        DataKind::Union(branches) => {
            let index = input.zigzag()?;
            match usize::try_from(index).ok().and_then(|index| branches.get(index)) {
                Some(branch) => skip(schema, *branch, input, depth_left - 1)?,
                None => return Err(out_of_range(index, "branches of a union", branches.len())),
            }
        }
    }
    Ok(())
}
