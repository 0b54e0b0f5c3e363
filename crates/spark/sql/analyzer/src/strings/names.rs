//! The default names of columns, in which Spark prints a literal with the collation that it has got.

use andiron_plan::spec::walk::{map_children, parts};
use andiron_plan::spec::{CastMode, DataType, Expr, Function, Literal};
use andiron_values::collation::BINARY;

use crate::strings::precedence::{TypeOf, common};
use crate::strings::value::Value;

/// Whether an expression makes a collated string itself.
pub fn names_collation(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if call.name.eq_ignore_ascii_case("collate"))
        || matches!(expr, Expr::Cast { data_type: DataType::Collated(_), .. })
        || parts(expr).into_iter().any(names_collation)
}

/// Replaces the literals that get another collation with typed literals. `omitted` returns the default arguments of a
/// call whose literals are printed so, and `None` for any other call.
pub fn with_collated_literals(
    expr: &Expr,
    omitted: fn(&Function) -> Option<Vec<Expr>>,
    resolve: &dyn Fn(&Expr) -> Option<Value>,
    type_of: TypeOf<'_>,
) -> Expr {
    let mut expr = map_children(expr, &|part| with_collated_literals(part, omitted, resolve, type_of));
    let operands: Vec<&mut Expr> = match &mut expr {
        Expr::Function(call) if let Some(defaults) = omitted(call) => {
            call.arguments.extend(defaults);
            call.arguments.iter_mut().collect()
        }
        Expr::Literal(Literal::String(_)) => vec![&mut expr],
        Expr::Case { branches, otherwise, .. } => {
            branches.iter_mut().map(|(_, value)| value).chain(otherwise.as_deref_mut()).collect()
        }
        _ => return expr,
    };

    let values: Vec<Value> = operands.iter().filter_map(|operand| resolve(operand)).collect();
    if let Ok(Some([(collation, _)])) = common(&values, type_of).as_ref().map(Option::as_deref)
        && collation != BINARY
    {
        for literal in operands.into_iter().filter(|operand| matches!(operand, Expr::Literal(Literal::String(_)))) {
            let data_type = DataType::Collated(collation.clone());
            *literal = Expr::Cast { expr: Box::new(literal.clone()), data_type, mode: CastMode::Ansi };
        }
    }
    expr
}
