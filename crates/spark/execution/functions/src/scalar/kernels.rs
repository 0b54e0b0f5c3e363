//! Kernel ids. Plans store the id, so that another process can look up the same kernel.

use std::collections::HashMap;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use super::table::{Fails, FunctionDef, KernelFn};
use super::{
    calendar, cast, ciphers, codes, csv, digests, finish, hash, internal, interval_cast, intervals, json_path, lists,
    lookups, maps, math, ml_vectors, new_lists, number_format, random, regex, search, text, text_format, urls, vectors,
    words,
};

static DEFINITIONS: LazyLock<HashMap<&str, &FunctionDef>> = LazyLock::new(|| {
    let tables = [
        text::TABLE,
        search::TABLE,
        text_format::TABLE,
        regex::TABLE,
        codes::TABLE,
        hash::TABLE,
        math::TABLE,
        calendar::TABLE,
        lists::TABLE,
        lookups::TABLE,
        json_path::TABLE,
        intervals::TABLE,
        words::TABLE,
        digests::TABLE,
        random::TABLE,
        urls::TABLE,
        vectors::TABLE,
        ciphers::TABLE,
        crate::variant::TABLE,
        crate::xml::TABLE,
    ];
    tables
        .into_iter()
        .chain(crate::sketches::TABLES)
        .flatten()
        .map(|definition| (definition.name, definition))
        .collect()
});

pub fn definitions() -> impl Iterator<Item = &'static FunctionDef> {
    DEFINITIONS.values().copied()
}

/// Looks up a function by name in the tables of all families.
pub fn definition(name: &str) -> Option<&'static FunctionDef> {
    DEFINITIONS.get(name).copied()
}

macro_rules! kernels {
    ($($id:ident => $function:path $([$fails:path $(, $names:pat)?])?,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum KernelId {
            /// The kernel of the [`definition`] that has the call's name.
            Defined,
            $($id,)*
        }

        impl KernelId {
            pub(super) fn function(self, name: &str) -> Option<KernelFn> {
                match self {
                    Self::Defined => definition(name).map(|definition| definition.run),
                    $(Self::$id => Some($function),)*
                }
            }

            pub(super) fn fails(self, name: &str) -> Fails {
                match self {
                    Self::Defined => definition(name).map_or(Fails::Rarely, |definition| definition.fails),
                    $($(Self::$id $(if matches!(name, $names))? => $fails,)?)*
                    _ => Fails::Rarely,
                }
            }
        }
    };
}

impl KernelId {
    /// Whether the kernel is one of [`lookups`].
    pub(super) fn is_lookup(self, name: &str) -> bool {
        match self {
            Self::Defined => lookups::TABLE.iter().any(|definition| definition.name == name),
            other => {
                matches!(other, Self::ArrayGet | Self::Size | Self::SizeOrNull | Self::MapContainsKey | Self::MapValue)
            }
        }
    }
}

// The kernels that the resolver's rules choose. Brackets say when a kernel fails, in all calls or in those with the
// given names. Any other call fails rarely.
kernels! {
    ConvertTimezone => calendar::convert_timezone,
    MakeTimestamp => calendar::make_timestamp [Fails::ForBadInputIfAnsi, "make_timestamp"],
    ParseTime => calendar::parse_time [Fails::ForBadInputIfAnsi, "parse_time"],
    SecondsWithFraction => calendar::seconds_with_fraction,
    UnixTimestamp => calendar::unix,
    TimePane => calendar::pane,
    TimeWindows => calendar::windows,
    TryCast => cast::try_cast,
    VariantGet => cast::variant_get [Fails::ForBadInput, "variant_get"],
    VariantEntries => crate::variant::explode,
    BytesToChar => codes::bytes_to_char,
    Decode => codes::decode,
    Encode => codes::encode,
    CsvFields => csv::printed_fields,
    AllValues => finish::all_values,
    FirstValues => finish::first_values,
    InOrder => finish::in_order,
    Joined => finish::joined,
    Mode => finish::mode,
    Narrowed => finish::narrowed,
    Percentiles => finish::percentiles,
    SortedValues => finish::sorted_values,
    VectorAggregate => finish::vectors,
    CheckedCounter => internal::checked_counter,
    Identity => internal::identity [Fails::Never, "nullable" | "not_null"],
    Normalize => internal::normalize [Fails::Never],
    OnlyRow => internal::only_row,
    Poisson => internal::poisson,
    Reinterpret => internal::reinterpret [Fails::Never],
    Sortable => internal::sortable [Fails::Never],
    IntervalCast => interval_cast::with_fields,
    IntervalTexts => interval_cast::nested_texts,
    IntervalAmount => intervals::amount,
    IntervalField => intervals::interval_field [Fails::Never, "year" | "month" | "dayofmonth" | "hour" | "minute"],
    IntervalScaled => intervals::interval_scaled,
    IntervalSum => intervals::interval_sum,
    MakeInterval => intervals::make_interval,
    PlusInterval => intervals::plus_interval,
    TimeBetween => intervals::time_between,
    TimeBucket => intervals::time_bucket,
    JsonValues => json_path::json_values [Fails::Never],
    ArrayReverse => lists::array_reverse,
    ArrayGet => lookups::get [Fails::ForBadInputIfAnsi],
    Size => lookups::size [Fails::Never],
    SizeOrNull => lookups::array_size [Fails::Never],
    MapConcat => maps::map_concat,
    MapContainsKey => lookups::map_contains_key,
    MapEntries => maps::map_entries [Fails::Never],
    MapFromArrays => maps::map_from_arrays,
    MapFromEntries => maps::map_from_entries,
    MapNew => maps::map_new,
    MapSide => maps::map_side [Fails::Never],
    MapValue => lookups::map_value [Fails::Never],
    StrToMap => maps::str_to_map,
    Abs => math::abs,
    BitGet => math::bit_get,
    Ceil => math::ceil,
    Round => math::round,
    Shift => math::shift,
    Xor => math::xor [Fails::Never],
    ArrayToVector => ml_vectors::from_array,
    VectorToArray => ml_vectors::to_array,
    Array => new_lists::array [Fails::Never],
    ArrayConcat => new_lists::array_concat,
    ArrayField => new_lists::array_field [Fails::Never],
    ArrayRepeat => new_lists::array_repeat,
    ArraysZip => new_lists::arrays_zip,
    Greatest => new_lists::greatest [Fails::Never],
    NeverEmpty => new_lists::never_empty,
    Sequence => new_lists::sequence,
    SequenceOfTimes => new_lists::sequence_of_times,
    Struct => new_lists::structure [Fails::Never],
    WithPositions => new_lists::with_positions,
    FormatNumber => number_format::format_number,
    ToChar => number_format::to_char,
    ToNumber => number_format::to_number [Fails::ForBadInput, "to_number"],
    Concat => text::concat [Fails::Never],
    ReverseBytes => text::reverse_bytes,
}
