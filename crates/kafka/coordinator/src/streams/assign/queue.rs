//! A binary heap of indexes whose order is given with each call. Equal items leave it in the order in which they leave
//! Java's `PriorityQueue`; Rust's `BinaryHeap` has another.

pub(super) struct Queue(Vec<usize>);

impl Queue {
    pub fn of(items: impl Iterator<Item = usize>, is_less: impl Fn(usize, usize) -> bool) -> Self {
        let mut queue = Self(Vec::new());
        items.for_each(|item| queue.push(item, &is_less));
        queue
    }

    pub fn push(&mut self, item: usize, is_less: impl Fn(usize, usize) -> bool) {
        let mut at = self.0.len();
        self.0.push(item);
        while at > 0 && is_less(item, self.0[(at - 1) / 2]) {
            self.0.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }

    /// Removes the least item.
    pub fn pop(&mut self, is_less: impl Fn(usize, usize) -> bool) -> Option<usize> {
        let heap = &mut self.0;
        let least = (!heap.is_empty()).then(|| heap.swap_remove(0))?;
        let mut at = 0;
        loop {
            let children = 2 * at + 1..heap.len().min(2 * at + 3);
            match children.reduce(|left, right| if is_less(heap[right], heap[left]) { right } else { left }) {
                Some(child) if is_less(heap[child], heap[at]) => {
                    heap.swap(at, child);
                    at = child;
                }
                _ => return Some(least),
            }
        }
    }
}
