//! The option `deadLetterTopic` of `from_json`, `from_avro` and `from_protobuf`. The resolver wraps such a call in a
//! mark, which fails when it runs. A streaming query removes the mark, and diverts the records that the call rejects.

use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion_expr::Expr;

use super::udf::{ScalarKernel, SparkFunction};

pub const OPTION: &str = "deadLetterTopic";

pub const DECODERS: [&str; 3] = ["from_json", "from_avro", "from_protobuf"];

pub fn marked(call: Expr, returns: DataType, topic: &str) -> Expr {
    SparkFunction::call("dead_letters", ScalarKernel::DeadLetterMark(topic.to_owned()), returns, vec![call])
}

/// The call and the topic, if the expression is a mark.
pub fn as_mark(expr: &Expr) -> Option<(&Expr, &str)> {
    let Expr::ScalarFunction(mark) = expr else { return None };
    let ScalarKernel::DeadLetterMark(topic) = SparkFunction::kernel_of(mark)? else { return None };
    Some((mark.args.first()?, topic))
}

/// For a call of a decoder, the call that returns its [`andiron_codecs::failures::Failures`] instead of its values.
/// `origins` gives the binary columns from which an expression computes its text.
pub fn failures_of(expr: &Expr, origins: impl FnOnce(&Expr) -> Vec<Expr>) -> Option<Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let mut last_args = Vec::new();
    let kernel = match SparkFunction::kernel_of(call)? {
        ScalarKernel::FromJson(reader, _) => {
            last_args = origins(call.args.first()?);
            ScalarKernel::JsonFailures(reader.clone())
        }
        ScalarKernel::Bound(bound) if DECODERS.contains(&call.name()) => ScalarKernel::Bound(bound.for_failures()),
        _ => return None,
    };
    Some(SparkFunction::call("decoding_failure", kernel, DataType::Utf8View, [call.args.clone(), last_args].concat()))
}

pub fn needs_stream() -> SparkError {
    SparkError::unsupported(format!("the option `{OPTION}` in a batch query, within foreachBatch or in a lambda"))
}
