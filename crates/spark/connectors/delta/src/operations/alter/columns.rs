//! The actions of ALTER TABLE on columns and nested fields.

use std::sync::Arc;

use andiron_functions::scalar::cast_rules::is_up_cast;
use andiron_plan::spec::{ColumnChange, ColumnPosition, DataType, NameParts, NewColumn, StructField, StructType};
use andiron_plan::sql;
use andiron_plan::types::{catalog_string, quote_if_needed, to_json};
use andiron_tables::relations::projected;
use andiron_values::{SparkError, types};
use datafusion::datasource::empty::EmptyTable;
use serde_json::{Value, json};

use super::{Altered, Described};
use crate::properties::{Properties, STATS_COLUMNS};
use crate::rules;
use crate::schema::type_changes::Widening;
use crate::schema::{self, same_name, starts_with};
use crate::widening;
use crate::{features, identity, mapping};

/// The fields of the struct at a path. It names the parts of arrays and maps `element`, `key` and `value`.
fn fields_at<'a>(columns: &'a mut StructType, path: &[String]) -> Option<&'a mut Vec<StructField>> {
    let Some((name, mut rest)) = path.split_first() else { return Some(&mut columns.fields) };
    let mut data_type = &mut columns.fields.iter_mut().find(|field| same_name(&field.name, name))?.data_type;
    loop {
        data_type = match data_type {
            DataType::Struct(fields) => return fields_at(fields, rest),
            other => part_of(other, rest.first()?)?,
        };
        rest = &rest[1..];
    }
}

fn part_of<'a>(data_type: &'a mut DataType, name: &str) -> Option<&'a mut DataType> {
    match (data_type, name.to_ascii_lowercase().as_str()) {
        (DataType::Array { element, .. }, "element") => Some(element),
        (DataType::Map { key, .. }, "key") => Some(key),
        (DataType::Map { value, .. }, "value") => Some(value),
        _ => None,
    }
}

/// The fields among which a field is, and its index.
pub(super) fn find<'a>(
    columns: &'a mut StructType,
    name: &[String],
) -> Result<(&'a mut Vec<StructField>, usize), SparkError> {
    let missing = not_found(columns, name);
    let found = name.split_last().and_then(|(last, parent)| {
        let fields = fields_at(columns, parent)?;
        let index = fields.iter().position(|field| same_name(&field.name, last))?;
        Some((fields, index))
    });
    found.ok_or(missing)
}

fn not_found(columns: &StructType, name: &[String]) -> SparkError {
    let names: Vec<_> = columns.fields.iter().map(|field| field.name.clone()).collect();
    SparkError::unresolved_column(&name.join("."), &names)
}

fn index_at(fields: &[StructField], position: &ColumnPosition) -> Result<usize, SparkError> {
    let ColumnPosition::After(name) = position else { return Ok(0) };
    let index = fields.iter().position(|field| same_name(&field.name, name));
    index.map(|index| index + 1).ok_or_else(|| {
        let names: Vec<_> = fields.iter().map(|field| format!("`{}`", field.name)).collect();
        SparkError::analysis(
            "FIELD_NOT_FOUND",
            "42704",
            format!("No such struct field `{name}` in {}.", names.join(", ")),
        )
    })
}

fn check_free(fields: &[StructField], name: &str) -> Result<(), SparkError> {
    match fields.iter().any(|field| same_name(&field.name, name)) {
        true => {
            Err(SparkError::analysis("FIELDS_ALREADY_EXISTS", "42710", format!("The column `{name}` already exists.")))
        }
        false => Ok(()),
    }
}

/// Whether a change of type needs no table feature, because the data files fit the new type as they are.
fn keeps_files(old: &DataType, new: &DataType) -> bool {
    match (old, new) {
        (DataType::Char(old) | DataType::VarChar(old), DataType::VarChar(new)) => old <= new,
        (DataType::Char(_) | DataType::VarChar(_), DataType::String) | (DataType::Null, _) => true,
        _ => false,
    }
}

/// A column as the table's history shows it.
fn described(parent: &[String], field: &StructField) -> Value {
    let field = schema::stored(&StructType::new([field.clone()])).fields.remove(0);
    let name = [parent, std::slice::from_ref(&field.name)].concat().join(".");
    let data_type: Value = serde_json::from_str(&to_json(&field.data_type)).unwrap_or_default();
    json!({"name": name, "type": data_type.get("type").unwrap_or(&data_type), "nullable": field.nullable, "metadata": field.metadata})
}

impl Altered<'_> {
    pub(super) fn add_columns(&mut self, columns: &[NewColumn]) -> Result<Described, SparkError> {
        for NewColumn { parent, field, position } in columns {
            if rules::forbids_null(field) {
                let message =
                    "Operation not allowed: `NOT NULL in ALTER TABLE ADD COLUMNS` is not supported for Delta tables";
                return Err(SparkError::analysis("DELTA_OPERATION_NOT_ALLOWED", "0AKDC", message));
            }
            if rules::is_computed(field) {
                return Err(SparkError::unsupported("ADD COLUMNS with DEFAULT or GENERATED"));
            }
            let missing = not_found(&self.schema, parent);
            let fields = fields_at(&mut self.schema, parent).ok_or(missing)?;
            check_free(fields, &field.name)?;
            let index = position.as_ref().map_or(Ok(fields.len()), |position| index_at(fields, position))?;
            let field = StructField { data_type: field.data_type.with_default_collation(None)?, ..field.clone() };
            fields.insert(index, field);
        }
        schema::check_names(&self.schema)?;
        let columns: Vec<_> = columns.iter().map(|new| json!({"column": described(&new.parent, &new.field)})).collect();
        Ok(("ADD COLUMNS", vec![("columns", json!(columns).to_string())]))
    }

    /// None if there is nothing to drop.
    pub(super) async fn drop_columns(
        &mut self,
        names: &[NameParts],
        if_exists: bool,
    ) -> Result<Option<Described>, SparkError> {
        let mut dropped = Vec::new();
        for name in names {
            let (fields, index) = match find(&mut self.schema, name) {
                Err(_) if if_exists => continue,
                found => found?,
            };
            let (field, is_last) = (fields.remove(index), fields.is_empty());
            self.check_mapped("DROP")?;
            if is_last {
                return Err(SparkError::analysis(
                    "DELTA_CANNOT_DROP_ALL_COLUMNS",
                    "0AKDC",
                    format!("Cannot drop {}, the only field of its struct or table.", name.join(".")),
                ));
            }
            if name.len() == 1 && self.partition_by.contains(&field.name) {
                let message = format!("Dropping partition columns ({}) is not allowed.", field.name);
                return Err(SparkError::analysis("DELTA_UNSUPPORTED_DROP_PARTITION_COLUMN", "0AKDC", message));
            }
            dropped.push(name.join("."));
        }
        schema::partition_columns(&self.schema, &self.partition_by)?;
        self.check_expressions(&dropped.join(", ")).await?;
        self.change_stats_columns(|listed| listed.retain(|it| !names.iter().any(|name| starts_with(it, name))))?;
        Ok((!dropped.is_empty()).then(|| ("DROP COLUMNS", vec![("columns", json!(dropped).to_string())])))
    }

    pub(super) async fn rename_column(&mut self, name: &[String], to: &str) -> Result<Described, SparkError> {
        let (fields, index) = find(&mut self.schema, name)?;
        check_free(fields, to)?;
        let old = std::mem::replace(&mut fields[index].name, to.to_owned());
        self.check_mapped("RENAME")?;
        self.check_expressions(&name.join(".")).await?;

        let parent = &name[..name.len() - 1];
        self.change_stats_columns(|listed| {
            listed.iter_mut().filter(|it| starts_with(it, name)).for_each(|it| to.clone_into(&mut it[parent.len()]));
        })?;
        if let Some(column) = self.partition_by.iter_mut().find(|column| parent.is_empty() && **column == old) {
            to.clone_into(column);
        }
        let path = |last: &str| [parent, &[last.to_owned()]].concat().join(".");
        Ok(("RENAME COLUMN", vec![("oldColumnPath", path(&old)), ("newColumnPath", path(to))]))
    }

    pub(super) fn change_columns(
        &mut self,
        changes: &[(NameParts, ColumnChange)],
        protocol: &Value,
    ) -> Result<Described, SparkError> {
        let sets_default = changes.iter().any(|(_, change)| matches!(change.default, Some(Some(_))));
        if sets_default && !features::supported(protocol).contains(&"allowColumnDefaults") {
            let message = "A column of a Delta table can get a DEFAULT only after ALTER TABLE .. SET TBLPROPERTIES \
                           ('delta.feature.allowColumnDefaults' = 'supported').";
            return Err(SparkError::analysis("WRONG_COLUMN_DEFAULTS_FOR_DELTA_FEATURE_NOT_ENABLED", "0AKDE", message));
        }
        let columns = changes.iter().map(|(name, change)| self.change_column(name, change));
        Ok(match &columns.collect::<Result<Vec<_>, _>>()?[..] {
            [column] => ("CHANGE COLUMN", vec![("column", column.to_string())]),
            columns => ("CHANGE COLUMNS", vec![("columns", json!(columns).to_string())]),
        })
    }

    /// Returns the column as the history shows it.
    fn change_column(&mut self, name: &[String], change: &ColumnChange) -> Result<Value, SparkError> {
        let is_identity = find(&mut self.schema, name).is_ok_and(|(fields, index)| fields[index].is_identity());
        if is_identity && (change.data_type.is_some() || change.nullable.is_some() || change.default.is_some()) {
            let message = "Only the name, the comment and the position of an IDENTITY column can change.";
            return Err(identity::error("ALTER_COLUMN_NOT_SUPPORTED", "429BQ", message));
        }
        let name = match &change.data_type {
            Some(new) => self.change_type(name, new)?,
            None => name,
        };
        let (fields, index) = find(&mut self.schema, name)?;
        let mut field = fields[index].clone();
        let shown = name.join(".");
        if field.nullable && change.nullable == Some(false) {
            return Err(SparkError::plain(
                andiron_values::Exception::Analysis,
                format!("Cannot change nullable column to non-nullable: {shown}."),
            ));
        }

        field.nullable = change.nullable.unwrap_or(field.nullable);
        change.set_metadata(&mut field);
        let column = described(&name[..name.len() - 1], &field);
        let to = change.position.as_ref().map_or(Ok(index), |position| index_at(fields, position))?;
        fields.remove(index);
        fields.insert(to - usize::from(to > index), field);
        Ok(column)
    }

    /// Returns the name of the field, which is shorter than `name` if that ends with parts of arrays and maps.
    fn change_type<'n>(&mut self, name: &'n [String], new: &DataType) -> Result<&'n [String], SparkError> {
        let state = self.table.state()?;
        let before = self.schema.clone();
        let length = (1..=name.len()).rev().find(|&length| find(&mut self.schema, &name[..length]).is_ok());
        let (field_name, parts) = name.split_at(length.unwrap_or(name.len()));
        let (fields, index) = find(&mut self.schema, field_name)?;
        let field = &mut fields[index];
        let old = parts.iter().try_fold(&mut field.data_type, |parent, part| part_of(parent, part));
        let old = old.ok_or_else(|| not_found(&before, name))?;
        let old_text = catalog_string(old);
        if catalog_string(new) == old_text {
            return Ok(field_name);
        }

        let is_widening = widening::is_enabled(state) && Widening::Always.allows(old, new);
        if !is_widening && !keeps_files(old, new) {
            let message = format!(
                "ALTER TABLE CHANGE COLUMN is not supported for changing column {} from {old_text} to {}",
                name.join("."),
                catalog_string(new)
            );
            // Spark refuses all but upcasts before Delta sees them.
            return Err(match is_up_cast(&types::to_arrow(old)?, &types::to_arrow(new)?) {
                true => SparkError::analysis("DELTA_UNSUPPORTED_ALTER_TABLE_CHANGE_COL_OP", "0AKDC", message),
                false => SparkError::analysis("NOT_SUPPORTED_CHANGE_COLUMN", "0A000", message),
            });
        }
        old.clone_from(new);
        widening::check_unreferenced(&widening::record(&before, &mut self.schema), state, "DEPENDENT_COLUMN_CHANGE")?;
        Ok(field_name)
    }

    /// Lets the list of columns for statistics follow a change of the schema.
    fn change_stats_columns(&mut self, change: impl FnOnce(&mut Vec<NameParts>)) -> Result<(), SparkError> {
        let before = Properties::of(self.table.state()?).stats_columns()?;
        let mut listed = before.clone();
        change(&mut listed);
        if listed != before {
            let text = |name: &NameParts| Vec::from_iter(name.iter().map(|part| quote_if_needed(part))).join(".");
            self.configuration
                .insert(STATS_COLUMNS.to_owned(), Vec::from_iter(listed.iter().map(text)).join(",").into());
        }
        Ok(())
    }

    /// Without column mapping, the files know a column by its name.
    fn check_mapped(&self, verb: &str) -> Result<(), SparkError> {
        if mapping::is_mapped(&self.configuration)? {
            return Ok(());
        }
        let message = format!(
            "{verb} COLUMN is not supported for your Delta table. It needs column mapping: ALTER TABLE .. SET TBLPROPERTIES \
             ('delta.columnMapping.mode' = 'name')"
        );
        Err(SparkError::analysis(&format!("DELTA_UNSUPPORTED_{verb}_COLUMN"), "0AKDC", message))
    }

    /// Fails if a constraint or a generated column needs a column that the schema no longer has.
    async fn check_expressions(&self, changed: &str) -> Result<(), SparkError> {
        let constraints = rules::constraints(&self.schema, &self.configuration);
        let constraints = constraints.iter().map(|it| ("CONSTRAINT", &it.name, it.sql.as_str()));
        let generated = self
            .schema
            .fields
            .iter()
            .filter_map(|field| Some(("GENERATED_COLUMNS", &field.name, schema::generated(field)?)));

        let rows =
            self.session.table(Arc::new(EmptyTable::new(types::arrow_schema(&schema::stored(&self.schema))?)), &[])?;
        let session = self.session.for_stored_text();
        for (kind, name, text) in constraints.chain(generated).collect::<Vec<_>>() {
            let value = sql::expression(text)?;
            if session.resolved_over(rows.clone(), |rows| projected(rows, vec![value])).await.is_err() {
                let message = format!("Cannot alter column {changed} because it is referenced by {name} -> {text}");
                return Err(SparkError::analysis(&format!("DELTA_{kind}_DEPENDENT_COLUMN_CHANGE"), "42K09", message));
            }
        }
        Ok(())
    }
}
