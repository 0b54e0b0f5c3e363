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

/// How often SQL text is parsed again with a keyword as a name, without getting further than before.
pub const SQL_RETRIES_MAX: usize = 32;

/// How many tokens all failed attempts to parse one text may read.
pub const SQL_RETRY_TOKENS_MAX: usize = 2_000_000;

/// How many tokens the parser may repeat in one plan, for named windows, grouping sets and LIKE ANY.
pub const SQL_COPIED_TOKENS_MAX: usize = 4_000_000;

/// The maximum number of grouping sets in one query.
pub const GROUPING_SETS_MAX: usize = 4096;

/// The maximum nesting depth of protobuf messages. One level of a plan takes up to four.
pub const MESSAGE_DEPTH_MAX: usize = 4 * PLAN_DEPTH_MAX;

/// The stack size reserved for decoding one level of a message.
pub const MESSAGE_LEVEL_STACK_BYTES: usize = 16 * 1024;
