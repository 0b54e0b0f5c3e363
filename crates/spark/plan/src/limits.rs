//! The limits of this crate.

/// The maximum nesting depth of relations and expressions, counted together from the root. Spark's own clients cannot
/// build plans of more than some hundred levels. All code that recurses over a plan relies on this limit.
pub const PLAN_DEPTH_MAX: usize = 1_000;

/// The longest chain of `||`, UNION, or a client's `&` and `|` that keeps its shape, which affects column names and
/// type widening. A longer chain becomes a balanced tree.
pub const CHAIN_LENGTH_MAX: usize = 200;

/// The maximum nesting depth of a data type in any form: JSON, DDL or protobuf.
pub const TYPE_DEPTH_MAX: usize = 200;

/// The maximum length of SQL text.
pub const SQL_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A recursion continues on a new stack segment when less than this remains.
pub const STACK_RED_ZONE_BYTES: usize = 256 * 1024;

/// The size of a new stack segment.
pub const STACK_SEGMENT_BYTES: usize = 4 * 1024 * 1024;

/// The maximum nesting depth of parentheses, subqueries and similar constructs in SQL text.
pub const SQL_NESTING_MAX: usize = 300;

/// The maximum number of operators and keywords in one chain of SQL text. sqlparser builds a tree of the chain and
/// drops it recursively.
pub const SQL_OPERATORS_MAX: usize = 50_000;

/// The size of the stack for such a tree. Only the part that is used is ever touched.
pub const SQL_STACK_BYTES: usize = 128 * 1024 * 1024;

/// The maximum nesting depth of protobuf messages. One level of a plan takes up to four.
pub const MESSAGE_DEPTH_MAX: usize = 4 * PLAN_DEPTH_MAX;

/// The stack size reserved for decoding one level of a message.
pub const MESSAGE_LEVEL_STACK_BYTES: usize = 16 * 1024;
