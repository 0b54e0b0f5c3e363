//! Who comes when.

use std::sync::Arc;

use parking_lot::Mutex;

use super::*;

fn note(order: &Arc<Mutex<Vec<u8>>>, what: u8) -> impl FnOnce() + Send + 'static {
    let order = Arc::clone(order);
    move || order.lock().push(what)
}

#[test]
fn a_request_waits_until_the_one_before_is_over_and_that_of_another_producer_does_not() {
    let (queue, order) = (Arc::new(ProducerQueue::default()), Arc::new(Mutex::new(Vec::new())));
    queue.enqueue(1, Box::new(note(&order, 1)));
    for what in [2, 3] {
        let (of, done) = (Arc::clone(&queue), note(&order, what));
        let task = move || {
            done();
            of.complete(1);
        };
        queue.enqueue(1, Box::new(task));
    }
    queue.enqueue(2, Box::new(note(&order, 9)));
    assert_eq!(*order.lock(), [1, 9]);
    queue.complete(1);
    assert_eq!(*order.lock(), [1, 9, 2, 3]);
    queue.complete(2);
    assert!(queue.producers.lock().is_empty(), "idle producers are removed");
    queue.complete(1);
    queue.enqueue(1, Box::new(note(&order, 4)));
    assert_eq!(order.lock().last(), Some(&4));
}
