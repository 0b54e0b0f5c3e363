//! Tells the keys and functions of an operator apart by the user's names in them. Names may change at a restart, so only
//! those that both queries have count.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use andiron_state::Details;
use andiron_traversal::Traverse as _;
use arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Expr;

use super::functions::Function;
use crate::stages::Stage;

pub(super) fn of(stage: &Stage) -> Details {
    let functions = Function::all(stage);
    let of_call = |function: &Function<'_>| {
        let inputs = function.arguments().chain(function.call.params.filter.as_deref());
        let inputs = Vec::from_iter(inputs.map(|input| text(input, stage)));
        digest(&format!("{}{inputs:?}{}", function.family(), function.parameters()))
    };
    Details {
        keys: stage.operator.keys().iter().map(|key| digest(&leaves(key, stage))).collect(),
        functions: functions.iter().map(of_call).collect(),
        parameters: functions.iter().map(Function::parameters).collect(),
        is_time_moved: false,
    }
}

/// An expression may have a secret among its constants, so its text is not stored.
pub(super) fn digest(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

fn text(expr: &Expr, stage: &Stage) -> String {
    let named = expr.clone().unalias_nested().data.transform_up(|part| {
        Ok(match part.try_as_col().and_then(|column| stage.name_of(&column.name)) {
            Some(name) => Transformed::yes(Expr::Column(Column::new_unqualified(name))),
            None => Transformed::no(part),
        })
    });
    named.map(|named| named.data.to_string()).unwrap_or_default()
}

/// The columns and constants of an expression, which ANSI mode does not change.
fn leaves(expr: &Expr, stage: &Stage) -> String {
    let mut leaves = Vec::new();
    // The visitor cannot fail.
    let _ = expr.apply(|part| {
        match part {
            Expr::Column(column) => leaves.push(stage.name_of(&column.name).unwrap_or(&column.name).to_owned()),
            Expr::Literal(value, _) => leaves.push(value.to_string()),
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    leaves.join(", ")
}

/// For each planned item its stored position, if both lists have it equally often. Equal items keep their order.
fn positions<T: PartialEq>(stored: &[T], planned: &[T]) -> Vec<Option<usize>> {
    let count = |all: &[T], item: &T| all.iter().filter(|other| *other == item).count();
    let position = |(index, item): (usize, &T)| {
        let mut equal = (0..stored.len()).filter(|position| stored[*position] == *item);
        equal.nth(count(&planned[..index], item)).filter(|_| count(stored, item) == count(planned, item))
    };
    planned.iter().enumerate().map(position).collect()
}

/// Whether two items have exchanged their order.
pub(super) fn is_reordered<T: PartialEq>(stored: &[T], planned: &[T]) -> bool {
    !positions(stored, planned).into_iter().flatten().is_sorted()
}

/// For each planned item the position of the stored one that it continues. The lists have the same length.
pub(super) fn matched<T: PartialEq>(stored: &[T], planned: &[T]) -> Vec<usize> {
    if !is_reordered(stored, planned) {
        return (0..planned.len()).collect();
    }
    let found = positions(stored, planned);
    let mut others = (0..stored.len()).filter(|position| !found.contains(&Some(*position)));
    found.iter().filter_map(|position| position.or_else(|| others.next())).collect()
}

/// Whether the fields of a struct within a type have exchanged their order.
pub(super) fn has_reordered_fields(stored: &DataType, planned: &DataType) -> bool {
    match (stored, planned) {
        (DataType::Struct(stored), DataType::Struct(planned)) => {
            let [before, now] = [stored, planned].map(|fields| Vec::from_iter(fields.iter().map(|field| field.name())));
            is_reordered(&before, &now)
                || stored.iter().zip(planned).any(|(old, new)| has_reordered_fields(old.data_type(), new.data_type()))
        }
        (DataType::List(stored), DataType::List(planned)) | (DataType::Map(stored, _), DataType::Map(planned, _)) => {
            has_reordered_fields(stored.data_type(), planned.data_type())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_matched_by_name_only_if_their_order_has_changed() {
        let matched = |stored: &str, planned: &str| matched(stored.as_bytes(), planned.as_bytes());
        assert_eq!(matched("abc", "cab"), [2, 0, 1]);
        assert_eq!(matched("abc", "cxa"), [2, 1, 0]);
        assert_eq!(matched("ab", "bc"), [0, 1]);
        assert_eq!(matched("aab", "baa"), [2, 0, 1]);
        assert_eq!(matched("aab", "bba"), [0, 1, 2]);
    }
}
