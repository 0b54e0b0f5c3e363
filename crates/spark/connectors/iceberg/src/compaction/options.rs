//! The options of `rewrite_data_files`, and the groups of files that they select.

use std::cmp::Reverse;
use std::fmt::Display;
use std::str::FromStr;

use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::manifest::Content;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::scan::{ScanFile, referenced_path};
use andiron_tables::rewrite::packed;
use andiron_values::SparkError;

use super::file_size;

const TARGET: &str = "target-file-size-bytes";
const MIN: &str = "min-file-size-bytes";
const MAX: &str = "max-file-size-bytes";

/// They tune Spark's shuffle and its bytes of a Z-value, and change no row.
const OF_SORT: [&str; 2] = ["shuffle-partitions-per-file", "compression-factor"];
const OF_Z_ORDER: [&str; 2] = ["max-output-size", "var-length-contribution"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strategy {
    BinPack,
    Sort,
    ZOrder,
}

impl Strategy {
    /// As Iceberg's messages have it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::BinPack => "BIN-PACK",
            Self::Sort => "SORT",
            Self::ZOrder => "Z-ORDER",
        }
    }
}

/// The options that have not been read yet.
struct Given(Properties);

impl Given {
    fn take<T: FromStr>(&mut self, key: &str, default: T) -> Result<T, SparkError> {
        let Some(text) = self.0.remove(key) else { return Ok(default) };
        text.parse().map_err(|_| SparkError::illegal_argument(format!("Invalid value of '{key}': {text}")))
    }

    fn at_least<T: FromStr + PartialOrd + Display>(&mut self, key: &str, default: T, min: T) -> Result<T, SparkError> {
        match self.take(key, default)? {
            value if value >= min => Ok(value),
            value => Err(SparkError::illegal_argument(format!("'{key}' is set to {value} but must be >= {min}"))),
        }
    }

    /// As in Java, all text but `true` is false.
    fn flag(&mut self, key: &str, default: bool) -> bool {
        self.0.remove(key).map_or(default, |text| text.eq_ignore_ascii_case("true"))
    }
}

pub(super) struct RewriteOptions {
    /// Sizes of files.
    target_bytes: i64,
    min_bytes: i64,
    max_bytes: i64,
    group_bytes_max: i64,
    group_files_min: usize,
    group_files_max: usize,
    files_max: usize,
    rewrites_all: bool,
    /// The number of delete files, and the share of deleted rows, from which a file is rewritten.
    delete_files: usize,
    delete_ratio: f64,
    order: String,
    pub(super) spec_id: i32,
    /// None without partial progress. The second number is that of the commits that may fail.
    pub(super) commits_max: Option<(usize, usize)>,
    pub(super) keeps_sequence_number: bool,
    pub(super) removes_dangling_deletes: bool,
}

impl RewriteOptions {
    pub(super) fn new(options: &Properties, metadata: &TableMetadata, strategy: Strategy) -> Result<Self, SparkError> {
        let mut given = Given(options.clone());
        let target_bytes =
            given.at_least(TARGET, metadata.property("write.target-file-size-bytes", 512_i64 << 20)?, 1)?;
        let commits_max = given.at_least("partial-progress.max-commits", 10, 1)?;
        let commits_max = (commits_max, given.take("partial-progress.max-failed-commits", commits_max)?);
        given.at_least("max-concurrent-file-group-rewrites", 1, 1)?;
        let this = Self {
            target_bytes,
            min_bytes: given.at_least(MIN, (target_bytes as f64 * 0.75) as i64, 0)?,
            max_bytes: given.take(MAX, (target_bytes as f64 * 1.8) as i64)?,
            group_bytes_max: given.at_least("max-file-group-size-bytes", 100 << 30, 1)?,
            group_files_min: given.at_least("min-input-files", 5, 1)?,
            group_files_max: given.at_least("max-file-group-input-files", usize::MAX, 1)?,
            files_max: given.at_least("max-files-to-rewrite", usize::MAX, 1)?,
            rewrites_all: given.flag("rewrite-all", false),
            delete_files: given.take("delete-file-threshold", usize::MAX)?,
            delete_ratio: given.take("delete-ratio-threshold", 0.3)?,
            order: given.take("rewrite-job-order", "none".to_owned())?.to_lowercase().replacen('_', "-", 1),
            spec_id: given.take("output-spec-id", metadata.default_spec_id)?,
            commits_max: given.flag("partial-progress.enabled", false).then_some(commits_max),
            keeps_sequence_number: given.flag("use-starting-sequence-number", true),
            removes_dangling_deletes: given.flag("remove-dangling-deletes", false),
        };
        given.0.retain(|key, _| {
            let (of_sort, of_z_order) = (OF_SORT.contains(&key.as_str()), OF_Z_ORDER.contains(&key.as_str()));
            !(of_sort && strategy != Strategy::BinPack || of_z_order && strategy == Strategy::ZOrder)
        });
        if !given.0.is_empty() {
            return Err(SparkError::illegal_argument(format!(
                "Cannot use options [{}], they are not supported by the action or the rewriter {}",
                Vec::from_iter(given.0.into_keys()).join(", "),
                strategy.name()
            )));
        }
        this.check(metadata).map_err(SparkError::illegal_argument)?;
        Ok(this)
    }

    fn check(&self, metadata: &TableMetadata) -> Result<(), String> {
        let Self { target_bytes, min_bytes, max_bytes, delete_ratio, order, spec_id, .. } = self;
        if target_bytes <= min_bytes {
            return Err(format!("'{TARGET}' ({target_bytes}) must be > '{MIN}' ({min_bytes})"));
        }
        if target_bytes >= max_bytes {
            return Err(format!("'{TARGET}' ({target_bytes}) must be < '{MAX}' ({max_bytes})"));
        }
        if !(*delete_ratio > 0.0 && *delete_ratio <= 1.0) {
            return Err(format!("'delete-ratio-threshold' is set to {delete_ratio} but must be > 0 and <= 1"));
        }
        if !["none", "bytes-asc", "bytes-desc", "files-asc", "files-desc"].contains(&order.as_str()) {
            return Err(format!("Invalid rewrite job order name: {order}"));
        }
        metadata
            .spec_by_id(*spec_id)
            .map(drop)
            .ok_or_else(|| format!("Cannot use output spec id {spec_id}: the table lacks it"))
    }

    /// The size at which a new file ends. It is beyond the target, so that a group slightly larger than that stays whole.
    pub(super) fn file_bytes(&self) -> i64 {
        self.target_bytes.midpoint(self.max_bytes)
    }

    fn has_many_deletes(&self, ScanFile { data, deletes }: &ScanFile) -> bool {
        let own = deletes
            .iter()
            .filter(|it| it.file.content == Content::PositionDeletes && referenced_path(&it.file).is_some());
        let deleted = own.map(|delete| delete.file.record_count).sum::<u64>();
        deletes.len() >= self.delete_files || deleted as f64 / data.file.record_count as f64 >= self.delete_ratio
    }

    fn is_worthwhile(&self, group: &[ScanFile]) -> bool {
        let bytes: i64 = group.iter().map(file_size).sum();
        group.len() > 1 && (group.len() >= self.group_files_min || bytes > self.target_bytes)
            || bytes > self.max_bytes
            || group.iter().any(|file| self.has_many_deletes(file))
    }

    /// The groups to rewrite, from the files of each partition.
    pub(super) fn groups(&self, partitions: impl Iterator<Item = Vec<ScanFile>>) -> Vec<Vec<ScanFile>> {
        let (mut groups, mut left) = (Vec::new(), self.files_max);
        for mut files in partitions {
            let has_good_size = |file: &ScanFile| (self.min_bytes..=self.max_bytes).contains(&file_size(file));
            files.retain(|file| self.rewrites_all || !has_good_size(file) || self.has_many_deletes(file));
            for mut group in packed(files, file_size, self.group_bytes_max, self.group_files_max) {
                if left > 0 && (self.rewrites_all || self.is_worthwhile(&group)) {
                    group.truncate(left);
                    left -= group.len();
                    groups.push(group);
                }
            }
        }
        let bytes = |group: &Vec<ScanFile>| group.iter().map(file_size).sum::<i64>();
        match self.order.as_str() {
            "bytes-asc" => groups.sort_by_key(bytes),
            "bytes-desc" => groups.sort_by_key(|group| Reverse(bytes(group))),
            "files-asc" => groups.sort_by_key(Vec::len),
            "files-desc" => groups.sort_by_key(|group| Reverse(group.len())),
            _ => {}
        }
        groups
    }
}
