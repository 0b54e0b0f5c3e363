//! Stars: `*`, `table.*` and `struct.*`, with or without EXCEPT, and the columns that match a regular expression.

use andiron_functions::scalar::regex::Patterns;
use andiron_plan::spec::{self, NameParts};
use andiron_planner::resolved::OutputColumn;
use andiron_values::error::quote_name;
use andiron_values::types::struct_fields;
use andiron_values::{SparkError, settings};

use super::file_properties::is_metadata_column;
use super::frames::not_in_frame;
use super::items::Item;
use super::metadata;
use super::scope::{Scope, Typed, is_visible};

/// Begins the names of the columns that DELETE, UPDATE and MERGE add to a table's rows.
const INTERNAL_PREFIX: &str = "__andiron_";

/// What a star selects, and the input column if it is one.
type Selected<'c> = (Item, Option<&'c OutputColumn>);

impl Scope<'_> {
    /// Expands a star among the arguments of a function to names and values.
    pub(crate) fn star(&self, star: &spec::Expr) -> Result<Vec<(String, Typed)>, SparkError> {
        Ok(self.star_arguments(star)?.into_iter().map(|item| (item.name, item.value)).collect())
    }

    /// A select list passes internal columns on, but a function must not see them.
    pub(super) fn star_arguments(&self, star: &spec::Expr) -> Result<Vec<Item>, SparkError> {
        let mut items = self.star_items(star)?;
        // The user's columns have the name of their table.
        let is_internal = |item: &Item| {
            std::iter::once(&item.name).chain(&item.qualifiers).all(|name| name.starts_with(INTERNAL_PREFIX))
        };
        items.retain(|item| !(self.has_internal_columns && is_internal(item)));
        Ok(items)
    }

    /// Expands a star to columns with their attributes.
    pub fn star_items(&self, star: &spec::Expr) -> Result<Vec<Item>, SparkError> {
        if let spec::Expr::Regex { pattern, table, .. } = star {
            return self.matching(pattern, table.as_slice());
        }
        let spec::Expr::Star { target, plan_id, except } = star else { return Ok(Vec::new()) };
        let mut selected = self.star_target(target, *plan_id)?;
        for (index, name) in except.iter().enumerate() {
            self.check_no_overlap(name, &except[..index])?;
            // UNPIVOT repeats a column that is in several of its groups.
            let is_repeated = except[..index].iter().any(|earlier| self.same_name(&earlier[0], &name[0]));
            if name.len() > 1 || !is_repeated {
                self.remove(&mut selected, name)?;
            }
        }
        Ok(selected.into_iter().map(|(item, _)| item).collect())
    }

    fn matching(&self, pattern: &str, table: &[String]) -> Result<Vec<Item>, SparkError> {
        let (mut patterns, flags) = (Patterns::default(), if self.case_sensitive { "" } else { "(?i)" });
        let regex = patterns.get("colRegex", &format!("{flags}^(?:{pattern})$"))?;
        let matches = |c: &&OutputColumn| self.has_qualifier(c, table) && regex.is_match(&c.name).unwrap_or(false);
        self.columns.iter().filter(matches).map(|c| Ok(Item::kept(c, self.type_of(c)?))).collect()
    }

    /// A qualified star includes hidden columns.
    fn star_target(&self, target: &[String], plan_id: Option<i64>) -> Result<Vec<Selected<'_>>, SparkError> {
        let mut columns: Vec<_> = self.columns.iter().filter(|c| self.has_qualifier(c, target)).collect();
        if columns.is_empty() && !target.is_empty() {
            let values = match (self.outer_star(target), self.attribute(target, plan_id)) {
                (Some(outer), _) => outer,
                (_, Ok((ref value, _))) if let Some(fields) = struct_fields(&value.data_type) => {
                    let field = |at: usize| {
                        let item = Item::new(fields[at].name(), self.field_at(value.clone(), fields, at)?);
                        Ok((Item { metadata: metadata::of_field(&fields[at]).into(), ..item }, None))
                    };
                    return (0..fields.len()).map(field).collect();
                }
                _ if let Some(rest) = self.without_database(target) => return self.star_target(rest, plan_id),
                (_, Err(error)) if self.is_column(target) => return Err(error),
                _ => return Err(self.cannot_expand_star(target)),
            };
            return Ok(values.into_iter().map(|(name, value)| (Item::new(name, value), None)).collect());
        }

        columns.retain(|c| plan_id.map_or(is_visible(c) || !target.is_empty(), |id| self.is_of_frame(c, id)));
        columns.retain(|c| is_visible(c) || !is_metadata_column(&c.name));
        // The hidden keys of a join come first.
        columns.sort_by_key(|c| is_visible(c));
        if let Some(id) = plan_id.filter(|_| target.is_empty()) {
            columns = self.frame_star(id, columns)?;
        }
        let item = |c: &OutputColumn| {
            if is_visible(c) {
                return Ok(Item::kept(c, self.type_of(c)?));
            }
            Ok(Item { identity: c.identity.revealed(), ..Item::new(&c.name, self.column_value(c)?) })
        };
        columns.into_iter().map(|c| item(c).map(|item| (item, Some(c)))).collect()
    }

    /// The columns of a DataFrame in its order. Of one that was resolved earlier, such as one inside a view, only the
    /// `passed` columns are known.
    fn frame_star<'c>(&'c self, id: i64, passed: Vec<&'c OutputColumn>) -> Result<Vec<&'c OutputColumn>, SparkError> {
        let Some(output) = self.frame_output(id) else {
            return if passed.is_empty() { Err(not_in_frame("*")) } else { Ok(passed) };
        };
        let names = Vec::from_iter(output.columns.iter().map(|(name, _)| name));
        let find = |(at, name): (usize, &&String)| {
            let earlier = names[..at].iter().filter(|other| self.same_name(other, name)).count();
            let name = std::slice::from_ref(*name);
            let (found, _) = self.candidates(name, Some(id));
            found.get(earlier).copied().ok_or_else(|| self.missing_from_input(name, id))
        };
        names.iter().enumerate().map(find).collect()
    }

    /// Removes a column or a nested field.
    fn remove(&self, selected: &mut Vec<Selected<'_>>, name: &[String]) -> Result<(), SparkError> {
        let is_named = |(item, source): &Selected<'_>, at: usize| {
            self.same_name(&item.name, &name[at]) && source.map_or(at == 0, |c| self.has_qualifier(c, &name[..at]))
        };
        let Some(at) = (0..name.len()).rev().find(|at| selected.iter().any(|one| is_named(one, *at))) else {
            // Views and functions that were stored with such a name must stay readable.
            if name.len() == 1 && self.session.conf().value(settings::STORED_TEXT) {
                return Ok(());
            }
            let name = name.join(".");
            return Err(SparkError::unresolved_column(&name, &self.suggestions(&name)));
        };

        let fields = &name[at + 1..];
        selected.retain(|one| !fields.is_empty() || !is_named(one, at));
        for (item, _) in selected.iter_mut().filter(|one| is_named(one, at)) {
            fields.iter().try_fold(item.value.clone(), |value, field| self.field(value, field))?;
            item.value = self.update_fields(item.value.clone(), fields, None)?;
        }
        Ok(())
    }

    fn check_no_overlap(&self, name: &[String], others: &[NameParts]) -> Result<(), SparkError> {
        let overlaps = |other: &&NameParts| {
            name.len().max(other.len()) > 1 && name.iter().zip(*other).all(|(a, b)| self.same_name(a, b))
        };
        let Some(other) = others.iter().find(overlaps) else { return Ok(()) };
        let (first, second) = (quote_name(&other.join(".")), quote_name(&name.join(".")));
        let message =
            format!("Columns in an EXCEPT list must be distinct and non-overlapping, but got ({first}, {second}).");
        Err(SparkError::analysis("EXCEPT_OVERLAPPING_COLUMNS", "42702", message))
    }

    fn cannot_expand_star(&self, target: &[String]) -> SparkError {
        let columns: Vec<_> = self.suggestions("").iter().map(|name| quote_name(name)).collect();
        let message = format!(
            "Cannot resolve {}.* given input columns {}. Please check that the specified table or struct exists and is accessible in the input columns.",
            quote_name(&target.join(".")),
            columns.join(", ")
        );
        SparkError::analysis("CANNOT_RESOLVE_STAR_EXPAND", "42704", message)
    }
}
