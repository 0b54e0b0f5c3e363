//! `VectorAssembler`, and `VectorSizeHint`, which tells it the size of a vector.

use andiron_function_def::result_limit::check_result_size;
use andiron_plan::spec::{DataType, RelationNode};
use andiron_plan::types::catalog_string;
use andiron_values::SparkError;
use andiron_values::linalg::{VectorBuilder, Vectors, is_vector};
use arrow::array::{Array as _, ArrayRef, Float64Array};
use serde::{Deserialize, Serialize};

use crate::attributes::{self, Attribute};
use crate::frame::{Frame, Input, is_numeric, output};
use crate::function::{Function, doubles, failure, raised};
use crate::params::{Invalid, Params};

const ADVICE: &str = "VectorAssembler takes the sizes of vectors from their metadata or from the first row. Add a VectorSizeHint before it.";

pub(crate) fn assemble(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let (names, invalid) =
        (params.required::<Vec<String>>("inputCols")?, params.handle_invalid(&[Invalid::Skip, Invalid::Keep])?);
    let inputs = names.iter().map(|name| frame.column(name)).collect::<Result<Vec<_>, _>>()?;
    for (name, Input { field, .. }) in names.iter().zip(&inputs) {
        if !(is_numeric(&field.data_type) || field.data_type == DataType::Boolean || is_vector(&field.data_type)) {
            let message = format!("Data type {} of column {name} is not supported.", catalog_string(&field.data_type));
            return Err(SparkError::illegal_argument(message));
        }
    }
    if inputs.is_empty() {
        return Err(params.invalid("inputCols"));
    }
    let Some(sizes) = sizes(&inputs, invalid, frame)? else { return Ok(()) };

    let mut features = Vec::new();
    for ((name, Input { field, .. }), size) in names.iter().zip(&inputs).zip(&sizes) {
        if is_vector(&field.data_type) {
            features.extend(attributes::features(field, *size)?.into_iter().enumerate().map(|(index, feature)| {
                let own = feature.name().map_or_else(|| index.to_string(), str::to_owned);
                feature.with("name", format!("{name}_{own}"))
            }));
        } else {
            let feature = Attribute::of(field).filter(|_| field.data_type == DataType::Double);
            features.push(feature.unwrap_or_default().with("name", name.as_str()));
        }
    }
    if invalid == Invalid::Skip {
        frame.drop_missing(&Vec::from_iter(&inputs));
    }
    let argument =
        |it: &Input<'_>| if is_vector(&it.field.data_type) { it.expr.clone() } else { it.cast(DataType::Double) };
    let call = frame.call(
        Assemble { sizes, keeps: invalid == Invalid::Keep, spark_4: frame.spark_4 },
        inputs.iter().map(argument).collect(),
    );
    frame.add(vec![output(&params.output()?, call, attributes::group(features.len(), features))])
}

/// `None` if the frame has to get its first row for them.
fn sizes(inputs: &[Input<'_>], invalid: Invalid, frame: &mut Frame<'_>) -> Result<Option<Vec<usize>>, SparkError> {
    let known =
        |input: &Input<'_>| if is_vector(&input.field.data_type) { attributes::size(input.field) } else { Some(1) };
    let unknown = Vec::from_iter(inputs.iter().filter(|input| known(input).is_none()));
    let mut first = match frame.first_row {
        Some(row) => row.columns().iter(),
        None if unknown.is_empty() => [].iter(),
        None if invalid == Invalid::Keep => {
            return Err(failure(format!("Can not infer column lengths with handleInvalid = \"keep\". {ADVICE}")));
        }
        None => {
            frame.drop_missing(if invalid == Invalid::Skip { &unknown } else { &[] });
            frame.then(|input| RelationNode::Project {
                input,
                expressions: unknown.iter().map(|it| it.expr.clone()).collect(),
            });
            frame.needs_first_row = Some(ADVICE);
            return Ok(None);
        }
    };
    let mut next = |name: &str| {
        let vector = first.next().filter(|column| !column.is_empty()).map(|column| Vectors::new(column)?.get(0));
        let missing = || failure(format!("The column {name} is empty or begins with null. {ADVICE}"));
        vector.transpose()?.flatten().map(|vector| vector.size).ok_or_else(missing)
    };
    inputs
        .iter()
        .map(|input| known(input).map_or_else(|| next(&input.field.name), Ok))
        .collect::<Result<_, _>>()
        .map(Some)
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Assemble {
    /// The number of NaN that a null argument gives.
    sizes: Vec<usize>,
    keeps: bool,
    spark_4: bool,
}

enum Part<'a> {
    Numbers(&'a Float64Array),
    Vectors(Vectors<'a>),
}

impl Function for Assemble {
    const NAME: &'static str = "VectorAssembler";
    const IS_DETERMINISTIC: bool = false;

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let parts =
            arguments.iter().map(|it| doubles(it).map(Part::Numbers).or_else(|_| Vectors::new(it).map(Part::Vectors)));
        let (parts, rows) = (parts.collect::<Result<Vec<_>, _>>()?, arguments[0].len());
        let refused = |what: &str| {
            let advice =
                format!("Consider removing {what}s from dataset or using handleInvalid = \"keep\" or \"skip\".");
            failure(format!("Encountered {what} while assembling a row with handleInvalid = \"error\". {advice}"))
        };

        let mut out = VectorBuilder::new(rows);
        for row in 0..rows {
            let mut size = 0;
            for (part, null_size) in parts.iter().zip(&self.sizes) {
                size += match part {
                    Part::Numbers(numbers) if numbers.is_valid(row) => {
                        if numbers.value(row).is_nan() && !self.keeps {
                            return Err(refused("NaN"));
                        }
                        out.push_unless_zero(size, numbers.value(row));
                        1
                    }
                    Part::Vectors(vectors) if let Some(vector) = vectors.get(row)? => {
                        vector.entries().for_each(|(index, value)| out.push_unless_zero(size + index, value));
                        vector.size
                    }
                    _ if self.keeps => {
                        check_result_size((out.values.len() + null_size) * size_of::<f64>())?;
                        (size..size + null_size).for_each(|index| out.push_unless_zero(index, f64::NAN));
                        *null_size
                    }
                    _ => return Err(refused("null")),
                };
            }
            if i32::try_from(size).is_err() {
                return Err(failure("The assembled vector has more than 2^31 features."));
            }
            out.end_compressed(size, self.spark_4);
        }
        out.finish()
    }
}

pub(crate) fn hint_size(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let (name, size): (String, usize) = (params.required("inputCol")?, params.required("size")?);
    let Input { expr, field } = frame.vector(&name)?;
    let metadata = match attributes::size(field) {
        None => attributes::sized(Some(size)),
        Some(known) if known == size => field.metadata.clone().into(),
        Some(known) => {
            let message =
                format!("Trying to set size of vectors in `{name}` to {size} but size already set to {known}.");
            return Err(SparkError::illegal_argument(message));
        }
    };
    let invalid = params.handle_invalid(&[Invalid::Skip, Invalid::Optimistic])?;
    let value = match invalid {
        Invalid::Optimistic => expr,
        Invalid::Skip => frame.call(KeepSized(size), vec![expr]),
        _ => frame.call(CheckSize { size, spark_4: frame.spark_4 }, vec![expr]),
    };
    frame.replace(vec![output(&name, value, metadata)]);
    if invalid == Invalid::Skip {
        frame.drop_null(&name);
    }
    Ok(())
}

/// Replaces the vectors of other sizes by null.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeepSized(usize);

impl Function for KeepSized {
    const NAME: &'static str = "VectorSizeFilter";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let mut out = VectorBuilder::new(arguments[0].len());
        for vector in Vectors::new(&arguments[0])?.iter() {
            match vector?.filter(|vector| vector.size == self.0) {
                Some(vector) => {
                    out.values.extend_from_slice(vector.values);
                    out.end_like(vector);
                }
                None => out.end_null(),
            }
        }
        out.finish()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CheckSize {
    size: usize,
    spark_4: bool,
}

impl Function for CheckSize {
    const NAME: &'static str = "VectorSizeHint";
    const IS_DETERMINISTIC: bool = false;

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let vectors = KeepSized(self.size).run(arguments)?;
        let advice = "Set `handleInvalid` to 'skip' to filter invalid rows.";
        let reason =
            || format!("VectorSizeHint expects a vector of size {}, but got null or another size. {advice}", self.size);
        if vectors.null_count() == 0 { Ok(vectors) } else { Err(raised(reason(), self.spark_4)) }
    }
}
