//! Functions of text whose type depends on their arguments, and what a session says of itself.

use arrow::datatypes::DataType;

use super::super::coerce::as_decimal;
use super::super::scope::{Scope, Typed, is_bytes};
use super::{Args, cast_target};
use crate::functions::table::Nulls;
use crate::functions::text_format::NumberFormat;
use crate::functions::{codes, text, text_format};
use crate::{SparkError, types};

impl Scope<'_> {
    pub(super) fn of_texts(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (args.name, args.count) {
            ("concat", 0) => Typed::text(""),
            ("concat", _) => {
                let values = args.rest();
                if values.iter().all(|v| is_bytes(&v.data_type)) {
                    let exprs = values.into_iter().map(|v| v.expr).collect();
                    return Ok(Some(self.run("concat", text::concat, Nulls::Given, DataType::BinaryView, exprs)));
                }
                let exprs = values.into_iter().map(|v| Ok(self.to_text(v)?.expr)).collect::<Result<_, SparkError>>()?;
                self.run("concat", text::concat, Nulls::Given, DataType::Utf8View, exprs)
            }
            ("reverse", 1) => {
                let value = self.to_text(args.next()?)?;
                self.run("reverse", text::reverse, Nulls::Given, DataType::Utf8View, vec![value.expr])
            }
            ("to_char", 2) => {
                let (value, format) = (args.next()?, args.next()?);
                match &value.data_type {
                    DataType::Date32 | DataType::Timestamp(..) => {
                        return self.call("date_format", vec![value, format], args.whole).map(Some);
                    }
                    t if is_bytes(t) => {
                        let exprs = vec![value.expr, format.expr];
                        self.run("to_char", codes::bytes_to_char, Nulls::Given, DataType::Utf8View, exprs)
                    }
                    t => {
                        let (precision, scale) = as_decimal(t).unwrap_or((30, 15));
                        let value = self.cast(value, &DataType::Decimal128(precision, scale))?;
                        let exprs = vec![value.expr, self.to_text(format)?.expr];
                        self.run("to_char", text_format::to_char, Nulls::Given, DataType::Utf8View, exprs)
                    }
                }
            }
            ("to_number" | "try_to_number", 2) => {
                let (value, format) = (self.to_text(args.next()?)?, args.next()?);
                let Some(pattern) = format.as_text() else {
                    return Err(SparkError::unsupported(format!("{} with a format that is not constant", args.name)));
                };
                let (precision, scale) = NumberFormat::parse(pattern)?.decimal();
                let (name, nulls) = if args.name == "to_number" {
                    ("to_number", Nulls::Given)
                } else {
                    ("try_to_number", Nulls::Always)
                };
                let exprs = vec![value.expr, format.expr];
                self.run(name, text_format::to_number, nulls, DataType::Decimal128(precision, scale), exprs)
            }
            ("raise_error", 1) => {
                let value = self.to_text(args.next()?)?;
                self.run("raise_error", text::raise_error, Nulls::Always, DataType::Null, vec![value.expr])
            }
            ("typeof", 1) => {
                let shown = types::from_arrow_type(&args.next()?.data_type)?;
                Typed::text(&andiron_plan::types::simple_string(&shown))
            }
            ("version", 0) => {
                let version = self.session.conf().version();
                Typed::text(&format!("{}.{}.0 andiron", version.major, version.minor))
            }
            ("user" | "current_user" | "session_user", 0) => Typed::text(self.session.user()),
            ("current_database", 0) => Typed::text(&self.session.catalog().database()),
            ("current_catalog", 0) => Typed::text("spark_catalog"),
            (name, 1) => match cast_target(name)? {
                Some(target) => self.cast(args.next()?, &target)?,
                None => return Ok(None),
            },
            _ => return Ok(None),
        }))
    }
}
