//! `from_xml`, `to_xml` and `schema_of_xml`, whose schema and options are constants of the call.

use andiron_functions::scalar::bound::KernelSpec;
use andiron_functions::scalar::table::Arg;
use andiron_functions::xml::{XmlOptions, schema_of};
use andiron_plan::types::sql_string;
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;

use super::super::scope::{Scope, Typed};
use super::{Args, Rule, rule};

pub(super) const RULES: &[Rule] = &[
    rule(&["from_xml"], 2..=3, |scope, args| {
        let xml = scope.take(args, Arg::Only(&Arg::Text))?;
        let returns = types::to_arrow(&types::nullable(&scope.constant_schema(&args.next()?)?))?;
        scope.bound_call(KernelSpec::FromXml { returns, options: options(scope, args, 2)? }, vec![xml])
    }),
    rule(&["to_xml"], 1..=2, |scope, args| match args.peek() {
        DataType::Struct(_) => scope.bound_call(KernelSpec::ToXml(options(scope, args, 1)?), vec![args.next()?]),
        other => Err(args.refuse("STRUCT", &other)),
    }),
    rule(&["schema_of_xml"], 1..=2, |scope, args| {
        let xml = scope.take_constant(args, Arg::Only(&Arg::Text), "xml")?;
        let xml = xml.as_text().ok_or_else(|| args.mismatch("UNEXPECTED_NULL", "The xml must not be null"))?;
        Ok(Typed::text(&sql_string(&schema_of(xml, &options(scope, args, 1)?)?)))
    }),
];

fn options(scope: &Scope<'_>, args: &Args<'_>, index: usize) -> Result<XmlOptions, SparkError> {
    let given = (index < args.count).then(|| args.written(index).clone());
    XmlOptions::parse(args.name, &scope.option_map(given.as_slice())?, scope.session.conf())
}
