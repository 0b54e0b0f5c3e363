//! The options of a write, and the settings and table properties that stand in for them.

use std::str::FromStr;

use andiron_files::parquet::write::parquet_compression;
use andiron_files::table_files::encoding_error;
use andiron_iceberg_metadata::metadata::{TableMetadata, written_folder};
use andiron_iceberg_metadata::transform::hash;
use andiron_values::conf::Conf;
use andiron_values::options::OptionalText;
use andiron_values::{Options, SparkError};
use parquet::basic::{BrotliLevel, Compression, GzipLevel, Type as Physical, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::schema::types::SchemaDescriptor;
use serde::{Deserialize, Serialize};

use super::columns::field_id;
use crate::options::writing;

/// The three sources of a value, by precedence.
#[derive(Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub(crate) options: &'a Options,
    pub(crate) conf: &'a Conf,
    pub(crate) metadata: &'a TableMetadata,
}

impl Settings<'_> {
    /// An option, else the setting `spark.sql.iceberg.NAME`.
    pub(crate) fn of_session(self, option: OptionalText) -> Option<String> {
        self.options.value(option).map(str::to_owned).or_else(|| self.conf.get(&format!("spark.sql.iceberg.{option}")))
    }

    /// The same, else a property of the table. In lower case.
    pub(super) fn text(self, option: OptionalText, property: &str) -> Option<String> {
        let text = self.of_session(option).or_else(|| self.metadata.properties.get(property).cloned());
        text.map(|text| text.trim().to_ascii_lowercase())
    }

    pub(super) fn number<T: FromStr>(self, option: OptionalText, property: &str) -> Result<Option<T>, SparkError> {
        let invalid = |text| SparkError::illegal_argument(format!("Invalid value of {option} or {property}: {text}"));
        self.text(option, property).map(|text| text.parse().map_err(|_| invalid(text))).transpose()
    }

    /// Refuses the writes that need something else than our Parquet files.
    pub(crate) fn check(self) -> Result<(), SparkError> {
        self.metadata.check_writable()?;
        self.options.check("writing iceberg", writing::TABLE)?;
        if let Some(format) =
            self.text(writing::WRITE_FORMAT, "write.format.default").filter(|format| format != "parquet")
        {
            return Err(SparkError::unsupported(format!("writing Iceberg data files in the format {format}")));
        }
        let refused = ["write.location-provider.impl", "encryption.key-id"];
        match refused.into_iter().find(|key| self.metadata.properties.contains_key(*key)) {
            Some(key) => Err(SparkError::unsupported(format!("writing an Iceberg table with the property {key}"))),
            None => check_published(self.conf, self.metadata),
        }
    }
}

/// Refuses a commit that Iceberg would only stage, or make on a branch.
pub(super) fn check_published(conf: &Conf, metadata: &TableMetadata) -> Result<(), SparkError> {
    let key = ["spark.wap.id", "spark.wap.branch"].into_iter().find(|key| conf.get(key).is_some());
    if let Some(key) = key
        && metadata.flag("write.wap.enabled", false)
    {
        return Err(SparkError::unsupported(format!("write-audit-publish with {key}")));
    }
    Ok(())
}

/// The properties `write.parquet.*`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Encoding {
    codec: String,
    level: Option<i32>,
    group_bytes: usize,
    page_bytes: usize,
    /// The ids of the fields with a Bloom filter.
    filtered: Vec<i32>,
}

impl Encoding {
    pub(super) fn of(settings: Settings<'_>) -> Result<Self, SparkError> {
        let metadata = settings.metadata;
        let schema = settings.metadata.schema();
        let is_filtered = |id: &i32| {
            let name = schema.name_of(*id).unwrap_or_default();
            metadata.flag(&format!("write.parquet.bloom-filter-enabled.column.{name}"), false)
        };
        let has_filters = metadata.properties.keys().any(|key| key.starts_with("write.parquet.bloom-filter-enabled."));
        Ok(Self {
            codec: settings
                .text(writing::COMPRESSION_CODEC, "write.parquet.compression-codec")
                .unwrap_or("gzip".to_owned()),
            level: settings.number(writing::COMPRESSION_LEVEL, "write.parquet.compression-level")?,
            group_bytes: metadata.property("write.parquet.row-group-size-bytes", 128 << 20)?.max(1),
            page_bytes: metadata.property("write.parquet.page-size-bytes", 1 << 20)?.max(1),
            filtered: schema.all_fields().map(|field| field.id).filter(|id| has_filters && is_filtered(id)).collect(),
        })
    }

    pub(super) fn properties(&self, schema: &SchemaDescriptor) -> Result<WriterPropertiesBuilder, SparkError> {
        let compression = match (parquet_compression(Some(&self.codec))?.0, self.level) {
            (Compression::ZSTD(_), Some(level)) => ZstdLevel::try_new(level).map(Compression::ZSTD),
            (Compression::GZIP(_), Some(level @ 0..)) => GzipLevel::try_new(level as u32).map(Compression::GZIP),
            (Compression::BROTLI(_), Some(level @ 0..)) => BrotliLevel::try_new(level as u32).map(Compression::BROTLI),
            (compression, _) => Ok(compression),
        };
        let mut properties = WriterProperties::builder()
            .set_compression(compression.map_err(encoding_error)?)
            .set_max_row_group_bytes(Some(self.group_bytes))
            .set_data_page_size_limit(self.page_bytes);
        for column in schema.columns() {
            // Parquet's bounds leave out NaN, so readers would skip rows that match.
            if matches!(column.physical_type(), Physical::FLOAT | Physical::DOUBLE) {
                properties = properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
            if field_id(column).is_some_and(|id| self.filtered.contains(&id)) {
                properties = properties.set_column_bloom_filter_enabled(column.path().clone(), true);
            }
        }
        Ok(properties)
    }
}

/// Where the data files of a table go.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Folders {
    /// Without a slash at its end.
    pub(super) root: String,
    /// With `write.object-storage.enabled`: the folders between the hash of a file's name and its partition.
    after_hash: Option<String>,
    has_partitions: bool,
}

impl Folders {
    pub(super) fn of(metadata: &TableMetadata) -> Self {
        let table = &*written_folder(&metadata.location);
        let root = metadata.data_folder();
        let is_hashed = metadata.flag("write.object-storage.enabled", false);
        let last_two = table.rmatch_indices('/').nth(1).map_or(table, |(slash, _)| &table[slash + 1..]);
        let after_hash =
            is_hashed.then(|| if root.starts_with(table) { String::new() } else { format!("{last_two}/") });
        Self {
            root,
            after_hash,
            has_partitions: !is_hashed || metadata.flag("write.object-storage.partitioned-paths", true),
        }
    }

    /// The path of a file below the root. `partition` is empty without partition fields.
    pub(super) fn path(&self, partition: &str, name: &str) -> String {
        let path =
            if partition.is_empty() || !self.has_partitions { name.to_owned() } else { format!("{partition}/{name}") };
        let Some(folders) = &self.after_hash else { return path };
        let bits = format!("{:020b}", hash(path.as_bytes()) & 0xF_FFFF);
        let separator = if self.has_partitions || !folders.is_empty() { '/' } else { '-' };
        format!("{}/{}/{}/{}{separator}{folders}{path}", &bits[..4], &bits[4..8], &bits[8..12], &bits[12..])
    }
}
