//! The functions that build and read sketches. A sketch is a BINARY value in the format of Apache DataSketches, or for
//! `count_min_sketch` in Spark's own.

mod count_min;
mod hll;
mod input;
mod kll;
mod theta;
mod tuple;

use andiron_function_def::summary::SummaryDef;
use andiron_function_def::table::FunctionDef;

pub const TABLES: [&[FunctionDef]; 7] =
    [hll::TABLE, theta::TABLE, tuple::DOUBLE.0, tuple::INTEGER.0, kll::BIGINT.0, kll::FLOAT.0, kll::DOUBLE.0];

pub const AGGREGATES: [&[SummaryDef]; 8] = [
    count_min::AGGREGATES,
    hll::AGGREGATES,
    theta::AGGREGATES,
    tuple::DOUBLE.1,
    tuple::INTEGER.1,
    kll::BIGINT.1,
    kll::FLOAT.1,
    kll::DOUBLE.1,
];
