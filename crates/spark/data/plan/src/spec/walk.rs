//! Traversal and rewriting of unresolved expressions.

use super::{Expr as E, Function, SortOrder, SubqueryKind, Window};

/// The direct children of an expression. The expressions inside a subquery's plan are not among them.
pub fn parts(expr: &E) -> Vec<&E> {
    match expr {
        E::Subquery { kind: SubqueryKind::In { values, .. }, .. } => values.iter().collect(),
        E::Literal(_)
        | E::Attribute { .. }
        | E::Star { .. }
        | E::Regex { .. }
        | E::LambdaVariable { .. }
        | E::Subquery { .. }
        | E::Extension(_) => Vec::new(),
        E::Function(f) => f.arguments.iter().chain(f.filter.as_deref()).collect(),
        E::Cast { expr, .. } | E::Alias { expr, .. } | E::Lambda { body: expr, .. } => vec![expr],
        E::NamedArgument { value, .. } => vec![value],
        E::SortOrder(order) => vec![&order.child],
        E::Window(window) => std::iter::once(&window.function)
            .chain(&window.partition_by)
            .chain(window.order_by.iter().map(|order| &order.child))
            .collect(),
        E::ExtractValue { child, extraction } => vec![child, extraction],
        E::UpdateFields { child, value, .. } => std::iter::once(&**child).chain(value.as_deref()).collect(),
        E::PythonUdf(udf) => udf.arguments.iter().collect(),
        E::Plugged { arguments, .. } => arguments.iter().collect(),
        E::Case { operand, branches, otherwise } => operand
            .as_deref()
            .into_iter()
            .chain(branches.iter().flat_map(|(condition, value)| [condition, value]))
            .chain(otherwise.as_deref())
            .collect(),
    }
}

/// Rebuilds an expression with `change` applied to each child. Python aggregates and plugged calls keep their arguments.
pub fn map_children(expr: &E, change: &dyn Fn(&E) -> E) -> E {
    let boxed = |expr: &E| Box::new(change(expr));
    let optional = |expr: &Option<Box<E>>| expr.as_ref().map(|e| Box::new(change(e)));
    let sort_order = |order: &SortOrder| SortOrder { child: change(&order.child), ..order.clone() };
    match expr {
        E::Function(f) => E::Function(Function {
            arguments: f.arguments.iter().map(change).collect(),
            filter: optional(&f.filter),
            ..f.clone()
        }),
        E::Cast { expr, data_type, mode } => E::Cast { expr: boxed(expr), data_type: data_type.clone(), mode: *mode },
        E::Alias { expr, names, metadata } => {
            E::Alias { expr: boxed(expr), names: names.clone(), metadata: metadata.clone() }
        }
        E::Lambda { body, arguments } => E::Lambda { body: boxed(body), arguments: arguments.clone() },
        E::NamedArgument { name, value } => E::NamedArgument { name: name.clone(), value: boxed(value) },
        E::SortOrder(order) => E::SortOrder(Box::new(sort_order(order))),
        E::Window(window) => E::Window(Box::new(Window {
            function: change(&window.function),
            partition_by: window.partition_by.iter().map(change).collect(),
            order_by: window.order_by.iter().map(sort_order).collect(),
            frame: window.frame.clone(),
        })),
        E::ExtractValue { child, extraction } => E::ExtractValue { child: boxed(child), extraction: boxed(extraction) },
        E::UpdateFields { child, field, value } => {
            E::UpdateFields { child: boxed(child), field: field.clone(), value: optional(value) }
        }
        E::Case { operand, branches, otherwise } => E::Case {
            operand: optional(operand),
            branches: branches.iter().map(|(condition, value)| (change(condition), change(value))).collect(),
            otherwise: optional(otherwise),
        },
        E::Subquery { kind: SubqueryKind::In { values, negated }, query } => E::Subquery {
            kind: SubqueryKind::In { values: values.iter().map(change).collect(), negated: *negated },
            query: query.clone(),
        },
        E::PythonUdf(udf) if !udf.is_aggregate() => {
            let mut call = udf.clone();
            call.arguments = udf.arguments.iter().map(change).collect();
            E::PythonUdf(call)
        }
        other => other.clone(),
    }
}
