//! `withWatermark`.

use andiron_planner::Resolved;
use andiron_planner::streaming::{Watermark, plan_of};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::Resolver;
use super::coerce::sql_name;

impl Resolver<'_> {
    /// Marks a column of a stream as its event time. A batch relation stays as it is.
    pub(super) fn with_watermark(&self, input: Resolved, name: &str, delay: &str) -> Result<Resolved, SparkError> {
        let (time, _) = self.scope(&input).attribute(&andiron_plan::sql::name_parts(name)?, None)?;
        if !input.is_streaming() {
            return Ok(input);
        }

        let delay_ms = andiron_plan::sql::delay_ms(delay).ok_or_else(|| {
            let message = format!(
                "Unable to parse '{delay}'. Please ensure that the value provided is in a valid format for defining an interval."
            );
            SparkError::analysis("CANNOT_PARSE_INTERVAL", "22006", message)
        })?;
        if delay_ms < 0 {
            let message = format!("requirement failed: delay threshold ({delay}) should not be negative.");
            return Err(SparkError::illegal_argument(message));
        }

        let column = match (time.expr, &time.data_type) {
            (Expr::Column(column), DataType::Timestamp(_, Some(_))) => column.name,
            (_, DataType::Timestamp(_, Some(_)) | DataType::Struct(_)) => {
                return Err(SparkError::unsupported("a watermark on a window or on a field of a struct"));
            }
            (_, other) => {
                let message = format!(
                    "The event time `{name}` has the invalid type \"{}\", but expected \"TIMESTAMP\".",
                    sql_name(other)
                );
                return Err(SparkError::analysis("EVENT_TIME_IS_NOT_ON_TIMESTAMP_TYPE", "42K09", message));
            }
        };
        let plan = plan_of(Watermark { input: input.plan, column, delay_ms, observed: None });
        Ok(Resolved { plan, columns: input.columns })
    }
}
