//! Function definitions and the code that their kernels share. A definition has a name, argument types, a result type
//! and a kernel. The resolver casts the arguments, so a kernel can rely on their types.

use std::sync::Arc;

use andiron_values::datetime::{ParserPolicy, Zone};
use andiron_values::{SparkError, types};
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryViewArray, BinaryViewBuilder, BooleanArray,
    BooleanBufferBuilder, ListArray, MapArray, PrimitiveArray, StringViewArray, StringViewBuilder,
};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow::compute;
use arrow::datatypes::{DataType, Field, TimeUnit};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::modes::{CastRules, Mode};
use crate::partition_state::PartitionState;
use crate::prepared::Prepared;
use crate::properties::{DefaultArg, Properties};
use crate::result_limit::check_result_size;

/// The context in which a kernel evaluates one batch.
pub struct Call<'a> {
    pub name: &'a str,
    pub returns: &'a DataType,
    pub rules: CastRules,
    pub settings: Settings,
    pub rows: usize,
    /// The per-partition state of nondeterministic functions.
    pub state: &'a Mutex<PartitionState>,
    pub prepared: &'a Prepared,
}

/// The session settings that functions depend on, apart from ANSI mode and the time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Settings {
    pub spark_4: bool,
    /// `spark.sql.mapKeyDedupPolicy`.
    pub last_key_wins: bool,
    pub parser_policy: ParserPolicy,
}

impl Call<'_> {
    pub fn mode(&self) -> Mode {
        Mode::of(self.name, self.rules.ansi)
    }

    /// Turns an error into null if this is a `try_` function.
    pub fn or_null<T>(&self, result: Result<T, SparkError>) -> Result<Option<T>, SparkError> {
        match result {
            Err(_) if self.mode() == Mode::Try => Ok(None),
            result => result.map(Some),
        }
    }

    /// The time zone in which to interpret a timestamp argument: UTC for TIMESTAMP_NTZ.
    pub fn zone_of(&self, times: &ArrayRef) -> Zone {
        if matches!(times.data_type(), DataType::Timestamp(_, None)) { Zone::UTC } else { self.rules.zone }
    }
}

/// Spark's `INVALID_PARAMETER_VALUE` error; `kind` is the subclass.
pub fn invalid_parameter(kind: &str, function: &str, parameter: &str, reason: &str) -> SparkError {
    let message = format!("The value of parameter(s) `{parameter}` in `{function}` is invalid: {reason}.");
    SparkError::new(
        andiron_values::Exception::IllegalArgument,
        &format!("INVALID_PARAMETER_VALUE.{kind}"),
        "22023",
        message,
    )
}

/// A kernel's result, with one value per row.
pub type ArrayResult = Result<ArrayRef, SparkError>;

/// Computes a function. Every argument has one value per row.
pub type KernelFn = fn(&Call<'_>, &[ArrayRef]) -> ArrayResult;

/// The expected type of an argument. Other types are cast implicitly where Spark allows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arg {
    Any,
    Text,
    Bytes,
    /// BINARY is kept; any other type is cast to STRING.
    TextOrBytes,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// Any numeric type; STRING is cast to DOUBLE.
    Number,
    /// Any integer.
    Integral,
    /// An INT that is not narrowed from a wider number.
    Days,
    /// A DECIMAL(18,6).
    Seconds,
    Date,
    Timestamp,
    /// TIMESTAMP or TIMESTAMP_NTZ.
    AnyTimestamp,
    /// Exactly this type or null, without implicit casts.
    Only(&'static Arg),
    /// The first of these kinds that takes the type.
    OneOf(&'static [Arg]),
    /// A constant of this kind, and the name of the parameter.
    Constant(&'static Arg, &'static str),
    /// A constant string of one character or NULL, and the name of the parameter.
    Character(&'static str),
    Variant,
    /// Any type that can be cast to VARIANT.
    AsVariant,
    Map,
    List,
    /// A list whose elements are of this kind.
    ListOf(&'static Arg),
    /// A list of an orderable type.
    Ordered,
    /// A list of lists.
    Lists,
    /// A list of FLOATs.
    Vector,
    /// A list of strings.
    Texts,
    /// A list of strings; any other type is cast to STRING.
    TextOrTexts,
    /// The element type of the first argument.
    Element,
    /// The first argument's type.
    Same,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReturnType {
    Text,
    Bytes,
    Boolean,
    Int,
    Long,
    Double,
    Date,
    Timestamp,
    /// The first argument's type.
    Same,
    /// The element type of the first argument.
    Element,
    /// The first argument's list type, with nullable elements.
    Extended,
    /// The last argument's type.
    Last,
    Short,
    Float,
    /// A list of strings.
    Texts,
    /// A list of non-null strings.
    Parts,
    /// A list of lists of strings.
    Sentences,
    /// This type, or a list of it if the last argument is a list.
    ForEach(&'static ReturnType),
    Variant,
    Null,
}

/// The rule for the nullability of a function's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Nulls {
    Never,
    /// Nullable if any argument is.
    Given,
    /// Nullable if the first argument is.
    First,
    /// Nullable if all arguments are.
    All,
    /// Nullable if any argument or its elements are.
    Elements,
    /// Like `Given` in ANSI mode, where a failure is an error; otherwise always nullable.
    Failure,
    /// Always nullable in Spark 4; like `Given` in Spark 3.
    Spark4,
    Always,
}

/// When a kernel fails. The optimizer moves only calls that cannot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fails {
    Never,
    /// It fails only for an invalid pattern, which does not depend on the row if it is a literal.
    ForBadPattern,
    /// It may fail for extreme values. This is assumed unless the row says otherwise.
    Rarely,
    /// It rejects malformed input or a missing index in ANSI mode.
    ForBadInputIfAnsi,
    /// It rejects malformed input in any mode.
    ForBadInput,
    /// It exists to raise an error, which it must do only if there is a row.
    OnPurpose,
}

pub struct FunctionDef<F = KernelFn> {
    pub name: &'static str,
    pub args: &'static [Arg],
    /// The number of required arguments.
    pub least: usize,
    /// The type of any further, variadic arguments.
    pub more: Option<Arg>,
    pub returns: ReturnType,
    pub nulls: Nulls,
    pub fails: Fails,
    /// The kernel parses records, so the optimizer must not copy a call.
    pub is_expensive: bool,
    pub properties: Properties,
    pub run: F,
}

pub const fn define(
    name: &'static str,
    args: &'static [Arg],
    returns: ReturnType,
    nulls: Nulls,
    run: KernelFn,
) -> FunctionDef {
    FunctionDef::new(name, args, returns, nulls, run)
}

impl<F> FunctionDef<F> {
    pub(crate) const fn new(
        name: &'static str,
        args: &'static [Arg],
        returns: ReturnType,
        nulls: Nulls,
        run: F,
    ) -> Self {
        Self {
            name,
            args,
            least: args.len(),
            more: None,
            returns,
            nulls,
            fails: Fails::Rarely,
            is_expensive: false,
            properties: Properties::NONE,
            run,
        }
    }

    crate::property_setters!();

    /// Makes the last arguments optional, with these defaults.
    pub const fn defaults(self, defaults: &'static [DefaultArg]) -> Self {
        let required = self.args.len() - defaults.len();
        self.least(required).defaults_from(required, defaults)
    }

    pub const fn fails(mut self, fails: Fails) -> Self {
        self.fails = fails;
        self
    }

    pub const fn expensive(mut self) -> Self {
        self.is_expensive = true;
        self
    }

    pub const fn least(mut self, least: usize) -> Self {
        self.least = least;
        self
    }

    pub const fn more(mut self, more: Arg) -> Self {
        self.more = Some(more);
        self
    }
}

/// The Arrow type of TIMESTAMP.
pub fn instant() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into()))
}

/// A list whose elements can be null.
pub fn list_of(element: DataType) -> DataType {
    DataType::List(Arc::new(Field::new("element", element, true)))
}

/// A list whose elements are never null.
pub fn full_list_of(element: DataType) -> DataType {
    DataType::List(Arc::new(Field::new("element", element, false)))
}

/// The element type of a list.
pub fn element_of(list: &DataType) -> DataType {
    match list {
        DataType::List(element) => element.data_type().clone(),
        _ => DataType::Null,
    }
}

/// The key and value types of a map.
pub fn pair_of(map: &DataType) -> (DataType, DataType) {
    if let DataType::Map(entries, _) = map
        && let DataType::Struct(pair) = entries.data_type()
        && pair.len() == 2
    {
        return (pair[0].data_type().clone(), pair[1].data_type().clone());
    }
    (DataType::Null, DataType::Null)
}

/// A map type with nullable values.
pub fn map_of(key: DataType, value: DataType) -> DataType {
    map_with(key, value, true)
}

/// A map type; `nullable` applies to its values.
pub fn map_with(key: DataType, value: DataType, nullable: bool) -> DataType {
    let pair = vec![Field::new("key", key, false), Field::new("value", value, nullable)];
    DataType::Map(Arc::new(Field::new("entries", DataType::Struct(pair.into()), false)), false)
}

/// Whether the values of a map can be null.
pub fn has_nullable_values(map: &DataType) -> bool {
    let DataType::Map(entries, _) = map else { return true };
    matches!(entries.data_type(), DataType::Struct(pair) if pair.iter().any(|field| field.is_nullable()))
}

pub fn cast_if_needed(array: ArrayRef, to: &DataType) -> ArrayResult {
    if array.data_type() == to { Ok(array) } else { Ok(compute::cast(&array, to)?) }
}

pub fn text(array: &ArrayRef) -> Result<StringViewArray, SparkError> {
    Ok(cast_if_needed(Arc::clone(array), &DataType::Utf8View)?.as_string_view().clone())
}

pub fn bytes(array: &ArrayRef) -> Result<BinaryViewArray, SparkError> {
    if types::is_text(array.data_type()) {
        return Ok(text(array)?.to_binary_view());
    }
    Ok(cast_if_needed(Arc::clone(array), &DataType::BinaryView)?.as_binary_view().clone())
}

pub fn numbers<T: ArrowPrimitiveType>(array: &ArrayRef) -> Result<PrimitiveArray<T>, SparkError> {
    if array.data_type() == &T::DATA_TYPE {
        return Ok(array.as_primitive::<T>().clone());
    }
    let cast = compute::cast(array, &T::DATA_TYPE)?;
    Ok(cast.as_primitive::<T>().clone())
}

/// Microseconds of timestamps.
pub fn micros(array: &ArrayRef) -> Result<PrimitiveArray<arrow::datatypes::Int64Type>, SparkError> {
    numbers(array)
}

/// The offsets of a slice from zero and its range in the child array, unless it has the whole child array.
fn trimmed(offsets: &OffsetBuffer<i32>, child_length: usize) -> Option<(OffsetBuffer<i32>, usize, usize)> {
    let start = offsets[0] as usize;
    let end = offsets[offsets.len() - 1] as usize;
    (end - start < child_length).then(|| (OffsetBuffer::from_lengths(offsets.lengths()), start, end - start))
}

/// The lists without the elements outside their slice, so that work on the child array is in proportion to the rows.
pub fn list(array: &ArrayRef) -> Result<ListArray, SparkError> {
    match array.data_type() {
        DataType::List(field) => {
            let lists = array.as_list::<i32>();
            let Some((offsets, start, length)) = trimmed(lists.offsets(), lists.values().len()) else {
                return Ok(lists.clone());
            };
            let elements = lists.values().slice(start, length);
            Ok(ListArray::try_new(Arc::clone(field), offsets, elements, lists.nulls().cloned())?)
        }
        DataType::LargeList(field) | DataType::FixedSizeList(field, _) => {
            Ok(compute::cast(array, &DataType::List(Arc::clone(field)))?.as_list::<i32>().clone())
        }
        other => Err(SparkError::internal(format!("a list was expected, not {other}"))),
    }
}

/// Like [`list`], for maps.
pub fn map(array: &ArrayRef) -> Result<MapArray, SparkError> {
    let maps = array.as_map_opt().ok_or_else(|| SparkError::internal("a map was expected"))?;
    let Some((offsets, start, length)) = trimmed(maps.offsets(), maps.entries().len()) else { return Ok(maps.clone()) };
    let (field, _, entries, nulls, is_sorted) = maps.clone().into_parts();
    Ok(MapArray::try_new(field, offsets, entries.slice(start, length), nulls, is_sorted)?)
}

/// The range of a row's elements in the child array.
#[inline]
pub fn range(offsets: &[i32], row: usize) -> std::ops::Range<usize> {
    let offset = |i: usize| usize::try_from(offsets[i]).unwrap_or(0);
    offset(row)..offset(row + 1)
}

/// Converts an index for Arrow's `take`.
#[inline]
pub fn take_index(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Marks the rows in which any argument is null.
pub fn nulls_of(args: &[ArrayRef]) -> Option<NullBuffer> {
    args.iter()
        .fold(None, |nulls, arg| NullBuffer::union(nulls.as_ref(), arg.logical_nulls().as_ref()))
        .filter(|nulls| nulls.null_count() > 0)
}

/// Marks further rows as null.
pub fn with_missing(nulls: Option<NullBuffer>, rows: usize, missing: &[usize]) -> Option<NullBuffer> {
    if missing.is_empty() {
        return nulls;
    }
    let mut valid = BooleanBufferBuilder::new(rows);
    valid.append_n(rows, true);
    missing.iter().for_each(|row| valid.set_bit(*row, false));
    NullBuffer::union(nulls.as_ref(), Some(&valid.finish().into()))
}

#[inline]
fn is_null(nulls: Option<&NullBuffer>, row: usize) -> bool {
    nulls.is_some_and(|nulls| nulls.is_null(row))
}

/// Builds a string for each row without null arguments. `write` returns false for a null result.
pub fn each_text(
    args: &[ArrayRef],
    mut write: impl FnMut(usize, &mut String) -> Result<bool, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut out = StringViewBuilder::with_capacity(rows);
    let mut text = String::new();
    let mut size = 0;
    for row in 0..rows {
        text.clear();
        if !is_null(nulls.as_ref(), row) && write(row, &mut text)? {
            size += text.len();
            check_result_size(size)?;
            out.append_value(&text);
        } else {
            out.append_null();
        }
    }
    Ok(Arc::new(out.finish()))
}

/// Like [`each_text`], for results that are parts of an argument.
pub fn each_part<'a>(
    args: &[ArrayRef],
    mut find: impl FnMut(usize) -> Result<Option<&'a str>, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut out = StringViewBuilder::with_capacity(rows);
    let mut size = 0;
    for row in 0..rows {
        let part = if is_null(nulls.as_ref(), row) { None } else { find(row)? };
        size += part.map_or(0, str::len);
        check_result_size(size)?;
        out.append_option(part);
    }
    Ok(Arc::new(out.finish()))
}

/// Appends to a string that may become much longer than the function's arguments, within the result limit.
#[inline]
pub fn append(out: &mut String, part: &str) -> Result<(), SparkError> {
    check_result_size(out.len() + part.len())?;
    out.push_str(part);
    Ok(())
}

/// Builds a binary value for each row without null arguments.
pub fn each_bytes(
    args: &[ArrayRef],
    mut make: impl FnMut(usize) -> Result<Option<Vec<u8>>, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut out = BinaryViewBuilder::with_capacity(rows);
    let mut size = 0;
    for row in 0..rows {
        match if is_null(nulls.as_ref(), row) { None } else { make(row)? } {
            Some(value) => {
                size += value.len();
                check_result_size(size)?;
                out.append_value(value);
            }
            None => out.append_null(),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// Computes a primitive value for each row without null arguments.
pub fn each<T: ArrowPrimitiveType>(
    args: &[ArrayRef],
    mut make: impl FnMut(usize) -> Result<Option<T::Native>, SparkError>,
) -> Result<PrimitiveArray<T>, SparkError> {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut values = vec![T::Native::default(); rows];
    let mut missing = Vec::new();
    for (row, value) in values.iter_mut().enumerate() {
        if !is_null(nulls.as_ref(), row) {
            match make(row)? {
                Some(made) => *value = made,
                None => missing.push(row),
            }
        }
    }
    Ok(PrimitiveArray::try_new(values.into(), with_missing(nulls, rows, &missing))?)
}

/// Computes a boolean for each row without null arguments.
pub fn each_boolean(args: &[ArrayRef], mut make: impl FnMut(usize) -> Result<Option<bool>, SparkError>) -> ArrayResult {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut bits = vec![0u8; rows.div_ceil(8)];
    let mut missing = Vec::new();
    for row in (0..rows).filter(|row| !is_null(nulls.as_ref(), *row)) {
        match make(row)? {
            Some(made) => bits[row / 8] |= u8::from(made) << (row % 8),
            None => missing.push(row),
        }
    }
    Ok(Arc::new(BooleanArray::new(BooleanBuffer::new(bits.into(), 0, rows), with_missing(nulls, rows, &missing))))
}

/// Builds the offsets and validity of a list or map array, row by row.
pub struct ListOffsets {
    offsets: Vec<i32>,
    /// The rows that are null.
    missing: Vec<usize>,
}

impl Default for ListOffsets {
    fn default() -> Self {
        Self::new()
    }
}

impl ListOffsets {
    pub fn new() -> Self {
        Self { offsets: vec![0], missing: Vec::new() }
    }

    /// Ends a row. `elements` is the total number of elements so far, including this row's.
    #[inline]
    pub fn end(&mut self, elements: usize, valid: bool) -> Result<(), SparkError> {
        let end = i32::try_from(elements).map_err(|_| SparkError::internal("more than 2^31 elements in one batch"))?;
        if !valid {
            self.missing.push(self.offsets.len() - 1);
        }
        self.offsets.push(end);
        Ok(())
    }

    pub fn finish(self, elements: ArrayRef, data_type: &DataType) -> ArrayResult {
        let field = match data_type {
            DataType::List(field) => Arc::clone(field),
            _ => Arc::new(Field::new("element", elements.data_type().clone(), true)),
        };
        let elements = cast_if_needed(elements, field.data_type())?;
        let (offsets, nulls) = self.into_parts();
        Ok(Arc::new(ListArray::try_new(field, offsets, elements, nulls)?))
    }

    pub fn into_parts(self) -> (OffsetBuffer<i32>, Option<NullBuffer>) {
        let nulls = with_missing(None, self.offsets.len() - 1, &self.missing);
        (OffsetBuffer::new(self.offsets.into()), nulls)
    }
}

/// Builds a list of strings for each row without null arguments.
pub fn each_texts(
    args: &[ArrayRef],
    returns: &DataType,
    mut make: impl FnMut(usize, &mut StringViewBuilder) -> Result<bool, SparkError>,
) -> ArrayResult {
    let nulls = nulls_of(args);
    let rows = args.first().map_or(0, |a| a.len());
    let mut elements = StringViewBuilder::new();
    let mut lists = ListOffsets::new();
    for row in 0..rows {
        let valid = !is_null(nulls.as_ref(), row) && make(row, &mut elements)?;
        lists.end(arrow::array::ArrayBuilder::len(&elements), valid)?;
    }
    lists.finish(Arc::new(elements.finish()), returns)
}
