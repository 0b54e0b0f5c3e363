//! The share of a job in the engine's memory.

use andiron_engine::job::QueryMemory;
use datafusion::execution::memory_pool::MemoryConsumer;

#[test]
fn a_job_is_bound_by_its_limit_and_by_the_pool_of_all_queries() {
    let all = QueryMemory::new(Some(100), &[]);
    let share = all.for_job("small", 30);
    let own = MemoryConsumer::new("own").register(share.pool());
    let other = MemoryConsumer::new("other").register(all.pool());

    own.try_grow(20).unwrap();
    assert!(own.try_grow(11).unwrap_err().to_string().contains("the job small share 30 bytes"));
    other.try_grow(80).unwrap();
    assert!(own.try_grow(1).unwrap_err().to_string().contains("andiron.query.memory.bytes"));
    own.grow(5);
    assert_eq!((share.pool().reserved(), all.pool().reserved()), (25, 105));
    drop(own);
    assert_eq!((share.pool().reserved(), all.pool().reserved()), (0, 80));
    assert_eq!(all.for_job("large", 500).bytes(), 100);
}
