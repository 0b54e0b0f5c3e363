//! Balances chains of an associative operator, such as a thousand ORs. Parsers and clients nest them to the left; a
//! balanced tree has only logarithmic depth.

/// Returns the operands of a left-nested chain in order. `split` returns both sides of a node that belongs to the
/// chain.
pub(crate) fn operands<'a, T>(mut chain: &'a T, split: impl Fn(&'a T) -> Option<(&'a T, &'a T)>) -> Vec<&'a T> {
    let mut operands = Vec::new();
    while let Some((left, right)) = split(chain) {
        operands.push(right);
        chain = left;
    }
    operands.push(chain);
    operands.reverse();
    operands
}

/// Joins operands in order, in the tree shape that Spark's parser builds for AND and OR. Returns `None` for no
/// operands.
pub fn balanced<T>(mut operands: Vec<T>, join: &impl Fn(T, T) -> T) -> Option<T> {
    if operands.len() <= 1 {
        return operands.pop();
    }
    let right = operands.split_off(operands.len().div_ceil(2));
    Some(join(balanced(operands, join)?, balanced(right, join)?))
}
