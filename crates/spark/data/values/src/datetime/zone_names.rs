//! The English names of time zones, as Java 17 formats and parses them. `tests/golden/ZoneNames.java` writes the table.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::Zone;

/// The form of a zone's name: `PST` or `Pacific Standard Time`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum NameLength {
    Short,
    Long,
}

impl NameLength {
    /// The form that `count` pattern letters select.
    pub(super) fn of_letters(count: usize) -> Self {
        if count < 4 { Self::Short } else { Self::Long }
    }
}

/// What a zone's name means to the legacy parser.
#[derive(Clone, Copy)]
pub(super) struct NamedOffset {
    /// Today's offset, in seconds.
    pub offset: i32,
    /// The zone whose history the offset follows.
    pub region: Option<Zone>,
}

/// A map with case-insensitive keys.
struct Dictionary<T> {
    values: HashMap<Vec<u8>, T>,
    word_bytes_max: usize,
}

impl<T: Copy> Dictionary<T> {
    fn new() -> Self {
        Self { values: HashMap::new(), word_bytes_max: 0 }
    }

    fn insert(&mut self, word: &str, value: T) {
        self.values.insert(word.as_bytes().to_ascii_lowercase(), value);
        self.word_bytes_max = self.word_bytes_max.max(word.len());
    }

    /// Finds the longest key that is a prefix of `text`, and returns its value and length.
    fn longest_prefix(&self, text: &[u8]) -> Option<(T, usize)> {
        let head = text[..text.len().min(self.word_bytes_max)].to_ascii_lowercase();
        (1..=head.len()).rev().find_map(|length| Some((*self.values.get(&head[..length])?, length)))
    }
}

struct Table {
    /// By zone id, the short and then the long names: standard, daylight and generic.
    names: HashMap<&'static str, [&'static str; 6]>,
    ids: Dictionary<Zone>,
    short: Dictionary<Zone>,
    long: Dictionary<Zone>,
    legacy_offsets: Dictionary<NamedOffset>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut table = Table {
        names: HashMap::new(),
        ids: Dictionary::new(),
        short: Dictionary::new(),
        long: Dictionary::new(),
        legacy_offsets: Dictionary::new(),
    };
    for line in include_str!("zone_names.tsv").lines() {
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["zones", a, b, c, d, e, f, ids] => {
                for (id, zone) in ids.split(' ').filter_map(|id| Some((id, Zone::parse(id)?))) {
                    table.names.insert(id, [a, b, c, d, e, f]);
                    table.ids.insert(id, zone);
                    // Java's name parser does not know ids such as `Etc/GMT+1`.
                    if !a.starts_with("GMT+") && !a.starts_with("GMT-") {
                        table.short.insert(id, zone);
                        table.long.insert(id, zone);
                    }
                }
            }
            [length @ ("short" | "long"), name, id, ref legacy @ ..] => {
                if let Some(zone) = Zone::parse(id) {
                    let dictionary = if length == "short" { &mut table.short } else { &mut table.long };
                    dictionary.insert(name, zone);
                }
                if let [offset, id] = legacy
                    && let Ok(offset) = offset.parse()
                {
                    table.legacy_offsets.insert(name, NamedOffset { offset, region: Zone::parse(id) });
                }
            }
            _ => {}
        }
    }
    table
});

/// A zone's standard, daylight and generic names, or `None` for a fixed offset.
pub(super) fn names_of(zone: Zone, length: NameLength) -> Option<&'static [&'static str]> {
    let names = match zone {
        Zone::Named(tz) => TABLE.names.get(tz.name())?,
        Zone::Fixed(..) => TABLE.names.get(zone.id().as_str())?,
    };
    Some(if length == NameLength::Short { &names[..3] } else { &names[3..] })
}

/// Finds the zone whose id, or name of the given length, is a prefix of `text`. Also returns the prefix length in
/// bytes.
pub(super) fn zone_at_start(text: &[u8], names: Option<NameLength>) -> Option<(Zone, usize)> {
    match names {
        None => TABLE.ids.longest_prefix(text),
        Some(NameLength::Short) => TABLE.short.longest_prefix(text),
        Some(NameLength::Long) => TABLE.long.longest_prefix(text),
    }
}

/// Finds the zone name that is a prefix of `text`. Returns the legacy parser's offset for it and its length in bytes.
pub(super) fn legacy_offset_at_start(text: &[u8]) -> Option<(NamedOffset, usize)> {
    TABLE.legacy_offsets.longest_prefix(text)
}
