//! Which files a table can show to be its own. Upkeep that no statement has asked for deletes no others.
//!
//! A folder proves little: a REST catalog gives that of a renamed table to the next table of the name, and a table can
//! import files from anywhere. So the name of each new file has a mark that is made from the table's UUID.
//! A second registration of the table's metadata has the same UUID and folder, so a second mark stands for the registration.

use andiron_values::SparkError;

use crate::catalog::Table;
use crate::io::file_name;
use crate::metadata::TableMetadata;
use crate::transform::hash;

/// The property with the time at which a mirror has created the table.
pub const MIRROR_CREATED: &str = "andiron.mirror.created-ms";

/// No table owns a file with this mark.
const COPY_MARK: &str = "-tcopy";

/// The part of a file's name that stands for its table. Empty if that has no UUID, as format 1 allows.
pub fn mark(metadata: &TableMetadata) -> String {
    let halves = uuid::Uuid::try_parse(&metadata.table_uuid).map(|id| id.as_u64_pair());
    halves.map_or_else(|_| String::new(), |(high, low)| format!("-t{:016x}", high ^ low))
}

/// The mark of a table's new files. Those of a copy go into the folder of the original, which must not take them for its own.
pub fn mark_of_new_files(table: &Table, metadata: &TableMetadata) -> String {
    if is_copy(table, metadata).unwrap_or(true) {
        return COPY_MARK.to_owned();
    }
    mark(metadata) + &registration_mark(table)
}

/// The part of a file's name that stands for the table's name in its catalog. Empty if the name determines the folder.
fn registration_mark(table: &Table) -> String {
    if table.catalog.location(&table.identifier).is_some() {
        return String::new();
    }
    let registration = format!("{} {}", table.catalog.address(), table.identifier);
    format!("-r{:08x}", hash(registration.as_bytes()))
}

/// The metadata in a copy of a table's folder has the UUID, the location and the files of the original.
fn is_copy(table: &Table, metadata: &TableMetadata) -> Result<bool, SparkError> {
    let location = metadata.location.trim_end_matches('/');
    match table.catalog.location(&table.identifier) {
        Some(folder) if folder != location => {
            Ok(!table.io.location(&folder)?.is_same_folder(&table.io.location(location)?))
        }
        _ => Ok(false),
    }
}

pub struct Ownership {
    mark: String,
    registration_mark: String,
    /// The table's location, if its catalog can have no other table there.
    exclusive_folder: Option<String>,
}

impl Ownership {
    /// None for a copy of a table's folder.
    pub fn of(table: &Table) -> Result<Option<Self>, SparkError> {
        if is_copy(table, &table.metadata)? {
            return Ok(None);
        }
        let location = table.metadata.location.trim_end_matches('/');
        let folder = table.catalog.location(&table.identifier);
        Ok(Some(Self {
            mark: mark(&table.metadata),
            registration_mark: registration_mark(table),
            exclusive_folder: folder.map(|_| location.to_owned()),
        }))
    }

    /// What tells the table's other files in its folder from those of a second table there.
    pub fn suffix(&self) -> &str {
        if self.exclusive_folder.is_some() { "" } else { &self.mark }
    }

    /// For a file that the table has never been known to have.
    pub fn owns_orphan(&self, path: &str) -> bool {
        let name = file_name(path);
        let is_staged_version = name.starts_with(".v") && name.ends_with(".tmp");
        let is_of_this_registration = self.is_marked(path) && name.contains(&self.registration_mark);
        is_of_this_registration || is_staged_version && self.is_in_exclusive("/metadata/", path)
    }

    /// For a file of an expired snapshot. Without the mark it must be where, and named as, the table's writers put it.
    pub fn owns_expired(&self, path: &str) -> bool {
        let task = file_name(path).split_once('-').map_or("", |(task, _)| task);
        let is_of_writer = task.len() == 5 && task.bytes().all(|byte| byte.is_ascii_digit());
        let has_other_mark = file_name(path).contains("-t");
        self.is_marked(path)
            || !has_other_mark
                && (self.is_in_exclusive("/metadata/", path) || is_of_writer && self.is_in_exclusive("/data/", path))
    }

    fn is_marked(&self, path: &str) -> bool {
        !self.mark.is_empty() && file_name(path).contains(&self.mark)
    }

    fn is_in_exclusive(&self, part: &str, path: &str) -> bool {
        let below = self.exclusive_folder.as_ref().and_then(|folder| path.strip_prefix(folder));
        below.is_some_and(|below| below.starts_with(part) && !below.contains("/../"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use andiron_values::conf::Conf;

    use super::*;
    use crate::catalog::Identifier;
    use crate::catalogs::{CLASSES, named};
    use crate::io::FileIo;

    /// The same metadata under a name of a REST catalog. No request is sent.
    fn registered(catalog: &str, uri: &str, name: &str) -> Table {
        let conf = Conf::default();
        for (property, value) in [("", CLASSES[0]), (".type", "rest"), (".uri", uri)] {
            conf.insert(format!("spark.sql.catalog.{catalog}{property}"), value);
        }
        let metadata = TableMetadata {
            table_uuid: "9c12d441-03fe-4693-9a96-a0705ddf69c1".to_owned(),
            location: "/lake/orders".to_owned(),
            ..TableMetadata::default()
        };
        Table {
            catalog: named(&conf, catalog).unwrap().unwrap(),
            identifier: Identifier { namespace: vec!["db".to_owned()], name: name.to_owned() },
            metadata: Arc::new(metadata),
            metadata_file: None,
            version_tag: None,
            io: FileIo::new(conf),
        }
    }

    #[test]
    fn the_files_of_a_second_registration_are_no_orphans_of_the_first() {
        let (uri, other_uri) = ("http://127.0.0.1:1", "http://127.0.0.1:2");
        let original = Ownership::of(&registered("lake", uri, "orders")).unwrap().unwrap();
        for (writer, is_owned) in [
            (registered("lake", uri, "orders"), true),
            (registered("renamed_catalog", uri, "orders"), true),
            (registered("lake", uri, "second"), false),
            (registered("lake", other_uri, "orders"), false),
        ] {
            let file = format!("/lake/orders/data/00000-0-a{}-0.parquet", mark_of_new_files(&writer, &writer.metadata));
            assert_eq!(original.owns_orphan(&file), is_owned, "{file}");
            // A table that was renamed still deletes what its snapshots have had.
            assert!(original.owns_expired(&file), "{file}");
        }
    }
}
