//! Chains of an associative operator, such as a thousand ORs. Parsers and clients nest them to the left; as balanced trees
//! they are only as deep as the logarithm of their length.

/// The operands of a chain in their order. `split` gives the two sides of a link of the chain.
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

/// Joins operands in their order, in the shape that Spark's parser gives to AND and OR; none if there are none.
pub(crate) fn balanced<T>(mut operands: Vec<T>, join: &impl Fn(T, T) -> T) -> Option<T> {
    if operands.len() <= 1 {
        return operands.pop();
    }
    let right = operands.split_off(operands.len().div_ceil(2));
    Some(join(balanced(operands, join)?, balanced(right, join)?))
}
