//! Maximum bipartite matching.

use std::collections::HashSet;

use crate::limits::recurse;

/// The size of a maximum matching. `edges` lists the adjacent right vertices of each left vertex.
pub(super) fn maximum_size(edges: &[Vec<usize>], right: usize) -> usize {
    let mut partners: Vec<Option<usize>> = vec![None; right];
    (0..edges.len()).filter(|left| augment(*left, edges, &mut partners, &mut HashSet::new())).count()
}

/// Searches for an augmenting path from a left vertex, and applies it.
fn augment(left: usize, edges: &[Vec<usize>], partners: &mut [Option<usize>], tried: &mut HashSet<usize>) -> bool {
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
            Some(other) => recurse(|| augment(other, edges, partners, tried)),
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
    use super::maximum_size;

    #[test]
    fn augmenting_paths_reassign_partners() {
        assert_eq!(maximum_size(&[vec![0, 1], vec![0]], 2), 2);
        assert_eq!(maximum_size(&[vec![0], vec![0], vec![0, 1]], 2), 2);
        assert_eq!(maximum_size(&[vec![], vec![0, 1]], 2), 1);
        assert_eq!(maximum_size(&[vec![1, 0], vec![1, 2], vec![1]], 3), 3);
    }
}
