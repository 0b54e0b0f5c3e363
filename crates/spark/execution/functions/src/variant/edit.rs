//! The functions that return a changed variant.

use andiron_function_def::modes::Mode;
use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::table::{ArrayResult, Call, text};
use andiron_values::SparkError;
use andiron_values::variant::{Variant, check_depth, check_size, duplicate_key, variant_error};
use arrow::array::{Array, ArrayRef, AsArray};

use crate::variant::cast::each_variant;
use crate::variant::path::{self, Step};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Edit {
    Insert,
    Set,
    /// Sets only a value that exists.
    Replace,
    Append,
    Delete,
}

/// Why an edit is not possible.
enum Refusal<'a> {
    /// The value after so many steps has another type than the path requires.
    Type(usize),
    DuplicateKey(&'a str),
    Limit(SparkError),
}

/// Changes the value at a path. `value` is ignored for a deletion.
fn apply<'a>(edit: Edit, root: &mut Variant<'a>, steps: &[Step<'a>], value: Variant<'a>) -> Result<(), Refusal<'a>> {
    let (creates, mut current, mut padding) = (matches!(edit, Edit::Insert | Edit::Set), root, 0);
    for (depth, step) in steps.iter().enumerate() {
        let (is_last, created) = match steps.get(depth + 1) {
            Some(Step::Key(_)) => (false, Variant::Object(Vec::new())),
            Some(Step::Index(_)) => (false, Variant::Array(Vec::new())),
            None => (true, Variant::Null),
        };
        current = match (current, *step) {
            (Variant::Object(fields), Step::Key(key)) => {
                let index = fields.iter().position(|(name, _)| name == key).unwrap_or(fields.len());
                match (index < fields.len(), edit) {
                    (true, Edit::Insert) if is_last => return Err(Refusal::DuplicateKey(key)),
                    (true, Edit::Delete) if is_last => {
                        fields.remove(index);
                        return Ok(());
                    }
                    (true, _) => {}
                    (false, _) if creates => fields.push((key.into(), created)),
                    (false, _) => return Ok(()),
                }
                &mut fields[index].1
            }
            (Variant::Array(elements), Step::Index(index)) => {
                match (index < elements.len(), edit) {
                    (true, Edit::Insert) if is_last => elements.insert(index, created),
                    (true, Edit::Delete) if is_last => {
                        elements.remove(index);
                        return Ok(());
                    }
                    (true, _) => {}
                    (false, _) if creates => {
                        padding += index - elements.len();
                        check_size(padding).map_err(Refusal::Limit)?;
                        check_result_size(padding * size_of::<Variant<'_>>()).map_err(Refusal::Limit)?;
                        elements.resize(index + 1, Variant::Null);
                        elements[index] = created;
                    }
                    (false, _) => return Ok(()),
                }
                &mut elements[index]
            }
            _ if edit == Edit::Delete => return Ok(()),
            _ => return Err(Refusal::Type(depth)),
        };
    }

    match (edit, current) {
        (Edit::Append, Variant::Array(elements)) => elements.push(value),
        (Edit::Append, _) => return Err(Refusal::Type(steps.len())),
        (_, target) => *target = value,
    }
    Ok(())
}

/// Returns whether the edit was possible; it is an error if not, except in a `try_` function.
fn edit_at<'a>(
    call: &Call<'_>,
    edit: Edit,
    root: &mut Variant<'a>,
    path: &'a str,
    value: Variant<'a>,
) -> Result<bool, SparkError> {
    let steps = path::parse(path, call.name)?;
    if steps.is_empty() && edit != Edit::Append {
        return Err(path::invalid(path, call.name));
    }
    check_depth(steps.len())?;

    match apply(edit, root, &steps, value) {
        Ok(()) => Ok(true),
        Err(Refusal::Limit(error)) => Err(error),
        Err(_) if call.mode() == Mode::Try => Ok(false),
        Err(Refusal::DuplicateKey(key)) => Err(duplicate_key(key)),
        Err(Refusal::Type(depth)) => {
            let (at, function) = (path::text_of(&steps[..depth]), format!("`{}`", call.name));
            let message = format!("The path '{path}' is incompatible with the variant value at '{at}' in {function}.");
            let error = variant_error("VARIANT_PATH_TYPE_MISMATCH", message);
            Err(error.with("path", path).with("failedAt", at).with("functionName", function))
        }
    }
}

/// `variant_insert`, `variant_set` and `variant_array_append`.
pub(crate) fn put(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let paths = text(&args[1])?;
    each_variant(args, |row| {
        let edit = match args.get(3) {
            Some(creates) if creates.as_boolean().value(row) => Edit::Set,
            Some(_) => Edit::Replace,
            None if call.name.ends_with("insert") => Edit::Insert,
            None => Edit::Append,
        };
        let (mut root, value) = (Variant::of_row(&args[0], row)?, Variant::of_row(&args[2], row)?);
        Ok(edit_at(call, edit, &mut root, paths.value(row), value)?.then_some(root))
    })
}

pub(crate) fn delete(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let paths = args[1..].iter().map(text).collect::<Result<Vec<_>, _>>()?;
    each_variant(&args[..1], |row| {
        let mut root = Variant::of_row(&args[0], row)?;
        for paths in paths.iter().filter(|paths| paths.is_valid(row)) {
            edit_at(call, Edit::Delete, &mut root, paths.value(row), Variant::Null)?;
        }
        Ok(Some(root))
    })
}

pub(crate) fn strip_nulls(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    /// Returns whether the value is not null.
    fn strip(value: &mut Variant<'_>, in_arrays: bool) -> bool {
        match value {
            Variant::Object(fields) => fields.retain_mut(|(_, value)| strip(value, in_arrays)),
            Variant::Array(elements) => elements.retain_mut(|element| strip(element, in_arrays) || !in_arrays),
            _ => {}
        }
        *value != Variant::Null
    }

    each_variant(args, |row| {
        let mut root = Variant::of_row(&args[0], row)?;
        strip(&mut root, args[1].as_boolean().value(row));
        Ok(Some(root))
    })
}
