//! References to the aliases of a select list.

use andiron_plan::spec::{self};

use super::aggregates::is_aggregate;
use super::scope::is_same_ignoring_case;
use super::walk::map_children;

/// Replaces aliases with their select-list elements, except in the arguments of aggregate functions.
pub fn replace_aliases(expr: &spec::Expr, list: &[spec::Expr], is_column: &dyn Fn(&[String]) -> bool) -> spec::Expr {
    use spec::Expr as E;
    let replace = |part: &E| replace_aliases(part, list, is_column);
    match expr {
        E::Function(call) if is_aggregate(&call.name) => return expr.clone(),
        E::Window(_) => {
            return map_children(expr, &|part| {
                if let E::Function(_) = part { map_children(part, &replace) } else { replace(part) }
            });
        }
        _ => {}
    }

    // `frame.column` is never an alias.
    let E::Attribute { name, plan_id: None, .. } = expr else {
        return with_replaced_parts(expr, &replace);
    };
    let Some((alias, fields)) = name.split_first().filter(|_| !is_column(name)) else { return expr.clone() };
    let find = |is_meant: &dyn Fn(&String) -> bool| {
        list.iter().find_map(|element| match element {
            E::Alias { expr, names, .. } if names.iter().any(is_meant) => Some((**expr).clone()),
            _ => None,
        })
    };
    // Two aliases can differ only in case if the session is case-sensitive.
    let found = find(&|name| name == alias).or_else(|| find(&|name| is_same_ignoring_case(name, alias)));
    let Some(found) = found else { return expr.clone() };
    fields.iter().fold(found, |child, field| E::ExtractValue {
        child: Box::new(child),
        extraction: Box::new(E::Literal(spec::Literal::String(field.clone()))),
    })
}

/// Replaces the direct parts of an expression. Functions that name their fields after their arguments keep those names.
/// So does a literal in arithmetic, which would otherwise become a narrower decimal than its column.
pub fn with_replaced_parts(expr: &spec::Expr, replace: &dyn Fn(&spec::Expr) -> spec::Expr) -> spec::Expr {
    let has_fields = matches!(expr, spec::Expr::Function(call) if matches!(&*call.name, "struct" | "arrays_zip"));
    let is_arithmetic =
        matches!(expr, spec::Expr::Function(call) if matches!(&*call.name, "+" | "-" | "*" | "/" | "%"));
    let keeps_name = |new: &spec::Expr| has_fields || (is_arithmetic && matches!(new, spec::Expr::Literal(_)));
    map_children(expr, &|part| match (part, replace(part)) {
        (spec::Expr::Attribute { name, .. }, new) if keeps_name(&new) && new != *part => {
            new.alias(&name[name.len() - 1])
        }
        (_, new) => new,
    })
}
