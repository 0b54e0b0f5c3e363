//! The field `_source.run`: which task of Debezium has read a change, from where, and how.
//!
//! It is one text, `ID|ORIGIN|LOG|KEY FORM|FLAGS|REPLAYED OFFSET|KEY COLUMNS`, because tables, checkpoints and the
//! statements of users depend on the type of `_source`. An unknown part is empty. Rows of earlier builds have only the id.
//! A stored row can have its [`super::duplicates::Duplicates`] as a further part.

/// The number of parts that every change has.
const PARTS: usize = 7;

/// The parts in SQL.
pub(super) const ID: &str = "split_part(coalesce(_source.run, ''), '|', 1)";
pub(super) const ORIGIN: &str = "split_part(coalesce(_source.run, ''), '|', 2)";
pub(super) const LOG: &str = "split_part(coalesce(_source.run, ''), '|', 3)";
pub(super) const KEY_FORM: &str = "split_part(coalesce(_source.run, ''), '|', 4)";
pub(super) const KEY_COLUMNS: &str = "split_part(coalesce(_source.run, ''), '|', 7)";

/// The offset at which a record was first in its partition.
pub(super) const FIRST_OFFSET: &str = "coalesce(try_cast(split_part(_source.run, '|', 6) AS BIGINT), _source.offset)";

#[derive(Debug, Clone, Copy)]
pub enum Flag {
    /// The change is a row of an incremental snapshot.
    Incremental,
    /// Other rows can have its position, which so does not link the two records of a changed key.
    SharedPosition,
    /// The topic's sample has had more than one origin.
    SeveralOrigins,
    /// It was read with the option `wholeSnapshots`.
    WholeSnapshots,
    /// The change is the insert of a row that has had another key.
    NewKey,
    /// The change is an unwrapped row that Connect has marked as inserted.
    UnwrappedInsert,
    /// The change is an update in which a null may stand for an unchanged large value.
    UnsureNulls,
    /// The change is the truncation of a part of its origin.
    TruncatedChunk,
}

impl Flag {
    fn letter(self) -> char {
        match self {
            Self::Incremental => 'i',
            Self::SharedPosition => 'p',
            Self::SeveralOrigins => 'o',
            Self::WholeSnapshots => 'w',
            Self::NewKey => 'k',
            Self::UnwrappedInsert => 'c',
            Self::UnsureNulls => 'n',
            Self::TruncatedChunk => 't',
        }
    }

    pub(super) fn condition(self) -> String {
        format!("contains(split_part(_source.run, '|', 5), '{}')", self.letter())
    }
}

/// The SQL that computes each part.
pub struct RunParts<'a> {
    pub id: &'a str,
    pub origin: &'a str,
    pub log: &'a str,
    pub key_form: &'a str,
    /// Each flag has the condition under which it is set.
    pub flags: &'a [(Flag, &'a str)],
    pub replayed_offset: &'a str,
    pub key_columns: &'a str,
}

impl RunParts<'_> {
    /// The SQL of the whole field.
    pub fn joined(&self) -> String {
        let flags = self.flags.iter().map(|(flag, condition)| format!("if({condition}, '{}', '')", flag.letter()));
        let flags = format!("concat({})", Vec::from_iter(flags).join(", "));
        let parts = [self.id, self.origin, self.log, self.key_form, &flags, self.replayed_offset, self.key_columns];
        let parts = parts.map(|sql| format!("replace(coalesce({sql}, ''), '|', '%7C')"));
        format!("concat({})", parts.join(", '|', "))
    }
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) id: String,
    /// The server, the database, the schema and the table, with slashes between them.
    pub(super) origin: String,
    pub(super) log: String,
    /// A letter for the type of each value of the key, or `#` without a key.
    pub(super) key_form: String,
    flags: String,
    /// For a replayed dead letter, the offset of its first copy in the same partition.
    pub(super) replayed_offset: Option<i64>,
    /// Their names, with commas between them.
    pub(super) key_columns: String,
    pub(super) duplicates: String,
}

impl Run {
    pub(super) fn parse(text: &str) -> Self {
        let mut parts = text.split('|').map(str::to_owned);
        let [id, origin, log, key_form] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        // Earlier builds have taken every snapshot for a whole one.
        let flags = parts.next().unwrap_or_else(|| Flag::WholeSnapshots.letter().into());
        let replayed_offset = parts.next().and_then(|offset| offset.parse().ok());
        let key_columns = parts.next().unwrap_or_default();
        let duplicates = parts.next().unwrap_or_default();
        Self { id, origin, log, key_form, flags, replayed_offset, key_columns, duplicates }
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(flag.letter())
    }

    /// Only the log of MySQL and MariaDB has two words: the server's id and the name of its files.
    pub(super) fn is_of_binlog(&self) -> bool {
        self.log.contains(' ')
    }

    pub(super) fn server(&self) -> &str {
        self.origin.split('/').next().unwrap_or_default()
    }
}

/// The text of the field, with another last part.
pub(super) fn with_duplicates(text: &str, duplicates: &str) -> String {
    let parts = text.split('|').chain(std::iter::repeat("")).take(PARTS);
    Vec::from_iter(parts.chain([duplicates])).join("|")
}

/// Whether two parts are known and not the same.
pub(super) fn differ(own: &str, other: &str) -> bool {
    !own.is_empty() && !other.is_empty() && own != other
}
