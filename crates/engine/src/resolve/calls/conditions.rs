//! Functions that choose among their arguments, and those that ask about nulls.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};

use super::super::scope::{Scope, Typed};
use super::Args;
use crate::SparkError;
use crate::functions::table::Nulls;
use crate::functions::{math, new_lists};

fn truth(expr: Expr) -> Typed {
    Typed { expr, data_type: DataType::Boolean }
}

impl Scope<'_> {
    pub(super) fn condition(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (args.name, args.count) {
            ("isnull", 1) => truth(Expr::IsNull(Box::new(args.next()?.expr))),
            ("isnotnull", 1) => truth(Expr::IsNotNull(Box::new(args.next()?.expr))),
            ("isnan", 1) => {
                let value = self.cast(args.next()?, &DataType::Float64)?;
                self.run("isnan", math::isnan, Nulls::Never, DataType::Boolean, vec![value.expr])
            }
            ("coalesce", 1..) | ("nvl", 2) => {
                let values = self.unify(args.rest(), &args.sql())?;
                let data_type = values.first().map_or(DataType::Null, |v| v.data_type.clone());
                let expr = datafusion::functions::core::expr_fn::coalesce(values.into_iter().map(|v| v.expr).collect());
                Typed { expr, data_type }
            }
            ("nvl2", 3) => {
                let given = Expr::IsNotNull(Box::new(args.next()?.expr));
                self.case(vec![given], args.rest(), &args.sql())?
            }
            ("if", 3) => {
                let condition = self.boolean(args.next()?, &args.sql())?;
                self.case(vec![condition], args.rest(), &args.sql())?
            }
            ("nullif", 2) => {
                let (value, other) = (args.next()?, args.next()?);
                let same = self.compare(value.clone(), Operator::Eq, other, &args.sql())?;
                self.null_where(same.expr, value, &args.sql())?
            }
            ("nullifzero", 1) => {
                let value = args.next()?;
                let zero = Typed::literal(ScalarValue::Int32(Some(0)));
                let same = self.compare(value.clone(), Operator::Eq, zero, &args.sql())?;
                self.null_where(same.expr, value, &args.sql())?
            }
            ("zeroifnull", 1) => {
                let zero = Typed::literal(ScalarValue::Int32(Some(0)));
                return self.call("coalesce", vec![args.next()?, zero], args.whole).map(Some);
            }
            // With two arguments it is about character sets.
            ("decode", 3..) => {
                let value = args.next()?;
                let mut rest = args.rest();
                let otherwise = if rest.len() % 2 == 1 { rest.pop() } else { None };
                let (mut conditions, mut values) = (Vec::new(), Vec::new());
                let mut rest = rest.into_iter();
                while let (Some(search), Some(result)) = (rest.next(), rest.next()) {
                    conditions
                        .push(self.compare(value.clone(), Operator::IsNotDistinctFrom, search, &args.sql())?.expr);
                    values.push(result);
                }
                values.extend(otherwise);
                self.case(conditions, values, &args.sql())?
            }
            ("greatest" | "least", 2..) => {
                let name = if args.name == "greatest" { "greatest" } else { "least" };
                let values = self.unify(args.rest(), &args.sql())?;
                let data_type = values.first().map_or(DataType::Null, |v| v.data_type.clone());
                let exprs = values.into_iter().map(|v| v.expr).collect();
                self.run(name, new_lists::greatest, Nulls::All, data_type, exprs)
            }
            _ => return Ok(None),
        }))
    }

    fn null_where(&self, condition: Expr, value: Typed, sql: &str) -> Result<Typed, SparkError> {
        let null = Typed::literal(ScalarValue::try_new_null(&value.data_type)?);
        self.case(vec![condition], vec![null, value], sql)
    }
}
