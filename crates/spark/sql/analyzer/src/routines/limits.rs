//! The limits of functions in SQL and of statements whose text is computed.

/// The maximum size of a scalar function once the functions that it calls are expanded. It can double with each level.
pub const EXPANDED_FUNCTION_NODES_MAX: usize = 10_000;

/// The maximum depth of EXECUTE IMMEDIATE within itself.
pub const NESTED_EXECUTIONS_MAX: usize = 32;

/// The maximum number of `IDENTIFIER(..)` clauses that are evaluated in a statement. It is parsed again for each.
pub const IDENTIFIERS_MAX: usize = 1_000;
