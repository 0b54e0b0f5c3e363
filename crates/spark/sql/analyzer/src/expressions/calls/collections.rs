//! Functions of arrays, maps and structs whose type depends on their arguments.

use andiron_functions::scalar::intervals::is_interval;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::{Collated, DefaultArg, IntervalFields, Spelling};
use andiron_functions::scalar::restrictions::{Checked, WrittenCall, check_no_null_type};
use andiron_functions::scalar::table::{
    Arg, Nulls, element_of, full_list_of, has_nullable_values, list_of, map_of, map_with, pair_of,
};
use andiron_values::types::{has_variant, is_variant};
use andiron_values::{SparkError, settings};
use arrow::datatypes::{DataType, Field};

use super::super::coerce::is_same_type;
use super::super::scope::{Scope, Typed};
use super::arguments::type_of_first;
use super::{Args, MANY, Resolution, Rule, rule};
use crate::coercion::{check_ordered, deeply_nullable};

pub(super) const RULES: &[Rule] = &[
    rule(&["named_struct"], 0..=MANY, named_struct)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::NamedStruct),
    rule(&["array"], 0..=MANY, array)
        .collated(Collated::Generic)
        .prints_collations(true)
        .interval_fields(IntervalFields::ListOfAll),
    rule(&["array_repeat"], 2..=2, array_repeat)
        .restriction(check_count)
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::ListOfFirst),
    rule(&["array_insert"], 3..=3, array_insert),
    rule(&["array_append", "array_prepend"], 2..=2, array_append),
    rule(&["array_remove", "array_except", "array_intersect"], 2..=2, array_subset),
    rule(&["array_compact"], 1..=1, array_compact),
    rule(&["arrays_zip"], 0..=MANY, arrays_zip).collated(Collated::Generic),
    rule(&["sequence"], 2..=3, sequence),
    rule(&["reverse"], 1..=1, reverse),
    rule(&["size"], 1..=1, size).aliases(&["cardinality"]).collated(Collated::Generic),
    rule(&["element_at", "try_element_at", "get"], 2..=2, element_at),
    rule(&["map"], 0..=MANY, map)
        .aliases(&["create_map"])
        .spelling(Spelling::Always("map"))
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::Map),
    rule(&["map_keys", "map_entries"], 1..=1, map_parts).collated(Collated::Generic),
    rule(&["map_values"], 1..=1, map_parts).collated(Collated::Generic).interval_fields(IntervalFields::Values),
    rule(&["map_concat"], 0..=MANY, map_concat).collated(Collated::Generic).interval_fields(IntervalFields::All),
    rule(&["map_from_arrays"], 2..=2, map_from_arrays).restriction(check_key_list).collated(Collated::Generic),
    rule(&["map_from_entries"], 1..=1, map_from_entries).restriction(check_entries).collated(Collated::Generic),
    rule(&["map_contains_key"], 2..=2, map_lookup)
        .aliases(&["contains_key"])
        .restriction(check_no_null_type)
        .collated(Collated::Generic),
    rule(&["str_to_map"], 1..=3, str_to_map).defaults_from(1, &[DefaultArg::Text(","), DefaultArg::Text(":")]),
    rule(&["hash", "xxhash64"], 1..=MANY, hash),
];

fn check_count(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [_, count] if !matches!(count, DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Null) => {
            Err(call.wrong_type(1, "INT"))
        }
        _ => Ok(()),
    }
}

fn check_entries(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [entries] if is_variant(&element_of(entries)) => Err(call.wrong_type(0, "ARRAY<STRUCT>")),
        _ => Ok(()),
    }
}

fn check_key_list(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [keys, _] if has_variant(keys) => Err(call.incompatible_types("INVALID_MAP_KEY_TYPE")),
        _ => Ok(()),
    }
}

/// Splits the arguments into those at even and those at odd positions.
fn pairs(args: &mut Args<'_>) -> Result<(Vec<Typed>, Vec<Typed>), SparkError> {
    if args.count % 2 == 1 {
        return Err(SparkError::wrong_num_args(args.name, "2n (n > 0)", args.count));
    }
    (0..args.count / 2).map(|_| Ok((args.next()?, args.next()?))).collect()
}

fn named_struct(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (names, values) = pairs(args)?;
    let members =
        names.iter().zip(values).map(|(name, value)| match scope.folded(name)?.as_ref().and_then(Typed::as_text) {
            Some(name) => Ok((name.to_owned(), value)),
            None => {
                Err(args.mismatch("CREATE_NAMED_STRUCT_WITHOUT_FOLDABLE_STRING", "the names must be constant strings"))
            }
        });
    let built = scope.named_struct(members.collect::<Result<_, _>>()?)?;
    scope.with_field_metadata(built, (1..args.count).step_by(2).map(|index| args.written(index)))
}

fn list_type(scope: &Scope<'_>, elements: &[Typed]) -> DataType {
    let list = if elements.iter().any(|value| scope.may_be_null(value)) { list_of } else { full_list_of };
    list(type_of_first(elements))
}

fn array(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.unify(args.rest(), &args.sql())?;
    scope.apply("array", KernelId::Array, Nulls::Never, list_type(scope, &values), values)
}

fn array_repeat(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.take_all(args, &[Arg::Any, Arg::Int])?;
    let nulls = if scope.may_be_null(&values[1]) { Nulls::Always } else { Nulls::Never };
    scope.apply(args.name, KernelId::ArrayRepeat, nulls, list_type(scope, &values[..1]), values)
}

/// With the legacy setting, the position -1 is before the last element instead of after it.
fn array_insert(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let list = args.next()?;
    let mut position = scope.take(args, Arg::Int)?;
    if scope.session.conf().value(settings::LEGACY_ARRAY_INSERT) {
        position = scope.with_shared_value(position, |position| {
            let is_negative = scope.call_named("<", vec![position.clone(), Typed::literal(0i32.into())])?;
            scope.call_named("-", vec![position, scope.cast(is_negative, &DataType::Int32)?])
        })?;
    }
    let nullable = scope.may_be_null(&list) || scope.may_be_null(&position);
    let first = list.data_type.clone();
    let values = vec![list, position, args.next()?];
    let longer = scope.call_definition(&mut args.with(values))?;
    let element = deeply_nullable(&element_like(&first, &longer));
    Ok(scope.with_nullability(with_elements(scope, longer, element, true)?, nullable))
}

/// The elements of a function's first argument, with their nullability and metadata, unless its result has wider ones.
fn element_like(first: &DataType, result: &Typed) -> DataType {
    element_of(if is_same_type(first, &result.data_type) { first } else { &result.data_type })
}

fn has_nulls(list: &DataType) -> bool {
    !matches!(list, DataType::List(element) if !element.is_nullable())
}

/// Declares the elements of a list, which must all fit.
fn with_elements(scope: &Scope<'_>, list: Typed, element: DataType, nullable: bool) -> Resolution {
    scope.cast(list, &if nullable { list_of(element) } else { full_list_of(element) })
}

/// Only the `array_append` of Spark 3 is no `array_insert`.
fn array_append(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = args.rest();
    let is_insert = args.name == "array_prepend" || scope.settings().spark_4 || scope.may_be_null(&values[1]);
    let first = values[0].data_type.clone();
    let longer = scope.call_definition(&mut args.with(values))?;
    let element =
        if is_insert { deeply_nullable(&element_like(&first, &longer)) } else { element_of(&longer.data_type) };
    with_elements(scope, longer, element, is_insert || has_nulls(&first))
}

/// The result has only elements of the first argument, so it has a null only if that has one.
fn array_subset(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = args.rest();
    let first = values[0].data_type.clone();
    let is_intersection = args.name == "array_intersect";
    let nullable = has_nulls(&first) && (!is_intersection || has_nulls(&values[1].data_type));
    let subset = scope.call_definition(&mut args.with(values))?;
    let element = if is_intersection { element_of(&subset.data_type) } else { element_like(&first, &subset) };
    with_elements(scope, subset, element, nullable)
}

fn array_compact(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let compact = scope.call_definition(args)?;
    let element = element_of(&compact.data_type);
    let nullable = has_nulls(&compact.data_type);
    with_elements(scope, compact, element, nullable && !scope.settings().spark_4)
}

/// A field is named after its argument if that has a name, and otherwise after its position.
fn arrays_zip(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.take_all(args, &[Arg::List])?;
    let fields = values.iter().enumerate().map(|(i, value)| {
        let name = scope.field_name(args.written(i)).unwrap_or_else(|| i.to_string());
        Field::new(name, element_of(&value.data_type), true)
    });
    let returns = full_list_of(DataType::Struct(fields.collect()));
    scope.apply(args.name, KernelId::ArraysZip, Nulls::Given, returns, values)
}

fn sequence(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let wrong_types = args
        .mismatch("SEQUENCE_WRONG_INPUT_TYPES", "`sequence` takes integers, or dates or timestamps and an interval");
    let mut values = args.rest();
    let interval = values.pop_if(|step| args.count == 3 && is_interval(&step.data_type));
    let Ok(mut values) = scope.unify(values, "") else { return Err(wrong_types) };
    let common = type_of_first(&values);
    let kernel = match common {
        DataType::Date32 | DataType::Timestamp(..) if values.len() == 2 => KernelId::SequenceOfTimes,
        _ if common.is_integer() && interval.is_none() => KernelId::Sequence,
        _ => return Err(wrong_types),
    };
    values.extend(interval);
    scope.apply(args.name, kernel, Nulls::Given, full_list_of(common), values)
}

fn reverse(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    match args.peek() {
        data_type if super::super::scope::is_bytes(&data_type) && scope.settings().spark_4 => {
            scope.apply("reverse_bytes", KernelId::ReverseBytes, Nulls::Given, DataType::BinaryView, args.rest())
        }
        list @ DataType::List(_) => {
            scope.apply("array_reverse", KernelId::ArrayReverse, Nulls::Given, list, args.rest())
        }
        _ => scope.call_definition(args),
    }
}

fn size(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let value = match args.peek() {
        DataType::Map(..) => args.next()?,
        _ => scope.take(args, Arg::List)?,
    };
    let is_legacy = !scope.rules.ansi && scope.session.conf().value(settings::LEGACY_SIZE_OF_NULL);
    let (kernel, nulls) = if is_legacy { (KernelId::Size, Nulls::Never) } else { (KernelId::SizeOrNull, Nulls::Given) };
    scope.apply(args.name, kernel, nulls, DataType::Int32, vec![value])
}

fn element_at(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.name != "get" && matches!(args.peek(), DataType::Map(..)) {
        return map_lookup(scope, args);
    }
    let values = args.rest();
    let position = values[1].as_integer().map(|index| index.saturating_sub((args.name != "get").into()));
    let nullable = scope.element_may_be_null(&values[0], position);
    let element = scope.call_definition(&mut args.with(values))?;
    Ok(if nullable { element } else { scope.with_nullability(element, false) })
}

fn map_lookup(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let map = scope.take(args, Arg::Map)?;
    let key = args.next()?;
    let (key_type, value_type) = pair_of(&map.data_type);
    let Some(common) = scope.wider_type(&key_type, &key.data_type, false) else {
        return Err(args.mismatch("MAP_FUNCTION_DIFF_TYPES", "the key must have the type of the map's keys"));
    };
    let map = scope.cast(map, &map_of(common.clone(), value_type))?;
    let key = scope.cast(key, &common)?;
    match args.name {
        "map_contains_key" => {
            scope.apply(args.name, KernelId::MapContainsKey, Nulls::Always, DataType::Boolean, vec![map, key])
        }
        _ => scope.map_value(map, key),
    }
}

fn map(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (keys, map_values) = pairs(args)?;
    let keys = scope.unify(keys, &args.sql())?;
    let map_values = scope.unify(map_values, &args.sql())?;
    check_ordered(&type_of_first(&keys), "")
        .map_err(|_| args.mismatch("INVALID_MAP_KEY_TYPE", "a key cannot contain a map"))?;

    let returns = map_with(
        type_of_first(&keys),
        type_of_first(&map_values),
        map_values.iter().any(|value| scope.may_be_null(value)),
    );
    let values = keys.into_iter().zip(map_values).flat_map(<[Typed; 2]>::from).collect();
    scope.apply(args.name, KernelId::MapNew, Nulls::Never, returns, values)
}

fn map_parts(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (key, value) = pair_of(&args.peek());
    let values = scope.take_all(args, &[Arg::Map])?;
    if args.name == "map_entries" {
        let entry = DataType::Struct(
            vec![Field::new("key", key, false), Field::new("value", value, has_nullable_values(&values[0].data_type))]
                .into(),
        );
        return scope.apply(args.name, KernelId::MapEntries, Nulls::Given, full_list_of(entry), values);
    }
    scope.apply(
        args.name,
        KernelId::MapSide,
        Nulls::Given,
        list_of(if args.name == "map_keys" { key } else { value }),
        values,
    )
}

fn map_concat(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if !args.all(|data_type| matches!(data_type, DataType::Map(..))) {
        return Err(args.mismatch("MAP_CONCAT_DIFF_TYPES", "all arguments must be maps"));
    }
    let values = scope.unify(args.rest(), &args.sql())?;
    let returns =
        if values.is_empty() { map_of(DataType::Utf8View, DataType::Utf8View) } else { type_of_first(&values) };
    scope.apply(args.name, KernelId::MapConcat, Nulls::Given, returns, values)
}

fn map_from_arrays(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.take_all(args, &[Arg::List])?;
    let nullable = has_nulls(&values[1].data_type);
    let returns = map_with(element_of(&values[0].data_type), element_of(&values[1].data_type), nullable);
    scope.apply(args.name, KernelId::MapFromArrays, Nulls::Given, returns, values)
}

fn map_from_entries(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let returns = match element_of(&args.peek()) {
        DataType::Struct(pair) if pair.len() == 2 => {
            map_with(pair[0].data_type().clone(), pair[1].data_type().clone(), pair[1].is_nullable())
        }
        _ => return Err(args.refuse("ARRAY<STRUCT<key, value>>", &args.peek())),
    };
    scope.apply(args.name, KernelId::MapFromEntries, Nulls::Elements, returns, args.rest())
}

fn str_to_map(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let returns = map_of(DataType::Utf8View, DataType::Utf8View);
    scope.apply(args.name, KernelId::StrToMap, Nulls::Given, returns, scope.take_all(args, &[Arg::Text])?)
}

fn hash(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    const SETTING: &str = settings::HASH_OF_MAPS.key;
    if !args.all(|data_type| !andiron_values::keys::has_map(data_type))
        && !scope.session.conf().value(settings::HASH_OF_MAPS)
    {
        return Err(args
            .mismatch("HASH_MAP_TYPE", &format!("equal maps can have different hashes; set {SETTING} to allow them")));
    }
    scope.call_definition(args)
}
