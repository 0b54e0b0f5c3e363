//! The options and session settings of a write.

use andiron_plan::spec::StructType;
use andiron_values::conf::Conf;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Flag, Only};
use andiron_values::{Options, SparkError};
use bson::{Bson, Document};

use super::MongoDb;
use super::deployment::Deployment;
use super::encode::{ConvertJson, Encoder, Nulls};
use super::extended_json;
use super::uri::Uri;
use crate::limits::COMMAND_DOCUMENTS_MAX;
use crate::settings::{Settings as _, invalid};

const OPTIONS: &OptionTable = &[
    ("mongoClientFactory", Only("com.mongodb.spark.sql.connector.connection.DefaultMongoClientFactory")),
    ("ordered", Flag(true)),
    ("upsertDocument", Flag(true)),
    ("ignoreDuplicatesOnInsert", Flag(false)),
    ("ignoreNullValues", Flag(false)),
    ("extendedBsonTypes", Flag(true)),
];

/// What is done with a row that has all id fields. Other rows are inserted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Replace,
    Update,
}

pub(super) struct Output {
    pub(super) deployment: Deployment,
    pub(super) database: String,
    pub(super) collection: String,
    pub(super) encoder: Encoder,
    pub(super) operation: Operation,
    pub(super) id_fields: Vec<String>,
    pub(super) upserts: bool,
    pub(super) is_ordered: bool,
    pub(super) ignores_duplicates: bool,
    /// Whether an overwrite drops the collection with its indexes, or only deletes its documents.
    pub(super) drops: bool,
    pub(super) batch_documents_max: usize,
    pub(super) write_concern: Document,
    /// Whether a command that a failover interrupts is sent again.
    pub(super) retries_writes: bool,
    pub(super) comment: Option<String>,
}

impl Output {
    pub(super) fn new(
        version: MongoDb,
        conf: &Conf,
        options: &Options,
        columns: &StructType,
    ) -> Result<Self, SparkError> {
        let (settings, uri) = merged(version, conf, options)?;
        settings.check("MongoDB", OPTIONS)?;
        let required = |key: &str| {
            let name = settings.get(key).filter(|name| !name.is_empty()).map(str::to_owned);
            name.ok_or_else(|| SparkError::illegal_argument(match version {
                MongoDb::V3 => format!("Missing {key} name. Set via the 'spark.mongodb.output.uri' or 'spark.mongodb.output.{key}' property"),
                MongoDb::V10 => format!("Missing configuration for: {key}"),
            }))
        };
        let (database, collection) = (required("database")?, required("collection")?);

        let (operation, id_fields, encoder) = match version {
            MongoDb::V3 => of_version_3(&settings)?,
            MongoDb::V10 => of_version_10(&settings)?,
        };
        encoder.check(columns)?;
        let is_ordered = settings.typed(OPTIONS).flag("ordered")?;
        let may_ignore = operation == Operation::Insert && !is_ordered;
        let write_concern = write_concern(&settings, &uri.options)?;
        let is_acknowledged = write_concern.get("w") != Some(&Bson::Int32(0));
        Ok(Self {
            database,
            collection,
            encoder,
            operation,
            id_fields,
            upserts: settings.typed(OPTIONS).flag("upsertDocument")?,
            is_ordered,
            ignores_duplicates: settings.typed(OPTIONS).flag("ignoreDuplicatesOnInsert")? && may_ignore,
            drops: settings.choice("truncateMode", &[("drop", true), ("truncate", false)])?,
            batch_documents_max: settings.count("maxBatchSize", 1)?.unwrap_or(512).min(COMMAND_DOCUMENTS_MAX),
            write_concern,
            retries_writes: uri.options.typed(super::uri::OPTIONS).flag("retryWrites")? && is_acknowledged,
            comment: settings.get("comment").map(str::to_owned),
            deployment: Deployment::new(uri)?,
        })
    }
}

/// The settings without their prefixes. Options override the session, a longer prefix overrides a shorter one, and at
/// each level `database` and `collection` override the names in the connection string.
fn merged(version: MongoDb, conf: &Conf, options: &Options) -> Result<(Options, Uri), SparkError> {
    let session = Options::new(conf.all());
    let (uri_key, levels): (_, &[(&Options, &[&str])]) = match version {
        MongoDb::V3 => ("uri", &[(&session, &["spark.mongodb.output."]), (options, &["", "spark.mongodb.output."])]),
        MongoDb::V10 => (
            "connection.uri",
            &[
                (&session, &["spark.mongodb."]),
                (&session, &["spark.mongodb.write."]),
                (options, &["spark.mongodb."]),
                (options, &["", "spark.mongodb.write."]),
            ],
        ),
    };

    let (mut settings, mut uri) = (Options::default(), None);
    for (source, prefixes) in levels {
        let level = Options::new(prefixes.iter().flat_map(|prefix| {
            source
                .iter()
                .filter_map(move |(key, value)| Some((key.to_lowercase().strip_prefix(prefix)?.to_owned(), value)))
        }));
        if let Some(text) = level.get(uri_key) {
            let Uri { database, collection, .. } = uri.insert(Uri::parse(text)?);
            database.iter().for_each(|name| settings.set("database", name));
            collection.iter().for_each(|name| settings.set("collection", name));
        }
        level.iter().for_each(|(key, value)| settings.set(key, value));
    }

    match (uri, version) {
        (Some(uri), _) => Ok((settings, uri)),
        (None, MongoDb::V10) => Ok((settings, Uri::parse("mongodb://localhost")?)),
        (None, MongoDb::V3) => Err(SparkError::illegal_argument("Missing 'uri' property from options")),
    }
}

fn of_version_10(settings: &Options) -> Result<(Operation, Vec<String>, Encoder), SparkError> {
    use ConvertJson::{Any, Never, ObjectOrArray};
    let operations = [("replace", Operation::Replace), ("insert", Operation::Insert), ("update", Operation::Update)];
    let conversions = [
        ("false", Never),
        ("any", Any),
        ("true", Any),
        ("objectOrArrayOnly", ObjectOrArray),
        ("object_or_array_only", ObjectOrArray),
    ];

    let id_fields = settings.list("idFieldList", "_id");
    if id_fields.is_empty() {
        return Err(invalid("idFieldList", "", "a list of fields"));
    }
    let nulls = if settings.typed(OPTIONS).flag("ignoreNullValues")? { Nulls::Omitted } else { Nulls::Kept };
    let encoder = Encoder { nulls, json: settings.choice("convertJson", &conversions)?, has_extended_types: false };
    Ok((settings.choice("operationType", &operations)?, id_fields, encoder))
}

fn of_version_3(settings: &Options) -> Result<(Operation, Vec<String>, Encoder), SparkError> {
    let operation = match (settings.bool("forceInsert")?, settings.bool("replaceDocument")?) {
        (Some(true), _) => Operation::Insert,
        (_, Some(false)) => Operation::Update,
        _ => Operation::Replace,
    };
    let shard_key = settings.get("shardKey").unwrap_or("{_id: 1}");
    let id_fields = match extended_json::parse(shard_key)? {
        Some(Bson::Document(key)) if !key.is_empty() => key.keys().cloned().collect(),
        _ => return Err(invalid("shardKey", shard_key, "a JSON object with fields")),
    };
    let has_extended_types = settings.typed(OPTIONS).flag("extendedBsonTypes")?;
    Ok((operation, id_fields, Encoder { nulls: Nulls::OmittedInStructs, json: ConvertJson::Never, has_extended_types }))
}

fn write_concern(settings: &Options, uri: &Options) -> Result<Document, SparkError> {
    let mut concern = Document::new();
    if let Some(replicas) = settings.get("writeConcern.w").or(uri.get("w")) {
        concern.insert("w", replicas.parse().map_or_else(|_| replicas.into(), Bson::Int32));
    }
    if let Some(journal) = settings.bool("writeConcern.journal")?.or(uri.bool("journal")?) {
        concern.insert("j", journal);
    }
    if let Some(ms) = settings.integer("writeConcern.wTimeoutMS")?.or(uri.integer("wTimeoutMS")?) {
        concern.insert("wtimeout", ms);
    }
    Ok(concern)
}
