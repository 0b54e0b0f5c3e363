//! How many pairs can be made of two sides when each takes part in one pair at most.

use std::collections::HashSet;

use crate::limits::recurse;

/// The size of a largest matching; `edges` has the possible partners of each on the left.
pub(super) fn largest(edges: &[Vec<usize>], right: usize) -> usize {
    let mut partners: Vec<Option<usize>> = vec![None; right];
    (0..edges.len()).filter(|left| find_partner(*left, edges, &mut partners, &mut HashSet::new())).count()
}

/// Finds a partner for one on the left, moving others to new partners if need be.
fn find_partner(left: usize, edges: &[Vec<usize>], partners: &mut [Option<usize>], tried: &mut HashSet<usize>) -> bool {
    if let Some(free) = edges[left].iter().find(|right| partners[**right].is_none()) {
        partners[*free] = Some(left);
        return true;
    }
    for right in &edges[left] {
        if !tried.insert(*right) {
            continue;
        }
        let can_move = match partners[*right] {
            None => true,
            Some(other) => recurse(|| find_partner(other, edges, partners, tried)),
        };
        if can_move {
            partners[*right] = Some(left);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::largest;

    #[test]
    fn partners_are_moved_where_that_makes_room() {
        assert_eq!(largest(&[vec![0, 1], vec![0]], 2), 2);
        assert_eq!(largest(&[vec![0], vec![0], vec![0, 1]], 2), 2);
        assert_eq!(largest(&[vec![], vec![0, 1]], 2), 1);
        assert_eq!(largest(&[vec![1, 0], vec![1, 2], vec![1]], 3), 3);
    }
}
