//! Functions of arrays, maps and structs whose type depends on their arguments.

use std::sync::Arc;

use andiron_plan::spec;
use arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::ScalarValue;

use super::super::coerce::sql_name;
use super::super::names::column_name;
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::SparkError;
use crate::functions::new_lists;
use crate::functions::table::{Nulls, element_of, full_list_of, list_of, map_of, pair_of};
use crate::functions::{lists, maps};

impl Scope<'_> {
    pub(super) fn of_collections(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        let first = args.values.as_slice().first().map_or(DataType::Null, |v| v.data_type.clone());
        let (is_list, is_map) = (matches!(first, DataType::List(_)), matches!(first, DataType::Map(..)));
        Ok(Some(match (args.name, args.count) {
            ("named_struct", _) => {
                let values = args.rest();
                let members = values
                    .chunks(2)
                    .map(|pair| match pair {
                        [name, value] => match name.as_text() {
                            Some(name) => Ok((name.to_owned(), value.clone())),
                            None => Err(args.refuse("first", "\"STRING\"", &name.data_type)),
                        },
                        _ => Err(SparkError::wrong_num_args("named_struct", "2n (n > 0)", args.count)),
                    })
                    .collect::<Result<Vec<_>, _>>()?;
                self.named_struct(members)?
            }
            ("array", _) => {
                let values = self.unify(args.rest(), &args.sql())?;
                let element = values.first().map_or(DataType::Null, |v| v.data_type.clone());
                let exprs = values.into_iter().map(|v| v.expr).collect();
                self.run("array", new_lists::array, Nulls::Never, list_of(element), exprs)
            }
            ("map", _) => self.new_map(args)?,
            ("concat", 1..) if is_list => {
                let values = self.unify(args.rest(), &args.sql())?;
                let returns = values.first().map_or(DataType::Null, |v| v.data_type.clone());
                let exprs = values.into_iter().map(|v| v.expr).collect();
                self.run("array_concat", new_lists::array_concat, Nulls::Given, returns, exprs)
            }
            ("reverse", 1) if is_list => {
                self.run("array_reverse", lists::array_reverse, Nulls::Given, first, vec![args.next()?.expr])
            }
            ("size", 1) if is_list || is_map => {
                if self.rules.ansi && is_list {
                    return self.call("array_size", args.rest(), args.whole).map(Some);
                }
                return self.tabled(&lists::SIZE, args).map(Some);
            }
            // Nothing has a size too: -1 as long as ANSI mode is off.
            ("size", 1) if first == DataType::Null => {
                Typed::literal(ScalarValue::Int32(if self.rules.ansi { None } else { Some(-1) }))
            }
            ("size", 1) => return Err(args.refuse("first", "(\"ARRAY\" or \"MAP\")", &first)),
            ("element_at" | "try_element_at", 2) if is_map => {
                let (map, key) = (args.next()?, args.next()?);
                self.map_value(map, key)?
            }
            ("element_at", 2) => return self.tabled(&lists::ELEMENT_AT, args).map(Some),
            ("try_element_at", 2) if is_list => {
                let (list, index) = (args.next()?, self.cast(args.next()?, &DataType::Int32)?);
                self.run("try_element_at", lists::get, Nulls::Always, element_of(&first), vec![list.expr, index.expr])
            }
            ("array_repeat", 2) => {
                let (value, times) = (args.next()?, self.cast(args.next()?, &DataType::Int32)?);
                let exprs = vec![value.expr, times.expr.clone()];
                let nulls = if matches!(times.expr, datafusion::logical_expr::Expr::Literal(..)) {
                    Nulls::Never
                } else {
                    Nulls::Always
                };
                self.run("array_repeat", new_lists::array_repeat, nulls, list_of(value.data_type), exprs)
            }
            ("sequence", 2 | 3) => self.sequence(args)?,
            ("map_keys" | "map_values", 1) if is_map => {
                let (key, value) = pair_of(&first);
                let (name, element) = if args.name == "map_keys" { ("map_keys", key) } else { ("map_values", value) };
                self.run(name, maps::map_side, Nulls::Given, list_of(element), vec![args.next()?.expr])
            }
            ("map_entries", 1) if is_map => {
                let (key, value) = pair_of(&first);
                let fields = vec![Field::new("key", key, false), Field::new("value", value, true)];
                let returns = full_list_of(DataType::Struct(fields.into()));
                self.run("map_entries", maps::map_entries, Nulls::Given, returns, vec![args.next()?.expr])
            }
            ("map_concat", 1..) if is_map => {
                let values = self.unify(args.rest(), &args.sql())?;
                let returns = values.first().map_or(DataType::Null, |v| v.data_type.clone());
                let exprs = values.into_iter().map(|v| v.expr).collect();
                self.run("map_concat", maps::map_concat, Nulls::Given, returns, exprs)
            }
            ("map_from_arrays", 2) if is_list => {
                let (keys, values) = (args.next()?, args.next()?);
                let returns = map_of(element_of(&keys.data_type), element_of(&values.data_type));
                self.run("map_from_arrays", maps::map_from_arrays, Nulls::Given, returns, vec![keys.expr, values.expr])
            }
            ("map_from_entries", 1) if is_list => {
                let DataType::Struct(pair) = element_of(&first) else {
                    return Err(args.refuse("first", "\"ARRAY\" of pair \"STRUCT\"", &first));
                };
                let [key, value] = pair.as_ref() else {
                    return Err(args.refuse("first", "\"ARRAY\" of pair \"STRUCT\"", &first));
                };
                let returns = map_of(key.data_type().clone(), value.data_type().clone());
                self.run("map_from_entries", maps::map_from_entries, Nulls::Always, returns, vec![args.next()?.expr])
            }
            ("str_to_map", 3) => {
                let exprs =
                    args.rest().into_iter().map(|v| Ok(self.to_text(v)?.expr)).collect::<Result<_, SparkError>>()?;
                let returns = map_of(DataType::Utf8View, DataType::Utf8View);
                self.run("str_to_map", maps::str_to_map, Nulls::Given, returns, exprs)
            }
            ("map_contains_key", 2) if is_map => {
                let (map, key) = (args.next()?, args.next()?);
                let key = self.cast(key, &pair_of(&first).0)?;
                self.run(
                    "map_contains_key",
                    maps::map_contains_key,
                    Nulls::Given,
                    DataType::Boolean,
                    vec![map.expr, key.expr],
                )
            }
            (
                "map_keys" | "map_values" | "map_entries" | "map_concat" | "map_from_arrays" | "map_from_entries"
                | "map_contains_key",
                1..,
            ) => {
                return Err(args.refuse(
                    "first",
                    if args.name.contains("from") { "\"ARRAY\"" } else { "\"MAP\"" },
                    &first,
                ));
            }
            _ => return Ok(None),
        }))
    }

    fn new_map(&self, args: &mut Args<'_>) -> Result<Typed, SparkError> {
        let (mut keys, mut items) = (Vec::new(), Vec::new());
        for (i, value) in args.rest().into_iter().enumerate() {
            if i % 2 == 0 { keys.push(value) } else { items.push(value) }
        }
        if keys.len() != items.len() {
            return Err(SparkError::wrong_num_args("map", "2n (n > 0)", args.count));
        }
        let (keys, items) = (self.unify(keys, &args.sql())?, self.unify(items, &args.sql())?);
        let of = |values: &[Typed]| values.first().map_or(DataType::Null, |v| v.data_type.clone());
        let returns = map_of(of(&keys), of(&items));
        let exprs = keys.into_iter().zip(items).flat_map(|(key, item)| [key.expr, item.expr]).collect();
        Ok(self.run("map", maps::map_new, Nulls::Never, returns, exprs))
    }

    fn sequence(&self, args: &mut Args<'_>) -> Result<Typed, SparkError> {
        let (start, stop) = (args.next()?, args.next()?);
        let step = if args.count == 3 { Some(args.next()?) } else { None };
        let Some(common) = super::super::coerce::tightest(&start.data_type, &stop.data_type) else {
            return Err(args.refuse("second", &sql_name(&start.data_type), &stop.data_type));
        };
        if matches!(common, DataType::Date32 | DataType::Timestamp(..)) {
            // Without a step it is a day.
            let step = match step {
                Some(step) if matches!(step.data_type, DataType::Interval(_) | DataType::Duration(_)) => step,
                Some(step) => return Err(args.refuse("third", "\"INTERVAL\"", &step.data_type)),
                None => Typed::literal(ScalarValue::new_interval_mdn(0, 1, 0)),
            };
            let exprs = vec![self.cast(start, &common)?.expr, self.cast(stop, &common)?.expr, step.expr];
            return Ok(self.run("sequence", new_lists::sequence_of_times, Nulls::Given, list_of(common), exprs));
        }
        if !common.is_integer() {
            return Err(args.refuse("first", "(\"INTEGRAL\" or \"DATE\" or \"TIMESTAMP\")", &common));
        }
        let mut exprs = vec![self.cast(start, &common)?.expr, self.cast(stop, &common)?.expr];
        if let Some(step) = step {
            exprs.push(self.cast(step, &common)?.expr);
        }
        Ok(self.run("sequence", new_lists::sequence, Nulls::Given, list_of(common), exprs))
    }

    /// Structs whose fields are called like the columns that the arrays are, others by their place.
    pub(super) fn arrays_zip(&self, arguments: &[spec::Expr], whole: &spec::Expr) -> Result<Typed, SparkError> {
        let (mut fields, mut exprs) = (Vec::new(), Vec::new());
        for (i, argument) in arguments.iter().enumerate() {
            let value = self.expr(argument)?;
            let DataType::List(element) = &value.data_type else {
                return Err(Args::new("arrays_zip", Vec::new(), whole).refuse("first", "\"ARRAY\"", &value.data_type));
            };
            let name = match argument {
                spec::Expr::Attribute { .. } | spec::Expr::Alias { .. } => column_name(argument),
                _ => i.to_string(),
            };
            fields.push(Field::new(name, element.data_type().clone(), true));
            exprs.push(value.expr);
        }
        let returns =
            full_list_of(DataType::Struct(Fields::from(fields.into_iter().map(Arc::new).collect::<Vec<_>>())));
        Ok(self.run("arrays_zip", new_lists::arrays_zip, Nulls::Given, returns, exprs))
    }
}
