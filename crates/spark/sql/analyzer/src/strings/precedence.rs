//! Which collation wins where strings meet: that of COLLATE over that of a column, and that over a literal's.

use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_functions::scalar::string_types::Strength;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_values::SparkError;
use andiron_values::collation::{self, INDETERMINATE};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use crate::strings::value::{Value, strength_of};

/// Finds the type of an expression.
pub type TypeOf<'a> = &'a dyn Fn(&Expr) -> Option<DataType>;

/// The collation of each string within a type, with its strength.
pub(crate) type Collations = Vec<(String, Strength)>;

pub(crate) fn collations(expr: &Expr, data_type: &DataType, type_of: TypeOf<'_>) -> Collations {
    let own = collation::all(data_type);
    let of_arguments = |args: &[Expr]| -> Vec<Collations> {
        let all = args.iter().filter_map(|arg| Some(collations(arg, &type_of(arg)?, type_of)));
        all.filter(|strings| !strings.is_empty()).collect()
    };
    // A function passes on the strength of the arguments that its string may come from.
    let inherited = |args: &[Expr]| {
        let strengths = of_arguments(args).into_iter().map(|strings| match (&strings[..], &own[..]) {
            ([(name, strength)], [result]) if name == result => *strength,
            _ => Strength::Implicit,
        });
        strengths.max().unwrap_or(Strength::Default)
    };

    let strength = match expr {
        _ if own.is_empty() => return Vec::new(),
        _ if let Some(strength) = strength_of(expr) => strength,
        Expr::Literal(..) => Strength::Default,
        Expr::Cast(cast) => inherited(std::slice::from_ref(&cast.expr)),
        Expr::ScalarFunction(call) => match (Conditional::of(call).map(|it| it.form), SparkFunction::kernel_of(call)) {
            (Some(Form::Variable { .. }), _) => Strength::Implicit,
            (Some(Form::Let { .. }), _) => inherited(&call.args[1..]),
            (_, Some(ScalarKernel::Cast(..))) => inherited(&call.args).min(Strength::Implicit),
            _ if call.name() == "struct" => return of_arguments(&call.args).concat(),
            _ => inherited(&call.args),
        },
        _ => Strength::Implicit,
    };
    let with_strength =
        |name: &str| (name.to_owned(), if name == INDETERMINATE { Strength::Indeterminate } else { strength });
    own.into_iter().map(with_strength).collect()
}

/// The winning collations of the values that have strings. `None` if they have different numbers of them.
pub(crate) fn common(values: &[Value], type_of: TypeOf<'_>) -> Result<Option<Collations>, SparkError> {
    let all = values.iter().map(|value| collations(&value.expr, &value.data_type, type_of));
    let mut all = all.filter(|strings| !strings.is_empty());
    let mut winners = all.next().unwrap_or_default();
    for others in all {
        if others.len() != winners.len() {
            return Ok(None);
        }
        for (winner, other) in winners.iter_mut().zip(others) {
            if other.1 > winner.1 {
                *winner = other;
            } else if other.1 == Strength::Explicit && other.0 != winner.0 {
                return Err(mismatch(&winner.0, &other.0));
            } else if other.1 == winner.1 && other.0 != winner.0 {
                *winner = (INDETERMINATE.to_owned(), Strength::Indeterminate);
            }
        }
    }
    Ok(Some(winners))
}

/// Gives a value the collations of as many strings, or of one.
pub(crate) fn with_collations(value: Value, collations: &Collations) -> Value {
    let strongest = collations.iter().map(|(_, strength)| *strength).max().unwrap_or(Strength::Default);
    let strength = if collations.len() > 1 { Strength::Implicit } else { strongest };
    match collation::all(&value.data_type).is_empty() {
        true => value,
        false => value.collated(collations.iter().map(|(name, _)| name.as_str()).cycle(), strength),
    }
}

/// Gives values the same collations. Values of different shapes stay as they are, and so have no common type.
pub fn alike(values: Vec<Value>, type_of: TypeOf<'_>) -> Result<Vec<Value>, SparkError> {
    let Some(winners) = common(&values, type_of)? else { return Ok(values) };
    let has_won = |value: &Value| collation::all(&value.data_type).into_iter().eq(winners.iter().map(|(name, _)| name));
    Ok(values.into_iter().map(|value| if has_won(&value) { value } else { with_collations(value, &winners) }).collect())
}

/// [`alike`] for the operands of the comparison `sql`. A string that is compared with another type is cast to that.
pub fn comparable(values: Vec<Value>, type_of: TypeOf<'_>, sql: &str) -> Result<Vec<Value>, SparkError> {
    if values.iter().any(|value| !value.data_type.is_null() && collation::all(&value.data_type).is_empty()) {
        return Ok(values.into_iter().map(Value::plain).collect());
    }
    let values = alike(values, type_of)?;
    if values.iter().any(|value| is_indeterminate(&value.data_type)) { Err(indeterminate(sql)) } else { Ok(values) }
}

pub fn is_indeterminate(data_type: &DataType) -> bool {
    collation::occurs_in(data_type) && collation::all(data_type).contains(&INDETERMINATE)
}

pub(crate) fn indeterminate(sql: &str) -> SparkError {
    let message = format!(
        "Data type of \"{sql}\" has indeterminate collation. Use COLLATE clause to set the collation explicitly."
    );
    SparkError::analysis("INDETERMINATE_COLLATION_IN_EXPRESSION", "42P22", message).with("expr", format!("\"{sql}\""))
}

fn mismatch(first: &str, second: &str) -> SparkError {
    let types = format!("\"STRING COLLATE {first}\", \"STRING COLLATE {second}\"");
    let message = format!(
        "Could not determine which collation to use for string functions and operators. Error occurred due to the \
         mismatch between explicit collations: [{types}]. Decide on a single explicit collation and remove others."
    );
    SparkError::analysis("COLLATION_MISMATCH.EXPLICIT", "42P21", message).with("explicitTypes", types)
}
